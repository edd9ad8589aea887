//! Tests a server that ran alone as a trial and then starts as an ensemble member. It must start empty, unless a client has
//! written data.

use zk_core::{HistoryState, Recovery};
use zk_disk_executor::{RecoveryPolicy, recover};
use zk_storage::mem_fs::MemFs;
use zk_storage::{Storage, StorageConfig, StorageError};
use zk_wire::timeline::Timeline;
use zk_wire::txn::{Txn, TxnBody, TxnHeader};
use zk_wire::{Epoch, SessionId, Sid, Xid, Zxid};

fn start(fs: &MemFs, sole_voter: bool) -> Result<(Storage<MemFs>, Recovery), StorageError> {
    let config = StorageConfig {
        sole_voter,
        server_id: Some(Sid(2)),
        prealloc_bytes: 0,
        ..StorageConfig::new("/data")
    };
    let (mut storage, policy) = (
        Storage::open(fs.clone(), config)?,
        RecoveryPolicy::default(),
    );
    let recovery = recover(&mut storage, policy, &mut policy.builder())?;
    Ok((storage, recovery))
}

/// Returns the disk of server 2 after one transaction in `epoch`, under a leader with these `voters`.
fn disk(epoch: Epoch, voters: &[i64], body: TxnBody) -> Result<MemFs, StorageError> {
    let fs = MemFs::default();
    let (mut storage, _) = start(&fs, true)?;
    let timeline = Timeline {
        epoch,
        voters: voters.iter().copied().map(Sid).collect(),
        ..Timeline::default()
    };
    storage.write_accepted_epoch(epoch)?;
    storage.write_timeline(&timeline)?;
    storage.write_current_epoch(epoch)?;
    let header = TxnHeader {
        session: SessionId(7),
        xid: Xid(1),
        zxid: Zxid::new(epoch, 1),
        time_ms: 1,
    };
    let digest = None;
    let txn = Txn {
        header,
        body,
        digest,
    };
    storage.append(header.zxid, &txn.encode())?;
    storage.flush()?;
    Ok(fs)
}

const SESSION: TxnBody = TxnBody::CreateSession { timeout_ms: 4000 };

#[test]
fn tried_server_starts_empty_even_after_a_power_loss_at_any_point_of_its_start() {
    for (epoch, voters) in [(Epoch(0), [1]), (Epoch(3), [2])] {
        for calls in 0.. {
            let fs = disk(epoch, &voters, SESSION).unwrap();
            fs.set_crash_point(calls);
            let has_crashed = start(&fs, false).is_err();
            fs.clear_crash_point();
            fs.lose_power_keeping(|_| false);
            let (_, found) = start(&fs, false).unwrap();
            assert_eq!(
                (
                    found.history_state,
                    found.accepted_epoch,
                    found.database.last_applied()
                ),
                (HistoryState::Lost, Epoch(0), Zxid::ZERO),
                "epoch {epoch}, after {calls} calls"
            );
            if !has_crashed {
                break;
            }
        }
    }
}

#[test]
fn server_keeps_its_history_if_a_client_has_written_or_it_had_other_voters() {
    let write = TxnBody::SetData {
        path: "/".into(),
        data: None,
        version: 1,
        reconfig: false,
    };
    for fs in [
        disk(Epoch(0), &[1], write).unwrap(),
        disk(Epoch(3), &[1, 2], SESSION).unwrap(),
    ] {
        let (_, found) = start(&fs, false).unwrap();
        assert_eq!(found.history_state, HistoryState::Whole);
        assert_eq!(found.database.last_applied().counter(), 1);
    }
}
