//! Tests the delay between the shutdown of a pod's server and the exit of its process.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::process::{Server, free_ports, wait_for, write_config};
use crate::raw_client::Client;

fn is_refused(address: &str) -> bool {
    TcpStream::connect(address).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

#[test]
fn pod_releases_its_ports_and_data_five_seconds_before_it_exits() {
    let dir = tempfile::tempdir().unwrap();
    let [client, admin] = free_ports();
    let config = write_config(dir.path(), client, admin, "");
    let variables = [("QUORATE_POD_NAME", "zoo-0"), ("QUORATE_ID_BASE", "1")];
    let mut pod = Server::start_with(&config, &variables);
    pod.wait_serving();
    let mut client = Client::connect(&pod.client, None).unwrap();
    assert_eq!(client.create("/kept", b"v", 0).unwrap().error, 0);

    let signalled = Instant::now();
    pod.signal(Signal::TERM);
    assert!(client.ends());
    wait_for("closed ports", || {
        (is_refused(&pod.client) && is_refused(&pod.admin)).then_some(())
    });
    // Pausing fails if the process has exited, and keeps it alive however long the next start takes.
    pod.signal(Signal::STOP);
    let mut replacement = Server::start_with(&config, &variables);
    replacement.wait_serving();
    let mut client = Client::connect(&replacement.client, None).unwrap();
    assert_eq!(client.get("/kept").unwrap().unwrap(), &b"v"[..]);

    pod.signal(Signal::CONT);
    assert!(pod.terminate().success());
    assert!(signalled.elapsed() >= Duration::from_secs(5));
}

#[test]
fn server_outside_a_pod_does_not_delay_its_exit() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    let log = server.log.clone();
    assert!(server.terminate().success());
    let log = std::fs::read_to_string(log).unwrap();
    assert!(log.trim_end().ends_with("stopped"), "{log}");
}
