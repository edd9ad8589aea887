//! Recognizes volumes that were copied from an ensemble in another namespace or of another name, and turns them into a
//! clone on request.
//!
//! Such a volume lists the original's servers as its members, and would join them. A clone starts with a forced config
//! that has its own hosts and a higher version. As after a forced recovery, its first leader records a fork.

use kube::ResourceExt;
use quorate_crd::{CLONE_ANNOTATION, ZkEnsemble, ZkEnsembleStatus};
use zk_wire::Epoch;

use super::adoption::{home_of_members, home_of_volume, newest_members, rebuilt_status};
use crate::ensemble::build::server_line;
use crate::ensemble::membership::Membership;
use crate::ensemble::observe::Observed;
use crate::ensemble::record::backup_url;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::ConfigVersion;

/// Returns `NAMESPACE/NAME` of the original if the volumes are copies that have not been cloned yet.
pub(super) fn original(ensemble: &ValidatedEnsemble, observed: &Observed) -> Option<String> {
    let own = ensemble.home();
    let volumes = || observed.data_volumes();
    let homes: Vec<String> = volumes()
        .filter_map(|(_, v)| home_of_volume(ensemble, v))
        .collect();
    // One stray claim must not stop a running ensemble.
    if homes.contains(&own) {
        return None;
    }
    // The status has the forced config before the claims do.
    let is_cloned = ensemble
        .recorded_membership
        .as_ref()
        .is_some_and(|recorded| {
            let mut ids = volumes().filter_map(|(_, volume)| volume.origin.ensemble_id.as_ref());
            ensemble.site.is_none()
                && home_of_members(ensemble, recorded) == Some(own)
                && ids.all(|id| *id == ensemble.ensemble_id)
                && newest_members(observed, true)
                    .is_some_and(|(_, copied)| copied.version < recorded.version)
        });
    homes.into_iter().next().filter(|_| !is_cloned)
}

/// Returns the status with which the copies become an ensemble of their own, or what the user has to do first.
pub(super) fn clone_status(
    object: &ZkEnsemble,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    original: &str,
) -> Result<ZkEnsembleStatus, String> {
    if ensemble.site.is_some() {
        return Err("a copy cannot be a site; create the ZkEnsemble without spec.site".to_owned());
    }
    let (id, members) = forced_config(ensemble, observed)?;
    let url = backup_url(object);
    if url.is_some()
        && observed
            .newest_record()
            .is_none_or(|record| record.backup_url == url)
    {
        return Err("a clone must not write to the original's backup; remove spec.backup, and add it with another url \
                    once the clone runs".to_owned());
    }
    if object
        .annotations()
        .get(CLONE_ANNOTATION)
        .map(String::as_str)
        != Some(original)
    {
        let (name, namespace) = (&ensemble.name, &ensemble.namespace);
        return Err(format!(
            "to run them as an independent ensemble: kubectl annotate zke {name} -n {namespace} --overwrite \
             {CLONE_ANNOTATION}={original}"
        ));
    }
    if ensemble.suspend {
        return Err("set spec.suspend to false to start the clone".to_owned());
    }
    if observed.all_pods().next().is_some() || !observed.running_sets.is_empty() {
        return Err("the clone starts once the copied pods have stopped".to_owned());
    }
    Ok(rebuilt_status(
        object,
        ensemble,
        observed,
        id,
        Some(members),
    ))
}

/// Returns the ensemble id on the volumes, and a config whose voters are the original's voters that were copied.
fn forced_config(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<(String, Membership), String> {
    let mut ids = observed
        .volumes
        .values()
        .filter_map(|v| v.origin.ensemble_id.as_ref());
    let id = ids.next().filter(|first| ids.all(|id| id == *first));
    let id = id
        .ok_or("their annotations do not name one ensemble id; copy the volumes of one ensemble")?;
    let (_, copied) = newest_members(observed, true)
        .ok_or("they list no members; copy them again once the original has finished its bootstrap or migration")?;
    let mut voters = copied.voters;
    voters.retain(|id| {
        observed
            .volumes
            .get(id)
            .is_some_and(|v| v.origin.ensemble_id.is_some())
    });
    if voters.is_empty() {
        return Err(
            "none of them is from a voter; copy a voter's volume, and keep its ordinal".to_owned(),
        );
    }
    // A volume can be ahead of its annotations by a forced recovery, so assume the widest one.
    let annotated = copied.version.epoch().try_into().ok();
    let highest = annotated.and_then(|epoch| Epoch(epoch).fork(u64::MAX));
    let version = highest
        .and_then(|highest| ConfigVersion::forked(highest.0.into(), &ensemble.owner.uid))
        .ok_or("their epochs are used up; restore a backup instead")?;
    let members = Membership {
        version,
        lines: voters
            .iter()
            .map(|id| server_line(ensemble, *id, false))
            .collect(),
        voters,
    };
    Ok((id.clone(), members))
}
