//! What the log of a server has that is not uploaded yet, as a log file of its own.

use std::path::PathBuf;

use jiff::Timestamp;
use zk_storage::StdFs;
use zk_storage::inspect::{encode_record, file_header, snapshots, transactions};
use zk_wire::Zxid;
use zk_wire::txn::{CreateKind, TxnBody};

use crate::error::BackupError;
use crate::manifest::{MARKS, Mark};

/// A file has about so many bytes: what is lost with one that fails, and what is in memory.
const FILE_LEN: usize = 8 << 20;

/// Where a server has its files.
#[derive(Debug, Clone)]
pub(crate) struct Dirs {
    pub(crate) snapshots: PathBuf,
    pub(crate) logs: PathBuf,
}

/// The end of what is archived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct End {
    pub(crate) zxid: Zxid,
    /// Of that transaction; `None`: it is only known from a snapshot.
    pub(crate) time: Option<Timestamp>,
}

/// A log file of committed transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) bytes: Vec<u8>,
    pub(crate) first: Zxid,
    pub(crate) last: Zxid,
    pub(crate) earliest: Timestamp,
    pub(crate) time: Timestamp,
    /// Of the first nodes that were created to stay.
    pub(crate) marks: Vec<Mark>,
}

/// What comes behind an end.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Nothing yet.
    Nothing,
    /// The next transactions.
    Part(Box<Part>),
    /// Some that the server does not have any more.
    Gap,
    /// The transaction at the end is another one here.
    Other(Timestamp),
}

/// Reads what follows `end`, through `committed` at most. The server may write at the same time.
pub(crate) fn next(dirs: &Dirs, end: End, committed: Zxid) -> Result<Next, BackupError> {
    if committed <= end.zxid {
        return Ok(Next::Nothing);
    }
    let known = snapshots(&dirs.snapshots)?.into_iter().map(|s| s.zxid);
    let known: Vec<Zxid> = known.filter(|zxid| *zxid <= committed).collect();
    let is_newer = known.iter().any(|zxid| *zxid > end.zxid);
    // Behind a snapshot of exactly that state nothing is missing: a server keeps the log that its snapshots need.
    let mut follows = known.contains(&end.zxid);
    let (mut last, mut part) = (end.zxid, None::<Part>);
    for record in transactions(&StdFs, &dirs.logs, end.zxid, committed)? {
        let (txn, raw) = match record {
            // What is whole counts; the rest is read again.
            Err(_) if part.is_some() => break,
            Err(e) if e.is_damage() && is_newer => return Ok(Next::Gap),
            other => other?,
        };
        let (zxid, time) = (txn.header.zxid, timestamp(txn.header.time_ms));
        if zxid == end.zxid {
            if end.time.is_some_and(|known| known != time) {
                return Ok(Next::Other(time));
            }
            follows = true;
            continue;
        }
        follows |= last.next() == Some(zxid);
        if !follows || is_hole(&known, last, zxid) {
            match part {
                Some(_) => break,
                None => return Ok(Next::Gap),
            }
        }
        let part = part.get_or_insert_with(|| Part {
            bytes: file_header().to_vec(),
            first: zxid,
            last: zxid,
            earliest: time,
            time,
            marks: Vec::new(),
        });
        if part.marks.len() < MARKS
            && let TxnBody::Create(create) = &txn.body
            && create.kind == CreateKind::Persistent
        {
            part.marks.push(Mark {
                czxid: zxid.to_wire(),
                ctime: txn.header.time_ms,
            });
        }
        encode_record(&raw, &mut part.bytes);
        (part.last, part.time) = (zxid, time);
        part.earliest = part.earliest.min(time);
        last = zxid;
        if part.bytes.len() >= FILE_LEN {
            break;
        }
    }
    Ok(match part {
        Some(part) => Next::Part(Box::new(part)),
        // A leader sent a snapshot in place of the log.
        None if !follows && is_newer => Next::Gap,
        None => Next::Nothing,
    })
}

/// Whether transactions between two that stand side by side are missing: a server of Apache's leaves a hole in its log
/// where a leader sent a snapshot. In one epoch the numbers tell; between two, a snapshot whose last transaction is not
/// in the log.
fn is_hole(snapshots: &[Zxid], last: Zxid, next: Zxid) -> bool {
    let between = |zxid: &Zxid| *zxid > last && *zxid < next && zxid.counter() > 0;
    last.next() != Some(next) && snapshots.iter().any(between)
}

/// A time as transactions have it; one that no calendar has is the nearest that it has.
pub(crate) fn timestamp(ms: i64) -> Timestamp {
    Timestamp::from_millisecond(ms).unwrap_or(match ms {
        ..0 => Timestamp::MIN,
        _ => Timestamp::MAX,
    })
}
