//! Decides when the voters' PodDisruptionBudget must be closed.
//!
//! The budget counts ready pods. It cannot see a voter that is ready but not in sync, or a voter outside this StatefulSet. If
//! such a voter leaves no other to spare, evictions are limited to the pods that the quorum does without already.

use std::collections::BTreeSet;

use super::Quorum;
use crate::ensemble::build::pdb::EvictionLimit;
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;

/// Returns the limit that replaces the usual budget; `None` if that budget protects the quorum.
pub(super) fn limit(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> Option<EvictionLimit> {
    let is_own = |id: &u8| ensemble.manages(*id) && quorum.pod_votes(*id);
    let is_ready = |id: &u8| {
        let pod = observed.voters.get(id);
        pod.is_some_and(|pod| pod.ready_since.is_some() && !pod.terminating)
    };
    let mut unseen = quorum.out_of_sync();
    unseen.retain(|id| !is_own(id) || is_ready(id));
    let (synced, needed) = (quorum.synced_voters(), quorum.members().quorum());
    if quorum.leader().is_none()
        || unseen.is_empty()
        || synced.len() > needed
        || !synced.iter().any(is_own)
    {
        return None;
    }
    let is_spare = |id: &u8| is_own(id) && synced.len() == needed;
    let exempt: BTreeSet<u8> = unseen.into_iter().filter(is_spare).collect();
    let is_kept =
        |id: &&u8| !exempt.contains(id) && (is_ready(id) || (is_own(id) && synced.contains(id)));
    Some(EvictionLimit {
        min_available: observed.voters.keys().filter(is_kept).count(),
        exempt: exempt.iter().map(|id| ensemble.pod_of(*id)).collect(),
    })
}
