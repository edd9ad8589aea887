//! Plans the writes to the sites' registry: the lease that orders disruptive steps, and the sites' records.
//!
//! Acquiring the lease and taking the step are separate requests, and the operator may die between them. So the lease
//! names the step, and the other sites keep waiting until the servers show that it is complete. The holder acquires the
//! lease again before every attempt, and releases it in any reconcile in which it does not attempt the step.
//!
//! A server that restarts by itself also completes a restart's lease. The executor therefore checks the process after
//! the compare-and-set, and deletes the pod within less than `STABILIZATION_S`. No other site acts before a new process
//! has run for that long.

use std::net::IpAddr;

use quorate_admin::site::{Lease, LeasedStep, Registry, RegistryWrite, Tombstone};
use quorate_crd::SITE_ID_COUNT;

use super::SiteView;
use crate::ensemble::observe::ServerPod;
use crate::ensemble::plan::health::follows_leader;
use crate::ensemble::plan::peer_tls::completed_phases;
use crate::ensemble::plan::peer_trust::TrustView;
use crate::ensemble::plan::quorum::learner_of;
use crate::ensemble::plan::reports::{all_reports, is_unsigned, report_of};
use crate::ensemble::plan::vote_policy::wants_votes;
use crate::ensemble::plan::{
    RestartReason, START_GRACE_S, Step, TargetServer, Wait, seconds_since, serves,
};
use crate::members::{ConfigVersion, MemberReport};

/// A compare-and-set on the registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryUpdate {
    /// The own server that makes the write.
    pub via: TargetServer,
    /// The expected version and the new content.
    pub write: RegistryWrite,
}

/// The preconditions of a site's step, which the caller must establish directly before it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepGuard {
    /// The write that must succeed first.
    pub acquire: Option<RegistryUpdate>,
    /// The state that the server to restart must have after that write.
    pub expected: Option<ExpectedProcess>,
    /// The write that releases the lease if a server refuses the step.
    pub release: Option<RegistryUpdate>,
}

/// The state of a server on which the decision to restart it rests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedProcess {
    /// IP address of the server's pod; `None` if it had none when it was observed.
    pub ip: Option<IpAddr>,
    /// The instance id that the lease names; `None` if the server must not be serving, because there is no lease.
    pub instance_id: Option<String>,
}

impl ExpectedProcess {
    /// Whether the server's current `report`, or its silence, is as expected.
    pub fn matches(&self, report: Option<&MemberReport>) -> bool {
        match &self.instance_id {
            Some(id) => report.is_some_and(|report| report.instance_id == *id),
            None => report.is_none_or(|report| !report.serving),
        }
    }
}

