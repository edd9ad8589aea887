//! Builds container images and pushes them with crane.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail, ensure};
use quorate_testkit::shell;
use quorate_testkit::tools;
use tempfile::NamedTempFile;

use super::compile::Binaries;
use super::{OPERATOR, SERVER, VERSION};
use crate::drop_in::{Base, FLAVORS, Flavor};
use crate::image;

/// The host names of Docker Hub.
const DOCKER_HUB: [&str; 4] = [
    "docker.io",
    "index.docker.io",
    "registry-1.docker.io",
    "registry.hub.docker.com",
];

/// Writes the image of the binary `name` as an archive.
pub(super) fn write(name: &str, binaries: &Binaries, reference: &str, out: &Path) -> Result<()> {
    let binary = binaries.path(name);
    super::binaries::read_static(&binary)?;
    match name {
        SERVER => image::write_server(&binary, reference, out),
        OPERATOR => image::write_operator(&binary, reference, out),
        _ => bail!("{name} has no image"),
    }
}

/// A multi-architecture image that is built but not yet pushed.
#[derive(Debug)]
pub(super) struct StagedImage {
    repository: String,
    /// The tagged reference and the archive of each architecture.
    archives: Vec<(String, NamedTempFile)>,
}

/// An OCI registry to push images and charts to.
#[derive(Debug)]
pub(super) struct Registry {
    /// Registry host and repository path prefix, without a trailing slash.
    pub(super) prefix: String,
    pub(super) plain_http: bool,
    crane: PathBuf,
}

/// Validates a registry prefix of the form `HOST[:PORT][/PATH]`. The host is required, because the tools would
/// otherwise push to Docker Hub.
fn prefix(text: &str) -> Result<&str> {
    let text = text.trim_end_matches('/');
    let (host, path) = text.split_once('/').unwrap_or((text, ""));
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-/".contains(c);
    let is_host = (host.contains(['.', ':']) || host == "localhost") && !host.ends_with(':');
    ensure!(
        is_host && host.chars().all(|c| is_plain(c) || c == ':') && path.chars().all(is_plain),
        "{text:?} is no registry; write HOST/PATH in lower case without a scheme, such as registry.example.com/zookeeper"
    );
    ensure!(
        !is_docker_hub(text) || !(path.is_empty() || path.contains('/')),
        "{text:?} is no namespace on Docker Hub, which has no nested repositories; write docker.io/NAMESPACE"
    );
    Ok(text)
}

fn is_docker_hub(prefix: &str) -> bool {
    let host = prefix.split_once('/').map_or(prefix, |(host, _)| host);
    DOCKER_HUB.contains(&host)
}

/// Returns the prefix of the charts of a release whose images go to `images`: `chosen`, or else `IMAGES/charts`.
pub(super) fn chart_prefix(images: &str, chosen: Option<&str>) -> Result<String> {
    let images = prefix(images)?;
    let Some(chosen) = chosen else {
        ensure!(
            !is_docker_hub(images),
            "Docker Hub has no nested repositories such as {images}/charts/{OPERATOR}; \
             name another namespace or registry for the charts with --chart-registry"
        );
        return Ok(format!("{images}/charts"));
    };
    let charts = prefix(chosen)?;
    let is_same_namespace = is_docker_hub(images)
        && is_docker_hub(charts)
        && images.rsplit('/').next() == charts.rsplit('/').next();
    ensure!(
        charts != images && !is_same_namespace,
        "--chart-registry must differ from --registry, or the chart {OPERATOR} would replace the image of that name"
    );
    Ok(charts.to_owned())
}

impl Registry {
    pub(super) fn new(name: &str, plain_http: bool) -> Result<Self> {
        Ok(Self {
            prefix: prefix(name)?.to_owned(),
            plain_http,
            crane: tools::of_run("crane")?,
        })
    }

