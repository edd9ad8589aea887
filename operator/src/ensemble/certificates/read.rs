//! Parses TLS Secrets into the certificate metadata that renewal decisions need. Does no IO, and the parsed types
//! contain no private keys.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use quorate_x509::PathValidity;
use rcgen::{KeyPair, PublicKeyData};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, UnixTime};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_parser::asn1_rs::{Oid, Tag};
use x509_parser::oid_registry::{
    OID_X509_COMMON_NAME, OID_X509_ORGANIZATION_NAME, OID_X509_ORGANIZATIONAL_UNIT,
};

use super::cert_manager::CertManagerState;
use crate::ensemble::validate::tls::{CA_BUNDLE, CERTIFICATE, KEY};
use crate::error::SecretError;

/// Annotation of the TLS Secret with the time at which the operator last wrote its CA bundle.
pub(super) const TRUSTED_SINCE_ANNOTATION: &str = "quorate.dev/trusted-since";

/// The organization in the subject of every certificate that the operator issues.
pub(super) const ORGANIZATION: &str = "Quorate";

/// Maximum number of certificates that are parsed from one Secret field.
const CERTIFICATES_MAX: usize = 64;

/// The result of reading a certificate from a Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretState<T> {
    /// The Secret does not exist.
    Absent,
    /// The Secret's content is invalid, for the given reason.
    Unusable(SecretError),
    /// The Secret holds a well-formed certificate, which may still be expired.
    Usable(T),
}

/// The validity period and DNS names of an X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// Start of the validity period.
    pub not_before: Timestamp,
    /// End of the validity period.
    pub not_after: Timestamp,
    /// The DNS subject alternative names.
    pub names: BTreeSet<String>,
}

/// The CA with which the operator signs an ensemble's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// Validity and names of the CA certificate.
    pub certificate: CertificateInfo,
}

/// The server certificate and the state of the CA bundle in the same Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// Validity and names of the server certificate.
    pub certificate: CertificateInfo,
    /// The period in which the certificate and its CAs are all valid.
    pub path: PathValidity,
    /// Number of CA certificates in the Secret's `ca.crt`.
    pub ca_count: usize,
    /// Whether the Secret's `ca.crt` contains the operator's current CA.
    pub trusts_current_ca: bool,
    /// Time at which the operator last wrote the CA bundle; `None` if the Secret lacks the annotation.
    pub trusted_since: Option<Timestamp>,
    /// Whether the operator's current CA signed the server certificate.
    pub signed_by_current_ca: bool,
}

/// The observed state of an ensemble's certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificates {
    /// The operator's CA; `Absent` if the user or cert-manager provides the certificate.
    pub authority: SecretState<Authority>,
    /// The certificate that all servers present.
    pub leaf: SecretState<Leaf>,
    /// State of the cert-manager `Certificate` object; `None` if the ensemble uses no issuer.
    pub request: Option<CertManagerState>,
    /// The reason why servers must not mount the Secret in `tls.secretName`. If set, the Secret is not parsed.
    pub refused: Option<String>,
}

impl Certificates {
    /// Parses the CA Secret and the server Secret that the operator manages.
    pub(super) fn from_managed(authority: Option<&Secret>, leaf: Option<&Secret>) -> Self {
        let present = authority.and_then(|secret| field(secret, CERTIFICATE).ok());
        Self {
            authority: read_secret(authority, read_authority),
            leaf: read_secret(leaf, |secret| read_leaf(secret, present, true)),
            request: None,
            refused: None,
        }
    }

    /// Parses a TLS Secret that the user or cert-manager manages.
    pub(super) fn from_external(leaf: Option<&Secret>) -> Self {
        Self {
            authority: SecretState::Absent,
            leaf: read_secret(leaf, |secret| read_leaf(secret, None, false)),
            request: None,
            refused: None,
        }
    }

    /// Returns the state for a Secret that servers must not mount, with the reason.
    pub(super) fn refused(reason: String) -> Self {
        Self {
            refused: Some(reason),
            ..Self::from_external(None)
        }
    }
}

