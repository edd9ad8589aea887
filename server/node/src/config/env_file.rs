//! Evaluates the assignments of a shell script, such as `java.env`, without running anything.
//!
//! It understands quotes, `export`, `+=`, `$NAME`, `${NAME}` and `${NAME:-default}`. Other statements, and all within
//! conditions, loops and functions, are skipped and reported.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// Stands in a value for a part that only a shell could compute, or for an unset variable.
pub(super) const UNKNOWN: char = '\0';

/// A longer value is unknown. Each assignment can double one.
const VALUE_LEN_MAX: usize = 1 << 16;

type Input<'a> = Peekable<Chars<'a>>;

/// The variables.
pub(super) struct Shell<'a> {
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// Each value with the file that has assigned it last.
    assigned: BTreeMap<String, (&'static str, String)>,
}

/// One simple command.
#[derive(Debug, Default)]
struct Statement {
    words: Vec<String>,
    /// Whether it ends with `&&`, `||`, `|` or `&`.
    is_chained: bool,
}

fn is_of_name(c: &char) -> bool {
    c.is_ascii_alphanumeric() || *c == '_'
}

/// The name and value of an assignment, and whether it appends.
fn assignment(word: &str) -> Option<(&str, &str, bool)> {
    let (target, value) = word.split_once('=')?;
    let name = target.strip_suffix('+').unwrap_or(target);
    (!name.is_empty() && name.chars().all(|c| is_of_name(&c))).then_some((
        name,
        value,
        name != target,
    ))
}

/// Takes the text up to the bracket that closes one that is open.
fn enclosed(input: &mut Input<'_>, open: char, close: char) -> String {
    let mut depth = 1_usize;
    let is_inside = |c: &char| {
        depth = depth + usize::from(*c == open && open != close) - usize::from(*c == close);
        depth > 0
    };
    input.take_while(is_inside).collect()
}

impl<'a> Shell<'a> {
    pub(super) fn new(environment: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self {
            environment,
            assigned: BTreeMap::new(),
        }
    }

    /// The file that has assigned a variable, and its value.
    pub(super) fn assigned(&self, name: &str) -> Option<(&'static str, &str)> {
        self.assigned
            .get(name)
            .map(|(file, value)| (*file, value.as_str()))
    }

    fn value(&self, name: &str) -> Option<String> {
        let assigned = self.assigned(name).map(|(_, value)| value.to_owned());
        assigned.or_else(|| (self.environment)(name))
    }

    /// Evaluates a script. Returns the line numbers and texts of the statements that it has skipped.
    pub(super) fn run(&mut self, file: &'static str, text: &str) -> Vec<(usize, String)> {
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
            let is_certain = depth == 0 && !follows_chain;
            depth = depth.saturating_sub(count(&["fi", "esac", "done", "}"]));
            follows_chain = is_chained;
            let exported = words.first().is_some_and(|word| word == "export");
            let is_plain = exported || words.iter().all(|word| assignment(word).is_some());
            for (name, value, appends) in words.iter().filter_map(|word| assignment(word)) {
                let value = match (is_certain && is_plain, appends) {
                    (true, false) => value.to_owned(),
                    (true, true) => self.value(name).unwrap_or_default() + value,
                    // The options so far stay, and the statement is reported.
                    (false, _) if name.ends_with("JVMFLAGS") => continue,
                    (false, _) => UNKNOWN.into(),
                };
                let value = if value.len() > VALUE_LEN_MAX {
                    UNKNOWN.into()
                } else {
                    value
                };
                self.assigned.insert(name.to_owned(), (file, value));
            }
            if !(is_certain && is_plain) {
                skipped.push((lines - rest.filter(|c| *c == '\n').count(), words.join(" ")));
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
                '`' => {
                    enclosed(input, c, c);
                    word.push(UNKNOWN);
                }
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

    /// The value of what follows a dollar sign.
    fn expansion(&self, input: &mut Input<'_>) -> String {
        let value = match input.next_if(|c| matches!(c, '(' | '{')) {
            Some('(') => {
                enclosed(input, '(', ')');
                None
            }
            Some(_) => {
                let inner = enclosed(input, '{', '}');
                match inner.split_once(":-") {
                    Some((name, default)) => {
                        let default = Some(default.trim_matches('"').to_owned())
                            .filter(|text| !text.contains(['$', '`']));
                        self.value(name)
                            .filter(|value| !value.is_empty())
                            .or(default)
                    }
                    None => self.value(&inner),
                }
            }
            None => match std::iter::from_fn(|| input.next_if(is_of_name)).collect::<String>() {
                name if name.is_empty() => Some("$".to_owned()),
                name => self.value(&name),
            },
        };
        value.unwrap_or_else(|| UNKNOWN.into())
    }
}
