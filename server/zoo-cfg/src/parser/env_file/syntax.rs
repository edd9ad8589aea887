//! Parses a script, and recognizes the statements that can be evaluated without a shell.

use std::collections::BTreeSet;
use std::path::Path;

use brush_parser::ast::{
    Assignment, AssignmentName, AssignmentValue, Command, CommandPrefixOrSuffixItem as Item,
    CompoundListItem, SeparatorOperator, SimpleCommand, Word,
};
use brush_parser::{ParseError, Parser, ParserOptions, Token};
use zk_wire::text_file::check_text;

use crate::parser::error::ConfigError;

/// Maximum nesting of compound commands. The parser is recursive, so this bounds its stack.
const NESTING_MAX: usize = 32;

/// The reserved words that a command follows.
const BEFORE_COMMAND: [&str; 11] = [
    "{", "!", "if", "then", "elif", "else", "while", "until", "do", "time", "coproc",
];

/// Returns the options for bash's syntax.
pub(super) fn options() -> ParserOptions {
    ParserOptions {
        tilde_expansion_after_colon: true,
        ..ParserOptions::default()
    }
}

/// Returns the top-level statements of the script `text`, which was read from `path`.
pub(super) fn parse(path: &Path, text: &str) -> Result<Vec<CompoundListItem>, ConfigError> {
    // Comments yield no tokens, so they may have any encoding. The parser below reports a failure of the tokenizer.
    let (mut depth, mut starts_command) = (0_usize, true);
    for token in brush_parser::uncached_tokenize_str(text, &options().tokenizer_options())
        .iter()
        .flatten()
    {
        let (word, line) = (token.to_str(), token.location().start.line);
        check_text(word).map_err(|error| ConfigError::line(path, line, error))?;
        match word {
            "(" | "{" => depth += 1,
            "if" | "case" | "for" | "while" | "until" if starts_command => depth += 1,
            ")" | "}" | "fi" | "esac" | "done" => depth = depth.saturating_sub(1),
            _ => {}
        }
        starts_command = matches!(token, Token::Operator(..)) || BEFORE_COMMAND.contains(&word);
        if depth > NESTING_MAX {
            let why =
                format!("commands are nested more than {NESTING_MAX} deep; simplify the script");
            return Err(ConfigError::line(path, line, why));
        }
    }
    let program = Parser::new(text.as_bytes(), &options()).parse_program();
    let program = program.map_err(|error| {
        let line = match &error {
            ParseError::ParsingNear(at)
            | ParseError::Tokenizing {
                position: Some(at), ..
            } => at.line,
            ParseError::ParsingAtEndOfInput | ParseError::Tokenizing { .. } | _ => {
                text.lines().count()
            }
        };
        ConfigError::line(
            path,
            line,
            format!(
                "{error}; correct the script, or simplify this statement if bash -n accepts it"
            ),
        )
    })?;
    Ok(program
        .complete_commands
        .into_iter()
        .flat_map(|list| list.0)
        .collect())
}

pub(super) fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Returns the parts of `text` that may name a variable or a function.
pub(super) fn names_in(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| !is_name_char(c))
        .filter(|name| !name.is_empty())
}

pub(super) fn is_variable_name(text: &str) -> bool {
    text.starts_with(|c: char| !c.is_ascii_digit()) && text.chars().all(is_name_char)
}

/// An assignment to a variable that is not an array.
pub(super) struct Scalar<'a> {
    pub(super) name: &'a str,
    /// The unexpanded value.
    pub(super) value: &'a str,
    pub(super) appends: bool,
}

impl<'a> Scalar<'a> {
    pub(super) fn of(assignment: &'a Assignment) -> Option<Self> {
        let (AssignmentName::VariableName(name), AssignmentValue::Scalar(word)) =
            (&assignment.name, &assignment.value)
        else {
            return None;
        };
        Some(Self {
            name,
            value: &word.value,
            appends: assignment.append,
        })
    }

    fn of_item(item: &'a Item) -> Option<Self> {
        let Item::AssignmentWord(assignment, _) = item else {
            return None;
        };
        Self::of(assignment)
    }
}

/// An argument of `export`.
pub(super) enum Export<'a> {
    Name(&'a str),
    Assignment(Scalar<'a>),
    /// `"NAME=value"`, in one pair of quotes.
    Quoted {
        name: &'a str,
        word: &'a str,
    },
}

impl<'a> Export<'a> {
    fn of(item: &'a Item) -> Option<Self> {
        let Item::Word(Word { value: word, .. }) = item else {
            return Scalar::of_item(item).map(Self::Assignment);
        };
        if is_variable_name(word) {
            return Some(Self::Name(word));
        }
        let inside = |quote| {
            word.strip_prefix(quote)?
                .strip_suffix(quote)
                .filter(|inside| !inside.contains(quote))
        };
        let (name, _) = inside('"').or_else(|| inside('\''))?.split_once('=')?;
        is_variable_name(name).then_some(Self::Quoted { name, word })
    }
}

/// A statement whose effect does not depend on any command.
pub(super) enum Plain<'a> {
    Assignments(Vec<Scalar<'a>>),
    Export(Vec<Export<'a>>),
    Source(&'a Word),
}

impl<'a> Plain<'a> {
    /// Whether the statement itself assigns one of `variables`.
    pub(super) fn assigns_any(&self, variables: &BTreeSet<String>) -> bool {
        match self {
            Self::Assignments(all) => all.iter().any(|one| variables.contains(one.name)),
            Self::Export(all) => all.iter().any(|one| match one {
                Export::Assignment(Scalar { name, .. }) | Export::Quoted { name, .. } => {
                    variables.contains(*name)
                }
                Export::Name(_) => false,
            }),
            Self::Source(_) => false,
        }
    }

    pub(super) fn of(CompoundListItem(list, separator): &'a CompoundListItem) -> Option<Self> {
        let ([Command::Simple(command)], [], SeparatorOperator::Sequence) =
            (&list.first.seq[..], &list.additional[..], separator)
        else {
            return None;
        };
        let (prefix, suffix) = items(command);
        match command
            .word_or_name
            .as_ref()
            .map(|name| name.value.as_str())
        {
            None => prefix
                .iter()
                .map(Scalar::of_item)
                .collect::<Option<_>>()
                .map(Self::Assignments),
            Some("export") if prefix.is_empty() => suffix
                .iter()
                .map(Export::of)
                .collect::<Option<_>>()
                .map(Self::Export),
            Some("." | "source") if prefix.is_empty() => match suffix {
                [Item::Word(path), rest @ ..]
                    if rest.iter().all(|item| matches!(item, Item::IoRedirect(_))) =>
                {
                    Some(Self::Source(path))
                }
                _ => None,
            },
            Some(_) => None,
        }
    }
}

/// Returns the assignments, words and redirections before and after the name of `command`.
pub(super) fn items(command: &SimpleCommand) -> (&[Item], &[Item]) {
    let prefix = command.prefix.as_ref().map(|prefix| &prefix.0[..]);
    let suffix = command.suffix.as_ref().map(|suffix| &suffix.0[..]);
    (prefix.unwrap_or_default(), suffix.unwrap_or_default())
}
