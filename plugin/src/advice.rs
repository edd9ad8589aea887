//! Suggests next steps for an unhealthy ensemble. Does no I/O.

use quorate_admin::status::BlockerPage;
use quorate_crd::recovery_request::parse_zxid;
use quorate_crd::{Reason, SiteServerState, condition_type};

use crate::operators;
use crate::text::sanitize;
use crate::view::{Member, Role, Site, View};

/// Maximum number of down members that get their own advice. If more are down, they probably share one cause.
const MEMBERS_MAX: usize = 3;

/// The use of a capacity from which advice is given. It is the default threshold of the alert `ZkCapacityLow`.
const NEARLY_FULL_PERCENT: u64 = 80;

/// Returns suggested actions for the user, most urgent first. Empty if the ensemble is healthy.
#[must_use]
pub fn next_steps(view: &View) -> Vec<String> {
    let (name, namespace) = (&view.name, &view.namespace);
    let has_reason = |reason: Reason| view.conditions.iter().any(|c| c.reason == reason);
    if let Some(step) = only_step(view) {
        return vec![step];
    }
    let mut steps = Vec::from_iter(conflict_advice(view));
    if has_reason(Reason::SplitBrain) {
        let step = "two sides serve clients, and can grant the same lock: stop one; see the message of Degraded";
        steps.insert(0, step.to_owned());
    }
    let are_volumes_deleted = has_reason(Reason::VolumesDeleted);
    if are_volumes_deleted {
        steps.push("do not delete or evict pods, because their volumes would go with them: see the message of Degraded".to_owned());
    }
    if view.leader.is_none() && !view.conditions.is_empty() {
        steps.push(no_leader_advice(view));
    }
    if view.leader.is_some() && !are_volumes_deleted && view.config_voters.len() > 1 {
        steps.extend(placement_advice(view));
    }
    if view.site.as_ref().is_some_and(|site| site.fenced) {
        let step = "another site was promoted by force; to keep this one as its standby, set spec.site.role to Standby";
        steps.push(step.to_owned());
    }
    if has_reason(Reason::VoterLagging) {
        let step = "a voter lags: repair its disk or its network, and stop no other voter until it has caught up";
        steps.push(step.to_owned());
    }
    steps.extend(capacity_advice(view));
    let away = view.members.iter().filter(|member| needs_attention(member));
    steps.extend(
        away.take(MEMBERS_MAX)
            .map(|member| member_advice(member, view)),
    );
    if view.no_operator.is_some() {
        steps.push(format!(
            "find out why no operator is active; until then {name} is neither repaired nor changed: kubectl \
             get deploy,pods -A -l {}",
            operators::SELECTOR
        ));
    } else if view.suspended {
        steps.push("resume the operator: set spec.suspend to false".to_owned());
    } else if view.conditions.is_empty() || !view.up_to_date {
        steps.push(
            "the operator has not processed this spec yet; if this does not change: kubectl get pods -A -l \
             app.kubernetes.io/name=quorate-operator"
                .to_owned(),
        );
    }
    let degraded = view.condition(condition_type::DEGRADED);
    if degraded.is_some_and(|degraded| degraded.status == "True") {
        steps.push(format!(
            "see the events: kubectl quorate events {name} -n {namespace}"
        ));
    }
    steps
}

/// Returns the step for a state in which advice about single members would mislead.
fn only_step(view: &View) -> Option<String> {
    let has_reason = |reason: Reason| view.conditions.iter().any(|c| c.reason == reason);
    if has_reason(Reason::Stopped) {
        return Some("to start the servers, set spec.stopped to false".to_owned());
    }
    let steps = [
        (Reason::PodNotStopping, "follow the message of Degraded"),
        (Reason::VolumeNotBound, "follow the message of Degraded"),
        (
            Reason::VolumesCopied,
            "the servers stay stopped, because their volumes are copies: see the message of Ready",
        ),
        (
            Reason::VolumesPromoted,
            "the servers stay stopped, because their volumes are from a promotion: see the message of Ready",
        ),
    ];
    let (_, step) = steps.into_iter().find(|(reason, _)| has_reason(*reason))?;
    Some(step.to_owned())
}

