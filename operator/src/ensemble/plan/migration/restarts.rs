//! Chooses the new server that is restarted with the desired template during a migration.

use k8s_openapi::jiff::Timestamp;

use super::voters::MigrationVoters;
use crate::ensemble::observe::ServerPod;
use crate::ensemble::plan::{RestartReason, START_GRACE_S, Step, seconds_since, serves, startup};

/// Picks an outdated new server to restart, if that does not endanger the quorum.
pub(super) fn choose(voters: &MigrationVoters<'_>, template: &str, now: Timestamp) -> Option<Step> {
    let (ensemble, observed) = (voters.ensemble, voters.observed);
    let set = observed.voter_set.as_ref();
    let set = set.filter(|set| set.template_fingerprint.as_deref() == Some(template))?;
    let revision = set.update_revision.as_ref()?;
    let pods = || observed.voters.iter().filter(|(_, pod)| !pod.terminating);
    let outdated = || pods().filter(|(_, pod)| pod.revision.as_ref() != Some(revision));
    let all_serve = pods().filter(|(_, pod)| serves(pod)).count() == voters.ids.len();
    let may_disturb = all_serve
        && (voters.moved.is_empty() || voters.voter_problems().is_empty())
        && ensemble.updates.restart_hold(now).is_none();
    let has_no_use = |id: &u8, pod: &ServerPod| {
        !serves(pod)
            && (!voters.moved.contains(id)
                || is_down(voters, *id, pod)
                || may_repair(voters, (*id, pod), revision, now))
    };
    let keeps_data = |pod: &ServerPod| {
        voters.leader().is_some()
            || startup::deleted_claims(ensemble, observed, &pod.pod).is_empty()
    };
    let absent = outdated().find(|(id, pod)| has_no_use(id, pod) && keeps_data(pod));
    let serving = outdated().min_by_key(|(id, _)| voters.leader() == Some(**id));
    let (id, pod) = absent.or(serving.filter(|_| may_disturb))?;
    let why = match (serves(pod), voters.moved.contains(id)) {
        (false, _) => RestartReason::OutdatedAndAbsent,
        (true, false) => RestartReason::OutdatedWithoutVote,
        (true, true) if voters.leader() == Some(*id) => RestartReason::OutdatedLeader,
        (true, true) => RestartReason::OutdatedFollower,
    };
    Some(Step::restart(*id, pod, why))
}

/// Whether a pod is failing to run, and no other server reports its server as leader or in sync.
fn is_down(voters: &MigrationVoters<'_>, id: u8, pod: &ServerPod) -> bool {
    pod.is_stuck() && !voters.takes_part(id)
}

/// Whether an outdated voter that does not serve has been unready for too long, and is the next to be restarted.
///
/// A voter that does not answer the operator may still be part of the quorum, so the restart waits until the other voters
/// are in sync. It does not wait for outdated voters that have been unready for too long as well. The order among these is:
/// voters that answer, then unreachable ones, and last those that other servers report as leader or in sync.
fn may_repair(
    voters: &MigrationVoters<'_>,
    (id, pod): (u8, &ServerPod),
    revision: &str,
    now: Timestamp,
) -> bool {
    let pods = &voters.observed.voters;
    let is_updated = |pod: &ServerPod| pod.revision.as_deref() == Some(revision);
    let is_overdue = |pod: &ServerPod| {
        let since = pod.unready_since.filter(|_| !pod.terminating);
        since.is_some_and(|since| seconds_since(since, now) > START_GRACE_S)
    };
    // An updated voter that is out of sync stops the restarts, because the new template may be bad too. The exception is
    // when there is no leader and the updated voters are too few to elect one.
    let updated_lack_quorum = voters.leader().is_none()
        && pods.values().filter(|pod| is_updated(pod)).count() <= voters.ids.len() / 2;
    let need_not_wait = |other_id: u8| {
        let other = pods.get(&other_id).filter(|other| {
            voters.moved.contains(&other_id)
                && is_overdue(other)
                && !is_down(voters, other_id, other)
        });
        other.is_some_and(|other| match (is_updated(other), other.report.is_some()) {
            (true, answers) => answers && updated_lack_quorum,
            (false, true) => pod.report.is_some(),
            (false, false) => voters.takes_part(other_id) || !voters.takes_part(id),
        })
    };
    is_overdue(pod) && voters.others_out_of_sync(id).all(need_not_wait)
}
