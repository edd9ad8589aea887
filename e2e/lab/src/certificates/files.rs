//! Generates the key store and trust store for a case of the certificate matrix.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::cases::{Anchor, Case, HOST, Revocation, Store};
use super::pki::{CA, CertificateSpec, P256, Pki};

pub(super) const PASSWORD: &str = "changeit";

#[derive(Debug)]
pub(super) struct Files {
    pub(super) key_store: PathBuf,
    pub(super) has_password: bool,
    pub(super) trust_store: PathBuf,
    pub(super) revocations: Option<PathBuf>,
    /// A key store with the default certificate, which the server uses while a client presents the certificate under test.
    pub(super) usual_key_store: PathBuf,
    /// `openssl s_client` arguments that present the certificate of the case.
    pub(super) client_arguments: Vec<OsString>,
    /// Hosts file for Java, whose resolver does not resolve subdomains of `localhost`.
    pub(super) hosts: PathBuf,
}

impl Files {
    pub(super) fn make(directory: &Path, case: &Case) -> Result<Self> {
        let usual = Pki::new(&directory.join("usual"))?;
        usual.usual_authority()?;
        let pki = Pki::new(directory)?;
        let (chain, trusted) = certify(&pki, case)?;
        pki.join("chain.crt", &chain)?;
        match case.revocation {
            Revocation::Unchecked => {}
            Revocation::NotListed => pki.revoke(&[], "")?,
            Revocation::Listed(name) => pki.revoke(&[name], "")?,
            Revocation::Outdated => pki.revoke(
                &[],
                "-crl_lastupdate 20200101000000Z -crl_nextupdate 20200102000000Z",
            )?,
        }
        let machine = fs::read_to_string("/proc/sys/kernel/hostname")?;
        fs::write(
            pki.path("hosts"),
            format!("127.0.0.1 localhost {HOST} {machine}"),
        )?;
        let identity = [
            ("-cert", "leaf.crt"),
            ("-cert_chain", "middle.crt"),
            ("-key", "leaf.key"),
        ];
        let identity = identity
            .into_iter()
            .filter(|(option, _)| *option != "-cert_chain" || chain.len() > 1);
        Ok(Self {
            key_store: key_store(&pki, case.store)?,
            has_password: !matches!(case.store, Store::Pem | Store::Traditional),
            trust_store: pki.join("trust.pem", &trusted)?,
            revocations: (case.revocation != Revocation::Unchecked).then(|| pki.path("ca.crl")),
            usual_key_store: usual.usual_identity("server", [127, 0, 0, 1].into())?,
            client_arguments: identity
                .flat_map(|(option, name)| [option.into(), pki.path(name).into()])
                .collect(),
            hosts: pki.path("hosts"),
        })
    }
}

/// Issues the certificates of a case. Returns the file names of the certificate chain and of the trust store.
fn certify(pki: &Pki, case: &Case) -> Result<(Vec<&'static str>, Vec<&'static str>)> {
    let ca = CertificateSpec {
        common_name: "ca",
        key: case.ca_key,
        extensions: case.ca_extensions,
        issuer: None,
        signature: "",
    };
    pki.issue("ca", ca)?;
    let (issuer, chain, trusted): (_, &[&str], &[&str]) = match case.anchor {
        Anchor::Root => (Some("ca"), &["leaf.crt"], &["ca.crt"]),
        Anchor::RootAboveIntermediate | Anchor::RootAboveLeaf => {
            (Some("middle"), &["leaf.crt", "middle.crt"], &["ca.crt"])
        }
        Anchor::Intermediate => (Some("middle"), &["leaf.crt"], &["middle.crt"]),
        Anchor::SelfSigned => (None, &["leaf.crt"], &["leaf.crt"]),
        Anchor::Leaf => (Some("ca"), &["leaf.crt"], &["leaf.crt"]),
        Anchor::TwoRootsOfOneName => (Some("ca"), &["leaf.crt"], &["ca.crt", "namesake.crt"]),
        Anchor::Namesake => (Some("ca"), &["leaf.crt"], &["namesake.crt"]),
    };
    pki.issue("namesake", CertificateSpec { key: P256, ..ca })?;
    let extensions = if case.anchor == Anchor::RootAboveLeaf {
        ""
    } else {
        CA
    };
    pki.issue(
        "middle",
        CertificateSpec {
            common_name: "middle",
            key: P256,
            extensions,
            issuer: Some("ca"),
            signature: "",
        },
    )?;
    if case.key.contains("paramfile") {
        pki.run("openssl genpkey -genparam -algorithm DSA -pkeyopt pbits:2048 -out dsa")?;
    }
    let Case {
        common_name,
        key,
        extensions,
        signature,
        ..
    } = *case;
    pki.issue(
        "leaf",
        CertificateSpec {
            common_name,
            key,
            extensions,
            issuer,
            signature,
        },
    )?;
    Ok((chain.to_vec(), trusted.to_vec()))
}

fn key_store(pki: &Pki, store: Store) -> Result<PathBuf> {
    let export = |options: &str| {
        pki.run(&format!("openssl pkcs12 -export -in chain.crt -inkey leaf.key -passout pass:{PASSWORD} -out own.p12 {options}"))
    };
    match store {
        Store::Pem => return pki.join("own.pem", &["leaf.key", "chain.crt"]),
        Store::Traditional => pki.run("openssl pkey -traditional -in leaf.key -out own.key")?,
        Store::Encrypted(options) => pki.run(&format!(
            "openssl pkcs8 -topk8 -provider default -provider legacy -in leaf.key -passout pass:{PASSWORD} -out own.key {options}"
        ))?,
        Store::Pkcs12(options) => return export(options).map(|()| pki.path("own.p12")),
        Store::Jks => {
            export("")?;
            pki.run(&format!(
                "keytool -importkeystore -srckeystore own.p12 -srcstorepass {PASSWORD} -destkeystore own.jks \
                 -deststoretype JKS -deststorepass {PASSWORD}"
            ))?;
            return Ok(pki.path("own.jks"));
        }
    }
    pki.join("own.pem", &["own.key", "chain.crt"])
}
