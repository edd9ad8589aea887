//! Tests that the server logs why it disconnects a client, names the relevant setting, and rate-limits these lines.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::Bytes;
use quorate_testkit::peers::Connection;
use zk_wire::client::Request;

use crate::process::{Server, wait_for};

/// Sends these bytes and waits for the end of the connection.
fn say(server: &Server, bytes: &[u8]) {
    let mut stream = TcpStream::connect(&server.client).unwrap();
    stream.write_all(bytes).unwrap();
    let mut answer = Vec::new();
    // The server may also end the connection with a reset, which is a read error.
    if stream.read_to_end(&mut answer).is_ok() {
        assert!(answer.is_empty(), "{answer:?}");
    }
}

#[track_caller]
fn is_logged(server: &Server, parts: &[&str]) {
    wait_for("a line that tells why", || {
        let log = server.log_text();
        let mut lines = log.lines();
        lines
            .any(|line| parts.iter().all(|part| line.contains(part)))
            .then_some(())
    });
}

#[test]
fn client_disconnect_is_logged_with_reason_and_config_key() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = Server::alone(
        dir.path(),
        "jute.maxbuffer=2000\nnio.sessionlessCnxnTimeout=300\n",
    );
    server.wait_serving();
    let mut client = Connection::connect(&server.client, None).unwrap();
    let large = Request::SetData {
        path: "/zookeeper".into(),
        data: Some(Bytes::from(vec![0; 3000])),
        version: -1,
    };
    assert!(client.call(&large).is_err());
    is_logged(
        &server,
        &["INFO", "client 127.0.0.1:", "jute.maxbuffer", "2000"],
    );
    say(&server, b"GET / HTTP/1.1\r\n\r\n");
    is_logged(&server, &["\"GET \" is neither a four-letter word nor"]);
    say(&server, &[0x16, 3, 1, 2, 0, 1]);
    is_logged(&server, &["uses TLS", "secureClientPort"]);
    say(&server, b"");
    is_logged(&server, &["nio.sessionlessCnxnTimeout"]);
    Connection::connect(&server.client, None)
        .unwrap()
        .call(&Request::CloseSession)
        .unwrap();
    for _ in 0..50 {
        say(&server, b"GET / HTTP/1.1\r\n\r\n");
    }
    let log = server.log_text();
    let reported = log.lines().filter(|line| line.contains("is disconnected"));
    assert!(reported.count() <= 14, "{log}");
    assert!(!log.contains("the session ended"), "{log}");
}
