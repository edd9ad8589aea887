//! Finds the files that a script sources or that its unevaluated text names, and the JVM options in them.

use std::collections::BTreeSet;
use std::path::Path;

use super::{CLIENT_FLAGS, ReadFile, Shell, UNKNOWN, assignment, is_name_char, unknown_from};

/// Maximum number of files that the scripts may source, which also ends a recursion.
const SOURCED_MAX: usize = 16;

/// Maximum number of expansions in an unevaluated text whose files are searched, which bounds the recursion.
const EXPANSIONS_MAX: usize = 16;

impl Shell<'_> {
    /// Returns the text of the file that the statement `words` sources, and whether its path is certain. If the directory is
    /// unknown, as in `$(dirname "$0")/more.sh`, it is most likely that of `zoo.cfg`.
    pub(super) fn sourced_text(&mut self, words: &[String]) -> Option<(String, bool)> {
        // The command may follow a keyword, or the pattern of a `case`.
        let is_source =
            |word: &String| matches!(word.rsplit(['(', ')']).next(), Some("." | "source"));
        let at = words.iter().position(is_source)?;
        let path = words
            .get(at + 1)
            .filter(|_| self.sourced < SOURCED_MAX)?
            .trim_end_matches(')');
        self.sourced += 1;
        if path.starts_with('/') && !path.contains([UNKNOWN, '*']) {
            return Some(((self.read_file)(Path::new(path))?, at == 0));
        }
        // A name that is entirely unknown is most likely the variable of a loop.
        let texts: Vec<String> = match path
            .strip_suffix(UNKNOWN)
            .filter(|rest| rest.is_empty() || rest.ends_with('/'))
        {
            Some(directory) => self
                .loop_words
                .iter()
                .filter_map(|word| {
                    self.possible_text(&format!("{directory}{word}"), self.read_file)
                })
                .collect(),
            None => self
                .possible_text(path, self.read_file)
                .into_iter()
                .collect(),
        };
        (!texts.is_empty()).then(|| (texts.join("\n"), false))
    }

    /// Returns the text of the files that a partly unknown `path` may name.
    fn possible_text(&self, path: &str, read: ReadFile<'_>) -> Option<String> {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        let directory = match path.starts_with('/') && !directory.contains(UNKNOWN) {
            true => format!("{directory}/"),
            // Assume that an unknown prefix, as in `$(dirname "$0")/conf.d`, is the directory of `zoo.cfg`.
            false => {
                let known = directory.rsplit(UNKNOWN).next().unwrap_or_default();
                let own = self.value("ZOOCFGDIR")?;
                let nested = Path::new(&own)
                    .join(known.trim_start_matches('/'))
                    .join(name.replace(UNKNOWN, "*"));
                if let Some(text) = read(&nested) {
                    return Some(text);
                }
                own
            }
        };
        read(&Path::new(&directory).join(name.replace(UNKNOWN, "*")))
    }

    /// Returns the placeholder for the unevaluated `text` of an expansion or a command. It considers the variables that the
    /// text names, and the files that its words name.
    pub(super) fn unevaluated(&self, text: &str) -> String {
        let names: BTreeSet<&str> = text
            .split(|c| !is_name_char(&c))
            .filter(|name| !name.is_empty())
            .collect();
        let mut found: Vec<String> = names
            .into_iter()
            .filter_map(|name| self.value(name))
            .map(|value| unknown_from(&value))
            .collect();
        found.push(text.to_owned());
        let mut input = text.chars().peekable();
        let is_bounded = text.matches(['$', '`']).count() <= EXPANSIONS_MAX;
        while is_bounded && input.peek().is_some() {
            let words = self.statement(&mut input).words;
            found.extend(words.iter().map(|word| self.options_in_file(word)));
        }
        unknown_from(&found.join(" "))
    }

    /// Returns the placeholder for the file that `word` names, without its comments.
    fn options_in_file(&self, word: &str) -> String {
        let path = word.trim_start_matches('<');
        let is_named = !path.ends_with(UNKNOWN) && path.contains(|c: char| c.is_alphanumeric());
        let text = is_named
            .then(|| self.possible_text(path, self.search_file))
            .flatten()
            .unwrap_or_default();
        let lines = text
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'));
        unknown_from(&lines.collect::<Vec<_>>().join(" "))
    }

    /// Returns the text of a skipped statement, with the options in the file of its `<`.
    pub(super) fn skipped_text(&self, words: &[String]) -> String {
        let is_for_server =
            |word: &&String| assignment(word).is_none_or(|(name, ..)| name != CLIENT_FLAGS);
        let inputs = words
            .iter()
            .skip_while(|word| !word.starts_with('<'))
            .take(2);
        let inputs = inputs.map(|word| self.options_in_file(word));
        Vec::from_iter(words.iter().filter(is_for_server).cloned().chain(inputs)).join(" ")
    }
}
