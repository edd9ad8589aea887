//! The keys that `spec.config` of a `ZkEnsemble` may set, and the operator's defaults.

use crate::keys;

/// Prefixes of the `zoo.cfg` keys that are reserved for the operator.
pub const OWNED_PREFIXES: [&str; 9] = [
    "server.",
    "group.",
    "weight.",
    "admin.",
    "quorate.",
    "ssl.keyStore.",
    "ssl.trustStore.",
    "ssl.quorum.keyStore.",
    "ssl.quorum.trustStore.",
];

/// Exceptions to [`OWNED_PREFIXES`] that users may set: logging, auditing, tracing, admin port access,
/// resource limits and early commits.
pub const ALLOWED_PREFIXES: [&str; 10] = [
    "quorate.log.",
    "quorate.audit.",
    "quorate.traces.",
    "quorate.page.",
    "quorate.admin.",
    "quorate.replies.",
    "quorate.watches.",
    "quorate.sessions.",
    "quorate.enforceCapacity",
    "quorate.earlyCommit",
];

/// Iterates over the keys that are reserved for the operator by name, not by one of the [`OWNED_PREFIXES`].
pub fn owned_keys() -> impl Iterator<Item = &'static str> {
    keys::all().filter(|key| key.reserved).map(|key| key.name)
}

/// Whether a key, with or without the `zookeeper.` prefix, is reserved for the operator.
pub fn is_owned(key: &str) -> bool {
    let key = keys::unprefixed(key);
    let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
    let by_name = keys::find(key).is_some_and(|key| key.reserved);
    (by_name || starts(&OWNED_PREFIXES)) && !starts(&ALLOWED_PREFIXES)
}

/// Iterates over the keys and values that the operator writes unless `spec.config` overrides them. The numbers come
/// from Apache's sample configuration.
pub fn defaults() -> impl Iterator<Item = (&'static str, &'static str)> {
    keys::all().filter_map(|key| Some((key.name, key.operator_default?)))
}

/// Returns the value of the integer key `name` in an ensemble whose `spec.config` does not set it.
///
/// # Panics
/// If no such key is declared. `name` must not come from a user.
pub fn default_integer(name: &str) -> i64 {
    let own = keys::find(name).and_then(|key| key.operator_default?.parse().ok());
    own.unwrap_or_else(|| keys::integer(name).default)
}
