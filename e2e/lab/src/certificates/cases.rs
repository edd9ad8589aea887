//! The cases of the certificate matrix. Each differs from the default certificate in only a few properties.

use super::pki::{CA, P256};

/// Host name with which the servers connect to each other, in the cases that use a name instead of an IP address.
pub(super) const HOST: &str = "zk1.test.localhost";

/// The trust anchor in the trust store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Anchor {
    Root,
    RootAboveIntermediate,
    /// The trust store has the root CA, but the chain's intermediate certificate is not marked as a CA.
    RootAboveLeaf,
    Intermediate,
    SelfSigned,
    /// The trust store has the leaf certificate itself, but not its issuer.
    Leaf,
    TwoRootsOfOneName,
    /// The trust store has only a CA with the same name as the real issuer, but a different key.
    Namesake,
}

/// The format of the key store. The strings are `openssl` arguments.
#[derive(Debug, Clone, Copy)]
pub(super) enum Store {
    Pem,
    Traditional,
    Encrypted(&'static str),
    Pkcs12(&'static str),
    Jks,
}

/// The state of the root CA's certificate revocation list (CRL).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Revocation {
    Unchecked,
    NotListed,
    Listed(&'static str),
    Outdated,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) common_name: &'static str,
    pub(super) key: &'static str,
    pub(super) extensions: &'static str,
    pub(super) signature: &'static str,
    pub(super) ca_key: &'static str,
    pub(super) ca_extensions: &'static str,
    pub(super) anchor: Anchor,
    pub(super) store: Store,
    pub(super) revocation: Revocation,
    pub(super) dials_by_name: bool,
    /// Additional `zoo.cfg` lines.
    pub(super) settings: &'static [&'static str],
    /// The reason that Quorate must log for rejecting the certificate: first when a client presents it, then when a peer server
    /// does. `None` means that Quorate must accept it.
    pub(super) refused: [Option<&'static str>; 2],
    /// A phrase that docs/reference/certificates.md must contain if Apache's results differ.
    pub(super) documented: Option<&'static str>,
}

const USUAL: Case = Case {
    name: "",
    common_name: "leaf",
    key: P256,
    extensions: "subjectAltName=IP:127.0.0.1",
    signature: "",
    ca_key: P256,
    ca_extensions: CA,
    anchor: Anchor::Root,
    store: Store::Pem,
    revocation: Revocation::Unchecked,
    dials_by_name: false,
    settings: &[],
    refused: [None; 2],
    documented: None,
};

const P384: &str = "-algorithm EC -pkeyopt ec_paramgen_curve:P-384";
const P521: &str = "-algorithm EC -pkeyopt ec_paramgen_curve:P-521";
const RSA: &str = "-algorithm RSA";
const RSA_1024: &str = "-algorithm RSA -pkeyopt rsa_keygen_bits:1024";

const ONLY_DIALED: &[&str] = &["ssl.quorum.clientHostnameVerification=false"];
const UNVERIFIED: &[&str] = &["ssl.quorum.hostnameVerification=false"];

const fn both(cause: &'static str) -> [Option<&'static str>; 2] {
    [Some(cause); 2]
}

#[rustfmt::skip]
pub(super) const CASES: &[Case] = &[
    Case { name: "P-256", ..USUAL },
    Case { name: "P-384 with SHA-512", key: P384, ca_key: P384, signature: "-sha512", ..USUAL },
    Case { name: "P-521 with SHA-512", key: P521, ca_key: P521, signature: "-sha512", ..USUAL },
    Case { name: "P-256 with SHA-512", signature: "-sha512", ..USUAL },
    Case { name: "P-256 under P-521", ca_key: P521, ..USUAL },
    Case { name: "RSA 2048", key: RSA, ca_key: RSA, ..USUAL },
    Case { name: "RSA 3072 with SHA-384", key: "-algorithm RSA -pkeyopt rsa_keygen_bits:3072", ca_key: RSA, signature: "-sha384", ..USUAL },
    Case { name: "RSA 1024", key: RSA_1024, refused: both("an RSA key of 1024 bits"), documented: Some("RSA keys below 2048 bits"), ..USUAL },
    Case { name: "RSA 1024 of the CA", ca_key: RSA_1024, refused: both("has an issuer that has an RSA key of 1024 bits"), documented: Some("RSA keys below 2048 bits"), ..USUAL },
    Case { name: "Ed25519", key: "-algorithm Ed25519", ca_key: "-algorithm Ed25519", store: Store::Pkcs12(""), ..USUAL },
    Case { name: "Ed448", key: "-algorithm Ed448", store: Store::Pkcs12(""), refused: [Some("sent no certificate"), Some("an Ed448 key")], documented: Some("Ed448"), ..USUAL },
    Case { name: "RSASSA-PSS key", key: "-algorithm RSA-PSS", store: Store::Pkcs12(""), refused: [Some("sent no certificate"), Some("an RSASSA-PSS key")], documented: Some("RSASSA-PSS keys"), ..USUAL },
    Case { name: "DSA", key: "-paramfile dsa", refused: [Some("sent no certificate"), Some("a DSA key")], ..USUAL },
    Case { name: "secp256k1", key: "-algorithm EC -pkeyopt ec_paramgen_curve:secp256k1", refused: [Some("sent no certificate"), Some("an uncommon curve")], ..USUAL },
    Case { name: "PSS signature", ca_key: RSA, signature: "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest", ..USUAL },
    Case { name: "PSS signature with a long salt", ca_key: RSA, signature: "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max", refused: both("a salt that is not as long"), documented: Some("a salt that is not as long as the hash"), ..USUAL },
    Case { name: "SHA-1 signature", ca_key: RSA, signature: "-sha1", refused: both("signed with SHA-1"), documented: Some("SHA-1 or SHA-224"), ..USUAL },
    Case { name: "SHA-224 signature", signature: "-sha224", refused: both("signed with SHA-224"), documented: Some("SHA-1 or SHA-224"), ..USUAL },
    Case { name: "MD5 signature", ca_key: RSA, signature: "-md5", refused: both("signed with MD5"), ..USUAL },
    Case { name: "PBES1 with 3DES", store: Store::Encrypted("-v1 PBE-SHA1-3DES"), ..USUAL },
    Case { name: "PBES1 with RC2-40", store: Store::Encrypted("-v1 PBE-SHA1-RC2-40"), ..USUAL },
    Case { name: "PBES1 with RC2-128", store: Store::Encrypted("-v1 PBE-SHA1-RC2-128"), ..USUAL },
    Case { name: "PBES1 with DES", store: Store::Encrypted("-v1 PBE-MD5-DES"), ..USUAL },
    Case { name: "PBES1 with RC4", store: Store::Encrypted("-v1 PBE-SHA1-RC4-128"), refused: [None, Some("its encryption is not supported")], documented: Some("encrypted with RC4"), ..USUAL },
    Case { name: "PBES2 with AES", store: Store::Encrypted("-v2 aes-256-cbc"), documented: Some("PBES2"), ..USUAL },
    Case { name: "PBES2 with 3DES and SHA-1", store: Store::Encrypted("-v2 des3 -v2prf hmacWithSHA1"), documented: Some("PBES2"), ..USUAL },
    Case { name: "PKCS#1", key: RSA, store: Store::Traditional, documented: Some("PKCS#1"), ..USUAL },
    Case { name: "PKCS#12", store: Store::Pkcs12(""), ..USUAL },
    Case { name: "PKCS#12 with RC2", key: RSA, store: Store::Pkcs12("-legacy"), ..USUAL },
    Case { name: "JKS", store: Store::Jks, ..USUAL },
    Case { name: "JKS with P-521", key: P521, store: Store::Jks, ..USUAL },
    Case { name: "DNS name", extensions: "subjectAltName=DNS:zk1.test.localhost", dials_by_name: true, settings: ONLY_DIALED, ..USUAL },
    Case { name: "wildcard", extensions: "subjectAltName=DNS:*.test.localhost", dials_by_name: true, settings: ONLY_DIALED, ..USUAL },
    Case { name: "partial wildcard", extensions: "subjectAltName=DNS:zk*.test.localhost", dials_by_name: true, settings: ONLY_DIALED, ..USUAL },
    Case { name: "wildcard for two labels", extensions: "subjectAltName=DNS:*.localhost", refused: [None, Some("not valid for the host")], dials_by_name: true, settings: ONLY_DIALED, ..USUAL },
    Case { name: "common name", common_name: HOST, extensions: "keyUsage=digitalSignature", dials_by_name: true, settings: ONLY_DIALED, ..USUAL },
    Case { name: "common name beside a DNS name", common_name: HOST, extensions: "subjectAltName=DNS:other", refused: [None, Some("not valid for the host")], dials_by_name: true, settings: ONLY_DIALED, ..USUAL },
    Case { name: "common name of version 1", common_name: HOST, extensions: "", dials_by_name: true, settings: ONLY_DIALED, ..USUAL },
    Case { name: "common name against constraints", common_name: HOST, extensions: "keyUsage=digitalSignature", ca_extensions: "basicConstraints=critical,CA:TRUE\nnameConstraints=permitted;DNS:example.org", refused: [None, Some("not valid for the host")], documented: Some("name constraints"), dials_by_name: true, settings: ONLY_DIALED, ..USUAL },
    Case { name: "address for a dialed name", refused: [None, Some("not valid for the host")], dials_by_name: true, settings: ONLY_DIALED, ..USUAL },
    Case { name: "address in the common name", common_name: "127.0.0.1", extensions: "keyUsage=digitalSignature", documented: Some("an address in the common name"), ..USUAL },
    Case { name: "another address", extensions: "subjectAltName=IP:127.0.0.2", refused: [None, Some("not valid for the host")], ..USUAL },
    Case { name: "another address, unverified", extensions: "subjectAltName=IP:127.0.0.2", settings: UNVERIFIED, ..USUAL },
    Case { name: "version 1 without a host", extensions: "", documented: Some("X.509 version 1"), ..USUAL },
    Case { name: "version 1, unverified", extensions: "", settings: UNVERIFIED, ..USUAL },
    Case { name: "version 1 under an intermediate", extensions: "", anchor: Anchor::RootAboveIntermediate, settings: UNVERIFIED, ..USUAL },
    Case { name: "marked as a CA", extensions: "subjectAltName=IP:127.0.0.1\nbasicConstraints=critical,CA:TRUE", ..USUAL },
    Case { name: "both usages", extensions: "subjectAltName=IP:127.0.0.1\nextendedKeyUsage=serverAuth,clientAuth", ..USUAL },
    Case { name: "any usage", extensions: "subjectAltName=IP:127.0.0.1\nextendedKeyUsage=anyExtendedKeyUsage", ..USUAL },
    Case { name: "server usage only", extensions: "subjectAltName=IP:127.0.0.1\nextendedKeyUsage=serverAuth", refused: both("may not be used by clients"), ..USUAL },
    Case { name: "key usage without signatures", extensions: "subjectAltName=IP:127.0.0.1\nkeyUsage=keyAgreement", documented: Some("key usage without signatures"), ..USUAL },
    Case { name: "critical policy", extensions: "subjectAltName=IP:127.0.0.1\ncertificatePolicies=critical,1.2.3.4", ..USUAL },
    Case { name: "unknown critical extension", extensions: "subjectAltName=IP:127.0.0.1\n1.2.3.4=critical,DER:0500", refused: both("UnsupportedCriticalExtension"), ..USUAL },
    Case { name: "expired", signature: "-days -1", refused: both("expired at"), ..USUAL },
    Case { name: "intermediate in the chain", anchor: Anchor::RootAboveIntermediate, ..USUAL },
    Case { name: "intermediate as the anchor", anchor: Anchor::Intermediate, ..USUAL },
    Case { name: "self-signed", anchor: Anchor::SelfSigned, ..USUAL },
    Case { name: "leaf as the anchor", anchor: Anchor::Leaf, documented: Some("without its issuer"), ..USUAL },
    Case { name: "two roots of one name", anchor: Anchor::TwoRootsOfOneName, ..USUAL },
    Case { name: "self-signed as a CA", anchor: Anchor::SelfSigned, extensions: "subjectAltName=IP:127.0.0.1\nbasicConstraints=critical,CA:TRUE", ..USUAL },
    Case { name: "root of version 1", ca_extensions: "", ..USUAL },
    Case { name: "another root of the same name", anchor: Anchor::Namesake, refused: both("was not signed by the CA"), ..USUAL },
    Case { name: "issued by a leaf of version 1", anchor: Anchor::RootAboveLeaf, refused: both("is refused"), ..USUAL },
    Case { name: "not revoked", revocation: Revocation::NotListed, ..USUAL },
    Case { name: "revoked", revocation: Revocation::Listed("leaf"), refused: both("is revoked"), documented: Some("ssl.crl.location"), ..USUAL },
    Case { name: "revoked, version 1", extensions: "", revocation: Revocation::Listed("leaf"), settings: UNVERIFIED, refused: both("is revoked"), documented: Some("ssl.crl.location"), ..USUAL },
    Case { name: "outdated revocation list", revocation: Revocation::Outdated, refused: both("revocation list expired"), documented: Some("ssl.crl.location"), ..USUAL },
    Case { name: "no revocation list of the issuer", anchor: Anchor::RootAboveIntermediate, revocation: Revocation::NotListed, refused: both("without a revocation list"), documented: Some("ssl.crl.location"), ..USUAL },
];
