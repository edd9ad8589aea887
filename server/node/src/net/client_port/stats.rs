//! Per-connection statistics for `cons`, `stat` and the admin port, matching those of Apache ZooKeeper 3.9.
//!
//! Replies are sent in request order, so a FIFO queue of outstanding requests matches each reply to its operation.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_observability::traces::TracedRequest;
use quorate_process::clock::ms;
use zk_wire::client::{ConnectResponse, OpCode};

/// Request and latency statistics of one client connection.
#[derive(Debug)]
pub struct ConnStats {
    established_ms: i64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The outstanding requests, oldest first. The core's flow control limits their number.
    outstanding: VecDeque<RequestRecord>,
    session: Option<(i64, i32)>,
    last: LastReply,
    min_ms: Option<u64>,
    max_ms: u64,
    count: u64,
    total_ms: u64,
    /// Requests answered since the last sample of the load.
    unsampled: u64,
    /// Requests answered between the last two samples of the load.
    sampled: u64,
}

/// The details of an outstanding request that are kept until its reply is sent.
#[derive(Debug)]
pub struct RequestRecord {
    /// The request's opcode. `None` for an unknown opcode or a session renewal.
    pub operation: Option<OpCode>,
    xid: i64,
    /// When the frame was complete, as time since process start.
    pub received_at: Duration,
    /// The request's trace data, if it was sampled for tracing.
    pub traced: Option<Box<TracedRequest>>,
}

impl RequestRecord {
    fn from_frame(frame: &[u8], received_at: Duration, traced: Option<Box<TracedRequest>>) -> Self {
        let number = |at: usize| Some(i32::from_be_bytes(*frame.get(at..)?.first_chunk()?));
        Self {
            operation: number(4).and_then(OpCode::from_wire),
            xid: i64::from(number(0).unwrap_or(-1)),
            received_at,
            traced,
        }
    }
}

fn zxid_of(reply: &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(*reply.get(4..)?.first_chunk()?))
}

impl State {
    fn count(&mut self, asked: &RequestRecord, zxid: i64, latency_ms: u64, now_ms: u64) {
        let Some(operation) = asked.operation else {
            return;
        };
        self.last = LastReply {
            operation: operation.short_name(),
            cxid: asked.xid,
            zxid,
            response_ms: now_ms,
            latency_ms,
        };
        self.count += 1;
        self.unsampled += 1;
        self.total_ms += latency_ms;
        self.max_ms = self.max_ms.max(latency_ms);
        self.min_ms = Some(self.min_ms.map_or(latency_ms, |min| min.min(latency_ms)));
    }
}

#[derive(Debug, Clone)]
struct LastReply {
    operation: &'static str,
    cxid: i64,
    zxid: i64,
    response_ms: u64,
    latency_ms: u64,
}

impl Default for LastReply {
    fn default() -> Self {
        Self {
            operation: "NA",
            cxid: -1,
            zxid: -1,
            response_ms: 0,
            latency_ms: 0,
        }
    }
}

/// A snapshot of one client connection's statistics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnStatsSnapshot {
    /// When the connection was established, in milliseconds since the Unix epoch.
    pub established_ms: i64,
    /// The session id and its timeout in milliseconds. `None` until the session is established.
    pub session: Option<(i64, i32)>,
    /// Short name of the last answered operation, such as `GETD`.
    pub last_operation: &'static str,
    /// The xid of the last answered request. `cons` omits it if it is negative.
    pub last_cxid: i64,
    /// The zxid of the last reply, or -1 if there has been none.
    pub last_zxid: i64,
    /// When the last reply was sent, in milliseconds since process start.
    pub last_response_ms: u64,
    /// Latency of the last answered request, in milliseconds.
    pub last_latency_ms: u64,
    /// Minimum request latency, in milliseconds.
    pub min_latency_ms: u64,
    /// Mean request latency, in milliseconds.
    pub avg_latency_ms: u64,
    /// Maximum request latency, in milliseconds.
    pub max_latency_ms: u64,
    /// Requests answered between the last two samples of the load.
    pub recent_requests: u64,
}

