//! The data model of `kubectl quorate status`: an ensemble's state, merged from Kubernetes objects and server reports.
//! Does no I/O.

mod assemble;
#[cfg(test)]
pub(crate) mod fixtures;
mod site;

use quorate_admin::capacity::CapacityPage;
use quorate_admin::status::BlockerPage;
use quorate_crd::Upgrade;
use serde::Serialize;

pub use assemble::{ObservedEnsemble, StatusResponse, assemble};
pub use site::Site;

/// The state of one ensemble, as shown by `kubectl quorate status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct View {
    /// Namespace of the ensemble.
    pub namespace: String,
    /// Name of the ensemble.
    pub name: String,
    /// Whether `spec.suspend` is set, which stops the operator from changing the ensemble.
    pub suspended: bool,
    /// The ways in that need no credentials, with the fields that close them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open: Option<String>,
    /// The connect string for plaintext connections, from the ensemble's status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connect_string: Option<String>,
    /// The connect string for TLS connections, from the ensemble's status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_connect_string: Option<String>,
    /// Whether the operator has reconciled the current generation of the spec.
    pub up_to_date: bool,
    /// Serving and desired numbers of voters.
    pub voters: Counts,
    /// Serving and desired numbers of observers; `None` if the spec has no observers.
    pub observers: Option<Counts>,
    /// Server id of the leader, as the servers report it. Falls back to the ensemble's status if the servers cannot be
    /// queried, or if an old ZooKeeper server leads during a migration.
    pub leader: Option<u8>,
    /// During a migration, the pod of the old ZooKeeper server that is the leader, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old_leader: Option<String>,
    /// The epoch that the leader reports.
    pub epoch: Option<u32>,
    /// Version of the active membership configuration, in hexadecimal.
    pub config_version: Option<String>,
    /// Whether a reconfiguration has been proposed but not yet committed.
    pub config_proposed: bool,
    /// Server ids of the voters in the active configuration.
    pub config_voters: Vec<u8>,
    /// This site and all other sites, if the ensemble has `spec.site`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<Site>,
    /// Status of the backup, if the ensemble has one.
    pub backup: Option<Backup>,
    /// The releases that the servers last reported to the operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Progress towards the operator's default image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<Upgrade>,
    /// The operator's operation in progress, if any.
    pub operation: Option<OperationSummary>,
    /// The reason why no operator is active; `None` if one is, or if that is unknown.
    pub no_operator: Option<String>,
    /// The conditions from the ensemble's status.
    pub conditions: Vec<Condition>,
    /// The ensemble's servers: voters first, then observers.
    pub members: Vec<Member>,
    /// Warnings about information that could not be fetched, with the reasons.
    pub remarks: Vec<String>,
}

/// Serving and desired numbers of servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    /// Number of servers that are serving clients.
    pub serving: usize,
    /// Number of replicas in the spec.
    pub wanted: usize,
}

/// The state of the backup, as recorded in the ensemble's status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// Location of the backup.
    pub url: String,
    /// Time of the newest state that can be restored.
    pub archived_until: Option<String>,
    /// Time at which the backup was last verified by reading it back and replaying it.
    pub proven_at: Option<String>,
}

/// An operation that the operator is performing, from `status.operation`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OperationSummary {
    /// The type of the operation, such as `RollingUpdate`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The current step of the operation, or what it is waiting for.
    pub step: String,
}

/// A Kubernetes status condition of the ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Condition {
    /// The condition type, such as `Ready`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The condition status: `True`, `False` or `Unknown`.
    pub status: String,
    /// Machine-readable reason for the condition's status, in CamelCase.
    pub reason: String,
    /// Human-readable explanation of the condition's status.
    pub message: String,
}

/// The state of one server and its pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// Name of the server's pod.
    pub pod: String,
    /// Whether the server's pod exists.
    pub has_pod: bool,
    /// The server id, if known.
    pub id: Option<u8>,
    /// Whether the pod belongs to one of the ensemble's observer StatefulSets.
    pub observer: bool,
    /// Whether the server is a voter in the active configuration.
    pub votes: bool,
    /// The zone of the pod's node.
    pub zone: Option<String>,
    /// The Kubernetes node on which the pod is scheduled.
    pub node: Option<String>,
    /// The server's current role in the ensemble.
    pub role: Role,
    /// The last zxid that the server has applied; `None` if it did not report its status.
    pub zxid: Option<String>,
    /// Replication lag behind the leader; `None` for the leader itself, or if unknown.
    pub lag: Option<Lag>,
    /// Whether the pod is ready according to Kubernetes.
    pub ready: bool,
    /// Restart count of the server's container.
    pub restarts: u32,
    /// Software version that the server reports.
    pub version: Option<String>,
    /// Description of a problem with the pod, the server's data or the status request, if any.
    pub trouble: Option<String>,
    /// The reason for which the server stays out of service to protect data, if any. Its texts are not sanitized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocker: Option<BlockerPage>,
    /// The size of the server's data beside its limits, if it reports them. The text is not sanitized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capacity: Option<CapacityPage>,
}

/// A server's current role in the ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// The server is the leader.
    Leader,
    /// The server is a voting follower.
    Follower,
    /// The server is a non-voting observer.
    Observer,
    /// The server belongs to a standby site, and follows the leader without a vote.
    Standby,
    /// The server is synchronizing with the leader, or has not been made a voter yet.
    Joining,
    /// The server is in leader election.
    Looking,
    /// The server is down or did not respond.
    Away,
}

impl Role {
    /// Returns the lowercase name of the role, as shown in the member table.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::Standby => "standby",
            Self::Joining => "joining",
            Self::Looking => "looking",
            Self::Away => "away",
        }
    }

    /// Whether the role serves clients: leader, follower, observer or standby.
    #[must_use]
    pub fn is_serving(self) -> bool {
        matches!(
            self,
            Self::Leader | Self::Follower | Self::Observer | Self::Standby
        )
    }
}

/// A server's replication lag behind the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Lag {
    /// Lag in transactions; `None` if the server is in a different epoch, where zxids cannot be subtracted.
    pub txns: Option<u64>,
    /// Lag in milliseconds, if the leader reports it.
    pub ms: Option<u64>,
}

impl View {
    /// Returns the condition of type `kind`.
    #[must_use]
    pub fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions
            .iter()
            .find(|condition| condition.kind == kind)
    }

    /// Iterates over the reported capacities, each with the name of its pod.
    pub fn capacities(&self) -> impl Iterator<Item = (&str, &CapacityPage)> {
        let members = self.members.iter();
        members.filter_map(|member| Some((member.pod.as_str(), member.capacity.as_ref()?)))
    }

    /// Returns the pod of server `id`, or else its id and site.
    #[must_use]
    pub fn server_name(&self, id: u8) -> String {
        let member = self.members.iter().find(|member| member.id == Some(id));
        match (member, &self.site) {
            (Some(member), _) => member.pod.clone(),
            (None, Some(site)) => site.describe(id),
            (None, None) => format!("server {id}"),
        }
    }

    /// Counts the voters of the active configuration that are currently leading or following.
    #[must_use]
    pub fn serving_voters(&self) -> usize {
        let present = |member: &&Member| member.votes && member.role.is_serving();
        self.members.iter().filter(present).count()
    }

    /// Returns the number of voters needed for a quorum. Uses the spec's replica count if the configuration is unknown.
    #[must_use]
    pub fn quorum(&self) -> usize {
        let voters = if self.config_voters.is_empty() {
            self.voters.wanted
        } else {
            self.config_voters.len()
        };
        voters / 2 + 1
    }
}
