//! Tests invalid configurations and data directories: the server must report the problem, exit, and modify nothing.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_lab::faults::directory_digest;
use quorate_testkit::peers::files::numbered;
use quorate_testkit::peers::{Ensemble, Kind, Server, Settings};

use crate::interop::write_some;

/// Timeout for a server to exit with a startup error.
const LIMIT: Duration = Duration::from_secs(10);

/// Starts the server, and checks that it exits with an error that contains each of `words`, without changing its data directory.
fn refuses(server: &mut Server, words: &[&str]) -> Result<()> {
    let directory = server.data_directory();
    let before = directory_digest::directory(&directory)?;
    fs::write(server.log_path(), "")?;
    server.start()?;
    let status = server.process()?.wait(LIMIT)?;
    let said = fs::read_to_string(server.log_path())?;
    ensure!(!status.success(), "it ended with {status}");
    for word in words {
        ensure!(
            said.contains(word),
            "{word:?} is not in what it said: {said}"
        );
    }
    let after = directory_digest::directory(&directory)?;
    ensure!(
        before == after,
        "it changed the directory: {before:?}, then {after:?}"
    );
    Ok(())
}

fn one_server(extra: &[&str]) -> Result<Ensemble> {
    let extra = extra.iter().map(ToString::to_string).collect();
    Ensemble::configured(
        &[Kind::Quorate],
        &Settings {
            extra,
            ..Settings::default()
        },
    )
}

#[test]
fn invalid_config_value_fails_startup_with_file_and_key_in_error() -> Result<()> {
    let mut ensemble = one_server(&["syncLimit=many"])?;
    refuses(ensemble.server(1)?, &["zoo.cfg", "syncLimit", "many"])
}

#[test]
fn missing_myid_file_fails_startup_with_its_path_in_error() -> Result<()> {
    let mut ensemble = Ensemble::configured(&[Kind::Quorate; 3], &Settings::default())?;
    let server = ensemble.server(2)?;
    let my_id = server.data_directory().join("myid");
    fs::remove_file(&my_id)?;
    refuses(server, &[&my_id.display().to_string()])
}

#[test]
fn data_directory_of_another_ensemble_fails_startup_and_names_both_ids() -> Result<()> {
    let mut ensemble = one_server(&["quorate.ensembleId=one"])?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    let server = ensemble.server(1)?;
    server.terminate()?;
    let config = fs::read_to_string(server.config_path())?;
    fs::write(
        server.config_path(),
        config.replace("ensembleId=one", "ensembleId=two"),
    )?;
    let directory = server.data_directory().display().to_string();
    refuses(server, &[&directory, "ensemble", "one", "two"])
}

#[test]
fn corrupt_snapshot_without_logs_fails_startup_with_file_and_offset_in_error() -> Result<()> {
    let mut ensemble = one_server(&["snapCount=100"])?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    let server = ensemble.server(1)?;
    write_some(server.client_address(), "/a")?;
    server.terminate()?;
    let newest = newest_snapshot(server)?;
    let mut bytes = fs::read(&newest)?;
    let middle = bytes.len() / 2;
    *bytes.get_mut(middle).context("an empty snapshot")? ^= 0x40;
    fs::write(&newest, bytes)?;
    // Remove the transaction logs. With them, the server would recover from an older snapshot instead of refusing to start.
    for file in files(server, "log.")? {
        fs::remove_file(file)?;
    }
    refuses(
        server,
        &[
            "offset",
            "restore the file from a backup",
            &newest.display().to_string(),
        ],
    )
}

/// The path of the server's newest snapshot.
fn newest_snapshot(server: &Server) -> Result<PathBuf> {
    files(server, "snapshot.")?.pop().context("no snapshot")
}

/// Lists the server's files that are named `prefix` plus a zxid, oldest first.
fn files(server: &Server, prefix: &str) -> Result<Vec<PathBuf>> {
    numbered(&server.data_directory().join("version-2"), prefix)
}
