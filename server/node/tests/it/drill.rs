//! Tests `quorate drill` with a running server, its backup and damaged sources.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use quorate_testkit::peers::Connection;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use zk_wire::Acl;
use zk_wire::client::Request;

use crate::process::{Server, free_ports, quorate, wait_for};

/// A running server with a znode above the default size limit, and a root that nobody may write to.
struct Production {
    server: Server,
    dir: TempDir,
}

impl Production {
    fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("scratch")).unwrap();
        let server = Server::alone(dir.path(), "jute.maxbuffer=4000000\n");
        let mut client = Connection::connect(&server.client, None).unwrap();
        assert_eq!(client.create("/orders", b"some data", 0).unwrap().error, 0);
        let large = vec![0; 3_000_000];
        assert_eq!(client.create("/large", &large, 0).unwrap().error, 0);
        let read_only = Request::SetAcl {
            path: "/".into(),
            acl: Some(vec![Acl::world(1)]),
            version: -1,
        };
        for request in [read_only, Request::CloseSession] {
            assert_eq!(client.call(&request).unwrap().error, 0);
        }
        wait_for("the last transaction in the status", || {
            server.status().filter(|page| page["zxidApplied"] == "0x6")
        });
        Self { server, dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn drill(&self, source: &str) -> Command {
        let mut command = quorate();
        command.current_dir(self.dir.path());
        command.args(["drill", source, "--scratch", "scratch"]);
        command
    }

    /// Runs a drill to its end, and checks that it leaves nothing behind. Returns its exit code and all of its output.
    fn finish(&self, command: &mut Command) -> (i32, String) {
        let output = command.output().unwrap();
        assert_eq!(files(&self.path("scratch")).len(), 0);
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code().unwrap(), text)
    }
}

/// Returns the contents of all files below `dir`, and an empty entry for each directory.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
            found.insert(path, Vec::new());
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

/// A drill with `--keep`, which is stopped on drop.
struct Kept(Child);

impl Drop for Kept {
    fn drop(&mut self) {
        if self.0.try_wait().unwrap().is_none() {
            kill_process(Pid::from_child(&self.0), Signal::TERM).unwrap();
            self.0.wait().unwrap();
        }
    }
}

#[test]
fn restore_drill_leaves_backup_unchanged_and_fails_on_corrupt_backup() {
    let production = Production::start();
    let url = format!("file://{}", production.path("backup").display());
    let mut agent = quorate();
    agent.args(["backup", "run", &url, "--once", "--data-dir"]);
    agent.arg(production.path("data"));
    agent.args(["--admin", &format!("http://{}", production.server.admin)]);
    assert_eq!(production.finish(&mut agent).0, 0);
    let before = files(&production.path("backup"));

    let (code, text) = production.finish(&mut production.drill(&url));
    assert_eq!(code, 0, "{text}");
    for part in [
        "recovery point: 0x6, ",
        "\nrecovery time: ",
        "\nchecked: 10 nodes, the digest ",
        "\nthe drill passed\n",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert!(files(&production.path("backup")) == before);

    for path in before.keys().filter(|path| path.is_file()) {
        if path.parent().unwrap().ends_with("version-2") {
            fs::write(path, "damaged").unwrap();
        }
    }
    let (code, text) = production.finish(&mut production.drill(&url));
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("the restore ended with"), "{text}");
}

