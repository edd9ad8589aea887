//! Single-stepping of the test cluster. Tests inspect, withhold or delay the next input, to inject a fault at an exact
//! point.

use std::collections::VecDeque;

use bytes::Bytes;
use zk_core::{ClientFrame, ConnId, Database, Input, LinkId, RecoveryBuilder};
use zk_wire::{Epoch, Sid, Zxid};

use super::{Cluster, body_of, load};

/// Maximum virtual time that `run_until` waits for its condition, in milliseconds.
const WAIT_TIMEOUT_MS: u64 = 60_000;

/// Returns the quorum link over which `input` arrives, if it is a packet or a snapshot.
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
    /// Returns the next queued input and the id of the server that will receive it.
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

    /// Delivers inputs and fires timers one at a time until `is_reached` returns true.
    #[track_caller]
    pub(crate) fn run_until(&mut self, is_reached: impl Fn(&Self) -> bool) {
        let end = self.now_ms + WAIT_TIMEOUT_MS;
        while !is_reached(self) {
            self.dial();
            if let Some((to, input)) = self.queue.pop_front() {
                self.give(to, input);
            } else {
                let goes_on = self.tick(end);
                assert!(goes_on, "it never comes:\n{}", self.trace.join("\n"));
            }
        }
    }

    /// Runs for `ms`, with each message taking a millisecond. Otherwise a server that retries immediately would stop virtual time.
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

    /// Pauses a member, like SIGSTOP: its inputs queue up, and its timers do not fire.
    pub(crate) fn pause(&mut self, sid: i64) {
        let sid = Sid(sid);
        let member = self.members.get_mut(&sid).unwrap();
        member.cut_off = member.peer.take();
        self.paused.insert(sid, VecDeque::new());
    }

    /// Resumes a paused member. `change` may first drop, reorder or edit the inputs that have queued up.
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

    /// Returns the current state of a member labelled with the earlier `zxid`, like a fuzzy snapshot.
    pub(crate) fn state_as_of(&self, sid: i64, zxid: Zxid) -> Box<Database> {
        let peer = self.members[&Sid(sid)].peer.as_ref().unwrap();
        let mut builder = RecoveryBuilder::new();
        load(&mut builder, zxid, &body_of(peer.database()));
        builder.into_database().unwrap()
    }

    /// Cuts the power of the servers `sids` at once. Messages in flight to them are lost, but those from them are still delivered.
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

    /// Breaks a learner's connection to its leader, and drops the packets in flight on it. Both ends
    /// get the close as their next input.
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

    /// Returns the `acceptedEpoch` on the disk of a member.
    pub(crate) fn promised(&self, sid: i64) -> Epoch {
        self.members[&Sid(sid)].disk.accepted
    }

    /// Returns the last zxid that a member would recover after a restart.
    pub(crate) fn durable(&self, sid: i64) -> Zxid {
        let disk = &self.members[&Sid(sid)].disk;
        disk.recover(true).database.last_applied()
    }

    /// Removes the stored configs of a stopped server, as if it had crashed before writing them.
    pub(crate) fn lose_config_files(&mut self, sid: i64) {
        self.members.get_mut(&Sid(sid)).unwrap().disk.configs = None;
    }

    /// Sends a client frame that is given as raw bytes.
    pub(crate) fn send_raw(&mut self, sid: i64, conn: ConnId, frame: &'static [u8]) {
        let frame = ClientFrame::decode(Bytes::from_static(frame), 1 << 20).unwrap();
        self.give(Sid(sid), Input::ClientFrame { conn, frame });
        self.settle();
    }
}