impl SiteView<'_> {
    fn registry(&self) -> Option<&Registry> {
        Some(&self.observed.site.registry.as_ref()?.registry)
    }

    /// Returns the lease, unless the servers show that its step is complete.
    pub(super) fn active_lease(&self) -> Option<&Lease> {
        let lease = self.registry()?.lease.as_ref();
        lease.filter(|lease| !self.is_complete(&lease.step))
    }

    /// Returns the id of the voter whose restart holds the lease.
    pub(super) fn restarting_voter(&self) -> Option<u8> {
        match self.active_lease()?.step {
            LeasedStep::Restart { server_id, .. } => Some(server_id),
            LeasedStep::Reconfig { .. } | LeasedStep::Transfer { .. } => None,
        }
    }

    fn is_complete(&self, step: &LeasedStep) -> bool {
        let (observed, quorum) = (self.observed, self.quorum);
        match step {
            LeasedStep::Restart {
                server_id: id,
                instance_id,
            } => {
                let report = report_of(observed, *id).filter(|_| !is_unsigned(observed, *id));
                let is_new = report.is_some_and(|report| report.instance_id != *instance_id);
                !quorum.members().voters.contains(id)
                    || (is_new && follows_leader(observed, quorum, *id))
            }
            LeasedStep::Reconfig { from_version } => ConfigVersion::parse(from_version)
                .is_some_and(|from| quorum.members().version > from),
            LeasedStep::Transfer { epoch } => self.leader_epoch() > Some(*epoch),
        }
    }

    fn leader_epoch(&self) -> Option<u32> {
        Some(report_of(self.observed, self.quorum.leader()?)?.epoch)
    }

    /// Whether a step of this site has begun and is not over, so that its lease must stay.
    fn is_under_way(&self, step: &LeasedStep) -> bool {
        match step {
            LeasedStep::Restart {
                server_id: id,
                instance_id,
            } => match self.observed.voters.get(id) {
                // The process of a terminating or force-deleted pod may still look healthy to the other sites.
                None => self.quorum.following().contains(id),
                Some(pod) if pod.terminating => self.quorum.members().voters.contains(id),
                Some(pod) => {
                    let is_old = pod
                        .report
                        .as_ref()
                        .is_some_and(|r| r.instance_id == *instance_id);
                    let since = pod.unready_since;
                    let is_starting =
                        since.is_some_and(|since| seconds_since(since, self.now) <= START_GRACE_S);
                    !is_old && is_starting && !self.is_complete(step)
                }
            },
            LeasedStep::Reconfig { .. } => {
                self.quorum.is_reconfiguring() && !self.is_complete(step)
            }
            LeasedStep::Transfer { .. } => false,
        }
    }

    /// Returns the server through which the registry can be written: the one that read it, if the same process served
    /// before the survey and follows the confirmed leader after it.
    fn writer(&self) -> Result<TargetServer, Wait> {
        let survey = &self.observed.site;
        let id = survey
            .surveyor
            .ok_or_else(|| Wait::Survey(survey.problems.clone()))?;
        self.quorum.leader().ok_or(Wait::Leader)?;
        let writer = TargetServer::of(self.observed, id);
        let writer =
            writer.filter(|writer| survey.serving_instance.as_ref() == Some(&writer.instance_id));
        writer
            .filter(|_| follows_leader(self.observed, self.quorum, id))
            .ok_or(Wait::OwnFollower)
    }

    /// Returns the registry as it should be if this site takes no step. A suspended site only releases its lease.
    pub(super) fn desired_registry(&self, replicas: u8) -> Registry {
        let (ensemble, name) = (self.ensemble, &self.site.name);
        let mut registry = self.registry().cloned().unwrap_or_else(|| Registry {
            lineage: ensemble.ensemble_id.clone(),
            ..Registry::default()
        });
        registry
            .lease
            .take_if(|lease| lease.site == *name && !self.is_under_way(&lease.step));
        if ensemble.suspend {
            return registry;
        }
        if self.conflict.is_none() {
            let mut record = ensemble.site_record(replicas);
            record.votes = wants_votes(ensemble, self.quorum);
            record.peer_tls_phases = completed_phases(ensemble, self.observed);
            // A server of 0.4.0 drops this field, so the write would be due for ever.
            let writer = self.observed.site.surveyor;
            let writer = writer.and_then(|id| report_of(self.observed, id));
            if writer.is_some_and(|report| !report.is_previous_release()) {
                record.peer_cas = TrustView::new(ensemble, self.observed).record();
            }
            registry.sites.insert(name.clone(), record);
        }
        for site in self
            .removed_sites()
            .filter(|_| self.check_may_reconfigure().is_ok())
        {
            if site.ids.is_disjoint(&self.quorum.members().voters)
                && self.live_server(site).is_none()
            {
                self.remove_record(&mut registry, &site.name);
            }
        }
        registry
    }

    /// Replaces the record of the site `name` with a tombstone, and ends its lease.
    fn remove_record(&self, registry: &mut Registry, name: &str) {
        registry.lease.take_if(|lease| lease.site == name);
        let record = registry.sites.remove(name);
        let Some((record, found)) = record.zip(self.observed.site.registry.as_ref()) else {
            return;
        };
        // The whole range, because a site that was cut off may have added servers.
        let servers = record.first_id..record.first_id.saturating_add(SITE_ID_COUNT - 1);
        registry.removed.push(Tombstone {
            site: name.to_owned(),
            servers: servers.collect(),
            version: found.version,
        });
        let excess = registry.removed.len().saturating_sub(Tombstone::COUNT_MAX);
        registry.removed.drain(..excess);
    }

    /// Returns the write that makes the registry `desired`, if one is needed and possible.
    pub(super) fn upkeep(&self, desired: Registry) -> Option<RegistryUpdate> {
        let is_due = match self.registry() {
            Some(registry) => *registry != desired,
            None => !self.ensemble.suspend,
        };
        Some(self.update(self.writer().ok().filter(|_| is_due)?, desired))
    }

    /// Explains why this site cannot confirm its record, without which the other sites do not know it.
    pub(super) fn registration_pending(&self) -> Option<String> {
        let survey = &self.observed.site;
        if survey.surveyor.is_none() {
            return Some(Wait::Survey(survey.problems.clone()).to_string());
        }
        if self
            .registry()
            .is_some_and(|registry| registry.sites.contains_key(&self.site.name))
        {
            return None;
        }
        let wait = self.writer().err().map(|wait| format!("; {wait}"));
        Some(format!(
            "this site is to be added to the sites' registry{}",
            wait.unwrap_or_default()
        ))
    }

    fn update(&self, via: TargetServer, registry: Registry) -> RegistryUpdate {
        let from_version = self
            .observed
            .site
            .registry
            .as_ref()
            .map(|found| found.version);
        let write = RegistryWrite {
            from_version,
            registry,
        };
        RegistryUpdate { via, write }
    }

    /// Returns the preconditions of `step`, or the reason why it must wait. `desired` is the registry without the step.
    pub(super) fn guard_of(&self, step: &Step, desired: &Registry) -> Result<StepGuard, Wait> {
        match step {
            Step::Restart {
                reason: RestartReason::Recovering,
                ..
            } => Ok(StepGuard::default()),
            Step::Restart { server_id, .. } => match self.observed.voters.get(server_id) {
                Some(pod) => self.guard_restart(*server_id, pod, desired),
                // An observer or the backup server.
                None => Ok(StepGuard::default()),
            },
            Step::AddVoter { from, .. }
            | Step::ReplaceVoter { from, .. }
            | Step::RemoveVoter { from, .. }
            | Step::ChangeMember { from, .. }
            | Step::ChangeClientAddresses { from, .. } => {
                let (_, leaving) = step.moved_votes();
                match self.active_lease().zip(self.absent(leaving)) {
                    // The holder may be lost, and dropping an absent voter cannot hurt its step. Its lease stays, in
                    // case the holder is only slow.
                    Some((lease, _)) => self.compare_and_set(desired, Some(lease.clone())),
                    None => {
                        let from_version = from.to_string();
                        self.acquire(LeasedStep::Reconfig { from_version }, desired)
                    }
                }
            }
            Step::TransferLeadership { .. } => {
                let epoch = self.leader_epoch().ok_or(Wait::Leader)?;
                self.acquire(LeasedStep::Transfer { epoch }, desired)
            }
            Step::Bootstrap { .. }
            | Step::GrowVolume { .. }
            | Step::DeleteVolume { .. }
            | Step::RecreateSet { .. }
            | Step::ScaleOldSet { .. }
            | Step::MoveVote { .. }
            | Step::FinishMigration { .. } => Ok(StepGuard::default()),
        }
    }

    fn guard_restart(
        &self,
        id: u8,
        pod: &ServerPod,
        desired: &Registry,
    ) -> Result<StepGuard, Wait> {
        let (observed, quorum) = (self.observed, self.quorum);
        let is_proposed = |report: &MemberReport| report.config.proposed_voters.contains(&id);
        let votes = quorum.members().voters.contains(&id) || all_reports(observed).any(is_proposed);
        let is_in_sync =
            serves(pod) || learner_of(observed, quorum, id).is_some_and(|learner| learner.synced);
        if self.is_alone() {
            return Ok(StepGuard::default());
        }
        let expect = |instance_id| {
            Some(ExpectedProcess {
                ip: pod.ip,
                instance_id,
            })
        };
        if !is_in_sync {
            let is_needed = votes && self.ensemble.formation.complete && quorum.leader().is_none();
            if is_needed && !pod.is_stuck() {
                return Err(Wait::Leader);
            }
            return Ok(StepGuard {
                expected: expect(None),
                ..StepGuard::default()
            });
        }
        if !votes {
            // This site's own reconfiguration may be making the server a voter. The compare-and-set proves that the
            // observed lease is the current one.
            self.check_no_own_reconfig()?;
            self.writer()?;
            return match self.registry() {
                Some(_) => self.compare_and_set(desired, desired.lease.clone()),
                None => Ok(StepGuard::default()),
            };
        }
        self.check_would_serve_again()?;
        let report = pod
            .report
            .as_ref()
            .ok_or_else(|| Wait::Answer(pod.pod.clone()))?;
        let step = LeasedStep::Restart {
            server_id: id,
            instance_id: report.instance_id.clone(),
        };
        Ok(StepGuard {
            expected: expect(Some(report.instance_id.clone())),
            ..self.acquire(step, desired)?
        })
    }

    /// Fails if a voter's restart would end all service until a person acts. That is so if this site has all votes but none to
    /// spare, and a standby does not answer: the voter could not learn whether the standby was promoted meanwhile.
    fn check_would_serve_again(&self) -> Result<(), Wait> {
        let voters = &self.quorum.members().voters;
        let needs_all = voters.len() <= 2 && voters.iter().all(|id| self.ensemble.manages(*id));
        let answers = |id: &u8| report_of(self.observed, *id).is_some();
        let mut standbys = self.directory.others().iter().filter(|site| !site.votes);
        match standbys.find(|site| needs_all && !site.servers.keys().any(answers)) {
            Some(site) => Err(Wait::Standby(site.name.clone())),
            None => Ok(()),
        }
    }

    /// Whether this is an ensemble that has just become a site. Its servers know nothing of sites until they restart,
    /// so the first restart cannot have a lease, and no other site can exist.
    fn is_alone(&self) -> bool {
        let mut voters = self.quorum.members().voters.iter();
        self.observed.site.is_unsupported
            && self.directory.others().is_empty()
            && voters.all(|id| self.ensemble.manages(*id))
    }

    /// Fails while a reconfiguration of this site has an unknown outcome. This reconcile releases its lease, and the
    /// next one sees whether the leader had received it by then.
    fn check_no_own_reconfig(&self) -> Result<(), Wait> {
        let own = self
            .active_lease()
            .filter(|lease| lease.site == self.site.name);
        match own.is_some_and(|lease| matches!(lease.step, LeasedStep::Reconfig { .. })) {
            true => Err(Wait::OwnStep),
            false => Ok(()),
        }
    }

    /// Plans the acquisition of the lease for `step`.
    fn acquire(&self, step: LeasedStep, desired: &Registry) -> Result<StepGuard, Wait> {
        let site = self.site.name.clone();
        if let Some(lease) = self.active_lease().filter(|lease| lease.site != site) {
            let (site, step) = (lease.site.clone(), self.describe(&lease.step));
            return Err(Wait::Lease { site, step });
        }
        if !matches!(step, LeasedStep::Reconfig { .. }) {
            self.check_no_own_reconfig()?;
        }
        // The rules for restarts wait for the previous pod themselves.
        let is_under_way = desired
            .lease
            .as_ref()
            .is_some_and(|lease| lease.site == site);
        if is_under_way && !matches!(step, LeasedStep::Restart { .. }) {
            return Err(Wait::OwnStep);
        }
        let mut guard = self.compare_and_set(desired, Some(Lease { site, step }))?;
        guard.release = guard.acquire.clone().map(|mut release| {
            let write = &mut release.write;
            write.from_version = write.from_version.map(|version| version.wrapping_add(1));
            write.registry.lease = None;
            release
        });
        Ok(guard)
    }

    /// Plans a write of `desired` with `lease` on the observed version.
    fn compare_and_set(&self, desired: &Registry, lease: Option<Lease>) -> Result<StepGuard, Wait> {
        let via = self.writer()?;
        self.registry().ok_or(Wait::Registry)?;
        let registry = Registry {
            lease,
            ..desired.clone()
        };
        Ok(StepGuard {
            acquire: Some(self.update(via, registry)),
            ..StepGuard::default()
        })
    }

    fn describe(&self, step: &LeasedStep) -> String {
        match step {
            LeasedStep::Restart { server_id, .. } => {
                format!("the restart of {}", self.name_of(*server_id))
            }
            LeasedStep::Reconfig { .. } => "a reconfiguration".to_owned(),
            LeasedStep::Transfer { .. } => "a leadership transfer".to_owned(),
        }
    }
}
