//! The audit log: records each write and authentication attempt with its user, source address and result.
//!
//! The line format is that of Apache ZooKeeper 3.9 (`AuditEvent`), extended with lines for logins. A dedicated thread
//! formats and writes the lines, so callers never block. If the disk is slower than the clients, entries that do not
//! fit into the queue are dropped and counted, and the loss is reported in the audit log itself.

mod line;
mod queue;
mod sink;
mod user;
mod writer;

use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_tracing_setup::LogFormat;
use thiserror::Error;
use tracing::warn;
use zk_core::audit::AuditEntry;

use crate::metrics::AuditCounters;
use line::Entry;
use queue::Queue;
use quorate_process::clock::Clock;
use quorate_settings::AuditSettings;
use sink::Sink;

/// Maximum time to wait at shutdown for the queued audit entries to be written.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The audit log could not be opened.
#[derive(Debug, Error)]
#[error(
    "audit log: cannot open {file}: {source}; choose another quorate.audit.file, or set audit.enable=false"
)]
pub struct AuditError {
    file: String,
    source: std::io::Error,
}

/// The `result` field of an audit line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The operation succeeded.
    Success,
    /// The operation failed.
    Failure,
    /// The operation was requested, but its result is unknown.
    Invoked,
}

/// An audited request made without a session: in a TLS handshake, or on the admin port.
#[derive(Debug)]
pub struct SessionlessRequest {
    /// IP address of the client.
    pub ip: IpAddr,
    /// The user name that the client claimed or authenticated as, if any.
    pub user: Option<String>,
    /// Operation name to write to the audit line.
    pub operation: &'static str,
    /// The authentication scheme that the client used, such as `x509`.
    pub scheme: Option<String>,
}

/// Operation name of an authentication attempt in the audit log.
pub const AUTHENTICATE: &str = "authenticate";

impl Outcome {
    fn from_success(success: bool) -> Self {
        match success {
            true => Self::Success,
            false => Self::Failure,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Failure => "failure",
            Self::Invoked => "invoked",
        }
    }
}

/// Handle to this server's audit log. If auditing is disabled, all calls are no-ops.
#[derive(Debug, Clone, Default)]
pub struct Audit(Option<Arc<Shared>>);

#[derive(Debug)]
struct Shared {
    clock: Clock,
    queue: Arc<Queue>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Shared {
    fn take_thread(&self) -> Option<JoinHandle<()>> {
        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        thread.take()
    }
}

impl Audit {
    /// Opens the audit log and starts its writer thread. Returns a disabled log if `settings` is `None`.
    ///
    /// # Errors
    /// Fails if the file cannot be opened or the thread cannot be spawned.
    pub fn start(
        settings: Option<&AuditSettings>,
        format: LogFormat,
        clock: Clock,
    ) -> Result<Self, AuditError> {
        let Some(settings) = settings else {
            return Ok(Self::default());
        };
        let failed = |source| AuditError {
            file: sink::name(settings),
            source,
        };
        let sink = Sink::open(settings).map_err(failed)?;
        let queue = Arc::new(Queue::default());
        let thread = writer::spawn(queue.clone(), sink, format, clock).map_err(failed)?;
        Ok(Self(Some(Arc::new(Shared {
            clock,
            queue,
            thread: Mutex::new(Some(thread)),
        }))))
    }

    fn enqueue(&self, entry: impl FnOnce() -> Entry) {
        if let Some(shared) = &self.0 {
            shared.queue.push(shared.clock.wall_ms(), entry());
        }
    }

    /// Records an audit event that the core emitted.
    pub fn record(&self, audited: &AuditEntry) {
        self.enqueue(|| Entry::Core(audited.clone()));
    }

    /// Records a TLS client authentication. `subject` is that of the accepted certificate, or `None` if the client was
    /// rejected.
    pub fn record_certificate(&self, from: IpAddr, subject: Option<&str>) {
        let asked = || SessionlessRequest {
            ip: from,
            user: subject.map(str::to_owned),
            operation: AUTHENTICATE,
            scheme: Some("x509".to_owned()),
        };
        self.record_sessionless(asked, Outcome::from_success(subject.is_some()));
    }

    /// Records a request made without a session. The closure is called only if auditing is enabled.
    pub fn record_sessionless(&self, asked: impl FnOnce() -> SessionlessRequest, outcome: Outcome) {
        self.enqueue(|| Entry::Sessionless {
            request: asked(),
            outcome,
        });
    }

    /// Records an operation of the server itself, such as `serverStart`.
    pub fn record_server(&self, operation: &'static str, outcome: Outcome) {
        self.enqueue(|| Entry::Server { operation, outcome });
    }

    /// Returns the counters of written and lost audit lines.
    #[must_use]
    pub fn counters(&self) -> Arc<AuditCounters> {
        let queue = self.0.as_ref().map(|shared| &shared.queue);
        queue
            .map(|queue| queue.counters().clone())
            .unwrap_or_default()
    }

    /// Stops accepting audit entries and waits, with a timeout, until the queued ones are written.
    pub async fn shutdown(&self) {
        let Some(shared) = &self.0 else { return };
        shared.queue.close();
        let Some(thread) = shared.take_thread() else {
            return;
        };
        let joined = tokio::task::spawn_blocking(move || thread.join());
        match tokio::time::timeout(SHUTDOWN_TIMEOUT, joined).await {
            Ok(Ok(Ok(()))) => {}
            Ok(_) => warn!("the audit log thread panicked"),
            Err(_) => warn!(
                "the last lines of the audit log were not written within {} s",
                SHUTDOWN_TIMEOUT.as_secs()
            ),
        }
    }
}
