//! A simulated client that behaves like a ZooKeeper client library.
//!
//! The client has one session at a time and keeps it across reconnects. It pings and times out like one of the real
//! libraries (`timers.rs`), and re-registers its watches after a reconnect. A request that is in flight when the
//! connection breaks has an unknown outcome. Every reply is passed to the invariant checkers.
//!
//! A client that behaves like ClickHouse instead ends its session with each connection, and uses Keeper's dialect if
//! the server announces it.

pub(crate) mod application;
pub(crate) mod behavior;
mod keeper;
mod timers;

use std::collections::VecDeque;

use bytes::Bytes;
use zk_wire::client::keeper::KeeperWrite;
use zk_wire::client::{
    ConnectRequest, ConnectResponse, ErrorCode, MultiOp, ReplyHeader, Request, WatcherEvent,
};
use zk_wire::jute::Reader;
use zk_wire::{Epoch, SessionId, Xid, Zxid};

use crate::context::Context;
use crate::endpoint::{End, Host, StreamId};
use crate::event::Event;
use crate::invariants::local_sessions::check_read_only;
use crate::invariants::mutual_exclusion::ReceivedFrame;
use crate::invariants::real_time::RealTime;
use crate::invariants::replies::{
    Reply, check_read, check_write, committed_zxid, is_write, transaction,
};
use crate::invariants::session_order::SessionOrder;
use crate::invariants::watches::{SET_WATCHES_XID, Watches};
use crate::invariants::{CheckResult, Violation, ensure, keeper_replies};
use crate::queue::Us;
use crate::workload::{Mode, Workload};
use keeper::Discovery;
pub(crate) use timers::Library;
use timers::Timers;

const PING_XID: Xid = Xid(-2);

/// The create flags of an ephemeral node. The mutual exclusion invariant treats such nodes as locks.
const EPHEMERAL: i32 = 1;

/// Timeout for the connect response, in ticks.
const CONNECT_TIMEOUT_TICKS: u64 = 4;

/// Maximum number of requests that a client has in flight.
const PIPELINE_MAX: usize = 4;

/// Maximum number of requests in flight for a kazoo client. It is high because each request postpones kazoo's next ping,
/// and so delays its detection of a silent server.
const KAZOO_PIPELINE_MAX: usize = 16;

#[derive(Debug)]
struct Pending {
    xid: Xid,
    request: Request,
    sent_at: Us,
    /// The highest zxid of any write that had been acknowledged to any client when this request was sent.
    floor: Zxid,
    /// The newest established epoch when this request was sent.
    epoch: Option<Epoch>,
}

#[derive(Debug)]
struct Session {
    id: SessionId,
    password: Bytes,
    timeout_us: Us,
    next_xid: i32,
    order: SessionOrder,
    watches: Watches,
    closing: bool,
}

#[derive(Debug)]
struct Connection {
    stream: StreamId,
    server: u8,
    /// Whether the server has accepted the session on this connection.
    established: bool,
    /// Whether the session may still have been a local session when this connection was opened.
    was_local: bool,
    /// The xid of the session's first request on this connection.
    first_xid: Xid,
    /// Subtracted from the session's request counter to get the xid. Nonzero if the client restarts its xids on each
    /// connection.
    xid_offset: i32,
    pending: VecDeque<Pending>,
    /// The deadline for the connect response.
    connect_by: Us,
    timers: Timers,
    /// Set if the server accepted this connection in read-only mode.
    read_only: Option<ReadOnlyState>,
    /// The discovery of Keeper's features. Set only if the client behaves like ClickHouse.
    discovery: Option<Discovery>,
}

impl Connection {
    /// Returns the feature discovery if it is not complete. No request of the workload may be sent until then.
    fn open_discovery(&mut self) -> Option<&mut Discovery> {
        self.discovery.as_mut().filter(|d| d.request().is_some())
    }

    /// Returns the next read of the feature discovery, unless a request is in flight.
    fn discovery_request(&self) -> Option<Request> {
        let request = self.discovery.as_ref()?.request();
        request.filter(|_| self.pending.is_empty())
    }

