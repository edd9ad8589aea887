//! Tests the documented differences from Apache ZooKeeper in `reconfig` without `reconfigEnabled`, and in the dynamic
//! configuration file.

use std::path::Path;

use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::Ports;
use quorate_testkit::peers::config::{self, Role};
use zk_wire::client::Request;
use zk_wire::client::request::ReconfigRequest;

use crate::process::{Server, run_refused, wait_for};

const NO_AUTH: i32 = -102;

/// Starts a one-server ensemble with `lines`. Also returns a reconfig request that adds an observer, which is never started.
fn one_of_one(dir: &Path, lines: &str) -> (Server, Request) {
    let (ports, other) = (Ports::free().unwrap(), Ports::free().unwrap());
    let lines = format!("standaloneEnabled=false\n{}\n{lines}", ports.member_line(1));
    let config = config::write_member(dir, 1, ports, &lines).unwrap();
    let mut server = Server::start(&config);
    server.wait_serving();
    let observer = other.member_line(2).with_role(Role::Observer);
    let joins = Request::Reconfig(ReconfigRequest {
        joining: Some(format!("{observer};{}", other.client)),
        leaving: None,
        new_members: None,
        from_config: -1,
    });
    (server, joins)
}

#[test]
fn reconfig_is_enabled_by_default_but_needs_write_permission_on_config_node() {
    let dir = tempfile::tempdir().unwrap();
    let (server, joins) = one_of_one(dir.path(), "");
    let mut client = Connection::connect(&server.client, None).unwrap();
    let config = client.get("/zookeeper/config").unwrap().unwrap();
    assert!(config.ends_with(b"\nversion=0"), "{config:?}");
    assert_eq!(client.call(&joins).unwrap().error, NO_AUTH);
}

#[test]
fn hand_edited_dynamic_config_fails_startup_and_error_names_file() {
    let dir = tempfile::tempdir().unwrap();
    let (server, joins) = one_of_one(dir.path(), "skipACL=yes\nreconfigEnabled=true\n");
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.call(&joins).unwrap().error, 0);
    let config = dir.path().join("zoo.cfg");
    let file = wait_for("the list of members", || {
        let text = std::fs::read_to_string(&config).ok()?;
        let file = text
            .lines()
            .find_map(|l| l.strip_prefix("dynamicConfigFile="));
        // The first file is that of the initial members.
        let is_changed =
            |file: &&str| std::fs::read_to_string(file).is_ok_and(|text| text.contains("server.2"));
        file.filter(is_changed).map(str::to_owned)
    });
    server.kill();
    let good = std::fs::read_to_string(&file).unwrap();
    let lines: Vec<&str> = good.lines().collect();
    assert_eq!(lines.len(), 2, "{good}");
    for bad in [
        lines[0].to_owned(),
        good.replace(":observer", ":participant"),
    ] {
        std::fs::write(&file, &bad).unwrap();
        let output = run_refused(&config, &[]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{bad}: {said}");
        for part in [&*file, "copy the file from another member"] {
            assert!(said.contains(part), "{bad}: {said}");
        }
    }
    std::fs::write(&file, good).unwrap();
    Server::start(&config).wait_serving();
}
