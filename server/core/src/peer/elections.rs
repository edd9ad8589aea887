//! Connects the election to the other roles: starts an election, routes notifications, and begins the resulting role.

use zk_wire::election::{Notification, ServerState};
use zk_wire::membership::Membership;
use zk_wire::{Round, Sid};

use crate::election::eligibility::{Eligibility, VoterState};
use crate::election::{Entrant, NextRole, Outcome, Vote};
use crate::io::{DiskOp, Output, Outputs};
use crate::request::older_releases::is_from_3_4;
use crate::status::{ElectionStatus, PeerEvent, Phase};
use crate::time::{Mono, Now};
use crate::trust::{Credential, Distrust, PeerConnection};
use crate::zab::leader::{Leading, RoleOver, fail};
use crate::zab::learner::Learner;

use super::Peer;
use super::role::Role;
use crate::local::Local;
use crate::local::strangers::report_refusal;

impl Peer {
    /// Leaves `Role::Draining` once the disk is idle: starts an election, or goes straight to the leader that a
    /// transfer or reconfiguration chose.
    pub(super) fn elect_when_drained(&mut self, now: Now, out: &mut Outputs) {
        if !matches!(self.role, Role::Draining)
            || !self.local.disk.is_idle()
            || Eligibility::of(&self.local.voter_state()).vote.is_none()
        {
            return;
        }
        self.local.forget_abandoned_state(now, out);
        match self.local.election.next_role() {
            NextRole::AfterTransfer(leader) => self.begin_role_after_transfer(leader, now, out),
            NextRole::AfterReconfig(outcome) => {
                let timeout_ms = self.local.ticks(self.local.cfg.init_limit);
                self.begin_role(outcome, (0, None), timeout_ms, now, out);
            }
            NextRole::Election { successor } => self.start_election(successor, now, out),
        }
    }

    /// Ends the current election, and starts one in the next round with this server's present vote.
    pub(super) fn restart_election(&mut self, now: Now, out: &mut Outputs) {
        self.role = Role::Draining;
        self.elect_when_drained(now, out);
    }

    fn start_election(&mut self, successor: Option<Sid>, now: Now, out: &mut Outputs) {
        let local = &mut self.local;
        let state = VoterState {
            successor,
            ..local.voter_state()
        };
        let Eligibility { vote, right, .. } = Eligibility::of(&state);
        let entrant = Entrant {
            sid: state.sid,
            vote: vote.expect("a suspended server starts an election"),
            right,
            history: local.sender_history(),
            restored: state.restored,
            new_voters: local.new_voters(),
        };
        let mut looking = (local.election).start_election(entrant, &local.ensemble, now.mono, out);
        Local::report_phase(ServerState::Looking, Phase::Election, None, out);
        let outcome = looking.start(&local.ensemble, now.mono);
        self.role = Role::Looking(Box::new(looking));
        self.elected(outcome, now, out);
        for (from, notification) in self.local.election.take_early_votes() {
            if matches!(self.role, Role::Looking(_)) {
                self.notification(from, &notification, now, out);
            }
        }
    }

    /// The time at which this server votes again, if it is abstaining after a failed attempt to lead; `None` if it is
    /// not abstaining or the timer has not started.
    pub(super) fn abstention_deadline(&self) -> Option<Mono> {
        let until = self.local.election.abstains_until();
        until.filter(|_| matches!(self.role, Role::Looking(_)))
    }

    /// Starts a new election round in which this server votes again, once its time to abstain after a failed attempt to
    /// lead is over.
    pub(super) fn vote_again_if_due(&mut self, now: Now, out: &mut Outputs) {
        if self.abstention_deadline().is_some_and(|at| at <= now.mono) {
            self.local.election.end_abstention();
            self.restart_election(now, out);
        }
    }

