//! The clients, settings and in-memory state shared by all reconciles.

mod cache;
mod fleet;
pub(super) mod ownership_tracker;
pub(super) mod turns;

use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::runtime::events::Recorder;
use quorate_crd::{ZkEnsemble, ZkEnsembleStatus};

pub use self::cache::ReconcileCache;
pub(super) use self::cache::VerifiedTenant;
pub use self::fleet::Fleet;
pub use self::ownership_tracker::OwnershipTracker;
use super::status;
use super::validate::OperatorSettings;
use crate::error::ReconcileError;
use crate::leadership::Leadership;
use crate::members::Members;
use crate::metrics::Metrics;
use crate::traces::ReconcileTraces;

/// Dependencies of a reconcile. Clones share the same in-memory state.
#[derive(Clone)]
pub struct Context<M> {
    /// Client for the Kubernetes API server.
    pub client: Client,
    /// Client for the ensemble's servers.
    pub members: M,
    /// Leader election state; confirms that this operator holds the Lease.
    pub leadership: Arc<Leadership>,
    /// Operator-wide settings, and the root key from which the operator derives its password for each ensemble.
    pub defaults: OperatorSettings,
    /// The operator's Prometheus metrics.
    pub metrics: Metrics,
    /// Returns the current time; replaced in tests.
    pub clock: fn() -> Timestamp,
    /// Publishes Kubernetes Events.
    pub recorder: Recorder,
    /// Results of earlier applies and dry runs, used to avoid repeating them.
    pub cache: Arc<ReconcileCache>,
    /// Tracks which ensembles are claimed by another operator installation.
    pub ownership: Arc<OwnershipTracker>,
    /// The upgrade states of all ensembles.
    pub fleet: Arc<Fleet>,
    /// Records trace spans for reconciles and their outgoing calls.
    pub traces: ReconcileTraces,
}

impl<M> Context<M> {
    /// Drops the metrics and in-memory state of an ensemble that was deleted or is managed by another operator.
    pub(super) fn forget(&self, namespace: &str, name: &str) {
        self.metrics.forget(namespace, name);
        self.fleet.forget(&format!("{namespace}/{name}"));
        self.cache.forget(namespace, name);
    }
}

/// Returns the namespace and the name of a `ZkEnsemble`.
pub(super) fn name_of(object: &ZkEnsemble) -> Result<(&str, &str), ReconcileError> {
    let metadata = &object.metadata;
    let name = metadata.name.as_deref();
    let namespace = metadata.namespace.as_deref();
    Ok((
        namespace.ok_or(ReconcileError::Incomplete("namespace"))?,
        name.ok_or(ReconcileError::Incomplete("name"))?,
    ))
}

/// Writes the status if it changed, and returns the up-to-date `ZkEnsemble`.
pub(super) async fn write_status<M: Members>(
    context: &Context<M>,
    object: ZkEnsemble,
    status: &ZkEnsembleStatus,
) -> Result<ZkEnsemble, ReconcileError> {
    let (namespace, name) = name_of(&object)?;
    let written = status::write(&context.client, &object, namespace, name, status).await?;
    if written.is_some() {
        context.metrics.status_written();
    }
    Ok(written.unwrap_or(object))
}
