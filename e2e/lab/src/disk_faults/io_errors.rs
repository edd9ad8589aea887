//! Injects I/O errors into one file of one server at a time. The server must name the file and the remedy, and exit
//! unless it can safely continue. The other servers must keep serving. After the disk is repaired, the server must
//! recover all data.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::disk::faulty::{BadDisk, Call, Failure, Fault};
use quorate_testkit::load::Load;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Ensemble, Kind, Settings, wait_for};
use quorate_testkit::progress::Progress;

use super::corruption::names_remedy;
use super::fixture::{self, VICTIM};
use crate::lab::check;

/// Number of writer threads.
const WRITERS: usize = 3;

/// Timeout for the server to detect the I/O error.
const LIMIT: Duration = Duration::from_secs(30);

/// Number of writes that the healthy servers must commit during the fault.
const WRITES_DURING_FAULT: u64 = 50;

/// The event that makes the server access the faulty file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trigger {
    /// Client writes make the server access the faulty file.
    Load,
    /// An election, which starts a new epoch, makes the server access the faulty file.
    Election,
    /// The server accesses the faulty file when it restarts.
    Start,
    /// The server has to create the faulty file when it starts for the first time.
    FirstStart,
    /// A membership change makes the server access the faulty file.
    Reconfiguration,
}

/// Test cases: a file name fragment, the event that accesses the file, and the calls that fail.
const CASES: [(&str, Trigger, &[Call]); 11] = [
    ("log.", Trigger::Load, &[Call::Write, Call::Sync]),
    ("snapshot.", Trigger::Load, &[Call::Write, Call::Sync]),
    (
        "acceptedEpoch",
        Trigger::Election,
        &[Call::Write, Call::Sync],
    ),
    (
        "currentEpoch",
        Trigger::Election,
        &[Call::Write, Call::Sync],
    ),
    ("quorate.mark", Trigger::Load, &[Call::Write, Call::Sync]),
    (
        "quorate.timeline",
        Trigger::Election,
        &[Call::Write, Call::Sync],
    ),
    ("identity", Trigger::FirstStart, &[Call::Write, Call::Sync]),
    (
        ".dynamic.",
        Trigger::Reconfiguration,
        &[Call::Write, Call::Sync],
    ),
    ("log.", Trigger::Start, &[Call::Read]),
    ("acceptedEpoch", Trigger::Start, &[Call::Read]),
    ("myid", Trigger::Start, &[Call::Read]),
];

/// Additional files whose reads fail at startup. The short run skips them.
const MORE_READS: [&str; 6] = [
    "quorate.mark",
    "quorate.timeline",
    "snapshot.",
    "currentEpoch",
    "identity",
    ".dynamic.",
];

/// Runs all I/O error cases, or a subset if `short` is set. Returns the number of cases.
///
/// # Errors
/// Fails if the server does not exit when it must, names no remedy, or loses a write.
pub(super) fn run(progress: &Progress, short: bool) -> Result<usize> {
    let settings = Settings {
        extra: [
            "snapCount=150",
            "preAllocSize=16",
            "quorate.ensembleId=disks",
            "reconfigEnabled=true",
            "skipACL=yes",
        ]
        .map(str::to_owned)
        .into(),
        ..Settings::default()
    };
    let mut ensemble = Ensemble::configured(&[Kind::Quorate; 3], &settings)?;
    let server = ensemble.server(VICTIM)?;
    let data = server.data_directory();
    let disk = BadDisk::mounted_at(data.parent().context("no directory")?)?;
    fs::create_dir(&data)?;
    ensemble.configure()?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    fixture::reconfigure(&mut ensemble)?;
    let load = Load::start(&ensemble.addresses(), WRITERS)?;
    let mut scenario = Scenario {
        ensemble,
        disk,
        load,
    };
    let mut done = 0;
    for (name, trigger, call, failure) in all(short) {
        let fault = Fault {
            call,
            name,
            failure,
            spared: 0,
        };
        scenario
            .fail(fault, trigger)
            .with_context(|| format!("{failure:?} at {call:?} of {name}: {}", scenario.said()))?;
        done += 1;
    }
    progress.say(format!("{done} kinds of failing calls"));
    // Kill the servers before the faulty disk is unmounted, so that it cannot block their exit.
    let acknowledged = scenario.load.stop()?;
    check::all(&scenario.ensemble, &acknowledged)?;
    for server in &mut scenario.ensemble.servers {
        server.kill()?;
    }
    Ok(done)
}