    /// Looks for a leader again, once the pause after a refusal as a duplicate is over.
    pub(super) fn retry_duplicate_if_due(&mut self, now: Now, out: &mut Outputs) {
        let retry_at = &mut self.local.duplicate.retry_at;
        if retry_at.take_if(|at| *at <= now.mono).is_some() {
            self.local.election.discard_early_votes();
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
        let local = &mut self.local;
        let supports = looking.supports(outcome, &local.ensemble);
        let may_lead = Eligibility::of(&local.voter_state()).may_lead(outcome.vote, supports);
        if outcome.leader == local.cfg.sid && !may_lead {
            return;
        }
        if supports {
            local.election.mark_counted();
        }
        if supports && looking.is_founding() {
            // Record that the empty directory has lost nothing, in case this server restarts before it has data.
            local.submit_to_disk(DiskOp::Initialize, None, out);
            local.integrity.mark_founded();
        }
        let took_ms =
            u64::try_from(now.mono.since(looking.since()).as_millis()).unwrap_or(u64::MAX);
        let timeout_ms = self.local.ticks(self.local.cfg.init_limit);
        let local = &self.local;
        let election = local.election_status(looking);
        let took = (took_ms, Some(Box::new(election)));
        self.begin_role(outcome, took, timeout_ms, now, out);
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
        let round = Round(local.election.round().0 + 1);
        let outcome = Outcome {
            vote,
            leader,
            round,
        };
        let timeout_ms = local.ticks(local.cfg.sync_limit);
        self.begin_role(outcome, (0, None), timeout_ms, now, out);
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
            cause: self.local.election.cause(),
            election,
        }));
        self.local.stop_read_only(out);
        let local = &mut self.local;
        local.role_generation += 1;
        local.election.begin_role(outcome);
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

    /// Handles an election notification, unless it comes from a stranger. An unlisted server is answered, so that it can
    /// wait at the leader.
    pub(super) fn screen_notification(
        &mut self,
        from: Sid,
        mut n: Notification,
        connection: &PeerConnection,
        now: Now,
        out: &mut Outputs,
    ) {
        let reason = match self.local.check_voter(from, &n, connection) {
            // Neither the holder of a client's certificate nor the copy of a `zoo.cfg` may replace the members.
            Err(Distrust::Unlisted)
                if connection.credential != Credential::None
                    || n.sender.is_some_and(|sender| !sender.exists) =>
            {
                n.config = Some(self.local.ensemble.text().to_owned());
                return self.notification(from, &n, now, out);
            }
            Ok(()) | Err(Distrust::Unlisted) => return self.notification(from, &n, now, out),
            Err(reason) => reason,
        };
        report_refusal(from, connection, reason, out);
        let (sid, number) = (from, connection.number);
        out.push(Output::CloseElection { sid, number });
    }

    /// Handles an election notification: feeds it to this server's election, or tells a looking sender the current
    /// vote.
    fn notification(&mut self, from: Sid, n: &Notification, now: Now, out: &mut Outputs) {
        let is_looking = n.state == ServerState::Looking;
        // The elected leader has started a new election. Stop following it now, because this server may never notice
        // that the quorum connection to it has closed.
        if let Role::Learner(learner) = &self.role
            && (learner.leader, learner.phase()) == (from, Phase::Discovery)
            && is_looking
            && n.round > self.local.election.round()
        {
            self.end_role("the elected server has given up leading", true, now, out);
        }
        self.check_suspicion(from, n, now, out);
        if !self.admit_notification(from, n, now, out) {
            return;
        }
        let state = self.state();
        if is_looking && self.local.ensemble.is_voter(from) {
            self.local.election.limit_abstention(now.mono);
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
                    self.local.election.keep_early_vote(from, n);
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
                    let settled = local.election.vote().to_notification(
                        state,
                        local.election.round(),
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
            self.local.election.enter_round(looking.round());
        }
        self.elected(outcome, now, out);
    }

    /// Records the contact with `from`, and ends the role if the notification shows that it has lost its quorum.
    fn check_suspicion(&mut self, from: Sid, n: &Notification, now: Now, out: &mut Outputs) {
        let Local {
            election, ensemble, ..
        } = &mut self.local;
        if election.record_contact(from, n, is_from_3_4(n), ensemble, now.mono) {
            out.push(Output::Event(PeerEvent::MemberOn34 { sid: from }));
        }
        if !ensemble.is_voter(from) {
            return;
        }
        let is_later = n.round > self.local.election.round();
        let is_deserted = |leading: &Leading| {
            is_later && leading.misses(from, &self.local)
                || n.state == ServerState::Looking
                    && leading.is_stranded_without(from, &self.local.ensemble)
        };
        if self.role.leading().is_some_and(is_deserted) {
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
        if self.local.ensemble.is_voter(from) {
            self.local.election.record_history(n);
        }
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
            self.abandon_if_withdrawn(n.round, now, out);
        }
        if let Some(config) = n.config.as_deref().filter(|_| !is_foreign) {
            self.local.learn_addresses(config, now, out);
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
        if self.local.ensemble.proposed().is_some()
            && config.version == before.version
            && config.voters().all(|sid| sid != me)
        {
            looking.mark_joining();
        }
        self.local.activate_config(config, None, now, out);
        if before.same_members(self.local.ensemble.committed()) {
            return false;
        }
        self.restart_election(now, out);
        true
    }
}
