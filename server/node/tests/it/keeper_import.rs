//! Tests `quorate restore` with snapshots of ClickHouse Keeper, and a server that starts from the result.

use std::path::Path;

use bytes::Bytes;
use quorate_backup::keeper::testing::{Node, Snapshot, log_record};
use quorate_testkit::peers::Connection;
use zk_wire::Acl;
use zk_wire::client::{ErrorCode, Request};
use zk_wire::data::Id;

use crate::process::{Server, quorate};

const SNAPSHOT: &str = "snapshot_50.bin.zstd";
const ZXID: i64 = 0x3_0000_0030;
const SEQUENTIAL: i32 = 2;

/// Writes a snapshot with a replication log whose next entry is number 42, and a node for the login `u:p`.
fn write_snapshot(dir: &Path) {
    let mut log = Node::new("/log");
    (log.counter, log.stat.cversion) = (42, 500);
    let mut secret = Node::new("/secret");
    (secret.data, secret.acl_id) = (b"hidden".to_vec(), 1);
    let lock = Node::new("/is_active").owned_by(7);
    let mut snapshot = Snapshot::new(8, [Node::new("/log/log-0000000041"), log, secret, lock]);
    let id = Id::new("digest", "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=");
    snapshot.acls = vec![(1, vec![Acl { perms: 31, id }])];
    (snapshot.zxid, snapshot.sessions) = (ZXID, vec![7]);
    std::fs::create_dir_all(dir).unwrap();
    std::fs::write(dir.join(SNAPSHOT), snapshot.file()).unwrap();
}

/// Runs `quorate restore`, and returns whether it succeeded, and its output.
fn restore(source: &str, to: &Path, arguments: &[&str]) -> (bool, String) {
    let mut command = quorate();
    command.args(["restore", source, "--to"]).arg(to);
    let output = command.args(arguments).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.success(), text)
}

#[test]
fn a_server_continues_the_sequence_numbers_of_an_imported_keeper_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = dir.path().join("coordination");
    write_snapshot(&keeper.join("snapshots"));
    let to = dir.path().join("data");
    let (is_done, text) = restore(keeper.to_str().unwrap(), &to, &[]);
    assert!(!is_done && text.contains("cannot be checked"), "{text}");
    let file = keeper.join("snapshots").join(SNAPSHOT);
    let (is_done, text) = restore(file.to_str().unwrap(), &to, &[]);
    assert!(is_done, "{text}");
    let counts = "left out 1 sessions, 1 ephemeral nodes and 1 system nodes";
    assert!(text.contains(counts), "{text}");
    assert!(text.contains("log was not checked"), "{text}");

    let server = Server::alone(dir.path(), "");
    let mut client = Connection::connect(&server.client, None).unwrap();
    let created = client.create("/log/log-", b"", SEQUENTIAL).unwrap();
    assert!(
        created.body.ends_with(b"/log/log-0000000042"),
        "{created:?}"
    );
    assert!(created.zxid >> 32 > ZXID >> 32, "{created:?}");
    let mut get = |path| client.get(path).unwrap().map_err(ErrorCode::from_wire);
    assert_eq!(get("/is_active"), Err(Some(ErrorCode::NoNode)));
    assert_eq!(get("/keeper"), Err(Some(ErrorCode::NoNode)));
    assert_eq!(get("/secret"), Err(Some(ErrorCode::NoAuth)));
    let login = Request::Auth {
        scheme: Some("digest".into()),
        auth: Some(Bytes::from_static(b"u:p")),
    };
    assert_eq!(client.call(&login).unwrap().error, 0);
    assert_eq!(client.get("/secret").unwrap().unwrap(), "hidden");
}

#[test]
fn a_keeper_snapshot_is_imported_from_a_file_or_a_url_and_for_a_bootstrap() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = dir.path().join("snapshots");
    write_snapshot(&keeper);
    std::fs::write(keeper.join("changelog_1_100000.bin"), log_record(51, None)).unwrap();
    let keeper = keeper.display();
    let cases: [(String, &[&str]); 3] = [
        (format!("{keeper}/{SNAPSHOT}"), &[]),
        (format!("file://{keeper}/{SNAPSHOT}"), &[]),
        (keeper.to_string(), &["--bootstrap"]),
    ];
    for (number, (source, arguments)) in cases.into_iter().enumerate() {
        let to = dir.path().join(number.to_string());
        std::fs::create_dir(&to).unwrap();
        let (is_done, text) = restore(&source, &to, arguments);
        let state = format!("restored the state after {ZXID:#x}");
        assert!(is_done && text.contains(&state), "{source}: {text}");
    }
}

#[test]
fn changelog_writes_after_snapshot_fail_directory_import_and_only_warn_on_file_import() {
    let dir = tempfile::tempdir().unwrap();
    let (keeper, to) = (dir.path().join("keeper"), dir.path().join("data"));
    write_snapshot(&keeper);
    let log = keeper.join("changelog_1_100000.bin");
    std::fs::write(log, log_record(51, Some(1))).unwrap();
    let (is_done, text) = restore(keeper.to_str().unwrap(), &to, &[]);
    assert!(!is_done && text.contains("a write at index 51"), "{text}");
    assert!(!to.exists());
    let (is_done, text) = restore(keeper.join(SNAPSHOT).to_str().unwrap(), &to, &[]);
    assert!(is_done && text.contains("from index 51 on"), "{text}");
}
