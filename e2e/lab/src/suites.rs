//! Runs third-party client test suites, and checks of applications that use ZooKeeper, against three Apache servers and
//! three Quorate servers. Every test that passes with Apache must pass with Quorate.
//!
//! The suites run as released. Each module describes how it makes its suite start the server under test. The required
//! helper programs and settings are in `e2e/suites`.

mod application;
pub mod baseline;
mod call_order;
mod clickhouse;
pub mod curator;
mod driver;
pub mod flaky;
pub mod go;
mod hbase;
mod helix;
pub mod junit;
mod kafka;
pub mod kazoo;
pub mod report;
pub mod result;
mod servers;
mod solr;
pub mod workspace;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::Kind;
use quorate_testkit::progress::Progress;

use clickhouse::ClickHouse;
use hbase::HBase;
use helix::Helix;
use kafka::Kafka;
use report::Comparison;
use result::{TestResults, failed};
use solr::Solr;
use workspace::SuiteWorkspace;

/// A third-party test suite or application.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Suite {
    /// kazoo, the Python client.
    Kazoo,
    /// The Go client go-zookeeper/zk.
    Go,
    /// Apache Curator's recipes.
    Curator,
    /// Apache Curator's framework.
    CuratorFramework,
    /// Apache Kafka in ZooKeeper mode.
    Kafka,
    /// ClickHouse with a replicated table.
    Clickhouse,
    /// ClickHouse with Keeper's extensions enabled, which Apache's servers ignore.
    ClickhouseExtensions,
    /// Apache Solr with a replicated collection.
    Solr,
    /// Apache HBase.
    Hbase,
    /// Apache Helix, the cluster manager of Pinot.
    Helix,
}

impl Suite {
    /// The suite's name in baseline files and result tables.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Kazoo => "kazoo",
            Self::Go => "go",
            Self::Curator => "curator",
            Self::CuratorFramework => "curator-framework",
            Self::Kafka => "kafka",
            Self::Clickhouse => "clickhouse",
            Self::ClickhouseExtensions => "clickhouse-extensions",
            Self::Solr => "solr",
            Self::Hbase => "hbase",
            Self::Helix => "helix",
        }
    }

    fn runner(self) -> Runner {
        use Runner::{Application, Client};
        use application::run;
        match self {
            Self::Kazoo => Client(kazoo::run),
            Self::Go => Client(go::run),
            Self::Curator => Client(curator::run_recipes),
            Self::CuratorFramework => Client(curator::run_framework),
            Self::Kafka => Application(|progress, kind| run(progress, kind, Kafka::new(progress)?)),
            Self::Clickhouse => {
                Application(|progress, kind| run(progress, kind, ClickHouse::new(false)?))
            }
            Self::ClickhouseExtensions => {
                Application(|progress, kind| run(progress, kind, ClickHouse::new(true)?))
            }
            Self::Solr => Application(|progress, kind| run(progress, kind, Solr::new(progress)?)),
            Self::Hbase => Application(|progress, kind| run(progress, kind, HBase::new(progress)?)),
            Self::Helix => Application(|progress, kind| run(progress, kind, Helix::new(progress)?)),
        }
    }
}

/// The function that runs a suite.
enum Runner {
    /// Runs a client's own tests, or those with the given names.
    Client(fn(&Progress, &SuiteWorkspace, Option<&[String]>) -> Result<TestResults>),
    /// Runs this project's fault steps against an application.
    Application(fn(&Progress, Kind) -> Result<TestResults>),
}

/// Command-line options of the third-party test suites.
#[derive(Debug, clap::Args)]
pub struct Plan {
    /// Test suites to run.
    #[arg(
        long = "suite",
        value_enum,
        value_delimiter = ',',
        default_value = "kazoo,go,curator,curator-framework,kafka,clickhouse,clickhouse-extensions,solr,hbase,helix"
    )]
    pub suites: Vec<Suite>,
    /// Servers to test. Without Apache's servers, their results in e2e/suites/apache are used.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "apache,quorate"
    )]
    pub kinds: Vec<Kind>,
    /// Run only the tests with these names.
    #[arg(long = "test")]
    pub tests: Vec<String>,
    /// Run only the tests with known races, each with a delay in the client that triggers its race. Those with a rule
    /// in CallOrder.java must pass, and the others must fail.
    #[arg(long, conflicts_with_all = ["suites", "tests", "record", "out"])]
    pub flaky: bool,
    /// Record the results of Apache's servers.
    #[arg(long)]
    pub record: bool,
    /// Also write the tables to this file.
    #[arg(long)]
    pub out: Option<PathBuf>,
}

