//! Checks the manifests in `examples/` against the CRD's schema and rules. The operator's unit tests validate them too.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::CheckContext;
use super::validation::set;
use crate::repository_file;

pub(super) fn are_accepted(context: &CheckContext<'_>) -> Result<String> {
    let mut accepted = 0;
    for entry in std::fs::read_dir(repository_file("examples"))? {
        let file = entry?.path();
        if file.is_file() && !file.ends_with("compose.yaml") {
            let create = ["create", "--dry-run=server", "--validate=strict"];
            let file = format!("--filename={}", file.display());
            let words = [&create[..], &["--namespace=kube-public", &file]].concat();
            context.zke.kubectl.run(&words)?;
            accepted += 1;
        }
    }
    ensure!(accepted > 10, "only {accepted} examples were found");
    Ok(format!("{accepted} manifests"))
}

/// Returns the README's `ZkEnsemble`, which a new user applies first, under another name.
pub(super) fn readme_manifest(name: &str) -> Result<Value> {
    let readme = std::fs::read_to_string(repository_file("README.md"))?;
    let mut blocks = readme
        .split("```")
        .filter_map(|block| block.strip_prefix("yaml\n"));
    let block = blocks.find(|block| block.contains("kind: ZkEnsemble"));
    let mut manifest: Value = serde_saphyr::from_str(block.context("the README has no manifest")?)?;
    set(&mut manifest, "/metadata/name", json!(name))?;
    Ok(manifest)
}
