//! The handle through which other tasks reach the core (the server's state machine) without locking it. They send
//! queries, and the driver (the task that runs the core) publishes the core's status and the results of long
//! operations.

mod query;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use quorate_observability::published::PublishedStatus;
use quorate_process::clock::{Clock, ms};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::timeout;
use zk_core::status::TransferRefusal;
use zk_core::{ElectionCause, Input, Status};
use zk_wire::Sid;
use zk_wire::membership::Membership;

use crate::disk::LoadProgress;

pub use query::{Query, QuerySender, ShedResult};

/// Maximum time that a status request waits for the core to publish a fresh status.
const REFRESH_LIMIT: Duration = Duration::from_millis(200);

/// Extra time beyond a leadership transfer's timeout, for the core's timer to fire and report the result.
const TRANSFER_MARGIN: Duration = Duration::from_secs(1);

/// The result of a leadership transfer: the new leader's id, or the reason for the failure.
pub type TransferResult = Result<Sid, TransferError>;

/// The reason why the leadership was not transferred.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub enum TransferError {
    /// The transfer did not begin.
    #[error(transparent)]
    Refused(TransferRefusal),
    /// The transfer was aborted, or its result is unknown.
    #[error("{0}")]
    Failed(&'static str),
}

/// The result of a request to let this server vote with an empty data directory, to bootstrap a new ensemble. `Ok` once
/// the right to vote is durable or if the server already had it, otherwise the reason for the refusal.
pub type BootstrapResult = Result<(), String>;

/// A config of another site's server, with which this server must restart.
#[derive(Debug, Clone)]
pub struct NewerConfig {
    /// The server that has reported the config.
    pub from: Sid,
    /// The committed config.
    pub config: Membership,
    /// Whether it comes from a forced recovery.
    pub is_forced: bool,
}

/// The channels to and from the core, and its published status.
#[derive(Debug)]
pub struct CoreHandle {
    /// The channel to the core, for admin inputs and for data that the published status lacks.
    pub queries: QuerySender,
    /// Broadcasts the result of the most recent leadership transfer.
    pub transfers: watch::Sender<Option<TransferResult>>,
    /// Broadcasts the result of the most recent request to bootstrap with an empty data directory.
    pub bootstrap_result: watch::Sender<Option<BootstrapResult>>,
    /// The core's reply to the last request to accept a loss of data.
    pub loss_result: watch::Sender<Option<Result<&'static str, &'static str>>>,
    /// The last config with which the core has asked to restart. A forced one is never replaced.
    pub newer_config: watch::Sender<Option<NewerConfig>>,
    /// Becomes true when the shutdown begins and the client ports close.
    pub is_stopping: AtomicBool,
    /// True while the server has no open client port.
    pub lacks_client_port: AtomicBool,
    /// Becomes true during shutdown, once the leader is known to have a quorum without this server, so that this server
    /// can stop.
    pub may_leave: watch::Sender<bool>,
    /// Progress of loading the data directory. Until loading ends, the published status is that of an empty server and
    /// must not be exposed.
    pub load_progress: LoadProgress,
    /// Held while connections are shed, so that concurrent requests do not add up their rates.
    pub shedding: Mutex<()>,
    published: RwLock<Arc<PublishedStatus>>,
    clock: Clock,
}

impl CoreHandle {
    /// Creates the handle before the data directory is loaded, with the status of an `empty` server. The receiver goes
    /// to the driver.
    #[must_use]
    pub fn new(clock: Clock, empty: Status) -> (Arc<Self>, mpsc::Receiver<Query>) {
        let (queries, receiver) = QuerySender::channel();
        let handle = Self {
            queries,
            transfers: watch::Sender::new(None),
            newer_config: watch::Sender::new(None),
            bootstrap_result: watch::Sender::new(None),
            loss_result: watch::Sender::new(None),
            is_stopping: AtomicBool::new(false),
            lacks_client_port: AtomicBool::new(false),
            may_leave: watch::Sender::new(false),
            load_progress: LoadProgress::default(),
            shedding: Mutex::default(),
            published: RwLock::new(Arc::new(PublishedStatus::first(empty, clock.elapsed_ms()))),
            clock,
        };
        (Arc::new(handle), receiver)
    }

    /// Publishes the first real status and marks the data directory as loaded.
    pub fn finish_loading(&self, status: Status) {
        self.publish(PublishedStatus::first(status, self.clock.elapsed_ms()));
        self.load_progress.finish();
    }

    /// Replaces the published status of the core.
    pub fn publish(&self, published: PublishedStatus) {
        *self
            .published
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Arc::new(published);
    }

    /// Returns the most recently published status of the core.
    #[must_use]
    pub fn published(&self) -> Arc<PublishedStatus> {
        self.published
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Makes the core publish a fresh status, which reflects everything that clients saw before this call. If the core
    /// does not respond promptly, the previous status stays, so that a stuck server can still be diagnosed.
    pub async fn refresh(&self) {
        if !self.load_progress.is_finished() {
            return;
        }
        if timeout(REFRESH_LIMIT, self.queries.publish()).await != Ok(true) {
            tracing::debug!("the main loop does not answer; showing its last status");
        }
    }

    /// Transfers the leadership to `to`, or to the most up-to-date voter if `to` is `None`. Returns the new leader's
    /// id.
    ///
    /// # Errors
    /// Fails with a message if the transfer is refused or times out, or if its outcome is unknown.
    pub async fn transfer_leadership(
        &self,
        to: Option<Sid>,
        time_limit: Duration,
    ) -> TransferResult {
        let mut outcomes = self.transfers.subscribe();
        outcomes.mark_unchanged();
        let input = Input::Transfer {
            to,
            timeout_ms: ms(time_limit),
            cause: ElectionCause::Transfer,
        };
        if !self.queries.send_input(input).await {
            return Err(TransferError::Failed("the server is shutting down"));
        }
        // The limit applies to the search for a successor, and again to the handover.
        match timeout(2 * time_limit + TRANSFER_MARGIN, outcomes.changed()).await {
            Ok(Ok(())) => {
                (*outcomes.borrow()).unwrap_or(Err(TransferError::Failed("the result is unknown")))
            }
            Ok(Err(_)) => Err(TransferError::Failed("the server is shutting down")),
            Err(_) => Err(TransferError::Failed(
                "another election ended this server's leadership",
            )),
        }
    }
}
