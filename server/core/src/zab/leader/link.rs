//! One learner as its leader sees it (`LearnerHandler`).

use zk_wire::quorum::Packet;
use zk_wire::{Epoch, Sid, Zxid};

use super::lag::Lag;
use crate::heartbeat::Pulse;
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::status::{SyncKind, Synchronization};
use crate::time::Mono;

/// What the learner must send next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkState {
    /// FOLLOWERINFO or OBSERVERINFO.
    ExpectInfo,
    /// Nothing: the epoch is not fixed yet.
    AwaitEpoch,
    /// Nothing: this link of another process with the same id must end first.
    AwaitOlderLink(LinkId),
    /// Nothing: it is told to discard its data.
    Rejected,
    /// ACKEPOCH.
    ExpectAckEpoch,
    /// Nothing: the quorum of epoch acknowledgements is not complete.
    AwaitEpochAcks {
        /// The last zxid that it has.
        last_zxid: Zxid,
    },
    /// Nothing: the log on disk is being read for it.
    AwaitLog {
        /// The last zxid that it has.
        last_zxid: Zxid,
    },
    /// The acknowledgement of NEWLEADER.
    ExpectNewLeaderAck,
    /// Nothing: the quorum of NEWLEADER acknowledgements is not complete.
    AwaitActivation,
    /// Anything of the broadcast phase.
    Serving,
}

/// A learner's connection.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) sid: Option<Sid>,
    pub(crate) observer: bool,
    /// The id of its process; `None` for Apache's servers and earlier releases.
    pub(crate) instance: Option<u64>,
    /// The `complete_since` of the move table that it has reported.
    pub(crate) moves_since: Option<Epoch>,
    /// Whether it understands how the leadership is transferred.
    pub(crate) supports_transfer: bool,
    /// Whether it is about to stop.
    pub(crate) leaves: bool,
    /// Whether it was informed that it may.
    pub(crate) let_go: bool,
    pub(crate) state: LinkState,
    /// Whether it understands heartbeats.
    pub(crate) heartbeats: bool,
    /// When silence becomes too long.
    pub(crate) silent_at: Mono,
    /// What is heard of it.
    pub(crate) pulse: Pulse,
    /// The last round of leadership confirmation that it has answered.
    pub(crate) answered_round: u64,
    /// One proposal that it has not acknowledged, and since when.
    pub(crate) oldest_unacked: Option<(Zxid, Mono)>,
    /// The end of the committed history that it was sent: it is durable with the acknowledgement of NEWLEADER.
    pub(crate) synced_to: Zxid,
    /// How it is being synchronized, until it is.
    pub(crate) sync: Option<SyncKind>,
    /// What it was sent for that.
    pub(crate) sent: Option<Synchronization>,
    /// When it was heard last.
    pub(crate) heard_at: Mono,
    pub(crate) lag: Lag,
}

impl Link {
    pub(crate) fn new(silent_at: Mono, pulse: Pulse, now: Mono) -> Self {
        Self {
            sid: None,
            observer: false,
            instance: None,
            moves_since: None,
            supports_transfer: false,
            leaves: false,
            let_go: false,
            state: LinkState::ExpectInfo,
            heartbeats: false,
            silent_at,
            pulse,
            answered_round: 0,
            oldest_unacked: None,
            synced_to: Zxid::ZERO,
            sync: None,
            sent: None,
            heard_at: now,
            lag: Lag::new(now),
        }
    }

    /// Tells it that this leader is there, if it understands that.
    pub(crate) fn beat(&self, id: LinkId, local: &Local, out: &mut Outputs) {
        if self.heartbeats && local.awake.has_heartbeats() {
            let packet = Packet::Heartbeat(local.heartbeat(local.awake.now().as_ms()));
            out.push(Output::ToLink { link: id, packet });
        }
    }

    /// It serves from here on, and says that it is there.
    pub(crate) fn serves(&mut self, local: &Local) {
        self.state = LinkState::Serving;
        self.pulse.hears(&local.awake);
        if self.heartbeats && local.awake.has_heartbeats() {
            // Until its own first one comes.
            self.pulse.beats(local.heartbeat(0));
        }
    }

    /// Whether it understands session packets and rejections.
    pub(crate) fn has_extensions(&self) -> bool {
        self.instance.is_some()
    }

    pub(crate) fn has_acked_epoch(&self) -> bool {
        matches!(self.state, LinkState::AwaitEpochAcks { .. })
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.state == LinkState::Serving
    }

    /// Who it is and when it was heard last.
    pub(crate) fn last_heard(&self) -> Option<(Sid, Mono)> {
        Some((self.sid?, self.heard_at))
    }

    /// Whether live traffic goes to it: from the moment its history is queued.
    pub(crate) fn stream_open(&self) -> bool {
        matches!(
            self.state,
            LinkState::ExpectNewLeaderAck | LinkState::AwaitActivation | LinkState::Serving
        )
    }
}
