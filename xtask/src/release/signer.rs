//! Signs release artifacts with cosign, using either a key or Sigstore's keyless flow.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use quorate_testkit::shell;
use quorate_testkit::tools;

/// The cosign binary and its signing options.
#[derive(Debug)]
pub(super) struct Signer {
    cosign: PathBuf,
    key: Option<String>,
    plain_http: bool,
}

impl Signer {
    /// Creates a signer, and checks that cosign can read `key` if one is given.
    pub(super) fn new(key: Option<&str>, plain_http: bool) -> Result<Self> {
        let cosign = tools::of_run("cosign")?;
        if let Some(key) = key {
            shell::call(&cosign, &["public-key", "--key", key])
                .context("cannot read --key; its password belongs in COSIGN_PASSWORD")?;
        }
        let key = key.map(str::to_owned);
        Ok(Self {
            cosign,
            key,
            plain_http,
        })
    }

    /// Signs an artifact in a registry. For an image index, also signs every image in it.
    pub(super) fn sign(&self, reference: &str) -> Result<()> {
        run(self.in_registry("sign").args(["--recursive", reference]))
    }

    /// Attaches a bill of materials to an image, as a signed attestation.
    pub(super) fn attest(&self, reference: &str, sbom: &Path) -> Result<()> {
        let mut command = self.in_registry("attest");
        run(command
            .args(["--type", "cyclonedx", "--predicate"])
            .arg(sbom)
            .arg(reference))
    }

    /// Writes the signature of a file to `FILE.bundle`.
    pub(super) fn sign_file(&self, file: &Path) -> Result<()> {
        let bundle = file.with_added_extension("bundle");
        run(self
            .command("sign-blob")
            .arg("--bundle")
            .arg(bundle)
            .arg(file))
    }

    fn in_registry(&self, verb: &str) -> Command {
        let mut command = self.command(verb);
        command.args(self.plain_http.then_some("--allow-http-registry"));
        command
    }

    fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(&self.cosign);
        // Use the defaults of cosign 2, so that cosign 3 writes the same formats.
        command.args([
            verb,
            "--yes",
            "--use-signing-config=false",
            "--new-bundle-format=false",
        ]);
        if let Some(key) = &self.key {
            command.args(["--key", key, "--tlog-upload=false"]);
        }
        command
    }
}

/// Runs cosign attached to the terminal, because keyless signing prompts for a login.
fn run(command: &mut Command) -> Result<()> {
    let status = command
        .stdout(std::io::stderr())
        .status()
        .context("cannot start cosign")?;
    ensure!(status.success(), "cosign ended with {status}");
    Ok(())
}