    /// Whether the workload may send another request now.
    fn has_room(&mut self, in_flight_max: usize) -> bool {
        self.pending.len() < in_flight_max && self.open_discovery().is_none()
    }

    /// Returns the times of the next ping and of the timeout.
    fn deadlines(&self) -> (Us, Us) {
        let oldest = self
            .pending
            .iter()
            .find(|p| p.xid != PING_XID)
            .map(|p| p.sent_at);
        match self.established {
            true => (
                self.timers.ping_at(oldest),
                self.timers.disconnect_at(oldest),
            ),
            false => (Us::MAX, self.connect_by),
        }
    }
}

/// State of a connection to a server in read-only mode. It uses either the client's existing session or a temporary one
/// that ends with the connection. Its replies are not checked against the history.
#[derive(Debug)]
struct ReadOnlyState {
    next_xid: i32,
}

/// A simulated ZooKeeper client.
#[derive(Debug)]
pub(crate) struct Client {
    pub id: u8,
    timeout_ms: i32,
    session: Option<Session>,
    connection: Option<Connection>,
    pub workload: Workload,
    /// Sequence number of the next valid `ClientWake` event. Events with another number are ignored.
    pub wake: u64,
    /// The time of the next valid `ClientWake` event.
    wake_at: Us,
    /// The time at which the client next connects or sends a request.
    act_at: Us,
    /// If set, the client connects only to this server. Used for the final read-back and for migration barriers.
    pinned: Option<u8>,
    has_written: bool,
    library: Library,
    /// The highest zxid that earlier sessions have seen. Only ClickHouse carries it over to its next session.
    earlier_order: SessionOrder,
}

impl Client {
    pub(crate) fn new(id: u8, timeout_ms: i32, workload: Workload, pinned: Option<u8>) -> Self {
        Self {
            id,
            timeout_ms,
            session: None,
            connection: None,
            workload,
            wake: 0,
            wake_at: 0,
            act_at: 0,
            pinned,
            has_written: false,
            library: Library::Java,
            earlier_order: SessionOrder::default(),
        }
    }

    pub(crate) fn with_library(self, library: Library) -> Self {
        Self { library, ..self }
    }

    fn is_keeper(&self) -> bool {
        self.library == Library::ClickHouse
    }

    fn host(&self) -> Host {
        Host::Client(self.id)
    }

    /// Returns the client's current session, which may already have expired on the servers.
    pub(crate) fn session(&self) -> Option<SessionId> {
        self.session.as_ref().map(|session| session.id)
    }

    /// Returns the server to which the client has an established connection.
    pub(crate) fn server(&self) -> Option<u8> {
        let connection = self.connection.as_ref().filter(|c| c.established);
        connection.map(|c| c.server)
    }

    /// Whether the workload is finished and the client is connected with nothing but pings in flight.
    pub(crate) fn idle(&self) -> bool {
        let only_pings = |c: &Connection| c.pending.iter().all(|p| p.xid == PING_XID);
        let quiet = |c: &Connection| c.established && c.read_only.is_none() && only_pings(c);
        self.workload.is_done() && self.connection.as_ref().is_some_and(quiet)
    }

    /// Whether at least one write of this client has succeeded.
    pub(crate) fn has_written(&self) -> bool {
        self.has_written
    }

