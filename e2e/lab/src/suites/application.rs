//! Runs an application that uses ZooKeeper through a killed leader, a replaced disk and a rolling restart.
//!
//! Every application is reduced to *tables* of numbers: a ClickHouse or HBase table, a Solr collection, a group of Kafka
//! topics or a Helix resource.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::Kind;
use quorate_testkit::progress::Progress;

use super::result::{TestResult, TestResults};
use super::servers::Servers;

/// The table that is written during the faults.
const BUSY: &str = "busy";

/// An application under test.
pub(super) trait Application {
    /// The application's name in progress output.
    const NAME: &'static str;

    /// False if the application opens a new session whenever it loses its connection.
    const KEEPS_SESSIONS: bool = true;

    /// The lines that the application needs in the servers' `zoo.cfg`.
    fn settings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Starts the application's processes with their files in `directory`, and waits until they respond.
    fn start(&mut self, servers: &Servers, directory: &Path) -> Result<()>;

    /// Stops the application's processes gracefully.
    fn stop(&mut self) -> Result<()>;

    /// The client of the running application.
    fn tables(&self) -> &impl Tables;
}

/// A client that creates, writes and reads the tables of an application.
pub(super) trait Tables {
    /// Creates an empty table.
    fn create(&self, table: &str) -> Result<()>;

    /// Writes `number` to `table`. With several replicas, consecutive numbers are written through different replicas.
    fn add(&self, table: &str, number: u32) -> Result<()>;

    /// Returns the set of numbers stored in `table` on each of the application's replicas, once the replicas have caught up.
    fn replicas(&self, table: &str) -> Result<Vec<BTreeSet<u32>>>;
}

/// An application under test, its ZooKeeper servers, and the numbers that it has acknowledged writing to the table [`BUSY`].
struct Run<'a, A> {
    application: A,
    servers: Servers,
    directory: &'a Path,
    acknowledged: BTreeSet<u32>,
}

