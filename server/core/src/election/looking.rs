//! The LOOKING role: one server's state machine for the rounds and timeouts of a leader election.

mod report;

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::election::{Notification, SenderHistory, ServerState};
use zk_wire::{Epoch, Round, Sid, Zxid};

use super::eligibility::{Right, may_support};
use super::suffrage::Suffrage;
use super::tally::{CastVote, Tally};
use super::vote::Vote;
use crate::ensemble::Ensemble;
use crate::io::{Output, Outputs};
use crate::time::Mono;
use report::Report;

/// Time to wait for a better vote after a quorum has agreed, in ms (Apache's `finalizeWait`).
const FINALIZE_MS: u64 = 200;
/// Initial delay before a vote is resent, in ms (Apache's `minNotificationInterval`).
const RESEND_MIN_MS: u64 = 200;
/// Maximum delay before a vote is resent, in ms. Apache backs off to a minute, so one lost message can stall an
/// election for that long. One small message per peer and second is cheap.
const RESEND_MAX_MS: u64 = 800;

/// The result of an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// The winning vote.
    pub(crate) vote: Vote,
    pub(crate) leader: Sid,
    /// The round in which the leader was elected.
    pub(crate) round: Round,
}

/// Initial timeout of an election round while a proposed config adds voters, in ms. It doubles up to
/// `NEXT_ROUND_MAX_MS`.
const NEXT_ROUND_MIN_MS: u64 = 1_000;
const NEXT_ROUND_MAX_MS: u64 = 16_000;

/// Whether joining members, which are voters only in a proposed config, may be elected in `round`.
///
/// A joining member may have the newest history and be needed for a quorum of the proposed config, so that no other
/// server can lead. But servers that have not seen that config cannot elect it, in which case another server must lead
/// with its support. No server can tell which case applies, so even and odd rounds alternate between the two. (Apache's
/// joining members never vote for themselves, so its ensemble stalls in the first case.)
fn joining_may_lead(round: Round) -> bool {
    round.0 % 2 == 0
}

/// Returns this server's first vote in `round`: `own`, or a vote for nobody if it is a joining member that may not lead
/// in that round.
fn initial_vote(round: Round, own: Vote, votes_now: bool) -> Vote {
    if votes_now || joining_may_lead(round) {
        own
    } else {
        Vote::NOBODY
    }
}

/// The inputs with which a server enters an election.
#[derive(Debug)]
pub(crate) struct Entrant {
    pub(crate) sid: Sid,
    /// The vote with which the server starts each round, normally for itself.
    pub(crate) vote: Vote,
    pub(crate) right: Right,
    /// The description of the server in its notifications; `None` if it imitates Apache.
    pub(crate) history: Option<SenderHistory>,
    /// The epoch that a restore from backup assigned to the server's data, if any.
    pub(crate) restored: Option<Epoch>,
    pub(crate) new_voters: BTreeSet<Sid>,
}

/// The state of one election on this server, which may span several rounds.
#[derive(Debug)]
pub(crate) struct Looking {
    me: Sid,
    /// The vote with which this server starts each round.
    own: Vote,
    proposal: Vote,
    round: Round,
    this_round: Tally,
    settled: Tally,
    resend_at: Mono,
    resend_ms: u64,
    /// The time at which the vote that a quorum agrees on wins, unless a better vote arrives first.
    finalize_at: Option<Mono>,
    /// The time at which the current round times out and the next begins. Applies only while a proposed config adds
    /// voters.
    next_round_at: Mono,
    next_round_ms: u64,
    since: Mono,
    suffrage: Suffrage,
    /// The history of each other server, from its latest notification.
    senders: BTreeMap<Sid, Option<SenderHistory>>,
    restored: Option<Epoch>,
    /// True if this server is a voter only according to its own config file: the other voters' committed config lacks
    /// it.
    is_joining: bool,
    /// The members that ran Apache ZooKeeper before this election.
    members_on_apache: BTreeSet<Sid>,
    /// The leader that this server has just lost. The election does not wait for that server's vote.
    lost_leader: Option<Sid>,
    /// The voters whose latest notification came from another ensemble's history.
    foreign: BTreeSet<Sid>,
    report: Report,
}

