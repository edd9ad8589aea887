//! Tests `quorate inspect` on intact and deliberately corrupted logs and snapshots.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_testkit::peers::Connection;
use zk_storage::snapshot_file;
use zk_wire::snapshot::{ACL_OPEN_UNSAFE, BodyWriter};
use zk_wire::{StatPersisted, Zxid};

use crate::process::{Server, quorate};

/// Runs a server that logs ten creates. Returns its data directory and its only log file.
fn written(dir: &Path) -> (PathBuf, PathBuf) {
    let server = Server::alone(dir, "");
    let mut client = Connection::connect(&server.client, None).unwrap();
    for n in 0..10 {
        let path = format!("/n{n}");
        assert_eq!(client.create(&path, b"some data", 0).unwrap().error, 0);
    }
    drop(client);
    server.kill();
    let data = dir.join("data");
    let log = data.join("version-2/log.1");
    (data, log)
}

/// Runs `quorate inspect`, and returns the exit code, stdout and stderr.
fn inspect(words: &[&str], path: &Path) -> (i32, String, String) {
    let output = quorate()
        .arg("inspect")
        .args(words)
        .arg(path)
        .output()
        .unwrap();
    let text = |raw: &[u8]| String::from_utf8_lossy(raw).into_owned();
    let code = output.status.code().unwrap();
    (code, text(&output.stdout), text(&output.stderr))
}

#[test]
fn log_corruption_is_reported_and_repaired_only_in_copy() {
    let dir = tempfile::tempdir().unwrap();
    let (data, log) = written(dir.path());
    let (code, out, errors) = inspect(&["log"], &log);
    assert_eq!(code, 0, "{errors}");
    assert!(out.contains(" create /n9,some data,"), "{out}");
    assert!(out.ends_with("EOF reached after 12 txns.\n"), "{out}");

    let mut raw = fs::read(&log).unwrap();
    let at = raw.windows(9).position(|w| w == b"some data").unwrap();
    raw[at] = b'S';
    fs::write(&log, &raw).unwrap();
    let (code, out, errors) = inspect(&["log", "--quiet"], &log);
    assert_eq!(code, 1);
    assert!(out.contains("\nCRC ERROR - "), "{out}");
    assert!(errors.contains("log.1 is damaged at offset "), "{errors}");
    assert!(
        errors.contains("the checksum of a record is wrong"),
        "{errors}"
    );
    let (code, _, errors) = inspect(&["data-dir"], &data);
    assert_eq!(code, 1);
    assert!(errors.contains("is damaged at offset"), "{errors}");

    let chopped = dir.path().join("chopped");
    let chop = ["log", "--chop", "1", "--out", chopped.to_str().unwrap()];
    let (code, _, errors) = inspect(&chop, &log);
    assert_eq!(code, 0, "the record before the damage is intact: {errors}");

    let (code, out, errors) = inspect(&["log", "--recover"], &log);
    assert_eq!(code, 0, "{errors}");
    assert!(out.contains("with 1 fixed CRC error(s)"), "{out}");
    assert_eq!(fs::read(&log).unwrap(), raw, "the original stays");
    let fixed = data.join("log.1.fixed");
    assert!(out.contains(fixed.to_str().unwrap()), "{out}");
    let (code, out, _) = inspect(&["log"], &fixed);
    assert_eq!(code, 0);
    assert!(out.contains(" create /n0,Some data,"), "{out}");
    let (code, _, errors) = inspect(&["log", "--recover"], &log);
    assert_eq!(code, 1, "a copy that is there is not overwritten: {errors}");
    let other = dir.path().join("copy");
    let out = ["log", "--recover", "--out", other.to_str().unwrap()];
    let (code, _, errors) = inspect(&out, &log);
    assert_eq!(code, 0, "{errors}");
    assert_eq!(fs::read(&other).unwrap(), fs::read(&fixed).unwrap());
    // The repaired log has valid checksums but still the corrupted data, which only the tree digests reveal.
    fs::rename(&fixed, &log).unwrap();
    let (code, _, errors) = inspect(&["data-dir"], &data);
    assert_eq!(code, 1);
    assert!(
        errors.contains("after 0x3 the digest of the tree is"),
        "{errors}"
    );
}

