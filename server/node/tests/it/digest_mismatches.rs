//! Tests that a server whose data has diverged from the ensemble's replaces it with the leader's.

use std::path::{Path, PathBuf};

use zk_wire::client::Request;

use crate::ensemble::{configs, leader_of, start_all, wait_equal};
use crate::process::{Server, run_refused, wait_for};
use crate::raw_client::Client;

/// Three transactions: the session, a node, the end of the session.
fn write(server: &Server, path: &str, data: &[u8]) {
    let mut client = Client::connect(&server.client, None).unwrap();
    assert_eq!(client.create(path, data, 0).unwrap().error, 0);
    assert_eq!(client.call(&Request::CloseSession).unwrap().error, 0);
}

/// The same configuration without the other servers.
fn alone(config: &Path) -> PathBuf {
    let text = std::fs::read_to_string(config).unwrap();
    let own = text.lines().filter(|line| !line.starts_with("server."));
    let path = config.with_file_name("alone.cfg");
    std::fs::write(&path, own.collect::<Vec<_>>().join("\n")).unwrap();
    path
}

/// Three servers, of which one has other data in the place of the last write and is stopped. That one, and the others.
fn strayed(configs: &[PathBuf]) -> (usize, Vec<Server>) {
    let mut servers = start_all(configs);
    write(&servers[0], "/before", b"");
    wait_equal(&servers);

    // Both write, each as much as the other, so that the ends of their histories look alike.
    let strayed = (leader_of(&servers) + 1) % 3;
    assert!(servers.remove(strayed).terminate().success());
    let untouched = ["quorate.mark", "quorate.timeline"].map(|name| {
        let path = database(&configs[strayed]).join(name);
        (std::fs::read(&path).unwrap(), path)
    });
    let mut by_mistake = Server::start(&alone(&configs[strayed]));
    by_mistake.wait_serving();
    write(&by_mistake, "/a", b"written alone");
    assert!(by_mistake.terminate().success());
    // Imitate an Apache server, which ignores these files, so that only the digests can reveal the difference.
    for (content, path) in untouched {
        std::fs::write(path, content).unwrap();
    }
    write(&servers[0], "/a", b"written by all");
    (strayed, servers)
}

/// What a server has at `/a`.
fn data(server: &Server) -> String {
    let mut client = Client::connect(&server.client, None).unwrap();
    let data = client.get("/a").unwrap().unwrap();
    String::from_utf8(data.to_vec()).unwrap()
}

/// Whether it keeps the files that it gave up.
fn has_set_aside(database: &Path) -> bool {
    let aside = |name: &str| name.starts_with("quorate-set-aside.");
    let mut names = std::fs::read_dir(database).unwrap().flatten();
    names.any(|e| e.file_name().to_str().is_some_and(aside))
}

fn database(config: &Path) -> PathBuf {
    config.with_file_name("data").join("version-2")
}

#[test]
fn member_that_diverged_in_standalone_mode_resyncs_from_ensemble() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    let (strayed, mut servers) = strayed(&configs);
    servers.insert(strayed, Server::start(&configs[strayed]));
    servers[strayed].wait_serving();
    write(&servers[(strayed + 1) % 3], "/after", b"");
    wait_for("the comparison", || {
        let log = servers[strayed].log_text();
        log.contains("differs from that of a quorum").then_some(())
    });
    // Until then it may still serve what it had.
    wait_for("its files to be set aside", || {
        has_set_aside(&database(&configs[strayed])).then_some(())
    });
    servers[strayed].wait_serving();
    wait_equal(&servers);
    assert_eq!(data(&servers[strayed]), "written by all");
}

#[test]
fn server_killed_after_detecting_digest_mismatch_does_not_serve_old_data() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    let (strayed, mut servers) = strayed(&configs);
    // That is all that such a server has done by then.
    let word = database(&configs[strayed]).join("quorate.outvoted");
    std::fs::write(&word, "a quorum has other data\n").unwrap();
    let alone = run_refused(&alone(&configs[strayed]), &[]);
    let said = String::from_utf8_lossy(&alone.stderr).into_owned();
    assert!(said.contains("quorate.outvoted"), "{said}");

    // Nobody writes from here on, so nobody could find out anew.
    servers.insert(strayed, Server::start(&configs[strayed]));
    servers[strayed].wait_serving();
    assert_eq!(data(&servers[strayed]), "written by all");
    assert!(!word.exists() && has_set_aside(&database(&configs[strayed])));
}
