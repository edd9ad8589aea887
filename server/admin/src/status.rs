//! Response types of `GET /v1/status`.
//!
//! Clients also parse the responses of the previous release, so a new field must be an `Option`. The type parameter
//! `Id` is the type of server ids; the ids of a `ZkEnsemble` fit in a `u8`.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::capacity::CapacityPage;
use crate::values::{optional_zxid, zxid};
use crate::{History, Role, Zxid};

/// `GET` returns the [`StatusPage`], or status 503 while the server loads its data.
pub const STATUS_PATH: &str = "/v1/status";

/// Response body of `GET /v1/status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StatusPage<Id = i64> {
    /// Quorate version that the server runs.
    pub version: String,
    /// The server's id (`myid`); 0 in standalone mode.
    pub server_id: Id,
    /// Random id of the server process. A changed value means that the server has restarted.
    pub instance_id: String,
    /// The value by which this process is recognized among the `learners` of its leader.
    pub instance_hash: Option<String>,
    /// Value of the `quorate.ensembleId` setting.
    pub ensemble_id: Option<String>,
    /// The server's role.
    pub role: Role,
    /// The server's Zab phase: `election`, `discovery`, `synchronization` or `broadcast`.
    pub phase: String,
    /// Whether the server is serving clients.
    pub serving: bool,
    /// Whether the server still has every transaction that it acknowledged.
    pub history: History,
    /// The reason for which the server stays out of service to protect data, if any.
    pub blocker: Option<BlockerPage>,
    /// The lineage of the server's history; `None` until a quorum has confirmed one.
    pub lineage: Option<LineagePage>,
    /// The restores and forced recoveries of the history, oldest first.
    pub forks: Vec<ForkPage>,
    /// Zxid of a restored backup that is waiting to be installed as the data of this empty server.
    #[serde(default, with = "optional_zxid")]
    pub restored: Option<Zxid>,
    /// Whether the server is a joining member: it is not in the active config yet and follows without a vote.
    pub joining: bool,
    /// State of the migration from an old ensemble, if this server is part of one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration: Option<MigrationPage<Id>>,
    /// Server id of the current leader, if known.
    pub leader: Option<Id>,
    /// The server's `currentEpoch`.
    pub epoch: u32,
    /// Zxid of the last transaction submitted to the transaction log.
    #[serde(with = "zxid")]
    pub zxid_logged: Zxid,
    /// Zxid of the last transaction known to be committed.
    #[serde(with = "zxid")]
    pub zxid_committed: Zxid,
    /// Zxid of the last transaction applied to the data tree.
    #[serde(with = "zxid")]
    pub zxid_applied: Zxid,
    /// Digest of the data tree at `zxid_applied`, as 16 hexadecimal digits.
    pub digest: String,
    /// Number of znodes.
    pub nodes: u64,
    /// Number of sessions.
    pub sessions: u64,
    /// Number of client connections to this server.
    pub connections: u64,
    /// Number of watches registered on this server.
    pub watches: u64,
    /// Number of client requests in progress on this server.
    pub outstanding: u64,
    /// The size of the data beside its limits.
    pub capacity: CapacityPage,
    /// The ensemble membership as this server knows it.
    pub config: ConfigPage<Id>,
    /// State of the runtime-reloadable settings; `None` if `quorate.settings.revision` is not set.
    pub settings: Option<SettingsPage>,
    /// `clientPort` in the settings file as last read; `None` without it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configured_client_port: Option<u16>,
    /// The connected followers and observers. Empty unless this server is the leader.
    pub learners: Vec<LearnerPage<Id>>,
    /// On a leader, the number of proposals that its own disk has not flushed.
    pub disk_lag_txns: u64,
    /// Age in ms of the oldest of those proposals.
    pub disk_lag_ms: u64,
    /// State of the leader election; present only while this server is looking for a leader.
    pub election: Option<ElectionPage>,
    /// The latest epochs in which this process has served, newest first; `None` for a standalone server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader_changes: Option<Vec<LeaderChangePage>>,
    /// TLS or SASL failures on connections with other servers in the last ten seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_failures: Option<Vec<String>>,
    /// Server ids for which this server rejected a second running instance in the last minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duplicate_ids: Option<Vec<i64>>,
    /// Whether new sessions get passwords that no other client can compute.
    pub protects_sessions: Option<bool>,
    /// Faults of the configuration with which the server runs, each with its remedy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problems: Option<Vec<String>>,
    /// Time since the server process started, in ms.
    pub uptime_ms: u64,
}

