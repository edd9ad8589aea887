//! Connects a workload to real client libraries. Each library runs in one process, its *driver*.
//!
//! A driver reads lines `CLIENT REQUEST VERB TARGET NUMBER`, and never blocks on a request:
//!
//! | verb | target | number |
//! |---|---|---|
//! | `open` | servers, to be tried in this order | session timeout in ms |
//! | `create`, `lock` (ephemeral), `read`, `list` (only Go) | path | unused |
//! | `set` | path | bytes |
//! | `multi` | path | setData operations |
//! | `update` (not Go): a `set` that answers `ok REQUEST VERSION` | path | bytes |
//! | `watch` (not Go): reports `changed` at the next change of the data | path, which need not exist | unused |
//! | `close` (not Go) | unused | unused |
//! | `acquire` (kazoo and Curator): takes a lock with the library's recipe | path | unused |
//! | `get` (only kazoo) | path | unused |
//! | `cache` (only Curator): starts a `CuratorCache`, and answers when it is initialized | path | unused |
//! | `await` (only Curator): answers when the cache has loaded so many znodes | unused | znodes |
//!
//! Curator's driver has one session, and of the other verbs only `open`.
//!
//! A driver prints lines `UNIX_MS CLIENT EVENT`. The events are `connected`, `disconnected`, `expired`, `failed REQUEST`
//! and `ok REQUEST [CHILD..]`. After `expired`, the driver opens a new session.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use anyhow::{Context, Result};
use quorate_testkit::peers::programs;
use quorate_testkit::progress::Progress;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Library {
    Java,
    Kazoo,
    Go,
}

pub(crate) const LIBRARIES: [Library; 3] = [Library::Java, Library::Kazoo, Library::Go];

/// Capacity of the event queue. It exceeds the number of requests in flight.
const EVENTS_MAX: usize = 16_384;

/// The running driver processes, one for each client library. They are killed on drop.
pub(crate) struct Drivers {
    children: Vec<(Library, Child)>,
    pub(crate) events: Receiver<String>,
}

impl Drivers {
    pub(crate) fn start(progress: &Progress, libraries: &[Library], logs: &Path) -> Result<Self> {
        let command = |&library| {
            let command = match library {
                Library::Java => programs::java_driver()?,
                Library::Kazoo => programs::kazoo_driver()?,
                Library::Go => programs::go_driver(progress)?,
            };
            Ok((library, command))
        };
        Self::spawn(libraries.iter().map(command).collect::<Result<_>>()?, logs)
    }

    /// Runs these commands as the drivers of their libraries.
    pub(crate) fn spawn(commands: Vec<(Library, Command)>, logs: &Path) -> Result<Self> {
        let (sender, events) = mpsc::sync_channel(EVENTS_MAX);
        let children = Vec::new();
        let mut drivers = Self { children, events };
        for (library, mut command) in commands {
            let log = File::create(logs.join(format!("{library:?}.log").to_lowercase()))?;
            command.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut child = command.stderr(log).spawn()?;
            let output = BufReader::new(child.stdout.take().context("no output")?);
            drivers.children.push((library, child));
            let sender = sender.clone();
            thread::spawn(move || {
                output
                    .lines()
                    .map_while(Result::ok)
                    .try_for_each(|line| sender.send(line))
            });
        }
        Ok(drivers)
    }

    pub(crate) fn send(&mut self, library: Library, line: &str) -> Result<()> {
        let driver = self.children.iter_mut().find(|(own, _)| *own == library);
        let input = driver.and_then(|(_, child)| child.stdin.as_mut());
        let sent = input.context("no such driver")?.write_all(line.as_bytes());
        sent.with_context(|| format!("the {library:?} driver has exited"))
    }
}

impl Drop for Drivers {
    fn drop(&mut self) {
        for (_, child) in &mut self.children {
            if child.kill().is_ok() {
                drop(child.wait());
            }
        }
    }
}
