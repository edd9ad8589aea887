//! Simulates TLS between servers: whether two servers accept each other, given their settings and mounted files.

use std::collections::BTreeSet;

use x509_parser::extensions::ParsedExtension::{AuthorityKeyIdentifier, SubjectKeyIdentifier};
use x509_parser::pem::Pem;

use super::mounts::Mounts;
use super::settings::Settings;

/// The TLS of one server process. The default is plaintext.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerTls {
    dials_with_tls: bool,
    requires_tls: bool,
    /// The key identifier of the CA of the server's certificate; `None` without TLS.
    signer: Option<Vec<u8>>,
    /// The key identifiers of the trusted CAs.
    trusted: BTreeSet<Vec<u8>>,
    admits_unlisted: bool,
}

impl PeerTls {
    /// Reads the files that `settings` name.
    pub(super) fn read(settings: &Settings, mounts: &Mounts) -> Result<Self, String> {
        let is_set = |key| settings.get(key) == Some("true");
        let mut tls = Self {
            dials_with_tls: is_set("sslQuorum"),
            requires_tls: is_set("sslQuorum") && !is_set("portUnification"),
            admits_unlisted: is_set("quorate.admitUnlistedServers"),
            ..Self::default()
        };
        if tls.dials_with_tls || is_set("portUnification") {
            let file = |key, name| {
                let path = format!("{}/{name}", settings.get(key).unwrap_or_default());
                mounts.file(&path).ok_or(format!("{path} does not exist"))
            };
            tls.signer = signers(file("ssl.quorum.keyStore.location", "tls.crt")?).pop_first();
            tls.trusted = signers(file("ssl.quorum.trustStore.location", "ca.crt")?);
        }
        Ok(tls)
    }

    /// Whether each of the two servers can dial the other.
    pub(crate) fn connects_to(&self, other: &Self) -> bool {
        let trusts = |a: &Self, b: &Self| b.signer.iter().any(|ca| a.trusted.contains(ca));
        let dials = |from: &Self, to: &Self| match from.dials_with_tls {
            true => trusts(from, to) && trusts(to, from),
            false => !to.requires_tls,
        };
        dials(self, other) && dials(other, self)
    }

    /// Whether this server, as a leader, admits the observer `other`, which is not a member.
    pub(super) fn admits(&self, other: &Self) -> bool {
        self.admits_unlisted || other.dials_with_tls
    }

    /// Returns the server's CA if it admits only the holders of that CA's certificates.
    pub(crate) fn sole_ca(&self) -> Option<&Vec<u8>> {
        let is_closed = self.requires_tls && !self.admits_unlisted && self.trusted.len() == 1;
        self.signer.as_ref().filter(|_| is_closed)
    }
}

/// Returns the key identifier of the CA of each certificate in `pem`. A self-signed certificate is its own CA.
fn signers(pem: &str) -> BTreeSet<Vec<u8>> {
    let signer = |pem: Pem| {
        let certificate = pem.parse_x509().unwrap();
        let (mut of_issuer, mut own) = (None, None);
        for extension in certificate.extensions() {
            if let AuthorityKeyIdentifier(id) = extension.parsed_extension() {
                of_issuer = id.key_identifier.as_ref();
            } else if let SubjectKeyIdentifier(id) = extension.parsed_extension() {
                own = Some(id);
            }
        }
        of_issuer
            .or(own)
            .map_or(&pem.contents[..], |id| id.0)
            .to_vec()
    };
    Pem::iter_from_buffer(pem.as_bytes())
        .map(Result::unwrap)
        .map(signer)
        .collect()
}
