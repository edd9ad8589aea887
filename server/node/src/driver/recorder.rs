//! Records the metrics and traces of the frames, disk operations and events that pass through the driver.
//!
//! Everything here runs under the core's lock, most of it once per request.

use std::sync::Arc;
use std::time::Duration;

use quorate_observability::events;
use quorate_observability::flow::FlowMetrics;
use quorate_observability::metrics::StepTimes;
use quorate_observability::protocol_log;
use quorate_observability::traces::{CompletedRequest, WriteTracker};
use quorate_process::clock::{ClockReading, ms};
use zk_core::{ClientFrame, ConnId, DiskOp, DiskSeq, Input, PeerEvent, ReplyFrame};
use zk_wire::Zxid;
use zk_wire::client::OpCode;

use crate::context::ServerContext;
use crate::net::client_port::Client;

/// The driver's clock reading, and the timing state of the requests in flight.
#[derive(Debug)]
pub(super) struct Recorder {
    context: Arc<ServerContext>,
    /// The cached clock reading. It is usually refreshed once per input: more reads would cost a tenth of the time spent
    /// under the core's lock.
    pub(super) time: ClockReading,
    /// Per-request timing state for the latency metrics of each processing stage.
    pub(super) flow: FlowMetrics,
    /// Timestamps of in-flight writes for request traces; `None` if tracing is off.
    writes: Option<WriteTracker>,
    /// The zxid last applied on this server, used in the connection statistics for replies that carry no zxid.
    zxid_applied: i64,
}

impl Recorder {
    pub(super) fn new(context: Arc<ServerContext>, standalone: bool) -> Self {
        let traces = &context.telemetry.traces;
        Self {
            time: context.clock.read(),
            flow: FlowMetrics::new(context.clock, standalone),
            writes: traces.is_enabled().then(WriteTracker::default),
            zxid_applied: 0,
            context,
        }
    }

    /// Refreshes the cached clock reading, and returns the time since the process started.
    pub(super) fn read_clock(&mut self) -> Duration {
        self.time = self.context.clock.read_after(self.time);
        self.time.elapsed
    }

    /// Records the number of client messages that are waiting when the core starts on a batch.
    pub(super) fn on_queue_len(&mut self, len: usize) {
        self.flow
            .record_queue_len(&self.context.metrics, len as u64);
    }

    /// Records a client's request just before the core handles it.
    pub(super) fn on_request(&mut self, conn: ConnId, frame: &ClientFrame, admitted_at: Duration) {
        self.flow
            .on_request(&self.context.metrics, conn, frame, admitted_at, self.time);
    }

    /// Records an input from another server.
    pub(super) fn on_peer_input(&self, input: &Input) {
        protocol_log::on_input(input);
        self.flow.on_peer_input(&self.context.metrics, input);
    }

    /// Records the stage timings of one input after its outputs were dispatched. The core received the input at `began`
    /// and returned at `decided`.
    pub(super) fn end_step(&mut self, began: Duration, decided: Duration) {
        let done = self.time.elapsed;
        self.flow.end_step(
            &self.context.metrics,
            StepTimes {
                began,
                decided,
                done,
            },
        );
    }

    /// Records that a client has disconnected, possibly with unanswered requests.
    pub(super) fn on_client_disconnected(&mut self, conn: ConnId) {
        let due = self.flow.on_client_closed(conn);
        if self.context.settings.limits.requests.stale_by_connection {
            self.context.metrics.processors.stale_replies.add(due);
        }
    }

