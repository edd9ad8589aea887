//! Helpers shared by the two kinds of server that serve learners: the leader and observer masters.

use zk_wire::Sid;
use zk_wire::quorum::{LearnerInfo, Packet};

use crate::db::LogEntry;
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::status::PeerEvent;

/// Validates a learner's FOLLOWERINFO or OBSERVERINFO. Fails if the learner has this server's id or a newer config
/// version.
pub(super) fn check_info(
    info: &LearnerInfo,
    local: &Local,
    out: &mut Outputs,
) -> Result<(), String> {
    if info.sid == local.cfg.sid {
        out.push(Output::Event(PeerEvent::DuplicateRefused { sid: info.sid }));
        return Err(format!("it has the same id {} as this server", info.sid));
    }
    if info.config_version > local.ensemble.version() {
        return Err(format!(
            "its config version {:x} is newer than this server's {:x}",
            info.config_version,
            local.ensemble.version()
        ));
    }
    Ok(())
}

/// Builds the COMMIT (for a follower) or INFORM (for an observer) of `entry`. For a reconfiguration, `leader` is the
/// leader under the new config and selects the ANDACTIVATE variant.
pub(super) fn commit_packet(entry: &LogEntry, observer: bool, leader: Option<Sid>) -> Packet {
    let zxid = entry.zxid();
    let txn = || entry.raw.clone();
    match (observer, leader) {
        (false, None) => Packet::Commit(zxid),
        (false, Some(leader)) => Packet::CommitAndActivate { zxid, leader },
        (true, None) => Packet::Inform { zxid, txn: txn() },
        (true, Some(leader)) => Packet::InformAndActivate {
            zxid,
            leader,
            txn: txn(),
        },
    }
}
