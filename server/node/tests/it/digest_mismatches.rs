//! Tests that a server whose data has diverged from the ensemble's replaces it with the leader's.

use std::path::{Path, PathBuf};

use quorate_testkit::peers::Connection;
use zk_wire::client::Request;

use crate::ensemble::{configs, leader_of, start_all, wait_equal};
use crate::process::{Server, run_refused, wait_for};

/// Commits three transactions: the opening of a session, a create, and the closing of the session.
fn write(server: &Server, path: &str, data: &[u8]) {
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create(path, data, 0).unwrap().error, 0);
    assert_eq!(client.call(&Request::CloseSession).unwrap().error, 0);
}

/// Writes a copy of `config` without the `server.N` lines, with which the server runs standalone.
fn alone(config: &Path) -> PathBuf {
    let text = std::fs::read_to_string(config).unwrap();
    let own = text.lines().filter(|line| !line.starts_with("server."));
    let path = config.with_file_name("alone.cfg");
    std::fs::write(&path, own.collect::<Vec<_>>().join("\n")).unwrap();
    path
}

/// Makes one of three servers diverge in its last write. Returns the index of that stopped server, and the two running ones.
fn diverge(configs: &[PathBuf]) -> (usize, Vec<Server>) {
    let mut servers = start_all(configs);
    write(&servers[0], "/before", b"");
    wait_equal(&servers);

    // The standalone server and the ensemble commit equally many transactions, so that their last zxids match.
    let diverged = (leader_of(&servers) + 1) % 3;
    assert!(servers.remove(diverged).terminate().success());
    let untouched = ["quorate.mark", "quorate.timeline"].map(|name| {
        let path = database(&configs[diverged]).join(name);
        (std::fs::read(&path).unwrap(), path)
    });
    let mut by_mistake = Server::start(&alone(&configs[diverged]));
    by_mistake.wait_serving();
    write(&by_mistake, "/a", b"written alone");
    assert!(by_mistake.terminate().success());
    // Imitate an Apache server, which ignores these files, so that only the digests can reveal the difference.
    for (content, path) in untouched {
        std::fs::write(path, content).unwrap();
    }
    write(&servers[0], "/a", b"written by all");
    (diverged, servers)
}

/// Returns the data of `/a` on this server.
fn data(server: &Server) -> String {
    let mut client = Connection::connect(&server.client, None).unwrap();
    let data = client.get("/a").unwrap().unwrap();
    String::from_utf8(data.to_vec()).unwrap()
}

/// Whether the server has moved its discarded files into a `quorate-set-aside` directory.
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
    let (diverged, mut servers) = diverge(&configs);
    servers.insert(diverged, Server::start(&configs[diverged]));
    servers[diverged].wait_serving();
    write(&servers[(diverged + 1) % 3], "/after", b"");
    wait_for("the comparison", || {
        let log = servers[diverged].log_text();
        log.contains("differs from that of a quorum").then_some(())
    });
    // Until the files are set aside, the server may still serve its diverged data.
    wait_for("its files to be set aside", || {
        has_set_aside(&database(&configs[diverged])).then_some(())
    });
    servers[diverged].wait_serving();
    wait_equal(&servers);
    assert_eq!(data(&servers[diverged]), "written by all");
}

#[test]
fn server_killed_after_detecting_digest_mismatch_does_not_serve_old_data() {
    let dir = tempfile::tempdir().unwrap();
    let configs = configs(dir.path());
    let (diverged, mut servers) = diverge(&configs);
    // Imitate a server that was killed right after it wrote the marker file for a digest mismatch.
    let marker = database(&configs[diverged]).join("quorate.outvoted");
    std::fs::write(&marker, "a quorum has other data\n").unwrap();
    let alone = run_refused(&alone(&configs[diverged]), &[]);
    let said = String::from_utf8_lossy(&alone.stderr).into_owned();
    assert!(said.contains("quorate.outvoted"), "{said}");

    // No more writes follow, so only the marker file, not a new digest comparison, can trigger the resync.
    servers.insert(diverged, Server::start(&configs[diverged]));
    servers[diverged].wait_serving();
    assert_eq!(data(&servers[diverged]), "written by all");
    assert!(!marker.exists() && has_set_aside(&database(&configs[diverged])));
}
