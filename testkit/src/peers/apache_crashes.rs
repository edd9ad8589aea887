//! Recognizes crashes of Apache servers that are caused by known Apache bugs, from their logs.
//!
//! Only crashes proven to be Apache's fault are recognized. Any other crash fails the test.

use std::net::SocketAddr;

/// Apache's log message for a gap between its newest valid snapshot and the transactions that follow.
const HOLE: &str = "Committed proposal cached out of order";

/// The stack frame that shows that a running learner, not a starting one, found the transaction gap.
const WHILE_FOLLOWING: &str = "ZKDatabase.fastForwardDataBase";

/// A known Apache bug that crashes a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApacheCrash {
    /// After losing its leader, a learner replays its log while its commit processor is still applying transactions,
    /// and mistakes the resulting gap for corruption. A restart fixes it.
    ReadWhileApplied,
    /// A learner was killed while persisting a snapshot from the leader at this address, after it had logged later
    /// transactions. The truncated snapshot leaves a gap in its history, so it cannot start until its data is erased.
    LoggedBeforeSnapshot(SocketAddr),
}

/// Identifies the known bug that crashed a server, if any. `said` is the log of the crashed process, and `before` is the log
/// of all processes of that server.
#[must_use]
pub fn why(said: &str, before: &str) -> Option<ApacheCrash> {
    let (_, hole) = said.split_once(HOLE)?;
    if said.contains(WHILE_FOLLOWING) {
        return Some(ApacheCrash::ReadWhileApplied);
    }
    let mut hole = hole.lines().next()?.split("0x").skip(1).map(hex);
    let (next, last) = (hole.next()??, hole.next()??);
    let covers = |cut: u64| last < cut && next <= cut.saturating_add(1);
    if !cut_snapshots(said).any(covers) {
        return None;
    }
    let mut leader = None;
    let mut snapshot_from = None;
    for line in before.lines() {
        if let Some((_, address)) = line.split_once("connected to leader, using address: ") {
            leader = address.rsplit('/').next()?.trim().parse().ok();
        } else if line.contains("Getting a snapshot from leader") {
            snapshot_from = leader;
        }
    }
    snapshot_from.map(ApacheCrash::LoggedBeforeSnapshot)
}

/// Returns the zxids of the snapshots that Apache logged as invalid.
fn cut_snapshots(said: &str) -> impl Iterator<Item = u64> {
    let invalid = said
        .lines()
        .filter_map(|line| line.split_once("Invalid snapshot "));
    invalid.filter_map(|(_, rest)| hex(rest.split_once("snapshot.")?.1))
}

/// Parses the hexadecimal number at the start of `text`.
fn hex(text: &str) -> Option<u64> {
    let end = text
        .find(|c: char| !c.is_ascii_hexdigit())
        .unwrap_or(text.len());
    u64::from_str_radix(text.get(..end)?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOINED: &str = "\
        INFO [Learner] - Successfully connected to leader, using address: /10.0.0.5:2888\n\
        INFO [Learner] - Getting a snapshot from leader 0x8000017d9\n\
        INFO [Learner] - Successfully connected to leader, using address: /10.0.0.2:2888\n";
    const ENDED: &str = "\
        INFO [SnapStream] - Invalid snapshot /data/version-2/snapshot.8000017d9. len = 8192, byte = 3\n\
        ERROR [main] - Committed proposal cached out of order: 0x8000017da is not the next proposal \
        of 0x800000e8f\n";

    #[test]
    fn apache_crash_on_log_gap_after_snapshot_sync_is_recognized_with_leader_address() {
        let leader = "10.0.0.5:2888".parse().ok();
        assert_eq!(
            why(ENDED, JOINED),
            leader.map(ApacheCrash::LoggedBeforeSnapshot)
        );
    }

    #[test]
    fn log_gap_without_truncated_snapshot_is_not_a_known_crash() {
        assert_eq!(why(&ENDED.replace("Invalid", "Reading"), JOINED), None);
        let earlier = ENDED.replace("snapshot.8000017d9", "snapshot.800000e8f");
        assert_eq!(why(&earlier, JOINED), None);
        assert_eq!(why(ENDED, "INFO - nothing of a leader"), None);
    }

    #[test]
    fn apache_crash_on_log_gap_while_following_is_recognized_as_known_apache_bug() {
        let said = format!("{ENDED}\tat org.apache.zookeeper.server.{WHILE_FOLLOWING}(x)\n");
        assert_eq!(why(&said, ""), Some(ApacheCrash::ReadWhileApplied));
    }
}
