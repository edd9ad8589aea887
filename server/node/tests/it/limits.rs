//! Tests that each limit of the client port is enforced, is counted in the metrics, and does not affect other clients.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::Bytes;
use quorate_testkit::peers::Connection;
use zk_wire::client::Request;

use crate::process::{Server, TIMEOUT, metric, standalone, wait_for};

fn set(path: &str, len: usize) -> Request {
    Request::SetData {
        path: path.into(),
        data: Some(Bytes::from(vec![b'x'; len])),
        version: -1,
    }
}

/// Returns the metric that counts how often `limit` was reached.
pub(crate) fn reached(server: &Server, limit: &str) -> u64 {
    metric(
        server,
        &format!("zk_limit_reached_total{{limit=\"{limit}\"}}"),
    )
}

/// Returns the response to a four-letter word, which is empty if the server rejected the connection.
fn word(address: &str, word: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut answer = String::new();
    let written = stream.write_all(word.as_bytes());
    if written.is_ok() && stream.read_to_string(&mut answer).is_err() {
        answer.clear();
    }
    answer
}

#[test]
fn connections_over_per_address_or_total_limit_are_rejected() {
    for (key, per_ip) in [("maxClientCnxns=2\n", true), ("maxCnxns=2\n", false)] {
        let (server, _dir) = standalone(key);
        let first = Connection::connect(&server.client, None).unwrap();
        let _second = Connection::connect(&server.client, None).unwrap();
        assert!(Connection::connect(&server.client, None).is_err(), "{key}");
        assert_eq!(word(&server.client, "ruok"), "", "{key}");
        assert_eq!(metric(&server, "connection_rejected"), 2);
        let limit = if per_ip {
            "connections_per_address"
        } else {
            "connections"
        };
        assert_eq!(reached(&server, limit), 2);
        let named = if per_ip {
            "refused (maxClientCnxns)"
        } else {
            "refused (maxCnxns)"
        };
        assert!(server.log_text().contains(named));
        drop(first);
        wait_for("a free place", || {
            Connection::connect(&server.client, None).ok()
        });
    }
}

#[test]
fn request_over_large_request_byte_budget_is_rejected() {
    let (server, _dir) = standalone("largeRequestThreshold=1000\nlargeRequestMaxBytes=1500\n");
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create("/a", b"", 0).unwrap().error, 0);
    // Sequential large requests succeed, although their sum exceeds the budget.
    for _ in 0..3 {
        assert_eq!(client.call(&set("/a", 1200)).unwrap().error, 0);
    }
    assert!(client.call(&set("/a", 2000)).is_err());
    assert_eq!(metric(&server, "large_requests_rejected"), 1);
    assert_eq!(reached(&server, "large_requests"), 1);
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.call(&set("/a", 900)).unwrap().error, 0);
}

#[test]
fn connection_throttle_limits_sessions_but_not_four_letter_words() {
    let hour = "connection_throttle_tokens=2\nconnection_throttle_fill_time=3600000\n";
    let (server, _dir) = standalone(hour);
    let old = Connection::connect(&server.client, None).unwrap();
    let mut last = Connection::connect(&server.client, None).unwrap();
    assert!(Connection::connect(&server.client, None).is_err());
    assert!(Connection::connect(&server.client, Some(&old.session)).is_err());
    assert_eq!(word(&server.client, "ruok"), "imok");
    assert_eq!(last.create("/a", b"", 0).unwrap().error, 0);
    assert_eq!(metric(&server, "connection_rejected"), 2);
    assert_eq!(reached(&server, "connection_rate"), 2);
}

#[test]
fn frame_over_jute_maxbuffer_closes_connection() {
    let (server, _dir) = standalone("jute.maxbuffer=5000\n");
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create("/a", b"", 0).unwrap().error, 0);
    // Besides the data, the frame has 22 bytes: header 8, path 6, data length 4, version 4.
    assert_eq!(client.call(&set("/a", 4978)).unwrap().error, 0);
    assert_eq!(reached(&server, "request_size"), 0);
    assert!(client.call(&set("/a", 4979)).is_err());
    assert_eq!(reached(&server, "request_size"), 1);
}

#[test]
fn connection_without_session_is_closed_after_timeout() {
    let (server, _dir) = standalone("nio.sessionlessCnxnTimeout=200\n");
    for begun in [&b""[..], b"ru", b"\0\0\0\x2d\0\0"] {
        let mut stream = TcpStream::connect(&server.client).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(begun).unwrap();
        assert!(matches!(stream.read(&mut [0]), Ok(0) | Err(_)), "{begun:?}");
    }
    assert_eq!(metric(&server, "sessionless_connections_expired"), 3);
    assert_eq!(reached(&server, "sessionless_time"), 3);
}

#[test]
fn requests_over_throttle_wait_time_get_throttled_error_and_are_not_applied() {
    const CLIENTS: usize = 40;
    const EACH: i32 = 20;
    let (server, _dir) = standalone("request_throttle_max_requests=1\nthrottled_op_wait_time=1\n");
    let mut first = Connection::connect(&server.client, None).unwrap();
    while first.create("/a", b"", 0).unwrap().error != 0 {}
    let threads: Vec<_> = (0..CLIENTS)
        .map(|_| {
            let mut client = Connection::connect(&server.client, None).unwrap();
            std::thread::spawn(move || {
                let sent: Vec<i32> = (0..EACH)
                    .map(|_| client.send(&set("/a", 1)).unwrap())
                    .collect();
                let replies = sent.into_iter().map(|xid| {
                    let reply = client.read().unwrap();
                    assert_eq!(reply.xid, xid, "in order");
                    reply.error
                });
                let errors: Vec<i32> = replies.collect();
                assert!(errors.iter().all(|e| [0, -127].contains(e)), "{errors:?}");
                errors.into_iter().filter(|e| *e == 0).count()
            })
        })
        .collect();
    let done: usize = threads
        .into_iter()
        .map(|thread| thread.join().unwrap())
        .sum();
    let throttled = usize::try_from(metric(&server, "throttled_ops")).unwrap();
    assert!(throttled > 0 && done > 0, "{throttled} late, {done} done");
    assert!(done + throttled >= CLIENTS * usize::try_from(EACH).unwrap());
    let waited = metric(&server, "request_throttle_wait_count");
    assert!(waited >= throttled as u64);
    assert_eq!(reached(&server, "throttle"), waited);
    // The znode's version counts the applied writes, which must exclude the throttled ones.
    let reply = wait_for("an answer in time", || {
        let exists = Request::Exists {
            path: "/a".into(),
            watch: false,
        };
        Some(first.call(&exists).unwrap()).filter(|reply| reply.error == 0)
    });
    let version = reply
        .body
        .get(32..36)
        .map(|raw| i32::from_be_bytes(raw.try_into().unwrap()));
    assert_eq!(version, Some(i32::try_from(done).unwrap()));
}

#[test]
fn pipelined_reads_over_a_slow_link_are_all_answered() {
    let (server, _dir) = standalone("quorate.replies.bytesMax=20000000\n");
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(
        client.create("/a", &vec![b'x'; 50_000], 0).unwrap().error,
        0
    );
    let get = Request::GetData {
        path: "/a".into(),
        watch: false,
    };
    let sent: Vec<i32> = (0..2000).map(|_| client.send(&get).unwrap()).collect();
    for xid in sent {
        // Limits the link to 50 MB/s.
        std::thread::sleep(Duration::from_millis(1));
        let reply = client.read().unwrap();
        assert_eq!((reply.xid, reply.error), (xid, 0));
    }
}
