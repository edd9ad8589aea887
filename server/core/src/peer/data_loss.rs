//! Reports why a server stays out of service to protect data, and lets a person accept the loss instead.
//!
//! A tool may run `accept-loss` on all servers at once, and the last history must survive that. So a server with a split
//! history first *withdraws* it: it starts a new election round, in which it claims no lineage. It gives the history up
//! only when another voter claims one in that round or later. The server that withdraws in the highest round hears no such
//! claim, and keeps its data.

use std::cmp::Reverse;

use zk_wire::{Round, Sid, Zxid};

use super::Peer;
use super::role::Role;
use crate::io::{Output, Outputs};
use crate::status::{Blocker, PeerEvent};
use crate::time::Now;

/// Time in ms without a notification after which a voter is reported as absent. Votes are resent more often.
const ABSENT_MS: u64 = 7_000;

/// Time in ms for which a server that has withdrawn its history waits for another voter's claim.
const WITHDRAWAL_MS: u64 = 3_000;

const SET_ASIDE: &str = "this server sets its own data aside, and takes the leader's";

impl Peer {
    /// Returns the reason for which this server waits for another server or for a person, if any.
    pub(super) fn blocker(&self) -> Option<Blocker> {
        (self.local.fence.blocker())
            .or_else(|| self.local.conflict())
            .or_else(|| self.split_history())
            .or_else(|| self.missing_witness())
            .or_else(|| self.first_start())
            .or_else(|| self.local.duplicate.blocker())
    }

    fn split_history(&self) -> Option<Blocker> {
        let (Role::Looking(looking), local) = (&self.role, &self.local) else {
            return None;
        };
        let is_foreign = |sid| looking.is_foreign(sid) && self.is_in_contact(sid);
        let ensemble = &local.ensemble;
        let others: Vec<Sid> = ensemble.voters().filter(|sid| is_foreign(*sid)).collect();
        let is_blocked = !others.is_empty()
            && looking.is_overdue(local.awake.now())
            && ensemble.is_quorum_of(|sid| is_foreign(sid) || self.is_witness(sid).is_some());
        let nodes = local.db.client_node_count();
        is_blocked.then_some(Blocker::SplitHistory { others, nodes })
    }

    fn is_in_contact(&self, sid: Sid) -> bool {
        let last = self.local.election.last_contacts().get(&sid);
        last.is_some_and(|at| at.plus(ABSENT_MS) > self.local.awake.now())
            || matches!(&self.role, Role::Looking(looking) if looking.has_apache_vote_from(sid))
    }

    /// Gives up a history in which no client has written, if another history keeps the voters from electing a leader.
    pub(super) fn abandon_if_unused(&mut self, now: Now, out: &mut Outputs) {
        if self.split_history().is_some() && self.local.has_unused_history() {
            self.abandon("no client has written to its history", now, out);
        }
    }

    /// Gives up the withdrawn history, if another voter has claimed its own in `round`.
    pub(super) fn abandon_if_withdrawn(&mut self, round: Round, now: Now, out: &mut Outputs) {
        let election = &mut self.local.election;
        if election.withdrawn_until().is_none() || round < election.round() {
            return;
        }
        election.end_withdrawal();
        self.abandon("its history was abandoned on request", now, out);
        out.push(Output::Event(PeerEvent::LossAccepted(Ok(SET_ASIDE))));
    }

    /// Refuses the request to accept a loss, if no other voter has claimed a history in time.
    pub(super) fn keep_history_if_due(&mut self, now: Now, out: &mut Outputs) {
        let election = &mut self.local.election;
        if election.withdrawn_until().is_none_or(|at| now.mono < at) {
            return;
        }
        election.end_withdrawal();
        out.push(Output::Event(PeerEvent::LossAccepted(Err(
            "no other server has confirmed that it keeps its history, so this may be the last one; run this command \
             only on the servers whose data you give up",
        ))));
        if matches!(self.role, Role::Looking(_)) {
            self.restart_election(now, out);
        }
    }

    fn abandon(&mut self, why: &str, now: Now, out: &mut Outputs) {
        self.local.abandon_history(out);
        self.local.stop_read_only(out);
        self.end_role(why, true, now, out);
    }

