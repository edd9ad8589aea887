//! Tests the read-only inspection API for logs, snapshots and data directories, on which `quorate inspect` is built.

use std::fs;
use std::path::{Path, PathBuf};

use flate2::{Compression, GzBuilder};
use zk_wire::{Epoch, Zxid};

use super::damage::record;
use super::{History, body, log, start, txn, z};
use crate::inspect::{LogEnd, RawLog, RawRecord, SnapshotEnd};
use crate::inspect::{encode_record, file_header, read_snapshot, survey, validate_log};
use crate::{StdFs, StorageConfig, StorageError};

const END_OF_LOG: usize = record(3);

/// Three transactions in one log, a snapshot of two of them, and the epochs.
fn written() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let config = StorageConfig {
        prealloc_bytes: 0,
        ..StorageConfig::new(dir.path())
    };
    let (mut storage, ..) = start(&StdFs, config).unwrap();
    storage.write_accepted_epoch(Epoch(2)).unwrap();
    storage.begin_epoch(Epoch(1)).unwrap();
    log(&mut storage, &[z(1, 1), z(1, 2), z(1, 3)]);
    let digest = (z(1, 2), 5);
    let job = storage.snapshot_job(z(1, 2), [body(&[z(1, 1), z(1, 2)])], digest);
    job.unwrap().run().unwrap();
    let version_dir = dir.path().join("version-2");
    (dir, version_dir)
}

/// Returns all records of a log that can be delimited, and the offset after the last one.
fn records(path: &Path) -> (Vec<RawRecord>, u64) {
    let mut log = RawLog::open(path).unwrap();
    let mut found = Vec::new();
    while let Some(record) = log.next_record().unwrap() {
        found.push(record);
    }
    (found, log.offset())
}

#[test]
fn raw_log_reader_continues_past_a_bad_checksum_and_stops_at_a_truncated_record() {
    let (_dir, files) = written();
    let path = files.join("log.100000001");
    let good = fs::read(&path).unwrap();
    assert_eq!(good.len(), END_OF_LOG);
    let three: Vec<_> = [1_u8, 2, 3]
        .map(|n| RawRecord {
            offset: record(usize::from(n) - 1) as u64,
            raw: txn(z(1, n.into()), 20),
            intact: true,
        })
        .into();
    assert_eq!(records(&path), (three.clone(), END_OF_LOG as u64));

    let mut flipped = good.clone();
    flipped[record(1) + 50] ^= 1;
    fs::write(&path, &flipped).unwrap();
    let (found, end) = records(&path);
    assert_eq!(end, END_OF_LOG as u64);
    let intact: Vec<_> = found.iter().map(|r| r.intact).collect();
    assert_eq!(intact, [true, false, true]);
    assert_eq!((&found[0], &found[2]), (&three[0], &three[2]));

    for len in record(2)..record(3) {
        fs::write(&path, &good[..len]).unwrap();
        let expected = (three[..2].to_vec(), record(2) as u64);
        assert_eq!(records(&path), expected, "cut to {len}");
    }
    let mut unmarked = good;
    unmarked[record(2) - 1] = b'C';
    fs::write(&path, &unmarked).unwrap();
    assert_eq!(records(&path).0, three[..1], "the end mark is wrong");
}

#[test]
fn raw_log_exposes_header_fields_and_rejects_a_short_or_foreign_header() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log.1");
    fs::write(&path, b"ZKLG\0\0\0\x05\0\0\0\0\0\0\0\x07").unwrap();
    let log = RawLog::open(&path).unwrap();
    assert_eq!((log.version(), log.dbid()), (5, 7));
    assert_eq!((log.len(), log.offset(), log.is_empty()), (16, 16, true));
    fs::write(&path, b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0\0").unwrap();
    assert!(!RawLog::open(&path).unwrap().is_empty());
    for other in [
        &b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0"[..],
        b"ZKSN\0\0\0\x02\0\0\0\0\0\0\0\0",
    ] {
        fs::write(&path, other).unwrap();
        let refused = RawLog::open(&path).err();
        assert!(matches!(refused, Some(StorageError::Corrupt { .. })));
    }
}

#[test]
fn log_written_with_the_public_encoder_validates_and_recovers() {
    let (dir, files) = written();
    let path = files.join("log.100000001");
    let mut raw = file_header().to_vec();
    let mut ends = Vec::new();
    for n in 1..=4 {
        encode_record(&txn(z(1, n), 20), &mut raw);
        ends.push(raw.len() as u64);
    }
    fs::write(&path, &raw).unwrap();
    let mut seen = Vec::new();
    let end = validate_log(&path, &mut |at| seen.push(at)).unwrap();
    let (at, torn) = (raw.len() as u64, None);
    assert_eq!((end, seen), (LogEnd { at, torn }, ends));
    let (.., history) = start(&StdFs, StorageConfig::new(dir.path())).unwrap();
    assert_eq!(history, [z(1, 1), z(1, 2), z(1, 3), z(1, 4)]);
}

