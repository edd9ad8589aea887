//! The storage thread: everything that touches the data directory, in order, with group commit.
//!
//! It takes all that is queued, appends, flushes once, and reports; the next batch gathers while
//! the disk works. The queue is a list under a lock and not a channel, because neither side may wait
//! for the other: the core bounds what it queues, and the storage thread leaves its reports where the driver finds them.

mod open;
mod reading;
mod restored;
mod throttled;
mod timed;
mod worker;

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use zk_core::db::{Entry, Recovery};
use zk_core::{Database, DiskOp, DiskSeq, LinkId};
use zk_wire::Zxid;

pub use open::{OpenError, Opened, lock, read};
pub use reading::Reading;
pub use worker::spawn;

/// What the driver hears.
#[derive(Debug)]
pub enum DiskReport {
    /// Durable up to here.
    Done(DiskSeq),
    /// The log cannot be cut that far; nothing was changed.
    TruncateImpossible(DiskSeq),
    /// What the log has for a learner.
    LogRead(DiskSeq, LinkId, Option<(Zxid, Vec<Entry>)>),
    /// The log is cut.
    Truncated(DiskSeq, Box<Recovery>),
}

/// Operations on their way to the disk and reports on their way back.
#[derive(Debug, Default)]
pub struct DiskQueue {
    todo: Mutex<Todo>,
    more: Condvar,
    reports: Mutex<VecDeque<DiskReport>>,
    reported: Notify,
}

/// The result of a snapshot that an operator has asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Saved {
    /// The file of this state is durable.
    Written {
        /// The zxid in its name.
        zxid: Zxid,
        /// Its length.
        len: u64,
    },
    /// Another snapshot was being written, or a leader has replaced the state.
    Skipped,
}

/// Work for the storage thread.
#[derive(Debug)]
enum Job {
    /// An operation of the core.
    Op {
        seq: DiskSeq,
        op: DiskOp,
        /// When it was queued, since the start of the process.
        since: Duration,
    },
    /// A snapshot that an operator has asked for.
    Save(Box<Database>, oneshot::Sender<Saved>),
}

#[derive(Debug, Default)]
struct Todo {
    ops: VecDeque<Job>,
    closed: bool,
    /// Whether the storage thread sleeps; waking it is a system call even if it does not.
    is_waited_for: bool,
}

impl DiskQueue {
    fn lock(&self) -> MutexGuard<'_, Todo> {
        self.todo.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds an operation; [`DiskQueue::flush`] makes it known.
    pub fn push(&self, seq: DiskSeq, op: DiskOp, since: Duration) {
        self.lock().ops.push_back(Job::Op { seq, op, since });
    }

    /// Has a snapshot written after the operations that are queued.
    pub fn save(&self, state: Database, reply: oneshot::Sender<Saved>) {
        self.lock().ops.push_back(Job::Save(Box::new(state), reply));
        self.flush();
    }

    /// Wakes the storage thread if there is work.
    pub fn flush(&self) {
        let mut todo = self.lock();
        let must_wake = !todo.ops.is_empty() && std::mem::take(&mut todo.is_waited_for);
        drop(todo);
        if must_wake {
            self.more.notify_one();
        }
    }

    /// Whether the storage thread is at work.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        !self.lock().is_waited_for
    }

    /// The storage thread ends when it has done what is queued.
    pub fn close(&self) {
        self.lock().closed = true;
        self.more.notify_one();
    }

    /// Waits until there may be reports.
    pub async fn reported(&self) {
        self.reported.notified().await;
    }

    /// The oldest report. Only who has the lock of the core may take it, so that they are handled in order.
    pub fn next_report(&self) -> Option<DiskReport> {
        self.reports
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop_front()
    }

    fn is_empty(&self) -> bool {
        self.lock().ops.is_empty()
    }

    /// Waits for work and takes all of it; `None` when there will be no more.
    fn take(&self) -> Option<VecDeque<Job>> {
        let mut todo = self.lock();
        loop {
            if !todo.ops.is_empty() {
                return Some(std::mem::take(&mut todo.ops));
            }
            if todo.closed {
                return None;
            }
            todo.is_waited_for = true;
            todo = self.more.wait(todo).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Leaves a report, and wakes the driver.
    fn report(&self, report: DiskReport) {
        self.leave(report);
        self.wake_driver();
    }

    fn wake_driver(&self) {
        self.reported.notify_one();
    }

    /// Leaves a report; one that says more replaces one of the same kind that nobody took yet.
    fn leave(&self, report: DiskReport) {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        if let (Some(DiskReport::Done(old)), DiskReport::Done(new)) = (reports.back_mut(), &report)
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
    fn work_comes_out_whole_and_reports_merge() {
        let queue = DiskQueue::default();
        for n in 1..=3 {
            let (seq, op) = append(n);
            queue.push(seq, op, Duration::ZERO);
        }
        queue.close();
        assert_eq!(queue.take().map(|ops| ops.len()), Some(3));
        assert!(queue.take().is_none());
        queue.leave(DiskReport::Done(DiskSeq(1)));
        queue.leave(DiskReport::Done(DiskSeq(3)));
        assert!(matches!(
            queue.next_report(),
            Some(DiskReport::Done(DiskSeq(3)))
        ));
        assert!(queue.next_report().is_none());
    }
}
