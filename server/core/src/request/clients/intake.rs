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
use super::conn::{Conn, InFlightWrite, KeeperUse, PendingRequest};
use super::lease::Lease;
use super::submission::{Submission, SubmissionKind};
use crate::config::{AuthSettings, ClientLimits};
use crate::db::{Database, TxnOutcome};
use crate::io::{ClientFrame, ConnId, Output, Outputs};
use crate::reply_frame::PING_XID;
use crate::request::acl;
use crate::request::auth::{self, eager};
use crate::request::older_releases::replace_create2;
use crate::sasl::{SaslOutcome, Step};
use crate::status::{Oversized, PeerEvent};

/// The zxid in replies that do not depend on the database, such as authentication results.
const NO_ZXID: i64 = 0;

/// The zxid in the error reply to an unknown opcode.
const UNKNOWN_ZXID: i64 = -1;

const TOO_MANY_IDENTITIES: &str = "it has too many identities, or too long ones";

impl Clients {
    /// Returns the frame if it may be handled now. Queues it in the connection's backlog during the session handshake,
    /// or while replies wait for the leader to confirm that the session is alive (a lease renewal). Discards it if the
    /// connection is closing.
    pub(crate) fn queue_if_blocked(
        &mut self,
        id: ConnId,
        frame: ClientFrame,
        out: &mut Outputs,
    ) -> Option<ClientFrame> {
        let conn = self.conns.get_mut(&id)?;
        if !conn.established || conn.lease.as_ref().is_some_and(Lease::is_withholding) {
            self.backlog_totals.push(&mut conn.backlog, frame);
            if let Some(why) = self.backlog_totals.exceeded_limit(&self.suspension_limits) {
                self.end_suspension(id, why, out);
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
            self.pending_requests += 1;
            conn.queue.push_back(PendingRequest::Error { xid, code });
        }
        self.drain(db, id, out);
    }

    /// Emits an event if the frame is an auth packet of the `ensemble` scheme, with the result of the name check.
    fn report_ensemble_name(&self, frame: &ClientFrame, out: &mut Outputs) {
        if let ClientFrame::Request {
            request: Request::Auth { scheme, auth },
            ..
        } = frame
            && scheme.as_deref() == Some("ensemble")
            && self.settings.schemes.contains("ensemble")
        {
            let name = auth::check_ensemble_name(&self.settings, auth.as_deref());
            out.push(Output::Event(PeerEvent::EnsembleNameChecked {
                result: name,
            }));
        }
    }

    /// Queues the closeSession of a local session. It needs no transaction, and is answered after the earlier requests.
    pub(crate) fn close_local(&mut self, db: &Database, id: ConnId, xid: Xid, out: &mut Outputs) {
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.closing = true;
            self.pending_requests += 1;
            conn.queue.push_back(PendingRequest::CloseLocal { xid });
        }
        self.drain(db, id, out);
    }