fn all(short: bool) -> Vec<(&'static str, Trigger, Call, Failure)> {
    let mut all = Vec::new();
    for (name, trigger, calls) in CASES {
        for call in calls {
            all.push((name, trigger, *call, Failure::Eio));
            if *call == Call::Write && !(short && trigger == Trigger::Election) {
                all.push((name, trigger, *call, Failure::Enospc));
            }
        }
    }
    if !short {
        let more = MORE_READS.map(|name| (name, Trigger::Start, Call::Read, Failure::Eio));
        all.extend(more);
    }
    all
}

struct Scenario {
    ensemble: Ensemble,
    disk: BadDisk,
    load: Load,
}

impl Scenario {
    fn fail(&mut self, fault: Fault, trigger: Trigger) -> Result<()> {
        let log = self.ensemble.server(VICTIM)?.log_path();
        if matches!(trigger, Trigger::Start | Trigger::FirstStart) {
            self.ensemble.server(VICTIM)?.terminate()?;
        }
        // Truncate the server's output in place, because a running server keeps the file open.
        fs::OpenOptions::new().write(true).open(&log)?.set_len(0)?;
        if trigger == Trigger::FirstStart {
            let data = self.ensemble.server(VICTIM)?.data_directory();
            fs::remove_file(data.join("quorate.identity"))?;
        }
        self.disk.set(Some(fault));
        match trigger {
            Trigger::Load => {}
            Trigger::Election => {
                let leader = self.ensemble.leader()?;
                self.ensemble.server(leader)?.kill()?;
                self.ensemble.start_all()?;
            }
            Trigger::Start | Trigger::FirstStart => self.ensemble.start_all()?,
            Trigger::Reconfiguration => fixture::reconfigure(&mut self.ensemble)?,
        }
        let disk = &self.disk;
        wait_for("a call that fails", LIMIT, || match disk.hits() {
            0 => bail!("none did"),
            _ => Ok(()),
        })?;
        if trigger != Trigger::Reconfiguration {
            self.check_exited()?;
        }
        self.check_error_message(fault)?;
        self.load
            .wait_progress(WRITES_DURING_FAULT, START_LIMIT)
            .context("the others")?;
        self.disk.set(None);
        self.ensemble.start_all()?;
        self.ensemble.wait_serving()
    }

    /// Waits until the server with the faulty disk exits by itself, with a failure status.
    fn check_exited(&mut self) -> Result<()> {
        let server = self.ensemble.server(VICTIM)?;
        let status = server.process()?.wait(LIMIT)?;
        ensure!(!status.success(), "it ended with {status}");
        server.kill()
    }

    /// Checks that the server's log names the faulty file and a remedy.
    fn check_error_message(&mut self, fault: Fault) -> Result<()> {
        let server = self.ensemble.server(VICTIM)?;
        let directory = server.config_path();
        let directory = directory.parent().context("no directory")?;
        let directory = directory.display().to_string();
        let said = wait_for("what the server says", LIMIT, || {
            let said = self.said();
            let line = said.lines().find(|line| {
                line.contains(&directory) && line.contains(fault.name) && line.contains("os error")
            });
            line.map(str::to_owned).context("nothing")
        })?;
        ensure!(names_remedy(&said), "it names no remedy: {said}");
        Ok(())
    }

    fn said(&self) -> String {
        let server = self.ensemble.servers.iter().find(|s| s.id == VICTIM);
        let log = server.map(|server| server.log_path()).unwrap_or_default();
        fs::read_to_string(log).unwrap_or_default()
    }
}
