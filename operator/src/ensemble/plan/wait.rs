//! The reasons why a planner rule proposes no step yet. Their messages appear in the status conditions.

use super::STABILIZATION_S;
use super::wording::counted;
use crate::quantity::Size;

/// An unmet precondition of a step. Unless noted otherwise, a `String` names a pod, or a member outside this site.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Wait {
    // Waiting for individual pods and servers.
    #[error("waiting for {0} to be created")]
    PodCreated(String),
    #[error("waiting for {0} to stop")]
    PodStopped(String),
    #[error("waiting for {0}, which is starting")]
    PodStarted(String),
    #[error("waiting for {0} to become ready")]
    PodReady(String),
    #[error("waiting until {0} has been ready for {STABILIZATION_S} s")]
    PodStable(String),
    #[error("waiting for {0} to run with the new spec")]
    NewSpecRuns(String),
    #[error("waiting for {0} to answer")]
    Answer(String),
    #[error("waiting for {0} to serve clients")]
    Serving(String),
    #[error("waiting for {} to follow the leader", .0.join(", "))]
    Following(Vec<String>),
    #[error("waiting for {0} to be in sync with the leader")]
    CaughtUp(String),
    #[error("waiting for {0}, which lags behind the leader")]
    Lagging(String),
    #[error("waiting until a quorum without {0} has logged all commits")]
    Logged(String),
    #[error("{0} refuses the leader to protect its data; see the condition Degraded")]
    Conflict(String),
    #[error(
        "waiting for {0} to follow the leader, because its volume may have writes that the leader lacks; to remove \
         the pod now, set volumes.whenScaled to Retain"
    )]
    VolumeRedundant(String),
    /// The planner rule found no server to act on. The callers' checks make this unreachable.
    #[error("nothing to wait for")]
    Nothing,

    // Waiting for the quorum or for a membership change.
    #[error("waiting for a leader")]
    Leader,
    #[error("waiting until the operator can reach the leader")]
    LeaderReachable,
    #[error("waiting for a reconfiguration in progress")]
    Reconfiguration,
    #[error(
        "only {present} of the {voters} remaining voters follow the leader, and a quorum needs {needed}; \
         waiting for {}",
        absent.join(", ")
    )]
    RemainingQuorum {
        present: usize,
        voters: usize,
        needed: usize,
        absent: Vec<String>,
    },
    #[error("waiting until a quorum has the config without the removed voters")]
    ConfigAtQuorum,
    #[error("waiting until {0} has the new config")]
    ConfigAt(String),

    // Waiting for observers.
    #[error("waiting until the StatefulSets of observers are written")]
    ObserverSets,
    #[error("waiting for {} to be created", counted(*.0, "observer"))]
    ObserversCreated(usize),
    #[error("waiting for {} to be restarted", counted(*.0, "observer"))]
    ObserversRestarted(usize),
    #[error("waiting for observers to stop")]
    ObserversStopped,

    // Waiting during the bootstrap of a new ensemble.
    #[error("waiting for the first election")]
    FirstElection,
    #[error("waiting until {0} has restored the backup")]
    Restored(String),
    #[error("{0} has neither data nor a restored backup; delete this pod to restore again")]
    NothingRestored(String),
    #[error(
        "{0} has old data on its volume, so the ensemble cannot be bootstrapped with empty servers"
    )]
    OldData(String),
    #[error("the volume of {0} is damaged")]
    DamagedVolume(String),
    #[error(
        "the volumes {} of an earlier ensemble of this name may have newer data than the backup, and {pod} has none; \
         delete these claims to begin with the backup",
        claims.join(", ")
    )]
    EarlierVolumes { claims: Vec<String>, pod: String },

    // Waiting in a site.
    /// Holds the reasons, and the command that bootstraps an ensemble.
    #[error("{0}")]
    NotJoined(String),
    #[error("waiting until {0} has read the member list")]
    MemberList(String),
    /// Holds the member's name, and the reason for its silence.
    #[error("waiting for {0} to answer: {1}")]
    Silent(String, String),
    #[error("waiting until {0} has run for {STABILIZATION_S} s")]
    Uptime(String),
    #[error(
        "{0} does not sign its answers; give all sites the same password, and allow them to reach its admin port"
    )]
    Unsigned(String),
    /// Holds the problems of the attempts.
    #[error("waiting until a server of this site can query the other members{}", reasons(.0))]
    Survey(Vec<String>),
    #[error("waiting until a server of this site follows the leader")]
    OwnFollower,
    #[error("waiting until the sites' registry is created")]
    Registry,
    #[error(
        "waiting for site {site}, which holds the site lease for {step}; if that site is gone for good, add it to \
         spec.site.removedSites"
    )]
    Lease { site: String, step: String },
    #[error(
        "waiting until site {0} answers, because this site would not serve after a restart without it; if that site is \
         gone for good, add it to spec.site.removedSites"
    )]
    Standby(String),
    #[error("waiting until this site's previous step is complete")]
    OwnStep,
    /// Holds the message of the condition `VotesMovable`, or a similar one.
    #[error("{0}")]
    VoteBlocked(String),

    // Waiting during a volume expansion.
    #[error("waiting for volumes to be provisioned")]
    VolumesProvisioned,
    /// A volume is being expanded. `layer` is "volume" or "file system", and `error` is the storage driver's message.
    #[error(
        "waiting for the {layer} of {pod} to grow to {size}{}",
        error.as_ref().map_or_else(String::new, |error| format!(": {error}"))
    )]
    Expansion {
        layer: &'static str,
        pod: String,
        size: Size,
        error: Option<String>,
    },
    #[error("waiting until the StatefulSet with the old claim templates is deleted")]
    SetDeleted,
    #[error("waiting until all voters run with the new spec")]
    RolloutDone,
    #[error("waiting until voters are added or removed")]
    ScalingDone,
    #[error("waiting until {claim} would survive the deletion of the StatefulSet")]
    ClaimRetained { claim: String },
    #[error("waiting until the deleted claim {0} is replaced")]
    ClaimReplaced(String),

    // Waiting during a migration from another ensemble.
    /// Holds entries of `status.migration.blockers`.
    #[error("{}", .0.join("; "))]
    MigrationBlocked(Vec<String>),
    #[error("{0} does not answer")]
    NewServerReachable(String),
    #[error("waiting for {0} to be in sync with a leader")]
    NewServerInSync(String),
    #[error("no old server can be started")]
    OldServerStartable,
    #[error(
        "waiting until the old servers have been ready for {seconds} s, so that DNS caches have their addresses"
    )]
    DnsCaches { seconds: i64 },
}

fn reasons(problems: &[String]) -> String {
    match problems {
        [] => String::new(),
        _ => format!(" ({})", problems.join("; ")),
    }
}

/// Splits the result of a rule into its reason for waiting and its step, of which exactly one is present.
pub(super) fn split<S>(chosen: Result<S, Wait>) -> (Option<Wait>, Option<S>) {
    match chosen {
        Ok(step) => (None, Some(step)),
        Err(wait) => (Some(wait), None),
    }
}
