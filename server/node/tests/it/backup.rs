//! Tests the backup agent against a running server, and starting servers from a restored backup.

use std::path::Path;
use std::process::{Child, Command, Output};

use jiff::Timestamp;
use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::Ports;
use quorate_testkit::peers::config::{self, MemberLine};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use zk_wire::client::Request;

use crate::ensemble::{configs, start_all, stop_all, wait_restart_snapshots};
use crate::process::{Server, ask, free_ports, quorate, wait_for, write_config};

/// A backup agent process that is killed on drop.
pub(crate) struct Agent(Child);

impl Agent {
    pub(crate) fn start(mut command: Command) -> Self {
        Self(command.spawn().unwrap())
    }

    pub(crate) fn stop(mut self) {
        kill_process(Pid::from_child(&self.0), Signal::TERM).unwrap();
        let status = wait_for("the end of the agent", || self.0.try_wait().unwrap());
        assert!(status.success());
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if let Ok(None) = self.0.try_wait() {
            self.0.kill().unwrap();
            self.0.wait().unwrap();
        }
    }
}

pub(crate) fn body(answer: &str) -> Value {
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    serde_json::from_str(body).unwrap_or_else(|_| panic!("{answer}"))
}

/// Creates a znode for each number in `names`, in a new session that it then closes.
fn write(server: &Server, names: std::ops::Range<u32>) {
    let mut client = Connection::connect(&server.client, None).unwrap();
    for name in names {
        let path = format!("/node-{name}");
        assert_eq!(client.create(&path, b"some data", 0).unwrap().error, 0);
    }
    assert_eq!(client.call(&Request::CloseSession).unwrap().error, 0);
}

/// Waits until the status reports `txns` applied transactions after the creation of the session key, and returns it. The status may lag behind the replies.
fn status_at(server: &Server, txns: u32) -> Value {
    let zxid = format!("0x{:x}", txns + 1);
    wait_for("a status with all transactions", || {
        server
            .status()
            .filter(|status| status["zxidApplied"] == zxid)
    })
}

pub(crate) fn done(output: Output) -> String {
    let [said, failed] = [output.stdout, output.stderr].map(|raw| String::from_utf8(raw).unwrap());
    assert!(output.status.success(), "{said}{failed}");
    said
}

pub(crate) fn restore(url: &str, to: &Path, arguments: &[&str]) -> String {
    let mut command = quorate();
    command
        .args(["restore", url, "--to"])
        .arg(to)
        .args(arguments);
    done(command.output().unwrap())
}

/// Starts a server from the restored directory `home`, and returns its status.
fn started(home: &Path) -> Value {
    let [client, admin] = free_ports();
    Server::start(&write_config(home, client, admin, "")).wait_serving()
}

#[test]
fn backup_under_writes_restores_each_recovery_point_exactly() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "snapCount=40\n");
    let url = format!("file://{}/backup", dir.path().display());
    let [port] = free_ports();
    let at = format!("127.0.0.1:{port}");
    let mut command = quorate();
    command.args(["backup", "run", &url, "--data-dir"]);
    command.arg(dir.path().join("data"));
    command.args(["--admin", &format!("http://{}", server.admin)]);
    command.args([
        "--log-every",
        "1s",
        "--snapshot-every",
        "1s",
        "--listen",
        &at,
    ]);
    let agent = Agent::start(command);
    let mut points = Vec::new();
    for round in 0..4 {
        write(&server, round * 30..round * 30 + 30);
        // Each round has 30 creates, and the opening and closing of a session.
        let then = status_at(&server, (round + 1) * 32);
        points.push((then, Timestamp::now()));
        // Transaction times have millisecond resolution. The next transaction must be later than this recovery point.
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    wait_for("the agent", || std::net::TcpStream::connect(&at).ok());
    let page = body(&ask(&at, "POST", "/v1/backup", "Accept: */*"));
    let (last, _) = points.last().unwrap();
    assert_eq!(page["archivedZxid"], last["zxidCommitted"], "{page}");
    assert_eq!(page["error"], Value::Null, "{page}");
    // The request of a remote caller does not trigger an upload, but waits for the next scheduled one.
    let page = body(&ask(&at, "POST", "/v1/backup", "Via: proxy"));
    assert_eq!(page["archivedZxid"], last["zxidCommitted"], "{page}");
    wait_for("a proof", || {
        let page = body(&ask(&at, "GET", "/v1/backup", "Accept: */*"));
        page["provenAt"].is_string().then_some(())
    });
    agent.stop();
    for (n, (then, time)) in points.iter().enumerate() {
        let zxid = then["zxidApplied"].as_str().unwrap();
        for (how, point) in [("--zxid", zxid), ("--at", &time.to_string())] {
            let home = dir.path().join(format!("{n}{how}"));
            let said = restore(&url, &home.join("data"), &[how, point]);
            // A state that comes from a snapshot alone is reported without the time of its transaction.
            let names_zxid = |next| said.contains(&format!("after {zxid}{next}"));
            assert!(names_zxid(", ") || names_zxid(" to "), "{said}");
            let now = started(&home);
            assert_eq!(
                (&now["digest"], &now["nodes"]),
                (&then["digest"], &then["nodes"])
            );
        }
    }
    let mut command = quorate();
    let said = done(command.args(["backup", "verify", &url]).output().unwrap());
    assert!(said.contains("all is well"), "{said}");
}

