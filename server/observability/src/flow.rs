//! Derives latency and throughput metrics from the inputs and outputs of the core.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_process::clock::{Clock, ClockReading, ms};
use zk_core::status::{EnsembleNameCheck, Phase, SyncKind};
use zk_core::{ClientFrame, ConnId, DiskSeq, Input, PeerEvent};
use zk_wire::Zxid;
use zk_wire::client::EventKind;
use zk_wire::election::ServerState;
use zk_wire::quorum::Packet;
use zk_wire::txn::TxnHeader;

use crate::metrics::{Metrics, StepTimes, StepTracker};

/// State for deriving latency metrics from the core's inputs and outputs. Guarded by the core's lock.
#[derive(Debug)]
pub struct FlowMetrics {
    clock: Clock,
    standalone: bool,
    /// This server's role while it serves clients; `None` during election and synchronization.
    serves_as: Option<ServerState>,
    /// Leader only: the uncommitted proposals and their proposal times. Bounded by the core's outstanding proposals.
    proposed: VecDeque<(Zxid, Duration)>,
    /// The time at which the current synchronization phase began, if one is in progress.
    sync_began: Option<Duration>,
    steps: StepTracker,
}

impl FlowMetrics {
    /// Creates the state for a server that has no role yet.
    pub fn new(clock: Clock, standalone: bool) -> Self {
        Self {
            clock,
            standalone,
            serves_as: None,
            proposed: VecDeque::new(),
            sync_began: None,
            steps: StepTracker::default(),
        }
    }

    /// Counts the session revalidations and forwarded requests that arrive from learners.
    pub fn on_peer_input(&self, m: &Metrics, input: &Input) {
        if let Input::LearnerPacket {
            packet: Packet::Revalidate { .. },
            ..
        } = input
            && self.serves_as == Some(ServerState::Leading)
        {
            m.stages.revalidations.inc();
        }
        if let Input::LearnerPacket {
            packet: Packet::Request(_),
            ..
        } = input
        {
            m.processors.requests_queued.inc();
        }
    }

    /// Records a client's connect request as pending on its connection. The metrics count it as a write.
    pub fn on_client_opened(&mut self, conn: ConnId, at: ClockReading) {
        self.steps.on_client_opened(conn, at.elapsed);
    }

    /// Forgets a closed client connection, and returns the number of replies that were still owed to it.
    pub fn on_client_closed(&mut self, conn: ConnId) -> u64 {
        self.steps.on_client_closed(conn)
    }

    /// Records `count`, the number of client messages that are queued for the core.
    pub fn record_queue_len(&self, m: &Metrics, count: u64) {
        m.stages.core_queue.observe(count);
        if let Some(ServerState::Following | ServerState::Observing) = self.serves_as {
            m.processors.learner_queue.observe(count);
        }
    }

    /// Records that the core is about to process a request, which was queued for it at `sent`.
    pub fn on_request(
        &mut self,
        m: &Metrics,
        conn: ConnId,
        frame: &ClientFrame,
        sent: Duration,
        at: ClockReading,
    ) {
        let times = [sent, at.elapsed];
        self.steps.on_request(&m.processors, conn, frame, times);
    }

    /// Records the reply to the oldest pending request of `conn`, and returns the time at which its latency ends.
    pub fn on_reply(&mut self, m: &Metrics, conn: ConnId, now: Duration) -> Duration {
        self.steps.on_reply(&m.processors, conn, now)
    }

    /// Records the end of a step: the core has handled one input, and its outputs have been dispatched.
    pub fn end_step(&mut self, m: &Metrics, times: StepTimes) {
        self.steps.end_step(&m.processors, times);
    }

    /// Records the end of a turn, in which the core handled a batch of inputs.
    pub fn end_turn(&mut self, m: &Metrics, at: ClockReading) {
        self.steps.end_turn(&m.processors, at.elapsed);
    }

    /// Starts timing if this server is a follower and `packet` relays a commit to an observer. Returns the start time,
    /// or `None` in all other cases.
    pub fn start_relay(&self, packet: &Packet) -> Option<Duration> {
        let is_commit = matches!(
            packet,
            Packet::Inform { .. } | Packet::InformAndActivate { .. }
        );
        let passes_on = is_commit && self.serves_as == Some(ServerState::Following);
        passes_on.then(|| self.clock.elapsed())
    }

    /// Records how long relaying a commit to an observer took. `began` is the result of `start_relay`.
    pub fn finish_relay(&mut self, began: Option<Duration>) {
        if let Some(began) = began {
            let took = self.clock.elapsed().saturating_sub(began);
            self.steps.on_commit_relayed(took);
        }
    }

