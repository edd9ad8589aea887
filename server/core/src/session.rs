//! Client sessions: their ids, their expiry, and the server that owns each.
//!
//! A session outlives its connections: a client may reconnect to any server and keep its ephemeral nodes. Locks are
//! built on those nodes, so a session must end if its client dies, but not while the client still believes that it
//! holds a lock. A client's writes must also stay in order when it moves from one server to another.
//!
//! # Global sessions
//!
//! The client's server picks the session id without coordination ([`SessionIds`]). A createSession transaction adds the
//! id and timeout to the replicated database, and a closeSession transaction removes the session together with its
//! ephemeral nodes. Deadlines and owners are not replicated. Only the leader tracks them, in its [`SessionTracker`].
//!
//! Every request or ping *touches* its session, which postpones the deadline. Learners report their touches to the
//! leader in ping replies and lease renewals. Deadlines are rounded up to a tick (`expiry.rs`). When one passes, the
//! leader marks the session as closing, refuses its further writes, and proposes the closeSession. A new leader gives
//! every session its full timeout, so time without a leader does not count.
//!
//! # Owners and moves
//!
//! The leader accepts a session's writes from one server only, its [`Owner`]. Writes from another server fail with
//! `SessionMoved` ([`SessionCheck`]), which rejects stale requests that were delayed on an old connection. As in Apache,
//! closeSession is exempt.
//!
//! A reconnect makes the new server the owner. That server answers the client only after a sync, so every write of the
//! earlier connections has been applied there or will be refused. A new leader knows no owners, and assigns each at the
//! session's first write or reconnect. That alone would not stop a connection that has outlived the old leader, so
//! reconnects are also recorded in the memory of a quorum ([`MoveTable`], `request/clients/suspension.rs`).
//!
//! # Local sessions
//!
//! With `localSessionsEnabled`, and in read-only mode, a new session exists only on the client's server
//! ([`LocalSessions`]) and costs no transaction. That server expires it by its own clock, and drops it after a leader
//! change unless its connection resumes.
//!
//! A local session cannot move or own ephemeral nodes. With `localSessionsUpgradingEnabled`, creating an
//! ephemeral node first upgrades it to a global session with the same id.
//!
//! # Invariants
//!
//! - Only the leader expires a global session, and only by a transaction. All servers delete its ephemeral nodes at the
//!   same zxid.
//! - Under one leader, a closing session is never revived by a touch or reconnect.
//! - A touch never moves a deadline earlier, because a lease may depend on it. Only a reconnect may, since the client
//!   has then abandoned its earlier connection.
//! - A reconnect cannot raise the timeout of a global session above the value in its createSession, which is all that
//!   the next leader knows.
//!
//! # Not covered
//!
//! Expiry alone does not guarantee that a client notices a disconnect before its locks are released. Session leases do
//! (`request/clients/lease.rs`), under the timing assumption in `docs/internals/safety.md`. The connect handshake is in
//! `peer/clients.rs`. Session passwords are derived from the id, as in Apache, and are not stored.

mod check;
mod expiry;
mod ids;
mod local;
mod moves;
mod tracker;

pub(crate) use check::{LocalSessionInfo, SessionCheck};
pub(crate) use ids::SessionIds;
pub(crate) use local::LocalSessions;
pub(crate) use moves::MoveTable;
pub(crate) use tracker::{Owner, SessionTracker, grace_max_ms};
