//! Executes the single step of a plan. The next reconcile observes the actual effect, whatever the outcome here.

use std::collections::BTreeSet;

use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::Client;
use kube::api::{Api, DeleteParams, Patch, PatchParams, Preconditions};
use tokio::time::timeout;

use super::delete::{DELETE_TIMEOUT, Deletion, delete};
use crate::ensemble::build::server_line;
use crate::ensemble::context::Context;
use crate::ensemble::membership::{Membership, ServerLine};
use crate::ensemble::plan::{ExpectedProcess, Plan, Step, TargetServer};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::{ApiResultExt, ReconcileError};
use crate::members::{
    BootstrapRequest, ConfigVersion, Credential, MemberCommandError, Members, MembershipChange,
    VoteRequest,
};
use crate::quantity::Size;

/// Result of executing a plan step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StepOutcome {
    /// The step succeeded.
    Done,
    /// The target object changed or disappeared after planning, so the step was skipped. The next reconcile replans.
    Stale,
    /// A server rejected a reconfiguration or a leadership transfer, which therefore had no effect.
    Refused(String),
    /// A server or the API server rejected the step or did not respond. Holds the error message.
    Failed(String),
}

/// Executes a step after confirming that this operator still holds the Lease. A restart is skipped unless the
/// server is as the plan expects.
///
/// # Errors
///
/// Fails if the Lease is lost, or on an API server error that does not map to a `StepOutcome`.
#[expect(clippy::too_many_lines, reason = "one arm per step")]
pub(super) async fn execute_step<M: Members>(
    context: &Context<M>,
    ensemble: &ValidatedEnsemble,
    plan: &Plan,
    step: &Step,
) -> Result<StepOutcome, ReconcileError> {
    context.leadership.confirm().await?;
    let credential = context.defaults.key.credential(&ensemble.owner.uid);
    let expected = (plan.site.as_ref()).and_then(|site| site.guard.expected.as_ref());
    let line_of = |id| server_line(ensemble, id, plan.joins_with_address);
    let reconfigure = async |via: &TargetServer, from, joining, leaving| {
        let Some(change) = membership_change(&plan.members, from, joining, leaving) else {
            return StepOutcome::Stale;
        };
        let members = &context.members;
        outcome_of_command(via, members.reconfigure(via.ip, &credential, &change).await)
    };
    let outcome = match step {
        Step::Bootstrap { servers, restored } => {
            bootstrap(context, ensemble, &credential, (servers, *restored)).await
        }
        Step::Restart { pod, .. } if !is_as_expected(context, ensemble, pod, expected).await? => {
            StepOutcome::Stale
        }
        Step::Restart { pod, uid, .. } => {
            delete_pod(&context.client, &ensemble.namespace, pod, uid).await?
        }
        Step::AddVoter {
            via,
            from,
            server_id,
            ..
        } => {
            let joining = vec![line_of(*server_id)];
            reconfigure(via, *from, joining, Vec::new()).await
        }
        Step::ReplaceVoter {
            via,
            from,
            joining,
            leaving,
            ..
        } => {
            let joining = vec![line_of(*joining)];
            let leaving = vec![*leaving];
            reconfigure(via, *from, joining, leaving).await
        }
        Step::RemoveVoter {
            via,
            from,
            server_id,
            ..
        } => {
            let leaving = vec![*server_id];
            reconfigure(via, *from, Vec::new(), leaving).await
        }
        Step::ChangeMember {
            via,
            from,
            server_id,
            line,
            ..
        } => {
            let leaving = line.is_none().then_some(*server_id).into_iter().collect();
            let joining = line.iter().cloned().collect();
            reconfigure(via, *from, joining, leaving).await
        }
        Step::ChangeClientAddresses {
            via, from, lines, ..
        } => reconfigure(via, *from, lines.clone(), Vec::new()).await,
        Step::TransferLeadership { leader, target, .. } => {
            let members = &context.members;
            let result = members
                .transfer_leadership(leader.ip, &credential, *target)
                .await;
            outcome_of_command(leader, result)
        }
        Step::GrowVolume {
            claim,
            version,
            size,
            ..
        } => grow_volume(&context.client, &ensemble.namespace, (claim, version), size).await?,
        Step::DeleteVolume {
            claim,
            uid,
            version,
            ..
        } => delete_claim(&context.client, &ensemble.namespace, claim, (uid, version)).await?,
        Step::ScaleOldSet { name, version, ids } => {
            scale(&context.client, &ensemble.namespace, (name, version), ids).await?
        }
        Step::MoveVote {
            server,
            action,
            generation,
            ..
        } => {
            let request = VoteRequest {
                action: *action,
                instance_id: Some(server.instance_id.clone()),
                generation: u32::try_from(*generation).unwrap_or(u32::MAX),
            };
            match context
                .members
                .move_vote(server.ip, &credential, request)
                .await
            {
                Ok(()) => StepOutcome::Done,
                Err(error) => StepOutcome::Failed(format!("{}: {error}", server.pod)),
            }
        }
        Step::FinishMigration { via, from, leaving } => {
            let ids = ensemble.initial_membership().voters.into_iter();
            let joining = ids.map(line_of).collect();
            reconfigure(via, *from, joining, leaving.clone()).await
        }
        Step::RecreateSet { name, uid, version } => {
            let seen = (uid.as_str(), version.as_str());
            orphan_pods(&context.client, &ensemble.namespace, name, seen).await?
        }
    };
    log(ensemble, step, &outcome);
    Ok(outcome)
}

