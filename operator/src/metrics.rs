//! The operator's Prometheus metrics. This file covers the operator's own activity, `ensembles` the state of each
//! ensemble, and `tenants` that of each tenant. Label values come only from fixed sets and from object names.

mod ensembles;
mod tenants;

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;

use prometheus::{
    Encoder, Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge, Opts, Registry,
    TextEncoder,
};
use quorate_crd::{Operation, ZkEnsemble, ZkEnsembleStatus, operation_type};

use self::ensembles::EnsembleCollector;
pub(crate) use self::ensembles::{MetricInputs, ObserverInfo};
use self::tenants::TenantCollector;
pub(crate) use self::tenants::TenantGauges;
use crate::error::ReconcileError;

/// The operator's metrics and their Prometheus registry.
#[derive(Clone, Debug)]
pub struct Metrics {
    registry: Registry,
    reconciles: IntCounter,
    seconds: Histogram,
    errors: IntCounterVec,
    steps: IntCounterVec,
    refusals: IntCounterVec,
    status_writes: IntCounter,
    leading: IntGauge,
    ensembles: EnsembleCollector,
    tenants: TenantCollector,
}

impl Metrics {
    /// Creates and registers all metrics.
    ///
    /// # Errors
    ///
    /// Fails if a metric is invalid or registered twice, which would be a bug in this module.
    pub fn new() -> Result<Self, prometheus::Error> {
        let metrics = Self {
            registry: Registry::new(),
            reconciles: IntCounter::new(
                "quorate_operator_reconciles_total",
                "Reconciles, successful or not",
            )?,
            seconds: Histogram::with_opts(
                HistogramOpts::new(
                    "quorate_operator_reconcile_seconds",
                    "Duration of a reconcile",
                )
                .buckets(vec![0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0]),
            )?,
            errors: IntCounterVec::new(
                Opts::new(
                    "quorate_operator_errors_total",
                    "Reconciles that failed, by kind",
                ),
                &["kind"],
            )?,
            steps: IntCounterVec::new(
                Opts::new(
                    "quorate_operator_steps_total",
                    "Steps of the operator, by reason: pods restarted, members changed, ensembles \
                     bootstrapped, certificates created",
                ),
                &["reason"],
            )?,
            refusals: IntCounterVec::new(
                Opts::new(
                    "quorate_operator_refusals_total",
                    "Specs, and steps of the operator, that were refused by the operator, a server or the \
                     cluster, by reason",
                ),
                &["reason"],
            )?,
            status_writes: IntCounter::new(
                "quorate_operator_status_writes_total",
                "Status updates written",
            )?,
            leading: IntGauge::new(
                "quorate_operator_leading",
                "1 on the operator that holds the Lease and is active",
            )?,
            ensembles: EnsembleCollector::new()?,
            tenants: TenantCollector::new()?,
        };
        let registry = &metrics.registry;
        registry.register(Box::new(metrics.reconciles.clone()))?;
        registry.register(Box::new(metrics.seconds.clone()))?;
        registry.register(Box::new(metrics.errors.clone()))?;
        registry.register(Box::new(metrics.steps.clone()))?;
        registry.register(Box::new(metrics.refusals.clone()))?;
        registry.register(Box::new(metrics.status_writes.clone()))?;
        registry.register(Box::new(metrics.leading.clone()))?;
        registry.register(Box::new(metrics.ensembles.clone()))?;
        registry.register(Box::new(metrics.tenants.clone()))?;
        Ok(metrics)
    }

    pub(crate) fn record_reconcile(&self, took: Duration, error: Option<&ReconcileError>) {
        self.reconciles.inc();
        self.seconds.observe(took.as_secs_f64());
        if let Some(error) = error {
            self.count_error(error);
        }
    }

    pub(crate) fn count_error(&self, error: &ReconcileError) {
        self.errors.with_label_values(&[error.kind()]).inc();
    }

    pub(crate) fn tenants(&self) -> &TenantCollector {
        &self.tenants
    }

    /// Counts an executed step or an issued certificate, labelled by `reason`.
    pub(crate) fn count_step(&self, reason: &'static str) {
        self.steps.with_label_values(&[reason]).inc();
    }

    /// Counts a spec, object or step that the operator, a server or the API server rejected, labelled by `reason`.
    pub(crate) fn count_refusal(&self, reason: &'static str) {
        self.refusals.with_label_values(&[reason]).inc();
    }

    /// Updates an ensemble's gauges from its new `status`. If the operation in the previous status, `object.status`,
    /// has ended, records its duration.
    pub(crate) fn update_ensemble(
        &self,
        object: &ZkEnsemble,
        status: &ZkEnsembleStatus,
        inputs: &MetricInputs<'_>,
        now: Timestamp,
    ) {
        let (Some(namespace), Some(name)) = (&object.metadata.namespace, &object.metadata.name)
        else {
            return;
        };
        let before = object.status.as_ref().and_then(|s| s.operation.as_ref());
        if let Some((operation, seconds)) = ended_operation(before, status.operation.as_ref(), now)
        {
            self.ensembles
                .record_operation(namespace, name, operation, seconds);
        }
        self.ensembles
            .update(namespace, name, object.spec.suspend, status, inputs);
    }

    /// Initializes `zke_looked_at_seconds` (the time of the last successful reconcile) when an ensemble's first
    /// reconcile starts. Later calls do nothing.
    pub(crate) fn reconcile_started(&self, namespace: &str, name: &str, now: Timestamp) {
        self.ensembles.reconcile_started(namespace, name, now);
    }

    /// Sets `zke_looked_at_seconds` after a successful reconcile of the ensemble.
    pub(crate) fn reconcile_succeeded(&self, namespace: &str, name: &str, now: Timestamp) {
        self.ensembles.reconcile_succeeded(namespace, name, now);
    }

    /// Replaces the ensemble's gauges by the operation `Stopped`, which mutes the alerts about its servers.
    pub(crate) fn mark_stopped(&self, namespace: &str, name: &str) {
        self.ensembles.mark_stopped(namespace, name);
    }

    /// Removes all metric series of the ensemble.
    pub(crate) fn forget(&self, namespace: &str, name: &str) {
        self.ensembles.forget(namespace, name);
    }

    pub(crate) fn status_written(&self) {
        self.status_writes.inc();
    }

    /// Sets whether this operator holds the Lease. A standby operator exports no metrics of ensembles and tenants.
    pub fn set_leading(&self, leads: bool) {
        self.leading.set(i64::from(leads));
        if !leads {
            self.ensembles.forget_all();
            self.tenants.forget_all();
        }
    }

    /// Returns all metrics in the Prometheus text format.
    ///
    /// # Errors
    ///
    /// Fails if the metrics cannot be encoded.
    pub fn text(&self) -> Result<String, prometheus::Error> {
        let mut buffer = Vec::new();
        TextEncoder::new().encode(&self.registry.gather(), &mut buffer)?;
        Ok(String::from_utf8_lossy(&buffer).into_owned())
    }
}

/// Returns the kind and duration, in seconds, of the operation that ended between two consecutive statuses.
fn ended_operation(
    before: Option<&Operation>,
    after: Option<&Operation>,
    now: Timestamp,
) -> Option<(&'static str, f64)> {
    let before = before.filter(|before| after.is_none_or(|after| after.kind != before.kind))?;
    let kind = operation_type::known(&before.kind)?;
    let since = before.started_at.as_ref()?;
    let took = now.duration_since(since.0);
    Some((kind, took.as_secs_f64().max(0.0)))
}

#[cfg(test)]
mod tests;
