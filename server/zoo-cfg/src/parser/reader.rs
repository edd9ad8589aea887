//! Typed access to configuration keys. Tracks which keys were read, so that the rest can be reported.
//!
//! Precedence follows `QuorumPeerConfig` of Apache ZooKeeper 3.9, which turns every `zoo.cfg` line that it has no field
//! for into the system property `zookeeper.<key>`, overriding a `-D` of that name. Apache reads unprefixed properties
//! such as `jute.maxbuffer` only from `-D`; Quorate also accepts them in `zoo.cfg`, with lower precedence than `-D`. A
//! `zoo.cfg` line spelled `zookeeper.<key>` has the lowest precedence.

mod numbers;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use zk_wire::properties;

use super::error::ConfigError;
use super::files::Files;
use super::flags::JvmFlags;
use super::typos::{quotes_hint, typo_hint};
use super::{secrets, spelling};
use crate::keys::{self, Scope, Support, unprefixed};

pub use numbers::{ms, to_usize};

/// The place where a configuration value was defined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// A 1-based line number in the configuration file.
    Line(usize),
    /// A `-D` property in the named environment variable or script.
    Flag(&'static str),
}

/// A configuration value, with its origin and the key as spelled at that origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Value {
    origin: Origin,
    key: String,
    /// The text of the value, which may be empty.
    pub value: String,
}

impl Value {
    fn describe(&self) -> String {
        let (key, value) = (&self.key, secrets::masked_value(&self.key, &self.value));
        match self.origin {
            Origin::Line(_) => format!("{key}={value}"),
            Origin::Flag(variable) => format!("-D{key}={value} (from {variable})"),
        }
    }
}

/// The merged view of a configuration file and the `-D` properties, indexed by key without the `zookeeper.` prefix.
pub struct Reader {
    path: PathBuf,
    pub(super) files: Files,
    pub(super) flags: JvmFlags,
    keys: BTreeMap<String, Value>,
    /// For each key, the 1-based number of a line whose value was overridden by a different value.
    overridden: BTreeMap<String, usize>,
    read: RefCell<BTreeSet<String>>,
    warnings: RefCell<Vec<String>>,
}

impl Reader {
    /// Parses the file contents `text` and merges in the `-D` properties of `flags` by precedence.
    pub fn new(path: &Path, text: &str, flags: &JvmFlags) -> Self {
        let mut ranked: BTreeMap<String, (u8, Value)> = BTreeMap::new();
        let mut overridden = BTreeMap::new();
        let mut offer = |name: &str, rank: u8, value: Value| {
            let known = ranked.get(name).map_or(0, |(rank, _)| *rank);
            if rank > 0 && rank >= known {
                let new_value = value.value.clone();
                if let Some((_, before)) = ranked.insert(name.to_owned(), (rank, value))
                    && let Origin::Line(line) = before.origin
                    && before.value != new_value
                {
                    overridden.insert(name.to_owned(), line);
                }
            }
        };
        for property in properties::parse(text) {
            let name = unprefixed(&property.key).to_owned();
            let prefixed = name != property.key;
            let rank = match (scope(&name), prefixed) {
                (_, true) => 1,
                (Scope::Bare, false) => 2,
                (_, false) => 4,
            };
            let origin = Origin::Line(property.line);
            let (key, value) = (property.key, property.value);
            offer(&name, rank, Value { origin, key, value });
        }
        for flag in &flags.definitions {
            let name = unprefixed(&flag.name);
            let rank = match (scope(name), name != flag.name) {
                (Scope::Prefixed | Scope::Both, true) | (Scope::Bare, false) => 3,
                (Scope::Both, false) => 2,
                (Scope::Field, _) | (Scope::Prefixed, false) | (Scope::Bare, true) => 0,
            };
            let value = Value {
                origin: Origin::Flag(flag.variable),
                key: flag.name.clone(),
                value: flag.value.trim().to_owned(),
            };
            offer(name, rank, value);
        }
        Self {
            path: path.to_owned(),
            keys: ranked
                .into_iter()
                .map(|(name, (_, value))| (name, value))
                .collect(),
            files: Files::Local,
            flags: flags.clone(),
            overridden,
            read: RefCell::default(),
            warnings: RefCell::default(),
        }
    }

