//! Scales the voters up and down at random, often changing the target before the previous change completes, and deletes
//! unused volumes. No acknowledged write may be lost.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use quorate_testkit::random::Random;

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::scaling::{delete_volumes_from, request_voters, scale};
use super::{CheckContext, READY_LIMIT};
use crate::load::Load;

const WRITERS: usize = 2;

/// Number of random scaling sequences, by default and with `--soak`.
const RUNS: u64 = 2;
const SOAK_RUNS: u64 = 10;

/// Number of scaling changes in each run.
const CHANGES: u32 = 6;

/// Maximum delay before the next scaling change, in seconds.
const DELAY_MAX_S: usize = 25;

/// Timeout for the ensemble to converge at the end of a run, when up to six membership changes may be pending.
const END_LIMIT: Duration = Duration::from_secs(300);

/// Runs several seeded sequences of random scaling changes under load. Each sequence starts and ends with three voters.
pub(super) fn number_of_voters_changes(context: &CheckContext<'_>) -> Result<String> {
    let load = Load::start(context.service()?, "/scaled", WRITERS)?;
    let began = Instant::now();
    let mut said = Vec::new();
    let runs = if context.is_soak { SOAK_RUNS } else { RUNS };
    for seed in 1..=runs {
        let mut random = Random::new(seed);
        let changes =
            one_run(context, &mut random).with_context(|| format!("run {seed}: {said:?}"))?;
        said.push(changes);
    }
    let gap = load.longest_gap_since(began);
    let acknowledged = load.finish()?;
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    Ok(format!(
        "{runs} runs in {:.0} s, {} acknowledged writes, all there on each pod, longest gap {:.2} s, \
         digest {digest}\n      {}",
        began.elapsed().as_secs_f32(),
        acknowledged.len(),
        gap.as_secs_f32(),
        said.join("\n      ")
    ))
}

fn one_run(context: &CheckContext<'_>, random: &mut Random) -> Result<String> {
    let mut steps = Vec::new();
    for _ in 0..CHANGES {
        let voters = random.choose(&[1, 3, 5]).copied().unwrap_or(3);
        request_voters(context, voters)?;
        let delay = u64::try_from(random.below(DELAY_MAX_S))?;
        let delay = Duration::from_secs(delay);
        std::thread::sleep(delay);
        steps.push(format!("{voters} ({} s)", delay.as_secs()));
    }
    scale(context, 3, END_LIMIT).with_context(|| steps.join(", "))?;
    if random.below(2) == 1 {
        delete_volumes_from(context, 3)?;
        steps.push("unused volumes deleted".to_owned());
    }
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    Ok(steps.join(", "))
}
