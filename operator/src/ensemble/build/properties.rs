//! Escapes `zoo.cfg` lines in the `java.util.Properties` format, so that servers read back any key and value as given.
//! Unescaped, a trailing backslash would pull the next line into the value.
//!
//! Text that needs no escaping is left byte for byte, because a change to the file would restart every server.
//! Whitespace around a value is not escaped, since servers trim it anyway.

/// Returns the escaped `key=value` line, without a line break.
pub(super) fn line(key: &str, value: &str) -> String {
    format!(
        "{}={}",
        escaped(key, " \t\u{b}\u{c}=:#!"),
        escaped(value, "")
    )
}

/// Escapes line breaks, backslashes, non-ASCII characters and the characters in `special`.
fn escaped(text: &str, special: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\\' => out.push_str("\\\\"),
            c if special.contains(c) => out.extend(['\\', c]),
            c if c.is_ascii() => out.push(c),
            // Java reads properties files as Latin-1, so write other characters as escaped UTF-16 code units.
            c => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    out.push_str(&format!("\\u{unit:04x}"));
                }
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use zk_wire::properties::parse;

    use super::super::config_map::{FILE_NAME, config_map};
    use super::*;
    use crate::ensemble::build::Zones;
    use crate::ensemble::validate::{ValidatedEnsemble, validate};
    use crate::fixtures::{defaults, ensemble, tls, valid_with_tls};
    use crate::seeded_rng::SeededRng;
    use quorate_crd::{ClientTlsMode, PeerTlsMode, is_owned, normalize_key};

    #[test]
    fn plain_keys_and_values_are_written_unescaped() {
        for (key, value) in [
            ("4lw.commands.whitelist", "ruok,srvr"),
            ("quorate.operatorDigest", "operator:x+/y="),
            ("a", " b # c ! d: e "),
            ("a", ""),
        ] {
            assert_eq!(line(key, value), format!("{key}={value}"));
        }
    }

    #[test]
    fn backslashes_line_breaks_non_ascii_and_key_separators_are_escaped() {
        assert_eq!(line("a", "b\\"), "a=b\\\\");
        assert_eq!(line("a", "1\nb=2\r"), "a=1\\nb=2\\r");
        assert_eq!(line("a", "é\u{1f600}"), "a=\\u00e9\\ud83d\\ude00");
        assert_eq!(line("#a b=:", "1"), "\\#a\\ b\\=\\:=1");
    }

    /// Generates a short random string that mixes properties-file metacharacters with ordinary and non-ASCII
    /// characters.
    fn text(dice: &mut SeededRng) -> String {
        let characters: Vec<char> = "\\\\\\\n\r\t =:#!un0a4\u{c}é語\u{1f600}".chars().collect();
        (0..dice.below(8))
            .filter_map(|_| dice.of(&characters))
            .collect()
    }

    /// Round-trips random settings through the server's parser. Set `QUORATE_SEED` to change the seed.
    #[test]
    fn random_properties_round_trip_through_the_server_parser() {
        let seed = std::env::var("QUORATE_SEED").ok();
        let seed = seed.map_or(1, |seed| seed.parse().expect("QUORATE_SEED is a number"));
        let mut dice = SeededRng::new(seed);
        for round in 0..5_000 {
            let pair = |at: u64| (format!("k{at}{}k", text(&mut dice)), text(&mut dice));
            let written: BTreeMap<String, String> = (0..5).map(pair).collect();
            let file: String = written
                .iter()
                .map(|(key, value)| line(key, value) + "\n")
                .collect();
            let read = parse(&file).into_iter();
            let read: BTreeMap<_, _> = read.map(|found| (found.key, found.value)).collect();
            let expected: BTreeMap<_, _> = written
                .iter()
                .map(|(key, value)| (key.clone(), value.trim().to_owned()))
                .collect();
            assert_eq!(read, expected, "seed {seed}, round {round}: {file:?}");
        }
    }

    /// Parses the generated `zoo.cfg` as a server would, and strips the `zookeeper.` prefix from the keys.
    fn read(ensemble: &ValidatedEnsemble) -> Vec<(String, String)> {
        let config = config_map(ensemble, &ensemble.initial_membership(), &Zones::default());
        let file = config.data.unwrap().remove(FILE_NAME).unwrap();
        let found = parse(&file).into_iter();
        found
            .map(|found| (normalize_key(&found.key).to_owned(), found.value))
            .collect()
    }

    /// A user's setting, with or without the `zookeeper.` prefix, is either rejected or leaves the operator's settings
    /// intact.
    #[test]
    fn user_config_cannot_override_or_corrupt_operator_settings() {
        let known = read(&valid_with_tls(None));
        let preset = quorate_zoo_cfg::kubernetes::defaults();
        let overridden: Vec<&str> = preset.map(|(key, _)| key).collect();
        let ours: Vec<_> = known
            .iter()
            .filter(|(key, _)| {
                !overridden.contains(&key.as_str())
                    && key != "ssl.clientAuth"
                    && key != "quorate.settings.revision"
            })
            .collect();
        assert!(ours.len() > 20, "{ours:?}");
        let mut dice = SeededRng::new(1);
        let tails = ["", "\\", "\\\\\\", " \\", "\\u000a", "é\\"];
        for _ in 0..500 {
            let mut object = ensemble(3);
            object.spec.tls = Some(tls(ClientTlsMode::Allow, PeerTlsMode::Require, None));
            for _ in 0..3 {
                let (key, _) = dice.of(&ours).unwrap();
                // Also try a key that sorts just before the operator's, where a trailing backslash could swallow its
                // line.
                let before = format!("{}0", key.get(..key.len() - 1).unwrap());
                let key = dice.of(&[key, &before]).unwrap();
                let prefix = dice.of(&["", "zookeeper."]).unwrap();
                let value = format!("x{}", dice.of(&tails).unwrap());
                object.spec.config.insert(format!("{prefix}{key}"), value);
            }
            let Ok(valid) = validate(&object, &defaults()).unwrap() else {
                let keys = object.spec.config.keys();
                assert!(keys.into_iter().any(|key| is_owned(key)));
                continue;
            };
            let found = read(&valid);
            for (key, value) in &ours {
                let said: Vec<_> = found.iter().filter(|(found, _)| found == key).collect();
                assert_eq!(said.len(), 1, "{:?}: {said:?}", object.spec.config);
                assert_eq!(&said[0].1, value, "{key}: {:?}", object.spec.config);
            }
            for (key, value) in &object.spec.config {
                let pair = (normalize_key(key).to_owned(), value.clone());
                assert!(found.contains(&pair), "{pair:?}");
            }
        }
    }

    #[test]
    fn user_key_overrides_a_default_with_or_without_the_zookeeper_prefix() {
        let mut ensemble = valid_with_tls(None);
        for (key, value) in [
            ("zookeeper.ssl.clientAuth", "need"),
            ("zookeeper.tickTime", "7"),
        ] {
            ensemble.config.insert(key.to_owned(), value.to_owned());
        }
        let found = read(&ensemble);
        let values = |key: &str| -> Vec<&str> {
            let of_key = found.iter().filter(|(found, _)| found == key);
            of_key.map(|(_, value)| value.as_str()).collect()
        };
        assert_eq!(values("ssl.clientAuth"), ["need"]);
        assert_eq!(values("ssl.trustStore.location"), ["/tls"]);
        assert_eq!(values("tickTime"), ["7"]);
    }
}
