//! Client operations of the test cluster: connecting, sending requests and collecting replies.

use super::{ClientEvent, Cluster};
use bytes::Bytes;
use zk_core::{ClientFrame, ConnId, Input, NONCE_LEN, ReplyFrame};
use zk_wire::client::{ConnectRequest, ConnectResponse, ReplyHeader, Request};
use zk_wire::jute::Reader;
use zk_wire::{Sid, Xid};

impl Cluster {
    /// Connects a client to server `sid`, resuming the session `old` if given. Returns the connection id and the response.
    pub(crate) fn connect(
        &mut self,
        sid: i64,
        old: Option<&ConnectResponse>,
    ) -> (ConnId, ConnectResponse) {
        let conn = self.begin_to_connect(sid, old);
        self.settle();
        let got = self.take(conn);
        let Some(ClientEvent::Frame(frame)) = got.first().cloned() else {
            self.refused_connect = got;
            return (conn, ConnectResponse::refusal(None));
        };
        (conn, ConnectResponse::decode(frame).unwrap())
    }

    /// Like [`Self::connect`], but does not deliver the resulting messages between servers yet.
    pub(crate) fn begin_to_connect(&mut self, sid: i64, old: Option<&ConnectResponse>) -> ConnId {
        let conn = ConnId(self.next_conn);
        self.next_conn += 1;
        let request = ConnectRequest {
            last_zxid_seen: self.last_zxid_seen,
            timeout_ms: self.session_timeout_ms,
            session: old.map(|o| o.session),
            password: old.map_or(Bytes::new(), |o| Bytes::copy_from_slice(&o.password)),
            read_only: Some(self.wants_read_only),
        };
        self.give(
            Sid(sid),
            Input::ClientConnect {
                conn,
                ip: "127.0.0.1".into(),
                identities: self.proven.clone(),
                nonce: [7; NONCE_LEN],
                request,
            },
        );
        conn
    }

    pub(crate) fn send(&mut self, sid: i64, conn: ConnId, xid: i32, request: Request) {
        let frame = request.encode_with_header(Xid(xid));
        let frame = ClientFrame::decode(frame, 1 << 20).unwrap();
        self.give_frame(sid, conn, frame);
    }

    /// Passes a decoded client frame to server `sid`, and delivers all resulting messages.
    pub(crate) fn give_frame(&mut self, sid: i64, conn: ConnId, frame: ClientFrame) {
        self.give(Sid(sid), Input::ClientFrame { conn, frame });
        self.settle();
    }

    /// Closes a connection from the client's side.
    pub(crate) fn leave(&mut self, sid: i64, conn: ConnId) {
        self.give(Sid(sid), Input::ClientClosed { conn });
        self.settle();
    }

    /// Pipelines requests: the server receives all of them before any message between servers is delivered.
    pub(crate) fn send_all(
        &mut self,
        sid: i64,
        conn: ConnId,
        requests: impl IntoIterator<Item = (i32, Request)>,
    ) {
        self.begin_to_send(sid, conn, requests);
        self.settle();
    }

    /// Like [`Self::send_all`], but does not deliver the resulting messages between servers yet.
    pub(crate) fn begin_to_send(
        &mut self,
        sid: i64,
        conn: ConnId,
        requests: impl IntoIterator<Item = (i32, Request)>,
    ) {
        for (xid, request) in requests {
            let frame = request.encode_with_header(Xid(xid));
            let frame = ClientFrame::decode(frame, 1 << 20).unwrap();
            self.give(Sid(sid), Input::ClientFrame { conn, frame });
        }
    }

    /// Sends a request, and delivers messages only until a new line of the trace contains `until`.
    pub(crate) fn send_until(
        &mut self,
        sid: i64,
        conn: ConnId,
        (xid, request): (i32, Request),
        until: &str,
    ) {
        let frame = request.encode_with_header(Xid(xid));
        let frame = ClientFrame::decode(frame, 1 << 20).unwrap();
        let said = self.trace.len();
        self.give(Sid(sid), Input::ClientFrame { conn, frame });
        while !self.trace[said..].iter().any(|s| s.contains(until)) {
            let (to, input) = self.queue.pop_front().unwrap();
            self.give(to, input);
        }
    }

    /// Writes a whole frame unless the socket is blocked, and reports the progress to the core as the real socket task does.
    pub(super) fn write_to_socket(&mut self, sid: Sid, conn: ConnId, frame: &ReplyFrame) {
        if self.blocked_sockets.contains(&conn) {
            return;
        }
        let meter = self.send_meters.entry(conn).or_default();
        meter.queued(frame);
        meter.written(4 + frame.size());
        if meter.is_report_due() {
            let event = meter.report(0, Vec::new());
            self.queue
                .push_back((sid, Input::ClientSocket { conn, event }));
        }
    }

    pub(crate) fn take(&mut self, conn: ConnId) -> Vec<ClientEvent> {
        self.inbox.remove(&conn).unwrap_or_default()
    }

    /// Takes the frames that the client has received, and returns the xid, zxid and error code of each.
    pub(crate) fn full_headers(&mut self, conn: ConnId) -> Vec<(i32, u64, i32)> {
        self.take(conn)
            .into_iter()
            .map(|got| match got {
                ClientEvent::Frame(frame) => {
                    let header = ReplyHeader::decode(&mut Reader::unlimited(frame)).unwrap();
                    (header.xid.0, header.zxid as u64, header.err)
                }
                ClientEvent::Closed(_) => (i32::MIN, 0, 0),
            })
            .collect()
    }

    /// Takes the frames that the client has received, and returns the xid and error code of each.
    pub(crate) fn headers(&mut self, conn: ConnId) -> Vec<(i32, i32)> {
        self.take(conn)
            .into_iter()
            .map(|got| match got {
                ClientEvent::Frame(frame) => {
                    let header = ReplyHeader::decode(&mut Reader::unlimited(frame)).unwrap();
                    (header.xid.0, header.err)
                }
                ClientEvent::Closed(_) => (i32::MIN, 0),
            })
            .collect()
    }
}
