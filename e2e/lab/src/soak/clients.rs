//! The soak test's Java and kazoo clients: about 200 writes and two new sessions per second, on a tree of constant size.
//!
//! A client opens a session, creates an ephemeral znode, sets a watch that never fires, and then updates and watches its
//! own znode, its *register*. After ten seconds it closes the session and begins again. One client in each process keeps
//! its session instead. Each acknowledged update must raise the register's version, so later writes cannot hide a lost one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fmt, fs, thread};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::client_program::now_ms;
use quorate_testkit::peers::Client;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::tree::Tree;
use quorate_testkit::progress::Progress;

use crate::lab::drivers::{Drivers, Library};

/// The parent of all znodes of the clients.
pub(super) const ROOT: &str = "/soak";

/// Number of clients in each process: two for each of the three servers.
const CLIENTS_PER_PROCESS: usize = 6;

/// A client sends at most one request per tick.
const TICK: Duration = Duration::from_millis(100);

const REQUESTS_PER_SESSION: usize = 100;
const REQUESTS_PER_WATCH: usize = 20;
const VALUE_BYTES: u64 = 100;

/// The session timeout: long enough to survive an election, and short enough that the sessions of killed clients expire before
/// the servers' resource use is next sampled.
const SESSION_TIMEOUT_MS: u64 = 30_000;

/// All clients, in two processes for each library.
pub(super) struct Clients {
    processes: Vec<ClientProcess>,
    ledger: Ledger,
}

impl Clients {
    pub(super) fn start(
        progress: &Progress,
        mut servers: Vec<SocketAddr>,
        directory: &Path,
    ) -> Result<Self> {
        let first = *servers.first().context("no servers")?;
        let mut processes = Vec::new();
        for (number, library) in [Library::Java, Library::Kazoo]
            .repeat(2)
            .into_iter()
            .enumerate()
        {
            let logs = directory.join(format!("clients-{number}"));
            fs::create_dir(&logs)?;
            let script = |index| {
                servers.rotate_left(1);
                let hosts: Vec<_> = servers.iter().map(ToString::to_string).collect();
                Script {
                    register: format!("{ROOT}/{number}-{index}"),
                    hosts: hosts.join(","),
                    keeps_session: index == 0,
                    ..Script::default()
                }
            };
            processes.push(ClientProcess {
                scripts: (0..CLIENTS_PER_PROCESS).map(script).collect(),
                driver: Drivers::start(progress, &[library], &logs)?,
                library,
                logs,
            });
        }
        let mut client = Client::connect(first, Duration::from_millis(SESSION_TIMEOUT_MS))?;
        client.create(ROOT, b"", PERSISTENT)?;
        for script in processes.iter().flat_map(|process| &process.scripts) {
            client.create(&script.register, b"", PERSISTENT)?;
        }
        client.close()?;
        Ok(Self {
            processes,
            ledger: Ledger::default(),
        })
    }

    /// Runs the load. Fails if a client hangs or loses a session or a write, or if many requests fail.
    pub(super) fn run_for(&mut self, time: Duration) -> Result<Activity> {
        let (began, mut activity) = (Instant::now(), Activity::default());
        while began.elapsed() < time {
            for process in &mut self.processes {
                let ticked = process.tick(&mut self.ledger, &mut activity);
                ticked.with_context(|| format!("the clients of {}", process.logs.display()))?;
            }
            thread::sleep(TICK);
        }
        activity.latencies_ms.sort_unstable();
        ensure!(
            activity.notifications > 0 && activity.failures < activity.latencies_ms.len() / 20,
            "no watch has fired, or 5 % of the requests have failed: {activity}"
        );
        Ok(activity)
    }

    /// Kills and restarts one of the two client processes of each library. The sessions of the killed
    /// processes are left to expire.
    pub(super) fn kill_half(&mut self, progress: &Progress) -> Result<()> {
        for process in self.processes.iter_mut().take(2) {
            process.driver = Drivers::start(progress, &[process.library], &process.logs)?;
            process.scripts.iter_mut().for_each(Script::restart);
        }
        Ok(())
    }

    /// Kills all client processes, and returns the record of their acknowledged writes.
    pub(super) fn kill(self) -> Ledger {
        self.ledger
    }
}

struct ClientProcess {
    library: Library,
    driver: Drivers,
    logs: PathBuf,
    scripts: Vec<Script>,
}

