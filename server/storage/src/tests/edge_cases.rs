//! Tests edge cases of storage: minimum and maximum sizes, file growth thresholds, and unusual file names.

use simd_adler32::Adler32;
use zk_wire::txn::{Txn, TxnBody};
use zk_wire::{Epoch, Zxid};

use super::{body, config, log, start_unmarked as start, txn, z};
use crate::mem_fs::MemFs;
use crate::snapshot::format::{HEADER, seal};
use crate::snapshot::reader::{self, Trailer};
use crate::txnlog::format::{self, BODY_LEN_MAX};
use crate::{Storage, StorageConfig, StorageError};

const LOG: &str = "/data/version-2/log.100000001";

#[test]
fn txn_of_maximum_length_is_recovered_and_a_longer_one_is_rejected() {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    let frame = txn(z(1, 1), 0).len();
    let longest = BODY_LEN_MAX as usize - frame;
    let too_long = storage.append(z(1, 1), &txn(z(1, 1), longest + 1));
    assert!(matches!(too_long, Err(StorageError::Config(_))));
    let cut = storage.append(z(1, 1), &txn(z(1, 1), 0)[..31]);
    assert!(matches!(cut, Err(StorageError::Config(_))));
    storage.append(z(1, 1), &txn(z(1, 1), longest)).unwrap();
    log(&mut storage, &[z(1, 2)]);
    drop(storage);
    assert_eq!(start(&fs, config()).unwrap().2, [z(1, 1), z(1, 2)]);
}

/// Older Apache servers write a `closeSession` without a body, because they do not list the session's ephemeral nodes.
#[test]
fn txn_without_a_body_is_recovered_and_damage_before_it_is_reported_as_corruption() {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    let mut end = Txn::decode(txn(z(1, 2), 0)).unwrap();
    (end.body, end.digest) = (TxnBody::CloseSession { paths: None }, None);
    let end = end.encode();
    assert_eq!(end.len(), Txn::HEADER_LEN);
    let first = txn(z(1, 1), 20);
    storage.append(z(1, 1), &first).unwrap();
    storage.append(z(1, 2), &end).unwrap();
    storage.flush().unwrap();
    drop(storage);
    assert_eq!(start(&fs, config()).unwrap().2, [z(1, 1), z(1, 2)]);
    // Zero the first record. The valid record after it shows that this is corruption and not a torn write.
    let mut raw = fs.get(LOG);
    raw[8..16 + 13 + first.len()].fill(0);
    fs.put(LOG, &raw);
    let refused = start(&fs, config()).map(drop);
    assert!(matches!(refused, Err(StorageError::Corrupt { .. })));
}

#[test]
fn recovery_discards_a_large_last_txn_with_a_zeroed_middle_as_a_torn_write() {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    log(&mut storage, &[z(1, 1)]);
    storage.append(z(1, 2), &txn(z(1, 2), 1 << 20)).unwrap();
    storage.flush().unwrap();
    drop(storage);
    let mut raw = fs.get(LOG);
    raw[100_000..900_000].fill(0);
    fs.put(LOG, &raw);
    let (_, found, history) = start(&fs, config()).unwrap();
    assert_eq!(history, [z(1, 1)]);
    assert!(found.torn_tail.is_some());
}

/// The second of three records has lost its first sector, and the first record has a flipped bit.
#[test]
fn bit_flip_before_a_torn_sector_is_still_corruption() {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    let frame = txn(z(1, 1), 0).len() + 13;
    for (n, size) in [(1, 512 - 16 - frame), (2, 900), (3, 10)] {
        storage.append(z(1, n), &txn(z(1, n), size)).unwrap();
    }
    storage.flush().unwrap();
    drop(storage);
    let mut raw = fs.get(LOG);
    raw[512..1024].fill(0);
    raw[100] ^= 1;
    fs.put(LOG, &raw);
    let refused = start(&fs, config()).map(drop);
    assert!(matches!(refused, Err(StorageError::Corrupt { .. })));
}

#[test]
fn log_file_is_preallocated_in_fixed_steps_before_it_fills() {
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    let step = config().prealloc_bytes;
    let mut lengths = Vec::new();
    for n in 1..=60 {
        storage.append(z(1, n), &txn(z(1, n), 900)).unwrap();
        storage.flush().unwrap();
        let len = fs.get(LOG).len() as u64;
        let free = len - storage.log_file_len();
        // The log must be extended early enough that more than one page of preallocated space is always left, and by only one
        // step.
        assert!(free > 4096 && free <= 4096 + step, "{n}: {free}");
        lengths.push(len);
    }
    lengths.dedup();
    assert!(lengths[1..].iter().all(|len| len % step == 0));
    let written = storage.log_file_len() / step;
    assert!(lengths.len() as u64 <= written + 2, "{lengths:?}");
}

