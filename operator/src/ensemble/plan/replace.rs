//! Chooses the desired voters: the first `replicas` ids, except that a spare server substitutes for each voter that has
//! been unavailable for longer than `replaceUnavailableAfter`.
//!
//! A replaced voter keeps its pod and its volume, because its data may be needed and only the user can know whether its
//! node will return. It gets its vote back once it is in sync again.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;

use super::custody::refuses_leader;
use super::vote_policy::wants_votes;
use super::{Quorum, seconds_since, serves};
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;

/// Returns the ids of the desired voters, with a spare id in place of each id in `unavailable`.
pub(super) fn wanted(ensemble: &ValidatedEnsemble, unavailable: &BTreeSet<u8>) -> BTreeSet<u8> {
    let mut wanted = ensemble.desired_voter_ids();
    wanted.extend(spare_ids(ensemble).take(unavailable.len()));
    &wanted - unavailable
}

fn spare_ids(ensemble: &ValidatedEnsemble) -> impl Iterator<Item = u8> {
    ensemble.own_ids().skip(ensemble.replicas.into())
}

/// Returns the voters that have been unavailable for long enough to be replaced. Empty if there is no leader, because a
/// replacement needs one and the lost quorum is the more urgent problem.
pub(super) fn unavailable_voters(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    now: Timestamp,
) -> BTreeSet<u8> {
    let can_replace = quorum.leader().is_some() && wants_votes(ensemble, quorum);
    let Some(after) = ensemble.replace_after_s.filter(|_| can_replace) else {
        return BTreeSet::new();
    };
    let is_lost = |id: &u8| {
        let pod = observed.voters.get(id);
        !quorum.following().contains(id) && pod.is_some_and(|pod| is_unavailable(pod, after, now))
    };
    ensemble
        .desired_voter_ids()
        .into_iter()
        .filter(is_lost)
        .take(spare_ids(ensemble).count())
        .collect()
}