impl Looking {
    /// Starts an election in `round`, and broadcasts the first vote.
    pub(super) fn new(
        entrant: Entrant,
        round: Round,
        lost_leader: Option<Sid>,
        members_on_apache: BTreeSet<Sid>,
        ensemble: &Ensemble,
        now: Mono,
        out: &mut Outputs,
    ) -> Self {
        let (me, own) = (entrant.sid, entrant.vote);
        let mut looking = Self {
            me,
            own,
            proposal: initial_vote(round, own, ensemble.is_committed_voter(me)),
            round,
            this_round: Tally::default(),
            settled: Tally::default(),
            resend_at: now.plus(RESEND_MIN_MS),
            resend_ms: RESEND_MIN_MS,
            finalize_at: None,
            next_round_at: now.plus(NEXT_ROUND_MIN_MS),
            next_round_ms: NEXT_ROUND_MIN_MS,
            since: now,
            suffrage: Suffrage::new(entrant.right, entrant.history, entrant.new_voters),
            senders: BTreeMap::new(),
            restored: entrant.restored,
            is_joining: false,
            members_on_apache,
            lost_leader,
            foreign: BTreeSet::new(),
            report: Report::new(now),
        };
        looking.broadcast(ensemble, out);
        looking
    }

    /// Records that the other voters' committed config lacks this server.
    pub(crate) fn mark_joining(&mut self) {
        self.is_joining = true;
    }

    /// Whether this server's vote counts towards `outcome`, so that it may lead or help to establish that leader.
    pub(crate) fn supports(&self, outcome: Outcome, ensemble: &Ensemble) -> bool {
        match self.suffrage.right() {
            Right::Full => true,
            Right::Founding => self.revealed() == outcome.vote,
            Right::Conditional { .. } => {
                self.revealed() == outcome.vote
                    && self
                        .this_round
                        .has_quorum(ensemble, self.cast(outcome.vote))
            }
            Right::None => false,
        }
    }

    /// Whether this election would found a new ensemble.
    pub(crate) fn is_founding(&self) -> bool {
        self.suffrage.right() == Right::Founding
    }

    /// Whether the server `sid` counts as a witness; `None` if it has not taken part in this election.
    pub(crate) fn is_witness(&self, sid: Sid) -> Option<bool> {
        Some(
            self.senders
                .get(&sid)?
                .is_none_or(|sender| sender.is_witness),
        )
    }

    /// The last zxid that the server `sid` has reported for its own history, if any.
    pub(crate) fn last_zxid_of(&self, sid: Sid) -> Option<Zxid> {
        self.senders.get(&sid)?.map(|sender| sender.last)
    }

    /// Records the vote of a voter that has another ensemble's history. It is reported, but not counted, and neither is
    /// a third server's vote for that voter.
    pub(crate) fn record_foreign(
        &mut self,
        from: Sid,
        n: &Notification,
        ensemble: &Ensemble,
        now: Mono,
        out: &mut Outputs,
    ) {
        self.foreign.insert(from);
        self.report.record(from, n);
        if self.proposal.leader == Some(from) && self.own.leader != Some(from) {
            self.next_round(ensemble, now, out);
        }
    }

    pub(crate) fn is_foreign(&self, sid: Sid) -> bool {
        self.foreign.contains(&sid)
    }

    pub(crate) fn round(&self) -> Round {
        self.round
    }

    /// The vote that this server shows to the others: its proposal, unless it must withhold that.
    fn revealed(&self) -> Vote {
        self.suffrage.reveal(self.proposal)
    }

    /// Builds the notification with this server's current vote for the server `to`.
    pub(crate) fn own_notification(&self, to: Sid, ensemble: &Ensemble) -> Notification {
        Notification {
            sender: self.suffrage.sender(to),
            ..self
                .revealed()
                .to_notification(ServerState::Looking, self.round, ensemble.text())
        }
    }

    pub(crate) fn deadline(&self) -> Mono {
        let at = self
            .resend_at
            .min(self.next_round_at)
            .min(self.report.next_at);
        self.finalize_at
            .map_or(at, |finalize_at| at.min(finalize_at))
    }

