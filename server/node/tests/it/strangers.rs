//! Tests that a server joins only its own ensemble, and that an ensemble admits only its own servers.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_admin::commands::RECONFIG_PATH;
use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::{Ports, write_member};
use quorate_testkit::pki::Authority;
use serde_json::json;

use crate::ensemble::{configs, initialize, start_all};
use crate::process::{Server, quorate, wait_for};
use crate::sites::world::{create, has, post};

const OLD_SECRET: &str = "0123456789abcdef-old\n";
const NEW_SECRET: &str = "0123456789abcdef-new\n";

/// Server 1, which is an ensemble by itself, and server 2, which lists both.
struct Pair {
    dir: tempfile::TempDir,
    ports: [Ports; 2],
}

impl Pair {
    fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            ports: [(); 2].map(|()| Ports::free().unwrap()),
        }
    }

    fn line(&self, id: u8) -> String {
        let ports = self.ports[usize::from(id - 1)];
        (ports.member_line(id).with_client_port(ports.client)).to_string()
    }

    fn home(&self, id: u8) -> PathBuf {
        self.dir.path().join(format!("s{id}"))
    }

    fn start(&self, id: u8, extra: &str) -> Server {
        let members: String = (1..=id).map(|id| self.line(id) + "\n").collect();
        let file = self.home(id).join("members");
        let lines = format!(
            "{members}reconfigEnabled=true\nstandaloneEnabled=false\nquorate.members.file={}\n{extra}\n",
            file.display()
        );
        let ports = self.ports[usize::from(id - 1)];
        Server::start(&write_member(&self.home(id), id, ports, &lines).unwrap())
    }

    /// Starts server 1, and creates `/private`.
    fn lead(&self, extra: &str) -> Server {
        let mut leader = self.start(1, extra);
        leader.wait_serving();
        create(&leader, "/private");
        leader
    }

    /// Writes the secret file of the server `id`, and returns its setting.
    fn secret(&self, id: u8, content: &str) -> String {
        let file = self.dir.path().join(format!("secret{id}"));
        fs::write(&file, content).unwrap();
        format!("quorate.secretFile={}", file.display())
    }
}

/// Waits until the log and the status of `server` report a refusal with `part`.
fn wait_refusal(server: &Server, part: &str) {
    wait_for(part, || {
        let failures = server.status()?["peerFailures"].to_string();
        (failures.contains(part) && server.log_text().contains(part)).then_some(())
    });
}

fn assert_empty(server: &Server) {
    let status = server.status().unwrap();
    assert_eq!(
        (&status["serving"], &status["zxidLogged"]),
        (&json!(false), &json!("0x0"))
    );
}

fn check(config: &Path) -> String {
    let output = quorate().args(["serve", "--check"]).arg(config).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[test]
fn unlisted_server_has_data_only_while_a_reconfiguration_lists_it() {
    let pair = Pair::new();
    let leader = pair.lead("");
    let mut holder = Connection::connect(&leader.client, None).unwrap();
    let mut newcomer = pair.start(2, "");
    wait_refusal(&leader, "a server on 127.0.0.1: server 2 is no member");
    wait_refusal(&newcomer, "quorate members add");
    assert_empty(&newcomer);

    let epoch = leader.status().unwrap()["epoch"].clone();
    let (code, reply) = post(&leader, RECONFIG_PATH, &json!({"joining": [pair.line(2)]}));
    assert_eq!(code, 200, "{reply}");
    assert_eq!(newcomer.wait_serving()["epoch"], epoch);
    assert!(has(&newcomer, "/private"));
    assert_eq!(holder.create("/two-voters", b"", 0).unwrap().error, 0);

    assert_eq!(
        post(&leader, RECONFIG_PATH, &json!({"leaving": [2]})).0,
        200
    );
    wait_for("the end of its service", || {
        (newcomer.status()?["serving"] == false).then_some(())
    });
}

#[test]
fn setting_admits_unlisted_servers_and_the_check_names_it_while_one_is_connected() {
    let pair = Pair::new();
    let setting = "quorate.admitUnlistedServers=true";
    let _leader = pair.lead(setting);
    let config = pair.home(1).join("zoo.cfg");
    let without = pair.home(1).join("default.cfg");
    fs::write(
        &without,
        fs::read_to_string(&config).unwrap().replace(setting, ""),
    )
    .unwrap();
    assert!(!check(&without).contains(setting));
    let mut newcomer = pair.start(2, "");
    newcomer.wait_serving();
    assert!(has(&newcomer, "/private"));
    if cfg!(target_os = "linux") {
        assert!(check(&without).contains(setting));
    }
    assert!(!check(&config).contains("does not list"));
}

#[test]
fn only_the_secret_admits_a_server_and_it_changes_without_a_restart() {
    let pair = Pair::new();
    let leader = pair.lead(&pair.secret(1, OLD_SECRET));
    let stranger = pair.start(2, "");
    wait_refusal(&leader, "does not use TLS");
    assert_empty(&stranger);
    stranger.kill();

    let mut newcomer = pair.start(2, &pair.secret(2, NEW_SECRET));
    wait_refusal(&newcomer, "quorate.secretFile");
    assert_empty(&newcomer);
    pair.secret(1, &[OLD_SECRET, NEW_SECRET].concat());
    pair.secret(2, &[NEW_SECRET, OLD_SECRET].concat());
    newcomer.wait_serving();
    assert!(has(&newcomer, "/private"));
}

#[test]
fn certificate_of_a_client_admits_neither_an_unlisted_server_nor_a_member() {
    let (pair, authority) = (Pair::new(), Authority::new("authority"));
    let trusted = pair.dir.path().join("ca.pem");
    fs::write(&trusted, &authority.pem).unwrap();
    let tls = |host: &str| {
        let keys = pair.dir.path().join(format!("{host}.pem"));
        authority.sign_for(host, host, 2090).write(&keys);
        format!(
            "sslQuorum=true\nssl.quorum.clientHostnameVerification=false\nssl.quorum.keyStore.location={}\n\
             ssl.quorum.trustStore.location={}",
            keys.display(),
            trusted.display()
        )
    };
    let leader = pair.lead(&tls("127.0.0.1"));
    let client = pair.start(2, &tls("application"));
    wait_refusal(&leader, "server 2 is no member");
    let observer = pair.line(2).replace(';', ":observer;");
    assert_eq!(
        post(&leader, RECONFIG_PATH, &json!({"joining": [observer]})).0,
        200
    );
    wait_refusal(&leader, "not valid for that member's host 127.0.0.1");
    assert_empty(&client);
}

#[test]
fn server_with_another_ensemble_id_is_refused_even_if_unlisted_ones_are_admitted() {
    let pair = Pair::new();
    let leader = pair.lead("quorate.ensembleId=shop\nquorate.admitUnlistedServers=true");
    let neighbour = pair.start(2, "quorate.ensembleId=store");
    wait_refusal(&leader, "server 2 has another quorate.ensembleId");
    wait_refusal(&neighbour, "server 1 has another quorate.ensembleId");
    assert_empty(&neighbour);
}

#[test]
fn majority_of_empty_servers_starts_only_with_the_file_that_its_log_names() {
    let dir = tempfile::tempdir().unwrap();
    let configs = &configs(dir.path())[..2];
    let servers: Vec<_> = configs.iter().map(|config| Server::start(config)).collect();
    for server in servers {
        wait_for("the advice", || {
            let log = server.log_text();
            (log.contains("start server 3") && log.contains("`initialize`")).then_some(())
        });
        assert_empty(&server);
    }
    initialize(configs);
    start_all(configs);
}