#[test]
fn backup_agent_started_before_server_uploads_without_waiting_for_upload_interval() {
    let dir = tempfile::tempdir().unwrap();
    let [client, admin, port] = free_ports();
    let config = write_config(dir.path(), client, admin, "");
    let at = format!("127.0.0.1:{port}");
    let mut command = quorate();
    command.args(["backup", "run"]);
    command.arg(format!("file://{}/backup", dir.path().display()));
    command.arg("--data-dir").arg(dir.path().join("data"));
    command.args(["--admin", &format!("http://127.0.0.1:{admin}")]);
    command.args(["--log-every", "1h", "--listen", &at]);
    let agent = Agent::start(command);
    wait_for("the agent", || std::net::TcpStream::connect(&at).ok());
    let page = || body(&ask(&at, "GET", "/v1/backup", "Accept: */*"));
    wait_for("an error", || page()["error"].is_string().then_some(()));
    let mut server = Server::start(&config);
    server.wait_serving();
    write(&server, 0..1);
    wait_for("a backup", || {
        page()["archivedZxid"].is_string().then_some(())
    });
    agent.stop();
}

fn try_once(url: &str, home: &Path, server: &Server) -> Output {
    let mut command = quorate();
    command.args(["backup", "run", url, "--once", "--data-dir"]);
    command.arg(home.join("data"));
    command.arg(format!("--admin={}", server.admin));
    command.output().unwrap()
}

fn once(url: &str, home: &Path, server: &Server) {
    done(try_once(url, home, server));
}

#[test]
fn restarts_of_the_ensemble_leave_no_gap_in_the_backup() {
    let dir = tempfile::tempdir().unwrap();
    let (configs, home) = (configs(dir.path()), dir.path().join("s1"));
    let url = format!("file://{}/backup", dir.path().display());
    // After a restart, the backup agent finds the new epoch empty in round 1, and with transactions in round 2.
    for (round, writes_first) in [(0, true), (1, false), (2, true)] {
        let servers = start_all(&configs);
        if writes_first {
            write(&servers[0], round * 2..round * 2 + 1);
        }
        wait_restart_snapshots(&home.join("data"), round);
        once(&url, &home, &servers[0]);
        write(&servers[0], round * 2 + 1..round * 2 + 2);
        stop_all(servers);
    }
    let history = ["backup", "history", &url, "/", "--since", "1 hour ago"];
    let said = done(quorate().args(history).output().unwrap());
    let created = said
        .lines()
        .filter_map(|line| line.split(' ').next_back()?.strip_prefix("/node-"));
    assert_eq!(created.collect::<Vec<_>>(), ["0", "1", "3", "4"], "{said}");
    assert!(!said.contains("are missing"), "{said}");
}

/// Starts server 1 in `home` as the only voter of a forced membership.
fn start_forced(home: &Path) -> Server {
    let [client, admin, quorum, election] = free_ports();
    let member = MemberLine::new(1, quorum, election);
    let lines = format!(
        "standaloneEnabled=false\n{member}\n\
         quorate.members.file={}\nquorate.members.version=1000100000000\n",
        home.join("data/members").display()
    );
    let mut server = Server::start(&write_config(home, client, admin, &lines));
    server.wait_serving();
    server
}

