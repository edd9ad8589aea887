//! The answer of `GET /v1/status`.
//!
//! Readers meet servers of every release, so a new field is an `Option`. `Id` is the type of server ids: those of a
//! `ZkEnsemble` fit into a `u8`.

use serde::{Deserialize, Serialize};

/// The answer of `/v1/status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StatusPage<Id = i64> {
    /// Version of the server.
    pub version: String,
    /// 0 in standalone mode.
    pub server_id: Id,
    /// Random text of this process: another one means that it has started again.
    #[serde(rename = "life")]
    pub instance_id: String,
    /// `quorate.ensembleId`.
    pub ensemble_id: Option<String>,
    /// looking, leader, follower, observer or standalone.
    pub role: String,
    /// election, discovery, synchronization or broadcast.
    pub phase: String,
    /// Whether clients are served.
    pub serving: bool,
    /// Whether it has all that it ever acknowledged: whole, lost or damaged. It has no vote unless whole.
    pub history: String,
    /// The zxid of a restored state that waits to become the data of this empty server.
    pub restored: Option<String>,
    /// Whether it is in no config that is in force: it follows without a vote.
    pub joining: bool,
    /// The migration that it takes part in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub migration: Option<MigrationPage<Id>>,
    /// Id of the leader.
    pub leader: Option<Id>,
    /// currentEpoch.
    pub epoch: u32,
    /// Last transaction handed to the log.
    pub zxid_logged: String,
    /// Last transaction known to be committed.
    pub zxid_committed: String,
    /// Last transaction applied.
    pub zxid_applied: String,
    /// Digest of the tree at `zxid_applied`, 16 hexadecimal digits.
    pub digest: String,
    /// Number of znodes.
    pub nodes: u64,
    /// Number of sessions.
    pub sessions: u64,
    /// Client connections here.
    pub connections: u64,
    /// Watches here.
    pub watches: u64,
    /// Requests under way here.
    pub outstanding: u64,
    /// The members.
    pub config: ConfigPage<Id>,
    /// The settings that change while the server runs; `None`: none do.
    pub settings: Option<SettingsPage>,
    /// As leader: the learners.
    pub learners: Vec<LearnerPage<Id>>,
    /// The election, while this server looks for a leader.
    pub election: Option<ElectionPage>,
    /// Failures of TLS or SASL with other servers in the last seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_failures: Option<Vec<String>>,
    /// The ids under which this server has refused a second running server in the last minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duplicate_ids: Option<Vec<i64>>,
    /// Since the process began.
    pub uptime_ms: u64,
}

impl<Id> StatusPage<Id> {
    /// Whether the server leads and serves.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.serving && matches!(self.role.as_str(), "leader" | "standalone")
    }
}

/// The membership that the member runs with.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConfigPage<Id = i64> {
    /// Hexadecimal.
    pub version: String,
    /// Ids of the voters.
    pub voters: Vec<Id>,
    /// Ids of the observers.
    pub observers: Vec<i64>,
    /// Whether a change of the members is under way.
    pub proposed: bool,
    /// Ids of the voters that it would make.
    pub proposed_voters: Vec<Id>,
    /// The lines of the config in force, one for each member.
    pub members: Vec<String>,
}

/// What is in force of the file with the settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SettingsPage {
    /// `quorate.settings.revision` of those in force.
    pub revision: String,
    /// Why those in the file are not taken.
    pub refused: Option<RefusalPage>,
    /// Keys whose new values wait for the next start.
    pub pending: Vec<String>,
}

/// Settings that are not taken.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RefusalPage {
    /// Their revision, where it could be read.
    pub revision: Option<String>,
    /// What is wrong, where, and what to write instead.
    pub error: String,
}

