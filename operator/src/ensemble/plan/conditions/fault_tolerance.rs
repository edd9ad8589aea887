//! Computes whether the quorum survives the loss of a voter, a node or a zone, for users and for tools that drain nodes.

use std::collections::{BTreeMap, BTreeSet};

use quorate_crd::{Reason, condition_type};

use super::ConditionInputs;
use crate::ensemble::condition::{Condition, ConditionStatus, Finding};
use crate::ensemble::observe::ServerPod;

/// A kind of failure domain, with the vocabulary of its condition.
pub(super) struct Domain {
    kind: &'static str,
    noun: &'static str,
    of_pod: fn(&ServerPod) -> Option<&str>,
    /// The cause for which a voter's domain is unknown.
    unknown: (Reason, &'static str),
    holds_quorum: Reason,
    spread: Reason,
}

pub(super) const NODES: Domain = Domain {
    kind: condition_type::NODE_FAULT_TOLERANT,
    noun: "node",
    of_pod: |pod| pod.node.as_deref(),
    unknown: (Reason::NodesUnknown, "it is not scheduled"),
    holds_quorum: Reason::NodeHoldsQuorum,
    spread: Reason::SpreadOverNodes,
};

pub(super) const ZONES: Domain = Domain {
    kind: condition_type::ZONE_FAULT_TOLERANT,
    noun: "zone",
    of_pod: |pod| pod.zone.as_deref(),
    unknown: (
        Reason::ZonesUnknown,
        "it has no node, or its node has no zone label",
    ),
    holds_quorum: Reason::ZoneHoldsQuorum,
    spread: Reason::SpreadOverZones,
};

impl ConditionInputs<'_> {
    /// Checks that one voter can stop now without the loss of the quorum.
    pub(super) fn spare_voter(&self) -> Result<Finding, Finding> {
        let members = self.quorum.members();
        if let Some(finding) = self.without_votes() {
            return Ok(finding);
        }
        if members.voters.len() == 1 {
            let message = "there is only one voter: when it stops, no clients are served";
            return Err(Finding::new(Reason::SingleVoter, message));
        }
        if self.quorum.leader().is_none() {
            return Err(Finding::new(
                Reason::NoLeader,
                "there is no leader with a quorum",
            ));
        }
        let absent = self.unreliable_voters();
        if members.voters.difference(&absent).count() > members.quorum() {
            let message = "one voter may stop without the loss of the quorum";
            return Ok(Finding::new(Reason::OneVoterMayLeave, message));
        }
        Err(match absent.is_empty() {
            true => Finding::new(Reason::NoVoterMayLeave, "the quorum needs both voters"),
            false => {
                self.until_in_sync("no other voter may stop", &absent, Reason::NoVoterMayLeave)
            }
        })
    }

    /// Computes whether a quorum survives the loss of any one node or zone now. A site knows only where its own voters are,
    /// so any voter elsewhere may be anywhere.
    pub(super) fn fault_tolerant(&self, domain: &Domain) -> Condition {
        if let Some(finding) = self.without_votes() {
            return Condition::of(domain.kind, Ok(finding));
        }
        let unknown = |reason, message| {
            Finding { reason, message }.condition(domain.kind, ConditionStatus::Unknown)
        };
        let (noun, own) = (domain.noun, self.own_voters());
        let mut places: BTreeMap<&str, BTreeSet<u8>> = BTreeMap::new();
        let mut nowhere = Vec::new();
        for id in &own {
            match self.observed.voters.get(id).and_then(domain.of_pod) {
                Some(place) => drop(places.entry(place).or_default().insert(*id)),
                None => nowhere.push(self.ensemble.pod_of(*id)),
            }
        }
        if !nowhere.is_empty() {
            let ((reason, why), pods) = (domain.unknown, nowhere.join(", "));
            return unknown(reason, format!("the {noun} of {pods} is unknown: {why}"));
        }
        let (all, needed) = (
            self.quorum.members().voters.len(),
            self.quorum.members().quorum(),
        );
        if let Some((place, inside)) = places
            .iter()
            .find(|(_, inside)| all - inside.len() < needed)
        {
            let message = self.decisive_place_message(noun, place, inside);
            return Condition::of(domain.kind, Err(Finding::new(domain.holds_quorum, message)));
        }
        if self.quorum.leader().is_none() {
            return unknown(
                Reason::NoLeader,
                "there is no leader with a quorum".to_owned(),
            );
        }
        let unreliable = self.unreliable_voters();
        let reliable = &self.quorum.members().voters - &unreliable;
        let decisive = |voters: &BTreeSet<u8>| {
            let mut places = places.iter();
            places.find(|(_, inside)| voters.difference(inside).count() < needed)
        };
        if let Some((place, _)) = decisive(&reliable) {
            let risk = format!("the loss of {noun} {place} would stop writes");
            let finding = self.until_in_sync(&risk, &unreliable, Reason::VoterOutOfSync);
            return Condition::of(domain.kind, Err(finding));
        }
        if decisive(&(&reliable & &own)).is_some() {
            let message = format!(
                "this site cannot see the {noun}s of the voters elsewhere; check that no {noun} has more than {} of \
                 the {all} voters",
                all - needed
            );
            return unknown(Reason::VotersElsewhere, message);
        }
        let count = places.len();
        let message = format!("any one of {count} {noun}s may fail without the loss of the quorum");
        Condition::of(domain.kind, Ok(Finding::new(domain.spread, message)))
    }

