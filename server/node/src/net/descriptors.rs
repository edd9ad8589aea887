//! File descriptors: as many as the system allows, and some of them kept for what must not fail.
//!
//! Without a descriptor there is no next file of the log and no snapshot, which ends the server. So a
//! connection is refused while there are some left. A new descriptor gets the lowest number that is free:
//! that of an accepted socket tells whether enough are left, whoever uses them, and nobody has to count. No
//! socket keeps a number that is not for it.
//!
//! ```text
//! 0                                  3/4                 15/16    1
//! |  clients, and everything else     |  other ports      |  log, snapshots, dialed servers |
//! ```

use std::os::fd::AsRawFd;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

/// With fewer than this it is worth a warning at the start.
const FEW: u64 = 512;

/// Ports that share what clients do not get: admin, metrics, election, quorum, observer master. Together they
/// have places for five eighths of it.
const SHARES: u64 = 8;

/// Whose connection wants one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Whose {
    /// A client's.
    Client,
    /// That of somebody at another port.
    Other,
}

/// How many descriptors this process may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Descriptors {
    limit: u64,
}

/// Raises the limit as far as the system allows it.
pub fn raise() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        let raised = Rlimit {
            current: limit.maximum,
            maximum: limit.maximum,
        };
        if let Err(e) = setrlimit(Resource::Nofile, raised) {
            warn!("cannot raise the limit of open files: {e}");
        }
    }
    let Descriptors { limit } = Descriptors::of_process();
    if limit < FEW {
        warn!(
            "this process may only open {limit} files, connections included; raise the limit (ulimit -n)"
        );
    }
}

impl Descriptors {
    /// As the system says it at this moment.
    #[must_use]
    pub fn of_process() -> Self {
        let limit = getrlimit(Resource::Nofile).current;
        Self {
            limit: limit.unwrap_or(u64::MAX),
        }
    }

    /// What clients do not get.
    fn kept(self) -> u64 {
        (self.limit / 4).clamp(128, 2048).min(self.limit / 2)
    }

    /// Whether a connection that was accepted leaves enough: that of a client for everything else, another
    /// one for log, snapshots and servers that are dialed.
    #[must_use]
    pub fn suffice(self, whose: Whose, socket: &impl AsRawFd) -> bool {
        let kept = match whose {
            Whose::Client => self.kept(),
            Whose::Other => self.kept() / 4,
        };
        let number = u64::try_from(socket.as_raw_fd()).unwrap_or(u64::MAX);
        number < self.limit - kept
    }

    /// Connections that one of the other ports may have.
    #[must_use]
    pub fn places(self) -> usize {
        usize::try_from(self.kept() / SHARES).unwrap_or(1).max(1)
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::RawFd;

    use super::*;

    struct Socket(RawFd);

    impl AsRawFd for Socket {
        fn as_raw_fd(&self) -> RawFd {
            self.0
        }
    }

    #[test]
    fn clients_leave_room_for_the_other_ports_and_these_for_the_log() {
        for (limit, clients, others, places) in [
            (64, 32, 56, 4),
            (256, 128, 224, 16),
            (1024, 768, 960, 32),
            (1_048_576, 1_046_528, 1_048_064, 256),
        ] {
            let all = Descriptors { limit };
            for (whose, end) in [(Whose::Client, clients), (Whose::Other, others)] {
                assert!(all.suffice(whose, &Socket(end - 1)), "{limit}");
                assert!(!all.suffice(whose, &Socket(end)), "{limit}");
            }
            assert_eq!(all.places(), places);
            let ports = 5 * i32::try_from(places).unwrap();
            assert!(clients + ports <= others, "all of them at once, {limit}");
        }
    }

    #[test]
    fn a_process_without_a_limit_has_enough() {
        let all = Descriptors { limit: u64::MAX };
        assert!(all.suffice(Whose::Client, &Socket(RawFd::MAX)));
    }
}
