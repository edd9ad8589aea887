//! Tests restoring snapshots and subtrees into running servers.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use bytes::Bytes;
use quorate_testkit::peers::Connection;
use zk_wire::Acl;
use zk_wire::client::Request;
use zk_wire::txn::TxnBody;

use crate::ensemble::{configs, leader_of, start_all, wait_equal};
use crate::process::{Server, TIMEOUT, as_nobody, metric, quorate, wait_for};

const SUPER: &str = "DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=\n";

/// Sends an HTTP request as the superuser, and returns the head and the body of the response.
fn exchange(server: &Server, line: &str, body: &[u8]) -> (String, Vec<u8>) {
    exchange_as(server, "super:pw", line, body)
}

fn exchange_as(server: &Server, login: &str, line: &str, body: &[u8]) -> (String, Vec<u8>) {
    let mut stream = TcpStream::connect(&server.admin).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head = format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\nAuthorization: digest {login}\r\nConnection: close\r\n\
         Content-Type: application/octet-stream\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    let body = answer.split_off(answer.windows(4).position(|w| w == b"\r\n\r\n").unwrap() + 4);
    (String::from_utf8(answer).unwrap(), body)
}

#[track_caller]
fn upload(server: &Server, snapshot: &[u8], status: u16, says: &str) {
    let (head, body) = exchange(server, "POST /commands/restore", snapshot);
    let body = String::from_utf8(body).unwrap();
    assert!(
        head.starts_with(&format!("HTTP/1.1 {status}")) && body.contains(says),
        "{head}{body}"
    );
}

/// Returns the snapshot of a server that has `/a` and the znodes that `fill` creates.
fn snapshot(fill: impl FnOnce(&mut Connection)) -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(
        dir.path(),
        &format!("{SUPER}forceSync=no\nmaxSessionTimeout=60000\n"),
    );
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create("/a", b"then", 0).unwrap().error, 0);
    fill(&mut client);
    exchange(&server, "GET /commands/snapshot", b"").1
}

fn get(server: &Server, path: &str) -> Result<Bytes, i32> {
    Connection::connect(&server.client, None)
        .unwrap()
        .get(path)
        .unwrap()
}

/// Returns the `quorate restore` command that restores `/a` from `snapshot` into the server whose files are in `home`.
fn command(snapshot: &[u8], home: &Path, server: &Server) -> Command {
    let file = home.join("earlier");
    std::fs::write(&file, snapshot).unwrap();
    let mut command = quorate();
    command
        .arg("restore")
        .arg(file)
        .args(["--path", "/a", "--admin", &server.admin]);
    command.arg("--data-dir").arg(home.join("data"));
    command
}

#[track_caller]
fn check(command: &mut Command, succeeds: bool, says: &str) {
    let output = command.output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(
        output.status.success() == succeeds && said.contains(says),
        "{said}"
    );
}

#[test]
fn an_uploaded_snapshot_replaces_the_tree_and_survives_a_restart() {
    let snapshot = snapshot(|_| {});
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), SUPER);
    let mut client = Connection::connect(&server.client, None).unwrap();
    for (path, flags) in [("/new", 0), ("/lock", 1)] {
        assert_eq!(client.create(path, b"", flags).unwrap().error, 0);
    }
    upload(&server, &snapshot, 200, "\"last_zxid\" : 3,");
    assert_eq!(client.get("/lock").unwrap(), Ok(Bytes::new()));
    upload(&server, b"", 429, "Rate limit exceeded");
    assert_eq!(metric(&server, "restore_rate_limited_count"), 1);
    assert_eq!(metric(&server, concat!("restore_time", "_count")), 1);
    server.kill();
    let server = Server::alone(dir.path(), &format!("{SUPER}admin.restore.enabled=false\n"));
    assert_eq!(
        [get(&server, "/a"), get(&server, "/new")],
        [Ok("then".into()), Err(-101)]
    );
    upload(&server, b"", 503, "disabled");
}

#[test]
fn snapshot_upload_that_is_corrupt_or_has_oversized_znode_gets_400_and_changes_nothing() {
    let mut snapshot =
        snapshot(|client| assert_eq!(client.create("/a/large", &[7; 9000], 0).unwrap().error, 0));
    let dir = tempfile::tempdir().unwrap();
    let lines = format!("{SUPER}admin.rateLimiterIntervalInMS=0\njute.maxbuffer=8192\n");
    let server = Server::alone(dir.path(), &lines);
    upload(&server, &snapshot, 400, "raise jute.maxbuffer");
    upload(&server, b"", 400, "no body");
    upload(&server, &snapshot[..5000], 400, "nothing was changed");
    snapshot[5000] ^= 1;
    upload(&server, &snapshot, 400, "checksum");
    assert_eq!(metric(&server, "restore_error_count"), 4);
    assert_eq!(get(&server, "/a"), Err(-101));
}