impl<Id> StatusPage<Id> {
    /// Whether the server is serving clients as the leader or as a standalone server.
    #[must_use]
    pub fn is_serving_leader(&self) -> bool {
        self.serving && self.role.leads()
    }

    /// Whether the server is serving writes, in a role and with a history that this version can judge.
    #[must_use]
    pub fn is_known_to_serve(&self) -> bool {
        self.serving
            && !matches!(self.role, Role::ReadOnly | Role::Other(_))
            && !matches!(self.history, History::Other(_))
    }
}

/// The reason for which a server stays out of service to protect data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BlockerPage {
    /// One of the constants of this type.
    pub reason: String,
    /// The cause and the remedies, as in the server's log.
    pub message: String,
    /// The shell command that accepts the loss, with this server's data directory. Empty if it does not apply.
    pub command: String,
    /// In a conflict, the id of the refused leader. For a duplicate id, that of the refusing leader.
    pub leader: Option<i64>,
    /// In a conflict, the last transaction that this server knows to be committed.
    #[serde(default, with = "optional_zxid")]
    pub zxid_committed: Option<Zxid>,
    /// In a conflict with the leader of a forced recovery, the last zxid that both histories share.
    #[serde(default, with = "optional_zxid")]
    pub zxid_forked: Option<Zxid>,
    /// The server of another site that this one waits for, or a voter with another history.
    pub other_server: Option<i64>,
    /// If a witness is missing, the running voters that are empty or damaged.
    pub incomplete: Vec<i64>,
    /// If a witness is missing, the voters that do not take part in the election.
    pub absent: Vec<i64>,
}

impl BlockerPage {
    /// The server refuses a leader that lacks its committed transactions.
    pub const CONFLICT: &str = "conflict";
    /// A quorum is running, but only with servers that may have lost data.
    pub const MISSING_WITNESS: &str = "missing-witness";
    /// A quorum is running, but its voters have the histories of different ensembles.
    pub const SPLIT_HISTORY: &str = "split-history";
    /// The leader has refused the server, because another running process has its id.
    pub const DUPLICATE_ID: &str = "duplicate-id";
    /// The server's forced config has no authority, because another side of the ensemble serves clients.
    pub const YIELDED: &str = "yielded";
    /// The server does not start, because another site may have continued the history without it.
    pub const AWAITING_SITE: &str = "awaiting-site";

    /// Whether the server refuses its leader, and so may have the only copy of committed transactions.
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        self.reason == Self::CONFLICT
    }

    /// Whether the server waits for a site that does not answer, so that a person may confirm that it was not promoted.
    #[must_use]
    pub fn awaits_silent_site(&self) -> bool {
        self.reason == Self::AWAITING_SITE && !self.command.is_empty()
    }
}

/// Identifies all histories that descend from one founding or one restore of an ensemble.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineagePage {
    /// A random number, as 16 hexadecimal digits.
    pub id: String,
    /// Whether a transaction has been committed in this lineage. Until then, the id may still change.
    #[serde(rename = "final")]
    pub is_final: bool,
}

