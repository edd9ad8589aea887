//! The actions that the planner can choose, and their descriptions for conditions and events.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quorate_crd::Reason;

use crate::ensemble::observe::{Observed, ServerPod, ServerVolume};
use crate::members::{ConfigVersion, VoteAction};
use crate::quantity::Size;

/// Identifies the server process that a step sends its request to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetServer {
    /// Id of the server.
    pub server_id: u8,
    /// Name of the server's pod.
    pub pod: String,
    /// IP address of the pod.
    pub ip: IpAddr,
    /// Instance id of the observed server process. It changes when the server restarts.
    pub instance_id: String,
}

impl TargetServer {
    /// Returns the process of the own server `id`, if it answered and its pod is not terminating.
    pub(super) fn of(observed: &Observed, id: u8) -> Option<Self> {
        let voter = observed
            .voters
            .get(&id)
            .filter(|voter| !voter.terminating)?;
        Some(Self {
            server_id: id,
            pod: voter.pod.clone(),
            ip: voter.ip?,
            instance_id: voter.report.as_ref()?.instance_id.clone(),
        })
    }
}

/// An action that is irreversible or disruptive if mistimed. A reconcile executes at most one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Bootstraps the ensemble by allowing its empty initial voters to vote.
    Bootstrap {
        /// The initial voters that have not been bootstrapped yet.
        servers: Vec<TargetServer>,
        /// Whether the servers start from a restored backup.
        restored: bool,
    },
    /// Deletes a pod, so that its StatefulSet recreates it from the current template.
    Restart {
        /// Id of the server to restart.
        server_id: u8,
        /// Name of the pod to delete.
        pod: String,
        /// UID of the pod, so that a newer pod with the same name is not deleted.
        uid: String,
        /// The reason for the restart, used in logs, events and metrics.
        reason: RestartReason,
        /// Descriptions of the spec changes that the restart applies, as far as they are known.
        changes: Vec<String>,
    },
    /// Adds a voter by a reconfiguration.
    AddVoter {
        /// The server that receives the reconfiguration request: the leader, unless that is in another site.
        via: TargetServer,
        /// The expected config version. The reconfiguration fails if the version has changed.
        from: ConfigVersion,
        /// Id of the server to add.
        server_id: u8,
        /// Name of the joining server's pod.
        pod: String,
    },
    /// Adds one voter and removes another in a single reconfiguration.
    ReplaceVoter {
        /// The server that receives the reconfiguration request: the leader, unless that is in another site.
        via: TargetServer,
        /// The expected config version. The reconfiguration fails if the version has changed.
        from: ConfigVersion,
        /// Id of the server that becomes a voter.
        joining: u8,
        /// Id of the voter to remove.
        leaving: u8,
        /// Pod names of the joining and the leaving server, in this order.
        pods: [String; 2],
    },
    /// Removes a voter by a reconfiguration.
    RemoveVoter {
        /// The server that receives the reconfiguration request: the leader, unless that is in another site.
        via: TargetServer,
        /// The expected config version. The reconfiguration fails if the version has changed.
        from: ConfigVersion,
        /// Id of the voter to remove.
        server_id: u8,
        /// Name of the leaving voter's pod.
        pod: String,
    },
    /// Rewrites or removes the line of one member by a reconfiguration. Only a site takes this step.
    ChangeMember {
        /// The server that receives the reconfiguration request: the leader, unless that is in another site.
        via: TargetServer,
        /// The expected config version. The reconfiguration fails if the version has changed.
        from: ConfigVersion,
        /// Id of the member.
        server_id: u8,
        /// The member's new `server.N=...` line; `None` to remove the member.
        line: Option<String>,
        /// The purpose of the change.
        change: MemberChange,
        /// The member's name in messages.
        name: String,
    },
    /// Adds or removes the client addresses in the member lines by a reconfiguration.
    ChangeClientAddresses {
        /// The server that receives the reconfiguration request: the leader, unless that is in another site.
        via: TargetServer,
        /// The expected config version. The reconfiguration fails if the version has changed.
        from: ConfigVersion,
        /// The changed `server.N=...` lines.
        lines: Vec<String>,
        /// Whether the new lines list a client address.
        are_listed: bool,
    },
    /// Transfers the leadership to a voter of the preferred site.
    TransferLeadership {
        /// The leader, which receives the request.
        leader: TargetServer,
        /// Id of the next leader.
        target: u8,
        /// The next leader's name in messages.
        name: String,
    },
    /// Expands a volume by raising the storage request of its claim.
    GrowVolume {
        /// Name of the PersistentVolumeClaim.
        claim: String,
        /// The claim's `resourceVersion`, the precondition of the patch.
        version: String,
        /// Name of the pod that uses the volume.
        pod: String,
        /// The new size to request.
        size: Size,
    },
    /// Deletes a claim.
    DeleteVolume {
        /// Name of the PersistentVolumeClaim.
        claim: String,
        /// UID of the claim, so that a newer one with the same name is not deleted.
        uid: String,
        /// The claim's `resourceVersion`, which changes before the operator uses the volume again.
        version: String,
        /// The rule that allows the deletion.
        reason: DeletionReason,
    },
    /// Deletes the voters' StatefulSet but orphans its pods, so that it can be recreated with other claim templates.
    RecreateSet {
        /// Name of the StatefulSet.
        name: String,
        /// UID of the StatefulSet, so that a newer one with the same name is not deleted.
        uid: String,
        /// The StatefulSet's `resourceVersion`, a precondition of the deletion.
        version: String,
    },
    /// Scales the old StatefulSet of a migration so that it runs exactly the given servers.
    ScaleOldSet {
        /// Name of the old StatefulSet.
        name: String,
        /// The StatefulSet's `resourceVersion`, the precondition of the patch.
        version: String,
        /// Ids of the old servers to run. The ids are contiguous.
        ids: BTreeSet<u8>,
    },
    /// Tells a new server of a migration to take over or give back the vote of the old server with its id.
    MoveVote {
        /// The new server, which receives the request.
        server: TargetServer,
        /// The requested change to the new server's vote.
        action: VoteAction,
        /// The `metadata.generation` of the `ZkEnsemble`, which lets the server ignore a stale request.
        generation: i64,
        /// Name of the old server's pod.
        old_pod: String,
    },
    /// Finishes a migration by reconfiguring all members to the addresses of the new servers.
    FinishMigration {
        /// The leader, which receives the reconfiguration request.
        via: TargetServer,
        /// The expected config version. The reconfiguration fails if the version has changed.
        from: ConfigVersion,
        /// Ids of the old ensemble's observers, which are removed from the config.
        leaving: Vec<u8>,
    },
}