impl ConnStats {
    /// Creates empty statistics for a connection established at `established_ms`, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn new(established_ms: i64) -> Self {
        Self {
            established_ms,
            state: Mutex::new(State {
                // An idle connection has one request at a time. The first push would allocate room for four.
                outstanding: VecDeque::with_capacity(1),
                ..State::default()
            }),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Poisoning can be ignored: no update of the statistics can panic halfway.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a connect request. `renewal` is true if the client resumes an existing session.
    pub fn record_connect(&self, renewal: bool, received_at: Duration) {
        // A session renewal does not pass through the request pipeline, so it is not recorded as an operation.
        let operation = (!renewal).then_some(OpCode::CreateSession);
        self.lock().outstanding.push_back(RequestRecord {
            operation,
            xid: 0,
            received_at,
            traced: None,
        });
    }

    /// Records an incoming request frame, with its trace data if it is traced.
    pub fn record_request(
        &self,
        frame: &[u8],
        received_at: Duration,
        traced: Option<Box<TracedRequest>>,
    ) {
        self.lock()
            .outstanding
            .push_back(RequestRecord::from_frame(frame, received_at, traced));
    }

    /// Records both the request and the reply of a read that was answered immediately, without going through the
    /// driver.
    pub fn record_shared_read(&self, request: &[u8], reply: &[u8], latency_ms: u64, now_ms: u64) {
        let asked = RequestRecord::from_frame(request, Duration::ZERO, None);
        let zxid = zxid_of(reply).unwrap_or(-1);
        self.lock().count(&asked, zxid, latency_ms, now_ms);
    }

    /// Records an outgoing reply, and returns the request that it answers, or `None` if no request is outstanding.
    ///
    /// `zxid_applied` is the server's last applied zxid, which is recorded for replies that carry no zxid.
    pub fn record_reply(
        &self,
        frame: &bytes::Bytes,
        now: Duration,
        zxid_applied: i64,
    ) -> Option<RequestRecord> {
        let mut state = self.lock();
        let asked = state.outstanding.pop_front()?;
        let is_connect = state.session.is_none();
        if is_connect && let Ok(answer) = ConnectResponse::decode(frame.clone()) {
            state.session = Some((answer.session.0, answer.timeout_ms));
        }
        let zxid = zxid_of(frame).filter(|_| !is_connect);
        let latency_ms = ms(now.saturating_sub(asked.received_at));
        state.count(&asked, zxid.unwrap_or(zxid_applied), latency_ms, ms(now));
        Some(asked)
    }

    /// Returns the number of requests that went to the driver and have no reply yet.
    #[must_use]
    pub fn unanswered(&self) -> usize {
        self.lock().outstanding.len()
    }

    /// Returns the number of requests that were answered since the previous call.
    pub(super) fn sample_requests(&self) -> u64 {
        let mut state = self.lock();
        state.sampled = std::mem::take(&mut state.unsampled);
        state.sampled
    }

    /// Resets the latency and last-operation statistics, for the `crst` command.
    pub fn reset(&self) {
        let mut state = self.lock();
        *state = State {
            outstanding: std::mem::take(&mut state.outstanding),
            session: state.session,
            ..State::default()
        };
    }

    /// Returns a snapshot of the connection's statistics.
    #[must_use]
    pub fn snapshot(&self) -> ConnStatsSnapshot {
        let state = self.lock();
        ConnStatsSnapshot {
            established_ms: self.established_ms,
            session: state.session,
            last_operation: state.last.operation,
            last_cxid: state.last.cxid,
            last_zxid: state.last.zxid,
            last_response_ms: state.last.response_ms,
            last_latency_ms: state.last.latency_ms,
            min_latency_ms: state.min_ms.unwrap_or(0),
            avg_latency_ms: state.total_ms.checked_div(state.count).unwrap_or(0),
            max_latency_ms: state.max_ms,
            recent_requests: state.sampled,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zk_wire::SessionId;

    use super::*;

    fn reply(xid: i32, zxid: i64) -> Bytes {
        let mut frame = xid.to_be_bytes().to_vec();
        frame.extend_from_slice(&zxid.to_be_bytes());
        frame.extend_from_slice(&[0; 4]);
        frame.into()
    }

    #[test]
    fn connection_stats_report_last_operation_xid_zxid_and_latency_until_reset() {
        let stats = ConnStats::new(77);
        let at = Duration::from_millis;
        stats.record_connect(false, at(7));
        let answer = ConnectResponse {
            timeout_ms: 4000,
            session: SessionId(5),
            password: [0; 16],
            read_only: Some(false),
        };
        stats.record_reply(&answer.encode(), at(10), 9);
        let first = stats.snapshot();
        assert_eq!((first.session, first.last_zxid), (Some((5, 4000)), 9));
        assert_eq!((first.last_operation, first.last_cxid), ("SESS", 0));
        stats.record_request(&[0, 0, 0, 7, 0, 0, 0, 4, 0], at(19), None);
        stats.record_reply(&reply(7, 11), at(20), 0);
        let p = stats.snapshot();
        assert_eq!(
            (p.last_operation, p.last_cxid, p.last_zxid),
            ("GETD", 7, 11)
        );
        assert_eq!(
            (p.min_latency_ms, p.avg_latency_ms, p.max_latency_ms),
            (1, 2, 3)
        );
        stats.reset();
        let p = stats.snapshot();
        assert_eq!(
            (p.last_operation, p.last_cxid, p.max_latency_ms),
            ("NA", -1, 0)
        );
        assert_eq!(p.session, Some((5, 4000)));
    }
}