#[test]
fn subtree_restore_requires_data_directory_access_and_only_previews_without_yes_option() {
    let snapshot = snapshot(|client| {
        for (path, len) in [("/a/large", 1_000_000), ("/other", 0)] {
            assert_eq!(client.create(path, &vec![7; len], 0).unwrap().error, 0);
        }
    });
    let (dir, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let server = Server::alone(dir.path(), "audit.enable=true\n");
    std::fs::create_dir(elsewhere.path().join("data")).unwrap();
    check(
        command(&snapshot, elsewhere.path(), &server).arg("--yes"),
        false,
        "with its dataDir",
    );
    let mut command = command(&snapshot, dir.path(), &server);
    check(
        &mut command,
        true,
        "added   /a\nadded   /a/large\npreview of /a",
    );
    assert_eq!(get(&server, "/a"), Err(-101));
    check(command.arg("--yes"), true, "2 added, 0 changed, 0 removed");
    check(&mut command, true, "0 added, 0 changed, 0 removed");
    assert_eq!(get(&server, "/a/large").unwrap().len(), 1_000_000);
    assert_eq!(get(&server, "/other"), Err(-101));
    wait_for("the audit log", || {
        server.log_text().contains("znode=/a/large").then_some(())
    });

    let mut client = Connection::connect(&server.client, None).unwrap();
    let deletes = TxnBody::Delete {
        path: "/a/large".into(),
        container: false,
    };
    assert_eq!(client.call(&Request::Restore(deletes)).unwrap().error, -6);
    assert!(client.ends());
}

#[test]
fn subtree_restore_completes_despite_leader_kill_and_concurrent_client_write() {
    const NODES: u64 = 1000;
    // Each changed ACL takes a request of its own, so the restore is long enough to be disturbed.
    let snapshot = snapshot(|client| {
        for n in 0..NODES {
            let (path, acl) = (format!("/a/{n:04}"), Some(vec![Acl::world(1)]));
            assert_eq!(client.create(&path, b"then", 0).unwrap().error, 0);
            assert_eq!(
                client
                    .call(&Request::SetAcl {
                        path,
                        acl,
                        version: 0
                    })
                    .unwrap()
                    .error,
                0
            );
        }
    });
    let dir = tempfile::tempdir().unwrap();
    let mut configs = configs(dir.path());
    let mut servers = start_all(&configs);
    let at = leader_of(&servers);
    let (leader, _) = (servers.remove(at), configs.remove(at));
    let mut command = command(&snapshot, configs[0].parent().unwrap(), &servers[0]);
    let mut client = Connection::connect(&servers[1].client, None).unwrap();
    let running = command.arg("--yes").stdout(Stdio::piped()).spawn().unwrap();
    let last = format!("/a/{:04}", NODES - 1);
    wait_for("a write into the subtree", || {
        (client.create(&last, b"now", 0).unwrap().error == 0).then_some(())
    });
    leader.kill();
    let output = running.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    wait_equal(&servers);
    assert_eq!(get(&servers[1], &last), Ok("then".into()));
    check(&mut command, true, "0 added, 0 changed, 0 removed");
}

/// Apache's guide closes `/` to one login, and sends that login with each request.
#[test]
fn apaches_guide_to_snapshots_works_for_the_servers_user_and_not_for_another_account() {
    let (server, _dir) = crate::process::standalone("admin.rateLimiterIntervalInMS=0\n");
    let mut client = crate::tenants::anonymous(&server);
    client.log_in("digest", "root", "root_passwd").unwrap();
    client.make_private("/").unwrap();
    client.create("/a", b"then", 0).unwrap();
    let send = |line, body: &[u8]| exchange_as(&server, "root:root_passwd", line, body);
    let (download, upload) = (
        "GET /commands/snapshot?streaming=true",
        "POST /commands/restore",
    );
    let (_, snapshot) = send(download, b"");
    client.set("/a", b"now").unwrap();
    let refused = as_nobody(|| [send(download, b"").0, send(upload, b"").0]);
    for head in refused.into_iter().flatten() {
        assert!(head.starts_with("HTTP/1.1 403"), "{head}");
    }
    let (head, _) = send(upload, &snapshot);
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    assert_eq!(get(&server, "/a"), Ok("then".into()));
}
