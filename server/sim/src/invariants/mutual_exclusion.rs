//! Mutual exclusion, as clients see it: no lock is released by an expiry while its holder still relies on it.
//!
//! A lock is an ephemeral node whose creation the client saw succeed. The client holds it until its library reports a
//! disconnect: when the connection closes, or after two thirds of the session timeout without a frame. The expiry is the
//! first moment at which a rival can take the lock, so the check does not wait for one.
//!
//! No server can bound how long the network delays a frame that it has sent. A delay beyond a thirtieth of the timeout is
//! not counted.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::txn::{Txn, TxnBody};
use zk_wire::{SessionId, Xid, Zxid};

use super::{CheckResult, ensure};
use crate::oracle::Oracle;
use crate::queue::Us;

const NAME: &str = "mutual exclusion";

/// A frame that a client has received in its session.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Heard {
    pub session: SessionId,
    pub timeout_us: Us,
    pub sent_at: Us,
}

/// Who relies on which lock.
#[derive(Debug, Default)]
pub(crate) struct Locks {
    pub now: Us,
    acquired: BTreeMap<SessionId, BTreeSet<String>>,
    /// For each connected client: its session, and when its read timeout fires.
    connected: BTreeMap<u8, (SessionId, Us)>,
    /// A lock that each expired session has lost.
    lost: BTreeMap<SessionId, String>,
}

impl Locks {
    /// A client has seen the creation of an ephemeral node succeed.
    pub(crate) fn acquired(&mut self, session: SessionId, path: &str) {
        let paths = self.acquired.entry(session).or_default();
        paths.insert(path.to_owned());
    }

    /// A frame restarts the read timeout of a client. With `connects`, the library reports that it is connected again.
    pub(crate) fn heard(&mut self, client: u8, heard: Heard, connects: bool) -> CheckResult {
        let arrived = self.now.min(heard.sent_at + heard.timeout_us / 30);
        let until = arrived + heard.timeout_us * 2 / 3;
        self.connected.insert(client, (heard.session, until));
        match connects {
            true => self.check(heard.session),
            false => Ok(()),
        }
    }

    /// The library of a client reports a disconnect.
    pub(crate) fn disconnected(&mut self, client: u8) {
        self.connected.remove(&client);
    }

    /// A transaction is committed after `before`.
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
        // A close that the client asks for has its request number.
        if txn.header.xid == Xid(0) {
            self.lost
                .extend(acquired.into_iter().find(owns).map(|path| (session, path)));
        }
        self.check(session)
    }

    fn check(&self, session: SessionId) -> CheckResult {
        let holder = self.connected.iter().find(|(_, (of, _))| *of == session);
        let (Some(path), Some((client, (_, until)))) = (self.lost.get(&session), holder) else {
            return Ok(());
        };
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

    /// The holder of a lock hears a frame at time 0, with a timeout of 3 s. Its session expires at `expires_at`.
    fn expire(expires_at: Us, disconnects: bool) -> CheckResult {
        let (mut locks, mut oracle) = (Locks::default(), Oracle::default());
        let lock = txn(1, create("/lock", CreateKind::Ephemeral));
        oracle.apply(&lock);
        let session = lock.header.session;
        locks.acquired(session, "/lock");
        let heard = Heard {
            session,
            timeout_us: 3_000_000,
            sent_at: 0,
        };
        locks.heard(1, heard, true)?;
        if disconnects {
            locks.disconnected(1);
        }
        locks.now = expires_at;
        let mut expiry = txn(2, TxnBody::CloseSession { paths: None });
        expiry.header.xid = Xid(0);
        locks.committed(&expiry, lock.header.zxid, &oracle)
    }

    #[test]
    fn an_expiry_before_the_read_timeout_of_a_connected_holder_is_found() {
        assert_eq!(expire(1_999_999, false).unwrap_err().invariant, NAME);
        assert_eq!(expire(2_000_000, false), Ok(()));
        assert_eq!(expire(1, true), Ok(()));
    }
}
