//! Heartbeats between a leader and learners of ours, and who certainly follows this leader.
//!
//! A learner repeats the stamp of the last heartbeat that it heard. It follows this leader for as long as it
//! is patient after that, unless its connection ends. A leader that is not sure of a quorum may have stood
//! still while others elected another one: it asks before it answers a sync.

use zk_wire::quorum::Heartbeat;
use zk_wire::{Sid, Zxid};

use super::broadcast::Syncing;
use super::link::{Link, LinkState};
use super::{Leading, RoleOver, Stage};
use crate::io::{LinkId, Outputs};
use crate::local::Local;
use crate::time::{Mono, Now};

/// A sync that waits until a quorum has answered.
#[derive(Debug)]
pub(super) struct Unsure {
    asked_at: Mono,
    /// The last proposal before it. When a later one is committed, a quorum has answered, and this comes first:
    /// the answers of a connection are in the order of its requests.
    pub(super) after: Zxid,
    pub(super) who: Syncing,
}

/// For how long a learner certainly follows after it was heard, ms: clocks may run at different rates.
fn patience_ms(link: &Link, local: &Local) -> u64 {
    let sync_limit_ms = local.ticks(local.cfg.sync_limit);
    let said = link.pulse.last().map(|beat| u64::from(beat.timeout_ms));
    let own = link.heartbeats.then_some(local.awake.timeout_ms());
    let timeout_ms = said.or(own).filter(|ms| *ms > 0);
    let patience_ms = timeout_ms.map_or(sync_limit_ms, |ms| ms.min(sync_limit_ms));
    patience_ms - patience_ms / 4
}

impl Leading {
    /// Something came from a learner, whatever it is.
    pub(crate) fn hears(&mut self, id: LinkId, local: &Local, now: Now) {
        if let Some(link) = self.links.get_mut(&id) {
            let limit = if link.state == LinkState::Serving {
                local.cfg.sync_limit
            } else {
                local.cfg.init_limit + local.cfg.sync_limit
            };
            link.silent_at = now.mono.plus(local.ticks(limit));
            link.pulse.hears(&local.awake);
            link.heard_at = now.mono;
        }
    }

    /// Says that this leader is there, and gives up on learners that are lost.
    pub(super) fn beat(&mut self, local: &Local, out: &mut Outputs) -> Result<(), RoleOver> {
        self.beat_at = local.awake.next_turn();
        let mut lost = Vec::new();
        for (id, link) in self.links.iter().filter(|(_, link)| link.stream_open()) {
            if link.pulse.is_lost(&local.awake) {
                lost.push(*id);
            } else {
                link.beat(*id, local, out);
            }
        }
        if lost.is_empty() {
            return Ok(());
        }
        for id in lost {
            let why = "no heartbeat within quorate.heartbeat.timeoutMs".to_owned();
            self.drop_link(id, why, out);
        }
        self.check_quorum(local)
    }

    /// A learner says that it is there.
    pub(super) fn learner_beats(
        &mut self,
        id: LinkId,
        heartbeat: Heartbeat,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if let Some(link) = self.links.get_mut(&id) {
            link.pulse.beats(heartbeat);
        }
        self.follows(id, Mono::from_ms(heartbeat.stamp), local, now, out)
    }

    /// A learner has answered what was sent at `at`.
    pub(super) fn follows(
        &mut self,
        id: LinkId,
        at: Mono,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if let Some(link) = self.links.get_mut(&id) {
            link.follows_at = link.follows_at.max(at.min(now.mono));
        }
        while let Some(unsure) = self.unsure.front().filter(|_| !self.serves_nobody()) {
            let asked_at = unsure.asked_at;
            if !local
                .ensemble
                .is_quorum(self.following(|link| link.follows_at >= asked_at))
            {
                break;
            }
            let (Some(unsure), Stage::Broadcast(b)) = (self.unsure.pop_front(), &mut self.stage)
            else {
                break;
            };
            b.sync_behind(unsure.after, unsure.who, local, now, out);
        }
        Ok(())
    }

    /// This server and the followers for which `holds`.
    fn following(&self, holds: impl Fn(&Link) -> bool) -> impl Iterator<Item = Sid> {
        self.links
            .values()
            .filter(move |l| l.state == LinkState::Serving && !l.observer && holds(l))
            .filter_map(|l| l.sid)
            .chain([self.me])
    }

    /// Whether it is certain that a quorum follows this leader; only then a sync is answered at once.
    pub(super) fn is_followed(&self, local: &Local, now: Now) -> bool {
        let certain = |link: &Link| link.follows_at.plus(patience_ms(link, local)) > now.mono;
        self.standalone || local.ensemble.is_quorum(self.following(certain))
    }

    /// Keeps a sync until a quorum has answered.
    pub(super) fn ask_followers(&mut self, who: Syncing, after: Zxid, now: Now) {
        if self.unsure.is_empty() {
            (self.beat_at, self.ping_at) = (now.mono, now.mono);
        }
        self.unsure.push_back(Unsure {
            asked_at: now.mono,
            after,
            who,
        });
    }
}
