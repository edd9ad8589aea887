//! A test PKI: generates keys, certificates and revocation lists with the `openssl` command, as users do.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use quorate_testkit::shell;

/// `openssl genpkey` arguments for the default key type, EC P-256.
pub(super) const P256: &str = "-algorithm EC -pkeyopt ec_paramgen_curve:P-256";

/// X.509 extensions of a CA certificate.
pub(super) const CA: &str = "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign";

/// A directory with files `NAME.key` and `NAME.crt`.
#[derive(Debug)]
pub(crate) struct Pki(PathBuf);

/// Parameters of a certificate to issue.
#[derive(Debug, Clone, Copy)]
pub(super) struct CertificateSpec<'a> {
    pub(super) common_name: &'a str,
    /// Arguments of `openssl genpkey`.
    pub(super) key: &'a str,
    /// Lines of an extension file. Without any, OpenSSL before 3.2 makes X.509 version 1.
    pub(super) extensions: &'a str,
    /// The `NAME` of the issuer's `NAME.crt` and `NAME.key`, or `None` for a self-signed certificate.
    pub(super) issuer: Option<&'a str>,
    /// Additional `openssl x509` arguments, such as the signature digest.
    pub(super) signature: &'a str,
}

impl Pki {
    pub(crate) fn new(directory: &Path) -> Result<Self> {
        fs::create_dir_all(directory)?;
        Ok(Self(directory.to_owned()))
    }

    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.0.join(file)
    }

    /// Runs a command line in the PKI's directory. Arguments are split at whitespace, without quoting.
    pub(super) fn run(&self, line: &str) -> Result<()> {
        let (program, arguments) = line.split_once(' ').unwrap_or((line, ""));
        shell::run(
            Command::new(program)
                .args(arguments.split_whitespace())
                .current_dir(&self.0),
        )
        .map(drop)
    }

    pub(super) fn issue(&self, name: &str, order: CertificateSpec<'_>) -> Result<()> {
        let CertificateSpec {
            common_name,
            key,
            extensions,
            issuer,
            signature,
        } = order;
        self.run(&format!("openssl genpkey {key} -out {name}.key"))?;
        self.run(&format!(
            "openssl req -new -key {name}.key -subj /CN={common_name} -out {name}.csr"
        ))?;
        let mut line =
            format!("openssl x509 -req -in {name}.csr -out {name}.crt -days 2 {signature}");
        line += &issuer.map_or(format!(" -key {name}.key"), |ca| {
            format!(" -CA {ca}.crt -CAkey {ca}.key")
        });
        if !extensions.is_empty() {
            fs::write(self.path("extensions"), extensions)?;
            line += " -extfile extensions";
        }
        self.run(&line)
    }

    /// Concatenates the files `parts` into the file `name`, and returns its path.
    pub(super) fn join(&self, name: &str, parts: &[&str]) -> Result<PathBuf> {
        let texts = parts.iter().map(|part| fs::read_to_string(self.path(part)));
        fs::write(self.path(name), texts.collect::<Result<String, _>>()?)?;
        Ok(self.path(name))
    }

    /// Writes the revocation list `ca.crl`, in which the default CA revokes `NAME.crt` for each of `names`.
    /// `more` has additional `openssl ca` arguments.
    pub(super) fn revoke(&self, names: &[&str], more: &str) -> Result<()> {
        fs::write(self.path("index"), "")?;
        fs::write(self.path("number"), "01")?;
        let config = "[ca]\ndefault_ca=a\n[a]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\ndefault_crl_days=2\n";
        fs::write(self.path("ca.cnf"), config)?;
        let ca = "openssl ca -config ca.cnf -keyfile ca.key -cert ca.crt";
        names
            .iter()
            .try_for_each(|name| self.run(&format!("{ca} -revoke {name}.crt")))?;
        self.run(&format!("{ca} -gencrl -out ca.crl {more}"))
    }

    /// Creates the default CA, and returns the path of a trust store that contains it.
    pub(crate) fn usual_authority(&self) -> Result<PathBuf> {
        self.issue(
            "ca",
            CertificateSpec {
                common_name: "ca",
                key: P256,
                extensions: CA,
                issuer: None,
                signature: "",
            },
        )?;
        self.join("trust.pem", &["ca.crt"])
    }

    /// Issues a certificate for `address` from the default CA, and returns the path of its key store.
    pub(crate) fn usual_identity(&self, name: &str, address: IpAddr) -> Result<PathBuf> {
        let extensions = &format!("subjectAltName=IP:{address}");
        self.issue(
            name,
            CertificateSpec {
                common_name: name,
                key: P256,
                extensions,
                issuer: Some("ca"),
                signature: "",
            },
        )?;
        self.join(
            &format!("{name}.pem"),
            &[&format!("{name}.key"), &format!("{name}.crt")],
        )
    }
}
