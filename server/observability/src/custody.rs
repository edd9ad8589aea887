//! Describes the identity of this server's history, and the reason for which it stays out of service to protect data.

use std::path::Path;

use quorate_admin::status::{BlockerPage, ForkPage, LineagePage};
use zk_core::Blocker;
use zk_core::status::{ACCEPT_LOSS, CONFIRM_NO_PROMOTION};
use zk_wire::Sid;
use zk_wire::timeline::{Fork, ForkKind, LineageClaim};

/// Returns the shell command that accepts a loss of data in `data_dir`, from any working directory.
pub fn accept_loss_command(data_dir: &Path) -> String {
    with_data_dir(ACCEPT_LOSS, data_dir)
}

/// Replaces the placeholder in the commands of `text` by the absolute path of `data_dir`, quoted for a shell.
fn with_data_dir(text: &str, data_dir: &Path) -> String {
    let absolute = std::path::absolute(data_dir);
    let dir = absolute.as_deref().unwrap_or(data_dir).to_string_lossy();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    match dir.chars().all(is_plain) {
        true => text.replace("DATA_DIR", &dir),
        false => text.replace("DATA_DIR", &format!("'{}'", dir.replace('\'', r"'\''"))),
    }
}

/// Returns the text of `blocker`, with this server's data directory in the command.
pub fn blocker_message(blocker: &Blocker, data_dir: &Path) -> String {
    with_data_dir(&blocker.to_string(), data_dir)
}

/// Returns the name of the kind of `blocker`, in the status and in the metric.
pub fn blocker_reason(blocker: &Blocker) -> &'static str {
    match blocker {
        Blocker::MissingWitness { .. } | Blocker::FirstStart { .. } => BlockerPage::MISSING_WITNESS,
        Blocker::Conflict { .. } => BlockerPage::CONFLICT,
        Blocker::SplitHistory { .. } => BlockerPage::SPLIT_HISTORY,
        Blocker::Duplicate { .. } => BlockerPage::DUPLICATE_ID,
        Blocker::Yielded => BlockerPage::YIELDED,
        Blocker::AwaitingSite { .. } | Blocker::SilentSite { .. } => BlockerPage::AWAITING_SITE,
    }
}

/// Describes `blocker` for `/v1/status`.
pub fn blocker_page(blocker: &Blocker, data_dir: &Path) -> BlockerPage {
    let ids = |sids: &[Sid]| sids.iter().map(|sid| sid.0).collect();
    let page = BlockerPage {
        reason: blocker_reason(blocker).into(),
        message: blocker_message(blocker, data_dir),
        command: accept_loss_command(data_dir),
        ..BlockerPage::default()
    };
    match blocker {
        Blocker::MissingWitness { incomplete, absent } => BlockerPage {
            incomplete: ids(incomplete),
            absent: ids(absent),
            ..page
        },
        Blocker::FirstStart { absent } => BlockerPage {
            absent: ids(absent),
            command: String::new(),
            ..page
        },
        Blocker::SilentSite { other } => BlockerPage {
            other_server: Some(other.0),
            command: with_data_dir(CONFIRM_NO_PROMOTION, data_dir),
            ..page
        },
        Blocker::SplitHistory { others, .. } => BlockerPage {
            other_server: others.first().map(|sid| sid.0),
            ..page
        },
        Blocker::Duplicate { leader } => BlockerPage {
            leader: Some(leader.0),
            command: String::new(),
            ..page
        },
        Blocker::Yielded => BlockerPage {
            command: String::new(),
            ..page
        },
        Blocker::AwaitingSite { other } => BlockerPage {
            other_server: Some(other.0),
            command: String::new(),
            ..page
        },
        Blocker::Conflict {
            leader,
            committed,
            forked,
            ..
        } => BlockerPage {
            zxid_forked: *forked,
            leader: Some(leader.0),
            zxid_committed: Some(*committed),
            ..page
        },
    }
}

/// Describes `claim` for `/v1/status`.
pub fn lineage_page(claim: LineageClaim) -> LineagePage {
    LineagePage {
        id: format!("{:016x}", claim.id),
        is_final: claim.is_final,
    }
}

/// Describes `fork` for `/v1/status`.
pub fn fork_page(fork: &Fork) -> ForkPage {
    let kind = match fork.kind {
        ForkKind::Restore => ForkPage::RESTORE,
        ForkKind::ForcedRecovery => ForkPage::FORCED_RECOVERY,
    };
    ForkPage {
        id: format!("{:016x}", fork.id),
        kind: kind.into(),
        zxid: fork.at,
        epoch: fork.epoch.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggested_accept_loss_command_has_absolute_shell_quoted_path() {
        let command = |dir: &str| accept_loss_command(Path::new(dir));
        assert_eq!(command("/var/zk-1"), "quorate accept-loss /var/zk-1");
        assert_eq!(command("/a b/$c'd"), r"quorate accept-loss '/a b/$c'\''d'");
        let absolute = std::env::current_dir().unwrap().join("data");
        assert_eq!(command("data"), accept_loss_command(&absolute));
    }
}
