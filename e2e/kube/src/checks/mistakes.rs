//! Deletes each kind of object that the operator owns or reads, while a client holds a lock and writes. The ensemble must become
//! healthy again. A scale-down or the ensemble's deletion may delete volumes only if the retention policy is `Delete`.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::CheckContext;
use super::backups::{create_volume, on_volume};
use super::context::is_terminating;
use super::lock_holder::{LockHolder, with_lock};
use super::observers::{with_observers, zones};
use super::plugin::plugin;
use super::validation::set;
use super::volumes::make_class;
use crate::OPERATOR_NAMESPACE;
use crate::zke::{role, uid, uids};

/// Three voters, an observer and the backup pod.
const PODS: usize = 5;

/// A data claim and a log claim for each voter.
const CLAIMS: usize = 6;

const USERS_SECRET: &str = "users-quorate-files";

pub(super) fn with_retained_volumes(context: &CheckContext<'_>) -> Result<String> {
    context.in_namespace("retain", |context| run(context, "Retain"))
}

pub(super) fn with_deleted_volumes(context: &CheckContext<'_>) -> Result<String> {
    context.in_namespace("delete", |context| run(context, "Delete"))
}

/// Deletes the operator's Lease and key Secret. Scaling the voters then proves that the operator can still log in to the servers.
pub(super) fn in_the_operators_namespace(context: &CheckContext<'_>) -> Result<String> {
    with_lock(&context.zke, |_| {
        for object in [
            "lease/quorate-quorate-operator",
            "secret/quorate-quorate-operator-key",
        ] {
            for verb in [["delete", "--wait=false"], ["wait", "--for=create"]] {
                let target = [object, "--timeout=2m", "--namespace", OPERATOR_NAMESPACE];
                context.zke.kubectl.run(&[&verb[..], &target].concat())?;
            }
            context.delete_all("poddisruptionbudgets", &[])?;
        }
        for voters in [5, 3] {
            context
                .zke
                .patch(&json!({ "voters": { "replicas": voters } }))?;
            context.wait_healthy(voters)?;
        }
        Ok(())
    })
}

fn run(context: &CheckContext<'_>, policy: &str) -> Result<String> {
    let (zke, retains) = (&context.zke, policy == "Retain");
    let manifest = create(context, policy)?;
    let figures = with_lock(zke, |holder| {
        delete_around_the_pods(context, holder, &manifest)?;
        delete_the_pods(context, holder)?;
        if retains {
            survives(context, holder, "the ZkEnsemble", || {
                context.replacing("pods", || {
                    zke.run(&["delete", "zke", zke.name])?;
                    context.apply_ready(&manifest)
                })
            })?;
        }
        delete_the_claims(context).context("all claims")?;
        survives(context, holder, "the CA", || delete_secret(context, "ca"))?;
        zke.patch(&json!({ "voters": { "replicas": 1 } }))?;
        context.wait_objects("pods", |pods| pods.len() == PODS - 2)?;
        let left = if retains { CLAIMS } else { 2 };
        context.wait_objects("pvc", |claims| voter_claims(claims).len() == left)
    })?;
    zke.run(&["delete", "zke", zke.name])?;
    context.wait_objects("pods,statefulsets", <[Value]>::is_empty)?;
    let left = if retains { CLAIMS } else { 0 };
    context.wait_objects("pvc", |claims| voter_claims(claims).len() == left)?;
    zke.run(&["delete", "storageclass", zke.namespace])?;
    Ok(figures)
}

/// Creates an ensemble that has every kind of object, and returns its manifest. Its StorageClass is named after the
/// namespace.
fn create(context: &CheckContext<'_>, policy: &str) -> Result<Value> {
    make_class(context.zke.kubectl, context.zke.namespace)?;
    create_volume(context)?;
    create_users(context)?;
    let mut manifest = with_observers(&zones(context)?, 1)?;
    for (field, value) in [
        (
            "volumes",
            json!({ "whenDeleted": policy, "whenScaled": policy }),
        ),
        (
            "voters/storage/storageClassName",
            json!(context.zke.namespace),
        ),
        ("voters/logStorage", json!({ "size": "1Gi" })),
        ("auth", json!({ "usersSecretName": USERS_SECRET })),
        ("tls", json!({ "peer": { "mode": "Require" } })),
        ("networkPolicy", json!({})),
        ("backup", on_volume("mistakes")),
    ] {
        set(&mut manifest, &format!("/spec/{field}"), value)?;
    }
    context.apply_ready(&manifest)?;
    context.wait_healthy(PODS)?;
    Ok(manifest)
}

fn create_users(context: &CheckContext<'_>) -> Result<()> {
    let words = [
        "create",
        "secret",
        "generic",
        USERS_SECRET,
        "--from-literal=solr=pw",
    ];
    context.zke.run(&words).map(drop)
}

