//! Backup maintenance: detects and replaces lost objects, and verifies data by reading it back.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tracing::{info, warn};
use zk_wire::Zxid;

use super::{Archive, is_due};
use crate::catalog::{Catalog, Inventory};
use crate::download::Reader;
use crate::error::BackupError;
use crate::format::{
    BLOCK_LEN, DataObject, Entry, Log, ReadBack, Snapshot, index_path, manifest_path, record_path,
};
use crate::journal;
use crate::upload::Placement;
use crate::verify::ChainCheck;

/// The interval at which even an unchanged backup is read back, to detect bit rot.
const READ_BACK_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// The maximum number of lost snapshots, and also of lost logs, that one pass uploads again.
const REPAIRS_MAX: usize = 64;

impl Archive {
    /// Returns the number of the backup's objects that are known to be missing or damaged.
    #[must_use]
    pub fn lost_objects(&self) -> usize {
        self.lost.len()
    }

    /// Lists the store and compares it with the catalog, if an audit is due or the newest snapshot has disappeared.
    /// Returns the listing, or `None` if the audit was skipped. Writes nothing.
    pub(super) async fn audit(&mut self) -> Result<Option<Inventory>, BackupError> {
        let every = self.options.audit_every;
        if (self.audited_at).is_some_and(|last| !is_due(last, self.now, every))
            && let Some(newest) = self.catalog().newest_snapshot()
            && self.store().exists(&newest.piece.path).await?
        {
            return Ok(None);
        }
        let stored = journal::inventory(self.store()).await?;
        // A damaged object can still have the right size, so an object that failed verification also counts as lost.
        let is_lost = |piece: &&DataObject| {
            stored.get(&piece.path) != Some(&piece.size) || self.damaged.contains(&piece.path)
        };
        let pieces = self.catalog().objects().filter(is_lost);
        let numbers = self.catalog().snapshots.iter().filter_map(|s| s.record);
        let is_damaged =
            |path: &String| self.catalog().damaged.contains(path) || self.damaged.contains(path);
        let manifests = numbers.map(manifest_path);
        let manifests = manifests.filter(|path| !stored.contains_key(path) || is_damaged(path));
        let lost: BTreeSet<String> = pieces.map(|p| p.path.clone()).chain(manifests).collect();
        if let Some(example) = lost.difference(&self.lost).next() {
            let (count, url) = (lost.len(), self.store().url());
            warn!("{count} objects in {url} are missing or damaged, such as {example}");
        }
        self.irreplaceable.retain(|path| lost.contains(path));
        self.damaged.retain(|path| lost.contains(path));
        (self.lost, self.audited_at) = (lost, Some(self.now));
        // If repairs are pending, `repair` decides afterwards whether a new snapshot is needed.
        self.is_broken |= !self.has_pending_repairs() && !self.newest_is_restorable();
        self.is_broken |= self.has_lost_records(&stored);
        Ok(Some(stored))
    }

    /// Whether the store has lost the journal record of any log after the newest snapshot.
    fn has_lost_records(&self, stored: &Inventory) -> bool {
        let is_stored = |number: u64| {
            let paths = [record_path(number), index_path(number - number % BLOCK_LEN)];
            paths.iter().any(|path| stored.contains_key(path))
        };
        let newest = self.catalog().chains().last();
        newest.is_some_and(|chain| !chain.logs.iter().all(|log| is_stored(log.record)))
    }

    /// Whether an unbroken chain of recorded, intact objects links the newest snapshot to the backup's last state.
    fn newest_is_restorable(&self) -> bool {
        let catalog = self.catalog();
        let Some((snapshot, end)) = catalog.newest_snapshot().zip(catalog.end()) else {
            return true;
        };
        let is_sound =
            |piece: &DataObject| piece.sha256.is_some() && !self.lost.contains(&piece.path);
        (catalog.replay_plan(snapshot, end.zxid, false))
            .is_ok_and(|route| route.objects().all(is_sound))
    }

    pub(super) fn has_pending_repairs(&self) -> bool {
        self.lost.len() > self.irreplaceable.len()
    }

