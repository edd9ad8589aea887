//! Finds the intended key for a misspelled one.

use crate::keys::{CRITICAL_KEY_PREFIXES, all, find, is_critical};

/// Headings in Apache's administrator's guide that look like keys, each with the real key. Apache servers also ignore a
/// heading that is used as a key.
const HEADINGS: &[(&str, &str)] = &[
    (
        "advancedFlowControlEnabled",
        "netty.advancedFlowControl.enabled",
    ),
    (
        "connectionDecreaseRatio",
        "connection_throttle_decrease_ratio",
    ),
    (
        "connectionDropDecrease",
        "connection_throttle_drop_decrease",
    ),
    (
        "connectionDropIncrease",
        "connection_throttle_drop_increase",
    ),
    ("connectionFreezeTime", "connection_throttle_freeze_time"),
    ("connectionMaxTokens", "connection_throttle_tokens"),
    ("connectionTokenFillCount", "connection_throttle_fill_count"),
    ("connectionTokenFillTime", "connection_throttle_fill_time"),
    ("maxConcurrentDiffSyncs", "leader.maxConcurrentDiffSyncs"),
    ("maxConcurrentSnapSyncs", "leader.maxConcurrentSnapSyncs"),
    ("maxTimeToWaitForEpoch", "leader.maxTimeToWaitForEpoch"),
    (
        "outstandingHandshake.limit",
        "netty.server.outstandingHandshake.limit",
    ),
    (
        "requestStaleConnectionCheck",
        "request_stale_connection_check",
    ),
    ("requestStaleLatencyCheck", "request_stale_latency_check"),
    ("requestThrottleDropStale", "request_throttle_drop_stale"),
    ("requestThrottleLimit", "request_throttle_max_requests"),
    ("requestThrottleStallTime", "request_throttle_stall_time"),
    ("throttledOpWaitTime", "throttled_op_wait_time"),
];

/// Suggests the intended key for the unknown key `name`, if `name` has the wrong letter case or is the heading under
/// which Apache's administrator's guide describes a differently named key.
pub(super) fn suggest(name: &str) -> Option<String> {
    let heading = HEADINGS.iter().find(|(heading, _)| *heading == name);
    let below = heading.map(|(_, key)| (*key).to_owned());
    below.or_else(|| correct_case(name))
}

/// Returns the correct spelling if `name` is a membership or security key in the wrong letter case.
pub(super) fn correct_critical_case(name: &str) -> Option<String> {
    let begins = |key: &&str| {
        let start = name.get(..key.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(key))
    };
    if find(name).is_some() || !CRITICAL_KEY_PREFIXES.iter().any(begins) {
        return None;
    }
    correct_case(name)
}

/// Returns the remedy if the unknown key `name` may be meant to restrict access or to name members: it belongs to a group
/// of such keys, or is a misspelling of one.
pub(super) fn remedy_for_critical(name: &str) -> Option<String> {
    const GROUPS: [&str; 4] = ["ssl.", "quorum.auth.", "enforce.auth.", "authprovider"];
    let numbered = name
        .rsplit_once('.')
        .filter(|(_, id)| id.parse::<u64>().is_ok());
    let general = numbered.map_or_else(|| name.to_owned(), |(group, _)| format!("{group}.N"));
    let meant = correct_case(name).or_else(|| closest(&general).map(str::to_owned));
    let is_in_group = GROUPS
        .iter()
        .any(|group| name.to_ascii_lowercase().contains(group));
    match meant.filter(|key| is_critical(key)) {
        Some(key) => Some(format!("write {key}, or remove it")),
        None => {
            is_in_group.then(|| "correct it, or remove it to run without its effect".to_owned())
        }
    }
}

fn correct_case(name: &str) -> Option<String> {
    all().find_map(|key| {
        let (known, rest) = match key.family() {
            Some(family) => (family, name.get(family.len()..)?),
            None => (key.name, ""),
        };
        let begins = name.get(..known.len())?.eq_ignore_ascii_case(known);
        (begins && name.len() == known.len() + rest.len()).then(|| format!("{known}{rest}"))
    })
}

/// Returns the known key that is closest to `name`, if it is one or two typing errors away.
pub(super) fn closest(name: &str) -> Option<&'static str> {
    // Two edits turn a short name into an unrelated one.
    let edits_max = if name.len() < 8 { 1 } else { 2 };
    let candidates = all().filter(|key| key.name.len().abs_diff(name.len()) <= edits_max);
    let (edits, known) = candidates
        .map(|key| {
            (
                strsim::levenshtein(&name.to_ascii_lowercase(), &key.name.to_ascii_lowercase()),
                key.name,
            )
        })
        .min()?;
    (edits <= edits_max).then_some(known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_key_gets_correct_suggestion() {
        for (name, right) in [
            ("datadir", Some("dataDir")),
            ("ClientPort", Some("clientPort")),
            ("SERVER.3", Some("server.3")),
            ("clientPorts", None),
            ("serverish", None),
            ("ä", None),
            (
                "requestThrottleLimit",
                Some("request_throttle_max_requests"),
            ),
        ] {
            assert_eq!(suggest(name).as_deref(), right, "{name}");
        }
        for (heading, key) in HEADINGS {
            assert!(find(heading).is_none() && find(key).is_some(), "{heading}");
        }
    }

    #[test]
    fn unknown_key_is_critical_if_it_may_restrict_access_or_name_members() {
        for (name, remedy) in [
            ("ssl.keystore.location", Some("write ssl.keyStore.location")),
            ("ssl.revocationEnabled", Some("correct it")),
            ("metricsProvider.ssl.need.client.auth", Some("correct it")),
            ("enforce.auth.enable", Some("write enforce.auth.enabled")),
            ("clientPortAdress", Some("write clientPortAddress")),
            ("secureclientport", Some("write secureClientPort")),
            ("sever.1", Some("write server.N")),
            ("tickTmie", None),
            ("sasl.client", None),
            ("client.secure", None),
        ] {
            let found = remedy_for_critical(name);
            assert_eq!(found.is_some(), remedy.is_some(), "{name}");
            assert!(
                found
                    .unwrap_or_default()
                    .starts_with(remedy.unwrap_or_default()),
                "{name}"
            );
        }
    }

    #[test]
    fn wrong_case_is_detected_in_membership_and_security_keys() {
        for (name, right) in [
            ("Server.1", Some("server.1")),
            ("GROUP.2", Some("group.2")),
            ("SSLQuorum", Some("sslQuorum")),
            ("quorum.auth.enablesasl", Some("quorum.auth.enableSasl")),
            ("server.1", None),
            ("servers", None),
            ("ticktime", None),
        ] {
            assert_eq!(correct_critical_case(name).as_deref(), right, "{name}");
        }
        for key in CRITICAL_KEY_PREFIXES {
            assert!(all().any(|known| known.name.starts_with(key)), "{key}");
        }
    }
}