#[test]
fn read_snapshot_reports_the_same_item_offsets_for_plain_and_gzip_files() {
    let (_dir, files) = written();
    let plain = files.join("snapshot.100000002");
    let packed = files.join("snapshot.100000002.gz");
    let file = fs::File::create(&packed).unwrap();
    let mut gzip = GzBuilder::new().write(file, Compression::fast());
    std::io::Write::write_all(&mut gzip, &fs::read(&plain).unwrap()).unwrap();
    gzip.finish().unwrap();
    let mut all = Vec::new();
    for path in [&plain, &packed] {
        let mut found = Vec::new();
        let end = read_snapshot(path, &mut |at, item| {
            found.push((at, item));
            Ok(())
        });
        let expected = SnapshotEnd {
            digest: Some((z(1, 2), 5)),
            last_zxid: Some(z(1, 2)),
        };
        assert_eq!(end.unwrap(), expected);
        all.push(found);
    }
    assert_eq!(all[0], all[1]);
    let places: Vec<_> = all[0].iter().map(|(at, _)| *at).collect();
    assert!(
        places[0] == 16 && places.is_sorted_by(|a, b| a < b),
        "{places:?}"
    );
    // If the callback rejects an item, the error has that item's offset.
    let refused = read_snapshot(&plain, &mut |at, _| match at == places[1] {
        true => Err("odd".to_owned()),
        false => Ok(()),
    });
    match refused {
        Err(StorageError::Corrupt {
            offset,
            reason: why,
            ..
        }) => {
            assert_eq!((offset, why.as_str()), (places[1], "odd"));
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn survey_accepts_the_data_dir_or_its_version_2_subdir_and_modifies_nothing() {
    let (dir, files) = written();
    fs::write(dir.path().join("myid"), " 3 \n").unwrap();
    fs::write(files.join("snapshot.100000001.gz"), b"any").unwrap();
    fs::write(files.join("snapshot.0"), b"ZKSN and no more").unwrap();
    let log = files.join("log.100000001");
    let cut = fs::read(&log).unwrap()[..END_OF_LOG - 1].to_vec();
    fs::write(&log, &cut).unwrap();
    assert!(
        survey(&files, &files, &mut History::default()).is_err(),
        "the mark shows that the record was synced"
    );
    for name in ["quorate.mark", "quorate.timeline"] {
        fs::remove_file(files.join(name)).unwrap();
    }
    for (named, my_id) in [(dir.path(), Some("3")), (files.as_path(), None)] {
        let mut history = History::default();
        let found = survey(named, named, &mut history).unwrap();
        assert_eq!(found.my_id.as_deref(), my_id);
        let snapshots = found.snapshots.iter();
        let snapshots: Vec<_> = snapshots
            .map(|s| (s.zxid, s.complete, s.compressed))
            .collect();
        let expected = [
            (z(1, 2), true, false),
            (z(1, 1), false, true),
            (Zxid::ZERO, false, false),
        ];
        assert_eq!(snapshots, expected);
        assert_eq!(found.snapshots[1].len, 3);
        assert_eq!(found.logs.len(), 1);
        assert_eq!(
            (&found.logs[0].path, found.logs[0].len),
            (&log, cut.len() as u64)
        );
        assert_eq!(found.start_snapshot, Some(z(1, 2)));
        assert_eq!((found.last, history.0), (z(1, 2), vec![z(1, 1), z(1, 2)]));
        assert_eq!(found.torn.unwrap().offset, record(2) as u64);
        let epochs = (found.accepted_epoch, found.current_epoch);
        assert_eq!(epochs, (Some(Epoch(2)), Some(Epoch(1))));
    }
    assert_eq!(fs::read(&log).unwrap(), cut);
}

#[test]
fn log_replay_stops_at_the_requested_zxid_or_else_at_the_end_of_the_log() {
    let (_directory, data) = written();
    for (limit, last) in [(Some(z(1, 2)), z(1, 2)), (None, z(1, 3))] {
        let replayed = crate::inspect::replay(&StdFs, &data, &data, limit, &mut History::default());
        assert_eq!(replayed.unwrap().last, last);
    }
}

#[test]
fn zxid_is_parsed_from_snapshot_and_log_file_names() {
    let zxids = ["snapshot.100000002", "log.100000003", "myid"].map(crate::inspect::zxid_in_name);
    assert_eq!(zxids, [Some(z(1, 2)), Some(z(1, 3)), None]);
}
