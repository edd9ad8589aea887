//! Tracks whether the old or the new server holds the vote of each id in a migration, and what blocks a vote from
//! moving.

use std::collections::BTreeSet;

use quorate_crd::{MigrationStage, MigrationState, MigrationStatus, OldServer, Risk};
use quorate_preflight::Blocker;

use super::{NextStep, tls};
use crate::ensemble::observe::Observed;
use crate::ensemble::plan::lag::Replication;
use crate::ensemble::plan::reports::{report_of, reported_leader};
use crate::ensemble::plan::{Quorum, Step, TargetServer, Wait, startup};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::migration::MigrationSpec;
use crate::members::{MemberReport, OldReport, ReportedMigration, VoteAction};

/// The state of the old and the new servers of a migration, paired by server id.
pub(super) struct MigrationVoters<'a> {
    pub(super) ensemble: &'a ValidatedEnsemble,
    pub(super) spec: &'a MigrationSpec,
    pub(super) observed: &'a Observed,
    /// The ids of all voters.
    pub(super) ids: BTreeSet<u8>,
    /// The ids whose vote is assigned to the new server.
    pub(super) moved: BTreeSet<u8>,
    /// During a rollback, the id whose old server should start again. Cleared once the old StatefulSet includes that
    /// id.
    pub(super) returning: Option<u8>,
    /// Whether the final reconfiguration, which replaces the old servers' addresses with the new ones, may already have
    /// been requested.
    pub(super) is_finishing: bool,
    /// The progress of the voter with each id, whether old or new.
    replication: Replication,
}

impl<'a> MigrationVoters<'a> {
    pub(super) fn read(
        ensemble: &'a ValidatedEnsemble,
        spec: &'a MigrationSpec,
        observed: &'a Observed,
    ) -> Self {
        let record = spec.record.clone().unwrap_or_default();
        let mut voters = Self {
            ensemble,
            spec,
            observed,
            ids: ensemble.initial_membership().voters,
            moved: BTreeSet::new(),
            returning: None,
            is_finishing: record.state == MigrationState::Finishing,
            replication: Replication::default(),
        };
        // Also count the ids whose new server reports a vote: a recreated `ZkEnsemble` has lost its status, but its
        // volumes still hold the votes.
        let has_moved = |id: &u8| record.moved.contains(id) || voters.new_votes(*id);
        let moved: BTreeSet<u8> = voters.ids.iter().copied().filter(has_moved).collect();
        let is_open = |id: &u8| !moved.contains(id) && !voters.old_ids().contains(id);
        voters.returning = record.returning.filter(is_open);
        voters.moved = moved;
        voters.replication = voters.measure().unwrap_or_default();
        voters
    }

    /// Compares the voters with the leader; `None` if no leader answers.
    fn measure(&self) -> Option<Replication> {
        let new_voter = |id: u8| report_of(self.observed, id).filter(|_| self.moved.contains(&id));
        let logged = |id: u8| match new_voter(id) {
            Some(report) => report.serving.then_some(report.zxid_logged),
            None => self.old_report(id)?.zxid,
        };
        let leader = self.leader()?;
        let of_leader = new_voter(leader);
        let committed = of_leader
            .map(|report| report.zxid_committed)
            .or_else(|| logged(leader))?;
        let logged = self.ids.iter().filter_map(|id| Some((*id, logged(*id)?)));
        Some(Replication::measure(
            committed,
            of_leader,
            logged,
            &self.observed.earlier_commits,
        ))
    }

    /// Returns the target stage: the one in the spec, or `Finish` once finishing has begun.
    pub(super) fn stage(&self) -> MigrationStage {
        match self.is_finishing {
            true => MigrationStage::Finish,
            false => self.spec.stage,
        }
    }

    fn new_report(&self, id: u8) -> Option<&ReportedMigration> {
        report_of(self.observed, id)?.migration.as_ref()
    }

    fn old_report(&self, id: u8) -> Option<&OldReport> {
        self.observed.old.pods.get(&id)?.report.as_ref()
    }

    pub(super) fn new_votes(&self, id: u8) -> bool {
        self.new_report(id).is_some_and(|new| new.votes)
    }

    /// Whether the new server `id` has confirmed, for the current spec generation, that the old server with its id may
    /// start again. The new server then ignores the operator's commands to vote from earlier generations.
    pub(super) fn is_released(&self, id: u8) -> bool {
        let released = self.new_report(id).and_then(|new| new.released);
        released.is_some() && released == self.ensemble.generation
    }

    /// Returns the server ids that the old StatefulSet's spec asks for.
    pub(super) fn old_ids(&self) -> BTreeSet<u8> {
        let set = self.observed.old.set.as_ref();
        set.map(|set| set.ids.clone()).unwrap_or_default()
    }

