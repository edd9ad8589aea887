//! The `zoo.cfg` keys in `spec.config`: their alternative spellings, and which keys are reserved for the operator.

use std::collections::BTreeMap;

use quorate_zoo_cfg::keys::PROPERTY_PREFIX;
pub use quorate_zoo_cfg::keys::unprefixed as normalize_key;
use quorate_zoo_cfg::kubernetes::owned_keys;
pub use quorate_zoo_cfg::kubernetes::{ALLOWED_PREFIXES, OWNED_PREFIXES, is_owned};
use schemars::{Schema, SchemaGenerator, json_schema};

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
    // Sorted, so that reordering the catalog does not change the CRD.
    let mut names: Vec<&str> = owned_keys().collect();
    names.sort_unstable();
    let keys = words(&names, |key| format!("'{key}'"), ", ");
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
                    names.join(", ")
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
