//! Restores a subtree into the running ensemble. The server compares the earlier state with its current tree, and
//! writes the difference through an in-process superuser session.

mod batches;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_backup::subtree::Summary;
use quorate_backup::{BackupError, RestoreTarget, StateSource};
use quorate_process::memory;
use thiserror::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use zk_core::Database;
use zk_wire::client::{ErrorCode, Request};

use crate::net::client_port::{CallError, ClientPort, Superuser};

/// The maximum number of attempts of a restore. It is planned again after a leader change or a conflicting client
/// write.
const ATTEMPTS_MAX: u32 = 10;

/// The base delay of the linear backoff between attempts. It is multiplied by the number of failures so far.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The ping interval that keeps the session alive while the comparison of large unchanged subtrees produces no writes.
const PING_EVERY: Duration = Duration::from_millis(300);

/// The reason why a subtree restore did not complete.
#[derive(Debug, Error)]
pub(crate) enum RestoreError {
    #[error("another restore is running on this server; try again when it has finished")]
    Busy,
    #[error("{0}; nothing was changed")]
    Refused(String),
    #[error("{0}. The restore may be incomplete: run it again")]
    Incomplete(String),
    #[error("the restore was stopped: {0}")]
    Task(#[from] JoinError),
}

impl From<BackupError> for RestoreError {
    fn from(error: BackupError) -> Self {
        Self::Refused(error.to_string())
    }
}

/// Starts subtree restores on this server, at most one at a time.
#[derive(Debug, Clone)]
pub(crate) struct Restorer {
    pub(crate) port: Arc<ClientPort>,
    permits: Arc<Semaphore>,
}

/// A subtree restore that holds the server's only restore permit.
#[derive(Debug)]
pub(crate) struct Restore {
    port: Arc<ClientPort>,
    _permit: OwnedSemaphorePermit,
}

impl Restorer {
    pub(crate) fn new(port: Arc<ClientPort>) -> Self {
        let permits = Arc::new(Semaphore::new(1));
        Self { port, permits }
    }

    pub(crate) fn begin(&self) -> Result<Restore, RestoreError> {
        let permit = self.permits.clone().try_acquire_owned();
        Ok(Restore {
            port: self.port.clone(),
            _permit: permit.map_err(|_| RestoreError::Busy)?,
        })
    }
}

/// Checks that a snapshot of `len` bytes fits into the memory budget for restores, alongside the live tree.
pub(crate) fn check_memory(len: u64) -> Result<(), RestoreError> {
    let max = memory::restore_bytes();
    if len > max {
        return Err(RestoreError::Refused(format!(
            "the snapshot is larger than {max} bytes, a quarter of this server's memory or most of its free memory; restore smaller subtrees"
        )));
    }
    Ok(())
}

/// Loads a snapshot file into an in-memory database.
pub(crate) async fn load(file: PathBuf) -> Result<Database, RestoreError> {
    Ok(quorate_backup::read_state(StateSource::Snapshot(file), RestoreTarget::Newest).await?)
}

impl Restore {
    /// Computes a summary of the changes that a restore would make, without writing anything.
    pub(crate) async fn preview(
        &self,
        earlier: &Database,
        path: &str,
    ) -> Result<Summary, RestoreError> {
        let refused =
            |error: CallError| RestoreError::Refused(format!("this server has no leader: {error}"));
        let (client, present) = self.connect().await.map_err(refused)?;
        client.close().await;
        let (earlier, path, context) =
            (earlier.clone(), path.to_owned(), self.port.context.clone());
        let summary = spawn_blocking(move || {
            Summary::compute(&present, &earlier, &path, |path, body| {
                batches::check_write(path, body, &context.settings)
            })
        });
        summary.await?.map_err(RestoreError::Refused)
    }