    /// Whether to reply to `from` with this server's proposal because the vote in `n` is for the same round and worse.
    /// The sender may have started looking after the proposal was broadcast.
    ///
    /// False if `from` has sent the same vote before. A sender that cannot adopt the better vote answers with its own
    /// again, so the exchange would never end.
    pub(crate) fn should_send_better_vote(&self, from: Sid, n: &Notification) -> bool {
        let vote = Vote::from_wire(n.vote);
        // An empty server must hear of this server's history even while this server withholds its vote.
        let may_found = vote == Vote::NOBODY
            && n.sender
                .is_some_and(|sender| sender.is_witness && !sender.exists)
            && self.suffrage.sender(from).is_some_and(|own| own.exists);
        let better = n.round == self.round && (self.revealed().beats(&vote) || may_found);
        better && !self.this_round.has(from, self.cast(vote))
    }

    fn initial_vote(&self, round: Round, ensemble: &Ensemble) -> Vote {
        initial_vote(
            round,
            self.own,
            ensemble.is_committed_voter(self.me) && !self.is_joining,
        )
    }

    fn cast(&self, vote: Vote) -> CastVote {
        CastVote {
            vote,
            round: self.round,
            state: ServerState::Looking,
            is_witness: self.suffrage.is_witness(),
        }
    }

    /// Sends this server's proposal to all other voters and counts it in the local tally.
    fn broadcast(&mut self, ensemble: &Ensemble, out: &mut Outputs) {
        self.suffrage.count_present(self.me, ensemble);
        for to in ensemble.voters().filter(|sid| *sid != self.me) {
            let notification = self.own_notification(to, ensemble);
            out.push(Output::Notify { to, notification });
        }
        self.this_round.put(self.me, self.cast(self.revealed()));
    }

    /// Sends this server's proposal again. An Apache voter that this election has not heard is asked for its vote instead,
    /// which may have arrived during this server's last role. Apache repeats a vote only after a silence, which the
    /// resends prevent. But it always answers a notification of an earlier round.
    fn resend(&self, ensemble: &Ensemble, out: &mut Outputs) {
        for to in ensemble.voters().filter(|sid| *sid != self.me) {
            let own = self.own_notification(to, ensemble);
            let is_unheard =
                self.members_on_apache.contains(&to) && !self.senders.contains_key(&to);
            // The simulator's Apache-like members send no `SenderHistory`, and do not ask for votes.
            let notification = match is_unheard && own.sender.is_some() {
                true => Notification {
                    sender: own.sender,
                    ..Vote::NOBODY.to_notification(own.state, Round(0), ensemble.text())
                },
                false => own,
            };
            out.push(Output::Notify { to, notification });
        }
    }

    /// Records `n` in the conditions of this server's vote. If that affects the vote, sends it and returns true.
    fn update_suffrage(
        &mut self,
        from: Sid,
        n: &Notification,
        ensemble: &Ensemble,
        out: &mut Outputs,
    ) -> bool {
        let before = (self.revealed(), self.suffrage.right());
        self.suffrage.hear(from, n);
        self.suffrage.count_present(self.me, ensemble);
        let has_changed = before != (self.revealed(), self.suffrage.right());
        if has_changed {
            self.finalize_at = None;
            self.broadcast(ensemble, out);
        }
        has_changed
    }

    /// Counts this round's votes for the current proposal. Returns the outcome if all voters agree; starts the finalize
    /// timer if only a quorum does.
    fn tally(&mut self, ensemble: &Ensemble, now: Mono) -> Option<Outcome> {
        let with = self.cast(self.proposal);
        let leader = self.proposal.leader?;
        // If this server has an uncommitted reconfiguration from an epoch before the candidate's, require only a quorum
        // of the committed config: the candidate knows whether the reconfiguration committed. The candidate may win
        // with this server's vote but without a quorum of the proposed config, and would then wait for this server to
        // follow.
        let epoch = self.proposal.epoch.filter(|_| leader != self.me);
        let quorum = if epoch.is_some_and(|epoch| ensemble.was_proposed_before(epoch)) {
            self.this_round
                .has_quorum(&ensemble.without_proposed(), with)
        } else {
            self.this_round.has_quorum(ensemble, with)
        };
        let quorum = quorum && self.revealed() == self.proposal;
        if quorum
            && self
                .this_round
                .is_unanimous(ensemble, with, self.lost_leader)
        {
            return Some(Outcome {
                vote: self.proposal,
                leader,
                round: self.round,
            });
        }
        if quorum {
            self.finalize_at.get_or_insert(now.plus(FINALIZE_MS));
        } else {
            self.finalize_at = None;
        }
        None
    }

