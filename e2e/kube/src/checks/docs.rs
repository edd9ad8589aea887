//! Runs the documentation's commands, in page order, in the environment that the pages describe: a namespace with the
//! ensemble `orders`, kubectl with the plugin, Helm, `quorate` and a checkout. Commands that change the ensemble run
//! with the long checks.

pub(super) mod production;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use quorate_testkit::docs::blocks::{self, Block, RunEnvironment, Treatment};
use quorate_testkit::docs::runner::BlockRunner;
use quorate_testkit::shell;
use quorate_testkit::tools::clients;
use serde_json::{Value, json};

use super::{CheckContext, READY_LIMIT};
use crate::zke::Zke;
use crate::{OPERATOR_NAMESPACE, binary, install, repository_file};

/// A dedicated namespace for this check.
const NAMESPACE: &str = "quorate-e2e-docs";

/// Other namespaces that the documented commands use.
const NAMED: [&str; 3] = ["shop", "bank", OTHER_NAMESPACE];

/// Release name and namespace of the documented operator installation with non-default names.
const OTHER_RELEASE: &str = "zoo";
const OTHER_NAMESPACE: &str = "zoo-system";

/// The values file of the operator's chart. It selects the images built from this checkout.
const OPERATOR_VALUES: &str = "operator-values.yaml";

/// The hash of a super user's password, for the placeholder `HASH`.
const SUPER_HASH: &str = "xQJmxLMiHGwaqBvst5y6rkB6HQs=";

/// The ensemble name used in the documentation.
const ENSEMBLE: &str = "orders";

/// Documentation pages whose commands run last, in this order. They start changes to the ensemble without waiting for completion,
/// which would disturb the leadership transfer that another page performs.
const LAST_PAGES: [&str; 4] = [
    "kubernetes/change.md",
    "operate/sizing.md",
    "kubernetes/uninstall.md",
    "kubernetes/upgrade.md",
];

/// Runs the documentation's commands that are read-only or make only small changes.
pub(super) fn commands_in_the_pages(context: &CheckContext<'_>) -> Result<String> {
    run(context, RunEnvironment::Cluster)
}

/// Runs the documentation's commands that restart or scale an ensemble, or install a chart.
pub(super) fn long_commands_in_the_pages(context: &CheckContext<'_>) -> Result<String> {
    run(context, RunEnvironment::ClusterLong)
}

/// Returns the first `yaml` block of `page` that contains `keyword`.
pub(super) fn spec_change(page: &str, keyword: &str) -> Result<Value> {
    let blocks = blocks::yaml_blocks(&fs::read_to_string(repository_file(page))?);
    let block = blocks.iter().find(|block| block.contains(keyword));
    let block = block.with_context(|| format!("{page} has no YAML with {keyword:?}"))?;
    Ok(serde_saphyr::from_str(block)?)
}

fn run(context: &CheckContext<'_>, wanted: RunEnvironment) -> Result<String> {
    let is_wanted =
        |block: &Block| matches!(block.treatment, Treatment::Run { place, .. } if place == wanted);
    let mut blocks: Vec<Block> = blocks::all()?.into_iter().filter(is_wanted).collect();
    blocks.sort_by_key(|block| {
        LAST_PAGES
            .iter()
            .position(|page| block.page.ends_with(page))
    });
    ensure!(!blocks.is_empty(), "no page has such a block");
    let kubectl = context.zke.kubectl;
    kubectl.ensure_namespace(NAMESPACE)?;
    kubectl.apply(NAMESPACE, &manifest())?;
    let zke = Zke {
        kubectl,
        namespace: NAMESPACE,
        name: ENSEMBLE,
    };
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let place = block_runner(context)?;
    let zone = first_member_zone(&zke)?;
    let kube_context = kubectl.run(&["config", "current-context"])?;
    let placeholders = [
        ("CONTEXT", kube_context.trim()),
        ("HASH", SUPER_HASH),
        ("NAME", ENSEMBLE),
        ("NAMESPACE", NAMESPACE),
        ("POD", "orders-voter-0"),
        ("ZONE", zone.as_str()),
        ("OPERATOR-NAMESPACE", OPERATOR_NAMESPACE),
    ];
    if wanted == RunEnvironment::Cluster {
        run_all(context, &place, &blocks, &placeholders)?;
    } else {
        for name in NAMED {
            kubectl.ensure_namespace(name)?;
        }
        let outcome = run_all(context, &place, &blocks, &placeholders);
        let images = place.directory().join(OPERATOR_VALUES);
        install::again(
            kubectl,
            &repository_file(install::CHART),
            &images,
            &json!({}),
        )?;
        outcome?;
        zke.wait_ready(context.progress, READY_LIMIT)?;
        for name in NAMED {
            kubectl.run(&["delete", "namespace", name])?;
        }
    }
    kubectl.run(&["delete", "namespace", NAMESPACE])?;
    Ok(format!("{} blocks were run", blocks.len()))
}

