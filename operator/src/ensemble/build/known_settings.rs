//! Records a short hash of each setting per config fingerprint (the hash of all settings that require a restart), so
//! that an Event can name the changed settings that cause a pod restart. The record is an annotation of the
//! StatefulSet, not of its pod template, so updating it restarts no pod.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};

/// StatefulSet annotation that stores the `KnownSettings` as JSON.
pub(in crate::ensemble) const KNOWN_SETTINGS_ANNOTATION: &str =
    "quorate.dev/settings-by-fingerprint";

/// Maps each setting key to a short hash of its value.
type Hashes = BTreeMap<String, String>;

/// A hash of each setting that requires a restart, keyed by the config fingerprint (the combined hash of those
/// settings) of a pod template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownSettings(BTreeMap<String, Hashes>);

impl KnownSettings {
    /// Parses the StatefulSet annotation. Invalid JSON yields an empty record.
    pub(in crate::ensemble) fn from_annotation(annotation: &str) -> Self {
        Self(serde_json::from_str(annotation).unwrap_or_default())
    }

    /// Serializes the record as JSON for the StatefulSet annotation.
    pub(super) fn to_annotation(&self) -> String {
        serde_json::json!(self.0).to_string()
    }

    /// Records the hashes of `settings`, which are `key=value` lines of `zoo.cfg`, under `fingerprint`.
    pub(super) fn with(mut self, fingerprint: &str, settings: &str) -> Self {
        let pairs = settings.lines().filter_map(|line| line.split_once('='));
        let hashes = pairs.map(|(key, value)| (key.to_owned(), hash(value)));
        self.0.insert(fingerprint.to_owned(), hashes.collect());
        self
    }

    /// Returns only the entries for `fingerprints`, the config fingerprints that existing pods still use.
    pub(in crate::ensemble) fn in_use(&self, fingerprints: &BTreeSet<&String>) -> Self {
        let mut used = self.0.clone();
        used.retain(|fingerprint, _| fingerprints.contains(&fingerprint));
        Self(used)
    }

    /// Returns the setting keys whose values differ between two config fingerprints; empty if either is not recorded.
    pub(in crate::ensemble) fn changed(&self, from: &str, to: &str) -> Vec<String> {
        let (Some(from), Some(to)) = (self.0.get(from), self.0.get(to)) else {
            return Vec::new();
        };
        let keys: BTreeSet<&String> = from.keys().chain(to.keys()).collect();
        let changed = keys
            .into_iter()
            .filter(|key| from.get(*key) != to.get(*key));
        changed.cloned().collect()
    }
}

/// Hashes a setting's value to one byte: enough to detect nearly every change, too little to verify a guessed password.
fn hash(value: &str) -> String {
    hex::encode(Sha256::digest(value).split_at(1).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_config_keys_are_listed_only_between_revisions_still_in_use() {
        let known = KnownSettings::default()
            .with("a", "tickTime=2000\nsnapCount=7\nssl.x=secret\n")
            .with("b", "tickTime=3000\nsnapCount=7\ninitLimit=5\n");
        let again = KnownSettings::from_annotation(&known.to_annotation());
        assert_eq!(again, known);
        assert_eq!(known.changed("a", "b"), ["initLimit", "ssl.x", "tickTime"]);
        assert!(known.changed("a", "a").is_empty() && known.changed("a", "c").is_empty());
        assert!(
            !known.to_annotation().contains("secret") && !known.to_annotation().contains("2000")
        );
        let left = known.in_use(&BTreeSet::from([&"b".to_owned()]));
        assert!(left.changed("a", "b").is_empty());
        assert_eq!(
            KnownSettings::from_annotation("no JSON"),
            KnownSettings::default()
        );
    }
}
