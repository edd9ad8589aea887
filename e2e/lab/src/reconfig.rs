//! Tests a matrix of reconfigurations: growing from one server to three and five and back, swapping roles, changing
//! addresses and ports, removing the leader, and wrong config versions. The matrix then repeats with the leader killed
//! during each change.

mod matrix;

use anyhow::{Context, Result, ensure};
use clap::Args;
use quorate_testkit::progress::Progress;

use crate::lab::Mix;

/// Command-line options of the reconfiguration matrix.
#[derive(Debug, Clone, Args)]
pub struct Arguments {
    /// The five servers, a for Apache and q for Quorate.
    #[arg(
        long = "mix",
        value_delimiter = ',',
        default_value = "qqqqq,aqaqa,qaqaq"
    )]
    pub mixes: Vec<Mix>,
    /// Number of rounds in which the leader is killed in each step, after a round without.
    #[arg(long, default_value_t = 2)]
    pub losses: u32,
    /// Run only a short test.
    #[arg(long)]
    pub short: bool,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// Results of one pass through the reconfiguration matrix.
#[derive(Debug, Default)]
pub struct Summary {
    /// Number of changes that took effect.
    pub changes: u32,
    /// Number of changes requested under an Apache leader, and under a Quorate leader.
    pub led: [u32; 2],
    /// Number of leaders killed.
    pub losses: u32,
    /// Number of reconfigurations that took effect without a retry, although the leader was killed during the request.
    pub survived: u32,
    /// Number of acknowledged znodes that were verified at the end.
    pub nodes: usize,
}

/// Runs the reconfiguration matrix for each mix of Apache and Quorate servers.
///
/// # Errors
/// Fails if a change does not take effect, the members disagree, or a write is lost. The error names the step and the
/// directory that is kept for debugging.
pub fn run(progress: &Progress, arguments: &Arguments) -> Result<()> {
    for mix in &arguments.mixes {
        ensure!(
            mix.voters.len() == 5 && mix.observers.is_empty(),
            "the matrix is one of five servers"
        );
        for turn in 0..=arguments.losses {
            let seed = arguments.seed + u64::from(turn);
            let loses = turn > 0;
            let summary = matrix::run(progress, mix, loses, arguments.short, seed)
                .with_context(|| format!("mix {mix}, turn {turn}, seed {}", arguments.seed))?;
            println!(
                "{mix}: {} changes in force ({} under Apache's leaders, {} under Quorate's), {} \
                 leaders lost within them ({} of these changes were in force all the same), no \
                 acknowledged write lost: {} nodes",
                summary.changes,
                summary.led[0],
                summary.led[1],
                summary.losses,
                summary.survived,
                summary.nodes
            );
        }
    }
    Ok(())
}
