//! Sends replies in queue order: to reads that reach the head of their connection's queue, and to writes whose
//! transaction has been applied. Also sends watch notifications.

use zk_wire::client::response::{encode_error, encode_multi_read_refusal};
use zk_wire::client::{ErrorCode, Request, Response};
use zk_wire::data::perms;
use zk_wire::txn::TxnHeader;
use zk_wire::{Id, SessionId, Xid};

use super::conn::PendingRequest;
use super::keeper_write;
use super::reply::{encode_outcome, is_session_moved};
use super::traffic::for_each_read;
use super::{Clients, FrameKind, ReleasedRequests};
use crate::db::{Change, Database, TxnOutcome};
use crate::io::{CloseCause, ConnId, Output, Outputs, SHED_REASON};
use crate::reply_frame::{PING_XID, ReplyFrame};
use crate::request::guard::RootAcls;
use crate::request::older_releases::restore_create2;
use crate::request::read::{ReadContext, ReadReply, encode, read};
use crate::request::{acl, cost, guard};
use crate::status::PeerEvent;
use crate::watch::{self, Mode, WatcherType};

/// Returns the kind of reply for the request at the head of a queue, or `None` if that request still waits for the
/// leader.
fn ready_frame(head: &PendingRequest) -> Option<FrameKind> {
    match head {
        PendingRequest::Read { xid: PING_XID, .. } => Some(FrameKind::PingReply),
        PendingRequest::Read { .. }
        | PendingRequest::Error { .. }
        | PendingRequest::MultiReadError { .. }
        | PendingRequest::CloseLocal { .. }
        | PendingRequest::Refused { .. }
        | PendingRequest::Encoded(_)
        | PendingRequest::Disconnect { .. }
        | PendingRequest::Sync { done: true, .. } => Some(FrameKind::Reply),
        PendingRequest::Connect
        | PendingRequest::Write { .. }
        | PendingRequest::Close { .. }
        | PendingRequest::Sync { done: false, .. } => None,
    }
}

impl Clients {
    /// Answers the ready requests at the head of a connection's queue, then passes the connection's next postponed
    /// request to the fair scheduler.
    pub(super) fn drain(&mut self, db: &Database, id: ConnId, out: &mut Outputs) {
        self.answer_ready(db, id, out);
        self.schedule(db, id);
    }

    fn answer_ready(&mut self, db: &Database, id: ConnId, out: &mut Outputs) {
        let zxid = db.last_applied().to_wire();
        while let Some(conn) = self.conns.get(&id) {
            let Some(kind) = conn.queue.front().and_then(ready_frame) else {
                return;
            };
            // A reply that is followed by a disconnect must stay queued until the session lease (the guarantee that the
            // session is alive) permits sending. Otherwise `send` would withhold the reply, and the close would drop
            // it. Likewise, a connection is shed only after its withheld replies.
            let is_last = matches!(
                conn.queue.front(),
                Some(PendingRequest::Disconnect { frame, reason }) if frame.is_some() || *reason == SHED_REASON
            );
            if is_last && !self.may_send(db, id, kind) {
                return;
            }
            let Some(conn) = self.conns.get_mut(&id) else {
                return;
            };
            let session = conn.session;
            self.pending_requests -= 1;
            let frame = match conn.queue.pop_front() {
                Some(PendingRequest::Read {
                    xid,
                    request,
                    identities,
                }) => match self.answer(db, id, session, &identities, xid, &request, out) {
                    Ok(frame) => frame,
                    Err(why) => {
                        self.close(id, why, out);
                        return;
                    }
                },
                Some(PendingRequest::Sync { xid, path, .. }) => {
                    Response::Sync(path).encode(xid, zxid).into()
                }
                Some(PendingRequest::CloseLocal { xid }) => {
                    return self.finish(id, Response::Empty.encode(xid, zxid), out);
                }
                Some(PendingRequest::Error {
                    code: ErrorCode::SessionMoved,
                    ..
                }) => {
                    self.close(id, "the session continued on another server", out);
                    return;
                }
                Some(PendingRequest::Error { xid, code }) => {
                    encode_error(xid, zxid, code.to_wire()).into()
                }
                Some(PendingRequest::MultiReadError { xid, code }) => {
                    encode_multi_read_refusal(xid, zxid, code.to_wire()).into()
                }
                Some(PendingRequest::Refused { xid, outcome }) => {
                    encode_outcome(xid, db.last_applied(), *outcome).into()
                }
                Some(PendingRequest::Encoded(frame)) => frame.into(),
                Some(PendingRequest::Disconnect { frame, reason: why }) => {
                    let is_reset = conn.has_backlog_under_lease(db);
                    let frame = frame.map(|frame| self.in_dialect(id, frame.into()));
                    out.extend(frame.map(|frame| Output::ToClient { conn: id, frame }));
                    self.disconnect(id, why.into(), is_reset, out);
                    return;
                }
                Some(
                    PendingRequest::Connect
                    | PendingRequest::Write { .. }
                    | PendingRequest::Close { .. },
                )
                | None => {
                    return;
                }
            };
            self.send(db, id, kind, frame, out);
        }
    }

