//! Corrupts each file of a stopped server in many ways, starting from an intact directory each time. The server must
//! either recover with all acknowledged writes, or exit with a message that names the file and the remedy.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::{four_letter, wait_for};
use quorate_testkit::progress::Progress;
use quorate_testkit::random::Random;

use super::damage::{Damage, Role};
use super::fixture::{CorruptionFixture, VICTIM};

/// Timeout for the server to recover or exit.
const LIMIT: Duration = Duration::from_secs(30);

/// Phrases that identify a remedy in an error message. None of them occurs in a plain system call error.
const REMEDIES: [&str; 12] = [
    "copy ",
    "free some disk space",
    "check the ",
    "restore ",
    "create it with the id of this server",
    "write the N of this server's server.N line",
    "make its directory writable",
    "write for example",
    "correct ",
    "remove ",
    "give this server ",
    "make the directory writable",
];

/// Whether a server's error message tells the administrator how to fix the problem.
pub(super) fn names_remedy(said: &str) -> bool {
    REMEDIES.iter().any(|remedy| said.contains(remedy))
}

/// Counts of each test outcome for one kind of file.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Outcomes {
    /// The server recovered without reporting damage, because the lost data was unacknowledged or unused.
    pub(super) unnoticed: u32,
    /// The server reported the damage and recovered.
    pub(super) healed: u32,
    /// The server exited, naming the file and a remedy.
    pub(super) refused: u32,
}

/// Damages each kind of file `samples` times.
///
/// # Errors
/// Fails if the server neither recovers nor exits with a remedy. The error names the file and the damage.
pub(super) fn run(
    progress: &Progress,
    fixture: &mut CorruptionFixture,
    samples: usize,
    seed: u64,
) -> Result<BTreeMap<Role, Outcomes>> {
    let mut random = Random::new(seed);
    let mut all = BTreeMap::new();
    for role in Role::ALL {
        let mut outcomes = Outcomes::default();
        fixture.restore()?;
        let content = fs::read(role.file(&fixture.directory()?)?).unwrap_or_default();
        for damage in Damage::choose(&content, samples, &mut random) {
            fixture.restore()?;
            let file = role.file(&fixture.directory()?)?;
            damage.inflict(&file)?;
            fixture.write_late()?;
            let outcome = start(fixture, &file);
            let counter = match outcome.with_context(|| format!("{}: {damage}", file.display()))? {
                Outcome::Unnoticed => &mut outcomes.unnoticed,
                Outcome::Healed => &mut outcomes.healed,
                Outcome::Refused => &mut outcomes.refused,
            };
            *counter += 1;
        }
        progress.say(format!(
            "{role}: {} times as if nothing was, {} healed, {} refused",
            outcomes.unnoticed, outcomes.healed, outcomes.refused
        ));
        all.insert(role, outcomes);
    }
    fixture.restore()?;
    fixture.ensemble.start_all()?;
    fixture.ensemble.wait_serving()?;
    fixture.check()?;
    fixture.check_all()?;
    Ok(all)
}

enum Outcome {
    Unnoticed,
    Healed,
    Refused,
}

fn start(fixture: &mut CorruptionFixture, file: &Path) -> Result<Outcome> {
    let server = fixture.ensemble.server(VICTIM)?;
    server.start()?;
    let began = Instant::now();
    let address = server.client_address();
    let process = server.process()?;
    let ended: Option<ExitStatus> = wait_for("a server that serves or stops", LIMIT, || {
        if let Ok(Some(status)) = process.ended() {
            return Ok(Some(status));
        }
        four_letter::mode(address).map(|_| None)
    })
    .with_context(|| said(fixture))?;
    let outcome = match ended {
        Some(status) => {
            let said = said(fixture);
            ensure!(!status.success(), "it ended with {status}: {said}");
            let name = file.display().to_string();
            ensure!(said.contains(&name), "it does not name the file: {said}");
            ensure!(names_remedy(&said), "it names no remedy: {said}");
            Outcome::Refused
        }
        None => {
            fixture.check().with_context(|| said(fixture))?;
            let said = said(fixture);
            if said.contains(&file.display().to_string()) {
                Outcome::Healed
            } else {
                Outcome::Unnoticed
            }
        }
    };
    if began.elapsed() > LIMIT {
        bail!("it took {:.1} s", began.elapsed().as_secs_f32());
    }
    fixture.ensemble.server(VICTIM)?.kill()?;
    Ok(outcome)
}

/// Returns the log of the damaged server since its directory was last restored.
fn said(fixture: &mut CorruptionFixture) -> String {
    let server = fixture.ensemble.server(VICTIM);
    let log = server.map(|server| server.log_path()).unwrap_or_default();
    fs::read_to_string(log).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bare_io_error_message_does_not_count_as_naming_a_remedy() {
        for op in ["write", "sync", "read", "open", "rename"] {
            let said = format!("cannot {op} /data/log.1: Input/output error (os error 5)");
            assert!(!names_remedy(&said), "{said}");
        }
        assert!(names_remedy(
            "cannot write /data/log.1: no space left; free some disk space"
        ));
    }
}
