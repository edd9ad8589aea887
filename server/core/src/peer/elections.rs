//! Connects the election to the other roles: starts an election, routes notifications, and begins the resulting role.

use zk_wire::election::{Notification, ServerState};
use zk_wire::membership::Membership;
use zk_wire::{Round, Sid};

use crate::election::{Looking, Outcome, Right, Suffrage, Vote, shows_history};
use crate::io::{DiskOp, Output, Outputs};
use crate::request::older_releases::is_from_3_4;
use crate::status::{ElectionCause, ElectionStatus, PeerEvent, Phase};
use crate::time::{Mono, Now};
use crate::zab::leader::{Leading, RoleOver, fail};
use crate::zab::learner::Learner;

use super::Peer;
use super::role::Role;
use crate::local::Local;
use crate::local::ballot::{Abstention, Successor};

/// Base time in ms for which a server that failed to lead abstains from voting. Backoff increases it.
const ABSTENTION_MS: u64 = 500;

/// Maximum time in ms for which a server abstains. Kept short, because it delays an election that needs its vote.
const ABSTENTION_MAX_MS: u64 = 1_000;

impl Peer {
    /// Leaves `Role::Draining` once the disk is idle: starts an election, or goes straight to the leader that a
    /// transfer or reconfiguration chose.
    pub(super) fn elect_when_drained(&mut self, now: Now, out: &mut Outputs) {
        let local = &self.local;
        let is_paused =
            local.duplicate.stays_out() || local.is_unloaded() || !local.fence.is_open();
        if !matches!(self.role, Role::Draining) || !self.local.disk.is_idle() || is_paused {
            return;
        }
        self.local.forget_abandoned_state(now, out);
        self.local.ballot.supports_leader = false;
        let successor = match self.local.ballot.successor.take() {
            Some(Successor::Direct { leader, cause }) => {
                self.local.ballot.cause = cause;
                self.begin_role_after_transfer(leader, now, out);
                return;
            }
            Some(Successor::VoteFor { to, cause }) => {
                self.local.ballot.cause = cause;
                Some(to)
            }
            None => None,
        };
        if let Some(leader) = self.local.ballot.reconfig_leader.take() {
            // Reuse the vote that `activate_config` recorded for the reconfiguration's leader.
            self.local.ballot.cause = ElectionCause::Reconfig;
            let outcome = Outcome {
                vote: self.local.ballot.vote,
                leader,
                round: self.local.ballot.round,
            };
            let patience_ms = self.local.ticks(self.local.cfg.init_limit);
            self.begin_role(outcome, (0, None), patience_ms, now, out);
            return;
        }
        let local = &mut self.local;
        let stands_back = local.ballot.abstention.is_some();
        let vote = match successor {
            _ if stands_back => Vote::NOBODY,
            Some(to) => local.transfer_vote(to),
            None => local.own_vote(),
        };
        let right = if stands_back {
            Right::None
        } else {
            local.voting_right()
        };
        let mut looking = Looking::new(
            local.cfg.sid,
            vote,
            Suffrage::new(right, local.sender_history(), now.mono)
                .with_new_voters(local.new_voters()),
            local.ballot.round,
            &local.ensemble,
            now.mono,
            out,
        );
        looking.set_lost_leader(local.ballot.lost_leader.take());
        looking.restored = local.integrity.restored().map(|state| state.epoch);
        looking.members_on_apache = local.ballot.members_on_apache.clone();

        local.ballot.round = looking.round();
        Local::report_phase(ServerState::Looking, Phase::Election, None, out);
        let outcome = looking.start(&local.ensemble, now.mono);
        self.role = Role::Looking(Box::new(looking));
        self.elected(outcome, now, out);
        for (from, notification) in std::mem::take(&mut self.local.ballot.early_votes) {
            if matches!(self.role, Role::Looking(_)) {
                self.notification(from, &notification, now, out);
            }
        }
    }

