//! Disk fault tests: one of three servers has corrupt files, a full disk or I/O errors. No acknowledged write may be
//! lost. The affected server must either recover, or exit with a message that names the file and the remedy.

mod corruption;
pub(crate) mod damage;
mod device;
pub(crate) mod fixture;
mod fsync_failure;
mod io_errors;
mod votes;

use anyhow::{Context, Result};
use clap::Args;
use quorate_testkit::progress::Progress;

use fixture::CorruptionFixture;

/// Command-line options of the disk fault tests.
#[derive(Debug, Clone, Args)]
pub struct Arguments {
    /// Number of times that each kind of file is damaged.
    #[arg(long, default_value_t = 40)]
    pub samples: usize,
    /// Run only a short test.
    #[arg(long)]
    pub short: bool,
    /// Random seed.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// Runs all disk fault tests.
///
/// # Errors
/// Fails if an acknowledged write is lost, or a server neither recovers nor names a remedy.
pub fn run(progress: &Progress, arguments: &Arguments) -> Result<()> {
    let seed = arguments.seed;
    progress.say(format!(
        "disk faults: quorate-e2e disk-faults --samples {} --seed {seed}",
        arguments.samples
    ));
    let mut fixture = CorruptionFixture::prepare()?;
    let swept = corruption::run(progress, &mut fixture, arguments.samples, seed);
    let outcomes = match swept {
        Ok(outcomes) => outcomes,
        Err(error) => {
            let kept = fixture.keep()?;
            return Err(error).with_context(|| format!("seed {seed}, kept {kept}"));
        }
    };
    let votes = votes::run(progress, arguments.short)?;
    println!("{votes} damaged servers did not vote: nothing lost");
    if !arguments.short {
        failed_fsync(progress)?;
        println!("what a failed fsync left in memory was not promised: nothing lost");
    }
    let failing = io_errors::run(progress, arguments.short)?;
    println!("{failing} kinds of failing calls: nothing lost");
    for (role, outcomes) in outcomes {
        println!(
            "{role}: {} healed, {} refused, {} as if nothing was",
            outcomes.healed, outcomes.refused, outcomes.unnoticed
        );
    }
    Ok(())
}

/// Makes an fsync fail on a real file system, and then simulates a reboot.
///
/// # Errors
/// Fails if a znode that the server has served is lost.
pub fn failed_fsync(progress: &Progress) -> Result<()> {
    fsync_failure::run(progress)
}
