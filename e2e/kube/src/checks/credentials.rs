//! Rotates the operator's key as documented. Every server must pick up the new password without a restart or a client
//! outage. The next check changes the membership, which requires the new password.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_testkit::peers::wait_for;
use quorate_testkit::plain_http;
use serde_json::{Value, json};

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::settings::RELOAD_LIMIT;
use super::{ADMIN_PORT, CheckContext, READY_LIMIT};
use crate::load::Load;
use crate::zke::pod_name;
use crate::{Kubectl, OPERATOR_NAMESPACE, connect};

const WRITERS: usize = 4;

/// Timeout for the operator's next reconcile, which runs every 30 s in steady state.
const NOTICED_LIMIT: Duration = Duration::from_secs(90);

/// Maximum allowed time without an acknowledged write. No server restarts in this check.
const GAP_LIMIT: Duration = Duration::from_secs(3);

/// Timeout of a status request.
const STATUS_LIMIT: Duration = Duration::from_secs(5);

/// Length of the operator's key in bytes.
const KEY_LEN: usize = 32;

/// Rotates the operator's key, and waits until every server has loaded the password derived from the new key.
pub(super) fn operators_key_is_rotated(context: &CheckContext<'_>) -> Result<String> {
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let instances = context.zke.instances()?;
    let before = setting(context, "quorate.operatorDigest")?;
    let load = Load::start(context.service()?, "/credentials", WRITERS)?;
    let began = Instant::now();
    rotate(context.zke.kubectl)?;
    wait_for("another digest in zoo.cfg", NOTICED_LIMIT, || {
        let digest = setting(context, "quorate.operatorDigest")?;
        ensure!(digest != before, "the old one");
        Ok(())
    })?;
    let wanted = setting(context, "quorate.settings.revision")?;
    let pods = context.zke.pods()?;
    for pod in &pods {
        let address = connect::pod(pod, ADMIN_PORT)?;
        let what = format!("{} to know the new password", pod_name(pod));
        wait_for(&what, RELOAD_LIMIT, || {
            let settings = settings_of(address)?;
            let taken = settings.get("revision") == Some(&json!(wanted))
                && settings.get("pending") == Some(&json!([]));
            ensure!(taken, "{settings}");
            Ok(())
        })?;
    }
    let took = began.elapsed();
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    ensure!(
        context.zke.instances()? == instances,
        "a server was restarted"
    );
    let gap = load.longest_gap_since(began);
    let acknowledged = load.finish()?;
    check_writes_on_all_pods(context, &acknowledged)?;
    let digest = equal_digests(context)?;
    ensure!(
        gap <= GAP_LIMIT,
        "no write succeeded for {:.1} s",
        gap.as_secs_f32()
    );
    Ok(format!(
        "{} servers know it after {:.0} s, none was restarted, {} acknowledged writes, all there, longest gap \
         {:.2} s, digest {digest}",
        pods.len(),
        took.as_secs_f32(),
        acknowledged.len(),
        gap.as_secs_f32()
    ))
}

/// Follows docs/security/credentials.md: copies the Secret's `key` to `previous`, and stores a new random `key`.
fn rotate(kubectl: &Kubectl) -> Result<()> {
    let secrets = kubectl.get(OPERATOR_NAMESPACE, &["secrets"])?;
    let secrets = secrets.pointer("/items").and_then(Value::as_array);
    let mut names = secrets.into_iter().flatten().map(pod_name);
    let name = names.find(|name| name.ends_with("quorate-operator-key"));
    let name = name.context("there is no Secret with the operator's key")?;
    let mut key = [0; KEY_LEN];
    std::io::Read::read_exact(&mut std::fs::File::open("/dev/urandom")?, &mut key)?;
    let patch = json!([
        { "op": "copy", "from": "/data/key", "path": "/data/previous" },
        { "op": "replace", "path": "/data/key", "value": STANDARD.encode(key) },
    ]);
    kubectl.run(&[
        "patch",
        "secret",
        &name,
        "--namespace",
        OPERATOR_NAMESPACE,
        "--type",
        "json",
        "--patch",
        &patch.to_string(),
    ])?;
    Ok(())
}

/// Returns the value of `key` in the `zoo.cfg` of the ensemble's ConfigMap.
fn setting(context: &CheckContext<'_>, key: &str) -> Result<String> {
    let name = format!("{}-config", context.zke.name);
    let config = context
        .zke
        .kubectl
        .get(context.zke.namespace, &["configmap", &name])?;
    let text = config.get("data").and_then(|data| data.get("zoo.cfg"));
    let mut lines = text.and_then(Value::as_str).unwrap_or_default().lines();
    let value = lines.find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    Ok(value.with_context(|| format!("no {key}"))?.to_owned())
}

/// Returns the `settings` object of a server's `/v1/status` response.
fn settings_of(address: SocketAddr) -> Result<Value> {
    let status = plain_http::send(address, "GET /v1/status", STATUS_LIMIT)?.ok()?;
    let mut status: Value = serde_json::from_str(&status)?;
    Ok(status
        .get_mut("settings")
        .context("no settings in the status")?
        .take())
}