    /// Whether the old server `id` has a pod, or its StatefulSet may create one at any moment.
    pub(super) fn old_runs(&self, id: u8) -> bool {
        self.observed.old.pods.contains_key(&id) || self.old_ids().contains(&id)
    }

    /// Whether the old StatefulSet can be extended to run server `id` without also starting another old server whose
    /// vote has moved. A StatefulSet's ordinals must stay contiguous.
    pub(super) fn may_return(&self, id: u8) -> bool {
        let set = self
            .observed
            .old
            .set
            .as_ref()
            .filter(|set| set.is_authorized);
        set.is_some_and(|set| {
            let fits = set.ids.is_empty() || set.ids.iter().any(|old| old.abs_diff(id) <= 1);
            fits && self.returning.is_none()
        })
    }

    /// Returns the id of the leader, which may be an old or a new server.
    pub(super) fn leader(&self) -> Option<u8> {
        let mut ids = self.ids.iter().copied();
        let old = ids.find(|id| self.old_report(*id).is_some_and(OldReport::leads));
        reported_leader(self.observed).or(old)
    }

    /// Finds an id whose vote is assigned to the new server, although that server reports that it does not vote.
    pub(super) fn id_without_voter(&self) -> Option<u8> {
        let mut moved = self.moved.iter().copied();
        moved.find(|id| self.new_report(*id).is_some_and(|new| !new.votes))
    }

    /// Returns why the new server `id` is not fit to vote; `None` if it is.
    pub(super) fn new_server_problem(&self, id: u8) -> Option<String> {
        let pod = self.ensemble.pod_of(id);
        let Some(report) = self.new_report(id) else {
            let found = self.observed.voters.get(&id);
            return Some(match found.and_then(|pod| pod.problem.as_ref()) {
                Some(trouble) => format!("{pod}: {trouble}"),
                None => format!("{pod} does not answer"),
            });
        };
        let problem = report.problem.as_ref()?;
        let never_joined = report_of(self.observed, id).is_some_and(MemberReport::is_blank);
        let remedy = match never_joined {
            true => {
                "; if this stays, let it reach the ports 2888 and 3888 of the old pods, and check that both sides \
                 agree on TLS between servers and trust each other's CA"
            }
            false => "",
        };
        Some(format!("{pod} cannot vote: {problem}{remedy}"))
    }

    /// Returns why `id` has no in-sync voter, old or new; `None` if it has one.
    fn voter_problem(&self, id: u8) -> Option<String> {
        self.absence(id).or_else(|| {
            let pod = match self.moved.contains(&id) {
                true => self.ensemble.pod_of(id),
                false => self.spec.pod_of(id),
            };
            let lags = self.replication.lagging.contains_key(&id);
            lags.then(|| format!("{pod} lags behind the leader"))
        })
    }

    /// Returns why no voter with this id, old or new, follows the leader; `None` if one does.
    fn absence(&self, id: u8) -> Option<String> {
        if self.moved.contains(&id) {
            let waits = || format!("{} does not vote yet", self.ensemble.pod_of(id));
            let waits = (!self.new_votes(id)).then(waits);
            return self.new_server_problem(id).or(waits);
        }
        let (pod, port) = (self.spec.pod_of(id), self.spec.client_port);
        let found = self.observed.old.pods.get(&id);
        let is_ready = found.is_some_and(|pod| pod.ready_since.is_some());
        Some(match self.old_report(id) {
            _ if !is_ready || !self.old_ids().contains(&id) => format!("{pod} is not ready"),
            None => format!(
                "{pod} does not answer srvr on port {port}; if this stays, let the operator reach that port"
            ),
            Some(report) if report.votes() => return None,
            Some(_) => format!("{pod} is not a voter in sync with a leader"),
        })
    }

    /// Whether every id except `id` has an in-sync voter.
    fn is_spare(&self, id: u8) -> bool {
        let mut others = self.ids.iter().filter(|other| **other != id);
        others.all(|other| self.voter_problem(*other).is_none())
    }

