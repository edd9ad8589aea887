//! Lists that an operator asks for now and then: sessions, ephemerals, watches, digests.
//!
//! Unlike [`crate::Status`] they grow with the state, so they are made on request only.
//! What `dump`, `wchc`, `wchp` and `hash` of Apache ZooKeeper 3.9 print.

use std::collections::BTreeMap;

use zk_wire::data::perms;
use zk_wire::{Acl, Id, SessionId, Zxid};

use crate::config::AuthSettings;
use crate::db::QuotaTotals;
use crate::peer::Peer;
use crate::request::acl::permits;
use crate::time::Mono;

/// Paths that a list has, bytes: it is made while nobody is served, and held in memory until it is read.
const LISTED_BYTES_MAX: usize = 4 << 20;

/// What stands in a list in place of the paths for which there was no room.
pub const MORE_PATHS: &str = "(and more, for which this list has no room)";

/// Sessions of the ensemble as this member knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionReport {
    /// As leader or alone: by the moment at which their time is over.
    ByDeadline(Vec<(Mono, Vec<SessionId>)>),
    /// As learner: with their time-outs, ms.
    ByTimeout(Vec<(SessionId, i32)>),
}

impl Peer {
    /// Sessions and when they end.
    #[must_use]
    pub fn session_report(&self) -> SessionReport {
        match self.session_deadlines() {
            Some(buckets) => SessionReport::ByDeadline(buckets),
            None => SessionReport::ByTimeout(self.database().sessions().collect()),
        }
    }

    /// Sessions that only this server knows, by the moment at which their time is over.
    #[must_use]
    pub fn local_session_report(&self) -> Vec<(Mono, Vec<SessionId>)> {
        self.local_session_deadlines().collect()
    }

    /// What the quotas come to, by namespace; empty without quotas.
    #[must_use]
    pub fn quota_report(&self) -> BTreeMap<String, QuotaTotals> {
        self.database().quota_totals()
    }

    /// Paths of the ephemerals by their sessions.
    #[must_use]
    pub fn ephemeral_report(&self) -> BTreeMap<SessionId, Vec<String>> {
        listed(self.database().ephemerals(), LISTED_BYTES_MAX)
    }

    /// Paths of the watches on data by their sessions; those on children are not listed, as in
    /// Apache.
    #[must_use]
    pub fn watch_report(&self) -> BTreeMap<SessionId, Vec<String>> {
        let watches = self.data_watches();
        listed(
            watches.map(|(session, path)| (session, path.to_owned())),
            LISTED_BYTES_MAX,
        )
    }

    /// How many connections watch how many paths for their data, and by how many watches.
    #[must_use]
    pub fn watch_counts(&self) -> [u64; 3] {
        self.data_watch_counts()
    }

    /// Whether a client with these identities may do everything at the root.
    #[must_use]
    pub fn may_do_all_at_root(&self, identities: &[Id]) -> bool {
        let database = self.database();
        let acl = database.node("/").and_then(|node| database.acl_of(&node));
        grants_all(acl.as_deref(), identities, &self.config().auth)
    }

    /// Whether one of these identities is super, or the ACL of the root grants it everything by its name:
    /// what anyone may do says nothing about who somebody is.
    #[must_use]
    pub fn is_named_for_all_at_root(&self, identities: &[Id]) -> bool {
        let database = self.database();
        let acl = database.node("/").and_then(|node| database.acl_of(&node));
        named_for_all(acl.as_deref(), identities, &self.config().auth)
    }

    /// Zxid and digest of the tree, oldest first.
    #[must_use]
    pub fn digest_report(&self) -> Vec<(Zxid, u64)> {
        self.recent_digests().collect()
    }
}

