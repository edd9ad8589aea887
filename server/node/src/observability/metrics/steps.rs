//! Measures the core: its steps, one for each thing that comes in, and its turns of several steps.

mod lines;

use std::collections::VecDeque;
use std::time::Duration;

use zk_core::{ClientFrame, ConnId, DiskSeq};

use super::Processors;
use lines::{Asks, Lines};

/// A step, as times since the start of the process.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Times {
    /// Something came in.
    pub(crate) began: Duration,
    /// The core had decided what comes of it.
    pub(crate) decided: Duration,
    /// That was carried out.
    pub(crate) done: Duration,
}

/// What happens in a step.
#[derive(Debug, Default)]
struct Step {
    /// Whose request it is about.
    conn: Option<ConnId>,
    proposes: bool,
    /// Whether a proposal ends a session.
    closes: bool,
    commits: u64,
    reads: u64,
    /// Whose write was answered last, and the reads that were answered behind it.
    behind: Option<(ConnId, u64)>,
    /// What it took to tell observers of a commit.
    passing_on: Option<Duration>,
}

/// What happens in a turn.
#[derive(Debug, Default)]
struct Turn {
    began: Option<Duration>,
    reads: u64,
    writes: u64,
    commits: u64,
    applying: Duration,
    drained: u64,
    reads_behind: u64,
}

/// A transaction that is not durable yet.
#[derive(Debug)]
struct Logged {
    seq: DiskSeq,
    at: Duration,
    /// By the leader's clock, ms since 1970.
    proposed_ms: Option<i64>,
}

/// What is remembered for it, under the lock of the core.
#[derive(Debug, Default)]
pub(crate) struct Steps {
    lines: Lines,
    step: Step,
    turn: Turn,
    to_disk: VecDeque<Logged>,
}

impl Steps {
    /// A client asks for a session.
    pub(crate) fn opened(&mut self, conn: ConnId, now: Duration) {
        self.lines.taken(conn, Asks::Write, now);
    }

    /// The core takes a request that was sent to it at `sent`.
    pub(crate) fn taken(
        &mut self,
        m: &Processors,
        conn: ConnId,
        frame: &ClientFrame,
        [sent, now]: [Duration; 2],
    ) {
        m.asked.inc();
        m.asked_wait.observe_ms(now.saturating_sub(sent));
        self.lines.taken(conn, Asks::by(frame), now);
        self.step.conn = Some(conn);
    }

    /// A request is answered.
    pub(crate) fn answered(&mut self, m: &Processors, conn: ConnId, now: Duration) {
        let Some(answered) = self.lines.answered(conn, now) else {
            return;
        };
        if answered.asks == Asks::Read {
            m.read_wait.observe_ms(answered.took);
            self.step.reads += 1;
            self.turn.reads += 1;
            if let Some((_, reads)) = self.step.behind.as_mut().filter(|(of, _)| *of == conn) {
                *reads += 1;
            }
            return;
        }
        m.write_wait.observe_ms(answered.took);
        m.line_len.observe(answered.line_len);
        m.waiting_lines.observe(answered.lines);
        self.turn.writes += 1;
        self.end_of_line(m);
        self.step.behind = Some((conn, 0));
    }

    /// The reads behind the last write are all answered.
    fn end_of_line(&mut self, m: &Processors) {
        if let Some((_, reads)) = self.step.behind.take() {
            m.reads_behind.observe(reads);
            self.turn.reads_behind += reads;
            self.turn.drained += 1;
        }
    }

    /// A connection is gone; gives the answers that were due to it.
    pub(crate) fn closed(&mut self, conn: ConnId) -> u64 {
        self.lines.closed(conn)
    }

    /// This server, as leader, makes a proposal.
    pub(crate) fn proposed(&mut self, ends_session: bool) {
        self.step.proposes = true;
        self.step.closes |= ends_session;
    }

    /// A committed transaction is applied.
    pub(crate) fn applied(&mut self) {
        self.step.commits += 1;
    }

    /// An observer of this follower was sent a commit.
    pub(crate) fn passed_on(&mut self, took: Duration) {
        *self.step.passing_on.get_or_insert_default() += took;
    }

    /// A step is over.
    pub(crate) fn ended(&mut self, m: &Processors, at: Times) {
        self.end_of_line(m);
        let step = std::mem::take(&mut self.step);
        let waits = step.conn.map_or(0, |conn| self.lines.len(conn));
        if waits > 0 {
            m.line_len.observe(waits);
        }
        let deciding = at.decided.saturating_sub(at.began);
        let all = at.done.saturating_sub(at.began);
        if step.proposes {
            m.prepare.observe_ms(deciding);
            m.propose.observe_ms(all.saturating_sub(deciding));
        }
        if step.closes {
            m.close_session.observe_ms(deciding);
        }
        if step.commits > 0 {
            m.write_answer.observe_ms(all);
            self.turn.commits += step.commits;
            self.turn.applying += all;
        } else if step.reads > 0 {
            m.read_answer.observe_ms(all);
        }
        if let Some(took) = step.passing_on {
            m.pass_on.observe_ms(took);
        }
        self.turn.began.get_or_insert(at.began);
    }

    /// A turn is over.
    pub(crate) fn turned(&mut self, m: &Processors, now: Duration) {
        let turn = std::mem::take(&mut self.turn);
        let Some(began) = turn.began else { return };
        if turn.reads + turn.writes + turn.commits == 0 {
            return;
        }
        m.turn.observe_ms(now.saturating_sub(began));
        m.turn_reads.observe(turn.reads + self.lines.reads);
        m.turn_writes.observe(turn.writes + self.lines.writes);
        m.turn_commits.observe(turn.commits);
        m.reads_answered.observe(turn.reads);
        if turn.commits > 0 {
            m.commits_applied.observe(turn.commits);
            m.applying.observe_ms(turn.applying);
            m.lines_drained.observe(turn.drained);
            m.turn_reads_behind.observe(turn.reads_behind);
        }
    }

    /// A transaction goes to the log.
    pub(crate) fn logged(
        &mut self,
        m: &Processors,
        seq: DiskSeq,
        now: Duration,
        proposed_ms: Option<i64>,
    ) {
        m.logged.inc();
        self.to_disk.push_back(Logged {
            seq,
            at: now,
            proposed_ms,
        });
    }

    /// The disk has everything up to `through`. Where this server acknowledges that, `wall_ms` is the time of day.
    pub(crate) fn durable(
        &mut self,
        m: &Processors,
        through: DiskSeq,
        now: Duration,
        wall_ms: Option<i64>,
    ) {
        while let Some(logged) = self.to_disk.pop_front_if(|logged| logged.seq <= through) {
            m.log_durable.observe_ms(now.saturating_sub(logged.at));
            let age = wall_ms
                .zip(logged.proposed_ms)
                .map(|(now, at)| now.saturating_sub(at));
            // A clock that is behind the leader's measures nothing.
            if let Some(age) = age.and_then(|age| u64::try_from(age).ok()) {
                m.ack.observe(age);
            }
        }
    }
}

#[cfg(test)]
mod tests;
