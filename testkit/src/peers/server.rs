//! Manages one local Quorate or Apache server: its directory, ports, configuration file and process.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use serde_json::Value;

use super::config::{self, MemberLine, Ports, Role};
use super::{Process, apache, apache_crashes, files, four_letter, quorate, wait_for};
use crate::{plain_http, shell};

/// Timeout for a request of the status page.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// A server implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Kind {
    /// Apache ZooKeeper, the reference.
    Apache,
    /// This project's server.
    Quorate,
}

impl Kind {
    /// The implementation's name in tables and messages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Apache => "Apache",
            Self::Quorate => "Quorate",
        }
    }
}

/// The configuration of a test ensemble, apart from its ports and members.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The `tickTime` setting.
    pub tick: Duration,
    /// Additional `zoo.cfg` lines. If a key repeats, the last value wins.
    pub extra: Vec<String>,
    /// Java system properties as `name=value`, for settings that Apache does not read from `zoo.cfg`.
    pub properties: Vec<String>,
    /// Whether the data directories are in memory, for tests that are not about disks.
    pub in_memory: bool,
    /// Parent of the ensemble's directory. Defaults to the system's temporary directory.
    pub place: Option<PathBuf>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            tick: config::TICK,
            extra: Vec::new(),
            properties: Vec::new(),
            in_memory: false,
            place: None,
        }
    }
}

/// A local test server, which may or may not be running.
#[derive(Debug)]
pub struct Server {
    /// The server id, starting at 1.
    pub id: u8,
    /// The server implementation.
    pub kind: Kind,
    /// A Quorate binary that runs instead of the one under test, such as an earlier release.
    pub binary: Option<PathBuf>,
    /// The directory of an Apache release that runs instead of the reference.
    pub jars: Option<PathBuf>,
    /// The ports on which the server listens.
    pub ports: Ports,
    /// Whether the server is an observer.
    pub observer: bool,
    /// A second address for peer connections (`multiAddress.enabled`).
    pub second_host: Option<Ipv4Addr>,
    /// The transaction log directory (`dataLogDir`), if it differs from the data directory.
    pub data_log_directory: Option<PathBuf>,
    /// Whether the server starts with the lowest CPU priority.
    pub low_priority: bool,
    /// The limit of open files with which the server starts, if it differs from the test's own.
    pub open_files_max: Option<u32>,
    /// Additional environment variables for the server's process.
    pub environment: Vec<(String, String)>,
    /// `zoo.cfg` lines for this server only. They replace the ensemble's settings and members with the same keys.
    pub overrides: Vec<String>,
    /// The snapshots that an Apache server had not finished when Quorate took over its directory. Tests accept Quorate's
    /// warnings about these files.
    pub unfinished_snapshots: Vec<PathBuf>,
    host: Ipv4Addr,
    namespace: Option<PathBuf>,
    directory: PathBuf,
    /// The name of the configuration file in `directory`.
    config_name: OsString,
    properties: Vec<String>,
    java_options: Vec<String>,
    process: Option<Process>,
}

impl Server {
    /// Creates a server in `directory` with free ports, without configuring or starting it.
    ///
    /// # Errors
    /// Fails if the directory cannot be created or no port is free.
    pub fn new(id: u8, kind: Kind, directory: PathBuf) -> Result<Self> {
        fs::create_dir_all(directory.join("data"))?;
        Ok(Self::with_ports(id, kind, directory, Ports::free()?))
    }

    /// Creates a server that runs the Quorate `binary` with an existing configuration file, without starting it.
    ///
    /// Only the client and admin ports are read from the file. The server's `id` and its other ports are 0. If the client
    /// port is set elsewhere, the file must name it in a comment, as `# clientPort=2181`.
    ///
    /// # Errors
    /// Fails if the file cannot be read or lacks one of the two ports.
    pub fn from_config(binary: &Path, config: &Path) -> Result<Self> {
        let text = fs::read_to_string(config)?;
        let port = |key: &str| -> Result<u16> {
            let mut lines = text.lines().map(|line| line.trim_start_matches("# "));
            let value = lines.find_map(|line| line.strip_prefix(key));
            Ok(value
                .with_context(|| format!("no {key} in {}", config.display()))?
                .parse()?)
        };
        let ports = Ports {
            client: port("clientPort=")?,
            quorum: 0,
            election: 0,
            admin: port("admin.serverPort=")?,
        };
        let parts = config.parent().zip(config.file_name());
        let (directory, name) = parts.context("a configuration path without a file name")?;
        Ok(Self {
            binary: Some(binary.to_owned()),
            config_name: name.to_owned(),
            ..Self::with_ports(0, Kind::Quorate, directory.to_owned(), ports)
        })
    }