    /// Queues a request that is ready to execute, and answers it at once if possible. If the request needs the leader,
    /// returns it for the caller to submit.
    pub(crate) fn handle_frame(
        &mut self,
        db: &Database,
        id: ConnId,
        frame: ClientFrame,
        out: &mut Outputs,
    ) -> Option<Submission> {
        self.report_ensemble_name(&frame, out);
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
        let keeper_refusal = conn.screen_keeper_frame(&frame, is_oversized);
        let is_too_long = matches!(frame, ClientFrame::Oversized { .. });
        let mut login = None;
        let mut admitted = admit(&self.settings, self.limits, db, conn, frame, &mut login);
        let mut oversized = is_too_long.then_some(Oversized::Request);
        // Reject an oversized write before forwarding it, because an Apache leader would propose it instead of
        // rejecting it.
        if (is_oversized || keeper_refusal.is_some())
            && matches!(admitted.0, PendingRequest::Write { .. })
        {
            let code = ErrorCode::BadArguments;
            let refusal =
                keeper_refusal.map_or(PendingRequest::Error { xid, code }, PendingRequest::Encoded);
            admitted = (refusal, None);
            oversized = is_oversized.then_some(Oversized::Transaction);
        } else if matches!(
            admitted.0,
            PendingRequest::Disconnect {
                reason: TOO_MANY_IDENTITIES,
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
            && self.auditor.enabled
        {
            self.auditor.login(conn, login, out);
        }
        if let (Some(code), PendingRequest::Write { write: kept, .. }) = (refused, &admitted.0) {
            if self.auditor.enabled {
                let outcome = TxnOutcome::Failed(code.to_wire());
                self.auditor.write(conn, kept, Some(outcome), &[], out);
            }
            let frame = encode_error(xid, NO_ZXID, code.to_wire());
            admitted = (PendingRequest::Encoded(frame), None);
        }
        let (waiting, what) = admitted;
        conn.closing = matches!(
            waiting,
            PendingRequest::Disconnect { .. } | PendingRequest::Close { .. }
        );
        self.pending_requests += 1;
        conn.queue.push_back(waiting);
        if what.is_some() {
            conn.last_write_at = self.now;
        }
        let submission = what.map(|what| Submission {
            conn: id,
            session: conn.session,
            xid,
            auth: Arc::clone(&conn.identities),
            kind: what,
        });
        self.drain(db, id, out);
        submission
    }
}

/// Converts a frame to its entry in the connection's queue and, if it needs the leader, the operation to submit there.
/// Sets `login` if the frame completes an authentication attempt.
fn admit(
    settings: &AuthSettings,
    limits: ClientLimits,
    db: &Database,
    conn: &mut Conn,
    frame: ClientFrame,
    login: &mut Option<Login>,
) -> (PendingRequest, Option<SubmissionKind>) {
    let xid = frame.xid();
    match frame {
        ClientFrame::Request {
            request: Request::Auth { scheme, auth },
            ..
        } => {
            let (name, data) = (scheme.as_deref(), auth.as_deref());
            let proven = auth::log_in(settings, db, name, data, &conn.identities);
            let answer = auth_answer(limits, conn, xid, scheme, proven, login);
            (answer, None)
        }
        ClientFrame::Request {
            request: Request::Sasl { token },
            ..
        } => {
            let judged = sasl_token(settings, db, conn, &token);
            (
                sasl_answer(settings, limits, conn, xid, judged, login),
                None,
            )
        }
        ClientFrame::Sasl { xid, judged } => (
            sasl_answer(settings, limits, conn, xid, Some(judged), login),
            None,
        ),
        ClientFrame::Undecodable {
            op: OpCode::Auth | OpCode::Sasl,
            ..
        } => {
            *login = Some(Login {
                scheme: None,
                identities: None,
            });
            (disconnect("cannot read its credentials"), None)
        }
        _ if !auth::satisfies_enforced_schemes(settings, &conn.identities) => {
            let code = ErrorCode::SessionClosedRequireSaslAuth;
            let why = "it did not log in with a required scheme (enforce.auth.schemes)";
            (error_then_disconnect(xid, NO_ZXID, code, why), None)
        }
        // Only the superuser may send Quorate's restore request. Other clients get the unknown-opcode error, as they
        // would from Apache.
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
            (PendingRequest::Error { xid, code }, None)
        }
        ClientFrame::Oversized { reply, .. } => (PendingRequest::Encoded(reply), None),
        ClientFrame::Undecodable { op, body, .. } => undecodable(conn, xid, op, body),
        ClientFrame::WritesInMultiRead { .. } => {
            let code = ErrorCode::MarshallingError;
            (PendingRequest::MultiReadError { xid, code }, None)
        }
        ClientFrame::Unimplemented { .. } => (unknown_operation(xid), None),
        ClientFrame::Request { request, body, .. } => admit_request(conn, xid, request, body),
    }
}

fn unknown_operation(xid: Xid) -> PendingRequest {
    error_then_disconnect(
        xid,
        UNKNOWN_ZXID,
        ErrorCode::Unimplemented,
        "unknown operation",
    )
}

fn in_flight_write(conn: &Conn, op: OpCode, body: Bytes) -> InFlightWrite {
    let identities = Arc::clone(&conn.identities);
    InFlightWrite {
        op,
        body,
        identities,
        keeper: None,
        create2_at: Vec::new(),
    }
}

fn disconnect(reason: &'static str) -> PendingRequest {
    let frame = None;
    PendingRequest::Disconnect { frame, reason }
}

fn error_then_disconnect(
    xid: Xid,
    zxid: i64,
    code: ErrorCode,
    reason: &'static str,
) -> PendingRequest {
    let frame = Some(encode_error(xid, zxid, code.to_wire()));
    PendingRequest::Disconnect { frame, reason }
}

/// Builds the queue entry for a request that failed to decode. As in Apache, most malformed multis and writes with a
/// null path go to the leader and fail as transactions. Other requests get an error reply without a transaction.
fn undecodable(
    conn: &Conn,
    xid: Xid,
    op: OpCode,
    body: Bytes,
) -> (PendingRequest, Option<SubmissionKind>) {
    if op == OpCode::Multi && has_null_acl(&body) {
        let code = ErrorCode::MarshallingError;
        return (PendingRequest::Error { xid, code }, None);
    }
    if op == OpCode::Multi || has_null_path(op, &body) {
        let kept = in_flight_write(conn, op, body.clone());
        let what = SubmissionKind::Undecodable(op, body);
        return (PendingRequest::Write { xid, write: kept }, Some(what));
    }
    let code = ErrorCode::MarshallingError;
    (PendingRequest::Error { xid, code }, None)
}

/// Whether the first decoding error in a multi is a null ACL. Such a multi fails without consuming a zxid.
fn has_null_acl(body: &Bytes) -> bool {
    Request::decode(OpCode::Multi, body.clone(), body.len()).is_err_and(|why| why == NULL_ACL)
}

/// Whether the request is a create or delete whose only defect is a null path. Apache detects that only after assigning
/// a zxid.
fn has_null_path(op: OpCode, body: &[u8]) -> bool {
    let is_create_or_delete = matches!(
        op,
        OpCode::Create
            | OpCode::Create2
            | OpCode::CreateContainer
            | OpCode::CreateTtl
            | OpCode::Delete
    );
    let Some(rest) = body
        .strip_prefix(&[0xff; 4])
        .filter(|_| is_create_or_delete)
    else {
        return false;
    };
    let with_a_path = Bytes::from([&[0; 4], rest].concat());
    Request::decode(op, with_a_path, body.len()).is_ok()
}

fn admit_request(
    conn: &Conn,
    xid: Xid,
    mut request: Request,
    mut body: Bytes,
) -> (PendingRequest, Option<SubmissionKind>) {
    let create2_at = replace_create2(&mut request);
    let op = request.op();
    if op == OpCode::Multi && !create2_at.is_empty() {
        body = request.encode();
    }
    if op.is_write() {
        let mut kept = in_flight_write(conn, op, body.clone());
        kept.create2_at = create2_at;
        if let Request::KeeperWrite(batch) = &request {
            if batch.needs_extensions() && conn.keeper != KeeperUse::Writes {
                return (unknown_operation(xid), None);
            }
            kept.keeper = Some(Box::new(batch.clone()));
        }
        let what = SubmissionKind::Write(request, body);
        return (PendingRequest::Write { xid, write: kept }, Some(what));
    }
    if op == OpCode::CloseSession {
        return (PendingRequest::Close { xid }, Some(SubmissionKind::Close));
    }
    if let Request::Sync { path } = request {
        let waiting = PendingRequest::Sync {
            xid,
            path,
            body: body.clone(),
            done: false,
        };
        return (waiting, Some(SubmissionKind::Sync(body)));
    }
    let xid = if op == OpCode::Ping { PING_XID } else { xid };
    let identities = Arc::clone(&conn.identities);
    let read = PendingRequest::Read {
        xid,
        request,
        identities,
    };
    (read, None)
}

/// Answers an auth packet, and adds the identities that it has proven to the connection if they fit.
fn auth_answer(
    limits: ClientLimits,
    conn: &mut Conn,
    xid: Xid,
    scheme: Option<String>,
    proven: Result<Vec<Id>, auth::AuthRejection>,
    login: &mut Option<Login>,
) -> PendingRequest {
    let is_oversized =
        matches!(&proven, Ok(ids) if !conn.has_room_for(ids, limits.identities_bytes));
    let identities = proven.clone().ok().filter(|_| !is_oversized);
    *login = Some(Login { scheme, identities });
    if is_oversized {
        return error_then_disconnect(xid, NO_ZXID, ErrorCode::AuthFailed, TOO_MANY_IDENTITIES);
    }
    match proven {
        Ok(ids) => {
            conn.add_identities(ids);
            PendingRequest::Encoded(Response::Empty.encode(xid, NO_ZXID))
        }
        Err(auth::AuthRejection::Failed) => {
            error_then_disconnect(xid, NO_ZXID, ErrorCode::AuthFailed, "authentication failed")
        }
        Err(auth::AuthRejection::WrongEnsemble) => {
            disconnect("it expects another ensemble (ensembleAuthName)")
        }
    }
}

/// Passes a SASL token to the connection's DIGEST-MD5 exchange. Returns `None` if SASL is not configured.
fn sasl_token(
    settings: &AuthSettings,
    db: &Database,
    conn: &mut Conn,
    token: &[u8],
) -> Option<SaslOutcome> {
    let exchange = conn.sasl.as_mut()?;
    let users = settings.credentials.sasl_users.as_ref();
    let verifiers = |user: &str| db.tenant_verifiers("sasl", user);
    Some(
        match exchange.step_with_verifiers(token, users, verifiers) {
            Ok(Step::Challenge(challenge)) => SaslOutcome::Challenge(challenge),
            Ok(Step::Authenticated {
                user,
                final_token: answer,
            }) => SaslOutcome::Authenticated {
                user,
                final_token: Some(answer),
            },
            Err(why) => {
                tracing::debug!("session {}: {why}", conn.session);
                SaslOutcome::Refused
            }
        },
    )
}

fn sasl_answer(
    settings: &AuthSettings,
    limits: ClientLimits,
    conn: &mut Conn,
    xid: Xid,
    outcome: Option<SaslOutcome>,
    login: &mut Option<Login>,
) -> PendingRequest {
    let ended = |proven| {
        Some(Login {
            scheme: Some("sasl".to_owned()),
            identities: proven,
        })
    };
    let answer = |token| PendingRequest::Encoded(Response::Token(token).encode(xid, NO_ZXID));
    match outcome {
        None => answer(None),
        Some(SaslOutcome::Challenge(challenge)) => answer(Some(challenge)),
        Some(SaslOutcome::Authenticated {
            user,
            final_token: token,
        }) => {
            let ids = auth::sasl_identities(settings, &user);
            if !conn.has_room_for(&ids, limits.identities_bytes) {
                *login = ended(None);
                let frame = Some(encode_sasl_refusal(xid, ErrorCode::AuthFailed.to_wire()));
                let reason = TOO_MANY_IDENTITIES;
                return PendingRequest::Disconnect { frame, reason };
            }
            *login = ended(Some(ids.clone()));
            conn.add_identities(ids);
            answer(token)
        }
        Some(SaslOutcome::Refused) => {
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
            PendingRequest::Disconnect { frame, reason: why }
        }
    }
}