#[test]
fn chop_option_copies_log_up_to_given_zxid_and_fails_for_unknown_zxid() {
    let dir = tempfile::tempdir().unwrap();
    let (_, log) = written(dir.path());
    let target = dir.path().join("chopped");
    let out = target.to_str().unwrap();
    let (code, _, errors) = inspect(&["log", "--chop", "5", "--out", out], &log);
    assert_eq!(code, 0, "{errors}");
    let (_, text, _) = inspect(&["log", "--quiet"], &target);
    assert!(text.contains("EOF reached after 5 txns."), "{text}");
    let other = dir.path().join("other");
    let out = other.to_str().unwrap();
    let (code, _, errors) = inspect(&["log", "--chop", "0x500", "--out", out], &log);
    assert_eq!(code, 1);
    assert!(
        errors.contains("the file has no transaction 0x500"),
        "{errors}"
    );
    assert!(!other.exists());
}

#[test]
fn truncated_snapshot_is_reported_as_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let (data, _) = written(dir.path());
    let snapshot = data.join("version-2/snapshot.0");
    let (code, out, errors) = inspect(&["snapshot"], &snapshot);
    assert_eq!(code, 0, "{errors}");
    assert!(out.contains("\n/zookeeper/quota\n"), "{out}");
    let raw = fs::read(&snapshot).unwrap();
    fs::write(&snapshot, &raw[..raw.len() - 1]).unwrap();
    let (code, _, errors) = inspect(&["snapshot", "--quiet"], &snapshot);
    assert_eq!(code, 1);
    assert!(
        errors.contains("snapshot.0 is damaged at offset"),
        "{errors}"
    );
    assert!(errors.contains("leave the file"), "{errors}");
    let (code, _, _) = inspect(&["log"], &snapshot);
    assert_eq!(code, 1, "a snapshot is no log");
}

/// Writes a snapshot with these nodes of two bytes each, besides the root.
fn snapshot(file: &Path, paths: &[&str]) {
    let mut body = BodyWriter::new([].into_iter(), &[]);
    for path in [&[""], paths].concat() {
        body.node(
            path,
            Some(b"12"),
            ACL_OPEN_UNSAFE,
            &StatPersisted::default(),
        );
    }
    let mut file = fs::File::create(file).unwrap();
    snapshot_file(&mut file, [body.finish()], Zxid::ZERO, 0).unwrap();
}

#[test]
fn compare_reports_same_node_counts_as_single_snapshot_inspection() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = ["snapshot.1", "snapshot.9"].map(|name| dir.path().join(name));
    snapshot(&old, &["/e"]);
    snapshot(&new, &["/a", "/a/b", "/a/b/c", "/a/d", "/e"]);
    let (_, sums, _) = inspect(&["snapshot", "--sum", "/a", "--depth", "0"], &new);
    assert!(sums.contains("children: 3"), "{sums}");
    let (_, all, _) = inspect(&["snapshot", "--quiet"], &new);
    assert!(all.contains("ZNode count: 6,"), "{all}");

    let old = old.to_str().unwrap();
    let (code, text, errors) = inspect(&["compare", old], &new);
    assert_eq!(code, 0, "{errors}");
    assert!(text.contains("Node count: 6, Total size: 12"), "{text}");
    for line in [
        "Node / found in both trees. Descendant size: 4 -> 12. Descendant count: 1 -> 5",
        "Node /a found only in right tree. Descendant size: 0 -> 8. Descendant count: 0 -> 3",
        "Node /a/d found only in right tree. Descendant size: 0 -> 2. Descendant count: 0 -> 0",
    ] {
        assert!(text.contains(line), "{text}");
    }
    let (_, json, _) = inspect(&["compare", "--json", old], &new);
    let right = r#""right":{"bytes":8,"children":3,"nodes":4}"#;
    assert!(json.contains(right), "{json}");
}
