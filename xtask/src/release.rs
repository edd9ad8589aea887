//! Builds a release: images, charts, binaries, Debian packages and manifests, with checksums and signatures.
//!
//! Images and charts are pushed to an OCI registry. The other artifacts are written to a directory, to be published as
//! downloads.

mod binaries;
mod charts;
mod compile;
mod deb;
mod images;
mod krew;
mod signer;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use quorate_testkit::progress::Progress;
use quorate_testkit::tools::clients;

use self::compile::{ARCHITECTURES, Architecture, Binaries};
use self::images::Registry;
use self::signer::Signer;
use crate::drop_in::{Base, FLAVORS};
use crate::sbom;

/// The version being released, which is the workspace's package version.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

const SERVER: &str = "quorate";
const OPERATOR: &str = "quorate-operator";
const PLUGIN: &str = "kubectl-quorate";

/// Options of the `release` subcommand.
#[derive(Debug, clap::Args)]
pub struct Release {
    /// Registry to push images and charts to, such as registry.example.com/zookeeper. Log in with `docker login` first.
    #[arg(long)]
    registry: String,
    /// Registry to push the charts to, instead of REGISTRY/charts. Required if the images go to Docker Hub.
    #[arg(long, value_name = "REGISTRY")]
    chart_registry: Option<String>,
    /// Connect to the registry over plain HTTP, without TLS.
    #[arg(long)]
    plain_http: bool,
    /// Output directory for the downloads; must be new, empty or a previous release.
    #[arg(long, value_name = "DIRECTORY")]
    out: PathBuf,
    /// Sign with this cosign key, without a transparency log. By default, cosign signs keyless through Sigstore.
    #[arg(long, env = "COSIGN_KEY")]
    key: Option<String>,
    /// The URL under which the downloads will be published, for the krew manifest.
    #[arg(long, value_name = "URL")]
    download_url: Option<String>,
}

impl Release {
    /// Builds, pushes and signs the release. Nothing is pushed before everything is built.
    ///
    /// # Errors
    /// Fails if a required tool is missing, which is checked before compiling, or if any step fails.
    pub fn run(&self, progress: &Progress) -> Result<()> {
        let chart_prefix = images::chart_prefix(&self.registry, self.chart_registry.as_deref())?;
        let chart_registry = Registry::new(&chart_prefix, self.plain_http)?;
        let registry = Registry::new(&self.registry, self.plain_http)?;
        let signer = Signer::new(self.key.as_deref(), self.plain_http)?;
        let helm = clients::helm(progress)?;
        ARCHITECTURES
            .iter()
            .try_for_each(Architecture::check_tools)?;
        let out = &self.out;
        prepare_output_directory(out)?;
        charts::dry_run(&helm)?;

        let built = ARCHITECTURES.iter().map(|target| target.compile(progress));
        let built = built.collect::<Result<Vec<Binaries>>>()?;
        progress.say("writing binaries and packages");
        for binaries in &built {
            binaries::write(&[binaries.path(SERVER), binaries.path(PLUGIN)], out)?;
            deb::write(binaries, out)?;
        }
        krew::write(&built, self.download_url.as_deref(), out)?;
        let (server_sbom, operator_sbom) = (sbom::write(SERVER, out)?, sbom::write(OPERATOR, out)?);
        sbom::write(PLUGIN, out)?;

        progress.say("building the images");
        let server = registry.stage(SERVER, &built)?;
        let operator = registry.stage(OPERATOR, &built)?;
        let drop_ins = registry.stage_drop_ins(&built)?;

        progress.say(format!("pushing to {} and signing", registry.prefix));
        // Sign each artifact before the next push, so that a failed push leaves no earlier artifact unsigned.
        let sign = |reference: String| signer.sign(&reference).map(|()| reference);
        let server = sign(registry.push_index(&server)?)?;
        let operator = sign(registry.push_index(&operator)?)?;
        let mut pushed = vec![server.clone(), operator.clone()];
        for chart in charts::package(&helm, &operator, &server, out)? {
            pushed.push(sign(chart.push(&helm, &chart_registry)?)?);
        }
        for image in &drop_ins {
            pushed.push(sign(registry.push_index(image)?)?);
        }
        fs::write(out.join("references.txt"), pushed.join("\n") + "\n")?;
        signer.attest(&server, &server_sbom)?;
        signer.attest(&operator, &operator_sbom)?;
        signer.sign_file(&binaries::write_checksums(out)?)?;
        println!("{}\n{}", pushed.join("\n"), out.display());
        Ok(())
    }
}

