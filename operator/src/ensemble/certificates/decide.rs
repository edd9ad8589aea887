//! Decides when to issue or renew the CA and the server certificate. Pure: the current time is a parameter.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;

use super::cert_manager::Requested;
use super::read::{Certificate, Certificates, Leaf, Seen};

/// Seconds that a new CA must be in the CA bundle before servers present a certificate that it signed. Kubelets
/// propagate the updated Secret within two minutes.
const PROPAGATION_S: i64 = 300;

/// The next step in maintaining an ensemble's certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// Create a new self-signed CA.
    Authority(Cause),
    /// Add the current CA to the bundle of trusted CAs, keeping the previous ones.
    Trust,
    /// Issue a new server certificate from the operator's CA.
    Certificate(Cause),
    /// Create or update the cert-manager `Certificate` object.
    Request,
}

/// The reason for issuing a new CA or server certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The Secret with the certificate does not exist.
    Missing,
    /// The existing certificate or key cannot be parsed, or they do not match.
    Unusable,
    /// The existing certificate has expired.
    Ended,
    /// Two thirds of the existing certificate's lifetime have passed.
    Ageing,
    /// The existing certificate lacks some of the ensemble's DNS names.
    Names,
    /// The existing certificate was not signed by the current CA.
    Authority,
}

impl Cause {
    /// Describes the cause as a clause for an event message.
    pub fn text(self) -> &'static str {
        match self {
            Self::Missing => "there was none",
            Self::Unusable => "the previous one was not usable",
            Self::Ended => "the previous one has expired",
            Self::Ageing => "two thirds of the lifetime of the previous one have passed",
            Self::Names => "the previous one did not have all names of the ensemble",
            Self::Authority => "the CA has changed",
        }
    }
}

impl Due {
    /// Returns the CamelCase reason for events and metrics.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Authority(_) => "AuthorityIssued",
            Self::Trust => "AuthorityTrusted",
            Self::Certificate(_) => "CertificateIssued",
            Self::Request => "CertificateRequested",
        }
    }

    /// Describes the action in a message for users.
    pub fn text(self) -> String {
        match self {
            Self::Authority(cause) => format!("creating a new CA: {}", cause.text()),
            Self::Trust => {
                "adding the new CA to the trusted CAs of servers and clients, before it is used"
                    .to_owned()
            }
            Self::Certificate(cause) => {
                format!(
                    "creating a new certificate for the servers: {}",
                    cause.text()
                )
            }
            Self::Request => {
                "requesting a certificate for the servers from cert-manager".to_owned()
            }
        }
    }
}

/// Returns the next action for operator-issued certificates, one step at a time.
///
/// CA rotation has two phases: the new CA is first added to the bundle next to the old one, and signs a certificate
/// only after the bundle has propagated. Servers with old and new files thus accept each other throughout.
pub(super) fn due(seen: &Certificates, names: &BTreeSet<String>, now: Timestamp) -> Option<Due> {
    let authority = match &seen.authority {
        Seen::Absent => Some(Cause::Missing),
        Seen::Unusable(_) => Some(Cause::Unusable),
        Seen::Usable(authority) => worn(&authority.certificate, now),
    };
    if let Some(cause) = authority {
        return Some(Due::Authority(cause));
    }
    match &seen.leaf {
        Seen::Absent => Some(Due::Certificate(Cause::Missing)),
        Seen::Unusable(_) => Some(Due::Certificate(Cause::Unusable)),
        Seen::Usable(leaf) => due_after(leaf, names, now),
    }
}

/// Returns an action if the cert-manager `Certificate` object is missing or outdated.
pub(super) fn request_due(seen: &Certificates) -> Option<Due> {
    match seen.request.as_ref()? {
        Requested::Absent | Requested::Different => Some(Due::Request),
        Requested::NoKind | Requested::AsWanted(_) => None,
    }
}

/// Returns the next action for an existing server certificate, given that the CA needs no renewal.
fn due_after(leaf: &Leaf, names: &BTreeSet<String>, now: Timestamp) -> Option<Due> {
    let worn = worn(&leaf.certificate, now);
    if worn == Some(Cause::Ended) {
        return Some(Due::Certificate(Cause::Ended));
    }
    if !leaf.trusted {
        return Some(Due::Trust);
    }
    if !leaf.signed {
        let waited = |since: Timestamp| now.as_second() - since.as_second() >= PROPAGATION_S;
        let known = leaf.trusted_since.is_none_or(waited);
        return known.then_some(Due::Certificate(Cause::Authority));
    }
    let named = names.is_subset(&leaf.certificate.names);
    worn.or((!named).then_some(Cause::Names))
        .map(Due::Certificate)
}

/// Returns a cause if the certificate has expired or has reached its renewal time.
fn worn(certificate: &Certificate, now: Timestamp) -> Option<Cause> {
    if now >= certificate.not_after {
        return Some(Cause::Ended);
    }
    (now >= renewal(certificate)).then_some(Cause::Ageing)
}

/// Returns the time at which two thirds of the certificate's lifetime have passed.
pub(super) fn renewal(certificate: &Certificate) -> Timestamp {
    let (from, to) = (
        certificate.not_before.as_second(),
        certificate.not_after.as_second(),
    );
    let at = from.saturating_add(to.saturating_sub(from) / 3 * 2);
    Timestamp::from_second(at).unwrap_or(certificate.not_after)
}
