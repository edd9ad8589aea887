//! Simulates disaster recovery: the whole ensemble is lost some time after a backup, and a new one is restored from
//! that backup.
//!
//! Clients reconnect with their old sessions and with zxids that the backup lacks. A minority of the servers may keep
//! their old disks, which can hold a longer history than the backup. Sometimes the restored ensemble is lost too, and
//! the same backup is restored again.

use zk_core::Database;
use zk_core::db::restored_epoch;
use zk_disk_executor::RecoveryPolicy;
use zk_storage::mem_fs::MemFs;
use zk_storage::{Storage, StorageConfig, StorageError};
use zk_wire::recovery::SetAside;
use zk_wire::timeline::Timeline;
use zk_wire::txn::Txn;
use zk_wire::{Epoch, SessionId, Zxid};

use crate::client::Client;
use crate::event::Event;
use crate::invariants::{CheckResult, Violation};
use crate::server::WALL_START_MS;
use crate::server::disk::Crash;
use crate::sim_bug::SimBug;
use crate::storage_options::DATA_DIR;
use crate::world::World;

/// Delay before retrying a backup when no server is serving.
const RETRY_US: u64 = 50_000;

/// Amount by which wall clocks advance during a restore. A restored ensemble derives its first epoch from the clock, at
/// one epoch per second. This duration in seconds must exceed the number of elections in a run, so that no epoch is
/// reused.
const RESTORE_DURATION_MS: i64 = 3_600_000;

fn failed(detail: String) -> Violation {
    Violation {
        invariant: "storage",
        detail: format!("a backup is not restored: {detail}"),
    }
}

impl World {
    /// Copies the database of a random serving server, which may lag behind the leader.
    pub(crate) fn take_backup(&mut self) -> Option<Database> {
        let serving: Vec<u8> = self.cx.checks.serving.keys().copied().collect();
        let server = self.servers.get(&self.operation_dice.pick(&serving)?)?;
        Some(server.process.as_ref()?.peer.database().clone())
    }

    /// Builds a data directory from a backup, as `quorate restore` does. Returns it with the transactions that the
    /// restore added.
    pub(crate) fn restored_disk(&self, backup: &Database) -> Result<(MemFs, Vec<Txn>), Violation> {
        let through = backup.last_applied();
        let epoch = match self.bug == Some(SimBug::RestoreTakesNextEpoch) {
            true => Some(Epoch(through.epoch().0 + 1)),
            false => restored_epoch(through),
        };
        let epoch = epoch.ok_or_else(|| failed(format!("no epoch after {through}")))?;
        let txns = match self.bug == Some(SimBug::RestoreKeepsSessions) {
            true => Database::new().restore_txns(epoch, WALL_START_MS),
            false => backup.restore_txns(epoch, WALL_START_MS),
        };
        let mut state = backup.clone();
        for txn in &txns {
            state.apply(txn, &mut Vec::new());
        }
        let fs = disk_with(&state, through, epoch).map_err(|error| failed(error.to_string()))?;
        Ok((fs, txns))
    }

    /// Takes a backup and schedules the loss and restore of the ensemble.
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

    /// Crashes all servers and gives at least a majority of them a new disk with the restored backup.
    pub(crate) fn restore(&mut self) -> CheckResult {
        let Some(backup) = self.backup.take().filter(|_| self.cx.faults_enabled) else {
            return Ok(());
        };
        let through = backup.last_applied();
        let now = self.cx.q.now();
        self.cx
            .trace
            .record(now, "restore", 0, &[], || format!("through {through}"));
        let (disk, txns) = self.restored_disk(&backup)?;
        let end = txns.last().map_or(through, |txn| txn.header.zxid);
        // Some servers keep their old disk, but never one that holds exactly the state of an earlier restore of this
        // backup: the server could not tell the two restores apart.
        let keeps_disk = |sid: &u8| self.cx.checks.durability.end(*sid) != end;
        let mut may_keep: Vec<u8> = self.sids().into_iter().filter(keeps_disk).collect();

        let mut sids = self.sids();
        for sid in &sids {
            self.crash(*sid, Crash::Power, None);
        }
        // Drop in-flight election messages, because none would outlast a real restore.
        self.cx
            .q
            .discard(|event| matches!(event, Event::ElectionArrive { .. }));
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
            self.cx.checks.left_over.insert(keeps);
        }
        for server in self.servers.values_mut() {
            server.wall_offset_ms += RESTORE_DURATION_MS;
            if sids.contains(&server.sid) {
                server.fs = disk.copy();
                // Record the new disk now. The checker would otherwise learn of it only when this server starts, and
                // other servers may commit before then.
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

/// Creates a disk with a snapshot of `state` and its metadata files, as `quorate restore` writes them.
fn disk_with(state: &Database, through: Zxid, epoch: Epoch) -> Result<MemFs, StorageError> {
    let fs = MemFs::default();
    let mut storage = Storage::open(fs.clone(), StorageConfig::new(DATA_DIR))?;
    let (zxid, timeline) = (state.last_applied(), Timeline::restored(through, epoch));
    storage.recover(&mut RecoveryPolicy::default().builder())?;
    storage.install_snapshot(
        zxid,
        state.snapshot(),
        (zxid, state.digest()),
        &timeline,
        SetAside::Nothing,
    )?;
    storage.write_accepted_epoch(epoch)?;
    storage.write_current_epoch(epoch)?;
    storage.mark().sync()?;
    Ok(fs)
}
