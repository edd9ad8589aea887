//! The kube-rs controller of `ZkTenant` objects. It waits until their CRD is installed.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use kube::ResourceExt;
use kube::api::ListParams;
use kube::runtime::controller::{Action, Config, Controller, Error};
use kube::runtime::watcher;
use quorate_crd::ZkTenant;

use super::admission::key_of;
use super::{RETRY, reconcile};
use crate::ensemble::context::Context;
use crate::ensemble::schedule::Schedule;
use crate::error::{ReconcileError, with_timeout};
use crate::members::Members;
use crate::scope::api;

/// Number of concurrent reconciles in each watched namespace.
const CONCURRENCY: u16 = 4;

/// Timeout of one reconcile.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the controller for one namespace, or for the whole cluster if `namespace` is `None`. A reconcile is safe to
/// cancel, so the caller stops the controller by dropping it.
pub(in crate::ensemble) async fn run<M: Members>(
    context: Arc<Context<M>>,
    namespace: Option<&str>,
) {
    let tenants = api::<ZkTenant>(&context.client, namespace);
    let mut is_logged = false;
    while let Err(error) = tenants.list(&ListParams::default().limit(1)).await {
        if !std::mem::replace(&mut is_logged, true) {
            tracing::warn!(%error, "cannot list ZkTenants; they have no effect until their CRD and RBAC rules are installed");
        }
        tokio::time::sleep(RETRY).await;
    }
    let state = Arc::new((context, Schedule::default()));
    Controller::new(tenants, watcher::Config::default())
        .with_config(Config::default().concurrency(CONCURRENCY))
        .run(run_one, back_off, state.clone())
        .for_each(|result| {
            match result {
                Ok(_) => {}
                Err(Error::ObjectNotFound(object)) => {
                    let key = format!("{}/{}", object.namespace.unwrap_or_default(), object.name);
                    state.0.metrics.tenants().forget(&key);
                    state.1.take(&key);
                }
                Err(error) => tracing::debug!(%error, "controller event"),
            }
            std::future::ready(())
        })
        .await;
}

/// The context, and the next reconcile of each tenant with its uid, its generation and whether it is deleted.
type State<M> = (
    Arc<Context<M>>,
    Schedule<(Option<String>, Option<i64>, bool)>,
);

async fn run_one<M: Members>(
    tenant: Arc<ZkTenant>,
    state: Arc<State<M>>,
) -> Result<Action, ReconcileError> {
    let ((context, schedule), key) = (&*state, key_of(&tenant));
    let version = (
        tenant.uid(),
        tenant.metadata.generation,
        super::is_deleted(&tenant),
    );
    if let Some(delay) = schedule.remaining(&key, |known| *known == version) {
        return Ok(Action::requeue(delay));
    }
    let (namespace, name) = (tenant.namespace().unwrap_or_default(), tenant.name_any());
    let next = with_timeout(TIMEOUT, reconcile(context, &namespace, &name)).await?;
    let Some(delay) = next else {
        schedule.take(&key);
        return Ok(Action::await_change());
    };
    schedule.set(key, version, delay);
    Ok(Action::requeue(delay))
}

#[expect(clippy::needless_pass_by_value, reason = "as kube calls it")]
fn back_off<M>(tenant: Arc<ZkTenant>, error: &ReconcileError, state: Arc<State<M>>) -> Action {
    tracing::warn!(tenant = key_of(&tenant), %error, "reconcile failed");
    state.0.metrics.count_error(error);
    Action::requeue(RETRY)
}
