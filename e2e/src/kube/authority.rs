//! A test certificate authority that signs server certificates, standing in for an external CA.

use std::time::Duration;

use anyhow::Result;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use rustls::pki_types::UnixTime;
use serde_json::{Value, json};

/// A test CA with its certificate and private key.
pub(super) struct Authority {
    /// The CA certificate in PEM format.
    pub(super) pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub(super) fn new() -> Result<Self> {
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params
            .distinguished_name
            .push(DnType::CommonName, "authority of the tests");
        let key = KeyPair::generate()?;
        let pem = params.self_signed(&key)?.pem();
        Ok(Self {
            pem,
            issuer: Issuer::new(params, key),
        })
    }

    /// A certificate for these names that is so old and lives so long, and its key.
    pub(super) fn sign(
        &self,
        names: Vec<String>,
        lived: Duration,
        left: Duration,
    ) -> Result<(String, String)> {
        let mut params = CertificateParams::new(names)?;
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let now = Duration::from_secs(UnixTime::now().as_secs());
        let today = date_time_ymd(1970, 1, 1) + now;
        params.not_before = today - lived;
        params.not_after = today + left;
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        Ok((certificate.pem(), key.serialize_pem()))
    }

    /// A Secret with such a certificate.
    pub(super) fn secret(
        &self,
        name: &str,
        names: Vec<String>,
        lived: Duration,
        left: Duration,
    ) -> Result<Value> {
        let (certificate, key) = self.sign(names, lived, left)?;
        Ok(json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "name": name },
            "type": "kubernetes.io/tls",
            "stringData": {
                "tls.crt": certificate, "tls.key": key, "ca.crt": self.pem,
            },
        }))
    }
}
