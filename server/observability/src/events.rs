//! Turns the core's events (`PeerEvent`) into log lines and metric updates.

mod election;

use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use tracing::{debug, error, info, warn};
use zk_core::capacity::Resource;
use zk_core::status::KeeperWrites;
use zk_core::status::{ClientLimit, ElectionCause, FlowEvent, Oversized, Phase, Wait};
use zk_core::{Blocker, HoldEndReason, Mono, PeerEvent};
use zk_wire::election::ServerState;

use crate::custody::blocker_message;
use crate::metrics::{Limit, Metrics};
use crate::repeated::RateLimitedLog;

static EXPIRED: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("sessions expired"));

static LIMIT_REACHED: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("requests refused because a limit was reached"));

static RECONFIG_REFUSED: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("reconfigurations refused"));

static DUPLICATES: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("servers refused because their id is in use"));

static OVERSIZED: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("requests refused at a limit"));

/// Maps an exceeded size limit to its metric label and to a log message with the cause and the remedy.
fn oversized(limit: Oversized) -> (Limit, &'static str) {
    match limit {
        Oversized::Request => (
            Limit::RequestSize,
            "it exceeds jute.maxbuffer; send less at once, or raise jute.maxbuffer on all servers",
        ),
        Oversized::Transaction => (
            Limit::TransactionSize,
            "its transaction could exceed jute.maxbuffer plus jute.maxbuffer.extrasize; send less at once, use fewer \
             ACL entries of the scheme auth, or raise jute.maxbuffer on all servers",
        ),
        Oversized::Reply => (
            Limit::ReplySize,
            "its reply would exceed quorate.replies.bytesMax; spread the znodes over more parents, or raise the limit",
        ),
        Oversized::Work => (
            Limit::RequestWork,
            "the ACL checks and quota recounts of the multi take too long; split it, or shorten the ACLs",
        ),
        Oversized::Data(Resource::Memory) => (
            Limit::DataMemory,
            "the data would not fit into the memory of a quorum; delete znodes, or raise the memory limit",
        ),
        Oversized::Data(Resource::Disk) => (
            Limit::DataDisk,
            "the write would not fit onto the volumes of a quorum; delete znodes, free space, or enlarge the volumes",
        ),
        Oversized::Identities => (
            Limit::Identities,
            "its connection would have more than 256 identities, or more bytes of them than jute.maxbuffer; use \
             several connections",
        ),
    }
}

