//! Moves the vote from a stopped old server to its replacement, and back for a rollback. See
//! [`crate::config::Migration`].
//!
//! In both directions, a server takes over an id without knowing which transactions were acknowledged under that id. A
//! barrier therefore comes first: a write that the other voters commit while no server votes under that id. Afterwards
//! those voters have every committed transaction, and so does the server that submitted the write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use quorate_admin::status::{MigrationPage, RESTARTING};
use serde::Deserialize;
use thiserror::Error;
use tokio::time::{sleep, timeout};
use tracing::info;
use zk_core::{Configs, Peer, Status};
use zk_wire::client::{MultiOp, Request};

use crate::config::{Migration, Settings};
use crate::net::client_port::{CallError, ClientPort, Superuser};

/// Timeout of the barrier: the no-op write that must commit before a vote moves between an old and a new server. A
/// request that takes longer may come from an operator instance that has since been replaced.
const BARRIER_MAX: Duration = Duration::from_secs(4);

/// Interval between checks whether the barrier (the no-op write that precedes moving a vote) is durable on this
/// server's disk.
const DISK_POLL: Duration = Duration::from_millis(2);

/// Sentinel for "no generation". The operator's requests carry the `metadata.generation` of the `ZkEnsemble`, which is
/// never negative.
const NONE: i64 = -1;

/// A migration step that the operator requests from a new server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Action {
    /// Start voting in place of the old server, which has been stopped.
    Vote,
    /// Stop voting, as the first step of a rollback.
    Withdraw,
    /// Commit a no-op write while neither the old nor the new server votes. The other voters then have every committed
    /// transaction, so the old server can safely start again with its outdated disk.
    Release,
}

/// The reason why a migration action was refused or failed.
#[derive(Debug, Error)]
pub(crate) enum MigrationActionError {
    #[error(
        "this server takes part in no migration: it has no quorate.migration lines, or its ensemble has their addresses"
    )]
    NoMigration,
    #[error("a request of generation {0} came before this one")]
    Outdated(i64),
    #[error("this server is about to restart; read its status again")]
    Restarting,
    #[error("this server votes; withdraw its vote first")]
    Votes,
    #[error("{0}")]
    Unfit(String),
    #[error("the ensemble did not commit a write through this server: {0}")]
    Barrier(#[from] CallError),
    #[error("{0}; repair the disk, and restart this server")]
    Disk(#[from] std::io::Error),
}

/// The state of the migration requests that this process has received.
#[derive(Debug)]
pub struct MigrationRequests {
    /// The highest `metadata.generation` of the `ZkEnsemble` seen in a request. Requests with a lower one are stale and
    /// are refused. The lock is held while a request executes.
    generation: tokio::sync::Mutex<i64>,
    /// Set before the marker file that makes this server a voter is written or removed. From then on the process must
    /// restart, and refuses further requests.
    restarts: AtomicBool,
    released: AtomicI64,
}

impl Default for MigrationRequests {
    fn default() -> Self {
        Self {
            generation: tokio::sync::Mutex::new(NONE),
            restarts: AtomicBool::new(false),
            released: AtomicI64::new(NONE),
        }
    }
}

/// Returns the configured migration, unless the committed config shows that it is complete.
fn active_migration<'a>(settings: &'a Settings, status: &Status) -> Option<&'a Migration> {
    let members = &status.configs.as_ref()?.committed;
    let migration = settings.migration.as_ref();
    migration.filter(|migration| !migration.is_complete(members))
}

/// Whether this server has no vote although `configs` show that its migration is complete. Such a server lost its disk
/// near the end of the migration. It is now a regular member, but recognizes that only at startup.
pub(crate) fn needs_restart(settings: &Settings, configs: &Configs) -> bool {
    let migration = settings.migration.as_ref();
    migration.is_some_and(|m| !m.votes && m.is_complete(&configs.committed))
}