    /// The time at which this server votes again, if it is abstaining after a failed attempt to lead; `None` if it is
    /// not abstaining or the timer has not started.
    pub(super) fn abstention_deadline(&self) -> Option<Mono> {
        match (&self.role, self.local.ballot.abstention) {
            (Role::Looking(_), Some(Abstention::Until(at))) => Some(at),
            _ => None,
        }
    }

    /// Starts a new election round in which this server votes again, once its time to abstain after a failed attempt to
    /// lead is over.
    pub(super) fn vote_again_if_due(&mut self, now: Now, out: &mut Outputs) {
        if self.abstention_deadline().is_some_and(|at| at <= now.mono) {
            self.local.ballot.abstention = None;
            self.role = Role::Draining;
            self.elect_when_drained(now, out);
        }
    }

    /// Looks for a leader again, once the pause after a refusal as a duplicate is over.
    pub(super) fn retry_duplicate_if_due(&mut self, now: Now, out: &mut Outputs) {
        let retry_at = &mut self.local.duplicate.retry_at;
        if retry_at.take_if(|at| *at <= now.mono).is_some() {
            // The votes that arrived during the pause no longer show which voters are present.
            self.local.ballot.early_votes.clear();
            self.elect_when_drained(now, out);
        }
    }

    /// Periodically reports an election that has not produced a leader yet.
    pub(super) fn report_election(&mut self, now: Now, out: &mut Outputs) {
        if let Role::Looking(looking) = &mut self.role
            && looking.take_report_due()
        {
            let local = &self.local;
            let election = local.election_status(looking);
            out.push(Output::Event(PeerEvent::ElectionInProgress {
                election: Box::new(election),
                at: now.mono,
            }));
            self.abandon_if_unused(now, out);
            out.extend(self.blocker().map(PeerEvent::Blocked).map(Output::Event));
        }
    }

    pub(super) fn elected(&mut self, outcome: Option<Outcome>, now: Now, out: &mut Outputs) {
        let (Some(outcome), Role::Looking(looking)) = (outcome, &self.role) else {
            return;
        };
        // Other servers may still name this server as their leader from before its history was lost or restored.
        let local = &mut self.local;
        let supports = looking.supports(outcome, &local.ensemble);
        let is_own_vote = outcome.vote == local.own_vote();
        let may_lead = match local.has_vote() {
            true => local.integrity.restored().is_none() || is_own_vote,
            false => supports && is_own_vote,
        };
        if outcome.leader == local.cfg.sid && !may_lead {
            return;
        }
        local.ballot.supports_leader = supports;
        if supports && looking.is_founding() {
            // Record that the empty directory has lost nothing, in case this server restarts before it has data.
            local.submit_to_disk(DiskOp::Initialize, None, out);
            local.integrity.mark_founded();
        }
        let took_ms = u64::try_from(now.mono.since(looking.since).as_millis()).unwrap_or(u64::MAX);
        let patience_ms = self.local.ticks(self.local.cfg.init_limit);
        let local = &self.local;
        let election = local.election_status(looking);
        let took = (took_ms, Some(Box::new(election)));
        self.begin_role(outcome, took, patience_ms, now, out);
    }

    /// Begins the role under `leader` after a leadership transfer, without an election. The election round advances by
    /// one, so that the recorded vote stays comparable with those of other servers. The timeout for establishing the
    /// new leader is `syncLimit`, instead of `initLimit` as after an election.
    fn begin_role_after_transfer(&mut self, leader: Sid, now: Now, out: &mut Outputs) {
        let local = &self.local;
        let vote = Vote {
            leader: Some(leader),
            zxid: Some(local.log.last()),
            epoch: Some(local.epochs.current()),
        };
        let round = Round(local.ballot.round.0 + 1);
        let outcome = Outcome {
            vote,
            leader,
            round,
        };
        let patience_ms = local.ticks(local.cfg.sync_limit);
        self.begin_role(outcome, (0, None), patience_ms, now, out);
        if let Role::Learner(learner) = &mut self.role {
            learner.set_leader_supports_transfer();
        }
    }

