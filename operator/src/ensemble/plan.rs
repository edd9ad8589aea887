//! The planner: decides the next safe step that brings an ensemble closer to its spec.
//!
//! # The problem
//!
//! A ZooKeeper ensemble is available only while a majority of its voters is in sync with a leader, and it keeps
//! acknowledged writes only if servers that lost their data cannot outvote the others. The StatefulSet controller knows
//! nothing of leaders, quorums or membership. So the StatefulSets use `OnDelete`, and the planner orders restarts,
//! membership changes and volume expansions. It must do so although servers may be unreachable, an observation may be
//! stale, the spec may change midway, and the operator may be killed at any point.
//!
//! # The algorithm
//!
//! `plan` is a pure function of the spec with the recorded status, the observed state, and the time. It keeps no queue
//! of work: every reconcile derives the progress anew. It returns a `Plan` with the conditions, the state to record in
//! the status, the parameters of the desired objects (such as the replica count), and at most one `Step`. The caller
//! records the state, applies the objects, and only then executes the step.
//!
//! `peer_tls.rs` first chooses the phase and the CAs of TLS between servers. While a migration is in progress,
//! `migration.rs` moves the votes. Otherwise `quorum.rs` derives the leader, the membership and the in-sync voters from the
//! servers' reports, and three stages follow.
//!
//! **Proposals.** Each rule may propose a step, in this order of priority:
//!
//! 1. Scale down old servers that reappear after a finished migration (`migration.rs`).
//! 2. Restart a server that still uses a config from before a forced recovery (`recovery.rs`).
//! 3. Bootstrap a new ensemble (`bootstrap.rs`), or correct the class of claims without a volume (`classes.rs`).
//! 4. Remove or replace a voter (`scale.rs`, `replace.rs`). A leaving voter need not be restarted first.
//! 5. Restart an outdated pod: a voter (`rollout.rs`), else an observer (`observers.rs`), else the backup server
//!    (`backup.rs`). Healthy voters wait for the observers, which act as canaries.
//! 6. Add or remove the client addresses in the member lines (`member_lines.rs`). Then add a voter, unless a rollout of
//!    the voters is running (`scale.rs`).
//! 7. Replace a volume of another class (`classes.rs`), or expand one (`volumes.rs`).
//! 8. Delete the volume of a removed voter (`retention.rs`).
//! 9. Return a voter that fails on a new template to the proven one (`templates.rs`).
//!
//! **The gate.** The first proposal that `safeguards.rs` admits wins. A refused spec, paused updates, a closed update
//! window, rejected settings or a deleted claim can hold back a restart, and a held recovery blocks all later rules. There
//! is no step while the ensemble is suspended or stopped (`stop.rs`), and only rule 1 applies while TLS lacks a usable
//! certificate. A site that has yielded to another side takes no step until the user requests a recovery.
//!
//! **The report.** `conditions.rs` describes the step, or the reason for waiting. No decision depends on a condition.
//!
//! In a site, the same rules decide about the site's own servers and count the members elsewhere. `site.rs` adds the
//! steps that concern those members, and lets a disruptive step pass only with the lease that the sites share.
//!
//! # Invariants
//!
//! - A voter is *in sync* if the leader confirms it and it does not lag (`lag.rs`). No step and no eviction (`evictions.rs`)
//!   makes the quorum depend on another voter. A volume is deleted only if a quorum of the others has logged all commits.
//! - A server counts only with the ensemble's lineage, and a learner only if it is the member's own process (`identity.rs`).
//! - A rollout restarts an in-sync voter only if all voters are in sync and no reconfiguration is in progress. Every
//!   voter must also have been ready for `STABILIZATION_S`, except outdated unready voters, which go first. Within the
//!   unready and the ready group, the leader goes last.
//! - The membership changes by one reconfiguration at a time, through the leader. A server gets a vote only when it is
//!   in sync, and the replica count always covers every voter of the current config.
//! - Empty servers are allowed to vote only by the bootstrap, which never runs again once a leader is recorded.
//! - A voter is not removed for being unreachable, unless the user has set `replaceUnavailableAfter`.
//! - The membership of another side of a fork is recorded only after an own server has adopted it (`sides.rs`).
//! - A server that refuses its leader keeps its vote and its data until a person decides (`custody.rs`).
//! - A lost quorum is overridden only on request, and only if the voters that have data, together with the unreachable
//!   servers that the user has not abandoned, are fewer than a quorum.
//! - In a migration, the old and the new server with the same id never vote at the same time. An admission policy keeps
//!   others from starting the old server again, unless the user has accepted the risk of migrating without it.
//! - Every step carries a precondition (UID, `resourceVersion`, config version or instance id), so it cannot hit a
//!   different pod, object version, config or server process than the observed one.
//!
//! `simulation/walks.rs` runs the planner in a simulated world with faults and stale observations.
//!
//! # Left out
//!
//! - All I/O. The caller issues certificates, applies and prunes objects, and may postpone a step, for example when a
//!   dry run shows that a deleted pod could not be recreated.
//! - Leader election. The servers elect a leader, and a leader that is stopped transfers leadership itself.
//! - Automatic rollback. A rollout whose new template does not run stalls until the user corrects or reverts the spec.
//! - Shrinking volumes, and moving voters between zones. Those are left to the user.
//! - Failures between the observation and the step. If another voter fails in that interval, a restart can still cost
//!   the quorum until one of the two is back.

