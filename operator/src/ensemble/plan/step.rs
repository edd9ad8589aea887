//! The steps that a plan can have.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::ensemble::observe::ServerPod;
use crate::members::{ConfigVersion, VoteAction};
use crate::quantity::Size;

/// A server that can be asked something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Id of the server.
    pub server_id: u8,
    /// Name of its pod.
    pub pod: String,
    /// Address of the pod.
    pub ip: IpAddr,
    /// The instance id of the process that was seen.
    pub instance_id: String,
}

/// A step that cannot be taken back, or that could cost something at the wrong moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Tell these empty servers that their ensemble begins now.
    Form {
        /// The founding voters.
        servers: Vec<Place>,
        /// Whether they begin with data that was restored for them.
        restored: bool,
    },
    /// Delete this very pod, so that it comes back from the new template.
    Restart {
        /// Id of the server.
        server_id: u8,
        /// Name of the pod.
        pod: String,
        /// Uid of the pod; another one of that name stays.
        uid: String,
        /// Why, for the log, the event and the metric.
        why: RestartReason,
        /// What is otherwise in the new spec, as far as it is known.
        changes: Vec<String>,
    },
    /// Give a server a vote.
    AddVoter {
        /// Where it is asked for.
        via: Place,
        /// The config that is changed, and no other.
        from: ConfigVersion,
        /// Id of the server.
        server_id: u8,
        /// Name of its pod.
        pod: String,
    },
    /// Give a server the vote of another one, in one change.
    ReplaceVoter {
        /// Where it is asked for.
        via: Place,
        /// The config that is changed, and no other.
        from: ConfigVersion,
        /// Id of the server that gets the vote.
        joining: u8,
        /// Id of the one that loses it.
        leaving: u8,
        /// Names of their pods.
        pods: [String; 2],
    },
    /// Take a server out of the members.
    RemoveVoter {
        /// Where it is asked for.
        via: Place,
        /// The config that is changed, and no other.
        from: ConfigVersion,
        /// Id of the server.
        server_id: u8,
        /// Name of its pod.
        pod: String,
    },
    /// Ask for a larger volume.
    GrowVolume {
        /// Name of the claim.
        claim: String,
        /// Version of the claim; one that has changed stays.
        version: String,
        /// Name of the pod.
        pod: String,
        /// The size.
        size: Size,
    },
    /// Delete the StatefulSet of the voters and leave its pods, so that it is made anew.
    RecreateSet {
        /// Its name.
        name: String,
        /// Its uid; another one of that name stays.
        uid: String,
        /// Its version; one that has changed stays.
        version: String,
    },
    /// Have the StatefulSet of an ensemble that is migrated run these servers.
    ScaleOldSet {
        /// Its name.
        name: String,
        /// Its version; one that has changed stays.
        version: String,
        /// Ids of the servers, without gaps.
        ids: BTreeSet<u8>,
    },
    /// Have a new server take or give back the vote of an old one.
    MoveVote {
        /// The new server.
        server: Place,
        /// What it is to do.
        action: VoteAction,
        /// Generation of the spec that asks for it.
        generation: i64,
        /// Name of the old pod.
        old_pod: String,
    },
    /// Give all members the addresses of the new servers.
    FinishMigration {
        /// Where it is asked for.
        via: Place,
        /// The config that is changed, and no other.
        from: ConfigVersion,
        /// Ids of the old observers.
        leaving: Vec<u8>,
    },
}

impl Step {
    /// The restart of this pod with the new spec.
    pub(super) fn restart(server_id: u8, pod: &ServerPod, why: RestartReason) -> Self {
        Self::Restart {
            server_id,
            pod: pod.pod.clone(),
            uid: pod.uid.clone(),
            why,
            changes: pod.changes.clone(),
        }
    }

