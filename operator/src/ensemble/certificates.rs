//! Certificates of an ensemble with TLS: an authority and a certificate of its own, one that an issuer of
//! cert-manager signs, or that of a Secret that somebody else keeps.
//!
//! ```text
//!   secrets (look) --> read --> decide, condition --> issue --> secrets (write)
//!                               pure, `now` given   random
//! ```
//! The authority is in the Secret `NAME-ca`, which no server sees. The certificate of the servers, its key
//! and the authorities that are trusted are in `NAME-tls`, which is mounted: the kubelet brings a renewal
//! to the servers, and they take it while they run. So no certificate has a part in the template of pods.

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

/// What the operator has to make now; nothing where somebody else keeps the certificate, or nothing may be
/// changed.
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
        // What was asked for when it was allowed stays as it is.
        CertificateSource::Issuer(_) if ensemble.forbidden.is_some() => None,
        CertificateSource::Issuer(_) => decide::request_due(seen?),
    }
}

#[cfg(test)]
mod tests;
