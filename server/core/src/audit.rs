//! Entries of the audit log: which client requested which operation, and the result.
//!
//! Quorate audits the same events as Apache ZooKeeper 3.9. A write is logged by the server that its client is connected
//! to, when the reply is sent. Ephemeral nodes that are deleted with their session are logged by every server.

use bytes::Bytes;
use zk_wire::SessionId;
use zk_wire::client::OpCode;

use crate::db::TxnOutcome;

/// One entry of the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuditEntry {
    /// A client requested a write.
    Write {
        /// The client that sent the request.
        client: AuditedClient,
        /// The opcode of the request.
        op: OpCode,
        /// The encoded request body, as the client sent it.
        body: Bytes,
        /// The result of the write; `None` if the connection closed before the result was known.
        outcome: Option<TxnOutcome>,
    },
    /// A client attempted to authenticate.
    Login {
        /// The client, with the user names that it has authenticated as.
        client: AuditedClient,
        /// The authentication scheme that the client named; `None` if it named none.
        scheme: Option<String>,
        /// Whether authentication succeeded.
        succeeded: bool,
    },
    /// An ephemeral node was deleted because its session ended.
    EphemeralDeleted {
        /// The session that owned the node.
        session: SessionId,
        /// Path of the node.
        path: String,
    },
}

/// The client to which an audit entry is attributed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditedClient {
    /// The client's session.
    pub session: SessionId,
    /// The client's authenticated user names, comma-separated; empty if there are none.
    pub users: String,
    /// The client's IP address, without the port.
    pub ip: String,
}
