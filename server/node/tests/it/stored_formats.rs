//! Tests that every version of the stored formats opens whole. Each folder of `e2e/released` has the commands that read
//! all znodes of one fixture, and the answers of the server that wrote it.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_testkit::peers::Connection;
use serde_json::Value;

use crate::backup::restore;
use crate::cli::cli;
use crate::ensemble::{configs, wait_equal};
use crate::process::{Server, standalone};

/// The settings with which the fixtures were written. The password of `super` is `pw`.
const SETTINGS: &str = "extendedTypesEnabled=true\n\
                        DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=\n";

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../e2e/released")
        .join(name)
}

/// Parses the results of commands in the output of `quorate cli --json`.
fn results(output: &str) -> Vec<Value> {
    let lines = output.lines().map(|line| line.parse::<Value>().unwrap());
    lines.filter(|line| line.get("event").is_none()).collect()
}

/// Checks that `server` answers the reads of the fixture `name` as recorded, except for the fields `ignored` of a `Stat`.
#[track_caller]
fn check_content(server: &Server, name: &str, ignored: &[&str]) {
    let recorded = |file| fs::read_to_string(fixture(name).join(file)).unwrap();
    let reads = recorded("reads.txt");
    let [mut found, mut expected] = [
        cli(server, &["--json"], &reads).1,
        recorded("answers.jsonl"),
    ]
    .map(|text| results(&text));
    let stats = found
        .iter_mut()
        .chain(&mut expected)
        .filter_map(|result| result.get_mut("stat")?.as_object_mut());
    for stat in stats {
        stat.retain(|field, _| !ignored.contains(&field.as_str()));
    }
    assert_eq!(
        [found.len(), expected.len()],
        [reads.lines().count(); 2],
        "{name}"
    );
    for (read, (found, expected)) in reads.lines().zip(found.iter().zip(&expected)) {
        assert_eq!(found, expected, "{name}: {read}");
    }
}

/// Starts three servers, each from a copy of the data directory of the fixture `name`, and checks their content. Returns
/// the lineage of their history.
fn check_data_directory(name: &str) -> Value {
    let (dir, data) = (tempfile::tempdir().unwrap(), fixture(name).join("data"));
    let configs = configs(dir.path());
    let identity = configs[0].with_file_name("data/quorate.identity");
    fs::copy(data.join("quorate.identity"), identity).unwrap();
    let mut servers = Vec::new();
    for config in &configs {
        let files = config.with_file_name("data/version-2");
        fs::create_dir(&files).unwrap();
        for file in fs::read_dir(data.join("version-2")).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), files.join(file.file_name())).unwrap();
        }
        let lines =
            "quorate.ensembleId=released\nquorate.operatorDigest=op:AAAAAAAAAAAAAAAAAAAAAAAAAAA=\n";
        fs::write(
            config,
            fs::read_to_string(config).unwrap() + SETTINGS + lines,
        )
        .unwrap();
        servers.push(Server::start(config));
    }
    for server in &mut servers {
        assert_eq!(server.wait_serving()["history"], "whole");
        check_content(server, name, &[]);
    }
    let mut client = Connection::connect(&servers[0].client, None).unwrap();
    let sequential = 2;
    client
        .create("/first/container/n-", b"two", sequential)
        .unwrap();
    let next = client.get("/first/container/n-0000000001").unwrap();
    assert_eq!(next.unwrap(), "two");
    wait_equal(&servers);
    servers[0].status().unwrap()["lineage"]["id"].take()
}

#[test]
fn data_directory_of_format_1_opens_whole_and_gets_a_lineage() {
    assert!(check_data_directory("data-1").is_string());
}

#[test]
fn data_directory_of_format_2_opens_whole_with_its_tenants_and_lineage() {
    assert_eq!(check_data_directory("data-2"), "617497f5cb535459");
}

#[test]
fn data_directory_of_format_3_opens_whole_with_its_tenants_and_lineage() {
    assert_eq!(check_data_directory("data-3"), "07ae96d9c91c5cdb");
}

#[test]
fn backup_of_each_format_restores_whole() {
    let backups = Path::new(env!("CARGO_MANIFEST_DIR")).join("../backup/fixtures");
    for (name, folder) in [("backup-1", "format-1/plain"), ("backup-2", "format-2")] {
        let dir = tempfile::tempdir().unwrap();
        let url = format!(
            "file://{}",
            backups.join(folder).canonicalize().unwrap().display()
        );
        restore(&url, &dir.path().join("data"), &[]);
        check_content(&Server::alone(dir.path(), SETTINGS), name, &[]);
    }
}

#[test]
fn export_of_each_format_imports_whole() {
    // An import creates the znodes anew.
    let history = [
        "aversion", "cversion", "version", "ctime", "mtime", "czxid", "mzxid", "pzxid",
    ];
    for name in ["export-1", "export-2"] {
        let (server, _dir) = standalone(SETTINGS);
        let file = fs::read_to_string(fixture(name).join("export.jsonl")).unwrap();
        let (code, _, errors) = cli(&server, &["import", "/r", "-"], &file);
        assert_eq!(code, Some(0), "{name}: {errors}");
        check_content(&server, name, &history);
    }
}