#[test]
fn forced_recovery_forks_the_backup_in_place_and_is_refused_elsewhere() {
    // After a restart, the forced server has no log to replay, and writes no snapshot.
    for restarts_first in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (configs, home) = (configs(dir.path()), dir.path().join("s1"));
        let url = format!("file://{}/backup", dir.path().display());
        let servers = start_all(&configs);
        write(&servers[0], 0..1);
        once(&url, &home, &servers[0]);
        stop_all(servers);
        if restarts_first {
            let servers = start_all(&configs);
            wait_restart_snapshots(&home.join("data"), 1);
            stop_all(servers);
        }

        let elsewhere = dir.path().join("elsewhere");
        std::fs::rename(&home, &elsewhere).unwrap();
        let server = start_forced(&elsewhere);
        write(&server, 1..2);
        let refusal = try_once(&url, &elsewhere, &server);
        let said = String::from_utf8_lossy(&refusal.stderr);
        assert!(!refusal.status.success(), "{said}");
        assert!(said.contains("--after-restore"), "{said}");
        assert!(server.terminate().success());

        std::fs::rename(&elsewhere, &home).unwrap();
        once(&url, &home, &start_forced(&home));
        let said = done(quorate().args(["backup", "list", &url]).output().unwrap());
        assert!(said.contains("forked"), "{said}");
    }
}

#[test]
fn restarted_backup_agent_reports_backup_age_while_server_is_down() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    let url = format!("file://{}/backup", dir.path().display());
    write(&server, 0..1);
    once(&url, dir.path(), &server);
    let (backed_up, admin) = (Timestamp::now(), format!("--admin={}", server.admin));
    assert!(server.terminate().success());
    let age = || Timestamp::now().duration_since(backed_up).as_secs();
    wait_for("an old backup", || (age() >= 2).then_some(()));
    let [port] = free_ports();
    let at = format!("127.0.0.1:{port}");
    let mut command = quorate();
    command.args(["backup", "run", &url, &admin, "--listen", &at, "--data-dir"]);
    command.arg(dir.path().join("data"));
    let _agent = Agent::start(command);
    wait_for("the agent", || std::net::TcpStream::connect(&at).ok());
    let page = body(&ask(&at, "POST", "/v1/backup", "Accept: */*"));
    assert!(page["behindSeconds"].as_u64() >= Some(2), "{page}");
    assert!(
        page["error"].is_string() && page["provenAt"].is_string(),
        "{page}"
    );
    assert_eq!(page["archivedZxid"], "0x4");
    assert_eq!(page["archivedAt"], Value::Null);
}

#[test]
fn backup_history_lists_deletes_and_restore_before_delete_recovers_subtree() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    let url = format!("file://{}/backup", dir.path().display());
    for words in [
        "create /app",
        "create /app/a",
        "create /app/a/b",
        "deleteall /app",
    ] {
        let mut command = quorate();
        command.args(["cli", "-server", &server.client]);
        done(command.args(words.split(' ')).output().unwrap());
    }
    once(&url, dir.path(), &server);
    let history = ["backup", "history", &url, "/app/a", "--since", "1 hour ago"];
    let said = done(quorate().args(history).output().unwrap());
    let rows = said.lines().map(|line| {
        line.split_whitespace()
            .skip(4)
            .collect::<Vec<_>>()
            .join(" ")
    });
    let expected = [
        "CHANGE PATH",
        "create /app/a",
        "create /app/a/b",
        "delete /app/a/b",
        "delete /app/a",
    ];
    assert_eq!(rows.collect::<Vec<_>>(), expected, "{said}");
    let said = restore(
        &url,
        &dir.path().join("before"),
        &["--before-delete", "/app"],
    );
    assert!(
        said.contains("3 nodes in all") && said.contains("\n11 nodes;"),
        "{said}"
    );
}

#[test]
fn non_streaming_snapshot_is_on_disk_when_response_arrives() {
    let dir = tempfile::tempdir().unwrap();
    let login = "DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=\n";
    let server = Server::alone(dir.path(), login);
    write(&server, 0..2);
    let (path, who) = (
        "/commands/snapshot?streaming=false",
        "Authorization: digest super:pw",
    );
    let answer = ask(&server.admin, "GET", path, who);
    let file = dir.path().join("data/version-2/snapshot.5");
    let size = format!("snapshot_size: {}\r\n", file.metadata().unwrap().len());
    assert!(
        answer.contains("last_zxid: 0x5\r\n") && answer.contains(&size),
        "{answer}"
    );
    let said = restore(file.to_str().unwrap(), &dir.path().join("copy"), &[]);
    assert!(said.contains("\n10 nodes;"), "{said}");
}

/// Configures the only voter of the ensemble `orders`, and returns the path of its `zoo.cfg`.
fn one_voter(home: &Path) -> std::path::PathBuf {
    let ports = Ports::free().unwrap();
    let member = ports.member_line(1);
    let lines = format!("standaloneEnabled=false\nquorate.ensembleId=orders\n{member}\n");
    config::write_member(home, 1, ports, &lines).unwrap()
}

