//! The parts of a server's `GET /v1/status` response that the operator bases its decisions on.

use std::collections::BTreeSet;
use std::fmt;

use quorate_admin::capacity::CapacityPage;
use quorate_admin::status::{
    BlockerPage, LeaderChangePage, LearnerPage, LineagePage, MigrationPage, SettingsPage,
    StatusPage,
};
use quorate_admin::{History, Role};
use quorate_crd::MemberRole;
use serde::Deserialize;
use serde::de::Error as _;
use serde::de::value::Error;
use sha2::{Digest, Sha256};
use zk_wire::{Epoch, Zxid};

use super::version::is_previous_release;

/// Version of a dynamic config: the zxid of the reconfiguration that created it, or 0 for the initial config.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigVersion(pub u64);

impl fmt::Display for ConfigVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl ConfigVersion {
    /// Parses the hexadecimal form, without a `0x` prefix, that servers and the status use.
    pub fn parse(text: &str) -> Option<Self> {
        u64::from_str_radix(text, 16).ok().map(Self)
    }

    /// Returns the version of a forced config, given the highest known epoch; `None` if the epochs are exhausted.
    /// `origin` must be unique to the fork, and the same in every reconcile that plans it.
    pub fn forked(highest: u64, origin: &str) -> Option<Self> {
        let entropy = u64::from_be_bytes(*Sha256::digest(origin).first_chunk()?);
        let epoch = Epoch(highest.try_into().ok()?).fork(entropy)?;
        Some(Self(u64::from(epoch.0) << 32))
    }

    /// Whether a fork lies between the config `before` and this one. The side that forked may have missed some epochs,
    /// so the distance can be a little less than the leap.
    pub fn is_forked_since(self, before: Self) -> bool {
        self.epoch() > before.epoch() + u64::from(Epoch::RECOVERY_GAP / 2)
    }

    /// Returns the epoch in which the config was created.
    pub fn epoch(self) -> u64 {
        self.0 >> 32
    }

    /// Whether a reconfiguration created the config. The version of an initial config is 0, or the start of an epoch.
    pub fn is_of_reconfiguration(self) -> bool {
        self.0 & 0xffff_ffff != 0
    }
}

/// A server's self-reported status, parsed from `GET /v1/status`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "StatusPage<u8>")]
pub struct MemberReport {
    /// The id under which the server currently runs.
    pub server_id: u8,
    /// Random id of the server process; changes on every restart.
    pub instance_id: String,
    /// The value by which the process is recognized among its leader's learners. Servers of 0.4.0 report none.
    pub instance_hash: Option<String>,
    /// The `quorate.ensembleId` in the server's settings.
    pub ensemble_id: Option<String>,
    /// The lineage of the server's history, once a quorum has confirmed one.
    pub lineage: Option<LineagePage>,
    /// The server's current role in the ensemble.
    pub role: Role,
    /// Whether the server is serving clients. False in read-only mode and in an unknown role, so that such a server
    /// never counts towards a quorum.
    pub serving: bool,
    /// Id of the leader, as far as this server knows.
    pub leader: Option<u8>,
    /// The server's current epoch; 0 before the first election.
    pub epoch: u32,
    /// Whether the server still has every transaction that it acknowledged.
    pub history: History,
    /// The reason for which the server stays out of service to protect data, if any.
    pub blocker: Option<BlockerPage>,
    /// Zxid of the last logged transaction. In a damaged history, the last readable one.
    pub zxid_logged: Zxid,
    /// Zxid of the last transaction that the server knows to be committed.
    pub zxid_committed: Zxid,
    /// On a leader, the number of proposals that its own disk has not flushed.
    pub disk_lag_txns: u64,
    /// Age in ms of the oldest of those proposals.
    pub disk_lag_ms: u64,
    /// Last zxid of a restored backup that the server has not adopted as its data yet.
    pub restored: Option<Zxid>,
    /// The server's migration state, if it is a new server in a live migration.
    pub migration: Option<ReportedMigration>,
    /// The ensemble's membership as this server knows it.
    pub config: ReportedConfig,
    /// State of the server's reloadable settings; `None` if it does not reload settings at runtime.
    pub settings: Option<SettingsPage>,
    /// The state of each learner if this server is the leader; otherwise empty.
    pub learners: Vec<Learner>,
    /// A recent TLS or SASL failure on a connection to another server. For a server that has no member list yet, the
    /// problems of all its seeds.
    pub peer_failure: Option<String>,
    /// A server id for which this server recently rejected a second running server.
    pub duplicate_id: Option<i64>,
    /// The size of the data beside its limits; `None` for an external server.
    pub capacity: Option<CapacityPage>,
    /// The latest epochs in which the server process has served, with their leaders and causes.
    pub leader_changes: Vec<LeaderChangePage>,
    /// Whether new sessions get secret passwords. Servers of 0.4.0 do not report it.
    pub protects_sessions: Option<bool>,
    /// The server's release. The text is not sanitized.
    pub version: String,
}