    /// Returns the path of the configuration file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Finds the file that a setting names. A relative path starts at the working directory, as in Java. If no file is
    /// there, it starts at the directory of the configuration file.
    ///
    /// # Errors
    /// Fails if the path is relative and neither file exists. The text names both.
    pub fn find_file(&self, name: &str) -> Result<PathBuf, String> {
        let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
        let beside = self.path.parent().unwrap_or(Path::new("")).join(name);
        if Path::new(name).is_absolute() || matches!(self.files, Files::Remote { .. }) {
            return Ok(beside);
        }
        let (first, second) = (absolute(name.into()), absolute(beside));
        let (shown, other) = (first.display(), second.display());
        let remedy = typo_hint(name).unwrap_or("write the absolute path");
        match (first.canonicalize(), second.canonicalize()) {
            (Ok(found), Ok(hidden)) if found != hidden => {
                self.warn(format!("{name}: using {shown} in the working directory, and not {other}; write the absolute path"));
                Ok(first)
            }
            (Ok(_), _) => Ok(first),
            (Err(_), Ok(_)) => Ok(second),
            (Err(error), Err(_)) if first == second => Err(format!("{shown}: {error}; {remedy}")),
            (Err(error), Err(_)) => Err(format!(
                "found neither {shown} nor {other}: {error}; {remedy}"
            )),
        }
    }

    fn value(&self, key: &str) -> Option<&Value> {
        debug_assert!(
            keys::find(key).is_some_and(|k| k.support == Support::Supported),
            "{key} is read, but the table does not list it as supported"
        );
        self.read.borrow_mut().insert(key.to_owned());
        self.keys.get(key)
    }

