//! The catalog of configuration keys.
//!
//! Covers all keys in the administrator's guide and source code of Apache ZooKeeper 3.9, plus Quorate's own. The steps to
//! add a key are in `server/README.md`.

mod access;
mod admin;
mod clients;
mod declaration;
mod disk;
mod ignored;
mod limits;
mod members;
mod tls;

use std::collections::BTreeMap;
use std::sync::LazyLock;

pub use declaration::{Integer, Key, Kind, OutOfRange, Scope, Support};

/// Optional key prefix, from Apache's Java system properties. `zookeeper.KEY` and `KEY` name the same setting.
pub const PROPERTY_PREFIX: &str = "zookeeper.";

/// The supported keys, by their heading in the manual.
pub(crate) const SECTIONS: [(&str, &[Key]); 10] = [
    ("Ports and directories", clients::PORTS),
    ("Sessions and clients", clients::SESSIONS),
    ("Nodes", clients::NODES),
    ("Members and elections", members::MEMBERS),
    ("Logs and snapshots on disk", disk::DISK),
    ("Limits and throttling", limits::LIMITS),
    ("Access", access::ACCESS),
    ("TLS for clients", tls::CLIENTS),
    ("TLS between servers", tls::SERVERS),
    ("Admin port, metrics, logs", admin::ADMIN),
];

/// Iterates over all known configuration keys.
pub fn all() -> impl Iterator<Item = &'static Key> {
    let documented = SECTIONS.into_iter().flat_map(|(_, keys)| keys);
    documented.chain(ignored::IGNORED)
}

/// Strips the optional `zookeeper.` prefix from a key.
pub fn unprefixed(key: &str) -> &str {
    key.strip_prefix(PROPERTY_PREFIX).unwrap_or(key)
}

/// Looks up a key by its name without the `zookeeper.` prefix. Returns `None` for an unknown key.
pub fn find(name: &str) -> Option<&'static Key> {
    static INDEX: LazyLock<BTreeMap<&str, &Key>> = LazyLock::new(|| {
        all()
            .map(|key| (key.family().unwrap_or(key.name), key))
            .collect()
    });
    let families = name
        .match_indices('.')
        .filter_map(|(at, _)| name.get(..=at));
    families
        .chain([name])
        .find_map(|name| INDEX.get(name).copied())
}

/// Whether the key `name` (without the `zookeeper.` prefix) can be changed without a restart.
pub fn is_runtime(name: &str) -> bool {
    find(name).is_some_and(|key| key.reload.is_some())
}

/// Whether the key `name` configures TLS for clients or between servers.
pub fn is_tls(name: &str) -> bool {
    tls::CLIENTS
        .iter()
        .chain(tls::SERVERS)
        .any(|key| key.name == name)
}

/// Whether the key `name` decides who may do what, and can be set by a system property.
pub fn is_security(name: &str) -> bool {
    const OTHERS: [&str; 5] = [
        "admin.",
        "quorate.admin.",
        "quorate.page.login",
        "4lw.",
        "audit.",
    ];
    find(name).is_some_and(|key| {
        let is_listed = access::ACCESS.iter().any(|listed| listed.name == key.name)
            || is_tls(key.name)
            || matches!(key.support, Support::Rejected(_))
            || OTHERS.iter().any(|start| key.name.starts_with(start));
        is_listed && key.scope != Scope::Field
    })
}

/// Prefixes of keys for which the wrong letter case is an error, not a warning. Ignoring such a key could make a member
/// run standalone or disable a security feature.
pub(crate) const CRITICAL_KEY_PREFIXES: [&str; 11] = [
    "server.",
    "group.",
    "weight.",
    "dynamicConfigFile",
    "quorate.members.",
    "quorate.migration.",
    "quorate.site.",
    "sslQuorum",
    "quorum.auth.",
    "sessionRequireClientSASLAuth",
    "enforce.auth.",
];

/// Whether ignoring the key `name` could leave a server open to others, or without its members.
pub fn is_critical(name: &str) -> bool {
    // These keys of the same groups restrict nothing.
    const HARMLESS: [&str; 4] = [
        "skipACL",
        "admin.serverPort",
        "admin.commandURL",
        "admin.idleTimeout",
    ];
    let is_listed = is_security(name)
        || is_tls(name)
        || name == "clientPortAddress"
        || CRITICAL_KEY_PREFIXES
            .iter()
            .any(|start| name.starts_with(start));
    is_listed && !HARMLESS.contains(&name)
}

/// Returns the default and the range of the integer key `name`.
///
/// # Panics
/// If no such key is declared. `name` must not come from a user.
pub fn integer(name: &str) -> Integer {
    let Some(Kind::Integer(integer)) = find(name).map(|key| key.kind) else {
        panic!("{name} is not declared with the type integer");
    };
    integer
}

/// Returns the default of the boolean key `name`.
///
/// # Panics
/// If no such key is declared. `name` must not come from a user.
pub fn default_boolean(name: &str) -> bool {
    let Some(Kind::Boolean(default)) = find(name).map(|key| key.kind) else {
        panic!("{name} is not declared with the type boolean");
    };
    default
}

/// Returns the default of the fraction key `name`.
///
/// # Panics
/// If no such key is declared. `name` must not come from a user.
pub fn default_fraction(name: &str) -> f64 {
    let Some(Kind::Fraction(default)) = find(name).map(|key| key.kind) else {
        panic!("{name} is not declared with the type fraction");
    };
    default
}

/// Returns the default of the text key `name`.
///
/// # Panics
/// If no such key is declared. `name` must not come from a user.
pub fn default_text(name: &str) -> &'static str {
    let Some(Kind::Text { default, .. }) = find(name).map(|key| key.kind) else {
        panic!("{name} is not declared with the type text");
    };
    default
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn lookup_finds_exact_keys_and_members_of_key_families() {
        let support = |name| find(name).map(|key| key.support);
        assert_eq!(support("dataDir"), Some(Support::Supported));
        assert_eq!(support("server.3"), Some(Support::Supported));
        assert_eq!(support("authProvider.sasl"), Some(Support::Supported));
        assert_eq!(support("ssl.crl"), Some(Support::Supported));
        assert!(matches!(support("ssl.ocsp"), Some(Support::Rejected(_))));
        assert_eq!(support("fooBar"), None);
        assert_eq!(support("serverish"), None);
    }

    #[test]
    fn indexed_key_is_reloadable_at_runtime_only_if_its_base_key_is() {
        let taken = ["maxCnxns", "quorate.zone", "quorate.zone.3"].map(is_runtime);
        assert_eq!(taken, [true; 3]);
        let others = ["tickTime", "server.3", "quorate.zones", "fooBar"].map(is_runtime);
        assert_eq!(others, [false; 4]);
    }

    #[test]
    fn defaults_are_within_their_ranges() {
        for key in all() {
            if let Kind::Integer(n) = key.kind {
                assert!((n.min..=n.max).contains(&n.default), "{}", key.name);
            }
        }
    }

    #[test]
    fn key_table_has_no_duplicates() {
        let mut seen = BTreeSet::new();
        for key in all() {
            assert!(seen.insert(key.name), "{}", key.name);
        }
        assert!(seen.len() > 200, "{}", seen.len());
    }
}
