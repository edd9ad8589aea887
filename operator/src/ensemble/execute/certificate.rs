//! Creates, renews or requests the CA or certificate that is due.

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
