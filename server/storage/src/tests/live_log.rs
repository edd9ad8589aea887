//! Tests reading the log while a server appends to it.

use std::path::Path;

use super::{config, log, start, z};
use crate::inspect::{LogPosition, LoggedTxn, transactions};
use crate::mem_fs::MemFs;
use crate::{StdFs, StorageConfig, StorageError};

const LOG: &str = "/data/version-2/log.100000001";

fn read(
    fs: &MemFs,
    first: u32,
    last: u32,
    known: &[LogPosition],
) -> Result<Vec<LoggedTxn>, StorageError> {
    transactions(
        fs,
        Path::new("/data/version-2"),
        z(1, first),
        z(1, last),
        known,
    )?
    .collect()
}

#[test]
fn records_that_are_appended_during_a_read_are_not_damage() {
    let dir = tempfile::tempdir().unwrap();
    let (mut storage, ..) = start(&StdFs, StorageConfig::new(dir.path())).unwrap();
    log(&mut storage, &[z(1, 1)]);
    let records = transactions(&StdFs, &dir.path().join("version-2"), z(1, 1), z(1, 3), &[]);
    let mut zxids = records
        .unwrap()
        .map(|record| record.unwrap().txn.header.zxid);
    // Reading the first record also buffers the preallocated zeros after it, which the next appends overwrite on disk.
    assert_eq!(zxids.next(), Some(z(1, 1)));
    log(&mut storage, &[z(1, 2), z(1, 3), z(1, 4)]);
    assert_eq!(zxids.collect::<Vec<_>>(), [z(1, 2), z(1, 3)]);
}

#[test]
fn log_read_from_a_known_offset_up_to_a_zxid_ignores_corruption_outside_that_range() {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    log(&mut storage, &[1, 2, 3, 4, 5].map(|counter| z(1, counter)));
    let known: Vec<_> = read(&fs, 1, 5, &[])
        .unwrap()
        .iter()
        .map(|record| record.position)
        .collect();
    let stale = LogPosition {
        offset: known[3].offset,
        ..known[1]
    };
    assert_eq!(read(&fs, 2, 5, &[stale]).unwrap().len(), 4);
    let mut content = fs.get(LOG);
    for damaged in [known[0], known[3]] {
        content[usize::try_from(damaged.offset).unwrap() + 50] ^= 1;
    }
    fs.put(LOG, &content);
    assert_eq!(read(&fs, 2, 3, &known).unwrap().len(), 2);
    assert!(read(&fs, 2, 3, &[]).unwrap_err().is_damage());
    assert!(read(&fs, 2, 4, &known).unwrap_err().is_damage());
}