fn log(ensemble: &ValidatedEnsemble, step: &Step, outcome: &StepOutcome) {
    match outcome {
        StepOutcome::Done => tracing::info!(ensemble = %ensemble.name,
            namespace = %ensemble.namespace, reason = %step.reason(), "{}", step.text()),
        StepOutcome::Stale => tracing::info!(ensemble = %ensemble.name,
            namespace = %ensemble.namespace, reason = %step.reason(), "skipped, because the object changed in the \
                                                                      meantime: {}", step.text()),
        StepOutcome::Refused(why) | StepOutcome::Failed(why) => {
            tracing::warn!(ensemble = %ensemble.name,
            namespace = %ensemble.namespace, reason = %step.reason(), why, "failed: {}",
            step.text())
        }
    }
}

/// Sends the bootstrap request to all `servers` concurrently. A failure on one server does not roll back the others.
async fn bootstrap<M: Members>(
    context: &Context<M>,
    ensemble: &ValidatedEnsemble,
    credential: &Credential,
    (servers, restored): (&[TargetServer], bool),
) -> StepOutcome {
    let reported = servers.iter().map(async |server| {
        let request = BootstrapRequest {
            ensemble_id: Some(ensemble.ensemble_id.clone()),
            instance_id: Some(server.instance_id.clone()),
            restored,
        };
        let members = &context.members;
        let reported = members.bootstrap(server.ip, credential, request).await;
        reported.map_err(|error| format!("{}: {error}", server.pod))
    });
    let failures: Vec<String> = join_all(reported)
        .await
        .into_iter()
        .filter_map(Result::err)
        .collect();
    if failures.is_empty() {
        StepOutcome::Done
    } else {
        StepOutcome::Failed(failures.join("; "))
    }
}

/// Builds the request that changes the config `from`. An incremental request requires a client address in each joining
/// line, so other lines need the complete list. Returns `None` if `members`, from which that is built, is not that config.
fn membership_change(
    members: &Membership,
    from: ConfigVersion,
    joining: Vec<String>,
    leaving: Vec<u8>,
) -> Option<MembershipChange> {
    let from_version = Some(from.to_string());
    let has_address = |line: &String| ServerLine::parse(line).is_some_and(|l| l.has_client_port());
    if joining.iter().all(has_address) {
        return Some(MembershipChange {
            from_version,
            joining,
            leaving,
            members: Vec::new(),
        });
    }
    let is_complete = (members.voters.iter()).all(|id| members.line_of(*id).is_some());
    (members.version == from && is_complete).then(|| MembershipChange {
        from_version,
        joining: Vec::new(),
        leaving: Vec::new(),
        members: members.lines_after(&joining, &leaving),
    })
}

fn outcome_of_command(
    server: &TargetServer,
    result: Result<(), MemberCommandError>,
) -> StepOutcome {
    let Err(error) = result else {
        return StepOutcome::Done;
    };
    let why = format!("{}: {error}", server.pod);
    match error {
        MemberCommandError::Refused(_) | MemberCommandError::Unsupported(_) => {
            StepOutcome::Refused(why)
        }
        MemberCommandError::Unknown(_) => StepOutcome::Failed(why),
    }
}

