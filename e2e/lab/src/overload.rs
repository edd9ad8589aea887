//! Overload test: sends every request type at its worst legal size and count to three memory-limited servers, while
//! other clients write.
//!
//! Each case runs at scale 1 and scale 10. There must be no election and no crash, memory must stay within the limit,
//! and CPU time may grow only slightly faster than the scale.

mod cases;
mod requests;
mod watchers;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use quorate_testkit::peers::clickhouse::KEEPER_EXTENSIONS;
use quorate_testkit::peers::{Ensemble, Kind, Settings, admin};
use quorate_testkit::progress::Progress;

use crate::limits::cgroup::{self, Cgroup};
use crate::limits::well_behaved::WellBehavedClients;
use cases::{CASES, Case};
use requests::Run;

/// Memory limit of each server in bytes.
const MEMORY: u64 = 512 << 20;

/// The scale factor of the larger run of each case.
const SCALE: usize = 10;

/// Maximum factor by which CPU time may grow at scale 10. It allows O(n log n) plus cache effects; quadratic work would
/// grow 100 times.
const GROWTH_MAX: u32 = 25;

/// A smaller CPU time at scale 1 is rounded up to this value before it is compared with scale 10, because it is mostly noise.
const CPU_FLOOR: Duration = Duration::from_millis(200);

/// Maximum allowed request latency for the well-behaved clients.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Command-line options of the overload test.
#[derive(Debug, Clone, Args)]
pub struct Plan {
    /// Run only the cases whose names contain one of these strings. Defaults to all.
    #[arg(long, value_delimiter = ',')]
    pub only: Vec<String>,
    /// Use Apache ZooKeeper for the third server. It gets no clients, and its CPU time and memory are not checked.
    #[arg(long)]
    pub mixed: bool,
}

/// Runs the selected overload cases.
///
/// # Errors
/// Fails on an election, a crash, excessive memory, CPU time or latency, or an unexpected reply.
pub fn run(progress: &Progress, plan: &Plan) -> Result<()> {
    let name = |id| format!("quorate-overload-{}-{id}", std::process::id());
    let groups: Vec<Cgroup> = (1..=3)
        .map(|id| Cgroup::with_memory(&name(id), MEMORY))
        .collect::<Result<_>>()?;
    let extra = [
        "initLimit=10",
        "syncLimit=5",
        "extendedTypesEnabled=true",
        "reconfigEnabled=true",
        KEEPER_EXTENSIONS,
        requests::SUPER,
    ];
    let settings = Settings {
        tick: Duration::from_secs(2),
        extra: extra.map(str::to_owned).into(),
        ..Settings::default()
    };
    let third = if plan.mixed {
        Kind::Apache
    } else {
        Kind::Quorate
    };
    let mut ensemble = Ensemble::configured(&[Kind::Quorate, Kind::Quorate, third], &settings)?;
    cgroup::open_many()?;
    for (n, group) in (1..).zip(&groups) {
        // The first two servers found the ensemble without the third, so that the leader is a Quorate server.
        if n == 3 {
            ensemble.leader()?;
        } else {
            std::fs::write(ensemble.server(n)?.data_directory().join("initialize"), "")?;
        }
        let server = ensemble.server(n)?;
        server.give_java_options(vec!["-Xmx2g".to_owned()]);
        match server.kind {
            Kind::Quorate => group.within(|| server.start())?,
            Kind::Apache => server.start()?,
        }
    }
    ensemble.wait_serving()?;
    let is_chosen = |case: &&Case| {
        plan.only.is_empty() || plan.only.iter().any(|part| case.name.contains(part))
    };
    ensure!(
        CASES.iter().any(|case| is_chosen(&case)),
        "no case has such a name"
    );
    let mut chosen = CASES.iter().filter(is_chosen);
    let outcome =
        chosen.try_for_each(|case| run_case(progress, &mut ensemble, case).context(case.name));
    for server in &mut ensemble.servers {
        if outcome.is_err() {
            let log = server.process()?.log_tail();
            progress.say(format!("server {}: {log}", server.id));
        }
        server.kill()?;
    }
    outcome
}

fn run_case(progress: &Progress, ensemble: &mut Ensemble, case: &Case) -> Result<()> {
    let leader = ensemble.leader()?;
    let admin = ensemble.server(leader)?.admin_address();
    let epoch = admin::status(admin)?.epoch;
    let mut ours = ensemble.servers.iter().filter(|s| s.kind == Kind::Quorate);
    let addresses: Vec<_> = ours.clone().map(|s| s.client_address()).collect();
    let follower = ours
        .find(|s| s.id != leader)
        .context("no follower")?
        .client_address();
    let leader_address = ensemble.server(leader)?.client_address();
    let well_behaved = WellBehavedClients::start(&addresses)?;
    let mut cpu = [Duration::ZERO; 2];
    for (scale, cpu) in [1, SCALE].into_iter().zip(&mut cpu) {
        let before = cpu_time(ensemble)?;
        let mut run = Run::new(scale, follower, leader_address)?;
        (case.run)(&mut run)?;
        run.clean_up()?;
        *cpu = cpu_time(ensemble)?.saturating_sub(before);
    }
    let waits = well_behaved.stop()?;
    let mut peak = 0;
    for server in &mut ensemble.servers {
        let (id, kind, process) = (server.id, server.kind, server.process()?);
        ensure!(process.ended()?.is_none(), "server {id} has ended");
        if kind == Kind::Quorate {
            peak = peak.max(process.memory()?.peak);
        }
    }
    let [small, large] = cpu;
    progress.say(format!(
        "{:<24} CPU {:>5} and {:>6} ms, longest wait of others {:>5} ms, peak memory so far {} MiB",
        case.name,
        small.as_millis(),
        large.as_millis(),
        waits.longest.as_millis(),
        peak >> 20
    ));
    ensure!(
        admin::status(admin)?.epoch == epoch,
        "there was an election"
    );
    ensure!(
        peak <= MEMORY.min(case.peak_max),
        "a server has used too much memory"
    );
    ensure!(
        large <= small.max(CPU_FLOOR) * GROWTH_MAX,
        "the work grows too fast"
    );
    ensure!(waits.longest <= WAIT_MAX, "another client waited too long");
    Ok(())
}

fn cpu_time(ensemble: &mut Ensemble) -> Result<Duration> {
    let ours = ensemble
        .servers
        .iter_mut()
        .filter(|s| s.kind == Kind::Quorate);
    ours.map(|server| server.process()?.cpu_time()).sum()
}
