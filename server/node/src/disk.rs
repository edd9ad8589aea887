//! The storage thread and its queue. The thread performs the core's disk operations in order, with group commit.
//!
//! The thread takes all queued operations, appends them, fsyncs once, and reports completion; the next batch
//! accumulates meanwhile. The queues are lists under a mutex rather than bounded channels, because neither side may
//! block on the other. The core limits how much it queues, and the storage thread leaves its reports for the driver to
//! collect.

mod open;
mod parallel_load;
mod progress;
mod restored;
mod throttled;
mod timed;
mod worker;

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use futures::task::AtomicWaker;
use tokio::sync::oneshot;
use zk_core::{Database, DiskOp, DiskSeq, Input};
use zk_storage::CommitPoint;
use zk_wire::Zxid;

pub use open::{OpenError, RecoveredDir, lock, read, storage_config};
pub use progress::LoadProgress;
pub use restored::StagedRestore;
pub use worker::spawn;

/// Maximum capacity of an empty job list that is reused for the next batch.
const JOBS_KEPT: usize = 1024;

/// The queue of operations for the storage thread, and the queue of its completion reports for the driver.
#[derive(Debug, Default)]
pub struct DiskQueue {
    /// Receives the core's committed zxid for the mark.
    pub commit_point: CommitPoint,
    pending: Mutex<PendingJobs>,
    work_available: Condvar,
    reports: Mutex<VecDeque<Input>>,
    driver: AtomicWaker,
}

/// The result of saving a snapshot that an administrator requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaveOutcome {
    /// The snapshot file is durable.
    Written {
        /// The last zxid in the snapshot, which is also part of the file name.
        zxid: Zxid,
        /// The size of the snapshot file in bytes; `None` if it could not be read.
        len: Option<u64>,
    },
    /// No snapshot was saved, because another snapshot was being written, there was no room, or a truncation or a
    /// snapshot from the leader made this one obsolete.
    Skipped,
}

/// A unit of work for the storage thread.
#[derive(Debug)]
enum Job {
    /// A disk operation that the core requested.
    Op {
        seq: DiskSeq,
        op: DiskOp,
        /// The process uptime at which the operation was queued.
        since: Duration,
    },
    /// Saves a snapshot that an administrator requested, and sends the outcome on the channel.
    Save(Box<Database>, oneshot::Sender<SaveOutcome>),
}

impl Job {
    fn op(&self) -> Option<&DiskOp> {
        match self {
            Self::Op { op, .. } => Some(op),
            Self::Save(..) => None,
        }
    }
}

#[derive(Debug, Default)]
struct PendingJobs {
    ops: VecDeque<Job>,
    closed: bool,
    snapshot_ended: bool,
    /// Whether the storage thread is waiting on the condition variable. Tracked because a notification costs a system
    /// call even when no thread waits.
    worker_is_asleep: bool,
}

impl DiskQueue {
    /// Creates an empty queue.
    #[must_use]
    pub fn new(commit_point: CommitPoint) -> Self {
        Self {
            commit_point,
            ..Self::default()
        }
    }

    fn lock(&self) -> MutexGuard<'_, PendingJobs> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues an operation without waking the storage thread. Call [`DiskQueue::wake_worker`] after the last operation
    /// of a batch.
    pub fn push(&self, seq: DiskSeq, op: DiskOp, queued_at: Duration) {
        self.lock().ops.push_back(Job::Op {
            seq,
            op,
            since: queued_at,
        });
    }

    /// Queues a snapshot of `state` behind the pending operations, and wakes the storage thread.
    pub fn save(&self, state: Database, reply: oneshot::Sender<SaveOutcome>) {
        self.lock().ops.push_back(Job::Save(Box::new(state), reply));
        self.wake_worker();
    }

    /// Wakes the storage thread if it is asleep and operations are queued.
    pub fn wake_worker(&self) {
        let mut todo = self.lock();
        let must_wake = !todo.ops.is_empty() && std::mem::take(&mut todo.worker_is_asleep);
        drop(todo);
        if must_wake {
            self.work_available.notify_one();
        }
    }

    /// Whether the storage thread is working on a batch rather than waiting for operations.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        !self.lock().worker_is_asleep
    }

    /// Closes the queue. The storage thread exits after it has finished the queued operations that have room.
    pub fn close(&self) {
        self.lock().closed = true;
        self.work_available.notify_one();
    }

    /// Sets the task that the storage thread wakes next. The driver must call this before each turn.
    pub fn register_driver(&self, waker: &Waker) {
        self.driver.register(waker);
    }

    /// Pops the oldest report. The caller must hold the core's lock, so that reports are handled in order.
    pub fn next_report(&self) -> Option<Input> {
        self.reports
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop_front()
    }

    fn is_empty(&self) -> bool {
        self.lock().ops.is_empty()
    }

    /// Moves all queued jobs to `jobs`. Without any, first waits for a job, the end of a snapshot or `timeout`. Returns
    /// false once the queue is closed and empty.
    fn take(&self, jobs: &mut VecDeque<Job>, timeout: Duration) -> bool {
        let is_idle = |todo: &mut PendingJobs| {
            todo.worker_is_asleep = todo.ops.is_empty() && !todo.closed && !todo.snapshot_ended;
            todo.worker_is_asleep
        };
        let waited = self
            .work_available
            .wait_timeout_while(self.lock(), timeout, is_idle);
        let (mut todo, _) = waited.unwrap_or_else(PoisonError::into_inner);
        todo.snapshot_ended = false;
        let is_open = !(todo.ops.is_empty() && todo.closed);
        if jobs.is_empty() {
            jobs.shrink_to(JOBS_KEPT);
            std::mem::swap(jobs, &mut todo.ops);
        } else {
            jobs.append(&mut todo.ops);
        }
        is_open
    }

    /// Wakes the storage thread, whose operations may be waiting for the space that a snapshot frees.
    fn snapshot_ended(&self) {
        self.lock().snapshot_ended = true;
        self.work_available.notify_one();
    }

    /// Queues a report and wakes the driver.
    fn report(&self, report: Input) {
        self.push_report(report);
        self.wake_driver();
    }

    fn wake_driver(&self) {
        self.driver.wake();
    }

    /// Queues a report without waking the driver. Consecutive `DiskDone` reports are coalesced into the newest.
    fn push_report(&self, report: Input) {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        if let (Some(Input::DiskDone { through: old }), Input::DiskDone { through: new }) =
            (reports.back_mut(), &report)
        {
            *old = *new;
        } else {
            reports.push_back(report);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn append(n: u64) -> (DiskSeq, DiskOp) {
        (
            DiskSeq(n),
            DiskOp::Append {
                zxid: Zxid::from_u64(n),
                raw: Bytes::from_static(b"txn"),
            },
        )
    }

    #[test]
    fn queue_returns_all_operations_in_one_batch_and_coalesces_completions() {
        let queue = DiskQueue::default();
        for n in 1..=3 {
            let (seq, op) = append(n);
            queue.push(seq, op, Duration::ZERO);
        }
        queue.close();
        let mut jobs = VecDeque::new();
        assert!(queue.take(&mut jobs, Duration::ZERO));
        assert!(!queue.take(&mut jobs, Duration::ZERO));
        assert_eq!(jobs.len(), 3);
        queue.push_report(Input::DiskDone {
            through: DiskSeq(1),
        });
        queue.push_report(Input::DiskDone {
            through: DiskSeq(3),
        });
        assert!(matches!(
            queue.next_report(),
            Some(Input::DiskDone {
                through: DiskSeq(3)
            })
        ));
        assert!(queue.next_report().is_none());
    }
}