    /// Records that a transaction was queued for the storage thread.
    pub fn on_queued_for_disk(&mut self, m: &Metrics, seq: DiskSeq, raw: &[u8], at: ClockReading) {
        let proposed_ms = TxnHeader::time_of(raw);
        self.steps
            .on_append(&m.processors, seq, at.elapsed, proposed_ms);
        if self.serves_as == Some(ServerState::Leading) {
            self.steps.on_proposed(TxnHeader::ends_session(raw));
        }
    }

    /// Records that all disk operations up to `through` are durable. On a voter, this also yields the ACK latency.
    pub fn on_durable(&mut self, m: &Metrics, through: DiskSeq, at: ClockReading) {
        let votes = matches!(
            self.serves_as,
            Some(ServerState::Leading | ServerState::Following)
        );
        let wall_ms = (votes && !self.standalone).then_some(at.now.wall_ms);
        self.steps
            .on_durable(&m.processors, through, at.elapsed, wall_ms);
    }

    /// Updates the proposal metrics for a transaction that is being appended to the log.
    pub fn on_append(&mut self, m: &Metrics, zxid: Zxid, raw: &[u8], at: ClockReading) {
        match self.serves_as {
            Some(ServerState::Leading) => {
                self.proposed.push_back((zxid, at.elapsed));
                if !self.standalone {
                    m.stages.proposals.inc();
                }
            }
            Some(ServerState::Following) => {
                m.stages.learner_proposals.inc();
                if let Some(age) = TxnHeader::time_of(raw).and_then(|stamp| age(stamp, at)) {
                    m.stages.proposal_latency.observe_ms(age);
                }
            }
            Some(ServerState::Observing | ServerState::Looking) | None => {}
        }
    }

    /// Updates the metrics that derive from an event of the core.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others are not measured"
    )]
    pub fn on_event(&mut self, m: &Metrics, event: &PeerEvent, at: ClockReading) {
        match event {
            PeerEvent::Phase { state, phase, .. } => self.on_phase(m, *state, *phase, at),
            PeerEvent::RoleLost { .. } => self.on_role_lost(m, at),
            PeerEvent::Applied {
                zxid,
                proposed_ms: Some(proposed_ms),
                from_local_client: asked_here,
                ..
            } => self.on_applied(m, *zxid, *proposed_ms, *asked_here, at),
            PeerEvent::SyncsInProgress { kind, count } => match kind {
                SyncKind::Snap => m.stages.inflight_snap.observe(*count),
                SyncKind::Diff => m.stages.inflight_diff.observe(*count),
            },
            PeerEvent::WatchesFired { kind, count } => {
                let reported = match kind {
                    EventKind::NodeCreated => &m.stages.node_created,
                    EventKind::NodeDeleted => &m.stages.node_deleted,
                    EventKind::NodeDataChanged => &m.stages.node_changed,
                    EventKind::NodeChildrenChanged => &m.stages.node_children,
                };
                reported.observe(*count);
            }
            PeerEvent::ChangesProposed { count } => m.processors.changes_proposed.add(*count),
            PeerEvent::ChangesApplied { count } => m.processors.changes_applied.add(*count),
            PeerEvent::EnsembleNameChecked { result: name } => match name {
                EnsembleNameCheck::Matches => m.ensemble_known.inc(),
                EnsembleNameCheck::Mismatch => m.ensemble_other.inc(),
                EnsembleNameCheck::Unchecked => m.ensemble_unchecked.inc(),
            },
            _ => {}
        }
    }

    fn on_role_lost(&mut self, m: &Metrics, at: ClockReading) {
        self.serves_as = None;
        self.proposed.clear();
        self.sync_began = None;
        m.leaderless.begin(ms(at.elapsed));
    }

    fn on_phase(&mut self, m: &Metrics, state: ServerState, phase: Phase, at: ClockReading) {
        match phase {
            Phase::Election => self.on_role_lost(m, at),
            Phase::Discovery => {}
            Phase::Synchronization => self.sync_began = Some(at.elapsed),
            Phase::Broadcast => self.on_serving(m, state, at.elapsed),
        }
    }

    fn on_serving(&mut self, m: &Metrics, state: ServerState, now: Duration) {
        self.serves_as = Some(state);
        if let Some(missed_ms) = m.leaderless.end(ms(now)) {
            m.stages.unavailable.observe(missed_ms);
            if state == ServerState::Leading {
                m.stages.leader_unavailable.observe(missed_ms);
            }
        }
        let Some(began) = self.sync_began.take() else {
            return;
        };
        let took = now.saturating_sub(began);
        match state {
            ServerState::Following => m.stages.follower_sync.observe_ms(took),
            ServerState::Observing => m.stages.observer_sync.observe_ms(took),
            ServerState::Leading | ServerState::Looking => {}
        }
    }

    fn on_applied(
        &mut self,
        m: &Metrics,
        zxid: Zxid,
        proposed_ms: i64,
        asked_here: bool,
        at: ClockReading,
    ) {
        self.steps.on_applied();
        let Some(role) = self.serves_as else { return };
        if !self.standalone {
            m.processors.commits.inc();
        }
        let age = age(proposed_ms, at);
        if let Some(age) = age {
            m.stages.propagation_latency.observe_ms(age);
            m.propagation_duration.observe(age);
        }
        // The time from commit to apply is always 0, because the core commits and applies a transaction while handling
        // the same input.
        if asked_here {
            m.stages.local_write_committed.observe(0);
        } else {
            m.stages.server_write_committed.observe(0);
        }
        if role != ServerState::Leading {
            m.stages.learner_commits.inc();
            if let Some(age) = age {
                m.stages.commit_propagation_latency.observe_ms(age);
            }
            return;
        }
        if !self.standalone {
            m.stages.commits.inc();
        }
        while let Some((first, since)) = self.proposed.front().copied()
            && first <= zxid
        {
            self.proposed.pop_front();
            if first == zxid {
                let took = at.elapsed.saturating_sub(since);
                m.stages.quorum_ack_latency.observe_ms(took);
                m.commit_duration.observe(took);
            }
        }
    }
}

