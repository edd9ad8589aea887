//! Evaluates a shell script, such as `java.env`, without executing any command.
//!
//! `brush-parser` parses the script. Only plain top-level assignments, `export` and `.` are evaluated. Any other statement
//! is *skipped*: it may or may not take effect, so each setting that it could affect is *in doubt* (see `skipped`). A
//! setting in doubt is never applied.
//!
//! A variable's value is a string in which [`UNKNOWN`] stands for a part that only a shell could compute. The settings
//! that such a part may contain follow it as `-Dname=UNKNOWN`, so the doubt travels with the value into other variables.

mod expansion;
mod skipped;
mod steps;
mod syntax;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use brush_parser::ast::{CompoundListItem, SourceLocation, Word};

use self::expansion::{matching_paths, setting_names};
use self::steps::Step;
use self::syntax::{Export, Plain, Scalar};
use super::error::ConfigError;
use super::files::read_text_if_present;
use crate::keys;

pub(super) use self::expansion::{OPTION_FILES, UNKNOWN};

/// Maximum length of a variable's value in bytes; a longer value is unknown. Without a limit, each assignment could
/// double the length.
const VALUE_LEN_MAX: usize = 1 << 16;

/// Maximum depth of scripts that source one another, which also ends a recursion.
const SOURCE_DEPTH_MAX: usize = 16;

/// Maximum number of commands that are examined. Functions and sourced scripts can multiply those of a short script.
const COMMANDS_MAX: usize = 20_000;

const NAME_THE_FILE: &str = "and that file may have security settings; name each file by its absolute path or by one that begins \
                             with $ZOOCFGDIR, or remove this statement";

/// The position of a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) path: PathBuf,
    pub(super) line: usize,
}

/// Tracks the variables that scripts assign on top of the process environment.
pub(super) struct Shell<'a> {
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// The variable with the options of another program: zkCli's for a server, and the server's for zkCli.
    foreign_variable: &'static str,
    /// The name of the top-level script that is being evaluated.
    script: &'static str,
    location: Location,
    /// Maps each assigned variable to the top-level script that last assigned it, and to its value.
    assigned: BTreeMap<String, (&'static str, String)>,
    exported: BTreeSet<String>,
    /// The variables with attributes such as `readonly`, which change the effect of an assignment.
    declared: BTreeSet<String>,
    functions: BTreeMap<String, Vec<Step>>,
    /// Whether the current script may have returned, so that its further statements may not run.
    may_have_returned: bool,
    /// Whether a skipped statement may have ended the shell, or run computed code as `eval` does. Later assignments may
    /// then have no effect, so their security settings are in doubt.
    is_unreliable: bool,
    /// Whether `set -e` makes the shell exit if a command fails.
    exits_on_error: bool,
    /// The statements that source the current script, outermost first.
    callers: Vec<Location>,
    commands: usize,
    skipped: Vec<Location>,
    /// The settings that are in doubt whichever variables reach the program.
    doubts: BTreeSet<String>,
    /// The statement that first put each setting in doubt.
    causes: BTreeMap<String, Location>,
    /// The first statement that names a file of options whose path is unknown.
    unknown_option_file: Option<Location>,
}

impl<'a> Shell<'a> {
    pub(super) fn new(
        environment: &'a dyn Fn(&str) -> Option<String>,
        foreign_variable: &'static str,
    ) -> Self {
        Self {
            environment,
            foreign_variable,
            script: "",
            location: Location::default(),
            assigned: BTreeMap::new(),
            exported: BTreeSet::new(),
            declared: BTreeSet::new(),
            functions: BTreeMap::new(),
            may_have_returned: false,
            is_unreliable: false,
            exits_on_error: false,
            callers: Vec::new(),
            commands: 0,
            skipped: Vec::new(),
            doubts: BTreeSet::new(),
            causes: BTreeMap::new(),
            unknown_option_file: None,
        }
    }

    /// Evaluates the script `name` at `path`, if it exists. Returns the locations of the skipped statements.
    ///
    /// # Errors
    /// Fails if a script cannot be read or parsed, or sources a file whose path is unknown.
    pub(super) fn run(
        &mut self,
        name: &'static str,
        path: &Path,
    ) -> Result<Vec<Location>, ConfigError> {
        self.script = name;
        // The parser logs each word at the debug level, and a word may contain a password.
        let silent = tracing::Dispatch::none();
        tracing::dispatcher::with_default(&silent, || self.run_file(path, true))?;
        Ok(std::mem::take(&mut self.skipped))
    }

