//! The reasons why a client connection closes, and how they are logged.
//!
//! Normal disconnects are logged at debug level. When the server rejects or closes a connection, it logs one line with
//! the client's address, the reason, and the setting that controls it. Clients reconnect at once, so repeated lines are
//! aggregated.

use std::fmt::{self, Display, Formatter};
use std::net::SocketAddr;
use std::sync::LazyLock;

use quorate_observability::repeated::RateLimitedLog;
use tracing::debug;

static CLOSED: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("clients disconnected"));

/// Logs that the server is closing a client's connection. Must be called from within the Tokio runtime.
pub(crate) fn log_closed(address: SocketAddr, why: impl Display) {
    let line = format_args!("client {address} is disconnected: {why}");
    CLOSED.info(Some(address.ip()), line);
}

/// The reason why a client connection closed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CloseReason {
    /// The client disconnected or was served completely, or the reason has already been logged. Logged at debug level.
    Normal(String),
    /// The server closed the connection. Logged at info level.
    ByServer(String),
    /// Like `Normal`, but the bytes that the kernel still holds for the client must be discarded.
    Reset(String),
}

impl CloseReason {
    pub(super) fn normal(why: impl Into<String>) -> Self {
        Self::Normal(why.into())
    }

    pub(super) fn by_server(why: impl Into<String>) -> Self {
        Self::ByServer(why.into())
    }

    /// Appends `what` to the text of the close reason.
    pub(super) fn with_detail(self, what: &str) -> Self {
        match self {
            Self::Normal(why) => Self::Normal(format!("{why}; {what}")),
            Self::ByServer(why) => Self::ByServer(format!("{why}; {what}")),
            Self::Reset(why) => Self::Reset(format!("{why}; {what}")),
        }
    }

    /// Logs the close reason for the client at `address`.
    pub(super) fn log(&self, address: SocketAddr) {
        match self {
            Self::Normal(why) | Self::Reset(why) => debug!("client {address}: {why}"),
            Self::ByServer(why) => log_closed(address, why),
        }
    }
}

impl Display for CloseReason {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (Self::Normal(why) | Self::ByServer(why) | Self::Reset(why)) = self;
        f.write_str(why)
    }
}

/// Recognizes TLS or a text protocol from the first four bytes of a connection, which were not a valid frame length,
/// and returns a close reason that explains the mistake.
pub(super) fn detect_other_protocol(head: [u8; 4]) -> Option<CloseReason> {
    if matches!(head, [0x16, 3, ..]) {
        let why = "it uses TLS on a port without TLS (secureClientPort, client.portUnification)";
        return Some(CloseReason::by_server(why));
    }
    let text = std::str::from_utf8(&head).ok()?;
    let is_text = text.chars().all(|c| c.is_ascii_graphic() || c == ' ');
    is_text.then(|| {
        let why = format!(
            "{text:?} is neither a four-letter word nor the beginning of a ZooKeeper request"
        );
        CloseReason::ByServer(why)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_tls_and_unknown_words_are_detected_from_first_four_bytes() {
        for (head, expected) in [
            (*b"GET ", Some("\"GET \"")),
            (*b"helo", Some("\"helo\"")),
            ([0x16, 3, 1, 2], Some("secureClientPort")),
            ([0x7f, 0xff, 0xff, 0xff], None),
            ([0, 0x50, 0, 0], None),
        ] {
            let found = detect_other_protocol(head).map(|ending| ending.to_string());
            let as_expected = match (&found, expected) {
                (Some(found), Some(expected)) => found.contains(expected),
                (found, expected) => found.is_none() && expected.is_none(),
            };
            assert!(as_expected, "{head:?}: {found:?}");
        }
    }
}