/// Returns the age of a timestamp from the leader's clock, or `None` if it is in the future by this server's clock.
fn age(wall_ms: i64, at: ClockReading) -> Option<Duration> {
    let age = at.now.wall_ms.checked_sub(wall_ms)?;
    u64::try_from(age).ok().map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use zk_wire::Epoch;

    use super::*;

    fn phase(state: ServerState, phase: Phase) -> PeerEvent {
        PeerEvent::Phase {
            state,
            phase,
            leader: None,
        }
    }

    fn applied(counter: u32, proposed_ms: Option<i64>) -> PeerEvent {
        PeerEvent::Applied {
            zxid: Zxid::new(Epoch(1), counter),
            digest: 0,
            proposed_ms,
            from_local_client: counter == 1,
        }
    }

    #[test]
    fn leader_records_proposal_to_commit_latency_only_while_leading() {
        let (m, clock) = (Metrics::default(), Clock::start());
        let (mut flow, at) = (FlowMetrics::new(clock, false), clock.read());
        flow.on_event(&m, &phase(ServerState::Looking, Phase::Election), at);
        flow.on_event(&m, &applied(0, None), at);
        flow.on_event(&m, &phase(ServerState::Leading, Phase::Broadcast), at);
        assert_eq!(m.stages.leader_unavailable.count(), 1);
        for counter in [1, 2] {
            flow.on_append(&m, Zxid::new(Epoch(1), counter), &[], at);
            flow.on_event(&m, &applied(counter, Some(at.now.wall_ms)), at);
        }
        assert_eq!(m.stages.proposals.value(), 2);
        assert_eq!(m.stages.commits.value(), 2);
        assert_eq!(m.stages.quorum_ack_latency.count(), 2);
        assert_eq!(m.commit_duration.buckets().count, 2);
        assert_eq!(m.propagation_duration.buckets().count, 2);
        assert_eq!(m.stages.local_write_committed.count(), 1);
        assert_eq!(m.stages.server_write_committed.count(), 1);
        flow.on_append(&m, Zxid::new(Epoch(1), 3), &[], at);
        let lost = PeerEvent::RoleLost {
            state: ServerState::Leading,
            reason: String::new(),
            is_planned: false,
        };
        flow.on_event(&m, &lost, at);
        assert!(flow.proposed.is_empty());
        flow.on_event(&m, &applied(3, Some(0)), at);
        assert_eq!(m.stages.commits.value(), 2, "it does not lead any more");
    }

    #[test]
    fn follower_records_sync_time_and_received_proposals_and_commits() {
        let (m, clock) = (Metrics::default(), Clock::start());
        let (mut flow, at) = (FlowMetrics::new(clock, false), clock.read());
        flow.on_event(&m, &phase(ServerState::Looking, Phase::Election), at);
        flow.on_event(
            &m,
            &phase(ServerState::Following, Phase::Synchronization),
            at,
        );
        flow.on_event(&m, &phase(ServerState::Following, Phase::Broadcast), at);
        assert_eq!(m.stages.follower_sync.count(), 1);
        assert_eq!(m.stages.unavailable.count(), 1);
        assert_eq!(m.stages.leader_unavailable.count(), 0);
        let mut raw = vec![0; 32];
        raw[20..28].copy_from_slice(&(at.now.wall_ms - 5000).to_be_bytes());
        flow.on_append(&m, Zxid::new(Epoch(1), 1), &raw, at);
        assert_eq!(m.stages.learner_proposals.value(), 1);
        assert!(m.stages.proposal_latency.min() >= 5000);
        flow.on_event(&m, &applied(1, Some(clock.wall_ms() + 60_000)), at);
        assert_eq!(m.stages.learner_commits.value(), 1);
        assert_eq!(
            m.stages.propagation_latency.count(),
            0,
            "a clock that is behind the leader's measures nothing"
        );
    }
}
