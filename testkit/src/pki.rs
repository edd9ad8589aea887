//! Generates certificate authorities, certificates and TLS client configurations.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "only a mistake in a test makes these functions panic"
)]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SigningKey, date_time_ymd,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use serde_json::{Value, json};

const SERVER_AND_CLIENT: [ExtendedKeyUsagePurpose; 2] = [
    ExtendedKeyUsagePurpose::ServerAuth,
    ExtendedKeyUsagePurpose::ClientAuth,
];

/// A self-signed certificate authority for tests.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The CA certificate in PEM format.
    pub pem: String,
}

/// A certificate and its private key, both PEM-encoded.
pub struct SignedCertificate {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

impl Authority {
    /// Creates an authority whose common name is `name`.
    pub fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        let issuer = Issuer::new(params, key);
        Self { issuer, pem }
    }

    /// Like [`Authority::sign`], but returns an X.509 v1 certificate, which has no version field and no extensions.
    pub fn sign_version_one(&self, name: &str, last_year: i32) -> SignedCertificate {
        let SignedCertificate { certificate, key } = self.sign(name, last_year);
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
        let [all] = *elements(&der) else {
            panic!("not one element")
        };
        let [signed, algorithm, _] = *elements(content(all)) else {
            panic!("not a certificate")
        };
        let fields = elements(content(signed));
        let signed = sequence(&fields[1..7]);
        let mut signature = vec![0];
        signature.extend(self.issuer.key().sign(&signed).unwrap());
        let signature = element(0x03, &signature);
        let der = sequence(&[&signed, algorithm, &signature]);
        let text = base64::engine::general_purpose::STANDARD.encode(der);
        SignedCertificate {
            certificate: format!(
                "-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n"
            ),
            key,
        }
    }

    /// Signs a certificate for 127.0.0.1 with the subject `CN=name,O=Acme\, Inc`, valid until the end of `last_year`.
    pub fn sign(&self, name: &str, last_year: i32) -> SignedCertificate {
        self.sign_for("127.0.0.1", name, last_year)
    }

    /// Like [`Authority::sign`], for another host.
    pub fn sign_for(&self, host: &str, name: &str, last_year: i32) -> SignedCertificate {
        self.issue(named(&[host], name, last_year), &SERVER_AND_CLIENT)
    }

    /// Returns a PEM key store with a certificate like that of [`Authority::sign`], but also valid for `localhost` and without
    /// an extended key usage.
    pub fn key_store(&self, name: &str, last_year: i32) -> String {
        self.issue(named(&["127.0.0.1", "localhost"], name, last_year), &[])
            .key_store()
    }

    /// Signs a certificate for `hosts` that has been valid for `age`, and expires after `remaining`.
    pub fn sign_aged(
        &self,
        hosts: Vec<String>,
        age: Duration,
        remaining: Duration,
    ) -> SignedCertificate {
        let mut params = CertificateParams::new(hosts).unwrap();
        let now = date_time_ymd(1970, 1, 1) + Duration::from_secs(UnixTime::now().as_secs());
        params.not_before = now - age;
        params.not_after = now + remaining;
        self.issue(params, &SERVER_AND_CLIENT)
    }

    /// The manifest of a Kubernetes Secret with a certificate from [`Authority::sign_aged`].
    pub fn secret(
        &self,
        name: &str,
        hosts: Vec<String>,
        age: Duration,
        remaining: Duration,
    ) -> Value {
        let SignedCertificate { certificate, key } = self.sign_aged(hosts, age, remaining);
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "name": name },
            "type": "kubernetes.io/tls",
            "stringData": { "tls.crt": certificate, "tls.key": key, "ca.crt": self.pem },
        })
    }

    fn issue(
        &self,
        mut params: CertificateParams,
        usages: &[ExtendedKeyUsagePurpose],
    ) -> SignedCertificate {
        params.extended_key_usages = usages.to_vec();
        let key = KeyPair::generate().unwrap();
        SignedCertificate {
            certificate: params.signed_by(&key, &self.issuer).unwrap().pem(),
            key: key.serialize_pem(),
        }
    }
}

fn named(hosts: &[&str], name: &str, last_year: i32) -> CertificateParams {
    let hosts: Vec<_> = hosts.iter().map(ToString::to_string).collect();
    let mut params = CertificateParams::new(hosts).unwrap();
    let subject = &mut params.distinguished_name;
    *subject = DistinguishedName::new();
    subject.push(DnType::OrganizationName, "Acme, Inc");
    subject.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(2020, 1, 1);
    params.not_after = date_time_ymd(last_year, 12, 31);
    params
}

/// Splits concatenated DER elements. Each slice includes the element's tag and length.
fn elements(mut der: &[u8]) -> Vec<&[u8]> {
    let mut found = Vec::new();
    while !der.is_empty() {
        let (header, len) = header(der);
        let (one, rest) = der.split_at(header + len);
        found.push(one);
        der = rest;
    }
    found
}

fn content(element: &[u8]) -> &[u8] {
    &element[header(element).0..]
}

/// Returns the header length and the content length of the first DER element.
fn header(der: &[u8]) -> (usize, usize) {
    match usize::from(der[1]) {
        short if short < 0x80 => (2, short),
        long => {
            let digits = &der[2..2 + (long & 0x7f)];
            let len = digits
                .iter()
                .fold(0, |n, digit| n << 8 | usize::from(*digit));
            (2 + digits.len(), len)
        }
    }
}

fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    // DER requires the shortest form of a length.
    let header = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&header, content].concat()
}

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    element(0x30, &parts.concat())
}

impl SignedCertificate {
    fn key_store(&self) -> String {
        format!("{}{}", self.key, self.certificate)
    }

    /// Writes the key and the certificate into one file, which a server can use as its PEM key store.
    pub fn write(&self, path: &Path) {
        std::fs::write(path, self.key_store()).unwrap();
    }
}

/// Builds a TLS client configuration that trusts `authority`, and presents `own` as its client certificate.
pub fn client_config(
    authority: &Authority,
    own: Option<&SignedCertificate>,
) -> Arc<rustls::ClientConfig> {
    client_config_of(authority, own, rustls::ALL_VERSIONS)
}

/// Like [`client_config`], but restricted to the given TLS versions.
pub fn client_config_of(
    authority: &Authority,
    own: Option<&SignedCertificate>,
    versions: &[&'static rustls::SupportedProtocolVersion],
) -> Arc<rustls::ClientConfig> {
    let mut roots = rustls::RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(authority.pem.as_bytes()).unwrap())
        .unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = rustls::ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(versions)
        .unwrap()
        .with_root_certificates(roots);
    Arc::new(match own {
        None => builder.with_no_client_auth(),
        Some(own) => {
            let chain = CertificateDer::pem_slice_iter(own.certificate.as_bytes());
            let chain = chain.map(Result::unwrap).collect();
            let key = PrivateKeyDer::from_pem_slice(own.key.as_bytes()).unwrap();
            let key = provider.key_provider.load_private_key(key).unwrap();
            // Avoid `with_client_auth_cert`, which parses the certificate and accepts only X.509 v3.
            let own = SingleCertAndKey::from(CertifiedKey::new(chain, key));
            builder.with_client_cert_resolver(Arc::new(own))
        }
    })
}
