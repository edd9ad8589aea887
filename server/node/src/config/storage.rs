//! Settings for snapshot frequency, log preallocation, purging, and the history kept to synchronize learners.
//!
//! Mirrors `ZKDatabase`, `FilePadding` and `PurgeTxnLog` of Apache ZooKeeper 3.9, including their handling of
//! out-of-range values.

use zk_core::config::COMMITTED_LOG_LEN;

use super::error::ConfigError;
use super::reader::{Fallback, Reader, to_usize};

/// The minimum number of snapshots that purging keeps.
const RETAIN_MIN: i64 = 3;

/// Reads `snapSizeLimitInKb` and converts it to bytes. Returns [`u64::MAX`] if the limit is disabled.
pub(super) fn snap_bytes(r: &Reader) -> Result<u64, ConfigError> {
    let kb = r.count_or_off("snapSizeLimitInKb", 4_194_304, "4194304")?;
    Ok(kb.map_or(u64::MAX, |n| n.saturating_mul(1024)))
}

/// Reads `commitLogCount`, the number of transactions kept in memory to synchronize learners. If it is unset, only the
/// memory budget limits the history.
pub(super) fn history_len(r: &Reader) -> Result<usize, ConfigError> {
    if r.text("commitLogCount").is_none() {
        return Ok(usize::MAX);
    }
    let low = u32::try_from(COMMITTED_LOG_LEN).unwrap_or(u32::MAX);
    let len = r.at_least("commitLogCount", low.into(), low, Fallback::Minimum)?;
    Ok(to_usize(len))
}

/// Reads `leader.maxConcurrentSnapSyncs`, the number of snapshots in progress at which observers wait for theirs.
pub(super) fn concurrent_snapshots(r: &Reader) -> Result<usize, ConfigError> {
    let default = zk_core::HistoryLimits::default().concurrent_snapshots as u64;
    let key = "leader.maxConcurrentSnapSyncs";
    Ok(to_usize(r.at_least(key, default, 1, Fallback::Minimum)?))
}

/// Reads `preAllocSize` and converts it from KiB to bytes.
pub(super) fn preallocate_bytes(r: &Reader) -> Result<u64, ConfigError> {
    let kb = r.int_or_fallback("preAllocSize", 65_536, 0..=i64::MAX, Fallback::Minimum)?;
    Ok(kb.unsigned_abs().saturating_mul(1024))
}

/// Reads `snapshotSizeFactor`. Returns `None` for a negative value, which disables synchronizing learners from the
/// on-disk log.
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

/// Reads `autopurge.snapRetainCount`. Returns `None` if `autopurge.purgeInterval` disables purging.
pub(super) fn retention(r: &Reader) -> Result<Option<usize>, ConfigError> {
    let interval = r.count_or_off("autopurge.purgeInterval", 0, "1")?;
    let all = RETAIN_MIN..=i64::MAX;
    let retain = r.int_or_fallback("autopurge.snapRetainCount", 3, all, Fallback::Minimum)?;
    Ok(interval.map(|_| to_usize(retain.unsigned_abs())))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::JvmFlags;

    /// Applies `read` to a config that consists of `line`. Returns the result and all warnings.
    fn read<T>(line: &str, read: impl Fn(&Reader) -> T) -> (T, String) {
        let r = Reader::new(Path::new("zoo.cfg"), line, &JvmFlags::default());
        (read(&r), r.check_unread_keys().unwrap().join("\n"))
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
