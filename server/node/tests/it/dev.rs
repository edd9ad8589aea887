//! Tests `quorate dev`.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::failover::{PERSISTENT, connect};
use crate::first_steps::wait_for_table;
use crate::process::{page, quorate, wait_for};

const ADMIN_OFFSET: u16 = 5899;

/// A directory and a range of ports for `quorate dev`.
struct Sandbox {
    dir: TempDir,
    /// The first client port.
    port: u16,
    _reservation: TcpListener,
}

fn listen(port: u16) -> Option<TcpListener> {
    TcpListener::bind(("127.0.0.1", port)).ok()
}

impl Sandbox {
    /// Reserves ports at the offsets that `quorate dev` uses. All are below the port range of the other tests.
    fn new() -> Self {
        let offsets = [0, 701, 1701, ADMIN_OFFSET].map(|first| first..first + 3);
        let reserve = |port: u16| {
            let reservation = listen(port + 9)?;
            let mut offsets = offsets.iter().cloned().flatten();
            let is_free = offsets.all(|offset| listen(port + offset).is_some());
            is_free.then_some((port, reservation))
        };
        let (port, reservation) = (4000..4700).step_by(10).find_map(reserve).unwrap();
        Self {
            dir: tempfile::tempdir().unwrap(),
            port,
            _reservation: reservation,
        }
    }

    fn command(&self, servers: u16) -> Command {
        let mut command = quorate();
        command.args(["dev", "--servers", &servers.to_string()]);
        command.args(["--port", &self.port.to_string()]);
        command.current_dir(self.dir.path());
        command
    }

    /// Starts `quorate dev`, and waits for the example command that ends its start-up output.
    fn start(&self, servers: u16) -> Dev {
        let [out, log] = ["out", "log"].map(|name| self.dir.path().join(name));
        let mut command = self.command(servers);
        command.stdout(File::create(&out).unwrap());
        command.stderr(File::create(&log).unwrap());
        let mut dev = Dev {
            process: command.spawn().unwrap(),
            out: String::new(),
            log,
        };
        dev.out = wait_for("the end of the start-up", || {
            assert_eq!(dev.process.try_wait().unwrap(), None, "{}", dev.log());
            Some(fs::read_to_string(&out).unwrap()).filter(|out| out.ends_with(" ls /\n"))
        });
        dev
    }
}

/// A running `quorate dev`, which stops its servers when this value is dropped.
struct Dev {
    process: Child,
    /// The standard output of the start-up.
    out: String,
    log: PathBuf,
}

impl Dev {
    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    /// The printed text between `before` and the next `after`.
    fn printed(&self, before: &str, after: &str) -> &str {
        let (_, rest) = self.out.split_once(before).expect(&self.out);
        rest.split_once(after).unwrap().0
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        if self.process.try_wait().unwrap().is_none() {
            kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
            self.process.wait().unwrap();
        }
    }
}

#[test]
fn ensemble_prints_web_ui_urls_and_labels_each_log_line_with_server_id() {
    let sandbox = Sandbox::new();
    let dev = sandbox.start(2);
    let admin = sandbox.port + ADMIN_OFFSET;
    let second = format!("http://127.0.0.1:{}/ui", admin + 1);
    wait_for_table(&format!("127.0.0.1:{admin}"), &second);
    let link = dev.printed("The page of server 2 is ", "\n");
    let (page, token) = link.split_once("#token=").unwrap();
    assert_eq!(page, second);
    let login = format!("Via: proxy\r\nAuthorization: Bearer {token}");
    let znode = crate::process::ask(
        &format!("127.0.0.1:{}", admin + 1),
        "GET",
        "/v1/znodes?path=/",
        &login,
    );
    assert!(znode.starts_with("HTTP/1.1 200"), "{znode}");
    let log = dev.log();
    let counts = ["server 1 | ", "server 2 | "]
        .map(|label| log.lines().filter(|line| line.starts_with(label)).count());
    assert!(
        !counts.contains(&0) && counts[0] + counts[1] == log.lines().count(),
        "{log}"
    );
}

#[test]
fn server_starts_although_its_admin_port_is_taken_and_the_printed_commands_work() {
    let sandbox = Sandbox::new();
    let _other_program = listen(sandbox.port + ADMIN_OFFSET).unwrap();
    let dev = sandbox.start(1);
    let admin = dev.printed("--admin http://", "\n");
    assert_eq!(dev.printed("server 1 is http://", "/ui"), admin);
    assert!(page(admin, "/readyz").ends_with("ok"));
    let line = dev.printed("in another terminal: ", "\n");
    let output = Command::new("/bin/sh").args(["-c", line]).output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "[zookeeper]\n");
}

#[test]
fn taken_client_port_is_an_error_that_names_the_option() {
    let sandbox = Sandbox::new();
    let _other_program = listen(sandbox.port + 1).unwrap();
    let output = sandbox.command(3).output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && output.stdout.is_empty());
    let port = format!("port {}", sandbox.port + 1);
    assert!(error.contains(&port) && error.contains("--port"), "{error}");
}

#[test]
fn second_run_in_one_directory_is_refused_before_it_changes_the_configuration() {
    let (sandbox, other) = (Sandbox::new(), Sandbox::new());
    let _first = sandbox.start(1);
    let config = || fs::read(sandbox.dir.path().join("quorate-dev/server-1/zoo.cfg")).unwrap();
    let before = config();
    let second = other.command(1).current_dir(&sandbox.dir).output().unwrap();
    let error = String::from_utf8(second.stderr).unwrap();
    assert!(error.contains("its own --dir and --port"), "{error}");
    assert_eq!(config(), before);
    other.start(1);
}

#[tokio::test]
async fn each_number_of_servers_keeps_its_own_data_in_one_directory() {
    let sandbox = Sandbox::new();
    for (run, servers, earlier) in [
        ("a", 1, None),
        ("b", 3, None),
        ("c", 1, Some("a")),
        ("d", 3, Some("b")),
    ] {
        let dev = sandbox.start(servers);
        let client = connect(dev.printed("Clients connect to ", ";")).await;
        let path = format!("/{run}");
        client.create(&path, b"", &PERSISTENT).await.unwrap();
        let mut children = client.list_children("/").await.unwrap();
        children.sort();
        let expected: Vec<_> = earlier.into_iter().chain([run, "zookeeper"]).collect();
        assert_eq!(children, expected);
    }
}

#[tokio::test]
async fn killed_run_frees_its_ports_for_a_run_that_starts_at_once() {
    for servers in [1, 3] {
        let mut sandbox = Sandbox::new();
        let mut first = sandbox.start(servers);
        let client = connect(first.printed("Clients connect to ", ";")).await;
        client.create("/first", b"", &PERSISTENT).await.unwrap();
        first.process.kill().unwrap();
        first.process.wait().unwrap();

        let _first_dir = std::mem::replace(&mut sandbox.dir, tempfile::tempdir().unwrap());
        let second = sandbox.start(servers);
        let client = connect(second.printed("Clients connect to ", ";")).await;
        assert_eq!(client.list_children("/").await.unwrap(), ["zookeeper"]);
    }
}
