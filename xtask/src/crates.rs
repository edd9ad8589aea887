//! Reads the dependency graph of the workspace's crates, and draws it for `docs/ARCHITECTURE.md`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use quorate_testkit::docs::root;
use quorate_testkit::shell;
use serde::Deserialize;

#[derive(Deserialize)]
struct Metadata {
    workspace_root: PathBuf,
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    /// `None` unless this is a dependency of tests or of a build script.
    kind: Option<String>,
    /// `None` for a crate from a registry.
    path: Option<PathBuf>,
}

/// A crate of the workspace.
#[derive(Debug)]
pub struct Crate {
    /// The name of the package.
    pub name: String,
    /// The folders of the workspace's crates that it depends on, apart from those that only its tests use.
    pub dependencies: BTreeSet<String>,
}

/// The crates of the workspace, by their folders relative to the root.
#[derive(Debug)]
pub struct CrateGraph(pub BTreeMap<String, Crate>);

impl CrateGraph {
    /// Asks Cargo for the graph.
    ///
    /// # Errors
    /// Fails if Cargo fails, or if a crate lies outside the workspace's folder.
    pub fn read() -> Result<Self> {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["metadata", "--no-deps", "--format-version", "1"]);
        let metadata: Metadata = serde_json::from_str(&shell::run(cargo.current_dir(root()))?)?;
        let folder = |path: &Path| -> Result<String> {
            Ok(path
                .strip_prefix(&metadata.workspace_root)?
                .display()
                .to_string())
        };
        let mut crates = BTreeMap::new();
        for Package {
            name,
            manifest_path,
            dependencies,
        } in metadata.packages
        {
            let paths = dependencies
                .iter()
                .filter(|dependency| dependency.kind.is_none());
            let paths = paths.filter_map(|dependency| dependency.path.as_deref());
            let dependencies = paths.map(folder).collect::<Result<_>>()?;
            let own = folder(manifest_path.parent().context("a manifest has no folder")?)?;
            crates.insert(own, Crate { name, dependencies });
        }
        Ok(Self(crates))
    }

    fn direct(&self, folder: &str) -> impl Iterator<Item = &String> {
        self.0
            .get(folder)
            .into_iter()
            .flat_map(|found| &found.dependencies)
    }

    /// The length of the longest chain of dependencies below the crate in `folder`.
    fn height(&self, folder: &str) -> usize {
        self.direct(folder)
            .map(|below| self.height(below) + 1)
            .max()
            .unwrap_or(0)
    }

    fn depends_on(&self, folder: &str, other: &str) -> bool {
        self.direct(folder)
            .any(|below| below == other || self.depends_on(below, other))
    }

    /// Draws the transitive reduction of the graph, with each crate above its dependencies.
    #[must_use]
    pub fn diagram(&self) -> String {
        let short = |folder: &str| folder.trim_start_matches("server/").to_owned();
        let mut folders: Vec<&String> = self.0.keys().collect();
        folders.sort_by_cached_key(|folder| Reverse(self.height(folder)));
        let line = |folder: &String| {
            let is_implied = |below: &str| {
                self.direct(folder)
                    .any(|other| self.depends_on(other, below))
            };
            let nearest = self.direct(folder).filter(|below| !is_implied(below));
            match nearest
                .map(|below| short(below))
                .collect::<Vec<_>>()
                .join(", ")
            {
                nearest if nearest.is_empty() => format!("{}\n", short(folder)),
                nearest => format!("{:19}--> {nearest}\n", short(folder)),
            }
        };
        folders.into_iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn architecture_page_shows_the_current_dependency_graph() {
        let page = std::fs::read_to_string(root().join("docs/ARCHITECTURE.md")).unwrap();
        let diagram = format!("```\n{}```", CrateGraph::read().unwrap().diagram());
        assert!(
            page.contains(&diagram),
            "docs/ARCHITECTURE.md lacks this:\n{diagram}"
        );
    }

    /// A feature that only a dev-dependency enables would make `cargo test` compile that crate and its users again.
    #[test]
    fn cargo_run_and_cargo_test_enable_the_same_features_for_the_server() {
        let server_tree = |edges: &str| -> BTreeSet<String> {
            let mut cargo = Command::new(env!("CARGO"));
            cargo.args(["tree", "--locked", "--workspace", "--edges", edges]);
            cargo.args(["--prefix", "none", "--format", "{p} [{f}]", "--no-dedupe"]);
            let trees = shell::run(cargo.current_dir(root())).unwrap();
            let is_server = |tree: &&str| tree.starts_with("quorate-server ");
            let tree = trees.split("\n\n").find(is_server).unwrap();
            tree.lines().map(str::to_owned).collect()
        };
        let (run, test) = (server_tree("normal,build"), server_tree("normal,build,dev"));
        let rebuilt: Vec<_> = run.difference(&test).collect();
        assert!(rebuilt.is_empty(), "{rebuilt:#?}");
    }

    #[test]
    fn crates_are_named_after_their_folders_and_zk_crates_depend_only_on_each_other() {
        let CrateGraph(crates) = CrateGraph::read().unwrap();
        let programs = ["quorate-server", "kubectl-quorate", "xtask"];
        for (folder, Crate { name, dependencies }) in &crates {
            let last = folder.rsplit('/').next().unwrap();
            if *name == format!("zk-{last}") {
                for below in dependencies {
                    assert!(crates[below].name.starts_with("zk-"), "{name} uses {below}");
                }
            } else if !programs.contains(&name.as_str()) {
                assert_eq!(*name, format!("quorate-{last}"));
            }
        }
    }
}
