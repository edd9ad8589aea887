//! Tests that clients which read their replies get backpressure, and that a slow or stalled client costs only itself.

use std::time::Duration;

use quorate_testkit::peers::{Connection, Failure};
use zk_wire::client::{ReadOp, Request};

use crate::limits::reached;
use crate::process::{Server, metric, standalone, wait_for};

const VALUE_BYTES: usize = 1_000_000;

const SMALL_BUDGET: &str = "quorate.replies.bytesMax=10000000\nmaxClientCnxns=0\n";

fn connect(server: &Server) -> Connection {
    Connection::connect(&server.client, None).unwrap()
}

/// Returns a client that has created `count` large nodes.
fn writer(server: &Server, count: usize) -> Connection {
    let mut client = connect(server);
    for n in 0..count {
        let created = client.create(&format!("/{n}"), &vec![b'x'; VALUE_BYTES], 0);
        assert_eq!(created.unwrap().error, 0);
    }
    client
}

/// Returns a read whose reply shares its value with the tree.
fn get(n: usize) -> Request {
    let (path, watch) = (format!("/{n}"), false);
    Request::GetData { path, watch }
}

/// Returns a read whose reply has a copy of the value.
fn copy(n: usize) -> Request {
    let path = format!("/{n}");
    Request::MultiRead(vec![ReadOp::GetData { path }])
}

fn set(n: usize) -> Request {
    Request::SetData {
        path: format!("/{n}"),
        data: Some(vec![b'y'; VALUE_BYTES].into()),
        version: -1,
    }
}

/// Sends `requests` without reading a reply, and returns the xids.
fn request(client: &mut Connection, requests: impl IntoIterator<Item = Request>) -> Vec<i32> {
    let send = |request| client.send(&request).unwrap();
    requests.into_iter().map(send).collect()
}

fn read(client: &mut Connection, xid: i32) {
    let reply = client.read().unwrap();
    assert_eq!((reply.xid, reply.error), (xid, 0));
}

fn closed(server: &Server) -> u64 {
    metric(server, "zk_slow_clients_closed_total")
}

#[test]
fn values_that_the_tree_has_too_do_not_count() {
    let (server, _dir) = standalone(SMALL_BUDGET);
    let _writer = writer(&server, 20);
    let mut clients: Vec<Connection> = (0..30).map(|_| connect(&server)).collect();
    // The replies exceed the kernel's socket buffers, so they queue up in the server.
    let sent: Vec<_> = clients
        .iter_mut()
        .map(|c| request(c, (0..20).map(get)))
        .collect();
    for (client, xids) in clients.iter_mut().zip(sent) {
        xids.into_iter().for_each(|xid| read(client, xid));
    }
    assert_eq!((reached(&server, "replies_bytes"), closed(&server)), (0, 0));
}

#[test]
fn pipelined_reads_of_more_than_the_budget_are_all_answered() {
    let (server, _dir) = standalone(SMALL_BUDGET);
    let _writer = writer(&server, 100);
    let mut clients: Vec<Connection> = (0..12).map(|_| connect(&server)).collect();
    let sent: Vec<_> = (clients.iter_mut().enumerate())
        .map(|(first, client)| request(client, (0..20).map(|n| copy((first * 8 + n) % 100))))
        .collect();
    wait_for("a full budget", || {
        (reached(&server, "replies_bytes") > 0).then_some(())
    });
    std::thread::scope(|scope| {
        for (mut client, xids) in clients.into_iter().zip(sent) {
            scope.spawn(move || {
                for xid in xids {
                    // Limits the link to 20 MB/s.
                    std::thread::sleep(Duration::from_millis(50));
                    read(&mut client, xid);
                }
            });
        }
    });
    assert_eq!(closed(&server), 0);
}

#[test]
fn client_that_sends_all_its_large_reads_and_writes_before_it_reads_gets_every_reply() {
    let (server, _dir) = standalone(SMALL_BUDGET);
    let mut client = writer(&server, 30);
    let requests = (0..30).map(get).chain([0; 100].map(set));
    for xid in request(&mut client, requests) {
        read(&mut client, xid);
    }
    assert_eq!(closed(&server), 0);
    assert!(
        reached(&server, "connection_requests") > 0,
        "the writes waited behind the reads"
    );
}

