//! Lists third-party tests that are flaky against any server, because they race with their own client.
//!
//! Tests are never retried. A listed test that fails in the described way still counts as failed, but the report names
//! the race. Each entry names the client methods to delay in order to trigger the race, so the failure can be
//! reproduced on either server. An entry that does not reproduce is an error.

use anyhow::Result;
use quorate_testkit::peers::Kind;
use quorate_testkit::progress::Progress;

use super::result::{TestResult, TestResults};
use super::workspace::SuiteWorkspace;
use super::{Suite, curator};

/// Maximum attempts to reproduce a flaky test's race with an injected delay. One attempt can miss, because an overloaded machine
/// also delays the thread that should win the race.
const LATE_TRIES: usize = 3;

/// A known flaky test, and the delay that reproduces its race.
#[derive(Debug)]
pub struct Flaky {
    /// The test's name in the report.
    pub test: &'static str,
    /// Description of the race, phrased to follow the test's name.
    pub why: &'static str,
    /// The `Late.java` argument that triggers the race: the methods to delay, and for how long.
    late: &'static str,
    /// Returns whether a failure message matches this race.
    is_expected: fn(&str) -> bool,
}

/// The known flaky tests, which are all from Curator.
pub const FLAKY: [Flaky; 4] = [
    Flaky {
        test: "org.apache.curator.framework.recipes.locks.TestInterProcessMutex#testReentrant2Threads()",
        why: "holds a lock for ten seconds, and expects that a second thread, which waits just as long, gives up \
              before the release",
        late: "org.apache.curator.framework.recipes.locks.LockInternals#attemptLock:4000,\
               org.apache.curator.framework.recipes.locks.InterProcessMutex#isAcquiredInThisProcess:300",
        is_expected: |reason| reason == "expected: <false> but was: <true>",
    },
    Flaky {
        test: "org.apache.curator.framework.recipes.locks.TestInterProcessSemaphoreCluster\
               #testKilledServerWithEnsembleProvider()",
        why: "reads its count of lease holders when the first holder signals, which is before that holder increments it",
        late: "org.apache.curator.framework.recipes.locks.TestInterProcessSemaphoreCluster$2#call>incrementAndGet:300",
        is_expected: |reason| reason == "expected: <1> but was: <0>",
    },
    Flaky {
        test: "org.apache.curator.framework.recipes.shared.TestSharedCount#testMultiClients()",
        why: "counts the notifications of its readers, and Curator gives them the present value once more \
              when it reports the connection late. The writer then goes on early, and a reader may \
              see two changes as one",
        late: "org.apache.curator.framework.listen.ListenerManager#isEmpty:300",
        is_expected: |reason| {
            lists(reason).is_some_and(|[read, written]| one_apart(&read, &written))
        },
    },
    Flaky {
        test: "org.apache.curator.framework.recipes.shared.TestSharedCount\
               #testDisconnectReconnectEventDoesNotFireValueWatcher()",
        why: "counts notifications after its own read, which can overtake the read that Curator starts for a watch",
        late: "org.apache.curator.framework.recipes.shared.SharedValue#readValueAndNotifyListenersInBackground:300",
        is_expected: |reason| reason == "expected: <true> but was: <false>",
    },
];

/// Parses the two lists of `expected: <[1, 2]> but was: <[2]>`. Curator's test swaps the arguments of its assertion, so
/// the first list has the values that were read, and the second those that were written.
fn lists(reason: &str) -> Option<[Vec<&str>; 2]> {
    let inner = reason.strip_prefix("expected: <[")?.strip_suffix("]>")?;
    let (read, written) = inner.split_once("]> but was: <[")?;
    Some([read, written].map(|list| list.split(", ").collect()))
}

/// Whether `read` differs from `written` only by one repeated value, one extra initial value, or one missing value. A
/// wrong or stale value makes the lists differ in other ways.
fn one_apart(read: &[&str], written: &[&str]) -> bool {
    let same = read.iter().zip(written).take_while(|(a, b)| a == b).count();
    if read.len() < written.len() {
        return read.get(same..) == written.get(same + 1..);
    }
    let again = same == 0 || read.get(same) == read.get(same - 1);
    again && read.get(same + 1..) == written.get(same..)
}

