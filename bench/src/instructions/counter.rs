//! Runs a workload on a fresh server under valgrind's cachegrind, and reads the number of instructions it executed.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{self, Command};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{
    Ensemble, Kind, Process, Server, Settings, four_letter, quorate, wait_for,
};
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;
use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};

use super::workload::{DATA, Workload};
use crate::tree::TreeCache;

/// Parent of the data directories. It is in memory, so that the disk's speed cannot change the server's work.
pub(super) const DIRECTORY: &str = "/dev/shm";

/// Timeout for a server to serve. Valgrind slows it down about tenfold.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Makes the main thread and the servers that it starts take turns on one CPU.
///
/// With one CPU, a server starts the same number of threads on every machine. With `SCHED_FIFO`, a thread runs until it
/// blocks. Preemption would change how often the runtime's workers park, which costs thousands of instructions each time.
pub(super) fn fix_scheduling(progress: &Progress) -> Result<()> {
    let mut one_cpu = CpuSet::new();
    one_cpu.set(sched_getcpu());
    sched_setaffinity(None, &one_cpu)?;
    let pid = process::id().to_string();
    if let Err(error) = shell::run(Command::new("chrt").args(["--fifo", "--pid", "1", &pid])) {
        progress.say(format!(
            "the counts will vary by several percent without SCHED_FIFO, which needs CAP_SYS_NICE: {error:#}"
        ));
    }
    Ok(())
}

/// Returns the instructions of a server from its start to its exit, with `units` of `workload` in between.
pub(super) fn count(workload: &Workload, units: u64, trees: &mut TreeCache) -> Result<u64> {
    let settings = Settings {
        tick: Duration::from_secs(2),
        place: Some(DIRECTORY.into()),
        ..Settings::default()
    };
    let mut ensemble = Ensemble::configured(&[Kind::Quorate], &settings)?;
    let server = &*ensemble.server(1)?;
    trees.install(workload.nodes(units), DATA.len(), &server.data_directory())?;
    let mut process = start(server)?;
    wait_serving(server.client_address(), &mut process)?;
    workload.run(server.client_address(), units)?;
    let status = process.terminate()?;
    ensure!(status.success(), "{status}: {}", process.log_tail());
    let profile = fs::read_to_string(profile_path(server))?;
    parse_total(&profile).context("cachegrind's profile has no summary")
}

fn start(server: &Server) -> Result<Process> {
    let serve = quorate::command(&server.config_path(), &[])?;
    let mut command = Command::new("valgrind");
    command
        .args(["--tool=cachegrind", "--cache-sim=no", "--quiet"])
        .arg(format!(
            "--cachegrind-out-file={}",
            profile_path(server).display()
        ))
        .arg(serve.get_program())
        .args(serve.get_args());
    Process::start(&mut command, &server.log_path())
}

fn wait_serving(address: SocketAddr, process: &mut Process) -> Result<()> {
    let mode = wait_for("a server under valgrind", START_TIMEOUT, || {
        if let Ok(Some(status)) = process.ended() {
            return Ok(Err(anyhow::anyhow!("the server ended with {status}")));
        }
        four_letter::mode(address).map(Ok)
    });
    mode.flatten().map(drop).with_context(|| process.log_tail())
}

fn profile_path(server: &Server) -> PathBuf {
    server.log_path().with_file_name("cachegrind.out")
}

fn parse_total(profile: &str) -> Option<u64> {
    let summary = profile
        .lines()
        .find_map(|line| line.strip_prefix("summary:"));
    summary?.trim().parse().ok()
}