/// Writes a log whose only record ends at the offset `end`.
fn log_that_ends_at(fs: &MemFs, end: usize) -> Storage<MemFs> {
    let (mut storage, ..) = start(fs, config()).unwrap();
    let frame = txn(z(1, 1), 0).len() + 13;
    storage
        .append(z(1, 1), &txn(z(1, 1), end - 16 - frame))
        .unwrap();
    storage.flush().unwrap();
    storage
}

#[test]
fn log_file_is_extended_when_only_4_kib_of_preallocated_space_remain() {
    let first_len = 16 + usize::try_from(config().prealloc_bytes).unwrap();
    for (free, grows) in [(4097, false), (4096, true)] {
        let fs = MemFs::default();
        log_that_ends_at(&fs, first_len - free);
        assert_eq!(fs.get(LOG).len() > first_len, grows, "{free}");
    }
}

#[test]
fn synced_offset_in_the_log_header_advances_after_256_kib() {
    for (end, watermark) in [((256 << 10) - 1, 0), (256 << 10, 256 << 10)] {
        let fs = MemFs::default();
        log(&mut log_that_ends_at(&fs, end), &[z(1, 2)]);
        assert_eq!(format::watermark(&fs.get(LOG)[..16]), Some(watermark));
    }
}

#[test]
fn log_ending_inside_a_record_prefix_is_a_torn_tail() {
    let fs = MemFs::default();
    log_that_ends_at(&fs, 512);
    fs.put(LOG, &[&fs.get(LOG)[..512], &[0, 0, 0, 0, 1]].concat());
    let torn = start(&fs, config()).unwrap().1.torn_tail.unwrap();
    assert_eq!(
        (torn.offset, torn.reason),
        (512, "the file ends inside a record")
    );
}

#[test]
fn torn_batch_is_truncated_regardless_of_its_length() {
    for reach in [1 << 20, 100 << 20] {
        let fs = MemFs::default();
        log_that_ends_at(&fs, 512);
        let mut raw = vec![0; 512 + reach];
        raw[..512].copy_from_slice(&fs.get(LOG)[..512]);
        // Write the header of a record whose other sectors are lost.
        raw[519] = 1;
        raw[520..524].copy_from_slice(&2000_u32.to_be_bytes());
        raw[511 + reach] = 1;
        fs.put(LOG, &raw);
        assert_eq!(start(&fs, config()).unwrap().2, [z(1, 1)], "{reach}");
    }
}

#[test]
fn log_records_embedded_in_a_torn_txns_payload_are_not_taken_for_later_records() {
    let mut copied = Vec::new();
    for n in 1..=60 {
        format::encode_record(&txn(z(1, n), 20), &mut copied);
    }
    for before in [&[][..], &[z(1, 1)]] {
        let fs = MemFs::default();
        let (mut storage, ..) = start(&fs, config()).unwrap();
        log(&mut storage, before);
        let zxid = z(1, u32::try_from(before.len()).unwrap() + 1);
        let mut write = Txn::decode(txn(zxid, 0)).unwrap();
        write.body = TxnBody::SetData {
            path: "/copy".to_owned(),
            data: Some(copied.clone().into()),
            version: 1,
            reconfig: false,
        };
        storage.append(zxid, &write.encode()).unwrap();
        storage.flush().unwrap();
        let end = usize::try_from(storage.log_file_len()).unwrap();
        let whole = fs.get(LOG);
        drop(storage);
        for torn_at in (512..end).step_by(512).chain(end - 20..end) {
            let fs = fs.copy();
            let mut raw = whole.clone();
            raw[torn_at..].fill(0);
            fs.put(LOG, &raw);
            assert_eq!(start(&fs, config()).unwrap().2, before, "{torn_at}");
        }
    }
}

#[test]
fn epoch_file_may_be_padded_with_spaces_up_to_64_bytes() {
    let fs = MemFs::default();
    log(&mut start(&fs, config()).unwrap().0, &[z(1, 1)]);
    let with = |len: usize| {
        let text = format!("{:<len$}", 7);
        fs.put("/data/version-2/acceptedEpoch", text.as_bytes());
        start(&fs, config()).map(|(_, found, _)| found.accepted_epoch)
    };
    assert_eq!(with(64).unwrap(), Some(Epoch(7)));
    assert!(matches!(with(65), Err(StorageError::Corrupt { .. })));
    assert!(matches!(with(66), Err(StorageError::Corrupt { .. })));
}

