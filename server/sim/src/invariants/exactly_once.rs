//! Exactly once: a client request produces at most one transaction, and only while its session is open.
//!
//! As in Apache ZooKeeper (`PrepRequestProcessor`, `SessionTrackerImpl`), every write carries its session id and xid,
//! and no write of a session takes effect after its `closeSession`.
//!
//! After a connection loss, a client can sync and read to find out whether its write was committed, and retry if not. A
//! write that was not visible at that sync must therefore never be committed later.

use std::collections::BTreeMap;

use zk_wire::txn::{Txn, TxnBody};
use zk_wire::{SessionId, Xid, Zxid};

use super::{CheckResult, ensure};

const NAME: &str = "exactly once";

/// Tracks the requests and sessions that appear in the committed history.
#[derive(Debug, Default)]
pub(crate) struct ExactlyOnce {
    requests: BTreeMap<(SessionId, Xid), Zxid>,
    /// For each session, the xid of its last request that had an effect.
    newest: BTreeMap<SessionId, Xid>,
    ended: BTreeMap<SessionId, Zxid>,
    /// For each session, the first xid of the latest connection on which it synced, and the zxid of the first sync
    /// reply on that connection.
    first_syncs: BTreeMap<SessionId, (Xid, Zxid)>,
    begun: BTreeMap<SessionId, Zxid>,
    /// Whether local sessions are enabled, so that a session may write before its `createSession` is committed.
    pub local_sessions: bool,
    /// Whether clients restart their xids on each connection, so that an xid does not identify a request.
    pub resets_xids: bool,
}

impl ExactlyOnce {
    /// Checks that a newly committed transaction repeats no request and belongs to an open session, and records it.
    pub(crate) fn committed(&mut self, txn: &Txn) -> CheckResult {
        let (session, xid, zxid) = (txn.header.session, txn.header.xid, txn.header.zxid);
        if session == SessionId::NONE {
            return Ok(());
        }
        match &txn.body {
            TxnBody::CreateSession { .. } => {
                let first = *self.begun.entry(session).or_insert(zxid);
                return ensure(first == zxid, NAME, || {
                    format!("session {session} begins at {first} and again at {zxid}")
                });
            }
            // Error transactions have no effect, so they may follow the close of their session.
            body if is_error_only(body) => {}
            TxnBody::Error { .. } => {}
            // A duplicate `closeSession` is allowed: an earlier request may have been queued on another server. Apache
            // does not check that the session is open either.
            TxnBody::CloseSession { .. } if self.ended.contains_key(&session) => return Ok(()),
            TxnBody::CloseSession { .. }
            | TxnBody::Create(_)
            | TxnBody::Delete { .. }
            | TxnBody::SetData { .. }
            | TxnBody::SetAcl { .. }
            | TxnBody::Check { .. }
            | TxnBody::Multi(_) => {
                let ended = self.ended.get(&session);
                ensure(
                    ended.is_none() && (self.local_sessions || self.begun.contains_key(&session)),
                    NAME,
                    || format!("{zxid} is of session {session}, which is not alive ({ended:?})"),
                )?;
            }
        }
        if matches!(txn.body, TxnBody::CloseSession { .. }) {
            self.ended.insert(session, zxid);
        }
        // Transactions that the ensemble issues for a session, such as its expiry, have no client xid.
        if xid.0 > 0 && !self.resets_xids {
            self.check_order(txn)?;
            self.check_no_late_commit(txn)?;
            let first = *self.requests.entry((session, xid)).or_insert(zxid);
            ensure(first == zxid, NAME, || {
                format!("request {xid} of session {session} is both {first} and {zxid}")
            })?;
        }
        Ok(())
    }

    /// Checks that a session's requests take effect in xid order, even across connections.
    fn check_order(&mut self, txn: &Txn) -> CheckResult {
        let closes = matches!(txn.body, TxnBody::CloseSession { .. });
        // As in Apache, `closeSession` is accepted even from a server that the client has since left, so it may be out of order.
        if is_error_only(&txn.body) || closes {
            return Ok(());
        }
        let (session, xid, zxid) = (txn.header.session, txn.header.xid, txn.header.zxid);
        let newest = self.newest.insert(session, xid).unwrap_or_default();
        ensure(newest <= xid, NAME, || {
            format!("{zxid} is request {xid} of session {session}, which had {newest} before")
        })
    }

