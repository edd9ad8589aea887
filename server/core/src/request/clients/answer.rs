//! Sends replies in queue order: to reads that reach the head of their connection's queue, and to writes whose
//! transaction has been applied. Also sends watch notifications.

use bytes::Bytes;
use zk_wire::client::response::{encode_error, encode_multi_read_refusal};
use zk_wire::client::{ErrorCode, Request, Response};
use zk_wire::data::perms;
use zk_wire::txn::TxnHeader;
use zk_wire::{Id, SessionId, Xid};

use super::conn::Waiting;
use super::intake::PING_XID;
use super::reply::{encode_outcome, says_moved};
use super::traffic::for_each_read;
use super::{Clients, FrameKind, Released};
use crate::db::{Change, Database, TxnOutcome};
use crate::io::{ConnId, Output, Outputs, SESSION_ENDED};
use crate::request::read::{Asker, read};
use crate::request::{acl, cost};
use crate::status::PeerEvent;
use crate::watch::{self, Mode, WatcherType};

/// Returns the kind of reply for the request at the head of a queue, or `None` if that request still waits for the
/// leader.
fn ready_frame(head: &Waiting) -> Option<FrameKind> {
    match head {
        Waiting::Read { xid: PING_XID, .. } => Some(FrameKind::PingReply),
        Waiting::Read { .. }
        | Waiting::Error { .. }
        | Waiting::MultiReadError { .. }
        | Waiting::CloseLocal { .. }
        | Waiting::Known(_)
        | Waiting::Last { .. }
        | Waiting::Sync { done: true, .. } => Some(FrameKind::Reply),
        Waiting::Connect
        | Waiting::Write { .. }
        | Waiting::Close { .. }
        | Waiting::Sync { done: false, .. } => None,
    }
}

impl Clients {
    /// Answers the ready requests at the head of a connection's queue, then schedules its next deferred request.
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
            // Send a connection's final reply only under a valid lease: if it were withheld, the close would drop it.
            let is_last = matches!(
                conn.queue.front(),
                Some(Waiting::Last { frame: Some(_), .. })
            );
            if is_last && !self.may_send(db, id, kind) {
                return;
            }
            let Some(conn) = self.conns.get_mut(&id) else {
                return;
            };
            let session = conn.session;
            self.waiting -= 1;
            let frame = match conn.queue.pop_front() {
                Some(Waiting::Read {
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
                Some(Waiting::Sync { xid, path, .. }) => Response::Sync(path).encode(xid, zxid),
                Some(Waiting::CloseLocal { xid }) => {
                    let frame = Response::Empty.encode(xid, zxid);
                    out.push(Output::ToClient { conn: id, frame });
                    self.close(id, SESSION_ENDED, out);
                    return;
                }
                Some(Waiting::Error {
                    code: ErrorCode::SessionMoved,
                    ..
                }) => {
                    self.close(id, "the session continued on another server", out);
                    return;
                }
                Some(Waiting::Error { xid, code }) => encode_error(xid, zxid, code.to_wire()),
                Some(Waiting::MultiReadError { xid, code }) => {
                    encode_multi_read_refusal(xid, zxid, code.to_wire())
                }
                Some(Waiting::Known(frame)) => frame,
                Some(Waiting::Last { frame, why }) => {
                    out.extend(frame.map(|frame| Output::ToClient { conn: id, frame }));
                    self.close(id, why, out);
                    return;
                }
                Some(Waiting::Connect | Waiting::Write { .. } | Waiting::Close { .. }) | None => {
                    return;
                }
            };
            self.send(db, id, kind, frame, out);
        }
    }

