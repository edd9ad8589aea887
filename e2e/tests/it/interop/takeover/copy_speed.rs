//! Tests the time of an export and an import over a slow link, while the servers restart.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use quorate_testkit::peers::{Ensemble, Kind, Process, Settings, quorate, wait_for};
use quorate_testkit::relay::Relay;

const ROUND_TRIP: Duration = Duration::from_millis(50);
const BYTES_BETWEEN_RESTARTS: u64 = 5 << 20;
const LIMIT: Duration = Duration::from_secs(120);

/// Returns an export of Kafka's topics, with four partitions each: 100,001 znodes.
fn kafka_tree() -> Result<String> {
    let mut file =
        String::from("{\"format\":\"quorate-export\",\"version\":1}\n{\"path\":\"/\"}\n");
    for topic in 0..10_000 {
        writeln!(file, r#"{{"path":"/t{topic:05}","data":"version 3"}}"#)?;
        writeln!(file, r#"{{"path":"/t{topic:05}/partitions"}}"#)?;
        for partition in 0..4 {
            writeln!(file, r#"{{"path":"/t{topic:05}/partitions/{partition}"}}"#)?;
            writeln!(
                file,
                r#"{{"path":"/t{topic:05}/partitions/{partition}/state","data":"leader 1, isr 1 2 3"}}"#
            )?;
        }
    }
    Ok(file + "{\"end\":true}\n")
}

#[test]
fn kafkas_tree_is_copied_in_two_minutes_over_a_slow_link_and_through_a_rolling_restart()
-> Result<()> {
    let (directory, tree) = (tempfile::tempdir()?, kafka_tree()?);
    fs::write(directory.path().join("in"), &tree)?;
    let mut ensemble = Ensemble::start(Kind::Quorate, 3, &Settings::default())?;
    let relays = ensemble
        .addresses()
        .into_iter()
        .map(|server| Relay::start(server, ROUND_TRIP));
    let relays = relays.collect::<Result<Vec<_>>>()?;
    let servers: Vec<String> = relays
        .iter()
        .map(|relay| relay.address().to_string())
        .collect();
    let bytes = || relays.iter().map(Relay::bytes).sum::<u64>();
    for words in [["import", "/topics", "in"], ["export", "/topics", "out"]] {
        let mut command = Command::new(quorate::binary()?);
        command
            .args(["cli", "-server", &servers.join(",")])
            .args(words)
            .current_dir(&directory);
        let start = Instant::now();
        let mut copy = Process::start(&mut command, &directory.path().join("log"))?;
        for id in ensemble.restart_order()? {
            let due = bytes() + BYTES_BETWEEN_RESTARTS;
            wait_for("progress", LIMIT, || {
                ensure!(bytes() > due, "{}", copy.log_tail());
                Ok(())
            })?;
            ensemble.server(id)?.terminate()?;
            ensemble.server(id)?.start()?;
            ensemble.wait_serving()?;
        }
        ensure!(copy.wait(LIMIT)?.success(), "{}", copy.log_tail());
        println!("{words:?}: {:?}", start.elapsed());
        ensure!(
            start.elapsed() < LIMIT,
            "{words:?} took {:?}",
            start.elapsed()
        );
    }
    ensure!(
        fs::read_to_string(directory.path().join("out"))? == tree,
        "the export differs"
    );
    Ok(())
}
