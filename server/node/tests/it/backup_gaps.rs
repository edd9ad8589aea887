//! Tests a backup whose server is absent while the ensemble commits more than the leader keeps in memory.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use jiff::Timestamp;
use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::{self, Role};
use serde_json::Value;
use tempfile::TempDir;
use zk_wire::client::Request;

use crate::backup::{Agent, body, done, restore};
use crate::ensemble::{
    initialize, leader_of, start_all, stop_all, wait_equal, wait_restart_snapshots,
};
use crate::process::{Server, ask, free_ports, quorate, wait_for};

/// This many writes of `VALUE_LEN` bytes exceed the transactions that a leader keeps in memory.
const BURST: usize = 200;
const VALUE_LEN: usize = 100_000;

/// An ensemble whose last server is backed up.
struct Ensemble {
    others: Vec<Server>,
    configs: Vec<PathBuf>,
    dir: TempDir,
}

/// The server that is backed up, and its agent.
struct BackedUp {
    server: Server,
    agent: Agent,
    /// The agent's HTTP address.
    address: String,
}

impl BackedUp {
    /// Uploads all committed transactions, and returns the agent's status.
    fn upload(&self) -> Value {
        wait_for("an upload", || {
            let page = body(&ask(&self.address, "POST", "/v1/backup", "Accept: */*"));
            page["error"].is_null().then_some(page)
        })
    }

    fn stop(self) {
        self.agent.stop();
        assert!(self.server.terminate().success());
    }
}

impl Ensemble {
    /// Starts all servers but the last, which has `role`. There are three voters.
    fn start(role: Role, lines: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut roles = vec![Role::Participant; 3];
        if role == Role::Observer {
            roles.push(role);
        }
        let configs = config::write_ensemble(dir.path(), &roles, lines).unwrap();
        let first = configs.split_last().unwrap().1;
        initialize(first);
        let others = start_all(first);
        let mut client = Connection::connect(&others[0].client, None).unwrap();
        assert_eq!(client.create("/n", b"", 0).unwrap().error, 0);
        Self {
            others,
            configs,
            dir,
        }
    }

    fn url(&self) -> String {
        format!("file://{}/backup", self.dir.path().display())
    }

    fn start_last(&self) -> BackedUp {
        let config = self.configs.last().unwrap();
        let mut server = Server::start(config);
        server.wait_serving();
        let [port] = free_ports();
        let address = format!("127.0.0.1:{port}");
        let mut command = quorate();
        command.args(["backup", "run", &self.url(), "--listen", &address]);
        command.arg("--data-dir").arg(config.with_file_name("data"));
        command.arg(format!("--admin=http://{}", server.admin));
        let agent = Agent::start(command);
        wait_for("the agent", || std::net::TcpStream::connect(&address).ok());
        BackedUp {
            server,
            agent,
            address,
        }
    }

    /// Makes a first backup of the last server, and then stops that server and its agent.
    fn back_up_and_leave(&self) {
        let last = self.start_last();
        last.upload();
        last.stop();
    }

    /// Overwrites one znode until `is_done` returns true for the number of writes.
    fn write_until(&self, is_done: impl Fn(usize) -> bool) {
        let mut client = Connection::connect(&self.others[0].client, None).unwrap();
        let request = Request::SetData {
            path: "/n".into(),
            data: Some(Bytes::from(vec![b'x'; VALUE_LEN])),
            version: -1,
        };
        for _ in (0..).take_while(|count| !is_done(*count)) {
            assert_eq!(client.call(&request).unwrap().error, 0);
        }
        assert_eq!(client.call(&Request::CloseSession).unwrap().error, 0);
    }

    /// Writes a burst. Returns a time after it, and the zxid of the state at that time.
    fn write_burst(&self) -> (Timestamp, String) {
        self.write_until(|count| count == BURST);
        wait_equal(&self.others);
        let status = self.others[0].wait_read();
        let at = Timestamp::now();
        // Transaction times have millisecond resolution, and the next transaction must be later than `at`.
        let is_later = || Timestamp::now().as_millisecond() > at.as_millisecond();
        wait_for("the next millisecond", || is_later().then_some(()));
        (at, status["zxidApplied"].as_str().unwrap().to_owned())
    }

    fn assert_restores(&self, (at, zxid): &(Timestamp, String)) {
        let to = self.dir.path().join(zxid);
        let said = restore(&self.url(), &to, &["--at", &at.to_string()]);
        assert!(said.contains(&format!("after {zxid},")), "{said}");
    }
}

#[test]
fn server_that_returns_under_writes_leaves_no_gap_in_its_backup() {
    for role in [Role::Observer, Role::Participant] {
        let ensemble = Ensemble::start(role, "");
        ensemble.back_up_and_leave();
        let moment = ensemble.write_burst();
        let has_returned = AtomicBool::new(false);
        let last = std::thread::scope(|scope| {
            // The limit on writes ends the thread if the backed-up server fails to restart.
            let is_done = |count| has_returned.load(Ordering::Relaxed) || count == 4 * BURST;
            let ensemble = &ensemble;
            scope.spawn(move || ensemble.write_until(is_done));
            let last = ensemble.start_last();
            has_returned.store(true, Ordering::Relaxed);
            last
        });
        let page = last.upload();
        ensemble.assert_restores(&moment);
        assert_eq!(page["gaps"], 0, "{page}");
    }
}

#[test]
fn restarts_of_the_voters_while_the_observer_is_absent_leave_no_gap() {
    let mut ensemble = Ensemble::start(Role::Observer, "");
    ensemble.back_up_and_leave();
    let moment = ensemble.write_burst();
    // The second start recovers from the snapshot of the first, and has no transactions in memory.
    for restarts in 1..=2 {
        stop_all(std::mem::take(&mut ensemble.others));
        ensemble.others = start_all(&ensemble.configs[..3]);
        for config in ensemble.configs[..3].iter().filter(|_| restarts == 1) {
            wait_restart_snapshots(&config.with_file_name("data"), restarts);
        }
    }
    let page = ensemble.start_last().upload();
    ensemble.assert_restores(&moment);
    assert_eq!(page["gaps"], 0, "{page}");
}

#[test]
fn period_that_the_leader_has_purged_is_reported_as_a_gap() {
    let ensemble = Ensemble::start(Role::Observer, "snapCount=20\nautopurge.purgeInterval=1\n");
    ensemble.back_up_and_leave();
    let (at, _) = ensemble.write_burst();
    let leader = &ensemble.configs[leader_of(&ensemble.others)];
    let first_log = leader.with_file_name("data/version-2/log.100000001");
    wait_for("a purge", || (!first_log.exists()).then_some(()));
    let page = ensemble.start_last().upload();
    assert_eq!(page["gaps"], 1, "{page}");
    let [from, until] = ["from", "until"].map(|key| page["lastGap"][key].as_str().unwrap());
    let period = from.parse::<Timestamp>().unwrap()..until.parse().unwrap();
    assert!(period.contains(&at), "{at}: {page}");
    let mut command = quorate();
    command.args(["backup", "list", &ensemble.url()]);
    let said = done(command.output().unwrap());
    let named = format!("the period from {from} to {until} cannot be restored");
    assert!(said.contains(&named), "{said}");
}
