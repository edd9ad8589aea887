//! The values of the `limit` label of `zk_limit_reached_total`.

use super::LabelValue;

/// A server limit that is counted in `zk_limit_reached_total` each time it is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// `maxCnxns` was reached, so a client connection is refused.
    Connections,
    /// `maxClientCnxns` was reached for an IP address, so a client connection is refused.
    ConnectionsPerAddress,
    /// The connection throttle (`connection_throttle_*`) refused a client connection.
    ConnectionRate,
    /// A connection sent no connect request within `nio.sessionlessCnxnTimeout`, so it is closed.
    SessionlessTime,
    /// `netty.server.outstandingHandshake.limit` was reached, so a TLS handshake is refused.
    Handshakes,
    /// A connection has the maximum of requests in progress or behind unread replies, so the server pauses reading from it.
    ConnectionRequests,
    /// `globalOutstandingLimit` or the budget for requests was reached, so the server pauses reading from a connection.
    OutstandingRequests,
    /// `request_throttle_max_requests` was reached, so a request waits.
    Throttle,
    /// A request exceeded `jute.maxbuffer`, so its connection is closed.
    RequestSize,
    /// A transaction could exceed `jute.maxbuffer` plus `jute.maxbuffer.extrasize`, so the write is refused.
    TransactionSize,
    /// A single reply would exceed `quorate.replies.bytesMax`, so the read is refused.
    ReplySize,
    /// The ACL checks and quota recounts of a multi would take too long, so the multi is refused.
    RequestWork,
    /// A connection added too many authenticated identities, so it is closed.
    Identities,
    /// `largeRequestMaxBytes` was reached, so the connection that sent a large request is closed.
    LargeRequests,
    /// A client has stopped reading, so its connection is closed.
    UnreadReplies,
    /// `quorate.hold.requestsMax` was reached during a leader change, so a client connection that waits for the new
    /// leader is closed.
    HoldRequests,
    /// `quorate.hold.bytesMax` was reached during a leader change, so a client connection that waits for the new leader
    /// is closed.
    HoldBytes,
    /// A leader change outlasted `quorate.hold.timeMaxMs`, so a client connection that waits for the new leader is
    /// closed.
    HoldTime,
    /// The admin port has its maximum number of connections, so an idle connection is evicted.
    AdminConnections,
    /// A quorum or election port has too many connections, so an idle one is evicted or the new one is refused.
    PeerConnections,
    /// Only the file descriptors reserved for the log, snapshots and peers remain, so a connection is closed.
    Descriptors,
    /// Slow clients, or the frames of one input, exceeded what `quorate.replies.bytesMax` allows, so a connection is closed.
    RepliesBytes,
    /// `quorate.watches.bytesMax` was reached, so a new watch is refused.
    WatchesBytes,
    /// `quorate.sessions.max` was reached, so a new session is refused.
    Sessions,
    /// The maximum number of snapshot downloads is in progress, so another download is refused.
    SnapshotDownloads,
    /// The per-namespace metrics track their maximum number of namespaces, so a new namespace is not counted.
    MetricLabels,
    /// The data would exceed the memory of a quorum, so the write is refused.
    DataMemory,
    /// The data or the log would exceed the volumes of a quorum, so the write is refused.
    DataDisk,
}

impl LabelValue for Limit {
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
        Self::DataMemory,
        Self::DataDisk,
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
            Self::DataMemory => "data_memory",
            Self::DataDisk => "data_disk",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The manual page that must list every limit.
    const PAGE: &str = include_str!("../../../../docs/reference/limits.md");

    #[test]
    fn docs_table_has_row_for_each_limit() {
        let rows = PAGE.lines().filter(|line| line.starts_with("| "));
        let last_cells = rows.filter_map(|row| row.strip_suffix(" |")?.rsplit(" | ").next());
        let labels = last_cells.flat_map(|cell| cell.split(", "));
        let listed: std::collections::BTreeSet<&str> =
            labels.map(|label| label.trim_matches('`')).collect();
        for limit in Limit::ALL {
            assert!(listed.contains(limit.name()), "{limit:?}");
        }
    }
}
