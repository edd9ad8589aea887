//! Test helpers that configure, start, query and stop server processes.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

use quorate_testkit::peers::{Process, ports};
use rustix::process::Signal;

/// The timeout of every wait in these tests. Only a failing test reaches it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// A server process; killed when dropped.
pub(crate) struct Server {
    process: Process,
    pub(crate) client: String,
    pub(crate) admin: String,
    pub(crate) log: PathBuf,
}

/// Ports that nobody listens on and that no other test will get.
pub(crate) fn free_ports<const N: usize>() -> [u16; N] {
    [(); N].map(|()| ports::free().unwrap())
}

/// Writes `zoo.cfg` for one server into `dir`, with `extra` lines.
pub(crate) fn write_config(dir: &Path, client: u16, admin: u16, extra: &str) -> PathBuf {
    std::fs::create_dir_all(dir.join("data")).unwrap();
    let text = format!(
        "tickTime=500\ninitLimit=20\nsyncLimit=10\ndataDir={}\nclientPort={client}\n\
         clientPortAddress=127.0.0.1\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={admin}\n\
         preAllocSize=64\n4lw.commands.whitelist=*\n{extra}",
        dir.join("data").display()
    );
    let path = dir.join("zoo.cfg");
    std::fs::write(&path, text).unwrap();
    path
}

pub(crate) fn quorate() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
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

/// Asks until there is an answer.
#[track_caller]
pub(crate) fn wait_for<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + TIMEOUT;
    while Instant::now() < end {
        if let Some(answer) = ask() {
            return answer;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("{what}: not within {TIMEOUT:?}");
}

/// A page of the admin port, with its head.
pub(crate) fn page(address: &str, path: &str) -> String {
    ask(address, "GET", path, "Accept: */*")
}

/// What the admin port answers, with the head; `header` is one more line of the request.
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

/// A number of the metrics page.
pub(crate) fn metric(server: &Server, name: &str) -> u64 {
    let page = page(&server.admin, "/metrics");
    let number = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
    let found = page.lines().find_map(number);
    found.unwrap_or_else(|| panic!("no {name} in {page}"))
}

impl Server {
    /// A server alone with `lines` in its configuration, which serves.
    pub(crate) fn alone(dir: &Path, lines: &str) -> Self {
        let [client, admin] = free_ports();
        let mut server = Self::start(&write_config(dir, client, admin, lines));
        server.wait_serving();
        server
    }

    /// Starts a server; it may not serve yet.
    pub(crate) fn start(config: &Path) -> Self {
        Self::start_by(quorate(), config)
    }

    /// Starts a server with these variables.
    pub(crate) fn start_with(config: &Path, variables: &[(&str, &str)]) -> Self {
        let mut command = quorate();
        command.envs(variables.iter().copied());
        Self::start_by(command, config)
    }

    /// Starts a server by a command that runs the binary with whatever arguments it gets.
    pub(crate) fn start_by(mut command: Command, config: &Path) -> Self {
        let text = std::fs::read_to_string(config).unwrap();
        // A comment tells the test what stands elsewhere.
        let key = |key: &str| {
            let line = text
                .lines()
                .find_map(|line| line.trim_start_matches("# ").strip_prefix(key))
                .unwrap();
            format!("127.0.0.1:{}", line.trim_start_matches('='))
        };
        let log = config.with_extension("log");
        let process =
            Process::start_logging_stderr(command.arg("serve").arg(config), &log).unwrap();
        Self {
            process,
            client: key("clientPort="),
            admin: key("admin.serverPort="),
            log,
        }
    }

    /// The status page; `None` while there is none.
    pub(crate) fn status(&self) -> Option<serde_json::Value> {
        quorate_admin::remote::block_on(quorate_admin::remote::status(&self.admin)).ok()
    }

    /// Waits until the data directory is read and returns the status.
    #[track_caller]
    pub(crate) fn wait_read(&self) -> serde_json::Value {
        wait_for("the end of the reading", || {
            self.status().filter(|s| s["serving"].is_boolean())
        })
    }

    /// The number of its process.
    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Waits until clients are served and returns the status.
    #[track_caller]
    pub(crate) fn wait_serving(&mut self) -> serde_json::Value {
        wait_for("serving", || {
            if let Some(status) = self.process.ended().unwrap() {
                panic!("ended with {status}: {}", self.log_text());
            }
            self.status().filter(|s| s["serving"] == true)
        })
    }

    /// What it logged.
    pub(crate) fn log_text(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// kill -9.
    pub(crate) fn kill(mut self) {
        self.process.kill().unwrap();
    }

    /// Sends a signal. After SIGSTOP it waits until all threads have stopped: on a busy machine they work on for
    /// long enough to acknowledge a write.
    pub(crate) fn signal(&self, signal: Signal) {
        match signal {
            Signal::STOP => assert!(self.process.pause().unwrap(), "it ended"),
            _ => self.process.signal(signal).unwrap(),
        }
    }

    /// SIGTERM, and how it ended.
    pub(crate) fn terminate(mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.process.wait(TIMEOUT).unwrap()
    }
}

/// What a four-letter word answers.
pub(crate) fn word(address: &str, word: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(word.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}
