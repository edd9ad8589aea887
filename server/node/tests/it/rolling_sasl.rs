//! Tests Apache's procedure for turning on SASL between servers with rolling restarts.

use std::fs::{self, OpenOptions};
use std::io::Write;

use quorate_testkit::peers::Connection;

use crate::ensemble::{configs, start_all, wait_equal};
use crate::process::Server;

/// Enables quorum SASL in three rolling restarts that begin with the server at index `first`. Every restarted server must
/// accept a write.
fn turn_on_sasl(first: usize) {
    let dir = tempfile::tempdir().unwrap();
    let jaas = dir.path().join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let logins = format!(
        "QuorumServer {{ {module} user_a=\"b\"; }};\nQuorumLearner {{ {module} username=\"a\" password=\"b\"; }};\n"
    );
    fs::write(&jaas, logins).unwrap();
    let mut configs = configs(dir.path());
    configs.rotate_left(first);
    let mut servers = start_all(&configs);
    let jaas = jaas.display();
    let steps = [
        &format!("quorum.auth.enableSasl=true\njava.security.auth.login.config={jaas}"),
        "quorum.auth.learnerRequireSasl=true",
        "quorum.auth.serverRequireSasl=true",
    ];
    for (step, lines) in steps.into_iter().enumerate() {
        for (index, config) in configs.iter().enumerate() {
            let mut file = OpenOptions::new().append(true).open(config).unwrap();
            assert!(servers.remove(0).terminate().success());
            writeln!(file, "{lines}").unwrap();
            let mut server = Server::start(config);
            server.wait_serving();
            let mut client = Connection::connect(&server.client, None).unwrap();
            let path = format!("/{step}-{index}");
            assert_eq!(client.create(&path, b"", 0).unwrap().error, 0);
            servers.push(server);
            wait_equal(&servers);
        }
    }
}

#[test]
fn sasl_is_turned_on_beginning_with_the_lowest_id() {
    turn_on_sasl(0);
}

#[test]
fn sasl_is_turned_on_beginning_with_the_middle_id() {
    turn_on_sasl(1);
}

#[test]
fn sasl_is_turned_on_beginning_with_the_highest_id() {
    turn_on_sasl(2);
}