#[test]
fn restored_state_bootstraps_ensemble_only_after_explicit_form_request() {
    let dir = tempfile::tempdir().unwrap();
    let old = Server::alone(&dir.path().join("old"), "");
    write(&old, 0..5);
    let then = status_at(&old, 7);
    assert!(old.terminate().success());

    let home = dir.path().join("new");
    let config = one_voter(&home);
    let data = home.join("data");
    let from = dir.path().join("old/data");
    restore(from.to_str().unwrap(), &data, &["--bootstrap"]);
    let again = restore(from.to_str().unwrap(), &data, &["--bootstrap"]);
    assert!(again.contains("nothing is restored"), "{again}");
    let mut server = Server::start(&config);
    let waiting = server.wait_read();
    assert_eq!(waiting["restored"], "0x1000000000001", "{waiting}");
    assert_eq!(
        (&waiting["serving"], &waiting["history"]),
        (&false.into(), &"lost".into())
    );
    let form = |more: &str| {
        let instance_id = waiting["instanceId"].as_str().unwrap();
        let path = format!("/v1/bootstrap?ensembleId=orders&instanceId={instance_id}{more}");
        ask(&server.admin, "POST", &path, "Accept: */*")
    };
    let refused = form("");
    assert!(
        refused.contains("409") && refused.contains("restored=true"),
        "{refused}"
    );
    assert_eq!(
        body(&form("&restored=true")),
        serde_json::json!({"bootstrapped": true})
    );
    let pid = server.pid();
    let now = server.wait_serving();
    assert_eq!(
        (&now["digest"], &now["nodes"]),
        (&then["digest"], &then["nodes"])
    );
    assert_eq!(
        (&now["restored"], &now["history"]),
        (&Value::Null, &"whole".into())
    );
    assert_ne!(now["instanceId"], waiting["instanceId"]);
    assert_eq!(server.pid(), pid);
    assert!(!data.join("restored").exists());
    let answer = ask(
        &server.admin,
        "POST",
        "/v1/bootstrap?ensembleId=orders&restored=true",
        "Accept: */*",
    );
    assert!(answer.contains("409"), "{answer}");
    assert!(server.terminate().success());
}

#[test]
fn sync_from_leader_replaces_restored_bootstrap_state() {
    let dir = tempfile::tempdir().unwrap();
    let old = Server::alone(&dir.path().join("old"), "");
    write(&old, 0..2);
    assert!(old.terminate().success());
    let from = dir.path().join("old/data");
    let configs = crate::ensemble::configs(dir.path());
    let data = configs[2].with_file_name("data");
    restore(from.to_str().unwrap(), &data, &["--bootstrap"]);
    let servers = start_all(&configs);
    write(&servers[0], 7..9);
    crate::ensemble::wait_equal(&servers);
    wait_for("the end of the restored state", || {
        let gone = !data.join("restored").exists();
        (gone && servers[2].status()?["restored"].is_null()).then_some(())
    });
}

#[test]
fn server_retains_logs_for_stopped_continuous_backup_agent_but_not_for_one_time_backup() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "snapCount=10\nautopurge.purgeInterval=1\n");
    let url = format!("file://{}/backup", dir.path().display());
    let command = |option: &str| {
        let mut command = quorate();
        command
            .args(["backup", "run", &url, option, "--data-dir"])
            .arg(dir.path().join("data"));
        command.arg(format!("--admin=http://{}", server.admin));
        command
    };
    let is_held = |zxid: u32| {
        let files = std::fs::read_dir(dir.path().join("data/version-2")).unwrap();
        let mut names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        names.any(|name| name.starts_with("quorate.hold.") && name.ends_with(&format!(".{zxid:x}")))
    };
    write(&server, 0..1);
    status_at(&server, 3);
    done(command("--once").output().unwrap());
    assert!(!is_held(4));
    let agent = Agent::start(command("--log-every=1h"));
    wait_for("the hold", || is_held(4).then_some(()));
    write(&server, 1..31);
    wait_for("an upload after a new log file", || {
        (!is_held(4)).then_some(())
    });
    agent.stop();
    write(&server, 31..231);
    status_at(&server, 237);
    done(command("--once").output().unwrap());
    assert!(is_held(238));
    for zxid in ["0x10", "0x30", "0xe0"] {
        restore(&url, &dir.path().join(zxid), &["--zxid", zxid]);
    }
}
