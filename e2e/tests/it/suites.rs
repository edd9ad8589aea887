//! Those of the suites that take little time: what passes on Apache's servers passes on ours.
//! `./run suites` runs all of them, on both.

use anyhow::{Result, ensure};
use quorate_e2e::peers::Kind;
use quorate_e2e::progress::Progress;
use quorate_e2e::suites::report::Comparison;
use quorate_e2e::suites::result::TestResult;
use quorate_e2e::suites::{Suite, record, run_one};

fn passes_what_apache_passes(suite: Suite) -> Result<()> {
    let comparison = Comparison {
        suite: suite.name(),
        apache: record::read(suite.name())?,
        quorate: run_one(&Progress::default(), suite, Kind::Quorate, None)?,
    };
    let worse = comparison.regressions();
    ensure!(
        worse.is_empty(),
        "{worse:?} fail:\n{}",
        comparison.exceptions().unwrap_or_default()
    );
    Ok(())
}

#[test]
fn kafka_stands_on_three_servers() -> Result<()> {
    passes_what_apache_passes(Suite::Kafka)
}

/// Which of kazoo's tests comes by TLS. Its stores are there for all of them: `./run suites` runs them.
const BY_TLS: &str = "kazoo.tests.test_client.TestSSLClient::test_create";

#[test]
fn kazoo_comes_by_tls_to_servers_on_the_stores_that_it_made() -> Result<()> {
    let progress = Progress::default();
    let only = [BY_TLS.to_owned()];
    let results = run_one(&progress, Suite::Kazoo, Kind::Quorate, Some(&only))?;
    let result = results.get(BY_TLS);
    ensure!(result == Some(&TestResult::Passed), "{result:?}");
    Ok(())
}