    /// Returns the top-level script that last assigned the variable `name`, and the assigned value.
    pub(super) fn assigned(&self, name: &str) -> Option<(&'static str, &str)> {
        let (script, value) = self.assigned.get(name)?;
        Some((script, value))
    }

    pub(super) fn value(&self, name: &str) -> Option<String> {
        let assigned = self.assigned(name).map(|(_, value)| value.to_owned());
        assigned.or_else(|| (self.environment)(name))
    }

    /// Puts the security settings in the variable `name` in doubt, unless a child process inherits that variable.
    pub(super) fn require_export(&mut self, name: &str) {
        if !self.exported.contains(name) && (self.environment)(name).is_none() {
            self.doubt_security_settings(&self.value(name).unwrap_or_default());
        }
    }

    /// Returns the settings that are in doubt, each with its cause, if the program gets the options in `variables`.
    pub(super) fn doubts<'v>(
        &self,
        variables: impl Iterator<Item = &'v str>,
    ) -> BTreeMap<String, Location> {
        let values = variables.filter_map(|name| self.assigned(name));
        let carried = values.flat_map(|(_, value)| doubts_in(value));
        let with_cause = |name: String| {
            let cause = self.causes.get(&name).unwrap_or(&self.location).clone();
            (name, cause)
        };
        carried.chain(self.doubts.clone()).map(with_cause).collect()
    }

    /// Returns the error for a file of options whose path is unknown.
    pub(super) fn unknown_option_file(&self) -> ConfigError {
        let why = format!(
            "only a shell can tell which file of options this statement names, {NAME_THE_FILE}"
        );
        let cause = self.unknown_option_file.as_ref().unwrap_or(&self.location);
        ConfigError::line(&cause.path, cause.line, why)
    }

    /// Returns whether the file exists. Unless it `is_certain` that a shell runs the file, all statements are skipped.
    fn run_file(&mut self, path: &Path, is_certain: bool) -> Result<bool, ConfigError> {
        let Some(text) = read_text_if_present(path)? else {
            return Ok(false);
        };
        let outer = std::mem::replace(&mut self.may_have_returned, !is_certain);
        for statement in syntax::parse(path, &text)? {
            let line = statement.location().map(|span| span.start.line);
            self.location = Location {
                path: path.to_owned(),
                line: line.unwrap_or(1),
            };
            self.run_statement(&statement)?;
        }
        self.may_have_returned = outer;
        Ok(true)
    }

    fn run_statement(&mut self, statement: &CompoundListItem) -> Result<(), ConfigError> {
        self.count_command()?;
        let is_certain =
            |plain: &Plain<'_>| !self.may_have_returned && !plain.assigns_any(&self.declared);
        match Plain::of(statement).filter(is_certain) {
            Some(Plain::Assignments(assignments)) => {
                for assignment in assignments {
                    let value = self.evaluate(&assignment);
                    self.assign(assignment.name, value);
                }
            }
            Some(Plain::Export(arguments)) => {
                // A shell expands all arguments before it assigns the first.
                let values = Vec::from_iter(
                    arguments
                        .iter()
                        .map(|argument| self.exported_value(argument)),
                );
                for (name, value) in values {
                    if let Some(value) = value {
                        self.assign(&name, value);
                    }
                    self.exported.insert(name);
                }
            }
            Some(Plain::Source(path)) => self.source(Some(path), true)?,
            None => {
                self.skipped.push(self.location.clone());
                self.skip(statement)?;
            }
        }
        Ok(())
    }

    /// Returns the value that `assignment` gives to its variable, without storing it.
    fn evaluate(&mut self, assignment: &Scalar<'_>) -> String {
        let value = self.expand(assignment.value);
        let before = self.value(assignment.name).filter(|_| assignment.appends);
        before.unwrap_or_default() + &value
    }

    fn exported_value(&mut self, argument: &Export<'_>) -> (String, Option<String>) {
        match argument {
            Export::Name(name) => ((*name).to_owned(), None),
            Export::Assignment(assignment) => {
                (assignment.name.to_owned(), Some(self.evaluate(assignment)))
            }
            Export::Quoted { name, word } => {
                let expanded = self.expand(word);
                let value = expanded.split_once('=').map(|(_, value)| value.to_owned());
                ((*name).to_owned(), value)
            }
        }
    }

    fn assign(&mut self, name: &str, value: String) {
        if self.is_unreliable && name != self.foreign_variable {
            self.doubt_security_settings(&self.value(name).unwrap_or_default());
            self.doubt_security_settings(&value);
        }
        self.store(name, value);
    }

    /// Records an assignment that may or may not happen. The options that both values have still apply, except for
    /// security settings.
    fn assign_maybe(&mut self, name: &str, after: &str) {
        // An assignment to a read-only variable ends its line or the shell.
        self.is_unreliable |= self.declared.contains(name);
        let before = self.value(name).unwrap_or_default();
        let [old, new] =
            [before.as_str(), after].map(|value| BTreeSet::from_iter(value.split_whitespace()));
        let common =
            Vec::from_iter(before.split_whitespace().filter(|word| new.contains(word))).join(" ");
        let changed = Vec::from_iter(old.symmetric_difference(&new).copied()).join(" ");
        let mut doubts = self.settings_in(&changed);
        doubts.extend(self.security_settings_in(&common));
        self.store(
            name,
            format!("{UNKNOWN} {common} {}", expansion::unknown_with(&doubts)),
        );
    }

    fn store(&mut self, name: &str, mut value: String) {
        if value.len() > VALUE_LEN_MAX {
            value = expansion::unknown_with(&self.settings_in(&value));
        }
        self.record_cause(doubts_in(&value));
        let names_file = |word: &str| OPTION_FILES.iter().any(|start| word.starts_with(start));
        if value
            .split_whitespace()
            .any(|word| names_file(word) && word.contains(UNKNOWN))
        {
            self.unknown_option_file
                .get_or_insert_with(|| self.location.clone());
        }
        self.assigned.insert(name.to_owned(), (self.script, value));
    }

    fn doubt(&mut self, settings: BTreeSet<String>) {
        self.record_cause(settings.iter().cloned());
        self.doubts.extend(settings);
    }

    fn doubt_security_settings(&mut self, text: &str) {
        self.doubt(self.security_settings_in(text));
    }

    fn security_settings_in(&self, text: &str) -> BTreeSet<String> {
        let mut settings = self.settings_in(text);
        settings.retain(|name| keys::is_security(name));
        settings
    }

    fn record_cause(&mut self, settings: impl Iterator<Item = String>) {
        for name in settings {
            self.causes
                .entry(name)
                .or_insert_with(|| self.location.clone());
        }
    }

    /// Evaluates the script that the argument of `.` names.
    fn source(&mut self, argument: Option<&Word>, is_certain: bool) -> Result<(), ConfigError> {
        let path = argument.map(|word| self.expand(&word.value));
        let is_known = |path: &String| path.starts_with('/') && !path.contains([UNKNOWN, '{']);
        let Some(pattern) = path.filter(is_known) else {
            return Err(self.unknown_file());
        };
        if self.callers.len() == SOURCE_DEPTH_MAX {
            return Err(
                self.error("the scripts source one another in a circle; remove this statement")
            );
        }
        let caller = self.location.clone();
        self.callers.push(caller.clone());
        for path in matching_paths(&pattern) {
            self.count_command()?;
            let is_certain = is_certain && path == pattern;
            if !self.run_file(Path::new(&path), is_certain)? && is_certain {
                self.is_unreliable |= self.exits_on_error;
                self.skipped.push(caller.clone());
            }
        }
        self.callers.pop();
        self.location = caller;
        Ok(())
    }

    /// Returns the error for a file with an unknown path. It names the top-level script, because others belong to the system.
    fn unknown_file(&self) -> ConfigError {
        let Location { path, line } = &self.location;
        let (own, reader) = match self.callers.first() {
            Some(own) => (own, format!("line {line} of {}", path.display())),
            None => (&self.location, "this statement".to_owned()),
        };
        let why = format!("only a shell can tell which file {reader} sources, {NAME_THE_FILE}");
        ConfigError::line(&own.path, own.line, why)
    }

    fn count_command(&mut self) -> Result<(), ConfigError> {
        self.commands += 1;
        match self.commands <= COMMANDS_MAX {
            true => Ok(()),
            false => Err(self.error(&format!(
                "the scripts have more than {COMMANDS_MAX} commands; keep only the assignments that the server needs"
            ))),
        }
    }

    fn error(&self, reason: &str) -> ConfigError {
        ConfigError::line(&self.location.path, self.location.line, reason)
    }
}

/// Returns the settings in those words of `value` that are not fully known.
fn doubts_in(value: &str) -> impl Iterator<Item = String> {
    let words = super::java_words::words(value).into_iter();
    words
        .filter(|word| word.contains(UNKNOWN))
        .flat_map(setting_names)
}

#[cfg(test)]
mod tests;
