//! Builds the PodDisruptionBudgets: a drain may evict one voter at a time, and a fraction of the observers. The
//! operator's own restarts are limited by its planner, not by these budgets.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::labels::{self, Role};
use crate::ensemble::membership::Membership;
use crate::ensemble::validate::ValidatedEnsemble;

/// `maxUnavailable` for observers: the same fraction that a rollout restarts at once.
const OBSERVERS_UNAVAILABLE_MAX: &str = "25%";

/// Whether the voters need a PodDisruptionBudget, given `members` own voters in the current config. For a single
/// voter, a budget would either have no effect or block drains forever, unless it has peers in other sites. An ensemble that
/// is scaling up gets one immediately.
pub(in crate::ensemble) fn voters_need_budget(
    ensemble: &ValidatedEnsemble,
    members: usize,
) -> bool {
    ensemble.replicas > 1 || members > 1 || ensemble.site.is_some()
}

/// Builds the voters' PodDisruptionBudget; `None` if they need none. It covers only this site's pods.
pub(super) fn voters(
    ensemble: &ValidatedEnsemble,
    members: &Membership,
) -> Option<PodDisruptionBudget> {
    let votes = ensemble.own_voter_count(members);
    voters_need_budget(ensemble, votes).then(|| {
        let away = IntOrString::Int(1);
        let mut budget = budget(ensemble, ensemble.voter_set_name(), Role::Voter, away);
        // All pods of a site are unready while it is cut off. If none of them votes, or there is only one, that must not
        // block drains.
        let is_small =
            ensemble.site.is_some() && (votes == 0 || votes.max(ensemble.replicas.into()) == 1);
        if let Some(spec) = budget.spec.as_mut().filter(|_| is_small) {
            spec.unhealthy_pod_eviction_policy = Some("AlwaysAllow".to_owned());
        }
        budget
    })
}

/// Takes the pods of replaced voters out of the voters' budget while they are down. They would otherwise use up its one
/// disruption, although they have no vote. Such a pod is covered again once it is ready, before it regains its vote.
pub(in crate::ensemble) fn exclude_replaced(
    budget: &mut PodDisruptionBudget,
    ensemble: &ValidatedEnsemble,
    members: &Membership,
    voter_replicas: u8,
    is_ready: impl Fn(u8) -> bool,
) {
    let desired = ensemble.desired_voter_ids();
    let spares = members.voters.difference(&desired);
    let spares = spares.filter(|id| ensemble.manages(**id)).count();
    let replaced = desired
        .difference(&members.voters)
        .filter(|id| !is_ready(**id));
    let replaced: Vec<String> = replaced
        .take(spares)
        .map(|id| ensemble.pod_of(*id))
        .collect();
    if !replaced.is_empty() {
        let limit = EvictionLimit {
            min_available: usize::from(voter_replicas).saturating_sub(replaced.len() + 1),
            exempt: replaced,
        };
        limit.apply_to(budget);
    }
}

/// A budget in terms of `minAvailable`. `maxUnavailable` counts from the replicas of the StatefulSet, whatever the selector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionLimit {
    /// The pods that the budget does not cover.
    pub exempt: Vec<String>,
    /// The number of other pods that must stay ready.
    pub min_available: usize,
}

impl EvictionLimit {
    pub(in crate::ensemble) fn apply_to(&self, budget: &mut PodDisruptionBudget) {
        let spec = budget.spec.get_or_insert_default();
        let min_available = i32::try_from(self.min_available).unwrap_or(i32::MAX);
        spec.max_unavailable = None;
        spec.min_available = Some(IntOrString::Int(min_available));
        let exemption = LabelSelectorRequirement {
            key: labels::POD_NAME_LABEL.to_owned(),
            operator: "NotIn".to_owned(),
            values: Some(self.exempt.clone()),
        };
        spec.selector.get_or_insert_default().match_expressions =
            (!self.exempt.is_empty()).then(|| vec![exemption]);
    }
}

/// Builds one PodDisruptionBudget for the observers of all zones; `None` if no observer zone is configured.
pub(super) fn observers(ensemble: &ValidatedEnsemble) -> Option<PodDisruptionBudget> {
    (!ensemble.observers.groups.is_empty()).then(|| {
        let away = IntOrString::String(OBSERVERS_UNAVAILABLE_MAX.to_owned());
        let name = ensemble.observer_budget_name();
        budget(ensemble, name, Role::Observer, away)
    })
}

fn budget(
    ensemble: &ValidatedEnsemble,
    name: String,
    role: Role,
    away: IntOrString,
) -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: labels::metadata(ensemble, name),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(away),
            selector: Some(LabelSelector {
                match_labels: Some(labels::selector_labels(ensemble, role, None)),
                ..LabelSelector::default()
            }),
            // A server that is briefly unready during an election is still needed, so its eviction must respect the
            // budget too.
            unhealthy_pod_eviction_policy: Some("IfHealthyBudget".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::valid;

    fn spec(voter_ids: &[u8], replicas: u8, down: u8) -> PodDisruptionBudgetSpec {
        let ensemble = valid(3);
        let mut members = ensemble.initial_membership();
        members.voters = voter_ids.iter().copied().collect();
        let mut budget = voters(&ensemble, &members).unwrap();
        exclude_replaced(&mut budget, &ensemble, &members, replicas, |id| id != down);
        budget.spec.unwrap()
    }

    #[test]
    fn pod_disruption_budget_excludes_the_pod_of_a_replaced_voter() {
        let replaced = spec(&[1, 3, 4], 4, 2);
        assert_eq!(replaced.max_unavailable, None);
        assert_eq!(replaced.min_available, Some(IntOrString::Int(2)));
        let excluded = replaced.selector.unwrap().match_expressions.unwrap();
        assert_eq!(excluded[0].values, Some(vec!["demo-voter-1".to_owned()]));
    }

    #[test]
    fn pod_disruption_budget_is_unchanged_before_a_voter_replacement_and_while_a_voter_joins() {
        let usual = spec(&[1, 2, 3], 3, 0);
        assert_eq!(spec(&[1, 2, 3], 4, 2), usual, "not replaced yet");
        assert_eq!(spec(&[1, 3, 4], 4, 0), usual, "has returned");
        assert_eq!(spec(&[1, 2], 3, 3), usual, "is joining");
    }
}
