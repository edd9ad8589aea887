//! Six simulated machines, each with one server, whose configuration and files the procedures change as an administrator would.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::client::NO_NODE;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{
    Client, Kind, Server, Settings, admin, apache, four_letter, quorate, wait_for,
};
use quorate_testkit::shell;
use tempfile::TempDir;

/// Session and reply timeout of the clients.
const CLIENT_LIMIT: Duration = Duration::from_secs(20);

/// Timeout for started servers to elect a leader and serve clients.
const ELECTION_LIMIT: Duration = Duration::from_secs(40);

/// Time for which a server must keep asking for `quorate accept-loss` before the test runs that command.
const ACCEPT_LOSS_DELAY: Duration = Duration::from_secs(3);

/// Pause between two polls. Each costs the servers a connection, and Apache a thread.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The expected result of a procedure: the machines that must serve, and the number of children of each top-level znode.
#[derive(Debug, Clone, Default)]
pub(super) struct Expectation {
    pub(super) machines: Vec<u8>,
    pub(super) children: Vec<(String, usize)>,
}

pub(super) struct Machines {
    servers: BTreeMap<u8, Server>,
    /// The `zoo.cfg` lines of all machines. `{data}` stands for a machine's data directory.
    pub(super) lines: Vec<String>,
    /// Maps the names that a procedure has assigned, such as `LEADER`, to machine numbers.
    pub(super) names: BTreeMap<String, u8>,
    pub(super) allowed_losses: usize,
    losses: usize,
    expected: Expectation,
    root: TempDir,
}

impl Machines {
    pub(super) fn new(kind: Kind) -> Result<Self> {
        let root = tempfile::Builder::new().prefix("quorate-").tempdir()?;
        let machine = |id: u8| Ok((id, Server::new(id, kind, root.path().join(id.to_string()))?));
        Ok(Self {
            servers: (1..=6).map(machine).collect::<Result<_>>()?,
            lines: vec!["preAllocSize=1024".into(), admin::SUPER_USER_LINE.into()],
            names: BTreeMap::new(),
            allowed_losses: 0,
            losses: 0,
            expected: Expectation::default(),
            root,
        })
    }

    pub(super) fn server(&mut self, machine: u8) -> Result<&mut Server> {
        let server = self.servers.get_mut(&machine);
        server.with_context(|| format!("there is no machine {machine}"))
    }

    /// Writes the configuration of `machines`, with a `server.N` line for each of `members`. A single member is standalone.
    pub(super) fn configure(&mut self, machines: &[u8], members: &[u8]) -> Result<()> {
        let mut lines = Vec::new();
        for member in members.iter().filter(|_| members.len() > 1) {
            lines.push(self.server(*member)?.member_line());
        }
        for machine in machines {
            let data = self.server(*machine)?.data_directory();
            let fill = |line: &String| line.replace("{data}", &data.to_string_lossy());
            let settings = Settings {
                extra: self.lines.iter().map(fill).collect(),
                ..Settings::default()
            };
            self.server(*machine)?.configure(&settings, &lines)?;
        }
        Ok(())
    }

    /// Starts `machines`, and waits until each of them answers or has exited.
    pub(super) fn start(&mut self, machines: &[u8]) -> Result<()> {
        for machine in machines {
            self.server(*machine)?.start()?;
        }
        for machine in machines {
            let server = self.server(*machine)?;
            wait_for("the start of a server", START_LIMIT, || {
                if has_exited(server) {
                    return Ok(());
                }
                four_letter::ask(server.client_address(), "srvr").map(drop)
            })?;
        }
        Ok(())
    }

    pub(super) fn stop(&mut self, machines: &[u8]) -> Result<()> {
        let mut machines = machines.iter();
        machines.try_for_each(|machine| self.server(*machine)?.terminate().map(drop))
    }

    /// Returns the running machines whose server reports `mode`, such as `leader`.
    pub(super) fn in_mode(&self, mode: &str) -> Vec<u8> {
        let has_mode = |server: &Server| {
            four_letter::mode(server.client_address()).is_ok_and(|found| found == mode)
        };
        let found = self.servers.iter().filter(|(_, server)| has_mode(server));
        found.map(|(machine, _)| *machine).collect()
    }

