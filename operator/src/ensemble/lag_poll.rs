//! Triggers a reconcile of an ensemble at rest as soon as a voter falls behind, or it is its turn for an upgrade.
//!
//! Lag changes no Kubernetes object, so no watch reports it. Until the next reconcile, the disruption budget would admit
//! the eviction of a voter that the quorum needs. Polling only the leader costs the API server nothing.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use kube::runtime::reflector::ObjectRef;
use quorate_crd::ZkEnsemble;

use super::context::Context;
use super::plan::reports_all_in_sync;
use crate::members::Members;

/// Time between two rounds of requests.
const INTERVAL: Duration = Duration::from_secs(2);

/// Maximum number of requests in flight.
const CONCURRENCY: usize = 16;

/// Yields the ensembles in `namespace`, or in all namespaces, whose leader reports a voter that is not in sync, or
/// whose turn has come.
pub(super) fn triggers<M: Members>(
    context: Arc<Context<M>>,
    namespace: Option<String>,
) -> impl Stream<Item = ObjectRef<ZkEnsemble>> + Send {
    let rounds = stream::unfold((), move |()| {
        let (context, namespace) = (context.clone(), namespace.clone());
        async move {
            tokio::time::sleep(INTERVAL).await;
            let mut due = poll(&context, namespace.as_deref()).await;
            due.extend(next_turn(&context, namespace.as_deref()));
            Some((stream::iter(due), ()))
        }
    });
    rounds.flatten()
}

/// Returns a waiting ensemble whose turn has come.
pub(super) fn next_turn<M>(
    context: &Context<M>,
    watched: Option<&str>,
) -> Option<ObjectRef<ZkEnsemble>> {
    let home = context.fleet.next_due(&context.defaults.upgrade, watched)?;
    let (namespace, name) = home.split_once('/')?;
    Some(ObjectRef::new(name).within(namespace))
}

/// Asks each leader once. One that does not answer is left to the watch on its pod and to the periodic reconcile.
pub(super) async fn poll<M: Members>(
    context: &Context<M>,
    watched: Option<&str>,
) -> Vec<ObjectRef<ZkEnsemble>> {
    let leaders = stream::iter(context.cache.resting_leaders());
    let answers = leaders.map(|(home, ip)| async move {
        let (namespace, name) = home.split_once('/')?;
        if watched.is_some_and(|watched| watched != namespace) {
            return None;
        }
        let report = context.members.fetch_status(ip).await.ok()?;
        if reports_all_in_sync(&report) {
            return None;
        }
        // A reconcile that is blocked or fails makes no plan, and must not be triggered again.
        context.cache.record_resting_leader(home.clone(), None);
        Some(ObjectRef::new(name).within(namespace))
    });
    let found: Vec<_> = answers.buffer_unordered(CONCURRENCY).collect().await;
    found.into_iter().flatten().collect()
}
