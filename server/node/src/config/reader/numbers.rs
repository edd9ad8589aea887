//! Parses numbers and booleans with the same leniency as Apache ZooKeeper.
//!
//! `QuorumPeerConfig` parses its own fields with `Integer.parseInt` and rejects invalid values. All other keys are
//! system properties: `Integer.getInteger` ignores unparsable values, `Boolean.getBoolean` treats everything except
//! `true` as `false`, and some numbers are clamped where they are used. Such a configuration works with Apache, so
//! Quorate uses the same effective values and logs a warning. Quorate's own keys and security switches are parsed
//! strictly.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::{Reader, scope};
use crate::config::error::ConfigError;
use crate::config::keys::Scope;

/// The prefix of Quorate-specific keys.
const QUORATE_PREFIX: &str = "quorate.";

/// Prefixes of boolean properties that enable a security feature. An invalid value is an error instead of meaning
/// `false`.
const SECURITY_SWITCH_PREFIXES: [&str; 7] = [
    "admin.forceHttps",
    "admin.needClientAuth",
    "audit.enable",
    "enforce.",
    "fips-mode",
    "sessionRequireClientSASLAuth",
    "ssl.",
];

/// The replacement for a number that is below its allowed range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::config) enum Fallback {
    /// Use the minimum of the allowed range.
    Minimum,
    /// Use the key's default value.
    Default,
}

impl Reader {
    /// Reads an integer, and fails if it is outside `range`.
    pub(in crate::config) fn int(
        &self,
        key: &str,
        default: i64,
        range: RangeInclusive<i64>,
        example: &str,
    ) -> Result<i64, ConfigError> {
        let value = self.number(key, default, example)?;
        let (low, high) = match scope(key) {
            // Apache parses these keys with `Integer.parseInt`, so they must fit in an `i32`.
            Scope::Field => (
                i64::from(i32::MIN).max(*range.start()),
                i64::from(i32::MAX).min(*range.end()),
            ),
            Scope::Prefixed | Scope::Bare | Scope::Both => (*range.start(), *range.end()),
        };
        if (low..=high).contains(&value) {
            return Ok(value);
        }
        let why = if high == i64::MAX {
            format!("the value is below {low}; write for example {key}={example}")
        } else {
            format!("the value is not in {low}..={high}; write for example {key}={example}")
        };
        Err(self.invalid(key, why))
    }

    /// Reads an integer, and replaces an out-of-range value as Apache does, with a warning. A value below `range` is
    /// replaced according to `fallback`. A value above `range` overflows the Java type and yields the default.
    pub(in crate::config) fn int_or_fallback(
        &self,
        key: &str,
        default: i64,
        range: RangeInclusive<i64>,
        fallback: Fallback,
    ) -> Result<i64, ConfigError> {
        let value = self.number(key, default, &default.to_string())?;
        if range.contains(&value) {
            return Ok(value);
        }
        let (fault, used) = if value > *range.end() {
            ("too high", default)
        } else if fallback == Fallback::Minimum {
            ("too low", *range.start())
        } else {
            ("too low", default)
        };
        self.warn(format!("{key}={value}: {fault}; using {used}"));
        Ok(used)
    }

    /// Like `int_or_fallback`, for the range from `low` to `i32::MAX`.
    pub(in crate::config) fn at_least(
        &self,
        key: &str,
        default: u64,
        low: u32,
        fallback: Fallback,
    ) -> Result<u64, ConfigError> {
        let default = i64::try_from(default).unwrap_or(i64::MAX);
        let range = i64::from(low)..=i64::from(i32::MAX);
        let value = self.int_or_fallback(key, default, range, fallback)?;
        Ok(value.unsigned_abs())
    }

    /// Reads a non-negative integer, and fails if it is below `min`.
    pub(in crate::config) fn count(
        &self,
        key: &str,
        default: u64,
        min: u64,
        example: &str,
    ) -> Result<u64, ConfigError> {
        let signed = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        let value = self.int(key, signed(default), signed(min)..=i64::MAX, example)?;
        Ok(value.unsigned_abs())
    }

