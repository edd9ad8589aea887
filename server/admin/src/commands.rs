//! Parameters and replies of the `POST` routes that change an ensemble.

use serde::{Deserialize, Serialize};

/// `POST` with the query [`BootstrapRequest`]. Servers of every release accept this alias of `/v1/bootstrap`.
pub const FORM_PATH: &str = "/v1/form";

/// `POST` with the query [`VoteRequest`].
pub const MIGRATION_PATH: &str = "/v1/migration";

/// `POST` with the body [`MembershipChange`].
pub const RECONFIG_PATH: &str = "/v1/reconfig";

/// `POST` with the query [`TransferRequest`] returns a [`TransferReply`].
pub const TRANSFER_PATH: &str = "/v1/leader/transfer";

/// The JSON body of an error response.
#[derive(Debug, Serialize, Deserialize)]
pub struct ErrorBody {
    /// The cause, and the remedy if there is one.
    pub error: String,
}

/// The server process for which a request is meant. A server that has restarted since rejects the request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TargetInstance {
    instance_id: Option<String>,
    /// The name of `instanceId` that servers of every release accept. It is not a serde alias, because a caller may
    /// send both names.
    life: Option<String>,
}

impl TargetInstance {
    /// Targets the process that has reported `instance_id` in its status.
    #[must_use]
    pub fn new(instance_id: &str) -> Self {
        Self {
            instance_id: None,
            life: Some(instance_id.to_owned()),
        }
    }

    /// Returns the instance ids that the request names. Without any, it is meant for any process.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        (self.instance_id.iter().chain(&self.life)).map(String::as_str)
    }
}

/// Allows a server with an empty data directory to vote in a new ensemble.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapRequest {
    /// Id of the ensemble being bootstrapped. The server refuses a request without one.
    pub ensemble_id: Option<String>,
    /// The process whose data directory the caller has seen to be empty.
    #[serde(flatten)]
    pub instance: TargetInstance,
    /// Whether the server starts from a restored backup. Omitted if false, because older servers reject the parameter.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restored: bool,
}

/// A command to a new server during a migration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum VoteAction {
    /// Start voting in place of the stopped old server.
    Vote,
    /// Stop voting in place of the old server.
    Withdraw,
    /// Make it safe for the old server to restart with its outdated data.
    Release,
}

/// Moves a vote in a migration. It names the server process and a generation, so that the server can ignore a delayed
/// request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoteRequest {
    /// The command to execute.
    pub action: VoteAction,
    /// The process that the caller has observed.
    #[serde(flatten)]
    pub instance: TargetInstance,
    /// The caller's sequence number. The operator sends the `metadata.generation` that it planned the command from.
    #[serde(default)]
    pub generation: u32,
}

/// A reconfiguration: either `joining` and `leaving`, or `members`. `Id` is the type of server ids.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MembershipChange<Id = i64> {
    /// The config version that the change applies to, in hexadecimal; `None` applies it unconditionally.
    #[serde(default)]
    pub from_version: Option<String>,
    /// The `server.N=...` lines of the members to add or change.
    #[serde(default)]
    pub joining: Vec<String>,
    /// The server ids of the members to remove.
    #[serde(default = "Vec::new")]
    pub leaving: Vec<Id>,
    /// The `server.N=...` lines of all members. Unlike a joining line, they need no client port.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
}

/// Transfers the leadership to another voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TransferRequest {
    /// Time after which the leader abandons the transfer; `None` for the server's default.
    pub deadline_ms: Option<u64>,
    /// Server id of the new leader; `None` lets the leader choose.
    pub target: Option<i64>,
}

/// The outcome of a leadership transfer. `Id` is the type of server ids.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferReply<Id = i64> {
    /// The id of the new leader; `None` if the transfer failed.
    pub leader: Option<Id>,
    /// The reason why the transfer failed.
    pub error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Call;

    #[test]
    fn admin_requests_use_paths_and_bodies_that_earlier_releases_accept() {
        let vote = VoteRequest {
            action: VoteAction::Withdraw,
            instance: TargetInstance::new("l"),
            generation: 7,
        };
        let target = "/v1/migration?action=withdraw&life=l&generation=7";
        assert_eq!(Call::move_vote(&vote).target, target);
        for (deadline_ms, target, query) in [
            (None, Some(3), "target=3"),
            (Some(20), None, "deadlineMs=20"),
            (Some(20), Some(3), "deadlineMs=20&target=3"),
        ] {
            let call = Call::transfer(TransferRequest {
                deadline_ms,
                target,
            });
            assert_eq!(call.target, format!("/v1/leader/transfer?{query}"));
        }
        let change = MembershipChange {
            members: Vec::new(),
            from_version: Some("1f".into()),
            joining: Vec::new(),
            leaving: vec![2],
        };
        let body = r#"{"fromVersion":"1f","joining":[],"leaving":[2]}"#;
        assert_eq!(Call::reconfig(&change).body, body);
    }

    #[test]
    fn bootstrap_path_has_the_restored_parameter_only_after_a_restore() {
        let target = |restored: bool| {
            let request = BootstrapRequest {
                ensemble_id: Some("u".into()),
                instance: TargetInstance::new("l"),
                restored,
            };
            Call::bootstrap(&request).target
        };
        assert_eq!(target(false), "/v1/form?ensembleId=u&life=l");
        assert_eq!(target(true), "/v1/form?ensembleId=u&life=l&restored=true");
    }

    #[test]
    fn instance_id_query_parameter_is_optional_and_also_parsed_under_legacy_name() {
        for (query, ids) in [
            ("", &[][..]),
            ("&life=12", &["12"]),
            ("&instanceId=a&life=b&unknown=1", &["a", "b"]),
        ] {
            let text = format!("action=vote&generation=3&restored=true{query}");
            let vote: VoteRequest = serde_urlencoded::from_str(&text).unwrap();
            assert_eq!(
                (vote.generation, &Vec::from_iter(vote.instance.ids())[..]),
                (3, ids)
            );
            let bootstrap: BootstrapRequest = serde_urlencoded::from_str(&text).unwrap();
            assert_eq!(
                (bootstrap.restored, bootstrap.instance),
                (true, vote.instance)
            );
        }
    }
}
