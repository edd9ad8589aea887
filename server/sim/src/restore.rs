//! An ensemble is lost some time after a backup, and a new one begins with that backup.
//!
//! The clients of the old ensemble come back with their sessions and with zxids that the backup lacks. A minority of
//! the servers may still have its old disk, with more of the old history than the backup. Sometimes the restored
//! ensemble is lost, too, and the same backup is restored again.

use zk_core::Database;
use zk_core::db::restored_epoch;
use zk_wire::txn::Txn;
use zk_wire::{Epoch, SessionId};

use crate::client::Client;
use crate::disk::{Crash, open_storage, recover};
use crate::fs::SimFs;
use crate::invariants::{CheckResult, Violation};
use crate::seed::Parameters;
use crate::server::WALL_START_MS;
use crate::world::{Event, World};

/// Until the next attempt when no server serves.
const RETRY_US: u64 = 50_000;

/// How far the wall clocks advance during a restore, ms. An ensemble has fewer elections than that takes seconds.
const RESTORE_TAKES_MS: i64 = 3_600_000;

fn failed(detail: String) -> Violation {
    Violation {
        invariant: "storage",
        detail: format!("a backup is not restored: {detail}"),
    }
}

impl World {
    /// The state of some server that serves, which may lag.
    pub(crate) fn take_backup(&mut self) -> Option<Database> {
        let serving: Vec<u8> = self.cx.checks.serving.keys().copied().collect();
        let server = self.servers.get(&self.operation_dice.pick(&serving)?)?;
        Some(server.process.as_ref()?.peer.database().clone())
    }

    /// Turns a backup into a data directory as `quorate restore` does. Returns it with the transactions that were added.
    pub(crate) fn restored_disk(&self, backup: &Database) -> Result<(SimFs, Vec<Txn>), Violation> {
        let through = backup.last_applied();
        let epoch = match self.bugs.restore_takes_next_epoch() {
            true => Some(Epoch(through.epoch().0 + 1)),
            false => restored_epoch(through),
        };
        let epoch = epoch.ok_or_else(|| failed(format!("no epoch after {through}")))?;
        let txns = match self.bugs.restore_keeps_sessions() {
            true => Database::new().restore_txns(epoch, WALL_START_MS),
            false => backup.restore_txns(epoch, WALL_START_MS),
        };
        let mut state = backup.clone();
        for txn in &txns {
            state.apply(txn, &mut Vec::new());
        }
        let fs = disk_with(&state, epoch, &self.cx.params).map_err(failed)?;
        Ok((fs, txns))
    }

    /// Takes a backup, and plans the loss of the ensemble.
    pub(crate) fn back_up(&mut self) {
        self.backup = self.take_backup();
        match self.backup {
            Some(_) => {
                let lost_us = self.operation_dice.between(0, 4_000_000);
                self.cx.q.after(lost_us, Event::Restore);
            }
            None => self.cx.q.after(RETRY_US, Event::BackUp),
        }
    }

    /// Ends all servers, and gives a majority of them or more the backup on a new disk.
    pub(crate) fn restore(&mut self) -> CheckResult {
        let Some(backup) = self.backup.take().filter(|_| self.cx.faults) else {
            return Ok(());
        };
        let through = backup.last_applied();
        let now = self.cx.q.now();
        self.cx
            .trace
            .note(now, "restore", 0, &[], || format!("through {through}"));
        let (disk, txns) = self.restored_disk(&backup)?;
        let end = txns.last().map_or(through, |txn| txn.header.zxid);
        // A server with the first restored state and nothing else could not tell the second one from it.
        let keeps_disk = |sid: &u8| self.cx.checks.durability.end(*sid) != end;
        let mut may_keep: Vec<u8> = self.sids().into_iter().filter(keeps_disk).collect();

        let mut sids = self.sids();
        for sid in &sids {
            self.crash(*sid, Crash::Power, None);
        }
        // No vote is in flight for as long as a restore takes.
        self.cx
            .q
            .discard(|event| matches!(event, Event::MailArrive { .. }));
        for client in self.clients.values_mut() {
            client.disconnect(&mut self.cx);
        }
        let sessions: Vec<SessionId> = self.clients.values().filter_map(Client::session).collect();
        self.cx.checks.restored(through, &txns, sessions)?;

        for _ in 0..self
            .operation_dice
            .below(sids.len().div_ceil(2))
            .min(may_keep.len())
        {
            let keeps = may_keep.swap_remove(self.operation_dice.below(may_keep.len()));
            sids.retain(|sid| *sid != keeps);
        }
        for server in self.servers.values_mut() {
            server.wall_offset_ms += RESTORE_TAKES_MS;
            if sids.contains(&server.sid) {
                server.fs = disk.copy();
                server.configs = None;
                // The invariants hear of a disk when its server starts, and others may commit before that.
                self.cx.checks.durability.synced(server.sid, end);
            }
        }
        if self.operation_dice.percent(50) {
            self.backup = Some(backup);
            let lost_us = self.operation_dice.between(500_000, 4_000_000);
            self.cx.q.after(lost_us, Event::Restore);
        }
        Ok(())
    }
}

/// A data directory as `quorate restore` writes it.
fn disk_with(state: &Database, epoch: Epoch, params: &Parameters) -> Result<SimFs, String> {
    let fs = SimFs::new();
    let mut storage = open_storage(fs.clone(), params)?;
    let (zxid, digest) = (state.last_applied(), state.digest());
    recover(&mut storage)
        .and_then(|_| storage.install_snapshot(zxid, state.snapshot(), (zxid, digest)))
        .and_then(|_| storage.write_accepted_epoch(epoch))
        .and_then(|()| storage.write_current_epoch(epoch))
        .map_err(|error| error.to_string())?;
    Ok(fs)
}
