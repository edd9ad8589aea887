//! Admits incoming client frames: handles authentication and early rejections, queues each request for its reply, and
//! builds the submission for requests that need the leader.

use std::sync::Arc;

use bytes::Bytes;
use zk_wire::client::multi::NULL_ACL;
use zk_wire::client::response::{encode_error, encode_sasl_refusal};
use zk_wire::client::{ErrorCode, OpCode, Request, Response};
use zk_wire::{Id, Xid};

use super::Clients;
use super::audit::Login;
use super::conn::{Conn, Kept, Submission, Submitted, Waiting};
use super::lease::Lease;
use crate::config::{AuthSettings, ClientLimits};
use crate::db::{Database, TxnOutcome};
use crate::io::{ClientFrame, ConnId, Output, Outputs};
use crate::request::acl;
use crate::request::auth::{self, eager};
use crate::sasl::{Judged, Step};
use crate::status::{Oversized, PeerEvent};

/// The reserved xid of all ping replies.
pub(super) const PING_XID: Xid = Xid(-2);

/// The zxid in replies that do not depend on the database, such as authentication results.
const NO_ZXID: i64 = 0;

/// The zxid in the error reply to an unknown opcode.
const UNKNOWN_ZXID: i64 = -1;

const TOO_MANY_IDENTITIES: &str = "it has too many identities, or too long ones";

impl Clients {
    /// Returns the frame if it may be handled now. Adds it to the backlog during the session handshake or while replies
    /// wait for a lease renewal, and discards it if the connection is closing.
    pub(crate) fn hold(
        &mut self,
        id: ConnId,
        frame: ClientFrame,
        out: &mut Outputs,
    ) -> Option<ClientFrame> {
        let conn = self.conns.get_mut(&id)?;
        if !conn.open || conn.lease.as_ref().is_some_and(Lease::is_withholding) {
            self.held.push(&mut conn.held, frame);
            if let Some(why) = self.held.excess(&self.hold) {
                self.end_hold(id, why, out);
            }
            return None;
        }
        (!conn.closing).then_some(frame)
    }

    /// Queues an error reply behind the earlier requests. `SessionMoved` closes the connection instead of replying.
    pub(crate) fn refuse(
        &mut self,
        db: &Database,
        id: ConnId,
        xid: Xid,
        code: ErrorCode,
        out: &mut Outputs,
    ) {
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.closing = code == ErrorCode::SessionMoved;
            self.waiting += 1;
            conn.queue.push_back(Waiting::Error { xid, code });
        }
        self.drain(db, id, out);
    }

    /// Emits an event if the frame is an auth packet of the `ensemble` scheme, with the result of the name check.
    fn note_ensemble_name(&self, frame: &ClientFrame, out: &mut Outputs) {
        if let ClientFrame::Request {
            request: Request::Auth { scheme, auth },
            ..
        } = frame
            && scheme.as_deref() == Some("ensemble")
            && self.settings.schemes.contains("ensemble")
        {
            let name = auth::ensemble_named(&self.settings, auth.as_deref());
            out.push(Output::Event(PeerEvent::EnsembleNamed { name }));
        }
    }

    /// Queues the closeSession of a local session. It needs no transaction, and is answered after the earlier requests.
    pub(crate) fn close_local(&mut self, db: &Database, id: ConnId, xid: Xid, out: &mut Outputs) {
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.closing = true;
            self.waiting += 1;
            conn.queue.push_back(Waiting::CloseLocal { xid });
        }
        self.drain(db, id, out);
    }

    /// Queues a request that is ready to execute, and answers it at once if possible. Returns a submission if the
    /// request needs the leader.
    pub(crate) fn frame(
        &mut self,
        db: &Database,
        id: ConnId,
        frame: ClientFrame,
        out: &mut Outputs,
    ) -> Option<Submission> {
        self.note_ensemble_name(&frame, out);
        let conn = self.conns.get_mut(&id)?;
        let xid = frame.xid();
        let refused = if let ClientFrame::Request { request, .. } = &frame
            && self.eager_check
        {
            eager::check(&self.settings, db, request, &conn.identities).err()
        } else {
            None
        };
        let is_oversized = matches!(&frame, ClientFrame::Request { request, .. }
            if conn.estimator(db, &self.settings).txn_bytes(request) > self.limits.txn_bytes);
        let mut login = None;
        let mut admitted = admit(&self.settings, self.limits, conn, frame, &mut login);
        let mut oversized = None;
        // Reject an oversized write before forwarding it, because an Apache leader would propose it.
        if is_oversized && matches!(admitted.0, Waiting::Write { .. }) {
            let code = ErrorCode::BadArguments;
            admitted = (Waiting::Error { xid, code }, None);
            oversized = Some(Oversized::Transaction);
        } else if matches!(
            admitted.0,
            Waiting::Last {
                why: TOO_MANY_IDENTITIES,
                ..
            }
        ) {
            oversized = Some(Oversized::Identities);
        }
        let session = conn.session;
        out.extend(
            oversized.map(|limit| Output::Event(PeerEvent::RequestRefused { session, limit })),
        );
        if let Some(login) = login
            && self.auditor.on
        {
            self.auditor.login(conn, login, out);
        }
        if let (Some(code), Waiting::Write { kept, .. }) = (refused, &admitted.0) {
            if self.auditor.on {
                let outcome = TxnOutcome::Failed(code.to_wire());
                self.auditor.write(conn, kept, Some(outcome), out);
            }
            let frame = encode_error(xid, NO_ZXID, code.to_wire());
            admitted = (Waiting::Known(frame), None);
        }
        let (waiting, what) = admitted;
        conn.closing = matches!(waiting, Waiting::Last { .. } | Waiting::Close { .. });
        self.waiting += 1;
        conn.queue.push_back(waiting);
        let submission = what.map(|what| Submission {
            conn: id,
            session: conn.session,
            xid,
            auth: Arc::clone(&conn.identities),
            what,
        });
        self.drain(db, id, out);
        submission
    }
}

