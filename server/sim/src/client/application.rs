//! A client on a slow link (`slow_link.rs`), which uses its socket like a real library and its application.

use std::collections::VecDeque;

use bytes::Bytes;
use zk_wire::client::{ConnectRequest, ConnectResponse, ReplyHeader, Request, WatcherEvent};
use zk_wire::jute::Reader;
use zk_wire::{SessionId, Xid, Zxid};

use super::behavior::{Behavior, take_lock};
use super::timers::Timers;
use super::{PING_XID, malformed};
use crate::context::Context;
use crate::endpoint::{End, Host, StreamId};
use crate::invariants::flow_control::{HEALTHY, WAIT_MAX_US};
use crate::invariants::{CheckResult, Violation, ensure, mutual_exclusion};
use crate::queue::Us;
use crate::slow_link::{Bandwidth, SlowLink};

/// The shortest pause before a new connection.
const RECONNECT_US: Us = 300_000;

/// The service level that a simulated client must get in a run. Each variant includes the guarantees of those above it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Guarantee {
    None,
    KeepsSession,
    StaysConnected,
    PromptReplies,
}

#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub behavior: Behavior,
    pub server: u8,
    pub timeout_ms: i32,
    pub bandwidth: Bandwidth,
    pub holds_lock: bool,
    pub guarantee: Guarantee,
    /// The time at which the workload starts, after the client has opened its session and taken its lock.
    pub starts_at: Us,
}

#[derive(Debug)]
struct Connection {
    stream: StreamId,
    is_established: bool,
    timers: Timers,
    /// The frames that the socket has not accepted completely.
    unsent: VecDeque<Bytes>,
    /// The xids of the unanswered requests, without pings.
    pending: VecDeque<Xid>,
    /// The time at which the first request in `pending` became the oldest one.
    waits_since: Us,
    last_zxid: i64,
    /// The xid and the send time of the last write, until it is checked.
    last_write: Option<(Xid, Us)>,
}

#[derive(Debug)]
pub(crate) struct Application {
    id: u8,
    pub plan: Plan,
    session: Option<(SessionId, Bytes)>,
    connection: Option<Connection>,
    next_xid: i32,
    /// The xid of the session's lock request, and whether it has succeeded.
    lock: Option<(Xid, bool)>,
    act_at: Us,
    /// The number of rounds of requests that the application has sent.
    round: u64,
}

impl Application {
    pub(crate) fn new(id: u8, plan: Plan) -> Self {
        Self {
            id,
            plan,
            session: None,
            connection: None,
            next_xid: 1,
            lock: None,
            act_at: 0,
            round: 0,
        }
    }

    pub(crate) fn stream(&self) -> Option<StreamId> {
        self.connection.as_ref().map(|c| c.stream)
    }

    /// Whether the application is blocked in a write, and reads nothing until that ends.
    pub(crate) fn is_blocked(&self) -> bool {
        let is_sending = self
            .connection
            .as_ref()
            .is_some_and(|c| !c.unsent.is_empty());
        is_sending && self.plan.behavior.blocks_in_writes()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.round > 0
            && (self.connection.as_ref()).is_some_and(|c| c.is_established && c.pending.is_empty())
    }

    fn describe(&self) -> String {
        format!("client {} ({:?})", self.id, self.plan)
    }

    /// Reads, writes and runs the timers, then checks the guarantees.
    pub(crate) fn step(&mut self, cx: &mut Context) -> CheckResult {
        let now = cx.q.now();
        if self.connection.is_none() && self.act_at <= now && cx.up.contains(&self.plan.server) {
            self.connect(cx);
        }
        if let Some(how) = self.use_socket(cx)? {
            ensure(
                self.plan.guarantee < Guarantee::StaysConnected,
                HEALTHY,
                || format!("{} {how}", self.describe()),
            )?;
            cx.trace.record(now, "client", self.id.into(), &[], || {
                format!("{} {how}", self.describe())
            });
            self.disconnect(cx);
        }
        self.check_write(cx)?;
        self.check(cx)
    }

