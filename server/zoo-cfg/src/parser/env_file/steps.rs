//! Flattens a statement into the actions that it may take, whatever its conditions yield.

use brush_parser::ast::{
    Command, CommandPrefixOrSuffixItem as Item, CompoundCommand, CompoundList, CompoundListItem,
    IoRedirect, RedirectList, SimpleCommand, Word,
};

/// One possible action of a skipped statement.
#[derive(Debug, Clone)]
pub(super) enum Step {
    Run(SimpleCommand),
    /// An arithmetic expression, which may set each of its variables.
    Compute(String),
    /// A `for` loop with its variable, its values and its body.
    For(String, Vec<Word>, Vec<Step>),
    Define(String, Vec<Step>),
}

pub(super) fn flatten(statement: &CompoundListItem) -> Vec<Step> {
    let mut flattened = Steps::default();
    flattened.add_statement(statement);
    flattened.steps
}

#[derive(Default)]
struct Steps {
    steps: Vec<Step>,
    /// The redirections of the enclosing compound commands, from which a `read` gets its input.
    redirects: Vec<IoRedirect>,
}

impl Steps {
    fn add_statement(&mut self, CompoundListItem(list, _): &CompoundListItem) {
        for command in list.iter().flat_map(|(_, pipeline)| &pipeline.seq) {
            self.add_command(command);
        }
    }

    fn add_lists<'a>(&mut self, lists: impl IntoIterator<Item = &'a CompoundList>) {
        for statement in lists.into_iter().flat_map(|list| &list.0) {
            self.add_statement(statement);
        }
    }

    fn add_command(&mut self, command: &Command) {
        match command {
            Command::Simple(simple) => {
                let mut simple = simple.clone();
                let inherited = self.redirects.iter().cloned().map(Item::IoRedirect);
                simple.suffix.get_or_insert_default().0.extend(inherited);
                self.steps.push(Step::Run(simple));
            }
            Command::Compound(compound, redirects) => {
                let outer = self.redirects.len();
                self.redirects
                    .extend(redirects.iter().flat_map(|RedirectList(all)| all.clone()));
                self.add_compound(compound);
                self.redirects.truncate(outer);
            }
            Command::Function(function) => {
                let mut body = Self::default();
                body.add_compound(&function.body.0);
                self.steps
                    .push(Step::Define(function.fname.value.clone(), body.steps));
            }
        }
    }

    fn add_compound(&mut self, compound: &CompoundCommand) {
        match compound {
            CompoundCommand::BraceGroup(group) => self.add_lists([&group.list]),
            CompoundCommand::Subshell(subshell) => self.add_lists([&subshell.list]),
            CompoundCommand::IfClause(clause) => {
                self.add_lists([&clause.condition, &clause.then]);
                for branch in clause.elses.iter().flatten() {
                    self.add_lists(branch.condition.iter().chain([&branch.body]));
                }
            }
            CompoundCommand::CaseClause(clause) => {
                self.add_lists(clause.cases.iter().flat_map(|case| &case.cmd))
            }
            CompoundCommand::WhileClause(clause) | CompoundCommand::UntilClause(clause) => {
                self.add_lists([&clause.0, &clause.1.list]);
            }
            CompoundCommand::ForClause(clause) => {
                let start = self.steps.len();
                self.add_lists([&clause.body.list]);
                let body = self.steps.split_off(start);
                let values = clause.values.clone();
                let values = values.unwrap_or_else(|| vec![Word::new("$@")]);
                self.steps
                    .push(Step::For(clause.variable_name.clone(), values, body));
            }
            CompoundCommand::ArithmeticForClause(clause) => {
                let parts = clause.initializer.iter().chain(&clause.updater);
                self.steps
                    .extend(parts.map(|part| Step::Compute(part.value.clone())));
                self.add_lists([&clause.body.list]);
            }
            CompoundCommand::Arithmetic(command) => {
                self.steps.push(Step::Compute(command.expr.value.clone()))
            }
            CompoundCommand::Coprocess(coprocess) => self.add_command(&coprocess.body),
            CompoundCommand::ExtendedTest(_) => {}
        }
    }
}

/// Returns the simple commands that `steps` run directly or in loops.
pub(super) fn commands(steps: &[Step]) -> Vec<&SimpleCommand> {
    let nested = steps.iter().flat_map(|step| match step {
        Step::Run(command) => vec![command],
        Step::For(.., body) => commands(body),
        Step::Compute(_) | Step::Define(..) => Vec::new(),
    });
    nested.collect()
}
