//! The request pipeline: the path of a client request from its frame to its reply.
//!
//! ```text
//! client frame -> clients (a queue per connection) --read--> read (applied tree) --> reply
//!                    |
//!                  write
//!                    v
//!   leader: prep (tree + outstanding changes -> txn) -> broadcast -> commit -> apply
//!   learner: REQUEST to the leader ........................ COMMIT or INFORM -> apply
//!                                                                               |
//!         clients: watch events first, then the reply, then the queued reads <--+
//! ```
//!
//! Auth packets and SASL tokens take effect without waiting for earlier replies, so that the requests behind them run
//! with the new identity. Their own replies are still sent in queue order.

pub(crate) mod acl;
pub(crate) mod auth;
pub(crate) mod clients;
pub(crate) mod cost;
mod guard;
pub(crate) mod older_releases;
pub(crate) mod outstanding;
pub(crate) mod prep;
mod quota;
pub(crate) mod read;