/// Returns the description of a known race, if the test is listed as flaky and failed with the expected message.
#[must_use]
pub fn known_race(name: &str, result: &TestResult) -> Option<&'static str> {
    let flaky = FLAKY.iter().find(|flaky| flaky.test == name)?;
    matches!(result, TestResult::Failed(why) if (flaky.is_expected)(why)).then_some(flaky.why)
}

/// Triggers the race of each known flaky test, and returns the tests that do not fail in the expected way. Such a test
/// is either no longer flaky, or fails for another reason.
///
/// # Errors
/// When the suite cannot run.
pub fn unfounded(progress: &Progress, kind: Kind) -> Result<Vec<String>> {
    progress.say(format!(
        "{} on {}, with a slow client",
        Suite::Curator.name(),
        kind.name()
    ));
    let workspace = SuiteWorkspace::new(kind)?;
    let mut open: Vec<&Flaky> = FLAKY.iter().collect();
    let mut results = TestResults::new();
    for _ in 0..LATE_TRIES {
        let tests: Vec<_> = open.iter().map(|flaky| (flaky.test, flaky.late)).collect();
        results = curator::run_late(progress, &workspace, &tests)?;
        let fails = |flaky: &&Flaky| {
            results
                .get(flaky.test)
                .is_some_and(|v| known_race(flaky.test, v).is_some())
        };
        open.retain(|flaky| !fails(flaky));
        if open.is_empty() {
            break;
        }
    }
    let reported = open.into_iter().map(|flaky| {
        let how = match results.get(flaky.test) {
            Some(TestResult::Failed(why)) => format!("failed in another way: {why}"),
            Some(result) => result.word().to_owned(),
            None => "did not run".to_owned(),
        };
        format!("{} on {}: {how}", flaky.test, kind.name())
    });
    Ok(reported.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suites::baseline;

    const COUNTS: &str =
        "org.apache.curator.framework.recipes.shared.TestSharedCount#testMultiClients()";

    fn failed(why: &str) -> TestResult {
        TestResult::Failed(why.to_owned())
    }

    #[test]
    fn every_listed_flaky_test_passes_in_apache_baseline() {
        let mut record = baseline::read(Suite::Curator.name()).unwrap();
        record.extend(baseline::read(Suite::CuratorFramework.name()).unwrap());
        for flaky in &FLAKY {
            assert_eq!(
                record.get(flaky.test),
                Some(&TestResult::Passed),
                "{}",
                flaky.test
            );
        }
    }

    #[test]
    fn known_flaky_counter_test_failure_is_tolerated_only_for_one_extra_or_missing_value() {
        let is_by_chance = |read: &str| {
            let reason = format!("expected: <[{read}]> but was: <[7, 3, 3, 9]>");
            known_race(COUNTS, &failed(&reason)).is_some()
        };
        for read in [
            "10, 7, 3, 3, 9",
            "7, 7, 3, 3, 9",
            "7, 3, 3, 9, 9",
            "7, 3, 3",
            "7, 3, 9",
        ] {
            assert!(is_by_chance(read), "{read}");
        }
        // These sequences of values read must not be excused as the known race: a stale value, a value that was never written, a
        // wrong order, two missing values, and two extra values.
        for read in [
            "7, 7, 3, 9",
            "7, 3, 5, 3, 9",
            "7, 3, 9, 3",
            "7, 9",
            "7, 3, 3, 9, 9, 9",
        ] {
            assert!(!is_by_chance(read), "{read}");
        }
        let elsewhere = failed("expected: <[7, 7]> but was: <[7]>");
        assert_eq!(known_race("a.Test#other()", &elsewhere), None);
        assert_eq!(known_race(COUNTS, &TestResult::Passed), None);
    }
}
