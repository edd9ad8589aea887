//! Tests `CallOrder.java`, the JVM agent that removes races from Curator's tests by enforcing the order of
//! calls that they assume.

use anyhow::{Result, ensure};
use quorate_testkit::peers::Kind;
use quorate_testkit::progress::Progress;

use super::curator;
use super::result::TestResult;
use super::workspace::SuiteWorkspace;

/// Curator tests that have a race, each with the client delay that triggers it (an argument for the JVM agent `Late.java`). With
/// that delay, a test passes only if the agent `CallOrder.java` removes the race.
const DELAYS: [(&str, &str); 11] = [
    (
        "org.apache.curator.framework.imps.TestEnabledSessionExpiredState#testResetCausesLost()",
        "org.apache.curator.framework.imps.CuratorFrameworkImpl#getConnectionStateListenable:1000",
    ),
    (
        "org.apache.curator.framework.imps.TestEnabledSessionExpiredState#testReconnectWithoutExpiration()",
        "org.apache.curator.framework.imps.CuratorFrameworkBase#checkExists:1000",
    ),
    (
        "org.apache.curator.framework.imps.TestEnabledSessionExpiredState#testInjectedWatchedEvent()",
        "org.apache.curator.framework.imps.CuratorFrameworkImpl#getConnectionStateListenable:1000",
    ),
    (
        "org.apache.curator.framework.recipes.queue.TestDistributedPriorityQueue#testAdditions()",
        "org.apache.curator.framework.recipes.queue.DistributedPriorityQueue#priorityToString:100",
    ),
    (
        "org.apache.curator.framework.recipes.cache.TestCuratorCache#testUpdateWhenNotCachingData()",
        "org.apache.curator.framework.imps.CuratorFrameworkBase#create:1000,\
         org.apache.curator.framework.recipes.cache.CuratorCacheImpl#processEvent:1000",
    ),
    (
        "org.apache.curator.framework.recipes.cache.TestTreeCache#testKilledSession()",
        "org.apache.zookeeper.ClientCnxn$EventThread#queueEventOfDeath:500",
    ),
    (
        "org.apache.curator.framework.recipes.leader.TestLeaderLatch#testCallbackNotifyLeader()",
        "org.apache.curator.framework.recipes.leader.TestLeaderLatch$12#notLeader:300",
    ),
    (
        "org.apache.curator.framework.recipes.leader.TestLeaderLatch\
         #testResettingOfLeadershipAfterConcurrentLeadershipChange()",
        "org.apache.curator.framework.recipes.leader.LeaderLatch#reset:1000",
    ),
    (
        "org.apache.curator.framework.recipes.locks.TestInterProcessMutex#testKilledSession()",
        "org.apache.zookeeper.ClientCnxn$EventThread#queueEventOfDeath:1000,\
         org.apache.curator.ConnectionState#process:2000",
    ),
    (
        "org.apache.curator.framework.recipes.locks.TestInterProcessMutex#testPersistentLock()",
        "org.apache.curator.ConnectionState#process:300",
    ),
    (
        "org.apache.curator.framework.recipes.leader.TestLeaderLatch#testNoServerAtStart()",
        "org.apache.curator.framework.recipes.leader.TestLeaderLatch$15#isLeader>incrementAndGet:300",
    ),
];

/// Checks that each racy Curator test in [`DELAYS`] passes even with the client delay that triggers its race.
///
/// # Errors
/// When a test does not pass.
pub(super) fn check(progress: &Progress, kind: Kind) -> Result<()> {
    let server = kind.name();
    progress.say(format!("the rules of CallOrder.java on {server}"));
    let workspace = SuiteWorkspace::new(kind)?;
    let results = curator::run_late(progress, &workspace, &DELAYS)?;
    let failures: Vec<String> = DELAYS
        .iter()
        .filter(|(test, _)| results.get(*test) != Some(&TestResult::Passed))
        .map(|(test, _)| format!("{test}: {:?}", results.get(*test)))
        .collect();
    ensure!(
        failures.is_empty(),
        "with a slow client, these tests do not pass on {server}; the logs are in {}:\n{}",
        workspace.keep().display(),
        failures.join("\n")
    );
    Ok(())
}
