//! Protects the data of a server that refuses its leader, which may be the only copy of committed transactions.
//!
//! Until a person decides, such a server keeps its pod and its volume. It also keeps its vote, which a recovery from its
//! data needs. A voter may still be restarted, but not an observer or the backup server, whose `emptyDir` ends with its
//! pod. Without a vote, such a server delays neither the voters' rollout nor the votes of other servers.

use std::collections::BTreeSet;

use quorate_crd::Retention;

use super::{Wait, serves};
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::MemberReport;

pub(super) fn refuses_leader(server: &ServerPod) -> bool {
    let report = server.report.as_ref();
    report.is_some_and(MemberReport::refuses_leader)
}

/// Iterates over the voters, the observers and the backup server that refuse their leader.
pub(super) fn refusing(observed: &Observed) -> impl Iterator<Item = &ServerPod> {
    let servers = observed.servers().map(|(_, server)| server);
    let servers = servers.chain(&observed.backup.pod);
    servers.filter(|server| refuses_leader(server))
}

/// Returns the names of the StatefulSets that must not be scaled down or deleted.
pub(in crate::ensemble) fn protected_sets(observed: &Observed) -> BTreeSet<&str> {
    refusing(observed)
        .filter_map(|server| Some(server.pod.rsplit_once('-')?.0))
        .collect()
}

/// Checks that the server `id` of the voters' StatefulSet does not refuse its leader.
pub(super) fn check_no_conflict(observed: &Observed, id: u8) -> Result<(), Wait> {
    match observed.voters.get(&id) {
        Some(voter) if refuses_leader(voter) => Err(Wait::Conflict(voter.pod.clone())),
        Some(_) | None => Ok(()),
    }
}

/// Checks that a scale-down may delete the pod of the former voter `id`.
///
/// A server reports no conflict while it restarts or has not found the leader. So if its volume is deleted too, it must
/// show that it has nothing to lose.
pub(super) fn check_disposable(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    id: u8,
) -> Result<(), Wait> {
    check_no_conflict(observed, id)?;
    let volume = observed.volumes.get(&id);
    let deletes_volume = ensemble.volumes.when_scaled == Retention::Delete
        && volume.is_some_and(|volume| volume.capacity.is_some());
    let is_redundant = |voter: &ServerPod| {
        serves(voter) || voter.report.as_ref().is_some_and(MemberReport::is_empty)
    };
    if deletes_volume && !observed.voters.get(&id).is_some_and(is_redundant) {
        return Err(Wait::VolumeRedundant(ensemble.pod_of(id)));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
