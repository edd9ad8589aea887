//! Runs common ZooKeeper administration procedures on Apache and on Quorate, and compares the results.
//!
//! `runbooks/procedures.txt` has the procedures. Each ends with the data that its author expects.

mod machines;
mod steps;

use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use quorate_testkit::peers::Kind;

use crate::or_all;
use machines::Machines;

const PROCEDURES: &str = include_str!("runbooks/procedures.txt");

/// Command-line options of the runbook test. An empty list selects all values.
#[derive(Debug, Clone, Default, Args)]
pub struct Plan {
    /// Servers to test. Defaults to both.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub kinds: Vec<Kind>,
    /// Runs only the procedures whose title has one of these texts.
    #[arg(long, value_delimiter = ',')]
    pub only: Vec<String>,
}

struct Procedure {
    title: &'static str,
    steps: Vec<&'static str>,
}

fn procedures() -> impl Iterator<Item = Procedure> {
    PROCEDURES.split("\nprocedure ").skip(1).map(|text| {
        let mut lines = text.lines();
        Procedure {
            title: lines.next().unwrap_or_default(),
            steps: lines
                .filter(|line| !line.is_empty() && !line.starts_with('#'))
                .collect(),
        }
    })
}

impl Procedure {
    /// Runs the procedure on servers of one implementation. Returns how many times `quorate accept-loss` was needed.
    fn follow(&self, kind: Kind) -> Result<usize> {
        let mut machines = Machines::new(kind)?;
        for step in &self.steps {
            machines
                .perform(step)
                .with_context(|| format!("`{step}`"))?;
        }
        if kind == Kind::Quorate {
            machines.restart_and_check().context("after a restart")?;
        }
        machines.accepted_losses()
    }
}

/// Runs the procedures, and prints a table with a column for each server implementation.
///
/// # Errors
/// Fails if Quorate ends without the expected data, or needs `accept-loss` where the procedure does not allow it.
pub fn run(plan: &Plan) -> Result<()> {
    let kinds = or_all(&plan.kinds);
    let is_selected = |procedure: &Procedure| {
        plan.only.is_empty() || plan.only.iter().any(|text| procedure.title.contains(text))
    };
    let selected: Vec<Procedure> = procedures().filter(is_selected).collect();
    ensure!(!selected.is_empty(), "no procedure has such a title");
    let names: Vec<&str> = kinds.iter().map(|kind| kind.name()).collect();
    println!("| procedure | {} |", names.join(" | "));
    println!("|{}", "---|".repeat(1 + kinds.len()));
    let mut failures = Vec::new();
    for procedure in &selected {
        let results: Vec<_> = thread::scope(|scope| {
            let spawn = |&kind| scope.spawn(move || procedure.follow(kind));
            let threads: Vec<_> = kinds.iter().map(spawn).collect();
            threads.into_iter().map(|thread| thread.join()).collect()
        });
        let mut cells = Vec::new();
        for (kind, result) in kinds.iter().zip(results) {
            cells.push(match result.map_err(|_| anyhow!("a procedure panicked"))? {
                Ok(0) => "works".to_owned(),
                Ok(commands) => format!("works after {commands} `accept-loss`"),
                Err(error) => {
                    let failure = format!("{}: {error:#}", procedure.title);
                    failures.extend((*kind == Kind::Quorate).then_some(failure));
                    format!("fails at {error}")
                }
            });
        }
        println!("| {} | {} |", procedure.title, cells.join(" | "));
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
