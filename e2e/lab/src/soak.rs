//! The soak test: memory, file descriptors, disk use and latency must stay flat for hours.
//!
//! Three servers run with the `zoo.cfg` of the manual for machines, while real `clients` come and go. Servers 2 and 3
//! restart in turn. Server 1 and its backup agent never do, so their leaks accumulate. The `verdict` compares samples that
//! are taken each minute. The size of the backup is not judged: it grows for the 14 days of its retention period.

mod agent;
mod clients;
mod files;
mod verdict;

use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use quorate_testkit::docs::root;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Ensemble, Kind, Process, Server, Settings, admin, tree, wait_for};
use quorate_testkit::progress::Progress;

use self::agent::Agent;
use self::clients::Clients;
use self::files::FileHistory;
use self::verdict::{Measure, Samples};
use crate::lab::{Lab, alarms, check};

const RESTART_INTERVAL_MINUTES: usize = 3;

/// In a run of at least this length, the servers must purge old snapshots and logs. The load causes a snapshot at least every
/// eight minutes (the default `snapCount`), and by the fourth snapshot a log is obsolete.
const PURGE_DUE_MINUTES: usize = 40;

/// The options of the soak test.
#[derive(Debug, Args)]
pub struct Plan {
    /// Length of the run. The first verdicts need 10 minutes, and all need 72.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u16).range(1..))]
    minutes: u16,
}

/// Runs the test, and prints its samples and verdicts.
///
/// # Errors
/// Fails if a measure grows, a session or an acknowledged write is lost, or purges, the backup or its restore fail.
pub fn run(progress: &Progress, plan: &Plan) -> Result<()> {
    let lab = Lab::on_loopback(&[Kind::Quorate; 3], &Settings::default(), 0)?;
    lab.run(|lab| soak(progress, lab, plan.minutes.into()))
}

fn soak(progress: &Progress, lab: &mut Lab, minutes: usize) -> Result<()> {
    configure_from_manual(&lab.ensemble)?;
    lab.start_servers()?;
    let directory = lab.ensemble.directory().to_owned();
    progress.say(format!("data and logs are in {}", directory.display()));
    let agent = Agent::start(lab.server(1)?, &directory)?;
    let mut clients = Clients::start(progress, lab.ensemble.addresses(), &directory)?;
    let mut files: Vec<_> = lab.ensemble.servers.iter().map(FileHistory::new).collect();
    let mut samples = Samples::default();
    for minute in 1..=minutes {
        let activity = thread::scope(|scope| {
            let load = scope.spawn(|| clients.run_for(Duration::from_mins(1)));
            if minute.is_multiple_of(RESTART_INTERVAL_MINUTES) {
                restart(lab, minute / RESTART_INTERVAL_MINUTES)?;
            }
            load.join().map_err(|_| anyhow!("the clients panicked"))?
        })?;
        agent.check_healthy()?;
        for (server, files) in lab.ensemble.servers.iter_mut().zip(&mut files) {
            let name = format!("server {}", server.id);
            sample_process(&mut samples, &name, server.process()?)?;
            samples.push(Measure::Disk, &name, files.scan()? / 1024);
        }
        sample_process(&mut samples, "the agent", &agent.process)?;
        samples.push(Measure::MedianLatency, "writes", activity.latency_ms(50)?);
        samples.push(Measure::TailLatency, "writes", activity.latency_ms(99)?);
        println!("minute {minute}: {}; {activity}", samples.latest());
        clients.kill_half(progress)?;
    }
    let mut verdict = samples.verdict();
    println!("\n{}", verdict.table.join("\n"));
    for (id, files) in lab.ids().into_iter().zip(&files) {
        println!("server {id}: {files}");
        if !files.has_purged() {
            ensure!(minutes < PURGE_DUE_MINUTES, "server {id} does not purge");
            verdict.unknown.push(format!("purging on server {id}"));
        }
    }
    check_data(&lab.ensemble, clients, &agent)?;
    println!(
        "after {} restarts, all servers and the restored backup have every acknowledged write",
        lab.faults
    );
    ensure!(
        verdict.grown.is_empty(),
        "not flat: {}",
        verdict.grown.join(", ")
    );
    match verdict.unknown.as_slice() {
        [] => println!("passed: all measures are flat"),
        unknown => println!(
            "no failure, but too short to establish: {}",
            unknown.join(", ")
        ),
    }
    Ok(())
}