/// Runs the suites, and prints the result tables.
///
/// # Errors
/// Fails if a suite cannot run, a test passes on Apache but not on Quorate, a step of an application fails, or the race
/// of a known flaky test cannot be reproduced.
pub fn run(progress: &Progress, plan: &Plan) -> Result<()> {
    if plan.flaky {
        return check_flaky(progress, &plan.kinds);
    }
    let mut comparisons = Vec::new();
    for suite in &plan.suites {
        comparisons.push(compare(progress, *suite, plan)?);
    }
    let mut text = String::from("| suite | Apache | Quorate |\n|---|---|---|\n");
    for comparison in &comparisons {
        text.push_str(&comparison.row());
        text.push('\n');
    }
    for exceptions in comparisons.iter().filter_map(Comparison::exceptions) {
        text.push('\n');
        text.push_str(&exceptions);
    }
    print!("{text}");
    if let Some(out) = &plan.out {
        fs::write(out, &text).with_context(|| format!("cannot write {}", out.display()))?;
    }
    let worse: Vec<String> = comparisons
        .iter()
        .flat_map(|c| c.regressions().into_iter().map(|name| regression(c, name)))
        .collect();
    if plan.kinds.contains(&Kind::Quorate) && !worse.is_empty() {
        bail!(
            "{} tests pass on Apache's servers and not on ours:\n{}",
            worse.len(),
            worse.join("\n")
        );
    }
    for (suite, comparison) in plan.suites.iter().zip(&comparisons) {
        check_steps(*suite, comparison)?;
    }
    if plan.suites.contains(&Suite::Curator) && plan.tests.is_empty() {
        check_flaky(progress, &plan.kinds)?;
    }
    Ok(())
}

/// If `suite` tests an application, checks that all its steps passed on both Apache and Quorate. A client library's test suite is
/// exempt, because some of its tests may fail on Apache too.
fn check_steps(suite: Suite, comparison: &Comparison) -> Result<()> {
    let steps = [failed(&comparison.apache), failed(&comparison.quorate)].concat();
    ensure!(
        matches!(suite.runner(), Runner::Client(_)) || steps.is_empty(),
        "{} has failed {steps:?}, so its later steps were not compared",
        suite.name()
    );
    Ok(())
}

fn regression(comparison: &Comparison, name: &str) -> String {
    let result = comparison.quorate.get(name);
    let race = result.and_then(|result| flaky::known_race(name, result));
    let race = race.map(|why| format!(" (it has a race on any server: it {why})"));
    format!("{}: {name}{}", comparison.suite, race.unwrap_or_default())
}

fn check_flaky(progress: &Progress, kinds: &[Kind]) -> Result<()> {
    let mut unfounded = Vec::new();
    for kind in kinds {
        call_order::check(progress, *kind)?;
        unfounded.extend(flaky::unfounded(progress, *kind)?);
    }
    ensure!(
        unfounded.is_empty(),
        "e2e/lab/src/suites/flaky.rs says that these fail by chance, and they did not:\n{}",
        unfounded.join("\n")
    );
    println!("These fail by chance, whoever's server it is:");
    for flaky in &flaky::FLAKY {
        println!("- `{}` {}", flaky.test, flaky.why);
    }
    Ok(())
}

fn compare(progress: &Progress, suite: Suite, plan: &Plan) -> Result<Comparison> {
    let only = (!plan.tests.is_empty()).then_some(plan.tests.as_slice());
    let mut apache = None;
    let mut quorate = TestResults::new();
    for kind in &plan.kinds {
        let results = run_one(progress, suite, *kind, only)?;
        match kind {
            Kind::Quorate => quorate = results,
            Kind::Apache => {
                if plan.record {
                    baseline::write(suite.name(), &results)?;
                }
                apache = Some(results);
            }
        }
    }
    let mut apache = match apache {
        Some(results) => results,
        None => baseline::read(suite.name())?,
    };
    if only.is_some() {
        apache.retain(|name, _| plan.tests.contains(name));
    }
    Ok(Comparison {
        suite: suite.name(),
        apache,
        quorate,
    })
}

/// Runs a suite against one server implementation. Failed tests are not retried.
///
/// # Errors
/// Fails if the suite cannot run.
pub fn run_one(
    progress: &Progress,
    suite: Suite,
    kind: Kind,
    only: Option<&[String]>,
) -> Result<TestResults> {
    progress.say(format!("{} on {}", suite.name(), kind.name()));
    let run = match suite.runner() {
        Runner::Application(run) => return run(progress, kind),
        Runner::Client(run) => run,
    };
    let workspace = SuiteWorkspace::new(kind)?;
    let results = run(progress, &workspace, only);
    if !results.as_ref().is_ok_and(|all| failed(all).is_empty()) {
        progress.say(format!(
            "reports and logs are kept in {}",
            workspace.keep().display()
        ));
    }
    results
}

#[cfg(test)]
mod tests {
    use super::result::TestResult;
    use super::*;

    #[test]
    fn failure_on_both_servers_is_error_for_application_but_not_for_client() {
        let check = |suite: Suite, result: TestResult| {
            let results = TestResults::from([("restart".to_owned(), result)]);
            let comparison = Comparison {
                suite: suite.name(),
                apache: results.clone(),
                quorate: results,
            };
            check_steps(suite, &comparison).map_err(|error| error.to_string())
        };
        let failure = || TestResult::Failed("timeout".to_owned());
        assert_eq!(check(Suite::Kazoo, failure()), Ok(()));
        assert_eq!(check(Suite::Solr, TestResult::Passed), Ok(()));
        assert!(check(Suite::Solr, failure()).is_err_and(|error| error.contains("restart")));
    }
}
