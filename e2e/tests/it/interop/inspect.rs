//! Compares the output of `quorate inspect` with Apache's tools, on files written by either server.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::files::numbered;
use quorate_testkit::peers::{Ensemble, Kind, Settings, apache, quorate};

use super::write_some;

fn apache_tool(class: &str, arguments: &[&str], file: &Path) -> Result<String> {
    let logback = apache::java_sources().join("logback.xml");
    let output = Command::new("java")
        .env("TZ", "UTC")
        .arg("-XX:+UseSerialGC")
        .arg(format!("-Dlogback.configurationFile={}", logback.display()))
        .arg("-cp")
        .arg(apache::class_path()?)
        .arg(class)
        .args(arguments)
        .arg(file)
        .output()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn inspect(arguments: &[&str], file: &Path) -> Result<String> {
    let output = Command::new(quorate::binary()?)
        .env("TZ", "UTC")
        .arg("inspect")
        .args(arguments)
        .arg(file)
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Splits a snapshot dump into one text block for each znode, so that dumps can be compared regardless of order.
fn nodes(text: &str) -> BTreeSet<String> {
    let blocks = text.split("----\n").filter(|block| block.starts_with('/'));
    blocks.map(str::to_owned).collect()
}

/// Removes the multi that creates the session key from the dump of a log, because Apache prints the parts of a multi as raw bytes.
fn without_session_key(dump: &str) -> String {
    let first = dump.split_once(" zxid 0x1 multi ");
    let parts = first.and_then(|(before, rest)| Some([before, rest.split_once(" zxid 0x2 ")?.1]));
    parts.map_or_else(|| dump.to_owned(), |parts| parts.concat())
}

fn files_read_alike(kind: Kind) -> Result<()> {
    let settings = Settings {
        extra: vec!["snapCount=100".to_owned()],
        ..Settings::default()
    };
    let mut ensemble = Ensemble::start(kind, 1, &settings)?;
    let server = ensemble.server(1)?;
    write_some(server.client_address(), "/some")?;
    server.terminate()?;
    let data = server.data_directory();
    let files = data.join("version-2");
    for log in numbered(&files, "log.")? {
        let class = "org.apache.zookeeper.server.persistence.TxnLogToolkit";
        let theirs = without_session_key(&apache_tool(class, &["-d"], &log)?);
        let own = without_session_key(&inspect(&["log"], &log)?);
        // The dumps must be identical, including the line with the log header.
        ensure!(theirs == own, "{}:\n{theirs}\n{own}", log.display());
    }
    let snapshot = numbered(&files, "snapshot.")?
        .pop()
        .context("no snapshot")?;
    let class = "org.apache.zookeeper.server.SnapshotFormatter";
    let theirs = nodes(&apache_tool(class, &["-d"], &snapshot)?);
    let own = nodes(&inspect(&["snapshot", "-d"], &snapshot)?);
    ensure!(theirs.len() > 50, "only {} nodes", theirs.len());
    let only_theirs: Vec<_> = theirs.difference(&own).take(2).collect();
    let only_own: Vec<_> = own.difference(&theirs).take(2).collect();
    ensure!(
        theirs == own,
        "Apache: {only_theirs:#?}\nours: {only_own:#?}"
    );
    let checked = inspect(&["data-dir"], &data)?;
    ensure!(checked.contains(", 0 wrong"), "{checked}");
    Ok(())
}

#[test]
fn inspect_output_matches_apache_tools_on_quorate_files() -> Result<()> {
    files_read_alike(Kind::Quorate)
}

#[test]
fn inspect_output_matches_apache_tools_on_apache_files() -> Result<()> {
    files_read_alike(Kind::Apache)
}