/// A point at which a person has continued a history without transactions that may have been committed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkPage {
    /// A random number, as 16 hexadecimal digits.
    pub id: String,
    /// [`Self::RESTORE`] or [`Self::FORCED_RECOVERY`].
    pub kind: String,
    /// The last zxid that both branches share.
    #[serde(with = "zxid")]
    pub zxid: Zxid,
    /// The first epoch of the new branch.
    pub epoch: u32,
}

impl ForkPage {
    /// A backup was restored.
    pub const RESTORE: &str = "restore";
    /// A config was forced after the loss of a quorum.
    pub const FORCED_RECOVERY: &str = "forced-recovery";
}

/// A server's active membership config, and any pending change to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConfigPage<Id = i64> {
    /// Config version, in hexadecimal.
    pub version: String,
    /// Ids of the voters.
    pub voters: Vec<Id>,
    /// Ids of the observers.
    pub observers: Vec<i64>,
    /// Whether a reconfiguration is proposed but not yet committed.
    pub proposed: bool,
    /// Ids of the voters in the proposed config; empty if no reconfiguration is in progress.
    pub proposed_voters: Vec<Id>,
    /// The `server.N=` lines of the active config.
    pub members: Vec<String>,
}

/// Reload state of a server's settings file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SettingsPage {
    /// `quorate.settings.revision` of the active settings.
    pub revision: String,
    /// Set if the server rejected the current content of the settings file.
    pub refused: Option<RefusalPage>,
    /// Keys whose changed values take effect only after a restart.
    pub pending: Vec<String>,
}

/// A settings revision that the server rejected, and the reason.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RefusalPage {
    /// Revision of the rejected settings, if it could be read.
    pub revision: Option<String>,
    /// Error message with the problem, its location and a suggested fix.
    pub error: String,
}

/// Replication state of a follower or observer, as reported by the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LearnerPage<Id = i64> {
    /// The learner's server id.
    pub server_id: Id,
    /// The [`StatusPage::instance_hash`] of the learner's process; `None` for an Apache server.
    pub instance_hash: Option<String>,
    /// The address from which the learner has connected.
    pub address: Option<IpAddr>,
    /// Whether the learner's acknowledgements count towards the quorum.
    pub voter: bool,
    /// Whether the learner has finished synchronizing with the leader.
    pub synced: bool,
    /// Number of uncommitted proposals that the learner has not acknowledged.
    pub lag: u64,
    /// Number of transactions that the learner has not confirmed receiving.
    pub lag_txns: u64,
    /// Age in ms of the oldest transaction that the learner has not confirmed. Keeps growing while the learner is
    /// unresponsive.
    pub lag_ms: u64,
    /// Method and size of the learner's synchronization; `None` if it has not been synchronized yet.
    pub synchronization: Option<SynchronizationPage>,
}

/// The `migration` section of `/v1/status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MigrationPage<Id = i64> {
    /// Id of the old ensemble's server that this server replaces.
    pub server_id: Id,
    /// Whether this server votes, or will vote after its restart. If true, the old server with the same id must not
    /// run.
    pub votes: bool,
    /// Sequence number of the last completed `release` request, if any. The operator sends this request during a
    /// rollback; once it completes, the old server that this server replaces may safely start again.
    pub released: Option<i64>,
    /// Reason why this server cannot currently be relied on as a voter, if any.
    pub problem: Option<String>,
}

/// Value of [`MigrationPage::problem`] while a migrating server restarts to gain or give up its vote.
pub const RESTARTING: &str = "it is about to restart";

impl<Id> MigrationPage<Id> {
    /// Whether the server is restarting to gain or give up its vote.
    #[must_use]
    pub fn is_restarting(&self) -> bool {
        self.problem.as_deref() == Some(RESTARTING)
    }
}

/// A leader election in progress, as seen by the reporting server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ElectionPage {
    /// The current election round.
    pub round: i64,
    /// Time that this server has spent looking for a leader, in ms.
    pub looking_ms: u64,
    /// The last known vote and the reachability of each voter.
    pub voters: Vec<VoterPage>,
    /// The cause and the remedy if too few voters take part, as in the server's log.
    pub problem: Option<String>,
}