    /// Uploads lost objects again from the server's files, newest first.
    pub(super) async fn repair(&mut self) -> Result<(), BackupError> {
        if !self.has_pending_repairs() {
            return Ok(());
        }
        let needs_repair =
            |path: &String| self.lost.contains(path) && !self.irreplaceable.contains(path);
        let has_lost_manifest =
            |s: &Snapshot| s.record.is_some_and(|n| needs_repair(&manifest_path(n)));
        let snapshots = self.catalog().snapshots.iter().rev();
        let snapshots = snapshots.filter(|s| needs_repair(&s.piece.path) || has_lost_manifest(s));
        let snapshots: Vec<Snapshot> = snapshots.take(REPAIRS_MAX).cloned().collect();
        let logs = self.catalog().logs.iter().rev();
        let logs = logs.filter(|log| needs_repair(&log.piece.path));
        let logs: Vec<Log> = logs.take(REPAIRS_MAX).cloned().collect();
        if snapshots.is_empty() && logs.is_empty() {
            // Any other lost objects have expired or been superseded, and need no repair.
            self.lost.clone_from(&self.irreplaceable);
        }
        for snapshot in snapshots {
            self.repair_snapshot(snapshot).await?;
        }
        for log in logs {
            self.repair_log(log).await?;
        }
        // If a replacement went to `extra/`, a plain copy of `version-2/` is only usable again after a new snapshot.
        let is_displaced = self.catalog().chains().last().is_some_and(|chain| {
            let mut logs = chain.logs.iter();
            logs.any(|log| log.piece.is_in_extra() || chain.snapshot.piece.is_in_extra())
        });
        self.is_broken |= is_displaced || !self.newest_is_restorable();
        Ok(())
    }

    async fn repair_snapshot(&mut self, mut snapshot: Snapshot) -> Result<(), BackupError> {
        let (path, manifest) = (
            snapshot.piece.path.clone(),
            snapshot.record.map(manifest_path),
        );
        let mut is_replaced = false;
        if self.lost.contains(&path) && !self.irreplaceable.contains(&path) {
            let (dir, zxid) = (self.dir.clone(), snapshot.piece.first_zxid);
            let state = spawn_blocking(move || dir.exact_state(zxid)).await??;
            let is_same = |digest| snapshot.digest.is_none_or(|known| known == digest);
            if let Some(state) = state.filter(|state| is_same(state.database.digest())) {
                snapshot.piece = self.uploader.snapshot(state.database).await?;
                snapshot.recipients = self.recipients();
                is_replaced = true;
            } else {
                self.mark_irreplaceable(path.clone());
            }
        }
        if is_replaced
            || manifest
                .as_ref()
                .is_some_and(|path| self.lost.contains(path))
        {
            self.record_snapshot(snapshot).await?;
        }
        for healed in manifest.iter().chain(is_replaced.then_some(&path)) {
            self.lost.remove(healed);
            self.damaged.remove(healed);
        }
        Ok(())
    }

    async fn repair_log(&mut self, mut log: Log) -> Result<(), BackupError> {
        let (dir, known, path) = (self.dir.clone(), log.clone(), log.piece.path.clone());
        let Some(batch) = spawn_blocking(move || dir.reread(&known)).await?? else {
            self.mark_irreplaceable(path);
            return Ok(());
        };
        (log.piece, _) = self.uploader.log(batch, Placement::Replace).await?;
        self.append(Entry {
            log: Some(log),
            ..Entry::default()
        })
        .await?;
        self.lost.remove(&path);
        self.damaged.remove(&path);
        info!("uploaded {path} again");
        Ok(())
    }

    fn mark_irreplaceable(&mut self, path: String) {
        warn!(
            "{path} is lost, and the server no longer has its data; some earlier states cannot be restored"
        );
        self.irreplaceable.insert(path);
    }

    /// Looks for an object that overlaps a log of the backup, or lies beyond the server's history.
    pub(super) fn find_stray(&mut self, stored: &Inventory, committed: Zxid) {
        let catalog = &mut self.journal.catalog;
        catalog.find_unrecorded(stored);
        let beyond = catalog
            .unrecorded_tail()
            .filter(|object| object.first_zxid > committed);
        self.stray = beyond
            .or(catalog.overlapping_log())
            .map(|object| object.path.clone());
        if self.stray.is_some() {
            // List the store in each pass, so that the report ends as soon as the object is gone.
            self.audited_at = None;
        }
    }

