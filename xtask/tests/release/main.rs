//! Builds a release, pushes it to a registry on loopback, and uses it as someone without a checkout would.
//!
//! The steps of a user are the shell scripts in this directory. The test needs root, on amd64.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "test code outside of a #[test] function"
)]

mod sbom;

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::{self, Layout, network};
use quorate_testkit::peers::{Process, ports, wait_for};
use quorate_testkit::progress::Progress;
use quorate_testkit::tools::package_root::PackageRoot;
use quorate_testkit::tools::{self, clients};
use xtask::release::VERSION;

const REGISTRY: &str = "bin/docker-registry";

/// A simulated user's machine, with the downloaded release files and command-line tools.
struct User {
    directory: PathBuf,
    registry: String,
    path: std::ffi::OsString,
}

impl User {
    fn new(directory: &Path, registry_port: u16, progress: &Progress) -> Result<Self> {
        let programs = [
            clients::helm(progress)?,
            tools::kubectl()?,
            tools::of_run("cosign")?,
            tools::of_run("crane")?,
        ];
        let path = programs
            .iter()
            .filter_map(|program| program.parent())
            .map(Path::to_owned);
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        Ok(Self {
            directory: directory.to_owned(),
            registry: format!("127.0.0.1:{registry_port}/zookeeper"),
            path: std::env::join_paths(path.chain(std::env::split_paths(&inherited)))?,
        })
    }

    fn run(&self, command: &mut Command) -> Result<()> {
        command.current_dir(&self.directory).env("PATH", &self.path);
        command.envs([
            ("REGISTRY", self.registry.as_str()),
            ("VERSION", VERSION),
            ("COSIGN_PASSWORD", ""),
        ]);
        command.env("CLIENT_PORT", ports::free()?.to_string());
        let status = command
            .status()
            .with_context(|| format!("cannot start {command:?}"))?;
        ensure!(status.success(), "{command:?} ended with {status}");
        Ok(())
    }
}

fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/release")
        .join(name)
}

fn bash(name: &str) -> Command {
    let mut command = Command::new("bash");
    command.arg(script(name));
    command
}

#[test]
fn published_release_verifies_and_installs_without_a_source_checkout() -> Result<()> {
    let progress = Progress::default();
    let scratch = tempfile::tempdir()?;
    let directory = scratch.path();
    let port = ports::free()?;
    let config = directory.join("registry.json");
    let settings = serde_json::json!({
        "version": "0.1",
        "storage": { "filesystem": { "rootdirectory": directory.join("registry") } },
        "http": { "addr": format!("127.0.0.1:{port}") },
    });
    fs::write(&config, settings.to_string())?;
    let registry = PackageRoot::bring("registry", &["docker-registry"], &[REGISTRY])?;
    let log = directory.join("registry.log");
    let _registry = Process::start(registry.command(REGISTRY).arg("serve").arg(&config), &log)?;
    wait_for("the registry", Duration::from_secs(30), || {
        Ok(TcpStream::connect(("127.0.0.1", port))?)
    })?;

    let user = User::new(directory, port, &progress)?;
    user.run(Command::new("cosign").arg("generate-key-pair"))?;
    let mut release = Command::new(env!("CARGO_BIN_EXE_xtask"));
    release.args([
        "release",
        "--plain-http",
        "--key",
        "cosign.key",
        "--out",
        "downloads",
    ]);
    user.run(release.args(["--registry", &user.registry]))?;

    user.run(&mut bash("verify.sh"))?;
    sbom::bills_name_the_crates_of_the_binaries(
        &directory.join("amd64"),
        &directory.join("downloads"),
    );
    user.run(&mut bash("arm64.sh"))?;
    user.run(
        Command::new("unshare")
            .args(["--mount", "--net", "bash"])
            .arg(script("deb.sh")),
    )?;
    user.run(bash("zookeeperd.sh").arg(format!("downloads/quorate_{VERSION}_amd64.deb")))?;

    // Start the cluster with the e2e binary, because the cluster runs a copy of its starter as the volume provisioner.
    let layout = Layout::new("release")?;
    let mut harness =
        Command::new(Path::new(env!("CARGO_BIN_EXE_xtask")).with_file_name("quorate-e2e"));
    harness
        .env_remove("KUBECONFIG")
        .args(["cluster", "--name", layout.name(), "up"]);
    let installed = user.run(&mut harness).and_then(|()| {
        // Each node has its own loopback interface, and needs the registry there.
        let program = registry.command(REGISTRY).get_program().to_owned();
        let mirrors = layout.nodes().into_iter().map(|node| {
            Process::start(
                network::command_inside(&node, &program)
                    .arg("serve")
                    .arg(&config),
                &log,
            )
        });
        let _mirrors = mirrors.collect::<Result<Vec<_>>>()?;
        user.run(bash("install.sh").env("KUBECONFIG", layout.kubeconfig()))
    });
    cluster::down(&progress, &layout)?;
    installed
}
