//! The settings of the old servers that matter in a migration, and the compatibility rules for their new values.

use std::collections::BTreeMap;

use quorate_crd::setting;
use quorate_zoo_cfg::kubernetes::default_integer;

use crate::Installation;

/// The Java property that names the JAAS file and thereby enables SASL authentication.
pub(crate) const JAAS: &str = "java.security.auth.login.config";

/// Maximum length of a setting value that is copied to the new ensemble.
const VALUE_LEN_MAX: usize = 256;

/// The constraint on a setting's value after the migration, relative to its value on the old servers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rule {
    Equal,
    AtLeast,
    /// The new value must be at least the old one, where 0 means unlimited.
    Limit,
    /// The new value must be at least the old one. The default is given as a multiple of `tickTime`.
    AtLeastTicks(i64),
    AtMostTicks(i64),
    /// A flag that must stay enabled if the old servers had it enabled.
    Switch,
    /// An authentication setting that must stay enabled. It is not copied: only the user can supply its files or
    /// secrets.
    Auth,
    /// A tuning setting that is copied to the new ensemble but may be changed.
    Tuning,
    /// A setting that only describes the old installation, such as a port or directory, and is not copied.
    Informational,
}

const RULES: [(&str, Rule); 31] = [
    ("tickTime", Rule::Equal),
    ("jute.maxbuffer", Rule::AtLeast),
    ("maxClientCnxns", Rule::Limit),
    ("maxSessionTimeout", Rule::AtLeastTicks(20)),
    ("minSessionTimeout", Rule::AtMostTicks(2)),
    ("enforce.auth.enabled", Rule::Switch),
    ("enforceQuota", Rule::Switch),
    ("extendedTypesEnabled", Rule::Switch),
    ("localSessionsEnabled", Rule::Switch),
    ("localSessionsUpgradingEnabled", Rule::Switch),
    ("readonlymode.enabled", Rule::Switch),
    ("sessionRequireClientSASLAuth", Rule::Switch),
    ("skipACL", Rule::Switch),
    (JAAS, Rule::Auth),
    ("DigestAuthenticationProvider.superDigest", Rule::Auth),
    ("quorum.auth.enableSasl", Rule::Auth),
    ("4lw.commands.whitelist", Rule::Tuning),
    ("audit.enable", Rule::Tuning),
    ("autopurge.purgeInterval", Rule::Tuning),
    ("autopurge.snapRetainCount", Rule::Tuning),
    ("enforce.auth.schemes", Rule::Tuning),
    ("globalOutstandingLimit", Rule::Tuning),
    ("initLimit", Rule::Tuning),
    ("maxCnxns", Rule::Tuning),
    ("syncLimit", Rule::Tuning),
    ("znode.container.maxNeverUsedIntervalMs", Rule::Tuning),
    ("clientPort", Rule::Informational),
    ("dataDir", Rule::Informational),
    ("dataLogDir", Rule::Informational),
    ("secureClientPort", Rule::Informational),
    ("sslQuorum", Rule::Informational),
];

pub(crate) fn is_known(key: &str) -> bool {
    is_group(key) || RULES.iter().any(|(known, _)| *known == key)
}

fn is_group(key: &str) -> bool {
    let id = key.strip_prefix("group.").or(key.strip_prefix("weight."));
    id.is_some_and(|id| id.parse::<u64>().is_ok())
}

/// Parses a decimal or `0x` number, like Java's `Integer.decode`. Returns `None` for a negative one, which means "use
/// the default".
fn number(text: &str) -> Option<i64> {
    let text = text.trim();
    let hex = text
        .strip_prefix("0x")
        .map(|hex| i64::from_str_radix(hex, 16));
    hex.unwrap_or_else(|| text.parse()).ok().filter(|n| *n >= 0)
}

fn is_off(text: &str) -> bool {
    ["false", "no", "-1"].contains(&text.trim().to_ascii_lowercase().as_str())
}

/// Whether a value is short plain text that can be copied verbatim, with nothing that a shell would expand.
fn is_literal(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || " ,*._-".contains(c);
    text.len() <= VALUE_LEN_MAX && text.chars().all(is_plain)
}