    /// Records a warning for the user, with secrets redacted. Duplicate warnings are dropped.
    pub fn warn(&self, text: impl Into<String>) {
        let text = secrets::masked(&text.into());
        let mut warnings = self.warnings.borrow_mut();
        if !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    /// Builds an error that points to the definition of `key`, with secrets redacted.
    pub fn invalid(&self, key: &str, why: impl Into<String>) -> ConfigError {
        let mut why = secrets::masked(&why.into());
        let found = self.keys.get(key);
        let hint = found.and_then(|found| typo_hint(&found.value));
        if let Some(hint) = hint.filter(|hint| !why.contains(hint)) {
            why = format!("{why}; {hint}");
        }
        match found {
            Some(Value {
                origin: Origin::Flag(variable),
                key,
                value,
            }) => ConfigError::BadFlag {
                variable,
                value: secrets::masked_value(key, value),
                name: key.clone(),
                reason: why,
            },
            Some(Value {
                origin: Origin::Line(line),
                key,
                value,
            }) => ConfigError::BadValue {
                path: self.path.clone(),
                line: *line,
                value: secrets::masked_value(key, value),
                key: key.clone(),
                reason: why,
            },
            None => self.contradiction(format!("{key}: {why}")),
        }
    }

    /// Builds an error about the file as a whole, for a conflict that no single line causes.
    pub fn contradiction(&self, why: impl Into<String>) -> ConfigError {
        ConfigError::Contradiction {
            path: self.path.clone(),
            reason: why.into(),
        }
    }

    /// Returns the value of `key`, or `None` if it is unset or empty. Warns about likely typos such as surrounding
    /// quotes.
    pub fn text(&self, key: &str) -> Option<&str> {
        let value = self.text_unchecked(key)?;
        // Passwords may contain any character, so check them only for surrounding quotes.
        let hint = if secrets::is_secret(key) {
            quotes_hint(value)
        } else {
            typo_hint(value)
        };
        if let Some(hint) = hint {
            self.warn(format!("{key}: {hint}"));
        }
        Some(value)
    }

    /// Like `text`, but returns the declared default if `key` is unset or empty.
    pub fn text_or_default(&self, key: &str) -> &str {
        self.text(key).unwrap_or_else(|| keys::default_text(key))
    }

    /// Like `text`, but does not warn about likely typos. For callers that report those themselves.
    pub fn text_unchecked(&self, key: &str) -> Option<&str> {
        self.value(key)
            .map(|p| p.value.as_str())
            .filter(|v| !v.is_empty())
    }

    /// Reads an absolute path.
    ///
    /// # Errors
    /// Fails if the path is relative, because the server's working directory is arbitrary.
    pub fn absolute_path(&self, key: &str, example: &str) -> Result<Option<PathBuf>, ConfigError> {
        let path = self.text(key).map(PathBuf::from);
        if path.as_ref().is_some_and(|path| path.is_relative()) {
            return Err(self.invalid(
                key,
                format!("write an absolute path, for example {example}"),
            ));
        }
        Ok(path)
    }

    /// Returns the suffix and value of each key that starts with `prefix`, and marks those keys as read.
    pub fn with_prefix(&self, prefix: &str) -> Vec<(&str, &Value)> {
        let mut out = Vec::new();
        for (key, value) in self.keys.range(prefix.to_owned()..) {
            let Some(rest) = key.strip_prefix(prefix) else {
                break;
            };
            self.read.borrow_mut().insert(key.clone());
            out.push((rest, value));
        }
        out
    }

    /// Returns the settings that Apache would hold as system properties, under their full names and with secrets
    /// redacted.
    pub fn properties(&self) -> BTreeMap<String, String> {
        let keys = self.keys.iter();
        keys.filter_map(|(name, value)| {
            let shown = || secrets::masked_value(name, &value.value);
            match scope(name) {
                Scope::Field => None,
                Scope::Bare => Some((name.clone(), shown())),
                Scope::Prefixed | Scope::Both => Some((format!("zookeeper.{name}"), shown())),
            }
        })
        .collect()
    }

    /// Returns the value of the Java system property `name`.
    pub(super) fn system_property(&self, name: &str) -> Option<String> {
        let from_file = name
            .strip_prefix(keys::PROPERTY_PREFIX)
            .and_then(|key| self.raw(key));
        let defined = from_file.or_else(|| self.flags.property(name));
        defined.map(str::to_owned).or_else(|| match name {
            "/" | "file.separator" => Some("/".to_owned()),
            "user.home" => std::env::var("HOME").ok(),
            "user.dir" => std::env::current_dir().ok()?.to_str().map(str::to_owned),
            "user.name" => std::env::var("USER").ok(),
            _ => None,
        })
    }

    /// Describes each supported key that is set, with secrets redacted.
    pub fn supported(&self) -> Vec<String> {
        let is_supported =
            |name: &str| keys::find(name).is_some_and(|key| key.support == Support::Supported);
        let found = self.keys.iter().filter(|(name, _)| is_supported(name));
        found.map(|(_, value)| value.describe()).collect()
    }

    /// Describes each `-D` property that matters to Quorate and has another value in `other`, with secrets redacted.
    pub fn properties_missing_in(&self, other: &Self) -> Vec<String> {
        let is_missing = |(name, value): &(&String, &Value)| {
            let support = keys::find(name).map(|key| key.support);
            matches!(value.origin, Origin::Flag(_))
                && matches!(support, Some(Support::Supported | Support::Rejected(_)))
                && other.raw(name) != Some(&value.value)
        };
        self.keys
            .iter()
            .filter(is_missing)
            .map(|(_, value)| value.describe())
            .collect()
    }

    /// Describes the lines of the file that Quorate applies, and that Apache, whose view is `other`, ignores.
    pub fn lines_ignored_by(&self, other: &Self) -> Vec<String> {
        let is_ignored = |(name, value): &(&String, &Value)| {
            let property = other
                .keys
                .get(*name)
                .filter(|found| matches!(found.origin, Origin::Flag(_)));
            matches!(value.origin, Origin::Line(_))
                && (scope(name) == Scope::Bare || value.key != **name)
                && !name.starts_with("quorate.")
                && keys::find(name).is_some_and(|key| key.support == Support::Supported)
                && property.is_none_or(|property| property.value != value.value)
        };
        self.keys
            .iter()
            .filter(is_ignored)
            .map(|(_, value)| value.describe())
            .collect()
    }

    /// Returns the value of any key, even if it is empty or the key is unknown. Does not mark the key as read.
    pub fn raw(&self, name: &str) -> Option<&str> {
        self.keys.get(name).map(|value| value.value.as_str())
    }

    /// Returns the number of a line that sets the key `name` to a different value and was overridden, if there is one.
    pub fn overridden_line(&self, name: &str) -> Option<usize> {
        self.overridden.get(name).copied()
    }

    /// Builds the error for a missing required key. If the key is present in the wrong letter case, the error points to
    /// that line.
    pub fn missing(&self, key: &'static str, remedy: &'static str) -> ConfigError {
        let other = self
            .names()
            .find(|name| name.eq_ignore_ascii_case(key) && *name != key);
        match other {
            Some(other) => self.invalid(other, format!("keys are case-sensitive; write {key}")),
            None => ConfigError::MissingKey {
                path: self.path.clone(),
                key,
                remedy,
            },
        }
    }

    /// Iterates over the names of all keys that are set, in the file or by `-D`.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.keys.keys().map(String::as_str)
    }