mod backup;
mod bootstrap;
mod classes;
mod conditions;
mod config_files;
mod conflicts;
mod custody;
mod data_loss;
mod directory;
mod evictions;
mod health;
mod identity;
mod joining;
mod lag;
mod limits;
mod member_lines;
mod migration;
mod observers;
mod peer_tls;
mod peer_trust;
mod quorum;
mod recovery;
mod replace;
mod reports;
mod retention;
mod rollout;
mod safeguards;
mod scale;
mod settings;
mod sides;
mod site;
mod startup;
mod step;
mod stop;
mod templates;
mod volumes;
mod vote_policy;
mod wait;
mod wording;

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use quorate_crd::{Formation, LaggingVoter, MemberState, MigrationStatus, Operation, Recovery};
use zk_wire::Zxid;

pub(crate) use bootstrap::BootstrapState;
pub(super) use conditions::is_unhealthy;
pub(super) use custody::protected_sets;
pub(super) use identity::discard_foreign_reports;
pub(super) use lag::reports_all_in_sync;
pub(super) use limits::data_size;
pub(crate) use observers::ObserverRollout;
pub use quorum::Quorum;
pub(super) use retention::claim_owners;
pub(crate) use rollout::Rollout;
pub(crate) use scale::Scaling;
pub(crate) use settings::SettingsState;
pub use site::{ExpectedProcess, RegistryUpdate, SitePlan, StepGuard};
pub use step::{DeletionReason, MemberChange, RestartReason, Step, TargetServer};
pub(super) use templates::proven as proven_template;
pub(crate) use volumes::VolumeExpansion;
pub(crate) use wait::Wait;

use self::safeguards::Safeguards;
use self::stop::Stop;
use super::build::pdb::EvictionLimit;
use super::build::{self, ClaimSettings, ConfigHashes, Pins, ServerGroup};
use super::condition::{Condition, Difference, Finding};
use super::membership::Membership;
use super::observe::{Observed, ServerPod};
use super::validate::ValidatedEnsemble;
use super::validate::tls::TlsSpec;

/// Seconds for which every voter must have been ready before the next restart, so that a server that crashes soon after
/// starting is noticed first.
pub(super) const STABILIZATION_S: i64 = 10;

/// Seconds that a pod may take to serve clients before the rollout counts as stalled.
pub(super) const PROGRESS_DEADLINE_S: i64 = 600;

/// Seconds that a pod may take to start before it is reported as unavailable.
pub(super) const START_GRACE_S: i64 = 120;

/// Seconds that a pod may stay unscheduled before that is reported as a fault. Its volume may still be being
/// provisioned.
const SCHEDULING_GRACE_S: i64 = 10;

/// Requeue interval while an operation is in progress. Object changes trigger a reconcile, but server roles must be
/// polled.
const REQUEUE_PROGRESSING: Duration = Duration::from_secs(5);

/// Requeue interval after a step that completes immediately, so that the next step can follow at once.
const REQUEUE_AFTER_STEP: Duration = Duration::from_millis(500);

