//! Tests that the bytes uploaded per day and the bytes stored stay flat over time. `QUORATE_BACKUP_DAYS` sets the
//! number of simulated days.

use std::time::Duration;

use zk_wire::txn::TxnBody;

use super::fake_ensemble::{DAY_MS, FakeEnsemble, HOUR_MS, OPTIONS, SESSION, fingerprint};
use super::faulty_store::FaultyStore;
use super::{faults, origin, scale};
use crate::format::timestamp;
use crate::{BackupOptions, RestoreTarget, read_state};

const PASSES_PER_DAY: i64 = 2880;
const KEEP_DAYS: u64 = 2;

/// Runs a backup pass every 30 s. If `has_writes` is true, a write precedes each pass.
async fn run(has_writes: bool) {
    let options = BackupOptions {
        keep: Some(Duration::from_hours(24 * KEEP_DAYS)),
        audit_every: Duration::from_hours(12),
        ..OPTIONS
    };
    let (bucket, mut fake) = (FaultyStore::default(), FakeEnsemble::new(0));
    let store = bucket.store();
    fake.write(100);
    let mut agent = fake.agent_with(&store, None, options).await;
    let (mut days, began_ms) = (Vec::new(), fake.now_ms);
    for day in 0..scale("QUORATE_BACKUP_DAYS", 7).cast_signed() {
        for pass in 0..PASSES_PER_DAY {
            fake.now_ms = began_ms + day * DAY_MS + pass * 30_000;
            if has_writes {
                let body = TxnBody::SetData {
                    path: "/n0x100000000".into(),
                    data: Some(vec![1; 100].into()),
                    version: i32::try_from(pass).unwrap(),
                    reconfig: false,
                };
                fake.commit(SESSION, body);
            }
            // Start a new log file often to keep the test fast, because each backup pass reads the current file from its start.
            if pass % 16 == 0 && has_writes {
                fake.roll();
            }
            if pass % 240 == 0 && has_writes {
                fake.snapshot();
                fake.purge(1);
            }
            fake.back_up(&mut agent).await;
        }
        fake.history
            .retain(|state| fake.now_ms - state.at_ms < 3 * DAY_MS || !has_writes);
        if day % 50 == 3 {
            agent = fake.agent_with(&store, None, options).await;
        }
        let mut bucket = bucket.bucket();
        let stored: usize = bucket.objects.values().map(bytes::Bytes::len).sum();
        days.push((std::mem::take(&mut bucket.uploaded), stored as u64));
    }
    let ((uploaded, stored), last) = (days[4], days.last().unwrap());
    println!(
        "writes: {has_writes}; bytes uploaded and stored on day 5: {:?}, on day {}: {last:?}",
        days[4],
        days.len()
    );
    for (day, (up, kept)) in days.iter().enumerate().skip(4) {
        assert!(
            *up < uploaded + uploaded / 8,
            "day {day}: {up} bytes uploaded, after {uploaded}"
        );
        assert!(
            *kept < stored + stored / 2,
            "day {day}: {kept} bytes stored, after {stored}"
        );
    }
    for age_ms in [2000, HOUR_MS, KEEP_DAYS.cast_signed() * DAY_MS] {
        let at_ms = fake.now_ms - age_ms + 500;
        let state = read_state(origin(&store), RestoreTarget::Time(timestamp(at_ms))).await;
        let expected = fake.history.iter().rfind(|state| state.at_ms <= at_ms);
        assert_eq!(fingerprint(&state.unwrap()), expected.unwrap().state);
    }
    assert_eq!(faults(&bucket.reader()).await, [""; 0]);
}

#[tokio::test]
#[ignore = "a long simulation, which `./run unit` runs"]
async fn daily_uploaded_and_stored_bytes_do_not_grow_with_write_every_30_seconds() {
    run(true).await;
}

#[tokio::test]
async fn daily_uploaded_and_stored_bytes_do_not_grow_without_writes() {
    run(false).await;
}
