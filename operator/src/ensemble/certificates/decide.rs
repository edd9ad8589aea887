//! Decides when to issue or renew the CA and the server certificate. Pure: the current time is a parameter.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;

use super::cert_manager::CertManagerState;
use super::names;
use super::read::{CertificateInfo, Certificates, Leaf, SecretState};
use crate::ensemble::validate::ValidatedEnsemble;

/// Seconds that a new CA must be in the CA bundle before servers present a certificate that it signed. Kubelets
/// propagate the updated Secret within two minutes.
const PROPAGATION_S: i64 = 300;

/// The next step in maintaining an ensemble's certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateAction {
    /// Create a new self-signed CA.
    IssueCa(IssueCause),
    /// Add the current CA to the bundle of trusted CAs, keeping the previous ones.
    TrustCa,
    /// Issue a new server certificate from the operator's CA.
    IssueLeaf(IssueCause),
    /// Create or update the cert-manager `Certificate` object.
    Request,
}

/// The reason for issuing a new CA or server certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IssueCause {
    /// The Secret with the certificate does not exist.
    Missing,
    /// The existing certificate or key cannot be parsed, or they do not match.
    Unusable,
    /// The existing certificate has expired.
    Expired,
    /// Two thirds of the existing certificate's lifetime have passed.
    RenewalDue,
    /// The existing certificate lacks some of the ensemble's DNS names.
    NamesMissing,
    /// The existing certificate was not signed by the current CA.
    CaChanged,
}

impl IssueCause {
    /// Describes the cause as a clause for an event message.
    pub fn text(self) -> &'static str {
        match self {
            Self::Missing => "there was none",
            Self::Unusable => "the previous one was not usable",
            Self::Expired => "the previous one has expired",
            Self::RenewalDue => "two thirds of the lifetime of the previous one have passed",
            Self::NamesMissing => "the previous one did not have all names of the ensemble",
            Self::CaChanged => "the CA has changed",
        }
    }
}

impl CertificateAction {
    /// Returns the CamelCase reason for events and metrics.
    pub fn reason(self) -> &'static str {
        match self {
            Self::IssueCa(_) => "AuthorityIssued",
            Self::TrustCa => "AuthorityTrusted",
            Self::IssueLeaf(_) => "CertificateIssued",
            Self::Request => "CertificateRequested",
        }
    }

    /// Describes the action in a message for users.
    pub fn text(self) -> String {
        match self {
            Self::IssueCa(cause) => format!("creating a new CA: {}", cause.text()),
            Self::TrustCa => {
                "adding the new CA to the trusted CAs of servers and clients, before it is used"
                    .to_owned()
            }
            Self::IssueLeaf(cause) => {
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

/// Returns the next action for an ensemble whose certificate the operator issues. A shared CA is never replaced,
/// because the other sites would not trust its successor.
pub(super) fn next_operator_action(
    ensemble: &ValidatedEnsemble,
    seen: &Certificates,
    now: Timestamp,
) -> Option<CertificateAction> {
    let names = names::required(ensemble);
    if ensemble.shared_ca().is_none() {
        return next_action(seen, &names, now);
    }
    let SecretState::Usable(authority) = &seen.authority else {
        return None;
    };
    // A certificate expires with its CA, so in the CA's last minutes each new one would at once be due for renewal.
    let left = authority.certificate.not_after.as_second() - now.as_second();
    next_leaf_action(&seen.leaf, &names, now).filter(|_| left > PROPAGATION_S)
}

/// Returns the next action for an ensemble with its own CA, one step at a time.
///
/// CA rotation has two phases: the new CA is first added to the bundle next to the old one, and signs a certificate
/// only after the bundle has propagated. Servers with old and new files thus accept each other throughout.
pub(super) fn next_action(
    seen: &Certificates,
    names: &BTreeSet<String>,
    now: Timestamp,
) -> Option<CertificateAction> {
    let authority = match &seen.authority {
        SecretState::Absent => Some(IssueCause::Missing),
        SecretState::Unusable(_) => Some(IssueCause::Unusable),
        SecretState::Usable(authority) => expiry_cause(&authority.certificate, now),
    };
    if let Some(cause) = authority {
        return Some(CertificateAction::IssueCa(cause));
    }
    next_leaf_action(&seen.leaf, names, now)
}

/// Returns an action if the cert-manager `Certificate` object is missing or outdated.
pub(super) fn next_cert_manager_action(seen: &Certificates) -> Option<CertificateAction> {
    match seen.request.as_ref()? {
        CertManagerState::Absent | CertManagerState::Outdated => Some(CertificateAction::Request),
        CertManagerState::NotInstalled | CertManagerState::UpToDate(_) => None,
    }
}

/// Returns the next action for the server certificate, given that the CA needs no renewal.
fn next_leaf_action(
    leaf: &SecretState<Leaf>,
    names: &BTreeSet<String>,
    now: Timestamp,
) -> Option<CertificateAction> {
    let leaf = match leaf {
        SecretState::Absent => return Some(CertificateAction::IssueLeaf(IssueCause::Missing)),
        SecretState::Unusable(_) => {
            return Some(CertificateAction::IssueLeaf(IssueCause::Unusable));
        }
        SecretState::Usable(leaf) => leaf,
    };
    let worn = expiry_cause(&leaf.certificate, now);
    if worn == Some(IssueCause::Expired) {
        return Some(CertificateAction::IssueLeaf(IssueCause::Expired));
    }
    if !leaf.trusts_current_ca {
        return Some(CertificateAction::TrustCa);
    }
    if !leaf.signed_by_current_ca {
        let waited = |since: Timestamp| now.as_second() - since.as_second() >= PROPAGATION_S;
        let known = leaf.trusted_since.is_none_or(waited);
        return known.then_some(CertificateAction::IssueLeaf(IssueCause::CaChanged));
    }
    let named = names.is_subset(&leaf.certificate.names);
    worn.or((!named).then_some(IssueCause::NamesMissing))
        .map(CertificateAction::IssueLeaf)
}

/// Returns a cause if the certificate has expired or has reached its renewal time.
fn expiry_cause(certificate: &CertificateInfo, now: Timestamp) -> Option<IssueCause> {
    if now >= certificate.not_after {
        return Some(IssueCause::Expired);
    }
    (now >= renewal_time(certificate)).then_some(IssueCause::RenewalDue)
}

/// Returns the time at which two thirds of the certificate's lifetime have passed.
pub(super) fn renewal_time(certificate: &CertificateInfo) -> Timestamp {
    let (from, to) = (
        certificate.not_before.as_second(),
        certificate.not_after.as_second(),
    );
    let at = from.saturating_add(to.saturating_sub(from) / 3 * 2);
    Timestamp::from_second(at).unwrap_or(certificate.not_after)
}
