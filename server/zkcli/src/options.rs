//! Parses the options of a shell command, which may appear anywhere among its arguments. Mirrors
//! `org.apache.commons.cli.DefaultParser`, which zkCli uses.

use std::fmt::Write as _;

/// The definition of one option of a shell command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Opt {
    /// The option's name, without the leading dash.
    pub name: &'static str,
    /// Whether the option takes a value.
    pub takes_value: bool,
    /// Short description of the option for usage messages.
    pub help: &'static str,
}

/// Constraint on how many of a command's options may be given together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// Any combination of options is allowed.
    Any,
    /// The options are mutually exclusive, and none is required.
    AtMostOne,
    /// The options are mutually exclusive, and one is required.
    ExactlyOne,
}

/// The parsed options and positional arguments of a shell command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ParsedCommand {
    options: Vec<(&'static str, Option<String>)>,
    /// The positional arguments, excluding the command name.
    pub args: Vec<String>,
}

impl ParsedCommand {
    /// Whether the option `name` was given.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.options.iter().any(|(given, _)| *given == name)
    }

    /// Returns the value of the option `name`, or `None` if it was not given or takes no value.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<&str> {
        let found = self.options.iter().find(|(given, _)| *given == name);
        found.and_then(|(_, value)| value.as_deref())
    }

    /// Returns the positional argument at index `at`, where 0 is the first after the command name.
    #[must_use]
    pub fn arg(&self, at: usize) -> Option<&str> {
        self.args.get(at).map(String::as_str)
    }

    /// Adds an option as if the user had given it. Used to translate deprecated positional syntax.
    pub fn set(&mut self, name: &'static str, value: Option<String>) {
        self.options.push((name, value));
    }
}

/// Splits the arguments after a command's name into options and positional arguments.
///
/// # Errors
/// Fails if an option is unknown or lacks its value, or if the options violate `group`.
pub fn parse(words: &[String], known: &[Opt], group: Group) -> Result<ParsedCommand, String> {
    let mut parsed = ParsedCommand::default();
    let mut words = words.iter();
    let mut only_words = false;
    while let Some(word) = words.next() {
        let name = word.strip_prefix('-').filter(|name| !name.is_empty());
        let is_number = word.parse::<f64>().is_ok();
        let Some(name) = name.filter(|_| !only_words && !is_number) else {
            parsed.args.push(word.clone());
            continue;
        };
        if name == "-" {
            only_words = true;
            continue;
        }
        for (opt, attached) in find(name, known).ok_or(format!("Unrecognized option: {word}"))? {
            let value = match (opt.takes_value, attached) {
                (false, _) => None,
                (true, Some(value)) => Some(value),
                (true, None) => {
                    let is_option = |word: &String| {
                        let name = word.strip_prefix('-');
                        name.is_some_and(|name| find(name, known).is_some())
                    };
                    let value = words.next().filter(|word| !is_option(word)).cloned();
                    Some(value.ok_or(format!("Missing argument for option: {}", opt.name))?)
                }
            };
            if let (Some((other, _)), true) = (parsed.options.first(), group != Group::Any)
                && *other != opt.name
            {
                return Err(format!(
                    "The option '{}' was specified but an option from this group has already been \
                     selected: '{other}'",
                    opt.name
                ));
            }
            parsed.options.push((opt.name, value));
        }
    }
    if group == Group::ExactlyOne && parsed.options.is_empty() {
        let list: Vec<String> = known
            .iter()
            .map(|opt| format!("-{} {}", opt.name, opt.help))
            .collect();
        return Err(format!("Missing required option: [{}]", list.join(", ")));
    }
    Ok(parsed)
}

/// Resolves the text after a dash to options: either one full name, optionally with `=value`, or a run of single-letter
/// options whose last may have its value attached. Returns `None` if an option is unknown.
fn find(name: &str, known: &[Opt]) -> Option<Vec<(Opt, Option<String>)>> {
    let by_name = |name: &str| known.iter().find(|opt| opt.name == name).copied();
    if let Some(opt) = by_name(name) {
        return Some(vec![(opt, None)]);
    }
    if let Some((name, value)) = name.split_once('=')
        && let Some(opt) = by_name(name).filter(|opt| opt.takes_value)
    {
        return Some(vec![(opt, Some(value.to_owned()))]);
    }
    let mut found = Vec::new();
    for (at, letter) in name.char_indices() {
        let opt = by_name(letter.encode_utf8(&mut [0; 4]))?;
        let behind = name.get(at + letter.len_utf8()..).unwrap_or_default();
        if opt.takes_value && !behind.is_empty() {
            found.push((opt, Some(behind.to_owned())));
            return Some(found);
        }
        found.push((opt, None));
    }
    Some(found)
}

/// Formats the help text for `known`, one option per line, sorted by name.
#[must_use]
pub fn help(known: &[Opt]) -> String {
    let mut sorted: Vec<&Opt> = known.iter().collect();
    sorted.sort_by_key(|opt| opt.name);
    let left = |opt: &Opt| {
        format!(
            " -{}{}",
            opt.name,
            if opt.takes_value { " <arg>" } else { "" }
        )
    };
    let width = sorted.iter().map(|opt| left(opt).len()).max().unwrap_or(0);
    let mut text = String::new();
    for opt in sorted {
        // Writing to a `String` cannot fail.
        writeln!(text, "{:width$}   {}", left(opt), opt.help).ok();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn opt(name: &'static str, value: bool) -> Opt {
        Opt {
            name,
            takes_value: value,
            help: "h",
        }
    }

    const KNOWN: &[Opt] = &[opt("s", false), opt("w", false), opt("v", true)];

    fn words(line: &str) -> Vec<String> {
        line.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn options_are_parsed_before_between_and_after_arguments() {
        let parsed = parse(&words("/a -s -v -1 data -w"), KNOWN, Group::Any).unwrap();
        assert!(parsed.has("s") && parsed.has("w"));
        assert_eq!(parsed.value("v"), Some("-1"));
        assert_eq!(parsed.args, ["/a", "data"]);
        let parsed = parse(&words("-swv7 -- -x"), KNOWN, Group::Any).unwrap();
        assert_eq!(parsed.value("v"), Some("7"));
        assert_eq!(parsed.args, ["-x"]);
    }

    #[test]
    fn option_errors_match_zkcli_messages() {
        let check = |line: &str, group, want: &str| {
            assert_eq!(parse(&words(line), KNOWN, group).unwrap_err(), want);
        };
        check("-x /a", Group::Any, "Unrecognized option: -x");
        check("/a -v", Group::Any, "Missing argument for option: v");
        check("-v -s", Group::Any, "Missing argument for option: v");
        check(
            "-s -w",
            Group::AtMostOne,
            "The option 'w' was specified but an option from this group has already been selected: \
             's'",
        );
        check(
            "/a",
            Group::ExactlyOne,
            "Missing required option: [-s h, -w h, -v h]",
        );
    }
}