impl Step {
    /// Builds the step that restarts `pod`.
    pub(super) fn restart(server_id: u8, pod: &ServerPod, why: RestartReason) -> Self {
        Self::Restart {
            server_id,
            pod: pod.pod.clone(),
            uid: pod.uid.clone(),
            reason: why,
            changes: pod.changes.clone(),
        }
    }

    pub(super) fn delete_volume(volume: &ServerVolume, reason: DeletionReason) -> Self {
        Self::DeleteVolume {
            claim: volume.claim.clone(),
            uid: volume.uid.clone(),
            version: volume.version.clone(),
            reason,
        }
    }

    /// Returns the step's reason, for conditions, events and metrics.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Bootstrap { .. } => Reason::Forming,
            Self::Restart { reason: why, .. } => why.reason(),
            Self::AddVoter { .. } => Reason::AddingVoter,
            Self::ReplaceVoter { .. } => Reason::ReplacingVoter,
            Self::RemoveVoter { .. } => Reason::RemovingVoter,
            Self::ChangeMember { change, .. } => change.reason(),
            Self::ChangeClientAddresses { .. } => Reason::ChangingAddress,
            Self::TransferLeadership { .. } => Reason::TransferringLeadership,
            Self::GrowVolume { .. } => Reason::GrowingVolume,
            Self::DeleteVolume { .. } => Reason::DeletingVolume,
            Self::RecreateSet { .. } => Reason::RecreatingStatefulSet,
            Self::ScaleOldSet { .. } => Reason::ScalingOldServers,
            Self::MoveVote { .. } => Reason::MovingVote,
            Self::FinishMigration { .. } => Reason::FinishingMigration,
        }
    }

    /// Returns the name of the pod that the step affects; `None` if the step is not about a single pod.
    pub fn pod(&self) -> Option<&str> {
        match self {
            Self::Restart { pod, .. }
            | Self::AddVoter { pod, .. }
            | Self::RemoveVoter { pod, .. }
            | Self::GrowVolume { pod, .. }
            | Self::ReplaceVoter { pods: [pod, _], .. } => Some(pod),
            Self::MoveVote { server, .. } => Some(&server.pod),
            Self::Bootstrap { .. }
            | Self::ChangeMember { .. }
            | Self::ChangeClientAddresses { .. }
            | Self::TransferLeadership { .. }
            | Self::DeleteVolume { .. }
            | Self::RecreateSet { .. }
            | Self::ScaleOldSet { .. }
            | Self::FinishMigration { .. } => None,
        }
    }

    /// Returns the ids of the server that gets a vote by a reconfiguration, and of the server that loses one or leaves.
    pub(in crate::ensemble) fn moved_votes(&self) -> (Option<u8>, Option<u8>) {
        match self {
            Self::AddVoter { server_id, .. } => (Some(*server_id), None),
            Self::RemoveVoter { server_id, .. } => (None, Some(*server_id)),
            Self::ReplaceVoter {
                joining, leaving, ..
            } => (Some(*joining), Some(*leaving)),
            Self::ChangeMember {
                server_id, change, ..
            } => match change {
                MemberChange::Promote => (Some(*server_id), None),
                MemberChange::Demote | MemberChange::Remove => (None, Some(*server_id)),
                MemberChange::Probe | MemberChange::Readdress => (None, None),
            },
            Self::Bootstrap { .. }
            | Self::Restart { .. }
            | Self::ChangeClientAddresses { .. }
            | Self::TransferLeadership { .. }
            | Self::GrowVolume { .. }
            | Self::DeleteVolume { .. }
            | Self::RecreateSet { .. }
            | Self::ScaleOldSet { .. }
            | Self::MoveVote { .. }
            | Self::FinishMigration { .. } => (None, None),
        }
    }

    /// Whether the step is the reconfiguration that changes nothing.
    pub fn is_probe(&self) -> bool {
        matches!(
            self,
            Self::ChangeMember {
                change: MemberChange::Probe,
                ..
            }
        )
    }

    /// Replaces the reason of a restart. Other steps are returned unchanged.
    pub(super) fn with_restart_reason(mut self, reason: RestartReason) -> Self {
        if let Self::Restart { reason: why, .. } = &mut self {
            *why = reason;
        }
        self
    }

    /// Describes the step for condition messages, events and logs.
    #[expect(clippy::too_many_lines, reason = "one arm per step")]
    pub fn text(&self) -> String {
        match self {
            Self::Bootstrap { servers, restored } => {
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
                pod,
                reason: why,
                changes,
                ..
            } => why.text(pod, changes),
            Self::AddVoter { pod, .. } => format!("making {pod} a voter"),
            Self::ReplaceVoter {
                pods: [joining, leaving],
                ..
            } => format!("making {joining} a voter in place of {leaving}"),
            Self::RemoveVoter { pod, .. } => format!("removing {pod} from the voters"),
            Self::ChangeMember { change, name, .. } => change.text(name),
            Self::ChangeClientAddresses { are_listed, .. } => match are_listed {
                true => "adding client addresses to the member lines, because a server needs them",
                false => "removing the client addresses from the member lines, so that clients keep their connect strings",
            }
            .to_owned(),
            Self::TransferLeadership { name, .. } => {
                format!("transferring the leadership to {name}")
            }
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
                server: TargetServer { pod, .. },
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
            Self::DeleteVolume { claim, reason, .. } => {
                format!("deleting {claim}{}", reason.text())
            }
            Self::RecreateSet { name, .. } => {
                format!(
                    "recreating StatefulSet {name} with new volume claim templates; its pods keep running"
                )
            }
        }
    }
}