/// The election or leadership transfer after which a server first served in an epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LeaderChangePage {
    /// The epoch, which identifies the change on all servers.
    pub epoch: u32,
    /// Server id of the epoch's leader, which may also have led the previous epoch.
    pub leader: i64,
    /// Why this server looked for a leader, as in the label `cause` of `zk_elections_total`.
    pub cause: String,
    /// Time at which this server chose the leader, in ms since the Unix epoch.
    pub at_ms: i64,
}

/// The last known vote and the reachability of one voter during an election.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VoterPage {
    /// The voter's server id.
    pub server_id: i64,
    /// The role that the voter last reported; `None` if it has sent no notification in this election.
    pub role: Option<Role>,
    /// Election round of the voter's last vote.
    pub round: Option<i64>,
    /// Server id of the candidate that the voter voted for.
    pub votes_for: Option<i64>,
    /// `currentEpoch` of the candidate that the voter voted for.
    pub epoch: Option<u32>,
    /// Last zxid of the candidate that the voter voted for.
    #[serde(default, with = "optional_zxid")]
    pub zxid: Option<Zxid>,
    /// Time for which the voter has been unreachable, in ms; `None` if it is reachable.
    pub unreachable_ms: Option<u64>,
}

/// Method and size of a learner's synchronization with the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SynchronizationPage {
    /// Synchronization method: `DIFF`, `DIFF from the log`, `TRUNC` or `SNAP`.
    pub how: String,
    /// Number of transactions sent to the learner.
    pub txns: u64,
    /// Size in bytes of the transactions or the snapshot sent to the learner.
    pub bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_and_unknown_role_and_history_values_round_trip_through_json() {
        for (role, history, names) in [
            (Role::Looking, History::Whole, ["looking", "whole"]),
            (Role::Follower, History::Lost, ["follower", "lost"]),
            (Role::Observer, History::Damaged, ["observer", "damaged"]),
            (Role::Standalone, History::Whole, ["standalone", "whole"]),
            (Role::ReadOnly, History::Whole, ["read-only", "whole"]),
            (
                Role::Other("witness".into()),
                History::Other("partial".into()),
                ["witness", "partial"],
            ),
        ] {
            let mut json = serde_json::to_value(StatusPage::<i64>::default()).unwrap();
            (json["role"], json["history"]) = (names[0].into(), names[1].into());
            let page: StatusPage = serde_json::from_value(json).unwrap();
            assert_eq!((&page.role, &page.history), (&role, &history));
            let written = serde_json::to_value(page).unwrap();
            assert_eq!([&written["role"], &written["history"]], names);
        }
    }

    #[test]
    fn an_optional_zxid_is_a_hexadecimal_string_or_null_or_missing() {
        let json = concat!(
            r#"{"serverId":1,"role":null,"round":null,"votesFor":null,"#,
            r#""epoch":null,"zxid":"0x1f","unreachableMs":null}"#
        );
        let voter: VoterPage = serde_json::from_str(json).unwrap();
        assert_eq!(voter.zxid, Some(Zxid::from_u64(0x1f)));
        assert_eq!(serde_json::to_string(&voter).unwrap(), json);
        for json in [r#"{"serverId":1}"#, r#"{"serverId":1,"zxid":null}"#] {
            assert_eq!(serde_json::from_str::<VoterPage>(json).unwrap().zxid, None);
        }
    }

    #[test]
    fn status_json_without_history_field_fails_to_deserialize() {
        let text = serde_json::to_string(&StatusPage::<i64>::default()).unwrap();
        let text = text.replace(r#""history":"#, r#""other":"#);
        let error = serde_json::from_str::<StatusPage>(&text).unwrap_err();
        assert!(error.to_string().contains("history"), "{error}");
    }
}
