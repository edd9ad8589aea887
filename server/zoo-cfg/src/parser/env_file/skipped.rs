//! Records what a statement that is not evaluated may do.
//!
//! Its conditions and loops are ignored: each of its commands may or may not run. A setting is in doubt if the statement
//! names it, may change a variable that carries it, or may end the script before it is assigned.

use std::collections::BTreeSet;

use brush_parser::ast::{
    Assignment, AssignmentName, CommandPrefixOrSuffixItem as Item, CompoundListItem,
    IoFileRedirectKind, IoRedirect, SimpleCommand, Word,
};

use super::Shell;
use super::expansion::{UNKNOWN, matching_paths};
use super::steps::{Step, commands, flatten};
use super::syntax::{Scalar, is_name_char, is_variable_name, items, names_in};
use crate::parser::error::ConfigError;

fn variable_of(assignment: &Assignment) -> &str {
    let (AssignmentName::VariableName(name) | AssignmentName::ArrayElementName(name, _)) =
        &assignment.name;
    name
}

/// Returns the arguments among `items`, including those of the form `NAME=value`.
fn arguments(items: &[Item]) -> impl Iterator<Item = &Word> {
    items.iter().filter_map(|item| match item {
        Item::Word(word) | Item::AssignmentWord(_, word) => Some(word),
        Item::IoRedirect(_) | Item::ProcessSubstitution(..) => None,
    })
}

