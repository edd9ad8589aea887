//! Tests that damage to one of three data directories loses no acknowledged write, although another server lags.
//!
//! Only the third, healthy server then has all writes. Each kind of damage is tested with the damaged server as former leader and
//! as former follower, and with each server starting last. Apache's servers run the same cases for comparison.

mod case;
mod fixture;
mod loss;
mod outcome;

use std::num::NonZeroUsize;
use std::thread;

use anyhow::{Result, anyhow, ensure};
use clap::Args;
use quorate_testkit::peers::Kind;
use quorate_testkit::progress::Progress;

use crate::or_all;
use case::Case;
pub use case::{FormerRole, Member};
use fixture::Directories;
pub use loss::Loss;
use outcome::{Fate, Outcome};

/// Default number of concurrent cases. They mostly wait for elections.
const JOBS: NonZeroUsize = NonZeroUsize::MIN.saturating_add(2);

/// Command-line options of the lost data test. An empty list selects all values.
#[derive(Debug, Clone, Default, Args)]
pub struct Plan {
    /// Servers to test. Defaults to both.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub kinds: Vec<Kind>,
    /// Kinds of damage. Defaults to all.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub damage: Vec<Loss>,
    /// Former roles of the damaged server. Defaults to both.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub roles: Vec<FormerRole>,
    /// The server that starts after the other two have tried to elect a leader. Defaults to each in turn.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub last: Vec<Member>,
    /// Number of cases that run at once. Defaults to 3.
    #[arg(long)]
    pub jobs: Option<NonZeroUsize>,
}

impl Plan {
    fn cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for &loss in or_all(&self.damage) {
            for &role in or_all(&self.roles) {
                let orders = or_all(&self.last).iter();
                cases.extend(orders.map(|&last| Case { loss, role, last }));
            }
        }
        cases
    }
}

/// Runs the cases, and prints a table with a column for each kind of server.
///
/// # Errors
/// Fails if a case cannot run, or Quorate does not end with all writes on all three servers. A rollback of a whole
/// directory to an old copy cannot be detected, so in that case it is enough that the writes are still in some file.
pub fn run(progress: &Progress, plan: &Plan) -> Result<()> {
    let (kinds, cases) = (or_all(&plan.kinds), plan.cases());
    let mut columns = Vec::new();
    for &kind in kinds {
        progress.say(format!("preparing the directories of {}", kind.name()));
        columns.push((Directories::prepare(kind)?, Vec::new()));
    }
    let names: Vec<&str> = kinds.iter().map(|kind| kind.name()).collect();
    println!(
        "| damage | former role | starts last | {} |",
        names.join(" | ")
    );
    println!("|{}", "---|".repeat(3 + kinds.len()));
    let mut failures = Vec::new();
    for batch in cases.chunks(plan.jobs.unwrap_or(JOBS).get()) {
        let mut rows: Vec<Vec<String>> = batch.iter().map(|case| case.labels().into()).collect();
        for (directories, fates) in &mut columns {
            for (row, result) in rows.iter_mut().zip(run_batch(batch, directories)) {
                row.push(result.as_ref().map_or("FAILED".into(), Outcome::to_string));
                match result {
                    Ok(outcome) => fates.push(outcome.fate),
                    Err(error) => failures.push(format!("{error:#}")),
                }
            }
        }
        for row in rows {
            println!("| {} |", row.join(" | "));
        }
    }
    for (name, (_, fates)) in names.iter().zip(&columns) {
        let count = |fate| format!("{} {fate}", fates.iter().filter(|f| **f == fate).count());
        println!(
            "\n{name}, {} cases: {}",
            cases.len(),
            Fate::ALL.map(count).join(", ")
        );
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn run_batch(cases: &[Case], directories: &Directories) -> Vec<Result<Outcome>> {
    thread::scope(|scope| {
        let spawn = |&case: &Case| scope.spawn(move || case.run(directories));
        let threads: Vec<_> = cases.iter().map(spawn).collect();
        let joined = threads.into_iter().map(thread::ScopedJoinHandle::join);
        joined
            .map(|result| result.map_err(|_| anyhow!("a case panicked"))?)
            .collect()
    })
}
