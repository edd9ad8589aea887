//! Builds the patched copy of the simulator and its dependencies, in `sim-bugs/` of cargo's target directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::patch::{SWITCH_VARIABLE, patched_files};
use super::rule::Rule;

/// The directories below `server/` that are copied.
const CRATES: [&str; 5] = ["wire", "core", "storage", "disk-executor", "sim"];

/// Returns the directory `server/` of the checkout that this binary was built from.
pub(super) fn server_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// A cargo workspace with the patched sources. It has its own target directory, so that no other job can pick up a
/// patched build.
#[derive(Debug)]
pub(super) struct Workspace {
    dir: PathBuf,
}

impl Workspace {
    /// Copies the sources, applies all `rules`, and builds the simulator.
    pub(super) fn build(rules: &[Rule]) -> Result<Self> {
        let exe = std::env::current_exe()?;
        let target = exe
            .ancestors()
            .nth(2)
            .context("run this binary from cargo's target directory")?;
        let workspace = Self {
            dir: target.join("sim-bugs"),
        };
        let copied = workspace.write_sources(rules);
        copied.with_context(|| {
            format!(
                "cannot write the patched sources to {}",
                workspace.dir.display()
            )
        })?;
        println!(
            "building the patched simulator in {}",
            workspace.dir.display()
        );
        let status = workspace.cargo("build", "").args(["-p", "zk-sim"]).status();
        let is_built = status.context("cannot run cargo")?.success();
        ensure!(
            is_built,
            "the patched sources do not compile; update the rules in server/sim/bugs"
        );
        Ok(workspace)
    }

    /// Returns a command that runs the patched simulator with `bug` turned on, or with no bug if it is empty.
    pub(super) fn simulator(&self, bug: &str) -> Command {
        let mut command = Command::new(self.dir.join("target/sim/quorate-sim"));
        command.env(SWITCH_VARIABLE, bug);
        command
    }

    /// Returns a cargo command for this workspace. Tests run with `bug` turned on.
    pub(super) fn cargo(&self, subcommand: &str, bug: &str) -> Command {
        let mut command = Command::new("cargo");
        command.current_dir(&self.dir).args([
            subcommand,
            "--quiet",
            "--profile",
            "sim",
            "--target-dir",
            "target",
        ]);
        command
            .env("QUORATE_SIM_PATCHED", "1")
            .env(SWITCH_VARIABLE, bug);
        command
    }

    /// Updates the copy. Unchanged files keep their modification time, so that cargo does not rebuild them.
    fn write_sources(&self, rules: &[Rule]) -> Result<()> {
        let (server, copy) = (server_dir(), self.dir.join("server"));
        let mut files = BTreeMap::new();
        for name in CRATES {
            for path in files_below(&server.join(name))? {
                files.insert(copy.join(path.strip_prefix(&server)?), fs::read(&path)?);
            }
        }
        for (file, text) in patched_files(&server, rules)? {
            // Silence lints about the generated code, such as needless parentheses.
            files.insert(
                copy.join(file),
                format!("#![allow(warnings)] {text}").into_bytes(),
            );
        }
        let root = server.join("..");
        for name in ["Cargo.lock", "rust-toolchain.toml"] {
            files.insert(self.dir.join(name), fs::read(root.join(name))?);
        }
        let manifest = with_copied_members(&fs::read_to_string(root.join("Cargo.toml"))?)?;
        files.insert(self.dir.join("Cargo.toml"), manifest.into_bytes());
        fs::create_dir_all(&copy)?;
        for stale in files_below(&copy)?
            .iter()
            .filter(|path| !files.contains_key(*path))
        {
            fs::remove_file(stale)?;
        }
        for (path, content) in files {
            if !fs::read(&path).is_ok_and(|old| old == content) {
                fs::create_dir_all(path.parent().unwrap_or(&copy))?;
                fs::write(path, content)?;
            }
        }
        Ok(())
    }
}

/// Replaces the members in the workspace's manifest by the copied crates.
fn with_copied_members(manifest: &str) -> Result<String> {
    let members = manifest.split_once("\nmembers = [");
    let parts = members.and_then(|(head, rest)| Some((head, rest.split_once(']')?.1)));
    let (head, tail) = parts.context("Cargo.toml lists no members")?;
    Ok(format!(
        "{head}\nmembers = {:?}{tail}",
        CRATES.map(|name| format!("server/{name}"))
    ))
}

/// Lists the files below `dir`, recursively.
fn files_below(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        match path.is_dir() {
            true => files.extend(files_below(&path)?),
            false => files.push(path),
        }
    }
    Ok(files)
}
