//! The state of one client that holds a lock, derived from its library's events and from another client that polls the lock
//! znode. Times are Unix milliseconds.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, bail};

#[derive(Debug, Clone, Default)]
pub(super) struct Holder {
    pub(super) is_connected: bool,
    pub(super) pending: BTreeSet<usize>,
    /// The time at which another client first saw that the lock znode was deleted.
    pub(super) released_at: Option<u64>,
    /// The end of the last period in which the holder was connected, and so assumed that it held its lock.
    believed_until: u64,
    has_expired: bool,
    disconnects: usize,
    failed: usize,
}

impl Holder {
    /// Handles an event from the lock holder's client library. Events after the session has expired are ignored, because a new
    /// session does not hold the lock.
    pub(super) fn handle(&mut self, at: u64, event: &[&str]) -> Result<()> {
        match event {
            _ if self.has_expired => {}
            ["connected"] => self.is_connected = true,
            [state @ ("disconnected" | "expired")] => {
                self.disconnects += usize::from(self.is_connected);
                self.observe(at);
                (self.is_connected, self.has_expired) = (false, *state == "expired");
            }
            [result @ ("ok" | "failed"), request] => {
                let was_pending = self.pending.remove(&request.parse()?);
                self.failed += usize::from(was_pending && *result == "failed");
            }
            _ => bail!("a driver printed {event:?}"),
        }
        Ok(())
    }

    /// Records that the client, if it is connected, still assumes at `now` that it holds its lock.
    pub(super) fn observe(&mut self, now: u64) {
        if self.is_connected {
            self.believed_until = now;
        }
    }

    /// True if the holder has lost its lock and is disconnected, or has its lock and no pending requests.
    pub(super) fn is_settled(&self) -> bool {
        match self.released_at {
            Some(_) => !self.is_connected,
            None => self.is_connected && self.pending.is_empty(),
        }
    }

    pub(super) fn has_session(&self) -> bool {
        self.released_at.is_none() && !self.has_expired
    }

    pub(super) fn unsuccessful_requests(&self) -> usize {
        self.failed + self.pending.len()
    }

    /// How long the holder assumed that it held its lock after another client had seen the lock released.
    pub(super) fn overlap_ms(&self) -> u64 {
        self.released_at
            .map_or(0, |at| self.believed_until.saturating_sub(at))
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let session = if self.has_session() { "kept" } else { "lost" };
        let (disconnects, requests) = (self.disconnects, self.unsuccessful_requests());
        write!(
            f,
            "session {session}, {disconnects} disconnects, {requests} unsuccessful requests"
        )?;
        match (self.released_at, self.overlap_ms()) {
            (None, _) => Ok(()),
            (Some(at), 0) => write!(
                f,
                ", told {} ms before its lock was free",
                at - self.believed_until
            ),
            (Some(_), overlap) => write!(f, ", lock overlap of {overlap} ms"),
        }
    }
}
