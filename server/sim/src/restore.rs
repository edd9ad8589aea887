//! An ensemble is lost some time after a backup, and a new one begins with that backup.
//!
//! The clients of the old ensemble come back with their sessions and with zxids that the backup lacks. A minority of
//! the servers may still have its old disk, with more of the old history than the backup.

use zk_core::Database;
use zk_core::db::restored_epoch;
use zk_wire::{Epoch, SessionId};

use crate::client::Client;
use crate::disk::{Crash, open_storage, recover};
use crate::fs::SimFs;
use crate::invariants::{CheckResult, Violation};
use crate::seed::Parameters;
use crate::world::{Event, World};

/// Until the next attempt when no server serves.
const RETRY_US: u64 = 50_000;

fn failed(detail: String) -> Violation {
    Violation {
        invariant: "storage",
        detail: format!("a backup is not restored: {detail}"),
    }
}

impl World {
    /// Takes the state of some server that serves, which may lag.
    pub(crate) fn back_up(&mut self) {
        let serving: Vec<u8> = self.cx.checks.serving.keys().copied().collect();
        let server = self.operation_dice.pick(&serving);
        let process = server.and_then(|sid| self.servers.get(&sid)?.process.as_ref());
        self.backup = process.map(|process| process.peer.database().clone());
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
        let Some(mut state) = self.backup.take().filter(|_| self.cx.faults) else {
            return Ok(());
        };
        let through = state.last_applied();
        let now = self.cx.q.now();
        self.cx
            .trace
            .note(now, "restore", 0, &[], || format!("through {through}"));
        let epoch = match self.bugs.restore_takes_next_epoch() {
            true => Some(Epoch(through.epoch().0 + 1)),
            false => restored_epoch(through),
        };
        let epoch = epoch.ok_or_else(|| failed(format!("no epoch after {through}")))?;
        let mut txns = state.restore_txns(epoch, 0);
        if self.bugs.restore_keeps_sessions() {
            txns = Database::new().restore_txns(epoch, 0);
        }
        for txn in &txns {
            state.apply(txn, &mut Vec::new());
        }

        let mut sids = self.sids();
        for sid in &sids {
            self.crash(*sid, Crash::Power, None);
        }
        for client in self.clients.values_mut() {
            client.disconnect(&mut self.cx);
        }
        let sessions: Vec<SessionId> = self.clients.values().filter_map(Client::session).collect();
        self.cx.checks.restored(through, &txns, sessions)?;

        for _ in 0..self.operation_dice.below(sids.len().div_ceil(2)) {
            sids.swap_remove(self.operation_dice.below(sids.len()));
        }
        for server in self.servers.values_mut() {
            if sids.contains(&server.sid) {
                server.fs = disk_with(&state, epoch, &self.cx.params).map_err(failed)?;
                server.configs = None;
                // The invariants hear of a disk when its server starts, and others may commit before that.
                let end = state.last_applied();
                self.cx.checks.durability.synced(server.sid, end);
            }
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
