//! The leader's state for one learner connection (Apache's `LearnerHandler`).

use zk_wire::quorum::{LearnerInfo, Packet};
use zk_wire::timeline::LineageClaim;
use zk_wire::{Epoch, Sid, Zxid};

use super::catch_up::CatchUp;
use super::lag::Lag;
use crate::capacity::Capacity;
use crate::ensemble::Ensemble;
use crate::heartbeat::{FailureDetector, NO_QUORUM};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::status::{SyncKind, Synchronization};
use crate::time::Mono;
use crate::trust::PeerConnection;
use crate::zab::capabilities::Capabilities;

/// The protocol state of a learner link. `Expect*` states wait for a packet from the learner; `Await*` states wait for
/// the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// Waiting for FOLLOWERINFO or OBSERVERINFO.
    ExpectInfo,
    /// The learner is no member, and its handshake is paused until a config lists it (see `unlisted.rs`).
    AwaitListing,
    /// Waiting for the leader to choose the new epoch.
    AwaitEpoch,
    /// The handshake is paused until the given older link, from another process with the same server id, closes.
    AwaitOlderLink(LinkId),
    /// The learner's data is from a later epoch than the leader's. The learner is told so once a
    /// quorum has confirmed the leadership.
    Rejected,
    /// LEADERINFO or a segment of the log was sent; waiting for ACKEPOCH.
    ExpectAckEpoch,
    /// The learner has sent ACKEPOCH; waiting for a quorum to do so.
    AwaitEpochAcks {
        /// The last zxid in the learner's log.
        last_zxid: Zxid,
    },
    /// The learner may have lost data, and waits for the witnesses (see `witnesses.rs`).
    AwaitWitnesses {
        /// The last zxid in the learner's log.
        last_zxid: Zxid,
    },
    /// Waiting for the transactions that the learner lacks to be read from the leader's log on disk.
    AwaitLog {
        /// The last zxid in the learner's log.
        last_zxid: Zxid,
    },
    /// The learner needs segments of the log, which the leader reads only once it is established.
    AwaitBroadcast {
        /// The last zxid in the learner's log.
        last_zxid: Zxid,
    },
    /// Waiting until fewer than `leader.maxConcurrentSnapSyncs` learners receive a snapshot.
    AwaitSnapshotSlot {
        /// The last zxid in the learner's log.
        last_zxid: Zxid,
    },
    /// The history and NEWLEADER were sent; waiting for the acknowledgement.
    ExpectNewLeaderAck,
    /// The learner has acknowledged NEWLEADER; waiting for a quorum to do so.
    AwaitActivation,
    /// UPTODATE was sent, and the learner takes part in the broadcast phase.
    Serving,
}

impl LinkState {
    /// Whether the learner has sent its first packet, but not yet ACKEPOCH.
    pub(super) fn precedes_ack_epoch(self) -> bool {
        matches!(
            self,
            Self::AwaitListing
                | Self::AwaitOlderLink(_)
                | Self::AwaitEpoch
                | Self::ExpectAckEpoch
                | Self::Rejected
        )
    }
}

/// The leader's connection to one follower or observer.
#[derive(Debug)]
pub(crate) struct Link {
    /// The learner's id, once it is admitted.
    pub(crate) sid: Option<Sid>,
    pub(crate) connection: PeerConnection,
    /// The learner's first packet, while the state is `AwaitListing`.
    pub(crate) unlisted: Option<LearnerInfo>,
    pub(crate) observer: bool,
    /// The id that distinguishes the learner's process from others with the same server id; `None` for Apache servers.
    pub(crate) instance: Option<u64>,
    pub(crate) capabilities: Capabilities,
    pub(crate) lineage: Option<LineageClaim>,
    /// Whether the leader's timeline has changed since it was sent on this link.
    pub(crate) has_outdated_timeline: bool,
    /// Whether the learner is a follower that may have lost data.
    pub(crate) may_have_lost_data: bool,
    /// The last proposal before the barrier of such a follower, once that is proposed (see `witnesses.rs`).
    pub(crate) barrier_after: Option<Zxid>,
    /// Whether the learner gets segments of the log in place of a snapshot. Cleared if that is not possible.
    pub(crate) wants_log: bool,
    pub(crate) catch_up: CatchUp,
    /// Whether the learner identified itself before the leader chose its epoch.
    pub(crate) precedes_epoch: bool,
    /// The epoch since which the learner's table of session reconnects has no gaps, as reported during discovery.
    pub(crate) moves_since: Option<Epoch>,
    /// Whether the learner has announced that it is about to shut down.
    pub(crate) is_leaving: bool,
    /// Whether the leader has told the learner that it may shut down (`Transfer::MayLeave`).
    pub(crate) may_leave_sent: bool,
    pub(crate) state: LinkState,
    /// The learner's last report of its limits.
    pub(crate) capacity: Option<Capacity>,
    /// The time at which the link is dropped unless the learner sends something first.
    pub(crate) timeout_at: Mono,
    /// Detects the learner's failure from missing heartbeats.
    pub(crate) detector: FailureDetector,
    /// Whether the learner has been silent for `quorate.heartbeat.timeoutMs`.
    pub(crate) is_suspected: bool,
    /// The last round of leadership confirmation PINGs that the learner has answered.
    pub(crate) answered_round: u64,
    /// The last round of confirmation PINGs that the learner has answered on its lease link.
    pub(crate) answered_lease_round: u64,
    /// One unacknowledged proposal, and the time since which the follower has made no progress towards it. That time may
    /// not exceed `syncLimit`. As in Apache, the wait in the send queue does not count against the follower.
    pub(crate) oldest_unacked: Option<(Zxid, Mono)>,
    /// The last zxid that the synchronization has sent as committed. The learner has it on disk once it acknowledges
    /// NEWLEADER, and gets no further COMMIT up to it.
    pub(crate) synced_to: Zxid,
    /// The kind of synchronization in progress; `None` once the learner has acknowledged NEWLEADER.
    pub(crate) sync: Option<SyncKind>,
    /// The method and size of the learner's synchronization, for status reports.
    pub(crate) sync_stats: Option<Synchronization>,
    /// The time of the last data received from the learner.
    pub(crate) last_contact_at: Mono,
    pub(crate) lag: Lag,
}