    /// Describes the health of the old and the new voters for the rules that restart servers.
    pub(super) fn quorum(&self) -> Quorum {
        let leader = self.leader();
        let report = leader.and_then(|id| report_of(self.observed, id));
        let is_leader_old = leader.is_some_and(|id| !self.moved.contains(&id));
        // A new voter that does not answer may still take part. An old leader does not list its followers, so then only
        // a server that does not run is known to be absent.
        let may_take_part = |id: &u8| {
            let mut learners = report.iter().flat_map(|report| &report.learners);
            let pod = self.observed.voters.get(id);
            pod.is_some_and(|pod| {
                let runs = pod.ip.is_some() && !pod.crashing;
                pod.report.is_none()
                    && (leader == Some(*id)
                        || learners.any(|learner| learner.server_id == *id && learner.synced)
                        || (is_leader_old && runs))
            })
        };
        let follows =
            |id: &u8| self.absence(*id).is_none() || (self.moved.contains(id) && may_take_part(id));
        let following: BTreeSet<u8> = self.ids.iter().copied().filter(follows).collect();
        Quorum::migrating(
            self.ensemble.initial_membership(),
            &self.ids - &self.moved,
            (leader, following),
            self.replication.clone(),
        )
    }

    /// Describes each id that has no in-sync voter.
    pub(super) fn voter_problems(&self) -> Vec<String> {
        let ids = self.ids.iter();
        ids.filter_map(|id| self.voter_problem(*id)).collect()
    }

    /// Lists the migration blockers that need user action.
    pub(super) fn obstacles(&self) -> Vec<String> {
        let (name, namespace) = (&self.spec.set, &self.ensemble.namespace);
        let Some(set) = &self.observed.old.set else {
            let gone = format!("StatefulSet {name} does not exist");
            let matters = self.moved != self.ids || self.stage() == MigrationStage::Follow;
            return matters.then_some(gone).into_iter().collect();
        };
        let mut obstacles = Vec::new();
        if self.ids.len() < 3 {
            let why = "with one voter there is no quorum while its vote moves; migrate with a pause, as kubectl quorate migrate plan describes";
            obstacles.push(why.to_owned());
        }
        let mut known = &set.ids | &self.moved;
        known.extend(self.returning);
        if known != self.ids {
            obstacles.push(format!(
                "StatefulSet {name} has {} replicas, and this ensemble was created for the pods {} to {}; scale it, \
                 or create the ensemble again with its number in voters.replicas",
                set.ids.len(),
                self.spec.pod_of(1),
                self.spec.pod_of(self.ensemble.formation.voters)
            ));
        }
        if set.is_owned_by_ensemble {
            obstacles.push(format!(
                "StatefulSet {name} belongs to a ZkEnsemble; copy its data with a backup"
            ));
        }
        if set.deletes_volumes {
            obstacles.push(format!(
                "StatefulSet {name} deletes the volumes of stopped pods; set its \
                 persistentVolumeClaimRetentionPolicy.whenScaled to Retain"
            ));
        }
        // Check TLS only before the first vote moves. A later TLS blocker would strand the migration halfway, or
        // prevent a rollback.
        if self.moved.is_empty() {
            obstacles.extend(tls::obstacles(self.ensemble, self.spec, self.observed));
        }
        if !set.is_authorized {
            obstacles.push(Blocker::not_authorized(name, namespace, &self.ensemble.name).text);
        }
        obstacles
    }

    /// Returns a blocker message if no admission policy is known to keep the old servers from restarting after their
    /// votes have moved.
    pub(super) fn without_policy(&self) -> Option<String> {
        let gap = self.observed.old.policy_gap.as_ref()?;
        let blocker = Blocker {
            text: format!(
                "{gap}, so they could start again and lose writes; set migrationPolicy.enabled=true in the operator's chart"
            ),
            risk: Some(Risk::Unfenced),
        };
        Some(blocker.to_string())
    }

    /// Lists the risks that the user has not accepted: findings of the preflight checks, and the lack of an admission
    /// policy that keeps old servers stopped. They block the switch to the new servers, but not a rollback.
    pub(super) fn risks(&self) -> Vec<String> {
        let is_accepted = |risk: Risk| self.spec.accepted.contains(&risk);
        let findings = self.observed.old.findings.iter();
        let open = findings.filter(|finding| !finding.risk.is_some_and(is_accepted));
        open.map(Blocker::to_string)
            .chain(self.without_policy())
            .collect()
    }

    /// Describes the first new server that is in sync but must not vote, for example because the old ensemble's
    /// membership has changed.
    pub(super) fn unfit(&self) -> Option<String> {
        let is_unfit = |id: &&u8| {
            let serves = report_of(self.observed, **id).is_some_and(|report| report.serving);
            serves
                && self
                    .new_report(**id)
                    .is_some_and(|new| new.problem.is_some() && !new.is_restarting())
        };
        self.new_server_problem(*self.ids.iter().find(is_unfit)?)
    }

