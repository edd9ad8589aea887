//! The hosts and streams of the simulated network, and the segments that a stream carries.

use bytes::Bytes;

/// A machine on the simulated network, which runs either a server or a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Host {
    Server(u8),
    Client(u8),
}

/// Identifies a simulated TCP connection. Ids are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StreamId(pub(crate) u64);

/// One of the two ends of a simulated TCP connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    Dialer,
    Acceptor,
}

impl End {
    pub(crate) fn other(self) -> Self {
        match self {
            Self::Dialer => Self::Acceptor,
            Self::Acceptor => Self::Dialer,
        }
    }
}

/// A unit of delivery on a stream: data, or the end of the stream.
#[derive(Debug, Clone)]
pub(crate) enum Segment {
    Data(Bytes),
    Fin,
}