impl Shell<'_> {
    pub(super) fn skip(&mut self, statement: &CompoundListItem) -> Result<(), ConfigError> {
        let steps = flatten(statement);
        let mut text = statement.to_string();
        for command in commands(&steps) {
            let (prefix, suffix) = items(command);
            for item in prefix.iter().chain(suffix) {
                if let Item::AssignmentWord(assignment, word) = item
                    && variable_of(assignment) == self.foreign_variable
                {
                    text = text.replace(&word.value, "");
                }
            }
        }
        self.doubt(self.settings_in(&text));
        self.skip_steps(&steps)
    }

    fn skip_steps(&mut self, steps: &[Step]) -> Result<(), ConfigError> {
        for step in steps {
            self.count_command()?;
            match step {
                Step::Run(command) => self.skip_command(command)?,
                Step::Compute(expression) => self.overwrite(expression, &UNKNOWN.to_string()),
                Step::For(variable, values, body) => self.skip_loop(variable, values, body)?,
                Step::Define(name, body) => drop(self.functions.insert(name.clone(), body.clone())),
            }
        }
        Ok(())
    }

    /// Examines `body` with each value that `variable` may have, so that the files of a pattern are known.
    fn skip_loop(
        &mut self,
        variable: &str,
        words: &[Word],
        body: &[Step],
    ) -> Result<(), ConfigError> {
        let mut values = BTreeSet::new();
        for word in words {
            let value = self.expand(&word.value);
            // Quotes decide whether the value is split, so both results count.
            let fields = value
                .split_whitespace()
                .filter(|_| !value.contains(UNKNOWN));
            values.extend(fields.chain([value.as_str()]).flat_map(matching_paths));
        }
        for value in values {
            let before = self
                .assigned
                .insert(variable.to_owned(), (self.script, value));
            self.count_command()?;
            self.skip_steps(body)?;
            let after = self.value(variable).unwrap_or_default();
            self.assigned.remove(variable);
            self.assigned
                .extend(before.map(|before| (variable.to_owned(), before)));
            self.assign_maybe(variable, &after);
        }
        Ok(())
    }

    fn skip_command(&mut self, command: &SimpleCommand) -> Result<(), ConfigError> {
        let (prefix, suffix) = items(command);
        for item in prefix {
            self.skip_assignment(item);
        }
        let words = Vec::from_iter(command.word_or_name.iter().chain(arguments(suffix)));
        let expanded = Vec::from_iter(words.iter().map(|word| self.expand(&word.value)));
        let start = expanded
            .iter()
            .take_while(|word| ["command", "builtin"].contains(&word.as_str()))
            .count();
        let Some((name, values)) = expanded.get(start..).and_then(<[String]>::split_first) else {
            return Ok(());
        };
        let has_option = |letter| {
            values
                .iter()
                .any(|value| value.starts_with('-') && value.contains(letter))
        };
        self.is_unreliable |= self.exits_on_error && name != "set";
        match name.as_str() {
            "." | "source" => self.source(words.get(start + 1).copied(), false)?,
            "return" => self.may_have_returned = true,
            "exit" | "logout" => self.is_unreliable = true,
            "exec" => self.is_unreliable |= !values.is_empty(),
            "set" => {
                self.exits_on_error |= has_option('e')
                    || has_option('u')
                    || values.iter().any(|value| value == "errexit");
                self.doubt(self.settings_in(&values.join(" ")));
            }
            "eval" | "trap" | "alias" => self.skip_unknown_code(&values.join(" ")),
            "declare" | "typeset" | "local" if has_option('n') => {
                self.skip_unknown_code(&values.join(" "))
            }
            "declare" | "typeset" | "local" | "readonly" | "export" => {
                self.skip_declaration(name != "export", suffix, values)
            }
            "printf" if !has_option('v') => {}
            "unset"
                if values
                    .iter()
                    .all(|name| is_variable_name(name) && self.value(name).is_none()) => {}
            "unset" | "read" | "mapfile" | "readarray" | "getopts" | "let" | "printf" => {
                self.skip_input(suffix, values)
            }
            _ => self.skip_call(name, values)?,
        }
        Ok(())
    }

    fn skip_assignment(&mut self, item: &Item) {
        let Item::AssignmentWord(assignment, word) = item else {
            return;
        };
        let value = match Scalar::of(assignment) {
            Some(scalar) => self.evaluate(&scalar),
            None => self.unevaluated(&word.value),
        };
        self.assign_maybe(variable_of(assignment), &value);
    }

    /// Handles `export`, or a command like `declare`, which `gives_attributes` to its variables.
    fn skip_declaration(&mut self, gives_attributes: bool, suffix: &[Item], values: &[String]) {
        for item in suffix {
            self.skip_assignment(item);
        }
        let removes_export = values.iter().any(|value| value == "-n");
        for (word, value) in arguments(suffix)
            .zip(values)
            .filter(|(_, value)| !value.starts_with('-'))
        {
            let (name, assigned) = value.split_once('=').unzip();
            let name = name.unwrap_or(value).trim_end_matches('+');
            if !name.chars().all(is_name_char) {
                self.skip_unknown_code(value);
            } else if let Some(assigned) = assigned.filter(|_| !word.value.starts_with(name)) {
                self.assign_maybe(name, assigned);
            } else if removes_export {
                self.assign_maybe(name, "");
            }
            if gives_attributes {
                self.declared.insert(name.to_owned());
            }
        }
    }

    /// Handles a command that sets the variables among its arguments from its other arguments or its input.
    fn skip_input(&mut self, suffix: &[Item], values: &[String]) {
        let is_input = |item: &&Item| match item {
            Item::IoRedirect(IoRedirect::File(_, kind, _)) => {
                matches!(kind, IoFileRedirectKind::Read)
            }
            Item::IoRedirect(_)
            | Item::Word(_)
            | Item::AssignmentWord(..)
            | Item::ProcessSubstitution(..) => true,
        };
        let input = Vec::from_iter(suffix.iter().filter(is_input).map(Item::to_string));
        let result = self.unevaluated(&input.join(" "));
        for value in values {
            match value.starts_with(UNKNOWN) {
                true => self.skip_unknown_code(value),
                false => self.overwrite(value, &result),
            }
        }
    }

    /// Handles a call of a function. Other programs cannot change the shell's variables.
    fn skip_call(&mut self, name: &str, values: &[String]) -> Result<(), ConfigError> {
        // Taking the function out ends a recursion.
        let Some(body) = self.functions.remove(name) else {
            return Ok(());
        };
        self.doubt(self.settings_in(&values.join(" ")));
        let outer = self.may_have_returned;
        self.skip_steps(&body)?;
        self.may_have_returned = outer;
        self.functions.insert(name.to_owned(), body);
        Ok(())
    }

    /// Handles `code` that the shell computes and then runs, now or later. It may change any variable.
    fn skip_unknown_code(&mut self, code: &str) {
        self.is_unreliable = true;
        self.doubt(self.settings_in(&self.unevaluated(code)));
        let assigned = self
            .assigned
            .iter()
            .filter(|(name, _)| *name != self.foreign_variable);
        let values = Vec::from_iter(assigned.map(|(_, (_, value))| value.as_str())).join(" ");
        self.doubt_security_settings(&values);
    }

    /// Records that each variable in the text `variables` may be set to `value`.
    fn overwrite(&mut self, variables: &str, value: &str) {
        for name in names_in(variables) {
            self.assign_maybe(name, value);
        }
    }
}
