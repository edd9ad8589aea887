//! Tests runtime settings: changes reach every server without a restart, and a value that the servers reject is
//! reported and can be reverted.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::validation::set;
use super::{CLIENT_PORT, CheckContext, READY_LIMIT, manifest};
use crate::connect;
use crate::load::Load;
use crate::zke::{condition, pod_name};

const WRITERS: usize = 4;

/// Timeout for the kubelet to update the mounted ConfigMap, and for the server to reload it.
pub(super) const RELOAD_LIMIT: Duration = Duration::from_secs(180);

/// Timeout for one response.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Maximum allowed time without an acknowledged write. No server restarts in this check.
const GAP_LIMIT: Duration = Duration::from_secs(3);

/// Changes two runtime settings under load, then applies an invalid value, and then reverts. No server may restart.
pub(super) fn settings_come_without_a_restart(context: &CheckContext<'_>) -> Result<String> {
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let before = context.zke.instances()?;
    let load = Load::start(context.service()?, "/settings", WRITERS)?;
    let began = Instant::now();
    apply(
        context,
        json!({ "maxClientCnxns": "77", "4lw.commands.whitelist": "conf,dirs,mntr,srvr" }),
    )?;
    wait_all_reply(context, "conf", "\nmaxClientCnxns=77\n")?;
    wait_all_reply(context, "dirs", "datadir_size")?;
    wait_all_reply(context, "ruok", "not in the whitelist")?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let brought = began.elapsed();
    ensure!(context.zke.instances()? == before, "a server was restarted");

    apply(context, json!({ "maxClientCnxns": "many" }))?;
    let message = refused(context)?;
    wait_all_reply(context, "conf", "\nmaxClientCnxns=77\n")?;
    load.wait_more(100, ANSWER_LIMIT)?;
    ensure!(
        context.zke.instances()? == before,
        "a server was restarted for what it refuses"
    );

    context
        .zke
        .kubectl
        .apply(context.zke.namespace, &manifest())?;
    wait_all_reply(context, "conf", "\nmaxClientCnxns=60\n")?;
    context.zke.wait_ready(context.progress, RELOAD_LIMIT)?;
    ensure!(
        context.zke.instances()? == before,
        "a server was restarted to heal"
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
        "{} servers took them within {:.0} s, none was restarted, {} acknowledged writes, all there, \
         longest gap {:.2} s, digest {digest}; refused: {message}",
        before.len(),
        brought.as_secs_f32(),
        acknowledged.len(),
        gap.as_secs_f32()
    ))
}

fn apply(context: &CheckContext<'_>, config: Value) -> Result<()> {
    let mut changed = manifest();
    set(&mut changed, "/spec/config", config)?;
    context.zke.kubectl.apply(context.zke.namespace, &changed)?;
    Ok(())
}

/// Waits until every server's reply to the four-letter command `word` contains `expected`.
fn wait_all_reply(context: &CheckContext<'_>, word: &str, expected: &str) -> Result<()> {
    for pod in context.zke.pods()? {
        let what = format!("{word} of {} to say {expected:?}", pod_name(&pod));
        let address = connect::pod(&pod, CLIENT_PORT)?;
        wait_for(&what, RELOAD_LIMIT, || {
            let answer = ask(address, word)?;
            ensure!(answer.contains(expected), "{answer}");
            Ok(())
        })?;
    }
    Ok(())
}

fn ask(address: SocketAddr, word: &str) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, ANSWER_LIMIT)?;
    stream.set_read_timeout(Some(ANSWER_LIMIT))?;
    stream.write_all(word.as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Waits until `Degraded` names the invalid setting and suggests a valid value. Returns its message.
fn refused(context: &CheckContext<'_>) -> Result<String> {
    wait_for("the refusal to be said", RELOAD_LIMIT, || {
        let object = context.zke.get()?;
        let degraded = condition(&object, "Degraded").context("no condition")?;
        let text = |key: &str| {
            degraded
                .get(key)
                .and_then(Value::as_str)
                .unwrap_or_default()
        };
        let message = text("message");
        let words = ["maxClientCnxns", "many", "write for example"];
        let said =
            text("reason") == "SettingsRefused" && words.iter().all(|word| message.contains(word));
        ensure!(said, "{message}");
        Ok(message.to_owned())
    })
}
