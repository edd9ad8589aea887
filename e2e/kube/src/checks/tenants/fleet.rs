//! Tests one operator with twenty ensembles and two hundred tenants: its cost at rest, an ensemble that it cannot reach, and
//! a broken default image.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::firewall::FirewallRule;
use quorate_testkit::peers::wait_for;
use quorate_testkit::shell;
use serde_json::{Value, json};

use super::tenant::Tenant;
use crate::checks::backups::delete;
use crate::checks::context::with_cleanup;
use crate::checks::versions::image_value;
use crate::checks::{ADMIN_PORT, CheckContext, READY_LIMIT, reset_ensemble};
use crate::install::{CHART, again, values, wait_for_old_operators};
use crate::zke::{Zke, is_true, node_name, pod_name, text_at};
use crate::{binary, repository_file};

const ENSEMBLES: usize = 20;
const TENANTS: usize = 200;

/// The ensemble that has half of the tenants, and is cut off from the operator.
const CUT_OFF: &str = "team-1";

/// The ensemble whose tenants change meanwhile, and that is upgraded first.
const HEALTHY: &str = "team-7";

/// The longest time that the creation of a tenant or a revocation may take.
const CHANGE_LIMIT: Duration = Duration::from_secs(10);

/// The period in which requests are counted: two reconciles of each ensemble.
const AT_REST: Duration = Duration::from_secs(60);

/// An image that no node has, and that is never pulled.
const BROKEN_IMAGE: &str = "quorate.dev/absent:1";

pub(in crate::checks) fn teams_are_isolated(context: &CheckContext<'_>) -> Result<String> {
    delete(&context.zke)?;
    let figures = context.in_namespace("fleet", |fleet| {
        create(fleet)?;
        let rate = requests_per_second(fleet)?;
        let [creation, revocation] = change_beside_unreachable(fleet)?;
        broken_image_stops(fleet)?;
        Ok(format!(
            "{rate:.1} API requests a second at rest; beside an unreachable ensemble, a new tenant took {creation:.1?} and a \
             revocation {revocation:.1?}; the broken image reached one pod"
        ))
    });
    with_cleanup(figures, reset_ensemble(context))
}

fn list(context: &CheckContext<'_>, kind: &str) -> Result<Vec<Value>> {
    let list = context.zke.kubectl.get(context.zke.namespace, &[kind])?;
    (list.get("items").and_then(Value::as_array).cloned()).context("kubectl printed no list")
}

/// Waits until `count` objects of `kind` are `Ready` for their current spec.
fn wait_ready(context: &CheckContext<'_>, kind: &str, count: usize) -> Result<()> {
    wait_for(kind, READY_LIMIT * 4, || {
        let is_ready = |object: &&Value| {
            is_true(object, "Ready")
                && object.pointer("/status/observedGeneration")
                    == object.pointer("/metadata/generation")
        };
        let ready = list(context, kind)?.iter().filter(is_ready).count();
        ensure!(ready == count, "{ready} are ready, not {count}");
        Ok(())
    })
}

