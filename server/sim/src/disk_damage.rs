//! Damages the files of a stopped server, including the parts that were synced.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use zk_storage::mem_fs::MemFs;

use crate::dice::Dice;
use crate::storage_options::{DATA_DIR, LOG_DIR};

pub(crate) const MARK: &str = "/data/version-2/quorate.mark";
const TIMELINE: &str = "/data/version-2/quorate.timeline";

/// Size of a disk block in bytes.
const BLOCK: usize = 512;

/// The position of the first record's checksum in a log.
const FIRST_CHECKSUM: Range<usize> = 16..24;

/// The extent to which a server can detect damage to its files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detection {
    /// The server must detect every transaction that the damage has destroyed.
    Complete,
    /// The server may miss the loss of its newest transactions, because `quorate.mark`, which records the durable zxid,
    /// may have lost its last update too.
    UpToSyncedMark,
    /// The server cannot detect the damage, because its history and the files that record the history's end were rolled
    /// back together.
    Impossible,
}

/// A damaged copy of a disk.
pub(crate) struct Damage {
    pub fs: MemFs,
    pub description: String,
    pub detection: Detection,
}

/// Whether `path` is a file that a server uses, as opposed to one that it has set aside.
pub(crate) fn is_in_use(path: &Path) -> bool {
    path.parent().is_some_and(|dir| dir.ends_with("version-2"))
}

impl Damage {
    /// Replaces the disk by an empty one.
    pub(crate) fn empty_disk() -> Self {
        Self::new(MemFs::default(), "emptied", Detection::Complete)
    }

    fn new(fs: MemFs, description: &str, detection: Detection) -> Self {
        let description = description.to_owned();
        Self {
            fs,
            description,
            detection,
        }
    }

    /// Returns a randomly damaged copy of `disk`. `old` is an earlier copy, to which files may be rolled back.
    pub(crate) fn draw(dice: &mut Dice, disk: &MemFs, old: &MemFs) -> Self {
        let fs = disk.copy();
        match dice.below(20) {
            0..4 => Self::empty_disk(),
            4 => Self::new(old.copy(), "an old copy", Detection::Impossible),
            5 => {
                let dir = dice.pick(&[DATA_DIR, LOG_DIR]).unwrap_or(DATA_DIR);
                for path in fs.all().keys().filter(|path| path.starts_with(dir)) {
                    fs.delete(&path.to_string_lossy());
                }
                Self::new(fs, &format!("{dir} emptied"), Detection::Complete)
            }
            6 if let Some(log) = remove_older_log(dice, &fs) => {
                let description = format!("{log} and all later snapshots lost");
                Self::new(fs, &description, Detection::Complete)
            }
            _ => {
                let (before, old) = (fs.all(), old.all());
                let count = dice.pick(&[1, 1, 2, 3]).unwrap_or(1);
                let parts: Vec<String> = (0..count)
                    .filter_map(|_| damage_file(dice, &fs, &old))
                    .collect();
                let detection = detection(&before, &fs.all(), &old);
                Self::new(fs, &parts.join(", "), detection)
            }
        }
    }
}

type Files = BTreeMap<PathBuf, Vec<u8>>;

fn detection(before: &Files, after: &Files, old: &Files) -> Detection {
    let mark = Path::new(MARK);
    let is_history_changed = before.iter().any(|(path, bytes)| {
        ![MARK, TIMELINE].map(Path::new).contains(&path.as_path()) && after.get(path) != Some(bytes)
    });
    match after.get(mark) {
        _ if !is_history_changed => Detection::Complete,
        // Without both `quorate.mark` and the timeline file, the directory looks like one that Apache has written.
        None if !after.contains_key(Path::new(TIMELINE)) => Detection::Impossible,
        None => Detection::Complete,
        bytes if bytes == before.get(mark) => Detection::Complete,
        bytes if bytes == old.get(mark) => Detection::Impossible,
        Some(_) => Detection::UpToSyncedMark,
    }
}

/// Removes a log other than the newest, and the snapshots that would make it unnecessary. Returns the log's path.
fn remove_older_log(dice: &mut Dice, fs: &MemFs) -> Option<String> {
    let by_zxid = |kind: &str| -> BTreeMap<u64, String> {
        let paths = fs.all().into_keys();
        let paths = paths.filter(|path| is_in_use(path) && path.file_stem() == Some(kind.as_ref()));
        let entry = |path: PathBuf| {
            let zxid = u64::from_str_radix(path.extension()?.to_str()?, 16).ok()?;
            Some((zxid, path.to_str()?.to_owned()))
        };
        paths.filter_map(entry).collect()
    };
    let mut logs = by_zxid("log");
    logs.pop_last();
    let age = dice.below(logs.len().min(3));
    let (first, log) = logs.into_iter().nth_back(age)?;
    for (_, snapshot) in by_zxid("snapshot").range(first..) {
        fs.delete(snapshot);
    }
    fs.delete(&log);
    Some(log)
}

/// Picks a log, a snapshot or another file. Prefers the newer logs and snapshots, which the next recovery reads.
fn pick_file(dice: &mut Dice, fs: &MemFs) -> Option<(PathBuf, Vec<u8>)> {
    let wanted = dice.pick(&[Some("log"), Some("log"), Some("snapshot"), None])?;
    let mut files: Vec<_> = fs.all().into_iter().collect();
    files.retain(|(path, _)| {
        let kind = path.file_stem().and_then(|stem| stem.to_str());
        is_in_use(path) && kind.filter(|kind| ["log", "snapshot"].contains(kind)) == wanted
    });
    files.sort_by_key(|(path, _)| path.as_os_str().len());
    let newest = wanted.and_then(|_| dice.pick(&[1, 3, usize::MAX]));
    let age = dice.below(files.len().min(newest.unwrap_or(usize::MAX)));
    files.into_iter().nth_back(age)
}

/// Damages one file, and describes the damage. Returns `None` if there is no suitable file.
fn damage_file(dice: &mut Dice, fs: &MemFs, old: &Files) -> Option<String> {
    let (path, mut bytes) = pick_file(dice, fs)?;
    let name = path.to_str()?;
    let at = dice.below(bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1);
    let block = bytes.iter_mut().skip(at - at % BLOCK).take(BLOCK);
    let how = match dice.below(8) {
        0 => {
            block.for_each(|byte| *byte = 0);
            "block zeroed"
        }
        1 => {
            block.for_each(|byte| *byte = u8::try_from(dice.below(256)).unwrap_or(0));
            "block overwritten"
        }
        2 => {
            *bytes.get_mut(at)? ^= 1 << dice.below(8);
            "bit flipped"
        }
        3 => {
            bytes.get_mut(at..)?.fill(0);
            "tail zeroed"
        }
        4 => {
            bytes.truncate(at);
            "truncated"
        }
        5 => {
            // A log with the same name and another first record is a different file, from another history.
            let is_same_file = |old: &&Vec<u8>| {
                !name.contains("/log.") || old.get(FIRST_CHECKSUM) == bytes.get(FIRST_CHECKSUM)
            };
            // Roll the file back to its old version. Snapshots are skipped, because they never change after they are written.
            fs.put(
                name,
                old.get(&path)
                    .filter(is_same_file)
                    .filter(|_| !name.contains("/snapshot."))?,
            );
            return Some(format!("{name}: an old copy"));
        }
        _ => {
            fs.delete(name);
            return Some(format!("{name}: lost"));
        }
    };
    fs.put(name, &bytes);
    Some(format!("{name}: {how} at {at}"))
}