/// Returns the UIDs of the voters' claims that are not being deleted.
fn voter_claims(claims: &[Value]) -> BTreeSet<String> {
    let kept = claims
        .iter()
        .filter(|claim| role(claim) == Some("voter") && !is_terminating(claim));
    kept.filter_map(uid).map(str::to_owned).collect()
}

/// Runs `deletion`. The ensemble must then become healthy on the same claims, and accept writes.
fn survives(
    context: &CheckContext<'_>,
    holder: &LockHolder<'_>,
    what: &str,
    deletion: impl FnOnce() -> Result<()>,
) -> Result<()> {
    context
        .progress
        .say(format!("{}: deleting {what}", context.zke.namespace));
    let before = voter_claims(&context.zke.objects("pvc")?);
    let healed = deletion().and_then(|()| context.wait_healthy(PODS));
    healed
        .and_then(|()| holder.wait_for_write())
        .with_context(|| what.to_owned())?;
    let after = voter_claims(&context.zke.objects("pvc")?);
    ensure!(
        after == before && after.len() == CLAIMS,
        "{what}: a claim was deleted"
    );
    Ok(())
}

fn delete_secret(context: &CheckContext<'_>, suffix: &str) -> Result<()> {
    let secret = format!("secret/{}-{suffix}", context.zke.name);
    context.zke.run(&["delete", &secret, "--wait=false"])?;
    context
        .zke
        .run(&["wait", &secret, "--for=create", "--timeout=2m"])
        .map(drop)
}

/// Deletes each kind of object whose loss must not restart a server.
fn delete_around_the_pods(
    context: &CheckContext<'_>,
    holder: &LockHolder<'_>,
    manifest: &Value,
) -> Result<()> {
    let zke = &context.zke;
    let before = zke.instances()?;
    let check = |what: &str, deletion: &dyn Fn() -> Result<()>| {
        survives(context, holder, what, deletion)?;
        ensure!(zke.instances()? == before, "{what}: a server was restarted");
        Ok(())
    };
    check("the StorageClass", &|| {
        zke.run(&["delete", "storageclass", zke.namespace])
            .map(drop)
    })?;
    for kinds in [
        "configmaps",
        "services",
        "endpointslices",
        "poddisruptionbudgets",
        "networkpolicies",
    ] {
        check(kinds, &|| context.delete_all(kinds, &[]))?;
    }
    make_class(zke.kubectl, zke.namespace)?;
    check("the certificate", &|| delete_secret(context, "tls"))?;
    check("the users' Secret", &|| {
        zke.run(&["delete", "secret", USERS_SECRET])?;
        let message = context.wait_condition("Degraded", "ContainerNotCreated")?;
        ensure!(message.contains(USERS_SECRET), "{message}");
        context.wait_condition("DisruptionSafe", "False")?;
        create_users(context)
    })?;
    check("the StatefulSets without their pods", &|| {
        context.delete_all("statefulsets", &["--cascade=orphan"])
    })?;
    check("the ZkEnsemble without its objects", &|| {
        zke.run(&["delete", "zke", zke.name, "--cascade=orphan"])?;
        context.apply_ready(manifest)
    })
}

/// Stops all voters in three ways: by deleting their pods, deleting their StatefulSet, and scaling the StatefulSet to zero.
fn delete_the_pods(context: &CheckContext<'_>, holder: &LockHolder<'_>) -> Result<()> {
    let zke = &context.zke;
    survives(context, holder, "all pods", || {
        context.delete_all("pods", &[])
    })?;
    survives(context, holder, "the StatefulSets", || {
        context.replacing("pods", || context.delete_all("statefulsets", &[]))
    })?;
    survives(
        context,
        holder,
        "the voters, by scaling their StatefulSet",
        || {
            // Suspend the operator, which could otherwise undo the scaling before any pod is deleted.
            zke.patch(&json!({ "suspend": true }))?;
            context.wait_condition("Progressing", "Suspended")?;
            zke.run(&[
                "scale",
                &format!("statefulset/{}-voter", zke.name),
                "--replicas=0",
            ])?;
            context.wait_objects("pods", |pods| {
                pods.iter().all(|pod| role(pod) != Some("voter"))
            })?;
            zke.patch(&json!({ "suspend": false }))
        },
    )
}

/// Deletes the claims of all voters, which Kubernetes keeps while their pods run. A rolling restart must then replace the claims
/// one at a time, so that the data survives.
fn delete_the_claims(context: &CheckContext<'_>) -> Result<()> {
    let zke = &context.zke;
    let before = voter_claims(&zke.objects("pvc")?);
    zke.run(&[
        "delete",
        "pvc",
        "--selector=quorate.dev/role=voter",
        "--wait=false",
    ])?;
    context.wait_condition("Degraded", "VolumesDeleted")?;
    context.wait_condition("DisruptionSafe", "False")?;
    plugin(context, &["restart", zke.name])?;
    context.wait_objects("pvc", |claims| uids(claims).is_disjoint(&before))?;
    context.wait_healthy(PODS)
}
