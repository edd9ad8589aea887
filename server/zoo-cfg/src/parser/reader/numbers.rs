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
use crate::keys::{self, Integer, OutOfRange, Scope};
use crate::parser::error::ConfigError;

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

impl Reader {
    /// Reads an integer, with the default and the range that `key` declares.
    ///
    /// # Errors
    /// Fails if the value is malformed or out of range, unless Apache tolerates that for this key.
    pub fn int(&self, key: &str) -> Result<i64, ConfigError> {
        self.int_or(key, keys::integer(key).default)
    }

    /// Like [`Self::int`], for a default that depends on other keys.
    ///
    /// # Errors
    /// As for [`Self::int`].
    pub fn int_or(&self, key: &str, default: i64) -> Result<i64, ConfigError> {
        let Integer {
            min,
            max,
            out_of_range,
            ..
        } = keys::integer(key);
        let if_low = match out_of_range {
            OutOfRange::Refuse(example) => {
                return self.strict_int(key, default, min..=max, example);
            }
            OutOfRange::Raise => min,
            OutOfRange::Reset => default,
        };
        let value = self.number(key, default, &default.to_string())?;
        let (fault, used) = if value > max {
            ("too high", default)
        } else if value < min {
            ("too low", if_low)
        } else {
            return Ok(value);
        };
        self.warn(format!("{key}={value}: {fault}; using {used}"));
        Ok(used)
    }

    /// Reads an integer, and fails if it is outside `range`.
    fn strict_int(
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

    /// Reads an integer whose declared range has no negative values.
    ///
    /// # Errors
    /// As for [`Self::int`].
    pub fn count(&self, key: &str) -> Result<u64, ConfigError> {
        debug_assert!(keys::integer(key).min >= 0, "{key} can be negative");
        Ok(self.int(key)?.unsigned_abs())
    }

    /// Reads an integer. Zero and negative values yield `None`, meaning disabled.
    ///
    /// # Errors
    /// As for [`Self::int`].
    pub fn count_or_off(&self, key: &str) -> Result<Option<u64>, ConfigError> {
        Ok(u64::try_from(self.int(key)?).ok().filter(|n| *n != 0))
    }

    /// Reads a fraction. A value outside the range 0 to 1 is clamped with a warning.
    ///
    /// # Errors
    /// Fails if the value is not a number.
    pub fn ratio(&self, key: &str) -> Result<f64, ConfigError> {
        let default = keys::default_fraction(key);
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

    /// Reads a TCP port. Returns `None` for a value below 1.
    ///
    /// # Errors
    /// As for [`Self::int`].
    pub fn port(&self, key: &str) -> Result<Option<u16>, ConfigError> {
        let value = self.int(key)?;
        Ok(u16::try_from(value).ok().filter(|p| *p != 0))
    }

    /// Reads a case-insensitive boolean.
    ///
    /// # Errors
    /// Fails on an invalid value, except in Apache's non-security system properties, where it means `false` as in Java.
    pub fn boolean(&self, key: &str) -> Result<bool, ConfigError> {
        self.boolean_or(key, keys::default_boolean(key))
    }

    /// Like [`Self::boolean`], for a default that depends on other keys.
    ///
    /// # Errors
    /// As for [`Self::boolean`].
    pub fn boolean_or(&self, key: &str, default: bool) -> Result<bool, ConfigError> {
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

/// Converts milliseconds to a duration.
pub fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// Converts a count to `usize`, saturating.
pub fn to_usize(n: u64) -> usize {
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
    use crate::parser::JvmFlags;

    fn reader(text: &str) -> Reader {
        Reader::new(Path::new("zoo.cfg"), text, &JvmFlags::default())
    }

    /// Asserts that `line` yields `expected`, with a warning exactly if the value was replaced.
    #[track_caller]
    fn check(line: &str, expected: i64) {
        let r = reader(line);
        let (key, value) = line.split_once('=').unwrap();
        let found = r.int(key).unwrap();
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
    fn out_of_range_or_malformed_lenient_numbers_are_corrected_with_warning() {
        check("snapCount=7", 7);
        check("snapCount=1", 2);
        check("cnxTimeout=-1", 5000);
        check("snapCount=9999999999", 100_000);
        check("snapCount=ten", 100_000);
        let hexadecimal = reader("snapCount=0X10").count("snapCount");
        assert_eq!(hexadecimal.unwrap(), 16);
    }

    #[test]
    fn malformed_strict_integers_are_rejected_with_file_and_line() {
        for line in [
            "tickTime=2s",
            "tickTime=0x10",
            "clientPort=\"2181\"",
            "maxSessionTimeout=9999999999",
            "quorate.sessions.max=many",
        ] {
            let r = reader(line);
            let (key, _) = line.split_once('=').unwrap();
            let said = r.int(key).unwrap_err().to_string();
            assert!(said.contains(&format!("zoo.cfg:1: {line}: ")), "{said}");
        }
        let quoted = reader("clientPort=\"2181\"").port("clientPort");
        let said = quoted.unwrap_err().to_string();
        assert!(said.contains("quotes"), "{said}");
    }

    #[test]
    fn invalid_boolean_is_false_with_warning_for_lenient_keys_and_error_for_strict_keys() {
        let flag = |line: &str| {
            let r = reader(line);
            let (key, _) = line.split_once('=').unwrap();
            let found = r.boolean_or(key, true).map_err(|e| e.to_string())?;
            Ok::<_, String>((found, r.check_unread_keys().unwrap().join("\n")))
        };
        assert_eq!(flag("enforceQuota=TRUE"), Ok((true, String::new())));
        let (found, said) = flag("enforceQuota=yes").unwrap();
        assert!(!found && said.contains("enforceQuota=yes"), "{said}");
        for line in [
            "quorumListenOnAllIPs=yes",
            "quorate.leadershipTransfer=on",
            "sessionRequireClientSASLAuth=yes",
            "ssl.quorum.hostnameVerification=on",
        ] {
            let said = flag(line).unwrap_err();
            assert!(said.contains("true or false"), "{line}: {said}");
        }
    }

    #[test]
    fn ratio_is_clamped_to_zero_through_one_and_non_numbers_are_rejected() {
        let ratio = |value: &str| {
            let r = reader(&format!("connection_throttle_drop_increase={value}"));
            r.ratio("connection_throttle_drop_increase")
        };
        assert_eq!(ratio("0.5").unwrap().to_string(), "0.5");
        assert_eq!(ratio("5").unwrap().to_string(), "1");
        assert_eq!(ratio("-1").unwrap().to_string(), "0");
        assert!(ratio("much").is_err() && ratio("NaN").is_err());
    }
}