    fn is_read_only(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|c| c.read_only.is_some())
    }

    /// Describes the client's state for a violation report.
    pub(crate) fn describe(&self) -> String {
        let connection = self.connection.as_ref().map(|c| {
            let waiting: Vec<_> = c
                .pending
                .iter()
                .take(PIPELINE_MAX)
                .map(|p| p.request.op())
                .collect();
            format!(
                "at {} settled {} waiting {waiting:?}",
                c.server, c.established
            )
        });
        format!(
            "client {} ({:?}, {} ms) {:?} {connection:?}",
            self.id,
            self.library,
            self.timeout_ms,
            self.session()
        )
    }

    /// Runs one client step (time out, connect, ping or send a request) and schedules the next one.
    pub(crate) fn step(&mut self, cx: &mut Context) -> CheckResult {
        let now = cx.q.now();
        if self
            .connection
            .as_ref()
            .is_some_and(|c| c.deadlines().1 <= now)
        {
            self.lose_connection(cx, "times out")?;
        }
        if self.act_at <= now {
            self.act(cx, now);
        }
        if let Some(connection) = self.connection.as_mut().filter(|c| c.deadlines().0 <= now) {
            match self.session.as_ref().is_some_and(|session| session.closing) {
                // No request may follow a `closeSession`, so skip the ping, but update the timers as if it had been sent.
                true => connection.timers.on_send(true, now),
                false => send(cx, connection, PING_XID, Request::Ping),
            }
        }
        self.wake_at = Us::MAX;
        self.schedule_wake(cx);
        Ok(())
    }

    /// Connects or sends a request, and draws the pause before the next one.
    fn act(&mut self, cx: &mut Context, now: Us) {
        if self.connection.is_none() {
            self.connect(cx, now);
        } else if self.is_read_only() {
            self.send_next_read_only(cx);
        } else {
            self.send_next(cx, now);
        }
        self.act_at = now
            + match self.workload.mode() {
                Mode::Script if !self.workload.is_done() => 2_000,
                Mode::Steady(profile) if self.server().is_some() => profile.pause_us(&mut cx.dice),
                Mode::Script
                | Mode::Steady(_)
                | Mode::Random
                | Mode::ReadsOnly
                | Mode::Idle
                | Mode::Quiet => cx.dice.between(1_000, cx.params.think_us),
            };
    }

    /// Schedules a step for the next request or timer, unless an earlier step is scheduled.
    fn schedule_wake(&mut self, cx: &mut Context) {
        let deadlines = self.connection.as_ref().map(Connection::deadlines);
        let at = deadlines.map_or(self.act_at, |(ping, timeout)| {
            self.act_at.min(ping).min(timeout)
        });
        if at < self.wake_at {
            (self.wake, self.wake_at) = (self.wake + 1, at);
            let (client, wake) = (self.id, self.wake);
            cx.q.at(at, Event::ClientWake { client, wake });
        }
    }

    fn in_flight_max(&self) -> usize {
        match (self.workload.mode(), self.library) {
            (Mode::Steady(profile), _) => profile.in_flight_max(),
            (_, Library::Kazoo) => KAZOO_PIPELINE_MAX,
            _ => PIPELINE_MAX,
        }
    }

    /// Handles a disconnect that the application did not ask for.
    fn lose_connection(&mut self, cx: &mut Context, how: &str) -> CheckResult {
        let text = || format!("{} {how}", self.describe());
        cx.trace
            .record(cx.q.now(), "client", u64::from(self.id), &[], text);
        cx.checks.stays_connected.on_disconnect(self.id, text)?;
        self.disconnect(cx);
        Ok(())
    }

    /// Closes the connection. The outcome of in-flight requests remains unknown.
    pub(crate) fn disconnect(&mut self, cx: &mut Context) {
        cx.checks.locks.disconnected(self.id);
        if let Some(connection) = self.connection.take() {
            cx.net
                .close(&mut cx.q, &mut cx.dice, connection.stream, End::Dialer);
        }
        if self.is_keeper() && self.session.take().is_some() {
            self.workload.new_session();
        }
    }

    fn connect(&mut self, cx: &mut Context, now: Us) {
        let up: Vec<u8> = cx.up.iter().copied().collect();
        let Some(server) = self.pinned.or_else(|| cx.dice.pick(&up)) else {
            return;
        };
        let target = Host::Server(server);
        if !cx.up.contains(&server) || !cx.net.reachable(self.host(), target) {
            return;
        }
        let stream = cx.net.connect(self.host(), target);
        cx.accept(server, stream, self.host());
        let request = ConnectRequest {
            last_zxid_seen: self
                .session
                .as_ref()
                .map_or(self.earlier_order, |s| s.order)
                .last_seen(),
            timeout_ms: self.timeout_ms,
            session: self.session(),
            password: self
                .session
                .as_ref()
                .map_or_else(|| Bytes::from_static(&[0; 16]), |s| s.password.clone()),
            read_only: Some(self.pinned.is_none() && cx.params.read_only),
        };
        cx.net.send(
            &mut cx.q,
            &mut cx.dice,
            stream,
            End::Dialer,
            request.encode(),
        );
        self.connection = Some(Connection {
            stream,
            server,
            established: false,
            was_local: self
                .session()
                .is_some_and(|id| cx.checks.local.may_be_local(id)),
            first_xid: Xid(0),
            xid_offset: 0,
            pending: VecDeque::new(),
            connect_by: now + CONNECT_TIMEOUT_TICKS * cx.params.tick_ms * 1_000,
            timers: Timers::new(self.library, self.timeout_ms, now),
            read_only: None,
            discovery: self
                .is_keeper()
                .then(|| Discovery::new(cx.keeper_switches.is_on(server))),
        });
    }

    /// Sends a request to a read-only server. Occasionally disconnects instead, to search for a read-write server.
    fn send_next_read_only(&mut self, cx: &mut Context) {
        let Some(connection) = &mut self.connection else {
            return;
        };
        let (discovery_request, has_room) = (
            connection.discovery_request(),
            connection.has_room(PIPELINE_MAX),
        );
        let Some(visit) = &mut connection.read_only else {
            return;
        };
        if cx.dice.percent(5) {
            self.disconnect(cx);
            return;
        }
        let xid = Xid(visit.next_xid);
        let request = self
            .workload
            .next_for_read_only(&mut cx.dice, self.id, xid.0);
        if let Some(request) = discovery_request.or(request.filter(|_| has_room)) {
            visit.next_xid += 1;
            send(cx, connection, xid, request);
        }
    }

    fn send_next(&mut self, cx: &mut Context, now: Us) {
        let in_flight_max = self.in_flight_max();
        let (Some(session), Some(connection)) = (&mut self.session, &mut self.connection) else {
            return;
        };
        if !connection.established || session.closing {
            return;
        }
        let mut request = connection.discovery_request();
        if connection.has_room(in_flight_max) {
            let (id, xid, watched) = (self.id, session.next_xid, session.watches.len());
            let discovery = connection.discovery.as_ref();
            request = discovery
                .filter(|_| self.workload.is_random_mix())
                .and_then(|discovery| discovery.keeper_request(cx, format!("{id}-{xid}")))
                .or_else(|| self.workload.next(&mut cx.dice, id, xid, watched, now));
        }
        if let Some(request) = request {
            let xid = Xid(session.next_xid - connection.xid_offset);
            session.next_xid += 1;
            session.closing = request == Request::CloseSession;
            if makes_ephemeral(&request) {
                cx.checks.local.on_ephemeral_request(session.id);
            }
            send(cx, connection, xid, request);
        }
    }

    /// Handles a frame from the server. `raw` starts with a simulator-only header: one byte for whether the sender
    /// serves in the newest epoch, and eight for the send time.
    pub(crate) fn on_frame(
        &mut self,
        cx: &mut Context,
        stream: StreamId,
        raw: Bytes,
    ) -> CheckResult {
        let Some(connection) = self.connection.as_mut().filter(|c| c.stream == stream) else {
            return Ok(());
        };
        let Some([current, sent_at @ ..]) = raw.first_chunk::<9>().copied() else {
            return Ok(());
        };
        let (current, frame) = (current == 1, raw.slice(9..));
        let was_settled = connection.established;
        let is_ping_reply = was_settled && frame.starts_with(&PING_XID.0.to_be_bytes());
        connection.timers.on_frame(is_ping_reply, cx.q.now());
        if is_ping_reply && connection.pending.iter().all(|p| p.xid != PING_XID) {
            // An unsolicited ping reply only restarts the timers.
        } else if connection.read_only.is_some() {
            self.on_read_only_reply(cx, frame)?;
        } else if was_settled {
            self.on_reply(cx, frame)?;
        } else {
            self.on_connect_response(cx, frame, current)?;
        }
        self.schedule_wake(cx);
        let Some(session) = self
            .session
            .as_ref()
            .filter(|_| self.server().is_some() && !self.is_read_only())
        else {
            return Ok(());
        };
        let heard = ReceivedFrame {
            session: session.id,
            timeout_us: session.timeout_us,
            sent_at: Us::from_le_bytes(sent_at),
            needs_close: (!self.library.has_read_timeout()).then_some(stream),
        };
        cx.checks.locks.on_frame(self.id, heard, !was_settled)
    }

    /// Checks a reply from a server in read-only mode. The data read is not checked, but writes and syncs must be
    /// rejected.
    fn on_read_only_reply(&mut self, cx: &mut Context, frame: Bytes) -> CheckResult {
        let mut r = Reader::unlimited(frame);
        let header = ReplyHeader::decode(&mut r).map_err(|why| malformed(&why))?;
        let pending = self.connection.as_mut().and_then(|c| {
            let at = c.pending.iter().position(|p| p.xid == header.xid)?;
            c.pending.remove(at)
        });
        let Some(pending) = pending else {
            return ensure(false, "session order", || {
                format!("client {} gets an answer to {}", self.id, header.xid)
            });
        };
        cx.checks.counts.read_only += 1;
        let discovery = self
            .connection
            .as_mut()
            .and_then(Connection::open_discovery);
        if let Some(discovery) = discovery.filter(|_| header.xid != PING_XID) {
            let body = r.into_rest();
            discovery.on_reply(&Reply { header, body })?;
        }
        let closes = pending.request == Request::CloseSession;
        let sync = matches!(pending.request, Request::Sync { .. });
        // A session that only this server knows (read-only or local) is closed without a transaction, so that is not a write.
        let is_known_here_alone = self
            .session()
            .is_none_or(|id| cx.checks.local.may_be_local(id));
        let writes = sync || (is_write(&pending.request) && !(closes && is_known_here_alone));
        check_read_only(writes, header.err)?;
        if closes {
            self.disconnect(cx);
        }
        Ok(())
    }

    fn on_connect_response(
        &mut self,
        cx: &mut Context,
        frame: Bytes,
        current: bool,
    ) -> CheckResult {
        let response = ConnectResponse::decode(frame).map_err(|why| malformed(&why))?;
        let Some(connection) = &mut self.connection else {
            return Ok(());
        };
        connection.timers = Timers::new(self.library, response.timeout_ms, cx.q.now());
        if response.read_only == Some(true) && response.timeout_ms > 0 {
            let mut old = self.session.iter();
            let expected = cx.params.read_only && old.all(|s| s.id == response.session);
            ensure(expected, "read-only mode", || {
                format!("server {} gives {}", connection.server, response.session)
            })?;
            connection.established = true;
            connection.read_only = Some(ReadOnlyState { next_xid: 1 });
            return Ok(());
        }
        if response.timeout_ms <= 0 {
            // The session has expired. Discard it, so that the next connection creates a new one.
            if let Some(session) = self.session.take() {
                // A read-only server may lag behind and not know the session yet.
                let behind = cx.params.read_only && !current;
                let ended = behind || connection.was_local || cx.checks.may_be_gone(session.id);
                ensure(ended, "session expiry", || {
                    format!(
                        "server {} refuses {}, which nobody closed",
                        connection.server, session.id
                    )
                })?;
            }
            self.workload.new_session();
            self.disconnect(cx);
            return Ok(());
        }
        connection.established = true;
        let timeout_us = u64::try_from(response.timeout_ms).unwrap_or(0) * 1_000;
        if let Some(session) = &mut self.session {
            cx.checks.counts.sessions_resumed += 1;
            cx.checks.restored.on_session_resumed(session.id)?;
            ensure(session.id == response.session, "session order", || {
                format!("{} came back as {}", session.id, response.session)
            })?;
            session.timeout_us = timeout_us;
            if cx.params.resets_xids {
                connection.xid_offset = session.next_xid - 1;
            }
            connection.first_xid = Xid(session.next_xid);
            if let Some(request) = session.watches.reconnect(session.order.last_seen()) {
                send(cx, connection, SET_WATCHES_XID, request);
            }
            // Allow requests again, since an unanswered `closeSession` did not end the session.
            session.closing = false;
            self.workload.forced_reads = if cx.faults_enabled {
                cx.params.reads_after_reconnect
            } else {
                0
            };
            return Ok(());
        }
        cx.checks.counts.sessions += 1;
        self.session = Some(Session {
            id: response.session,
            password: Bytes::copy_from_slice(&response.password),
            timeout_us,
            next_xid: 1,
            order: self.earlier_order,
            watches: Watches::default(),
            closing: false,
        });
        Ok(())
    }

    fn on_reply(&mut self, cx: &mut Context, frame: Bytes) -> CheckResult {
        let mut r = Reader::unlimited(frame);
        let header = ReplyHeader::decode(&mut r).map_err(|why| malformed(&why))?;
        let (Some(session), Some(connection)) = (&mut self.session, &mut self.connection) else {
            return Ok(());
        };
        if header.xid == Xid(-1) {
            cx.checks.counts.events += 1;
            let event = WatcherEvent::decode(&mut r).map_err(|why| malformed(&why))?;
            let zxid = (header.zxid >= 0).then(|| Zxid::from_wire(header.zxid));
            let oracle = &cx.checks.oracle;
            return session
                .watches
                .event(self.id, event.kind, &event.path, zxid, oracle);
        }
        // A ping reply may overtake the replies to earlier requests, which the server queues during a leader change.
        let at = if header.xid == PING_XID {
            connection.pending.iter().position(|p| p.xid == PING_XID)
        } else {
            Some(0)
        };
        let pending = at.and_then(|at| connection.pending.remove(at));
        let reply = Reply {
            header,
            body: r.into_rest(),
        };
        let ping = header.xid == PING_XID;
        let seen = reply.zxid().filter(|_| !ping);
        session
            .order
            .replied(self.id, header.xid, pending.as_ref().map(|p| p.xid), seen)?;
        if let Some(zxid) = seen {
            session
                .watches
                .revealed(self.id, header.xid, zxid, &cx.checks.oracle)?;
        }
        let Some(pending) = pending else {
            return Ok(());
        };
        let (progress, now) = (&mut cx.checks.progress, cx.q.now());
        match is_write(&pending.request) {
            true => progress.on_write_reply(self.id, connection.server, pending.sent_at, now)?,
            false if ping => {}
            false => progress.on_reply(self.id, now),
        }
        if let Some(discovery) = &mut connection.discovery {
            self.earlier_order = session.order;
            if discovery.check_reply(&mut cx.checks, &pending.request, &reply)? {
                return Ok(());
            }
        }
        if is_write(&pending.request) {
            self.on_write_reply(cx, &pending, &reply)
        } else {
            self.on_read_reply(cx, &pending, &reply)
        }
    }

    fn on_write_reply(
        &mut self,
        cx: &mut Context,
        pending: &Pending,
        reply: &Reply,
    ) -> CheckResult {
        let Some(session) = &self.session else {
            return Ok(());
        };
        let checks = &mut cx.checks;
        if pending.request == Request::CloseSession && checks.local.is_local(session.id) {
            ensure(reply.header.err == 0, "local sessions", || {
                format!("the end of {} fails with {}", session.id, reply.header.err)
            })?;
            self.session = None;
            self.workload.new_session();
            self.disconnect(cx);
            return Ok(());
        }
        let (request, history, oracle) = (&pending.request, &checks.history, &checks.oracle);
        if let Request::KeeperWrite(batch) = request {
            let header = transaction((session.id, pending.xid), request, reply, history)?.header;
            let before = history.before(header.zxid).unwrap_or(Zxid::ZERO);
            keeper_replies::check_write(batch, reply, (before, header), oracle)?;
            let is_later = Some(header.zxid.epoch()) > pending.epoch;
            checks.counts.keeper.writes_across_epochs += u64::from(is_later);
        } else {
            let session = (session.id, checks.exactly_once.ended(session.id));
            check_write(session, pending.xid, request, reply, history, oracle)?;
        }
        if let Some(zxid) = reply.zxid() {
            checks.real_time.written(zxid, pending.floor)?;
        }
        if reply.header.err == 0 {
            checks.counts.writes += 1;
            if let Request::Create { create, .. } = &pending.request
                && create.flags == EPHEMERAL
            {
                checks.locks.acquired(session.id, &create.path);
            }
            self.has_written = true;
            checks.liveness.wrote(cx.q.now());
        }
        let expired = reply.header.err == ErrorCode::SessionExpired.to_wire();
        if pending.request == Request::CloseSession || expired {
            self.session = None;
            self.workload.new_session();
            self.disconnect(cx);
        }
        Ok(())
    }

    fn on_read_reply(&mut self, cx: &mut Context, pending: &Pending, reply: &Reply) -> CheckResult {
        let checks = &mut cx.checks;
        checks.counts.reads += 1;
        if let (Request::KeeperRead(batch), Some(session)) = (&pending.request, &mut self.session) {
            let zxid = committed_zxid(&pending.request, reply, &checks.history)?;
            session
                .watches
                .keeper_reads(batch.parts(), zxid, &checks.oracle);
            return keeper_replies::check_read(batch, reply, zxid, &checks.oracle);
        }
        check_read(&pending.request, reply, &checks.history, &checks.oracle)?;
        let Some(zxid) = reply.zxid() else {
            return Ok(());
        };
        if matches!(pending.request, Request::Sync { .. }) {
            RealTime::synced(zxid, pending.floor)?;
            if let (Some(session), Some(connection)) = (&self.session, &self.connection) {
                checks
                    .exactly_once
                    .synced(session.id, connection.first_xid, zxid);
            }
        }
        if let Some(session) = &mut self.session {
            let found = reply.header.err == 0;
            session.watches.read(&pending.request, zxid, found);
        }
        Ok(())
    }

    /// Handles the server closing `stream`.
    pub(crate) fn closed(&mut self, cx: &mut Context, stream: StreamId) -> CheckResult {
        if self.connection.as_ref().is_some_and(|c| c.stream == stream) {
            self.lose_connection(cx, "sees its connection close")?;
        }
        Ok(())
    }
}