/// Requeue interval for a converged ensemble.
pub(super) const REQUEUE_IDLE: Duration = Duration::from_secs(30);

/// The planner's decisions for one reconcile.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The status conditions, at most one of each type.
    pub conditions: Vec<Condition>,
    /// Id of the leader, if there is one with a quorum.
    pub leader: Option<u8>,
    /// The leader's last commit, by which the next reconciles judge the progress of servers.
    pub committed: Option<Zxid>,
    /// The voters that lag, for the status.
    pub lagging_voters: Vec<LaggingVoter>,
    /// The limit that replaces the voters' usual disruption budget.
    pub eviction_limit: Option<EvictionLimit>,
    /// The current membership; empty in a site that has neither joined an ensemble nor may found one. The caller saves
    /// it in the status before acting on the plan.
    pub members: Membership,
    /// Whether the line of a voter that the step adds lists a client address.
    pub joins_with_address: bool,
    /// The bootstrap state. The caller saves it in the status before acting on the plan.
    pub formation: Formation,
    /// The outcome of the user's latest request to recover from quorum loss. The caller saves it in the status before
    /// acting on the plan.
    pub recovery: Option<Recovery>,
    /// The progress of the migration. The caller saves it in the status before acting on the plan.
    pub migration: Option<MigrationStatus>,
    /// The decisions that only a site has; `None` without `spec.site`.
    pub site: Option<SitePlan>,
    /// The TLS settings for new pods. The caller saves the phase in the status before acting on the plan.
    pub tls: TlsSpec,
    /// The replica count for the voters' StatefulSet.
    pub voter_replicas: u8,
    /// The volume sizes for the voters' StatefulSet.
    pub claims: ClaimSettings,
    /// The hash of the runtime settings to put in each pod template. Changing a hash restarts the template's pods.
    pub config_hashes: ConfigHashes,
    /// The pod templates and files that differ from the spec.
    pub pins: Pins,
    /// The restart for which the voters' StatefulSet gets an unproven template, and the pins to use instead if the caller
    /// postpones that restart.
    pub if_postponed: Option<(Step, Pins)>,
    /// Names of the claims that are marked for deletion. The caller marks them before it lowers the replica count.
    pub retired_claims: BTreeSet<String>,
    /// The step to execute in this reconcile, if any.
    pub step: Option<Step>,
    /// The reason why no voter may stop once the caller has taken the step.
    pub restart_risk: Option<Finding>,
    /// Whether all StatefulSets are scaled to zero, whatever `voter_replicas` is.
    pub is_stopped: bool,
    /// Whether servers wait for changed settings, which their kubelets should deliver at once.
    pub changes_settings: bool,
    /// The operation in progress, such as a rolling update; `None` if there is none.
    pub operation: Option<Operation>,
    /// Maximum delay until the next reconcile.
    pub requeue_after: Duration,
}

#[cfg(test)]
impl Plan {
    pub(crate) fn is_converged(&self) -> bool {
        conditions::is_converged(&self.conditions)
    }
}

/// Computes the conditions and the next step from the spec and the observed state.
pub fn plan(ensemble: &ValidatedEnsemble, observed: &Observed, now: Timestamp) -> Plan {
    let ensemble = bootstrap::with_observed_completion(ensemble, observed);
    let ensemble = &peer_tls::advanced(ensemble, observed);
    match ensemble.migrating() {
        Some(spec) => migration::plan(ensemble, spec, observed, now),
        None => plan_towards(ensemble, observed, now),
    }
}

