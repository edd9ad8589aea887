//! Decides whether servers could start: with the spec, and with the objects that exist now.
//!
//! A running server proves neither. It keeps its settings when their file turns invalid, and its mounts when a Secret
//! or a claim is deleted.

use k8s_openapi::api::core::v1::{PodTemplateSpec, ResourceRequirements};
use quorate_crd::Reason;
use quorate_zoo_cfg::Refusal;

use super::custody::check_no_conflict;
use super::wording::join_truncated;
use super::{Quorum, Wait};
use crate::ensemble::build::{self, ConfigFile};
use crate::ensemble::certificates;
use crate::ensemble::condition::Finding;
use crate::ensemble::observe::{Observed, ReferenceFault};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::quantity::Size;

/// 1 MiB in billionths of a byte. No container starts with less memory, so a lower limit has the wrong unit.
const MEMORY_MIN_NANOS: u128 = (1 << 20) * 1_000_000_000;

fn fail(reason: Reason, message: String) -> Result<(), Finding> {
    Err(Finding { reason, message })
}

/// Checks that a server could start with the spec, as far as that is known without trying. `refusal` is the verdict of
/// the server's parser.
pub(super) fn check_spec(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    refusal: Option<&Refusal>,
) -> Result<(), Finding> {
    if let Some(refusal) = refusal {
        let message =
            format!("{refusal}; no server gets the new spec until you correct spec.config");
        return fail(Reason::SettingsRefused, message);
    }
    check_memory("voters", ensemble.resources.as_ref())?;
    check_memory("observers", ensemble.observers.resources.as_ref())?;
    let templates = build::serving_templates(ensemble);
    (templates.iter()).try_for_each(|template| check_references(observed, template))
}

fn check_memory(group: &str, resources: Option<&ResourceRequirements>) -> Result<(), Finding> {
    let limit = resources.and_then(|r| Size::parse(r.limits.as_ref()?.get("memory")?));
    // Kubernetes takes 0 as no limit.
    let Some(limit) = limit.filter(|limit| (1..MEMORY_MIN_NANOS).contains(&limit.nanos())) else {
        return Ok(());
    };
    let message = format!(
        "{group}.resources.limits.memory is {limit}, which is less than 1Mi (the suffix m means thousandths of a \
         byte); write for example 256Mi"
    );
    fail(Reason::InvalidSpec, message)
}

fn check_references(observed: &Observed, template: &PodTemplateSpec) -> Result<(), Finding> {
    let needed = build::references(template);
    let mut faults = observed.faulty_references.iter();
    let Some((reference, fault)) = faults.find(|(reference, _)| needed.contains(reference)) else {
        return Ok(());
    };
    let (reason, problem) = match fault {
        ReferenceFault::Missing => (
            Reason::ContainerNotCreated,
            "it does not exist; create it, or correct its name in the spec".to_owned(),
        ),
        ReferenceFault::KeyMissing(key) => (
            Reason::ContainerNotCreated,
            format!("it lacks the key {key}; add it"),
        ),
        ReferenceFault::Refused(why) => (Reason::SettingsRefused, why.clone()),
    };
    let (kind, name) = (reference.kind, &reference.name);
    fail(
        reason,
        format!("no server can start with {kind:?} {name}: {problem}"),
    )
}

/// Checks that every server would come back with its data, whether its process ends or its pod is deleted.
pub(super) fn check_restartable(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
    is_spec_refused: bool,
) -> Result<(), Finding> {
    check_claims(ensemble, observed, quorum)?;
    if let Some(message) = &observed.exceeded_quota {
        return fail(Reason::QuotaExceeded, message.clone());
    }
    let has_certificate = certificates::usable(ensemble, observed.certificates.as_ref());
    let secret = ensemble.tls_secret_name();
    for template in observed
        .serving_sets()
        .filter_map(|set| set.template.as_ref())
    {
        check_references(observed, template)?;
        let mut volumes = template
            .spec
            .iter()
            .flat_map(|pod| pod.volumes.iter().flatten());
        let mounts_certificate = volumes
            .any(|v| v.secret.as_ref().and_then(|s| s.secret_name.as_ref()) == Some(&secret));
        if mounts_certificate && !has_certificate {
            let message =
                format!("no server can start without a usable certificate in Secret {secret}");
            return fail(Reason::SecretUnusable, message);
        }
    }
    // Otherwise this reconcile repairs the objects.
    if ensemble.suspend || !has_certificate || is_spec_refused {
        check_objects(ensemble, observed)?;
    }
    let refusals = observed.servers().filter_map(|(_, server)| {
        let refusal = server
            .report
            .as_ref()?
            .settings
            .as_ref()?
            .refused
            .as_ref()?;
        Some(format!(
            "{} refuses its settings: {}",
            server.pod, refusal.error
        ))
    });
    match refusals.collect::<Vec<_>>() {
        refusals if refusals.is_empty() => Ok(()),
        refusals => Err(refused_settings(refusals)),
    }
}