    fn crane(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.crane);
        command
            .args(words)
            .args(self.plain_http.then_some("--insecure"));
        command
    }

    /// Resolves a tag to `REPOSITORY@DIGEST`.
    pub(super) fn resolve(&self, repository: &str, tag: &str) -> Result<String> {
        let digest = shell::run(&mut self.crane(&["digest", &format!("{repository}:{tag}")]))?;
        Ok(format!("{repository}@{}", digest.trim()))
    }

    /// Pushes an archive, and returns its reference by digest.
    pub(super) fn push(&self, archive: &Path, reference: &str) -> Result<String> {
        let pushed = shell::run(self.crane(&["push"]).arg(archive).arg(reference))?;
        Ok(pushed.trim().to_owned())
    }

    /// Writes a binary's image for each architecture.
    pub(super) fn stage(&self, name: &str, built: &[Binaries]) -> Result<StagedImage> {
        let each = built.iter().map(|binaries| (binaries, binaries));
        self.stage_each(name, each, |binaries, reference, out| {
            write(name, binaries, reference, out)
        })
    }

    /// Writes each replacement for a third-party ZooKeeper image, for all architectures.
    pub(super) fn stage_drop_ins(&self, built: &[Binaries]) -> Result<Vec<StagedImage>> {
        let bases = built
            .iter()
            .map(|binaries| Base::new(&binaries.path(SERVER), None));
        let bases = bases.collect::<Result<Vec<Base>>>()?;
        let stage = |flavor: &Flavor| {
            self.stage_each(
                flavor.name,
                built.iter().zip(&bases),
                |base, reference, out| base.write(flavor, reference, out),
            )
        };
        FLAVORS.iter().map(stage).collect()
    }

    fn stage_each<'a, T>(
        &self,
        name: &str,
        each: impl Iterator<Item = (&'a Binaries, T)>,
        write: impl Fn(T, &str, &Path) -> Result<()>,
    ) -> Result<StagedImage> {
        let repository = format!("{}/{name}", self.prefix);
        let mut archives = Vec::new();
        for (binaries, source) in each {
            let reference = format!("{repository}:{VERSION}-{}", binaries.architecture.name);
            let archive = NamedTempFile::new()?;
            write(source, &reference, archive.path())?;
            archives.push((reference, archive));
        }
        Ok(StagedImage {
            repository,
            archives,
        })
    }

    /// Pushes the image of each architecture and a multi-architecture index. Returns the index's reference by digest.
    pub(super) fn push_index(&self, image: &StagedImage) -> Result<String> {
        let tag = format!("{}:{VERSION}", image.repository);
        let mut index = self.crane(&["index", "append", "--docker-empty-base", "--tag", &tag]);
        for (reference, archive) in &image.archives {
            index.args(["--manifest", &self.push(archive.path(), reference)?]);
        }
        shell::run(&mut index)?;
        self.resolve(&image.repository, VERSION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_prefix_without_a_host_or_with_a_scheme_tag_or_uppercase_is_rejected() {
        for good in ["registry.example.com/zookeeper", "localhost:5000"] {
            assert_eq!(prefix(&format!("{good}/")).unwrap(), good);
        }
        for bad in [
            "",
            "zookeeper",
            "oci://example.com/a",
            "example.com/Team",
            "example.com/a:1",
            "docker.io",
            "docker.io/team/zookeeper",
        ] {
            assert!(prefix(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn chart_registry_defaults_to_a_subpath_except_on_docker_hub() {
        let default = chart_prefix("example.com/zk/", None).unwrap();
        assert_eq!(default, "example.com/zk/charts");
        for charts in ["docker.io/teamcharts", "example.com/team"] {
            assert_eq!(
                chart_prefix("docker.io/team", Some(charts)).unwrap(),
                charts
            );
        }
        for (images, charts) in [
            ("docker.io/team", None),
            ("docker.io/team", Some("index.docker.io/team")),
            ("example.com/zk", Some("example.com/zk/")),
        ] {
            let error = chart_prefix(images, charts).unwrap_err().to_string();
            assert!(error.contains("--chart-registry"), "{error}");
        }
    }
}
