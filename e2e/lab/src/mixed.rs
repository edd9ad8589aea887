//! Fault tests of mixed Apache and Quorate ensembles under a write load. Each implementation leads in turn. The test
//! kills leaders, restarts servers, partitions the network, and lets learners fall far enough behind to need a
//! snapshot. At the end, all members must have every acknowledged write and identical data.

mod schedule;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use quorate_testkit::peers::Settings;
use quorate_testkit::progress::Progress;

use crate::certificates::pki::Pki;
use crate::lab::{Lab, Mix, hashes};

/// Pause after each write. The load is light because the test is about elections and server startup.
const PAUSE: Duration = Duration::from_millis(2);

/// Number of retries of the final read of the trees, which an election on an overloaded machine can interrupt.
const READ_RETRIES: u32 = 3;

/// Command-line options of the mixed ensemble tests.
#[derive(Debug, Clone, Args)]
pub struct Arguments {
    /// Voters and observers, a for Apache and q for Quorate, e.g. aqq/q. Defaults to all mixes.
    #[arg(long = "mix", value_delimiter = ',')]
    pub mixes: Vec<Mix>,
    /// Run only a short test: each implementation leads once, with one partition.
    #[arg(long)]
    pub short: bool,
    /// Use TLS between the servers, with host name verification.
    #[arg(long)]
    pub tls: bool,
    /// Start no new mix after this many minutes.
    #[arg(long, default_value_t = 60)]
    pub minutes: u64,
    /// Random seed for the faults.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// Runs the fault schedule on each mix of Apache and Quorate servers in turn.
///
/// # Errors
/// Fails if a write is lost, the members differ, or a server does not recover. The error names the mix and the
/// directory that is kept for debugging.
pub fn run(progress: &Progress, arguments: &Arguments) -> Result<()> {
    let mixes = if arguments.mixes.is_empty() {
        Mix::all()?
    } else {
        arguments.mixes.clone()
    };
    let began = Instant::now();
    let mut done = 0;
    for mix in &mixes {
        if began.elapsed() > Duration::from_secs(arguments.minutes * 60) {
            break;
        }
        run_mix(progress, mix, arguments)
            .with_context(|| format!("mix {mix}, seed {}", arguments.seed))?;
        done += 1;
    }
    ensure!(done > 0, "no time for a single mix");
    println!("{done} of {} mixes held", mixes.len());
    Ok(())
}

fn run_mix(progress: &Progress, mix: &Mix, arguments: &Arguments) -> Result<()> {
    progress.say(format!("mix {mix}"));
    let tls = format!("sslQuorum={}", arguments.tls);
    let settings = Settings {
        extra: ["snapCount=700", "initLimit=40", "syncLimit=6", &tls]
            .map(str::to_owned)
            .to_vec(),
        in_memory: true,
        ..Settings::default()
    };
    Lab::in_network(mix, &settings, arguments.seed)?.run(|lab| {
        if arguments.tls {
            use_tls(lab)?;
        }
        lab.read_retries = READ_RETRIES;
        let nodes = lab.under_load(PAUSE, |lab| schedule::run(progress, lab, mix, arguments.short))?;
        let digests = hashes::check_equal(&lab.ensemble)?;
        println!(
            "{mix}: no acknowledged write lost: {nodes} nodes, {} faults, {digests} digests compared, \
             {} crashes from known Apache bugs",
            lab.faults, lab.apache_crashes
        );
        Ok(())
    })
}

/// Gives each server a certificate for its own address.
fn use_tls(lab: &mut Lab) -> Result<()> {
    let pki = Pki::new(&lab.server(1)?.config_path().with_file_name("pki"))?;
    let trusted = pki.usual_authority()?;
    for server in &mut lab.ensemble.servers {
        let name = format!("server-{}", server.id);
        let own = pki.usual_identity(&name, server.client_address().ip())?;
        let stores = [("keyStore", &own), ("trustStore", &trusted)];
        server.give_properties(&stores.map(|(store, path)| {
            format!("zookeeper.ssl.quorum.{store}.location={}", path.display())
        }));
    }
    Ok(())
}