fn run_all(
    context: &CheckContext<'_>,
    place: &BlockRunner,
    blocks: &[Block],
    placeholders: &[(&str, &str)],
) -> Result<()> {
    for block in blocks {
        context.progress.say(block.at());
        if block.text.contains("--install quorate ") {
            install::remove(context.zke.kubectl)?;
        }
        place.run(block, placeholders)?;
        if matches!(&block.treatment, Treatment::Run { place, .. } if *place == RunEnvironment::ClusterLong)
        {
            reset_operator(context, place).with_context(|| block.at())?;
        }
    }
    Ok(())
}

/// Reinstalls the operator if a documented command has changed its Helm values. The next code block expects an operator that
/// watches all namespaces.
fn reset_operator(context: &CheckContext<'_>, place: &BlockRunner) -> Result<()> {
    let kubectl = context.zke.kubectl;
    let images = place.directory().join(OPERATOR_VALUES);
    let installed: Value = serde_json::from_slice(&fs::read(&images)?)?;
    // Reading the values fails if a documented command has uninstalled the operator.
    if install::values(kubectl).is_ok_and(|values| values == installed) {
        return Ok(());
    }
    install::helm(kubectl, |command| {
        command.args(["uninstall", OTHER_RELEASE, "--ignore-not-found", "--wait"]);
        command.args(["--namespace", OTHER_NAMESPACE]);
    })?;
    install::again(
        kubectl,
        &repository_file(install::CHART),
        &images,
        &json!({}),
    )
}

/// Returns the manifest of the ensemble that the documentation assumes, with both a TLS and a plaintext client port.
fn manifest() -> Value {
    json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "ZkEnsemble",
        "metadata": { "name": ENSEMBLE },
        "spec": {
            "voters": { "replicas": 3, "storage": { "size": "1Gi" } },
            "tls": { "client": { "mode": "Allow" } },
        },
    })
}

/// A zone that has a voter.
fn first_member_zone(zke: &Zke<'_>) -> Result<String> {
    let object = zke.get()?;
    let zone = object
        .pointer("/status/members/0/zone")
        .and_then(Value::as_str);
    Ok(zone.context("the status names no zone")?.to_owned())
}

/// Returns a runner for the documentation's code blocks, with their programs on the `PATH` and kubectl set to the check's
/// namespace.
fn block_runner(context: &CheckContext<'_>) -> Result<BlockRunner> {
    let kubectl = quorate_testkit::tools::kubectl()?;
    let plugin = binary("QUORATE_PLUGIN_BIN")?;
    let server = binary("QUORATE_BIN")?;
    let mut place = BlockRunner::new(&[
        ("kubectl", &kubectl),
        ("kubectl-quorate", &plugin),
        ("quorate", &server),
    ])?;
    let config = place.directory().join("kubeconfig");
    fs::copy(context.zke.kubectl.kubeconfig(), &config)?;
    let words = [
        "config",
        "set-context",
        "--current",
        "--namespace",
        NAMESPACE,
    ];
    let mut set = std::process::Command::new(&kubectl);
    shell::run(set.args(words).env("KUBECONFIG", &config))?;
    place.set("KUBECONFIG", &config);
    helm(context, &place)?;
    Ok(place)
}

/// Installs a `helm` wrapper script that makes the operator's chart use the locally loaded images, which no registry has.
fn helm(context: &CheckContext<'_>, place: &BlockRunner) -> Result<()> {
    let values = place.directory().join(OPERATOR_VALUES);
    fs::write(&values, install::values(context.zke.kubectl)?.to_string())?;
    let program = clients::helm(context.progress)?;
    let script = format!(
        "#!/bin/sh\ncase \"$*\" in\n\
         *charts/quorate-operator*) exec {program} \"$@\" --values {values} ;;\n\
         *) exec {program} \"$@\" ;;\nesac\n",
        program = program.display(),
        values = values.display(),
    );
    let file: &Path = &place.directory().join("bin/helm");
    fs::write(file, script)?;
    fs::set_permissions(file, fs::Permissions::from_mode(0o755))?;
    Ok(())
}
