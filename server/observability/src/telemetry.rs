//! Starts and stops this server's telemetry: the log, the audit log and request traces.

use opentelemetry::KeyValue;
use quorate_process::clock::Clock;
use quorate_settings::{Mode, PodIdentity, Settings};
use quorate_tracing_setup::Log;
use quorate_tracing_setup::traces::TracesError;
use thiserror::Error;
use tokio::runtime::Handle;

use crate::audit::{Audit, AuditError, Outcome};
use crate::traces::RequestTraces;

/// The audit log or tracing could not be started.
#[derive(Debug, Error)]
pub enum TelemetryError {
    /// The audit log could not be opened.
    #[error(transparent)]
    Audit(#[from] AuditError),
    /// The trace exporter could not be started.
    #[error("traces: {0}; correct quorate.traces.endpoint")]
    Traces(#[from] TracesError),
}

/// Handles to the log, the audit log and request traces. Clones share the same outputs.
#[derive(Debug, Clone)]
pub struct Telemetry {
    /// The process log, whose levels can be changed at runtime.
    pub log: Log,
    /// The audit log; a no-op if auditing is disabled.
    pub audit: Audit,
    /// Request tracing; a no-op if no collector is configured.
    pub traces: RequestTraces,
}

impl Telemetry {
    /// Starts the audit log and request tracing, if `settings` enable them.
    ///
    /// # Errors
    /// Fails if a file cannot be opened or the trace collector's configuration is invalid.
    pub fn start(
        settings: &Settings,
        pod: Option<&PodIdentity>,
        log: Log,
        clock: Clock,
        runtime: &Handle,
    ) -> Result<Self, TelemetryError> {
        let audit = Audit::start(settings.audit.as_ref(), log.format(), clock)?;
        let about = resource_attributes(settings, pod);
        let traces = RequestTraces::start(settings.traces.as_ref(), about, clock, runtime)?;
        Ok(Self { log, audit, traces })
    }

    /// Flushes and stops the traces and the audit log. If `started` is false, first audits a failed `serverStart`.
    pub async fn shutdown(&self, started: bool) {
        if !started {
            self.audit.record_server("serverStart", Outcome::Failure);
        }
        self.traces.shutdown().await;
        self.audit.shutdown().await;
    }
}

/// Returns the OpenTelemetry resource attributes that identify this server.
fn resource_attributes(settings: &Settings, pod: Option<&PodIdentity>) -> Vec<KeyValue> {
    let sid = match &settings.mode {
        Mode::Standalone => None,
        Mode::Ensemble { sid, .. } => Some(*sid),
    };
    let id = sid.map(|sid| sid.0);
    let instance = match (pod, id) {
        (Some(pod), _) => pod.name.clone(),
        (None, Some(id)) => id.to_string(),
        (None, None) => "standalone".to_owned(),
    };
    let zone = sid.and_then(|sid| settings.runtime.zones.zone_of(sid, sid));
    let mut about = vec![
        KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
        KeyValue::new("service.instance.id", instance),
    ];
    about.extend(id.map(|id| KeyValue::new("zookeeper.server_id", id)));
    about.extend(pod.map(|pod| KeyValue::new("k8s.pod.name", pod.name.clone())));
    about.extend(zone.map(|zone| KeyValue::new("cloud.availability_zone", zone.to_owned())));
    about
}
