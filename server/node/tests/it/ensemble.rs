//! Tests replication and failover in an ensemble of three server processes, and provides the helpers that set one up.

use std::path::{Path, PathBuf};

use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::Ports;
use quorate_testkit::peers::config::{self, Role};
use rustix::process::Signal;
use zk_storage::inspect::snapshots;

use crate::process::{Server, ask, wait_for};

/// Configures three voters, and returns the paths of their `zoo.cfg`.
pub(crate) fn configs(dir: &Path) -> Vec<PathBuf> {
    config::write_ensemble(dir, &[Role::Implicit; 3], "").unwrap()
}

/// Lets these empty servers start an ensemble without the other voters.
pub(crate) fn initialize(configs: &[PathBuf]) {
    for config in configs {
        std::fs::write(config.with_file_name("data/initialize"), "").unwrap();
    }
}

/// Starts the servers, and waits until all serve clients.
pub(crate) fn start_all(configs: &[PathBuf]) -> Vec<Server> {
    let mut servers: Vec<Server> = configs.iter().map(|c| Server::start(c)).collect();
    for server in &mut servers {
        server.wait_serving();
    }
    servers
}

/// Stops the servers cleanly, once all have every transaction.
pub(crate) fn stop_all(servers: Vec<Server>) {
    wait_equal(&servers);
    for server in servers {
        assert!(server.terminate().success());
    }
}

/// Waits until a server has written a snapshot after each restart. These snapshots, like that of the first start,
/// have a zxid with counter 0.
pub(crate) fn wait_restart_snapshots(data: &Path, restarts: u32) {
    wait_for("a snapshot from each restart", || {
        let all = snapshots(&data.join("version-2")).unwrap();
        let at_start = all.iter().filter(|file| file.zxid.counter() == 0);
        (at_start.count() > restarts as usize).then_some(())
    });
}

/// Waits until all servers report the same applied zxid and tree digest.
pub(crate) fn wait_equal(servers: &[Server]) {
    wait_for("equal trees", || {
        let pages: Vec<_> = servers.iter().map(Server::status).collect::<Option<_>>()?;
        let same = |key: &str| pages.iter().all(|p| p[key] == pages[0][key]);
        (same("zxidApplied") && same("digest")).then_some(())
    });
}

pub(crate) fn leader_of(servers: &[Server]) -> usize {
    wait_for("a leader", || {
        servers
            .iter()
            .position(|s| s.status().is_some_and(|p| p["role"] == "leader"))
    })
}

#[test]
fn writes_replicate_and_survive_leader_loss_and_full_restart() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    let mut servers = start_all(&configs);
    for (n, server) in servers.iter().enumerate() {
        let mut client = Connection::connect(&server.client, None).unwrap();
        assert_eq!(
            client.create(&format!("/from{n}"), b"v", 0).unwrap().error,
            0
        );
    }
    wait_equal(&servers);

    // Kill the leader. The other two servers must elect a new one and accept writes.
    let leader = leader_of(&servers);
    let lost = servers.remove(leader);
    lost.kill();
    let after = wait_for("a write after the leader", || {
        let mut client = Connection::connect(&servers[0].client, None).ok()?;
        client
            .create("/after", b"v", 0)
            .ok()
            .filter(|r| r.error == 0 || r.error == -110)
    });
    assert!(after.error == 0 || after.error == -110);
    // The former leader restarts and catches up.
    servers.push(Server::start(&configs[leader]));
    servers[2].wait_serving();
    wait_equal(&servers);

    // Kill and restart the whole ensemble.
    for server in servers {
        server.kill();
    }
    let servers = start_all(&configs);
    wait_equal(&servers);
    for server in &servers {
        let mut client = Connection::connect(&server.client, None).unwrap();
        for path in ["/from0", "/from1", "/from2", "/after"] {
            assert_eq!(client.get(path).unwrap().unwrap(), "v", "{path}");
        }
    }
    for server in servers {
        assert!(server.terminate().success());
    }
}