/// Creates the ensembles, of which each fourth has three voters, and then the tenants.
fn create(context: &CheckContext<'_>) -> Result<()> {
    let apply = |kind: &str, objects: Vec<(String, Value)>| {
        let manifest = |(name, spec)| json!({"apiVersion": "quorate.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        let items = Vec::from_iter(objects.into_iter().map(manifest));
        let all = json!({"apiVersion": "v1", "kind": "List", "items": items});
        context.zke.kubectl.apply(context.zke.namespace, &all)?;
        wait_ready(context, kind, items.len())
    };
    let ensembles = (0..ENSEMBLES).map(|index| {
        let voters =
            json!({"replicas": if index % 4 == 0 { 3 } else { 1 }, "storage": {"size": "1Gi"}});
        (format!("team-{index}"), json!({"voters": voters}))
    });
    apply("ZkEnsemble", ensembles.collect())?;
    let tenants = (0..TENANTS).map(|index| {
        let ensemble = match index < TENANTS / 2 {
            true => format!("team-{}", index % ENSEMBLES),
            false => CUT_OFF.to_owned(),
        };
        let login = json!({"type": "Digest", "acceptPreviousPasswords": false});
        let spec = json!({"ensemble": {"name": ensemble}, "root": format!("/app-{index}"), "login": login});
        (format!("app-{index}"), spec)
    });
    apply("ZkTenant", tenants.collect())
}

/// Measures the requests of service accounts, which are the operator's, after it has had time to come to rest.
fn requests_per_second(context: &CheckContext<'_>) -> Result<f64> {
    let count = || -> Result<f64> {
        std::thread::sleep(AT_REST);
        let text = context.zke.kubectl.run(&["get", "--raw", "/metrics"])?;
        let name =
            r#"apiserver_flowcontrol_dispatched_requests_total{flow_schema="service-accounts""#;
        let line = text.lines().find(|line| line.starts_with(name));
        Ok(line
            .and_then(|line| line.rsplit(' ').next())
            .context("no count of requests")?
            .parse()?)
    };
    let (before, began) = (count()?, Instant::now());
    Ok((count()? - before) / began.elapsed().as_secs_f64())
}

/// Returns the times that the creation of a tenant and a revocation take while another ensemble is unreachable.
fn change_beside_unreachable(context: &CheckContext<'_>) -> Result<[Duration; 2]> {
    let pods = context.named(CUT_OFF).zke.pods()?;
    let pod = pods.first().context("no pod")?;
    let node = context
        .layout
        .nodes()
        .into_iter()
        .find(|node| node.name == node_name(pod));
    let rule = FirewallRule::block_pod_port(
        &node.context("no node")?,
        text_at(pod, "/status/podIP"),
        ADMIN_PORT,
    )?;
    let affected = TENANTS / 2 + TENANTS / 2 / ENSEMBLES;
    wait_ready(context, "ZkTenant", TENANTS - affected)?;
    let owner = &context.named(HEALTHY);
    let tenant = |name| Tenant {
        owner,
        namespace: context.zke.namespace,
        name,
    };
    let (new, old) = (tenant("new"), tenant("app-7"));
    let began = Instant::now();
    new.apply(json!({"root": "/new", "login": {"type": "Digest"}}))?;
    new.client()?.create("/new/data", b"", 0)?;
    let creation = began.elapsed();
    let leaked = old.secret()?;
    let began = Instant::now();
    old.patch(&json!({"login": {"passwordGeneration": 5}}))?;
    ensure!(
        old.client_with(&leaked).is_err(),
        "the revoked password works"
    );
    let times = [creation, began.elapsed()];
    ensure!(
        times.iter().all(|time| *time < CHANGE_LIMIT),
        "the changes took {times:?}"
    );
    drop(rule);
    wait_ready(context, "ZkTenant", TENANTS + 1)?;
    wait_ready(context, "ZkEnsemble", ENSEMBLES).map(|()| times)
}

/// Installs a broken default image, edits the ensembles that wait, and rolls the image back.
fn broken_image_stops(context: &CheckContext<'_>) -> Result<()> {
    let (kubectl, namespace) = (context.zke.kubectl, context.zke.namespace);
    let installed = tempfile::NamedTempFile::new()?;
    std::fs::write(&installed, values(kubectl)?.to_string())?;
    let install = |changes: Value| {
        again(kubectl, &repository_file(CHART), installed.path(), &changes)?;
        wait_for_old_operators(context.progress, kubectl)
    };
    let first = [
        format!("{namespace}/{HEALTHY}"),
        format!("{namespace}/team-4"),
    ];
    let changes = json!({"serverImage": image_value(BROKEN_IMAGE)?, "upgrade": {"first": first, "concurrency": 3}});
    let stopped = install(changes).and_then(|()| {
        context
            .named(HEALTHY)
            .wait_condition("Degraded", "ImageNotPulled")?;
        for name in list(context, "ZkEnsemble")?.iter().map(pod_name) {
            let zke = Zke {
                name: &name,
                ..context.zke.clone()
            };
            zke.patch(&json!({"tenants": {"namespaces": ["search"]}}))?;
        }
        for name in ["team-3", "team-4"] {
            let team = context.named(name);
            let relabel = || {
                team.zke
                    .patch(&json!({"voters": {"template": {"labels": {"team": name}}}}))
            };
            team.replacing("pods", relabel)?;
            team.wait_condition("Progressing", "WaitingForTurn")?;
        }
        wait_ready(context, "ZkEnsemble", ENSEMBLES - 1)?;
        let mut broken = list(context, "pods")?;
        broken.retain(|pod| text_at(pod, "/spec/containers/0/image") == BROKEN_IMAGE);
        let broken = Vec::from_iter(broken.iter().map(pod_name));
        ensure!(
            broken == [format!("{HEALTHY}-voter-0")],
            "the broken image has reached {broken:?}"
        );
        let mut status = Command::new(binary("QUORATE_PLUGIN_BIN")?);
        let table = shell::run(
            status
                .args(["status", "-A", "--kubeconfig"])
                .arg(kubectl.kubeconfig()),
        )?;
        let rows = Vec::from_iter(table.lines().filter(|line| line.starts_with(namespace)));
        let is_first = rows
            .first()
            .is_some_and(|row| row.contains(HEALTHY) && row.contains("Failed"));
        ensure!(
            rows.len() == ENSEMBLES && is_first,
            "status -A prints:\n{table}"
        );
        Ok(())
    });
    with_cleanup(stopped, install(json!({})))?;
    wait_ready(context, "ZkEnsemble", ENSEMBLES)
}
