//! The settings of the old servers that matter in a migration, and how the new ones must compare.

use std::collections::BTreeMap;

use quorate_crd::setting;

use crate::Installation;

/// The key that turns on SASL logins.
pub(crate) const JAAS: &str = "java.security.auth.login.config";

/// The `tickTime` of a `ZkEnsemble` that sets none.
const TICK_MS: i64 = 2000;

/// The longest value that is carried over.
const VALUE_LEN_MAX: usize = 256;

/// The requirement on the new value of a setting. Numbers are the defaults of a `ZkEnsemble`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rule {
    Equal(i64),
    AtLeast(i64),
    /// Like `AtLeast`, where 0 means no limit.
    Limit(i64),
    /// The default is in ticks.
    AtLeastTicks(i64),
    AtMostTicks(i64),
    /// It stays on if it was on.
    Switch,
    /// It stays on, and needs files that only the user can provide.
    Login,
    /// It is carried over, and may differ.
    Tuning,
    /// It describes the installation, and is not carried over.
    Fact,
}

const RULES: [(&str, Rule); 31] = [
    ("tickTime", Rule::Equal(TICK_MS)),
    ("jute.maxbuffer", Rule::AtLeast(0xf_ffff)),
    ("maxClientCnxns", Rule::Limit(60)),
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
    (JAAS, Rule::Login),
    ("DigestAuthenticationProvider.superDigest", Rule::Login),
    ("quorum.auth.enableSasl", Rule::Login),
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
    ("clientPort", Rule::Fact),
    ("dataDir", Rule::Fact),
    ("dataLogDir", Rule::Fact),
    ("secureClientPort", Rule::Fact),
    ("sslQuorum", Rule::Fact),
];

pub(crate) fn is_known(key: &str) -> bool {
    is_group(key) || RULES.iter().any(|(known, _)| *known == key)
}

fn is_group(key: &str) -> bool {
    let id = key.strip_prefix("group.").or(key.strip_prefix("weight."));
    id.is_some_and(|id| id.parse::<u64>().is_ok())
}

/// Reads a number as Java's `Integer.decode` does. A negative one stands for the default.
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

/// False for a value that a shell would still expand, or that is no value at all.
fn is_literal(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || " ,*._-".contains(c);
    text.len() <= VALUE_LEN_MAX && text.chars().all(is_plain)
}

/// The settings of the old servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<String, String>);

impl Installation {
    /// Its settings, as far as they can be read.
    pub fn settings(&self) -> Settings {
        Settings(self.values())
    }
}

impl Settings {
    /// The value of a setting.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Whether a setting is present and not turned off.
    pub fn is_on(&self, key: &str) -> bool {
        self.get(key).is_some_and(|value| !is_off(value))
    }

    /// Whether the servers count quorums by groups or weights.
    pub fn has_groups(&self) -> bool {
        self.0.keys().any(|key| is_group(key))
    }

    fn with_rules(&self) -> impl Iterator<Item = (&'static str, Rule, &str)> {
        let rules = RULES.into_iter();
        rules.filter_map(|(key, rule)| Some((key, rule, self.get(key)?)))
    }

    /// The `spec.config` that keeps the old behaviour.
    pub fn carried(&self) -> BTreeMap<String, String> {
        let carried = self.with_rules().filter(|(key, rule, value)| {
            // Without purging, a volume fills up.
            let keeps_all_files = *key == "autopurge.purgeInterval" && *value == "0";
            !matches!(rule, Rule::Login | Rule::Fact)
                && is_literal(value)
                && !is_off(value)
                && !keeps_all_files
        });
        let owned = carried.map(|(key, _, value)| (key.to_owned(), value.to_owned()));
        owned.collect()
    }

    /// The settings in which `config` would break the clients of the old servers, each with its remedy.
    pub(crate) fn differences(&self, config: &BTreeMap<String, String>) -> Vec<String> {
        let tick = setting(config, "tickTime")
            .and_then(number)
            .unwrap_or(TICK_MS);
        let difference = |(key, rule, old): (&str, Rule, &str)| {
            let new = setting(config, key);
            let compare = |default: i64, holds: fn(i64, i64) -> bool| {
                let new = new.and_then(number).unwrap_or(default);
                number(old).is_none_or(|old| holds(old, new))
            };
            let is_kept = match rule {
                Rule::Tuning | Rule::Fact => true,
                Rule::Login => is_off(old) || new.is_some(),
                _ if !is_literal(old) => new.is_some(),
                Rule::Switch => is_off(old) || new.is_some_and(|new| !is_off(new)),
                Rule::Equal(default) => compare(default, |old, new| new == old),
                Rule::AtLeast(default) => compare(default, |old, new| new >= old),
                Rule::Limit(default) => {
                    compare(default, |old, new| new == 0 || (old > 0 && new >= old))
                }
                Rule::AtLeastTicks(ticks) => {
                    compare(tick.saturating_mul(ticks), |old, new| new >= old)
                }
                Rule::AtMostTicks(ticks) => {
                    compare(tick.saturating_mul(ticks), |old, new| new <= old)
                }
            };
            (!is_kept).then(|| match rule != Rule::Login && is_literal(old) {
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