impl TryFrom<StatusPage<u8>> for MemberReport {
    type Error = Error;

    fn try_from(page: StatusPage<u8>) -> Result<Self, Error> {
        let serving = page.is_known_to_serve();
        let config = page.config;
        let has_no_list = config.voters.is_empty();
        let failures = page.peer_failures.unwrap_or_default();
        let version = ConfigVersion::parse(&config.version)
            .or((has_no_list && config.version.is_empty()).then(ConfigVersion::default))
            .ok_or_else(|| Error::custom(format!("{:?} is not a version", config.version)))?;
        Ok(Self {
            server_id: page.server_id,
            instance_id: page.instance_id,
            instance_hash: page.instance_hash,
            ensemble_id: page.ensemble_id,
            lineage: page.lineage,
            serving,
            role: page.role,
            leader: page.leader,
            epoch: page.epoch,
            history: page.history,
            blocker: page.blocker,
            zxid_logged: page.zxid_logged,
            zxid_committed: page.zxid_committed,
            disk_lag_txns: page.disk_lag_txns,
            disk_lag_ms: page.disk_lag_ms,
            restored: page.restored,
            peer_failure: match has_no_list && !failures.is_empty() {
                true => Some(failures.join("; ")),
                false => failures.into_iter().next(),
            },
            duplicate_id: page.duplicate_ids.into_iter().flatten().next(),
            capacity: Some(page.capacity),
            protects_sessions: page.protects_sessions,
            version: page.version,
            leader_changes: page.leader_changes.unwrap_or_default(),
            migration: page.migration,
            config: ReportedConfig {
                version,
                voters: config.voters.into_iter().collect(),
                proposed: config.proposed,
                proposed_voters: config.proposed_voters.into_iter().collect(),
                members: config.members,
            },
            settings: page.settings,
            learners: page.learners,
        })
    }
}

impl MemberReport {
    /// Returns the server id that belongs to the server's pod. During a migration, `server_id` may differ from it.
    pub fn own_id(&self) -> u8 {
        let migration = self.migration.as_ref();
        migration.map_or(self.server_id, |migration| migration.server_id)
    }

    /// Whether the server is of the release before this operator's.
    pub fn is_previous_release(&self) -> bool {
        is_previous_release(&self.version)
    }

    /// Whether the server claims to lead, or runs standalone.
    pub fn leads(&self) -> bool {
        self.role.leads()
    }

    /// Whether `id` is this server, or a learner that it reports as synchronized.
    pub fn confirms(&self, id: u8) -> bool {
        let mut learners = self.learners.iter();
        id == self.server_id || learners.any(|learner| learner.server_id == id && learner.synced)
    }

    /// Returns the server's role in the status of the `ZkEnsemble`.
    pub fn member_role(&self) -> MemberRole {
        match self.role {
            Role::Looking => MemberRole::Looking,
            Role::Leader | Role::Standalone => MemberRole::Leader,
            Role::Follower => MemberRole::Follower,
            Role::Observer => MemberRole::Observer,
            Role::ReadOnly | Role::Other(_) => MemberRole::Unknown,
        }
    }

    /// Whether the server refuses a leader that lacks its committed transactions.
    pub fn refuses_leader(&self) -> bool {
        self.blocker.as_ref().is_some_and(BlockerPage::is_conflict)
    }

    /// Whether the server's blocker has `reason`, one of the constants of [`BlockerPage`].
    pub fn is_blocked_by(&self, reason: &str) -> bool {
        self.blocker.as_ref().is_some_and(|b| b.reason == reason)
    }

    /// Whether the server has given way to another side of the ensemble, so that its config has no authority.
    pub fn has_yielded(&self) -> bool {
        self.is_blocked_by(BlockerPage::YIELDED)
    }

    /// Returns the highest epoch in the server's history or config.
    pub fn highest_epoch(&self) -> u64 {
        let logged = self.zxid_logged.as_u64() >> 32;
        (logged.max(self.epoch.into())).max(self.config.version.epoch())
    }

    /// Whether the server's volume has no data, not even damaged files.
    pub fn is_empty(&self) -> bool {
        self.history == History::Lost
    }

