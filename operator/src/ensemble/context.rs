//! What all stages of a reconcile work with.

use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::runtime::events::Recorder;
use quorate_crd::{ZkEnsemble, ZkEnsembleStatus};

use super::apply::Ledger;
use super::error::ReconcileError;
use super::neighbours::Neighbours;
use super::status;
use super::turns::Turns;
use super::validate::Defaults;
use crate::leadership::Leadership;
use crate::members::Members;
use crate::metrics::Metrics;
use crate::traces::ReconcileTraces;

/// What a reconcile works with; clones share what is remembered.
#[derive(Clone)]
pub struct Context<M> {
    /// The way to the API server.
    pub client: Client,
    /// The way to the servers.
    pub members: M,
    /// Whether this operator is the one that works.
    pub leadership: Arc<Leadership>,
    /// Settings of the operator.
    pub defaults: Defaults,
    /// Counters.
    pub metrics: Metrics,
    /// What time it is.
    pub clock: fn() -> Timestamp,
    /// Where events are written.
    pub recorder: Recorder,
    /// What was written last.
    pub ledger: Arc<Ledger>,
    /// Other operators.
    pub neighbours: Arc<Neighbours>,
    /// Which ensemble is updated now.
    pub turns: Arc<Turns>,
    /// What reconciles waited for.
    pub traces: ReconcileTraces,
}

/// Namespace and name.
pub(super) fn name_of(object: &ZkEnsemble) -> Result<(&str, &str), ReconcileError> {
    let metadata = &object.metadata;
    let name = metadata.name.as_deref();
    let namespace = metadata.namespace.as_deref();
    Ok((
        namespace.ok_or(ReconcileError::Incomplete("namespace"))?,
        name.ok_or(ReconcileError::Incomplete("name"))?,
    ))
}

/// Writes the status if it differs, and returns the object as it is then.
pub(super) async fn write<M: Members>(
    context: &Context<M>,
    object: ZkEnsemble,
    namespace: &str,
    name: &str,
    status: &ZkEnsembleStatus,
) -> Result<ZkEnsemble, ReconcileError> {
    let written = status::write(&context.client, &object, namespace, name, status).await?;
    if written.is_some() {
        context.metrics.status_written();
    }
    Ok(written.unwrap_or(object))
}
