//! The ping and disconnect timers of the client libraries, for a session timeout T.
//!
//! | library | pings | disconnects |
//! |---|---|---|
//! | Java | T/3 after its last send, or earlier if a frame wakes it | after 2T/3 without a frame |
//! | C | T/3 after its last send, unless a request is in flight | after 2T/3 without a frame |
//! | Go | every T/3 | after 2T/3 without a frame |
//! | kazoo | T/3 less a jitter after its last send | if a ping is due and the last one is unanswered |
//! | ClickHouse | every T/3 | if a request times out, or after at least T without a frame |
//!
//! All of them report a closed socket at once, and accept a ping reply at any time. The sources are `ClientCnxn.java`,
//! `zookeeper.c`, go-zookeeper's `conn.go`, kazoo's `connection.py` and ClickHouse's `ZooKeeperImpl.cpp`.

use crate::queue::Us;

/// When the Java client receives a frame, it sends a ping that is due within this time at once, provided that it has sent
/// nothing for at least this time.
const JAVA_EARLY_US: Us = 1_000_000;

/// When the Java client receives a frame, it pings at once if it has sent nothing for this long.
const JAVA_IDLE_MAX_US: Us = 10_000_000;

/// The largest random amount by which kazoo shortens its ping interval, and with it the time allowed for a ping reply.
/// Scaled down for session timeouts below 4 s.
const KAZOO_JITTER_US: Us = 400_000;

/// ClickHouse's default `operation_timeout_ms`. Capped at the session timeout.
const CLICKHOUSE_OPERATION_US: Us = 10_000_000;

/// The client library that a simulated client imitates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Library {
    Java,
    C,
    Go,
    Kazoo,
    ClickHouse,
}

impl Library {
    /// The libraries that keep their session across a reconnect.
    pub(crate) const RESUMING: [Self; 4] = [Self::Java, Self::C, Self::Go, Self::Kazoo];

    /// Whether the library is sure to report a disconnect from a silent server before the session can expire.
    pub(crate) fn has_read_timeout(self) -> bool {
        matches!(self, Self::Java | Self::C | Self::Go)
    }
}

/// The timers of one connection.
#[derive(Debug)]
pub(super) struct Timers {
    library: Library,
    timeout_us: Us,
    received_at: Us,
    sent_at: Us,
    pinged_at: Us,
    is_ping_unanswered: bool,
}

impl Timers {
    pub(super) fn new(library: Library, timeout_ms: i32, now: Us) -> Self {
        Self {
            library,
            timeout_us: u64::try_from(timeout_ms).unwrap_or(0) * 1_000,
            received_at: now,
            sent_at: now,
            pinged_at: now,
            is_ping_unanswered: false,
        }
    }

    pub(super) fn on_send(&mut self, is_ping: bool, now: Us) {
        self.sent_at = now;
        if is_ping {
            (self.pinged_at, self.is_ping_unanswered) = (now, true);
        }
    }

    pub(super) fn on_frame(&mut self, is_ping_reply: bool, now: Us) {
        self.received_at = now;
        self.is_ping_unanswered &= !is_ping_reply;
    }

    /// Returns the time of the next ping, or `Us::MAX`. `oldest_request` is the send time of the oldest request in
    /// flight.
    pub(super) fn ping_at(&self, oldest_request: Option<Us>) -> Us {
        let third = self.timeout_us / 3;
        let early_us = third
            .saturating_sub(JAVA_EARLY_US)
            .clamp(JAVA_EARLY_US, JAVA_IDLE_MAX_US);
        match self.library {
            Library::Java if self.received_at > self.sent_at + early_us => self.received_at,
            Library::C if oldest_request.is_some() => Us::MAX,
            Library::Java | Library::C => self.sent_at + third,
            Library::Go | Library::ClickHouse => self.pinged_at + third,
            Library::Kazoo => self.sent_at + third - KAZOO_JITTER_US.min(self.timeout_us / 10),
        }
    }

    /// Returns the time at which the library gives the connection up, or `Us::MAX`.
    pub(super) fn disconnect_at(&self, oldest_request: Option<Us>) -> Us {
        let operation_us = CLICKHOUSE_OPERATION_US.min(self.timeout_us);
        match (self.library, oldest_request) {
            (Library::Java | Library::C | Library::Go, _) => {
                self.received_at + self.timeout_us * 2 / 3
            }
            (Library::Kazoo, _) if self.is_ping_unanswered => self.ping_at(oldest_request),
            (Library::Kazoo, _) => Us::MAX,
            (Library::ClickHouse, Some(sent_at)) => sent_at + operation_us,
            (Library::ClickHouse, None) => {
                self.received_at + self.timeout_us.next_multiple_of(operation_us)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Us = 1_000_000;

    #[test]
    fn ping_and_disconnect_deadlines_with_a_pending_request_match_each_client_library() {
        for (library, expected) in [
            (Library::Java, (11 * S, 20 * S)),
            (Library::C, (Us::MAX, 20 * S)),
            (Library::Go, (10 * S, 20 * S)),
            (Library::Kazoo, (10_600_000, Us::MAX)),
            (Library::ClickHouse, (10 * S, 11 * S)),
        ] {
            let mut timers = Timers::new(library, 30_000, 0);
            timers.on_send(false, S);
            let found = (timers.ping_at(Some(S)), timers.disconnect_at(Some(S)));
            assert_eq!(found, expected, "{library:?}");
        }
    }

    #[test]
    fn kazoo_client_model_postpones_its_timeout_on_a_request_and_cancels_it_only_on_a_ping_reply() {
        let mut timers = Timers::new(Library::Kazoo, 30_000, 0);
        timers.on_send(true, 0);
        timers.on_send(false, 5 * S);
        timers.on_frame(false, 6 * S);
        assert_eq!(timers.disconnect_at(None), 14_600_000);
        timers.on_frame(true, 7 * S);
        assert_eq!(timers.disconnect_at(None), Us::MAX);
    }
}