/// Returns the advice for a node or a zone whose failure would cost the quorum.
fn placement_advice(view: &View) -> Option<String> {
    use condition_type::{NODE_FAULT_TOLERANT, ZONE_FAULT_TOLERANT};
    let mut places = [
        ("node", NODE_FAULT_TOLERANT, Reason::NodeHoldsQuorum),
        ("zone", ZONE_FAULT_TOLERANT, Reason::ZoneHoldsQuorum),
    ]
    .into_iter();
    let (place, kind, _) = places.find(|(_, kind, why)| is_false_with_reason(view, kind, *why))?;
    Some(format!(
        "move a voter to another {place}: see the message of {kind}"
    ))
}

/// Returns the advice for an ensemble that refuses growth, or has a server that is nearly full.
fn capacity_advice(view: &View) -> Option<String> {
    let refusal = view.capacities().find_map(|(_, capacity)| {
        let resource = sanitize(capacity.exhausted.as_ref()?);
        Some(format!(
            "writes that grow the data are refused for lack of {resource} capacity"
        ))
    });
    let warning = view.capacities().find_map(|(pod, capacity)| {
        let mut resources = capacity.resources().into_iter();
        let (resource, _) =
            resources.find(|(_, usage)| usage.percent() >= Some(NEARLY_FULL_PERCENT))?;
        Some(format!("{pod} is short of {resource} capacity"))
    });
    Some(format!(
        "{}; add some, or delete znodes: kubectl quorate subtrees {} -n {}",
        refusal.or(warning)?,
        view.name,
        view.namespace
    ))
}

/// Whether the condition of type `kind` has status `False` with the given `reason`.
fn is_false_with_reason(view: &View, kind: &str, reason: Reason) -> bool {
    let condition = view.condition(kind);
    condition.is_some_and(|condition| condition.status == "False" && condition.reason == reason)
}

fn no_leader_advice(view: &View) -> String {
    if let Some(advice) = view.site.as_ref().and_then(|site| site_advice(view, site)) {
        return advice;
    }
    if is_false_with_reason(
        view,
        condition_type::QUORUM_AVAILABLE,
        Reason::QuorumDataLost,
    ) {
        return format!(
            "the data of a quorum is lost, so the ensemble cannot elect a leader: do not delete any volume; to \
             see what is left, and continue with it: kubectl quorate recover {} -n {}",
            view.name, view.namespace
        );
    }
    if let Some(advice) = witness_advice(view) {
        return advice;
    }
    let (present, quorum) = (view.serving_voters(), view.quorum());
    let looking = view
        .members
        .iter()
        .filter(|m| m.votes && matches!(m.role, Role::Looking | Role::Joining))
        .count();
    let here = present + looking;
    if here >= quorum {
        return format!(
            "there is no leader, but {here} voters answer, and {quorum} are enough for a quorum: an election \
             takes seconds; run this command again"
        );
    }
    let away: Vec<&str> = view
        .members
        .iter()
        .filter(|member| !member.observer && member.role == Role::Away)
        .map(|member| member.pod.as_str())
        .collect();
    format!(
        "no quorum: {here} of the voters answer, and {quorum} are needed; no writes are possible until {} \
         more of {} return",
        quorum.saturating_sub(here),
        if away.is_empty() {
            "the voters".to_owned()
        } else {
            away.join(", ")
        },
    )
}

fn accept_loss_command(member: &Member, view: &View) -> String {
    let (pod, namespace) = (&member.pod, &view.namespace);
    format!("kubectl exec {pod} -n {namespace} -c quorate -- /quorate accept-loss /data")
}

/// Returns the pods whose blocker has `reason`, separated by commas; `None` if there are none.
fn blocked_pods(view: &View, reason: &str) -> Option<String> {
    let members = view.members.iter();
    let blocked = members.filter(|m| m.blocker.as_ref().is_some_and(|b| b.reason == reason));
    let pods: Vec<&str> = blocked.map(|member| member.pod.as_str()).collect();
    (!pods.is_empty()).then(|| pods.join(", "))
}

