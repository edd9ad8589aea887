//! A client for runs with disasters. It creates numbered znodes, by which `invariants/ledger.rs` detects lost writes.
//!
//! Each connection has a new session and no last seen zxid, so the client writes to any history that a server offers.
//! With finite disks, it also creates, rewrites and deletes large znodes.

use bytes::Bytes;
use zk_wire::client::{ConnectRequest, ErrorCode, ReplyHeader, Request};
use zk_wire::jute::Reader;
use zk_wire::{Xid, Zxid};

use crate::context::Context;
use crate::endpoint::{End, Host, Segment, StreamId};
use crate::event::Event;
use crate::invariants::ledger::path_of;
use crate::parameters::Operation;
use crate::queue::Us;
use crate::workload::create_persistent;

const SESSION_TIMEOUT_MS: i32 = 1_000;
const READ_TIMEOUT_US: Us = 500_000;

/// Length of the simulator's own header before each frame to a client.
const HEADER_LEN: usize = 9;

/// The xid of the requests for large znodes, which are not checked for loss.
const BULK_XID: Xid = Xid(i32::MAX);

/// Draws the requests that write or delete a large znode. Once the fault phase has ended, it draws only deletes.
fn bulk_requests(cx: &mut Context) -> Vec<Request> {
    let (path, version) = (format!("/bulk-{}", cx.dice.below(40)), -1);
    if !cx.faults_enabled || cx.dice.percent(10) {
        return vec![Request::Delete { path, version }];
    }
    let data = Some(Bytes::from(vec![b'x'; cx.dice.below(24_000)]));
    let count = if cx.dice.percent(10) { 12 } else { 1 };
    let mut requests = vec![create_persistent(&path)];
    requests.resize(
        1 + count,
        Request::SetData {
            path,
            data,
            version,
        },
    );
    requests
}

/// The requests that a `Writer` sends to the servers that it can reach.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Activity {
    Absent,
    /// Only opens sessions, as a health check or `ls /` does.
    Connects,
    #[default]
    Writes,
}

#[derive(Debug, Default)]
pub(crate) struct Writer {
    pub activity: Activity,
    stream: Option<StreamId>,
    server: u8,
    has_session: bool,
    last_received: Us,
}

impl Writer {
    /// Connects or sends a write as the client `id`, and schedules the next step.
    pub(crate) fn step(&mut self, cx: &mut Context, id: u8) {
        let pause = cx.dice.between(1_000, cx.params.think_us);
        cx.q.after(
            pause,
            Event::ClientWake {
                client: id,
                wake: 0,
            },
        );
        match self.stream {
            _ if self.activity == Activity::Absent => self.disconnect(cx),
            None => self.connect(cx, Host::Client(id)),
            Some(_) if cx.q.now() > self.last_received + READ_TIMEOUT_US => self.disconnect(cx),
            Some(stream) if self.has_session && self.activity == Activity::Writes => {
                if cx.params.operation == Operation::Exhaustion {
                    for request in bulk_requests(cx) {
                        let frame = request.encode_with_header(BULK_XID);
                        cx.net
                            .send(&mut cx.q, &mut cx.dice, stream, End::Dialer, frame);
                    }
                }
                let write = cx.checks.ledger.issue();
                let frame =
                    create_persistent(&path_of(write)).encode_with_header(Xid(write.cast_signed()));
                cx.net
                    .send(&mut cx.q, &mut cx.dice, stream, End::Dialer, frame);
            }
            Some(_) => {}
        }
    }

    /// Sends a request that is not checked for loss, if this client has a session on one of `servers`.
    pub(crate) fn send_untracked(&self, cx: &mut Context, servers: &[u8], request: &Request) {
        if let Some(stream) = self
            .stream
            .filter(|_| self.has_session && servers.contains(&self.server))
        {
            let frame = request.encode_with_header(BULK_XID);
            cx.net
                .send(&mut cx.q, &mut cx.dice, stream, End::Dialer, frame);
        }
    }

    fn connect(&mut self, cx: &mut Context, host: Host) {
        let up: Vec<u8> = cx.up.iter().copied().collect();
        let Some(sid) = cx.dice.pick(&up) else { return };
        let stream = cx.net.connect(host, Host::Server(sid));
        cx.accept(sid, stream, host);
        let request = ConnectRequest {
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: SESSION_TIMEOUT_MS,
            session: None,
            password: Bytes::from_static(&[0; 16]),
            read_only: Some(false),
        };
        cx.net.send(
            &mut cx.q,
            &mut cx.dice,
            stream,
            End::Dialer,
            request.encode(),
        );
        (self.stream, self.last_received) = (Some(stream), cx.q.now());
        self.server = sid;
    }

    fn disconnect(&mut self, cx: &mut Context) {
        self.has_session = false;
        if let Some(stream) = self.stream.take() {
            cx.net.close(&mut cx.q, &mut cx.dice, stream, End::Dialer);
        }
    }

    /// Handles a frame or a close from a server.
    pub(crate) fn receive(&mut self, cx: &mut Context, stream: StreamId, segment: Segment) {
        if self.stream != Some(stream) {
            return;
        }
        let Segment::Data(frame) = segment else {
            return self.disconnect(cx);
        };
        self.last_received = cx.q.now();
        if !std::mem::replace(&mut self.has_session, true) {
            return;
        }
        match ReplyHeader::decode(&mut Reader::unlimited(frame.slice(HEADER_LEN..))) {
            Ok(header) if header.err == ErrorCode::BadArguments.to_wire() => {
                cx.checks.counts.refusals += 1
            }
            Ok(header) if header.xid == BULK_XID => {}
            Ok(header) if header.err == 0 => {
                cx.checks.counts.writes += 1;
                cx.checks
                    .ledger
                    .acknowledge(header.xid.0.cast_unsigned(), Zxid::from_wire(header.zxid));
            }
            Ok(_) | Err(_) => self.disconnect(cx),
        }
    }
}
