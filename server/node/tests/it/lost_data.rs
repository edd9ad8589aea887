//! Tests real servers that have lost data, and `quorate accept-loss`.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use quorate_testkit::peers::Connection;
use zk_wire::election::{
    IGNORED_NOTIFICATION, InitialMessage, Notification, ServerState, WireVote,
};
use zk_wire::{Round, Sid};

use crate::ensemble::{configs, initialize, wait_equal};
use crate::process::{Server, free_ports, quorate, run_refused, wait_for, write_config};

fn data_dir(config: &Path) -> PathBuf {
    config.with_file_name("data")
}

fn accept_loss(config: &Path) -> Output {
    quorate()
        .arg("accept-loss")
        .arg(data_dir(config))
        .output()
        .unwrap()
}

fn serving(config: &Path) -> Server {
    let mut server = Server::start(config);
    server.wait_serving();
    server
}

fn write(server: &mut Server, path: &str) {
    server.wait_serving();
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create(path, b"", 0).unwrap().error, 0);
}

fn has(server: &mut Server, path: &str) -> bool {
    server.wait_serving();
    Connection::connect(&server.client, None)
        .unwrap()
        .get(path)
        .unwrap()
        .is_ok()
}

fn wait_logged(server: &Server, text: &str) {
    wait_for(text, || server.log_text().contains(text).then_some(()));
}

/// A stopped ensemble in which server 1 lags, server 2 has lost its disk, and only server 3 has `/acked`.
fn last_copy_on_3(dir: &Path) -> Vec<PathBuf> {
    let configs = configs(dir);
    initialize(&configs[1..]);
    let mut third = Server::start(&configs[2]);
    let second = serving(&configs[1]);
    write(&mut third, "/old");
    serving(&configs[0]).kill();
    write(&mut third, "/acked");
    second.kill();
    assert!(third.terminate().success());
    std::fs::remove_dir_all(data_dir(&configs[1]).join("version-2")).unwrap();
    configs
}

#[test]
fn a_single_server_with_a_shortened_log_starts_only_after_the_loss_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let [client, admin] = free_ports();
    let config = write_config(dir.path(), client, admin, "");
    for path in ["/kept", "/lost"] {
        let mut server = serving(&config);
        write(&mut server, path);
        assert!(
            !accept_loss(&config).status.success(),
            "nothing is lost yet"
        );
        server.kill();
    }
    std::fs::remove_file(data_dir(&config).join("version-2/log.4")).unwrap();
    let said = String::from_utf8(run_refused(&config, &[]).stderr).unwrap();
    assert!(
        said.contains("were on disk up to 0x5") && said.contains("accept-loss"),
        "{said}"
    );
    let inspected = quorate()
        .args(["inspect", "data-dir"])
        .arg(data_dir(&config))
        .output();
    assert!(!inspected.unwrap().status.success());

    assert!(accept_loss(&config).status.success());
    for _ in 0..2 {
        let mut server = serving(&config);
        assert!(has(&mut server, "/kept") && !has(&mut server, "/lost"));
        server.kill();
    }
}

#[test]
fn write_discarded_by_accept_loss_is_restorable_from_set_aside_files() {
    let dir = tempfile::tempdir().unwrap();
    let configs = last_copy_on_3(dir.path());
    let mut servers = vec![Server::start(&configs[0]), Server::start(&configs[1])];
    wait_logged(&servers[1], "Start server 3");
    assert!(accept_loss(&configs[1]).status.success());
    assert!(has(&mut servers[1], "/old") && !has(&mut servers[1], "/acked"));

    servers.push(Server::start(&configs[2]));
    wait_logged(&servers[2], "refuses the leader");
    assert!(accept_loss(&configs[2]).status.success());
    assert!(!has(&mut servers[2], "/acked"));
    wait_equal(&servers);

    let mut files = std::fs::read_dir(data_dir(&configs[2]).join("version-2"))
        .unwrap()
        .map(|e| e.unwrap().path());
    let aside = files.find(|path| path.is_dir()).unwrap();
    let inspected = quorate()
        .args(["inspect", "data-dir"])
        .arg(&aside)
        .output()
        .unwrap();
    assert!(inspected.status.success(), "{inspected:?}");
    let other = tempfile::tempdir().unwrap();
    let restored = quorate()
        .arg("restore")
        .arg(&aside)
        .arg("--to")
        .arg(other.path().join("data"))
        .output()
        .unwrap();
    assert!(restored.status.success(), "{restored:?}");
    assert!(has(&mut Server::alone(other.path(), ""), "/acked"));
}

#[test]
fn vote_after_data_loss_option_lets_empty_server_vote_but_server_with_data_rejects_leader() {
    let dir = tempfile::tempdir().unwrap();
    let configs = last_copy_on_3(dir.path());
    let text = std::fs::read_to_string(&configs[1]).unwrap();
    std::fs::write(&configs[1], text + "\nquorate.voteAfterDataLoss=true\n").unwrap();
    let mut servers = [Server::start(&configs[0]), Server::start(&configs[1])];
    assert!(!has(&mut servers[1], "/acked"));
    wait_logged(&Server::start(&configs[2]), "refuses the leader");
}

