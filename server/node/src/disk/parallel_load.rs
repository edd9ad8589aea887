//! Loads the znodes of a large snapshot on several threads. The reading thread deals runs of records to the workers in
//! turn, and collects their parts in the same order.

use std::collections::VecDeque;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;

use tracing::warn;
use zk_core::{RecoveryBuilder, SnapshotPart};
use zk_wire::recovery::RecoverySink;
use zk_wire::snapshot::NodeRecords;

/// Bytes of records that are loaded on the reading thread, so that a small snapshot starts no others.
const SERIAL_BYTES: usize = 4 << 20;

/// More workers would only wait for the reading thread.
const WORKERS_MAX: usize = 4;

/// Number of runs that each worker may hold, loaded or not.
const RUNS_PER_WORKER: usize = 4;

/// Limit on the bytes of all runs that the workers hold. A run with a single large znode may exceed it.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;

/// The channels to one worker, which exits when they are dropped.
#[derive(Debug)]
struct Worker {
    runs: SyncSender<NodeRecords>,
    parts: Receiver<Result<SnapshotPart, String>>,
}

/// The state of loading one snapshot.
#[derive(Debug)]
pub(super) struct ParallelLoad {
    /// The number of workers that have yet to be started.
    unstarted: usize,
    workers: Vec<Worker>,
    /// The index of the worker that gets the next run.
    next: usize,
    /// The worker's index and the length of each run whose part is not appended yet, oldest first.
    in_flight: VecDeque<(usize, usize)>,
    serial_bytes: usize,
}

impl ParallelLoad {
    /// Prepares a load for a process that may use `cores` processors.
    pub(super) fn new(cores: usize) -> Self {
        Self {
            unstarted: if cores > 1 { cores.min(WORKERS_MAX) } else { 0 },
            workers: Vec::new(),
            next: 0,
            in_flight: VecDeque::new(),
            serial_bytes: 0,
        }
    }

    /// Loads `records` into `builder`, now or during a later call. An error may concern earlier records.
    pub(super) fn load(
        &mut self,
        records: NodeRecords,
        builder: &mut RecoveryBuilder,
    ) -> Result<(), String> {
        if self.serial_bytes >= SERIAL_BYTES {
            self.start_workers(builder);
        }
        if self.workers.is_empty() {
            self.serial_bytes += records.encoded_len();
            return builder.nodes(records);
        }
        while self.in_flight.len() >= self.workers.len() * RUNS_PER_WORKER
            || self.in_flight.iter().map(|(_, len)| len).sum::<usize>() > IN_FLIGHT_BYTES_MAX
        {
            self.append_oldest(builder)?;
        }
        self.in_flight.push_back((self.next, records.encoded_len()));
        let sent = self.worker(self.next).runs.send(records);
        sent.expect("a worker runs until its channels are dropped");
        self.next = (self.next + 1) % self.workers.len();
        Ok(())
    }

    /// Waits until `builder` has all records so far.
    pub(super) fn drain(&mut self, builder: &mut RecoveryBuilder) -> Result<(), String> {
        while !self.in_flight.is_empty() {
            self.append_oldest(builder)?;
        }
        Ok(())
    }

    fn worker(&self, index: usize) -> &Worker {
        self.workers.get(index).expect("workers are never removed")
    }

    fn append_oldest(&mut self, builder: &mut RecoveryBuilder) -> Result<(), String> {
        let Some((index, _)) = self.in_flight.pop_front() else {
            return Ok(());
        };
        let part = self.worker(index).parts.recv();
        builder.append_part(part.expect("a worker answers each run")?)
    }

