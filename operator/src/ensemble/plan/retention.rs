//! Decides when a voter's volumes are deleted. The StatefulSet always retains them, because it cannot tell the
//! operator's changes from anyone else's.
//!
//! - `whenDeleted: Delete` makes the `ZkEnsemble` an owner of the claims. Unlike a finalizer, that needs no running
//!   operator, and it respects `--cascade=orphan`.
//! - `whenScaled: Delete` marks the claims as retired when the operator drops the pod of a former voter, which is the
//!   last moment at which its server can show that it has nothing to lose. They are deleted once the pod is gone.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use quorate_crd::Retention;

use super::startup::check_volumes_last;
use super::{DeletionReason, Quorum, Step};
use crate::ensemble::observe::{Observed, ServerVolume, is_workload};
use crate::ensemble::validate::ValidatedEnsemble;

/// Returns the owners that a claim should have. Those that other tools have added stay.
pub(in crate::ensemble) fn claim_owners(
    ensemble: &ValidatedEnsemble,
    volume: &ServerVolume,
) -> Vec<OwnerReference> {
    let deletes = ensemble.volumes.when_deleted == Retention::Delete;
    let is_ours = |owner: &OwnerReference| owner.uid == ensemble.owner.uid;
    let mut owners = volume.owners.clone();
    owners.retain(|owner| !is_workload(owner) && (deletes || !is_ours(owner)));
    if deletes && !owners.iter().any(is_ours) {
        owners.push(OwnerReference {
            controller: None,
            block_owner_deletion: None,
            ..ensemble.owner.clone()
        });
    }
    owners
}

/// Returns the names of the retired claims, given the planned number of `replicas`.
pub(super) fn retired_claims(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    replicas: u8,
) -> BTreeSet<String> {
    let before = observed.voter_set.as_ref().map_or(0, |set| set.replicas);
    let retired = observed.all_volumes(ensemble).filter(|(id, volume, _)| {
        let position = ensemble.replicas_up_to(*id);
        ensemble.volumes.when_scaled == Retention::Delete
            && position > replicas
            && (position <= before || volume.is_retired)
    });
    retired.map(|(_, volume, _)| volume.claim.clone()).collect()
}

/// Deletes one of the `retired` claims whose pod is gone, while a quorum without it has the data.
pub(super) fn deletion(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    retired: &BTreeSet<String>,
) -> Option<Step> {
    quorum.leader().filter(|_| !quorum.is_reconfiguring())?;
    check_volumes_last(ensemble, observed, quorum.members().voters.iter()).ok()?;
    let replicas = observed.voter_set.as_ref()?.replicas;
    let (_, volume, _) = observed.all_volumes(ensemble).find(|(id, volume, _)| {
        retired.contains(&volume.claim)
            && ensemble.replicas_up_to(*id) > replicas
            && !observed.voters.contains_key(id)
    })?;
    Some(Step::delete_volume(volume, DeletionReason::Retired))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::plan::plan;
    use crate::fixtures::{healthy, now, valid, volume, voter};

    fn deleting() -> ValidatedEnsemble {
        let mut ensemble = valid(3);
        ensemble.volumes.when_deleted = Retention::Delete;
        ensemble.volumes.when_scaled = Retention::Delete;
        ensemble
    }

    #[test]
    fn pvcs_are_owned_by_the_ensemble_only_under_the_delete_policy_and_never_by_a_stateful_set_or_pod()
     {
        let mut claim = volume(&valid(3), 1);
        let owner = |kind: &str| OwnerReference {
            kind: kind.to_owned(),
            ..OwnerReference::default()
        };
        claim.owners = ["StatefulSet", "Pod", "Other"].map(owner).into();
        claim.owners = claim_owners(&deleting(), &claim);
        assert!(
            claim
                .owners
                .iter()
                .map(|o| &o.kind)
                .eq(["Other", "ZkEnsemble"])
        );
        assert_eq!(claim_owners(&deleting(), &claim), claim.owners);
        assert_eq!(claim_owners(&valid(3), &claim), [owner("Other")]);
    }

    #[test]
    fn manual_scale_down_of_the_stateful_set_schedules_no_pvc_for_deletion() {
        let mut observed = healthy(&deleting(), 1).missing(3);
        observed.voter_set.as_mut().unwrap().replicas = 2;
        let planned = plan(&deleting(), &observed, now());
        assert_eq!((planned.retired_claims.len(), planned.step), (0, None));
    }

    #[test]
    fn pvc_of_a_removed_voter_is_flagged_for_deletion_and_deleted_only_after_its_pod_is_gone() {
        let ensemble = deleting();
        let mut observed = healthy(&ensemble, 1);
        observed.voter_set.as_mut().unwrap().replicas = 4;
        observed
            .voters
            .insert(4, voter(&ensemble, 4, &[1, 2, 3].into(), 1));
        observed.volumes.insert(4, volume(&ensemble, 4));
        let planned = |observed: &Observed| plan(&ensemble, observed, now());
        assert!(
            planned(&observed.clone().silent(4))
                .retired_claims
                .is_empty()
        );
        assert!(
            planned(&observed)
                .retired_claims
                .iter()
                .eq(["data-demo-voter-3"])
        );
        observed.voter_set.as_mut().unwrap().replicas = 3;
        assert_eq!(
            planned(&observed.clone().missing(4)).step,
            None,
            "not marked"
        );
        observed.volumes.get_mut(&4).unwrap().is_retired = true;
        assert_eq!(planned(&observed).step, None, "the pod exists");
        let observed = observed.missing(4);
        assert!(matches!(
            planned(&observed).step,
            Some(Step::DeleteVolume { .. })
        ));
        assert_eq!(plan(&valid(3), &observed, now()).step, None, "retained");
        let mut doomed = observed.clone();
        doomed.terminating_claims.push(ensemble.claim_of(1).into());
        assert_eq!(planned(&doomed).step, None, "a voter's claim is deleted");
        let single = ValidatedEnsemble {
            replicas: 1,
            ..deleting()
        };
        assert_eq!(plan(&single, &doomed, now()).step, None, "no voter leaves");
        assert_eq!(planned(&observed.leaderless()).step, None, "no quorum");
    }
}
