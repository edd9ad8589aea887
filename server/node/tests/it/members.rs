//! Tests `quorate members`, and the problems that a server reports about its list of members.

use std::fs;
use std::path::PathBuf;

use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::{Ports, write_member};
use serde_json::json;

use crate::ensemble::{leader_of, start_all, stop_all};
use crate::process::{Server, ask, quorate, wait_for};

/// Five machines, whose files are written from a template.
struct Machines {
    dir: tempfile::TempDir,
    ports: [Ports; 5],
}

impl Machines {
    fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            ports: [(); 5].map(|()| Ports::free().unwrap()),
        }
    }

    fn line(&self, id: u8) -> String {
        let ports = self.ports[usize::from(id) - 1];
        ports
            .member_line(id)
            .with_client_port(ports.client)
            .to_string()
    }

    /// Writes the `zoo.cfg` of server `id` with the members from 1 to `count`.
    fn configure(&self, id: u8, count: u8) -> PathBuf {
        let admin_ports = (1..)
            .zip(&self.ports)
            .map(|(id, ports)| format!("quorate.site.adminPort.{id}={}", ports.admin));
        let lines: Vec<String> = (1..=count)
            .map(|id| self.line(id))
            .chain(admin_ports)
            .collect();
        let extra = format!("standaloneEnabled=false\n{}\n", lines.join("\n"));
        let home = self.dir.path().join(format!("s{id}"));
        write_member(&home, id, self.ports[usize::from(id) - 1], &extra).unwrap()
    }

    fn start(&self, count: u8) -> Vec<Server> {
        start_all(&Vec::from_iter(
            (1..=count).map(|id| self.configure(id, count)),
        ))
    }
}

/// Runs a command beside `server`, and returns its output as an error if it fails.
fn run(server: &Server, words: &[&str]) -> Result<String, String> {
    let output = quorate()
        .args(words)
        .args(["--admin", &server.admin])
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    match output.status.success() {
        true => Ok(text),
        false => Err(text),
    }
}

fn assert_writes(server: &Server, path: &str) {
    wait_for("a write", || {
        let mut client = Connection::connect(&server.client, None).ok()?;
        client.create(path, b"", 0).ok()?;
        client.get(path).ok()?.ok()
    });
}

#[test]
fn ensemble_grows_from_one_voter_to_three_and_loses_its_leader_by_commands() {
    let machines = Machines::new();
    let mut servers = machines.start(1);
    assert_writes(&servers[0], "/one");
    servers.push(Server::start(&machines.configure(2, 2)));
    run(&servers[0], &["members", "add", &machines.line(2)]).unwrap();
    assert_eq!(
        servers[1].status().unwrap()["config"]["voters"],
        json!([1, 2])
    );

    // A server that does not run gets no vote, and the same command continues once it runs.
    let (follower, third) = (1 - leader_of(&servers), machines.line(3));
    let said = run(
        &servers[follower],
        &["members", "add", &third, "--timeout", "1"],
    )
    .unwrap_err();
    assert!(said.contains("run this command again"), "{said}");
    let config = servers[follower].status().unwrap()["config"].take();
    assert_eq!(
        [&config["voters"], &config["observers"]],
        [&json!([1, 2]), &json!([3])]
    );
    servers.push(Server::start(&machines.configure(3, 3)));
    for _ in 0..2 {
        let said = run(&servers[follower], &["members", "add", &third]).unwrap();
        assert!(
            said.ends_with("Server 3 is a voter, and in sync\n"),
            "{said}"
        );
    }

    let leader = leader_of(&servers);
    let (id, removed) = ((leader + 1).to_string(), servers.remove(leader));
    let said = run(&removed, &["members", "remove", &id]).unwrap_err();
    assert!(said.contains("another member"), "{said}");
    run(&servers[0], &["members", "remove", &id]).unwrap();
    removed.kill();
    assert_writes(&servers[0], "/two");
    let voters = servers[0].status().unwrap()["config"]["voters"].take();
    assert_eq!(voters.as_array().unwrap().len(), 2);
}

