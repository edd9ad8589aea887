//! The `zoo.cfg` keys in `spec.config`: their alternative spellings, and which keys are reserved for the operator.

use std::collections::BTreeMap;

use schemars::{Schema, SchemaGenerator, json_schema};

/// The `zoo.cfg` keys that the operator sets, and that `spec.config` therefore may not set.
pub const OWNED_KEYS: [&str; 22] = [
    "dataDir",
    "dataLogDir",
    "clientPort",
    "clientPortAddress",
    "secureClientPort",
    "secureClientPortAddress",
    "dynamicConfigFile",
    "standaloneEnabled",
    "reconfigEnabled",
    "peerType",
    "electionAlg",
    "quorumListenOnAllIPs",
    "electionPortBindRetry",
    "db.autocreate",
    "client.certReload",
    "sslQuorum",
    "sslQuorumReloadCertFiles",
    "portUnification",
    "fips-mode",
    "ssl.quorum.clientAuth",
    "ssl.quorum.clientHostnameVerification",
    "ssl.quorum.hostnameVerification",
];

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

/// Exceptions to [`OWNED_PREFIXES`] that users may set: logging, auditing, tracing, admin port access and
/// resource limits.
pub const ALLOWED_PREFIXES: [&str; 9] = [
    "quorate.log.",
    "quorate.audit.",
    "quorate.traces.",
    "quorate.page.",
    "quorate.admin.",
    "quorate.replies.",
    "quorate.watches.",
    "quorate.sessions.",
    "quorate.enforceCapacity",
];

/// Optional key prefix, from Apache's Java system properties. `zookeeper.KEY` and `KEY` name the same setting.
const PROPERTY_PREFIX: &str = "zookeeper.";

/// Strips the optional `zookeeper.` prefix from a key.
pub fn normalize_key(key: &str) -> &str {
    key.strip_prefix(PROPERTY_PREFIX).unwrap_or(key)
}

/// Whether a key, with or without the `zookeeper.` prefix, is reserved for the operator.
pub fn is_owned(key: &str) -> bool {
    let key = normalize_key(key);
    let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
    (OWNED_KEYS.contains(&key) || starts(&OWNED_PREFIXES)) && !starts(&ALLOWED_PREFIXES)
}

/// Looks up a setting in `spec.config`. As on the server, the plain key takes precedence over the one with the
/// `zookeeper.` prefix.
pub fn setting<'a>(config: &'a BTreeMap<String, String>, name: &str) -> Option<&'a str> {
    let plain = config.get(name);
    let found = plain.or_else(|| config.get(&format!("{PROPERTY_PREFIX}{name}")));
    found.map(String::as_str)
}

/// Schema of `spec.config`. The API server needs the size limits to estimate the cost of the CEL rules.
pub(super) fn config_schema(_: &mut SchemaGenerator) -> Schema {
    let words = |words: &[&str], form: fn(&str) -> String, between: &str| {
        let both = words
            .iter()
            .flat_map(|word| [(*word).to_owned(), format!("{PROPERTY_PREFIX}{word}")]);
        both.map(|word| form(&word))
            .collect::<Vec<_>>()
            .join(between)
    };
    let starts = |prefixes: &[&str]| {
        words(
            prefixes,
            |prefix| format!("key.startsWith('{prefix}')"),
            " || ",
        )
    };
    let keys = words(&OWNED_KEYS, |key| format!("'{key}'"), ", ");
    let (owned, given) = (starts(&OWNED_PREFIXES), starts(&ALLOWED_PREFIXES));
    json_schema!({
        "type": "object",
        "maxProperties": 64,
        "additionalProperties": {"type": "string", "maxLength": 1024},
        "x-kubernetes-validations": [
            {
                "rule": format!("self.all(key, !(key in [{keys}]))"),
                "message": format!(
                    "config cannot set a key that the operator sets: remove {} from it, also with the prefix \
                     {PROPERTY_PREFIX}; use the other fields of the spec for volumes, ports and servers",
                    OWNED_KEYS.join(", ")
                ),
            },
            {
                "rule": format!("self.all(key, !({owned}) || {given})"),
                "message": format!(
                    "config cannot set keys that start with {}, also with the prefix {PROPERTY_PREFIX}: \
                     remove them; the operator sets the list of servers, the admin port, the server ids and \
                     the certificates. Keys that start with {} are allowed",
                    OWNED_PREFIXES.join(", "),
                    ALLOWED_PREFIXES.join(", ")
                ),
            },
            {
                "rule": "self.all(key, !self[key].contains('\\n') && !self[key].contains('\\r'))",
                "message": "config values cannot have line breaks: write one key per setting",
            },
        ],
    })
}
