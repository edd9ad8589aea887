//! Large nodes that are rewritten and watched, as Pinot and Helix use their ideal states and external views.

use anyhow::{Result, ensure};

use super::fanout::{Fanout, Subject};
use super::recipe;
use crate::connection::{Body, EventType, STAT_LEN};
use crate::figure::Outcome;
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::Generator;
use crate::options::DATA_LEN;
use crate::request::{LENGTH_LEN, Request};
use crate::traffic::Random;

/// The sizes to measure, in bytes, unless `--data` differs from its default.
const SIZES: [usize; 2] = [100_000, 1_000_000];

/// Number of nodes, each with its own writer.
const NODES: usize = 4;

/// Default for `--clients`: the number of watchers of each node.
const WATCHERS: usize = 3;

/// The warm-up and the measurement each end early when all servers together have logged this many bytes.
const LOGGED_MAX_BYTES: u64 = 2_000_000_000;

/// Apache keeps its last 500 transactions on the heap, each in up to three copies.
const COPIES_ON_APACHE_HEAP: u64 = 1_500;

/// Each value starts with the number of its change.
const STAMP_LEN: usize = size_of::<u64>();

/// Measures each size with each number of watchers.
///
/// # Errors
/// Fails if a server does not start, a request fails, or a watcher misses a change or reads a stale value.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let sizes = if options.data == DATA_LEN {
        SIZES.to_vec()
    } else {
        vec![options.data]
    };
    let mut outcomes = Vec::new();
    for size in sizes {
        ensure!(size >= STAMP_LEN, "--data has to be at least {STAMP_LEN}");
        for watchers in options.clients(&[WATCHERS]) {
            // The heap is sized in nodes of 1 KiB.
            let heap_nodes = COPIES_ON_APACHE_HEAP * size as u64 / 1024;
            let mut fleet = Fleet::start(turn, 0, heap_nodes, options.snap_line(None))?;
            let changes_max = LOGGED_MAX_BYTES / (size * turn.servers) as u64;
            let nodes = (0..NODES).map(|node| RewrittenNode::new(node, size, changes_max));
            let mut fanout = Fanout::new(nodes, watchers);
            let mut generator = Generator::connect(&fleet.endpoints(), fanout.sessions())?;
            fanout.watch(&mut generator)?;
            let case = format!("{size} bytes, {NODES} nodes x {watchers} watchers");
            outcomes.push(recipe::measure(
                options,
                &mut fleet,
                &mut generator,
                &mut fanout,
                case,
            )?);
        }
    }
    Ok(outcomes)
}

/// A node whose value is replaced with random bytes.
#[derive(Debug)]
pub(super) struct RewrittenNode {
    path: String,
    size: usize,
    /// Random bytes, twice as many as a value has. Each value is a window at a new offset.
    pool: Vec<u8>,
    random: Random,
    changes: u64,
    changes_max: u64,
}

impl RewrittenNode {
    /// Describes the benchmark tree's parent node number `parent`, with values of `size` bytes.
    pub(super) fn new(parent: usize, size: usize, changes_max: u64) -> Self {
        let mut random = Random::default();
        Self {
            path: format!("/bench/{parent}"),
            size,
            pool: random.bytes(2 * size),
            random,
            changes: 0,
            changes_max,
        }
    }
}

impl Subject for RewrittenNode {
    const EVENT: EventType = EventType::DataChanged;

    fn path(&self) -> &[u8] {
        self.path.as_bytes()
    }

    fn change(&mut self) -> Request<'_> {
        self.changes += 1;
        let offset = usize::try_from(self.random.number() % self.size as u64).unwrap_or_default();
        let data = self
            .pool
            .get_mut(offset..offset + self.size)
            .unwrap_or_default();
        if let Some(stamp) = data.first_chunk_mut() {
            *stamp = self.changes.to_be_bytes();
        }
        Request::Set {
            path: self.path.as_bytes(),
            data,
        }
    }

    fn read(&self) -> Request<'_> {
        Request::Get {
            path: self.path(),
            watch: true,
        }
    }

    fn verify(&self, mut reply: Body<'_>) -> Result<()> {
        let (size, change) = (reply.length()?, u64::from_be_bytes(reply.array()?));
        ensure!(
            (size, change) == (self.size, self.changes)
                && reply.full_len == LENGTH_LEN + size + STAT_LEN,
            "a watcher of {} read change {change} with {size} bytes after change {}",
            self.path,
            self.changes
        );
        Ok(())
    }

    fn changes_max(&self) -> u64 {
        self.changes_max
    }
}
