//! Diagnostic listings of sessions, ephemeral nodes, watches and digests, as printed by `dump`, `wchc`, `wchp` and
//! `hash` in Apache ZooKeeper 3.9.
//!
//! Unlike [`crate::Status`] they grow with the state, so they are built only on request.

use std::collections::BTreeMap;

use zk_wire::{Id, SessionId, Zxid};

use crate::db::QuotaTotals;
use crate::peer::Peer;
use crate::time::Mono;

/// Maximum bytes of paths in one listing. Building it blocks all clients, and it stays in memory until it is read.
const LISTED_BYTES_MAX: usize = 4 << 20;

/// The placeholder that ends a listing which was truncated at its size limit.
pub const MORE_PATHS: &str = "(and more, for which this list has no room)";

/// The ensemble's sessions, as far as this server knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionReport {
    /// On a leader or standalone server: the sessions grouped by expiry time.
    ByDeadline(Vec<(Mono, Vec<SessionId>)>),
    /// On any other server: the sessions with their timeouts in ms.
    ByTimeout(Vec<(SessionId, i32)>),
}

impl Peer {
    /// Lists the global sessions, with their expiry times or timeouts.
    #[must_use]
    pub fn session_report(&self) -> SessionReport {
        match self.session_deadlines() {
            Some(buckets) => SessionReport::ByDeadline(buckets),
            None => SessionReport::ByTimeout(self.database().sessions().collect()),
        }
    }

    /// Returns quota limits and usage, summed by namespace (top-level znode); empty if there are no quotas.
    #[must_use]
    pub fn quota_report(&self) -> BTreeMap<String, QuotaTotals> {
        self.database().quota_totals()
    }

    /// Lists the paths of ephemeral nodes by session.
    #[must_use]
    pub fn ephemeral_report(&self) -> BTreeMap<SessionId, Vec<String>> {
        group_by_session(self.database().ephemerals(), LISTED_BYTES_MAX)
    }

    /// Lists the paths of data watches by session. Child watches are omitted, as in Apache ZooKeeper.
    #[must_use]
    pub fn watch_report(&self) -> BTreeMap<SessionId, Vec<String>> {
        self.with_data_watches(|watches| group_by_session(watches, LISTED_BYTES_MAX))
    }

    /// Counts data watches: returns `[connections, paths, watches]`.
    #[must_use]
    pub fn watch_counts(&self) -> [u64; 3] {
        self.data_watch_counts()
    }

    /// Returns the identities that the `digest` login `USER:PASSWORD` gets, as on the client port; `None` if it fails.
    #[must_use]
    pub fn log_in(&self, credential: &[u8]) -> Option<Vec<Id>> {
        let (settings, db) = (&self.config().auth, self.database());
        crate::request::auth::log_in(settings, db, Some("digest"), Some(credential), &[]).ok()
    }

    /// Returns the sampled (zxid, tree digest) pairs, oldest first.
    #[must_use]
    pub fn digest_report(&self) -> Vec<(Zxid, u64)> {
        self.recent_digests().collect()
    }
}

/// Groups paths by session. The listing ends with [`MORE_PATHS`] where it would exceed `bytes_max`.
fn group_by_session(
    all: impl Iterator<Item = (SessionId, String)>,
    bytes_max: usize,
) -> BTreeMap<SessionId, Vec<String>> {
    let mut out: BTreeMap<SessionId, Vec<String>> = BTreeMap::new();
    let mut room = bytes_max;
    for (session, path) in all {
        let paths = out.entry(session).or_default();
        // Count the overhead of each `String`, too, because most paths are short.
        let Some(rest) = room.checked_sub(path.len() + size_of::<String>()) else {
            paths.push(MORE_PATHS.to_owned());
            break;
        };
        room = rest;
        paths.push(path);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_path_listing_is_truncated_with_a_marker_at_the_byte_limit() {
        let all = [(1, "/a"), (1, "/b"), (2, "/c"), (2, "/d")];
        let list = |bytes_max| {
            let all = all.map(|(session, path)| (SessionId(session), path.to_owned()));
            let listed = group_by_session(all.into_iter(), bytes_max);
            listed.into_values().collect::<Vec<_>>()
        };
        assert_eq!(list(1000), [["/a", "/b"], ["/c", "/d"]]);
        assert_eq!(list(60), [vec!["/a", "/b"], vec![MORE_PATHS]]);
        assert_eq!(list(0), [[MORE_PATHS]]);
    }
}
