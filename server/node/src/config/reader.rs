//! Typed access to the keys; remembers which were read, to judge the rest.
//!
//! Precedence as in Apache ZooKeeper 3.9, whose `QuorumPeerConfig` makes every line of `zoo.cfg` that
//! it has no field for a system property `zookeeper.<key>`, over a `-D` of that name. Properties
//! without that prefix (`jute.maxbuffer`) it hears as `-D` only; here a line of `zoo.cfg` does too,
//! under the `-D`. A line that says `zookeeper.<key>` counts least.

mod numbers;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use zk_wire::properties;

use super::error::ConfigError;
use super::flags::Flags;
use super::keys::{self, Scope, Support};
use super::secrets;
use super::stray::{quotes, stray};

pub(super) use numbers::Instead;

/// Where a value stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// A line of the file, counted from 1.
    Line(usize),
    /// A `-D` definition in this variable.
    Flag(&'static str),
}

/// One value, where it stands, and the key as written there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Value {
    pub(super) origin: Origin,
    pub(super) key: String,
    pub(super) value: String,
}

/// The value of each key, by its name without the prefix `zookeeper.`.
pub(super) struct Reader {
    path: PathBuf,
    keys: BTreeMap<String, Value>,
    /// Lines that a later one of the same key overrules with something else, counted from 1.
    overruled: BTreeMap<String, usize>,
    read: RefCell<BTreeSet<String>>,
    warnings: RefCell<Vec<String>>,
}

