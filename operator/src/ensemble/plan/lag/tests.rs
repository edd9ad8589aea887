use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorate_crd::LaggingVoter;
use quorate_crd::condition_type::{DEGRADED, DISRUPTION_SAFE, READY, ZONE_FAULT_TOLERANT};

use super::*;
use crate::ensemble::observe::Observed;
use crate::ensemble::plan::{Plan, Quorum, Step, plan};
use crate::fixtures::{healthy, now, seconds_ago, valid};

const LAST: u64 = 0x1_0000_0005;

/// Returns an observation of voters led by server 1. `ages_ms` has the age of each voter's oldest unlogged proposal.
fn with_ages(ages_ms: &[u64]) -> Observed {
    let mut observed = healthy(&valid(ages_ms.len().try_into().unwrap()), 1);
    let leader = observed.voter_mut(1).report.as_mut().unwrap();
    (leader.disk_lag_ms, leader.disk_lag_txns) = (ages_ms[0], ages_ms[0].min(1));
    for (learner, age_ms) in leader.learners.iter_mut().zip(&ages_ms[1..]) {
        (learner.lag_ms, learner.lag_txns) = (*age_ms, 1.min(*age_ms));
    }
    observed
}

fn commit(age_ms: u64, zxid: u64) -> EarlierCommit {
    let zxid = Zxid::from_u64(zxid);
    EarlierCommit { age_ms, zxid }
}

fn shown(plan: &Plan, kind: &str) -> String {
    let found = plan.conditions.iter().find(|c| c.kind == kind).unwrap();
    format!("{} {}", found.status.as_str(), found.reason)
}

#[test]
fn lag_is_measured_from_the_slowest_voter_that_a_commit_needs() {
    for (ages_ms, in_sync) in [
        (&[0, 0, 1000][..], &[1, 2, 3][..]),
        (&[0, 0, 1001], &[1, 2]),
        (&[5000, 0, 0], &[2, 3]),
        (&[0, 4000, 4900], &[1, 2, 3]),
        (&[0, 4000, 5100], &[1, 2]),
        (&[0, 0, 9000, 0, 2000], &[1, 2, 4]),
    ] {
        let observed = with_ages(ages_ms);
        let quorum = Quorum::read(&valid(ages_ms.len().try_into().unwrap()), &observed);
        assert!(quorum.synced_voters().iter().eq(in_sync), "{ages_ms:?}");
        assert!(quorum.absent().is_empty());
        let leader = observed.voters[&1].report.as_ref().unwrap();
        assert_eq!(reports_all_in_sync(leader), in_sync.len() == ages_ms.len());
    }
}

#[test]
fn without_the_leaders_ages_a_server_lags_if_it_lacks_a_commit_that_is_over_a_second_old() {
    let lags = |logged: u64, earlier: &[EarlierCommit]| {
        let logged = [(2, Zxid::from_u64(logged))].into_iter();
        let found = Replication::measure(Zxid::from_u64(0x2_0010_0000), None, logged, earlier);
        found.lagging.get(&2).copied()
    };
    let earlier = [commit(300, 0x2_0009_0000), commit(5000, 0x2_0000_0007)];
    assert_eq!(lags(0x2_0000_0007, &earlier), None);
    assert_eq!(lags(0x2_0000_0006, &earlier), Some(5000));
    assert_eq!(lags(0x1_0000_0003, &[commit(5000, 0x2_0000_0000)]), None);
    assert_eq!(lags(0x2_0000_0006, &[commit(5000, 0x9_0000_0001)]), None);
}

#[test]
fn a_quorum_has_the_commits_only_once_it_has_logged_those_of_the_last_moments() {
    for (ages_ms, earlier, is_logged) in [
        ([0, 0, 0], None, true),
        ([0, 0, 20], None, false),
        ([20, 0, 0], None, false),
        ([0, 0, 20], Some(commit(500, LAST - 1)), true),
        ([0, 0, 900], Some(commit(500, LAST)), false),
        ([0, 0, 20], Some(commit(30_000, LAST - 1)), false),
    ] {
        let mut observed = with_ages(&ages_ms);
        observed.earlier_commits.extend(earlier);
        let quorum = Quorum::read(&valid(3), &observed);
        assert_eq!(
            quorum.is_logged_without(2),
            is_logged,
            "{ages_ms:?} {earlier:?}"
        );
    }
}

#[test]
fn conditions_report_lag_by_its_duration_and_a_rollout_waits_before_it_takes_that_voter_first() {
    let (fine, lagging) = ("False AsExpected", "False VoterLagging");
    for (seconds, ready, degraded, restarted) in [
        (2, "False RollingOut", fine, None),
        (10, lagging, fine, None),
        (120, lagging, "True VoterLagging", Some(2)),
    ] {
        let mut ensemble = valid(3);
        let since = Time(seconds_ago(seconds));
        ensemble.recorded_lag = vec![LaggingVoter {
            server_id: 2,
            since,
        }];
        let plan = plan(
            &ensemble,
            &with_ages(&[0, 2000, 0]).outdated(&[1, 2, 3]),
            now(),
        );
        assert_eq!(plan.lagging_voters, ensemble.recorded_lag);
        assert_eq!(
            [shown(&plan, READY), shown(&plan, DEGRADED)],
            [ready, degraded]
        );
        for kind in [DISRUPTION_SAFE, ZONE_FAULT_TOLERANT] {
            assert_eq!(shown(&plan, kind), lagging);
        }
        let Some(Step::Restart { server_id, .. }) = plan.step else {
            assert_eq!((plan.step, restarted), (None, None));
            continue;
        };
        assert_eq!(Some(server_id), restarted);
    }
}

#[test]
fn only_lagging_voters_may_be_evicted_while_the_quorum_needs_all_others() {
    let limit = |ages_ms: &[u64]| {
        let ensemble = valid(ages_ms.len().try_into().unwrap());
        let limit = plan(&ensemble, &with_ages(ages_ms), now()).eviction_limit?;
        Some((limit.exempt.join(" "), limit.min_available))
    };
    assert_eq!(limit(&[0, 0, 0]), None);
    assert_eq!(limit(&[0, 5000, 0]), Some(("demo-voter-1".to_owned(), 2)));
    assert_eq!(limit(&[0, 5000, 0, 0, 0]), None);
    let both = "demo-voter-1 demo-voter-4".to_owned();
    assert_eq!(limit(&[0, 5000, 0, 0, 5000]), Some((both, 3)));
    let down = healthy(&valid(3), 1).missing(3);
    assert_eq!(plan(&valid(3), &down, now()).eviction_limit, None);
}

#[test]
fn scale_down_removes_a_lagging_voter_first() {
    let mut ensemble = valid(5);
    ensemble.replicas = 3;
    for (ages_ms, first) in [([0, 0, 0, 0, 0], 5), ([0, 0, 0, 5000, 0], 4)] {
        let step = plan(&ensemble, &with_ages(&ages_ms), now()).step;
        assert_eq!(
            step.map(|step| step.moved_votes()),
            Some((None, Some(first)))
        );
    }
}