/// Builds the migration section of `/v1/status`; `None` if no migration is in progress.
pub(crate) fn page(
    settings: &Settings,
    requests: &MigrationRequests,
    status: &Status,
) -> Option<MigrationPage> {
    let migration = active_migration(settings, status)?;
    let released = requests.released.load(Ordering::SeqCst);
    let restarts = requests.restarts.load(Ordering::SeqCst);
    let restarting = restarts.then(|| RESTARTING.to_owned());
    Some(MigrationPage {
        server_id: migration.id.0,
        votes: migration.votes || restarts,
        released: Some(released).filter(|generation| *generation != NONE),
        problem: restarting.or_else(|| vote_blocker(migration, status)),
    })
}

/// Returns the reason why this server must not take over the vote, or `None` if it may.
fn vote_blocker(migration: &Migration, status: &Status) -> Option<String> {
    let configs = status.configs.as_ref()?;
    if !status.serving {
        return Some("it is not in sync with a leader".to_owned());
    }
    if status.digest_mismatches > 0 {
        let why = "the digest of its data is not the leader's; give it an empty data directory";
        return Some(why.to_owned());
    }
    if configs.proposed.is_some() {
        return Some("a reconfiguration is in progress".to_owned());
    }
    // Compare the migration settings with the leader's config if it is known. With static membership, this server does
    // not adopt the leader's config, so its own may differ.
    migration.mismatch(status.leader_config.as_ref().unwrap_or(&configs.committed))
}

/// Executes a migration action, unless a request with a higher `generation` (of the `ZkEnsemble` spec) came first.
/// Returns whether the process must restart.
pub(crate) async fn execute_action(
    port: &Arc<ClientPort>,
    requests: &MigrationRequests,
    action: Action,
    generation: i64,
) -> Result<bool, MigrationActionError> {
    let mut highest = requests.generation.lock().await;
    let status = &port.core.published().status;
    let migration = active_migration(&port.context.settings, status)
        .ok_or(MigrationActionError::NoMigration)?;
    if generation < *highest {
        return Err(MigrationActionError::Outdated(*highest));
    }
    *highest = generation;
    if requests.restarts.load(Ordering::SeqCst) {
        return Err(MigrationActionError::Restarting);
    }
    match (action, migration.votes) {
        (Action::Vote, true) | (Action::Withdraw, false) => return Ok(false),
        (Action::Release, true) => return Err(MigrationActionError::Votes),
        (Action::Release, false) => {
            barrier(port).await?;
            requests.released.store(generation, Ordering::SeqCst);
            info!("migration: the old server {} may start", migration.id);
            return Ok(false);
        }
        (Action::Vote, false) => {
            requests.released.store(NONE, Ordering::SeqCst);
            let status = barrier(port).await?;
            if let Some(why) = vote_blocker(migration, &status) {
                return Err(MigrationActionError::Unfit(why));
            }
            info!(
                "migration: voting as server {} from zxid {} and digest {:016x} on",
                migration.id, status.zxid_applied, status.digest
            );
        }
        (Action::Withdraw, true) => {
            info!("migration: withdrawing the vote of server {}", migration.id);
        }
    }
    // Set the flag before changing the marker file that makes this server a voter: the status must never show a server
    // as non-voting if it could restart as a voter.
    requests.restarts.store(true, Ordering::SeqCst);
    let migration = migration.clone();
    let written = tokio::task::spawn_blocking(move || migration.set_vote(!migration.votes));
    written.await.map_err(std::io::Error::other)??;
    Ok(true)
}

/// Commits a no-op write through this server, and waits until it is durable on the local disk. Returns the status after
/// that write.
async fn barrier(port: &Arc<ClientPort>) -> Result<Status, CallError> {
    let queries = &port.core.queries;
    let stops = || CallError::Closed("the server is shutting down".to_owned());
    let pass = async {
        let mut session = Superuser::connect(port).await?;
        let check = MultiOp::Check {
            path: "/".to_owned(),
            version: -1,
        };
        session.call(&Request::Multi(vec![check])).await?;
        session.close().await;
        let issued = queries.inspect(Peer::disk_issued).await.ok_or_else(stops)?;
        while queries
            .inspect(Peer::disk_durable)
            .await
            .ok_or_else(stops)?
            < issued
        {
            sleep(DISK_POLL).await;
        }
        queries.inspect(Peer::status).await.ok_or_else(stops)
    };
    let passed = timeout(BARRIER_MAX, pass).await;
    passed.map_err(|_| CallError::Timeout)?
}
