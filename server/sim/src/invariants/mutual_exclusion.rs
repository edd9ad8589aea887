//! Mutual exclusion from the client's point of view: a session expiry never releases a lock while its holder still
//! relies on it.
//!
//! A lock is an ephemeral node whose creation was acknowledged to the client. The client relies on it until its library
//! reports a disconnect, either when the connection closes or after two thirds of the session timeout without a frame.
//! Another client could take the lock as soon as the session expires, so the check does not wait for that to happen.
//!
//! Silence does not stop a busy kazoo client or an idle ClickHouse in time (`client/timers.rs`), so their server must
//! also have closed the connection. As docs/internals/safety.md states, a server is excused if it is paused, down, or
//! cut off from the client.
//!
//! A server cannot limit how long the network delays a frame, so delay beyond a thirtieth of the session timeout is
//! ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use zk_wire::txn::{Txn, TxnBody};
use zk_wire::{SessionId, Xid, Zxid};

use super::{CheckResult, ensure};
use crate::endpoint::StreamId;
use crate::oracle::Oracle;
use crate::queue::Us;

pub(crate) const NAME: &str = "mutual exclusion";

/// The session and send time of a frame that a client has received.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReceivedFrame {
    pub session: SessionId,
    pub timeout_us: Us,
    pub sent_at: Us,
    /// The connection that the server must close before the session expires. Set if the client's
    /// library would not time out by then.
    pub needs_close: Option<StreamId>,
}

/// Tracks which sessions hold locks and how long their clients will keep relying on them.
#[derive(Debug, Default)]
pub(crate) struct Locks {
    pub now: Us,
    acquired: BTreeMap<SessionId, BTreeSet<String>>,
    /// For each connected client, its last frame and the time at which its read timeout fires.
    connected: BTreeMap<u8, (ReceivedFrame, Us)>,
    /// Connections that must be closed by now, each with its client and its last frame.
    must_be_closed: Vec<(StreamId, u8, ReceivedFrame)>,
    /// For each session that expired while holding locks, the path of one of those locks.
    lost: BTreeMap<SessionId, String>,
}

impl Locks {
    /// Records that a client received the acknowledgement of an ephemeral create.
    pub(crate) fn acquired(&mut self, session: SessionId, path: &str) {
        let paths = self.acquired.entry(session).or_default();
        paths.insert(path.to_owned());
    }

    /// Restarts a client's read timeout. `connects` is true for a connect response, after which the client relies on
    /// its locks again.
    pub(crate) fn on_frame(
        &mut self,
        client: u8,
        heard: ReceivedFrame,
        connects: bool,
    ) -> CheckResult {
        let arrived = self.now.min(heard.sent_at + heard.timeout_us / 30);
        let until = arrived + heard.timeout_us * 2 / 3;
        self.connected.insert(client, (heard, until));
        match connects {
            true => self.check(heard.session),
            false => Ok(()),
        }
    }

    /// Records that the client's library reported a disconnect, so the client no longer relies on its locks.
    pub(crate) fn disconnected(&mut self, client: u8) {
        self.connected.remove(&client);
    }

    /// Checks a newly committed transaction, whose predecessor is `before`, for an expiry that releases a lock still in
    /// use.
    pub(crate) fn committed(&mut self, txn: &Txn, before: Zxid, oracle: &Oracle) -> CheckResult {
        let session = txn.header.session;
        if !matches!(txn.body, TxnBody::CloseSession { .. }) {
            return Ok(());
        }
        let acquired = self.acquired.remove(&session).unwrap_or_default();
        let owns = |path: &String| {
            oracle
                .node(path, before)
                .is_some_and(|n| n.owner == session)
        };
        // Xid 0 marks an expiry. A close requested by the client carries the request's xid.
        if txn.header.xid == Xid(0) {
            self.lost
                .extend(acquired.into_iter().find(owns).map(|path| (session, path)));
        }
        self.check(session)
    }

    /// Checks that a running server has closed the connection of each client whose lock was just released by an expiry.
    /// The check applies only if the server heard from the client in the period passed to `is_open`. That period excludes
    /// the last twentieth of the session timeout, which a server needs to react.
    pub(crate) fn check_closed(
        &mut self,
        is_open: impl Fn(StreamId, Range<Us>) -> bool,
    ) -> CheckResult {
        self.must_be_closed.drain(..).try_for_each(|(stream, client, heard)| { let ago = |twentieths: u64| self.now.saturating_sub(heard.timeout_us * twentieths / 20); ensure(!is_open(stream, ago(15)..ago(1)), NAME, || { let session = heard.session;
format!("session {session} has expired, but client {client} holds its lock until its server closes the connection") })})
    }

    fn check(&mut self, session: SessionId) -> CheckResult {
        let holder = self
            .connected
            .iter()
            .find(|(_, (of, _))| of.session == session);
        let (Some(path), Some((client, (heard, until)))) = (self.lost.get(&session), holder) else {
            return Ok(());
        };
        self.must_be_closed
            .extend(heard.needs_close.map(|stream| (stream, *client, *heard)));
        ensure(*until <= self.now, NAME, || {
            format!(
                "session {session} has expired and {path} is free, but client {client} holds it for another {} ms",
                (until - self.now) / 1_000
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::txn::CreateKind;

    use super::*;
    use crate::oracle::tests::{create, txn};

    /// Runs the check for a lock holder with a 3 s timeout that receives a frame at time 0 and whose session expires at
    /// `expires_at`.
    fn expire(expires_at: Us, disconnects: bool, needs_close: Option<StreamId>) -> CheckResult {
        let (mut locks, mut oracle) = (Locks::default(), Oracle::default());
        let lock = txn(1, create("/lock", CreateKind::Ephemeral));
        oracle.apply(&lock);
        let session = lock.header.session;
        locks.acquired(session, "/lock");
        let heard = ReceivedFrame {
            session,
            timeout_us: 3_000_000,
            sent_at: 0,
            needs_close,
        };
        locks.on_frame(1, heard, true)?;
        if disconnects {
            locks.disconnected(1);
        }
        locks.now = expires_at;
        let mut expiry = txn(2, TxnBody::CloseSession { paths: None });
        expiry.header.xid = Xid(0);
        locks.committed(&expiry, lock.header.zxid, &oracle)?;
        locks.check_closed(|stream, _| stream == StreamId(1))
    }

    #[test]
    fn detects_session_expiry_before_the_read_timeout_of_a_connected_lock_holder() {
        assert_eq!(expire(1_999_999, false, None).unwrap_err().invariant, NAME);
        assert_eq!(expire(2_000_000, false, None), Ok(()));
        assert_eq!(expire(1, true, None), Ok(()));
    }

    #[test]
    fn detects_session_expiry_while_a_lock_holder_without_a_read_timeout_is_still_connected() {
        let (open, closed) = (Some(StreamId(1)), Some(StreamId(2)));
        assert_eq!(expire(3_000_000, false, open).unwrap_err().invariant, NAME);
        assert_eq!(expire(3_000_000, false, closed), Ok(()));
        assert_eq!(expire(3_000_000, true, open), Ok(()));
    }
}
