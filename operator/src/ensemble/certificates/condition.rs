//! Derives the `CertificatesValid` condition from the observed certificates. Does no IO.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::{Reason, condition_type};

use super::cert_manager::CertManagerState;
use super::decide::renewal_time;
use super::names::covers;
use super::read::{Certificates, Leaf, SecretState};
use crate::ensemble::condition::{Condition, ConditionStatus};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::tls::CertificateSource;
use crate::members::printable;

/// Remaining lifetime, in seconds, below which an externally managed certificate is reported as `EndsSoon`: its renewal
/// is overdue.
const EXPIRY_WARNING_S: i64 = 3 * 86_400;

/// Remaining lifetime, in seconds, below which a shared CA must be replaced.
const CA_EXPIRY_WARNING_S: i64 = 90 * 86_400;

/// Whether servers can start as far as TLS is concerned: TLS is off, or a suitable certificate exists.
pub fn usable(ensemble: &ValidatedEnsemble, seen: Option<&Certificates>) -> bool {
    !ensemble.tls.is_on() || usable_leaf(ensemble, seen).is_ok()
}

/// Returns the `CertificatesValid` condition; `None` without TLS. The message uses absolute times, so it does not
/// change on every reconcile.
pub fn condition(
    ensemble: &ValidatedEnsemble,
    seen: Option<&Certificates>,
    now: Timestamp,
) -> Option<Condition> {
    if !ensemble.tls.is_on() {
        return None;
    }
    let new = |status, reason, message: String| {
        Condition::new(condition_type::CERTIFICATES_VALID, status, reason, message)
    };
    if let Some(forbidden) = &ensemble.issuing_violation {
        return Some(new(
            ConditionStatus::False,
            forbidden.reason(),
            forbidden.to_string(),
        ));
    }
    let shared_ca = ensemble.shared_ca().zip(seen);
    if let Some((reason, message)) = shared_ca.and_then(|(name, seen)| ca_fault(name, seen, now)) {
        return Some(new(ConditionStatus::False, reason, message));
    }
    let leaf = match usable_leaf(ensemble, seen) {
        Ok(leaf) => leaf,
        Err((reason, message)) => return Some(new(ConditionStatus::False, reason, message)),
    };
    if let Some((reason, message)) = ending_ca(&ensemble.tls_secret_name(), leaf, now) {
        return Some(new(ConditionStatus::False, reason, message));
    }
    let certificate = &leaf.certificate;
    let ends = Timestamp::from_second(leaf.path.not_after).unwrap_or(certificate.not_after);
    let secret = ensemble.tls_secret_name();
    let left = ends.as_second() - now.as_second();
    Some(if left <= 0 {
        let message = format!("the certificate in Secret {secret} expired at {ends}; renew it");
        new(ConditionStatus::False, Reason::Ended, message)
    } else if leaf.path.not_before > now.as_second() {
        let begins = Timestamp::from_second(leaf.path.not_before).unwrap_or(certificate.not_before);
        let message = format!("the certificate in Secret {secret} is not valid before {begins}");
        new(ConditionStatus::False, Reason::NotYetValid, message)
    } else if ensemble.tls.source == CertificateSource::Operator {
        let renewal = renewal_time(certificate);
        let message = format!(
            "the certificate is valid until {ends}, and the operator renews it after \
                               {renewal}"
        );
        new(ConditionStatus::True, Reason::Renewed, message)
    } else if left < EXPIRY_WARNING_S {
        let message = format!(
            "the certificate in Secret {secret} expires at {ends}; find out why it has not been renewed"
        );
        new(ConditionStatus::True, Reason::EndsSoon, message)
    } else if ensemble.tls.issuer().is_some() {
        let message =
            format!("the certificate is valid until {ends}, and cert-manager renews it before");
        new(ConditionStatus::True, Reason::Issued, message)
    } else {
        let message =
            format!("the certificate is valid until {ends}; renew it in Secret {secret} before");
        new(ConditionStatus::True, Reason::Given, message)
    })
}

/// Returns a condition reason and a message if a CA of `leaf` has expired, or does so soon and before the certificate.
fn ending_ca(secret: &str, leaf: &Leaf, now: Timestamp) -> Option<(Reason, String)> {
    let authority = leaf.path.ending_ca.as_ref()?;
    let ca = printable(&authority.subject);
    let ends = Timestamp::from_second(leaf.path.not_after).ok()?;
    // An issuer can have short-lived CAs that it rotates by itself, so the warning takes the last third of its life at most.
    let warning_s = ((leaf.path.not_after - authority.not_before) / 3).min(CA_EXPIRY_WARNING_S);
    let (reason, verb) = match ends.as_second() - now.as_second() {
        ..=0 => (Reason::Ended, "expired"),
        left if left < warning_s => (Reason::AuthorityEnding, "expires"),
        _ => return None,
    };
    let message = format!(
        "the CA {ca:?} of the certificate in Secret {secret} {verb} at {ends}; renew the CA, have the certificate \
         issued again, and give clients the new ca.crt"
    );
    Some((reason, message))
}