/// Reports running servers that refuse their settings, each described in `refusals`.
pub(super) fn refused_settings(refusals: Vec<String>) -> Finding {
    let message = format!(
        "{}; the previous settings stay in force, but only until a restart; correct spec.config or the file in this \
         message",
        join_truncated(refusals)
    );
    Finding::new(Reason::SettingsRefused, message)
}

/// Checks that no running voter has a deleted claim. A stopping one has been given up, unless its data is needed.
fn check_claims(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    quorum: &Quorum,
) -> Result<(), Finding> {
    let pods = observed.voters.iter();
    let claims: Vec<String> = pods
        .filter(|(id, voter)| !(voter.terminating && is_redundant(observed, quorum, **id)))
        .flat_map(|(_, v)| deleted_claims(ensemble, observed, &v.pod))
        .collect();
    if claims.is_empty() {
        return Ok(());
    }
    let first = match ensemble.site.is_none() && ensemble.recorded_voter_count() < 3 {
        true => "set voters.replicas to 3, wait until all three vote, and ",
        false => "",
    };
    let (claims, name, namespace) = (claims.join(", "), &ensemble.name, &ensemble.namespace);
    let remedy = match observed.voters.values().any(super::serves) {
        true => format!("copy the data to new volumes one at a time, {first}run kubectl quorate restart {name} -n {namespace}"),
        false => "keep the data while there is no quorum, first set persistentVolumeReclaimPolicy: Retain on its \
                  PersistentVolume, and see \"Rescue a deleted claim\" in docs/recover/volume-snapshots.md".to_owned(),
    };
    let message = format!(
        "the claim {claims} was deleted, and its data ends with its pod, so delete no pod. To {remedy}"
    );
    fail(Reason::VolumesDeleted, message)
}

/// Whether a quorum of other voters is in sync, and the server `id` has no data that the leader lacks.
pub(super) fn is_redundant(observed: &Observed, quorum: &Quorum, id: u8) -> bool {
    quorum.synced_besides(id) >= quorum.members().quorum()
        && check_no_conflict(observed, id).is_ok()
}

/// Checks that none of the voters `ids` has a deleted claim, before another copy of the data is given up.
pub(super) fn check_volumes_last<'a>(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    ids: impl Iterator<Item = &'a u8>,
) -> Result<(), Wait> {
    let mut deleted = ids.flat_map(|id| deleted_claims(ensemble, observed, &ensemble.pod_of(*id)));
    deleted.next().map(Wait::ClaimReplaced).map_or(Ok(()), Err)
}

/// Returns the claims of `pod` that Kubernetes deletes as soon as the pod is gone.
pub(super) fn deleted_claims(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    pod: &str,
) -> Vec<String> {
    let claims = ensemble.volume_specs().map(|spec| spec.claim_of(pod));
    claims
        .filter(|claim| observed.terminating_claims.iter().any(|c| c.name == *claim))
        .collect()
}

/// Checks that the voters have a StatefulSet to recreate them, and a valid `zoo.cfg`.
fn check_objects(ensemble: &ValidatedEnsemble, observed: &Observed) -> Result<(), Finding> {
    let set = observed.voter_set.as_ref().filter(|set| !set.terminating);
    let of_set = set.and_then(|set| ConfigFile::of(set.template.as_ref()?));
    let mut files = observed
        .voters
        .values()
        .filter_map(|v| v.config_file())
        .chain(of_set);
    let is_lost = |file: ConfigFile| {
        let stored = observed.config_files.get(&file.key);
        stored.is_none_or(|settings| settings.check().is_err())
    };
    let object = if set.is_none() && !observed.voters.is_empty() {
        format!("StatefulSet {}", ensemble.voter_set_name())
    } else if files.any(is_lost) {
        format!("ConfigMap {}", ensemble.config_name())
    } else {
        return Ok(());
    };
    let message = format!(
        "{object} is missing or damaged, so a server that stops cannot start again; the operator repairs it once the \
         spec is valid and not suspended"
    );
    fail(Reason::ObjectsMissing, message)
}
