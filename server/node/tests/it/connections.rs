//! Tests that floods of idle connections on any port do not affect writes, snapshots, probes or other servers.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_testkit::peers::Connection;
use quorate_testkit::pki::Authority;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::ensemble::{configs, leader_of};
use crate::process::{Server, TIMEOUT, free_ports, metric, page, wait_for, write_config};

/// The server's limit of open files: enough for normal operation, but fewer than the connections that the test opens.
const FILES: u32 = 200;

/// Number of idle connections that the test opens to each port.
const FLOOD_SIZE: usize = 220;

fn start_with_few_files(config: &Path) -> Server {
    Server::start_adjusted(config, |peer| peer.open_files_max = Some(FILES))
}

/// Opens up to `FLOOD_SIZE` connections that send nothing. Stops at the first failure to connect.
fn flood(port: u16) -> Vec<TcpStream> {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let connect = |_| TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok();
    (0..FLOOD_SIZE).map_while(connect).collect()
}

/// Returns the `n`th port number in the line of `config` that starts with `key`.
fn port_of(config: &Path, key: &str, n: usize) -> u16 {
    let text = std::fs::read_to_string(config).unwrap();
    let value = text.lines().find_map(|line| line.strip_prefix(key));
    let numbers = value.unwrap().split([':', ';']);
    numbers.filter_map(|n| n.parse().ok()).nth(n).unwrap()
}

fn snapshots(config: &Path) -> usize {
    let files = std::fs::read_dir(config.with_file_name("data/version-2")).unwrap();
    let names = files.map(|file| file.unwrap().file_name());
    names
        .filter(|name| name.to_string_lossy().starts_with("snapshot."))
        .count()
}

/// Writes until the server has written a snapshot.
fn write_for_a_snapshot(client: &mut Connection, config: &Path, what: &str) {
    let before = snapshots(config);
    wait_for(what, || {
        for _ in 0..10 {
            // Flag 2 creates a sequential znode.
            let created = client.create("/n", b"value", 2).unwrap();
            assert_eq!(created.error, 0, "{what}");
        }
        (snapshots(config) > before).then_some(())
    });
}

/// Configures three servers that also listen on the TLS, metrics and observer master ports.
fn configs_with_all_ports(dir: &Path) -> Vec<PathBuf> {
    let authority = Authority::new("authority");
    authority
        .sign("server", 2090)
        .write(&dir.join("server.pem"));
    std::fs::write(dir.join("ca.pem"), &authority.pem).unwrap();
    let configs = configs(dir);
    for config in &configs {
        let [secure, metrics, observers] = free_ports();
        let lines = format!(
            "secureClientPort={secure}\nsecureClientPortAddress=127.0.0.1\n\
             ssl.keyStore.location={0}/server.pem\nssl.trustStore.location={0}/ca.pem\n\
             metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
             metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={metrics}\n\
             observerMasterPort={observers}\nmaxClientCnxns=0\nnio.sessionlessCnxnTimeout=15000\n\
             snapCount=40\nadmin.idleTimeout=5000\n",
            dir.display()
        );
        let mut file = std::fs::OpenOptions::new()
            .append(true)
            .open(config)
            .unwrap();
        file.write_all(lines.as_bytes()).unwrap();
    }
    configs
}

#[test]
fn connection_flood_on_any_port_blocks_no_writes_snapshots_probes_or_peers() {
    let limit = getrlimit(Resource::Nofile);
    let all = Rlimit {
        current: limit.maximum,
        ..limit
    };
    setrlimit(Resource::Nofile, all).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let configs = configs_with_all_ports(dir.path());
    let start = |config: &PathBuf| start_with_few_files(config);
    let mut servers: Vec<Server> = configs.iter().map(start).collect();
    for server in &mut servers {
        server.wait_serving();
    }
    let leader = leader_of(&servers);
    let follower = (leader + 1) % 3;
    let mut client = Connection::connect(&servers[leader].client, None).unwrap();
    let own_line = format!("server.{}=", leader + 1);
    let mut floods = Vec::new();
    for (at, key, n) in [
        (leader, "admin.serverPort=", 0),
        (leader, "metricsProvider.httpPort=", 0),
        (leader, "clientPort=", 0),
        (leader, "secureClientPort=", 0),
        (leader, own_line.as_str(), 0),
        (leader, own_line.as_str(), 1),
        (follower, "observerMasterPort=", 0),
    ] {
        floods.push(flood(port_of(&configs[at], key, n)));
        write_for_a_snapshot(&mut client, &configs[at], key);
        for server in &servers {
            assert!(page(&server.admin, "/livez").contains("200 OK"), "{key}");
        }
        let another = Connection::connect(&servers[at].client, None);
        assert!(another.is_ok_and(|client| !client.refused()), "{key}");
    }
    // A restarted server must be able to rejoin while the leader's quorum and election ports are flooded.
    let last = 3 - leader - follower;
    let peer_floods = [0, 1].map(|n| flood(port_of(&configs[leader], &own_line, n)));
    servers.remove(last).kill();
    servers.insert(last, start(&configs[last]));
    servers[last].wait_serving();
    let reached = |limit: &str| {
        let name = format!("zk_limit_reached_total{{limit=\"{limit}\"}}");
        metric(&servers[leader], &name)
    };
    for limit in ["admin_connections", "peer_connections", "descriptors"] {
        assert!(reached(limit) > 0, "{limit}");
    }
    // The servers must eventually close every idle connection.
    for stream in floods.into_iter().chain(peer_floods).flatten() {
        let at = format!("{stream:?}");
        assert!(ends(stream).0, "{at}");
    }
    for server in servers {
        assert!(server.terminate().success());
    }
}