/// Creates `out`, or deletes a previous release from it, so that the checksums cover only the new release.
fn prepare_output_directory(out: &Path) -> Result<()> {
    fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
    let marker = out.join(".release");
    ensure!(
        marker.is_file() || out.read_dir()?.next().is_none(),
        "{} is neither empty nor a release; name another directory",
        out.display()
    );
    for entry in out.read_dir()? {
        fs::remove_file(entry?.path())?;
    }
    Ok(fs::write(marker, "")?)
}

/// Options of the `images` subcommand, which builds images for the host architecture.
#[derive(Debug, clap::Args)]
pub struct Images {
    /// Output directory for the image archives, which `docker load` can import.
    #[arg(long, value_name = "DIRECTORY")]
    out: PathBuf,
    /// Push the images to this registry, such as registry.example.com/zookeeper. Log in with `docker login` first.
    #[arg(long, value_name = "REGISTRY")]
    push: Option<String>,
    /// Connect to the registry over plain HTTP, without TLS.
    #[arg(long, requires = "push")]
    plain_http: bool,
    /// Build the drop-in replacements for other ZooKeeper images, instead of the server and operator images.
    #[arg(long)]
    drop_in: bool,
}

impl Images {
    /// Writes the image archives, pushes them if `--push` is set, and prints their locations.
    ///
    /// # Errors
    /// Fails if the build fails or the registry rejects an image.
    pub fn run(&self, progress: &Progress) -> Result<()> {
        let registry = self
            .push
            .as_deref()
            .map(|to| Registry::new(to, self.plain_http));
        let registry = registry.transpose()?;
        let binaries = Architecture::host()?.compile(progress)?;
        fs::create_dir_all(&self.out)?;
        // Without `--push`, use the charts' default registry name, so that archives imported directly on the nodes
        // match the charts.
        let prefix = registry.as_ref().map_or("quorate.dev", |to| &to.prefix);
        let publish = |name: &str, write: &dyn Fn(&str, &Path) -> Result<()>| {
            let reference = format!("{prefix}/{name}:{VERSION}");
            let archive = self.out.join(format!("{name}.tar"));
            write(&reference, &archive)?;
            match &registry {
                Some(registry) => println!("{}", registry.push(&archive, &reference)?),
                None => println!("{}", archive.display()),
            }
            Ok(())
        };
        if self.drop_in {
            let base = Base::new(&binaries.path(SERVER), None)?;
            return FLAVORS.iter().try_for_each(|flavor| {
                publish(flavor.name, &|reference, out| {
                    base.write(flavor, reference, out)
                })
            });
        }
        [SERVER, OPERATOR].into_iter().try_for_each(|name| {
            publish(name, &|reference, out| {
                images::write(name, &binaries, reference, out)
            })
        })
    }
}

/// Builds the static kubectl plugin for the host architecture, and writes it to `out` with its checksum.
///
/// # Errors
/// Fails if the build fails or a file cannot be written.
pub fn plugin(progress: &Progress, out: &Path) -> Result<()> {
    let built = Architecture::host()?.compile(progress)?;
    binaries::write(&[built.path(PLUGIN)], out)?;
    binaries::write_checksums(out)?;
    println!("{}", out.display());
    Ok(())
}