impl Link {
    pub(crate) fn new(
        connection: PeerConnection,
        timeout_at: Mono,
        detector: FailureDetector,
        now: Mono,
    ) -> Self {
        Self {
            sid: None,
            connection,
            unlisted: None,
            barrier_after: None,
            observer: false,
            instance: None,
            capabilities: Capabilities::default(),
            lineage: None,
            has_outdated_timeline: false,
            may_have_lost_data: false,
            wants_log: false,
            catch_up: CatchUp::default(),
            precedes_epoch: false,
            moves_since: None,
            is_leaving: false,
            may_leave_sent: false,
            state: LinkState::ExpectInfo,
            capacity: None,
            timeout_at,
            detector,
            is_suspected: false,
            answered_round: 0,
            answered_lease_round: 0,
            oldest_unacked: None,
            synced_to: Zxid::ZERO,
            sync: None,
            sync_stats: None,
            last_contact_at: now,
            lag: Lag::new(now),
        }
    }

    /// Sends a heartbeat to the learner, if both sides use heartbeats.
    pub(crate) fn send_heartbeat(
        &self,
        id: LinkId,
        hears_quorum: bool,
        local: &Local,
        out: &mut Outputs,
    ) {
        if self.capabilities.heartbeats && local.awake.has_heartbeats() {
            let mut beat = local.heartbeat(local.awake.now().as_ms());
            if !hears_quorum {
                beat.timeout_ms = NO_QUORUM;
            }
            let packet = Packet::Heartbeat(beat);
            out.push(Output::ToLink { link: id, packet });
        }
    }

    /// Moves the link to the `Serving` state. UPTODATE may wait behind many proposals, so a learner that reports no
    /// progress arms the failure detector only with its first heartbeat.
    pub(crate) fn start_serving(&mut self, local: &Local) {
        self.state = LinkState::Serving;
        self.detector.record_activity(&local.awake);
        // A learner that reports its progress is not silent while it catches up, so its first heartbeat is not awaited.
        if self.capabilities.heartbeats && self.capabilities.quorate && local.awake.has_heartbeats()
        {
            self.detector.record_heartbeat(local.heartbeat(0));
        }
    }

    /// Restarts the wait for an acknowledgement.
    pub(crate) fn record_progress(&mut self, now: Mono) {
        if let Some((_, since)) = &mut self.oldest_unacked {
            *since = now;
        }
    }

    pub(crate) fn has_acked_epoch(&self) -> bool {
        matches!(self.state, LinkState::AwaitEpochAcks { .. })
    }

    /// Whether the learner gets segments of the log even if it has to wait for them, because no quorum needs it.
    pub(crate) fn waits_for_log(&self, ensemble: &Ensemble) -> bool {
        self.wants_log && !self.sid.is_some_and(|sid| ensemble.is_voter(sid))
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.state == LinkState::Serving
    }

    /// Whether the learner is serving, and its heartbeats arrive.
    pub(crate) fn is_responsive(&self) -> bool {
        self.is_serving() && !self.is_suspected
    }

    /// Returns the learner's id and the time of its last message; `None` until it has identified itself.
    pub(crate) fn last_contact(&self) -> Option<(Sid, Mono)> {
        Some((self.sid?, self.last_contact_at))
    }

    /// Whether the learner receives broadcast traffic, which starts as soon as its history is queued for sending.
    pub(crate) fn stream_open(&self) -> bool {
        matches!(
            self.state,
            LinkState::ExpectNewLeaderAck | LinkState::AwaitActivation | LinkState::Serving
        )
    }
}