/// Returns the advice for the servers that refuse their leader. Only the condition shows a refusing backup server.
fn conflict_advice(view: &View) -> Option<String> {
    let is_reported = view
        .conditions
        .iter()
        .any(|c| c.reason == Reason::HistoryConflict);
    let pods = blocked_pods(view, BlockerPage::CONFLICT)
        .or_else(|| is_reported.then(|| "the pods in the message of Degraded".to_owned()))?;
    let target = format!("{} -n {}", view.name, view.namespace);
    Some(format!(
        "the leader lacks writes that exist on {pods}: do not delete these pods or their volumes; see the runbook \
         ZkMemberBlocked. To save the writes: kubectl quorate export-diff {target}. To give them up: kubectl quorate \
         accept-loss {target}"
    ))
}

/// Returns the advice for an election that waits for absent voters, because running ones have lost data.
fn witness_advice(view: &View) -> Option<String> {
    let mut blockers = view.members.iter().filter_map(|m| m.blocker.as_ref());
    let blocker = blockers.find(|blocker| !blocker.absent.is_empty())?;
    let member = |id: &i64| {
        view.members
            .iter()
            .find(|m| m.id.map(i64::from) == Some(*id))
    };
    let name = |id| member(id).map_or_else(|| format!("server {id}"), |m| m.pod.clone());
    let absent: Vec<String> = blocker.absent.iter().map(name).collect();
    let incomplete = blocker.incomplete.iter().filter_map(member);
    let longest = incomplete.max_by_key(|m| m.zxid.as_deref().and_then(parse_zxid))?;
    Some(format!(
        "start {}, which may have the only copy of acknowledged writes; to continue without those writes: {}",
        absent.join(", "),
        accept_loss_command(longest, view)
    ))
}

/// Returns the advice for a site without a leader; `None` if no other site is involved.
fn site_advice(view: &View, site: &Site) -> Option<String> {
    let (name, namespace) = (&view.name, &view.namespace);
    if is_false_with_reason(view, condition_type::READY, Reason::NotJoined) {
        return Some(format!(
            "this site has not joined an ensemble: see the message of Ready. Only if it is the first site of a new \
             ensemble: kubectl quorate site bootstrap {name} -n {namespace}"
        ));
    }
    if let Some(pods) = blocked_pods(view, BlockerPage::YIELDED) {
        return Some(format!(
            "another side serves clients, and {pods} yielded to it. To keep that side, delete this ZkEnsemble with its \
             volumes, and create it again as a standby. To keep this one, stop the other and run: kubectl quorate \
             recover {name} -n {namespace}"
        ));
    }
    if let Some(pods) = blocked_pods(view, BlockerPage::AWAITING_SITE) {
        return Some(format!(
            "another site may have continued without {pods}: see the message of Degraded, and run this command in \
             the other sites"
        ));
    }
    if view.config_voters.iter().all(|id| site.owns(*id)) {
        return None;
    }
    let silent = site.foreign_servers();
    let silent = silent.filter(|s| s.voter && s.state == SiteServerState::Unreachable);
    let silent: Vec<String> = silent.map(|s| site.describe(s.server_id)).collect();
    if silent.is_empty() {
        return Some(
            "no server of this site has a leader: run this command again, and in the other sites"
                .to_owned(),
        );
    }
    Some(format!(
        "this site has no leader and cannot reach {}: check the network, and run this command in the other sites. \
         Only if the quorum is lost for good: kubectl quorate site promote {name} -n {namespace}",
        silent.join(", ")
    ))
}

fn needs_attention(member: &Member) -> bool {
    member.role == Role::Away && member.trouble.is_some()
}

