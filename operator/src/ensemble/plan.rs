//! The safety brain: from what is wanted and what was found to what it means and at most one step.
//!
//! Pure: the same arguments give the same plan. At most one step at a time, and none that could cost
//! the quorum while there is one: `formation.rs` begins an ensemble, `scale.rs` changes its members,
//! `rollout.rs` restarts pods of voters, `observers.rs` those of observers and `backup.rs` that of the backup,
//! `volumes.rs` lets volumes grow, `conditions.rs` says what all of it means.
//!
//! `settings.rs` looks at what servers take while they run. `replace.rs` says who is to vote while a voter is lost.
//! `recovery.rs` continues from one server where no quorum has data any more, if a person asks for it.
//! `migration.rs` takes the place of all of them while the votes of a running ensemble move to this one.

mod backup;
mod conditions;
mod data;
mod formation;
mod migration;
mod observers;
mod peer_tls;
mod quorum;
mod recovery;
mod replace;
mod rollout;
mod safety;
mod scale;
mod settings;
mod step;
mod volumes;

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use quorate_crd::{Formation, MemberState, MigrationStatus, Operation, PeerTlsPhase, Recovery};

pub(crate) use formation::Forming;
pub(crate) use observers::Observers;
pub use quorum::Quorum;
pub(crate) use rollout::Rollout;
pub(crate) use scale::Scaling;
pub(crate) use settings::Settings;
pub use step::{Place, RestartReason, Step};
pub(crate) use volumes::Growth;

use super::build::{self, Claims, ConfigHashes, Servers};
use super::certificates;
use super::condition::Condition;
use super::membership::Membership;
use super::observe::{Observed, ServerPod};
use super::validate::ValidatedEnsemble;

/// How long every voter must have been ready before the next one may go: a server that dies soon
/// after its start must be seen dying first.
const STABILIZATION_S: i64 = 10;

/// How long a pod may take to serve before a rollout counts as stalled.
const PROGRESS_DEADLINE_S: i64 = 600;

/// How long pods may take to start before their absence is called a fault.
const START_GRACE_S: i64 = 120;

/// Interval while something moves; changes of objects come as events, roles of servers do not.
const REQUEUE_PROGRESSING: Duration = Duration::from_secs(5);

/// Interval after a step that is over when it was taken: the next one need not wait.
const REQUEUE_AFTER_STEP: Duration = Duration::from_millis(500);

/// Interval at rest.
pub(super) const REQUEUE_IDLE: Duration = Duration::from_secs(30);

/// What was concluded.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// One condition for each condition.
    pub conditions: Vec<Condition>,
    /// Id of the server that leads with a quorum.
    pub leader: Option<u8>,
    /// The members, to be recorded before anything else is done.
    pub members: Membership,
    /// How the ensemble began, to be recorded likewise.
    pub formation: Formation,
    /// What became of requests to recover, to be recorded likewise.
    pub recovery: Option<Recovery>,
    /// How far the migration is, to be recorded likewise.
    pub migration: Option<MigrationStatus>,
    /// The phase of TLS between servers, to be recorded likewise.
    pub peer_tls: PeerTlsPhase,
    /// Number of pods of voters.
    pub voter_replicas: u8,
    /// What the StatefulSet of the voters says about their volumes.
    pub claims: Claims,
    /// The settings in the templates of pods.
    pub config_hashes: ConfigHashes,
    /// The one step to take now.
    pub step: Option<Step>,
    /// What is being done; `None` at rest.
    pub operation: Option<Operation>,
    /// Whether there is nothing to do, and nothing wrong with the servers.
    pub rests: bool,
    /// When to look again at the latest.
    pub look_again: Duration,
}

/// Concludes what the observation means and what to do next.
pub fn plan(ensemble: &ValidatedEnsemble, observed: &Observed, now: Timestamp) -> Plan {
    let ensemble = &formation::begun(ensemble, observed);
    if let Some(spec) = ensemble.migrating() {
        return migration::plan(ensemble, spec, observed, now);
    }
    let ensemble = &*peer_tls::advanced(ensemble, observed);
    let config_hashes = settings::config_hashes(ensemble, observed);
    let template =
        |servers: Servers<'_>| build::template_fingerprint(ensemble, servers, &config_hashes);
    let plan = plan_towards(ensemble, &template, observed, now);
    migration::keep_stopped(
        ensemble,
        observed,
        Plan {
            config_hashes,
            ..plan
        },
    )
}

