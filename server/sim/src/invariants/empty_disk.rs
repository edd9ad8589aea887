//! Empty disks: a server with an empty or damaged disk cannot vouch for the history. Until it has stored a leader's
//! history, it must not acknowledge proposals. It may vote for a history, lead, or confirm a leader's history only in an
//! election in which it has heard from all voters. With `db.autocreate=false`, an empty server must not do even that.
//!
//! Each of these actions assumes that the server still has everything it acknowledged. A violation rarely causes visible
//! data loss while only a minority is affected, so the rule is checked directly.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::Zxid;
use zk_wire::election::{Notification, ServerState};
use zk_wire::quorum::Packet;

use super::{CheckResult, ensure};

const NAME: &str = "empty disks";

/// The election messages that one server process has received.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    /// For each other voter, whether it has sent a message since this server last led or followed.
    is_present: BTreeMap<u8, bool>,
    last_sender: u8,
    knows_of_data: bool,
    must_abstain: bool,
    /// Whether this server mimics Apache, which bootstraps a new ensemble without having heard from all voters.
    is_apache: bool,
}

impl Contacts {
    pub(crate) fn new(other_voters: BTreeSet<u8>, must_abstain: bool, is_apache: bool) -> Self {
        let is_present = other_voters.into_iter().map(|sid| (sid, false)).collect();
        Self {
            is_present,
            must_abstain,
            is_apache,
            ..Self::default()
        }
    }

    pub(crate) fn on_notification(&mut self, from: u8, n: &Notification) {
        if let Some(is_present) = self.is_present.get_mut(&from) {
            (*is_present, self.last_sender) = (true, from);
            self.knows_of_data |=
                n.vote.zxid > Some(Zxid::ZERO) || n.sender.is_some_and(|sender| sender.exists);
        }
    }

    /// Resets the set of voters heard from, because a new election starts. Only the sender of the most recent message
    /// stays in it.
    pub(crate) fn on_role_lost(&mut self) {
        for (sid, is_present) in &mut self.is_present {
            *is_present = *sid == self.last_sender;
        }
    }

    fn may_take_part(&self) -> bool {
        !self.must_abstain && self.is_present.values().all(|is_present| *is_present)
    }

    /// Whether this empty server may bootstrap a new ensemble, because no voter has data.
    pub(crate) fn may_found(&self) -> bool {
        (self.may_take_part() || self.is_apache) && !self.knows_of_data && !self.must_abstain
    }

    /// Checks that server `sid`, which may have lost data, votes only after it has heard from all voters.
    pub(crate) fn check_vote(&self, sid: u8, n: &Notification) -> CheckResult {
        let votes = n.state == ServerState::Looking && n.vote.leader.is_some();
        let founds = n.vote.zxid == Some(Zxid::ZERO) && self.is_apache && !self.must_abstain;
        ensure(!votes || self.may_take_part() || founds, NAME, || {
            format!("server {sid} votes with a history that may lack what it acknowledged: {n:?}")
        })
    }

    /// Checks that server `sid`, which may have lost data, leads only after it has heard from all voters.
    pub(crate) fn check_leader(&self, sid: u8) -> CheckResult {
        ensure(self.may_take_part(), NAME, || {
            format!("server {sid} leads, but may lack what it acknowledged")
        })
    }

    /// Checks that server `sid`, which may have lost data, acknowledges no proposal, and reports a current epoch to a
    /// leader only after it has heard from all voters.
    pub(crate) fn check_packet(&self, sid: u8, packet: &Packet) -> CheckResult {
        let confirms = matches!(
            packet,
            Packet::AckEpoch {
                current_epoch: Some(_),
                ..
            }
        );
        let is_allowed = !matches!(packet, Packet::Ack(_)) && (!confirms || self.may_take_part());
        ensure(is_allowed, NAME, || {
            format!("server {sid} says {packet:?}, but may lack what it acknowledged")
        })
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::election::WireVote;
    use zk_wire::{Epoch, Round, Sid};

    use super::*;

    #[test]
    fn detects_a_server_with_an_empty_disk_voting_or_leading_before_it_heard_from_all_voters() {
        let vote = |leader: Option<Sid>| Notification {
            state: ServerState::Looking,
            vote: WireVote {
                leader,
                zxid: None,
                epoch: None,
            },
            round: Round(1),
            config: None,
            sender: None,
        };
        let ack = |current_epoch| Packet::AckEpoch {
            last_zxid: Zxid::ZERO,
            current_epoch,
        };
        let mut contacts = Contacts::new([1, 3].into(), false, false);
        for (from, counts) in [(1, false), (3, true)] {
            contacts.on_notification(from, &vote(None));
            assert_eq!(contacts.check_vote(2, &vote(Some(Sid(1)))).is_ok(), counts);
            assert_eq!(contacts.check_leader(2).is_ok(), counts);
            assert_eq!(
                contacts.check_packet(2, &ack(Some(Epoch(1)))).is_ok(),
                counts
            );
            assert!(contacts.check_vote(2, &vote(None)).is_ok());
            assert!(contacts.check_packet(2, &ack(None)).is_ok());
            assert!(contacts.check_packet(2, &Packet::Ack(Zxid::ZERO)).is_err());
        }
    }
}