/// Plans a reconcile outside of a migration.
#[expect(clippy::too_many_lines, reason = "one statement per rule")]
fn plan_towards(ensemble: &ValidatedEnsemble, observed: &Observed, now: Timestamp) -> Plan {
    let config_hashes = settings::config_hashes(ensemble, observed);
    let template =
        &|servers: ServerGroup<'_>| build::template_fingerprint(ensemble, servers, &config_hashes);
    let mut quorum = Quorum::read(ensemble, observed);
    let recovery = recovery::plan(ensemble, observed, &quorum);
    if let Some(forced) = recovery.forced {
        quorum = Quorum::forced(&quorum, forced, observed);
    }
    let (forming, form) = bootstrap::plan(ensemble, observed, &quorum);
    let (observers, observer_restart) = observers::plan(ensemble, template, observed, &quorum, now);
    let of_voters = template(ServerGroup::Voters);
    let (rollout, restart) =
        rollout::plan(ensemble, &of_voters, observed, &quorum, &observers, now);
    let lost = replace::unavailable_voters(ensemble, observed, &quorum, now);
    let mut scale = scale::plan(ensemble, observed, &quorum, &lost, now);
    let site = site::SiteView::new(ensemble, observed, &quorum, now);
    if let Some(site) = &site {
        site.check_scaling(&mut scale);
    }
    let others = volumes::OtherOperations {
        quorum: &quorum,
        observers: &observers,
        rollout: &rollout,
        scaling: &scale.state,
    };
    let volumes = volumes::plan(ensemble, observed, others, now);
    let (class_change, volume_replacement) = classes::plan(ensemble, observed, others, now);
    let retired_claims = retention::retired_claims(ensemble, observed, scale.voter_replicas);
    let (migration, old_stop) = migration::keep_stopped(ensemble, observed).unzip();
    let stop = Stop::read(ensemble, observed, &quorum, now);
    let safeguards = Safeguards::new(ensemble, observed, &quorum, &config_hashes, now);

    // A rollout that waits for its window may wait for days. A voter whose claim was deleted may need more voters before
    // it can be restarted.
    let may_add = rollout == Rollout::Done
        || safeguards.is_waiting_for_window(&rollout)
        || (restart.as_ref()).is_some_and(|step| safeguards.drops_needed_volume(step));
    let restarts = [
        backup::mark_restart_after_restore(restart, observed),
        observer_restart,
        backup::restart(ensemble, template, observed),
    ];
    let restarts = restarts.into_iter().flatten();
    let of_site = site.as_ref().map(|site| site.proposals(&rollout));
    let of_site = of_site.unwrap_or_default();
    let readdress =
        (of_site.readdress).or_else(|| member_lines::correction(ensemble, observed, &quorum));
    let routine = (form.into_iter())
        .chain(classes::correction(ensemble, observed, now))
        .chain(of_site.removal)
        .chain(order_steps(restarts, readdress, may_add, &scale))
        .chain(of_site.external)
        .chain(volume_replacement)
        .chain(volumes.step)
        .chain(of_site.transfer)
        .chain(retention::deletion(
            ensemble,
            observed,
            &quorum,
            &retired_claims,
        ))
        .chain(safeguards.fallback())
        .filter(|step| !sides::has_yielded(ensemble, observed) && safeguards.admits(step));

    let may_act = safeguards.may_act() && stop != Stop::Stopped;
    let admitted = (recovery.step.into_iter().chain(routine))
        .take_while(|step| may_act && safeguards.admits(step));
    let mut admitted = old_stop.flatten().into_iter().chain(admitted);
    let (step, site) = match &site {
        Some(site) => {
            let (step, outcome) = site.decide(admitted, scale.voter_replicas, of_site.pending);
            (step, Some(outcome))
        }
        None => (admitted.next(), None),
    };
    let decision = safeguards.decide(step);

    let facts = conditions::ConditionInputs {
        ensemble,
        observed,
        quorum: &quorum,
        forming: &forming,
        rollout: &rollout,
        observers: &observers,
        scaling: &scale.state,
        unavailable: &lost,
        growth: &volumes.state,
        class_change: class_change.as_ref(),
        stop: &stop,
        safeguards: &safeguards,
        decision: &decision,
        site: site.as_ref(),
        now,
    };
    let conditions = facts.conditions();
    let is_converged = conditions::is_converged(&conditions);
    let rests = stop == Stop::Stopped || (is_converged && backup::is_healthy(&conditions));
    let rests = rests && (stop == Stop::Stopped || quorum.out_of_sync().is_empty());
    // The template must be recorded as proven before the next change is compared with it.
    let rests = rests && (stop == Stop::Stopped || decision.pins.trial.is_none());
    let replaces_volume = matches!(class_change, Some(Difference::Converging(_)))
        || !observed.terminating_claims.is_empty();
    // Only an observation that follows at once can show that the voters have logged the commits of this one.
    let awaits_log = replaces_volume
        && !quorum
            .synced_voters()
            .is_subset(&quorum.replication().have_commits);
    let requeue = requeue_after(&decision, rests, awaits_log);
    Plan {
        requeue_after: (site.as_ref()).map_or(requeue, |site| requeue.min(site.poll_interval())),
        operation: facts.operation(),
        changes_settings: facts.changes_settings(),
        restart_risk: safeguards.restart_risk(&decision),
        conditions,
        leader: quorum.leader(),
        committed: quorum.replication().committed,
        lagging_voters: health::lagging_voters(ensemble, &quorum, now),
        eviction_limit: evictions::limit(ensemble, observed, &quorum),
        formation: Formation {
            voters: ensemble.formation.voters,
            complete: forming == BootstrapState::Complete,
        },
        recovery: recovery.record,
        migration,
        tls: ensemble.tls.clone(),
        members: joining::members_to_apply(ensemble, observed, quorum.members().clone()),
        joins_with_address: member_lines::joins_with_address(ensemble, observed, &quorum),
        site: site.map(|site| site.plan),
        voter_replicas: scale.voter_replicas,
        is_stopped: stop == Stop::Stopped,
        claims: volumes.claims,
        config_hashes,
        pins: decision.pins,
        if_postponed: decision.if_postponed,
        retired_claims,
        step: decision.step,
    }
}

