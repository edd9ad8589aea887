//! Manages an ensemble's TLS certificate. It is issued by the operator from a per-ensemble CA, issued by cert-manager,
//! or provided by the user in a Secret.
//!
//! ```text
//!   secrets (fetch) --> read --> decide, condition --> issue --> secrets (write)
//!                                pure, given `now`     random
//! ```
//! The operator's CA is in the Secret `NAME-ca`, which no server mounts. The server certificate, its key and the CA
//! bundle are in `NAME-tls`. The kubelet propagates a renewal to the mounted files and the servers reload them, so
//! certificates are not part of the pod template.

mod cert_manager;
mod condition;
mod decide;
mod issue;
mod keeper;
mod names;
mod read;
mod secrets;

pub use cert_manager::Requested;
pub use condition::{condition, usable};
pub use decide::{Cause, Due};
pub(super) use names::covers;
pub use read::{Authority, Certificate, Certificates, Leaf, Seen};
pub(super) use secrets::{look, look_at_given, look_at_issued, write};

use k8s_openapi::jiff::Timestamp;

use super::validate::ValidatedEnsemble;
use super::validate::tls::CertificateSource;

/// Returns the next certificate action that is due. `None` if everything is up to date, the user provides the
/// certificate, or the ensemble is suspended.
pub fn due(
    ensemble: &ValidatedEnsemble,
    seen: Option<&Certificates>,
    now: Timestamp,
) -> Option<Due> {
    if ensemble.suspend {
        return None;
    }
    match &ensemble.tls.source {
        CertificateSource::Own => decide::due(seen?, &names::wanted(ensemble), now),
        CertificateSource::Secret(_) => None,
        // The issuer or a host name is forbidden. Leave any cert-manager `Certificate` from when it was allowed
        // unchanged.
        CertificateSource::Issuer(_) if ensemble.forbidden.is_some() => None,
        CertificateSource::Issuer(_) => decide::request_due(seen?),
    }
}

#[cfg(test)]
mod tests;