    /// Names the voters of a node or zone whose loss would cost the quorum, and says how to move one of them. The move is
    /// left to the user, because the operator cannot know whether there is room elsewhere, and a volume may have to be
    /// deleted.
    fn decisive_place_message(&self, noun: &str, place: &str, inside: &BTreeSet<u8>) -> String {
        let pods: Vec<String> = inside.iter().map(|id| self.ensemble.pod_of(*id)).collect();
        let all = self.quorum.members().voters.len();
        let message = format!(
            "{noun} {place} has {} of {all} voters: if it fails, no writes are possible",
            pods.join(", ")
        );
        let leader = self.quorum.leader();
        let Some(moves) = inside
            .iter()
            .rev()
            .find(|id| all > 1 && Some(**id) != leader)
        else {
            return format!("{message}; set voters.replicas to 3");
        };
        let (pod, namespace) = (self.ensemble.pod_of(*moves), &self.ensemble.namespace);
        format!(
            "{message}. To move one, wait until another {noun} has room and DisruptionSafe is True. If its \
             volume belongs to the {noun}, run {}. Then run kubectl delete pod {pod} -n {namespace}",
            self.ensemble.claim_deletion_command(&pod)
        )
    }
}

#[cfg(test)]
mod tests {
    use crate::ensemble::observe::Observed;
    use crate::ensemble::plan::plan;
    use crate::fixtures::{healthy, now, valid};
    use quorate_crd::condition_type::{DISRUPTION_SAFE, NODE_FAULT_TOLERANT, ZONE_FAULT_TOLERANT};

    #[track_caller]
    fn check(replicas: i32, change: impl FnOnce(Observed) -> Observed, kind: &str, expected: &str) {
        let ensemble = valid(replicas);
        let plan = plan(&ensemble, &change(healthy(&ensemble, 1)), now());
        let found = plan
            .conditions
            .iter()
            .find(|condition| condition.kind == kind)
            .unwrap();
        let shown = format!("{} {}", found.status.as_str(), found.reason);
        assert_eq!(shown, expected, "{}", found.message);
    }

    #[test]
    fn disruption_safe_is_true_only_if_a_quorum_survives_the_loss_of_a_voter() {
        check(3, |o| o, DISRUPTION_SAFE, "True OneVoterMayLeave");
        check(
            3,
            |o| o.missing(3),
            DISRUPTION_SAFE,
            "False NoVoterMayLeave",
        );
        check(
            5,
            |o| o.missing(3),
            DISRUPTION_SAFE,
            "True OneVoterMayLeave",
        );
        check(3, Observed::leaderless, DISRUPTION_SAFE, "False NoLeader");
        check(1, |o| o, DISRUPTION_SAFE, "False SingleVoter");
    }

    #[test]
    fn node_fault_tolerant_is_false_if_one_node_runs_too_many_voters_whatever_the_zones() {
        let share = |mut observed: Observed| {
            observed.voter_mut(2).node = observed.voters[&1].node.clone();
            observed
        };
        let kind = NODE_FAULT_TOLERANT;
        check(3, |o| o, kind, "True SpreadOverNodes");
        check(3, share, kind, "False NodeHoldsQuorum");
        check(5, share, kind, "True SpreadOverNodes");
        check(3, |o| o.missing(2), kind, "Unknown NodesUnknown");
        check(3, |o| o.crashing(2), kind, "False VoterOutOfSync");
        check(5, |o| o.crashing(2), kind, "True SpreadOverNodes");
    }

    #[test]
    fn restart_that_leaves_no_spare_voter_is_a_risk_before_the_pod_stops() {
        for (replicas, is_risk) in [(3, true), (5, false)] {
            let ensemble = valid(replicas);
            let plan = plan(&ensemble, &healthy(&ensemble, 1).outdated(&[2]), now());
            assert!(plan.step.is_some());
            assert_eq!(plan.restart_risk.is_some(), is_risk, "{replicas} voters");
        }
    }

    #[test]
    fn zone_fault_tolerant_is_true_only_if_a_quorum_survives_the_loss_of_any_zone() {
        let into = |ids: &'static [u8]| {
            move |mut observed: Observed| {
                for id in ids {
                    observed.voter_mut(*id).zone = Some("zone-1".to_owned());
                }
                observed
            }
        };
        let kind = ZONE_FAULT_TOLERANT;
        check(3, |o| o, kind, "True SpreadOverZones");
        check(3, into(&[2]), kind, "False ZoneHoldsQuorum");
        check(5, into(&[2]), kind, "True SpreadOverZones");
        check(5, into(&[2, 3]), kind, "False ZoneHoldsQuorum");
        check(1, |o| o, kind, "False ZoneHoldsQuorum");
        check(3, |o| o.missing(2), kind, "Unknown ZonesUnknown");
    }

    #[test]
    fn zone_condition_lists_voters_sharing_a_zone_and_a_command_to_move_the_follower() {
        let ensemble = valid(3);
        let mut observed = healthy(&ensemble, 3);
        observed.voter_mut(2).zone = Some("zone-3".to_owned());
        let plan = plan(&ensemble, &observed, now());
        let mut conditions = plan.conditions.iter();
        let found = conditions.find(|v| v.kind == ZONE_FAULT_TOLERANT).unwrap();
        // The advice is to move the follower, not the leader.
        for words in [
            "zone-3 has demo-voter-1, demo-voter-2",
            "kubectl delete pod demo-voter-1 -n default",
        ] {
            assert!(found.message.contains(words), "{}", found.message);
        }
    }
}
