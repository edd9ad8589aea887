//! Tests what a new user sees: the help, `quorate ensemble` and the log.

use std::fs;
use std::path::Path;

use crate::ensemble::{configs, leader_of, start_all};
use crate::process::{Server, ask, quorate, wait_for};

/// Starts three servers that know each other's admin ports, with `lines` in their configuration.
fn start(dir: &Path, lines: &str) -> Vec<Server> {
    let configs = configs(dir);
    let texts: Vec<String> = configs
        .iter()
        .map(|c| fs::read_to_string(c).unwrap())
        .collect();
    let port_line = |(id, text): (u8, &String)| {
        let port = text
            .lines()
            .find_map(|line| line.strip_prefix("admin.serverPort="));
        format!("quorate.site.adminPort.{id}={}\n", port.unwrap())
    };
    let ports: String = (1..).zip(&texts).map(port_line).collect();
    for (config, text) in configs.iter().zip(&texts) {
        fs::write(config, format!("{text}{ports}{lines}\n")).unwrap();
    }
    start_all(&configs)
}

/// Repeats `quorate ensemble` until it prints `wanted`, and returns its exit code and output.
pub(crate) fn wait_for_table(admin: &str, wanted: &str) -> (i32, String) {
    wait_for(wanted, || {
        let output = quorate()
            .args(["ensemble", "--admin", admin])
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        text.contains(wanted)
            .then(|| (output.status.code().unwrap(), text))
    })
}

#[test]
fn status_via_follower_lists_all_members_and_fails_only_without_leader() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = start(dir.path(), "");
    let at = leader_of(&servers);
    let leader = servers.remove(at);
    let asked = servers[0].admin.clone();
    let (code, table) = wait_for_table(&asked, "3/3 voters serve clients");
    assert_eq!(code, 0);
    assert!(
        table.contains(&format!("server {} leads", at + 1)),
        "{table}"
    );
    for server in servers.iter().chain([&leader]) {
        assert!(
            table.contains(&format!("http://{}/ui", server.admin)),
            "{table}"
        );
    }

    servers.remove(1).kill();
    let (code, table) = wait_for_table(&asked, " away ");
    assert_eq!(code, 0);
    assert!(
        table.starts_with("2/3 voters") && table.contains("cannot connect"),
        "{table}"
    );

    leader.kill();
    assert_eq!(wait_for_table(&asked, "no leader").0, 1);
}

#[test]
fn status_with_required_login_lists_servers_discoverable_without_login() {
    let dir = tempfile::tempdir().unwrap();
    let servers = start(
        dir.path(),
        "quorate.page.login=required\nquorate.admin.trustLoopback=false",
    );
    let (code, table) = wait_for_table(&servers[leader_of(&servers)].admin, "3/3 voters");
    assert_eq!(code, 0);
    assert_eq!(
        table.matches("is the admin port of server").count(),
        2,
        "{table}"
    );
}

#[test]
fn the_recommended_log_filter_shows_votes_and_synchronization() {
    let page = include_str!("../../../../docs/operate/logs.md");
    let (_, rest) = page.split_once(r#""quorate.log.level":""#).unwrap();
    let (filter, _) = rest.split_once('"').unwrap();
    let dir = tempfile::tempdir().unwrap();
    let servers = start(dir.path(), &format!("quorate.log.level={filter}"));
    let leader = leader_of(&servers);
    for (index, server) in servers.iter().enumerate() {
        let steps = match index == leader {
            true => [
                "received FOLLOWERINFO",
                "sent NEWLEADER",
                "synchronizing server",
            ],
            false => ["received LEADERINFO", "sent ACKEPOCH", "received UPTODATE"],
        };
        for text in ["vote to server", "vote from server", "is elected"]
            .into_iter()
            .chain(steps)
        {
            wait_for(text, || server.log_text().contains(text).then_some(()));
        }
    }
}

#[test]
fn a_successful_leadership_transfer_logs_no_warning() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = start(dir.path(), "");
    let leader = &servers[leader_of(&servers)];
    let before: Vec<usize> = servers
        .iter()
        .map(|server| server.log_text().len())
        .collect();
    let answer = ask(
        &leader.admin,
        "POST",
        "/v1/leader/transfer",
        "Content-Length: 0",
    );
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    for (server, before) in servers.iter_mut().zip(before) {
        let is_elected = |log: &String| log.contains("(leadership transfer)");
        wait_for("the transfer", || {
            Some(server.log_text()).filter(is_elected)
        });
        server.wait_serving();
        let log = server.log_text().split_off(before);
        // A busy machine causes warnings about the disk.
        let mut warnings = log
            .lines()
            .filter(|line| line.contains("WARN") && !line.contains("fsync"));
        assert!(
            warnings.next().is_none() && !log.contains("hand_over"),
            "{log}"
        );
        assert!(log.contains("INFO no longer"), "{log}");
    }
}

#[test]
fn log_names_the_version_and_says_when_the_server_serves() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = start(dir.path(), "");
    let leader = servers.remove(leader_of(&servers));
    let wait_for_line = |line| wait_for(line, || leader.log_text().contains(line).then_some(()));
    let first = leader.log_text().lines().next().unwrap().to_owned();
    let version = concat!("starting Quorate ", env!("CARGO_PKG_VERSION"));
    assert!(first.contains(version), "{first}");
    wait_for_line("INFO serving clients, mode leader");
    servers.into_iter().for_each(Server::kill);
    wait_for_line("INFO not serving clients");
}

#[test]
fn help_lists_dev_first() {
    let help = quorate().arg("--help").output().unwrap().stdout;
    let help = String::from_utf8(help).unwrap();
    assert!(help.contains("Commands:\n  dev "), "{help}");
}

#[test]
fn transfer_moves_the_leadership_and_names_the_leader_at_a_follower() {
    let dir = tempfile::tempdir().unwrap();
    let servers = start(dir.path(), "");
    let old = leader_of(&servers);
    let new = (old + 1) % servers.len();
    wait_for_table(&servers[old].admin, "3/3 voters serve clients");
    let transfer = |at: usize| {
        let words = [
            "transfer",
            "--to",
            &(new + 1).to_string(),
            "--admin",
            &servers[at].admin,
        ];
        let output = quorate().args(words).output().unwrap();
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    };
    let (passes, said) = transfer(new);
    assert!(
        !passes && said.starts_with(&format!("server {} leads; run", old + 1)),
        "{said}"
    );
    assert_eq!(
        transfer(old),
        (true, format!("Server {} leads now\n", new + 1))
    );
    assert_eq!(leader_of(&servers), new);
}
