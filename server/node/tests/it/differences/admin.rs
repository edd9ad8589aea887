//! Tests the documented differences from Apache ZooKeeper in the admin server and the four-letter words.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::ensemble;
use crate::process::{Server, ask, page, wait_for, word};

/// The HTTP header that authenticates as the superuser, whom `SUPER_DIGEST` configures.
const SUPER: &str = "Authorization: digest super:pw";
const SUPER_DIGEST: &str =
    "DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=\n";

#[test]
fn root_redirects_to_ui() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    for accept in ["Accept: text/html,*/*", "Accept: */*"] {
        let answer = ask(&server.admin, "GET", "/", accept);
        assert!(answer.starts_with("HTTP/1.1 303"), "{answer}");
        assert!(answer.contains("\r\nlocation: ui\r\n"), "{answer}");
    }
}

#[test]
fn snapshot_command_streams_without_writing_file() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), SUPER_DIGEST);
    let files = || -> Vec<_> {
        let entries = std::fs::read_dir(dir.path().join("data/version-2")).unwrap();
        let mut names: Vec<_> = entries.map(|e| e.unwrap().file_name()).collect();
        names.retain(|name| name.to_string_lossy().starts_with("snapshot"));
        names.sort();
        names
    };
    // The server writes its first snapshot in the background.
    let before = wait_for("the first snapshot", || {
        Some(files()).filter(|names| *names == ["snapshot.0"])
    });
    let mut stream = TcpStream::connect(&server.admin).unwrap();
    write!(
        stream,
        "GET /commands/snapshot HTTP/1.1\r\nHost: x\r\n{SUPER}\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    let end_of_head = answer.windows(4).position(|part| part == b"\r\n\r\n");
    assert!(answer[end_of_head.unwrap() + 4..].starts_with(b"ZKSN"));
    assert_eq!(files(), before);
}

#[test]
fn metrics_are_reported_while_nobody_leads() {
    let dir = tempfile::tempdir().unwrap();
    let one_of_three = &ensemble::configs(dir.path())[0];
    let server = Server::start(one_of_three);
    let status = server.wait_read();
    assert_eq!(status["serving"], false);
    let answer = page(&server.admin, "/commands/monitor");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(answer.contains("\"looking_count\" : 1,"), "{answer}");
    assert!(answer.contains("\"error\" : null"), "{answer}");
}

#[test]
fn passwords_are_not_among_the_system_properties() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "ssl.keyStore.password=tell-nobody\n");
    let answer = page(&server.admin, "/commands/system_properties");
    let shown = "\"zookeeper.ssl.keyStore.password\" : \"(hidden)\"";
    assert!(answer.contains(shown), "{answer}");
    assert!(!answer.contains("tell-nobody"), "{answer}");
}

#[test]
fn gtmk_returns_trace_mask_set_by_stmk() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    assert_ne!(word(&server.client, "gtmk"), "513");
    assert_eq!(word(&server.client, "stmk\0\0\0\0\0\0\x02\x01"), "513");
    assert_eq!(word(&server.client, "gtmk"), "513");
}