    /// Whether the server has no state to lose: its epoch is 0 and it has logged no transaction.
    pub fn is_blank(&self) -> bool {
        self.epoch == 0 && self.zxid_logged == Zxid::ZERO
    }
}

/// The migration state that a new server reports during a live migration.
pub type ReportedMigration = MigrationPage<u8>;

/// The dynamic config as one server reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportedConfig {
    /// Version of the active config.
    pub version: ConfigVersion,
    /// Server ids of the voters in the active config.
    pub voters: BTreeSet<u8>,
    /// Whether a reconfiguration is proposed but not yet committed.
    pub proposed: bool,
    /// Server ids of the voters in the proposed config.
    pub proposed_voters: BTreeSet<u8>,
    /// The `server.N=...` lines of the active config.
    pub members: Vec<String>,
}

/// The leader's view of one follower or observer.
pub type Learner = LearnerPage<u8>;

#[cfg(test)]
pub(super) mod tests {
    use quorate_admin::status::{ConfigPage, RefusalPage};

    use super::*;

    /// A status page in which server 2 reports itself as the leader.
    pub(in crate::members) fn leader_page() -> StatusPage<u8> {
        StatusPage {
            server_id: 2,
            role: Role::Leader,
            leader: Some(2),
            epoch: 3,
            history: History::Whole,
            zxid_logged: Zxid::from_u64(0x3_0000_0005),
            config: ConfigPage {
                version: "200000001".into(),
                voters: vec![1, 2, 3],
                proposed: true,
                proposed_voters: vec![1, 2],
                ..ConfigPage::default()
            },
            ..StatusPage::default()
        }
    }

    fn read(change: impl FnOnce(&mut StatusPage<u8>)) -> Result<MemberReport, Error> {
        let mut page = leader_page();
        change(&mut page);
        page.try_into()
    }

    #[test]
    fn leader_status_page_parses_to_its_server_id_role_and_membership() {
        let report = read(|_| ()).unwrap();
        assert_eq!((report.server_id, &report.role), (2, &Role::Leader));
        assert_eq!(report.config.version, ConfigVersion(0x2_0000_0001));
        assert_eq!(report.config.voters, BTreeSet::from([1, 2, 3]));
        assert_eq!(report.config.proposed_voters, BTreeSet::from([1, 2]));
        assert!(report.config.proposed && !report.is_blank());
        let lost = read(|page| page.history = History::Lost).unwrap();
        assert_eq!(lost.history, History::Lost);
    }

    #[test]
    fn report_includes_the_settings_and_learners_of_the_status_page() {
        assert_eq!(read(|_| ()).unwrap().settings, None);
        let settings = SettingsPage {
            revision: "0f".into(),
            refused: Some(RefusalPage {
                revision: Some("1e".into()),
                error: "zoo.cfg: bad".into(),
            }),
            pending: vec!["snapCount".into()],
        };
        let report = read(|page| {
            page.settings = Some(settings.clone());
            page.learners.push(Learner {
                lag: 4,
                ..Learner::default()
            });
        })
        .unwrap();
        assert_eq!(report.settings, Some(settings));
        assert_eq!(report.learners.first().map(|l| l.lag), Some(4));
    }

    #[test]
    fn malformed_config_version_is_rejected_with_its_value() {
        let refused = read(|page| page.config.version = "odd".into());
        assert!(refused.unwrap_err().to_string().contains("odd"));
    }

    #[test]
    fn a_server_with_an_unknown_role_and_history_is_read_and_does_not_count_as_serving() {
        let report = read(|page| {
            (page.role, page.history, page.serving) = ("odd".into(), "odd".into(), true);
        });
        let report = report.unwrap();
        assert!(!report.serving && !report.leads() && !report.is_empty());
        assert_eq!(
            (report.epoch, report.member_role()),
            (3, MemberRole::Unknown)
        );
    }

    #[test]
    fn server_with_a_known_role_and_an_unknown_history_does_not_count_as_serving() {
        let report = read(|page| (page.history, page.serving) = ("odd".into(), true));
        assert!(!report.unwrap().serving);
    }

    #[test]
    fn server_counts_as_having_no_data_only_with_epoch_0_and_zxid_0() {
        let is_blank = |epoch: u32, zxid: u64| {
            let report =
                read(|page| (page.epoch, page.zxid_logged) = (epoch, Zxid::from_u64(zxid)));
            report.unwrap().is_blank()
        };
        assert!(is_blank(0, 0));
        assert!(!is_blank(1, 0));
        assert!(!is_blank(0, 0x1_0000_0001));
    }
}
