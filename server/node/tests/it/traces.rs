//! Tests the request spans that a server exports to a trace collector.

use std::time::Duration;

use quorate_testkit::peers::Connection;
use quorate_tracing_setup::testing::{Span, TestCollector};
use rustix::process::Signal;
use tokio::runtime::Runtime;

use crate::ensemble::{configs, leader_of, start_all};
use crate::process::{Server, free_ports, metric, run_refused, wait_for, write_config};

const SOON: Duration = Duration::from_secs(30);

/// Returns the sorted names of the child spans of `whole`.
fn parts<'a>(spans: &'a [Span], whole: &Span) -> Vec<&'a str> {
    let parts = spans.iter().filter(|span| span.parent == whole.id);
    let mut names: Vec<&str> = parts.map(|span| span.name.as_str()).collect();
    names.sort_unstable();
    names
}

fn of<'a>(spans: &'a [Span], name: &str) -> Option<&'a Span> {
    spans.iter().find(|span| span.name == name)
}

#[test]
fn follower_exports_stage_spans_for_write_but_not_for_read() {
    let runtime = Runtime::new().unwrap();
    let collector = runtime.block_on(TestCollector::start()).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let lines = format!(
        "quorate.traces.endpoint=http://{}\nquorate.traces.ratio=1\nquorate.zone=a\n",
        collector.address()
    );
    let configs = configs(dir.path());
    for config in &configs {
        let text = std::fs::read_to_string(config).unwrap();
        std::fs::write(config, text + &lines).unwrap();
    }
    let servers = start_all(&configs);
    let leader = leader_of(&servers);
    let follower = (leader + 1) % 3;
    // With the other follower paused, a commit needs the traced follower's log write, so its `log` span ends within the
    // request.
    servers[(leader + 2) % 3].signal(Signal::STOP);
    let mut client = Connection::connect(&servers[follower].client, None).unwrap();
    let created = client.create("/orders", b"v", 0).unwrap();
    assert_eq!(created.error, 0);
    assert_eq!(client.get("/none").unwrap(), Err(-101));

    let wanted = |spans: &[Span]| {
        let write = of(spans, "create").is_some_and(|span| parts(spans, span).len() >= 3);
        write && of(spans, "getData").is_some()
    };
    let spans = runtime
        .block_on(collector.wait_until(SOON, wanted))
        .unwrap();
    let (write, read) = (
        of(&spans, "create").unwrap(),
        of(&spans, "getData").unwrap(),
    );
    let without_holds = |span| {
        let mut parts = parts(&spans, span);
        parts.retain(|name| *name != "held");
        parts
    };
    assert_eq!(without_holds(write), ["commit", "log", "propose"]);
    assert!(without_holds(read).is_empty());
    for part in spans.iter().filter(|span| span.parent == write.id) {
        assert_eq!(part.trace, write.trace);
        let within = part.time.0 >= write.time.0 && part.time.1 <= write.time.1;
        assert!(within, "{part:?} is no part of {write:?}");
    }
    assert_eq!(write.attributes["zookeeper.path"], "/orders");
    assert_eq!(
        write.attributes["zookeeper.zxid"],
        format!("0x{:x}", created.zxid)
    );
    assert_eq!(read.attributes["error.type"], "NoNode");
    assert_eq!(read.kind, 2);
    assert_eq!(write.resource["service.name"], "quorate");
    let id = (follower + 1).to_string();
    assert_eq!(write.resource["zookeeper.server_id"], id);
    assert_eq!(write.resource["cloud.availability_zone"], "a");
    assert!(metric(&servers[follower], "zk_traced_requests_total") >= 2);
}

#[test]
fn unreachable_collector_is_logged_and_does_not_fail_requests() {
    let dir = tempfile::tempdir().unwrap();
    let [client, admin, nobody] = free_ports();
    let lines =
        format!("quorate.traces.endpoint=http://127.0.0.1:{nobody}\nquorate.traces.ratio=1\n");
    let mut server = Server::start(&write_config(dir.path(), client, admin, &lines));
    server.wait_serving();
    let mut client = Connection::connect(&server.client, None).unwrap();
    for n in 0..100 {
        let made = client.create(&format!("/n{n}"), b"", 0).unwrap();
        assert_eq!(made.error, 0);
    }
    wait_for("a line about the collector", || {
        let log = server.log_text();
        log.contains("cannot send traces to the collector")
            .then_some(())
    });
    assert!(server.terminate().success());
}

#[test]
fn invalid_collector_ca_file_fails_startup() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ca.pem");
    std::fs::write(&file, "nothing").unwrap();
    let lines = format!(
        "quorate.traces.endpoint=https://127.0.0.1:1\nquorate.traces.caFile={}\n",
        file.display()
    );
    let [client, admin] = free_ports();
    let output = run_refused(&write_config(dir.path(), client, admin, &lines), &[]);
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8_lossy(&output.stderr);
    for expected in ["ca.pem", "certificates in PEM", "quorate.traces.endpoint"] {
        assert!(said.contains(expected), "{said}");
    }
}
