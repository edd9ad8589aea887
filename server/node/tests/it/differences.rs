//! Tests the differences from Apache ZooKeeper listed in `docs/reference/differences.md` that no other test covers.

mod admin;
mod members;
mod tls;

use std::io::Write;
use std::net::TcpStream;

use bytes::Bytes;
use quorate_testkit::peers::Connection;
use quorate_testkit::peers::connection::{read_frame, write_frame};
use zk_wire::Zxid;
use zk_wire::client::{ConnectRequest, Request};

use crate::process::{Server, wait_for};

#[test]
fn large_request_reserves_budget_before_its_body_arrives() {
    let dir = tempfile::tempdir().unwrap();
    let limits = "largeRequestThreshold=1000\nlargeRequestMaxBytes=1500\n";
    let server = Server::alone(dir.path(), limits);
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create("/a", b"", 0).unwrap().error, 0);
    let set = Request::SetData {
        path: "/a".into(),
        data: Some(Bytes::from(vec![b'x'; 1200])),
        version: -1,
    };
    assert_eq!(client.call(&set).unwrap().error, 0);

    let mut half = TcpStream::connect(&server.client).unwrap();
    let hello = ConnectRequest {
        last_zxid_seen: Zxid::ZERO,
        timeout_ms: 10_000,
        session: None,
        password: Bytes::from_static(&[0; 16]),
        read_only: Some(false),
    };
    write_frame(&mut half, &hello.encode()).unwrap();
    read_frame(&mut half).unwrap();
    half.write_all(&1200_i32.to_be_bytes()).unwrap();
    // The write still succeeds until the server has read the length prefix and reserved the budget.
    let is_taken = || Connection::connect(&server.client, None)?.call(&set);
    wait_for("a refusal", || is_taken().is_err().then_some(()));
    drop(half);
    wait_for("room", || is_taken().ok());
}
