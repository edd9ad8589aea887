//! The ensemble's voter set and its config version, with conversions to and from the status. Does no I/O.

use std::collections::BTreeSet;

use crate::members::{ConfigVersion, ReportedConfig};

/// Highest server id of a voter; observer ids start above it.
pub const VOTER_ID_MAX: u8 = 31;

/// One version of the ensemble's dynamic config: its voters and server lines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The zxid of the reconfiguration that created this config; 0 for the initial config.
    pub version: ConfigVersion,
    /// Server ids of the voters.
    pub voters: BTreeSet<u8>,
    /// The config's `server.N=...` lines as the ensemble reports them; empty for the initial config.
    pub lines: Vec<String>,
}

impl Membership {
    /// Returns the number of voters that form a majority.
    pub fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns a copy with the given voters, the same version and no server lines.
    pub fn with_voters(&self, voters: BTreeSet<u8>) -> Self {
        Self {
            version: self.version,
            voters,
            lines: Vec::new(),
        }
    }

    /// Parses `status.membership`. Returns `None` if it has no voters, an id out of range or an invalid version.
    pub fn from_record(record: &quorate_crd::Membership) -> Option<Self> {
        let voters: BTreeSet<u8> = record.voters.iter().copied().collect();
        let usable = voters.iter().all(|id| (1..=VOTER_ID_MAX).contains(id));
        (usable && !voters.is_empty()).then_some(Self {
            version: ConfigVersion::parse(&record.version)?,
            voters,
            lines: record.lines.clone(),
        })
    }

    /// Converts to the form stored in `status.membership`.
    pub fn to_record(&self) -> quorate_crd::Membership {
        quorate_crd::Membership {
            version: self.version.to_string(),
            voters: self.voters.iter().copied().collect(),
            lines: self.lines.clone(),
        }
    }
}

impl From<&ReportedConfig> for Membership {
    fn from(config: &ReportedConfig) -> Self {
        Self {
            version: config.version,
            voters: config.voters.clone(),
            lines: config.members.clone(),
        }
    }
}
