//! Evaluates the variable assignments of a shell script, such as `java.env`, without executing any command.
//!
//! Supports quotes, `export`, `+=`, `$NAME`, `${NAME}`, `${NAME:-default}` and `. FILE`. Other statements, and
//! everything inside conditionals, loops and functions, are skipped and reported.
//!
//! Text that is not evaluated may still hold a security setting. So the `-D` names in it are never dropped: they stay in
//! the reported statement, or in the variable's value as options with an unknown value.

mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;
use std::path::Path;
use std::str::Chars;

/// Placeholder for a part of a value that cannot be evaluated, such as a command substitution or an unset variable.
pub(super) const UNKNOWN: char = '\0';

/// Maximum length of a variable's value in bytes; longer values become `UNKNOWN`. Without a limit, each assignment
/// could double the length.
const VALUE_LEN_MAX: usize = 1 << 16;

/// Suffixes of the names of variables that hold JVM flags.
const FLAG_SUFFIXES: [&str; 5] = [
    "JVMFLAGS",
    "JAVA_OPTS",
    "JAVA_OPTIONS",
    "JAVA_TOOL_OPTIONS",
    "KAFKA_OPTS",
];

/// The variable with the options of zkCli, which the server does not get.
const CLIENT_FLAGS: &str = "CLIENT_JVMFLAGS";

/// Returns the text of a file, or `None` if it cannot be read. A `*` in the file's name selects several files.
pub(super) type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

type Input<'a> = Peekable<Chars<'a>>;

/// A minimal shell interpreter that tracks variable assignments on top of the process environment.
pub(super) struct Shell<'a> {
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// Reads a script. The caller fails if one exists and is unreadable.
    read_file: ReadFile<'a>,
    /// Reads a file that a command may use in any way, and that may well be unreadable.
    search_file: ReadFile<'a>,
    sourced: usize,
    /// The words of the last `for` loop.
    loop_words: Vec<String>,
    /// Maps each assigned variable to the file that last assigned it and to its value.
    assigned: BTreeMap<String, (&'static str, String)>,
}

/// A simple shell command, split into expanded words.
#[derive(Debug, Default)]
struct Statement {
    words: Vec<String>,
    /// Whether the statement ends with `&&`, `||`, `|` or `&`.
    is_chained: bool,
}

fn holds_flags(name: &str) -> bool {
    FLAG_SUFFIXES.iter().any(|end| name.ends_with(end))
}

fn is_name_char(c: &char) -> bool {
    c.is_ascii_alphanumeric() || *c == '_'
}

/// Parses `NAME=value` or `NAME+=value` into the name, the value and whether the assignment appends.
fn assignment(word: &str) -> Option<(&str, &str, bool)> {
    let (target, value) = word.split_once('=')?;
    let name = target.strip_suffix('+').unwrap_or(target);
    (!name.is_empty() && name.chars().all(|c| is_name_char(&c))).then_some((
        name,
        value,
        name != target,
    ))
}

/// Consumes the input through the matching `close` delimiter and returns the enclosed text. The caller has already
/// consumed `open`.
fn enclosed(input: &mut Input<'_>, open: char, close: char) -> String {
    let mut depth = 1_usize;
    let is_inside = |c: &char| {
        depth = depth + usize::from(*c == open && open != close) - usize::from(*c == close);
        depth > 0
    };
    input.take_while(is_inside).collect()
}

/// Returns the names of the system properties that occur anywhere in `text`.
pub(super) fn property_names(text: &str) -> impl Iterator<Item = &str> {
    let names = text.split("-D").skip(1).filter_map(|rest| {
        // The prefix may come from a variable.
        let rest = rest.trim_start_matches([UNKNOWN, '.']);
        rest.split(|c: char| !is_name_char(&c) && !".-".contains(c))
            .next()
    });
    names.filter(|name| !name.is_empty())
}

/// Returns the placeholder for a value that would have been made from `text`.
fn unknown_from(text: &str) -> String {
    let names: BTreeSet<&str> = property_names(text).collect();
    names.into_iter().fold(UNKNOWN.into(), |value, name| {
        format!("{value} -D{name}={UNKNOWN}")
    })
}

impl<'a> Shell<'a> {
    pub(super) fn new(
        environment: &'a dyn Fn(&str) -> Option<String>,
        read_file: ReadFile<'a>,
        search_file: ReadFile<'a>,
    ) -> Self {
        Self {
            environment,
            read_file,
            search_file,
            sourced: 0,
            loop_words: Vec::new(),
            assigned: BTreeMap::new(),
        }
    }

    /// Returns the file that last assigned the variable `name`, and the assigned value.
    pub(super) fn assigned(&self, name: &str) -> Option<(&'static str, &str)> {
        self.assigned
            .get(name)
            .map(|(file, value)| (*file, value.as_str()))
    }

    pub(super) fn value(&self, name: &str) -> Option<String> {
        let assigned = self.assigned(name).map(|(_, value)| value.to_owned());
        assigned.or_else(|| (self.environment)(name))
    }

    /// Takes an unset variable for JVM flags as empty, because scripts append to these.
    fn value_or_no_flags(&self, name: &str) -> Option<String> {
        self.value(name)
            .or_else(|| holds_flags(name).then(String::new))
    }

