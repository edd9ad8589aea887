//! What an audit log is made of: who asked for what, and what came of it.
//!
//! The same things are logged as by Apache ZooKeeper 3.9: a write by the server that its client is connected to,
//! when it is answered, and ephemerals that go with their session by every server.

use bytes::Bytes;
use zk_wire::SessionId;
use zk_wire::client::OpCode;

use crate::db::TxnOutcome;

/// One entry of the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Audited {
    /// A client asked for a write.
    Write {
        /// The client that asked.
        who: Asker,
        /// The operation.
        op: OpCode,
        /// Its body, as the client sent it.
        body: Bytes,
        /// What came of it; `None`: the connection closed before that was known.
        outcome: Option<TxnOutcome>,
    },
    /// A client said who it is.
    Login {
        /// Who asks; its names are those that it proved.
        who: Asker,
        /// How, as the client says it; `None`: it does not.
        scheme: Option<String>,
        /// Whether it proved it.
        proven: bool,
    },
    /// An ephemeral went with its session.
    EphemeralGone {
        /// The session that owned it.
        session: SessionId,
        /// Path of the node.
        path: String,
    },
}

/// Who asks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Asker {
    /// Its session.
    pub session: SessionId,
    /// Its names, with commas between them; empty: none.
    pub users: String,
    /// Its address, without the port.
    pub ip: String,
}
