//! The socket side of client connections, as `zk_core::socket` defines it: reads requests as far as the core's flow
//! control admits them, queues the core's frames, and reports the progress of both.

use std::collections::BTreeMap;

use bytes::Bytes;
use zk_core::socket::{SocketCommand, SocketEvent, request_bytes};
use zk_core::{ClientFrame, ConnId, Dialect, Input, NONCE_LEN, Output, ReplyFrame};
use zk_wire::client::{ConnectRequest, OpCode, RequestHeader};

use super::client_socket::ClientSocket;
use super::sockets::{SocketState, decode_violation};
use super::{Process, Server};
use crate::context::Context;
use crate::coverage::Arrival;
use crate::endpoint::{End, StreamId};
use crate::invariants::{CheckResult, flow_control};
use crate::leader_stream::FIELD_LEN_MAX;
use crate::queue::Us;
use crate::slow_link::ServerEnd;

/// The time for which a closed connection may still flush its queue: the longest session timeout.
const DRAIN_US: Us = 40_000_000;

fn bytes_of(raw: &Bytes) -> u64 {
    let header = RequestHeader::split(raw.clone()).ok();
    request_bytes(
        raw.len(),
        header.and_then(|(header, _)| OpCode::from_wire(header.op)),
    )
}

impl Process {
    pub(crate) fn client_socket(&mut self, stream: StreamId) -> Option<&mut ClientSocket> {
        match self.sockets.streams.get_mut(&stream)? {
            SocketState::Client(socket) => Some(socket),
            SocketState::Learner { .. } | SocketState::Leader { .. } => None,
        }
    }

    fn socket_of(&mut self, conn: ConnId) -> Option<(StreamId, &mut ClientSocket)> {
        let stream = *self.sockets.conns.get(&conn)?;
        Some((stream, self.client_socket(stream)?))
    }

    /// Queues and writes a frame.
    pub(crate) fn queue_frame(&mut self, cx: &mut Context, conn: ConnId, frame: ReplyFrame) {
        let is_shared_read = std::mem::take(&mut self.sockets.is_shared_read);
        let Some((_, socket)) = self.socket_of(conn) else {
            return;
        };
        if is_shared_read {
            socket.meter.queued_shared_read(&frame);
        } else {
            socket.meter.queued(&frame);
            socket.unanswered.pop_front_if(|_| !frame.is_event());
        }
        socket.queue.push_back(frame);
        socket.write(cx);
        if socket.meter.is_report_due() {
            socket.wake(cx);
        }
    }

    pub(crate) fn obey(&mut self, cx: &mut Context, conn: ConnId, command: SocketCommand) {
        if let Some((_, socket)) = self.socket_of(conn) {
            match command {
                SocketCommand::Admit => socket.is_waiting = false,
                SocketCommand::Throttled => {}
                SocketCommand::PauseWrites(is_paused) => socket.is_paused = is_paused,
            }
            socket.wake(cx);
        }
    }

    /// Closes a connection at the core's request: at once if `is_reset`, and otherwise after its queued frames are written.
    pub(crate) fn close_client(&mut self, cx: &mut Context, conn: ConnId, is_reset: bool) {
        let Some((stream, socket)) = self.socket_of(conn) else {
            return;
        };
        (socket.is_paused, socket.closes_at) = (
            is_reset,
            Some(cx.q.now() + if is_reset { 0 } else { DRAIN_US }),
        );
        self.sockets.conns.remove(&conn);
        self.flush(cx, stream);
    }

    /// Writes queued frames, and ends a connection that the core has closed once its flush is complete or overdue.
    fn flush(&mut self, cx: &mut Context, stream: StreamId) {
        let Some(socket) = self.client_socket(stream) else {
            return;
        };
        socket.write(cx);
        let now = cx.q.now();
        let Some(closes_at) = socket
            .closes_at
            .filter(|at| *at <= now || socket.queue.is_empty())
        else {
            return;
        };
        self.sockets.streams.remove(&stream);
        match cx.slow_links.get_mut(&stream) {
            Some(link) if closes_at <= now => link.reset(now),
            Some(link) => link.server_end = ServerEnd::Closed,
            None => cx.net.close(&mut cx.q, &mut cx.dice, stream, End::Acceptor),
        }
    }

    /// Checks that the requests and replies of all client connections stay within their limits. Measures them independently
    /// of the core's own accounting.
    fn check_memory(&self, cx: &Context, sid: u8) -> CheckResult {
        let mut used = flow_control::Memory::default();
        let mut replaced = BTreeMap::new();
        for state in self.sockets.streams.values() {
            let SocketState::Client(socket) = state else {
                continue;
            };
            if socket.closes_at.is_none() {
                used.add_requests(socket.unanswered.iter().copied(), socket.has_filled_window);
                used.client_bytes += socket.announced.1;
            }
            let unsent = socket.unsent();
            used.client_bytes += unsent.own_bytes;
            for value in unsent
                .values
                .iter()
                .filter(|value| !self.peer.database().holds(value))
            {
                replaced.insert(value.bytes().as_ptr(), value.bytes().len() as u64);
            }
        }
        used.client_bytes += replaced.values().sum::<u64>();
        used.check(sid, &cx.params.client_limits)
    }
}

