//! An observer master's side of discovery and synchronization.

use zk_wire::Zxid;
use zk_wire::quorum::{LearnerInfo, Packet, SessionPacket};
use zk_wire::timeline::LeaderHistory;

use super::{ObserverLink, ObserverLinkState, ObserverMaster};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::history::SyncPlan;
use crate::local::strangers::report_refusal;
use crate::trust::Distrust;
use crate::zab::capabilities::Capabilities;
use crate::zab::serve_learners::check_info;
use crate::zab::sessions::{send_moves, send_sessions};
use crate::zab::synchronize::{self, HistorySync};

/// Handles OBSERVERINFO, the first packet from an observer, and replies with LEADERINFO. An error closes the link.
pub(super) fn observer_info(
    observer: &mut ObserverLink,
    link: LinkId,
    info: &LearnerInfo,
    local: &Local,
    out: &mut Outputs,
) -> Result<(), String> {
    observer.connection.ensemble = info.ensemble;
    if let Err(reason) = local.check_learner(info, &observer.connection) {
        if reason == Distrust::Unlisted && info.waits_for_listing && !local.cfg.like_apache {
            let packet = Packet::Unlisted;
            out.push(Output::ToLink { link, packet });
        }
        return Err(report_refusal(info.sid, &observer.connection, reason, out));
    }
    let epoch = local.epochs.current();
    let capabilities = Capabilities::negotiate(info, true, &local.cfg);
    if capabilities.quorate {
        // The observer may be ahead in this epoch, and then waits for this server to catch up.
        let history = LeaderHistory {
            timeline: local.custody.timeline().clone(),
            last: Zxid::new(epoch, u32::MAX),
            is_elected: true,
        };
        let packet = Packet::History(Box::new(history));
        out.push(Output::ToLink { link, packet });
    }
    check_info(info, local, out)?;
    if info.accepted_epoch > epoch {
        return Err(format!(
            "it has accepted epoch {}, and this is epoch {epoch}",
            info.accepted_epoch
        ));
    }
    observer.sid = Some(info.sid);
    observer.capabilities = capabilities;
    observer.state = ObserverLinkState::ExpectAckEpoch;
    let packet = Packet::LeaderInfo(epoch);
    out.push(Output::ToLink { link, packet });
    Ok(())
}

/// Synchronizes the waiting observers. An observer with later transactions of this epoch keeps waiting: they are
/// committed, so this server will receive them too. So does one whose snapshot would exceed the limit.
pub(super) fn sync_observers(
    observer_master: &mut ObserverMaster,
    leader_supports_keeper: bool,
    local: &Local,
    out: &mut Outputs,
) {
    let epoch = local.epochs.current();
    let applied = local.db.last_applied();
    let mut snapshots = observer_master
        .observers
        .values()
        .filter(|o| o.receives_snapshot)
        .count();
    for (link, observer) in &mut observer_master.observers {
        let ObserverLinkState::AwaitCommit { last_zxid } = observer.state else {
            continue;
        };
        if last_zxid.epoch() == epoch && last_zxid > applied {
            continue;
        }
        let plan = local.log.recent().sync_plan(applied, last_zxid, false);
        if plan == SyncPlan::Snap {
            if snapshots >= local.cfg.history.concurrent_snapshots {
                continue;
            }
            snapshots += 1;
            observer.receives_snapshot = true;
        }
        if let Some(token) = observer_master
            .lease_token
            .filter(|_| observer.capabilities.quorate)
        {
            send_sessions(*link, SessionPacket::LeaseLinkOffer { token }, out);
        }
        let committed = HistorySync {
            link: *link,
            last_zxid,
            plan,
            from_disk: &[],
            offered: &[],
        };
        let sync = committed.send(local, out);
        if observer.capabilities.quorate {
            send_moves(*link, &local.moves, out);
        }
        if leader_supports_keeper && observer.capabilities.keeper {
            local.keeper_support.send(*link, out);
        }
        let config = local.ensemble.text();
        let packet = Packet::NewLeader {
            zxid: Zxid::new(epoch, 0),
            config: Some(bytes::Bytes::copy_from_slice(config.as_bytes())),
        };
        out.push(Output::ToLink {
            link: *link,
            packet,
        });
        if let Some(sid) = observer.sid {
            synchronize::report(sid, sync, out);
        }
        observer.state = ObserverLinkState::ExpectNewLeaderAck;
    }
}