#[test]
fn status_lists_each_leader_change_with_its_epoch_and_cause() {
    let dir = tempfile::tempdir().unwrap();
    let mut servers = start_all(&configs(dir.path()));
    let mut expected = Vec::new();
    for _ in 0..2 {
        let frozen = servers.remove(leader_of(&servers));
        frozen.signal(Signal::STOP);
        let winner = leader_of(&servers);
        let status = servers[winner].wait_serving();
        let change = &status["leaderChanges"][0];
        assert_eq!(change["cause"], "leader_lost", "{status}");
        assert_eq!(change["leader"], status["serverId"]);
        expected.insert(0, status["epoch"].clone());
        frozen.signal(Signal::CONT);
        wait_for("the former leader to follow", || {
            let own = frozen.status()?;
            (own["serving"] == true && own["epoch"] == status["epoch"]).then_some(())
        });
        servers.push(frozen);
    }
    for server in &servers {
        let status = server.status().unwrap();
        let changes = status["leaderChanges"].as_array().unwrap();
        let epochs: Vec<_> = changes.iter().map(|c| c["epoch"].clone()).collect();
        assert!(epochs.starts_with(&expected), "{status}");
    }
}

#[test]
fn without_a_quorum_probes_answer_and_sessions_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    let server = Server::start(&configs[0]);
    let page = server.wait_read();
    assert_eq!(
        (&page["serving"], &page["role"]),
        (&false.into(), &"looking".into())
    );
    assert!(Connection::connect(&server.client, None).is_err());
    assert!(server.terminate().success());
}

#[test]
fn server_with_duplicate_id_is_reported_and_joins_when_first_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    // Server 3 starts last, so that it becomes a follower.
    initialize(&configs[..2]);
    let mut servers = vec![Server::start(&configs[0]), Server::start(&configs[1])];
    servers[0].wait_serving();
    servers.push(Server::start(&configs[2]));
    servers[2].wait_serving();
    let leader = &servers[leader_of(&servers)];
    assert!(leader.status().unwrap().get("duplicateIds").is_none());

    let ports = Ports::free().unwrap();
    let text = std::fs::read_to_string(&configs[0]).unwrap();
    let is_other = |line: &&str| line.starts_with("server.1") || line.starts_with("server.2");
    let others: Vec<&str> = text.lines().filter(is_other).collect();
    let members = format!("{}\n{}\n", others.join("\n"), ports.member_line(3));
    let config = config::write_member(&dir.path().join("clone"), 3, ports, &members).unwrap();
    let mut clone = Server::start(&config);
    wait_for("the report", || {
        (leader.status()?["duplicateIds"] == serde_json::json!([3])).then_some(())
    });
    assert_eq!(servers[2].status().unwrap()["serving"], true);
    wait_for("the blocker", || {
        (clone.status()?["blocker"]["reason"] == "duplicate-id").then_some(())
    });
    assert!(readiness(&clone).contains("has the same id"));

    servers.remove(2).kill();
    assert!(clone.wait_serving()["blocker"].is_null());
}

fn readiness(server: &Server) -> String {
    ask(&server.admin, "GET", "/readyz", "")
}

/// Starts `count` of three voters. Returns the leader and the followers.
fn start_voters(dir: &Path, count: usize) -> (Server, Vec<Server>) {
    let configs = &configs(dir)[..count];
    initialize(configs);
    let mut servers = start_all(configs);
    (servers.remove(leader_of(&servers)), servers)
}

#[test]
fn leader_shuts_down_without_leadership_transfer_if_remaining_voters_lack_quorum() {
    let dir = tempfile::tempdir().unwrap();
    let (leader, followers) = start_voters(dir.path(), 2);
    let epoch = || followers[0].status().unwrap()["epoch"].as_u64().unwrap();
    let before = epoch();
    assert!(leader.terminate().success());
    assert_eq!(epoch(), before);
}

#[test]
fn leader_accepts_no_new_clients_during_leadership_transfer_at_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    let (leader, followers) = start_voters(dir.path(), 3);
    followers
        .iter()
        .for_each(|server| server.signal(Signal::STOP));
    leader.signal(Signal::TERM);
    wait_for("a closed port", || {
        std::net::TcpStream::connect(&leader.client).err()
    });
    assert!(readiness(&leader).contains("the server is stopping"));
}
