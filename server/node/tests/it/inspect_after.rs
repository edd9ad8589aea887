//! Tests `quorate inspect log --after` on the logs of a real server.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_testkit::peers::Connection;
use serde_json::Value;

use crate::ensemble::{configs, start_all, stop_all, wait_restart_snapshots};
use crate::process::{Server, quorate};

/// Returns a data directory with three log files. Each has a new session and four creates.
fn three_logs(dir: &Path) -> PathBuf {
    for round in 0..3 {
        let server = Server::alone(dir, "");
        let mut client = Connection::connect(&server.client, None).unwrap();
        for n in 0..4 {
            let path = format!("/n{round}-{n}");
            assert_eq!(client.create(&path, b"x", 0).unwrap().error, 0);
        }
        server.kill();
    }
    dir.join("data")
}

/// Returns the exit code, the printed zxids and standard error.
fn after(zxid: &str, path: &Path) -> (i32, Vec<String>, String) {
    let words = ["inspect", "log", "--json", "--after", zxid];
    let output = quorate().args(words).arg(path).output().unwrap();
    let zxid_of = |line: &str| {
        let txn: Value = serde_json::from_str(line).unwrap();
        txn["zxid"].as_str().unwrap().to_owned()
    };
    let [out, errors] = [output.stdout, output.stderr].map(|raw| String::from_utf8(raw).unwrap());
    let code = output.status.code().unwrap();
    (code, out.lines().map(zxid_of).collect(), errors)
}

#[test]
fn inspect_log_after_zxid_prints_only_later_transactions_and_fails_if_some_are_missing() {
    let dir = tempfile::tempdir().unwrap();
    let data = three_logs(dir.path());
    let (code, all, errors) = after("0", &data);
    assert_eq!(code, 0, "{errors}");
    assert!(all.len() >= 15, "{all:?}");
    for (index, zxid) in all.iter().enumerate() {
        let (code, later, errors) = after(zxid, &data);
        assert_eq!((code, &later[..]), (0, &all[index + 1..]), "{errors}");
    }
    let words = ["inspect", "log", "--after", &all[all.len() - 2]];
    let text = quorate().args(words).arg(&data).output().unwrap().stdout;
    let text = String::from_utf8(text).unwrap();
    assert!(text.contains("/n2-3") && !text.contains("/n2-2"), "{text}");

    fs::remove_file(data.join("version-2/log.1")).unwrap();
    let (code, later, errors) = after("0x3", &data);
    assert_eq!((code, &later[..]), (1, &all[6..]));
    assert!(errors.contains("do not reach back to 0x3"), "{errors}");
    assert_eq!(after("0x6", &data), (0, later, String::new()));
}

#[test]
fn log_is_complete_across_a_restart_of_the_ensemble() {
    let dir = tempfile::tempdir().unwrap();
    let (configs, data) = (configs(dir.path()), dir.path().join("s1/data"));
    for round in 0..2 {
        let servers = start_all(&configs);
        let mut client = Connection::connect(&servers[0].client, None).unwrap();
        let path = format!("/n{round}");
        assert_eq!(client.create(&path, b"x", 0).unwrap().error, 0);
        wait_restart_snapshots(&data, round);
        stop_all(servers);
    }
    let (_, all, _) = after("0", &data);
    assert!(all.len() >= 4, "{all:?}");
    let (code, later, errors) = after(&all[0], &data);
    assert_eq!((code, &later[..]), (0, &all[1..]), "{errors}");
}

#[test]
fn a_missing_file_between_two_logs_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let data = three_logs(dir.path());
    fs::remove_file(data.join("version-2/log.7")).unwrap();
    let (code, _, errors) = after("0x3", &data);
    assert_eq!(code, 1);
    assert!(errors.contains("between them are missing"), "{errors}");
    assert_eq!(after("0xd", &data).0, 0, "the gap is before this zxid");
    let (code, _, errors) = after("soon", &data);
    assert_eq!(code, 2, "{errors}");
}
