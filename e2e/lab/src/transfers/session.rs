//! One session of the leader change test. It either writes its own znode, or watches the znode of the preceding writer.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use quorate_testkit::client_program::now_ms;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Failure};

use super::Shared;

/// Session timeout, also used as the reply timeout.
const LIMIT: Duration = Duration::from_secs(20);

/// Pause between two iterations of a session's loop.
const PAUSE: Duration = Duration::from_millis(5);

/// Maximum delay from a write to its watch event.
const EVENT_MAX: Duration = Duration::from_secs(15);

/// The observations of one session.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The time and server id of each successful write.
    pub(crate) writes: Vec<(Instant, u8)>,
    /// The Unix time in milliseconds, the server id and the error of each lost connection.
    pub(crate) losses: Vec<(u64, u16, String)>,
    /// Descriptions of the violations that the session observed.
    pub(crate) problems: Vec<String>,
}

/// A test session that either writes or watches one znode.
pub(crate) struct Session {
    index: usize,
    shared: Arc<Shared>,
    /// Index of the session's server in the address list.
    at: usize,
    client: Client,
    path: String,
    /// Last known version of the session's znode, or `None` after a lost connection.
    version: Option<i32>,
    ledger: Ledger,
}

impl Session {
    pub(crate) fn open(index: usize, shared: Arc<Shared>) -> Result<Self> {
        let at = (index / 2) % shared.addresses.len();
        // Connect each watcher to a different server than its writer: the next in the list.
        let at = (at + index % 2) % shared.addresses.len();
        let address = *shared.addresses.get(at).context("no server")?;
        let mut client = Client::connect(address, LIMIT)?;
        let path = format!("/h-{}", index / 2);
        if index.is_multiple_of(2) {
            client.create(&path, b"", PERSISTENT)?;
        }
        client.sync()?;
        Ok(Self {
            index,
            shared,
            at,
            client,
            path,
            version: None,
            ledger: Ledger::default(),
        })
    }

    pub(crate) fn run(mut self) -> Ledger {
        while !self.shared.stop.load(Ordering::SeqCst) {
            let outcome = if self.index.is_multiple_of(2) {
                self.write()
            } else {
                self.watch()
            };
            if let Err(failure) = outcome {
                self.lost(&failure);
            }
            thread::sleep(PAUSE);
        }
        self.ledger
    }

    fn server_id(&self) -> u8 {
        u8::try_from(self.at + 1).unwrap_or(0)
    }

    fn report_problem(&mut self, what: &str) {
        let (index, server) = (self.index, self.server_id());
        let text = format!("session {index} on server {server}: {what}");
        self.ledger.problems.push(text);
    }

    /// Sets a watch on the session's znode and writes to it. Exactly one watch event must arrive, before the write's reply.
    fn write(&mut self) -> Result<(), Failure> {
        let (_, stat) = self.client.get(&self.path, true)?;
        if let Some(version) = self.version.filter(|v| *v != stat.version) {
            self.report_problem(&format!("version {} after {version}", stat.version));
        }
        let after = self.client.set(&self.path, b"x")?;
        if after.version != stat.version + 1 {
            self.report_problem(&format!("version {} after {}", after.version, stat.version));
        }
        self.version = Some(after.version);
        let write = (Instant::now(), self.server_id());
        self.ledger.writes.push(write);
        if self.client.event()?.is_none() {
            self.report_problem("an event is lost");
        }
        if self.client.event()?.is_some() {
            self.report_problem("an event is doubled");
        }
        Ok(())
    }

    /// Sets a watch on the writer's znode, and checks that exactly one event reports the next change.
    fn watch(&mut self) -> Result<(), Failure> {
        let (_, before) = self.client.get(&self.path, true)?;
        if self.version.is_some_and(|v| v > before.version) {
            self.report_problem("the tree went back");
        }
        let began = Instant::now();
        while self.client.event()?.is_none() {
            if self.shared.stop.load(Ordering::SeqCst) {
                return Ok(());
            }
            if began.elapsed() > EVENT_MAX {
                let (_, now) = self.client.get(&self.path, false)?;
                if now.version != before.version {
                    self.report_problem("an event is lost");
                }
                return Ok(());
            }
            thread::sleep(PAUSE);
        }
        let (_, after) = self.client.get(&self.path, false)?;
        if after.version <= before.version {
            self.report_problem("an event came without a change");
        }
        self.version = Some(after.version);
        if self.client.event()?.is_some() {
            self.report_problem("an event is doubled");
        }
        Ok(())
    }

    /// Records a lost connection, and resumes the session on the next server. The loss is acceptable only if the server was down.
    fn lost(&mut self, failure: &Failure) {
        let what = format!("session {}: {failure}", self.index);
        let loss = (now_ms(), self.server_id().into(), what);
        self.ledger.losses.push(loss);
        self.version = None;
        let began = Instant::now();
        while began.elapsed() < LIMIT && !self.shared.stop.load(Ordering::SeqCst) {
            self.at = (self.at + 1) % self.shared.addresses.len();
            let Some(address) = self.shared.addresses.get(self.at) else {
                return;
            };
            match Client::resume(*address, LIMIT, self.client.session()) {
                Ok(client) => {
                    self.client = client;
                    return;
                }
                Err(Failure::Session) => {
                    self.report_problem("the session expired");
                    return;
                }
                Err(_) => thread::sleep(PAUSE),
            }
        }
    }
}
