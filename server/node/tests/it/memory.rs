//! Tests the server-wide limits on the memory that clients occupy with watches and sessions.

use quorate_testkit::peers::Connection;
use zk_wire::client::Request;

use crate::ensemble::{configs, leader_of, start_all, wait_equal};
use crate::limits::reached;
use crate::process::{Server, page, standalone, wait_for};

const NO_NODE: i32 = -101;

/// The error code `OPERATIONTIMEOUT`, returned when a limit is reached.
const REFUSED: i32 = -7;

fn watch(path: &str) -> Request {
    Request::Exists {
        path: path.into(),
        watch: true,
    }
}

#[test]
fn watch_over_memory_limit_is_rejected_and_session_survives() {
    let (server, _dir) = standalone("quorate.watches.bytesMax=2000000\n");
    let mut client = Connection::connect(&server.client, None).unwrap();
    let [first, second, third] = ["a", "b", "c"].map(|name| format!("/{}", name.repeat(900_000)));
    for path in [&first, &second] {
        assert_eq!(client.call(&watch(path)).unwrap().error, NO_NODE);
    }
    assert_eq!(client.call(&watch(&third)).unwrap().error, REFUSED);
    assert_eq!(reached(&server, "watches_bytes"), 1);
    assert_eq!(client.create("/a", b"", 0).unwrap().error, 0);
    let mut other = Connection::connect(&server.client, None).unwrap();
    assert_eq!(other.call(&watch(&third)).unwrap().error, REFUSED);
    drop(client);
    wait_for("room for a watch", || {
        (other.call(&watch(&third)).unwrap().error == NO_NODE).then_some(())
    });
}

#[test]
fn new_session_over_limit_is_rejected_but_existing_session_reconnects() {
    let (server, _dir) = standalone("quorate.sessions.max=2\n");
    let first = Connection::connect(&server.client, None).unwrap();
    let _second = Connection::connect(&server.client, None).unwrap();
    assert!(Connection::connect(&server.client, None).is_err());
    assert_eq!(reached(&server, "sessions"), 1);
    let back = Connection::connect(&server.client, Some(&first.session)).unwrap();
    assert_eq!(back.session.session, first.session.session);
}

/// Returns the resident memory of a server in MiB.
fn resident(server: &Server) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = status.lines().find_map(|l| l.strip_prefix("VmRSS:"));
    let kib = line.unwrap().trim().strip_suffix("kB").unwrap();
    kib.trim().parse::<u64>().unwrap() / 1024
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn watch_memory_is_released_after_client_disconnects() {
    let (server, _dir) = standalone("");
    let mut client = Connection::connect(&server.client, None).unwrap();
    let before = resident(&server);
    for n in 0..100 {
        let path = format!("/{}{n}", "x".repeat(900_000));
        assert_eq!(client.call(&watch(&path)).unwrap().error, NO_NODE);
    }
    assert!(resident(&server) > before + 80);
    drop(client);
    wait_for("the memory of a hundred watches", || {
        (resident(&server) < before + 20).then_some(())
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn resident_memory_stays_bounded_over_6000_small_sequential_writes() {
    // Use tmpfs, because 6,000 fsyncs on a disk would make the test slow.
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let configs = configs(dir.path());
    let servers = start_all(&configs);
    let follower = &servers[(leader_of(&servers) + 1) % servers.len()];
    let mut client = Connection::connect(&follower.client, None).unwrap();
    let before: Vec<u64> = servers.iter().map(resident).collect();
    // If each write retained a 4 KiB page, memory would grow by 23 MiB.
    for n in 0..6_000 {
        assert_eq!(
            client.create(&format!("/{n}"), b"data", 0).unwrap().error,
            0
        );
    }
    wait_equal(&servers);
    for (server, before) in servers.iter().zip(before) {
        let after = resident(server);
        assert!(after < before + 15, "from {before} to {after} MiB");
    }
}

#[test]
fn long_namespace_names_are_truncated_in_metric_labels() {
    let (server, _dir) = standalone("");
    let mut client = Connection::connect(&server.client, None).unwrap();
    for name in ["a", "b", "c"] {
        let path = format!("/{}", name.repeat(900_000));
        assert_eq!(client.create(&path, b"", 0).unwrap().error, 0);
        assert_eq!(client.get(&path).unwrap().unwrap(), b"".as_slice());
    }
    let page = page(&server.admin, "/metrics");
    assert!(page.len() < 200_000, "{} bytes", page.len());
    let written = "write_per_namespace_count{key=\"";
    let all = page.lines().filter(|line| line.starts_with(written));
    assert_eq!(all.filter(|line| line.contains('~')).count(), 3);
}
