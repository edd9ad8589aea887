//! Uninstalls the operator's chart, installs the previous version, upgrades it and changes its values, all under load.
//! No server may restart.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::backups::{delete, on_volume, with_volume};
use super::spec_changes::under_load;
use super::{CheckContext, READY_LIMIT, as_before};
use crate::kube::install::{CHART, again, remove, test, upgrade, values};
use crate::kube::zke::Zke;
use crate::kube::{OPERATOR_NAMESPACE, images, repository_file};
use crate::peers::wait_for;
use crate::shell;

/// Maximum number of commits to search for the previous chart version.
const COMMITS_MAX: &str = "200";

/// The images of both versions are those that are on the cluster: what differs is all that Helm writes.
pub(super) fn chart_is_upgraded(bench: &CheckContext<'_>) -> Result<String> {
    let kubectl = bench.zke.kubectl;
    bench.zke.wait_ready(bench.progress, READY_LIMIT)?;
    let place = TempDir::new()?;
    let images = place.path().join("images.json");
    std::fs::write(&images, values(kubectl)?.to_string())?;
    let (version, before) = chart_before(place.path())?;
    let instances = bench.zke.instances()?;
    let figures = under_load(bench, "/releases", || {
        remove(kubectl)?;
        again(kubectl, &before, &images, &json!({}))?;
        bench.zke.wait_ready(bench.progress, READY_LIMIT)?;
        let present = repository_file(CHART);
        upgrade(kubectl, &present)?;
        test(kubectl)?;
        let other = json!({ "replicas": 1, "log": { "filter": "debug" } });
        again(kubectl, &present, &images, &other)?;
        again(kubectl, &present, &images, &json!({}))?;
        remove(kubectl)?;
        again(kubectl, &present, &images, &json!({}))?;
        test(kubectl)?;
        bench.zke.wait_ready(bench.progress, READY_LIMIT)
    })?;
    let now = bench.zke.instances()?;
    ensure!(
        now == instances,
        "servers were restarted: {instances:?}, {now:?}"
    );
    Ok(format!(
        "uninstalled, installed as {version}, upgraded, changed, changed back, uninstalled, installed: no server \
         was restarted; {figures}"
    ))
}

/// The released operator creates ensembles. The current one takes them over, first under the released CRD and then
/// under its own, and changes neither their specs nor their pods.
pub(super) fn released_operator_is_upgraded(bench: &CheckContext<'_>) -> Result<String> {
    let kubectl = bench.zke.kubectl;
    let released = std::env::var_os("QUORATE_RELEASED").map(PathBuf::from);
    let released = released.context("QUORATE_RELEASED is not set; use `./run e2e-long`")?;
    let old = images::load_from(bench.progress, bench.layout, &released)?;
    let (directory, chart) = (TempDir::new()?, repository_file(CHART));
    let current = directory.path().join("values.json");
    std::fs::write(&current, values(kubectl)?.to_string())?;
    let server = image_value(&old.server)?;

    delete(&bench.zke)?;
    remove(kubectl)?;
    let old_values = json!({ "image": image_value(&old.operator)?, "serverImage": server });
    again(kubectl, &released.join(CHART), &current, &old_values)?;
    let done = with_volume(bench, || {
        let ensembles = create_released_ensembles(bench)?;
        let before = ensembles.iter().map(state).collect::<Result<Vec<_>>>()?;
        for (round, crd) in [false, true].into_iter().enumerate() {
            let new_values = json!({ "serverImage": server, "crds.install": crd });
            again(kubectl, &chart, &current, &new_values)?;
            wait_for("the released operator to stop", READY_LIMIT, || {
                let pods = kubectl.get(OPERATOR_NAMESPACE, &["pods"]);
                let pods = pods.map_err(|error| error.to_string())?.to_string();
                (!pods.contains(&old.operator)).then_some(()).ok_or(pods)
            })?;
            for (zke, before) in ensembles.iter().zip(&before) {
                // A new generation that becomes ready proves that the current operator has reconciled it.
                let spec =
                    json!({ "voters": { "replaceUnavailableAfter": format!("{}h", round + 1) } });
                let patch = format!("--patch={}", json!({ "spec": spec }));
                let target = ["patch", "zke", zke.name, "--namespace", zke.namespace];
                kubectl.run(&[&target[..], &["--type=merge", &patch]].concat())?;
                zke.wait_ready(bench.progress, READY_LIMIT)?;
                let now = state(zke)?;
                ensure!(
                    now == *before,
                    "{} changed from {before} to {now}",
                    zke.name
                );
            }
        }
        ensembles.iter().try_for_each(delete)
    });
    again(kubectl, &chart, &current, &json!({}))?;
    as_before(bench)?;
    done.map(|()| "specs, pod templates and pods are unchanged under both CRDs".to_owned())
}

