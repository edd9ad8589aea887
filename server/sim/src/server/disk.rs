//! Simulates a server's storage threads around the server's own [`Executor`].
//!
//! As in the server, a batch is the whole queue. It runs in steps that take simulated time, each of which ends with an
//! operation that syncs. The server can crash between two steps or, at a crash point set on `MemFs`, between any two
//! file system calls.

use std::collections::VecDeque;

use zk_core::{Configs, Database, DiskOp, DiskSeq, Input};
use zk_disk_executor::{Executor, Host, MARK_INTERVAL};
use zk_storage::mem_fs::MemFs;
use zk_storage::space::METADATA_BYTES;
use zk_storage::{Fs, SnapshotJob, Storage, StorageError, hold};
use zk_wire::Zxid;

use crate::context::Context;
use crate::event::Event;
use crate::invariants::{CheckResult, Violation};
use crate::queue::Us;
use crate::server::{Process, Server, settings};
use crate::snapshots::Snapshots;

/// Probability, per mille, of an injected crash during a frequent operation: a log append or a sync of `quorate.mark`.
const FREQUENT_CRASH_PER_MILLE: u64 = 4;

/// Time after which an operation that waits for space is tried again.
const RETRY_US: Us = 10_000;

/// The way in which a server's process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Crash {
    /// The process is killed (`kill -9`). Data that was written but not synced survives.
    Process,
    /// The machine loses power. Only synced data is guaranteed to survive.
    Power,
}

/// The reason why a server does not finish handling an event.
#[derive(Debug)]
pub(crate) enum Interrupt {
    /// An injected crash has hit the server during a file system call.
    Crash(Crash),
    Violation(Violation),
}

impl From<Violation> for Interrupt {
    fn from(violation: Violation) -> Self {
        Self::Violation(violation)
    }
}

/// A server's disk executor, and the disk operations that it has not executed yet.
pub(crate) struct DiskQueue {
    executor: Executor<MemFs>,
    waiting: VecDeque<(DiskSeq, DiskOp)>,
    /// The operations of the current batch that have not been executed yet.
    running: VecDeque<(DiskSeq, DiskOp)>,
    /// The completions that the core has not received yet.
    completions: VecDeque<Input>,
    /// The background snapshot in progress.
    job: Option<SnapshotJob<MemFs>>,
}

impl DiskQueue {
    pub(crate) fn new(executor: Executor<MemFs>) -> Self {
        Self {
            executor,
            waiting: VecDeque::new(),
            running: VecDeque::new(),
            completions: VecDeque::new(),
            job: None,
        }
    }

    pub(crate) fn push(&mut self, seq: DiskSeq, op: DiskOp) {
        self.waiting.push_back((seq, op));
    }

    pub(crate) fn set_committed(&self, committed: Zxid) {
        self.executor.storage().mark().commit_point().set(committed);
    }

    /// Draws the duration of the next step of the disk batch. A step with only appends takes one flush. Any other step is charged
    /// a second flush, for the directory of a new file.
    fn step_us(&self, cx: &mut Context, sid: u8) -> Us {
        let (_, only_appends) = self.next_step();
        let flushes = if only_appends { 1 } else { 2 };
        cx.disk_us(sid) + flushes * cx.flush_us.get(&sid).copied().unwrap_or(0)
    }

    /// Returns an estimate of the file system calls in the next step of the disk batch, which is the range for an injected crash,
    /// and whether the step has only log appends.
    fn next_step(&self) -> (usize, bool) {
        // If a checkpoint is queued, an append that finds no space may write that snapshot instead, which takes many more calls.
        if self
            .waiting
            .iter()
            .any(|(_, op)| matches!(op, DiskOp::Checkpoint(_)))
        {
            return (40, false);
        }
        let mut ops = self.running.iter().map(|(_, op)| op);
        match ops.find(|op| !matches!(op, DiskOp::Append { .. })) {
            None => (6, true),
            Some(
                DiskOp::InstallSnapshot { .. } | DiskOp::Truncate { .. } | DiskOp::AbandonHistory,
            ) => (60, false),
            Some(_) => (14, false),
        }
    }
}

/// The environment in which the disk executor runs in a simulation.
struct SimHost<'a> {
    fs: &'a MemFs,
    completions: &'a mut VecDeque<Input>,
    job: &'a mut Option<SnapshotJob<MemFs>>,
    snapshots: &'a mut Snapshots,
}

impl Host<MemFs> for SimHost<'_> {
    fn complete(&mut self, input: Input) {
        self.completions.push_back(input);
    }

    fn write_configs(&mut self, configs: &Configs) -> Result<(), StorageError> {
        settings::write_configs(self.fs, configs);
        Ok(())
    }

    fn start_snapshot(
        &mut self,
        storage: &Storage<MemFs>,
        state: &Database,
    ) -> Result<(), StorageError> {
        assert!(self.job.is_none(), "two snapshots run at once");
        let (zxid, body) = (state.last_applied(), self.snapshots.freeze(state));
        *self.job = Some(storage.snapshot_job(zxid, body, (zxid, state.digest()))?);
        Ok(())
    }
}