    fn start_workers(&mut self, builder: &RecoveryBuilder) {
        for _ in 0..std::mem::take(&mut self.unstarted) {
            let (runs, to_load) = mpsc::sync_channel::<NodeRecords>(RUNS_PER_WORKER);
            let (loaded, parts) = mpsc::sync_channel(RUNS_PER_WORKER);
            let loader = builder.part_loader();
            let work = move || {
                to_load
                    .iter()
                    .try_for_each(|run| loaded.send(loader.load(&run)).ok())
            };
            match thread::Builder::new()
                .name("quorate-load".into())
                .spawn(work)
            {
                Ok(_) => self.workers.push(Worker { runs, parts }),
                Err(e) => warn!(
                    "cannot start a thread to load the snapshot, so the start takes longer: {e}"
                ),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use zk_core::Database;
    use zk_wire::snapshot::{ACL_OPEN_UNSAFE, BodyParser, BodyWriter, Progress};
    use zk_wire::{Acl, SessionId, StatPersisted, Zxid};

    use super::*;

    const NODES: u64 = 60_000;

    /// A snapshot body with the leaves `numbers`, of which some are ephemeral, containers, large, or have a child.
    fn body(numbers: impl Iterator<Item = u64>, last_acl: i64) -> Vec<u8> {
        let acl = [Acl::world(1)];
        let mut writer = BodyWriter::new([(SessionId(7), 4_000)].into_iter(), &[(1, &acl)]);
        let plain = StatPersisted::default();
        writer.node(b"", None, ACL_OPEN_UNSAFE, &plain);
        writer.node(b"/zookeeper", None, ACL_OPEN_UNSAFE, &plain);
        for number in numbers {
            let ephemeral_owner = [7, i64::MIN]
                .get(usize::try_from(number % 50).unwrap())
                .copied()
                .unwrap_or(0);
            let stat = StatPersisted {
                ephemeral_owner,
                ..plain
            };
            let data = vec![1; if number % 500 == 3 { 2_000 } else { 100 }];
            let acl_id = if number % 7 == 0 { 1 } else { ACL_OPEN_UNSAFE };
            writer.node(
                format!("/{number:06}").as_bytes(),
                Some(&data),
                acl_id,
                &stat,
            );
            if number % 3_000 == 2 {
                writer.node(format!("/{number:06}/child").as_bytes(), None, 1, &plain);
            }
        }
        writer.node(b"/last", None, last_acl, &plain);
        writer.finish().to_vec()
    }

    fn load(body: &[u8], cores: usize) -> Result<Box<Database>, String> {
        let (mut parser, mut buf) = (BodyParser::new(4_096), BytesMut::new());
        let (mut builder, mut parallel) = (RecoveryBuilder::new(), ParallelLoad::new(cores));
        builder.begin(Zxid::from_u64(1));
        let mut pieces = body.chunks(200_000);
        loop {
            if let Some(records) = parser.take_nodes(&mut buf) {
                parallel.load(records, &mut builder)?;
            }
            match parser.next(&mut buf).unwrap() {
                Progress::Item(item) => builder.item(item)?,
                Progress::NeedMore => buf.extend_from_slice(pieces.next().unwrap()),
                Progress::End => break,
            }
        }
        assert_eq!(parallel.workers.is_empty(), cores == 1);
        parallel.drain(&mut builder)?;
        builder.into_database()
    }

    #[test]
    fn parallel_load_builds_the_same_database_as_a_serial_one_in_any_node_order() {
        let contents = |db: &Database| {
            let ephemerals: Vec<_> = db.ephemerals().collect();
            let snapshot: Vec<u8> = db.snapshot().flatten().collect();
            (db.digest(), db.snapshot_len(), ephemerals, snapshot)
        };
        let expected = contents(&load(&body(0..NODES, 1), 1).unwrap());
        let orders: [fn(u64) -> u64; 4] = [
            |n| n,
            |n| NODES - 1 - n,
            |n| n * 7_919 % NODES,
            |n| (n + NODES / 3) % NODES,
        ];
        for (index, order) in orders.into_iter().enumerate() {
            let loaded = load(&body((0..NODES).map(order), 1), 3).unwrap();
            assert!(contents(&loaded) == expected, "order {index}");
        }
    }

    #[test]
    fn parallel_load_rejects_an_unknown_acl_and_a_node_that_two_parts_contain() {
        let unknown = load(&body(0..NODES, 2), 2).unwrap_err();
        assert!(unknown.contains("unknown ACL 2"), "{unknown}");
        let twice = load(&body((0..NODES).chain([NODES / 2]), 1), 2).unwrap_err();
        assert!(twice.contains("is there twice"), "{twice}");
    }
}
