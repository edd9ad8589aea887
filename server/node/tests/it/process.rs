//! Adapts `quorate_testkit::peers` to these tests: it runs the binary that Cargo built, and panics on errors.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use quorate_testkit::peers::{self, config, four_letter, ports};
use rustix::process::{Signal, Uid, geteuid};
use serde_json::Value;

/// The timeout of every wait in these tests. Only a failing test reaches it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

const BINARY: &str = env!("CARGO_BIN_EXE_quorate");

/// Returns free ports, which no other test will get.
pub(crate) fn free_ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| ports::free().unwrap())
}

/// Writes `zoo.cfg` for one server into `dir`, with `extra` lines.
pub(crate) fn write_config(dir: &Path, client: u16, admin: u16, extra: &str) -> PathBuf {
    config::write(dir, client, admin, extra).unwrap()
}

pub(crate) fn quorate() -> Command {
    let mut command = Command::new(BINARY);
    // The tests themselves may run in a pod.
    command.env_remove("KUBERNETES_SERVICE_HOST");
    command
}

/// Runs a server that is expected to refuse to start.
pub(crate) fn run_refused(config: &Path, arguments: &[&str]) -> Output {
    let mut command = quorate();
    command.arg("serve").arg(config).args(arguments);
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary runs");
    let status = wait_for("the refusal", || child.try_wait().unwrap());
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status, status);
    output
}

/// Polls `check` until it returns a value, and panics after [`TIMEOUT`].
#[track_caller]
pub(crate) fn wait_for<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    peers::wait_for(what, TIMEOUT, || {
        check().ok_or_else(|| std::io::Error::other("timed out").into())
    })
    .unwrap()
}

/// Sends a GET request to an admin port, and returns the whole response with its status line and headers.
pub(crate) fn page(address: &str, path: &str) -> String {
    ask(address, "GET", path, "Accept: */*")
}

/// Sends an HTTP request with one extra `header` line, and returns the whole response with its status line and headers.
pub(crate) fn ask(address: &str, method: &str, path: &str, header: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: x\r\n{header}\r\nConnection: close\r\n\r\n"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

/// Runs `work` on a thread of the account `nobody`. Returns `None` unless the tests run as root.
pub(crate) fn as_nobody<T: Send>(work: impl FnOnce() -> T + Send) -> Option<T> {
    let switch = || {
        rustix::thread::set_thread_uid(Uid::from_raw(65534)).unwrap();
        work()
    };
    (geteuid().is_root()).then(|| std::thread::scope(|scope| scope.spawn(switch).join().unwrap()))
}

/// Returns the value of an integer metric. `name` includes the labels, if any.
pub(crate) fn metric(server: &Server, name: &str) -> u64 {
    let page = page(&server.admin, "/metrics");
    let number = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
    let found = page.lines().find_map(number);
    found.unwrap_or_else(|| panic!("no {name} in {page}"))
}

/// Sends a four-letter word, and returns the response.
pub(crate) fn word(address: &str, word: &str) -> String {
    four_letter::ask_within(address.parse().unwrap(), word, TIMEOUT).unwrap()
}

/// Like [`Server::alone`], in a new temporary directory.
pub(crate) fn standalone(lines: &str) -> (Server, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (Server::alone(dir.path(), lines), dir)
}

/// A started [`peers::Server`], with its addresses as text. Dropping it kills the process.
pub(crate) struct Server {
    peer: peers::Server,
    pub(crate) client: String,
    pub(crate) admin: String,
    pub(crate) log: PathBuf,
}

impl Server {
    /// Starts a standalone server with `lines` in its configuration, and waits until it serves.
    pub(crate) fn alone(dir: &Path, lines: &str) -> Self {
        let [client, admin] = free_ports();
        let mut server = Self::start(&write_config(dir, client, admin, lines));
        server.wait_serving();
        server
    }

    /// Starts a server, without waiting until it serves.
    pub(crate) fn start(config: &Path) -> Self {
        Self::start_with(config, &[])
    }

    /// Starts a server with additional environment variables.
    pub(crate) fn start_with(config: &Path, variables: &[(&str, &str)]) -> Self {
        let variables = variables
            .iter()
            .map(|&(name, value)| (name.into(), value.into()));
        Self::start_adjusted(config, |peer| peer.environment.extend(variables))
    }

    /// Starts a server after `adjust` has set the options of its process.
    pub(crate) fn start_adjusted(config: &Path, adjust: impl FnOnce(&mut peers::Server)) -> Self {
        let mut peer = peers::Server::from_config(Path::new(BINARY), config).unwrap();
        adjust(&mut peer);
        peer.start().unwrap();
        Self {
            client: peer.client_address().to_string(),
            admin: peer.admin_address().to_string(),
            log: peer.log_path(),
            peer,
        }
    }

    /// Returns the status page, or `None` if the admin port does not respond with one.
    pub(crate) fn status(&self) -> Option<Value> {
        self.peer.status_json().ok()
    }

    /// Waits until the server has loaded its data directory, and returns the status.
    #[track_caller]
    pub(crate) fn wait_read(&self) -> Value {
        wait_for("the end of loading", || {
            self.status().filter(|s| s["serving"].is_boolean())
        })
    }

    /// Waits until the server serves clients, and returns the status.
    #[track_caller]
    pub(crate) fn wait_serving(&mut self) -> Value {
        self.peer.wait_serving_status(TIMEOUT).unwrap()
    }

    pub(crate) fn pid(&self) -> u32 {
        self.peer.pid().unwrap()
    }

    pub(crate) fn log_text(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub(crate) fn kill(mut self) {
        self.peer.kill().unwrap();
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.peer.signal(signal).unwrap();
    }

    pub(crate) fn terminate(mut self) -> ExitStatus {
        self.peer.terminate().unwrap()
    }
}
