//! Statistics on the use of ClickHouse Keeper's dialect.

use std::fmt;

use zk_wire::client::keeper::{Batch, Part};
use zk_wire::client::{OpCode, Request};

/// The operations that ClickHouse Keeper adds to ZooKeeper's protocol. They include a standalone `check`, which ZooKeeper
/// allows only inside a multi.
const OPERATIONS: [OpCode; 9] = [
    OpCode::Check,
    OpCode::FilteredList,
    OpCode::CheckNotExists,
    OpCode::CreateIfNotExists,
    OpCode::RemoveRecursive,
    OpCode::CheckStat,
    OpCode::TryRemove,
    OpCode::DetailedList,
    OpCode::ListRecursive,
];

/// Counts the replies in Keeper's dialect that a run has checked.
#[derive(Debug, Clone, Copy, Default)]
pub struct KeeperCounts {
    /// For each opcode in `OPERATIONS`, the number of operations that were sent outside of a multi or multiRead.
    pub alone: [u64; OPERATIONS.len()],
    /// For each opcode in `OPERATIONS`, the number of operations that were part of a multi or multiRead.
    pub in_multis: [u64; OPERATIONS.len()],
    /// Number of multiReads that were answered.
    pub multi_reads: u64,
    /// Number of watches that the parts of multiReads requested.
    pub multi_read_watches: u64,
    /// Number of multiReads that were refused because of their size.
    pub multi_reads_refused: u64,
    /// Number of writes that survived a leader change: they were sent in one epoch and committed in a later one.
    pub writes_across_epochs: u64,
    /// Number of connections whose feature flags included Keeper's writes.
    pub connections_with_writes: u64,
    /// Number of connections whose feature flags included only Keeper's reads.
    pub connections_with_reads: u64,
}

impl KeeperCounts {
    /// Counts a request whose reply has the error code `err` in its header.
    pub(crate) fn record(&mut self, request: &Request, err: i32) {
        if let Request::KeeperWrite(batch) = request {
            self.record_parts(batch);
        }
        let Request::KeeperRead(batch) = request else {
            return;
        };
        match batch {
            Batch::Multi(_) if err != 0 => self.multi_reads_refused += 1,
            Batch::Multi(reads) => {
                self.multi_reads += 1;
                self.multi_read_watches += reads.iter().filter(|read| read.watch).count() as u64;
                self.record_parts(batch);
            }
            Batch::One(_) => self.record_parts(batch),
        }
    }

    fn record_parts<T: Part>(&mut self, batch: &Batch<T>) {
        let counts = match batch {
            Batch::One(_) => &mut self.alone,
            Batch::Multi(_) => &mut self.in_multis,
        };
        for (op, count) in OPERATIONS.into_iter().zip(counts) {
            *count += batch.parts().iter().filter(|part| part.op() == op).count() as u64;
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        let totals = self.alone.iter_mut().chain(&mut self.in_multis);
        for (to, more) in totals.zip(other.alone.iter().chain(&other.in_multis)) {
            *to += more;
        }
        self.multi_reads += other.multi_reads;
        self.multi_read_watches += other.multi_read_watches;
        self.multi_reads_refused += other.multi_reads_refused;
        self.writes_across_epochs += other.writes_across_epochs;
        self.connections_with_writes += other.connections_with_writes;
        self.connections_with_reads += other.connections_with_reads;
    }
}

impl fmt::Display for KeeperCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Keeper connections with writes {}, with reads only {}; writes across a leader change {}; multiReads {}, \
             their watches {}, refused {}\nKeeper operations alone/in multis:",
            self.connections_with_writes,
            self.connections_with_reads,
            self.writes_across_epochs,
            self.multi_reads,
            self.multi_read_watches,
            self.multi_reads_refused,
        )?;
        let counts = self.alone.iter().zip(&self.in_multis);
        let mut operations = OPERATIONS.iter().zip(counts);
        operations.try_for_each(|(op, (alone, parts))| write!(f, " {op:?} {alone}/{parts}"))
    }
}
