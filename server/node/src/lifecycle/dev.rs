//! `quorate dev`: runs a standalone server or an ensemble on this machine with one command.
//!
//! Each server is a separate process, as in production. Its standard input is a pipe from this process, which the kernel
//! closes even after SIGKILL, so that no server outlives `quorate dev`.

mod labelled_log;
mod ports;

use std::fs::{File, TryLockError};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::thread::JoinHandle;

use quorate_admin::{four_letter, token};
use quorate_process::shutdown;
use quorate_subcommands::page_link;
use thiserror::Error;
use tokio::net::TcpStream;
use tracing::debug;

use self::ports::{PortError, ServerPorts};

/// Interval between checks of whether the servers serve, and whether one has exited.
const POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(200);

/// The prefix of the keys that tell each member the admin ports of the others.
const ADMIN_PORT_KEY: &str = "quorate.site.adminPort.";

/// The four-letter words that show no path or session, and change nothing.
const WORDS: &str = "conf,dirs,envi,isro,mntr,ruok,srvr,stat,wchs";

/// An error that prevents the development ensemble from starting, or stops it.
#[derive(Debug, Error)]
pub enum DevError {
    /// A file or process operation failed.
    #[error("{what}: {source}")]
    Io {
        /// The path or the operation that failed.
        what: String,
        /// The underlying OS error.
        source: std::io::Error,
    },
    /// A port of a server is not available.
    #[error(transparent)]
    Ports(#[from] PortError),
    /// The directory for configuration and data cannot be created.
    #[error("cannot create {0}: {1}. Choose another directory with --dir")]
    Directory(String, std::io::Error),
    /// Another `quorate dev` runs in this directory.
    #[error("another `quorate dev` uses {0}. Stop it, or give this one its own --dir and --port")]
    DirectoryInUse(String),
    /// The server with this id exited unexpectedly.
    #[error("server {0} stopped ({1}); see its last log lines above")]
    Ended(u16, std::process::ExitStatus),
}

fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> DevError {
    let what = what.into();
    move |source| DevError::Io { what, source }
}

/// Starts `servers` server processes and runs until SIGINT or SIGTERM. The client and admin ports listen on loopback,
/// unless `all_interfaces` is set.
///
/// # Errors
/// Fails if the servers cannot be started, or if any of them exits.
pub fn run(servers: u16, dir: &Path, port: u16, all_interfaces: bool) -> Result<(), DevError> {
    let dir = directory_for(servers, dir)?;
    let _lock = lock(&dir)?;
    let ports = ports::assign(servers, port)?;
    let configs = write_configs(&ports, &dir, all_interfaces)?;
    let binary = std::env::current_exe().map_err(io("the path of this program"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(io("runtime"))?;
    let mut children = Servers::start(configs.iter().map(|config| {
        let mut command = Command::new(&binary);
        command.args(["serve", "--exit-with-stdin"]).arg(config);
        if servers > 1 {
            command.stderr(Stdio::piped());
        }
        command
    }))?;
    runtime.block_on(async {
        let announce = async {
            wait_until_serving(&ports).await;
            match ready_text(&ports, &configs) {
                Ok(text) => print!("{text}"),
                Err(error) => return Err(error),
            }
            std::future::pending().await
        };
        tokio::select! {
            // The signal handlers are installed before anything is announced.
            biased;
            requested = shutdown::wait_for_signal() => requested.map_err(io("signals")),
            error = children.first_exit() => Err(error),
            never = announce => never,
        }
    })
}

/// Makes this server process exit as soon as its standard input closes.
///
/// # Errors
/// Fails if no thread can be started.
pub fn exit_with_stdin() -> Result<(), DevError> {
    let watch = || {
        let outcome = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        // The next test may be waiting for the ports, and every acknowledged write is on disk.
        std::process::exit(outcome.map_or(shutdown::exit_code::UNEXPECTED, |_| 0))
    };
    let thread = std::thread::Builder::new().name("quorate-stdin".into());
    thread
        .spawn(watch)
        .map(drop)
        .map_err(io("a thread for standard input"))
}

async fn wait_until_serving(ports: &[ServerPorts]) {
    for server in ports {
        let is_serving = async || {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, server.client)).await?;
            std::io::Result::Ok(four_letter::ask(stream, "isro").await? == "rw")
        };
        // The port is closed while the server loads its data.
        while !is_serving().await.unwrap_or(false) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The text that ends the start-up: the pages, the connect string and a command to try.
fn ready_text(ports: &[ServerPorts], configs: &[PathBuf]) -> Result<String, DevError> {
    let mut pages = String::new();
    for ((n, server), config) in (1..).zip(ports).zip(configs) {
        // The token admits a browser outside this container, and one on a system that does not show a socket's owner.
        let token = token::read(&config.with_file_name("data")).map_err(io("the admin token"))?;
        let link = page_link::link(&format!("http://127.0.0.1:{}", server.admin), &token);
        pages += &format!("The page of server {n} is {link}\n");
    }
    let addresses = ports
        .iter()
        .map(|server| format!("127.0.0.1:{}", server.client));
    let addresses = addresses.collect::<Vec<_>>().join(",");
    // After `cargo run`, the program is not on the PATH.
    let program = std::env::args_os().next().unwrap_or_default();
    let program = program.to_string_lossy();
    let program = shlex::try_quote(&program).unwrap_or("quorate".into());
    Ok(format!(
        "{pages}Quorate is ready. Clients connect to {addresses}; press Ctrl-C to stop.\n\
         Try this in another terminal: {program} cli -server {addresses} ls /\n"
    ))
}

/// The running server processes. Dropping this value terminates them and waits until they have exited.
#[derive(Default)]
struct Servers {
    processes: Vec<Child>,
    /// The standard inputs. `Child::wait` would close them, and cut a graceful shutdown short.
    inputs: Vec<ChildStdin>,
    /// The threads that copy the piped logs. Each ends when its process has exited.
    logs: Vec<JoinHandle<()>>,
}

impl Servers {
    /// Spawns one process per command. If one cannot be spawned, stops those that are already running.
    fn start(commands: impl IntoIterator<Item = Command>) -> Result<Self, DevError> {
        let mut servers = Self::default();
        for (id, mut command) in (1..).zip(commands) {
            let what = format!("starting {}", command.get_program().display());
            let mut process = command.stdin(Stdio::piped()).spawn().map_err(io(what))?;
            servers.inputs.extend(process.stdin.take());
            let log = process.stderr.take();
            servers.processes.push(process);
            let copying = log
                .map(|log| labelled_log::copy_to_stderr(id, log))
                .transpose();
            servers
                .logs
                .extend(copying.map_err(io("a thread for the log"))?);
        }
        Ok(servers)
    }

    /// Waits until a process exits.
    async fn first_exit(&mut self) -> DevError {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            for (n, child) in (1..).zip(&mut self.processes) {
                match child.try_wait() {
                    Ok(None) => {}
                    Ok(Some(status)) => return DevError::Ended(n, status),
                    Err(e) => return io(format!("server {n}"))(e),
                }
            }
        }
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &self.processes {
            let pid = i32::try_from(child.id())
                .ok()
                .and_then(rustix::process::Pid::from_raw);
            if let Some(pid) = pid
                && let Err(e) = rustix::process::kill_process(pid, rustix::process::Signal::TERM)
            {
                debug!("process {}: {e}", child.id());
            }
        }
        for child in &mut self.processes {
            if let Err(e) = child.wait() {
                debug!("process {}: {e}", child.id());
            }
        }
        for log in self.logs.drain(..) {
            if log.join().is_err() {
                debug!("the thread that copies a log has panicked");
            }
        }
    }
}

/// Returns `dir`, or a subdirectory if `dir` has the data of another number of servers. Empty servers could otherwise
/// elect a leader that the server with the data refuses to follow.
fn directory_for(servers: u16, dir: &Path) -> Result<PathBuf, DevError> {
    let config = dir.join("server-1/zoo.cfg");
    let text = match std::fs::read_to_string(&config) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(dir.to_owned()),
        read => read.map_err(io(config.display().to_string()))?,
    };
    // A reconfiguration moves the `server.N` lines to another file, and early releases wrote no admin ports.
    let count = |key| text.lines().filter(|line| line.starts_with(key)).count();
    let previous = count("server.").max(count(ADMIN_PORT_KEY)).max(1);
    if previous == usize::from(servers) {
        return Ok(dir.to_owned());
    }
    let own = dir.join(format!("servers-{servers}"));
    println!(
        "{} has the data of --servers {previous}, so --servers {servers} uses {}",
        dir.display(),
        own.display()
    );
    Ok(own)
}

/// Creates `dir` and locks it until the result is dropped, so that no second run overwrites the configuration.
fn lock(dir: &Path) -> Result<File, DevError> {
    let name = dir.display().to_string();
    std::fs::create_dir_all(dir).map_err(|e| DevError::Directory(name.clone(), e))?;
    let file = File::open(dir).map_err(io(&name))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(DevError::DirectoryInUse(name)),
        Err(TryLockError::Error(e)) => Err(io(name)(e)),
    }
}