    /// Lists everything that prevents stopping the next old server.
    pub(super) fn blockers(&self) -> Vec<String> {
        let waiting = self.ids.difference(&self.moved);
        let waiting = waiting
            .filter_map(|id| self.new_server_problem(*id))
            .collect();
        let unrestartable =
            startup::check_restartable(self.ensemble, self.observed, &Quorum::unknown(), false)
                .err();
        [
            Vec::from_iter(unrestartable.map(|obstacle| obstacle.message)),
            self.obstacles(),
            self.risks(),
            self.voter_problems(),
            waiting,
        ]
        .concat()
    }

    /// Returns the step that scales the old StatefulSet to the old servers that should run; `None` if it already
    /// matches or the operator may not scale it.
    pub(super) fn scale(&self) -> Option<Step> {
        let set = self
            .observed
            .old
            .set
            .as_ref()
            .filter(|set| set.is_authorized)?;
        // Once an id's vote is assigned to the new server, stop the old server at once if the new server votes.
        // Otherwise stop the old server only if all other voters are healthy, and not during a rollback in which the
        // new server is known not to vote. An unreachable new server may be voting.
        let must_stop = |id: &u8| {
            let stays = self.stage() == MigrationStage::Follow && self.new_report(*id).is_some();
            self.moved.contains(id) && (self.new_votes(*id) || (self.is_spare(*id) && !stays))
        };
        let mut wanted: BTreeSet<u8> = set
            .ids
            .iter()
            .copied()
            .filter(|id| !must_stop(id))
            .collect();
        wanted.extend(self.returning);
        // Keep only the first contiguous run of ids, because the ordinals of a StatefulSet cannot have gaps.
        let run = wanted.first().copied().unwrap_or(1)..=u8::MAX;
        let ids: BTreeSet<u8> = run.take_while(|id| wanted.contains(id)).collect();
        (ids != set.ids).then(|| Step::ScaleOldSet {
            name: self.spec.set.clone(),
            version: set.version.clone(),
            ids,
        })
    }

    /// Returns the address and the status report of the new server `id`. Fails if the server did not answer.
    pub(super) fn target(&self, id: u8) -> Result<(TargetServer, &'a MemberReport), Wait> {
        let pod = self.ensemble.pod_of(id);
        let found = self.observed.voters.get(&id);
        let found = found.and_then(|voter| Some((voter.ip?, voter.report.as_ref()?)));
        let (ip, report) = found.ok_or_else(|| Wait::NewServerReachable(pod.clone()))?;
        let place = TargetServer {
            server_id: id,
            pod,
            ip,
            instance_id: report.instance_id.clone(),
        };
        Ok((place, report))
    }

    /// Returns the step that sends `action` to the new server `id`, or waits until that server is in sync.
    pub(super) fn move_vote(&self, id: u8, action: VoteAction) -> NextStep {
        let (server, report) = self.target(id)?;
        if !report.serving {
            return Err(Wait::NewServerInSync(server.pod));
        }
        Ok(Some(Step::MoveVote {
            server,
            action,
            generation: self.ensemble.generation.unwrap_or(0),
            old_pod: self.spec.pod_of(id),
        }))
    }

    fn state(&self) -> MigrationState {
        let was = self.spec.record.as_ref().map(|record| record.state);
        let is_complete = self.voter_problems().is_empty();
        let was_back = was.is_none_or(|was| was == MigrationState::Following);
        match self.stage() {
            _ if self.is_finishing => MigrationState::Finishing,
            MigrationStage::Follow if self.moved.is_empty() && (was_back || is_complete) => {
                MigrationState::Following
            }
            MigrationStage::Follow => MigrationState::RollingBack,
            MigrationStage::Switch | MigrationStage::Finish => {
                let was_there = was == Some(MigrationState::Switched);
                match self.moved == self.ids && (was_there || is_complete) {
                    true => MigrationState::Switched,
                    false => MigrationState::Switching,
                }
            }
        }
    }

    /// Builds the migration status, which is saved before the step is executed.
    pub(super) fn record(&self) -> MigrationStatus {
        let old = &self.observed.old;
        let server = |id: &u8| OldServer {
            server_id: *id,
            pod: self.spec.pod_of(*id),
            mode: self
                .old_report(*id)
                .and_then(|r| Some(r.mode.as_ref()?.to_string())),
            version: self.old_report(*id).and_then(|r| r.version.clone()),
        };
        MigrationStatus {
            state: self.state(),
            peer_service: old.peer_service(self.spec).unwrap_or("").to_owned(),
            moved: self.moved.iter().copied().collect(),
            returning: self.returning,
            blockers: self.blockers(),
            old_servers: old.pods.keys().map(server).collect(),
            services: old.services.iter().map(|s| s.name.clone()).collect(),
            selectors: old.selectors(),
        }
    }
}
