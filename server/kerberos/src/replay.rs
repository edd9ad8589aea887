//! The replay cache, which prevents an eavesdropper from reusing a captured authenticator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use sha2::{Digest, Sha256};

use crate::CLOCK_SKEW;
use crate::error::Refused;

/// Maximum number of entries in the replay cache (about 40 MB). Enough for all clients of a large cluster to reconnect
/// at once.
const LOGINS_MAX: usize = 500_000;

/// The first 16 bytes of the SHA-256 hash of an encrypted authenticator.
type Seen = [u8; 16];

/// Remembers each accepted authenticator for as long as its timestamp is within the allowed clock skew.
#[derive(Debug, Default)]
pub struct Replays(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    seen: BTreeSet<Seen>,
    /// Authenticator hashes grouped by expiry time, in seconds since the Unix epoch.
    until: BTreeMap<u64, Vec<Seen>>,
}

impl Replays {
    /// Records an authenticator, and fails if it is a replay or the cache is full. The caller has checked that its
    /// timestamp `made_at` is within the clock skew of `now`.
    pub(crate) fn note(
        &self,
        authenticator: &[u8],
        made_at: Duration,
        now: Duration,
        client: impl FnOnce() -> String,
    ) -> Result<(), Refused> {
        self.note_within(LOGINS_MAX, authenticator, made_at, now, client)
    }

    fn note_within(
        &self,
        max: usize,
        authenticator: &[u8],
        made_at: Duration,
        now: Duration,
        client: impl FnOnce() -> String,
    ) -> Result<(), Refused> {
        let hash = Sha256::digest(authenticator);
        let seen: Seen = hash.first_chunk().copied().unwrap_or_default();
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let kept = known.until.split_off(&now.as_secs());
        for old in std::mem::replace(&mut known.until, kept).into_values() {
            for login in old {
                known.seen.remove(&login);
            }
        }
        if known.seen.contains(&seen) {
            return Err(Refused::Replayed(client()));
        }
        if known.seen.len() >= max {
            return Err(Refused::TooMany);
        }
        known.seen.insert(seen);
        // Keep the entry slightly longer than the authenticator is valid, to allow for rounding to whole seconds.
        let until = (made_at + CLOCK_SKEW).as_secs() + 2;
        known.until.entry(until).or_default().push(seen);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_remembered_for_as_long_as_it_could_be_used() {
        let replays = Replays::default();
        let secs = Duration::from_secs;
        let note = |login: &[u8], at, now| {
            let client = || "bob".to_owned();
            replays.note_within(2, login, secs(at), secs(now), client)
        };
        assert_eq!(note(b"one", 1000, 1000), Ok(()));
        assert_eq!(note(b"two", 1200, 1000), Ok(()));
        let replayed = Err(Refused::Replayed("bob".to_owned()));
        assert_eq!(note(b"one", 1000, 1300), replayed);
        assert_eq!(note(b"three", 1300, 1300), Err(Refused::TooMany));
        // The first authenticator has expired by now, which frees a cache entry.
        assert_eq!(note(b"three", 1303, 1303), Ok(()));
        assert_eq!(note(b"two", 1200, 1500), replayed);
    }
}