#[test]
fn client_with_slow_handshake_gets_session_despite_flood_of_later_connections() {
    let dir = tempfile::tempdir().unwrap();
    let [client, admin] = free_ports();
    let lines = "maxClientCnxns=0\nnio.sessionlessCnxnTimeout=60000\n";
    let config = write_config(dir.path(), client, admin, lines);
    let mut server = start_with_few_files(&config);
    server.wait_serving();
    let slow = TcpStream::connect(&server.client).unwrap();
    let _flood = flood(client);
    // Connections are accepted in order, so the server has accepted the whole flood before this session.
    assert!(!Connection::connect(&server.client, None).unwrap().refused());
    assert!(crate::limits::reached(&server, "descriptors") > 100);
    let slow = Connection::open(Box::new(slow), None);
    assert!(!slow.unwrap().refused());
}

/// Reads until EOF or a timeout. Returns whether the server closed the connection, and the received text.
fn ends(mut stream: TcpStream) -> (bool, String) {
    stream.set_read_timeout(Some(TIMEOUT / 3)).unwrap();
    let mut said = Vec::new();
    let outcome = stream.read_to_end(&mut said);
    let ended = outcome.map_or_else(|e| is_disconnect(e.kind()), |_| true);
    (ended, String::from_utf8_lossy(&said).into_owned())
}

/// Whether an I/O error means a closed connection rather than a timeout.
fn is_disconnect(error: ErrorKind) -> bool {
    !matches!(error, ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

#[test]
fn idle_admin_connection_times_out_but_event_stream_stays_open() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "admin.idleTimeout=300\n");
    let connect = || TcpStream::connect(&server.admin).unwrap();
    for (said, answer) in [
        ("", ""),
        ("GET /livez HT", ""),
        ("GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n", "200 OK"),
        (
            "POST /v1/reconfig HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 100\r\n\r\n{",
            "",
        ),
    ] {
        let mut stream = connect();
        stream.write_all(said.as_bytes()).unwrap();
        let (ended, received) = ends(stream);
        assert!(ended, "{said:?}");
        assert!(received.contains(answer), "{said:?}: {received}");
    }
    // A client that sends requests but never reads the responses is disconnected too.
    let mut greedy = connect();
    greedy.set_write_timeout(Some(TIMEOUT / 3)).unwrap();
    let ask = "GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".repeat(100);
    let error = loop {
        if let Err(e) = greedy.write_all(ask.as_bytes()) {
            break e;
        }
    };
    assert!(is_disconnect(error.kind()), "{error}");
    // The event stream stays open, although the interval between its events exceeds the idle timeout.
    let mut stream = connect();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
        .write_all(b"GET /v1/overview/stream HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        .unwrap();
    let mut received = Vec::new();
    let mut buf = [0; 4096];
    while String::from_utf8_lossy(&received)
        .matches("event: overview")
        .count()
        < 3
    {
        let len = stream.read(&mut buf).unwrap();
        assert_ne!(len, 0, "{}", String::from_utf8_lossy(&received));
        received.extend_from_slice(&buf[..len]);
    }
}

#[test]
fn rejected_connections_are_logged_as_summary() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "maxClientCnxns=1\n");
    let _only = Connection::connect(&server.client, None).unwrap();
    for _ in 0..3000 {
        drop(TcpStream::connect(&server.client).unwrap());
    }
    wait_for("all of them", || {
        (metric(&server, "connection_rejected") == 3000).then_some(())
    });
    let reported = || {
        let log = server.log_text();
        let lines = log
            .lines()
            .filter(|line| line.contains("too many connections"));
        let count = |line: &str| {
            let (_, sum) = line.split_once("too many connections: ")?;
            let count = sum.split(' ').next()?.parse::<u64>().ok()?;
            assert!(sum.ends_with(", from 127.0.0.1"), "{line}");
            Some(count)
        };
        lines
            .map(|line| count(line).unwrap_or(1))
            .collect::<Vec<_>>()
    };
    let lines = wait_for("the sum", || {
        Some(reported()).filter(|counts| counts.iter().sum::<u64>() == 3000)
    });
    assert_eq!(lines[0], 1, "the first is reported at once");
    assert!(lines.len() < 20, "{lines:?}");
}