fn member_advice(member: &Member, view: &View) -> String {
    let (pod, namespace) = (&member.pod, &view.namespace);
    if !member.has_pod {
        let set = pod.rsplit_once('-').map_or(pod.as_str(), |(set, _)| set);
        format!("find out why {pod} does not exist: kubectl describe sts {set} -n {namespace}")
    } else if member.node.is_none() {
        format!("find out why {pod} has no node: kubectl describe pod {pod} -n {namespace}")
    } else if member.restarts > 0 {
        format!("find out why {pod} stopped: kubectl logs {pod} -n {namespace} --previous")
    } else {
        format!("check {pod} and its node: kubectl describe pod {pod} -n {namespace}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Report;
    use crate::view::fixtures::{healthy, standby};

    fn steps(kind: &str, reason: &str, looking: &[u8]) -> Vec<String> {
        let made = healthy().looking(looking);
        next_steps(&made.condition(kind, "False", reason, "so it is").view())
    }

    #[test]
    fn advice_about_copied_or_deleted_volumes_is_listed_first() {
        let copied = steps("Ready", "VolumesCopied", &[1, 2, 3]);
        assert!(
            matches!(&copied[..], [step] if step.contains("are copies")),
            "{copied:?}"
        );
        let deleted = steps("DisruptionSafe", "VolumesDeleted", &[]).join("\n");
        assert!(
            deleted.starts_with("do not delete or evict pods"),
            "{deleted}"
        );
    }

    #[test]
    fn stopped_ensemble_and_lost_node_get_one_step_each() {
        for (reason, part) in [
            ("Stopped", "set spec.stopped to false"),
            ("PodNotStopping", "Degraded"),
        ] {
            let steps = steps("Ready", reason, &[1, 2, 3]);
            assert!(
                matches!(&steps[..], [step] if step.contains(part)),
                "{steps:?}"
            );
        }
    }

    #[test]
    fn advice_to_wait_for_an_election_is_omitted_when_quorum_data_is_lost() {
        let steps_for = |reason| steps("QuorumAvailable", reason, &[1, 2, 3]).join("\n");
        assert!(steps_for("NoLeader").contains("an election takes seconds"));
        let lost = steps_for("QuorumDataLost");
        assert!(
            lost.contains("do not delete any volume") && !lost.contains("seconds"),
            "{lost}"
        );
    }

    #[test]
    fn advice_for_a_blocked_election_gives_the_absent_voter_and_the_accept_loss_command() {
        let witness = BlockerPage {
            reason: BlockerPage::MISSING_WITNESS.into(),
            incomplete: vec![1],
            absent: vec![3],
            ..BlockerPage::default()
        };
        let leaderless = healthy().looking(&[1, 2]).unresponsive(&[3]);
        let made = leaderless.with_report(1, |report| report.blocker = Some(witness.clone()));
        let step = next_steps(&made.view()).remove(0);
        let command = "exec orders-voter-0 -n shop -c quorate -- /quorate accept-loss /data";
        assert!(
            step.starts_with("start orders-voter-2,") && step.ends_with(command),
            "{step}"
        );
    }

    #[test]
    fn advice_gives_a_specific_remedy_for_each_fault_after_a_forced_failover() {
        let blocked = |reason: &str| {
            let block =
                |report: &mut Report| report.blocker.get_or_insert_default().reason = reason.into();
            standby().primary_lost().with_report(9, block)
        };
        let degraded = |reason| standby().condition("Degraded", "True", reason, "so it is");
        for (made, part) in [
            (blocked(BlockerPage::CONFLICT), "exist on orders-voter-8:"),
            (blocked(BlockerPage::CONFLICT), "export-diff orders -n shop"),
            (degraded("HistoryConflict"), "accept-loss orders -n shop"),
            (blocked(BlockerPage::YIELDED), "recover orders -n shop"),
            (
                blocked(BlockerPage::AWAITING_SITE),
                "without orders-voter-8",
            ),
            (degraded("SplitBrain"), "stop one"),
            (degraded("VolumesPromoted"), "from a promotion"),
        ] {
            let step = next_steps(&made.view()).remove(0);
            assert!(step.contains(part), "{step}");
        }
    }

    #[test]
    fn advice_gives_the_command_for_an_unjoined_disconnected_or_fenced_cluster() {
        assert_eq!(next_steps(&standby().view()), Vec::<String>::new());
        let fenced = standby().site_role("Voter");
        for (made, part) in [
            (
                standby().not_joined(),
                "kubectl quorate site bootstrap orders",
            ),
            (
                standby().primary_lost(),
                "cannot reach server 1 of site east,",
            ),
            (
                standby().primary_lost(),
                "kubectl quorate site promote orders",
            ),
            (
                fenced.site_status("fenced", true.into()),
                "set spec.site.role to Standby",
            ),
        ] {
            let steps = next_steps(&made.view());
            assert!(
                matches!(&steps[..], [step] if step.contains(part)),
                "{steps:?}"
            );
        }
    }

    #[test]
    fn zone_holding_a_quorum_gets_the_advice_to_move_a_voter() {
        let steps = steps("ZoneFaultTolerant", "ZoneHoldsQuorum", &[]);
        assert_eq!(
            steps,
            ["move a voter to another zone: see the message of ZoneFaultTolerant"]
        );
    }
}