#[test]
fn accept_loss_command_fails_on_empty_server_and_succeeds_on_server_with_most_data() {
    let dir = tempfile::tempdir().unwrap();
    let configs = last_copy_on_3(dir.path());
    std::fs::remove_dir_all(data_dir(&configs[0]).join("version-2")).unwrap();
    let log = data_dir(&configs[2]).join("version-2/log.100000001");
    let mut raw = std::fs::read(&log).unwrap();
    let at = raw.windows(6).position(|part| part == b"/acked").unwrap();
    raw[at] ^= 1;
    std::fs::write(&log, raw).unwrap();
    let mut damaged = Server::start(&configs[2]);
    damaged.wait_read();
    let empty = [Server::start(&configs[0]), Server::start(&configs[1])];
    wait_logged(
        &empty[0],
        "on server 3 and server 1 and server 2, in this order",
    );
    assert!(!accept_loss(&configs[0]).status.success());
    assert!(accept_loss(&configs[2]).status.success());
    assert!(has(&mut damaged, "/old"));
}

/// A server with a wiped disk that received the first election's votes would take the ensemble for new, and vote as if it had
/// lost no data.
#[test]
fn servers_that_serve_do_not_repeat_the_votes_with_which_they_founded_the_ensemble() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    initialize(&configs[..2]);
    let mut first = Server::start(&configs[0]);
    let mut second = serving(&configs[1]);
    write(&mut first, "/first");
    write(&mut second, "/second");
    let hello = InitialMessage {
        sid: Sid(3),
        addresses: vec!["127.0.0.1:1".into()],
    };
    let looking = Notification {
        sender: None,
        state: ServerState::Looking,
        vote: WireVote {
            leader: None,
            zxid: None,
            epoch: None,
        },
        round: Round(1),
        config: None,
    }
    .encode();
    let config = std::fs::read_to_string(&configs[0]).unwrap();
    for member in ["server.1=", "server.2="] {
        let line = config
            .lines()
            .find(|line| line.starts_with(member))
            .unwrap();
        let (_, port) = line.rsplit_once(':').unwrap();
        let mut peer = TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
        peer.set_read_timeout(Some(Duration::from_secs(20)))
            .unwrap();
        let len = u32::try_from(looking.len()).unwrap().to_be_bytes();
        peer.write_all(&[&*hello.encode(), &len, &looking].concat())
            .unwrap();
        let bodies = std::iter::repeat_with(|| {
            let mut len = [0; 4];
            peer.read_exact(&mut len).unwrap();
            let mut body = vec![0; u32::from_be_bytes(len) as usize];
            peer.read_exact(&mut body).unwrap();
            body
        });
        // The first message is the greeting.
        let body = bodies
            .skip(1)
            .take(2)
            .find(|body| *body != IGNORED_NOTIFICATION)
            .unwrap();
        let answer = Notification::decode(body.into()).unwrap();
        assert!(answer.sender.unwrap().exists, "{member} {answer:?}");
    }
}

#[test]
fn only_survivor_serves_again_after_the_step_that_accept_loss_names() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    let mut servers: Vec<Server> = configs.iter().map(|config| Server::start(config)).collect();
    write(&mut servers[0], "/kept");
    servers.drain(1..).for_each(Server::kill);
    wait_for("the advice", || {
        let answer = String::from_utf8(accept_loss(&configs[0]).stderr).unwrap();
        answer.contains("an empty server with its id").then_some(())
    });
    for config in &configs[1..] {
        std::fs::remove_dir_all(data_dir(config).join("version-2")).unwrap();
        servers.push(Server::start(config));
    }
    assert!(servers.iter_mut().all(|server| has(server, "/kept")));
}

#[test]
fn founders_of_an_unused_ensemble_take_the_old_data_once_their_files_are_moved_away() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    let [client, admin] = free_ports();
    let mut alone = serving(&write_config(&dir.path().join("alone"), client, admin, ""));
    write(&mut alone, "/kept");
    assert!(alone.terminate().success());
    let files = |config: &Path| data_dir(config).join("version-2");
    std::fs::rename(dir.path().join("alone/data/version-2"), files(&configs[0])).unwrap();
    initialize(&configs[1..]);
    let mut founders = [1, 2].map(|index| Server::start(&configs[index]));
    for founder in &mut founders {
        founder.wait_serving();
    }
    let old = Server::start(&configs[0]);
    wait_logged(&old, "this server refuses the leader");
    for (founder, config) in founders.into_iter().zip(&configs[1..]) {
        founder.kill();
        std::fs::rename(files(config), config.with_file_name("away")).unwrap();
    }
    let mut servers = [Server::start(&configs[1]), Server::start(&configs[2]), old];
    assert!(servers.iter_mut().all(|server| has(server, "/kept")));
}