#[test]
fn removed_server_restarts_without_a_vote_and_can_be_added_again() {
    let machines = Machines::new();
    let config = machines.configure(3, 3);
    let file = config.with_file_name("members");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(
        &config,
        format!("{text}quorate.members.file={}\n", file.display()),
    )
    .unwrap();
    let configs = [machines.configure(1, 3), machines.configure(2, 3), config];
    let mut servers = start_all(&configs);
    run(&servers[0], &["members", "remove", "3"]).unwrap();
    wait_for("the list without server 3", || {
        let stored = std::fs::read_to_string(&file).ok();
        stored.filter(|text| !text.contains("server.3"))
    });
    servers.remove(2).kill();
    let _restarted = Server::start(&configs[2]);
    let said = run(&servers[0], &["members", "add", &machines.line(3)]).unwrap();
    assert!(
        said.ends_with("Server 3 is a voter, and in sync\n"),
        "{said}"
    );
}

#[test]
fn refused_change_fails_with_the_servers_reason() {
    let machines = Machines::new();
    let servers = machines.start(1);
    let taken = machines.line(1).replace("server.1", "server.2");
    let said = run(&servers[0], &["members", "add", &taken]).unwrap_err();
    assert!(said.contains("the same address"), "{said}");
}

#[test]
fn list_that_shrinks_after_a_reconfiguration_is_reported_with_the_command_that_removes_the_voters()
{
    let machines = Machines::new();
    let mut servers = machines.start(4);
    servers.push(Server::start(&machines.configure(5, 5)));
    run(&servers[0], &["members", "add", &machines.line(5)]).unwrap();
    let shown = run(&servers[0], &["ensemble"]).unwrap();
    assert!(!shown.contains("members remove"), "{shown}");
    stop_all(servers);
    for id in 1..=3 {
        let files = fs::read_dir(machines.dir.path().join(format!("s{id}"))).unwrap();
        let files = files.map(|file| file.unwrap().path());
        let written = files.filter(|path| path.to_string_lossy().contains("zoo.cfg"));
        written.for_each(|path| fs::remove_file(path).unwrap());
    }

    let mut servers = machines.start(3);
    let log = servers[0].log_text();
    assert!(log.contains("absent voters still count"), "{log}");
    let shown = run(&servers[0], &["ensemble"]).unwrap();
    assert!(shown.contains("`quorate members remove 4 5`"), "{shown}");
    run(&servers[0], &["members", "remove", "4", "5"]).unwrap();
    let shown = run(&servers[0], &["ensemble"]).unwrap();
    assert!(!shown.contains("members remove"), "{shown}");
    servers.remove((leader_of(&servers) + 1) % 3).kill();
    assert_writes(&servers[0], "/two-of-three");
}

#[test]
fn server_without_a_client_port_is_not_ready_until_a_reconfiguration_gives_it_one() {
    let machines = Machines::new();
    let (config, line) = (machines.configure(1, 1), machines.line(1));
    let text = fs::read_to_string(&config).unwrap();
    let text = text.replace(&line, line.split_once(';').unwrap().0);
    // `Server::start` finds the client port in a comment too.
    fs::write(&config, text.replace("clientPort", "# clientPort")).unwrap();
    let mut server = Server::start(&config);
    let status = server.wait_serving();
    let problem = status["problems"][0].as_str().unwrap();
    let answer = ask(&server.admin, "GET", "/readyz", "");
    assert!(
        answer.contains(" 503 ") && answer.contains(problem),
        "{answer}"
    );

    let change = quorate_admin::commands::MembershipChange::<i64> {
        from_version: None,
        joining: vec![line],
        leaving: Vec::new(),
        members: Vec::new(),
    };
    let call = quorate_admin::client::Call::reconfig(&change);
    let request =
        quorate_admin::remote::request(&server.admin, call, None, crate::process::TIMEOUT);
    quorate_admin::remote::block_on(request).unwrap();
    wait_for("readiness", || {
        ask(&server.admin, "GET", "/readyz", "")
            .contains(" 200 ")
            .then_some(())
    });
    assert_writes(&server, "/ready");
}

#[test]
fn leader_lists_each_learner_with_its_address_and_the_instance_hash_of_its_own_status() {
    let machines = Machines::new();
    let servers = machines.start(2);
    let leader = leader_of(&servers);
    let [of_leader, own] = [leader, 1 - leader].map(|index| servers[index].status().unwrap());
    let learner = &of_leader["learners"][0];
    assert_eq!(learner["instanceHash"], own["instanceHash"]);
    assert_eq!(learner["address"], "127.0.0.1");
    assert_ne!(learner["instanceHash"], of_leader["instanceHash"]);
}