fn read_secret<T>(
    secret: Option<&Secret>,
    read: impl Fn(&Secret) -> Result<T, SecretError>,
) -> SecretState<T> {
    match secret.map(read) {
        None => SecretState::Absent,
        Some(Ok(found)) => SecretState::Usable(found),
        Some(Err(why)) => SecretState::Unusable(why),
    }
}

fn read_authority(secret: &Secret) -> Result<Authority, SecretError> {
    let parts = certificates(secret, CERTIFICATE)?;
    let own = first(&parts)?;
    check_key(secret, &own)?;
    Ok(Authority {
        certificate: certificate_info(&own)?,
    })
}

/// Parses the server certificate. `current_ca` is the operator's CA in PEM form. The key is checked only if `own_key`
/// is set: external keys may have formats that are not supported here, and the servers validate them.
fn read_leaf(
    secret: &Secret,
    current_ca: Option<&[u8]>,
    own_key: bool,
) -> Result<Leaf, SecretError> {
    let parts = certificates(secret, CERTIFICATE)?;
    let own = first(&parts)?;
    if own_key {
        check_key(secret, &own)?;
    } else {
        field(secret, KEY)?;
    }
    let authorities = match field(secret, CA_BUNDLE) {
        Ok(_) => certificates(secret, CA_BUNDLE)?,
        Err(_) => Vec::new(),
    };
    let present = current_ca.and_then(|pem| CertificateDer::from_pem_slice(pem).ok());
    let annotations = secret.metadata.annotations.as_ref();
    let certificate = certificate_info(&own)?;
    let path = quorate_x509::path_validity(&parts, &authorities);
    Ok(Leaf {
        path: path.ok_or(SecretError::Validity)?,
        ca_count: authorities.len(),
        trusts_current_ca: present
            .as_ref()
            .is_some_and(|present| authorities.contains(present)),
        trusted_since: annotations
            .and_then(|annotations| annotations.get(TRUSTED_SINCE_ANNOTATION))
            .and_then(|text| text.parse().ok()),
        signed_by_current_ca: present
            .as_ref()
            .is_some_and(|signer| is_signed(&own, signer, certificate.not_before)),
        certificate,
    })
}

/// Whether the CA `signer` issued the server certificate. The chain is verified at `not_before`, to ignore expiry.
fn is_signed(leaf: &EndEntityCert<'_>, signer: &CertificateDer<'_>, not_before: Timestamp) -> bool {
    let Ok(anchor) = anchor_from_trusted_cert(signer) else {
        return false;
    };
    let began = unix(not_before.as_second());
    let usage = KeyUsage::server_auth();
    leaf.verify_for_usage(
        ALL_VERIFICATION_ALGS,
        &[anchor],
        &[],
        began,
        usage,
        None,
        None,
    )
    .is_ok()
}

/// Checks that the Secret's private key matches the certificate.
fn check_key(secret: &Secret, certificate: &EndEntityCert<'_>) -> Result<(), SecretError> {
    let pem = text(secret, KEY)?;
    let key = KeyPair::from_pem(pem).map_err(|_| SecretError::KeyNotPem)?;
    if *key.subject_public_key_info() == *certificate.subject_public_key_info() {
        Ok(())
    } else {
        Err(SecretError::KeyMismatch)
    }
}

fn certificate_info(certificate: &EndEntityCert<'_>) -> Result<CertificateInfo, SecretError> {
    let (not_before, not_after) = validity(certificate).ok_or(SecretError::Validity)?;
    Ok(CertificateInfo {
        not_before,
        not_after,
        names: certificate.valid_dns_names().map(str::to_owned).collect(),
    })
}

