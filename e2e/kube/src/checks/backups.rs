//! Tests backup and restore: after a recovery drill, an ensemble is deleted with all its volumes, and a new ensemble restores its
//! data. Wrong credentials must be reported within seconds, and must not disrupt the ensemble.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::client::flags;
use quorate_testkit::peers::tree::{self, Tree};
use quorate_testkit::peers::{admin, wait_for};
use serde_json::{Value, json};

use super::broken_pods::{ExpectedCondition, wait_reported};
use super::drill::run_drill;
use super::plugin::plugin;
use super::validation::set;
use super::{ADMIN_PORT, CLIENT_PORT, CheckContext, READY_LIMIT, manifest};
use crate::connect;
use crate::object_store::RefusingStore;
use crate::s3::{BUCKET, S3};
use crate::zke::{Zke, condition, role, uids};

/// Timeout for the upload of the first snapshot of a small tree.
pub(super) const UPLOADED_LIMIT: Duration = Duration::from_secs(90);

/// Timeout for a condition to report wrong credentials, from the start of the container that uses them.
const REPORTED_LIMIT: Duration = Duration::from_secs(15);

/// Timeout for a missing pod to start running.
const RUNS_LIMIT: Duration = Duration::from_secs(60);

/// Timeout for all objects of a deleted ensemble to disappear.
const GONE_LIMIT: Duration = Duration::from_secs(60);

/// Name of the PersistentVolumeClaim that stores the backups.
pub(super) const CLAIM: &str = "backups";

/// Number of znodes to write.
const NODES: usize = 50;

/// Provides a volume for backups while `work` runs.
pub(super) fn with_volume<T>(
    context: &CheckContext<'_>,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    create_volume(context)?;
    let done = work()?;
    let namespace = context.zke.namespace;
    let words = ["delete", "pvc", CLAIM, "--namespace", namespace];
    context.zke.kubectl.run(&words)?;
    Ok(done)
}

/// Creates the claim for backups.
pub(super) fn create_volume(context: &CheckContext<'_>) -> Result<()> {
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": CLAIM },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    context.zke.kubectl.apply(context.zke.namespace, &claim)?;
    Ok(())
}

/// Returns a `spec.backup` that stores the backup under `path` on the volume of [`CLAIM`].
pub(super) fn on_volume(path: &str) -> Value {
    json!({ "volume": { "claimName": CLAIM, "path": path } })
}

/// Deletes an ensemble with all its volumes and restores it from its backup, first with three voters and then with one.
pub(super) fn ensembles_come_back(context: &CheckContext<'_>) -> Result<String> {
    with_volume(context, || {
        let three = comes_back(context, 3, &on_volume("of/three"))?;
        let one = comes_back(context, 1, &on_volume("one"))?;
        Ok(format!("{three}\n      {one}"))
    })
}

/// Checks that the conditions report wrong S3 credentials, both for a backup and for a restore.
pub(super) fn wrong_credentials_are_named(context: &CheckContext<'_>) -> Result<String> {
    // The mock store listens on node 1, in whose network namespace the checks run.
    let store = RefusingStore::start(context.layout.node(1)?.address().parse()?)?;
    let place = in_bucket(context, "wrong", &store.credentials())?;
    let before = uids(&context.zke.pods()?);
    let mut backed_up = manifest();
    set(&mut backed_up, "/spec/backup", place.clone())?;
    context
        .zke
        .kubectl
        .apply(context.zke.namespace, &backed_up)?;
    let backup = format!("{}-backup-0", context.zke.name);
    let began = wait_started(context, &backup, "/status/containerStatuses")?;
    let said = ExpectedCondition {
        kind: "BackupHealthy",
        reason: "BackupFailed",
        words: &["s3://backups/wrong"],
    };
    let of_backup = wait_reported(&context.zke, &said, REPORTED_LIMIT, began)?;
    let object = context.zke.get()?;
    let degraded = condition(&object, "Degraded").and_then(|c| c.get("status"));
    ensure!(
        degraded == Some(&json!("False")),
        "Degraded is {degraded:?}"
    );
    let after = uids(&context.zke.pods()?);
    ensure!(
        before.is_subset(&after),
        "a voter was restarted for a backup"
    );
    super::reset_ensemble(context)?;

    let restored = Zke {
        name: "wrong",
        ..context.zke.clone()
    };
    begin(&restored, 1, &place)?;
    let first = format!("{}-voter-0", restored.name);
    let began = wait_started(context, &first, "/status/initContainerStatuses")?;
    let said = ExpectedCondition {
        kind: "Degraded",
        reason: "RestoreFailed",
        words: &["wrong-voter-0", "container restore"],
    };
    let of_restore = wait_reported(&restored, &said, REPORTED_LIMIT, began);
    delete(&restored)?;
    Ok(format!("{of_backup}\n      {}", of_restore?))
}