/// Returns a condition reason and a message if the operator cannot go on renewing the certificate with the shared CA in
/// the Secret `name`.
fn ca_fault(name: &str, seen: &Certificates, now: Timestamp) -> Option<(Reason, String)> {
    let (reason, fault) = match &seen.authority {
        SecretState::Absent => (Reason::SecretMissing, "does not exist".to_owned()),
        SecretState::Unusable(why) => (Reason::SecretUnusable, format!("cannot be used: {why}")),
        SecretState::Usable(authority) => {
            let ends = authority.certificate.not_after;
            if ends.as_second() - now.as_second() >= CA_EXPIRY_WARNING_S {
                return None;
            }
            let message = format!(
                "the CA in Secret {name} is valid only until {ends}; replace it in all sites at the same time"
            );
            return Some((Reason::AuthorityEnding, message));
        }
    };
    let message = format!(
        "site.caSecretName names Secret {name}, which {fault}; the operator issues no certificate until it names a \
         Secret with a copy of tls.crt and tls.key of the sites' CA"
    );
    Some((reason, message))
}

/// Returns the server certificate if servers can start with it; otherwise a condition reason and a message with the
/// remedy.
fn usable_leaf<'a>(
    ensemble: &ValidatedEnsemble,
    seen: Option<&'a Certificates>,
) -> Result<&'a Leaf, (Reason, String)> {
    let secret = ensemble.tls_secret_name();
    let given = ensemble.tls.source != CertificateSource::Operator;
    let issuer = ensemble.tls.issuer();
    if let Some(why) = seen.and_then(|seen| seen.refused.as_ref()) {
        let message = format!(
            "Secret {secret} {why}, so servers may not use it; set tls.secretName to a Secret with a \
             certificate for this ensemble, or remove it"
        );
        return Err((Reason::SecretRefused, message));
    }
    // A certificate stays in use if it was requested before the operator's allowlists forbade its issuer or host name.
    let request = seen.and_then(|seen| seen.request.as_ref());
    let asked = matches!(
        request,
        Some(CertManagerState::UpToDate(_) | CertManagerState::Outdated)
    );
    if let Some(forbidden) = ensemble.issuing_violation.as_ref().filter(|_| !asked) {
        return Err((forbidden.reason(), forbidden.to_string()));
    }
    let leaf = match seen.map(|seen| &seen.leaf) {
        Some(SecretState::Usable(leaf)) => leaf,
        Some(SecretState::Absent) | None if issuer.is_some() => {
            return Err(pending_issuer_reason(&secret, request));
        }
        Some(SecretState::Unusable(why)) if given => {
            let message = format!(
                "Secret {secret} cannot be used: {why}; put a certificate and its key into tls.crt and \
                 tls.key, and for TLS between servers the trusted CAs into ca.crt"
            );
            return Err((Reason::SecretUnusable, message));
        }
        Some(SecretState::Absent) | None if given => {
            let message = format!(
                "tls.secretName names Secret {secret}, which does not exist; create it, or remove \
                 tls.secretName"
            );
            return Err((Reason::SecretMissing, message));
        }
        Some(SecretState::Unusable(_) | SecretState::Absent) | None => {
            let message = format!("the operator is creating the certificate in Secret {secret}");
            return Err((Reason::Issuing, message));
        }
    };
    if given && ensemble.needs_ca_bundle() && leaf.ca_count == 0 {
        let message = format!(
            "Secret {secret} has no ca.crt, so the servers would trust no certificate; add the CAs to trust"
        );
        return Err((Reason::AuthorityMissing, message));
    }
    match uncovered_host(ensemble, leaf) {
        Some(host) if given && ensemble.advertised_names.contains(&host) => {
            let message = format!(
                "the certificate in Secret {secret} is not valid for {host}, so the servers would refuse each \
                 other; add the names that site.host gives to the pods"
            );
            Err((Reason::NamesMissing, message))
        }
        Some(host) if given => {
            let message = format!(
                "the certificate in Secret {secret} is not valid for {host}, so the servers would refuse each \
                 other; add the name *.{}",
                host.split_once('.').map_or("", |(_, parent)| parent)
            );
            Err((Reason::NamesMissing, message))
        }
        _ => Ok(leaf),
    }
}

/// Returns the condition reason and message that explain why cert-manager has not issued the certificate yet.
fn pending_issuer_reason(secret: &str, request: Option<&CertManagerState>) -> (Reason, String) {
    match request {
        Some(CertManagerState::NotInstalled) => (
            Reason::IssuerMissing,
            "tls.issuerRef needs cert-manager, and the cluster has no certificates.cert-manager.io; install \
             cert-manager, or remove tls.issuerRef"
                .to_owned(),
        ),
        Some(CertManagerState::UpToDate(Some(says))) => (
            Reason::Issuing,
            format!("cert-manager has not put a certificate into Secret {secret} yet: {says}"),
        ),
        Some(CertManagerState::Absent | CertManagerState::Outdated | CertManagerState::UpToDate(None)) | None => (
            Reason::Issuing,
            format!(
                "cert-manager has not put a certificate into Secret {secret} yet; see \
                 kubectl describe certificate {secret}"
            ),
        ),
    }
}

/// Returns a server host name that the certificate does not cover, so peers would reject it; `None` if peers do not
/// use it.
fn uncovered_host(ensemble: &ValidatedEnsemble, leaf: &Leaf) -> Option<String> {
    if !ensemble.tls.is_for_peers() {
        return None;
    }
    let pods = ensemble.pod_names(ensemble.desired_voter_ids());
    let mut hosts = pods.iter().map(|pod| ensemble.host_of(pod));
    hosts.find(|host| !covers(&leaf.certificate.names, host))
}