/// Logs an event of the core and updates the corresponding metrics.
#[expect(clippy::too_many_lines, reason = "one arm per event")]
pub fn record(metrics: &Metrics, data_dir: &Path, event: &PeerEvent) {
    match event {
        PeerEvent::Phase {
            state,
            phase,
            leader,
        } => {
            if (*state, *phase) == (ServerState::Looking, Phase::Election) {
                metrics.looking.inc();
            }
            let leader = leader.map_or_else(|| "none".to_owned(), |sid| sid.to_string());
            info!("{state:?}, {}, leader {leader}", phase.name());
        }
        PeerEvent::Elected {
            leader,
            took_ms,
            cause,
            election,
        } => {
            metrics.elections.count(*cause);
            let took = Duration::from_millis(*took_ms);
            metrics.election_time.observe_ms(took);
            metrics.election_duration.observe(took);
            let votes = election.as_ref().map(|election| {
                let at = Mono::from_ms(election.since.as_ms().saturating_add(*took_ms));
                let votes = election::describe_votes(election, at);
                format!(", round {}: {votes}", election.round.0)
            });
            // The metric label of a transfer is a former term.
            let cause = match *cause == ElectionCause::Transfer {
                true => "leadership transfer",
                false => cause.name(),
            };
            info!(
                "server {leader} is elected after {took_ms} ms ({cause}){}",
                votes.unwrap_or_default()
            );
        }
        PeerEvent::Serving { epoch } => debug!("serving in epoch {epoch}"),
        PeerEvent::ElectionInProgress { election, at } => {
            let looking_ms = at.as_ms().saturating_sub(election.since.as_ms());
            warn!(
                "no leader elected for {}, round {}: {}",
                election::format_duration(looking_ms),
                election.round.0,
                election::describe_votes(election, *at)
            );
            if let Some(problem) = election.problem() {
                warn!("{problem}");
            }
        }
        PeerEvent::ConfigActivated { version, members } => {
            info!("config {version:x} is in force: {members}");
        }
        PeerEvent::RoleLost {
            state,
            reason,
            is_planned,
        } => match is_planned {
            true => info!("no longer {state:?}: {reason}"),
            false => warn!("no longer {state:?}: {reason}"),
        },
        PeerEvent::Synchronized { sid, sync } => {
            if sync.method == "SNAP" {
                metrics.snap.inc();
            } else {
                metrics.diff.inc();
            }
            info!(
                "synchronizing server {sid} by {}",
                election::describe_sync(sync)
            );
        }
        PeerEvent::LocalSessionExpired { session } => {
            metrics.sessions_expired.inc();
            EXPIRED.info(None, format_args!("local session {session} expired"));
        }
        PeerEvent::ConnectionResumed {
            resubmitted: again,
            queued: held,
            ..
        } => {
            metrics.held_connections.inc();
            metrics.held_requests.add(*held);
            metrics.resubmitted_requests.add(*again);
        }
        PeerEvent::HoldEnded { reason: why } => {
            metrics.holds_ended.count(*why);
            let limit = match why {
                HoldEndReason::Time => Some(Limit::HoldTime),
                HoldEndReason::Requests => Some(Limit::HoldRequests),
                HoldEndReason::Bytes => Some(Limit::HoldBytes),
                HoldEndReason::Unknowable | HoldEndReason::SessionGone | HoldEndReason::Moved => {
                    None
                }
            };
            if let Some(limit) = limit {
                metrics.limits.count(limit);
            }
            debug!("closed a suspended client connection: {}", why.reason());
        }
        PeerEvent::Flow(event) => record_flow(metrics, *event),
        PeerEvent::LimitReached { limit } => {
            let (limit, what) = match limit {
                ClientLimit::Replies => (Limit::RepliesBytes, "replies (quorate.replies.bytesMax)"),
                ClientLimit::Watches => (Limit::WatchesBytes, "watches (quorate.watches.bytesMax)"),
                ClientLimit::Sessions => (Limit::Sessions, "sessions (quorate.sessions.max)"),
            };
            metrics.limits.count(limit);
            LIMIT_REACHED.info(
                None,
                format_args!("the limit of {what} is reached: a client is refused"),
            );
        }
        PeerEvent::RequestRefused { session, limit } => {
            let (limit, why) = oversized(*limit);
            metrics.limits.count(limit);
            OVERSIZED.warn(
                None,
                format_args!("a request of session {session} is refused: {why}"),
            );
        }
        PeerEvent::DiskTooSlow { state } => {
            metrics.disk_step_downs.inc();
            let what = match state {
                ServerState::Leading => "is too slow, so it gives up the leadership",
                ServerState::Following | ServerState::Observing | ServerState::Looking => {
                    "cannot keep up, so it leaves the leader until the disk has caught up"
                }
            };
            warn!("the disk of this server {what}; check the volume of the data directory");
        }
        PeerEvent::MemberOn34 { sid } => info!(
            "server {sid} runs ZooKeeper 3.4; containers, TTL znodes and reconfigurations are refused until it is replaced"
        ),
        PeerEvent::Abstains => warn!(
            "this server has failed to lead, and lets the others elect a leader first; if this repeats, check that they \
             reach its quorum port"
        ),
        PeerEvent::Transferred { to } => {
            metrics.transfers.inc();
            info!("leadership transferred to server {to}");
        }
        PeerEvent::TransferFailed { reason: why } => {
            metrics.transfers_failed.inc();
            warn!("leadership transfer failed: {why}; this server stays the leader");
        }
        PeerEvent::MayLeave => info!("a quorum follows the new leader without this server"),
        PeerEvent::Bootstrapped => info!(
            "this server may vote with its empty data directory, to bootstrap the \
                                    ensemble"
        ),
        PeerEvent::BootstrapRefused { reason: why } => warn!(
            "this server may not vote with its data directory to \
                                                 bootstrap an ensemble: {why}"
        ),
        PeerEvent::LogRefused { sid, reason } => {
            warn!("server {sid} may get a snapshot, and its backup a gap: {reason}");
        }
        PeerEvent::TransferRefused { reason: why } => warn!("leadership transfer refused: {why}"),
        PeerEvent::ReadOnly { serving: true } => {
            tracing::warn!(
                "no leader: this server serves reads to clients that accept a read-only server"
            );
        }
        PeerEvent::ReadOnly { serving: false } => tracing::info!("read-only mode ended"),
        PeerEvent::SessionExpired { session } => {
            metrics.stale_sessions_expired.inc();
            metrics.sessions_expired.inc();
            EXPIRED.info(None, format_args!("session {session} expired"));
        }
        PeerEvent::ReconfigRefused {
            client,
            reason: why,
        } => {
            let by = client.parse().ok();
            RECONFIG_REFUSED.info(
                by,
                format_args!("reconfiguration by {client} refused: {why}"),
            );
        }
        PeerEvent::DigestMismatch {
            zxid,
            expected,
            found,
        } => {
            metrics.digest_mismatches.inc();
            // After one digest mismatch, every later write mismatches too, so log only at powers of two.
            if metrics.digest_mismatches.value().is_power_of_two() {
                error!(
                    "the data of this server differs from the leader's: after {zxid} the digest of the tree \
                     is {found:#x}, the leader's is {expected:#x}; asking the leader which servers are right"
                );
            }
        }
        PeerEvent::Outvoted { sid } => error!(
            "the data of server {sid} differs from that of a quorum; it serves no clients until a leader has \
             sent its data. Its old files are kept in version-2/quorate-set-aside.*"
        ),
        PeerEvent::WritesPaced { sid, for_ms } => info!(
            "server {sid} did not finish its last synchronization: limiting the rate of writes until it has caught up, \
             for at most {for_ms} ms"
        ),
        PeerEvent::DuplicateId { leader } => error!("{}", Blocker::Duplicate { leader: *leader }),
        PeerEvent::DuplicateRefused { sid } => DUPLICATES.warn(
            None,
            format_args!(
                "refused a second running server with the id {sid}; stop it, or give it its own id"
            ),
        ),
        PeerEvent::Blocked(blocker) => error!("{}", blocker_message(blocker, data_dir)),
        // The site logs the restart, and `PeerFailures` the refusals.
        PeerEvent::NewerConfig { .. }
        | PeerEvent::PeerRefused { .. }
        | PeerEvent::Unlisted { .. } => {}
        PeerEvent::LossAccepted(Ok(effect)) => {
            warn!("a loss of data was accepted on request: {effect}")
        }
        PeerEvent::LossAccepted(Err(reason)) => {
            info!("ignored a request to accept a loss of data: {reason}")
        }
        PeerEvent::ContinuesAfterLoss { last } => error!(
            "continuing with the readable part of this server's history, which ends with {last}; later writes are \
             lost, and the damaged files are set aside"
        ),
        PeerEvent::ForeignHistory => error!(
            "this data directory was restored from a backup or copied from another ensemble, but a quorum of this \
             ensemble is running; this server takes the quorum's data. To restore the ensemble, stop all servers first"
        ),
        PeerEvent::KeeperWrites { state } => log_keeper_writes(*state),
        PeerEvent::StartsRestored => info!(
            "this data directory has a restored backup; it becomes the data of the ensemble only if a quorum starts \
             with a restored or empty data directory"
        ),
        PeerEvent::NoDigestQuorum { digests } => {
            let digests: Vec<String> = digests
                .iter()
                .map(|(sid, digest)| format!("server {sid} {digest:#x}"))
                .collect();
            error!(
                "the servers have different data, and no quorum agrees: {}; start the missing servers, or \
                 stop the server that is wrong and empty its data directory",
                digests.join(", ")
            );
        }
        // These events are not logged. The flow metrics, the namespace metrics or the audit log handle them.
        PeerEvent::SyncsInProgress { .. }
        | PeerEvent::WatchesFired { .. }
        | PeerEvent::Read { .. }
        | PeerEvent::Wrote { .. }
        | PeerEvent::NamespaceDeleted { .. }
        | PeerEvent::QuotaExceeded { .. }
        | PeerEvent::ChangesProposed { .. }
        | PeerEvent::ChangesApplied { .. }
        | PeerEvent::EnsembleNameChecked { .. }
        | PeerEvent::Audited(_) => {}
        PeerEvent::Applied { zxid, .. } => debug!("applied {zxid}"),
    }
}

