//! Expands the words of a script, and finds the settings that a part which cannot be expanded may contain.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use brush_parser::word::{
    self, DoubleQuotedTextKind, Parameter, ParameterExpr, ParameterTestType, WordPiece,
    WordPieceWithSource,
};

use super::Shell;
use super::steps::commands;
use super::syntax::{is_name_char, names_in, options};
use crate::keys::{self, unprefixed};
use crate::parser::files::read_text_if_present;

/// Placeholder for a part of a value that cannot be evaluated, such as the output of a command or an unset variable.
pub(in crate::parser) const UNKNOWN: char = '\0';

/// Prefixes of the JVM options that name a file with more options.
pub(in crate::parser) const OPTION_FILES: [&str; 2] = ["@", "-XX:VMOptionsFile="];

/// Suffixes of the names of variables that hold JVM flags. Scripts append to them, so an unset one counts as empty.
const FLAG_SUFFIXES: [&str; 5] = [
    "JVMFLAGS",
    "JAVA_OPTS",
    "JAVA_OPTIONS",
    "JAVA_TOOL_OPTIONS",
    "KAFKA_OPTS",
];

/// Maximum number of files that are searched for one piece of text.
const FILES_MAX: usize = 64;

/// Returns the keys of the settings that `text` names: any as `-Dname`, and a security setting also by itself, because
/// the rest of its option may come from another variable.
pub(super) fn setting_names(text: &str) -> BTreeSet<String> {
    let words = text.split(|c| !is_name_char(c) && !".-".contains(c));
    let names = words.filter_map(|word| {
        let option = word.split_once("-D").map(|(_, name)| name);
        let name = unprefixed(option.unwrap_or(word).trim_start_matches('.'));
        let is_setting = option.is_some() && (name.contains('.') || keys::find(name).is_some());
        (is_setting || keys::is_security(name)).then(|| name.to_owned())
    });
    names.collect()
}

/// Returns an unknown value that may contain `settings`.
pub(super) fn unknown_with(settings: &BTreeSet<String>) -> String {
    let options = settings.iter().map(|name| format!(" -D{name}={UNKNOWN}"));
    std::iter::once(UNKNOWN.to_string())
        .chain(options)
        .collect()
}

/// Returns the paths that match the absolute `pattern`, or else the pattern itself, as a shell does.
pub(super) fn matching_paths(pattern: &str) -> Vec<String> {
    let matches = glob::glob(pattern)
        .ok()
        .filter(|_| pattern.starts_with('/'));
    let paths = matches.into_iter().flatten().flatten();
    let paths = Vec::from_iter(paths.map(|path| path.to_string_lossy().into_owned()));
    match paths.is_empty() {
        true => vec![pattern.to_owned()],
        false => paths,
    }
}

/// Returns the `-D` options in a file, outside of comments. A file that the server cannot read has none, because a command
/// may name any file for any purpose.
fn options_in_file(path: &Path) -> String {
    let text = read_text_if_present(path)
        .ok()
        .flatten()
        .unwrap_or_default();
    let lines = text
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    let options = lines
        .flat_map(str::split_whitespace)
        .filter(|word| word.contains("-D"));
    Vec::from_iter(options).join(" ")
}

