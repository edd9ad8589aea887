//! Uninstalls the operator's chart, installs the previous version, upgrades it and changes its values, all under load.
//! No server may restart.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use quorate_testkit::shell;
use serde_json::json;
use tempfile::TempDir;

use super::spec_changes::under_load;
use super::{CheckContext, READY_LIMIT};
use crate::install::{CHART, again, remove, test, upgrade, values};
use crate::repository_file;

/// Maximum number of commits to search for the previous chart version.
const COMMITS_MAX: &str = "200";

/// Upgrades the operator's chart from its previous version. Both versions use the current images, so only the rendered objects
/// differ.
pub(super) fn chart_is_upgraded(context: &CheckContext<'_>) -> Result<String> {
    let kubectl = context.zke.kubectl;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let place = TempDir::new()?;
    let images = place.path().join("images.json");
    std::fs::write(&images, values(kubectl)?.to_string())?;
    let (version, before) = chart_before(place.path())?;
    let instances = context.zke.instances()?;
    let figures = under_load(context, "/releases", || {
        remove(kubectl)?;
        again(kubectl, &before, &images, &json!({}))?;
        context.zke.wait_ready(context.progress, READY_LIMIT)?;
        let present = repository_file(CHART);
        upgrade(kubectl, &present)?;
        test(kubectl)?;
        let other = json!({ "replicas": 1, "log": { "filter": "debug" } });
        again(kubectl, &present, &images, &other)?;
        again(kubectl, &present, &images, &json!({}))?;
        remove(kubectl)?;
        again(kubectl, &present, &images, &json!({}))?;
        test(kubectl)?;
        context.zke.wait_ready(context.progress, READY_LIMIT)
    })?;
    let now = context.zke.instances()?;
    ensure!(
        now == instances,
        "servers were restarted: {instances:?}, {now:?}"
    );
    Ok(format!(
        "uninstalled, installed as {version}, upgraded, changed, changed back, uninstalled, installed: no server \
         was restarted; {figures}"
    ))
}

/// Extracts the previous version of the chart from Git into `directory`. Returns that version and the chart's path.
fn chart_before(directory: &Path) -> Result<(String, PathBuf)> {
    let repository = repository_file("");
    let git =
        |words: &[&str]| shell::run(Command::new("git").arg("-C").arg(&repository).args(words));
    let file = format!("{CHART}/Chart.yaml");
    let present = version_in(&std::fs::read_to_string(repository_file(&file))?)?;
    let commits = git(&[
        "log",
        "--format=%H",
        "--max-count",
        COMMITS_MAX,
        "--",
        &file,
    ])?;
    for commit in commits.lines() {
        let version = version_in(&git(&["show", &format!("{commit}:{file}")])?)?;
        if version != present {
            let archive = directory.join("before.tar");
            let archive_word = archive.to_string_lossy();
            git(&["archive", "--output", &archive_word, commit, CHART])?;
            tar::Archive::new(std::fs::File::open(&archive)?).unpack(directory)?;
            return Ok((version, directory.join(CHART)));
        }
    }
    anyhow::bail!(
        "no commit has another version of {CHART} than {present}; is this a shallow clone?"
    )
}

fn version_in(chart: &str) -> Result<String> {
    let line = chart.lines().find_map(|line| line.strip_prefix("version:"));
    Ok(line.context("a chart without a version")?.trim().to_owned())
}