    /// Counts the initial vote, which already decides the election if this server alone is a quorum.
    pub(crate) fn start(&mut self, ensemble: &Ensemble, now: Mono) -> Option<Outcome> {
        self.tally(ensemble, now)
    }

    /// Fires the election timers that are due: progress report, finalize wait, round timeout and vote resend.
    pub(crate) fn tick(
        &mut self,
        ensemble: &Ensemble,
        now: Mono,
        out: &mut Outputs,
    ) -> Option<Outcome> {
        self.report.tick(now);
        if self.finalize_at.is_some_and(|at| at <= now) {
            let leader = self.proposal.leader?;
            return Some(Outcome {
                vote: self.proposal,
                leader,
                round: self.round,
            });
        }
        if self.next_round_at <= now {
            self.next_round_ms = (self.next_round_ms * 2).min(NEXT_ROUND_MAX_MS);
            self.next_round_at = now.plus(self.next_round_ms);
            if ensemble.has_joining_voters() {
                self.next_round(ensemble, now, out);
            }
        }
        if self.resend_at <= now {
            self.resend_ms = (self.resend_ms * 2).min(RESEND_MAX_MS);
            self.resend_at = now.plus(self.resend_ms);
            self.resend(ensemble, out);
        }
        None
    }

    /// Handles an election notification from the voter `from`. Returns the outcome if it decides the election.
    pub(crate) fn notification(
        &mut self,
        from: Sid,
        n: &Notification,
        ensemble: &Ensemble,
        now: Mono,
        out: &mut Outputs,
    ) -> Option<Outcome> {
        self.foreign.remove(&from);
        self.senders.insert(from, n.sender);
        let has_changed = self.update_suffrage(from, n, ensemble, out);
        let outcome = self.count_vote(from, n, ensemble, now, out);
        outcome.or_else(|| has_changed.then(|| self.tally(ensemble, now)).flatten())
    }

    fn count_vote(
        &mut self,
        from: Sid,
        n: &Notification,
        ensemble: &Ensemble,
        now: Mono,
        out: &mut Outputs,
    ) -> Option<Outcome> {
        let vote = Vote::from_wire(n.vote);
        self.report.record(from, n);
        let is_looking = n.state == ServerState::Looking;
        if is_looking {
            // A looking sender no longer follows the leader that it reported earlier.
            self.settled.remove(from);
        }
        let electable = |sid: Sid| {
            let joining = !is_looking || joining_may_lead(n.round);
            ensemble.is_committed_voter(sid) || (joining && ensemble.is_voter(sid))
        };
        let leader = vote
            .leader
            .filter(|sid| electable(*sid) && ensemble.may_lead(*sid))
            .filter(|sid| !(is_looking && self.is_foreign(*sid)));
        // Join the sender's later round even though its vote has no electable candidate. The sender's support may be
        // needed, and it ignores votes from earlier rounds.
        if leader.is_none() && is_looking && n.round > self.round {
            let own = self.initial_vote(n.round, ensemble);
            self.enter_round(n.round, own, ensemble, now, out);
        }
        let leader = leader?;
        match n.state {
            ServerState::Looking => self.looking_vote(from, vote, n.round, ensemble, now, out),
            ServerState::Observing => None,
            ServerState::Following | ServerState::Leading => {
                let outcome = self.settled_vote(from, leader, vote, n, ensemble);
                if outcome.is_none() && self.candidate_has_withdrawn(from) {
                    // Start a new round: electing a candidate that already follows another leader would waste a second
                    // on connection attempts.
                    self.next_round(ensemble, now, out);
                }
                outcome
            }
        }
    }