impl Shell<'_> {
    /// Substitutes the variables in `word` and removes its quotes. As in an assignment, the result is not split at spaces.
    pub(super) fn expand(&mut self, word: &str) -> String {
        self.expand_text(word, false)
    }

    fn expand_text(&mut self, text: &str, is_quoted: bool) -> String {
        let pieces = match is_quoted {
            true => word::parse_double_quoted_text(
                text,
                DoubleQuotedTextKind::WordInDoubleQuotes,
                &options(),
            ),
            false => word::parse(text, &options()),
        };
        match pieces {
            Ok(pieces) => self.expand_pieces(text, &pieces, is_quoted),
            Err(_) => self.unevaluated(text),
        }
    }

    /// Expands `pieces`, whose positions refer to `source`.
    fn expand_pieces(
        &mut self,
        source: &str,
        pieces: &[WordPieceWithSource],
        is_quoted: bool,
    ) -> String {
        let mut value = String::new();
        for WordPieceWithSource {
            piece,
            start_index,
            end_index,
        } in pieces
        {
            let written = source.get(*start_index..*end_index).unwrap_or(source);
            let expanded = match piece {
                WordPiece::Text(text) | WordPiece::SingleQuotedText(text) => Some(text.clone()),
                WordPiece::EscapeSequence(escape) => escape.strip_prefix('\\').map(str::to_owned),
                WordPiece::DoubleQuotedSequence(inner) => {
                    Some(self.expand_pieces(source, inner, true))
                }
                WordPiece::ParameterExpansion(expression) => {
                    self.expand_parameter(expression, is_quoted)
                }
                WordPiece::AnsiCQuotedText(_)
                | WordPiece::GettextDoubleQuotedSequence(_)
                | WordPiece::TildeExpansion(_)
                | WordPiece::CommandSubstitution(_)
                | WordPiece::BackquotedCommandSubstitution(_)
                | WordPiece::ArithmeticExpression(_) => None,
            };
            value += &expanded.unwrap_or_else(|| self.unevaluated(written));
        }
        value
    }

    /// Evaluates `$NAME`, `${NAME:-default}` and `${NAME-default}`, and records the side effects of other expansions.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "any other expansion is unknown"
    )]
    fn expand_parameter(&mut self, expression: &ParameterExpr, is_quoted: bool) -> Option<String> {
        match expression {
            ParameterExpr::Parameter {
                parameter: Parameter::Named(name),
                indirect: false,
            } => {
                let holds_flags = FLAG_SUFFIXES.iter().any(|end| name.ends_with(end));
                self.value(name).or_else(|| holds_flags.then(String::new))
            }
            ParameterExpr::UseDefaultValues {
                parameter: Parameter::Named(name),
                indirect: false,
                test_type,
                default_value,
            } => {
                let counts = |value: &String| {
                    !value.is_empty() || matches!(test_type, ParameterTestType::Unset)
                };
                let default = default_value.as_deref().unwrap_or_default();
                Some(match self.value(name).filter(counts) {
                    // An unknown value may be empty.
                    Some(value) if value.starts_with(UNKNOWN) => value + &self.unevaluated(default),
                    Some(value) => value,
                    None => self.expand_text(default, is_quoted),
                })
            }
            ParameterExpr::AssignDefaultValues {
                parameter: Parameter::Named(name),
                default_value,
                ..
            } => {
                let default =
                    self.expand_text(default_value.as_deref().unwrap_or_default(), is_quoted);
                if self
                    .value(name)
                    .is_none_or(|value| value.is_empty() || value.starts_with(UNKNOWN))
                {
                    self.assign_maybe(name, &default);
                }
                None
            }
            ParameterExpr::IndicateErrorIfNullOrUnset { .. } => {
                self.is_unreliable = true;
                None
            }
            _ => None,
        }
    }

    /// Returns a placeholder for shell code that cannot be evaluated, such as `$(cat FILE)`. The placeholder lists the
    /// settings that are named in the code, or in the functions, variables and files that it refers to.
    pub(super) fn unevaluated(&self, text: &str) -> String {
        let text = &self.with_functions(text);
        let mut settings = self.settings_in(text);
        let names = BTreeSet::from_iter(names_in(text));
        for value in names.into_iter().filter_map(|name| self.value(name)) {
            settings.extend(self.settings_in(&value));
        }
        let words = text.split(|c: char| c.is_whitespace() || "<>|;&()\"'`".contains(c));
        for path in words
            .flat_map(|word| self.possible_paths(word))
            .take(FILES_MAX)
        {
            settings.extend(setting_names(&options_in_file(&path)));
        }
        unknown_with(&settings)
    }

    /// Returns `text` followed by the commands of the functions that it may call, directly or not.
    fn with_functions(&self, text: &str) -> String {
        let (mut pending, mut called) = (vec![text.to_owned()], BTreeSet::new());
        let mut all = String::new();
        while let Some(part) = pending.pop() {
            for (name, body) in
                names_in(&part).filter_map(|name| self.functions.get_key_value(name))
            {
                if called.insert(name) {
                    pending.extend(commands(body).iter().map(ToString::to_string));
                }
            }
            all += &(part + "\n");
        }
        all
    }

    /// Returns the files that the argument `word` may name. An unknown variable matches any part of a name. The directory
    /// may come from a command, so the file is also looked for beside `zoo.cfg`.
    fn possible_paths(&self, word: &str) -> Vec<PathBuf> {
        let mut parts = word.split('$');
        let mut pattern = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (name, rest) = match part.strip_prefix('{') {
                Some(braced) => braced.split_once('}').unwrap_or((braced, "")),
                None => part.split_at(part.find(|c| !is_name_char(c)).unwrap_or(part.len())),
            };
            match self.value(name).filter(|value| !value.contains(UNKNOWN)) {
                Some(value) => pattern += &value,
                None if pattern.is_empty() || pattern.ends_with('*') => {}
                None => pattern.push('*'),
            }
            pattern += rest;
        }
        // A bare `*` is more often a multiplication than a list of files.
        if !pattern.contains(is_name_char) {
            return Vec::new();
        }
        let beside =
            (self.environment)("ZOOCFGDIR").map(|directory| format!("{directory}/{pattern}"));
        let absolute = pattern.starts_with('/').then_some(pattern);
        let patterns = absolute.iter().chain(&beside);
        let paths = patterns.flat_map(|pattern| matching_paths(pattern));
        paths
            .map(PathBuf::from)
            .filter(|path| path.is_file())
            .collect()
    }

    /// Returns the settings that `text` and its files of options name.
    pub(super) fn settings_in(&self, text: &str) -> BTreeSet<String> {
        let paths = OPTION_FILES
            .iter()
            .flat_map(|start| text.split(start).skip(1));
        let paths = paths.filter_map(|rest| {
            rest.split(|c: char| c.is_whitespace() || "\"';".contains(c))
                .next()
        });
        let files = paths
            .flat_map(|path| self.possible_paths(path))
            .take(FILES_MAX);
        let mut settings = setting_names(text);
        settings.extend(files.flat_map(|path| setting_names(&options_in_file(&path))));
        settings
    }
}
