//! Compares the present data and load with the limits that Apache ZooKeeper does not have.

use std::os::unix::fs::MetadataExt;

use quorate_admin::capacity::data_share;
use quorate_admin::four_letter::field;
use quorate_process::memory::{self, MemoryBudgets};
use quorate_settings::Settings;
use zk_core::db::Database;
use zk_storage::space::{FileUsage, Space};
use zk_storage::{Fs, StdFs};

use super::Report;
use super::running::ClientPort;

/// Estimated memory of one watch in bytes, for a path of typical length.
const WATCH_BYTES: u64 = 220;

/// Returns the size of the largest snapshot for which the data directory's volume has lasting room.
fn snapshot_limit(settings: &Settings) -> Option<u64> {
    let data = StdFs.volume(&settings.data_dir)?;
    let log = StdFs
        .volume(&settings.data_log_dir)
        .filter(|log| log.id != data.id);
    let bytes = |directory: &std::path::Path, prefix: &str| -> u64 {
        let files = std::fs::read_dir(directory.join("version-2"))
            .into_iter()
            .flatten()
            .flatten();
        let files = files.filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
        files
            .filter_map(|file| file.metadata().ok())
            .map(|file| file.blocks() * 512)
            .sum()
    };
    let files = FileUsage {
        old_snapshots: bytes(&settings.data_dir, "snapshot."),
        old_logs: bytes(&settings.data_log_dir, "log."),
        ..FileUsage::default()
    };
    Some(
        Space {
            data,
            log,
            files,
            ..Space::default()
        }
        .snapshot_limit(),
    )
}

impl Report {
    pub(super) fn check_limits(
        &mut self,
        settings: &Settings,
        data: &Database,
        port: Option<&ClientPort>,
    ) {
        let budgets = MemoryBudgets::for_process(&settings.limits.memory);
        let mntr = port.and_then(|port| port.ask("mntr")).unwrap_or_default();
        let watches = field(&mntr, "zk_watch_count").and_then(|count| count.parse::<u64>().ok());
        let mut limits = vec![(
            "sessions",
            Some((data.session_count(), budgets.sessions)),
            "raise quorate.sessions.max",
        )];
        limits.push((
            "bytes of watches",
            watches.map(|count| (count.saturating_mul(WATCH_BYTES), budgets.watches_bytes)),
            "raise quorate.watches.bytesMax",
        ));
        if settings.enforce_capacity {
            let in_memory = (data.memory_bytes(), data_share(memory::limit_bytes()));
            let on_disk = snapshot_limit(settings).map(|limit| (data.snapshot_len(), limit));
            limits.push((
                "bytes of data in memory",
                Some(in_memory),
                "give the server more memory, or it refuses writes",
            ));
            limits.push((
                "bytes of data on disk",
                on_disk,
                "enlarge the volume, or the server refuses writes",
            ));
        }
        for (what, figures, remedy) in limits {
            match figures {
                Some((used, limit)) if used >= limit => self.block(format_args!("there are {used} {what}, and Quorate's limit is {limit}; {remedy}")),
                Some((used, limit)) => self.carried.push(format!("{used} {what}, of at most {limit}")),
                None if what.ends_with("watches") => self.unchecked.push(format!(
                    "the watches, which may take {} bytes; they are counted if a running server answers mntr",
                    budgets.watches_bytes
                )),
                None => self.unchecked.push(format!("the {what}, because the volume reports no size")),
            }
        }
        self.unchecked.push(format!(
            "the limits on single requests and on clients that read slowly, and whether the service gets the {} MiB of memory \
             that this check has; see \"Limits on clients\" in the manual",
            memory::limit_bytes() >> 20
        ));
    }
}