/// The same, for pods of the templates with these fingerprints.
fn plan_towards(
    ensemble: &ValidatedEnsemble,
    template: &dyn Fn(Servers<'_>) -> String,
    observed: &Observed,
    now: Timestamp,
) -> Plan {
    let mut quorum = Quorum::read(ensemble, observed);
    let recovery = recovery::plan(ensemble, observed, &quorum);
    if let Some(forced) = recovery.forced {
        quorum.members = forced;
    }
    let (forming, form) = formation::plan(ensemble, observed, &quorum);
    let (observers, observer_restart) = observers::plan(ensemble, template, observed, &quorum, now);
    let (rollout, restart) = rollout::plan(
        ensemble,
        &template(Servers::Voters),
        observed,
        &quorum,
        &observers,
        now,
    );
    // A voter that takes no part goes first, and an observer before one that does.
    let restart = backup::release(restart, observed).or(observer_restart);
    let restart = restart.or_else(|| backup::restart(ensemble, template, observed));
    let lost = replace::lost(ensemble, observed, &quorum, now);
    let scale = scale::plan(ensemble, observed, &quorum, &lost, now);
    let others = volumes::Others {
        quorum: &quorum,
        observers: &observers,
        rollout: &rollout,
        scaling: &scale.state,
    };
    let volumes = volumes::plan(ensemble, observed, others, now);
    let settings = settings::plan(ensemble, observed, now);
    let hold = hold(ensemble, &settings, now);
    let startable = certificates::usable(ensemble, observed.certificates.as_ref());
    let step = if ensemble.suspend || !startable {
        None
    } else {
        // Nobody waits for a volume.
        let step = choose_step(form, restart, &rollout, &scale).or(volumes.step);
        (recovery.step.or(step)).filter(|step| !is_held(step, &settings, hold.is_some()))
    };
    let facts = conditions::Facts {
        ensemble,
        observed,
        quorum: &quorum,
        forming: &forming,
        rollout: &rollout,
        observers: &observers,
        scaling: &scale.state,
        lost: &lost,
        growth: &volumes.state,
        settings: &settings,
        hold: hold.as_ref(),
        now,
    };
    let conditions = facts.conditions(step.as_ref());
    let rests = conditions::at_rest(&conditions);
    Plan {
        look_again: requeue_after(step.as_ref(), rests && backup::is_well(&conditions)),
        operation: facts.operation(step.as_ref()),
        conditions,
        leader: quorum.leader,
        formation: Formation {
            voters: ensemble.formation.voters,
            complete: forming == Forming::Complete,
        },
        recovery: recovery.record,
        migration: None,
        peer_tls: ensemble.tls.peer_phase,
        members: quorum.members,
        voter_replicas: scale.voter_replicas,
        claims: volumes.claims,
        config_hashes: ConfigHashes::default(),
        rests: rests && step.is_none(),
        step,
    }
}

/// Why no server that works is restarted now, whatever its template, as a reason and in words.
fn hold(
    ensemble: &ValidatedEnsemble,
    settings: &Settings,
    now: Timestamp,
) -> Option<(&'static str, String)> {
    if settings.are_refused() {
        let why = "waiting until no server refuses its settings";
        return Some(("SettingsRefused", why.to_owned()));
    }
    ensemble.updates.hold(now)
}

/// Whether a step waits while rollouts are held. Who takes no part loses nothing, who is never ready has no clients,
/// and a volume that grows is no rollout; but whoever is restarted has to start again.
fn is_held(step: &Step, settings: &Settings, rollouts: bool) -> bool {
    let Step::Restart { why, .. } = step else {
        return false;
    };
    match why {
        RestartReason::OutdatedAndAbsent => false,
        // Others join it only then, and until they have, nobody relies on the ensemble.
        RestartReason::Restored
        | RestartReason::OutdatedAndUnready
        | RestartReason::VolumePending
        | RestartReason::Recovering => settings.are_refused(),
        RestartReason::OutdatedWithoutVote
        | RestartReason::OutdatedObserver
        | RestartReason::OutdatedFollower
        | RestartReason::OutdatedLeader => rollouts,
    }
}

/// When to look again at the latest.
fn requeue_after(step: Option<&Step>, resting: bool) -> Duration {
    match step {
        Some(Step::Restart { .. } | Step::GrowVolume { .. }) => REQUEUE_PROGRESSING,
        Some(_) => REQUEUE_AFTER_STEP,
        None if resting => REQUEUE_IDLE,
        None => REQUEUE_PROGRESSING,
    }
}

/// One at a time. Who is to go, or to be replaced, need not be restarted first; who is to come waits until
/// nothing else is in motion.
fn choose_step(
    form: Option<Step>,
    restart: Option<Step>,
    rollout: &Rollout,
    scale: &scale::Scale,
) -> Option<Step> {
    let change = scale.step.clone();
    let removal = change
        .clone()
        .filter(|step| !matches!(step, Step::AddVoter { .. }));
    let addition = change.filter(|_| *rollout == Rollout::Done);
    form.or(removal).or(restart).or(addition)
}

/// Says what is still missing before `voter` counts as stable.
fn wait_for_voter(voter: Option<&ServerPod>, pod: &str, now: Timestamp) -> Result<(), String> {
    let Some(voter) = voter else {
        return Err(format!("waiting for {pod} to be created"));
    };
    if voter.terminating {
        return Err(format!("waiting for {pod} to stop"));
    }
    let Some(since) = voter.ready_since else {
        return Err(format!("waiting for {pod} to become ready"));
    };
    if !serves(voter) {
        return Err(format!("waiting for {pod} to serve clients"));
    }
    if seconds_since(since, now) < STABILIZATION_S {
        return Err(format!(
            "waiting until {pod} has been ready for {STABILIZATION_S} s"
        ));
    }
    Ok(())
}

fn serves(voter: &ServerPod) -> bool {
    voter.report.as_ref().is_some_and(|report| report.serving)
}

fn seconds_since(then: Timestamp, now: Timestamp) -> i64 {
    now.as_second() - then.as_second()
}

/// Tells how far a voter has come.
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
mod patience;
#[cfg(test)]
mod progress_tests;
#[cfg(test)]
pub(in crate::ensemble) mod random_tests;
#[cfg(test)]
mod regressions;
#[cfg(test)]
mod tests;
