//! Single-stepping of the test cluster. Tests inspect, withhold or delay the next input, to inject a fault at an exact
//! point.

use std::collections::VecDeque;

use bytes::Bytes;
use zk_core::{ClientFrame, ConnId, Database, Input, LinkId, RecoveryBuilder};
use zk_wire::{Epoch, Sid, Zxid};

use super::{Cluster, body_of, load};

/// Maximum virtual time that `run_until` waits for its condition, in milliseconds.
const WAIT_TIMEOUT_MS: u64 = 60_000;

/// The connection between servers that something came over.
fn link_of(input: &Input) -> Option<LinkId> {
    if let Input::LearnerPacket { link, .. }
    | Input::LeaderPacket { link, .. }
    | Input::LeaderSnapshot { link, .. } = input
    {
        Some(*link)
    } else {
        None
    }
}

impl Cluster {
    /// What happens next, and to whom.
    pub(crate) fn next(&self) -> Option<(i64, &Input)> {
        self.queue.front().map(|(to, input)| (to.0, input))
    }

    /// Takes the next input out of the queue, for [`Cluster::deliver`].
    pub(crate) fn withhold_next(&mut self) -> (Sid, Input) {
        self.queue.pop_front().unwrap()
    }

    /// Delivers an input that was withheld.
    pub(crate) fn deliver(&mut self, (to, input): (Sid, Input)) {
        self.give(to, input);
    }

    /// Lets things happen, one by one, until `is_it` says that the moment has come.
    #[track_caller]
    pub(crate) fn run_until(&mut self, is_it: impl Fn(&Self) -> bool) {
        let end = self.now_ms + WAIT_TIMEOUT_MS;
        while !is_it(self) {
            self.dial();
            if let Some((to, input)) = self.queue.pop_front() {
                self.give(to, input);
            } else {
                let goes_on = self.tick(end);
                assert!(goes_on, "it never comes:\n{}", self.trace.join("\n"));
            }
        }
    }

    /// Lets time pass while each message takes a millisecond: whoever tries again at once would stop the clock else.
    pub(crate) fn run_slowly(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        while self.now_ms < end {
            self.dial();
            if let Some((to, input)) = self.queue.pop_front() {
                self.give(to, input);
                self.now_ms += 1;
                self.tick(self.now_ms);
            } else if !self.tick(end) {
                self.now_ms = end;
            }
        }
    }

    /// A member stands still: what comes for it waits, and it notices nothing of the time.
    pub(crate) fn pause(&mut self, sid: i64) {
        let sid = Sid(sid);
        let member = self.members.get_mut(&sid).unwrap();
        member.cut_off = member.peer.take();
        self.paused.insert(sid, VecDeque::new());
    }

    /// It goes on, with what `change` makes of what came meanwhile.
    pub(crate) fn resume(&mut self, sid: i64, change: impl FnOnce(&mut VecDeque<Input>)) {
        let sid = Sid(sid);
        let member = self.members.get_mut(&sid).unwrap();
        member.peer = member.cut_off.take();
        let mut waiting = self.paused.remove(&sid).unwrap();
        change(&mut waiting);
        for input in waiting {
            self.queue.push_back((sid, input));
        }
        self.settle();
    }

    /// The state of a member, under the name of an earlier transaction.
    pub(crate) fn state_as_of(&self, sid: i64, zxid: Zxid) -> Box<Database> {
        let peer = self.members[&Sid(sid)].peer.as_ref().unwrap();
        let mut builder = RecoveryBuilder::new();
        load(&mut builder, zxid, &body_of(peer.database()));
        builder.into_database().unwrap()
    }

    /// These lose their power at the same moment: what is on its way to them is lost, what they said is not.
    pub(crate) fn power_fails(&mut self, sids: &[i64]) {
        self.queue.retain(|(to, _)| !sids.contains(&to.0));
        for sid in sids {
            let member = self.members.get_mut(&Sid(*sid)).unwrap();
            member.peer = None;
            member.quorum_port = false;
            member.observer_port = false;
        }
        for sid in sids {
            self.kill(*sid);
        }
    }

    /// The connection of a learner to its leader breaks, with what was on its way over it; both hear of that before
    /// anything else.
    pub(crate) fn link_breaks(&mut self, learner: i64) {
        let at = self.links.iter().position(|link| link.0 == Sid(learner));
        let (learner, a, leader, b) = self.links.remove(at.unwrap());
        let was_on_it = |to: Sid, input: &Input| {
            let link = link_of(input);
            (to == learner && link == Some(a)) || (to == leader && link == Some(b))
        };
        self.queue.retain(|(to, input)| !was_on_it(*to, input));
        let closed = |link| Input::LinkClosed { link };
        self.queue.push_front((leader, closed(b)));
        self.queue.push_front((learner, closed(a)));
    }

    /// The epoch that a member has promised, as its disk has it.
    pub(crate) fn promised(&self, sid: i64) -> Epoch {
        self.members[&Sid(sid)].disk.accepted
    }

    /// The last transaction that a member would find after a restart.
    pub(crate) fn durable(&self, sid: i64) -> Zxid {
        let disk = &self.members[&Sid(sid)].disk;
        disk.recover(true).database.last_applied()
    }

    /// A server that stopped had not written its config files yet.
    pub(crate) fn lose_config_files(&mut self, sid: i64) {
        self.members.get_mut(&Sid(sid)).unwrap().disk.configs = None;
    }

    /// Sends a frame as it is.
    pub(crate) fn send_raw(&mut self, sid: i64, conn: ConnId, frame: &'static [u8]) {
        let frame = ClientFrame::decode(Bytes::from_static(frame), 1 << 20).unwrap();
        self.give(Sid(sid), Input::ClientFrame { conn, frame });
        self.settle();
    }
}
