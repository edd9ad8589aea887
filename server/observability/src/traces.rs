//! OpenTelemetry traces of client requests, which show where each request spent its time.
//!
//! Requests are sampled on arrival. A sampled request carries its timestamps until its reply is sent. They then enter a
//! queue, from which a background task creates the spans. Request handling never blocks on tracing: if the queue is
//! full, the trace is dropped and counted.

mod request;
mod spans;
mod writes;

use std::sync::{Arc, Mutex, PoisonError};

use opentelemetry::KeyValue;
use quorate_process::clock::Clock;
use quorate_settings::TraceSettings;
use quorate_tracing_setup::traces::{Sampler, Traces, TracesError};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tracing::warn;

use crate::metrics::TraceCounts;
pub use request::{CompletedRequest, TracedRequest};
pub use writes::{WriteTimes, WriteTracker};

/// The default OpenTelemetry `service.name` of the server.
const SERVICE: &str = "quorate";

/// Maximum number of answered requests that wait for their spans to be created.
const QUEUE_LEN: usize = 4096;

/// Handle to this server's request tracing. If tracing is disabled, no request is sampled.
#[derive(Debug, Clone, Default)]
pub struct RequestTraces(Option<Arc<Shared>>);

#[derive(Debug)]
struct Shared {
    sampler: Sampler,
    /// Sends answered requests to the task that creates spans. A `None` message stops the task.
    queue: mpsc::Sender<Option<CompletedRequest>>,
    counts: Arc<TraceCounts>,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl RequestTraces {
    /// Starts tracing if `settings` name a collector. `attributes` are the resource attributes that identify this
    /// server.
    ///
    /// # Errors
    /// Fails if the collector's configuration is invalid.
    pub fn start(
        settings: Option<&TraceSettings>,
        attributes: Vec<KeyValue>,
        clock: Clock,
        runtime: &Handle,
    ) -> Result<Self, TracesError> {
        let Some(settings) = settings else {
            return Ok(Self::default());
        };
        let traces = Traces::start(&settings.collector, SERVICE, attributes, runtime.clone())?;
        let (queue, answered) = mpsc::channel(QUEUE_LEN);
        let counts = Arc::new(TraceCounts::default());
        let task = runtime.spawn(export_loop(traces, answered, clock, counts.clone()));
        Ok(Self(Some(Arc::new(Shared {
            sampler: Sampler::new(settings.ratio),
            queue,
            counts,
            task: Mutex::new(Some(task)),
        }))))
    }

    /// Whether tracing is enabled.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Decides whether to trace a new request. If so, returns the record that the closure builds.
    pub fn sample(&self, about: impl FnOnce() -> TracedRequest) -> Option<Box<TracedRequest>> {
        let shared = self.0.as_ref()?;
        shared.sampler.should_sample().then(|| Box::new(about()))
    }

    /// Queues an answered request for span creation, or counts its trace as lost if the queue is full.
    pub fn submit(&self, answered: CompletedRequest) {
        if let Some(shared) = &self.0
            && shared.queue.try_send(Some(answered)).is_err()
        {
            shared.counts.lost.inc();
        }
    }

    /// Returns the counters of exported and lost traces.
    #[must_use]
    pub fn counts(&self) -> Arc<TraceCounts> {
        let shared = self.0.as_ref();
        shared
            .map(|shared| shared.counts.clone())
            .unwrap_or_default()
    }

    /// Exports the queued traces and stops the background task. Later traces are dropped.
    pub async fn shutdown(&self) {
        let Some(shared) = &self.0 else { return };
        let task = shared
            .task
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        // The span export task exits only when it receives `None`, because `shared` keeps the channel open.
        if let (Some(task), Ok(())) = (task, shared.queue.send(None).await)
            && let Err(e) = task.await
        {
            warn!("sending traces stopped because of an error: {e}");
        }
    }
}

/// Creates the spans of each answered request until it receives `None`, then flushes the exporter.
async fn export_loop(
    traces: Traces,
    mut answered: mpsc::Receiver<Option<CompletedRequest>>,
    clock: Clock,
    counts: Arc<TraceCounts>,
) {
    while let Some(Some(answered)) = answered.recv().await {
        spans::create(traces.tracer(), clock, &answered);
        counts.created.inc();
    }
    traces.shutdown().await;
}