/// Creates a Secret with the credentials of `store`, and returns a `spec.backup` for `folder` in its bucket.
pub(super) fn in_s3(context: &CheckContext<'_>, folder: &str, store: &S3) -> Result<Value> {
    in_bucket(context, folder, &store.credentials())
}

/// Creates a Secret with `credentials`, and returns a `spec.backup` that uses the Secret to write to `folder`.
fn in_bucket(context: &CheckContext<'_>, folder: &str, credentials: &Value) -> Result<Value> {
    let name = format!("{folder}-quorate-backup");
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": name },
        "stringData": credentials,
    });
    context.zke.kubectl.apply(context.zke.namespace, &secret)?;
    Ok(json!({ "url": format!("s3://{BUCKET}/{folder}"), "credentialsSecretName": name }))
}

/// Waits until all containers in the status list at the JSON pointer `containers` have started. Returns the time at which that
/// was seen.
fn wait_started(context: &CheckContext<'_>, pod: &str, containers: &str) -> Result<Instant> {
    wait_for(&format!("the containers of {pod}"), RUNS_LIMIT, || {
        let found = context
            .zke
            .kubectl
            .get(context.zke.namespace, &["pod", pod])?;
        let containers = found.pointer(containers).and_then(Value::as_array);
        let started = |container: &Value| {
            container.pointer("/state/running").is_some()
                || container.pointer("/state/terminated").is_some()
                || container.pointer("/lastState/terminated").is_some()
        };
        let all = containers.is_some_and(|all| !all.is_empty() && all.iter().all(started));
        ensure!(all, "{containers:?}");
        Ok(Instant::now())
    })
}

/// Backs up an ensemble to `place` and deletes it. A new ensemble of the same name must restore the data, and keep backing up to
/// the same location.
pub(super) fn comes_back(context: &CheckContext<'_>, voters: i32, place: &Value) -> Result<String> {
    let zke = Zke {
        name: "lost",
        ..context.zke.clone()
    };
    let mut lost = with_name(&zke, voters)?;
    set(&mut lost, "/spec/backup", place.clone())?;
    zke.kubectl.apply(zke.namespace, &lost)?;
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let before = write(&zke)?;
    let written = admin::status(connect::pod(
        zke.pods()?.last().context("no pods")?,
        ADMIN_PORT,
    )?)?;
    let began = Instant::now();
    wait_for("a backup", UPLOADED_LIMIT, || {
        plugin(context, &["backup", zke.name])
    })?;
    let uploaded = began.elapsed();
    let drilled = run_drill(context, zke.name, [written.zxid_applied])?;
    delete(&zke)?;

    let began = Instant::now();
    // Restore as a GitOps user would: apply the same manifest with `spec.bootstrap` added.
    let mut restoring = lost.clone();
    set(
        &mut restoring,
        "/spec/bootstrap",
        json!({ "fromBackup": place }),
    )?;
    zke.kubectl.apply(zke.namespace, &restoring)?;
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let restored = began.elapsed();
    let after = read(&zke)?;
    tree::check_equal(&before, &after)?;
    let is_backed_up = || {
        wait_for("the backup column", UPLOADED_LIMIT, || {
            let table = zke
                .kubectl
                .run(&["get", "zke", zke.name, "--namespace", zke.namespace])?;
            ensure!(table.contains("UpToDate"), "{table}");
            Ok(())
        })
    };
    is_backed_up()?;
    zke.kubectl.apply(zke.namespace, &lost)?;
    zke.wait_ready(context.progress, READY_LIMIT)?;
    wait_for("a backup without bootstrap", UPLOADED_LIMIT, || {
        plugin(context, &["backup", zke.name])
    })?;
    is_backed_up()?;
    delete(&zke)?;
    Ok(format!(
        "{} nodes on {voters} voters: uploaded within {:.1} s; {drilled}; ready with them after {:.0} s",
        after.len(),
        uploaded.as_secs_f32(),
        restored.as_secs_f32()
    ))
}