/// Sets a crash point within the next `calls_max` file system calls, with a probability of `per_mille`.
pub(super) fn maybe_set_crash_point(
    cx: &mut Context,
    fs: &MemFs,
    calls_max: usize,
    per_mille: u64,
) {
    if cx.faults_enabled && cx.has_crash_points && cx.dice.per_mille(per_mille) {
        fs.set_crash_point(cx.dice.below(calls_max + 1));
    }
}

/// Turns a storage error into a crash if a crash point has caused it, and otherwise into a violation.
pub(super) fn interrupt(cx: &mut Context, sid: u8, fs: &MemFs, error: &StorageError) -> Interrupt {
    match fs.clear_crash_point() {
        true if cx.dice.percent(70) => Interrupt::Crash(Crash::Power),
        true => Interrupt::Crash(Crash::Process),
        false => Interrupt::Violation(Violation {
            invariant: "storage",
            detail: format!("server {sid}: {error}"),
        }),
    }
}

impl Process {
    /// Starts the next batch of disk operations if the disk is idle.
    pub(crate) fn kick_disk(&mut self, cx: &mut Context, sid: u8, incarnation: u64) {
        if self.disk.running.is_empty() && !self.disk.waiting.is_empty() {
            self.disk.running.append(&mut self.disk.waiting);
            let us = self.disk.step_us(cx, sid);
            cx.q.after(us, Event::DiskStep { sid, incarnation });
        }
    }

    /// Executes the batch's leading appends and the first other operation after them. Returns whether an operation must wait for
    /// disk space.
    fn execute_step(&mut self, cx: &mut Context, sid: u8, fs: &MemFs) -> Result<bool, Interrupt> {
        let disk = &mut self.disk;
        let mut host = SimHost {
            fs,
            completions: &mut disk.completions,
            job: &mut disk.job,
            snapshots: &mut self.snapshots,
        };
        let (mut last_append, mut must_wait) = (None, false);
        while let Some((seq, op)) = disk.running.pop_front() {
            let later = disk.running.iter().chain(&disk.waiting).map(|(_, op)| op);
            let has_room = disk.executor.make_room(&op, later, &mut host);
            must_wait = !has_room.map_err(|error| interrupt(cx, sid, fs, &error))?;
            if must_wait {
                disk.running.push_front((seq, op));
                break;
            }
            cx.checks.on_disk_op_started(sid, &op);
            let result = disk.executor.execute(seq, op.clone(), &mut host);
            result.map_err(|error| interrupt(cx, sid, fs, &error))?;
            if matches!(op, DiskOp::Append { .. }) {
                last_append = Some(op);
                continue;
            }
            // Operations must become durable in order.
            for op in last_append.take().iter().chain([&op]) {
                cx.checks.on_disk_op_durable(sid, op)?;
            }
            break;
        }
        if disk.running.is_empty() || must_wait {
            let result = disk.executor.end_batch(&mut host);
            if let Some(through) = result.map_err(|error| interrupt(cx, sid, fs, &error))? {
                host.complete(Input::DiskDone { through });
            }
        }
        if let Some(op) = last_append {
            cx.checks.on_disk_op_durable(sid, &op)?;
        }
        Ok(must_wait)
    }
}

impl Server {
    /// Executes the next step of the disk batch, possibly with an injected crash, and passes the completions to the core.
    pub(crate) fn disk_step(&mut self, cx: &mut Context) -> Result<(), Interrupt> {
        let (sid, incarnation) = (self.sid, self.incarnation);
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        let (calls, only_appends) = process.disk.next_step();
        let per_mille = match only_appends {
            true => FREQUENT_CRASH_PER_MILLE,
            false => cx.params.crash_per_mille,
        };
        let was_saving = process.disk.job.is_some();
        maybe_set_crash_point(cx, &self.fs, calls, per_mille);
        let must_wait = process.execute_step(cx, sid, &self.fs)?;
        self.fs.clear_crash_point();
        if process.disk.job.is_some() && !was_saving {
            let us = cx.disk_us(sid) * 3;
            cx.q.after(us, Event::SnapshotJob { sid, incarnation });
        }
        if !process.disk.running.is_empty() {
            let us = process.disk.step_us(cx, sid) + u64::from(must_wait) * RETRY_US;
            cx.q.after(us, Event::DiskStep { sid, incarnation });
        }
        for input in std::mem::take(&mut process.disk.completions) {
            self.complete(cx, input)?;
        }
        Ok(())
    }

