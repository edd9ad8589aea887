//! What a server says about itself: the fields of `GET /v1/status` that the operator decides by.

use std::collections::BTreeSet;
use std::fmt;

use quorate_admin::status::{LearnerPage, MigrationPage, SettingsPage, StatusPage};
use quorate_crd::MemberRole;
use serde::Deserialize;
use serde::de::Error as _;
use serde::de::value::{Error, StrDeserializer};

/// Version of a membership: the zxid of the transaction that made it; 0 for the one that an
/// ensemble began with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigVersion(pub u64);

impl fmt::Display for ConfigVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl ConfigVersion {
    /// Reads it as the servers and the status write it: hexadecimal, without a prefix.
    pub fn parse(text: &str) -> Option<Self> {
        u64::from_str_radix(text, 16).ok().map(Self)
    }
}

/// What a server says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "StatusPage<u8>")]
pub struct MemberReport {
    /// Its own id.
    pub server_id: u8,
    /// A random text that each process of it has for itself.
    pub instance_id: String,
    /// What it does.
    pub role: ReportedRole,
    /// Whether it serves clients.
    pub serving: bool,
    /// The server that it takes for the leader.
    pub leader: Option<u8>,
    /// Its current epoch; 0 before the first election.
    pub epoch: u32,
    /// Whether it has all that it ever acknowledged.
    pub history: History,
    /// The last transaction in its log, `0x` and hexadecimal digits.
    pub zxid_logged: String,
    /// The last transaction in the data that was restored for it and that it has not taken yet.
    pub restored: Option<String>,
    /// The migration that it takes part in.
    pub migration: Option<ReportedMigration>,
    /// The members, as it knows them.
    pub config: ReportedConfig,
    /// Which settings are in force; `None`: it takes none while it runs.
    pub settings: Option<SettingsPage>,
    /// The learners as the leader sees them; empty elsewhere.
    pub learners: Vec<Learner>,
    /// A recent failure of TLS or SASL with another server.
    pub peer_failure: Option<String>,
    /// An id under which it has recently refused a second server.
    pub duplicate_id: Option<i64>,
}

impl TryFrom<StatusPage<u8>> for MemberReport {
    type Error = Error;

    fn try_from(page: StatusPage<u8>) -> Result<Self, Error> {
        let config = page.config;
        let version = ConfigVersion::parse(&config.version)
            .ok_or_else(|| Error::custom(format!("{:?} is not a version", config.version)))?;
        Ok(Self {
            server_id: page.server_id,
            instance_id: page.instance_id,
            role: ReportedRole::deserialize(StrDeserializer::<Error>::new(&page.role))?,
            serving: page.serving,
            leader: page.leader,
            epoch: page.epoch,
            history: History::deserialize(StrDeserializer::<Error>::new(&page.history))?,
            zxid_logged: page.zxid_logged,
            restored: page.restored,
            peer_failure: page.peer_failures.into_iter().flatten().next(),
            duplicate_id: page.duplicate_ids.into_iter().flatten().next(),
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
    /// The id that follows from its pod.
    pub fn own_id(&self) -> u8 {
        let migration = self.migration.as_ref();
        migration.map_or(self.server_id, |migration| migration.server_id)
    }

    /// Whether there is nothing in it that could be lost: no transaction, and no promise.
    pub fn is_blank(&self) -> bool {
        let zxid = self.zxid_logged.trim_start_matches("0x");
        self.epoch == 0 && !zxid.is_empty() && zxid.bytes().all(|b| b == b'0')
    }
}

/// A new server in a migration.
pub type ReportedMigration = MigrationPage<u8>;

/// The members as a server knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportedConfig {
    /// Version of the config in force.
    pub version: ConfigVersion,
    /// Ids of the voters.
    pub voters: BTreeSet<u8>,
    /// Whether another config is proposed and not in force yet.
    pub proposed: bool,
    /// Ids of the voters in that one.
    pub proposed_voters: BTreeSet<u8>,
    /// The lines of the config in force, one for each server.
    pub members: Vec<String>,
}

/// Whether a server has all that it ever acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum History {
    /// It has.
    #[default]
    Whole,
    /// Its volume is empty and nobody said that it should be; it has no vote.
    Lost,
    /// Its files are damaged; it has no vote.
    Damaged,
}

/// One learner as its leader sees it.
pub type Learner = LearnerPage<u8>;

/// The role as the server names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReportedRole {
    /// Looks for a leader.
    Looking,
    /// Leads.
    Leader,
    /// Follows.
    Follower,
    /// Follows without a vote.
    Observer,
    /// Runs alone.
    Standalone,
}

impl From<ReportedRole> for MemberRole {
    fn from(role: ReportedRole) -> Self {
        match role {
            ReportedRole::Looking => Self::Looking,
            ReportedRole::Leader | ReportedRole::Standalone => Self::Leader,
            ReportedRole::Follower => Self::Follower,
            ReportedRole::Observer => Self::Observer,
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use quorate_admin::status::{ConfigPage, RefusalPage};

    use super::*;

    /// The status of server 2, which leads.
    pub(in crate::members) fn leader_page() -> StatusPage<u8> {
        StatusPage {
            server_id: 2,
            role: "leader".into(),
            leader: Some(2),
            epoch: 3,
            history: "whole".into(),
            zxid_logged: "0x300000005".into(),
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
    fn status_of_a_leader_is_read() {
        let report = read(|_| ()).unwrap();
        assert_eq!((report.server_id, report.role), (2, ReportedRole::Leader));
        assert_eq!(report.config.version, ConfigVersion(0x2_0000_0001));
        assert_eq!(report.config.voters, BTreeSet::from([1, 2, 3]));
        assert_eq!(report.config.proposed_voters, BTreeSet::from([1, 2]));
        assert!(report.config.proposed && !report.is_blank());
        let lost = read(|page| page.history = "lost".into()).unwrap();
        assert_eq!(lost.history, History::Lost);
    }

    #[test]
    fn settings_and_learners_are_kept() {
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
    fn unknown_words_are_refused_by_name() {
        for refused in [
            read(|page| page.role = "odd".into()),
            read(|page| page.history = "odd".into()),
            read(|page| page.config.version = "odd".into()),
        ] {
            assert!(refused.unwrap_err().to_string().contains("odd"));
        }
    }

    #[test]
    fn blank_is_only_who_never_promised_anything() {
        let is_blank = |epoch: u32, zxid: &str| {
            let report = read(|page| (page.epoch, page.zxid_logged) = (epoch, zxid.into()));
            report.unwrap().is_blank()
        };
        assert!(is_blank(0, "0x0"));
        assert!(!is_blank(1, "0x0"));
        assert!(!is_blank(0, "0x100000001"));
        assert!(!is_blank(0, ""), "unknown is not empty");
    }
}