/// Whether `request` creates an ephemeral node, which upgrades a local session to a global one.
fn makes_ephemeral(request: &Request) -> bool {
    let in_multi =
        |op: &MultiOp| matches!(op, MultiOp::Create { create, .. } if create.flags & 1 != 0);
    let in_keeper_write = |part: &KeeperWrite| {
        matches!(part, KeeperWrite::Standard(op) if in_multi(op))
            || matches!(part, KeeperWrite::CreateIfNotExists(create) if create.flags & 1 != 0)
    };
    matches!(request, Request::Create { create, .. } if create.flags & 1 != 0)
        || matches!(request, Request::KeeperWrite(batch) if batch.parts().iter().any(in_keeper_write))
        || matches!(request, Request::Multi(ops) if ops.iter().any(in_multi))
}

fn send(cx: &mut Context, connection: &mut Connection, xid: Xid, mut request: Request) {
    if let Some(discovery) = &connection.discovery {
        discovery.restrict(&mut request);
    }
    let frame = request.encode_with_header(xid);
    connection.timers.on_send(xid == PING_XID, cx.q.now());
    connection.pending.push_back(Pending {
        xid,
        request,
        sent_at: cx.q.now(),
        floor: cx.checks.real_time.floor(),
        epoch: cx.checks.leadership.newest(),
    });
    cx.net.send(
        &mut cx.q,
        &mut cx.dice,
        connection.stream,
        End::Dialer,
        frame,
    );
}

fn malformed(why: &zk_wire::DecodeError) -> Violation {
    Violation {
        invariant: "replies",
        detail: format!("a frame to a client does not decode: {why}"),
    }
}