/// Whether the pod has been down for at least `after_s` seconds. A pod that crashes or cannot start on its node does
/// not count, because a replacement with the same spec would fail in the same way. Nor does a server that
/// refuses its leader.
fn is_unavailable(pod: &ServerPod, after_s: i64, now: Timestamp) -> bool {
    let fails = pod.node.is_some() && (pod.crashing || pod.problem.is_some());
    let since = pod.unready_since;
    !serves(pod)
        && !fails
        && !refuses_leader(pod)
        && since.is_some_and(|since| seconds_since(since, now) >= after_s)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::plan::{Plan, Step, plan};
    use crate::fixtures::{healthy, now, seconds_ago, valid, voter};
    use crate::members::{ConfigVersion, Learner};

    fn replacing(replicas: i32) -> ValidatedEnsemble {
        ValidatedEnsemble {
            replace_after_s: Some(600),
            ..valid(replicas)
        }
    }

    /// Adds server `id` as a non-voting learner that is in sync with the leader.
    fn add_learner(
        ensemble: &ValidatedEnsemble,
        observed: &mut Observed,
        id: u8,
        voters: &BTreeSet<u8>,
    ) {
        observed.voters.insert(id, voter(ensemble, id, voters, 1));
        let leader = observed.voter_mut(1).report.as_mut().unwrap();
        leader.learners.push(Learner {
            server_id: id,
            voter: false,
            synced: true,
            lag: 0,
            ..Learner::default()
        });
    }

    /// Builds an ensemble in which voter 2 has been down for `seconds`. `with_spare` adds server 4 as an in-sync spare.
    fn with_voter_down(ensemble: &ValidatedEnsemble, seconds: i64, with_spare: bool) -> Observed {
        let mut observed = healthy(ensemble, 1).starting(2, seconds);
        if with_spare {
            let members = ensemble.initial_membership().voters;
            add_learner(ensemble, &mut observed, 4, &members);
            observed.voter_set.as_mut().unwrap().replicas = 4;
        }
        observed
    }

    fn plan_now(ensemble: &ValidatedEnsemble, observed: &Observed) -> Plan {
        plan(ensemble, observed, now())
    }

    #[test]
    fn down_voter_is_not_replaced_before_the_timeout_or_if_replacement_is_off() {
        for (after, seconds) in [(None, 100_000), (Some(600), 599)] {
            let ensemble = ValidatedEnsemble {
                replace_after_s: after,
                ..valid(3)
            };
            let plan = plan_now(&ensemble, &with_voter_down(&ensemble, seconds, false));
            assert_eq!(
                (plan.voter_replicas, plan.step),
                (3, None),
                "{after:?} {seconds}"
            );
        }
    }

    #[test]
    fn spare_pod_is_added_and_replaces_the_down_voter_in_one_reconfiguration() {
        let ensemble = replacing(3);
        let first = plan_now(&ensemble, &with_voter_down(&ensemble, 600, false));
        assert_eq!((first.voter_replicas, first.step), (4, None));
        let second = plan_now(&ensemble, &with_voter_down(&ensemble, 600, true));
        let Some(Step::ReplaceVoter {
            joining, leaving, ..
        }) = second.step
        else {
            panic!("{:?}", second.step);
        };
        assert_eq!((joining, leaving), (4, 2));
    }

    #[test]
    fn unsynced_spare_does_not_get_the_vote() {
        let ensemble = replacing(3);
        let mut observed = with_voter_down(&ensemble, 600, true);
        for learner in &mut observed.voter_mut(1).report.as_mut().unwrap().learners {
            learner.synced &= learner.server_id != 4;
        }
        assert_eq!(plan_now(&ensemble, &observed).step, None);
    }

    #[test]
    fn crash_looping_voter_is_not_replaced() {
        let ensemble = replacing(3);
        let mut observed = with_voter_down(&ensemble, 100_000, false);
        observed.voter_mut(2).crashing = true;
        assert_eq!(plan_now(&ensemble, &observed).voter_replicas, 3);
    }

    #[test]
    fn down_voter_is_not_replaced_without_a_quorum() {
        let ensemble = replacing(3);
        let observed = with_voter_down(&ensemble, 100_000, false).leaderless();
        assert_eq!(plan_now(&ensemble, &observed).voter_replicas, 3);
    }

    /// Makes every server report a new config with `voters` as its voters.
    fn with_config(mut observed: Observed, voters: &BTreeSet<u8>) -> Observed {
        for pod in observed.voters.values_mut() {
            if let Some(report) = &mut pod.report {
                report.config.voters.clone_from(voters);
                report.config.version = ConfigVersion(7);
                for learner in &mut report.learners {
                    learner.voter = voters.contains(&learner.server_id);
                }
            }
        }
        observed
    }

    #[test]
    fn ensemble_with_a_replaced_voter_is_converged_and_reports_voter_replaced() {
        let ensemble = replacing(3);
        let observed = with_config(with_voter_down(&ensemble, 7000, true), &[1, 3, 4].into());
        let plan = plan_now(&ensemble, &observed);
        assert_eq!((plan.voter_replicas, plan.step), (4, None));
        let condition = |kind: &str| plan.conditions.iter().find(|v| v.kind == kind).unwrap();
        assert_eq!(condition("Ready").reason, "Converged");
        let degraded = condition("Degraded");
        assert_eq!(degraded.reason, "VoterReplaced");
        assert!(
            degraded.message.contains("demo-voter-1"),
            "{}",
            degraded.message
        );
    }

    #[test]
    fn returning_voter_gets_its_vote_back_after_the_stabilization_period() {
        let ensemble = replacing(3);
        let voters = [1, 3, 4].into();
        let mut observed = with_config(with_voter_down(&ensemble, 7000, true), &voters);
        add_learner(&ensemble, &mut observed, 2, &voters);
        let mut observed = with_config(observed, &voters);
        let plan = plan_now(&ensemble, &observed);
        let Some(Step::ReplaceVoter {
            joining, leaving, ..
        }) = plan.step
        else {
            panic!("{:?}", plan.step);
        };
        assert_eq!((joining, leaving), (2, 4));
        // The returning server gets its vote back only after it has been ready for the stabilization period.
        observed.voter_mut(2).ready_since = Some(seconds_ago(3));
        assert_eq!(plan_now(&ensemble, &observed).step, None);
    }
}
