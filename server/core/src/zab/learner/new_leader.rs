//! The learner's handling of NEWLEADER: persist the history, then `currentEpoch`, and only then acknowledge.

use bytes::Bytes;
use zk_wire::Zxid;

use super::{IncomingHistory, Learner, Stage};
use crate::db::{LogEntry, parse_config};
use crate::io::Outputs;
use crate::local::Local;
use crate::local::custody::Offer;
use crate::local::disk::OnDurable;
use crate::time::Now;
use crate::zab::leader::RoleOver;

impl Learner {
    /// Handles NEWLEADER, which marks the end of the leader's history: installs any snapshot, persists the history and
    /// the epoch, and acknowledges.
    pub(super) fn new_leader(
        &mut self,
        config: Option<&Bytes>,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Stage::Syncing { epoch, incoming } = &mut self.stage else {
            return Ok(());
        };
        if self.via_master && !self.leader_confirms {
            // This observer master cannot renew session leases. It relays session activity only on the leader's next
            // PING, so even a committed write would not prove that the leader has extended the sessions. Connect
            // directly to the leader instead.
            local.election.bypass_masters();
            let why = "its observer master cannot renew session leases, so it connects to the leader instead";
            return Err(RoleOver(why.into()));
        }
        // Ignore a config that cannot be parsed, as Apache does.
        incoming.config = config.and_then(|text| parse_config(text));
        if (incoming.config.as_ref()).is_some_and(|theirs| local.is_unrelated_leader(theirs)) {
            let why =
                "the leader that answers at this address has other members than the elected one";
            return Err(RoleOver(why.into()));
        }
        incoming.new_leader = true;
        if !self.leader_supports_keeper {
            // This leader's history says nothing about the voters' support, so earlier knowledge may be stale.
            local.keeper_support.replace(Vec::new());
        }
        let from_snapshot = incoming.snapshot.is_some();
        let offer = Offer {
            leader: self.leader,
            epoch: *epoch,
            history: self.leader_history.as_deref(),
        };
        if let Some(database) = incoming.snapshot.take() {
            let end = incoming
                .committed
                .iter()
                .copied()
                .fold(database.last_applied(), Zxid::max);
            local.install_snapshot(offer, *database, end, now, out)?;
        } else {
            local.continue_history(local.timeline_under(offer), out);
        }
        // Write the history before the epoch: a server with the new epoch but not its history could win an election
        // with too little data.
        log_committed(incoming, from_snapshot, local, out)?;
        self.leader_config.clone_from(&incoming.config);
        propose_config(incoming, local, out);
        let ack = OnDurable::Ack(self.link, Zxid::new(*epoch, 0));
        local.begin_epoch(*epoch, Some(ack), out);

        Ok(())
    }
}

/// Adopts the config of NEWLEADER as the proposed one, unless its transaction is not logged yet. This server could
/// otherwise become leader and activate the config without having that transaction.
fn propose_config(incoming: &IncomingHistory, local: &mut Local, out: &mut Outputs) {
    let Some(next) = &incoming.config else { return };
    let is_open = |entry: &LogEntry| entry.zxid().to_wire() == next.version;
    let seen = match incoming.staged.iter().any(is_open) {
        true => local.ensemble.committed(),
        false => next,
    };
    local.set_proposed_config(seen.clone(), out);
}

/// Logs the buffered proposals whose COMMIT has arrived, and leaves the others buffered. The logged ones belong to the
/// leader's history, which is committed once the leader is established.
///
/// After a snapshot, they cover everything that the leader may have applied while sending it (a fuzzy snapshot).
fn log_committed(
    incoming: &mut IncomingHistory,
    from_snapshot: bool,
    local: &mut Local,
    out: &mut Outputs,
) -> Result<(), RoleOver> {
    if from_snapshot {
        local
            .integrity
            .set_fuzzy_until(incoming.committed.back().copied());
    }
    while let Some(zxid) = incoming.committed.front().copied() {
        if zxid <= local.log.last() {
            incoming.committed.pop_front();
            continue;
        }
        let Some(entry) = incoming.staged.pop_front() else {
            break;
        };
        if entry.zxid() != zxid {
            return Err(RoleOver(format!(
                "COMMIT of {zxid} before {}",
                entry.zxid()
            )));
        }
        incoming.committed.pop_front();
        local.append(&entry, None, out);
        local.push_uncommitted(entry, out);
    }
    Ok(())
}
