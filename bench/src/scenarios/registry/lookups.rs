//! Clients read random nodes with a watch, while occasional writes fire the watches. A unit is one request.
//!
//! The writes have their own session, so that no read waits behind one.

use anyhow::{Context, Result, bail, ensure};
use zk_wire::client::OpCode;

use crate::connection::{EventType, Received, ServerMessage};
use crate::figure::Outcome;
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::Generator;
use crate::request::Request;
use crate::scenarios::recipe::{self, Driver, Recipe};
use crate::traffic::Random;
use crate::tree;

/// Defaults for `--nodes`, `--clients` and `--in-flight`.
const NODES: u64 = 10_000;
const CLIENTS: usize = 30;
const IN_FLIGHT: usize = 8;

/// One in this many requests is a write. With 30 clients, 38 % of the reads then add a watch that a write later fires.
const REQUESTS_PER_WRITE: u64 = 50;

pub(super) fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let nodes = options.nodes(NODES).first().copied().unwrap_or(NODES);
    let in_flight = options.in_flight.unwrap_or(IN_FLIGHT);
    let mut outcomes = Vec::new();
    for readers in options.clients(&[CLIENTS]) {
        let mut fleet = Fleet::start(turn, nodes, nodes, options.snap_line(None))?;
        let mut generator =
            Generator::connect(&fleet.endpoints(), readers + 1)?.coalescing(options.coalesce);
        let mut lookups = Lookups {
            readers,
            in_flight,
            nodes,
            watches: vec![None; readers * usize::try_from(nodes)?],
            requests: 0,
            random: Random::default(),
            path: Vec::new(),
            data: vec![b'y'; options.data],
        };
        let case = format!("getData with a watch, {readers} x {in_flight}");
        outcomes.push(recipe::measure(
            options,
            &mut fleet,
            &mut generator,
            &mut lookups,
            case,
        )?);
    }
    Ok(outcomes)
}

/// The readers have the first sessions, and the writer has the last.
#[derive(Debug)]
struct Lookups {
    readers: usize,
    in_flight: usize,
    nodes: u64,
    /// The version at which each watch was set, indexed by `node * readers + reader`. `None` if no watch is set.
    watches: Vec<Option<i32>>,
    requests: u64,
    random: Random,
    path: Vec<u8>,
    data: Vec<u8>,
}

impl Lookups {
    /// Sends the next request on behalf of `reader`, tagged with its index in `watches`.
    fn request(&mut self, driver: &mut Driver<'_>, reader: usize) -> Result<()> {
        if driver.begin().is_none() {
            return Ok(());
        }
        self.requests += 1;
        let node = self.random.number() % self.nodes;
        let tag = self.watch_index(node, reader)?;
        tree::path(node, &mut self.path);
        let (path, data) = (&self.path, &self.data);
        if self.requests.is_multiple_of(REQUESTS_PER_WRITE) {
            driver.send(self.readers, &Request::Set { path, data }, tag)
        } else {
            driver.send(reader, &Request::Get { path, watch: true }, tag)
        }
    }

    fn watch_index(&self, node: u64, reader: usize) -> Result<usize> {
        Ok(usize::try_from(node)? * self.readers + reader)
    }
}

impl Recipe for Lookups {
    fn start(&mut self, driver: &mut Driver<'_>) -> Result<()> {
        let mut readers = (0..self.readers)
            .cycle()
            .take(self.readers * self.in_flight);
        readers.try_for_each(|reader| self.request(driver, reader))
    }

    fn handle(&mut self, driver: &mut Driver<'_>, received: Received<'_>) -> Result<()> {
        let Received {
            session,
            message,
            mut body,
            ..
        } = received;
        match message {
            ServerMessage::Event => {
                let node = tree::node(body.event(EventType::DataChanged)?);
                let index =
                    self.watch_index(node.context("an event for an unknown node")?, session)?;
                let watch = self.watches.get_mut(index).and_then(Option::take);
                ensure!(
                    watch.is_some(),
                    "session {session} was notified without a watch"
                );
                Ok(())
            }
            ServerMessage::Reply(sent) => {
                if sent.op == OpCode::GetData {
                    ensure!(
                        body.buffer()?.len() == self.data.len(),
                        "a read returned the wrong length"
                    );
                    let _zxids_and_times: [u8; 32] = body.array()?;
                    let version = body.int()?;
                    let watch = self.watches.get_mut(sent.tag).context("no such watch")?;
                    // ZooKeeper notifies a watcher of a change before the watcher can read the new version.
                    ensure!(
                        *watch.get_or_insert(version) == version,
                        "session {session} missed a notification"
                    );
                }
                driver.complete(sent.due)?;
                self.request(driver, sent.tag % self.readers)
            }
            ServerMessage::Connected | ServerMessage::Refused => bail!("unexpected {message:?}"),
        }
    }
}