fn log_keeper_writes(state: KeeperWrites) {
    match state {
        KeeperWrites::Announced => {
            info!("all voters support Keeper's extensions; ClickHouse is offered the writes too")
        }
        KeeperWrites::Unconfirmed(sid) => info!(
            "new ClickHouse sessions are offered only Keeper's reads until voter {sid} has joined with \
             quorate.keeperExtensions=true"
        ),
        KeeperWrites::Unsupported(sid) => warn!(
            "ClickHouse is offered only Keeper's reads, because voter {sid} does not support the writes; run Quorate \
             with quorate.keeperExtensions=true on every voter"
        ),
    }
}

/// Counts a decision of the flow control. The log line of a closed connection names the reason.
fn record_flow(metrics: &Metrics, event: FlowEvent) {
    let limit = match event {
        FlowEvent::Waits(Wait::Connection | Wait::Backlog) => Limit::ConnectionRequests,
        FlowEvent::Waits(Wait::Outstanding | Wait::Memory) => Limit::OutstandingRequests,
        FlowEvent::Waits(Wait::Throttle) => {
            metrics.request_throttle_wait_count.inc();
            Limit::Throttle
        }
        FlowEvent::LargeRequestRejected => {
            metrics.large_requests_rejected.inc();
            Limit::LargeRequests
        }
        FlowEvent::Stalled => {
            metrics.slow_clients_closed.inc();
            Limit::UnreadReplies
        }
        FlowEvent::Evicted => {
            metrics.slow_clients_closed.inc();
            Limit::RepliesBytes
        }
    };
    metrics.limits.count(limit);
}