impl Server {
    /// Runs the task of a client's socket until it blocks.
    pub(crate) fn serve_socket(&mut self, cx: &mut Context, stream: StreamId) -> CheckResult {
        let limits = cx.params.client_limits.flow;
        while let Some(process) = &mut self.process {
            process.flush(cx, stream);
            let Some(socket) = process
                .client_socket(stream)
                .filter(|s| s.closes_at.is_none())
            else {
                break;
            };
            let conn = socket.conn;
            let event = if socket.meter.is_report_due() {
                let unsent = socket.unsent();
                socket.has_filled_window |= unsent.bytes >= limits.window_bytes / 2;
                socket.meter.report(unsent.own_bytes, unsent.values)
            } else if socket.is_waiting {
                break;
            } else if let Some(raw) = socket.received.take() {
                self.pass_on(cx, stream, raw)?;
                continue;
            } else {
                match socket.read(cx, &limits) {
                    None => break,
                    Some(Ok(raw)) => {
                        self.on_frame(cx, stream, raw)?;
                        continue;
                    }
                    Some(Err(event)) => event,
                }
            };
            self.give(cx, Input::ClientSocket { conn, event })?;
        }
        Ok(())
    }

    /// Checks that this server's client connections stay within their memory limits.
    pub(crate) fn check_client_memory(&self, cx: &Context) -> CheckResult {
        (self.process.as_ref()).map_or(Ok(()), |process| process.check_memory(cx, self.sid))
    }

    fn give(&mut self, cx: &mut Context, input: Input) -> CheckResult {
        self.run(cx, |peer, now, out| peer.handle(now, input, out))
    }

    /// Handles a complete request frame. A read may be answered directly from the tree. Any other request goes to the core, after
    /// waiting for the flow control to admit it if necessary.
    fn on_frame(&mut self, cx: &mut Context, stream: StreamId, raw: Bytes) -> CheckResult {
        let (limits, now) = (cx.params.client_limits.flow, self.now(cx).mono);
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        let is_saturated = process.peer.is_saturated();
        let Some(SocketState::Client(socket)) = process.sockets.streams.get_mut(&stream) else {
            return Ok(());
        };
        let conn = socket.conn;
        let Some(mut dialect) = socket.dialect else {
            let request =
                ConnectRequest::decode(raw).map_err(|e| decode_violation("a connect", &e))?;
            socket.dialect = Some(Dialect::new(cx.keeper_switches.is_on(self.sid), &request));
            socket.unanswered.push_back(0);
            let mut nonce = [0; NONCE_LEN];
            nonce[..8].copy_from_slice(&conn.0.to_le_bytes());
            let (ip, identities) = ("10.0.0.1".to_owned(), Vec::new());
            return self.give(
                cx,
                Input::ClientConnect {
                    conn,
                    ip,
                    identities,
                    nonce,
                    request,
                },
            );
        };
        let (announced, _) = std::mem::take(&mut socket.announced);
        let may_share = announced == 0
            && limits.throttle.is_none()
            && socket
                .meter
                .allows_shared_read(&limits, socket.unsent().own_bytes);
        if may_share
            && let Ok(frame) = dialect.decode(raw.clone(), FIELD_LEN_MAX)
            && let Some(read) = process.peer.read_shared(now, conn, &frame)
        {
            let reply = Output::ToClient {
                conn,
                frame: read.reply,
            };
            process.sockets.is_shared_read = true;
            self.note_request(cx, stream, &frame);
            return self.run(cx, |_, _, out| out.push(reply));
        }
        let (bytes, is_first) = (bytes_of(&raw), socket.unanswered.is_empty());
        if socket
            .credit
            .take(&limits, bytes - announced, is_first, is_saturated)
        {
            return self.pass_on(cx, stream, raw);
        }
        (socket.received, socket.is_waiting) = (Some(raw), true);
        let event = SocketEvent::Received(bytes);
        self.give(cx, Input::ClientSocket { conn, event })
    }

    fn pass_on(&mut self, cx: &mut Context, stream: StreamId, raw: Bytes) -> CheckResult {
        let socket = self.process.as_mut().and_then(|p| p.client_socket(stream));
        let Some(ClientSocket {
            conn,
            dialect: Some(dialect),
            unanswered,
            ..
        }) = socket
        else {
            return Ok(());
        };
        unanswered.push_back(bytes_of(&raw));
        let frame = dialect.decode(raw, FIELD_LEN_MAX);
        let (conn, frame) = (
            *conn,
            frame.map_err(|e| decode_violation("a client frame", &e))?,
        );
        self.note_request(cx, stream, &frame);
        self.give(cx, Input::ClientFrame { conn, frame })?;
        match cx.slow_links.contains_key(&stream) {
            // On a slow link, one client may send thousands of requests at once. So memory is checked once per link step, and not
            // per request.
            true => Ok(()),
            false => self.check_client_memory(cx),
        }
    }

    /// Records a client's request for the invariant checks and the coverage, and marks its session as active.
    fn note_request(&mut self, cx: &mut Context, stream: StreamId, frame: &ClientFrame) {
        if let Some(process) = &mut self.process
            && let Some(socket) = process.client_socket(stream)
        {
            socket.received_at.push(cx.q.now());
            if let Some(session) = socket.session {
                cx.checks
                    .expiry
                    .touch(self.sid, session, cx.clock_ms(self.sid));
                if cx.checks.serving.contains_key(&self.sid) {
                    process.sockets.touched_sessions.insert(session);
                }
            }
        }
        self.record_coverage(cx, stream, Arrival::from_client(frame));
    }
}
