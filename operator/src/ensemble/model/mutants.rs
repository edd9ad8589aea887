//! Bugs (mutants) that a test injects into the real reconcile, and that the randomized simulations must detect. A mutant alters the
//! observation, the plan or an API request at runtime, so none needs a build of its own.

use quorate_admin::tenant::{TenantAction, TenantRequest, Tree, registry_version};
use quorate_crd::Recovery;
use quorate_crd::recovery_request::Request;
use serde_json::{Value, json};

use super::clock;
use super::cluster::Cluster;
use crate::calls::ApiCall;
use crate::ensemble::build::FileSettings;
use crate::ensemble::observe::Observed;
use crate::ensemble::plan::{self, Plan, RestartReason, Step, TargetServer};
use crate::ensemble::record::Record;
use crate::ensemble::validate::ValidatedEnsemble;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    /// Scales the StatefulSet down at once, even if the removed pods are still members.
    ShrinksFirst,
    /// Sends a bootstrap request to a server with an empty disk although the ensemble already exists, which lets that server vote.
    BootstrapsAnyEmptyServer,
    /// Omits the version of the member list in `zoo.cfg`, so that a stale list on a server's volume always takes precedence.
    ForgetsMembers,
    /// Restarts outdated pods regardless of the health of the other voters.
    RestartsAtOnce,
    /// Counts every voter that follows the leader as in sync, however far it lags.
    IgnoresLag,
    /// Forces a recovery although the other voters are only unreachable and may still have their data.
    RecoversWhileUnreachable,
    /// Stamps a tenant's request with the latest version of the tenant registry instead of the version that was read, so the
    /// compare-and-set no longer rejects stale requests.
    IgnoresRegistryVersion,
    /// Adopts an existing znode as a tenant's root although the ensemble's spec does not allow it.
    AdoptsAnyRoot,
    /// Deletes the data of every deleted tenant, even if its spec says to retain the data.
    DeletesRetainedRoot,

    /// Restarts or reconfigures servers without the lease that lets only one site (Kubernetes cluster) of an
    /// ensemble do so at a time.
    NoLease,
    /// Takes the lease that serializes changes across sites (Kubernetes clusters) even while another site holds it.
    LeaseFreedEarly,
    /// Bootstraps a new multi-cluster ensemble although the user has not permitted that with an annotation.
    FoundsUnasked,
    /// Deletes a pod after acquiring the cross-cluster lease, without checking that its server is still the process that was
    /// observed when the deletion was planned.
    TrustsObservedProcess,

    /// Adopts volumes that were copied from an ensemble with another namespace or name.
    AdoptsCopies,
    /// Treats the ensemble's own restored or orphaned objects as foreign, and refuses to adopt them.
    RefusesOrphans,
    /// Leaves this retention policy (`whenDeleted` or `whenScaled`) to the StatefulSet controller.
    DelegatesRetention(&'static str),
    /// Writes the newest settings into the config file of every pod, without trying them on one pod first.
    SharesOneConfigFile,
    /// Leaves a new pod template on the StatefulSet before any voter has run successfully with it, so every
    /// recreated pod gets the untested template.
    SkipsTrial,
    /// Neither validates the user's Secrets nor notices that servers reject them.
    IgnoresSecrets,
    /// Ignores that the claims of running voters are being deleted.
    IgnoresDeletedClaims,
    /// Ignores the migration state that is recorded on the claims, so that losing the status loses that state.
    ForgetsMigration,
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "each mutant acts at one stage"
)]
impl Mutant {
    pub(super) fn change_inputs(self, ensemble: &mut ValidatedEnsemble, observed: &mut Observed) {
        match self {
            Self::FoundsUnasked => ensemble.site.as_mut().unwrap().may_found = true,
            Self::LeaseFreedEarly => {
                if let Some((found, site)) =
                    observed.site.registry.as_mut().zip(ensemble.site.as_ref())
                {
                    found
                        .registry
                        .lease
                        .take_if(|lease| lease.site != site.name);
                }
            }
            Self::AdoptsCopies => edit_records(observed, |record| record.home = ensemble.home()),
            Self::RefusesOrphans => observed.foreign.extend(observed.orphans.keys().cloned()),
            Self::IgnoresSecrets => {
                observed.faulty_references.clear();
                let reports = observed
                    .voters
                    .values_mut()
                    .flat_map(|voter| &mut voter.report);
                reports
                    .flat_map(|report| &mut report.settings)
                    .for_each(|settings| settings.refused = None);
            }
            Self::IgnoresLag => {
                for report in observed
                    .voters
                    .values_mut()
                    .flat_map(|voter| &mut voter.report)
                {
                    (report.disk_lag_txns, report.disk_lag_ms) = (0, 0);
                    for learner in &mut report.learners {
                        (learner.lag_txns, learner.lag_ms) = (0, 0);
                    }
                }
            }
            Self::IgnoresDeletedClaims if ensemble.formation.complete => {
                observed.terminating_claims.clear()
            }
            Self::ForgetsMigration
                if ensemble
                    .migration
                    .as_ref()
                    .is_some_and(|spec| spec.record.is_none()) =>
            {
                edit_records(observed, |record| record.migration = None);
            }
            _ => {}
        }
    }

