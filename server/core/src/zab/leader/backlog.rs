//! The leader's FIFO queue of requests that it cannot propose yet.
//!
//! Requests wait during a leadership transfer, behind a reconfiguration that awaits a new voter, while a closeSession that does not list its ephemerals is in flight, and
//! while too many bytes are uncommitted or not yet durable (backpressure). A Quorate server limits its share of the
//! queue with its write window (`request/clients/fairness.rs`). Any other learner is disconnected if its share grows
//! too large.

use std::collections::{BTreeMap, VecDeque};

use zk_wire::client::Request;

use super::broadcast::SyncWaiter;
use super::write_request::WriteRequest;
use super::{Leading, RoleOver, Stage};
use crate::io::{LinkId, MemoryPressure, Outputs};
use crate::local::Local;
use crate::request::clients::WINDOW_EXPENSIVE;
use crate::request::cost::{CHANGE, Estimator, INPUT_BUDGET};
use crate::request::prep::Write;
use crate::session::Owner;
use crate::time::{Mono, Now};

/// Maximum total estimated CPU cost of one learner's queued requests. It is several times the write window (the cap on
/// one server's writes in flight), because a learner may also forward the requests of observers.
const LEARNER_SHARE_MAX: u64 = 16 * WINDOW_EXPENSIVE;

#[derive(Debug)]
enum Queued {
    Write(Box<WriteRequest>),
    Sync(SyncWaiter),
}

impl Queued {
    fn link(&self) -> Option<LinkId> {
        match self {
            Self::Write(ask) => match ask.owner {
                Owner::Learner(link) => Some(link),
                Owner::Leader => None,
            },
            Self::Sync(who) => who.link(),
        }
    }
}

/// Writes and syncs that wait until the leader can propose again.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The queued requests in order of arrival, each with its estimated cost and its arrival time.
    queue: VecDeque<(Queued, u64, Mono)>,
    /// The total estimated CPU cost of each learner link's queued requests. Invariant: links without queued requests
    /// have no entry.
    shares: BTreeMap<LinkId, u64>,
    /// The earliest time for the next proposal while writes are paced.
    paced_until: Option<Mono>,
}

impl Backlog {
    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    fn pop(&mut self) -> Option<(Queued, u64)> {
        let (queued, cost, _) = self.queue.pop_front()?;
        if let Some(link) = queued.link()
            && let Some(share) = self.shares.remove(&link).filter(|share| *share > cost)
        {
            self.shares.insert(link, share - cost);
        }
        Some((queued, cost))
    }
}

/// The leader stops proposing at half of the limit on bytes that wait for the disk, so that a learner that keeps pace
/// with it stays below its own limit.
fn pending_bytes_max(local: &Local) -> u64 {
    local.disk_backlog_max() / 2
}

fn cost_of(ask: &WriteRequest, local: &Local) -> u64 {
    let estimator = Estimator {
        db: &local.db,
        session: ask.session,
        identities: &ask.auth,
        settings: &local.cfg.auth,
    };
    let cost = match &ask.write {
        Write::Client(request) => estimator.cost(request),
        Write::CloseSession => estimator.cost(&Request::CloseSession),
        Write::CreateSession { .. }
        | Write::DeleteContainer { .. }
        | Write::CreateSessionKey(_)
        | Write::Refused(_) => CHANGE,
    };
    cost.min(WINDOW_EXPENSIVE)
}

impl Leading {
    /// Proposes a write immediately if possible, and otherwise appends it to the backlog.
    pub(super) fn propose(
        &mut self,
        request: WriteRequest,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if self.backlog.queue.is_empty()
            && self.may_propose(local)
            && !self.invite(self.needed_newcomers(&request, local, now), now)
        {
            return self.propose_paced(request, local, now, out);
        }
        // Register a new session while its createSession is still queued, so that its next request finds it.
        if let Stage::Broadcast(b) = &mut self.stage {
            b.begin_session(&request, now);
            let cost = cost_of(&request, local);
            self.enqueue(Queued::Write(Box::new(request)), cost, now, out);
        }
        Ok(())
    }