/// The reason for deleting a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionReason {
    /// Its voter was removed, under `volumes.whenScaled: Delete`.
    Retired,
    /// It has no volume, and the spec has another StorageClass.
    Unbound,
    /// The spec has another StorageClass, under `volumes.whenClassChanged: Delete`.
    OtherClass,
}

impl DeletionReason {
    fn text(self) -> &'static str {
        match self {
            Self::Retired => " of a removed voter",
            Self::Unbound => ", which has no volume, for a claim of the new StorageClass",
            Self::OtherClass => ", whose data a quorum has, for a claim of the new StorageClass",
        }
    }
}

/// The purpose of a `Step::ChangeMember`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Removes an id that is not a member. Only the config version changes, which reveals servers that ignore it.
    Probe,
    /// Gives one of the site's own voters its advertised host.
    Readdress,
    /// Makes an external observer a voter.
    Promote,
    /// Makes an external voter an observer.
    Demote,
    /// Removes an external member, or a voter of a site that is gone.
    Remove,
}

impl MemberChange {
    /// Describes the change of the member `name`.
    pub(super) fn text(self, name: &str) -> String {
        match self {
            Self::Probe => {
                "testing the external servers with a reconfiguration that changes nothing"
                    .to_owned()
            }
            Self::Readdress => format!("giving {name} its advertised host"),
            Self::Promote => format!("making {name} a voter"),
            Self::Demote => format!("making {name} an observer"),
            Self::Remove => format!("removing {name} from the members"),
        }
    }