    /// Runs the restore in its own task, so that it continues even if the caller is cancelled.
    pub(crate) async fn run(
        self,
        earlier: Database,
        path: String,
    ) -> Result<Summary, RestoreError> {
        let work = async move {
            let began = Instant::now();
            let outcome = self.write_all(&earlier, &path).await;
            let metrics = &self.port.context.metrics;
            match &outcome {
                Ok(summary) => {
                    metrics.restore_time.observe_ms(began.elapsed());
                    info!(
                        "restored {path:?} as of zxid {}: {}",
                        earlier.last_applied(),
                        summary.counts()
                    );
                }
                Err(error) => {
                    metrics.restore_errors.inc();
                    warn!("the restore of {path:?} failed: {error}");
                }
            }
            outcome
        };
        tokio::spawn(work).await?
    }

    async fn write_all(&self, earlier: &Database, path: &str) -> Result<Summary, RestoreError> {
        let summary = self.preview(earlier, path).await?;
        let mut failed = 0;
        while let Err(error) = self.attempt(earlier, path).await? {
            failed += 1;
            let (why, is_retryable) = explain(&error);
            if !is_retryable || failed == ATTEMPTS_MAX {
                return Err(RestoreError::Incomplete(why));
            }
            info!("the restore of {path:?} compares the trees again: {why}");
            sleep(RETRY_PAUSE * failed).await;
        }
        Ok(summary)
    }

    /// Opens a superuser session and sends a `sync`. Returns the session, and a copy of the database that includes all
    /// earlier commits.
    async fn connect(&self) -> Result<(Superuser, Database), CallError> {
        let mut client = Superuser::connect(&self.port).await?;
        client
            .call(&Request::Sync {
                path: Some("/".into()),
            })
            .await?;
        let present = self
            .port
            .core
            .queries
            .inspect(|peer| peer.database().clone());
        let stops = || CallError::Closed("the server is shutting down".into());
        Ok((client, present.await.ok_or_else(stops)?))
    }

    /// Compares the current tree with `earlier` and writes the difference, one small request at a time, so that other
    /// clients wait for at most one such request.
    async fn attempt(
        &self,
        earlier: &Database,
        path: &str,
    ) -> Result<Result<(), CallError>, JoinError> {
        let (mut client, present) = match self.connect().await {
            Ok(connected) => connected,
            Err(error) => return Ok(Err(error)),
        };
        let (sender, mut batches) = mpsc::channel(2);
        let (earlier, path) = (earlier.clone(), path.to_owned());
        let len_max = self.port.context.settings.limits.jute_maxbuffer;
        let planning =
            spawn_blocking(move || batches::send(&present, &earlier, &path, len_max, &sender));
        let mut outcome = Ok(());
        while outcome.is_ok() {
            let request = match timeout(PING_EVERY, batches.recv()).await {
                Ok(Some(body)) => Request::Restore(body),
                Ok(None) => break,
                Err(_) => Request::Ping,
            };
            outcome = client.call(&request).await;
        }
        drop(batches);
        client.close().await;
        // The planning task fails only if `batches` was dropped before the plan ended, which happens only after a
        // failed request.
        let is_sent = planning.await?.is_ok();
        debug_assert!(is_sent || outcome.is_err());
        Ok(outcome)
    }
}

/// Returns a message that explains why a restore attempt failed, and whether a retry may succeed.
fn explain(error: &CallError) -> (String, bool) {
    use ErrorCode::{
        BadVersion, NoChildrenForEphemerals, NoNode, NodeExists, NotEmpty, SessionExpired,
        ThrottledOp,
    };
    match error {
        CallError::Code(code) => match ErrorCode::from_wire(*code) {
            Some(NoNode | NodeExists | NotEmpty | BadVersion | NoChildrenForEphemerals) => (
                "clients create or delete znodes in the subtree; stop them".into(),
                true,
            ),
            other => (
                error.to_string(),
                matches!(other, Some(SessionExpired | ThrottledOp)),
            ),
        },
        CallError::Closed(_) => (error.to_string(), true),
        CallError::Timeout => {
            let why = "the leader does not answer; it must be a Quorate server that can restore";
            (why.into(), false)
        }
    }
}