/// Creates a minimal ensemble and one with most features of the release, and waits until both are ready.
fn create_released_ensembles<'a>(bench: &CheckContext<'a>) -> Result<Vec<Zke<'a>>> {
    let full = json!({
        "voters": {
            "storage": { "size": "1Gi" },
            "resources": { "limits": { "memory": "512Mi" } },
            "template": { "labels": { "team": "shop" } },
        },
        "observers": { "replicas": 1, "zones": [{ "name": "zone-1" }] },
        "tls": { "client": { "mode": "Allow" }, "peer": { "mode": "Require" } },
        "config": { "maxClientCnxns": "100" },
        "listeners": [{ "name": "inside", "type": "ClusterIP" }],
        "networkPolicy": {},
        "backup": on_volume("released"),
    });
    let minimal = json!({ "voters": { "storage": { "size": "1Gi" } } });
    let create = |(name, spec)| {
        let zke = Zke {
            name,
            ..bench.zke.clone()
        };
        let manifest = json!({
            "apiVersion": "quorate.dev/v1alpha1",
            "kind": "ZkEnsemble",
            "metadata": { "name": name },
            "spec": spec,
        });
        zke.kubectl.apply(zke.namespace, &manifest)?;
        zke.wait_ready(bench.progress, READY_LIMIT)?;
        Ok(zke)
    };
    let ensembles = [("minimal", minimal), ("full", full)]
        .into_iter()
        .map(create);
    let ensembles = ensembles.collect::<Result<_>>()?;
    let healthy = [
        "wait",
        "zke/full",
        "--for=condition=BackupHealthy",
        "--timeout=3m",
    ];
    let namespace = ["--namespace", bench.zke.namespace];
    bench
        .zke
        .kubectl
        .run(&[&healthy[..], &namespace].concat())?;
    Ok(ensembles)
}

/// The parts of an ensemble that an upgrade of the operator must not change.
fn state(zke: &Zke<'_>) -> Result<Value> {
    let mut spec = zke.get()?.get("spec").cloned().context("no spec")?;
    if let Some(Value::Object(voters)) = spec.get_mut("voters") {
        voters.remove("replaceUnavailableAfter");
    }
    let selector = format!("--selector=quorate.dev/ensemble={}", zke.name);
    let sets = zke
        .kubectl
        .get(zke.namespace, &["statefulsets", &selector])?;
    let sets = sets.get("items").and_then(Value::as_array);
    let templates = sets
        .into_iter()
        .flatten()
        .map(|set| set.pointer("/spec/template"));
    let templates: Vec<_> = templates.collect();
    ensure!(!templates.is_empty(), "{} has no StatefulSet", zke.name);
    Ok(json!({ "spec": spec, "templates": templates, "pods": zke.instances()? }))
}

/// The chart's value for an image reference.
fn image_value(reference: &str) -> Result<Value> {
    let (repository, tag) = reference
        .rsplit_once(':')
        .context("an image without a tag")?;
    Ok(json!({ "repository": repository, "tag": tag }))
}

/// Puts the chart as it was before its present version into a directory; that version, and where it is.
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