    fn missing_witness(&self) -> Option<Blocker> {
        let (Role::Looking(looking), local) = (&self.role, &self.local) else {
            return None;
        };
        let is_witness = |sid| self.is_witness(sid);
        let ensemble = &local.ensemble;
        let voters = |state| -> Vec<Sid> {
            ensemble
                .voters()
                .filter(|sid| is_witness(*sid) == state)
                .collect()
        };
        let is_blocked = (local.voter_state().has_history() || local.election.knows_of_history())
            && looking.is_overdue(local.awake.now())
            && ensemble.is_quorum_of(|sid| is_witness(sid).is_some())
            && !ensemble.is_quorum(voters(Some(true)))
            && !self.another_leads();
        let mut incomplete = voters(Some(false));
        incomplete.sort_by_key(|sid| Reverse(self.last_zxid_of(*sid)));
        is_blocked.then(|| Blocker::MissingWitness {
            incomplete,
            absent: voters(None),
        })
    }

    /// Whether another voter leads with another list of members. An election here would give the ensemble a second leader.
    fn another_leads(&self) -> bool {
        matches!(&self.role, Role::Looking(looking) if self.local.election_status(looking).leading.is_some())
    }

    /// Describes a first start that lacks some voters, although the running ones would be a quorum.
    fn first_start(&self) -> Option<Blocker> {
        let (Role::Looking(looking), local) = (&self.role, &self.local) else {
            return None;
        };
        let is_absent = |sid: &Sid| self.is_witness(*sid).is_none();
        let absent: Vec<Sid> = local.ensemble.voters().filter(is_absent).collect();
        let is_blocked = looking.is_founding()
            && !absent.is_empty()
            && looking.is_overdue(local.awake.now())
            && local.ensemble.is_quorum_of(|sid| !absent.contains(&sid));
        is_blocked.then_some(Blocker::FirstStart { absent })
    }

    /// Whether the voter `sid` is a witness; `None` if it does not take part in the current election.
    fn is_witness(&self, sid: Sid) -> Option<bool> {
        let (Role::Looking(looking), local) = (&self.role, &self.local) else {
            return None;
        };
        if sid == local.cfg.sid {
            return Some(local.voter_state().is_witness());
        }
        looking.is_witness(sid).filter(|_| self.is_in_contact(sid))
    }

    fn last_zxid_of(&self, sid: Sid) -> Option<Zxid> {
        match &self.role {
            _ if sid == self.local.cfg.sid => Some(self.local.log.last()),
            Role::Looking(looking) => looking.last_zxid_of(sid),
            Role::Draining | Role::Leading(_) | Role::Learner(_) => None,
        }
    }

    /// Whether a damaged voter has more data left than this server, which an election without that voter would lose.
    fn another_has_more(&self) -> bool {
        let mut voters = self.local.ensemble.voters();
        voters.any(|sid| {
            self.is_witness(sid) == Some(false)
                && self.last_zxid_of(sid) > Some(self.local.log.last())
        })
    }

    /// Handles a person's request to accept a loss of data. It applies to the current situation only.
    pub(super) fn accept_loss(&mut self, now: Now, out: &mut Outputs) {
        let is_looking = matches!(self.role, Role::Looking(_) | Role::Draining);
        let result = if !self.local.fence.is_open() {
            Err("this server stays out because of another site; its status names the remedy")
        } else if self.local.election.withdrawn_until().is_some() {
            // The reply to the earlier request answers this one too.
            return;
        } else if self.split_history().is_some() {
            self.local
                .election
                .withdraw_history(now.mono.plus(WITHDRAWAL_MS));
            return self.restart_election(now, out);
        } else if self.local.custody.has_just_refused(now.mono) {
            self.abandon("its history was abandoned on request", now, out);
            Ok(SET_ASIDE)
        } else if self.local.duplicate.stays_out() {
            Err("another running server has this server's id; stop one of them instead")
        } else if !is_looking {
            Err("this server has a leader, so there is no loss to accept")
        } else if self.local.has_whole_history() && self.local.conflict().is_some() {
            Err(
                "the leader that this server has refused does not answer at present, so this may be the only copy",
            )
        } else if self.another_leads() {
            Err("another server leads, so nothing is lost; this server's log says how to join it")
        } else if self.local.has_whole_history() && self.missing_witness().is_none() {
            Err(
                "this server has all its data, and waits for a quorum; start the other voters, and in place of each \
                 lost one an empty server with its id and address, which then copies the data",
            )
        } else if self.local.has_whole_history() {
            Err(
                "this server has all its data; its log names the servers on which to run this command",
            )
        } else if !self.local.ensemble.is_voter(self.local.cfg.sid) {
            Err("this server is not a voter, and gets its data as soon as there is a leader")
        } else if self.another_has_more() {
            Err(
                "another waiting server has more data left; run this command first on the server that the log names first",
            )
        } else {
            self.local.vote_despite_loss();
            self.restart_election(now, out);
            Ok(
                "this server votes with the data that it has left, until it restarts or has a leader",
            )
        };
        out.push(Output::Event(PeerEvent::LossAccepted(result)));
    }
}