    /// Evaluates a script. Returns the line number and text of each skipped statement.
    pub(super) fn run(&mut self, file: &'static str, text: &str) -> Vec<(usize, String)> {
        self.run_nested(file, text, 0)
    }

    /// Like [`Self::run`], inside of `outer` conditions.
    fn run_nested(&mut self, file: &'static str, text: &str, outer: usize) -> Vec<(usize, String)> {
        let (mut skipped, mut depth, mut follows_chain) = (Vec::new(), 0_usize, false);
        let mut input = text.chars().peekable();
        let lines = text.matches('\n').count() + 1;
        while input.peek().is_some() {
            let rest = input.clone();
            let Statement { words, is_chained } = self.statement(&mut input);
            if words.is_empty() {
                continue;
            }
            let count = |keywords: &[&str]| {
                words
                    .iter()
                    .filter(|word| keywords.contains(&word.as_str()))
                    .count()
            };
            depth += count(&["if", "case", "for", "while", "until", "{"]);
            let is_certain = outer + depth == 0 && !follows_chain;
            depth = depth.saturating_sub(count(&["fi", "esac", "done", "}"]));
            follows_chain = is_chained;
            let line = || lines - rest.clone().filter(|c| *c == '\n').count();
            if let Some(at) = words.iter().position(|word| word == "for") {
                self.loop_words = words.iter().skip(at + 3).cloned().collect();
            }
            if let Some((text, is_found)) = self.sourced_text(&words) {
                let (line, inner) = (
                    line(),
                    self.run_nested(file, &text, usize::from(!(is_certain && is_found))),
                );
                skipped.extend(inner.into_iter().map(|(_, statement)| (line, statement)));
                continue;
            }
            let exported = words.first().is_some_and(|word| word == "export");
            let is_plain = exported || words.iter().all(|word| assignment(word).is_some());
            for (name, value, appends) in words.iter().filter_map(|word| assignment(word)) {
                let value = match (is_certain && is_plain, appends) {
                    (true, false) => value.to_owned(),
                    (true, true) => self.value(name).unwrap_or_default() + value,
                    (false, _) if name == CLIENT_FLAGS => {
                        self.value(name).unwrap_or_default() + " " + &unknown_from(value)
                    }
                    // This assignment cannot be evaluated, so keep the variable's earlier JVM flags. The skipped
                    // statement is reported below.
                    (false, _) if holds_flags(name) => continue,
                    (false, _) => unknown_from(&self.value(name).unwrap_or_default()),
                };
                let value = if value.len() > VALUE_LEN_MAX {
                    unknown_from(&value)
                } else {
                    value
                };
                self.assigned.insert(name.to_owned(), (file, value));
            }
            if !(is_certain && is_plain) {
                skipped.push((line(), self.skipped_text(&words)));
            } else {
                // As in `export $(cat FILE)`, an unknown word may be an assignment.
                let unknown = words.iter().filter(|word| word.starts_with(UNKNOWN));
                skipped.extend(unknown.map(|word| (line(), word.clone())));
            }
        }
        skipped
    }

    /// Reads and expands one statement.
    fn statement(&self, input: &mut Input<'_>) -> Statement {
        let (mut statement, mut word, mut is_quoted) = (Statement::default(), String::new(), false);
        while let Some(c) = input.next() {
            match c {
                '"' => is_quoted = !is_quoted,
                '\\' => match input.next_if(|c| !is_quoted || "\n\"$`\\".contains(*c)) {
                    Some('\n') => {}
                    escaped => word.push(escaped.unwrap_or(c)),
                },
                '$' => word += &self.expansion(input),
                '`' => word += &self.unevaluated(&enclosed(input, c, c)),
                _ if is_quoted => word.push(c),
                '\'' => word += &enclosed(input, c, c),
                '#' if word.is_empty() => while input.next_if(|c| *c != '\n').is_some() {},
                '\n' | ';' | '&' | '|' => {
                    statement.is_chained = matches!(c, '&' | '|');
                    break;
                }
                ' ' | '\t' => statement.words.push(std::mem::take(&mut word)),
                _ => word.push(c),
            }
        }
        statement.words.push(word);
        statement.words.retain(|word| !word.is_empty());
        statement
    }

    /// Parses and evaluates the expansion that follows a `$`. Returns a placeholder if it cannot be evaluated.
    fn expansion(&self, input: &mut Input<'_>) -> String {
        match input.next_if(|c| matches!(c, '(' | '{')) {
            Some('(') => self.unevaluated(&enclosed(input, '(', ')')),
            Some(_) => {
                let inner = enclosed(input, '{', '}');
                let value = match inner.split_once(":-") {
                    Some((name, default)) => {
                        let default = Some(default.trim_matches('"').to_owned())
                            .filter(|text| !text.contains(['$', '`']));
                        self.value(name)
                            .filter(|value| !value.is_empty())
                            .or(default)
                    }
                    None => self
                        .value_or_no_flags(&inner)
                        .filter(|_| inner.chars().all(|c| is_name_char(&c))),
                };
                value.unwrap_or_else(|| self.unevaluated(&inner))
            }
            None => match std::iter::from_fn(|| input.next_if(is_name_char)).collect::<String>() {
                name if name.is_empty() => "$".to_owned(),
                name => self
                    .value_or_no_flags(&name)
                    .unwrap_or_else(|| UNKNOWN.into()),
            },
        }
    }
}