/// Paths by session, as far as they are not more than `bytes_max`, and then [`MORE_PATHS`].
fn listed(
    all: impl Iterator<Item = (SessionId, String)>,
    bytes_max: usize,
) -> BTreeMap<SessionId, Vec<String>> {
    let mut out: BTreeMap<SessionId, Vec<String>> = BTreeMap::new();
    let mut room = bytes_max;
    for (session, path) in all {
        let paths = out.entry(session).or_default();
        // What a text costs beside its bytes counts, too: most paths are short.
        let Some(rest) = room.checked_sub(path.len() + size_of::<String>()) else {
            paths.push(MORE_PATHS.to_owned());
            break;
        };
        room = rest;
        paths.push(path);
    }
    out
}

/// A list of bits is granted by any of them, so each is asked for alone.
const BITS: [i32; 5] = [
    perms::READ,
    perms::WRITE,
    perms::CREATE,
    perms::DELETE,
    perms::ADMIN,
];

fn grants_all(acl: Option<&[Acl]>, identities: &[Id], settings: &AuthSettings) -> bool {
    BITS.into_iter()
        .all(|bit| permits(acl, bit, identities, settings))
}

fn named_for_all(acl: Option<&[Acl]>, identities: &[Id], settings: &AuthSettings) -> bool {
    if identities
        .iter()
        .any(|id| id.scheme.as_deref() == Some("super"))
    {
        return true;
    }
    let by_name = |entry: &&Acl| entry.id.scheme.as_deref() != Some("world");
    let named: Vec<Acl> = acl
        .unwrap_or_default()
        .iter()
        .filter(by_name)
        .cloned()
        .collect();
    // An empty list, or one that is not looked at, forbids nobody anything.
    !named.is_empty() && !settings.skip_acl && grants_all(Some(&named), identities, settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(perms: i32, scheme: &str, id: &str) -> Acl {
        Acl {
            perms,
            id: Id::new(scheme, id),
        }
    }

    #[test]
    fn a_list_ends_where_its_room_does() {
        let all = [(1, "/a"), (1, "/b"), (2, "/c"), (2, "/d")];
        let list = |bytes_max| {
            let all = all.map(|(session, path)| (SessionId(session), path.to_owned()));
            let listed = listed(all.into_iter(), bytes_max);
            listed.into_values().collect::<Vec<_>>()
        };
        assert_eq!(list(1000), [["/a", "/b"], ["/c", "/d"]]);
        assert_eq!(list(60), [vec!["/a", "/b"], vec![MORE_PATHS]]);
        assert_eq!(list(0), [[MORE_PATHS]]);
    }

    #[test]
    fn what_anyone_may_do_names_nobody() {
        let settings = AuthSettings::default();
        let me = [Id::new("digest", "me:x")];
        let named = |acl: &[Acl]| named_for_all(Some(acl), &me, &settings);
        let open = Acl::world(perms::ALL);
        assert!(grants_all(
            Some(std::slice::from_ref(&open)),
            &me,
            &settings
        ));
        assert!(!named(std::slice::from_ref(&open)));
        assert!(!named(&[]) && !named_for_all(None, &me, &settings));
        assert!(named(&[open, entry(perms::ALL, "digest", "me:x")]));
        assert!(!named(&[entry(perms::ALL, "digest", "other:x")]));
        let all_but_admin = perms::ALL & !perms::ADMIN;
        assert!(!named(&[entry(all_but_admin, "digest", "me:x")]));
        let in_two = [
            entry(all_but_admin, "digest", "me:x"),
            entry(perms::ADMIN, "digest", "me:x"),
        ];
        assert!(named(&in_two));
    }

    #[test]
    fn super_is_named_everywhere_and_switched_off_lists_name_nobody_else() {
        let settings = AuthSettings {
            skip_acl: true,
            ..AuthSettings::default()
        };
        let acl = [entry(perms::ALL, "digest", "me:x")];
        let me = [Id::new("digest", "me:x")];
        assert!(!named_for_all(Some(&acl), &me, &settings));
        let root = [Id::new("super", "")];
        assert!(named_for_all(Some(&acl), &root, &settings));
        assert!(named_for_all(None, &root, &settings));
    }
}