/// Converts a frame to its queue entry and, if it needs the leader, its submission. Sets `login` if the frame completes
/// an authentication attempt.
fn admit(
    settings: &AuthSettings,
    limits: ClientLimits,
    conn: &mut Conn,
    frame: ClientFrame,
    login: &mut Option<Login>,
) -> (Waiting, Option<Submitted>) {
    let xid = frame.xid();
    match frame {
        ClientFrame::Request {
            request: Request::Auth { scheme, auth },
            ..
        } => {
            let proven = auth::add(
                settings,
                scheme.as_deref(),
                auth.as_deref(),
                &conn.identities,
            );
            let is_oversized =
                matches!(&proven, Ok(ids) if !conn.has_room_for(ids, limits.identities_bytes));
            let accepted = proven.clone().ok().filter(|_| !is_oversized);
            *login = Some(Login {
                scheme,
                proven: accepted,
            });
            if is_oversized {
                let code = ErrorCode::AuthFailed;
                return (last(xid, NO_ZXID, code, TOO_MANY_IDENTITIES), None);
            }
            (auth_packet(conn, xid, proven), None)
        }
        ClientFrame::Request {
            request: Request::Sasl { token },
            ..
        } => {
            let judged = sasl_token(settings, conn, &token);
            (sasl_answer(settings, conn, xid, judged, login), None)
        }
        ClientFrame::Sasl { xid, judged } => {
            (sasl_answer(settings, conn, xid, Some(judged), login), None)
        }
        ClientFrame::Undecodable {
            op: OpCode::Auth | OpCode::Sasl,
            ..
        } => {
            let (scheme, proven) = (None, None);
            *login = Some(Login { scheme, proven });
            let why = "cannot read its credentials";
            (Waiting::Last { frame: None, why }, None)
        }
        _ if !auth::is_enough(settings, &conn.identities) => {
            let code = ErrorCode::SessionClosedRequireSaslAuth;
            let why = "it did not log in with a required scheme (enforce.auth.schemes)";
            (last(xid, NO_ZXID, code, why), None)
        }
        // Only the superuser may restore. Other clients get the unknown-opcode error, as they would from Apache.
        ClientFrame::Request {
            request: Request::Restore(_),
            ..
        }
        | ClientFrame::Undecodable {
            op: OpCode::Restore,
            ..
        } if !acl::is_super(&conn.identities) => (unknown_operation(xid), None),
        ClientFrame::Throttled { .. } => {
            let code = ErrorCode::ThrottledOp;
            (Waiting::Error { xid, code }, None)
        }
        ClientFrame::Undecodable { op, body, .. } => undecodable(conn, xid, op, body),
        ClientFrame::WritesInMultiRead { .. } => {
            let code = ErrorCode::MarshallingError;
            (Waiting::MultiReadError { xid, code }, None)
        }
        ClientFrame::Unimplemented { .. } => (unknown_operation(xid), None),
        ClientFrame::Request { request, body, .. } => admit_request(conn, xid, request, body),
    }
}

fn unknown_operation(xid: Xid) -> Waiting {
    last(
        xid,
        UNKNOWN_ZXID,
        ErrorCode::Unimplemented,
        "unknown operation",
    )
}

fn kept(conn: &Conn, op: OpCode, body: Bytes) -> Kept {
    let identities = Arc::clone(&conn.identities);
    Kept {
        op,
        body,
        identities,
    }
}

fn last(xid: Xid, zxid: i64, code: ErrorCode, why: &'static str) -> Waiting {
    let frame = Some(encode_error(xid, zxid, code.to_wire()));
    Waiting::Last { frame, why }
}