impl Reader {
    /// Takes the file's text and the definitions beside it.
    pub(super) fn new(path: &Path, text: &str, flags: &Flags) -> Self {
        let mut ranked: BTreeMap<String, (u8, Value)> = BTreeMap::new();
        let mut overruled = BTreeMap::new();
        let mut offer = |name: &str, rank: u8, value: Value| {
            let known = ranked.get(name).map_or(0, |(rank, _)| *rank);
            if rank > 0 && rank >= known {
                let says = value.value.clone();
                if let Some((_, before)) = ranked.insert(name.to_owned(), (rank, value))
                    && let Origin::Line(line) = before.origin
                    && before.value != says
                {
                    overruled.insert(name.to_owned(), line);
                }
            }
        };
        for property in properties::parse(text) {
            let name = bare(&property.key).to_owned();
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
            let name = bare(&flag.name);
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
            overruled,
            read: RefCell::default(),
            warnings: RefCell::default(),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn value(&self, key: &str) -> Option<&Value> {
        debug_assert!(
            keys::find(key).is_some_and(|k| k.support == Support::Obeyed),
            "{key} is read, but the table does not call it obeyed"
        );
        self.read.borrow_mut().insert(key.to_owned());
        self.keys.get(key)
    }

    /// Something that is not refused, but that the operator should know; said once.
    pub(super) fn warn(&self, text: impl Into<String>) {
        let text = secrets::masked(&text.into());
        let mut warnings = self.warnings.borrow_mut();
        if !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    /// An error at `key`.
    pub(super) fn bad(&self, key: &str, why: impl Into<String>) -> ConfigError {
        let mut why = secrets::masked(&why.into());
        let found = self.keys.get(key);
        let stray = found.and_then(|found| stray(&found.value));
        if let Some(stray) = stray.filter(|stray| !why.contains(stray)) {
            why = format!("{why}; {stray}");
        }
        match found {
            Some(Value {
                origin: Origin::Flag(variable),
                key,
                value,
            }) => ConfigError::BadFlag {
                variable,
                value: secrets::shown(key, value),
                name: key.clone(),
                why,
            },
            Some(Value {
                origin: Origin::Line(line),
                key,
                value,
            }) => ConfigError::BadValue {
                path: self.path.clone(),
                line: *line,
                value: secrets::shown(key, value),
                key: key.clone(),
                why,
            },
            None => ConfigError::Contradiction {
                path: self.path.clone(),
                why: format!("{key}: {why}"),
            },
        }
    }

    /// The value as it is; `None` when absent or empty.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        let value = self.plain(key)?;
        // Passwords may have any character.
        let stray = if secrets::is_secret(key) {
            quotes(value)
        } else {
            stray(value)
        };
        if let Some(stray) = stray {
            self.warn(format!("{key}: {stray}"));
        }
        Some(value)
    }

    /// The same, of which the caller says itself what is wrong with it.
    pub(super) fn plain(&self, key: &str) -> Option<&str> {
        self.value(key)
            .map(|p| p.value.as_str())
            .filter(|v| !v.is_empty())
    }

    /// The path of a file, from the root: a server is started from anywhere.
    pub(super) fn absolute_path(
        &self,
        key: &str,
        example: &str,
    ) -> Result<Option<PathBuf>, ConfigError> {
        let path = self.text(key).map(PathBuf::from);
        if path.as_ref().is_some_and(|path| path.is_relative()) {
            return Err(self.bad(
                key,
                format!("write an absolute path, for example {example}"),
            ));
        }
        Ok(path)
    }

    /// All keys with this beginning, by what follows it.
    pub(super) fn with_prefix(&self, prefix: &str) -> Vec<(&str, &Value)> {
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

    /// The keys that Apache has as system properties, under their full names; secrets hidden.
    pub(super) fn properties(&self) -> BTreeMap<String, String> {
        let keys = self.keys.iter();
        keys.filter_map(|(name, value)| {
            let shown = || secrets::shown(name, &value.value);
            match scope(name) {
                Scope::Field => None,
                Scope::Bare => Some((name.clone(), shown())),
                Scope::Prefixed | Scope::Both => Some((format!("zookeeper.{name}"), shown())),
            }
        })
        .collect()
    }

    /// The value as it is written, whatever the key means.
    pub(super) fn raw(&self, name: &str) -> Option<&str> {
        self.keys.get(name).map(|value| value.value.as_str())
    }

    /// The line that says something else under the same key, and does not count.
    pub(super) fn overruled(&self, name: &str) -> Option<usize> {
        self.overruled.get(name).copied()
    }

    /// An error for a key that must be there, at the line that has it in the wrong letter case if there is one.
    pub(super) fn missing(&self, key: &'static str, remedy: &'static str) -> ConfigError {
        let other = self
            .names()
            .find(|name| name.eq_ignore_ascii_case(key) && *name != key);
        match other {
            Some(other) => self.bad(other, format!("keys are case-sensitive; write {key}")),
            None => ConfigError::MissingKey {
                path: self.path.clone(),
                key,
                remedy,
            },
        }
    }

    /// Names of all keys that the file has.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.keys.keys().map(String::as_str)
    }

    /// Refuses keys that only other upper and lower case keeps from being heard, where that would be unsafe.
    ///
    /// # Errors
    /// The first one, with the right spelling.
    pub(super) fn check_letter_case(&self) -> Result<(), ConfigError> {
        for (name, Value { origin, key, .. }) in &self.keys {
            let is_ours = matches!(origin, Origin::Line(_)) || name != key;
            if let Some(right) = keys::miswritten(name).filter(|_| is_ours) {
                return Err(self.bad(name, format!("keys are case-sensitive; write {right}")));
            }
        }
        Ok(())
    }

    /// Judges every key that nothing has read; all warnings, or the first that is unsafe to ignore.
    pub(super) fn judge_rest(&self) -> Result<Vec<String>, ConfigError> {
        let (mut without, mut unknown) = (Vec::new(), Vec::new());
        for (name, Value { origin, key, value }) in &self.keys {
            if self.read.borrow().contains(name) {
                continue;
            }
            let asks_for_nothing = |off: &str| value.is_empty() || value.eq_ignore_ascii_case(off);
            match keys::find(name).map(|key| key.support) {
                Some(Support::Obeyed) => {}
                Some(Support::NoMeaning(_)) => without.push(key.as_str()),
                Some(Support::NotYet(_, off)) if asks_for_nothing(off) => {}
                Some(Support::NotYet(why, _)) => {
                    let value = secrets::shown(name, value);
                    self.warn(format!("{key}={value}: ignored: {why}"));
                }
                Some(Support::Guarded(_)) if asks_for_nothing("false") => {}
                Some(Support::Guarded(why)) => {
                    let why = format!(
                        "not supported: {why}; to run without this protection, remove the line"
                    );
                    return Err(self.bad(name, why));
                }
                // Definitions of other programs of the Java machine are none of our business.
                None if matches!(origin, Origin::Flag(_)) && name == key => {}
                None => match keys::meant_by(name) {
                    Some(right) => self.warn(format!("{key}: unknown key, ignored; write {right}")),
                    None => unknown.push(key.as_str()),
                },
            }
        }
        let mut warnings = self.warnings.take();
        for (keys, text) in [
            (without, "no effect in Quorate, ignored"),
            (unknown, "unknown key, ignored"),
        ] {
            if !keys.is_empty() {
                warnings.push(format!("{}: {text}", keys.join(", ")));
            }
        }
        Ok(warnings)
    }
}

/// Without the prefix that the manual shows.
pub(super) fn bare(key: &str) -> &str {
    key.strip_prefix("zookeeper.").unwrap_or(key)
}

fn scope(name: &str) -> Scope {
    keys::find(name).map_or(Scope::Prefixed, |key| key.scope)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(key: &str, file: &str, flags: &str, expected: Option<&str>) {
        let flags = Flags::collect(|name| (name == "JVMFLAGS").then(|| flags.to_owned()));
        let reader = Reader::new(Path::new("zoo.cfg"), file, &flags);
        assert_eq!(
            reader.text(key),
            expected,
            "{key} of {file:?} and {flags:?}"
        );
    }

    #[test]
    fn a_line_of_the_file_wins_over_a_definition() {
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
    fn a_definition_without_prefix_wins_over_the_line_that_apache_does_not_hear() {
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
    fn fields_are_not_heard_as_definitions_and_some_have_two_names() {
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

    /// The operator refuses its own keys in these two spellings: by a third one somebody could set them.
    #[test]
    fn a_key_has_two_spellings_and_no_other() {
        for key in keys::all() {
            let name = match key.name.strip_suffix('N') {
                Some(family) if family.ends_with('.') => format!("{family}1"),
                _ => key.name.to_owned(),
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
                let reader = Reader::new(Path::new("zoo.cfg"), &file, &Flags::default());
                assert_eq!(reader.raw(&name).is_some(), counts, "{spelling}");
            }
        }
    }
}
