//! What is known about the end of the last epoch, and so about the requests of suspended clients.

use zk_wire::{Epoch, Sid};

use crate::bugs::Bugs;
use crate::request::clients::{Released, Sure};
use crate::time::Mono;

/// Ticks from the end of a leader to the next election, within which nobody can have used another
/// server of the old epoch unnoticed. After a longer one each client has to have been heard all the time
/// (`request/clients/presence.rs`).
const GAP_TICKS: u64 = 2;

/// How this server came to be without a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Cause {
    /// In a way that leaves open whether the leader goes on without this server.
    #[default]
    Unclear,
    /// This server led, and knows what became of all sessions until then.
    Led,
    /// The leader gave up the leadership.
    GaveUp,
    /// The connection to the leader ended.
    LinkEnded(Mono),
}

/// The end of the last epoch in which this server served, as far as it is known.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EpochEnd {
    epoch: Option<Epoch>,
    /// Who led in it.
    leader: Option<Sid>,
    cause: Cause,
    /// Whether it was served on in that epoch after this server had left.
    went_on: bool,
    /// When the next leader was elected.
    elected: Option<Mono>,
    gap_max_ms: u64,
}

/// Clients that go on when the next leader is established.
#[derive(Debug, Default)]
pub(crate) struct Resuming {
    /// Frames of sessions that were just settled, to be handled as if they came now.
    pub(crate) released: Vec<Released>,
    /// Whether a leader was just established: suspended clients go on.
    pub(crate) due: bool,
    /// How the last epoch in which this server served came to its end.
    pub(crate) epoch_end: EpochEnd,
}

impl EpochEnd {
    pub(crate) fn in_epoch(epoch: Epoch, leader: Option<Sid>) -> Self {
        Self {
            epoch: Some(epoch),
            leader,
            ..Self::default()
        }
    }

    /// This server led in that epoch.
    pub(crate) fn led(&mut self) {
        self.cause = Cause::Led;
    }

    /// The leader said that it gives up the leadership.
    pub(crate) fn given_up(&mut self) {
        self.cause = Cause::GaveUp;
    }

    /// The connection to the leader ended.
    pub(crate) fn link_ended(&mut self, now: Mono, tick_ms: u64) {
        self.cause = Cause::LinkEnded(now);
        self.gap_max_ms = GAP_TICKS * tick_ms;
    }

    /// A server says that it leads in this epoch. Before its first promise the next leader names
    /// the same one, but an epoch has one leader only.
    pub(crate) fn hears_leader(&mut self, from: Sid, epoch: Option<Epoch>) {
        self.went_on |= self.leader == Some(from) && epoch.is_some() && epoch <= self.epoch;
    }

    pub(crate) fn elected(&mut self, now: Mono) {
        self.elected = Some(now);
    }

    /// This server led in this epoch and nobody was ever served in it. A quorum had acknowledged the
    /// epoch, so no earlier one goes on, and no other server led in it.
    pub(crate) fn led_in_vain(&mut self, at: Epoch) {
        if self.ended() && self.epoch.is_some_and(|e| at.0 == e.0.saturating_add(1)) {
            self.epoch = Some(at);
            self.cause = Cause::Led;
        }
    }

    /// Whether it is certain that nobody was served any more in that epoch when the next leader was
    /// elected.
    fn ended(&self) -> bool {
        match self.cause {
            Cause::Unclear => false,
            Cause::Led | Cause::GaveUp => true,
            Cause::LinkEnded(at) => {
                let soon = |elected: Mono| elected <= at.plus(self.gap_max_ms);
                !self.went_on && self.elected.is_some_and(soon)
            }
        }
    }

    /// What is certain when `next` begins. A write under way in an earlier epoch is in the history
    /// by now or will never be. The owner of a session is known to one epoch only: another one in
    /// between, or the old one without this server, may have seen the client elsewhere.
    pub(crate) fn what_is_sure(&self, next: Epoch, bugs: Bugs) -> Sure {
        let Some(epoch) = self.epoch else {
            return Sure {
                under_way: true,
                unmoved: true,
            };
        };
        if next == epoch {
            return Sure {
                under_way: bugs.rejoining_settles_writes(),
                unmoved: true,
            };
        }
        Sure {
            under_way: true,
            unmoved: bugs.nobody_moved() || self.ended() && next.0 == epoch.0.saturating_add(1),
        }
    }
}