    pub(super) fn change_plan(
        self,
        ensemble: &ValidatedEnsemble,
        observed: &Observed,
        plan: &mut Plan,
    ) {
        match self {
            Self::ShrinksFirst => plan.voter_replicas = ensemble.replicas,
            Self::BootstrapsAnyEmptyServer if plan.formation.complete => {
                plan.step = bootstrap_empty(observed).or(plan.step.take())
            }
            Self::RestartsAtOnce => plan.step = restart_outdated(observed).or(plan.step.take()),
            Self::RecoversWhileUnreachable => {
                if let Some(bold) = abandon_silent(ensemble, observed, plan) {
                    *plan = bold;
                }
            }
            Self::SkipsTrial if plan.pins.trial.take().is_some() => plan.pins.templates.clear(),
            Self::NoLease => plan.site.as_mut().unwrap().guard.acquire = None,
            Self::TrustsObservedProcess => plan.site.as_mut().unwrap().guard.expected = None,
            Self::SharesOneConfigFile => plan
                .pins
                .files
                .values_mut()
                .for_each(|file| *file = FileSettings::of(ensemble)),
            _ => {}
        }
    }

    pub(super) fn change_request(self, cluster: &Cluster, target: &ApiCall, body: &mut Value) {
        match (self, target.verb, target.resource.as_str()) {
            (Self::ForgetsMembers, "apply", "configmaps") => {
                for file in body["data"].as_object_mut().unwrap().values_mut() {
                    *file = json!(
                        file.as_str()
                            .unwrap()
                            .replace("quorate.members.version=", "#")
                    );
                }
            }
            (Self::DelegatesRetention(event), "apply", "statefulsets") => {
                body["spec"]["persistentVolumeClaimRetentionPolicy"][event] =
                    cluster.ensemble()["spec"]["volumes"][event].clone();
            }
            (Self::DelegatesRetention(_), "patch", "persistentvolumeclaims") => {
                body["metadata"]
                    .as_object_mut()
                    .unwrap()
                    .remove("ownerReferences");
            }
            _ => {}
        }
    }

    pub(super) fn change_tenant_request(self, tree: &impl Tree, request: &mut TenantRequest) {
        match (self, &mut request.action) {
            (Self::IgnoresRegistryVersion, _) => request.from_version = registry_version(tree),
            (Self::AdoptsAnyRoot, TenantAction::Provision(wanted)) => wanted.may_adopt = true,
            (Self::DeletesRetainedRoot, TenantAction::Release) => {
                request.action = TenantAction::Delete
            }
            _ => {}
        }
    }
}

/// Applies `edit` to the ensemble state that is recorded in the annotation of each observed claim.
fn edit_records(observed: &mut Observed, edit: impl Fn(&mut Record)) {
    for volume in observed.volumes.values_mut() {
        if let Some(mut record) = volume.origin.record() {
            edit(&mut record);
            volume.origin.state = Some(serde_json::to_string(&record).unwrap());
        }
    }
}

fn bootstrap_empty(observed: &Observed) -> Option<Step> {
    observed.voters.iter().find_map(|(id, voter)| {
        let report = voter.report.as_ref().filter(|report| report.is_empty())?;
        let server = TargetServer {
            server_id: *id,
            pod: voter.pod.clone(),
            ip: voter.ip?,
            instance_id: report.instance_id.clone(),
        };
        Some(Step::Bootstrap {
            servers: vec![server],
            restored: false,
        })
    })
}

fn restart_outdated(observed: &Observed) -> Option<Step> {
    let revision = observed.voter_set.as_ref()?.update_revision.as_ref()?;
    let (id, voter) = observed
        .voters
        .iter()
        .find(|(_, voter)| !voter.terminating && voter.revision.as_ref() != Some(revision))?;
    Some(Step::Restart {
        server_id: *id,
        pod: voter.pod.clone(),
        uid: voter.uid.clone(),
        reason: RestartReason::OutdatedFollower,
        changes: Vec::new(),
    })
}

/// Plans as if the user's recovery request had listed every unresponsive voter as permanently lost.
fn abandon_silent(ensemble: &ValidatedEnsemble, observed: &Observed, plan: &Plan) -> Option<Plan> {
    let asked = ensemble
        .recovery_request
        .clone()
        .filter(|_| plan.recovery != ensemble.recovery)?;
    let is_silent = |id: &&u8| {
        observed
            .voters
            .get(id)
            .is_none_or(|voter| voter.report.is_none())
    };
    let abandoned = plan
        .members
        .voters
        .iter()
        .filter(is_silent)
        .map(|id| ensemble.pod_of(*id))
        .collect();
    let request = Request {
        abandoned,
        ..asked.parse().ok()?
    };
    let ensemble = ValidatedEnsemble {
        recovery_request: Some(request.to_string()),
        ..ensemble.clone()
    };
    let bold = plan::plan(&ensemble, observed, clock());
    let accepted = bold
        .recovery
        .filter(|recovery| recovery.refused.is_none())?;
    Some(Plan {
        recovery: Some(Recovery {
            request: asked,
            ..accepted
        }),
        ..bold
    })
}