    /// Whether the proposed candidate now follows another server that claims leadership. The candidate must have
    /// reported this in the current message (sent by `from`) or after its vote in this round.
    fn candidate_has_withdrawn(&self, from: Sid) -> bool {
        self.proposal.leader.is_some_and(|sid| {
            (sid == from || self.this_round.has(sid, self.cast(self.proposal)))
                && self.settled.follows_a_leader(sid)
        })
    }

    fn next_round(&mut self, ensemble: &Ensemble, now: Mono, out: &mut Outputs) {
        let round = Round(self.round.0 + 1);
        let own = self.initial_vote(round, ensemble);
        self.enter_round(round, own, ensemble, now, out);
    }

    /// Moves to the later `round`: discards the previous round's votes and broadcasts `proposal`.
    fn enter_round(
        &mut self,
        round: Round,
        proposal: Vote,
        ensemble: &Ensemble,
        now: Mono,
        out: &mut Outputs,
    ) {
        self.next_round_at = now.plus(self.next_round_ms);
        self.round = round;
        self.this_round.clear();
        self.suffrage.enter_round(round);
        self.finalize_at = None;
        self.proposal = proposal;
        self.broadcast(ensemble, out);
    }

    fn looking_vote(
        &mut self,
        from: Sid,
        vote: Vote,
        round: Round,
        ensemble: &Ensemble,
        now: Mono,
        out: &mut Outputs,
    ) -> Option<Outcome> {
        // Ignore a vote without a zxid: the length of the candidate's history is unknown.
        vote.zxid?;
        if self.suffrage.right() == Right::None {
            return None;
        }
        if round < self.round {
            return None;
        }
        let may_adopt = may_support(self.restored, vote);
        if round > self.round {
            let own = self.initial_vote(round, ensemble);
            let better = may_adopt && vote.beats(&own);
            let proposal = if better { vote } else { own };
            self.enter_round(round, proposal, ensemble, now, out);
        } else if may_adopt && vote.beats(&self.proposal) {
            self.proposal = vote;
            self.finalize_at = None;
            self.broadcast(ensemble, out);
        }
        let is_witness = self.is_witness(from) == Some(true);
        self.this_round.put(
            from,
            CastVote {
                is_witness,
                ..self.cast(vote)
            },
        );
        self.tally(ensemble, now)
    }

    /// Handles a vote from a server that is already following or leading. Returns that server's leader as the outcome
    /// once a quorum reports the same leader and the leader itself claims leadership.
    fn settled_vote(
        &mut self,
        from: Sid,
        leader: Sid,
        vote: Vote,
        n: &Notification,
        ensemble: &Ensemble,
    ) -> Option<Outcome> {
        let cast = CastVote {
            vote,
            round: n.round,
            state: n.state,
            // Discovery decides whether a server that already follows counts towards the quorum.
            is_witness: true,
        };
        // Followers that have not noticed a restart of this server still report the vote of its earlier leadership.
        let is_current = vote.zxid >= self.own.zxid;
        let accepted = |tally: &Tally, me: Sid, round: Round| {
            if leader == me {
                return is_current && round == n.round && tally.has_quorum(ensemble, cast);
            }
            // Require only a quorum of the committed config. If the leader never logged the reconfiguration that is
            // pending on this server, no quorum of the proposed config will ever follow that leader. If the leader did
            // log it, the leader itself waits for that quorum.
            tally.claims_leadership(leader) && tally.has_quorum(&ensemble.without_proposed(), cast)
        };
        if n.round == self.round {
            self.this_round.put(from, cast);
            if accepted(&self.this_round, self.me, self.round) {
                return Some(Outcome {
                    vote,
                    leader,
                    round: self.round,
                });
            }
        }
        self.settled.put(from, cast);
        if accepted(&self.settled, self.me, self.round) {
            return Some(Outcome {
                vote,
                leader,
                round: n.round,
            });
        }
        None
    }
}

#[cfg(test)]
mod tests;