#[test]
fn data_dir_may_be_a_relative_or_empty_path() {
    let fs = MemFs::default();
    let here = StorageConfig {
        prealloc_bytes: 0,
        ensemble_id: Some("a".to_owned()),
        ..StorageConfig::new("")
    };
    for dir in ["data", ""] {
        let config = StorageConfig {
            data_dir: dir.into(),
            log_dir: dir.into(),
            ..here.clone()
        };
        log(&mut start(&fs, config.clone()).unwrap().0, &[z(1, 1)]);
        assert_eq!(start(&fs, config).unwrap().2, [z(1, 1)], "{dir:?}");
    }
}

/// Builds a snapshot file with the optional trailer sections (digest and last zxid) that Apache writes depending on its settings.
fn snapshot(tree: &[u8], digest: Option<(i32, Zxid, u64)>, last: Option<Zxid>) -> Vec<u8> {
    let mut file = HEADER.to_vec();
    file.extend_from_slice(tree);
    let sealed = |file: &mut Vec<u8>| {
        let mut adler = Adler32::new();
        adler.write(file);
        file.extend_from_slice(&seal(adler.finish()));
    };
    sealed(&mut file);
    if let Some((version, zxid, digest)) = digest {
        file.extend_from_slice(&zxid.as_u64().to_be_bytes());
        file.extend_from_slice(&version.to_be_bytes());
        file.extend_from_slice(&digest.to_be_bytes());
        sealed(&mut file);
    }
    if let Some(zxid) = last {
        file.extend_from_slice(&zxid.as_u64().to_be_bytes());
        sealed(&mut file);
    }
    file
}

fn read(file: &[u8]) -> Result<Trailer, StorageError> {
    let fs = MemFs::default();
    fs.put("/snapshot", file);
    reader::read(&fs, "/snapshot".as_ref(), None, &mut |_| Ok(()))
}

#[test]
fn snapshot_trailer_sections_are_each_optional() {
    let tree = body(&[z(1, 1)]);
    let own = zk_wire::txn::DIGEST_VERSION;
    for digest in [None, Some((own, z(1, 2), 9)), Some((own + 1, z(1, 2), 9))] {
        for last_zxid in [None, Some(z(1, 3))] {
            let file = snapshot(&tree, digest, last_zxid);
            let expected = Trailer {
                digest: digest.filter(|d| d.0 == own).map(|(_, z, d)| (z, d)),
                last_zxid,
            };
            assert_eq!(read(&file).unwrap(), expected);
            for cut in 1..=file.len() - HEADER.len() - tree.len() {
                let left = read(&file[..file.len() - cut]);
                // A file that is cut exactly at a section boundary is a valid snapshot without the optional sections.
                assert!(left.is_err() || matches!(cut, 21 | 33 | 54), "{cut}");
            }
            let more = [file.as_slice(), &[0]].concat();
            assert!(matches!(read(&more), Err(StorageError::Corrupt { .. })));
        }
    }
}

/// Snapshots are read in chunks, and a chunk may end anywhere within the trailer.
#[test]
fn snapshot_trailer_is_parsed_across_any_read_buffer_boundary() {
    for len in 8140..8200 {
        let history: Vec<_> = (1..=len).map(|n| z(1, n)).collect();
        let file = snapshot(&body(&history), None, Some(z(1, len)));
        assert_eq!(read(&file).unwrap().last_zxid, Some(z(1, len)), "{len}");
    }
}

#[test]
fn a_snapshot_is_synced_after_each_mebibyte() {
    let syncs = |pieces: usize| {
        let fs = MemFs::default();
        let (mut storage, ..) = start(&fs, config()).unwrap();
        let before = fs.file_syncs();
        let body = vec![bytes::Bytes::from(vec![0; 1 << 18]); pieces];
        storage
            .replace_history(z(1, 1), body, (z(1, 1), 0))
            .unwrap();
        fs.file_syncs() - before
    };
    assert_eq!(syncs(13) - syncs(1), 3);
}

#[test]
fn recovery_discards_a_torn_record_right_after_the_synced_offset_in_the_log_header() {
    const PAGE: usize = 4096;
    let fs = MemFs::default();
    let (mut storage, ..) = start(&fs, config()).unwrap();
    // Subtract the file header (16 bytes) and the framing of a record (13 bytes).
    let fills_the_page = PAGE - 16 - 13 - txn(z(1, 1), 0).len();
    for (n, len) in [(1, fills_the_page), (2, 1000), (3, 1000)] {
        storage.append(z(1, n), &txn(z(1, n), len)).unwrap();
    }
    storage.flush().unwrap();
    drop(storage);
    let mut raw = fs.get(LOG);
    raw[..16].copy_from_slice(&crate::txnlog::format::header(PAGE as u64));
    raw[PAGE..][..512].fill(0);
    fs.put(LOG, &raw);
    assert_eq!(start(&fs, config()).unwrap().2, [z(1, 1)]);
}