    /// The reason as a constant, for conditions, events and metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Form { .. } => "Forming",
            Self::Restart { why, .. } => why.as_str(),
            Self::AddVoter { .. } => "AddingVoter",
            Self::ReplaceVoter { .. } => "ReplacingVoter",
            Self::RemoveVoter { .. } => "RemovingVoter",
            Self::GrowVolume { .. } => "GrowingVolume",
            Self::RecreateSet { .. } => "RecreatingStatefulSet",
            Self::ScaleOldSet { .. } => "ScalingOldServers",
            Self::MoveVote { .. } => "MovingVote",
            Self::FinishMigration { .. } => "FinishingMigration",
        }
    }

    /// The pod that it is about; `None`: about several, or none.
    pub fn pod(&self) -> Option<&str> {
        match self {
            Self::Restart { pod, .. }
            | Self::AddVoter { pod, .. }
            | Self::RemoveVoter { pod, .. }
            | Self::GrowVolume { pod, .. }
            | Self::ReplaceVoter { pods: [pod, _], .. } => Some(pod),
            Self::MoveVote { server, .. } => Some(&server.pod),
            Self::Form { .. }
            | Self::RecreateSet { .. }
            | Self::ScaleOldSet { .. }
            | Self::FinishMigration { .. } => None,
        }
    }

    /// The same with another reason, if it is a restart.
    pub(super) fn restarting_for(mut self, reason: RestartReason) -> Self {
        if let Self::Restart { why, .. } = &mut self {
            *why = reason;
        }
        self
    }

    /// A sentence for people.
    pub fn text(&self) -> String {
        match self {
            Self::Form { servers, restored } => {
                let pods: Vec<&str> = servers.iter().map(|place| place.pod.as_str()).collect();
                let with = match restored {
                    true => "the restored backup",
                    false => "empty volumes",
                };
                format!(
                    "bootstrapping the ensemble: {} may vote with {with}",
                    pods.join(", ")
                )
            }
            Self::Restart {
                pod, why, changes, ..
            } => why.text(pod, changes),
            Self::AddVoter { pod, .. } => format!("making {pod} a voter"),
            Self::ReplaceVoter {
                pods: [joining, leaving],
                ..
            } => format!("making {joining} a voter in place of {leaving}"),
            Self::RemoveVoter { pod, .. } => format!("removing {pod} from the voters"),
            Self::GrowVolume { pod, size, .. } => {
                format!("growing the volume of {pod} to {size}")
            }
            Self::ScaleOldSet { name, ids, .. } if ids.is_empty() => {
                format!("scaling StatefulSet {name} to no pods")
            }
            Self::ScaleOldSet { name, ids, .. } => {
                let pods = ids
                    .iter()
                    .map(|id| format!("{name}-{}", id.saturating_sub(1)));
                let pods = pods.collect::<Vec<_>>().join(", ");
                format!("scaling StatefulSet {name} to the pods {pods}")
            }
            Self::MoveVote {
                server: Place { pod, .. },
                action,
                old_pod,
                ..
            } => match action {
                VoteAction::Vote => format!("giving {pod} the vote of {old_pod}"),
                VoteAction::Withdraw => format!("taking the vote from {pod}, for {old_pod}"),
                VoteAction::Release => {
                    format!(
                        "making sure through {pod} that {old_pod} may start with its outdated data"
                    )
                }
            },
            Self::FinishMigration { .. } => {
                "giving the members the addresses of the new servers".to_owned()
            }
            Self::RecreateSet { name, .. } => {
                format!(
                    "recreating StatefulSet {name} with the new volume size; its pods keep running"
                )
            }
        }
    }
}

/// Why a server is restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartReason {
    /// It takes no part and its template is outdated.
    OutdatedAndAbsent,
    /// It takes part and does not become ready, and its template is outdated.
    OutdatedAndUnready,
    /// It has no vote and its template is outdated.
    OutdatedWithoutVote,
    /// It observes and its template is outdated.
    OutdatedObserver,
    /// It follows and its template is outdated.
    OutdatedFollower,
    /// It leads, it alone is left and its template is outdated.
    OutdatedLeader,
    /// The file system on its volume does not grow in use.
    VolumePending,
    /// It runs by a config from before a recovery.
    Recovering,
    /// It still has access to the backup that the ensemble began with.
    Restored,
}

impl RestartReason {
    /// A sentence for people.
    fn text(self, pod: &str, changes: &[String]) -> String {
        match self {
            Self::VolumePending => {
                format!("restarting {pod}, so that the file system on its volume can grow")
            }
            Self::Recovering => format!(
                "restarting {pod}, so that it continues with the members after the recovery"
            ),
            Self::Restored => {
                format!("restarting {pod} without access to the backup that it has restored")
            }
            Self::OutdatedAndAbsent
            | Self::OutdatedAndUnready
            | Self::OutdatedWithoutVote
            | Self::OutdatedObserver
            | Self::OutdatedFollower
            | Self::OutdatedLeader => match changes {
                [] => format!("restarting {pod} with the new spec"),
                _ => format!("restarting {pod} with the new spec: {}", changes.join(", ")),
            },
        }
    }

    /// The reason as a constant, for conditions, events and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::OutdatedAndAbsent => "OutdatedAndAbsent",
            Self::OutdatedAndUnready => "OutdatedAndUnready",
            Self::OutdatedWithoutVote => "OutdatedWithoutVote",
            Self::OutdatedObserver => "OutdatedObserver",
            Self::OutdatedFollower => "OutdatedFollower",
            Self::OutdatedLeader => "OutdatedLeader",
            Self::VolumePending => "VolumePending",
            Self::Recovering => "Recovering",
            Self::Restored => "Restored",
        }
    }
}