/// The migration-relevant settings of the old ZooKeeper servers, by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<String, String>);

impl Installation {
    /// Returns the old servers' settings, as far as they can be determined.
    pub fn settings(&self) -> Settings {
        Settings(self.values())
    }
}

impl Settings {
    /// Returns the value of `key`, if the old servers set it.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Whether a setting is present and not turned off.
    pub fn is_on(&self, key: &str) -> bool {
        self.get(key).is_some_and(|value| !is_off(value))
    }

    /// Whether the old servers use hierarchical quorums (`group.N` or `weight.N`).
    pub fn has_groups(&self) -> bool {
        self.0.keys().any(|key| is_group(key))
    }

    fn with_rules(&self) -> impl Iterator<Item = (&'static str, Rule, &str)> {
        let rules = RULES.into_iter();
        rules.filter_map(|(key, rule)| Some((key, rule, self.get(key)?)))
    }

    /// Returns the `spec.config` entries that preserve the behaviour of the old servers.
    pub fn carried_over(&self) -> BTreeMap<String, String> {
        let carried = self.with_rules().filter(|(key, rule, value)| {
            // Do not copy an interval that disables purging, or the volume would fill up.
            let keeps_all_files = *key == "autopurge.purgeInterval"
                && quorate_zoo_cfg::parser::purge::enables_purging(value) == Some(false);
            !matches!(rule, Rule::Auth | Rule::Informational)
                && is_literal(value)
                && !is_off(value)
                && !keeps_all_files
        });
        let owned = carried.map(|(key, _, value)| (key.to_owned(), value.to_owned()));
        owned.collect()
    }

    /// Returns a message, with the remedy, for each setting in which `config` would break clients of the old servers.
    pub(crate) fn differences(&self, config: &BTreeMap<String, String>) -> Vec<String> {
        let tick = setting(config, "tickTime")
            .and_then(number)
            .unwrap_or_else(|| default_integer("tickTime"));
        let difference = |(key, rule, old): (&str, Rule, &str)| {
            let new = setting(config, key);
            let compare = |default: i64, holds: fn(i64, i64) -> bool| {
                let new = new.and_then(number).unwrap_or(default);
                number(old).is_none_or(|old| holds(old, new))
            };
            let default = || default_integer(key);
            let is_kept = match rule {
                Rule::Tuning | Rule::Informational => true,
                Rule::Auth => is_off(old) || new.is_some(),
                _ if !is_literal(old) => new.is_some(),
                Rule::Switch => is_off(old) || new.is_some_and(|new| !is_off(new)),
                Rule::Equal => compare(default(), |old, new| new == old),
                Rule::AtLeast => compare(default(), |old, new| new >= old),
                Rule::Limit => compare(default(), |old, new| new == 0 || (old > 0 && new >= old)),
                Rule::AtLeastTicks(ticks) => {
                    compare(tick.saturating_mul(ticks), |old, new| new >= old)
                }
                Rule::AtMostTicks(ticks) => {
                    compare(tick.saturating_mul(ticks), |old, new| new <= old)
                }
            };
            (!is_kept).then(|| match rule != Rule::Auth && is_literal(old) {
                true => {
                    format!("the old servers have {key}={old}; set {key}: \"{old}\" in spec.config")
                }
                false => format!(
                    "the old servers set {key}, whose value cannot be copied; set it in spec.config"
                ),
            })
        };
        self.with_rules().filter_map(difference).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_zoo_cfg::keys::{self, Kind, Support};
    use quorate_zoo_cfg::kubernetes::is_owned;

    use super::*;

    #[test]
    fn comparison_rules_match_the_type_and_ownership_of_their_config_keys() {
        for (name, rule) in RULES {
            let key = keys::find(name).unwrap();
            assert_eq!(key.support, Support::Supported, "{name}");
            assert_eq!(is_owned(name), rule == Rule::Informational, "{name}");
            if matches!(rule, Rule::Equal | Rule::AtLeast | Rule::Limit) {
                assert!(matches!(key.kind, Kind::Integer(_)), "{name}");
            }
        }
    }
}
