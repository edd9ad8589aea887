//! Repeatedly kills servers with SIGKILL at random moments under a write load. No acknowledged write may be lost,
//! and no server may mistake a crash for a loss of data.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use quorate_testkit::client_program::now_ms;
use quorate_testkit::peers::{Kind, Settings};
use quorate_testkit::progress::Progress;

use crate::lab::{Lab, alarms};

/// Maximum time that the load runs between two kills.
const BETWEEN_KILLS_MAX: Duration = Duration::from_millis(150);

/// Command-line options of the kill loop.
#[derive(Debug, Clone, Copy, Args)]
pub struct Plan {
    /// Server implementation to test.
    #[arg(long, value_enum, default_value = "quorate")]
    pub kind: Kind,
    /// Number of servers: 1, 3 or 5.
    #[arg(long, default_value_t = 1)]
    pub servers: usize,
    /// Number of kills.
    #[arg(long, default_value_t = 200)]
    pub kills: u32,
    /// Run the servers with `forceSync=no`. The page cache survives SIGKILL, so no write may be lost then either.
    #[arg(long)]
    pub no_force_sync: bool,
    /// Random seed for the victims and the timing. Defaults to the current time.
    #[arg(long, default_value_t = now_ms(), hide_default_value = true)]
    pub seed: u64,
}

/// Runs the kill loop, and then checks every server.
///
/// # Errors
/// Fails if a write is lost, the trees differ, or a server does not recover or falsely reports data loss. The error
/// names the directory that is kept for debugging.
pub fn run(progress: &Progress, plan: Plan) -> Result<()> {
    progress.say(format!("kill loop: {plan:?}"));
    // Take snapshots often, so that some kills interrupt a snapshot.
    let mut settings = Settings {
        extra: vec!["snapCount=2000".to_owned()],
        ..Settings::default()
    };
    if plan.no_force_sync {
        settings.extra.push("forceSync=no".to_owned());
    }
    let lab = Lab::on_loopback(&vec![plan.kind; plan.servers], &settings, plan.seed)?;
    lab.run(|lab| {
        let nodes = lab.under_load(Duration::ZERO, |lab| kill_repeatedly(progress, plan, lab))?;
        let set_aside = alarms::set_aside(&lab.ensemble)?.len();
        println!("no acknowledged write lost: {nodes} nodes; {set_aside} directories set aside");
        Ok(())
    })
    .with_context(|| format!("seed {}", plan.seed))
}

fn kill_repeatedly(progress: &Progress, plan: Plan, lab: &mut Lab) -> Result<()> {
    let mut longest_gap = Duration::ZERO;
    for kill in 1..=plan.kills {
        lab.wait_writes(1)
            .with_context(|| format!("before kill {kill}"))?;
        let micros = usize::try_from(BETWEEN_KILLS_MAX.as_micros())?;
        thread::sleep(Duration::from_micros(lab.random.below(micros).try_into()?));
        let victims = choose(lab);
        lab.kill(&victims)?;
        let killed = Instant::now();
        lab.ensemble.start_all()?;
        lab.wait_writes(1)
            .with_context(|| format!("after kill {kill} of servers {victims:?}"))?;
        longest_gap = longest_gap.max(killed.elapsed());
        if plan.servers > 1 {
            // Wait until all servers serve again, so that the next kill hits a complete ensemble.
            lab.ensemble.wait_serving()?;
        }
        if kill % 20 == 0 || kill == plan.kills {
            progress.say(format!(
                "{kill} kills; longest time without a write {longest_gap:.2?}"
            ));
        }
    }
    Ok(())
}

/// Chooses the victims: the leader (50 %), a random server (30 %), or all servers (20 %).
fn choose(lab: &mut Lab) -> Vec<u8> {
    let ids = lab.ids();
    let one = match lab.random.below(10) {
        0..=4 => lab.ensemble.current_leader().or(ids.first().copied()),
        5..=7 => lab.random.choose(&ids).copied(),
        _ => return ids,
    };
    one.into_iter().collect()
}
