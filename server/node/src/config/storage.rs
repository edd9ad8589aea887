//! How much is kept, on disk and in memory for learners.
//!
//! Source: `ZKDatabase`, `FilePadding`, `PurgeTxnLog` of Apache ZooKeeper 3.9, with their corrections.

use zk_core::config::COMMITTED_LOG_LEN;

use super::error::ConfigError;
use super::reader::{Instead, Reader};
use super::settings::to_usize;

/// Fewest snapshots that stay.
const RETAIN_MIN: i64 = 3;

/// `snapSizeLimitInKb` in bytes; [`u64::MAX`] when off.
pub(super) fn snap_bytes(r: &Reader) -> Result<u64, ConfigError> {
    let kb = r.count_or_off("snapSizeLimitInKb", 4_194_304, "4194304")?;
    Ok(kb.map_or(u64::MAX, |n| n.saturating_mul(1024)))
}

/// `commitLogCount`: transactions in memory, to synchronize learners with; where it is not set, as many as there
/// is room for.
pub(super) fn history_len(r: &Reader) -> Result<usize, ConfigError> {
    if r.text("commitLogCount").is_none() {
        return Ok(usize::MAX);
    }
    let low = u32::try_from(COMMITTED_LOG_LEN).unwrap_or(u32::MAX);
    let len = r.at_least("commitLogCount", low.into(), low, Instead::Lowest)?;
    Ok(to_usize(len))
}

/// `preAllocSize` in bytes.
pub(super) fn preallocate_bytes(r: &Reader) -> Result<u64, ConfigError> {
    let kb = r.corrected("preAllocSize", 65_536, 0..=i64::MAX, Instead::Lowest)?;
    Ok(kb.unsigned_abs().saturating_mul(1024))
}

/// `snapshotSizeFactor`; `None` when negative: the log on disk is not read for learners.
pub(super) fn diff_factor(r: &Reader) -> Option<f64> {
    const KEY: &str = "snapshotSizeFactor";
    let default = zk_storage::DIFF_FACTOR;
    let Some(text) = r.text(KEY) else {
        return Some(default);
    };
    match text.parse::<f64>() {
        Ok(factor) if factor < 0.0 => None,
        Ok(factor) if factor <= 1.0 => Some(factor),
        _ => {
            r.warn(format!(
                "{KEY}={text}: this is not a number up to 1; using {default}"
            ));
            Some(default)
        }
    }
}

/// `autopurge.snapRetainCount`; `None` where nothing is removed.
pub(super) fn retention(r: &Reader) -> Result<Option<usize>, ConfigError> {
    let interval = r.count_or_off("autopurge.purgeInterval", 0, "1")?;
    let all = RETAIN_MIN..=i64::MAX;
    let retain = r.corrected("autopurge.snapRetainCount", 3, all, Instead::Lowest)?;
    Ok(interval.map(|_| to_usize(retain.unsigned_abs())))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::Flags;

    /// What is used for the line, and all warnings.
    fn read<T>(line: &str, read: impl Fn(&Reader) -> T) -> (T, String) {
        let r = Reader::new(Path::new("zoo.cfg"), line, &Flags::default());
        (read(&r), r.judge_rest().unwrap().join("\n"))
    }

    #[test]
    fn what_apache_corrects_is_corrected_and_named() {
        for (line, expected, named) in [
            ("", usize::MAX, ""),
            ("commitLogCount=900", 900, ""),
            (
                "commitLogCount=10",
                500,
                "commitLogCount=10: too low; using 500",
            ),
            ("commitLogCount=all", 500, "commitLogCount=all"),
        ] {
            let (found, said) = read(line, history_len);
            assert_eq!(found.unwrap(), expected, "{line}");
            assert_eq!(said.is_empty(), named.is_empty(), "{said}");
            assert!(said.contains(named), "{said}");
        }
        let (found, said) = read("preAllocSize=-1", preallocate_bytes);
        assert_eq!((found.unwrap(), said.is_empty()), (0, false), "{said}");
        let lines = "autopurge.purgeInterval=1\nautopurge.snapRetainCount=1";
        let (found, said) = read(lines, retention);
        assert_eq!(found.unwrap(), Some(3));
        assert!(said.contains("autopurge.snapRetainCount=1: "), "{said}");
        let (found, said) = read("snapSizeLimitInKb=-1", snap_bytes);
        assert_eq!((found.unwrap(), said.as_str()), (u64::MAX, ""));
    }

    #[test]
    fn parts_of_a_snapshot() {
        for (value, expected, silent) in [
            ("0.5", Some(0.5), true),
            ("-1", None, true),
            ("3", Some(zk_storage::DIFF_FACTOR), false),
            ("half", Some(zk_storage::DIFF_FACTOR), false),
        ] {
            let (found, said) = read(&format!("snapshotSizeFactor={value}"), diff_factor);
            assert_eq!(found, expected, "{value}");
            assert_eq!(said.is_empty(), silent, "{said}");
        }
    }
}
