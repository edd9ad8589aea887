//! Generates CA and server certificates with random ECDSA P-256 keys.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, date_time_ymd,
};

use super::read::{CaName, ORGANIZATION, expiry_of};
use crate::ensemble::validate::ValidatedEnsemble;

/// Lifetime of a CA certificate in seconds: ten years.
const AUTHORITY_LIFETIME_S: i64 = 10 * 365 * 86_400;

/// Lifetime of a server certificate in seconds: 90 days.
const LEAF_LIFETIME_S: i64 = 90 * 86_400;

/// Seconds by which `notBefore` is backdated, to tolerate server and client clocks that lag the operator's.
const CLOCK_SKEW_S: i64 = 300;

/// Maximum number of CAs in the bundle of trusted CAs.
const TRUSTED_MAX: usize = 3;

/// Last line of a certificate in PEM form.
const PEM_END: &str = "-----END CERTIFICATE-----";

/// A certificate and its private key in PEM form. Has no `Debug`, so that the key cannot be logged.
pub(super) struct PemPair {
    pub(super) certificate: String,
    pub(super) key: String,
}

/// Generates a self-signed CA certificate and its key.
pub(super) fn authority(
    ensemble: &ValidatedEnsemble,
    now: Timestamp,
) -> Result<PemPair, rcgen::Error> {
    let mut params = authority_params(&own_ca_name(ensemble));
    let seconds = now.as_second();
    set_validity(&mut params, seconds, seconds + AUTHORITY_LIFETIME_S);
    let key = KeyPair::generate()?;
    Ok(PemPair {
        certificate: params.self_signed(&key)?.pem(),
        key: key.serialize_pem(),
    })
}

/// Returns the name of the ensemble's own CAs. It must differ from the subject of the server certificates.
pub(super) fn own_ca_name(ensemble: &ValidatedEnsemble) -> CaName {
    CaName {
        namespace: ensemble.namespace.clone(),
        common_name: format!("{} authority", ensemble.name),
    }
}

/// Returns the subject and key usages of a CA certificate.
fn authority_params(name: &CaName) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = subject(&name.namespace, &name.common_name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// Generates a server certificate for both server and client authentication. It expires no later than its CA.
pub(super) fn leaf(
    ensemble: &ValidatedEnsemble,
    names: BTreeSet<String>,
    (authority_name, authority_key): (&CaName, &str),
    authority_expiry: Timestamp,
    now: Timestamp,
) -> Result<PemPair, rcgen::Error> {
    let issuer = Issuer::new(
        authority_params(authority_name),
        KeyPair::from_pem(authority_key)?,
    );
    let mut params = CertificateParams::new(names.into_iter().collect::<Vec<_>>())?;
    params.distinguished_name = subject(&ensemble.namespace, &ensemble.name);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    params.use_authority_key_identifier_extension = true;
    let seconds = now.as_second();
    let ends = (seconds + LEAF_LIFETIME_S).min(authority_expiry.as_second());
    set_validity(&mut params, seconds, ends);
    let key = KeyPair::generate()?;
    Ok(PemPair {
        certificate: params.signed_by(&key, &issuer)?.pem(),
        key: key.serialize_pem(),
    })
}

/// Builds the PEM bundle of trusted CAs: `current` first, then the unexpired CAs of `former`, up to `TRUSTED_MAX` in
/// total.
pub(super) fn ca_bundle(current: &str, former: &str, now: Timestamp) -> String {
    let mut all = with_newline(current);
    let lasting = former
        .split_inclusive(PEM_END)
        .map(str::trim_start)
        .filter(|pem| is_unexpired(pem, now) && pem.trim_end() != current.trim_end());
    for pem in lasting.take(TRUSTED_MAX - 1) {
        all.push_str(&with_newline(pem));
    }
    all
}

fn with_newline(pem: &str) -> String {
    format!("{}\n", pem.trim_end())
}

fn is_unexpired(pem: &str, now: Timestamp) -> bool {
    expiry_of(pem).is_some_and(|end| end > now)
}

/// Builds a certificate's subject. The namespace gets its own attribute, because a common name has at most 64
/// characters.
fn subject(namespace: &str, common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, ORGANIZATION);
    name.push(DnType::OrganizationalUnitName, namespace);
    name.push(DnType::CommonName, common_name);
    name
}

/// Sets the validity period from Unix times in seconds, backdating the start by `CLOCK_SKEW_S`.
fn set_validity(params: &mut CertificateParams, from: i64, to: i64) {
    let time = |seconds: i64| {
        let since_1970 = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
        date_time_ymd(1970, 1, 1) + since_1970
    };
    params.not_before = time(from - CLOCK_SKEW_S);
    params.not_after = time(to);
}