/// Replaces the test kit's `zoo.cfg` with the manual's, changing only directories and addresses.
fn configure_from_manual(ensemble: &Ensemble) -> Result<()> {
    let page = fs::read_to_string(root().join("docs/machines/servers.md"))?;
    let block = page
        .split("```")
        .find_map(|block| block.strip_prefix("properties\n"));
    let settings = block
        .context("the manual has no zoo.cfg")?
        .lines()
        .map(str::trim);
    let settings = settings.filter(|line| !line.starts_with("server."));
    let data_dir = settings
        .clone()
        .find_map(|line| line.strip_prefix("dataDir="));
    let data_dir = data_dir.context("the manual's zoo.cfg has no dataDir")?;
    for server in &ensemble.servers {
        let own = server.data_directory().display().to_string();
        let mut lines: Vec<_> = settings
            .clone()
            .map(|line| line.replace(data_dir, &own))
            .collect();
        lines.extend(ensemble.servers.iter().map(Server::whole_line));
        lines.push(format!(
            "admin.serverAddress={}",
            server.admin_address().ip()
        ));
        lines.push(format!("admin.serverPort={}", server.ports.admin));
        fs::write(server.config_path(), lines.join("\n") + "\n")?;
    }
    Ok(())
}

/// Restarts one server: in even turns server 3 as the leader, and in odd turns server 2 as a follower of server 1. Over four
/// turns, each of the two gets one SIGTERM and one SIGKILL.
fn restart(lab: &mut Lab, turn: usize) -> Result<()> {
    let (id, successor) = if turn.is_multiple_of(2) {
        (3, 3)
    } else {
        (2, 1)
    };
    let leader = lab.ensemble.leader()?;
    if leader != successor {
        let from = lab.server(leader)?.admin_address();
        let to = lab.server(successor)?.admin_address();
        admin::transfer_leadership(from, successor, to, START_LIMIT)?;
        lab.ensemble.wait_serving()?;
    }
    match turn % 4 {
        0 | 1 => lab.terminate(id)?,
        _ => lab.kill(&[id])?,
    }
    lab.start_servers()
}

fn sample_process(samples: &mut Samples, name: &str, process: &Process) -> Result<()> {
    let memory = process
        .memory()
        .with_context(|| format!("{name} has exited: {}", process.log_tail()))?;
    samples.push(Measure::Memory, name, memory.resident / 1024);
    let descriptors = fs::read_dir(format!("/proc/{}/fd", process.id()))?;
    samples.push(Measure::Descriptors, name, descriptors.count() as u64);
    Ok(())
}

/// Kills the clients, and checks that their sessions and watches disappear, and that every server and a restore of the backup
/// have their acknowledged writes.
fn check_data(ensemble: &Ensemble, clients: Clients, agent: &Agent) -> Result<()> {
    let ledger = clients.kill();
    for server in &ensemble.servers {
        wait_for("the end of all sessions and watches", START_LIMIT, || {
            let status = admin::status(server.admin_address())?;
            let is_idle = status.sessions == 0 && status.watches == 0;
            ensure!(is_idle, "{status:?}");
            Ok(())
        })?;
    }
    check::equal_digests(ensemble)?;
    let restored = agent.restore()?;
    for server in &ensemble.servers {
        let found = tree::read(server.client_address())?;
        ledger
            .check(&found)
            .with_context(|| format!("on server {}", server.id))?;
        tree::check_restored(&found, &restored, clients::ROOT).context("in the restored backup")?;
    }
    alarms::check_none(ensemble)
}
