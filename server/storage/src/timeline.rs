//! The file `quorate.timeline`: an encoded [`Timeline`], followed by its checksum.
//!
//! A new timeline is first made durable under a temporary name (staged), and then renamed. If it only adds terms, the log
//! need not wait for the fsync of that rename: a transaction of an added term proves to [`redo_rename`] that it happened.

use std::path::Path;

use zk_wire::Epoch;
use zk_wire::jute::Writer;
use zk_wire::timeline::Timeline;

use crate::durable::{self, SyncRound};
use crate::error::{IoContext, StorageError};
use crate::fs::{Fs, FsFile};

pub(crate) const FILE: &str = "quorate.timeline";
pub(crate) const STAGED: &str = "quorate.timeline.tmp";
pub(crate) const LEN_MAX: u64 = 1 << 20;

/// Atomically and durably writes a timeline to `path`.
pub(crate) fn write<F: Fs>(fs: &F, path: &Path, timeline: &Timeline) -> Result<(), StorageError> {
    durable::replace(fs, path, &encode(timeline))
}

fn encode(timeline: &Timeline) -> Vec<u8> {
    let mut w = Writer::new();
    timeline.encode(&mut w);
    durable::with_checksum(w)
}

/// Writes `timeline` under the temporary name. The content and the name become durable with `round`.
pub(crate) fn stage<F: Fs>(
    fs: &F,
    dir: &Path,
    timeline: &Timeline,
    round: &mut SyncRound,
) -> Result<(), StorageError> {
    let path = dir.join(STAGED);
    durable::create(fs, &path, &encode(timeline))?;
    round.add(&path);
    round.add(dir);
    Ok(())
}

/// Replaces the timeline with the staged one, which must be durable. The rename becomes durable with `round`.
pub(crate) fn rename_staged<F: Fs>(
    fs: &F,
    dir: &Path,
    round: &mut SyncRound,
) -> Result<(), StorageError> {
    let path = dir.join(STAGED);
    round.add(dir);
    fs.rename(&path, &dir.join(FILE)).on("rename", &path)
}

/// Whether `new` is `old` with later epochs added, and possibly without its oldest terms.
pub(crate) fn extends(new: &Timeline, old: &Timeline) -> bool {
    let known = new.terms.iter().filter(|term| term.epoch <= old.epoch);
    let known: Vec<_> = known.copied().collect();
    new.epoch > old.epoch
        && (new.lineage, &new.forks) == (old.lineage, &old.forks)
        && known.last() == old.terms.last()
        && old.terms.ends_with(&known)
}

/// Repeats a [`rename_staged`] that a power loss has undone, and updates `stored`. `logged` is the epoch of the last
/// transaction.
pub(crate) fn redo_rename<F: Fs>(
    fs: &F,
    dir: &Path,
    stored: &mut Timeline,
    logged: Epoch,
    accepted: Option<Epoch>,
) -> Result<(), StorageError> {
    let path = dir.join(STAGED);
    if logged > stored.epoch
        && let Some(staged) = StorageError::none_if_damaged(read(fs, &path))?
        && Some(staged.epoch) == accepted
        && extends(&staged, stored)
    {
        // The file may also be the unfinished write of an earlier recovery.
        let mut file = fs.open_write(&path).on("open", &path)?;
        file.sync().on("sync", &path)?;
        durable::publish(fs, &path, &dir.join(FILE))?;
        *stored = staged;
    }
    Ok(())
}

/// Reads the timeline at `path`, or returns `None` if there is none.
pub(crate) fn read<F: Fs>(fs: &F, path: &Path) -> Result<Option<Timeline>, StorageError> {
    let Some(raw) = durable::read_bytes(fs, path, LEN_MAX)? else {
        return Ok(None);
    };
    let mut r = durable::verify_checksum(&raw)
        .ok_or_else(|| StorageError::corrupt(path, 0, "the checksum is wrong"))?;
    let timeline = Timeline::decode(&mut r).map(Some);
    timeline.map_err(|why| StorageError::corrupt(path, 0, why.to_string()))
}