    /// Records a sync reply at `zxid` on the session's connection whose first xid is `first`.
    pub(crate) fn synced(&mut self, session: SessionId, first: Xid, zxid: Zxid) {
        let settled = self.first_syncs.entry(session).or_insert((first, zxid));
        if settled.0 != first {
            *settled = (first, zxid);
        }
    }

    /// Checks that a write from an earlier connection is not committed after a sync on a newer connection showed it to
    /// be absent.
    fn check_no_late_commit(&self, txn: &Txn) -> CheckResult {
        let (session, xid, zxid) = (txn.header.session, txn.header.xid, txn.header.zxid);
        let closes = matches!(txn.body, TxnBody::CloseSession { .. });
        let Some((first, seen)) = self.first_syncs.get(&session).filter(|_| !closes) else {
            return Ok(());
        };
        ensure(
            xid >= *first || zxid <= *seen || is_error_only(&txn.body),
            NAME,
            || {
                format!(
                    "{zxid} is request {xid} of session {session}, whose client has looked at {seen} \
                     on the connection that began with {first} and not found it"
                )
            },
        )
    }

    /// Returns the zxid of the committed transaction that closed `session`.
    pub(crate) fn ended(&self, session: SessionId) -> Option<Zxid> {
        self.ended.get(&session).copied()
    }

    /// Whether the request `xid` of `session` has a committed transaction.
    pub(crate) fn is_committed(&self, session: SessionId, xid: Xid) -> bool {
        self.requests.contains_key(&(session, xid))
    }
}

/// Whether a transaction only records an error: an error transaction or a failed multi.
fn is_error_only(body: &TxnBody) -> bool {
    if let TxnBody::Multi(bodies) = body {
        return bodies.iter().all(is_error_only);
    }
    matches!(body, TxnBody::Error { .. })
}

#[cfg(test)]
mod tests {
    use zk_wire::txn::CreateKind;

    use super::*;
    use crate::oracle::tests::{create, txn};

    fn begun() -> ExactlyOnce {
        let mut once = ExactlyOnce::default();
        let open = TxnBody::CreateSession { timeout_ms: 5 };
        once.committed(&txn(1, open)).unwrap();
        once
    }

    #[test]
    fn detects_one_request_committed_twice() {
        let mut once = begun();
        let first = txn(2, create("/a", CreateKind::Persistent));
        let mut second = txn(3, create("/b", CreateKind::Persistent));
        second.header.xid = first.header.xid;
        once.committed(&first).unwrap();
        assert!(once.committed(&second).is_err());
    }

    #[test]
    fn detects_an_old_connections_write_committed_after_the_clients_sync() {
        let mut once = begun();
        let (session, z) = (SessionId(1), |counter| {
            Zxid::new(zk_wire::Epoch(1), counter)
        });
        let late = || {
            let mut late = txn(3, create("/a", CreateKind::Persistent));
            late.header.xid = Xid(4);
            late
        };
        once.synced(session, Xid(5), z(3));
        assert!(
            once.committed(&late()).is_ok(),
            "it was there when the client looked"
        );
        let mut once = begun();
        once.synced(session, Xid(5), z(2));
        assert!(once.committed(&late()).is_err());
        let mut once = begun();
        once.synced(session, Xid(4), z(2));
        assert!(
            once.committed(&late()).is_ok(),
            "it is of the present connection"
        );
    }

    #[test]
    fn detects_a_write_committed_after_its_session_closed() {
        let mut once = begun();
        once.committed(&txn(2, TxnBody::CloseSession { paths: None }))
            .unwrap();
        assert!(once.ended(SessionId(1)).is_some());
        assert!(
            once.committed(&txn(3, create("/a", CreateKind::Ephemeral)))
                .is_err()
        );
    }
}
