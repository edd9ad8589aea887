//! A test client that is as strict as ClickHouse's: replies come in order, have exactly the decoded length, and have
//! one part of the right type for each part of the request.

use std::collections::VecDeque;

use bytes::Bytes;
use zk_core::{ConnId, Dialect, Input};
use zk_wire::client::keeper::{Batch, Part};
use zk_wire::client::{
    ConnectRequest, ConnectResponse, OpCode, ReplyHeader, Request, Response, WatcherEvent,
    decode_parts,
};
use zk_wire::jute::Reader;
use zk_wire::{Sid, Xid, Zxid};

use super::notation;
use crate::cluster::{ClientEvent, Cluster};

/// The servers' `jute.maxbuffer`.
const REQUEST_BYTES: usize = 4 << 20;

/// The virtual time for which a client waits if nothing has arrived, in ms.
const REPLY_WAIT_MS: u64 = 100;

pub(super) struct Client {
    pub(super) sid: i64,
    pub(super) conn: ConnId,
    pub(super) session: ConnectResponse,
    /// The server's request decoder for this connection, which the socket task owns in production.
    dialect: Dialect,
    last_xid: i32,
    unanswered: VecDeque<(Xid, Request)>,
}

impl Client {
    /// Opens a new session and sends nothing.
    pub(super) fn connect(c: &mut Cluster, sid: i64) -> Self {
        Self::open(c, sid, None)
    }

    /// Opens a new session and reads the feature flags, as ClickHouse does.
    pub(super) fn clickhouse(c: &mut Cluster, sid: i64) -> Self {
        let mut client = Self::connect(c, sid);
        client.ask(c, "getData /keeper/feature_flags");
        client
    }

    /// Opens a connection that resumes the `old` session, if there is one.
    pub(super) fn open(c: &mut Cluster, sid: i64, old: Option<&ConnectResponse>) -> Self {
        let (conn, session) = c.connect(sid, old);
        assert_ne!(session.timeout_ms, 0, "{:?}", c.refused_connect);
        let request = ConnectRequest {
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: session.timeout_ms,
            session: old.map(|old| old.session),
            password: Bytes::new(),
            read_only: Some(true),
        };
        Self {
            sid,
            conn,
            session,
            dialect: Dialect::new(c.keeper.contains(&sid), &request),
            last_xid: 0,
            unanswered: VecDeque::new(),
        }
    }

    /// Hands a frame to the server. No message between servers is delivered yet.
    pub(super) fn send_frame(&mut self, c: &mut Cluster, frame: Bytes) {
        let refusal = self.dialect.refuse_if_oversized(&frame, REQUEST_BYTES);
        let frame = refusal.unwrap_or_else(|| self.dialect.decode(frame, REQUEST_BYTES).unwrap());
        let conn = self.conn;
        c.deliver((Sid(self.sid), Input::ClientFrame { conn, frame }));
    }

    /// Hands a request to the server. No message between servers is delivered yet.
    pub(super) fn send_request(&mut self, c: &mut Cluster, request: Request) {
        self.last_xid += 1;
        let is_ping = request == Request::Ping;
        let xid = Xid(if is_ping { -2 } else { self.last_xid });
        self.send_frame(c, request.encode_with_header(xid));
        self.unanswered.push_back((xid, request));
    }

    pub(super) fn send(&mut self, c: &mut Cluster, request: &str) {
        self.send_request(c, notation::request(request));
    }

    /// Runs the cluster, and returns everything that has arrived.
    pub(super) fn receive_frames(&self, c: &mut Cluster) -> Vec<ClientEvent> {
        c.run(0);
        if !c.inbox.contains_key(&self.conn) {
            c.run(REPLY_WAIT_MS);
        }
        c.take(self.conn)
    }

    /// Returns everything that has arrived as text: replies, watch events and `closed`, separated by `|`.
    pub(super) fn receive(&mut self, c: &mut Cluster) -> String {
        let events = self.receive_frames(c).into_iter();
        let texts = events.map(|event| match event {
            ClientEvent::Frame(frame) => self.decode(frame),
            ClientEvent::Closed(_) => "closed".to_owned(),
        });
        texts.collect::<Vec<_>>().join(" | ")
    }

    pub(super) fn ask(&mut self, c: &mut Cluster, request: &str) -> String {
        self.send(c, request);
        self.receive(c)
    }

    /// Sends the requests of a transcript one by one, and compares the replies.
    #[track_caller]
    pub(super) fn expect(&mut self, c: &mut Cluster, transcript: &str) {
        for (request, reply) in steps(transcript) {
            assert_eq!(self.ask(c, request), reply, "{request}");
        }
    }

    fn decode(&mut self, frame: Bytes) -> String {
        let mut r = Reader::unlimited(frame);
        let header = ReplyHeader::decode(&mut r).unwrap();
        let text = if header.xid == Xid(-1) {
            let event = WatcherEvent::decode(&mut r).unwrap();
            format!("{:?} {}", event.kind, event.path)
        } else {
            let (xid, request) = self.unanswered.pop_front().unwrap();
            assert_eq!(header.xid, xid);
            notation::result(&match header.err {
                0 => Ok(decode_body(&request, &mut r)),
                code => Err(code),
            })
        };
        assert_eq!(r.remaining(), 0, "extra bytes after {text}");
        text
    }
}

/// Splits a transcript into its steps, `REQUEST => REPLY`. The arrow may begin a new line.
pub(super) fn steps(transcript: &str) -> Vec<(&str, &str)> {
    let (mut steps, mut rest) = (Vec::new(), transcript);
    while let Some((request, after)) = rest.split_once("=>") {
        let (reply, next) = after.split_once('\n').unwrap_or((after, ""));
        steps.push((request.trim(), reply.trim()));
        rest = next;
    }
    assert!(!steps.is_empty() && rest.trim().is_empty(), "{transcript}");
    steps
}

fn decode_body(request: &Request, r: &mut Reader) -> Response {
    let sent: Vec<OpCode> = if let Request::KeeperRead(Batch::Multi(parts)) = request {
        parts.iter().map(Part::op).collect()
    } else if let Request::KeeperWrite(Batch::Multi(parts)) = request {
        parts.iter().map(Part::op).collect()
    } else {
        return Response::decode(request.op(), r).unwrap();
    };
    let parts = decode_parts(r).unwrap();
    assert_eq!(parts.len(), sent.len());
    for (part, op) in parts.iter().zip(sent) {
        // The parts of a failed multi have type -1.
        let is_failed_write = op.is_write() && part.result.is_err();
        assert_eq!(part.op, if is_failed_write { OpCode::Multi } else { op });
    }
    Response::KeeperParts(parts)
}
