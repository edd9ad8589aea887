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

    /// Nobody reaches a server, and it notices nothing of the time until it is back.
    pub(crate) fn cut_off(&mut self, sid: i64) {
        let member = self.members.get_mut(&Sid(sid)).unwrap();
        let peer = member.peer.take();
        member.cut_off = peer;
        self.kill(sid);
    }

    /// A server that was cut off is back: as what it was, with its clients, and without any connection to others.
    pub(crate) fn back(&mut self, sid: i64) {
        let member = self.members.get_mut(&Sid(sid)).unwrap();
        member.peer = member.cut_off.take();
        self.settle();
    }

    /// Whether a packet that `from` sends is lost on a stalled link.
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

    /// The disk of a server completes nothing from now on.
    pub(crate) fn hang_disk(&mut self, sid: i64) {
        self.hung_disks.insert(Sid(sid), Vec::new());
    }

    /// The disk completes what has waited.
    pub(crate) fn heal_disk(&mut self, sid: i64) {
        for (seq, op) in self.hung_disks.remove(&Sid(sid)).unwrap() {
            self.write(Sid(sid), seq, op);
        }
    }

    /// A server that stopped loses its disk.
    pub(crate) fn wipe(&mut self, sid: i64) {
        self.members.get_mut(&Sid(sid)).unwrap().disk = Disk::default();
    }

    /// A server that stopped finds other data in its log.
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

    /// A copy of the disk of a server.
    pub(crate) fn disk(&self, sid: i64) -> Disk {
        self.members[&Sid(sid)].disk.clone()
    }

    /// A server that stopped gets a disk of earlier times.
    pub(crate) fn put_disk(&mut self, sid: i64, disk: Disk) {
        self.members.get_mut(&Sid(sid)).unwrap().disk = disk;
    }
}
