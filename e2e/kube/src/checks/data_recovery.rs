//! Tests that an ensemble recovers from its remaining volumes: after it is deleted and recreated, and after two of its
//! three volumes are lost.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::{admin, wait_for};
use serde_json::{Value, json};

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::plugin::plugin;
use super::{ADMIN_PORT, CheckContext, reset_ensemble};
use crate::connect;
use crate::load::Load;
use crate::zke::{Zke, condition, pod_name, uid, uids};

const WRITERS: usize = 4;

/// Number of acknowledged writes to wait for before and after the recovery.
const WARM_UP_WRITES: usize = 200;

/// Timeout for `WARM_UP_WRITES` writes to be acknowledged.
const WARM_UP_LIMIT: Duration = Duration::from_secs(40);

/// Timeout for the condition to report that a quorum of voters has lost its data.
const LOST_LIMIT: Duration = Duration::from_secs(180);

/// Timeout for deleted volumes to disappear.
const GONE_LIMIT: Duration = Duration::from_secs(60);

/// Finalizer that blocks the deletion of a claim, which prevents its pod from being recreated.
const FINALIZER: &str = "quorate.dev/e2e";

/// Runs a short write load below `base`, and returns the acknowledged znodes with their data.
fn write(context: &CheckContext<'_>, base: &str) -> Result<BTreeMap<String, Vec<u8>>> {
    let load = Load::start(context.service()?, base, WRITERS)?;
    load.wait_more(WARM_UP_WRITES, WARM_UP_LIMIT)?;
    load.finish()
}

/// Deletes the ensemble and reapplies its manifest at once, while the old objects are still being garbage-collected. The ensemble
/// must keep its id and its data.
pub(super) fn recreated_ensemble_has_its_data(context: &CheckContext<'_>) -> Result<String> {
    let acknowledged = write(context, "/recreated")?;
    let before = context.zke.get()?;
    let (kubectl, namespace) = (context.zke.kubectl, context.zke.namespace);
    let began = Instant::now();
    kubectl.run(&["delete", "zke", context.zke.name, "--namespace", namespace])?;
    reset_ensemble(context)?;
    let took = began.elapsed();
    let after = context.zke.get()?;
    ensure!(uid(&before) != uid(&after), "it is the same object");
    let id = |object: &Value| object.pointer("/status/ensembleId").cloned();
    ensure!(id(&before) == id(&after), "it has another ensemble id");
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    write(context, "/recreated-after")?;
    Ok(format!(
        "ready again after {:.0} s, {} acknowledged writes, all there, digest {digest}",
        took.as_secs_f32(),
        acknowledged.len()
    ))
}

/// Deletes the volumes of all voters but one, and recovers from the survivor with `kubectl quorate recover`. A request with the
/// wrong zxid must be refused first.
pub(super) fn continues_from_one_voter(context: &CheckContext<'_>) -> Result<String> {
    let acknowledged = write(context, "/left")?;
    equal_digests(context)?;
    let pods: Vec<String> = context.zke.pods()?.iter().map(pod_name).collect();
    let (survivor, lost) = pods.split_last().context("a voter")?;
    lose(&context.zke, lost)?;
    wait_for("the loss to be reported", LOST_LIMIT, || {
        let object = context.zke.get()?;
        let found = condition(&object, "QuorumAvailable").and_then(|c| c.get("reason"));
        ensure!(found == Some(&Value::from("QuorumDataLost")), "{found:?}");
        Ok(())
    })?;
    let name = context.zke.name;
    let recover = |zxid: &str| {
        let words = ["recover", name, "--yes", "--from", survivor, "--zxid", zxid];
        plugin(context, &words)
    };
    let unseen = recover("0x1")
        .err()
        .context("it recovers from what nobody saw")?;
    ensure!(format!("{unseen:#}").contains("not 0x1"), "{unseen:#}");
    let began = Instant::now();
    let said = recover(&last_zxid(context, survivor)?)?;
    let led = began.elapsed();
    ensure!(
        said.contains(&format!("{survivor} is the leader")),
        "{said}"
    );
    reset_ensemble(context)?;
    let healed = began.elapsed();
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    write(context, "/left-after")?;
    Ok(format!(
        "{survivor} led after {:.0} s, all voters voted after {:.0} s, {} acknowledged writes, all there, digest \
         {digest}",
        led.as_secs_f32(),
        healed.as_secs_f32(),
        acknowledged.len()
    ))
}

/// Deletes all pods at once, and the volumes of the pods in `lost`. If the leader kept running, it would resynchronize the
/// emptied voters.
pub(super) fn lose(zke: &Zke<'_>, lost: &[String]) -> Result<()> {
    let delete = |kind: &str, names: &[String]| {
        let mut words = vec!["delete", kind, "--namespace", zke.namespace];
        words.extend(["--wait=false", "--ignore-not-found"]);
        words.extend(names.iter().map(String::as_str));
        zke.kubectl.run(&words)
    };
    let volume = |pod: &String| {
        let claim = zke.kubectl.get(zke.namespace, &["pvc", &claim_of(pod)]);
        uid(&claim.ok()?).map(str::to_owned)
    };
    let before: Vec<_> = lost.iter().map(|pod| (pod, volume(pod))).collect();
    let claims: Vec<String> = lost.iter().map(|pod| claim_of(pod)).collect();
    let patch_claims = |key: &str| {
        let patch = json!({ "metadata": { key: [FINALIZER] } }).to_string();
        let mut words = vec!["patch", "pvc", "--namespace", zke.namespace, "-p", &patch];
        words.extend(claims.iter().map(String::as_str));
        zke.kubectl.run(&words)
    };
    // Block the deletion of the claims with a finalizer until all old servers have stopped. Otherwise a pod could restart with an
    // empty volume and synchronize from a server that is still shutting down.
    patch_claims("finalizers")?;
    delete("pvc", &claims)?;
    let pods = zke.pods()?;
    delete("pod", &pods.iter().map(pod_name).collect::<Vec<_>>())?;
    let stopped = wait_for("all servers to stop", GONE_LIMIT, || {
        let now = zke.pods()?;
        let left = uids(&now).intersection(&uids(&pods)).count();
        ensure!(left == 0, "{left} still run");
        Ok(())
    });
    patch_claims("$deleteFromPrimitiveList/finalizers")?;
    stopped?;
    // A pod that is recreated before its claim is gone keeps the old volume, so delete such pods again.
    wait_for("the volumes to go", GONE_LIMIT, || {
        let kept = before.iter().filter(|(pod, uid)| volume(pod) == *uid);
        let kept: Vec<String> = kept.map(|(pod, _)| (*pod).clone()).collect();
        if kept.is_empty() {
            return Ok(());
        }
        delete("pod", &kept)?;
        bail!("{} still have them", kept.join(", "))
    })
}

/// Name of the claim of a voter's volume.
fn claim_of(pod: &str) -> String {
    format!("data-{pod}")
}

/// Returns the last logged zxid that the server in the pod `name` reports.
fn last_zxid(context: &CheckContext<'_>, name: &str) -> Result<String> {
    let pods = context.zke.pods()?;
    let pod = pods.iter().find(|pod| pod_name(pod) == name);
    let pod = pod.with_context(|| format!("no pod {name}"))?;
    Ok(admin::status(connect::pod(pod, ADMIN_PORT)?)?
        .zxid_logged
        .to_string())
}
