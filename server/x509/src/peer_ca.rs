//! The CA of an ensemble's servers, derived from a secret that they share.
//!
//! Every holder of the secret derives the same Ed25519 key, so servers and operators in different places trust each
//! other's certificates without exchanging anything. The CA signs only certificates of servers. The derivation and the
//! subject are part of the protocol between servers.

use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::signature::Ed25519KeyPair;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, Error,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
};

/// The common name of every [`PeerCa`].
const CA_NAME: &str = "Quorate peer CA";

/// The common name of the certificates that a [`PeerCa`] issues.
const SERVER_NAME: &str = "Quorate server";

/// A CA that signs only the certificates with which the servers of one ensemble authenticate each other. It does not expire.
pub struct PeerCa(CertifiedIssuer<'static, KeyPair>);

/// A certificate and its private key in PEM form. Has no `Debug`, so that the key cannot be logged.
pub struct PeerCertificate {
    /// The certificate.
    pub certificate: String,
    /// The private key, in PKCS#8.
    pub key: String,
}

impl PeerCa {
    /// Derives the CA from `secret`. The same secret always gives the same certificate.
    ///
    /// # Errors
    /// Fails only if the cryptographic library does.
    pub fn derive(secret: &[u8]) -> Result<Self, Error> {
        let mut seed = [0; 32];
        let pkcs8 = Salt::new(HKDF_SHA256, CA_NAME.as_bytes())
            .extract(secret)
            .expand(&[b"Ed25519 seed"], HKDF_SHA256)
            .and_then(|material| material.fill(&mut seed))
            .and_then(|()| Ed25519KeyPair::from_seed_unchecked(&seed)?.to_pkcs8v1())
            .map_err(|_| Error::RingUnspecified)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = subject(CA_NAME);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        CertifiedIssuer::self_signed(params, KeyPair::try_from(pkcs8.as_ref())?).map(Self)
    }

    /// Returns the CA's certificate in PEM form.
    #[must_use]
    pub fn certificate(&self) -> String {
        self.0.pem()
    }

    /// Issues a certificate with a random key for the hosts `names`. Like the CA, it does not expire: it is replaced by
    /// changing the secret.
    ///
    /// # Errors
    /// Fails if a name is not ASCII.
    pub fn issue(&self, names: Vec<String>) -> Result<PeerCertificate, Error> {
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = subject(SERVER_NAME);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        Ok(PeerCertificate {
            certificate: params.signed_by(&key, &self.0)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// Whether the DER `certificate` names a [`PeerCa`] as its issuer. The caller must have verified its chain.
#[must_use]
pub fn is_issued_by_peer_ca(certificate: &[u8]) -> bool {
    x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| {
        let mut names = parsed.issuer().iter_common_name();
        names.any(|name| name.as_str() == Ok(CA_NAME))
    })
}

fn subject(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}

#[cfg(test)]
mod tests {
    use x509_parser::pem::parse_x509_pem;

    use super::*;

    fn ca(secret: &str) -> PeerCa {
        PeerCa::derive(secret.as_bytes()).unwrap()
    }

    #[test]
    fn ca_depends_only_on_the_secret() {
        assert_eq!(ca("one").certificate(), ca("one").certificate());
        assert_ne!(ca("one").certificate(), ca("two").certificate());
    }

    #[test]
    fn public_key_of_a_known_secret_never_changes() {
        let key = ca("one").0.key().public_key_pem();
        assert_eq!(
            key.lines().nth(1),
            Some("MCowBQYDK2VwAyEA+Zy2WqOkWK2NXFgMikx178bwAa4kcmR3x/zCbR5WNDs=")
        );
    }

    #[test]
    fn issued_certificate_is_recognized_by_its_issuer() {
        let issued = ca("one").issue(vec!["zk1".into()]).unwrap();
        let (_, pem) = parse_x509_pem(issued.certificate.as_bytes()).unwrap();
        assert!(is_issued_by_peer_ca(&pem.contents));
        let other = rcgen::generate_simple_self_signed(vec!["zk1".into()]).unwrap();
        assert!(!is_issued_by_peer_ca(other.cert.der()));
    }
}
