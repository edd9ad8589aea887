//! Restores an ensemble's Kubernetes objects as Velero does. In the original namespace, the operator must adopt them. In another
//! namespace, the servers must stay stopped until a user annotates the copy as a clone, an independent ensemble.

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::foreign_kubeconfig;
use quorate_testkit::peers::client::flags;
use quorate_testkit::shell;
use serde_json::{Value, json};

use super::lock_holder::with_lock;
use super::plugin::plugin;
use super::validation::set;
use super::{CheckContext, manifest};
use crate::connect;
use crate::zke::{Zke, pod_name, uid};

/// The kinds that the `ZkEnsemble` owns.
const OWNED: &str = "secrets,configmaps,services,poddisruptionbudgets,statefulsets";

/// Deletes and restores all of an ensemble's objects except its volumes. The ensemble must keep its id, CA and sessions, and later
/// spec changes must still apply.
pub(super) fn namespace_is_restored(context: &CheckContext<'_>) -> Result<String> {
    context.in_namespace("restored", |context| {
        let zke = &context.zke;
        create(context)?;
        let identity = || {
            let ca = zke
                .kubectl
                .get(zke.namespace, &["secret", &format!("{}-ca", zke.name)])?;
            anyhow::Ok(json!([
                zke.get()?.pointer("/status/ensembleId"),
                ca.get("data")
            ]))
        };
        let before = identity()?;
        with_lock(zke, |holder| {
            let (children, parent) = (zke.objects(&format!("pods,{OWNED}"))?, zke.get()?);
            zke.run(&["delete", "zke", zke.name, "--cascade=foreground"])?;
            context.wait_objects(&format!("pods,{OWNED}"), <[Value]>::is_empty)?;
            restore(zke, &children)?;
            holder.wait_for_write()?;
            restore(zke, &[parent])?;
            context.wait_healthy(3)?;
            ensure!(identity()? == before, "the ensemble id or the CA changed");
            let owner = uid(&zke.get()?).map(Value::from);
            for object in zke.objects(OWNED)? {
                let found = object.pointer("/metadata/ownerReferences/0/uid");
                ensure!(
                    found == owner.as_ref(),
                    "{} is not adopted",
                    pod_name(&object)
                );
            }
            // The operator must be able to remove the `team` label, although the restore tool has become one of its field
            // managers.
            zke.patch(&json!({ "voters": { "template": null } }))?;
            context.wait_objects("pods", |pods| {
                pods.iter()
                    .all(|pod| pod.pointer("/metadata/labels/team").is_none())
            })?;
            context.wait_healthy(3)
        })
    })
}

/// Clones a running ensemble into another namespace. After both are restarted, neither may have the other's writes.
pub(super) fn copy_becomes_a_clone(context: &CheckContext<'_>) -> Result<String> {
    if foreign_kubeconfig(context.layout).is_some() {
        return Ok(
            "SKIPPED: only the volumes of the harness's own cluster can be copied".to_owned(),
        );
    }
    context.in_namespace("original", |original| {
        create(original)?;
        write(&original.zke, "before")?;
        context.in_namespace("copy", |copy| {
            copy_volumes(&original.zke, &copy.zke)?;
            with_lock(&original.zke, |_| clone(original, copy))
        })
    })
}