    /// Checks for keys in the wrong letter case that would be unsafe to ignore.
    ///
    /// # Errors
    /// Fails on the first membership or security key in the wrong case. The message gives the correct spelling.
    pub fn check_letter_case(&self) -> Result<(), ConfigError> {
        for (name, Value { origin, key, .. }) in &self.keys {
            let is_zookeeper_key = matches!(origin, Origin::Line(_)) || name != key;
            if let Some(right) = spelling::correct_critical_case(name).filter(|_| is_zookeeper_key)
            {
                return Err(self.invalid(name, format!("keys are case-sensitive; write {right}")));
            }
        }
        Ok(())
    }

    /// Checks the keys that were never read, and returns all accumulated warnings.
    ///
    /// # Errors
    /// Fails on the first key that is unsafe to ignore.
    pub fn check_unread_keys(&self) -> Result<Vec<String>, ConfigError> {
        let (mut not_applicable, mut unknown) = (Vec::new(), Vec::new());
        for (name, Value { origin, key, value }) in &self.keys {
            if self.read.borrow().contains(name) {
                continue;
            }
            let is_empty_or = |other: &str| value.is_empty() || value.eq_ignore_ascii_case(other);
            match keys::find(name).map(|key| key.support) {
                Some(Support::Supported) => {}
                Some(Support::NotApplicable) => not_applicable.push(key.as_str()),
                Some(Support::NotConfigurable(_, fixed)) if is_empty_or(fixed) => {}
                Some(Support::NotConfigurable(why, _)) => {
                    let value = secrets::masked_value(name, value);
                    self.warn(format!("{key}={value}: ignored: {why}"));
                }
                Some(Support::Rejected(_)) if is_empty_or("false") => {}
                Some(Support::Rejected(why)) => {
                    let why = format!(
                        "not supported: {why}; to run without this protection, remove the line"
                    );
                    return Err(self.invalid(name, why));
                }
                // Silently ignore unknown `-D` properties without the `zookeeper.` prefix: they are meant for other
                // Java code.
                None if matches!(origin, Origin::Flag(_)) && name == key => {}
                None if !value.is_empty()
                    && let Some(remedy) = spelling::remedy_for_critical(name) =>
                {
                    let why = format!(
                        "this key is unknown, and may be meant to restrict access or to name members; {remedy}"
                    );
                    return Err(self.invalid(name, why));
                }
                None => match spelling::suggest(name) {
                    Some(right) => self.warn(format!("{key}: unknown key, ignored; write {right}")),
                    None => unknown.push(key.as_str()),
                },
            }
        }
        let mut warnings = self.warnings.take();
        for (keys, text) in [
            (not_applicable, "no effect in Quorate, ignored"),
            (unknown, "unknown key, ignored"),
        ] {
            if !keys.is_empty() {
                warnings.push(format!("{}: {text}", keys.join(", ")));
            }
        }
        Ok(warnings)
    }
}