    /// Lets the disk executor measure the free space on its volumes, and passes its reports to the core.
    pub(super) fn poll_space(&mut self, cx: &mut Context) -> Result<(), Interrupt> {
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        if cx.params.storage.has_backups {
            // Simulate a backup agent that has uploaded everything: its purge hold (a request to keep files) names the highest
            // zxid, and so keeps no extra files.
            let (dir, _) = process.disk.executor.storage().dirs();
            let placed = hold::replace(&self.fs, dir, "sim", Some(Zxid::from_u64(u64::MAX)));
            placed.map_err(|error| interrupt(cx, self.sid, &self.fs, &error))?;
        }
        let mut reports = VecDeque::new();
        let result = process.disk.executor.poll_space(&mut SimHost {
            fs: &self.fs,
            completions: &mut reports,
            job: &mut process.disk.job,
            snapshots: &mut process.snapshots,
        });
        result.map_err(|error| interrupt(cx, self.sid, &self.fs, &error))?;
        Ok(reports
            .into_iter()
            .try_for_each(|input| self.complete(cx, input))?)
    }

    /// Frees enough space on each full volume for the server to start, as its error message would ask an administrator to.
    pub(super) fn free_room_to_start(&self, cx: &Context) {
        for root in cx.params.storage.roots() {
            if self
                .fs
                .volume(root)
                .is_some_and(|volume| volume.free < METADATA_BYTES)
            {
                self.fs.leave_free(root, METADATA_BYTES);
            }
        }
    }

    fn complete(&mut self, cx: &mut Context, input: Input) -> CheckResult {
        let (sid, now) = (self.sid, cx.q.now());
        let is_truncation = matches!(input, Input::Truncated { .. });
        if let Input::DiskDone { through } = &input {
            let text = || format!("through {}", through.0);
            cx.trace.record(
                now,
                "durable",
                u64::from(sid),
                &through.0.to_le_bytes(),
                text,
            );
        } else if let Input::Truncated { recovery, .. } = &input {
            cx.on_recovered(sid, recovery)?;
            // Restart the order check at the lower of the two zxids: the core may already have applied transactions from the
            // leader that were queued behind the truncation.
            let kept = recovery.database.last_applied();
            let applied = self.process.as_ref().map(|p| p.peer.status().zxid_applied);
            let start = applied.map_or(kept, |applied| applied.min(kept));
            cx.checks.total_order.starts_at(sid, start);
        } else if let Input::DiskCapacity { .. } | Input::CheckpointWanted { .. } = &input {
            self.had_full_log |= matches!(
                input,
                Input::DiskCapacity {
                    is_log_full: true,
                    ..
                }
            );
            cx.checks.counts.checkpoints +=
                u64::from(matches!(input, Input::CheckpointWanted { .. }));
            cx.trace
                .record(now, "space", u64::from(sid), &[], || format!("{input:?}"));
        }
        self.run(cx, |peer, now, out| peer.handle(now, input, out))?;
        // After a truncation, the tree may lag the log until a leader is established. So restart the order check at the zxid that
        // the core has applied.
        if is_truncation && let Some(process) = &self.process {
            let applied = process.peer.status().zxid_applied;
            cx.checks.total_order.starts_at(sid, applied);
        }
        Ok(())
    }

    /// Writes the background snapshot.
    pub(crate) fn snapshot_job(&mut self, cx: &mut Context) -> Result<(), Interrupt> {
        if let Some(job) = self.process.as_mut().and_then(|p| p.disk.job.take()) {
            maybe_set_crash_point(cx, &self.fs, 14, cx.params.crash_per_mille);
            job.run()
                .map_err(|error| interrupt(cx, self.sid, &self.fs, &error))?;
            self.fs.clear_crash_point();
        }
        Ok(())
    }

    pub(super) fn schedule_mark_sync(&self, cx: &mut Context) {
        let (sid, incarnation) = (self.sid, self.incarnation);
        let us = u64::try_from(MARK_INTERVAL.as_micros()).unwrap_or(u64::MAX);
        cx.q.after(us, Event::SyncMark { sid, incarnation });
    }

    /// Syncs `quorate.mark`, which records the durable and committed zxids, and schedules the next sync.
    pub(crate) fn sync_mark(&mut self, cx: &mut Context) -> Result<(), Interrupt> {
        if let Some(process) = &self.process {
            maybe_set_crash_point(cx, &self.fs, 1, FREQUENT_CRASH_PER_MILLE);
            let result = process.disk.executor.storage().mark().sync();
            result.map_err(|error| interrupt(cx, self.sid, &self.fs, &error))?;
            self.fs.clear_crash_point();
            cx.checks.damage.on_mark_synced(self.sid);
            self.schedule_mark_sync(cx);
        }
        Ok(())
    }

    /// Prepares a clean stop: executes the queued operations without reporting them, and syncs `quorate.mark`.
    pub(crate) fn drain_disk(&mut self, cx: &mut Context) -> Result<(), Interrupt> {
        if let Some(process) = &mut self.process {
            process.disk.running.append(&mut process.disk.waiting);
            while !process.disk.running.is_empty() {
                if process.execute_step(cx, self.sid, &self.fs)? {
                    break;
                }
            }
        }
        self.sync_mark(cx)
    }
}