    /// Reads an integer. Zero and negative values yield `None`, meaning disabled.
    pub(in crate::config) fn count_or_off(
        &self,
        key: &str,
        default: i64,
        example: &str,
    ) -> Result<Option<u64>, ConfigError> {
        let value = self.int(key, default, i64::MIN..=i64::MAX, example)?;
        Ok(u64::try_from(value).ok().filter(|n| *n != 0))
    }

    /// Reads a fraction. A value outside the range 0 to 1 is clamped with a warning.
    pub(in crate::config) fn ratio(&self, key: &str, default: f64) -> Result<f64, ConfigError> {
        let Some(text) = self.text(key) else {
            return Ok(default);
        };
        let value = text.parse::<f64>().ok().filter(|n| !n.is_nan());
        let Some(value) = value else {
            let why =
                format!("this is not a number from 0 to 1; write for example {key}={default}");
            return Err(self.invalid(key, why));
        };
        let used = value.clamp(0.0, 1.0);
        if (0.0..=1.0).contains(&value) {
            return Ok(value);
        }
        self.warn(format!(
            "{key}={text}: this is not a number from 0 to 1; using {used}"
        ));
        Ok(used)
    }

    /// Reads a TCP port. Returns `None` if the key is unset or 0.
    pub(in crate::config) fn port(&self, key: &str) -> Result<Option<u16>, ConfigError> {
        let value = self.int(key, 0, 0..=65535, "2181")?;
        Ok(u16::try_from(value).ok().filter(|p| *p != 0))
    }

    /// Reads a case-insensitive boolean. An invalid value is an error, except in Apache's non-security system
    /// properties, where it means `false` as in Java.
    pub(in crate::config) fn boolean(&self, key: &str, default: bool) -> Result<bool, ConfigError> {
        let Some(text) = self.non_empty_text(key, "true or false") else {
            return Ok(default);
        };
        if text.eq_ignore_ascii_case("true") {
            return Ok(true);
        }
        if text.eq_ignore_ascii_case("false") {
            return Ok(false);
        }
        if !is_lenient(key)
            || SECURITY_SWITCH_PREFIXES
                .iter()
                .any(|start| key.starts_with(start))
        {
            return Err(self.invalid(key, "write true or false"));
        }
        self.warn(format!("{key}={text}: neither true nor false; using false"));
        Ok(false)
    }

    /// Parses an integer. An unparsable value is an error, except in Apache's system properties, where it yields the
    /// default as in Java.
    fn number(&self, key: &str, default: i64, example: &str) -> Result<i64, ConfigError> {
        let Some(text) = self.non_empty_text(key, &format!("for example {key}={example}")) else {
            return Ok(default);
        };
        // Java's `Integer.getInteger` also accepts hexadecimal with a `0x` prefix.
        let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
        let hexadecimal = digits.filter(|_| scope(key) != Scope::Field);
        let value = match hexadecimal {
            Some(digits) => i64::from_str_radix(digits, 16).ok(),
            None => text.parse().ok(),
        };
        match value {
            Some(value) => Ok(value),
            None if is_lenient(key) => {
                self.warn(format!(
                    "{key}={text}: this is not a whole number; using {default}"
                ));
                Ok(default)
            }
            None => {
                let why = format!("this is not a whole number; write for example {key}={example}");
                Err(self.invalid(key, why))
            }
        }
    }

    /// Returns the value of `key` if it is not empty. Apache rejects an empty value for its `QuorumPeerConfig` fields.
    /// Quorate has always treated that as unset and only warns, so that existing files keep working.
    fn non_empty_text(&self, key: &str, example: &str) -> Option<&str> {
        let text = self.text(key);
        if text.is_none() && scope(key) == Scope::Field && self.raw(key).is_some() {
            self.warn(format!(
                "{key}: the value is empty; using the default; write {example}, or remove the line"
            ));
        }
        text
    }
}

pub(in crate::config) fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// Converts a count to `usize`, saturating.
pub(in crate::config) fn to_usize(n: u64) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}

