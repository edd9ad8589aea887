//! Tests a standalone server: durability, four-letter words, admin endpoints, pipelining and malformed input.

use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_testkit::peers::Connection;
use quorate_testkit::peers::connection::{read_frame, write_frame};
use zk_wire::client::Request;

use crate::process::{Server, TIMEOUT, free_ports, page, wait_for, word, write_config};

fn start(dir: &std::path::Path) -> (Server, std::path::PathBuf) {
    let [client, admin] = free_ports();
    let config = write_config(dir, client, admin, "");
    let mut server = Server::start(&config);
    server.wait_serving();
    (server, config)
}

#[test]
fn writes_and_sessions_survive_sigkill_and_graceful_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    let (server, config) = start(dir.path());
    let mut client = Connection::connect(&server.client, None).unwrap();
    for n in 0..50 {
        assert_eq!(client.create(&format!("/n{n}"), b"v", 0).unwrap().error, 0);
    }
    let session = client.session.clone();
    assert_eq!(client.create("/mine", b"", 1).unwrap().error, 0);
    server.kill();

    let mut server = Server::start(&config);
    server.wait_serving();
    let mut client = Connection::connect(&server.client, Some(&session)).unwrap();
    assert!(!client.refused(), "the session lives on");
    for n in 0..50 {
        assert_eq!(client.get(&format!("/n{n}")).unwrap().unwrap(), "v");
    }
    assert_eq!(client.get("/mine").unwrap().unwrap(), "");
    assert_eq!(client.call(&Request::CloseSession).unwrap().error, 0);
    assert!(client.ends());
    let status = server.terminate();
    assert!(status.success(), "{status}");

    let mut server = Server::start(&config);
    server.wait_serving();
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.get("/n49").unwrap().unwrap(), "v");
    assert_eq!(
        client.get("/mine").unwrap(),
        Err(-101),
        "gone with its session"
    );
    let gone = Connection::connect(&server.client, Some(&session)).unwrap();
    assert!(gone.refused() && gone.ends());
}

#[test]
fn four_letter_words_and_admin_endpoints_respond() {
    let dir = tempfile::tempdir().unwrap();
    let (server, _) = start(dir.path());
    let client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(word(&server.client, "ruok"), "imok");
    assert_eq!(word(&server.client, "ruok\r\nfoo"), "imok");
    assert_eq!(word(&server.client, "isro"), "rw");
    assert!(!word(&server.client, "wchp").contains("whitelist"));
    assert!(word(&server.client, "srvr").contains("Mode: standalone\n"));
    assert!(word(&server.client, "stat").contains("Clients:\n /127.0.0.1:"));
    assert!(word(&server.client, "mntr").contains("zk_server_state\tstandalone\n"));
    assert!(word(&server.client, "conf").ends_with("serverId=0\n"));
    assert_eq!(word(&server.client, "RUOK"), "");
    assert!(page(&server.admin, "/livez").ends_with("\r\n\r\nok"));
    assert!(page(&server.admin, "/readyz").starts_with("HTTP/1.1 200"));
    assert!(page(&server.admin, "/metrics").contains("\nnum_alive_connections 1\n"));
    let sessions = || server.status().filter(|s| s["sessions"] == 1);
    let status = wait_for("the session in the status", sessions);
    assert_eq!(status["role"], "standalone");
    drop(client);
}

#[test]
fn status_srvr_and_metrics_reflect_every_acknowledged_write() {
    let dir = tempfile::tempdir().unwrap();
    let (server, _) = start(dir.path());
    let mut client = Connection::connect(&server.client, None).unwrap();
    let mut nodes = server.status().unwrap()["nodes"].as_u64().unwrap();
    let mut create = || {
        nodes += 1;
        assert_eq!(
            client.create(&format!("/n{nodes}"), b"", 0).unwrap().error,
            0
        );
        nodes
    };
    for _ in 0..10 {
        let nodes = create();
        assert_eq!(server.status().unwrap()["nodes"], nodes);
        let line = format!("Node count: {}\n", create());
        assert!(word(&server.client, "srvr").contains(&line));
        let line = format!("\nznode_count {}\n", create());
        assert!(page(&server.admin, "/metrics").contains(&line));
    }
}

#[test]
fn pipeline_of_2000_requests_exceeding_in_flight_limit_is_answered_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let (server, _) = start(dir.path());
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create("/a", b"", 0).unwrap().error, 0);
    let set = Request::SetData {
        path: "/a".into(),
        data: Some("x".into()),
        version: -1,
    };
    // 2,000 requests exceed the in-flight limit of a connection, but fit into the socket buffers.
    let sent: Vec<i32> = (0..2000).map(|_| client.send(&set).unwrap()).collect();
    let answered: Vec<i32> = sent.iter().map(|_| client.read().unwrap().xid).collect();
    assert_eq!(sent, answered);
}

#[test]
fn malformed_bytes_close_only_connection_that_sent_them() {
    let dir = tempfile::tempdir().unwrap();
    let (server, _) = start(dir.path());
    let mut good = Connection::connect(&server.client, None).unwrap();
    for raw in [
        &[0xff, 0xff, 0xff, 0xff][..],
        &[0x7f, 0xff, 0xff, 0xff],
        b"GET / HTTP/1.1\r\n\r\n",
    ] {
        let mut stream = TcpStream::connect(&server.client).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(raw).unwrap();
        assert!(!matches!(stream.read(&mut [0]), Ok(1)), "{raw:?}");
    }
    let mut stream = TcpStream::connect(&server.client).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write_frame(&mut stream, b"no connect request").unwrap();
    assert!(read_frame(&mut stream).is_err());
    assert_eq!(good.create("/still", b"", 0).unwrap().error, 0);
}