/// Returns the default test manifest with the name of `zke` and the given number of voters.
pub(super) fn with_name(zke: &Zke<'_>, voters: i32) -> Result<Value> {
    let mut ensemble = manifest();
    set(&mut ensemble, "/metadata/name", json!(zke.name))?;
    set(&mut ensemble, "/spec/voters/replicas", json!(voters))?;
    Ok(ensemble)
}

/// Creates an ensemble that bootstraps from the backup at `place`.
pub(super) fn begin(zke: &Zke<'_>, voters: i32, place: &Value) -> Result<()> {
    let mut ensemble = with_name(zke, voters)?;
    set(
        &mut ensemble,
        "/spec/bootstrap",
        json!({ "fromBackup": place }),
    )?;
    zke.kubectl.apply(zke.namespace, &ensemble)?;
    Ok(())
}

/// Creates test znodes through the client Service, and returns them as read back from the voters.
fn write(zke: &Zke<'_>) -> Result<Tree> {
    let mut client = connect::client(zke.client_address()?)?;
    client.create("/kept", b"", flags::PERSISTENT)?;
    for number in 0..NODES {
        client.create(&format!("/kept/{number}"), b"data", flags::PERSISTENT)?;
    }
    client.close()?;
    read(zke)
}

/// Reads the test znodes from every voter, and checks that they are equal. The backup server is skipped, because the ensemble can
/// be ready before that server is in sync.
fn read(zke: &Zke<'_>) -> Result<Tree> {
    let pods = zke.pods()?;
    let pods: Result<Vec<_>> = pods
        .iter()
        .filter(|pod| role(pod) == Some("voter"))
        .map(|pod| connect::pod(pod, CLIENT_PORT))
        .collect();
    let mut trees = tree::read_all(&pods?)?;
    for tree in &mut trees {
        tree.retain(|path, _| path == "/kept" || path.starts_with("/kept/"));
    }
    let first = trees.pop().context("no pods")?;
    for other in &trees {
        tree::check_equal(&first, other)?;
    }
    ensure!(first.len() == NODES + 1, "{} nodes", first.len());
    Ok(first)
}

/// Deletes an ensemble with all its volumes, and waits until they are gone.
pub(super) fn delete(zke: &Zke<'_>) -> Result<()> {
    let (kubectl, namespace) = (zke.kubectl, zke.namespace);
    kubectl.run(&["delete", "zke", zke.name, "--namespace", namespace])?;
    let selector = format!("quorate.dev/ensemble={}", zke.name);
    let of_ensemble = ["--selector", &selector];
    let words = ["delete", "pvc", "--wait=false", "--namespace", namespace];
    kubectl.run(&[&words[..], &of_ensemble].concat())?;
    wait_for("everything to go", GONE_LIMIT, || {
        let what = [&["pods,pvc,statefulsets"][..], &of_ensemble].concat();
        let left = kubectl.get(namespace, &what)?;
        let left = left
            .pointer("/items")
            .and_then(Value::as_array)
            .map_or(0, Vec::len);
        ensure!(left == 0, "{left} objects are left");
        Ok(())
    })
}
