//! Rebuilds the status of a recreated or restored `ZkEnsemble` from its volumes. The operator annotates each data claim
//! with the ensemble id, the membership and its other decisions (`execute/claims.rs`).
//!
//! The id is needed because servers refuse a volume of another ensemble (`quorate.identity`). The membership is needed
//! so that an empty volume among the others counts as lost data, and its server starts without a vote. A site
//! that adopts a membership never founds an ensemble, even if none of the voters is its own.

use std::collections::BTreeSet;

use quorate_crd::{
    ENSEMBLE_LABEL, Formation, ObserverCounts, ObserverZoneStatus, SiteRole, SiteStatus,
    ZkEnsemble, ZkEnsembleStatus,
};

use crate::ensemble::membership::Membership;
use crate::ensemble::observe::{
    ENSEMBLE_ID_ANNOTATION, MEMBERS_ANNOTATION, Observed, SITE_ANNOTATION, STATE_ANNOTATION,
    ServerVolume,
};
use crate::ensemble::record::restored_from;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::members::ConfigVersion;

/// Maximum length, in bytes, of a `server.N=...` line adopted from a claim annotation.
const LINE_LEN_MAX: usize = 1024;

/// The reason that a new ensemble cannot be created yet, with a message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AdoptionBlocker {
    /// Pods or claims of an earlier ensemble of the same name are still being deleted.
    Terminating(String),
    /// The retained volumes have conflicting, missing or invalid annotations, which a user must resolve.
    AmbiguousVolumes(String),
    /// The spec asks for a standby, but the volumes are those of a promoted site.
    PromotedVolumes(String),
    /// The spec asks for a restore, but the volumes have other data.
    OtherData(String),
}

