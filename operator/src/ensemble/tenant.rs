//! The controller of `ZkTenant` objects. A server compares a tenant's desired state with its tree and makes the changes
//! (`quorate_admin::tenant`). The operator admits the tenant, chooses its password, and writes its Secret and status.
//!
//! The ensemble is the unit of isolation. Its due tenants are reconciled together in a *pass*, one after the other, and
//! passes of different ensembles run concurrently. Once the ensemble has failed to answer, the pass asks it nothing more.
//!
//! `queue` says which tenants are due, and `run` reconciles one of them. `queue`, `admission`, `passwords` and `binding` are
//! pure.

mod admission;
mod binding;
pub(super) mod controller;
mod passwords;
pub(super) mod queue;
mod run;
mod secrets;
mod status;
mod target;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use kube::ResourceExt;
use kube::api::Api;
use quorate_crd::ZkTenant;

use self::admission::{Outcome, ensemble_of, key_of};
use self::target::Target;
use super::context::Context;
use crate::error::{ReconcileError, with_timeout};
use crate::members::Members;

/// Timeout of the reconcile of one tenant.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Seconds after which a pass leaves its remaining tenants to the next one, which reads the ensemble again and begins
/// with the tenants that have changed meanwhile.
const PASS_MAX_S: i64 = 2;

/// The result of reconciling one tenant: the interval until the next time, or `None` if the tenant is gone.
pub(super) type Reconciled = Result<Option<Duration>, ReconcileError>;

/// Moves `tenants`, which are all of one ensemble, to their specs, and updates their statuses. Returns the results of the
/// first ones, and at least of one. Failures of the servers are reported as conditions.
pub(super) async fn reconcile<M: Members>(
    context: &Context<M>,
    tenants: &[Arc<ZkTenant>],
) -> Vec<Reconciled> {
    let Some((namespace, name)) = tenants.first().map(|tenant| ensemble_of(tenant)) else {
        return Vec::new();
    };
    let (mut target, mut results) = (Target::new(namespace, name), Vec::new());
    let began = (context.clock)();
    for tenant in tenants {
        assert_eq!(ensemble_of(tenant), (namespace, name));
        let reconcile = Box::pin(run::reconcile(context, &mut target, tenant));
        results.push(with_timeout(TIMEOUT, reconcile).await);
        if (context.clock)().duration_since(began).as_secs() >= PASS_MAX_S
            && !target.is_unavailable()
        {
            break;
        }
    }
    results
}

/// Takes `Ready=True` from a tenant whose changed spec has not been applied in time.
///
/// # Errors
///
/// Fails if the status write fails, for example because the tenant has been reconciled meanwhile.
pub(super) async fn report_overdue<M>(
    context: &Context<M>,
    tenant: &ZkTenant,
) -> Result<(), ReconcileError> {
    let api = Api::namespaced(
        context.client.clone(),
        &tenant.namespace().unwrap_or_default(),
    );
    let status = status::compose(tenant, &Outcome::Repeat, None, 0, (context.clock)());
    status::write(&api, tenant, &status).await?;
    context.metrics.tenants().mark_unready(&key_of(tenant));
    Ok(())
}
