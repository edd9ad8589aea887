//! The limits of a server, for the counter of those that were reached.

use super::Kind;

/// A limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// `maxCnxns`: a connection is refused.
    Connections,
    /// `maxClientCnxns`: a connection is refused.
    ConnectionsPerAddress,
    /// `connection_throttle_*`: a connection is refused.
    ConnectionRate,
    /// `nio.sessionlessCnxnTimeout`: a connection asked for no session.
    SessionlessTime,
    /// `netty.server.outstandingHandshake.limit`: a TLS handshake is refused.
    Handshakes,
    /// Requests of one connection under way: it is not read for a while.
    ConnectionRequests,
    /// `globalOutstandingLimit`: a connection is not read for a while.
    OutstandingRequests,
    /// `request_throttle_max_requests`: a request waits.
    Throttle,
    /// `jute.maxbuffer`: a connection closes.
    RequestSize,
    /// `jute.maxbuffer` and its `extrasize`: a write is refused.
    TransactionSize,
    /// `quorate.replies.bytesMax`, for one reply: a read is refused.
    ReplySize,
    /// ACL checks and quota recounts of one multi: it is refused.
    RequestWork,
    /// Identities of one connection: it closes.
    Identities,
    /// `largeRequestMaxBytes`: a connection closes.
    LargeRequests,
    /// Replies that a client does not read: its connection closes.
    UnreadReplies,
    /// `quorate.hold.requestsMax`: a connection that is held closes.
    HoldRequests,
    /// `quorate.hold.bytesMax`: the same.
    HoldBytes,
    /// `quorate.hold.timeMaxMs`: the same.
    HoldTime,
    /// Connections of the admin port: one more is refused, or the one that was silent for longest closes.
    AdminConnections,
    /// Connections of strangers at the ports for servers: one more is refused.
    PeerConnections,
    /// File descriptors that are kept for log, snapshots and other servers: a connection is refused.
    Descriptors,
    /// `quorate.replies.bytesMax`: the connection that reads least closes.
    RepliesBytes,
    /// `quorate.watches.bytesMax`: a watch is refused.
    WatchesBytes,
    /// `quorate.sessions.max`: a new session is refused.
    Sessions,
    /// Snapshots that are sent at once: one more is refused.
    SnapshotDownloads,
    /// Namespaces that metrics tell of: one more is left out.
    MetricLabels,
}

impl Kind for Limit {
    const LABEL: &'static str = "limit";
    const ALL: &'static [Self] = &[
        Self::Connections,
        Self::ConnectionsPerAddress,
        Self::ConnectionRate,
        Self::SessionlessTime,
        Self::Handshakes,
        Self::ConnectionRequests,
        Self::OutstandingRequests,
        Self::Throttle,
        Self::RequestSize,
        Self::TransactionSize,
        Self::ReplySize,
        Self::RequestWork,
        Self::Identities,
        Self::LargeRequests,
        Self::UnreadReplies,
        Self::HoldRequests,
        Self::HoldBytes,
        Self::HoldTime,
        Self::AdminConnections,
        Self::PeerConnections,
        Self::Descriptors,
        Self::RepliesBytes,
        Self::WatchesBytes,
        Self::Sessions,
        Self::SnapshotDownloads,
        Self::MetricLabels,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::ConnectionsPerAddress => "connections_per_address",
            Self::ConnectionRate => "connection_rate",
            Self::SessionlessTime => "sessionless_time",
            Self::Handshakes => "handshakes",
            Self::ConnectionRequests => "connection_requests",
            Self::OutstandingRequests => "outstanding_requests",
            Self::Throttle => "throttle",
            Self::RequestSize => "request_size",
            Self::TransactionSize => "transaction_size",
            Self::ReplySize => "reply_size",
            Self::RequestWork => "request_work",
            Self::Identities => "identities",
            Self::LargeRequests => "large_requests",
            Self::UnreadReplies => "unread_replies",
            Self::HoldRequests => "hold_requests",
            Self::HoldBytes => "hold_bytes",
            Self::HoldTime => "hold_time",
            Self::AdminConnections => "admin_connections",
            Self::PeerConnections => "peer_connections",
            Self::Descriptors => "descriptors",
            Self::RepliesBytes => "replies_bytes",
            Self::WatchesBytes => "watches_bytes",
            Self::Sessions => "sessions",
            Self::SnapshotDownloads => "snapshot_downloads",
            Self::MetricLabels => "metric_labels",
        }
    }
}