    fn check(&self, cx: &Context) -> CheckResult {
        let now = cx.q.now();
        let connection = self.connection.as_ref().filter(|c| c.is_established);
        if let Some((session, _)) = &self.session
            && !cx.checks.oracle.sessions().contains_key(session)
        {
            let relies_on_lock = connection.is_some() && matches!(self.lock, Some((_, true)));
            ensure(!relies_on_lock, mutual_exclusion::NAME, || {
                format!(
                    "session {session} has expired, but {} still holds its lock",
                    self.describe()
                )
            })?;
            ensure(self.plan.guarantee == Guarantee::None, HEALTHY, || {
                format!("{} loses its session", self.describe())
            })?;
        }
        let is_late =
            connection.is_some_and(|c| !c.pending.is_empty() && now > c.waits_since + WAIT_MAX_US);
        ensure(
            !is_late || self.plan.guarantee < Guarantee::PromptReplies,
            HEALTHY,
            || format!("{} waits too long for a reply", self.describe()),
        )
    }

    /// Checks that unread events do not delay the write of a [`Behavior::Watcher`], whose reply waits behind them.
    fn check_write(&mut self, cx: &Context) -> CheckResult {
        let (Some(c), Some((session, _))) = (&mut self.connection, &self.session) else {
            return Ok(());
        };
        let is_checked = self.plan.behavior == Behavior::Watcher
            && self.plan.guarantee >= Guarantee::StaysConnected
            && self.plan.bandwidth.outage.is_empty();
        let due = |(_, sent_at): &mut (Xid, Us)| cx.q.now() > *sent_at + WAIT_MAX_US;
        let Some((xid, _)) = c.last_write.take_if(due).filter(|_| is_checked) else {
            return Ok(());
        };
        let is_committed = cx.checks.exactly_once.is_committed(*session, xid);
        ensure(is_committed, HEALTHY, || {
            format!(
                "the write of {} waits for its unread events",
                self.describe()
            )
        })
    }

    fn connect(&mut self, cx: &mut Context) {
        let (host, server, now) = (Host::Client(self.id), self.plan.server, cx.q.now());
        // Data goes over the slow link. The network stream only provides the connection id, and carries the client's close.
        let stream = cx.net.connect(host, Host::Server(server));
        cx.accept(server, stream, host);
        let link = SlowLink::new(server, self.plan.bandwidth.clone(), now);
        cx.slow_links.insert(stream, link);
        let request = ConnectRequest {
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: self.plan.timeout_ms,
            session: self.session.as_ref().map(|(id, _)| *id),
            password: (self.session.as_ref()).map_or_else(
                || Bytes::from_static(&[0; 16]),
                |(_, password)| password.clone(),
            ),
            read_only: Some(false),
        };
        self.connection = Some(Connection {
            stream,
            is_established: false,
            timers: Timers::new(self.plan.behavior.library(), self.plan.timeout_ms, now),
            unsent: [request.encode()].into(),
            pending: VecDeque::new(),
            waits_since: now,
            last_zxid: 0,
            last_write: None,
        });
    }

    pub(crate) fn disconnect(&mut self, cx: &mut Context) {
        if let Some(Connection { stream, .. }) = self.connection.take() {
            cx.slow_links.remove(&stream);
            cx.net.close(&mut cx.q, &mut cx.dice, stream, End::Dialer);
        }
        self.act_at = cx.q.now() + cx.dice.between(RECONNECT_US, 4 * RECONNECT_US);
    }