/// Asks the server that is about to be restarted whether it is still in the state that the plan relies on.
async fn is_as_expected<M: Members>(
    context: &Context<M>,
    ensemble: &ValidatedEnsemble,
    pod: &str,
    expected: Option<&ExpectedProcess>,
) -> Result<bool, ReconcileError> {
    let Some(expected) = expected else {
        return Ok(true);
    };
    let Some(ip) = expected.ip else {
        // A pod that has started since it was observed may already be in sync.
        let api: Api<Pod> = Api::namespaced(context.client.clone(), &ensemble.namespace);
        let found = api.get_opt(pod).await.api_context("get a pod")?;
        return Ok(found.and_then(|pod| pod.status?.pod_ip).is_none());
    };
    let report = context.members.fetch_status(ip).await;
    Ok(expected.matches(report.ok().as_ref()))
}

/// Sets the storage request of a PersistentVolumeClaim, if the claim still has the observed `resourceVersion`.
async fn grow_volume(
    client: &Client,
    namespace: &str,
    (claim, version): (&str, &str),
    size: &Size,
) -> Result<StepOutcome, ReconcileError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let patch = serde_json::json!({
        "metadata": {"resourceVersion": version},
        "spec": {"resources": {"requests": {"storage": size.quantity()}}},
    });
    let patched = api
        .patch(claim, &PatchParams::default(), &Patch::Merge(patch))
        .await;
    outcome_of(patched).api_context("patch the claim of a volume")
}

/// Scales the StatefulSet being migrated from so that it runs exactly the servers `ids`, if it still has the observed
/// `resourceVersion`.
///
/// The request has a short timeout: if it arrived late, it could restart an old server whose vote a new server has
/// taken.
async fn scale(
    client: &Client,
    namespace: &str,
    (name, version): (&str, &str),
    ids: &BTreeSet<u8>,
) -> Result<StepOutcome, ReconcileError> {
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let start = ids
        .first()
        .map(|id| id.saturating_sub(1))
        .filter(|start| *start > 0);
    let patch = Patch::Merge(serde_json::json!({
        "metadata": {"resourceVersion": version},
        "spec": {
            "replicas": ids.len(),
            "ordinals": start.map(|start| serde_json::json!({"start": start})),
        },
    }));
    let params = PatchParams::default();
    match timeout(DELETE_TIMEOUT, api.patch(name, &params, &patch)).await {
        Ok(patched) => outcome_of(patched).api_context("scale the old StatefulSet"),
        Err(_) => Ok(Deletion::TimedOut.into()),
    }
}

fn outcome_of<K>(patched: Result<K, kube::Error>) -> Result<StepOutcome, kube::Error> {
    match patched {
        Ok(_) => Ok(StepOutcome::Done),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(StepOutcome::Stale),
        // A quota or policy rejected the patch. Only this step fails; the reconcile continues.
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 422) => {
            Ok(StepOutcome::Failed(status.message))
        }
        Err(error) => Err(error),
    }
}

async fn delete_pod(
    client: &Client,
    namespace: &str,
    pod: &str,
    uid: &str,
) -> Result<StepOutcome, ReconcileError> {
    let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let deletion = delete(&api, pod, uid, DeleteParams::default()).await;
    Ok(deletion.api_context("delete a pod")?.into())
}

/// Deletes a claim, if it still has the observed uid and `resourceVersion`.
async fn delete_claim(
    client: &Client,
    namespace: &str,
    name: &str,
    (uid, version): (&str, &str),
) -> Result<StepOutcome, ReconcileError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let params = DeleteParams::default().preconditions(Preconditions {
        uid: None,
        resource_version: Some(version.to_owned()),
    });
    match delete(&api, name, uid, params).await {
        Ok(deletion) => Ok(deletion.into()),
        refused => outcome_of(refused).api_context("delete the claim of a volume"),
    }
}

/// Deletes a StatefulSet but keeps its pods, if it still has the observed uid and `resourceVersion`.
async fn orphan_pods(
    client: &Client,
    namespace: &str,
    name: &str,
    (uid, version): (&str, &str),
) -> Result<StepOutcome, ReconcileError> {
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let params = DeleteParams::orphan().preconditions(Preconditions {
        uid: Some(uid.to_owned()),
        resource_version: Some(version.to_owned()),
    });
    let deletion = delete(&api, name, uid, params).await;
    Ok(deletion.api_context("delete the StatefulSet")?.into())
}

impl From<Deletion> for StepOutcome {
    fn from(deletion: Deletion) -> Self {
        match deletion {
            Deletion::Done => Self::Done,
            Deletion::Stale => Self::Stale,
            Deletion::TimedOut => {
                let within = DELETE_TIMEOUT.as_secs();
                Self::Failed(format!("the API server did not answer within {within} s"))
            }
        }
    }
}