    /// Waits until `machines` serve. If a server refuses to serve until an administrator accepts a possible loss of data, runs
    /// `quorate accept-loss` on it.
    pub(super) fn settle(&mut self, machines: &[u8]) -> Result<()> {
        let (mut since, mut asked_at) = (Instant::now(), None);
        loop {
            let Some(waiting) = self.first_waiting(machines)? else {
                return Ok(());
            };
            let mut asking = Vec::new();
            for machine in machines {
                asking.extend(asks_for_command(self.server(*machine)?)?.then_some(*machine));
            }
            asked_at = asked_at
                .or(Some(Instant::now()))
                .filter(|_| !asking.is_empty());
            if let Some(machine) = asking.first()
                && asked_at.is_some_and(|at| at.elapsed() > ACCEPT_LOSS_DELAY)
            {
                self.accept_loss(*machine)?;
                (since, asked_at) = (Instant::now(), None);
            }
            let server = self.server(waiting)?;
            if since.elapsed() > ELECTION_LIMIT || asking.is_empty() && has_exited(server) {
                let log = shell::log_tail(&server.log_path());
                bail!("machine {waiting} does not serve: {log}");
            }
            sleep(POLL_INTERVAL);
        }
    }

    fn first_waiting(&mut self, machines: &[u8]) -> Result<Option<u8>> {
        for machine in machines {
            if four_letter::mode(self.server(*machine)?.client_address()).is_err() {
                return Ok(Some(*machine));
            }
        }
        Ok(None)
    }

    fn accept_loss(&mut self, machine: u8) -> Result<()> {
        self.losses += 1;
        self.accepted_losses()?;
        let server = self.server(machine)?;
        let mut command = Command::new(quorate::binary()?);
        shell::run(command.arg("accept-loss").arg(server.data_directory()))?;
        if has_exited(server) {
            server.kill()?;
            self.start(&[machine])?;
        }
        Ok(())
    }

    /// Returns how often the test had to run `quorate accept-loss` to make a server serve. Fails if that is more often than the
    /// administration procedure under test allows.
    pub(super) fn accepted_losses(&self) -> Result<usize> {
        ensure!(
            self.losses <= self.allowed_losses,
            "a server asks for accept-loss without cause"
        );
        Ok(self.losses)
    }

    /// Runs a shell script in the data directory of `machine`. The directories of the others are `$M1` to `$M6`.
    pub(super) fn run_script(&mut self, machine: u8, script: &str) -> Result<()> {
        let mut command = Command::new("bash");
        command.args(["-euo", "pipefail", "-c", script]);
        let numbered = self.servers.keys().map(|id| (format!("M{id}"), id));
        let named = self.names.iter().map(|(name, id)| (name.clone(), id));
        for (name, id) in numbered.chain(named) {
            command.env(name, self.root.path().join(format!("{id}/data")));
        }
        if script.starts_with("java ") {
            command.env("CLASSPATH", apache::class_path()?);
        }
        let server = self.server(machine)?;
        command.env("ADMIN", format!("http://{}", server.admin_address()));
        shell::run(command.current_dir(server.data_directory())).map(drop)
    }

    /// Opens a session, with retries, because a server that has just joined may lose its leader once more.
    pub(super) fn connect(&mut self, machine: u8) -> Result<Client> {
        let address = self.server(machine)?.client_address();
        wait_for("a session", ELECTION_LIMIT, || {
            Ok(Client::connect(address, CLIENT_LIMIT)?)
        })
    }

    pub(super) fn expect(&mut self, expected: Expectation) -> Result<()> {
        for machine in &expected.machines {
            let mut client = self.connect(*machine)?;
            client.sync()?;
            for (name, count) in &expected.children {
                let found = match client.children(&format!("/{name}")) {
                    Err(failure) if failure.code() == Some(NO_NODE) => 0,
                    listed => listed?.len(),
                };
                ensure!(
                    found == *count,
                    "machine {machine} has {found} znodes below /{name}"
                );
            }
            client.close()?;
        }
        self.expected = expected;
        Ok(())
    }

    /// Restarts the servers, and checks that they serve the expected data again, without asking for `quorate accept-loss`.
    pub(super) fn restart_and_check(&mut self) -> Result<()> {
        let expected = self.expected.clone();
        ensure!(
            !expected.machines.is_empty(),
            "the procedure expects nothing"
        );
        self.allowed_losses = self.losses;
        self.stop(&expected.machines)?;
        self.start(&expected.machines)?;
        self.settle(&expected.machines)?;
        self.expect(expected)
    }
}

fn has_exited(server: &mut Server) -> bool {
    matches!(server.process().and_then(|p| p.ended()), Ok(Some(_)))
}

/// Whether `server` reports that `quorate accept-loss` must be run on this very server.
fn asks_for_command(server: &mut Server) -> Result<bool> {
    if has_exited(server) {
        return Ok(last_line(&server.log_path())?.contains("quorate accept-loss"));
    }
    let status = admin::status(server.admin_address()).ok();
    Ok(status
        .and_then(|status| status.blocker)
        .is_some_and(|blocker| {
            let first = blocker.incomplete.first();
            !blocker.command.is_empty() && first.is_none_or(|id| *id == i64::from(server.id))
        }))
}

fn last_line(log: &Path) -> Result<String> {
    Ok(fs::read_to_string(log)?
        .lines()
        .last()
        .unwrap_or_default()
        .to_owned())
}