/// A step's name, which starts with its sequence number, and its function.
type Step<T> = (&'static str, fn(&mut T) -> Result<()>);

/// Runs all steps with three servers of `kind`.
pub(super) fn run<A: Application>(
    progress: &Progress,
    kind: Kind,
    application: A,
) -> Result<TestResults> {
    let directory = tempfile::Builder::new().prefix("application-").tempdir()?;
    let mut run = Run {
        servers: Servers::start(kind, application.settings())?,
        application,
        directory: directory.path(),
        acknowledged: BTreeSet::new(),
    };
    let label = format!("{} on {}", A::NAME, kind.name());
    let results = run_steps(progress, &label, &mut run, &Run::STEPS);
    drop(run.application);
    if results.values().any(|result| *result != TestResult::Passed) {
        let (servers, own) = (run.servers.keep(), directory.keep());
        let (servers, own) = (servers.display(), own.display());
        progress.say(format!("logs are kept in {own} and {servers}"));
    }
    Ok(results)
}

/// Runs `steps` up to the first that fails.
fn run_steps<T>(progress: &Progress, label: &str, state: &mut T, steps: &[Step<T>]) -> TestResults {
    let mut results = TestResults::new();
    for (name, step) in steps {
        progress.say(format!("{label}: {name}"));
        if let Err(error) = step(state) {
            let error = format!("{error:#}");
            progress.say(&error);
            let first = error.lines().next().unwrap_or_default();
            results.insert((*name).into(), TestResult::Failed(first.into()));
            break;
        }
        results.insert((*name).into(), TestResult::Passed);
    }
    results
}

impl<A: Application> Run<'_, A> {
    const STEPS: [Step<Self>; 7] = [
        ("1 starts on three servers", |run| {
            run.application.start(&run.servers, run.directory)
        }),
        ("2 creates a table, writes and reads", |run| {
            run.application.tables().create(BUSY)?;
            run.use_new_table("first")
        }),
        ("3 loses nothing when the leader is killed", |run| {
            run.write_during(Servers::kill_leader)?;
            run.use_new_table("second")
        }),
        ("4 works when the killed server returns", |run| {
            run.servers.start_stopped()?;
            run.use_new_table("third")
        }),
        ("5 loses nothing when a disk is replaced", |run| {
            run.write_during(Servers::replace_leaders_disk)?;
            run.use_new_table("fourth")
        }),
        ("6 loses nothing in a rolling restart", |run| {
            run.write_during(Servers::restart_each)?;
            run.use_new_table("fifth")
        }),
        ("7 has its data after its own restart", |run| {
            run.application.stop()?;
            run.application.start(&run.servers, run.directory)?;
            run.check_replicas(BUSY, &run.acknowledged)?;
            run.application.tables().add("first", 2)?;
            run.check_replicas("first", &BTreeSet::from([0, 1, 2]))
        }),
    ];

    /// Creates, writes and reads a new table. Every application needs ZooKeeper to create a table, even
    /// if its writes bypass ZooKeeper.
    fn use_new_table(&self, table: &str) -> Result<()> {
        self.application.tables().create(table)?;
        self.application.tables().add(table, 0)?;
        self.application.tables().add(table, 1)?;
        self.check_replicas(table, &BTreeSet::from([0, 1]))
    }

    /// Writes during `fault`, and checks that no acknowledged write and no session with ephemeral znodes is lost.
    fn write_during(&mut self, fault: fn(&mut Servers) -> Result<()>) -> Result<()> {
        let before = self.servers.ephemeral_owners()?;
        ensure!(!before.is_empty(), "no session has an ephemeral node");
        let first = self.acknowledged.last().map_or(0, |last| last + 1);
        let write = |number| self.application.tables().add(BUSY, number);
        let written = self.servers.write_during(fault, first, write)?;
        self.acknowledged.extend(written);
        self.check_replicas(BUSY, &self.acknowledged)?;
        let lost = &before - &self.servers.ephemeral_owners()?;
        ensure!(
            lost.is_empty() || !A::KEEPS_SESSIONS,
            "the sessions {lost:x?} have lost their ephemeral nodes"
        );
        Ok(())
    }

    fn check_replicas(&self, table: &str, acknowledged: &BTreeSet<u32>) -> Result<()> {
        let replicas = self.application.tables().replicas(table)?;
        check_complete(acknowledged, &replicas).with_context(|| format!("table {table}"))
    }
}

fn check_complete(acknowledged: &BTreeSet<u32>, replicas: &[BTreeSet<u32>]) -> Result<()> {
    ensure!(!replicas.is_empty(), "no replica was read");
    for (index, found) in replicas.iter().enumerate() {
        let missing = acknowledged - found;
        ensure!(
            missing.is_empty(),
            "replica {index} lacks {} of {} acknowledged writes: {missing:?}",
            missing.len(),
            acknowledged.len()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    #[test]
    fn failed_step_is_recorded_and_later_steps_are_not_run() {
        let count = |count: &mut u32| {
            *count += 1;
            Ok(())
        };
        let steps: [Step<u32>; 3] = [
            ("1 counts", count),
            ("2 fails", |_| bail!("why\nand more")),
            ("3 does not run", count),
        ];
        let mut counted = 0;
        let results = run_steps(&Progress::default(), "a counter", &mut counted, &steps);
        let expected = TestResults::from([
            ("1 counts".into(), TestResult::Passed),
            ("2 fails".into(), TestResult::Failed("why".into())),
        ]);
        assert_eq!((counted, results), (1, expected));
    }

    #[test]
    fn completeness_check_names_the_replica_and_its_missing_acknowledged_writes() {
        let acknowledged = BTreeSet::from([1, 2, 3]);
        let replicas = [BTreeSet::from([1, 2, 3, 4]), BTreeSet::from([1, 3, 4])];
        check_complete(&acknowledged, &replicas[..1]).unwrap();
        let error = check_complete(&acknowledged, &replicas).unwrap_err();
        assert_eq!(
            error.to_string(),
            "replica 1 lacks 1 of 3 acknowledged writes: {2}"
        );
    }
}
