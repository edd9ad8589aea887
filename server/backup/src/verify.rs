//! Verifies a backup by downloading and replaying it, and comparing the results with the recorded digests.

use zk_wire::Zxid;

use crate::catalog::{Catalog, ReplayPlan};
use crate::download::Reader;
use crate::error::BackupError;
use crate::format::{Continuity, Snapshot};
use crate::restore::from_backup;

/// The result of verifying one snapshot with its logs, or a report of a damaged metadata object.
#[derive(Debug)]
pub struct VerifyResult {
    /// The name of the snapshot or metadata object.
    pub name: String,
    /// The zxid of the last replayed transaction, or the reason why verification failed.
    pub result: Result<Zxid, BackupError>,
}

/// A plan for verifying one snapshot and its logs.
#[derive(Debug, Clone)]
pub(crate) struct ChainCheck {
    pub(crate) plan: ReplayPlan,
    /// The expected final digest: that of the next snapshot, if the logs reach it without a gap.
    digest: Option<u64>,
}

impl Catalog {
    /// Plans the verification of the snapshot at index `position`. Returns `None` if there is no such snapshot.
    pub(crate) fn chain_check(&self, position: usize) -> Option<Result<ChainCheck, BackupError>> {
        let chain = self.chains().nth(position)?;
        let next = self.snapshots.get(position + 1);
        let continued = next.filter(|next| next.start == Continuity::Continued);
        let is_before_next = |zxid: &Zxid| next.is_none_or(|next| *zxid < next.piece.first_zxid);
        let reported = self.checkpoints.iter().map(|checkpoint| checkpoint.zxid);
        let end = reported.filter(is_before_next).fold(chain.end(), Zxid::max);
        let target = continued.map_or(end, |next: &Snapshot| next.piece.first_zxid);
        let target = target.max(chain.snapshot.piece.last_zxid);
        let route = self.replay_plan(chain.snapshot, target, false);
        Some(route.map(|route| ChainCheck {
            digest: continued.and_then(|next| next.digest),
            plan: route,
        }))
    }
}

impl ChainCheck {
    /// Replays the snapshot and its logs, checks the digests, and returns the last zxid. Blocks.
    pub(crate) fn run(&self, reader: &Reader) -> Result<Zxid, BackupError> {
        if let Some(piece) = self.plan.objects().find(|piece| piece.sha256.is_none()) {
            let why = "the record that describes it is lost, so only its zxids can be restored, not its times";
            return Err(BackupError::damaged(&piece.path, why));
        }
        let (state, _) = reader.replay(&self.plan)?.finish();
        let (zxid, found) = (state.last_applied(), state.digest());
        match self.digest.filter(|expected| *expected != found) {
            None => Ok(zxid),
            Some(expected) => Err(BackupError::DigestMismatch {
                zxid,
                expected,
                found,
            }),
        }
    }
}

/// Verifies a whole backup, and calls `report` for each snapshot and each damaged metadata object. Returns the
/// catalog that it verified.
///
/// # Errors
/// Fails if the backup is empty or its metadata cannot be read.
pub async fn verify(
    reader: &Reader,
    mut report: impl FnMut(VerifyResult),
) -> Result<Catalog, BackupError> {
    let catalog = Catalog::read(&reader.store).await?;
    for name in &catalog.damaged {
        let result = Err(BackupError::damaged(name, "it is missing or unreadable"));
        let name = name.clone();
        report(VerifyResult { name, result });
    }
    if catalog.snapshots.is_empty() {
        return Err(BackupError::Empty(reader.store.url().to_owned()));
    }
    for (position, snapshot) in catalog.snapshots.iter().enumerate() {
        let Some(check) = catalog.chain_check(position) else {
            break;
        };
        let reader = reader.clone();
        report(VerifyResult {
            name: snapshot.piece.name().to_owned(),
            result: tokio::task::spawn_blocking(move || check?.run(&reader)).await?,
        });
    }
    if let Some(object) = catalog.overlapping_log() {
        report(VerifyResult {
            name: object.name().to_owned(),
            result: Err(catalog.stray_error(&object.path)),
        });
    }
    // A restore of the newest state also uses the objects after the last record.
    if let Some(object) = catalog.unrecorded_tail() {
        let (reader, catalog) = (reader.clone(), catalog.clone());
        let state =
            tokio::task::spawn_blocking(move || from_backup(&reader, &catalog, None)).await?;
        report(VerifyResult {
            name: object.name().to_owned(),
            result: state.map(|state| state.database.last_applied()),
        });
    }
    Ok(catalog)
}