/// Returns the maximum delay until the next reconcile.
fn requeue_after(decision: &safeguards::Decision, resting: bool, awaits_log: bool) -> Duration {
    match decision.step {
        Some(Step::Restart { .. } | Step::GrowVolume { .. } | Step::DeleteVolume { .. }) => {
            REQUEUE_PROGRESSING
        }
        Some(_) => REQUEUE_AFTER_STEP,
        None if decision.is_restart_next || awaits_log => REQUEUE_AFTER_STEP,
        None if resting => REQUEUE_IDLE,
        None => REQUEUE_PROGRESSING,
    }
}

/// Orders steps by priority: removal or replacement of a voter, restarts, a change of addresses, addition of
/// a voter. A leaving voter need not be restarted first, and an addition needs `may_add`.
fn order_steps(
    restarts: impl Iterator<Item = Step>,
    readdress: Option<Step>,
    may_add: bool,
    scale: &scale::ScalePlan,
) -> impl Iterator<Item = Step> {
    let change = scale.step.clone();
    let removal = change
        .clone()
        .filter(|step| !matches!(step, Step::AddVoter { .. }));
    let addition = change.filter(|_| removal.is_none() && may_add);
    removal
        .into_iter()
        .chain(restarts)
        .chain(readdress)
        .chain(addition)
}

/// Checks that `voter` serves clients and has been ready for `STABILIZATION_S`.
fn check_voter_stable(voter: Option<&ServerPod>, pod: &str, now: Timestamp) -> Result<(), Wait> {
    let Some(voter) = voter else {
        return Err(Wait::PodCreated(pod.to_owned()));
    };
    if voter.terminating {
        return Err(Wait::PodStopped(pod.to_owned()));
    }
    let Some(since) = voter.ready_since else {
        return Err(Wait::PodReady(pod.to_owned()));
    };
    if !serves(voter) {
        return Err(Wait::Serving(pod.to_owned()));
    }
    if seconds_since(since, now) < STABILIZATION_S {
        return Err(Wait::PodStable(pod.to_owned()));
    }
    Ok(())
}

pub(super) fn serves(voter: &ServerPod) -> bool {
    voter.report.as_ref().is_some_and(|report| report.serving)
}

pub(super) fn seconds_since(then: Timestamp, now: Timestamp) -> i64 {
    now.as_second() - then.as_second()
}

/// Derives the `MemberState` for the status from a server's pod and report.
pub fn member_state(voter: Option<&ServerPod>) -> MemberState {
    match voter {
        None => MemberState::Missing,
        Some(voter) if voter.crashing => MemberState::Crashing,
        Some(voter) if voter.ip.is_none() => MemberState::Pending,
        Some(voter) => match &voter.report {
            None => MemberState::Unreachable,
            Some(report) if report.serving => MemberState::Serving,
            Some(_) => MemberState::Joining,
        },
    }
}

#[cfg(test)]
mod progress_tests;
#[cfg(test)]
mod regressions;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod threshold_tests;