    fn with_ports(id: u8, kind: Kind, directory: PathBuf, ports: Ports) -> Self {
        Self {
            id,
            kind,
            binary: None,
            jars: None,
            ports,
            observer: false,
            second_host: None,
            data_log_directory: None,
            low_priority: false,
            open_files_max: None,
            environment: Vec::new(),
            overrides: Vec::new(),
            unfinished_snapshots: Vec::new(),
            host: Ipv4Addr::LOCALHOST,
            namespace: None,
            directory,
            config_name: "zoo.cfg".into(),
            properties: Vec::new(),
            java_options: apache::TEST_OPTIONS.map(str::to_owned).to_vec(),
            process: None,
        }
    }

    /// Makes the server run in a network namespace, with the address `host`.
    pub fn live_in(&mut self, namespace: PathBuf, host: Ipv4Addr) {
        self.namespace = Some(namespace);
        self.host = host;
    }

    /// Replaces the directory of a server that has never started. The server must then be configured again.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn set_directory(&mut self, directory: PathBuf) -> Result<()> {
        self.directory = directory;
        Ok(fs::create_dir_all(self.data_directory())?)
    }

    /// The address of the client port.
    #[must_use]
    pub fn client_address(&self) -> SocketAddr {
        (self.host, self.ports.client).into()
    }

    /// The address of the admin port.
    #[must_use]
    pub fn admin_address(&self) -> SocketAddr {
        (self.host, self.ports.admin).into()
    }

    /// The `dataDir` of the server.
    #[must_use]
    pub fn data_directory(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// The path of the server's configuration file.
    #[must_use]
    pub fn config_path(&self) -> PathBuf {
        self.directory.join(&self.config_name)
    }

    /// The path of the file that receives the server's stdout and stderr.
    #[must_use]
    pub fn log_path(&self) -> PathBuf {
        self.directory.join("server.log")
    }

    /// Writes `zoo.cfg` and `myid`. `members` are the `server.N` lines, and are empty for a standalone server.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub fn configure(&self, settings: &Settings, members: &[String]) -> Result<()> {
        let (data, client) = (self.data_directory(), self.client_address());
        let mut text = config::base_lines(&data, client, self.ports.admin, settings.tick);
        text.push_str("maxClientCnxns=0\nmaxSessionTimeout=60000\n");
        if let Some(directory) = &self.data_log_directory {
            fs::create_dir_all(directory.join("version-2"))?;
            writeln!(text, "dataLogDir={}", directory.display())?;
        }
        if self.observer {
            text.push_str("peerType=observer\n");
        }
        if self.kind == Kind::Apache {
            // Apache's admin server is slow to start, and few tests need it.
            text.push_str("admin.enableServer=false\n");
        }
        let is_kept = |line: &&String| {
            let key = line.split('=').next();
            let mut overrides = self.overrides.iter();
            overrides.all(|own| own.split('=').next() != key)
        };
        let shared = settings.extra.iter().chain(members).filter(is_kept);
        for line in shared.chain(&self.overrides) {
            text.push_str(line);
            text.push('\n');
        }
        if !members.is_empty() {
            fs::write(self.data_directory().join("myid"), format!("{}\n", self.id))?;
        }
        fs::write(self.config_path(), text)?;
        Ok(())
    }

    /// The server's `server.N` line for a static member list.
    #[must_use]
    pub fn member_line(&self) -> String {
        self.member().to_string()
    }

    /// The parts of [`Server::member_line`], for callers that change some.
    #[must_use]
    pub fn member(&self) -> MemberLine {
        MemberLine {
            host: self.host,
            second_host: self.second_host,
            role: if self.observer {
                Role::Observer
            } else {
                Role::Implicit
            },
            ..self.ports.member_line(self.id)
        }
    }

    /// The server's `server.N` line with its role and client address, as in a reconfig request and in `/zookeeper/config`.
    #[must_use]
    pub fn whole_line(&self) -> String {
        let line = MemberLine {
            second_host: None,
            role: if self.observer {
                Role::Observer
            } else {
                Role::Participant
            },
            client: Some(self.client_address()),
            ..self.member()
        };
        line.to_string()
    }

    /// Changes the server's address, which takes effect when it is configured again.
    pub fn move_to(&mut self, host: Ipv4Addr) {
        self.host = host;
    }

    /// Deletes the server's data and configuration, but keeps `server.log`.
    ///
    /// # Errors
    /// Fails if the server is running or a file cannot be deleted.
    pub fn empty(&mut self) -> Result<()> {
        if self.process.is_some() {
            bail!("server {} runs", self.id);
        }
        let log = self.log_path();
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else if path != log {
                fs::remove_file(path)?;
            }
        }
        if let Some(directory) = &self.data_log_directory {
            fs::remove_dir_all(directory)?;
        }
        fs::create_dir_all(self.data_directory())?;
        Ok(())
    }

    /// Sets the Java system properties, as `name=value`, for the next start.
    pub fn give_properties(&mut self, properties: &[String]) {
        properties.clone_into(&mut self.properties);
    }

    /// Replaces the JVM options of an Apache server, such as the heap size and the garbage collector.
    pub fn give_java_options(&mut self, options: Vec<String>) {
        self.java_options = options;
    }

    /// Starts an empty server that may found its ensemble without all voters.
    ///
    /// # Errors
    /// As [`Server::start`], and if the data directory cannot be written.
    pub fn start_as_founder(&mut self) -> Result<()> {
        fs::write(self.data_directory().join("initialize"), "")?;
        self.start()
    }

    /// Starts the server's process, without waiting until it serves.
    ///
    /// # Errors
    /// Fails if the program is missing or the server is already running.
    pub fn start(&mut self) -> Result<()> {
        if self.process.is_some() {
            bail!("server {} runs already", self.id);
        }
        let mut command = match self.kind {
            Kind::Apache => {
                let jars = self.jars.clone().map_or_else(apache::jars, Ok)?;
                apache::command_of(
                    &jars,
                    &self.java_options,
                    &self.config_path(),
                    &self.properties,
                )
            }
            Kind::Quorate => {
                let binary = self.binary.clone().map_or_else(quorate::binary, Ok)?;
                quorate::command_of(&binary, &self.config_path(), &self.properties)
            }
        };
        if let Some(namespace) = &self.namespace {
            command = shell::in_namespace(namespace, &command);
        }
        if self.low_priority {
            command = shell::through("nice", "-n19", &command);
        }
        if let Some(max) = self.open_files_max {
            command = with_open_files_max(max, &command);
        }
        // The tests themselves may run in a pod.
        command.env_remove("KUBERNETES_SERVICE_HOST");
        command.envs(self.environment.iter().cloned());
        command.current_dir(&self.directory);
        self.process = Some(Process::start(&mut command, &self.log_path())?);
        Ok(())
    }

    /// The server's process.
    ///
    /// # Errors
    /// Fails if the server is not started.
    pub fn process(&mut self) -> Result<&mut Process> {
        let id = self.id;
        self.process
            .as_mut()
            .with_context(|| format!("server {id} does not run"))
    }

    /// The process id, if the server is started.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    /// Sends a signal to the server. After SIGSTOP, this waits until all threads have stopped: on a busy machine they can
    /// run for long enough to acknowledge a write.
    ///
    /// # Errors
    /// Fails if the server is not started, or exits instead of stopping.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let process = self.process.as_ref().context("the server is not started")?;
        if signal != Signal::STOP {
            return process.signal(signal);
        }
        ensure!(process.pause()?, "the server has exited");
        Ok(())
    }

    /// Whether the server was started and has not been stopped by the test.
    #[must_use]
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// Kills the server with SIGKILL.
    ///
    /// # Errors
    /// Fails if the server is not started.
    pub fn kill(&mut self) -> Result<()> {
        self.process()?.kill()?;
        self.process = None;
        Ok(())
    }

    /// Stops the server with SIGTERM, and returns its exit status.
    ///
    /// # Errors
    /// Fails if the server is not started or does not exit in time.
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        let status = self.process()?.terminate()?;
        self.process = None;
        Ok(status)
    }

    /// Returns the known bug from which an Apache server has crashed, if any, and then marks the server as stopped.
    ///
    /// # Errors
    /// Fails if the process status or the log cannot be read.
    pub fn ended_itself(&mut self) -> Result<Option<apache_crashes::ApacheCrash>> {
        let log = self.log_path();
        let Some(process) = self.process.as_mut() else {
            return Ok(None);
        };
        if self.kind != Kind::Apache || process.ended()?.is_none() {
            return Ok(None);
        }
        let all = fs::read(log)?;
        let end = apache_crashes::why(&process.said()?, &String::from_utf8_lossy(&all));
        if end.is_some() {
            self.process = None;
        }
        Ok(end)
    }

    /// The address of the quorum port, to which learners connect while the server leads.
    #[must_use]
    pub fn quorum_address(&self) -> SocketAddr {
        (self.host, self.ports.quorum).into()
    }

    /// Switches between Apache and Quorate for the next start, keeping the directory and the ports.
    ///
    /// # Errors
    /// Fails if the server is running or its snapshots cannot be read.
    pub fn become_kind(&mut self, kind: Kind) -> Result<()> {
        if self.process.is_some() {
            bail!("server {} runs", self.id);
        }
        if (self.kind, kind) == (Kind::Apache, Kind::Quorate) {
            let found = files::unfinished_snapshots(&self.data_directory())?;
            self.unfinished_snapshots.extend(found);
        }
        self.kind = kind;
        Ok(())
    }

    /// Waits until `srvr` shows that the server serves clients, and returns its mode.
    ///
    /// # Errors
    /// Fails if the server exits or does not serve within `limit`, with the end of its log in the message.
    pub fn wait_serving(&mut self, limit: Duration) -> Result<String> {
        let address = self.client_address();
        self.wait_while_running(limit, || four_letter::mode(address))
    }

    /// Fetches Quorate's status page as untyped JSON. While the server loads its data, the page is an error report.
    ///
    /// # Errors
    /// Fails if the admin port is unreachable or the response is not JSON.
    pub fn status_json(&self) -> Result<Value> {
        status_json(self.admin_address())
    }

    /// Waits until Quorate's status page says that it serves clients, and returns the page. Unlike
    /// [`Server::wait_serving`], this needs no four-letter word, and leaves the client port's metrics unchanged.
    ///
    /// # Errors
    /// As [`Server::wait_serving`].
    pub fn wait_serving_status(&mut self, limit: Duration) -> Result<Value> {
        let address = self.admin_address();
        self.wait_while_running(limit, || {
            let status = status_json(address)?;
            ensure!(status.get("serving") == Some(&true.into()), "{status}");
            Ok(status)
        })
    }

    /// Polls `check` until it succeeds. Fails at once if the process exits.
    fn wait_while_running<T>(
        &mut self,
        limit: Duration,
        check: impl Fn() -> Result<T>,
    ) -> Result<T> {
        let (id, log) = (self.id, self.log_path());
        let process = self.process()?;
        let waited = wait_for("a server that serves", limit, || {
            if let Ok(Some(status)) = process.ended() {
                return Ok(Err(status));
            }
            check().map(Ok)
        });
        match waited {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(status)) => bail!("server {id} ended with {status}: {}", shell::log_tail(&log)),
            Err(error) => Err(error.context(format!("server {id}: {}", shell::log_tail(&log)))),
        }
    }
}

fn status_json(admin: SocketAddr) -> Result<Value> {
    let response = plain_http::send(admin, "GET /v1/status", STATUS_TIMEOUT)?;
    Ok(serde_json::from_str(&response.body)?)
}

/// Wraps `command` as `sh -c SCRIPT sh COMMAND..`, with a script that sets the limit of open files.
fn with_open_files_max(max: u32, command: &Command) -> Command {
    let script = format!("ulimit -n {max}; exec \"$@\"");
    shell::through("/bin/sh", "-c", &shell::through(&script, "sh", command))
}