    /// Checks the last listing of the store for foreign files. They do not stop uploads, but can block a restore.
    ///
    /// # Errors
    /// Fails with [`BackupError::StrayObject`].
    pub fn check_strays(&self) -> Result<(), BackupError> {
        self.stray
            .as_ref()
            .map_or(Ok(()), |path| Err(self.catalog().stray_error(path)))
    }

    pub(super) fn can_read_back(&self) -> bool {
        (self.uploader.keys.as_ref()).is_none_or(|keys| keys.can_decrypt())
    }

    /// Returns a future that downloads and replays the newest data, if that is due: after each snapshot, and once a
    /// day. The future may run concurrently with further passes. Pass its result to [`Archive::record_read_back`].
    #[must_use]
    pub fn read_back_if_due(
        &self,
    ) -> Option<impl Future<Output = Result<ReadBack, BackupError>> + Send + use<>> {
        let newest = self.catalog().newest_snapshot()?;
        let is_fresh = (newest.proven).is_some_and(|at| !is_due(at, self.now, READ_BACK_INTERVAL));
        if is_fresh || !self.is_owner || !self.can_read_back() {
            return None;
        }
        let reader = Reader::new(self.store().clone(), self.uploader.keys.clone());
        let (newest, lost, at) = (newest.clone(), self.lost.clone(), self.now);
        let lock = self.dir.tree_lock.clone();
        Some(async move {
            // Reload the catalog from the store, as a real restore would.
            let catalog = Catalog::read(&reader.store).await?;
            let snapshot = newest.piece.first_zxid;
            let work = move || {
                let _tree = lock.blocking_lock();
                read_back(&reader, &catalog, &newest, &lost)
            };
            let zxid = spawn_blocking(work).await??;
            Ok(ReadBack { snapshot, zxid, at })
        })
    }

    /// Records the result of the verification from [`Archive::read_back_if_due`]. If it found a damaged object, the
    /// next backup pass repairs that object.
    ///
    /// # Errors
    /// Returns the error of the verification, or fails if the journal record cannot be written.
    pub async fn record_read_back(
        &mut self,
        proof: Result<ReadBack, BackupError>,
    ) -> Result<(), BackupError> {
        match proof {
            Ok(proof) if self.is_owner => {
                let was_settled = std::mem::take(&mut self.is_journal_current);
                self.append(Entry {
                    proof: Some(proof),
                    ..Entry::default()
                })
                .await?;
                self.is_journal_current = was_settled;
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(error) => {
                match error.lost_object() {
                    Some(path) => {
                        self.damaged.insert(path.to_owned());
                        self.lost.insert(path.to_owned());
                    }
                    None => self.is_broken |= !error.is_store_error(),
                }
                Err(error)
            }
        }
    }
}

/// Replays the newest snapshot and its logs. If that snapshot was never verified, first replays the previous snapshot
/// and the logs between the two. Blocks.
fn read_back(
    reader: &Reader,
    catalog: &Catalog,
    newest: &Snapshot,
    lost: &BTreeSet<String>,
) -> Result<Zxid, BackupError> {
    let manifest = manifest_path(newest.record.unwrap_or_default());
    let undescribed = || BackupError::damaged(&manifest, "it cannot be read");
    let position = catalog
        .snapshots
        .iter()
        .rposition(|s| s.piece == newest.piece);
    let position = position.filter(|_| !catalog.damaged.contains(&manifest));
    let position = position.ok_or_else(undescribed)?;
    let is_readable = |check: &ChainCheck| {
        let is_sound = |piece: &DataObject| piece.sha256.is_some() && !lost.contains(&piece.path);
        check.plan.snapshot.recipients == newest.recipients && check.plan.objects().all(is_sound)
    };
    let previous = position.checked_sub(1).filter(|_| newest.proven.is_none());
    let previous = previous.and_then(|position| catalog.chain_check(position)?.ok());
    match previous.filter(is_readable).map(|check| check.run(reader)) {
        // Fail on a missing or damaged object, so that it gets repaired. Other errors in the previous snapshot and its
        // logs do not affect the newest state, and are only logged.
        Some(Err(error)) if error.lost_object().is_some() => return Err(error),
        Some(Err(error)) => warn!("an earlier part of the backup was read back: {error}"),
        Some(Ok(_)) | None => {}
    }
    catalog
        .chain_check(position)
        .ok_or_else(undescribed)??
        .run(reader)
}