/// Writes a `zoo.cfg` and creates a data directory for each server, with `myid` in an ensemble. Existing data is kept.
fn write_configs(
    ports: &[ServerPorts],
    dir: &Path,
    all_interfaces: bool,
) -> Result<Vec<PathBuf>, DevError> {
    let addresses = match all_interfaces {
        true => "",
        false => "clientPortAddress=127.0.0.1\nadmin.serverAddress=127.0.0.1\n",
    };
    let mut members = String::new();
    for (n, server) in (1..).zip(ports) {
        if let Some((quorum, election)) = server.peer {
            members.push_str(&format!("server.{n}=127.0.0.1:{quorum}:{election}\n"));
            members.push_str(&format!("{ADMIN_PORT_KEY}{n}={}\n", server.admin));
        }
    }
    // Use absolute paths, so that a server can be restarted by hand from any working directory.
    let dir = std::path::absolute(dir).map_err(io(format!("{}", dir.display())))?;
    let mut configs = Vec::new();
    for (
        n,
        ServerPorts {
            client,
            admin,
            peer,
        },
    ) in (1..).zip(ports)
    {
        let home = dir.join(format!("server-{n}"));
        let data = home.join("data");
        std::fs::create_dir_all(&data).map_err(io(format!("{}", data.display())))?;
        let text = format!(
            "# Overwritten by each `quorate dev`.\ntickTime=2000\ninitLimit=10\nsyncLimit=5\n\
             dataDir={}\nclientPort={client}\nadmin.serverPort={admin}\n{addresses}\
             4lw.commands.whitelist={WORDS}\n{members}",
            data.display()
        );
        let config = home.join("zoo.cfg");
        std::fs::write(&config, text).map_err(io(format!("{}", config.display())))?;
        if peer.is_some() {
            let my_id = data.join("myid");
            std::fs::write(&my_id, format!("{n}\n")).map_err(io(format!("{}", my_id.display())))?;
        }
        configs.push(config);
    }
    Ok(configs)
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;
    use std::time::Duration;

    use super::*;
    use quorate_settings::{JvmFlags, Mode, Settings};

    #[test]
    fn a_failed_spawn_stops_the_servers_already_started() {
        let dir = tempfile::tempdir().unwrap();
        let (mut output, stdout) = UnixStream::pair().unwrap();
        output
            .set_read_timeout(Some(Duration::from_secs(30)))
            .unwrap();
        let mut first = Command::new("/bin/sh");
        // The shell waits for a line that never comes.
        first.args(["-c", "read line"]);
        first.stdout(OwnedFd::from(stdout));
        let missing = Command::new(dir.path().join("missing"));
        let error = Servers::start([first, missing]).err().unwrap();
        assert!(error.to_string().contains("missing"), "{error}");
        // The socket reaches EOF only when the first process has exited.
        assert_eq!(output.read(&mut [0]).unwrap(), 0);
    }

    #[test]
    fn generated_dev_configs_load_as_ensemble_or_standalone() {
        let dir = tempfile::tempdir().unwrap();
        let configs = write_configs(&ports::defaults(3, 2181).unwrap(), dir.path(), false).unwrap();
        for config in configs {
            let settings = Settings::load(&config, None, &JvmFlags::default()).unwrap();
            assert!(matches!(settings.mode, Mode::Ensemble { .. }));
            assert!(settings.warnings.is_empty(), "{:?}", settings.warnings);
        }
        let alone = write_configs(
            &ports::defaults(1, 2181).unwrap(),
            &dir.path().join("one"),
            true,
        )
        .unwrap();
        assert!(matches!(
            Settings::load(&alone[0], None, &JvmFlags::default())
                .unwrap()
                .mode,
            Mode::Standalone
        ));
    }
}
