//! Manages an ensemble's TLS certificate. It is issued by the operator from a per-ensemble CA, issued by cert-manager,
//! or provided by the user in a Secret.
//!
//! ```text
//!   secrets (fetch) --> read --> decide, condition --> issue --> secrets (write)
//!                                pure, given `now`     random
//! ```
//! The operator's CA is in the Secret `NAME-ca`, or in the user's copy of one that `site.caSecretName` names. No server
//! mounts it. The server certificate, its key and the CA bundle are in `NAME-tls`. The kubelet propagates a renewal to
//! the mounted files and the servers reload them, so certificates are not part of the pod template.
//!
//! By default, servers have other certificates between them, which `peer_keys` issues.

mod cert_manager;
mod condition;
mod decide;
mod issue;
mod names;
mod peer_keys;
mod read;
mod secret_guard;
mod secrets;

pub use cert_manager::CertManagerState;
pub(super) use cert_manager::request_resource;
pub use condition::{condition, usable};
pub use decide::{CertificateAction, IssueCause};
pub(super) use names::covers;
pub use peer_keys::PeerKeys;
pub use read::{Authority, CertificateInfo, Certificates, Leaf, SecretState};
pub(super) use secrets::{fetch_issued, fetch_managed, fetch_provided, write};

use k8s_openapi::jiff::Timestamp;

use super::validate::ValidatedEnsemble;
use super::validate::tls::CertificateSource;

/// Returns the next certificate action that is due. `None` if everything is up to date, the user provides the
/// certificate, or the ensemble is suspended.
pub fn next_action(
    ensemble: &ValidatedEnsemble,
    seen: Option<&Certificates>,
    now: Timestamp,
) -> Option<CertificateAction> {
    if ensemble.suspend {
        return None;
    }
    match &ensemble.tls.source {
        CertificateSource::Operator => decide::next_operator_action(ensemble, seen?, now),
        CertificateSource::Secret(_) => None,
        // The operator's allowlists forbid the issuer or a host name. If a cert-manager `Certificate` was created while
        // they were allowed, leave it unchanged.
        CertificateSource::Issuer(_) if ensemble.issuing_violation.is_some() => None,
        CertificateSource::Issuer(_) => decide::next_cert_manager_action(seen?),
    }
}

#[cfg(test)]
mod tests;
