//! The use of a server's capacity, as in `GET /v1/status` and `GET /v1/subtrees`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The memory of a server without data, and of its smallest queues.
const BASE_BYTES: u64 = 32 << 20;

/// Returns the most memory that the data may take under this memory limit.
#[must_use]
pub fn data_share(limit: u64) -> u64 {
    (limit / 4 * 3).saturating_sub(BASE_BYTES).max(limit / 4)
}

/// The size of a server's data beside its limits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CapacityPage {
    /// The memory of the data.
    pub memory: Usage,
    /// The size of a snapshot.
    pub disk: Usage,
    /// Whether the log is down to its reserve, and no purge can free space.
    pub log_full: bool,
    /// On a leader that refuses growth, the resource that a quorum lacks: [`Self::MEMORY`] or [`Self::DISK`].
    pub exhausted: Option<String>,
    /// The resident memory of the process, and the memory of its cgroup or machine. `None` without `/proc`.
    pub process: Option<Usage>,
    /// Size of the files that were set aside, in bytes.
    pub set_aside_bytes: u64,
}

impl CapacityPage {
    /// The resource name for memory in the status and in metric labels.
    pub const MEMORY: &str = "memory";
    /// The resource name for disk space in the status and in metric labels.
    pub const DISK: &str = "disk";

    /// Returns each resource that limits the data, with its name.
    #[must_use]
    pub fn resources(&self) -> [(&'static str, Usage); 2] {
        [(Self::MEMORY, self.memory), (Self::DISK, self.disk)]
    }

    /// Returns the name of a resource that is exhausted on this server. A quorum of other servers may still have room.
    #[must_use]
    pub fn lacking(&self) -> Option<&'static str> {
        let mut resources = self.resources().into_iter();
        let full = resources.find(|(_, usage)| usage.percent() >= Some(100));
        full.map(|(name, _)| name)
            .or(self.log_full.then_some(Self::DISK))
    }
}

/// The use of one resource.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Usage {
    /// Bytes in use.
    pub used_bytes: u64,
    /// The limit in bytes; `None` if it is unknown or turned off.
    pub limit_bytes: Option<u64>,
}

impl Usage {
    /// Returns the used share of the limit, rounded down.
    #[must_use]
    pub fn percent(self) -> Option<u64> {
        Some(self.used_bytes.saturating_mul(100) / self.limit_bytes?.max(1))
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let used = format_bytes(self.used_bytes);
        match self.limit_bytes {
            Some(limit) => write!(f, "{used} of {}", format_bytes(limit)),
            None => write!(f, "{used} without a limit"),
        }
    }
}

/// Response body of `GET /v1/subtrees`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubtreesPage {
    /// The requested subtree.
    pub total: SubtreePage,
    /// The largest subtrees at any depth below it, largest first.
    pub largest: Vec<SubtreePage>,
}

/// The size of a znode and all its descendants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SubtreePage {
    /// The znode's path, which is untrusted text. A truncated path ends with an ellipsis.
    pub path: String,
    /// Estimated bytes of data, paths, ACLs and metadata.
    pub bytes: u64,
    /// Number of znodes.
    pub nodes: u64,
    /// Number of ephemeral znodes.
    pub ephemerals: u64,
    /// Bytes of data.
    pub data_bytes: u64,
    /// Bytes of full paths.
    pub path_bytes: u64,
    /// The subtree's share of the bytes of its ACLs.
    pub acl_bytes: u64,
}

/// Formats a size with a binary unit, such as `1.5 MiB`.
#[must_use]
pub fn format_bytes(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    let Some((shift, unit)) = units.into_iter().find(|(shift, _)| bytes >> shift > 0) else {
        return format!("{bytes} B");
    };
    let tenths = (u128::from(bytes) * 10) >> shift;
    format!("{}.{} {unit}", tenths / 10, tenths % 10)
}
