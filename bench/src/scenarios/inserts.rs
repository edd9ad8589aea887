//! Inserts into ClickHouse's ReplicatedMergeTree tables. A unit is one insert.
//!
//! An insert commits a part with one multi: it checks the table's metadata, creates a log entry, a deduplication block
//! and a part, and writes the replica's log pointer. It then lists the log. As ClickHouse's cleanup thread does, a
//! separate multi deletes the nodes of old inserts in batches.

use std::collections::VecDeque;
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use zk_wire::client::OpCode;

use super::recipe::{self, Driver, Recipe};
use crate::connection::{Body, Received, ServerMessage};
use crate::figure::Outcome;
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::Generator;
use crate::request::{CreateMode, Request};
use crate::traffic::Random;

/// Default for `--clients`.
const CLIENTS: usize = 30;

/// Number of replicas of a table. Each runs one insert at a time.
const REPLICAS_PER_TABLE: usize = 10;

/// A replica that has `RETAINED_MAX` inserts deletes the oldest `CLEANED_AT_ONCE`, so a log has about 100 entries.
const RETAINED_MAX: usize = 15;
const CLEANED_AT_ONCE: usize = 10;

/// Number of nodes that an insert creates.
const NODES_PER_INSERT: usize = 3;

/// Sizes of a log entry and of a part's header, in bytes.
const ENTRY_LEN: usize = 200;
const PART_HEADER_LEN: usize = 60;

/// Measures the inserts for each client count.
///
/// # Errors
/// Fails if a server does not start, a multi fails, or a log lacks a new entry or keeps deleted ones.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let in_flight = options.in_flight.unwrap_or(1);
    let mut outcomes = Vec::new();
    for clients in options.clients(&[CLIENTS]) {
        let mut fleet = Fleet::start(turn, 0, 0, options.snap_line(None))?;
        let mut generator =
            Generator::connect(&fleet.endpoints(), clients)?.coalescing(options.coalesce);
        let replicas = (0..clients * in_flight).map(|index| Replica::new(index, index % clients));
        let replicas: Vec<Replica> = replicas.collect();
        recipe::create_all(&mut generator, replicas.iter().flat_map(Replica::schema))?;
        let mut random = Random::default();
        let (entry, header) = (random.bytes(ENTRY_LEN), random.bytes(PART_HEADER_LEN));
        let mut inserts = Inserts {
            replicas,
            random,
            entry,
            header,
        };
        let case = format!("{clients} x {in_flight}");
        outcomes.push(recipe::measure(
            options,
            &mut fleet,
            &mut generator,
            &mut inserts,
            case,
        )?);
    }
    Ok(outcomes)
}

/// The paths of the nodes that an insert created.
#[derive(Debug, Default)]
struct Insert {
    entry: Vec<u8>,
    block: Vec<u8>,
    part: Vec<u8>,
}

/// The request that a replica has in flight.
#[derive(Debug, Clone, Copy)]
enum Step {
    Commit,
    List,
    Clean,
}

#[derive(Debug)]
struct Replica {
    index: usize,
    session: usize,
    table: String,
    own: String,
    metadata: String,
    log: String,
    log_pointer: String,
    step: Step,
    began: u64,
    inserted: u64,
    /// The inserts whose nodes exist, oldest first.
    retained: VecDeque<Insert>,
    /// Deleted inserts, whose buffers are reused.
    spare: Vec<Insert>,
}

impl Replica {
    fn new(index: usize, session: usize) -> Self {
        let table = format!("/bench/0/events_{}", index / REPLICAS_PER_TABLE);
        let own = format!("{table}/replicas/clickhouse-{index}");
        Self {
            index,
            session,
            metadata: format!("{table}/metadata"),
            log: format!("{table}/log"),
            log_pointer: format!("{own}/log_pointer"),
            table,
            own,
            step: Step::Commit,
            began: 0,
            inserted: 0,
            retained: VecDeque::new(),
            spare: Vec::new(),
        }
    }

    /// The paths to create for the replica, parents first. The first replica of a table also creates the table.
    fn schema(&self) -> Vec<String> {
        let mut paths = Vec::new();
        if self.index.is_multiple_of(REPLICAS_PER_TABLE) {
            let children = ["", "/metadata", "/log", "/blocks", "/replicas"];
            paths.extend(children.map(|child| format!("{}{child}", self.table)));
        }
        paths.extend(["", "/parts", "/log_pointer"].map(|child| format!("{}{child}", self.own)));
        paths
    }