/// Returns the status with which the ensemble continues on its volumes; `None` if it is new.
pub(super) fn adopt(
    object: &ZkEnsemble,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<Option<ZkEnsembleStatus>, AdoptionBlocker> {
    check_predecessor_gone(ensemble, observed)?;
    check_site(ensemble, observed)?;
    let volumes = || observed.data_volumes();
    let known = volumes().filter_map(|(_, volume)| volume.origin.ensemble_id.as_deref());
    let ids: BTreeSet<&str> = known.collect();
    // Servers that are running have written the id in their zoo.cfg to their volumes.
    let mut files = observed
        .config_files
        .values()
        .filter(|_| is_configured_here(ensemble, observed));
    let configured = files.find_map(|file| file.ensemble_id());
    let Some(ensemble_id) = ids.first().copied().or(configured) else {
        // No annotated volumes: any that exist are from an older operator version. Their servers verify the ensemble id
        // on disk.
        return Ok(None);
    };
    check_annotations(ensemble, observed)?;
    let (newest, members) = newest_members(observed, ensemble.site.is_some()).unzip();
    let home = newest.and_then(|volume| home_of_volume(ensemble, volume));
    // A volume without an ensemble id annotation has an unknown origin, which matters only if its server starts as a
    // voter. Any other server, such as one that was being added, joins like a new voter and refuses another ensemble's
    // data.
    let votes = |id: &u8| match &members {
        Some(members) => members.voters.contains(id),
        None => ensemble.desired_voter_ids().contains(id),
    };
    let unknown = configured != Some(ensemble_id)
        && volumes().any(|(id, volume)| volume.origin.ensemble_id.is_none() && votes(id));
    if ids.len() > 1 || unknown || home.is_some_and(|home| home != ensemble.home()) {
        return Err(AdoptionBlocker::AmbiguousVolumes(conflict_message(
            ensemble, observed,
        )));
    }
    if let Some(members) = &members {
        check_not_promoted(ensemble, observed, members)?;
        check_restore_source(ensemble, observed)?;
    }
    Ok(Some(rebuilt_status(
        object,
        ensemble,
        observed,
        ensemble_id.to_owned(),
        members,
    )))
}

/// Checks that a new standby does not start on volumes whose forced config gives it all votes. Its servers would elect a
/// leader, and fence a primary that has resumed since the promotion.
fn check_not_promoted(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    members: &Membership,
) -> Result<(), AdoptionBlocker> {
    let role = ensemble.site.as_ref().map(|site| site.role);
    let is_promoted = members.version.is_forked_since(ConfigVersion::default())
        && members.voters.iter().all(|id| ensemble.manages(*id));
    if role != Some(SiteRole::Standby) || !is_promoted || !observed.is_new() {
        return Ok(());
    }
    let (name, namespace) = (&ensemble.name, &ensemble.namespace);
    Err(AdoptionBlocker::PromotedVolumes(format!(
        "spec.site.role is Standby, but the volumes are from a promotion that gave this site all votes, so no server \
         starts. If this site has the current data, set the role to Voter. If another site has continued instead, \
         give up the writes since the promotion and start empty: kubectl delete pvc -n {namespace} -l \
         {ENSEMBLE_LABEL}={name}"
    )))
}

/// Checks that a new ensemble with `spec.bootstrap.fromBackup` does not start on data from elsewhere.
fn check_restore_source(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<(), AdoptionBlocker> {
    let recorded = observed
        .newest_record()
        .and_then(|record| record.restored_from);
    let other = restored_from(ensemble).filter(|wanted| Some(wanted) != recorded.as_ref());
    let Some(wanted) = other.filter(|_| observed.is_new()) else {
        return Ok(());
    };
    let (name, namespace) = (&ensemble.name, &ensemble.namespace);
    Err(AdoptionBlocker::OtherData(format!(
        "the volumes have data that did not come from {wanted}, so no server starts. To continue with that data, delete the \
         ZkEnsemble, and create it without spec.bootstrap. To replace the data, first check that the backup restores, in a \
         ZkEnsemble of another name without spec.backup. Then give the data up: kubectl delete pvc -n {namespace} -l \
         {ENSEMBLE_LABEL}={name}"
    )))
}

/// Whether the voters' StatefulSet was written for this namespace, and not copied into it.
fn is_configured_here(ensemble: &ValidatedEnsemble, observed: &Observed) -> bool {
    let pod = (observed.voter_set.iter()).filter_map(|set| set.template.as_ref()?.spec.as_ref());
    let mut args = pod
        .flat_map(|pod| &pod.containers)
        .filter_map(|c| c.args.as_ref());
    args.any(|args| args.contains(&ensemble.host_of("$(POD_NAME)")))
}

/// Builds a status from the id, the membership and the newest record on the claims.
pub(super) fn rebuilt_status(
    object: &ZkEnsemble,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    ensemble_id: String,
    members: Option<Membership>,
) -> ZkEnsembleStatus {
    let newest = observed.newest_record();
    // Some decisions bind only existing servers. Without any, a recreated ensemble follows its spec.
    let running = newest.as_ref().filter(|_| !observed.is_new());
    // A site shares its phase of TLS with other members, and the spec of a finished migration would begin without TLS.
    let keeps_phase =
        ensemble.site.is_some() || (ensemble.migration.is_some() && members.is_some());
    let record = newest.clone().unwrap_or_default();
    let old_set = ensemble.migration.as_ref().map(|spec| &spec.set);
    let migration = record.migration.filter(|migration| {
        let has_begun = !migration.moved.is_empty() || migration.returning.is_some();
        has_begun && record.old_set.as_ref() == old_set
    });
    let initial_voters = record
        .initial_voters
        .filter(|_| migration.is_some() || (running.is_some() && members.is_none()));
    let zones = record
        .observer_ids
        .into_iter()
        .filter(|_| running.is_some());
    let zones = zones.map(|(name, id_base)| ObserverZoneStatus {
        name,
        id_base,
        ..ObserverZoneStatus::default()
    });
    let zones: Vec<ObserverZoneStatus> = zones.collect();
    let fenced_site = ensemble.site.as_ref().filter(|_| record.site_fenced);
    ZkEnsembleStatus {
        ensemble_id: Some(ensemble_id),
        assigned_ids: running.map_or(ensemble.assigned_ids, |record| record.assigned_ids),
        peer_tls: (record.peer_tls.filter(|_| running.is_some() || keeps_phase))
            .or(Some(ensemble.tls.peer_phase)),
        formation: Some(Formation {
            voters: initial_voters.unwrap_or(ensemble.formation.voters),
            complete: members.is_some(),
        }),
        membership: members.as_ref().map(Membership::to_record),
        recovery: record.recovery,
        migration,
        site: fenced_site.map(|site| SiteStatus {
            name: site.name.clone(),
            fenced: true,
            ..SiteStatus::default()
        }),
        observers: (!zones.is_empty()).then(|| ObserverCounts {
            zones,
            ..ObserverCounts::default()
        }),
        ..object.status.clone().unwrap_or_default()
    }
}

/// Waits for the claims and pods that Kubernetes is deleting with an earlier ensemble of the same name.
fn check_predecessor_gone(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<(), AdoptionBlocker> {
    let lacks_set = observed.voter_set.is_none();
    let doomed = observed.all_volumes(ensemble).filter(|(_, volume, _)| {
        let mut owners = volume.owners.iter();
        (lacks_set && volume.is_owned_by_workload())
            || owners.any(|owner| ensemble.is_successor_of(owner))
    });
    let pods = observed.voters.values().filter(|pod| pod.terminating);
    let stopping = observed
        .terminating_claims
        .iter()
        .map(|claim| &claim.name)
        .chain(pods.map(|pod| &pod.pod));
    // Orphaned servers keep running, and their deleted claims with them.
    let is_orphaned = !lacks_set || !observed.config_files.is_empty();
    let leaving: Vec<&str> = (stopping.filter(|_| !is_orphaned))
        .chain(doomed.map(|(_, volume, _)| &volume.claim))
        .map(String::as_str)
        .collect();
    if leaving.is_empty() {
        return Ok(());
    }
    let leaving = leaving.join(", ");
    let mut message =
        format!("waiting until {leaving} is deleted, which an earlier ensemble of this name left");
    let running = observed.voters.values().filter(|pod| !pod.terminating);
    let running = Vec::from_iter(running.map(|pod| pod.pod.as_str())).join(" ");
    if !running.is_empty() {
        message += &format!(
            "; if its pods stay, they may have the last copy of its data. Save what you need through a client, and then \
             give it up with kubectl delete pod {running} -n {}",
            ensemble.namespace
        );
    }
    Err(AdoptionBlocker::Terminating(message))
}

/// Returns `NAMESPACE/NAME` of the ensemble that last used a volume. Earlier releases recorded it only in the members.
pub(super) fn home_of_volume(
    ensemble: &ValidatedEnsemble,
    volume: &ServerVolume,
) -> Option<String> {
    let recorded = volume.origin.record().map(|record| record.home);
    recorded.or_else(|| {
        home_of_members(
            ensemble,
            &read_members(volume.origin.members.as_ref()?, true)?,
        )
    })
}

/// Derives `NAMESPACE/NAME` from the host of a member whose id is one of this ensemble's.
pub(super) fn home_of_members(
    ensemble: &ValidatedEnsemble,
    members: &Membership,
) -> Option<String> {
    let own = || {
        members
            .server_lines()
            .filter(|line| ensemble.manages(line.id))
    };
    if own().any(|line| line.host() == ensemble.host_of(&ensemble.pod_of(line.id))) {
        return Some(ensemble.home());
    }
    own().find_map(
        |line| match line.host().split('.').collect::<Vec<_>>().as_slice() {
            [_, service, namespace, "svc", ..] => {
                Some(format!("{namespace}/{}", service.strip_suffix("-peers")?))
            }
            _ => None,
        },
    )
}

/// Checks that the volumes of a site are adopted only by the same site. Any other object would take the members
/// elsewhere for its own.
fn check_site(ensemble: &ValidatedEnsemble, observed: &Observed) -> Result<(), AdoptionBlocker> {
    let own = ensemble.site.as_ref().map(|site| &site.name);
    for volume in observed.volumes.values() {
        if let Some(site) = volume
            .origin
            .site
            .as_ref()
            .filter(|site| Some(*site) != own)
        {
            return Err(AdoptionBlocker::AmbiguousVolumes(format!(
                "{} is from the site {site:?} of a larger ensemble, as its annotation {SITE_ANNOTATION} says; create \
                 the ZkEnsemble with the spec.site that it had, or delete the claims if you do not need their data",
                volume.claim
            )));
        }
    }
    Ok(())
}

/// Returns the valid membership with the highest config version among the claims' annotations, and its volume.
pub(super) fn newest_members(
    observed: &Observed,
    is_site: bool,
) -> Option<(&ServerVolume, Membership)> {
    observed
        .data_volumes()
        .filter_map(|(_, v)| Some((v, read_members(v.origin.members.as_ref()?, is_site)?)))
        .max_by_key(|(_, members)| members.version)
}

/// Checks that no annotation is unreadable, because it might be the newest.
fn check_annotations(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<(), AdoptionBlocker> {
    let is_invalid = |text: &String| read_members(text, ensemble.site.is_some()).is_none();
    for (_, ServerVolume { claim, origin, .. }) in observed.data_volumes() {
        let key = if origin.members.as_ref().is_some_and(is_invalid) {
            MEMBERS_ANNOTATION
        } else if origin.state.is_some() && origin.record().is_none() {
            STATE_ANNOTATION
        } else {
            continue;
        };
        return Err(AdoptionBlocker::AmbiguousVolumes(format!(
            "the annotation {key} of {claim} is not valid; copy it from another volume of the ensemble, or remove it: \
             kubectl annotate pvc {claim} -n {} {key}-",
            ensemble.namespace
        )));
    }
    Ok(())
}

/// Parses a claim's membership annotation. Its lines are copied verbatim into the servers' config, so only well-formed
/// `server.` lines are accepted.
fn read_members(text: &str, is_site: bool) -> Option<Membership> {
    let members = Membership::from_record(&serde_json::from_str(text).ok()?, is_site)?;
    let is_member = |line: &String| {
        line.starts_with("server.")
            && line.len() <= LINE_LEN_MAX
            && !line.contains(|c: char| c.is_control())
    };
    members.lines.iter().all(is_member).then_some(members)
}

/// Builds the message for volumes from different ensembles: each claim's origin, and how to resolve the conflict.
fn conflict_message(ensemble: &ValidatedEnsemble, observed: &Observed) -> String {
    let describe = |volume: &ServerVolume| match &volume.origin.ensemble_id {
        Some(id) => {
            let home = home_of_volume(ensemble, volume).map(|home| format!(" ({home})"));
            format!(
                "{} is from ensemble {id}{}",
                volume.claim,
                home.unwrap_or_default()
            )
        }
        None => format!("{} does not say from which", volume.claim),
    };
    let volumes: Vec<String> = observed.volumes.values().map(describe).collect();
    format!(
        "the volumes that are there are not all from one ensemble: {}. Delete the claims whose data you do not need. \
         If a volume belongs to the others, say so: kubectl annotate pvc CLAIM -n {} --overwrite \
         {ENSEMBLE_ID_ANNOTATION}=ID",
        volumes.join(", "),
        ensemble.namespace
    )
}