    /// Marks the oldest pending sync of a connection as complete, and sends the replies that are now ready.
    pub(crate) fn synced(&mut self, db: &Database, id: ConnId, out: &mut Outputs) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let waiting = conn.queue.iter_mut().find_map(|w| {
            if let Waiting::Sync { done, .. } = w {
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
    ) -> Option<Released> {
        self.leave_window(header);
        self.notify(db, header, changes, out);
        self.notified_cost = 0;
        let id = *self.by_session.get(&header.session)?;
        let ended = outcome == TxnOutcome::SessionClosed;
        let held = self.reply(db, id, header, outcome, out);
        if ended && self.conns.contains_key(&id) {
            self.close(id, SESSION_ENDED, out);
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
        for change in changes {
            self.tell(db, header, change, out);
        }
    }

    /// Fires the watches for one change, and notifies the watchers that have READ permission.
    fn tell(&mut self, db: &Database, header: &TxnHeader, change: &Change, out: &mut Outputs) {
        for reported in watch::fire(&mut self.watches, change) {
            out.push(Output::Event(PeerEvent::WatchesFired {
                kind: reported.event.kind,
                count: reported.conns.len() as u64,
            }));
            let frame = reported.event.encode(Some(header.zxid));
            for id in reported.conns {
                let Some(conn) = self.conns.get(&id) else {
                    continue;
                };
                let acl = reported.acl.as_deref();
                let cost = frame.len() as u64 + cost::acl_check(acl, &conn.identities);
                let may_read = acl::permits(acl, perms::READ, &conn.identities, &self.settings);
                if !self.may_notify(cost, out) {
                    self.close(id, "one transaction causes too many notifications", out);
                } else if may_read {
                    self.send(db, id, FrameKind::Notification, frame.clone(), out);
                }
            }
        }
    }

    fn reply(
        &mut self,
        db: &Database,
        id: ConnId,
        header: &TxnHeader,
        outcome: TxnOutcome,
        out: &mut Outputs,
    ) -> Option<Released> {
        let conn = self.conns.get_mut(&id)?;
        let session_txn = matches!(
            outcome,
            TxnOutcome::SessionCreated | TxnOutcome::SessionClosed
        );
        let mine = match conn.queue.front() {
            Some(Waiting::Connect) => outcome == TxnOutcome::SessionCreated,
            Some(Waiting::Write { xid, .. }) => *xid == header.xid && !session_txn,
            Some(Waiting::Close { xid }) => {
                *xid == header.xid && outcome == TxnOutcome::SessionClosed
            }
            Some(
                Waiting::Sync { .. }
                | Waiting::Read { .. }
                | Waiting::Error { .. }
                | Waiting::MultiReadError { .. }
                | Waiting::CloseLocal { .. }
                | Waiting::Known(_)
                | Waiting::Last { .. },
            )
            | None => false,
        };
        let unseen = self.bugs.resubmit_without_looking() && conn.suspended.is_some();
        if !mine || unseen {
            if !session_txn && !unseen {
                self.close_if_suspended(id, out);
            }
            return None;
        }
        let waited = conn.queue.pop_front();
        self.waiting -= 1;
        if let Some(Waiting::Write { kept, .. }) = &waited
            && self.auditor.on
        {
            self.auditor.write(conn, kept, Some(outcome.clone()), out);
        }
        if matches!(waited, Some(Waiting::Connect)) {
            return self.accept(db, id, out);
        }
        if says_moved(&outcome) {
            self.close(id, "the session continued on another server", out);
            return None;
        }
        let ended = outcome == TxnOutcome::SessionClosed;
        let frame = encode_outcome(header.xid, header.zxid, outcome);
        if ended {
            // No lease is needed to send these frames: a client that has closed its session holds no lock.
            self.flush(id, out);
            out.push(Output::ToClient { conn: id, frame });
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
    ) -> Result<Bytes, &'static str> {
        let zxid = db.last_applied().to_wire();
        if !self.takes_along(db, id, request, out) {
            return Err("the limit of watches is reached (quorate.watches.bytesMax)");
        }
        let reply = if !self.has_room_to_watch(id, request, out) {
            Err(ErrorCode::OperationTimeout)
        } else if let Some(reply) = self.answer_about_watches(id, request) {
            reply
        } else {
            let asker = Asker {
                session,
                identities,
                settings: &self.settings,
                multi_read: self.limits.multi_read,
            };
            let outcome = read(db, asker, request);
            if let Some(wanted) = outcome.watch {
                self.watches
                    .add(id, wanted.registry, Mode::Standard, wanted.path);
            }
            outcome.reply
        };
        let frame = match reply {
            Ok(response) => {
                for_each_read(request, &response, |path, bytes| {
                    self.has_read(path, bytes, out)
                });
                response.encode(xid, zxid)
            }
            Err(code) => encode_error(xid, zxid, code.to_wire()),
        };
        if self.fits_this_turn(frame.len(), out) {
            Ok(frame)
        } else {
            Err("its requests ask for too much data at once")
        }
    }

    /// Answers setWatches, addWatch, checkWatches and removeWatches. Returns `None` for any other request.
    fn answer_about_watches(
        &mut self,
        id: ConnId,
        request: &Request,
    ) -> Option<Result<Response, ErrorCode>> {
        let of_type = |kind: &i32| WatcherType::from_wire(*kind).ok_or(ErrorCode::MarshallingError);
        let found = |found: bool| found.then_some(Response::Empty).ok_or(ErrorCode::NoWatcher);
        Some(if let Request::SetWatches(carried) = request {
            match carried.cut_short {
                true => Err(ErrorCode::MarshallingError),
                false => Ok(Response::Empty),
            }
        } else if let Request::AddWatch { path, mode } = request {
            let mode = Mode::from_wire(*mode).ok_or(ErrorCode::MarshallingError);
            mode.map(|mode| {
                self.watches.add_lasting(id, mode, path);
                Response::WatchAdded
            })
        } else if let Request::CheckWatches { path, kind } = request {
            of_type(kind).and_then(|kind| found(self.watches.has(id, kind, path)))
        } else if let Request::RemoveWatches { path, kind } = request {
            of_type(kind).and_then(|kind| found(self.watches.remove(id, kind, path)))
        } else {
            return None;
        })
    }
}
