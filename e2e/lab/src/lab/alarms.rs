//! Finds reports of lost or damaged data in the logs of servers. After crashes and upgrades, they are false alarms.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, bail};
use quorate_testkit::peers::{Ensemble, Server};

/// Substrings of the log messages in which Quorate reports possibly lost data, damaged files, or a tree that
/// differs from the leader's.
const ALARMS: [&str; 4] = [
    "quorate accept-loss",
    "damaged files",
    "it is unknown whether this server has lost",
    "differs from the leader's",
];

/// Part of the message about an unreadable snapshot that is newer than the log.
const NEWER_THAN_LOG: &str = "the later transactions in this snapshot would be lost";

/// Whether the log line `line` reports a damaged snapshot that an Apache server left unfinished, and that is newer than the
/// transaction log. That is no false alarm: Quorate cannot tell these files from real data loss. An Apache follower leaves them
/// because it applies transactions before it has logged them.
fn is_caused_by_apache(server: &Server, line: &str) -> bool {
    let is_named = |path: &PathBuf| line.contains(&format!("{} is damaged", path.display()));
    line.contains(NEWER_THAN_LOG) && server.unfinished_snapshots.iter().any(is_named)
}

/// Returns the first report of lost or damaged data in the server's log, across restarts. Reports of a snapshot that a
/// stopped Apache server left unfinished are ignored.
///
/// # Errors
/// When the log cannot be read.
pub fn first(server: &Server) -> Result<Option<String>> {
    let log = fs::read(server.log_path())?;
    let is_alarm = |line: &str| ALARMS.iter().any(|alarm| line.contains(alarm));
    Ok(String::from_utf8_lossy(&log)
        .lines()
        .find(|line| is_alarm(line) && !is_caused_by_apache(server, line))
        .map(str::to_owned))
}

/// Checks that no server has reported damage, refused a leader, or asked for manual intervention.
///
/// # Errors
/// Fails with the first such log message.
pub fn check_none(ensemble: &Ensemble) -> Result<()> {
    for server in &ensemble.servers {
        if let Some(line) = first(server)? {
            bail!("false alarm of server {}: {line}", server.id);
        }
    }
    Ok(())
}

/// Lists the `quorate-set-aside.*` directories, into which servers move files for an administrator to inspect and delete.
///
/// # Errors
/// When a data directory cannot be read.
pub fn set_aside(ensemble: &Ensemble) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for server in &ensemble.servers {
        for entry in fs::read_dir(server.data_directory().join("version-2"))? {
            let entry = entry?;
            if entry
                .file_name()
                .to_string_lossy()
                .starts_with("quorate-set-aside.")
            {
                found.push(entry.path());
            }
        }
    }
    Ok(found)
}