/// Returns a certificate's `notBefore` and `notAfter`. They are taken from the errors that `webpki` reports when
/// verifying it in the far past and the far future.
fn validity(certificate: &EndEntityCert<'_>) -> Option<(Timestamp, Timestamp)> {
    let said = |seconds: i64| {
        let usage = KeyUsage::server_auth();
        let time = unix(seconds);
        certificate
            .verify_for_usage(ALL_VERIFICATION_ALGS, &[], &[], time, usage, None, None)
            .err()
    };
    let Some(webpki::Error::CertNotValidYet { not_before, .. }) = said(0) else {
        return None;
    };
    let Some(webpki::Error::CertExpired { not_after, .. }) = said(i64::MAX) else {
        return None;
    };
    Some((timestamp(not_before)?, timestamp(not_after)?))
}

/// Converts Unix seconds to a `UnixTime`, clamping negative values to 0.
fn unix(seconds: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

fn timestamp(time: UnixTime) -> Option<Timestamp> {
    Timestamp::from_second(i64::try_from(time.as_secs()).ok()?).ok()
}

fn first<'a>(parts: &'a [CertificateDer<'_>]) -> Result<EndEntityCert<'a>, SecretError> {
    let first = parts
        .first()
        .and_then(|der| EndEntityCert::try_from(der).ok());
    first.ok_or(SecretError::NotACertificate)
}

fn certificates(
    secret: &Secret,
    name: &'static str,
) -> Result<Vec<CertificateDer<'static>>, SecretError> {
    let parts = CertificateDer::pem_slice_iter(field(secret, name)?).take(CERTIFICATES_MAX);
    let parts: Result<Vec<_>, _> = parts.collect();
    let parts = parts.map_err(|_| SecretError::NotPem(name))?;
    if parts.is_empty() {
        return Err(SecretError::NoCertificate(name));
    }
    Ok(parts)
}

/// The variable parts of the subject of a CA that the operator has created.
pub(super) struct CaName {
    /// The organizational unit: the namespace of the ensemble for which the CA was created.
    pub(super) namespace: String,
    pub(super) common_name: String,
}

/// Returns the issuer of the Secret's certificate; `None` unless the name has exactly the form of `issue::subject`.
pub(super) fn issuer_name(secret: &Secret) -> Option<CaName> {
    let parts = certificates(secret, CERTIFICATE).ok()?;
    let (_, own) = x509_parser::parse_x509_certificate(parts.first()?).ok()?;
    let mut rest = own.issuer().iter_rdn();
    // Chains are matched by the encoded name, so the order and the string type must be those that `rcgen` writes.
    let mut attribute = |wanted: Oid<'static>| {
        let mut set = rest.next()?.iter();
        let found = set.next()?;
        let is_exact = *found.attr_type() == wanted
            && found.attr_value().tag() == Tag::Utf8String
            && set.next().is_none();
        found.as_str().ok().filter(|_| is_exact).map(str::to_owned)
    };
    let organization = attribute(OID_X509_ORGANIZATION_NAME)?;
    let namespace = attribute(OID_X509_ORGANIZATIONAL_UNIT)?;
    let common_name = attribute(OID_X509_COMMON_NAME)?;
    (organization == ORGANIZATION && rest.next().is_none()).then_some(CaName {
        namespace,
        common_name,
    })
}

/// Returns the expiry time of the first certificate in `pem`.
pub(super) fn expiry_of(pem: &str) -> Option<Timestamp> {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
    Some(validity(&EndEntityCert::try_from(&der).ok()?)?.1)
}

/// Returns the bytes of a Secret's field. Fails if it is missing or empty.
pub(super) fn field<'a>(secret: &'a Secret, name: &'static str) -> Result<&'a [u8], SecretError> {
    let data = secret.data.as_ref().and_then(|data| data.get(name));
    let bytes = data.map(|bytes| bytes.0.as_slice());
    bytes
        .filter(|bytes| !bytes.is_empty())
        .ok_or(SecretError::Missing(name))
}

/// Returns a Secret's field as a string. Fails if it is missing, empty or not UTF-8.
pub(super) fn text<'a>(secret: &'a Secret, name: &'static str) -> Result<&'a str, SecretError> {
    std::str::from_utf8(field(secret, name)?).map_err(|_| SecretError::NotText(name))
}
