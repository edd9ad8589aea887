//! Parameters and replies of the `POST` routes that change an ensemble.
//!
//! Every request type denies unknown fields: a server that ignored a parameter might skip the check that it asks for.

use serde::{Deserialize, Serialize};

/// `POST` with the query [`BootstrapRequest`].
pub const BOOTSTRAP_PATH: &str = "/v1/bootstrap";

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

/// Allows a server with an empty data directory to vote in a new ensemble.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BootstrapRequest {
    /// Id of the ensemble being bootstrapped. The server refuses a request without one.
    pub ensemble_id: Option<String>,
    /// The process whose data directory the caller has seen to be empty; `None` for any process.
    pub instance_id: Option<String>,
    /// Whether the server starts from a restored backup.
    #[serde(default)]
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
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct VoteRequest {
    /// The command to execute.
    pub action: VoteAction,
    /// The process that the caller has observed; `None` for any process.
    pub instance_id: Option<String>,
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
#[serde(rename_all = "camelCase", deny_unknown_fields)]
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
    fn admin_requests_have_the_documented_paths_and_bodies() {
        let bootstrap = BootstrapRequest {
            ensemble_id: Some("u".into()),
            instance_id: Some("l".into()),
            restored: true,
        };
        let target = "/v1/bootstrap?ensembleId=u&instanceId=l&restored=true";
        assert_eq!(Call::bootstrap(&bootstrap).target, target);
        let vote = VoteRequest {
            action: VoteAction::Withdraw,
            instance_id: Some("l".into()),
            generation: 7,
        };
        let target = "/v1/migration?action=withdraw&instanceId=l&generation=7";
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
}