fn clone(original: &CheckContext<'_>, copy: &CheckContext<'_>) -> Result<()> {
    let (from, to) = (&original.zke, &copy.zke);
    restore(to, &from.objects(OWNED)?)?;
    // Only the StatefulSet and its related objects are restored so far, so no operator guards the copy. Its servers must detect by
    // themselves that they are copies, and exit.
    let exit = "/status/containerStatuses/0/lastState/terminated";
    copy.wait_objects("pods", |pods| {
        pods.iter().filter_map(|pod| pod.pointer(exit)).count() == 3
    })?;
    restore(to, &[from.get()?])?;
    let annotation = format!("quorate.dev/clone={}/{}", from.namespace, from.name);
    let message = copy.wait_condition("Ready", "VolumesCopied")?;
    ensure!(message.contains(&annotation), "{message}");
    copy.wait_objects("pods", <[Value]>::is_empty)?;
    to.run(&["annotate", "zke", to.name, &annotation])?;
    copy.wait_healthy(3)?;
    original.replacing("pods", || {
        plugin(original, &["restart", from.name])?;
        copy.delete_all("pods", &[])
    })?;
    for side in [original, copy] {
        side.wait_healthy(3)?;
        write(&side.zke, side.zke.namespace)?;
    }
    for (side, other) in [(original, to), (copy, from)] {
        for (pod, address, _) in side.pods()? {
            let mut client = connect::client(address)?;
            client.sync()?;
            let nodes = client.children("/")?;
            let has = ["before", side.zke.namespace, other.namespace]
                .map(|name| nodes.iter().any(|node| node == name));
            ensure!(
                has == [true, true, false],
                "{}/{pod} has {nodes:?}",
                side.zke.namespace
            );
            let members = client
                .get("/zookeeper/config", false)?
                .0
                .unwrap_or_default();
            let members = String::from_utf8_lossy(&members);
            ensure!(
                members.matches(side.zke.namespace).count() >= 3
                    && !members.contains(other.namespace),
                "{members}"
            );
            client.close()?;
        }
    }
    Ok(())
}

fn create(context: &CheckContext<'_>) -> Result<()> {
    let mut manifest = manifest();
    set(
        &mut manifest,
        "/spec/tls",
        json!({ "peer": { "mode": "Require" } }),
    )?;
    set(
        &mut manifest,
        "/spec/voters/template",
        json!({ "labels": { "team": "shop" } }),
    )?;
    context.apply_ready(&manifest)
}

fn write(zke: &Zke<'_>, node: &str) -> Result<()> {
    let mut client = connect::client(zke.client_address()?)?;
    client.create(&format!("/{node}"), b"", flags::PERSISTENT)?;
    Ok(client.close()?)
}

/// Recreates the claims of `from` in the namespace of `to`, and copies their files.
fn copy_volumes(from: &Zke<'_>, to: &Zke<'_>) -> Result<()> {
    let claims = from.objects("pvc")?;
    restore(to, &claims)?;
    to.run(&[
        "wait",
        "pvc",
        "--all",
        "--for=jsonpath={.status.phase}=Bound",
        "--timeout=2m",
    ])?;
    for claim in claims.iter().map(pod_name) {
        let directory = |zke: &Zke<'_>| {
            let volume =
                zke.run(&["get", "pvc", &claim, "--output=jsonpath={.spec.volumeName}"])?;
            let volume = zke.kubectl.get(zke.namespace, &["pv", volume.trim()])?;
            let path = volume.pointer("/spec/local/path").and_then(Value::as_str);
            path.map(|path| format!("{path}/."))
                .context("the volume is not a directory")
        };
        shell::call("cp", &["-a", &directory(from)?, &directory(to)?])?;
    }
    Ok(())
}

/// Creates `objects` in the namespace of `zke` without their UIDs, owners, status, addresses and bindings.
pub(super) fn restore(zke: &Zke<'_>, objects: &[Value]) -> Result<()> {
    let mut objects = objects.to_vec();
    for object in &mut objects {
        let is_headless = object.pointer("/spec/clusterIP") == Some(&json!("None"));
        let mut retain = |pointer, keeps: &dyn Fn(&str) -> bool| {
            if let Some(Value::Object(fields)) = object.pointer_mut(pointer) {
                fields.retain(|key, _| keeps(key));
            }
        };
        retain("", &|key| key != "status");
        retain("/metadata", &|key| {
            ["name", "labels", "annotations"].contains(&key)
        });
        retain("/metadata/annotations", &|key| {
            !key.starts_with("pv.kubernetes.io/")
        });
        retain("/spec", &|key| {
            is_headless || !["clusterIP", "clusterIPs", "volumeName", "nodeName"].contains(&key)
        });
    }
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects });
    let words = [
        "create",
        "--field-manager=velero",
        "--namespace",
        zke.namespace,
    ];
    zke.kubectl.with_file(&words, &list).map(drop)
}
