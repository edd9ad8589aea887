//! Describes an unfinished election, for the log and the status.

use std::collections::BTreeMap;

use zk_wire::election::{Notification, ServerState};
use zk_wire::{Round, Sid};

use super::Looking;
use crate::election::eligibility::Right;
use crate::election::vote::Vote;
use crate::ensemble::Ensemble;
use crate::status::{ElectionStatus, VOTE_INTERVAL_MAX_MS, VoteStatus, VoterStatus};
use crate::time::Mono;

/// Delay before an unfinished election is first logged, in ms. The delay doubles after each report.
const REPORT_MIN_MS: u64 = 2_000;
const REPORT_MAX_MS: u64 = 300_000;

fn vote_status(vote: Vote, state: ServerState, round: Round) -> VoteStatus {
    VoteStatus {
        state,
        round,
        leader: vote.leader,
        epoch: vote.epoch,
        zxid: vote.zxid,
        is_from_apache: false,
    }
}

/// The received votes, and the schedule of the log lines.
#[derive(Debug)]
pub(super) struct Report {
    /// The latest vote received from each other server.
    last_votes: BTreeMap<Sid, VoteStatus>,
    /// The next time to log that the election is still unfinished.
    pub(super) next_at: Mono,
    interval_ms: u64,
    is_due: bool,
}

impl Report {
    pub(super) fn new(now: Mono) -> Self {
        Self {
            last_votes: BTreeMap::new(),
            next_at: now.plus(REPORT_MIN_MS),
            interval_ms: REPORT_MIN_MS,
            is_due: false,
        }
    }

    pub(super) fn record(&mut self, from: Sid, n: &Notification) {
        let vote = VoteStatus {
            is_from_apache: n.sender.is_none(),
            ..vote_status(Vote::from_wire(n.vote), n.state, n.round)
        };
        self.last_votes.insert(from, vote);
    }

    pub(super) fn tick(&mut self, now: Mono) {
        if self.next_at <= now {
            self.interval_ms = (self.interval_ms * 2).min(REPORT_MAX_MS);
            self.next_at = now.plus(self.interval_ms);
            self.is_due = true;
        }
    }
}

impl Looking {
    /// Whether `sid` is an Apache server that has voted in this election. It may stay silent although it is running.
    pub(crate) fn has_apache_vote_from(&self, sid: Sid) -> bool {
        (self.report.last_votes.get(&sid)).is_some_and(|vote| vote.is_from_apache)
    }

    /// The time at which this election began.
    pub(crate) fn since(&self) -> Mono {
        self.since
    }

    /// Whether the election has taken long enough to be reported.
    pub(crate) fn is_overdue(&self, now: Mono) -> bool {
        self.since.plus(REPORT_MIN_MS) <= now
    }

    /// Returns true, once per reporting interval, when the unfinished election should be logged.
    pub(crate) fn take_report_due(&mut self) -> bool {
        std::mem::take(&mut self.report.is_due)
    }

    /// Returns each voter's latest known vote. `last_contact` holds the time of each server's last message; a server
    /// without an entry is reported as silent since this process `started`.
    pub(crate) fn status(
        &self,
        ensemble: &Ensemble,
        last_contact: &BTreeMap<Sid, Mono>,
        (started, now): (Mono, Mono),
    ) -> ElectionStatus {
        let own = vote_status(self.revealed(), ServerState::Looking, self.round);
        let voter = |sid| {
            let here = sid == self.me;
            VoterStatus {
                sid,
                is_self: here,
                vote: match here {
                    true => (self.suffrage.right() == Right::Full || own.leader.is_some())
                        .then_some(own),
                    false => self.report.last_votes.get(&sid).copied(),
                },
                last_contact: last_contact.get(&sid).copied().unwrap_or(started),
            }
        };
        let is_silent = |sid| voter(sid).unreachable_ms(now).is_some();
        let lacks_quorum = self.is_overdue(now) && !ensemble.is_quorum_of(|sid| !is_silent(sid));
        let awaited = ensemble
            .voters()
            .filter(|sid| lacks_quorum && is_silent(*sid));
        let leads = |sid: &Sid| {
            let voter = voter(*sid);
            let is_recent = voter.last_contact.plus(VOTE_INTERVAL_MAX_MS) > now;
            is_recent && (voter.vote).is_some_and(|vote| vote.state == ServerState::Leading)
        };
        ElectionStatus {
            leading: (ensemble.voters().find(leads)).filter(|_| self.is_overdue(now)),
            round: self.round,
            since: self.since,
            voters: ensemble.voters().map(voter).collect(),
            awaited: awaited.collect(),
        }
    }
}
