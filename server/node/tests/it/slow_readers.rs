//! Tests that clients which read their replies get backpressure, and that a slow or stalled client costs only itself.

use std::io::Write;
use std::time::{Duration, Instant};

use quorate_testkit::peers::client::framed;
use quorate_testkit::peers::{Connection, Failure};
use zk_wire::Xid;
use zk_wire::client::{ReadOp, Request};

use crate::limits::reached;
use crate::process::{Server, metric, standalone, wait_for, word};

const VALUE_BYTES: usize = 1_000_000;

/// Limits the memory of slow clients to 30 MB.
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
fn pipelined_reads_of_more_than_the_limit_are_all_answered() {
    let (server, _dir) = standalone(SMALL_BUDGET);
    let _writer = writer(&server, 100);
    let mut clients: Vec<Connection> = (0..12).map(|_| connect(&server)).collect();
    let sent: Vec<_> = (clients.iter_mut().enumerate())
        .map(|(first, client)| request(client, (0..20).map(|n| copy((first * 8 + n) % 100))))
        .collect();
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
    let (server, _dir) = standalone("quorate.replies.bytesMax=50000000\n");
    let mut client = writer(&server, 30);
    let requests = (0..30).map(get).chain([0; 100].map(set));
    for xid in request(&mut client, requests) {
        read(&mut client, xid);
    }
    assert_eq!(closed(&server), 0);
}

#[test]
fn client_that_pipelines_more_than_the_limit_behind_its_reads_gets_backpressure() {
    let (server, _dir) = standalone(SMALL_BUDGET);
    let mut writer = writer(&server, 1);
    let mut stream = writer.socket().try_clone().unwrap();
    let requests = [0; 30].map(get).into_iter().chain([0; 60].map(set));
    let sender = std::thread::spawn(move || {
        for (xid, request) in (100..).zip(requests) {
            stream
                .write_all(&framed(&request.encode_with_header(Xid(xid))))
                .unwrap();
        }
    });
    wait_for("backpressure", || {
        (reached(&server, "connection_requests") > 0).then_some(())
    });
    (100..190).for_each(|xid| read(&mut writer, xid));
    sender.join().unwrap();
    assert_eq!(closed(&server), 0);
}

#[test]
fn incomplete_requests_are_charged_for_the_bytes_that_have_arrived() {
    let (server, _dir) = standalone(SMALL_BUDGET);
    let mut other = writer(&server, 1);
    let frame = framed(&set(0).encode_with_header(Xid(1)));
    let stalled: Vec<Connection> = (0..40).map(|_| connect(&server)).collect();
    for client in &stalled {
        client.socket().write_all(&frame[..10_000]).unwrap();
    }
    assert_eq!(other.call(&set(0)).unwrap().error, 0);
    assert_eq!(closed(&server), 0);
    for client in &stalled {
        // Sending fails once the connection is reset.
        drop(client.socket().write_all(&frame[10_000..frame.len() - 1]));
    }
    wait_for("the limit", || (closed(&server) >= 9).then_some(()));
    assert_eq!(other.call(&set(0)).unwrap().error, 0);
    assert!(server.log_text().contains("an incomplete request"));
}

#[test]
fn delay_of_a_ping_for_a_lease_renewal_is_no_latency() {
    let (server, _dir) =
        standalone("minSessionTimeout=4000\nmaxSessionTimeout=4000\ntickTime=100\n");
    let mut holders: Vec<Connection> = (0..8).map(|_| connect(&server)).collect();
    for (n, holder) in holders.iter_mut().enumerate() {
        assert_eq!(holder.create(&format!("/{n}"), b"", 1).unwrap().error, 0);
    }
    // The leases permit sending for a fifth of the timeout.
    std::thread::sleep(Duration::from_secs(1));
    word(&server.client, "srst");
    let began = Instant::now();
    for holder in &mut holders {
        assert_eq!(holder.call(&Request::Ping).unwrap().error, 0);
    }
    // Each ping but the first waits 100 ms for the next batch of renewals.
    assert!(began.elapsed() >= Duration::from_millis(600));
    let stats = word(&server.client, "srvr");
    let line = stats
        .lines()
        .find_map(|line| line.strip_prefix("Latency min/avg/max: "));
    let average: f64 = line.unwrap().split('/').nth(1).unwrap().parse().unwrap();
    assert!(average < 50.0, "{stats}");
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
fn stalled_sockets_are_closed_at_the_limit_while_a_reading_client_is_served() {
    let (server, _dir) = standalone(SMALL_BUDGET);
    let mut reader = writer(&server, 12);
    let mut stalled: Vec<Connection> = (0..36).map(|_| connect(&server)).collect();
    for (n, client) in stalled.iter_mut().enumerate() {
        request(client, [n % 12; 20].map(copy));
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