    /// Marks the oldest pending sync of a connection as complete, and sends the replies that are now ready.
    pub(crate) fn complete_sync(&mut self, db: &Database, id: ConnId, out: &mut Outputs) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let waiting = conn.queue.iter_mut().find_map(|w| {
            if let PendingRequest::Sync { done, .. } = w {
                Some(done).filter(|done| !**done)
            } else {
                None
            }
        });
        if let Some(done) = waiting {
            *done = true;
            self.drain(db, id, out);
        }
    }

    /// Whether the session has a connection to this server.
    pub(crate) fn has_session(&self, session: SessionId) -> bool {
        self.by_session.contains_key(&session)
    }

    /// Handles an applied transaction: sends watch notifications, then the reply to its client, then the replies to the
    /// reads queued behind it. If the transaction completes a session handshake, returns the frames that arrived during
    /// the handshake.
    pub(crate) fn applied(
        &mut self,
        db: &Database,
        header: &TxnHeader,
        outcome: TxnOutcome,
        changes: &[Change],
        out: &mut Outputs,
    ) -> Option<ReleasedRequests> {
        self.leave_window(header);
        self.notify(db, header, changes, out);
        self.notified_cost = 0;
        let id = *self.by_session.get(&header.session)?;
        let ended = outcome == TxnOutcome::SessionClosed;
        let held = self.reply(db, id, header, (outcome, changes), out);
        if ended && self.conns.contains_key(&id) {
            self.reset(id, CloseCause::SessionEnded, out);
        }
        held
    }

    /// Sends the watch notifications for `changes`, which belong to the transaction that is being applied.
    pub(crate) fn notify(
        &mut self,
        db: &Database,
        header: &TxnHeader,
        changes: &[Change],
        out: &mut Outputs,
    ) {
        let roots = RootAcls::new(db, changes);
        for change in changes {
            self.notify_change(db, header, (change, &roots), out);
        }
    }

    /// Fires the watches for one batch of a closeSession. `deleted` is sorted by path, so a batch that no client
    /// watches is skipped as a whole.
    pub(crate) fn notify_close_batch(
        &mut self,
        db: &Database,
        header: &TxnHeader,
        deleted: &[Change],
        out: &mut Outputs,
    ) {
        if let [
            Change::Deleted { path: first, .. },
            ..,
            Change::Deleted { path: last, .. },
        ] = deleted
            && !self.watches.get_mut().may_trigger_between(first, last)
        {
            return;
        }
        self.notify(db, header, deleted, out);
    }

    /// Fires the watches for one change, and notifies the watchers that have READ permission.
    fn notify_change(
        &mut self,
        db: &Database,
        header: &TxnHeader,
        (change, roots): (&Change, &RootAcls<'_>),
        out: &mut Outputs,
    ) {
        for reported in watch::fire(self.watches.get_mut(), change) {
            out.push(Output::Event(PeerEvent::WatchesFired {
                kind: reported.event.kind,
                count: reported.conns.len() as u64,
            }));
            let frame = reported.event.encode(Some(header.zxid));
            let (path, acl) = (reported.event.path.as_str(), reported.acl.as_deref());
            let root_acl = roots.above(path);
            for id in reported.conns {
                let Some(conn) = self.conns.get(&id) else {
                    continue;
                };
                let identities = &conn.identities;
                let checks =
                    cost::acl_check(acl, identities) + cost::acl_check(root_acl, identities);
                let cost = frame.len() as u64 + checks;
                let may_read = acl::permits(acl, perms::READ, identities, &self.settings)
                    && guard::may_read(path, root_acl, identities, &self.settings);
                if !self.may_notify(cost, out) {
                    self.close(id, "one transaction causes too many notifications", out);
                } else if may_read {
                    self.send(
                        db,
                        id,
                        FrameKind::Notification,
                        ReplyFrame::event(frame.clone()),
                        out,
                    );
                }
            }
        }
    }

    fn reply(
        &mut self,
        db: &Database,
        id: ConnId,
        header: &TxnHeader,
        (mut outcome, changes): (TxnOutcome, &[Change]),
        out: &mut Outputs,
    ) -> Option<ReleasedRequests> {
        let conn = self.conns.get_mut(&id)?;
        let session_txn = matches!(
            outcome,
            TxnOutcome::SessionCreated | TxnOutcome::SessionClosed
        );
        let is_awaited = match conn.queue.front() {
            Some(PendingRequest::Connect) => outcome == TxnOutcome::SessionCreated,
            Some(PendingRequest::Write { xid, .. }) => *xid == header.xid && !session_txn,
            Some(PendingRequest::Close { xid }) => {
                *xid == header.xid && outcome == TxnOutcome::SessionClosed
            }
            Some(
                PendingRequest::Sync { .. }
                | PendingRequest::Read { .. }
                | PendingRequest::Error { .. }
                | PendingRequest::MultiReadError { .. }
                | PendingRequest::CloseLocal { .. }
                | PendingRequest::Refused { .. }
                | PendingRequest::Encoded(_)
                | PendingRequest::Disconnect { .. },
            )
            | None => false,
        };
        if !is_awaited {
            if !session_txn {
                self.close_if_suspended(id, out);
            }
            return None;
        }
        let waited = conn.queue.pop_front();
        self.pending_requests -= 1;
        if let Some(PendingRequest::Write { write: kept, .. }) = &waited
            && self.auditor.enabled
        {
            self.auditor
                .write(conn, kept, Some(outcome.clone()), changes, out);
        }
        if matches!(waited, Some(PendingRequest::Connect)) {
            return self.accept(db, id, out);
        }
        if is_session_moved(&outcome) {
            self.close(id, "the session continued on another server", out);
            return None;
        }
        let ended = outcome == TxnOutcome::SessionClosed;
        if let Some(PendingRequest::Write { write, .. }) = &waited {
            restore_create2(&mut outcome, &write.create2_at);
        }
        let outcome = match &waited {
            Some(PendingRequest::Write { write, .. }) if conn.is_keeper() => {
                conn.record_token(db, changes);
                keeper_write::in_keeper_form(write, outcome)
            }
            _ => outcome,
        };
        let frame = match waited.as_ref().and_then(PendingRequest::keeper_write) {
            Some(batch) => keeper_write::encode_reply(header, batch, outcome),
            None => encode_outcome(header.xid, header.zxid, outcome),
        };
        if ended {
            self.finish(id, frame, out);
        } else {
            self.send(db, id, FrameKind::Reply, frame, out);
            self.drain(db, id, out);
        }
        None
    }

    /// Executes a request that needs no transaction and returns its reply, or the reason to close the connection.
    #[expect(clippy::too_many_arguments, reason = "one answer needs them all")]
    fn answer(
        &mut self,
        db: &Database,
        id: ConnId,
        session: SessionId,
        identities: &[Id],
        xid: Xid,
        request: &Request,
        out: &mut Outputs,
    ) -> Result<ReplyFrame, &'static str> {
        if !self.restore_watches(db, id, request, out) {
            return Err("the limit of watches is reached (quorate.watches.bytesMax)");
        }
        let reply = if !self.has_room_to_watch(id, request, out) {
            Err(ErrorCode::OperationTimeout)
        } else if let Some(reply) = self.answer_watch_request(id, request) {
            reply.map(ReadReply::Response)
        } else {
            let outcome = read(db, self.read_context(session, identities), request);
            self.begin_keeper_read(db, id, identities, request);
            if let Some(wanted) = outcome.watch {
                self.watches
                    .get_mut()
                    .add(id, wanted.registry, Mode::Standard, wanted.path);
            }
            outcome.reply
        };
        if let Ok(reply) = &reply {
            for_each_read(request, reply, |path, bytes| {
                self.report_read(path, bytes, out)
            });
        }
        let frame = encode(reply, (xid, request), db);
        if self.fits_this_turn(frame.allocated_bytes(), out) {
            Ok(frame)
        } else if self.is_keeper(id) {
            // ClickHouse cannot resume its session on a new connection. A reply without a body is no larger than the
            // refusal, and a refused ping would end the session.
            let refusal = encode(Err(ErrorCode::BadArguments), (xid, request), db);
            Ok(std::cmp::min_by_key(frame, refusal, ReplyFrame::size))
        } else {
            Err("its requests ask for too much data at once")
        }
    }

    pub(super) fn read_context<'a>(
        &'a self,
        session: SessionId,
        identities: &'a [Id],
    ) -> ReadContext<'a> {
        ReadContext {
            session,
            identities,
            settings: &self.settings,
            limits: &self.limits,
            virtual_nodes: self.virtual_nodes.as_ref(),
        }
    }

    /// Answers setWatches, addWatch, checkWatches and removeWatches. Returns `None` for any other request.
    fn answer_watch_request(
        &mut self,
        id: ConnId,
        request: &Request,
    ) -> Option<Result<Response, ErrorCode>> {
        let watches = self.watches.get_mut();
        let of_type = |kind: &i32| WatcherType::from_wire(*kind).ok_or(ErrorCode::MarshallingError);
        let found = |found: bool| found.then_some(Response::Empty).ok_or(ErrorCode::NoWatcher);
        Some(if let Request::SetWatches(carried) = request {
            match carried.truncated_at_null {
                true => Err(ErrorCode::MarshallingError),
                false => Ok(Response::Empty),
            }
        } else if let Request::AddWatch { path, mode } = request {
            let mode = Mode::from_wire(*mode).ok_or(ErrorCode::MarshallingError);
            mode.map(|mode| {
                watches.add_persistent(id, mode, path);
                Response::WatchAdded
            })
        } else if let Request::CheckWatches { path, kind } = request {
            of_type(kind).and_then(|kind| found(watches.has(id, kind, path)))
        } else if let Request::RemoveWatches { path, kind } = request {
            of_type(kind).and_then(|kind| found(watches.remove(id, kind, path)))
        } else {
            return None;
        })
    }
}
