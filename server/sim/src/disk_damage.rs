//! Flips a bit in a server's files, at a place where the next recovery must notice it.

use std::path::Path;

use zk_storage::mem_fs::MemFs;

use crate::dice::Dice;

/// A log file with at least this many used bytes is assumed to hold several records.
const MULTI_RECORD_LOG_BYTES: usize = 1500;

/// Offset of the first byte that may be damaged, which lies behind the file header.
const OFFSET_MIN: usize = 20;

/// Flips one bit in the newest snapshot or in a non-final record of a newer log. Returns a description of the damage, or
/// `None` if the chosen file is unsuitable or there is none.
pub(crate) fn flip_bit(fs: &MemFs, dice: &mut Dice) -> Option<String> {
    let zxid = |path: &Path, prefix: &str| {
        let name = path.strip_prefix("/data/version-2").ok()?.to_str()?;
        u64::from_str_radix(name.strip_prefix(prefix)?, 16).ok()
    };
    // Damage to a file that the next recovery does not read might never be detected.
    let mut files = fs.all();
    let newest = files
        .keys()
        .filter_map(|path| zxid(path, "snapshot."))
        .max()?;
    files.retain(|path, _| {
        zxid(path, "snapshot.") == Some(newest)
            || zxid(path, "log.").is_some_and(|first| first > newest)
    });
    let (path, bytes) = files.iter().nth(dice.below(files.len()))?;
    let used = bytes.iter().rposition(|byte| *byte != 0)?;
    // Avoid the tail of a log, where recovery would treat the damage as a torn write.
    let end = match zxid(path, "log.") {
        Some(_) if used < MULTI_RECORD_LOG_BYTES => return None,
        Some(_) => used / 4,
        None => used,
    };
    let offset = OFFSET_MIN + dice.below(end.checked_sub(OFFSET_MIN).filter(|len| *len > 0)?);
    fs.flip(path, offset, 1 << dice.below(8)).ok()?;
    Some(format!(
        "{} damaged at {offset}",
        path.file_name()?.display()
    ))
}
