//! Tests that Quorate treats the example configurations from Apache's guides and sample files the same way as Apache
//! does.

mod examples;
mod localize;
mod probe;
mod shared;

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::{Kind, Process, apache, ports, quorate, wait_for};
use zk_wire::properties;

use self::examples::{ConfigExample, Outcome};
use self::localize::Localizer;
use self::probe::ServerProbe;
use self::shared::SharedFixtures;

/// Timeout for a server to start serving, start an election, or exit.
const STARTUP_LIMIT: Duration = Duration::from_secs(60);

/// Timeout for a running server to give the expected response.
const ANSWER_LIMIT: Duration = Duration::from_secs(20);

/// Number of servers tested concurrently. Each spends some time waiting, but a small machine has only two cores.
const AT_ONCE: usize = 4;

/// Starts a server in `home` with an example configuration.
fn start(
    kind: Kind,
    example: &ConfigExample,
    home: &Path,
    shared: &SharedFixtures,
) -> Result<(Process, ServerProbe)> {
    shared.copy_key_stores(home)?;
    let mut here = Localizer::new(home);
    let mut text = here.text(example.text)?;
    text.push_str(&format!("admin.serverPort={}\n", ports::free()?));
    if !text.contains("admin.enableServer") {
        text.push_str("admin.enableServer=false\n");
    }
    let mut members = text.clone();
    for (file, lines) in example.files {
        let lines = here.text(lines)?;
        let file = home.join(file.trim_start_matches('/'));
        fs::create_dir_all(file.parent().context("a file in no directory")?)?;
        fs::write(file, &lines)?;
        members.push_str(&lines);
    }
    let properties = properties::parse(&text);
    let data = properties.iter().find(|p| p.key == "dataDir");
    if let (Some(id), Some(data)) = (example.id, data) {
        let data = home.join(&data.value);
        fs::create_dir_all(&data)?;
        fs::write(data.join("myid"), id.to_string())?;
    }
    let config = home.join("zoo.cfg");
    fs::write(&config, &text)?;
    let flags: Vec<String> = example.flags.iter().map(|flag| here.paths(flag)).collect();
    let mut command = match kind {
        Kind::Apache => apache::command(&config, &flags)?,
        Kind::Quorate => quorate::command(&config, &flags)?,
    };
    let (name, options) = shared.java_options();
    command.env(name, options).current_dir(home);
    let log = home.join("log");
    let probe = ServerProbe::of(&text, &members, example.id.unwrap_or_default(), &log)?;
    Ok((Process::start(&mut command, &log)?, probe))
}

/// Waits until the server serves, is in leader election, or has exited.
fn outcome(process: &mut Process, probe: &ServerProbe) -> Result<Outcome> {
    let outcome = wait_for("a server", STARTUP_LIMIT, || match process.ended()? {
        Some(status) => Ok(Outcome::Ends(status.code())),
        None => probe.startup_outcome(),
    });
    outcome.with_context(|| process.log_tail())
}

fn check(kind: Kind, example: &ConfigExample, shared: &SharedFixtures) -> Result<()> {
    let home = tempfile::tempdir()?;
    let (mut process, probe) = start(kind, example, home.path(), shared)?;
    let outcome = outcome(&mut process, &probe)?;
    let said = process.said()?;
    let expected = match kind {
        Kind::Apache => example.apache.unwrap_or(example.outcome),
        Kind::Quorate => example.outcome,
    };
    ensure!(outcome == expected, "{outcome:?}, not {expected:?}: {said}");
    for (ask, part) in example.answers {
        wait_for("an answer", ANSWER_LIMIT, || match probe.answer(*ask) {
            Ok(answer) if answer.contains(part) => Ok(()),
            Ok(answer) => bail!("{ask:?} has no {part:?}: {answer}"),
            Err(e) => bail!("{ask:?}: {e:#}"),
        })
        .with_context(|| said.clone())?;
    }
    let expected = match kind {
        Kind::Apache => example.warnings.0,
        Kind::Quorate => example.warnings.1,
    };
    // For Quorate, consider only warnings about `zoo.cfg`, because it may also warn of a slow disk.
    // Apache always warns of many things.
    let about_the_file = |line: &&str| kind == Kind::Apache || line.contains("zoo.cfg: ");
    let warnings = said.lines().filter(|line| line.contains(" WARN "));
    let warnings: Vec<&str> = warnings.filter(about_the_file).collect();
    for part in expected {
        let is_there = warnings.iter().any(|line| line.contains(part));
        ensure!(is_there, "no warning of {part}: {said}");
    }
    let is_expected = |line: &&str| expected.iter().any(|part| line.contains(part));
    let others: Vec<_> = warnings.iter().filter(|line| !is_expected(line)).collect();
    ensure!(kind == Kind::Apache || others.is_empty(), "{others:#?}");
    Ok(())
}

#[test]
fn example_configs_from_apache_guides_behave_same_on_apache_and_quorate() -> Result<()> {
    let shared = SharedFixtures::prepare()?;
    let tries: Vec<(Kind, &ConfigExample)> = examples::all()
        .flat_map(|example| [(Kind::Apache, example), (Kind::Quorate, example)])
        .collect();
    let next = AtomicUsize::new(0);
    let work = || {
        let mut wrong = Vec::new();
        while let Some((kind, example)) = tries.get(next.fetch_add(1, Ordering::Relaxed)) {
            if let Err(e) = check(*kind, example, &shared) {
                let (kind, from, text) = (kind.name(), example.from, example.text);
                wrong.push(format!("{kind}, {from}: {e:#}\n{text}"));
            }
        }
        wrong
    };
    let wrong: Vec<String> = thread::scope(|scope| {
        let workers: Vec<_> = (0..AT_ONCE).map(|_| scope.spawn(work)).collect();
        let ends = workers.into_iter().map(thread::ScopedJoinHandle::join);
        ends.flat_map(|end| end.unwrap_or_else(|_| vec!["a panic".into()]))
            .collect()
    });
    ensure!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    Ok(())
}