    /// Starts leading, following or observing, as decided by an election, a leadership transfer or a reconfiguration.
    fn begin_role(
        &mut self,
        outcome: Outcome,
        (took_ms, election): (u64, Option<Box<ElectionStatus>>),
        timeout_ms: u64,
        now: Now,
        out: &mut Outputs,
    ) {
        out.push(Output::Event(PeerEvent::Elected {
            leader: outcome.leader,
            took_ms,
            cause: self.local.ballot.cause,
            election,
        }));
        self.local.stop_read_only(out);
        let local = &mut self.local;
        local.role_generation += 1;
        local.ballot.abstention = None;
        local.ballot.vote = outcome.vote;
        // Forget any leader that a reconfiguration chose. That choice is valid only together with `ballot.vote`, which
        // was just overwritten.
        local.ballot.reconfig_leader = None;
        local.ballot.round = outcome.round;
        let leader = Some(outcome.leader);
        if outcome.leader == local.cfg.sid {
            Local::report_phase(ServerState::Leading, Phase::Discovery, leader, out);
            let leading = Leading::new(local, timeout_ms, now, out);
            self.role = Role::Leading(Box::new(leading));
        } else {
            let state = self.learner_state();
            Local::report_phase(state, Phase::Discovery, leader, out);
            let learner = Learner::new(outcome.leader, timeout_ms, &mut self.local, now, out);
            self.role = Role::Learner(Box::new(learner));
        }
    }

    /// Handles an election notification: feeds it to this server's election, or tells a looking sender the current
    /// vote.
    pub(super) fn notification(
        &mut self,
        from: Sid,
        n: &Notification,
        now: Now,
        out: &mut Outputs,
    ) {
        let is_looking = n.state == ServerState::Looking;
        // The elected leader has started a new election. Stop following it now, because this server may never notice
        // that the quorum connection to it has closed.
        if let Role::Learner(learner) = &self.role
            && (learner.leader, learner.phase()) == (from, Phase::Discovery)
            && is_looking
            && n.round > self.local.ballot.round
        {
            self.end_role("the elected server has given up leading", true, now, out);
        }
        self.check_suspicion(from, n, now, out);
        if !self.admit_notification(from, n, now, out) {
            return;
        }
        let state = self.state();
        let ballot = &mut self.local.ballot;
        if ballot.abstention == Some(Abstention::Waiting)
            && is_looking
            && self.local.ensemble.is_voter(from)
        {
            let ms = ballot.backoff_ms(ABSTENTION_MS).min(ABSTENTION_MAX_MS);
            ballot.abstention = Some(Abstention::Until(now.mono.plus(ms)));
        }
        let local = &self.local;
        let answer = |notification, out: &mut Outputs| {
            out.push(Output::Notify {
                to: from,
                notification,
            });
        };
        let outcome = match &mut self.role {
            Role::Draining => {
                if is_looking && local.ensemble.is_voter(from) {
                    self.local.ballot.early_votes.insert(from, n.clone());
                }
                return;
            }
            // Answer a non-voter only if it is looking, or two servers could answer each other's answers forever.
            _ if !local.ensemble.is_voter(from) && !is_looking => return,
            Role::Looking(looking) => {
                if !local.ensemble.is_voter(from) {
                    answer(looking.own_notification(from, &local.ensemble), out);
                    return;
                }
                if is_looking
                    && (n.round < looking.round() || looking.should_send_better_vote(from, n))
                {
                    answer(looking.own_notification(from, &local.ensemble), out);
                }
                looking.notification(from, n, &local.ensemble, now.mono, out)
            }
            Role::Leading(_) | Role::Learner(_) => {
                if is_looking {
                    let settled = local.ballot.vote.to_notification(
                        state,
                        local.ballot.round,
                        local.ensemble.text(),
                    );
                    answer(
                        Notification {
                            sender: local.sender_history(),
                            ..settled
                        },
                        out,
                    );
                }
                return;
            }
        };
        if let Role::Looking(looking) = &self.role {
            self.local.ballot.round = looking.round();
        }
        self.elected(outcome, now, out);
    }

