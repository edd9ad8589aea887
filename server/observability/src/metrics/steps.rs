//! Derives the request processor metrics from the core's steps and turns. A step handles one input; a turn is a batch
//! of steps.

mod queues;

use std::collections::VecDeque;
use std::time::Duration;

use zk_core::{ClientFrame, ConnId, DiskSeq};

use super::ProcessorMetrics;
use queues::{RequestClass, RequestQueues};

/// Timestamps of one step (the handling of one input by the core), relative to process start.
#[derive(Debug, Clone, Copy)]
pub struct StepTimes {
    /// The time at which the core started to handle the input.
    pub began: Duration,
    /// The time at which the core had produced its outputs.
    pub decided: Duration,
    /// The time at which the core's outputs had been dispatched.
    pub done: Duration,
}

/// Measurements collected while the core handles one input.
#[derive(Debug, Default)]
struct Step {
    /// The connection that sent the input being handled, if that input is a client request.
    conn: Option<ConnId>,
    proposes: bool,
    /// Whether the input being handled led to a proposal that closes a session.
    closes_session: bool,
    commits: u64,
    reads: u64,
    /// The connection whose write was answered last, and the number of its reads answered after that write.
    reads_after_write: Option<(ConnId, u64)>,
    /// Time spent relaying commits to observers while handling the current input.
    relay_time: Option<Duration>,
}

/// Measurements collected during one turn, in which the core handles a batch of inputs.
#[derive(Debug, Default)]
struct Turn {
    began: Option<Duration>,
    reads: u64,
    writes: u64,
    commits: u64,
    apply_time: Duration,
    drained: u64,
    reads_after_write: u64,
}

/// A transaction that is queued for the log but not yet durable.
#[derive(Debug)]
struct PendingAppend {
    seq: DiskSeq,
    at: Duration,
    /// The proposal time by the leader's clock, in ms since the Unix epoch.
    proposed_ms: Option<i64>,
}

/// State for deriving the request processor metrics. Guarded by the core's lock.
#[derive(Debug, Default)]
pub struct StepTracker {
    queues: RequestQueues,
    step: Step,
    turn: Turn,
    to_disk: VecDeque<PendingAppend>,
}

impl StepTracker {
    /// Records a client's connect request as pending on its connection. The metrics count it as a write.
    pub fn on_client_opened(&mut self, conn: ConnId, now: Duration) {
        self.queues.push(conn, RequestClass::Write, now);
    }

    /// Records that the core starts to process a request, which was queued for it at `sent`.
    pub fn on_request(
        &mut self,
        m: &ProcessorMetrics,
        conn: ConnId,
        frame: &ClientFrame,
        [sent, now]: [Duration; 2],
    ) {
        m.requests_queued.inc();
        m.request_queue_time.observe_ms(now.saturating_sub(sent));
        self.queues.push(conn, RequestClass::from_frame(frame), now);
        self.step.conn = Some(conn);
    }

    /// Records the reply to the oldest pending request of `conn`. Returns the time at which its latency ends: `now`, or
    /// for a ping the time at which the core received it.
    pub fn on_reply(&mut self, m: &ProcessorMetrics, conn: ConnId, now: Duration) -> Duration {
        let Some(answered) = self.queues.pop(conn, now) else {
            return now;
        };
        if let RequestClass::Read | RequestClass::Ping = answered.class {
            let excluded = match answered.class == RequestClass::Ping {
                true => answered.took,
                false => Duration::ZERO,
            };
            m.read_wait
                .observe_ms(answered.took.saturating_sub(excluded));
            self.step.reads += 1;
            self.turn.reads += 1;
            if let Some((_, reads)) = self
                .step
                .reads_after_write
                .as_mut()
                .filter(|(of, _)| *of == conn)
            {
                *reads += 1;
            }
            return now.saturating_sub(excluded);
        }
        m.write_wait.observe_ms(answered.took);
        m.connection_queue_len.observe(answered.queue_len);
        m.pending_connections.observe(answered.pending_connections);
        self.turn.writes += 1;
        self.flush_reads_after_write(m);
        self.step.reads_after_write = Some((conn, 0));
        now
    }

