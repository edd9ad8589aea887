//! The retention policy: decides which objects of a backup have expired. Does no I/O.

use std::collections::HashSet;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::catalog::{Catalog, Inventory};
use crate::format::{
    BLOCK_LEN, JOURNAL, MANIFESTS, RetentionHorizon, Snapshot, manifest_path, number_of, zxid_of,
};
use crate::legacy;

/// When the age of a recovery point is computed, the time between two consecutive recovery points counts as at most the
/// retention period divided by this number. Thus neither a clock jump nor a long outage expires the whole backup.
const STEP_DIVISOR: i32 = 4;

const DEFAULT_DAYS: u64 = 14;

pub(crate) fn signed(period: Duration) -> SignedDuration {
    SignedDuration::try_from(period).unwrap_or(SignedDuration::MAX)
}

/// The retention period if the last agent recorded none: the longest of the default, an earlier agent's period, and
/// the days that the backup covers at `now`.
pub(crate) fn default_period(catalog: &Catalog, now: Timestamp) -> Duration {
    let oldest = catalog
        .checkpoints
        .iter()
        .map(|c| c.time)
        .fold(now, Timestamp::min);
    let days = now.duration_since(oldest).as_hours().unsigned_abs() / 24 + 1;
    Duration::from_hours(24 * days.max(DEFAULT_DAYS))
        .max(Duration::from_millis(catalog.keep_ms.unwrap_or(0)))
}

/// Computes the oldest snapshot and journal record to retain, so that every moment of the retention period `keep` can
/// be restored from a snapshot that passes `is_sound`.
pub(crate) fn horizon(
    catalog: &Catalog,
    now: Timestamp,
    keep: SignedDuration,
    is_sound: impl Fn(&Snapshot) -> bool,
) -> RetentionHorizon {
    let (mut age, mut newer) = (SignedDuration::ZERO, now);
    let oldest = catalog.checkpoints.iter().rfind(|older| {
        let step = std::mem::replace(&mut newer, older.time).duration_since(older.time);
        age = age.saturating_add(step.clamp(SignedDuration::ZERO, keep / STEP_DIVISOR));
        age >= keep
    });
    let Some(oldest) = oldest else {
        return catalog.retained;
    };
    let mut snapshots = catalog.snapshots.iter();
    let Some(base) = snapshots.rfind(|s| s.piece.last_zxid <= oldest.zxid && is_sound(s)) else {
        return catalog.retained;
    };
    let zxid = base.piece.first_zxid;
    let logs = catalog.logs.iter().filter(|log| log.piece.last_zxid > zxid);
    let record = logs.map(|log| log.record).fold(oldest.record, u64::min);
    RetentionHorizon {
        zxid,
        record: record - record % BLOCK_LEN,
    }
}

/// Returns the paths of the expired manifests, data objects and journal objects, each list oldest first. `next` is the
/// number of the next journal record.
pub(crate) fn expired_objects(
    catalog: &Catalog,
    inventory: &Inventory,
    next: u64,
) -> [Vec<String>; 3] {
    let RetentionHorizon { zxid, record } = catalog.retained;
    let numbers = catalog.snapshots.iter().filter_map(|s| s.record);
    let current: HashSet<String> = numbers.map(manifest_path).collect();
    // Always keep the oldest log: in format 1, a log can start before the oldest snapshot and end after it.
    let oldest_log = catalog.logs.first().map(|log| &log.piece.path);
    let has_legacy = catalog.snapshots.iter().any(|s| s.record.is_none()) || record == 0;
    let (mut manifests, mut data, mut journal) = (Vec::new(), Vec::new(), Vec::new());
    for path in inventory.keys() {
        if path.starts_with(JOURNAL) {
            let is_old = number_of(path).is_some_and(|number| number < record);
            journal.extend(is_old.then(|| path.clone()));
        } else if path.starts_with(MANIFESTS) {
            let is_old = match (number_of(path), legacy::zxid_of_manifest(path)) {
                (Some(number), _) => number < next && !current.contains(path),
                (None, Some(first)) => first < zxid,
                (None, None) => path == legacy::AGENT && !has_legacy,
            };
            manifests.extend(is_old.then(|| path.clone()));
        } else if zxid_of(path).is_some_and(|first| first < zxid) && Some(path) != oldest_log {
            data.push(path.clone());
        }
    }
    data.sort_by_cached_key(|path| zxid_of(path));
    [manifests, data, journal]
}