    fn reason(self) -> Reason {
        match self {
            Self::Probe => Reason::TestingReconfiguration,
            Self::Readdress => Reason::ChangingAddress,
            Self::Promote => Reason::PromotingMember,
            Self::Demote => Reason::DemotingMember,
            Self::Remove => Reason::RemovingMember,
        }
    }
}

/// The reason for restarting a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartReason {
    /// The pod is outdated, and its server is down or not in sync with a leader.
    OutdatedAndAbsent,
    /// The pod is outdated, and has stayed unready beyond the start grace period.
    OutdatedAndUnready,
    /// The pod is outdated, and belongs to the voters' StatefulSet but has no vote.
    OutdatedWithoutVote,
    /// The pod of an observer or of the backup server is outdated.
    OutdatedObserver,
    /// The pod of a follower is outdated.
    OutdatedFollower,
    /// The leader's pod is outdated, and no follower has to be restarted before it.
    OutdatedLeader,
    /// The file system on the server's expanded volume was not resized online, and needs a remount.
    VolumePending,
    /// The operator has deleted the server's claim, to replace it by one of another class.
    VolumeReplaced,
    /// The server still uses a config from before a forced recovery.
    Recovering,
    /// The pod still has access to the backup that the ensemble was restored from.
    Restored,
    /// The voter is one of several that fail on a new template, and returns to the previous one.
    FallingBack,
}

impl RestartReason {
    /// Describes the restart of `pod` for condition messages, events and logs.
    fn text(self, pod: &str, changes: &[String]) -> String {
        match self {
            Self::VolumePending => {
                format!("restarting {pod}, so that the file system on its volume can grow")
            }
            Self::VolumeReplaced => format!("restarting {pod} on a volume of the new StorageClass"),
            Self::Recovering => format!(
                "restarting {pod}, so that it continues with the members after the recovery"
            ),
            Self::FallingBack => {
                format!("restarting {pod} with the previous spec, because the new one fails")
            }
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

    /// Whether a working server gets a new template, which can wait for an update window or for the ensemble's turn.
    /// The restart after a restore cannot: the other voters join only afterwards.
    pub fn is_routine(self) -> bool {
        matches!(
            self,
            Self::OutdatedWithoutVote
                | Self::OutdatedObserver
                | Self::OutdatedFollower
                | Self::OutdatedLeader
        )
    }

    fn reason(self) -> Reason {
        match self {
            Self::OutdatedAndAbsent => Reason::OutdatedAndAbsent,
            Self::OutdatedAndUnready => Reason::OutdatedAndUnready,
            Self::OutdatedWithoutVote => Reason::OutdatedWithoutVote,
            Self::OutdatedObserver => Reason::OutdatedObserver,
            Self::OutdatedFollower => Reason::OutdatedFollower,
            Self::OutdatedLeader => Reason::OutdatedLeader,
            Self::VolumePending => Reason::VolumePending,
            Self::VolumeReplaced => Reason::VolumeReplaced,
            Self::Recovering => Reason::Recovering,
            Self::Restored => Reason::Restored,
            Self::FallingBack => Reason::FallingBack,
        }
    }
}