/// A learner as its leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LearnerPage<Id = i64> {
    /// Its server id.
    pub server_id: Id,
    /// Whether its acknowledgements count.
    pub voter: bool,
    /// Whether it finished synchronization.
    pub synced: bool,
    /// Proposals that are not committed and that it has not acknowledged.
    pub lag: u64,
    /// Transactions that it is not known to have.
    pub lag_txns: u64,
    /// Age of the oldest of them, ms; it grows while nothing is heard of the learner.
    pub lag_ms: u64,
    /// How it was synchronized; `None`: it has not been yet.
    pub synchronization: Option<SynchronizationPage>,
}

/// The migration in `/v1/status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MigrationPage<Id = i64> {
    /// The id of the old server whose place this one takes.
    pub server_id: Id,
    /// Whether it votes, or will after a restart. The old server must not run then.
    pub votes: bool,
    /// The generation of the last request that made it safe to start the old server.
    pub released: Option<i64>,
    /// Why it cannot be counted on as a voter.
    pub problem: Option<String>,
}

/// The `problem` of a new server that is restarting to take or give up its vote.
pub const RESTARTING: &str = "it is about to restart";

impl<Id> MigrationPage<Id> {
    /// Whether the server is restarting to take or give up its vote.
    #[must_use]
    pub fn is_restarting(&self) -> bool {
        self.problem.as_deref() == Some(RESTARTING)
    }
}

/// An election.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ElectionPage {
    /// Its round.
    pub round: i64,
    /// For how long this server looks for a leader, ms.
    pub looking_ms: u64,
    /// The voters.
    pub voters: Vec<VoterPage>,
}

/// A voter in an election.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VoterPage {
    /// Its server id.
    pub server_id: i64,
    /// looking, leader, follower or observer, as it said last; `None`: it said nothing in this election.
    pub role: Option<String>,
    /// In which round it voted.
    pub round: Option<i64>,
    /// For whom.
    pub votes_for: Option<i64>,
    /// currentEpoch of that one.
    pub epoch: Option<u32>,
    /// Its last transaction.
    pub zxid: Option<String>,
    /// For how long it has not been reached, ms; `None`: it is.
    pub unreachable_ms: Option<u64>,
}

/// How the leader synchronized a learner.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SynchronizationPage {
    /// DIFF, DIFF from the log, TRUNC or SNAP.
    pub how: String,
    /// Transactions that it was sent.
    pub txns: u64,
    /// Bytes of them, or of the snapshot.
    pub bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a server of the first release answers.
    const RELEASED: &str = r#"{"version":"0.1.0","serverId":2,"life":"x","ensembleId":"u","role":"leader",
        "phase":"broadcast","serving":true,"history":"whole","joining":false,"leader":2,"epoch":3,
        "zxidLogged":"0x300000005","zxidCommitted":"0x300000005","zxidApplied":"0x300000005",
        "digest":"00000000000000ff","nodes":5,"sessions":0,"connections":0,"watches":0,"outstanding":0,
        "config":{"version":"200000001","voters":[1,2,3],"observers":[],"proposed":false,"proposedVoters":[],
        "members":[]},"settings":{"revision":"0f","refused":null,"pending":[]},
        "learners":[{"serverId":1,"voter":true,"synced":true,"lag":4,"lagTxns":7,"lagMs":90}],"uptimeMs":1}"#;

    #[test]
    fn the_status_of_a_released_server_is_read() {
        let page: StatusPage<u8> = serde_json::from_str(RELEASED).unwrap();
        assert!(page.leads());
        assert_eq!((page.server_id, page.instance_id.as_str()), (2, "x"));
        assert_eq!((page.restored, page.migration), (None, None));
        assert_eq!(page.learners.first().map(|l| l.lag_txns), Some(7));
    }

    #[test]
    fn a_status_without_its_history_is_refused() {
        let text = RELEASED.replace(r#""history":"whole","#, "");
        let error = serde_json::from_str::<StatusPage>(&text).unwrap_err();
        assert!(error.to_string().contains("history"), "{error}");
    }
}