    /// Records how many reads were answered directly after the most recently answered write.
    fn flush_reads_after_write(&mut self, m: &ProcessorMetrics) {
        if let Some((_, reads)) = self.step.reads_after_write.take() {
            m.reads_after_write.observe(reads);
            self.turn.reads_after_write += reads;
            self.turn.drained += 1;
        }
    }

    /// Forgets a closed connection, and returns the number of replies that were still owed to it.
    pub fn on_client_closed(&mut self, conn: ConnId) -> u64 {
        self.queues.remove(conn)
    }

    /// Records that this leader proposed a transaction while handling the current input.
    pub fn on_proposed(&mut self, ends_session: bool) {
        self.step.proposes = true;
        self.step.closes_session |= ends_session;
    }

    /// Records that a committed transaction was applied while handling the current input.
    pub fn on_applied(&mut self) {
        self.step.commits += 1;
    }

    /// Records the time that this follower took to relay a commit to an observer.
    pub fn on_commit_relayed(&mut self, took: Duration) {
        *self.step.relay_time.get_or_insert_default() += took;
    }

    /// Ends the current step (the handling of one input by the core) and records its measurements in the metrics.
    pub fn end_step(&mut self, m: &ProcessorMetrics, at: StepTimes) {
        self.flush_reads_after_write(m);
        let step = std::mem::take(&mut self.step);
        let waits = step.conn.map_or(0, |conn| self.queues.len(conn));
        if waits > 0 {
            m.connection_queue_len.observe(waits);
        }
        let deciding = at.decided.saturating_sub(at.began);
        let all = at.done.saturating_sub(at.began);
        if step.proposes {
            m.prepare.observe_ms(deciding);
            m.propose.observe_ms(all.saturating_sub(deciding));
        }
        if step.closes_session {
            m.close_session.observe_ms(deciding);
        }
        if step.commits > 0 {
            m.write_answer.observe_ms(all);
            self.turn.commits += step.commits;
            self.turn.apply_time += all;
        } else if step.reads > 0 {
            m.read_answer.observe_ms(all);
        }
        if let Some(took) = step.relay_time {
            m.commit_relay.observe_ms(took);
        }
        self.turn.began.get_or_insert(at.began);
    }

    /// Ends the current turn (a batch of inputs) and records its measurements, unless no request was answered and no
    /// transaction applied.
    pub fn end_turn(&mut self, m: &ProcessorMetrics, now: Duration) {
        let turn = std::mem::take(&mut self.turn);
        let Some(began) = turn.began else { return };
        if turn.reads + turn.writes + turn.commits == 0 {
            return;
        }
        m.turn.observe_ms(now.saturating_sub(began));
        m.turn_reads.observe(turn.reads + self.queues.reads);
        m.turn_writes.observe(turn.writes + self.queues.writes);
        m.turn_commits.observe(turn.commits);
        m.reads_answered.observe(turn.reads);
        if turn.commits > 0 {
            m.commits_applied.observe(turn.commits);
            m.apply_time.observe_ms(turn.apply_time);
            m.queues_drained.observe(turn.drained);
            m.turn_reads_after_write.observe(turn.reads_after_write);
        }
    }

    /// Records that a transaction was queued for the log.
    pub fn on_append(
        &mut self,
        m: &ProcessorMetrics,
        seq: DiskSeq,
        now: Duration,
        proposed_ms: Option<i64>,
    ) {
        m.logged.inc();
        self.to_disk.push_back(PendingAppend {
            seq,
            at: now,
            proposed_ms,
        });
    }

    /// Records that all disk operations up to `through` are durable. `wall_ms` is the current wall-clock time if this
    /// server acknowledges proposals, and `None` otherwise.
    pub fn on_durable(
        &mut self,
        m: &ProcessorMetrics,
        through: DiskSeq,
        now: Duration,
        wall_ms: Option<i64>,
    ) {
        while let Some(logged) = self.to_disk.pop_front_if(|logged| logged.seq <= through) {
            m.log_durable.observe_ms(now.saturating_sub(logged.at));
            let age = wall_ms
                .zip(logged.proposed_ms)
                .map(|(now, at)| now.saturating_sub(at));
            // Skip negative ages, which occur if this server's clock is behind the leader's.
            if let Some(age) = age.and_then(|age| u64::try_from(age).ok()) {
                m.ack.observe(age);
            }
        }
    }
}

#[cfg(test)]
mod tests;
