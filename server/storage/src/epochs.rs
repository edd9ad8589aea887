//! The files `acceptedEpoch` and `currentEpoch`, stored beside the snapshots. Each holds a decimal number without a
//! newline.
//!
//! Loading follows Apache's `QuorumPeer.loadDataBase`, with one more recoverable case: if a server logged transactions
//! of an accepted epoch and crashed before writing `currentEpoch`, that epoch becomes its current epoch.

use std::path::Path;

use zk_wire::{Epoch, Zxid};

use crate::durable::{self, SyncRound};
use crate::error::{IoContext, StorageError};
use crate::fs::Fs;

pub(crate) const ACCEPTED: &str = "acceptedEpoch";
pub(crate) const CURRENT: &str = "currentEpoch";
const LEN_MAX: u64 = 64;

/// Durably writes the epoch file `name` (`acceptedEpoch` or `currentEpoch`), and syncs `round` at the same time.
pub(crate) fn write<F: Fs>(
    fs: &F,
    dir: &Path,
    name: &str,
    epoch: Epoch,
    round: &mut SyncRound,
) -> Result<(), StorageError> {
    durable::update(fs, &dir.join(name), epoch.to_string().as_bytes(), round)
}

/// Returns the fsyncs that make the epochs and the mark of a crashed process durable.
pub(crate) fn unsynced<F: Fs>(fs: &F, dir: &Path) -> Result<SyncRound, StorageError> {
    let mut round = SyncRound::default();
    round.add(dir);
    for path in [ACCEPTED, CURRENT, crate::mark::FILE].map(|name| dir.join(name)) {
        if fs.len(&path).on("access", &path)?.is_some() {
            round.add(&path);
        }
    }
    Ok(round)
}

/// Returns the accepted and the current epoch, after checking them against each other and against `last`, the last zxid
/// on disk.
pub(crate) fn load<F: Fs>(
    fs: &F,
    dir: &Path,
    last: Option<Zxid>,
) -> Result<(Option<Epoch>, Option<Epoch>), StorageError> {
    let from_data = last.map(Zxid::epoch);
    let accepted = read(fs, dir, ACCEPTED)?;
    let current = read(fs, dir, CURRENT)?;
    if accepted.is_none() && current.is_some() {
        // `acceptedEpoch` is always written before `currentEpoch`, so its absence here means that it was lost. It
        // cannot be reconstructed: it may have held a later epoch than any other file.
        return Err(StorageError::Missing {
            path: dir.join(ACCEPTED),
            reason: format!(
                "{CURRENT} exists, but without this file it is unknown which epoch this server \
                          accepted last"
            ),
        });
    }
    let accepted = accepted.or(from_data);
    let mut current = current.or(from_data);
    let refuse = |name: &str, why: String| StorageError::Epochs {
        file: dir.join(name),
        reason: why,
    };
    if let (Some(now), Some(data)) = (current, from_data)
        && data > now
    {
        if accepted.is_none_or(|a| data > a) {
            return Err(refuse(
                CURRENT,
                format!("epoch {now} is older than epoch {data} of the last transaction"),
            ));
        }
        tracing::warn!(%now, %data, "currentEpoch is older than the log; using the epoch of the log");
        current = Some(data);
    }
    if let Some(current) = current
        && accepted.is_none_or(|a| a < current)
    {
        let accepted = accepted.map_or("missing".to_owned(), |a| a.to_string());
        return Err(refuse(
            ACCEPTED,
            format!("epoch {accepted} is less than the current epoch {current}"),
        ));
    }
    Ok((accepted, current))
}

/// Loads the accepted and the current epoch of an ensemble's only voter. If the epoch files are damaged, uses the
/// highest known epochs: no other server relies on this server's promise to reject older epochs.
pub(crate) fn load_as_sole_voter<F: Fs>(
    fs: &F,
    dir: &Path,
    last: Option<Zxid>,
) -> Result<(Option<Epoch>, Option<Epoch>), StorageError> {
    let damage = match load(fs, dir, last) {
        Err(damage) if damage.is_damage() => damage,
        other => return other,
    };
    let readable = |name| StorageError::none_if_damaged(read(fs, dir, name));
    let current = readable(CURRENT)?.max(last.map(Zxid::epoch));
    let accepted = readable(ACCEPTED)?.max(current);
    tracing::warn!(%damage, ?accepted, ?current, "there is no other voter: continuing with the latest epochs");
    Ok((accepted, current))
}

/// Reads the epoch file `name`, or returns `None` if it does not exist.
pub(crate) fn read<F: Fs>(fs: &F, dir: &Path, name: &str) -> Result<Option<Epoch>, StorageError> {
    let file = dir.join(name);
    let Some(text) = durable::read_text(fs, &file, LEN_MAX)? else {
        return Ok(None);
    };
    match text.lines().next().unwrap_or("").trim().parse() {
        Ok(epoch) => Ok(Some(Epoch(epoch))),
        Err(_) => Err(StorageError::Epochs {
            reason: format!("{text:?} is not an epoch"),
            file,
        }),
    }
}