#[test]
fn slow_reader_keeps_only_its_window_of_replaced_values_alive() {
    let (server, _dir) = standalone(SMALL_BUDGET);
    let mut other = writer(&server, 60);
    let mut behind = connect(&server);
    let mut xids = request(&mut behind, (0..60).map(get)).into_iter();
    read(&mut behind, xids.next().unwrap());
    for n in 0..60 {
        for request in [set(n), copy(n)] {
            assert_eq!(other.call(&request).unwrap().error, 0);
        }
    }
    xids.for_each(|xid| read(&mut behind, xid));
    assert_eq!((reached(&server, "replies_bytes"), closed(&server)), (0, 0));
}

#[test]
fn clients_whose_replies_keep_far_too_many_replaced_values_alive_are_closed() {
    let (server, _dir) = standalone(SMALL_BUDGET);
    let mut other = writer(&server, 60);
    let mut stalled: Vec<Connection> = (0..60).map(|_| connect(&server)).collect();
    for (n, client) in stalled.iter_mut().enumerate() {
        let first = request(client, [n; 20].map(get))[0];
        read(client, first);
    }
    for n in 0..60 {
        assert_eq!(other.call(&set(n)).unwrap().error, 0);
    }
    wait_for("the end of a client", || {
        (closed(&server) > 0).then_some(())
    });
    assert!(server.log_text().contains("it has unread replies"));
}

#[test]
fn client_that_sends_thousands_of_reads_and_then_large_writes_before_it_reads_gets_every_reply() {
    let (server, _dir) = standalone("");
    let mut client = writer(&server, 1);
    assert_eq!(client.create("/1", &[0; 15_000], 0).unwrap().error, 0);
    let reads = std::iter::repeat_n(get(1), 2000);
    for xid in request(
        &mut client,
        [set(0)].into_iter().chain(reads).chain([0; 40].map(set)),
    ) {
        read(&mut client, xid);
    }
}

#[test]
fn backlog_of_an_expired_session_is_not_delivered() {
    let (server, _dir) = standalone("minSessionTimeout=1000\nmaxSessionTimeout=1000\n");
    let mut holder = writer(&server, 1);
    assert_eq!(holder.create("/lock", b"", 1).unwrap().error, 0);
    request(&mut holder, [0; 20].map(get));
    wait_for("the end of the lock", || {
        connect(&server)
            .get("/lock")
            .unwrap()
            .is_err()
            .then_some(())
    });
    // The client's own receive buffer holds less than one reply.
    let error = match holder.read().map(|reply| reply.xid) {
        Err(Failure::Lost(error)) => error,
        other => panic!("{other:?}"),
    };
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
}

#[test]
fn stalled_sockets_are_closed_when_a_reading_client_needs_their_memory() {
    let (server, _dir) = standalone(SMALL_BUDGET);
    let mut reader = writer(&server, 12);
    let mut stalled: Vec<Connection> = (0..12).map(|_| connect(&server)).collect();
    for (n, client) in stalled.iter_mut().enumerate() {
        request(client, [n; 20].map(copy));
    }
    wait_for("the end of a stalled client", || {
        assert_eq!(reader.call(&copy(0)).unwrap().error, 0);
        (closed(&server) > 0).then_some(())
    });
    assert!(reached(&server, "replies_bytes") > 0);
}

#[test]
fn stalled_client_holds_no_shared_permits_and_is_closed_in_the_end() {
    let (server, _dir) =
        standalone("globalOutstandingLimit=10\nminSessionTimeout=1000\nmaxSessionTimeout=2000\n");
    let mut other = writer(&server, 1);
    let mut stalled = connect(&server);
    request(&mut stalled, [0; 100].map(copy));
    let mut rounds = 0;
    wait_for("the end of the stalled client", || {
        // Sending fails once the connection is closed.
        drop(stalled.send(&Request::Ping));
        let sync = Request::Sync {
            path: Some("/".into()),
        };
        for xid in [(); 5].map(|()| other.send(&sync).unwrap()) {
            read(&mut other, xid);
        }
        rounds += 1;
        (reached(&server, "unread_replies") == 1).then_some(())
    });
    assert!(rounds > 5, "the other client had to wait");
}
