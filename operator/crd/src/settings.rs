//! Keys of `zoo.cfg` in `spec.config`: how servers read them, and which are the operator's own.

use std::collections::BTreeMap;

use schemars::{Schema, SchemaGenerator, json_schema};

/// The `zoo.cfg` keys that the operator writes itself, so that `spec.config` may not set them.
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

/// The beginnings of `zoo.cfg` keys that the operator writes itself.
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

/// The beginnings of keys among those that are left to the user all the same: what servers tell about themselves
/// and to whom, and how much clients may make them hold.
pub const GIVEN_PREFIXES: [&str; 8] = [
    "quorate.log.",
    "quorate.audit.",
    "quorate.traces.",
    "quorate.page.",
    "quorate.admin.",
    "quorate.replies.",
    "quorate.watches.",
    "quorate.sessions.",
];

/// What a key may begin with and be the same one: its name as a system property of Apache's server.
const PROPERTY_PREFIX: &str = "zookeeper.";

/// Returns the name of a key as servers know it.
pub fn bare(key: &str) -> &str {
    key.strip_prefix(PROPERTY_PREFIX).unwrap_or(key)
}

/// Whether a key is the operator's, in either spelling.
pub fn is_owned(key: &str) -> bool {
    let key = bare(key);
    let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
    (OWNED_KEYS.contains(&key) || starts(&OWNED_PREFIXES)) && !starts(&GIVEN_PREFIXES)
}

/// Returns what a person set for the key of this name, as servers read it: of both spellings, the one without
/// the prefix counts.
pub fn setting<'a>(config: &'a BTreeMap<String, String>, name: &str) -> Option<&'a str> {
    let plain = config.get(name);
    let found = plain.or_else(|| config.get(&format!("{PROPERTY_PREFIX}{name}")));
    found.map(String::as_str)
}

/// The map of settings with its bounds; without them the API server cannot bound the cost of rules.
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
    let (owned, given) = (starts(&OWNED_PREFIXES), starts(&GIVEN_PREFIXES));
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
                    GIVEN_PREFIXES.join(", ")
                ),
            },
            {
                "rule": "self.all(key, !self[key].contains('\\n') && !self[key].contains('\\r'))",
                "message": "config values cannot have line breaks: write one key per setting",
            },
        ],
    })
}
