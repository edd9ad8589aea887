//! Tests backward compatibility with the data directory, routes and metrics of the released server, as recorded in
//! `e2e/released`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use quorate_testkit::peers::Connection;
use serde_json::Value;

use crate::ensemble::{configs, leader_of, wait_equal};
use crate::metrics::MetricsScrape;
use crate::process::{Server, ask, page, quorate, wait_for};

fn released(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../e2e/released")
        .join(name)
}

fn recorded(name: &str) -> String {
    fs::read_to_string(released(name)).unwrap()
}

/// Starts three servers, each from a copy of the released version's data directory.
fn start(dir: &Path) -> Vec<Server> {
    let configs = configs(dir);
    let identity = configs[0].with_file_name("data/quorate.identity");
    fs::copy(released("data/quorate.identity"), identity).unwrap();
    let mut servers = Vec::new();
    for config in &configs {
        let files = config.with_file_name("data/version-2");
        fs::create_dir(&files).unwrap();
        for file in fs::read_dir(released("data/version-2")).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), files.join(file.file_name())).unwrap();
        }
        let lines = "extendedTypesEnabled=true\nquorate.ensembleId=released\nsnapCount=24\n";
        fs::write(config, fs::read_to_string(config).unwrap() + lines).unwrap();
        servers.push(Server::start(config));
    }
    for server in &mut servers {
        assert_eq!(server.wait_serving()["history"], "whole");
    }
    servers
}

/// The results of commands in the output of `quorate cli --json`.
fn results(output: &str) -> Vec<Value> {
    let lines = output.lines().map(|line| line.parse::<Value>().unwrap());
    lines.filter(|line| line.get("event").is_none()).collect()
}

#[test]
fn data_directory_of_earlier_release_loads_and_returns_recorded_read_results() {
    let dir = tempfile::tempdir().unwrap();
    let servers = start(dir.path());
    let expected = results(&recorded("answers.jsonl"));
    assert_eq!(expected.len(), recorded("reads.txt").lines().count());
    for server in &servers {
        let output = quorate()
            .args(["cli", "--json", "-server", &server.client])
            .stdin(File::open(released("reads.txt")).unwrap())
            .output()
            .unwrap();
        assert_eq!(
            results(&String::from_utf8(output.stdout).unwrap()),
            expected
        );
    }
    let mut client = Connection::connect(&servers[0].client, None).unwrap();
    let sequential = 2;
    client
        .create("/first/container/n-", b"two", sequential)
        .unwrap();
    let next = client.get("/first/container/n-0000000001").unwrap();
    assert_eq!(next.unwrap(), "two");
    wait_equal(&servers);
}

#[test]
fn admin_routes_json_fields_and_metrics_of_earlier_release_are_still_served() {
    let dir = tempfile::tempdir().unwrap();
    let servers = start(dir.path());
    let leader = &servers[leader_of(&servers)];
    let mut client = Connection::connect(&leader.client, None).unwrap();
    assert_eq!(client.create("/a", b"v", 0).unwrap().error, 0);
    for line in recorded("routes.txt").lines() {
        let mut words = line.split(' ');
        let route = words.next().unwrap();
        // This read keeps the session alive, because some of the checked fields describe a session.
        client.get("/a").unwrap().unwrap();
        let answer = page(&leader.admin, route);
        assert!(answer.starts_with("HTTP/1.1 200 "), "{route}: {answer}");
        let (_, body) = answer.split_once("\r\n\r\n").unwrap();
        for field in words {
            let body: Value = body.parse().unwrap();
            assert!(body.pointer(field).is_some(), "{route} lacks {field}");
        }
    }
    let shown = wait_for("the free space on the disk", || {
        Some(MetricsScrape::by(leader)).filter(|shown| shown.has("zk_disk_free_bytes"))
    });
    for line in recorded("metrics.txt").lines() {
        let (name, kind) = line.split_once(' ').unwrap();
        assert_eq!(
            shown.types.get(name).map(String::as_str),
            Some(kind),
            "{name}"
        );
    }
}

#[test]
fn renamed_admin_routes_fields_and_parameters_are_served_under_old_and_new_names() {
    let dir = tempfile::tempdir().unwrap();
    let servers = start(dir.path());
    let admin = &servers[leader_of(&servers)].admin;
    let answer = page(admin, "/v1/overview");
    let overview: Value = answer.split_once("\r\n\r\n").unwrap().1.parse().unwrap();
    assert!(overview["topClients"]["byPackets"].is_array(), "{overview}");
    assert_eq!(overview["topClients"], overview["talkers"]);
    let id = overview["status"]["instanceId"].as_str().unwrap();
    assert_eq!(overview["status"]["life"], id);
    for route in [
        "/v1/bootstrap?ensembleId=released",
        "/v1/form?ensembleId=released",
        "/v1/migration?action=vote",
    ] {
        for (instance, is_stale) in [
            (format!("instanceId={id}"), false),
            (format!("life={id}"), false),
            (format!("instanceId={id}&life={id}"), false),
            ("instanceId=other".to_owned(), true),
            ("life=other".to_owned(), true),
            (format!("instanceId={id}&life=other"), true),
        ] {
            let path = format!("{route}&{instance}");
            let answer = ask(admin, "POST", &path, "Accept: */*");
            let is_handled = answer.starts_with("HTTP/1.1 409 ")
                || answer.ends_with(r#"{"bootstrapped":true,"formed":true}"#);
            assert!(is_handled, "{path}: {answer}");
            assert_eq!(
                answer.contains("has restarted"),
                is_stale,
                "{path}: {answer}"
            );
        }
    }
}