/// Whether an invalid value of `key` is tolerated, which is the case for keys that Apache reads as system properties.
fn is_lenient(key: &str) -> bool {
    scope(key) != Scope::Field && !key.starts_with(QUORATE_PREFIX)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::JvmFlags;

    fn reader(text: &str) -> Reader {
        Reader::new(Path::new("zoo.cfg"), text, &JvmFlags::default())
    }

    /// Asserts that `line` yields `expected`, with a warning exactly if the value was replaced.
    #[track_caller]
    fn check(line: &str, default: i64, low: i64, instead: Fallback, expected: i64) {
        let r = reader(line);
        let (key, value) = line.split_once('=').unwrap();
        let range = low..=i64::from(i32::MAX);
        let found = r.int_or_fallback(key, default, range, instead).unwrap();
        assert_eq!(found, expected, "{line}");
        let warnings = r.check_unread_keys().unwrap();
        if value.parse::<i64>() == Ok(expected) {
            assert_eq!(warnings, [""; 0], "{line}");
        } else {
            let said = &warnings[0];
            assert!(said.starts_with(&format!("{line}: ")), "{said}");
            assert!(said.contains(&format!("using {expected}")), "{said}");
        }
    }

    #[test]
    fn numbers_are_corrected_and_named() {
        check("snapCount=7", 100_000, 2, Fallback::Minimum, 7);
        check("snapCount=1", 100_000, 2, Fallback::Minimum, 2);
        check("snapCount=-1", 100_000, 2, Fallback::Default, 100_000);
        check(
            "snapCount=9999999999",
            100_000,
            2,
            Fallback::Minimum,
            100_000,
        );
        check("snapCount=ten", 100_000, 2, Fallback::Minimum, 100_000);
        let hexadecimal = reader("snapCount=0X10").at_least("snapCount", 9, 2, Fallback::Minimum);
        assert_eq!(hexadecimal.unwrap(), 16);
    }

    #[test]
    fn what_apache_refuses_is_refused() {
        for line in [
            "tickTime=2s",
            "tickTime=0x10",
            "clientPort=\"2181\"",
            "maxSessionTimeout=9999999999",
            "quorate.sessions.max=many",
        ] {
            let r = reader(line);
            let (key, _) = line.split_once('=').unwrap();
            let said = r.int(key, 1, 1..=i64::MAX, "1").unwrap_err().to_string();
            assert!(said.contains(&format!("zoo.cfg:1: {line}: ")), "{said}");
        }
        let quoted = reader("clientPort=\"2181\"").port("clientPort");
        let said = quoted.unwrap_err().to_string();
        assert!(said.contains("quotes"), "{said}");
    }

    #[test]
    fn booleans_are_taken_from_properties_as_java_does_unless_they_protect() {
        let flag = |line: &str| {
            let r = reader(line);
            let (key, _) = line.split_once('=').unwrap();
            let found = r.boolean(key, true).map_err(|e| e.to_string())?;
            Ok::<_, String>((found, r.check_unread_keys().unwrap().join("\n")))
        };
        assert_eq!(flag("enforceQuota=TRUE"), Ok((true, String::new())));
        let (found, said) = flag("enforceQuota=yes").unwrap();
        assert!(!found && said.contains("enforceQuota=yes"), "{said}");
        for line in [
            "quorumListenOnAllIPs=yes",
            "quorate.handOver=on",
            "sessionRequireClientSASLAuth=yes",
            "ssl.quorum.hostnameVerification=on",
        ] {
            let said = flag(line).unwrap_err();
            assert!(said.contains("true or false"), "{line}: {said}");
        }
    }

    #[test]
    fn parts_beyond_the_whole_are_the_whole() {
        let ratio = |value: &str| {
            let r = reader(&format!("connection_throttle_drop_increase={value}"));
            r.ratio("connection_throttle_drop_increase", 0.02)
        };
        assert_eq!(ratio("0.5").unwrap().to_string(), "0.5");
        assert_eq!(ratio("5").unwrap().to_string(), "1");
        assert_eq!(ratio("-1").unwrap().to_string(), "0");
        assert!(ratio("much").is_err() && ratio("NaN").is_err());
    }
}