    /// Records a disk operation that the core has requested.
    pub(super) fn on_disk_op(&mut self, seq: DiskSeq, op: &DiskOp) {
        let metrics = &self.context.metrics;
        match op {
            DiskOp::Append { zxid, raw } => {
                metrics.proposal_sizes.observe(raw.len() as u64);
                self.flow.on_append(metrics, *zxid, raw, self.time);
                self.flow.on_queued_for_disk(metrics, seq, raw, self.time);
                if let Some(writes) = &mut self.writes {
                    writes.on_append(*zxid, seq, self.time.elapsed);
                }
            }
            DiskOp::SaveSnapshot(state) | DiskOp::InstallSnapshot { state, .. } => {
                let at_ms = self.context.clock.wall_ms();
                self.context
                    .history
                    .record_snapshot(state.last_applied(), at_ms);
            }
            DiskOp::AcceptedEpoch(..)
            | DiskOp::CurrentEpoch(_)
            | DiskOp::ReadLog { .. }
            | DiskOp::Config(_)
            | DiskOp::Initialize
            | DiskOp::Checkpoint(_)
            | DiskOp::MarkOutvoted
            | DiskOp::AbandonHistory
            | DiskOp::Timeline(_)
            | DiskOp::Truncate { .. } => {}
        }
    }

    /// Updates metrics and traces after all disk operations up to `through` have become durable.
    pub(super) fn on_durable(&mut self, through: DiskSeq) {
        self.flow
            .on_durable(&self.context.metrics, through, self.time);
        if let Some(writes) = &mut self.writes {
            writes.on_durable(through, self.time.elapsed);
        }
    }

    /// Updates the metrics and traces for an event of the core, and logs the event.
    pub(super) fn on_event(&mut self, event: &PeerEvent) {
        if let PeerEvent::Applied { zxid, .. } = event {
            self.zxid_applied = zxid.to_wire();
            if let Some(writes) = &mut self.writes {
                writes.on_applied(*zxid, self.time.elapsed);
            }
        } else if let (PeerEvent::RoleLost { .. }, Some(writes)) = (event, &mut self.writes) {
            *writes = WriteTracker::default();
        }
        self.flow.on_event(&self.context.metrics, event, self.time);
        let data_dir = &self.context.settings.data_dir;
        events::record(&self.context.metrics, data_dir, event);
    }

    /// Records a reply or a watch notification to `client`.
    pub(super) fn on_frame(&mut self, conn: ConnId, client: &Client, frame: &ReplyFrame) {
        let (len, is_event, frame) = (frame.size() as u64, frame.is_event(), frame.head());
        let metrics = &self.context.metrics;
        metrics.packets_sent.inc();
        metrics.response_bytes.add(len);
        metrics.response_sizes.observe(len);
        client.sent.inc();
        if is_event {
            metrics.stages.watch_bytes.add(len);
            return;
        }
        let now = self.flow.on_reply(metrics, conn, self.time.elapsed);
        if let Some(request) = client.stats.record_reply(frame, now, self.zxid_applied) {
            let took = now.saturating_sub(request.received_at);
            let rules = &self.context.settings.limits.requests;
            if rules.stale_by_latency && took > client.session_timeout {
                metrics.processors.stale_replies.inc();
            }
            metrics.latency.observe_ms(took);
            let (took_ms, logged) = (ms(took), request.operation.map(is_logged));
            if let Some(traced) = request.traced {
                let session = client.stats.snapshot().session.map(|(id, _)| id);
                let mut answered =
                    CompletedRequest::new(*traced, session, client.address, frame, now);
                if let (Some(writes), Some(true)) = (&self.writes, logged) {
                    answered.write = writes.get(Zxid::from_wire(answered.zxid));
                }
                self.context.telemetry.traces.submit(answered);
            }
            match logged {
                Some(true) => metrics.update_latency.observe(took_ms),
                Some(false) => metrics.read_latency.observe(took_ms),
                None => {}
            }
        }
    }

    pub(super) fn end_turn(&mut self) {
        self.flow.end_turn(&self.context.metrics, self.time);
        if let Some(writes) = &mut self.writes {
            writes.forget_applied();
        }
    }
}

/// Whether an operation is written to the transaction log.
fn is_logged(operation: OpCode) -> bool {
    operation.is_write() || matches!(operation, OpCode::CreateSession | OpCode::CloseSession)
}
