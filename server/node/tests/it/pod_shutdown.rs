//! Tests the delay between the shutdown of a pod's server and the exit of its process.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::MemberLine;
use rustix::process::Signal;

use crate::ensemble::{configs, initialize, start_all};
use crate::process::{Server, free_ports, wait_for, write_config};

/// The variables of the pod whose server has the id 1.
const POD: [(&str, &str); 3] = [
    ("QUORATE_POD_NAME", "zoo-0"),
    ("QUORATE_ID_BASE", "1"),
    ("KUBERNETES_SERVICE_HOST", "127.0.0.1"),
];

fn is_refused(address: &str) -> bool {
    TcpStream::connect(address).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// Stops the server, and returns whether it has announced a delay of its exit.
fn announces_delay(server: Server) -> bool {
    let log = server.log.clone();
    assert!(server.terminate().success());
    std::fs::read_to_string(log).unwrap().contains("exiting in")
}

#[test]
fn pod_releases_its_ports_and_data_while_it_delays_its_exit() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    initialize(&configs[1..]);
    let _others = start_all(&configs[1..]);
    let mut pod = Server::start_with(&configs[0], &POD);
    pod.wait_serving();
    let client = Connection::connect(&pod.client, None).unwrap();

    let signalled = Instant::now();
    pod.signal(Signal::TERM);
    assert!(client.ends());
    wait_for("closed ports", || {
        let is_closed = is_refused(&pod.client) && is_refused(&pod.admin);
        (is_closed && pod.log_text().contains("exiting in")).then_some(())
    });
    let mut replacement = Server::start_with(&configs[0], &POD);
    replacement.wait_serving();
    assert!(!replacement.log_text().contains("waiting up to"));

    assert!(pod.terminate().success());
    assert!(signalled.elapsed() >= Duration::from_secs(5));
}

#[test]
fn pod_of_the_only_voter_does_not_delay_its_exit() {
    let dir = tempfile::tempdir().unwrap();
    let [client, admin, quorum, election] = free_ports();
    let member = MemberLine::new(1, quorum, election);
    let lines = format!("standaloneEnabled=false\n{member}\n");
    let mut pod = Server::start_with(&write_config(dir.path(), client, admin, &lines), &POD);
    pod.wait_serving();
    assert!(!announces_delay(pod));
}

#[test]
fn server_outside_a_pod_does_not_delay_its_exit() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = start_all(&configs(dir.path()));
    assert!(!announces_delay(servers.remove(0)));
}

#[test]
fn pod_name_outside_kubernetes_does_not_delay_the_exit() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    initialize(&configs[1..]);
    let _others = start_all(&configs[1..]);
    let mut server = Server::start_with(&configs[0], &POD[..2]);
    server.wait_serving();
    assert!(!announces_delay(server));
}
