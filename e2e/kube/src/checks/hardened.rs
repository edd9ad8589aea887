//! Tests `examples/hardened.yaml`: changing peer TLS under load, passwords from Secrets, and separate log volumes.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};
use zk_wire::client::Request;

use super::backups::delete;
use super::faults::check_writes_on_all_pods;
use super::peer_tls::CHANGE_LIMIT;
use super::validation::set;
use super::{CheckContext, READY_LIMIT, connect, volume_loss};
use crate::load::Load;
use crate::lock_clients::LockClients;
use crate::repository_file;
use crate::zke::Zke;

const WRITERS: usize = 2;

/// Maximum allowed time without an acknowledged write. Clients of a stopping pod reconnect through the Service.
const GAP_LIMIT: Duration = Duration::from_secs(5);

/// Applies `examples/hardened.yaml` with `field` set to `value`. Runs `work` on the ready ensemble, and passes it the unmodified
/// example.
fn with_example(
    context: &CheckContext<'_>,
    (field, value): (&str, Value),
    work: impl FnOnce(&CheckContext<'_>, &Value) -> Result<String>,
) -> Result<String> {
    let zke = Zke {
        name: "hardened",
        ..context.zke.clone()
    };
    let example = std::fs::read_to_string(repository_file("examples/hardened.yaml"))?;
    let mut example: Value = serde_saphyr::from_str(&example)?;
    set(&mut example, "/metadata/name", json!(zke.name))?;
    for (name, key) in [("users", "solr"), ("super", "password")] {
        let metadata = json!({"name": format!("orders-{name}-quorate-files")});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {key: "pw\n"}});
        zke.kubectl.apply(zke.namespace, &secret)?;
    }
    let mut first = example.clone();
    set(&mut first, field, value)?;
    zke.kubectl.apply(zke.namespace, &first)?;
    let context = CheckContext { zke, ..*context };
    let ready = context.zke.wait_ready(context.progress, READY_LIMIT);
    let said = ready.and_then(|()| work(&context, &example))?;
    delete(&context.zke)?;
    Ok(said)
}

/// Turns peer TLS on under load, through the phases `Accept`, `Prefer` and `Require`. Then changes its CA to that of the
/// ensemble's certificate, and turns it off. No session or write may be lost.
pub(super) fn peer_tls_is_turned_on_and_off(context: &CheckContext<'_>) -> Result<String> {
    let disabled = json!({ "peer": { "mode": "Disabled" } });
    with_example(context, ("/spec/tls", disabled), |context, example| {
        let zke = &context.zke;
        let load = Load::start(context.service()?, "/peer-tls", WRITERS)?;
        let lock = LockClients::start(context.service()?)?;
        let began = Instant::now();
        zke.kubectl.apply(zke.namespace, example)?;
        let mut phases: Vec<String> = Vec::new();
        wait_for("the last phase", CHANGE_LIMIT, || {
            let object = zke.get()?;
            let phase = object.pointer("/status/peerTls").and_then(Value::as_str);
            phases.extend(phase.filter(|p| *p != "Disabled").map(str::to_owned));
            phases.dedup();
            ensure!(phase == Some("Require"), "{phases:?}");
            Ok(())
        })?;
        context.wait_peer_ca(None)?;
        ensure!(phases == ["Accept", "Prefer", "Require"], "{phases:?}");
        let took = began.elapsed();
        zke.patch(&json!({ "tls": { "peer": { "mode": "Require" } } }))?;
        zke.wait_ready(context.progress, CHANGE_LIMIT)?;
        let pods = json!(zke.pods()?).to_string();
        ensure!(
            !pods.contains("-peer-keys"),
            "a pod still mounts the former CA"
        );
        context.disable_peer_tls()?;
        context.wait_peer_tls_off()?;
        let gap = load.longest_gap_since(began);
        let (turns, acknowledged) = (lock.finish()?, load.finish()?);
        check_writes_on_all_pods(context, &acknowledged)?;
        ensure!(gap <= GAP_LIMIT, "no write succeeded for {gap:?}");
        Ok(format!(
            "on after {took:.0?}; {} writes, all there, longest gap {gap:.2?}; {turns} turns of a lock in sessions that lasted",
            acknowledged.len()
        ))
    })
}

/// Checks that the superuser's password from the Secret works, and that a voter resynchronizes after losing only its log volume.
pub(super) fn passwords_and_log_volumes(context: &CheckContext<'_>) -> Result<String> {
    with_example(context, ("/spec/tls", json!({})), |context, _| {
        let mut client = connect::client(context.service()?)?;
        client.call(&Request::Auth {
            scheme: Some("digest".into()),
            auth: Some(Bytes::from_static(b"super:pw")),
        })?;
        let identities = client.call(&Request::WhoAmI)?;
        let identities = format!("{identities:?}");
        ensure!(identities.contains("super"), "{identities}");
        client.close()?;
        let load = Load::start(context.service()?, "/log-volume", WRITERS)?;
        let leader = context.zke.leader_pod()?;
        let said = volume_loss::lose_volume(context, &load, &leader, "txlog")?;
        let log = ["logs", "--namespace", context.zke.namespace, &leader];
        let log = context.zke.kubectl.run(&log)?;
        ensure!(log.contains("had a separate log directory"), "{log}");
        check_writes_on_all_pods(context, &load.finish()?)?;
        Ok(said)
    })
}