    fn commit(
        &mut self,
        driver: &mut Driver<'_>,
        hash: u64,
        entry: &[u8],
        header: &[u8],
    ) -> Result<()> {
        self.inserted += 1;
        let number = self.inserted;
        let mut insert = self.spare.pop().unwrap_or_default();
        insert.entry.clear();
        insert.block.clear();
        insert.part.clear();
        write!(insert.entry, "{}/log-", self.log)?;
        write!(
            insert.block,
            "{}/blocks/202601_{hash}_{}",
            self.table, !hash
        )?;
        write!(insert.part, "{}/parts/202601_{number}_{number}_0", self.own)?;
        let part_name = insert
            .part
            .rsplit(|byte| *byte == b'/')
            .next()
            .unwrap_or_default();
        let create = |path, data, mode| Request::Create { path, data, mode };
        let operations = [
            create(&insert.entry, entry, CreateMode::Sequential),
            Request::Check {
                path: self.metadata.as_bytes(),
                version: 0,
            },
            create(&insert.block, part_name, CreateMode::Persistent),
            create(&insert.part, header, CreateMode::Persistent),
            Request::Set {
                path: self.log_pointer.as_bytes(),
                data: &number.to_be_bytes(),
            },
        ];
        driver.send(self.session, &Request::Multi(&operations), self.index)?;
        self.retained.push_back(insert);
        self.step = Step::Commit;
        Ok(())
    }

    /// Stores the log entry's path from the reply to a commit, and lists the log.
    fn list(&mut self, driver: &mut Driver<'_>, mut reply: Body<'_>) -> Result<()> {
        expect_success(&mut reply, OpCode::Create)?;
        let insert = self
            .retained
            .back_mut()
            .context("no insert is in progress")?;
        reply.buffer()?.clone_into(&mut insert.entry);
        self.step = Step::List;
        let path = self.log.as_bytes();
        driver.send(
            self.session,
            &Request::Children { path, watch: false },
            self.index,
        )
    }

    fn verify_log(&self, mut listing: Body<'_>) -> Result<()> {
        let count = listing.length()?;
        ensure!(
            count <= REPLICAS_PER_TABLE * RETAINED_MAX,
            "{} has {count} entries",
            self.log
        );
        let insert = self.retained.back().context("no insert is in progress")?;
        let name = insert.entry.get(self.log.len() + 1..);
        for _ in 0..count {
            if Some(listing.buffer()?) == name {
                return Ok(());
            }
        }
        bail!("{} lacks the entry that was just created", self.log)
    }

    fn clean(&mut self, driver: &mut Driver<'_>) -> Result<()> {
        let inserts = self.retained.iter();
        let paths = inserts.flat_map(|insert| [&insert.entry, &insert.block, &insert.part]);
        let mut deletes = [Request::Ping; CLEANED_AT_ONCE * NODES_PER_INSERT];
        for (delete, path) in deletes.iter_mut().zip(paths) {
            *delete = Request::Delete { path };
        }
        driver.send(self.session, &Request::Multi(&deletes), self.index)?;
        self.spare.extend(self.retained.drain(..CLEANED_AT_ONCE));
        self.step = Step::Clean;
        Ok(())
    }
}

/// Reads the header of a multi's first result. If a multi fails, all of its results are errors.
fn expect_success(reply: &mut Body<'_>, first: OpCode) -> Result<()> {
    ensure!(
        reply.int()? == first.to_wire(),
        "a multi that starts with {} failed",
        first.name()
    );
    let _done_and_error: [u8; 5] = reply.array()?;
    Ok(())
}

/// Each request is tagged with the index of its replica.
#[derive(Debug)]
struct Inserts {
    replicas: Vec<Replica>,
    random: Random,
    entry: Vec<u8>,
    header: Vec<u8>,
}

impl Inserts {
    fn insert(&mut self, driver: &mut Driver<'_>, index: usize) -> Result<()> {
        let replica = self.replicas.get_mut(index).context("no such replica")?;
        let Some(began) = driver.begin() else {
            return Ok(());
        };
        replica.began = began;
        replica.commit(driver, self.random.number(), &self.entry, &self.header)
    }
}

impl Recipe for Inserts {
    fn start(&mut self, driver: &mut Driver<'_>) -> Result<()> {
        (0..self.replicas.len()).try_for_each(|index| self.insert(driver, index))
    }

    fn handle(&mut self, driver: &mut Driver<'_>, mut received: Received<'_>) -> Result<()> {
        let ServerMessage::Reply(sent) = received.message else {
            bail!("unexpected {:?}", received.message);
        };
        let replica = self.replicas.get_mut(sent.tag).context("no such replica")?;
        match replica.step {
            Step::Commit => return replica.list(driver, received.body),
            Step::List => {
                replica.verify_log(received.body)?;
                driver.complete(replica.began)?;
                if replica.retained.len() >= RETAINED_MAX {
                    return replica.clean(driver);
                }
            }
            Step::Clean => expect_success(&mut received.body, OpCode::Delete)?,
        }
        self.insert(driver, sent.tag)
    }
}
