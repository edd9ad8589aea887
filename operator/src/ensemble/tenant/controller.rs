//! Watches the `ZkTenant` objects once their CRD is installed, and runs the passes that `queue` asks for.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, FuturesUnordered};
use futures::{Stream, StreamExt};
use kube::api::{Api, ListParams};
use kube::runtime::reflector::store::Writer;
use kube::runtime::{WatchStreamExt, reflector, watcher};
use quorate_crd::ZkTenant;

use super::admission::key_of;
use super::queue::{Queue, RETRY};
use super::{reconcile, report_overdue, run};
use crate::ensemble::context::Context;
use crate::error::ReconcileError;
use crate::members::Members;
use crate::scope::{Scope, api};

/// Number of concurrent passes. One for an unreachable ensemble lasts two seconds in ten.
const CONCURRENCY: usize = 64;

/// Number of watch events after which the queue is updated, even if more have arrived.
const EVENTS_MAX: usize = 256;

/// Runs the controller for all namespaces in `scope`. A pass is safe to cancel, so the caller stops the controller by
/// dropping it.
pub(in crate::ensemble) async fn run<M: Members>(context: &Context<M>, scope: &Scope) {
    let (mut stores, mut watches) = (Vec::new(), Vec::new());
    for namespace in scope.watch_targets() {
        let (store, writer) = reflector::store();
        stores.push(store);
        watches.push(watch(api(&context.client, namespace), writer).boxed());
    }
    let mut events = stream::select_all(watches).ready_chunks(EVENTS_MAX);
    let mut queue = Queue::default();
    let (mut passes, mut reports) = (FuturesUnordered::new(), FuturesUnordered::new());
    loop {
        let now = (context.clock)();
        while passes.len() < CONCURRENCY
            && let Some(tenants) = queue.begin_pass(now)
        {
            passes.push(pass(context, tenants));
        }
        if reports.is_empty() {
            let overdue = Some(queue.take_overdue(now)).filter(|overdue| !overdue.is_empty());
            reports.extend(overdue.map(|overdue| report_all(context, overdue)));
        }
        let idle =
            (queue.next_deadline(now)).map_or(RETRY, |at| at.duration_since(now).unsigned_abs());
        tokio::select! {
            Some(_) = events.next() => {
                let tenants = stores.iter().flat_map(reflector::Store::state);
                for gone in queue.update(tenants, (context.clock)()) {
                    run::forget(context, &gone);
                }
            }
            Some((tenants, intervals)) = passes.next() => {
                queue.end_pass(&tenants, intervals, (context.clock)());
                // The pass may have recorded a tenant again after its deletion.
                let gone = tenants.iter().map(|tenant| key_of(tenant)).filter(|key| !queue.contains(key));
                gone.for_each(|key| run::forget(context, &key));
            }
            Some(()) = reports.next() => {}
            () = tokio::time::sleep(idle) => {}
        }
    }
}

/// Keeps the store of `writer` current, and yields after each event.
fn watch(tenants: Api<ZkTenant>, writer: Writer<ZkTenant>) -> impl Stream<Item = ()> + Send {
    let events = async move {
        let mut is_logged = false;
        while let Err(error) = tenants.list(&ListParams::default().limit(1)).await {
            if !std::mem::replace(&mut is_logged, true) {
                tracing::warn!(%error, "cannot list ZkTenants; they have no effect until their CRD and RBAC rules are installed");
            }
            tokio::time::sleep(RETRY).await;
        }
        (watcher(tenants, watcher::Config::default()).default_backoff()).reflect(writer)
    };
    stream::once(events).flatten().map(|event| {
        if let Err(error) = event {
            tracing::debug!(%error, "the watch of ZkTenants failed");
        }
    })
}

/// Reconciles `tenants`, and returns them with the intervals until their next reconciles.
pub(in crate::ensemble) async fn pass<M: Members>(
    context: &Context<M>,
    tenants: Vec<Arc<ZkTenant>>,
) -> (Vec<Arc<ZkTenant>>, Vec<Option<Duration>>) {
    let results = reconcile(context, &tenants).await;
    let intervals = tenants.iter().zip(results).map(|(tenant, result)| {
        result.unwrap_or_else(|error| {
            log_failure(context, tenant, &error);
            Some(RETRY)
        })
    });
    let intervals = intervals.collect();
    (tenants, intervals)
}

async fn report_all<M>(context: &Context<M>, overdue: Vec<Arc<ZkTenant>>) {
    for tenant in overdue {
        match report_overdue(context, &tenant).await {
            Err(error) if !run::is_outdated(&error) => log_failure(context, &tenant, &error),
            Ok(()) | Err(_) => {}
        }
    }
}

fn log_failure<M>(context: &Context<M>, tenant: &ZkTenant, error: &ReconcileError) {
    tracing::warn!(tenant = key_of(tenant), %error, "reconcile failed");
    context.metrics.count_error(error);
}