impl ClientProcess {
    fn tick(&mut self, ledger: &mut Ledger, activity: &mut Activity) -> Result<()> {
        for line in self.driver.events.try_iter() {
            let words: Vec<_> = line.split(' ').collect();
            let [at_ms, name, event @ ..] = words.as_slice() else {
                bail!("the driver has printed {line:?}");
            };
            // Ignore events of unknown sessions, because a closed session may still report its disconnect.
            if let Some(script) = self
                .scripts
                .iter_mut()
                .find(|script| script.name() == *name)
            {
                script.handle(at_ms.parse()?, event, ledger, activity)?;
            }
        }
        for script in &mut self.scripts {
            match script.sent_at_ms {
                None => self.driver.send(self.library, &script.next_command())?,
                Some(at_ms) => ensure!(
                    now_ms() < at_ms + SESSION_TIMEOUT_MS,
                    "no answer: {script:?}"
                ),
            }
        }
        Ok(())
    }
}

/// The state of one client, across its sessions.
#[derive(Debug, Default)]
struct Script {
    register: String,
    hosts: String,
    keeps_session: bool,
    /// Number of sessions that this client had before the current one.
    session: u64,
    /// Number of answered commands in this session.
    step: usize,
    /// The send time of the command in flight, or `None` if there is none.
    sent_at_ms: Option<u64>,
}

impl Script {
    /// The session's name in the driver, and the path of its ephemeral znode.
    fn name(&self) -> String {
        format!("{}/{}", self.register, self.session)
    }

    fn is_closing(&self) -> bool {
        self.step == REQUESTS_PER_SESSION && !self.keeps_session
    }

    fn restart(&mut self) {
        (self.session, self.step, self.sent_at_ms) = (self.session + 1, 0, None);
    }

    fn next_command(&mut self) -> String {
        let (name, step) = (self.name(), self.step);
        let command = match step {
            0 => format!("open {} {SESSION_TIMEOUT_MS}", self.hosts),
            1 => format!("lock {name} 0"),
            2 => format!("watch {name}-absent 0"),
            _ if self.is_closing() => "close - 0".to_owned(),
            _ if step.is_multiple_of(REQUESTS_PER_WATCH) => format!("watch {} 0", self.register),
            _ => format!("update {} {VALUE_BYTES}", self.register),
        };
        self.sent_at_ms = Some(now_ms());
        format!("{name} {step} {command}\n")
    }

    fn handle(
        &mut self,
        at_ms: u64,
        event: &[&str],
        ledger: &mut Ledger,
        activity: &mut Activity,
    ) -> Result<()> {
        match event {
            ["connected"] if self.step == 0 => {
                activity.sessions += 1;
                self.advance();
            }
            ["ok", _] if self.is_closing() => self.restart(),
            ["ok", _] => self.advance(),
            ["ok", _, version] => {
                ledger.record(&self.register, version.parse()?)?;
                let sent_at_ms = self.sent_at_ms.context("an answer without a request")?;
                activity.latencies_ms.push(at_ms.saturating_sub(sent_at_ms));
                self.advance();
            }
            ["failed", _] => {
                activity.failures += 1;
                self.advance();
            }
            ["changed"] => activity.notifications += 1,
            ["connected" | "disconnected"] => {}
            // Ignore an expiry while the client is closing its session, because kazoo reports a close as an expiry.
            ["expired"] if self.is_closing() => {}
            _ => bail!("the session {} reports {event:?}", self.name()),
        }
        Ok(())
    }

    fn advance(&mut self) {
        (self.step, self.sent_at_ms) = (self.step + 1, None);
    }
}

/// The last acknowledged version of each client's znode.
#[derive(Default)]
pub(super) struct Ledger(BTreeMap<String, i32>);

impl Ledger {
    fn record(&mut self, register: &str, version: i32) -> Result<()> {
        let before = self.0.insert(register.to_owned(), version).unwrap_or(0);
        ensure!(
            version > before,
            "a write is lost: {register} got version {version} after {before}"
        );
        Ok(())
    }

    /// Checks that `tree` has every acknowledged update, and no ephemeral znode of a client.
    pub(super) fn check(&self, tree: &Tree) -> Result<()> {
        for (register, version) in &self.0 {
            let (_, stat) = tree
                .get(register)
                .with_context(|| format!("{register} is lost"))?;
            ensure!(
                stat.version >= *version,
                "version {version} of {register} is lost: {stat:?}"
            );
            ensure!(
                stat.num_children == 0,
                "an ephemeral znode below {register} has outlived its session"
            );
        }
        Ok(())
    }
}

/// The clients' measurements of one period.
#[derive(Default)]
pub(super) struct Activity {
    /// The latency of each acknowledged update, sorted at the end of the period.
    latencies_ms: Vec<u64>,
    sessions: usize,
    notifications: usize,
    failures: usize,
}

impl Activity {
    pub(super) fn latency_ms(&self, percentile: usize) -> Result<u64> {
        let rank = self.latencies_ms.len() * percentile / 100;
        self.latencies_ms.get(rank).copied().context("no writes")
    }
}

impl fmt::Display for Activity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} writes, {} new sessions, {} notifications, {} failed requests",
            self.latencies_ms.len(),
            self.sessions,
            self.notifications,
            self.failures
        )
    }
}