    /// Reads replies from the socket and writes requests to it. Returns a description of the cause if the connection has ended.
    fn use_socket(&mut self, cx: &mut Context) -> Result<Option<&'static str>, Violation> {
        let (now, behavior) = (cx.q.now(), self.plan.behavior);
        let Some(stream) = self.stream() else {
            return Ok(None);
        };
        let has_started = now >= self.plan.starts_at
            && self.connection.as_ref().is_some_and(|c| c.is_established);
        let is_stalled = has_started && behavior.stalls();
        let reads = !is_stalled && !self.is_blocked();
        while reads
            && let Some(frame) = cx
                .slow_links
                .get_mut(&stream)
                .and_then(|link| link.down.read())
        {
            if !self.on_frame(frame, now)? {
                return Ok(Some("learns that its session has expired"));
            }
            cx.checks.counts.slow_frames += 1;
        }
        let is_free = (self.connection.as_ref()).is_some_and(|c| c.pending.is_empty());
        if has_started && is_free && self.act_at <= now {
            let (requests, pause_us) = behavior.act(self.round, &mut cx.dice);
            (self.round, self.act_at) = (self.round + 1, now.saturating_add(pause_us));
            requests.iter().for_each(|request| self.send(request, now));
        }
        let (Some(c), Some(link)) = (&mut self.connection, cx.slow_links.get_mut(&stream)) else {
            return Ok(None);
        };
        let is_blocked = !c.unsent.is_empty() && behavior.blocks_in_writes();
        let oldest = c.pending.front().map(|_| c.waits_since);
        if link.has_ended() || link.is_reset() && (!reads || !c.unsent.is_empty()) {
            return Ok(Some("sees its connection close"));
        }
        if reads && !is_blocked && c.timers.disconnect_at(oldest) <= now {
            return Ok(Some("times out"));
        }
        if c.is_established && c.unsent.is_empty() && c.timers.ping_at(oldest) <= now {
            c.timers.on_send(true, now);
            c.unsent
                .push_back(Request::Ping.encode_with_header(PING_XID));
        }
        while link.up.is_writable()
            && let Some(frame) = c.unsent.front()
        {
            if behavior == Behavior::StalledUpload && has_started && link.up.read > 0 {
                break;
            }
            let (_, is_complete) = link.up.write(|| frame.clone());
            c.unsent.pop_front_if(|_| is_complete);
            c.timers.on_send(false, now);
        }
        Ok(None)
    }

    fn send(&mut self, request: &Request, now: Us) {
        if let Some(c) = &mut self.connection {
            let xid = Xid(self.next_xid);
            self.next_xid += 1;
            if c.pending.is_empty() {
                c.waits_since = now;
            }
            c.pending.push_back(xid);
            if request.op().is_write() {
                c.last_write = Some((xid, now));
            }
            c.unsent.push_back(request.encode_with_header(xid));
        }
    }

    /// Handles a frame from the server. Returns false if it reports that the session has expired.
    fn on_frame(&mut self, frame: Bytes, now: Us) -> Result<bool, Violation> {
        let Some(c) = &mut self.connection else {
            return Ok(true);
        };
        if !c.is_established {
            let response = ConnectResponse::decode(frame).map_err(|why| malformed(&why))?;
            c.timers.on_frame(false, now);
            c.is_established = true;
            return Ok(self.on_connect_response(&response, now));
        }
        let mut r = Reader::unlimited(frame);
        let header = ReplyHeader::decode(&mut r).map_err(|why| malformed(&why))?;
        c.timers.on_frame(header.xid == PING_XID, now);
        if header.xid == Xid(-1) {
            let WatcherEvent { path, .. } =
                WatcherEvent::decode(&mut r).map_err(|why| malformed(&why))?;
            if self.plan.behavior == Behavior::Cache {
                self.send(&Request::GetData { path, watch: false }, now);
            }
        } else if header.xid != PING_XID {
            let (expected, last_zxid) = (c.pending.pop_front(), c.last_zxid);
            (c.waits_since, c.last_zxid) = (now, header.zxid);
            ensure(
                expected == Some(header.xid) && header.zxid >= last_zxid,
                "session order",
                || {
                    format!(
                        "client {} expects {expected:?} after zxid {last_zxid:#x}, and gets {header:?}",
                        self.id
                    )
                },
            )?;
            if self.lock == Some((header.xid, false)) {
                self.lock = Some((header.xid, header.err == 0));
            }
        }
        Ok(true)
    }

    fn on_connect_response(&mut self, response: &ConnectResponse, now: Us) -> bool {
        if response.timeout_ms <= 0 {
            (self.session, self.lock) = (None, None);
            return false;
        }
        self.session = Some((response.session, Bytes::copy_from_slice(&response.password)));
        if self.plan.holds_lock && self.lock.is_none() {
            self.lock = Some((Xid(self.next_xid), false));
            self.send(&take_lock(self.id), now);
        }
        if let Some(request) = self.plan.behavior.subscription() {
            self.send(&request, now);
        }
        true
    }
}
