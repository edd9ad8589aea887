//! Creates, renews or requests the CA or certificate that is due.

use quorate_crd::PeerTlsPhase;

use super::{Outcome, events};
use crate::ensemble::certificates::{self, CertificateAction};
use crate::ensemble::context::Context;
use crate::ensemble::persist::PersistedPlan;
use crate::ensemble::rejection::Rejection;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::ReconcileError;
use crate::members::Members;

/// Executes the certificate action that is due, if any, and records its success or rejection in `outcome`.
pub(super) async fn issue_if_due<M: Members>(
    context: &Context<M>,
    persisted: &PersistedPlan<'_>,
    outcome: &mut Outcome,
) -> Result<(), ReconcileError> {
    let (ensemble, seen) = (
        &persisted.ensemble,
        persisted.observed.certificates.as_ref(),
    );
    let Some(due) = certificates::next_action(ensemble, seen, (context.clock)()) else {
        return Ok(());
    };
    match issue(context, persisted, due).await {
        Ok(()) => outcome.is_stale = true,
        Err(error) => {
            let (kind, name) = certificate_object(ensemble, due);
            outcome
                .rejections
                .push(Rejection::from_error(error, kind, &name)?);
        }
    }
    Ok(())
}

async fn issue<M: Members>(
    context: &Context<M>,
    persisted: &PersistedPlan<'_>,
    due: CertificateAction,
) -> Result<(), ReconcileError> {
    context.leadership.confirm().await?;
    let (ensemble, versions) = (&persisted.ensemble, &persisted.observed.versions);
    if certificates::write(&context.client, ensemble, versions, due, (context.clock)()).await? {
        events::publish_certificate(context, persisted, due).await;
    }
    Ok(())
}

/// Gives `NAME-peer-keys` the keys that existing and new pods need. Returns false if the API server rejects that.
pub(super) async fn update_peer_keys<M: Members>(
    context: &Context<M>,
    persisted: &PersistedPlan<'_>,
    outcome: &mut Outcome,
) -> Result<bool, ReconcileError> {
    let (ensemble, observed) = (&persisted.ensemble, persisted.observed);
    let setups = observed.peer_setups().into_iter();
    let mut trusts: Vec<_> = setups.filter_map(|setup| setup.trust).collect();
    let has_tls = ensemble.tls.peer_phase != PeerTlsPhase::Disabled;
    trusts.extend(has_tls.then(|| ensemble.tls.peer_trust.clone()));
    let Some(data) = observed.peer_keys.due(ensemble, &trusts)? else {
        return Ok(true);
    };
    context.leadership.confirm().await?;
    let written = observed.peer_keys.write(&context.client, ensemble, data);
    let Err(error) = written.await else {
        return Ok(true);
    };
    let rejection = Rejection::from_error(error, "Secret", &ensemble.peer_keys_name())?;
    outcome.rejections.push(rejection);
    Ok(false)
}

/// Returns the kind and name of the object that is written for the certificate action `due`.
fn certificate_object(
    ensemble: &ValidatedEnsemble,
    due: CertificateAction,
) -> (&'static str, String) {
    match due {
        CertificateAction::IssueCa(_) => ("Secret", ensemble.authority_secret_name()),
        CertificateAction::TrustCa | CertificateAction::IssueLeaf(_) => {
            ("Secret", ensemble.tls_secret_name())
        }
        CertificateAction::Request => ("Certificate", ensemble.tls_secret_name()),
    }
}