/// Splits a comma-separated value into its trimmed, non-empty items.
pub fn comma_list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|s| !s.is_empty())
}

fn scope(name: &str) -> Scope {
    keys::find(name).map_or(Scope::Prefixed, |key| key.scope)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(key: &str, file: &str, flags: &str, expected: Option<&str>) {
        let flags = JvmFlags::collect(|name| (name == "JVMFLAGS").then(|| flags.to_owned()));
        let reader = Reader::new(Path::new("zoo.cfg"), file, &flags);
        assert_eq!(
            reader.text(key),
            expected,
            "{key} of {file:?} and {flags:?}"
        );
    }

    #[test]
    fn config_file_line_overrides_system_property() {
        check(
            "snapCount",
            "snapCount=1",
            "-Dzookeeper.snapCount=2",
            Some("1"),
        );
        check("snapCount", "", "-Dzookeeper.snapCount=2", Some("2"));
        check("snapCount", "", "-DsnapCount=2", None);
        check("snapCount", "zookeeper.snapCount=1", "", Some("1"));
        check(
            "snapCount",
            "snapCount=1\nzookeeper.snapCount=3",
            "",
            Some("1"),
        );
        check(
            "snapCount",
            "zookeeper.snapCount=1",
            "-Dzookeeper.snapCount=2",
            Some("2"),
        );
        check("snapCount", "snapCount=1\nsnapCount=4", "", Some("4"));
    }

    #[test]
    fn unprefixed_system_property_overrides_config_line_that_apache_ignores() {
        check(
            "jute.maxbuffer",
            "jute.maxbuffer=1",
            "-Djute.maxbuffer=2",
            Some("2"),
        );
        check("jute.maxbuffer", "jute.maxbuffer=1", "", Some("1"));
        check(
            "jute.maxbuffer",
            "zookeeper.jute.maxbuffer=1",
            "",
            Some("1"),
        );
        check("jute.maxbuffer", "", "-Dzookeeper.jute.maxbuffer=2", None);
        check(
            "readonlymode.enabled",
            "",
            "-Dreadonlymode.enabled=true",
            Some("true"),
        );
    }

    #[test]
    fn file_only_keys_ignore_system_properties_and_prefixed_property_wins() {
        check("tickTime", "", "-Dzookeeper.tickTime=5", None);
        let both = "-Dfsync.warningthresholdms=1 -Dzookeeper.fsync.warningthresholdms=2";
        check("fsync.warningthresholdms", "", both, Some("2"));
        check(
            "fsync.warningthresholdms",
            "",
            "-Dfsync.warningthresholdms=1",
            Some("1"),
        );
        check(
            "fsync.warningthresholdms",
            "fsync.warningthresholdms=3",
            both,
            Some("3"),
        );
    }

    /// The Kubernetes operator blocks user overrides of its keys as `<key>` and `zookeeper.<key>`. A third accepted
    /// spelling would bypass that check.
    #[test]
    fn key_is_accepted_only_bare_or_with_zookeeper_prefix() {
        for key in keys::all() {
            let name = match key.family() {
                Some(family) => format!("{family}1"),
                None => key.name.to_owned(),
            };
            for (spelling, counts) in [
                (name.clone(), true),
                (format!("zookeeper.{name}"), true),
                (name.to_uppercase(), false),
                (format!("Zookeeper.{name}"), false),
                (format!("zookeeper.zookeeper.{name}"), false),
                (format!("quorate.{name}"), false),
            ] {
                let file = format!("{spelling}=1");
                let reader = Reader::new(Path::new("zoo.cfg"), &file, &JvmFlags::default());
                assert_eq!(reader.raw(&name).is_some(), counts, "{spelling}");
            }
        }
    }
}