    /// Proposes a write, and sets the earliest time for the next one in case writes are paced.
    fn propose_paced(
        &mut self,
        request: WriteRequest,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.backlog.paced_until = Some(now.mono.plus(MemoryPressure::PACE_MS));
        let before = local.disk.backlog_bytes();
        self.propose_now(request, local, now, out)?;
        let bytes = local.disk.backlog_bytes() - before;
        self.sync_pacing
            .charge(bytes, pending_bytes_max(local), now.mono);
        Ok(())
    }

    /// Answers a sync once a quorum has confirmed that this server still leads, and all earlier requests, including
    /// queued ones, are committed.
    pub(super) fn sync(
        &mut self,
        waiter: SyncWaiter,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        if self.backlog.queue.is_empty() {
            self.sync_now(waiter, local, now, out);
        } else {
            self.enqueue(Queued::Sync(waiter), CHANGE, now, out);
        }
    }

    fn enqueue(&mut self, queued: Queued, cost: u64, now: Now, out: &mut Outputs) {
        if let Some(link) = queued.link() {
            let share = self.backlog.shares.entry(link).or_default();
            if *share > LEARNER_SHARE_MAX {
                let why = "it forwards requests faster than they can be committed";
                return self.drop_link(link, why.to_owned(), out);
            }
            *share += cost;
        }
        self.backlog.queue.push_back((queued, cost, now.mono));
    }

    /// Whether the leader's own disk stops its proposals.
    pub(super) fn is_disk_backlog_full(local: &Local) -> bool {
        local.disk.backlog_bytes() > pending_bytes_max(local)
    }

    /// Returns the time until which the next write waits for a synchronization (`sync_pacing.rs`), if it does.
    pub(super) fn paused_until(&self, local: &Local) -> Option<Mono> {
        let now = local.awake.now();
        let since = self.backlog.queue.front().map_or(now, |(.., at)| *at);
        self.sync_pacing.paused_until(since, now)
    }

    fn may_propose(&self, local: &Local) -> bool {
        self.transfer.is_none()
            && !(local.pressure.paces_writes && Some(local.awake.now()) < self.backlog.paced_until)
            && self.paused_until(local).is_none()
            && self.have_invited_arrived()
            && !Self::is_disk_backlog_full(local)
            && self
                .stage
                .broadcast()
                .is_some_and(|b| b.has_room(pending_bytes_max(local)))
    }

    /// Whether the oldest request in the backlog can be processed now.
    pub(super) fn can_drain_backlog(&self, local: &Local) -> bool {
        match self.backlog.queue.front() {
            Some((Queued::Write(_), ..)) => self.may_propose(local),
            Some((Queued::Sync(_), ..)) => true,
            None => false,
        }
    }

    /// Invites the servers that the oldest request needs. Returns whether it must wait for any.
    fn invite_for_head(&mut self, local: &Local, now: Now) -> bool {
        let Some((Queued::Write(request), ..)) = self.backlog.queue.front() else {
            return false;
        };
        self.invite(self.needed_newcomers(request, local, now), now)
    }

    /// Processes queued requests in order, until one must wait or the core's work budget for one input event is spent.
    pub(super) fn drain_backlog(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let mut spent = 0;
        while spent < INPUT_BUDGET
            && self.can_drain_backlog(local)
            && !self.invite_for_head(local, now)
            && let Some((queued, cost)) = self.backlog.pop()
        {
            spent += cost;
            match queued {
                // The writes ahead of a cleanup may have refreshed or replaced its node.
                Queued::Write(ask)
                    if matches!(&ask.write, Write::DeleteContainer { path }
                        if !self.may_clean_up(path, local, now)) => {}
                Queued::Write(ask) => self.propose_paced(*ask, local, now, out)?,
                Queued::Sync(who) => self.sync_now(who, local, now, out),
            }
        }
        Ok(())
    }
}