#[test]
fn restore_drill_with_keep_serves_writable_copy_without_changing_source_server() {
    let production = Production::start();
    let [port] = free_ports();
    let (address, report) = (format!("127.0.0.1:{port}"), production.path("report"));
    let mut command = production.drill("data");
    command.args(["--keep", "--port", &port.to_string()]);
    // The settings of the machine's own server must not reach the copy.
    let audit = production.path("audit.log");
    let flags = format!(
        "-Dzookeeper.audit.enable=true -Dzookeeper.quorate.audit.file={}",
        audit.display()
    );
    command.env("SERVER_JVMFLAGS", flags);
    let mut kept = Kept(
        command
            .stdout(File::create(&report).unwrap())
            .spawn()
            .unwrap(),
    );
    let text = wait_for("the copy", || {
        assert_eq!(kept.0.try_wait().unwrap(), None);
        Some(fs::read_to_string(&report).unwrap()).filter(|text| text.contains(&address))
    });
    assert!(
        text.starts_with("recovery point: 0x6, written at "),
        "{text}"
    );

    let mut client = Connection::connect(&address, None).unwrap();
    assert_eq!(client.get("/orders").unwrap().unwrap(), &b"some data"[..]);
    assert_eq!(client.create("/orders/test", b"", 0).unwrap().error, 0);
    assert_ne!(client.create("/no", b"", 0).unwrap().error, 0, "ACLs apply");
    assert_eq!(production.server.status().unwrap()["zxidLogged"], "0x6");
    assert!(!audit.exists());

    kill_process(Pid::from_child(&kept.0), Signal::TERM).unwrap();
    assert!(wait_for("the end", || kept.0.try_wait().unwrap()).success());
    assert!(TcpStream::connect(&address).is_err());
    assert_eq!(files(&production.path("scratch")).len(), 0);
}

#[test]
fn restore_drill_exits_with_1_if_port_is_in_use_or_source_data_is_missing() {
    let production = Production::start();
    let (_, port) = production.server.client.split_once(':').unwrap();
    let (code, text) = production.finish(production.drill("data").args(["--port", port]));
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("cannot listen on 127.0.0.1:"), "{text}");
    assert_eq!(production.server.status().unwrap()["zxidLogged"], "0x6");
    let (code, text) = production.finish(&mut production.drill("nowhere"));
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("nowhere"), "{text}");
    let empty = production.path("empty");
    fs::create_dir(&empty).unwrap();
    let (code, text) = production.finish(production.drill("data").arg("--data-log-dir").arg(empty));
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("has no transaction log"), "{text}");
}

#[test]
fn directory_without_its_newest_log_fails_a_drill_and_is_restored_only_up_to_a_named_zxid() {
    let dir = tempfile::tempdir().unwrap();
    for path in ["/kept", "/lost"] {
        let server = Server::alone(dir.path(), "");
        let mut client = Connection::connect(&server.client, None).unwrap();
        assert_eq!(client.create(path, b"", 0).unwrap().error, 0);
        assert!(server.terminate().success());
    }
    fs::remove_file(dir.path().join("data/version-2/log.4")).unwrap();
    let run = |arguments: &str| {
        let mut command = quorate();
        command.current_dir(dir.path()).args(arguments.split(' '));
        let output = command.output().unwrap();
        (
            output.status.success(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    for arguments in ["drill data", "restore data --to new"] {
        let (passes, text) = run(arguments);
        assert!(!passes && text.contains("(2 more)"), "{text}");
        assert!(text.contains("with --zxid 0x3"), "{text}");
    }
    let (passes, text) = run("restore data --to new --zxid 0x3");
    assert!(
        passes && text.contains("transactions are missing"),
        "{text}"
    );
}

#[test]
fn restore_drill_exits_with_1_and_warns_if_restored_data_has_digest_mismatch() {
    let production = Production::start();
    let (log, copy) = (production.path("bad.log"), production.path("copy"));
    let mut raw = fs::read(production.path("data/version-2/log.1")).unwrap();
    // Changing a path in the log causes a digest mismatch. `--recover` then makes the record's checksum valid again.
    let at = raw.windows(7).position(|w| w == b"/orders").unwrap();
    raw[at + 1] = b'O';
    fs::write(&log, raw).unwrap();
    fs::create_dir(&copy).unwrap();
    let snapshot = production.path("data/version-2/snapshot.0");
    fs::copy(snapshot, copy.join("snapshot.0")).unwrap();
    let mut repair = quorate();
    repair.args(["inspect", "log", "--recover", "--out"]);
    repair.arg(copy.join("log.1")).arg(&log);
    assert_eq!(production.finish(&mut repair).0, 0);

    let (code, text) = production.finish(&mut production.drill("copy"));
    assert_eq!(code, 1, "{text}");
    assert!(
        text.contains("warning: ") && text.contains("digest"),
        "{text}"
    );
    assert!(text.contains("only with the warnings above"), "{text}");
}
