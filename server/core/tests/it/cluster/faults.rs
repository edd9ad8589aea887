//! Fault injection for the test cluster: killed and partitioned members, stalled links, and hung or modified disks.

use zk_core::{Input, LinkId};
use zk_wire::Sid;
use zk_wire::quorum::{Packet, SessionPacket};

use super::{Cluster, Disk};

impl Cluster {
    pub(crate) fn kill(&mut self, sid: i64) {
        let sid = Sid(sid);
        let member = self.members.get_mut(&sid).unwrap();
        member.peer = None;
        member.quorum_port = false;
        member.observer_port = false;
        self.dialing.retain(|(me, ..)| *me != sid);
        self.queue.retain(|(to, _)| *to != sid);
        for (learner, a, leader, b) in std::mem::take(&mut self.links) {
            if learner == sid {
                self.queue
                    .push_back((leader, Input::LinkClosed { link: b }));
            } else if leader == sid {
                self.queue
                    .push_back((learner, Input::LinkClosed { link: a }));
            } else {
                self.links.push((learner, a, leader, b));
            }
        }
        self.settle();
    }

    /// Partitions server `sid` from the others, and freezes its timers until [`Self::end_cut_off`].
    pub(crate) fn cut_off(&mut self, sid: i64) {
        let member = self.members.get_mut(&Sid(sid)).unwrap();
        let peer = member.peer.take();
        member.cut_off = peer;
        self.kill(sid);
    }

    /// Ends [`Self::cut_off`]: the server resumes with its old state and its clients, but without connections to other servers.
    pub(crate) fn end_cut_off(&mut self, sid: i64) {
        let member = self.members.get_mut(&Sid(sid)).unwrap();
        member.peer = member.cut_off.take();
        self.settle();
    }

    /// Whether a packet that `from` sends on `link` is dropped by the fault `deaf` or `loses_touches`.
    pub(super) fn is_lost(&mut self, from: Sid, link: LinkId, packet: &Packet) -> bool {
        if self
            .other_end(from, link)
            .is_some_and(|(to, _, is_leader)| is_leader && self.deaf == Some(to.0))
        {
            return true;
        }
        if self.loses_touches != Some(from.0) {
            return false;
        }
        if matches!(packet, Packet::Sessions(SessionPacket::Renew(_)))
            || matches!(packet, Packet::PingReply { touched, .. } if !touched.is_empty())
        {
            self.stalled.insert(link);
        }
        self.stalled.contains(&link)
    }

    /// The delay of a packet that `from` sends on `link`. A learner's first link is its replication link.
    pub(super) fn delay_ms(&self, from: Sid, link: LinkId) -> u64 {
        let found = self
            .links
            .iter()
            .find(|l| [(l.0, l.1), (l.2, l.3)].contains(&(from, link)));
        let first = found.and_then(|found| self.links.iter().find(|l| l.0 == found.0));
        if found == first {
            self.delays_ms.0
        } else {
            self.delays_ms.1
        }
    }

    /// Whether a learner is connected to a leader or an observer master.
    pub(crate) fn has_link(&self, learner: i64) -> bool {
        self.links.iter().any(|link| link.0 == Sid(learner))
    }

    /// Hangs the disk of server `sid`: no operation completes until [`Self::heal_disk`].
    pub(crate) fn hang_disk(&mut self, sid: i64) {
        self.hung_disks.insert(Sid(sid), Vec::new());
    }

    /// Ends a disk hang, and completes the pending operations.
    pub(crate) fn heal_disk(&mut self, sid: i64) {
        for (seq, op) in self.hung_disks.remove(&Sid(sid)).unwrap() {
            self.write(Sid(sid), seq, op);
        }
    }

    /// Erases the disk of a stopped server.
    pub(crate) fn wipe(&mut self, sid: i64) {
        self.members.get_mut(&Sid(sid)).unwrap().disk = Disk::default();
    }

    /// Replaces the bytes `from` by `to` in the log of a stopped server. Exactly one transaction must contain them.
    pub(crate) fn change_log(&mut self, sid: i64, from: &[u8], to: &[u8]) {
        let log = &mut self.members.get_mut(&Sid(sid)).unwrap().disk.log;
        let mut changed = 0;
        for raw in log.iter_mut() {
            let mut bytes = raw.to_vec();
            let at = bytes.windows(from.len()).position(|part| part == from);
            if let Some(at) = at {
                bytes[at..at + from.len()].copy_from_slice(to);
                *raw = bytes.into();
                changed += 1;
            }
        }
        assert_eq!(changed, 1);
    }

    /// Returns a copy of the disk of server `sid`.
    pub(crate) fn disk(&self, sid: i64) -> Disk {
        self.members[&Sid(sid)].disk.clone()
    }

    /// Replaces the disk of a stopped server, for example by an earlier copy.
    pub(crate) fn put_disk(&mut self, sid: i64, disk: Disk) {
        self.members.get_mut(&Sid(sid)).unwrap().disk = disk;
    }
}