    /// Records whether the member `from` runs Apache ZooKeeper, and whether that is 3.4.
    fn record_release(&mut self, from: Sid, n: &Notification, out: &mut Outputs) {
        if n.sender.is_none() && self.local.ensemble.is_member(from) {
            self.local.ballot.members_on_apache.insert(from);
        } else {
            self.local.ballot.members_on_apache.remove(&from);
        }
        let members = &mut self.local.ballot.members_on_3_4;
        if !is_from_3_4(n) {
            members.remove(&from);
        } else if self.local.ensemble.is_member(from) && members.insert(from) {
            out.push(Output::Event(PeerEvent::MemberOn34 { sid: from }));
        }
    }

    /// Records the contact with `from`, and ends a role whose heartbeats are missing if the notification justifies that.
    fn check_suspicion(&mut self, from: Sid, n: &Notification, now: Now, out: &mut Outputs) {
        self.local.ballot.last_contact.insert(from, now.mono);
        self.record_release(from, n, out);
        if !self.local.ensemble.is_voter(from) {
            return;
        }
        if n.state == ServerState::Looking {
            self.local.ballot.last_looking.insert(from, now.mono);
        }
        if n.round > self.local.ballot.round
            && self
                .role
                .leading()
                .is_some_and(|leading| leading.misses(from, &self.local))
        {
            let why = "its followers have started another election".to_owned();
            let RoleOver(why) = fail(why, &mut self.local, out);
            return self.end_role(&why, true, now, out);
        }
        if let Role::Learner(learner) = &self.role
            && let Err(RoleOver(why)) = learner.check_suspicion(from, n, &mut self.local)
        {
            self.end_role(&why, true, now, out);
        }
    }

    /// Records the sender's history and config. Returns false if the notification must be dropped.
    fn admit_notification(
        &mut self,
        from: Sid,
        n: &Notification,
        now: Now,
        out: &mut Outputs,
    ) -> bool {
        let is_looking = n.state == ServerState::Looking;
        if is_looking {
            self.local.custody.leader_resigned(from);
        }
        self.local.ballot.knows_of_history |=
            self.local.ensemble.is_voter(from) && shows_history(n);
        // Another ensemble's votes and configs do not count. Its leader is still contacted, to report the conflict.
        let lineage = n.sender.and_then(|sender| sender.lineage);
        let is_foreign = self.local.custody.is_foreign(lineage);
        let is_ignored = match is_looking {
            true => {
                is_foreign
                    && lineage.is_some_and(|claim| claim.is_final)
                    && self.state() == ServerState::Looking
            }
            false => self.local.custody.is_backing_off(now.mono),
        };
        if let Role::Looking(looking) = &mut self.role
            && is_ignored
            && is_looking
            && self.local.ensemble.is_voter(from)
        {
            looking.record_foreign(from, n, &self.local.ensemble, now.mono, out);
        }
        !is_ignored && (is_foreign || !self.adopt_config(n, now, out))
    }

    /// Lets a looking server adopt a newer committed config from a notification. Returns true if the members changed:
    /// the election then restarts and the notification is dropped.
    fn adopt_config(&mut self, n: &Notification, now: Now, out: &mut Outputs) -> bool {
        let Role::Looking(looking) = &mut self.role else {
            return false;
        };
        let config = n.config.as_deref().and_then(|c| Membership::parse(c).ok());
        let Some(config) = config else { return false };
        let before = self.local.ensemble.committed().clone();
        let me = self.local.cfg.sid;
        looking.is_joining |= self.local.ensemble.proposed().is_some()
            && config.version == before.version
            && config.voters().all(|sid| sid != me);
        self.local.activate_config(config, None, now, out);
        if before.same_members(self.local.ensemble.committed()) {
            return false;
        }
        self.role = Role::Draining;
        self.elect_when_drained(now, out);
        true
    }
}
