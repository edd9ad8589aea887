//! Records the intervals in which the clients of each server may be disconnected, and why.

use std::ops::RangeInclusive;

use quorate_testkit::client_program::now_ms;

/// The expected cause of a client disconnect. If several apply, the first is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// The client's server was stopped.
    Stopped,
    /// The client's server is an Apache server, and the leader or the membership changed.
    ApacheServer,
    /// The client's server was promoted from observer to follower under an Apache leader. That leader treats the promoted server
    /// as a different one, and rejects each session's first write with SessionMoved.
    PromotedUnderApache,
    /// The leader of a mixed ensemble stopped without sealing its epoch, which would tell the followers that no session moved to
    /// another server. Apache's servers keep no record of such moves, so Quorate's servers must close the client connections that
    /// they kept open during the election.
    UnsealedEpoch,
}

/// The time intervals in which the clients of each server may be disconnected. A server is identified as its clients report it:
/// by id, or by client port.
#[derive(Debug)]
pub(crate) struct Downtimes {
    /// Maximum delay before a client reports a disconnect.
    late_ms: u64,
    /// Intervals in Unix milliseconds.
    windows: Vec<(Cause, u16, RangeInclusive<u64>)>,
}

impl Downtimes {
    pub(crate) fn new(late_ms: u64) -> Self {
        let windows = Vec::new();
        Self { late_ms, windows }
    }

    /// Allows disconnects from these servers, from `from_ms` until now.
    pub(crate) fn allow(&mut self, from_ms: u64, servers: impl IntoIterator<Item = (Cause, u16)>) {
        let time = from_ms..=now_ms() + self.late_ms;
        for (cause, server) in servers {
            self.windows.push((cause, server, time.clone()));
        }
    }

    /// Returns the expected cause of a disconnect from `server` at `at_ms`, or `None` if the disconnect is unexpected.
    pub(crate) fn cause(&self, at_ms: u64, server: u16) -> Option<Cause> {
        let windows = self.windows.iter();
        let matching = windows.filter(|(_, own, time)| *own == server && time.contains(&at_ms));
        matching.map(|(cause, ..)| *cause).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_connection_is_excused_only_by_downtime_of_its_server() {
        let (mut downtimes, before) = (Downtimes::new(1_000), now_ms());
        downtimes.allow(500, [(Cause::UnsealedEpoch, 2), (Cause::Stopped, 2)]);
        assert_eq!(downtimes.cause(500, 2), Some(Cause::Stopped));
        assert_eq!(downtimes.cause(before + 1_000, 2), Some(Cause::Stopped));
        for (at_ms, server) in [(499, 2), (now_ms() + 1_001, 2), (before, 1)] {
            assert_eq!(downtimes.cause(at_ms, server), None);
        }
    }
}
