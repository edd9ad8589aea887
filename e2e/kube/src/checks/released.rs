//! Upgrades a released operator to this one, and then its servers, while a client of each ensemble holds a lock and
//! writes.

pub(super) mod default_peer_tls;
pub(super) mod rollback;

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use quorate_testkit::progress::PollResult;
use serde_json::{Value, json};

use super::backups::{begin, delete, on_volume, with_volume};
use super::faults::check_writes;
use super::lock_holder::with_lock;
use super::tenants::Neighbours;
use super::versions::{Versions, image_value, with_release};
use super::{CheckContext, READY_LIMIT, published};
use crate::zke::{Zke, is_ready, role};
use crate::{CLIENT_PORT, OPERATOR_NAMESPACE, connect};

/// An image that no node has, and that is never pulled.
const BROKEN_IMAGE: &str = "quorate.dev/absent:1";

pub(super) fn operator_is_upgraded(context: &CheckContext<'_>) -> Result<String> {
    with_release(context, |versions| upgrade(context, versions))
}

/// The released operator creates two ensembles. The current one takes them over without a restart,
/// keeps a broken default image from reaching both, and rolls out the current server.
fn upgrade(context: &CheckContext<'_>, versions: &Versions) -> Result<String> {
    let install = |changes: Value| versions.install_current(context, &changes);
    let server = image_value(&versions.old.server)?;
    with_volume(context, || {
        let both = create_ensembles(context)?;
        let [minimal, full] = &both;
        let upgrade = || {
            let before = [state(&minimal.zke)?, state(&full.zke)?];
            install(json!({ "serverImage": server }))?;
            for (each, before) in both.iter().zip(&before) {
                let zke = &each.zke;
                // Once the new generation is ready, the current operator must have reconciled the ensemble.
                zke.patch(&json!({ "voters": { "replaceUnavailableAfter": "1h" } }))?;
                zke.wait_ready(context.progress, READY_LIMIT)?;
                published::wait_serving(each)?;
                published::ensure_consistent(each)?;
                let now = state(zke)?;
                ensure!(
                    now == *before,
                    "{} changed from {before} to {now}",
                    zke.name
                );
            }
            // Deleting the StatefulSet must not delete the data.
            minimal.replacing("pods", || minimal.delete_all("statefulsets", &[]))?;
            minimal.wait_healthy(3)?;
            install(json!({ "serverImage": image_value(BROKEN_IMAGE)? }))?;
            broken_image_stops(context, &both)?;
            full.replacing("pods", || minimal.replacing("pods", || install(json!({}))))?;
            minimal.wait_peer_ca(None)?;
            minimal.wait_healthy(3)?;
            full.wait_healthy(5)?;
            full.wait_condition("BackupHealthy", "True").map(drop)
        };
        let figures = with_lock(&full.zke, |_| {
            with_lock(&minimal.zke, |_| upgrade()).map(drop)
        });
        both.iter().try_for_each(|each| delete(&each.zke))?;
        figures
    })
}

/// Checks that the broken image reaches one server of one ensemble, also after a restart of the operator.
fn broken_image_stops(context: &CheckContext<'_>, both: &[CheckContext<'_>]) -> Result<()> {
    let broken = || {
        let mut names = Vec::new();
        for each in both {
            let pods = each
                .zke
                .pods()?
                .into_iter()
                .filter(|pod| role(pod) != Some("backup"));
            let pods = pods.filter(|pod| {
                pod.pointer("/spec/containers/0/image") == Some(&json!(BROKEN_IMAGE))
            });
            names.extend(pods.map(|_| each.zke.name));
        }
        anyhow::Ok(names)
    };
    let first = context.progress.wait("a broken server", READY_LIMIT, || {
        Ok(broken()?
            .pop()
            .map_or(PollResult::Waiting("none".to_owned()), PollResult::Done))
    })?;
    let other = both
        .iter()
        .find(|each| each.zke.name != first)
        .context("no second ensemble")?;
    other.wait_condition("Progressing", "WaitingForTurn")?;
    context.zke.kubectl.delete_pods(
        OPERATOR_NAMESPACE,
        &["--selector=app.kubernetes.io/name=quorate-operator"],
    )?;
    // Have the new operator recreate a deleted budget twice, which proves that it has completed a reconcile of each ensemble.
    for each in both.iter().chain(both) {
        each.delete_all("poddisruptionbudgets", &[])?;
    }
    other.wait_condition("Progressing", "WaitingForTurn")?;
    let reached = broken()?;
    ensure!(
        reached == [first],
        "the broken image has reached {reached:?}"
    );
    Ok(())
}

/// Creates a minimal ensemble and one with most features of the release, and waits until both are ready.
fn create_ensembles<'a>(context: &CheckContext<'a>) -> Result<[CheckContext<'a>; 2]> {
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
    let minimal = json!({
        "voters": { "storage": { "size": "1Gi" } },
        "volumes": { "whenDeleted": "Delete", "whenScaled": "Delete" },
    });
    let create = |name, spec: Value| {
        let zke = Zke {
            name,
            ..context.zke.clone()
        };
        let manifest = json!({
            "apiVersion": "quorate.dev/v1alpha1",
            "kind": "ZkEnsemble",
            "metadata": { "name": name },
            "spec": spec,
        });
        let created = CheckContext { zke, ..*context };
        created.apply_ready(&manifest).map(|()| created)
    };
    let (minimal, full) = (create("minimal", minimal)?, create("full", full)?);
    full.wait_condition("BackupHealthy", "True")?;
    Ok([minimal, full])
}

/// The parts of an ensemble that an upgrade of the operator must not change.
fn state(zke: &Zke<'_>) -> Result<Value> {
    let mut spec = zke.get()?.get("spec").cloned().context("no spec")?;
    if let Some(Value::Object(voters)) = spec.get_mut("voters") {
        voters.remove("replaceUnavailableAfter");
    }
    let sets = zke.objects("statefulsets")?;
    let templates = sets.iter().map(|set| set.pointer("/spec/template"));
    let templates: Vec<_> = templates.collect();
    ensure!(!templates.is_empty(), "{} has no StatefulSet", zke.name);
    Ok(json!({ "spec": spec, "templates": templates, "pods": zke.instances()? }))
}

/// Waits until the ensemble has exactly `count` pods, which are all ready and run `image`.
pub(super) fn wait_image(context: &CheckContext<'_>, image: &str, count: usize) -> Result<()> {
    let has_image = |pod: &Value| {
        pod.pointer("/spec/containers/0/image") == Some(&json!(image)) && is_ready(pod)
    };
    context.wait_objects("pods", |pods| {
        pods.len() == count && pods.iter().all(has_image)
    })
}

/// Restores the backup in `folder` to a new ensemble, and checks that it has the `tenants` and the `acknowledged` writes.
pub(super) fn check_restore(
    context: &CheckContext<'_>,
    folder: &str,
    tenants: &Neighbours,
    acknowledged: &BTreeMap<String, Vec<u8>>,
) -> Result<()> {
    let restored = context.named("restored").zke;
    begin(&restored, 1, &on_volume(folder))?;
    restored.wait_ready(context.progress, READY_LIMIT * 2)?;
    let pods = restored.pods()?;
    let pod = pods.first().context("no restored server")?;
    let open = || connect::client(connect::pod(pod, CLIENT_PORT)?);
    tenants
        .check_confined(open)
        .context("in the restored backup")?;
    let mut client = open()?;
    check_writes(&mut client, acknowledged).context("in the restored backup")?;
    Ok(client.close()?)
}