/// Admits a request that failed to decode. As in Apache, most malformed multis and writes with a null path fail as
/// transactions; the others get an error reply without a transaction.
fn undecodable(conn: &Conn, xid: Xid, op: OpCode, body: Bytes) -> (Waiting, Option<Submitted>) {
    if op == OpCode::Multi && has_null_acl(&body) {
        let code = ErrorCode::MarshallingError;
        return (Waiting::Error { xid, code }, None);
    }
    if op == OpCode::Multi || has_null_path(op, &body) {
        let kept = kept(conn, op, body.clone());
        let what = Submitted::Undecodable(op, body);
        return (Waiting::Write { xid, kept }, Some(what));
    }
    let code = ErrorCode::MarshallingError;
    (Waiting::Error { xid, code }, None)
}

/// Whether the first decoding error in a multi is a null ACL. Such a multi fails without consuming a zxid.
fn has_null_acl(body: &Bytes) -> bool {
    Request::decode(OpCode::Multi, body.clone(), body.len()).is_err_and(|why| why == NULL_ACL)
}

/// Whether the request is a create or delete whose only defect is a null path. Apache detects that only after assigning
/// a zxid.
fn has_null_path(op: OpCode, body: &[u8]) -> bool {
    let is_of_a_child = matches!(
        op,
        OpCode::Create
            | OpCode::Create2
            | OpCode::CreateContainer
            | OpCode::CreateTtl
            | OpCode::Delete
    );
    let Some(rest) = body.strip_prefix(&[0xff; 4]).filter(|_| is_of_a_child) else {
        return false;
    };
    let with_a_path = Bytes::from([&[0; 4], rest].concat());
    Request::decode(op, with_a_path, body.len()).is_ok()
}

fn admit_request(
    conn: &Conn,
    xid: Xid,
    request: Request,
    body: Bytes,
) -> (Waiting, Option<Submitted>) {
    let op = request.op();
    if op.is_write() {
        let kept = kept(conn, op, body.clone());
        let what = Submitted::Write(request, body);
        return (Waiting::Write { xid, kept }, Some(what));
    }
    if op == OpCode::CloseSession {
        return (Waiting::Close { xid }, Some(Submitted::Close));
    }
    if let Request::Sync { path } = request {
        let waiting = Waiting::Sync {
            xid,
            path,
            body: body.clone(),
            done: false,
        };
        return (waiting, Some(Submitted::Sync(body)));
    }
    let xid = if op == OpCode::Ping { PING_XID } else { xid };
    let identities = Arc::clone(&conn.identities);
    let read = Waiting::Read {
        xid,
        request,
        identities,
    };
    (read, None)
}

fn auth_packet(conn: &mut Conn, xid: Xid, proven: Result<Vec<Id>, auth::Refused>) -> Waiting {
    match proven {
        Ok(ids) => {
            conn.add_identities(ids);
            Waiting::Known(Response::Empty.encode(xid, NO_ZXID))
        }
        Err(auth::Refused::Notification) => {
            last(xid, NO_ZXID, ErrorCode::AuthFailed, "authentication failed")
        }
        Err(auth::Refused::Untold) => {
            let why = "it expects another ensemble (ensembleAuthName)";
            Waiting::Last { frame: None, why }
        }
    }
}

/// Passes a SASL token to the connection's DIGEST-MD5 exchange. Returns `None` if SASL is not configured.
fn sasl_token(settings: &AuthSettings, conn: &mut Conn, token: &[u8]) -> Option<Judged> {
    let exchange = conn.sasl.as_mut()?;
    let users = settings.credentials.sasl_users.as_ref()?;
    Some(match exchange.step(token, users) {
        Ok(Step::Challenge(challenge)) => Judged::Challenge(challenge),
        Ok(Step::Proven { user, answer }) => Judged::Proven {
            user,
            answer: Some(answer),
        },
        Err(why) => {
            tracing::debug!("session {}: {why}", conn.session);
            Judged::Refused
        }
    })
}

fn sasl_answer(
    settings: &AuthSettings,
    conn: &mut Conn,
    xid: Xid,
    judged: Option<Judged>,
    login: &mut Option<Login>,
) -> Waiting {
    let ended = |proven| {
        Some(Login {
            scheme: Some("sasl".to_owned()),
            proven,
        })
    };
    let answer = |token| Waiting::Known(Response::Token(token).encode(xid, NO_ZXID));
    match judged {
        None => answer(None),
        Some(Judged::Challenge(challenge)) => answer(Some(challenge)),
        Some(Judged::Proven {
            user,
            answer: token,
        }) => {
            let ids = auth::of_sasl_user(settings, &user);
            *login = ended(Some(ids.clone()));
            conn.add_identities(ids);
            answer(token)
        }
        Some(Judged::Refused) => {
            *login = ended(None);
            let required = settings.enforced_schemes.contains("sasl");
            if settings.allow_sasl_failed && !required {
                return answer(None);
            }
            let code = if required {
                ErrorCode::SessionClosedRequireSaslAuth
            } else {
                ErrorCode::AuthFailed
            };
            let frame = Some(encode_sasl_refusal(xid, code.to_wire()));
            let why = "SASL authentication failed";
            Waiting::Last { frame, why }
        }
    }
}
