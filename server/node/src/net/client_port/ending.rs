//! Why the connection of a client ends, and what the log says of it.
//!
//! Nobody looks for a client that left as it wished. Whoever was turned away or closed is looked for, in the log of
//! the server: there is one line with its address, the reason, and the key that changes it. Clients come back at
//! once, so the lines are summed up.

use std::fmt::{self, Display, Formatter};
use std::net::SocketAddr;
use std::sync::LazyLock;

use tracing::debug;

use crate::observability::repeated::Repeated;

static CLOSED: LazyLock<Repeated> = LazyLock::new(|| Repeated::new("clients disconnected"));

/// Tells that this server closes the connection of a client. Only tasks of the runtime may call this.
pub(crate) fn tell_closed(address: SocketAddr, why: impl Display) {
    let line = format_args!("client {address} is disconnected: {why}");
    CLOSED.info(Some(address.ip()), line);
}

/// Why a connection ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Ending {
    /// The client is gone or has what it wanted, or the log tells the reason already.
    Usual(String),
    /// This server closes it.
    Closed(String),
}

impl Ending {
    pub(super) fn usual(why: impl Into<String>) -> Self {
        Self::Usual(why.into())
    }

    pub(super) fn closed(why: impl Into<String>) -> Self {
        Self::Closed(why.into())
    }

    /// The same, with what happened on the way.
    pub(super) fn and(self, what: &str) -> Self {
        match self {
            Self::Usual(why) => Self::Usual(format!("{why}; {what}")),
            Self::Closed(why) => Self::Closed(format!("{why}; {what}")),
        }
    }

    /// Tells it to the log.
    pub(super) fn tell(&self, address: SocketAddr) {
        match self {
            Self::Usual(why) => debug!("client {address}: {why}"),
            Self::Closed(why) => tell_closed(address, why),
        }
    }
}

impl Display for Ending {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (Self::Usual(why) | Self::Closed(why)) = self;
        f.write_str(why)
    }
}

/// What a connection speaks instead, going by its first bytes, which are no length that there may be.
pub(super) fn other_protocol(head: [u8; 4]) -> Option<Ending> {
    if matches!(head, [0x16, 3, ..]) {
        let why = "it uses TLS on a port without TLS (secureClientPort, client.portUnification)";
        return Some(Ending::closed(why));
    }
    let text = std::str::from_utf8(&head).ok()?;
    let is_text = text.chars().all(|c| c.is_ascii_graphic() || c == ' ');
    is_text.then(|| {
        let why = format!(
            "{text:?} is neither a four-letter word nor the beginning of a ZooKeeper request"
        );
        Ending::Closed(why)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_speaks_something_else_learns_what() {
        for (head, expected) in [
            (*b"GET ", Some("\"GET \"")),
            (*b"helo", Some("\"helo\"")),
            ([0x16, 3, 1, 2], Some("secureClientPort")),
            ([0x7f, 0xff, 0xff, 0xff], None),
            ([0, 0x50, 0, 0], None),
        ] {
            let found = other_protocol(head).map(|ending| ending.to_string());
            let as_expected = match (&found, expected) {
                (Some(found), Some(expected)) => found.contains(expected),
                (found, expected) => found.is_none() && expected.is_none(),
            };
            assert!(as_expected, "{head:?}: {found:?}");
        }
    }
}
