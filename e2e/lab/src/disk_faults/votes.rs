//! Tests that a server with corrupt files does not vote. Of three servers, one missed writes, one has corrupt files,
//! and only the third has every acknowledged write. The first two must not form a quorum without the third.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use quorate_testkit::load::Load;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::files::number_in_name;
use quorate_testkit::peers::{Ensemble, Kind, Settings, four_letter, wait_for};
use quorate_testkit::progress::Progress;

use super::damage::{Damage, Role};
use super::fixture::VICTIM;
use crate::lab::check;

/// Id of the server that misses writes.
const BEHIND: u8 = 2;

/// Id of the server that has every acknowledged write.
const WHOLE: u8 = 1;

/// Number of writer threads.
const WRITERS: usize = 2;

/// Number of writes that the lagging server misses.
const MISSED: u64 = 150;

/// Minimum log size in bytes, to ensure that the log has several records.
const LOG_LEN_MIN: usize = 1500;

/// Maximum attempts to kill the servers at a moment when no snapshot covers the log that the test will corrupt.
const KILLS_MAX: usize = 20;

/// Time for which the test checks that the lagging and the corrupt server do not form a quorum: several election durations.
const WATCHED: Duration = Duration::from_secs(4);

/// The corruption applied to a file.
#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Flips a bit at this position, given in tenths of the content length.
    FlipAtTenths(usize),
    /// Flips a bit in the last record of a log, where the damage could be mistaken for a write torn by a crash.
    FlipInLastRecord,
    Removed,
}

impl Fault {
    /// Returns the corruption to apply to a file whose content ends at offset `end`.
    fn damage(self, end: usize) -> Damage {
        let at = match self {
            Self::FlipAtTenths(tenths) => end * tenths / 10,
            // This byte is in the record's digest, just before the end-of-record marker.
            Self::FlipInLastRecord => end.saturating_sub(2),
            Self::Removed => return Damage::Missing,
        };
        Damage::Flip { at, bit: 7 }
    }
}

const CASES: [(Role, Fault); 5] = [
    (Role::NewestLog, Fault::FlipAtTenths(3)),
    (Role::NewestLog, Fault::FlipInLastRecord),
    (Role::AcceptedEpoch, Fault::Removed),
    (Role::CurrentEpoch, Fault::FlipAtTenths(0)),
    (Role::NewestLog, Fault::FlipAtTenths(5)),
];

/// Runs all cases, or the first three if `short` is set. Returns the number of cases.
///
/// # Errors
/// Fails if the lagging server and the corrupt server form a quorum, or a write is lost.
pub(super) fn run(progress: &Progress, short: bool) -> Result<usize> {
    let settings = Settings {
        extra: vec!["snapCount=100".to_owned(), "preAllocSize=16".to_owned()],
        ..Settings::default()
    };
    let mut ensemble = Ensemble::start(Kind::Quorate, 3, &settings)?;
    let cases = if short {
        CASES.get(..3).unwrap_or_default()
    } else {
        &CASES
    };
    let load = Load::start(&ensemble.addresses(), WRITERS)?;
    for (role, fault) in cases {
        run_case(&mut ensemble, &load, *role, *fault)
            .with_context(|| format!("{role}: {fault:?}"))?;
    }
    let acknowledged = load.stop()?;
    check::all(&ensemble, &acknowledged)?;
    progress.say(format!("{} damaged servers did not vote", cases.len()));
    Ok(cases.len())
}

fn run_case(ensemble: &mut Ensemble, load: &Load, role: Role, fault: Fault) -> Result<()> {
    ensemble.server(BEHIND)?.kill()?;
    load.wait_progress(MISSED, START_LIMIT)?;
    let data = ensemble.server(VICTIM)?.data_directory();
    let directory = data.parent().context("no directory")?;
    kill_quorum(ensemble, load, directory)?;
    let file = role.file(directory)?;
    let damage = fault.damage(written(&file)?);
    damage.inflict(&file)?;
    ensemble.server(BEHIND)?.start()?;
    ensemble.server(VICTIM)?.start()?;
    let began = Instant::now();
    while began.elapsed() < WATCHED {
        for id in [BEHIND, VICTIM] {
            let server = ensemble.server(id)?;
            if let Ok(mode) = four_letter::mode(server.client_address()) {
                bail!(
                    "server {id} is {mode}, though {} is damaged ({damage}) and the other server \
                     misses writes",
                    file.display()
                );
            }
        }
        thread::sleep(Duration::from_millis(50));
    }
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    load.wait_progress(1, START_LIMIT)
}

/// Kills the two servers that have all writes, at a moment when no snapshot covers the newest log in `directory`, so that
/// corrupting this log loses data.
fn kill_quorum(ensemble: &mut Ensemble, load: &Load, directory: &Path) -> Result<()> {
    for _ in 0..KILLS_MAX {
        wait_for(
            "a log with several records",
            START_LIMIT,
            || match needs_newest_log(directory) {
                Ok(false) => bail!("it is short, or a snapshot covers it"),
                needs => Ok(needs),
            },
        )??;
        ensemble.server(WHOLE)?.kill()?;
        ensemble.server(VICTIM)?.kill()?;
        // Check again: the log may have rolled, or a snapshot may have completed, just before the kill.
        if needs_newest_log(directory)? {
            return Ok(());
        }
        ensemble.server(WHOLE)?.start()?;
        ensemble.server(VICTIM)?.start()?;
        load.wait_progress(1, START_LIMIT)?;
    }
    bail!("the log of server {VICTIM} rolled just before each of {KILLS_MAX} kills")
}

/// Whether the newest log has several records, none of which is in a snapshot. A server correctly
/// ignores damage that a snapshot covers.
fn needs_newest_log(directory: &Path) -> Result<bool> {
    let log = Role::NewestLog.file(directory)?;
    let snapshot = Role::NewestSnapshot.file(directory)?;
    let first = number_in_name(&log, "log.").context("no zxid in the name of the log")?;
    let covered =
        number_in_name(&snapshot, "snapshot.").context("no zxid in the name of the snapshot")?;
    Ok(covered < first && written(&log)? >= LOG_LEN_MIN)
}

/// Returns the offset of the last non-zero byte of a file.
fn written(file: &Path) -> Result<usize> {
    let content = fs::read(file)?;
    Ok(content.iter().rposition(|byte| *byte != 0).unwrap_or(0))
}
