//! Lets a client fill first the volumes and then the memory of a small ensemble, and follows the runbook.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::cluster::foreign_kubeconfig;
use quorate_testkit::peers::client::flags;
use quorate_testkit::peers::{Client, wait_for};
use serde_json::{Value, json};
use zk_wire::client::ErrorCode;

use super::{AlertMonitor, MINUTE};
use crate::checks::broken_pods::{ExpectedCondition, wait_reported};
use crate::checks::clients::equal_digests;
use crate::checks::docs::spec_change;
use crate::checks::faults::replace;
use crate::checks::plugin::plugin;
use crate::checks::validation::set;
use crate::checks::{CheckContext, READY_LIMIT, manifest};
use crate::connect;
use crate::monitoring;
use crate::small_disk::{SmallDisk, volume_of};
use crate::zke::{Zke, pod_name};

/// A dedicated namespace for this check.
const NAMESPACE: &str = "quorate-e2e-full";

const RUNBOOK: &str = "docs/runbooks/ZkWritesRefused.md";

/// The subtree that the client fills, and the size of each of its znodes.
const QUEUE: &str = "/app/queue";
const NODE_BYTES: u32 = 100_000;

/// More znodes than fit into the memory limit.
const NODES_MAX: u32 = 1_400;

/// The usable space of a volume before and after its expansion. The disk fills before the memory at the first size, and the
/// memory before the disk at the second.
const SMALL_BYTES: u64 = 128 << 20;
const LARGE_BYTES: u64 = 512 << 20;

/// Time in which the client fills the volumes. The alert must fire first: its rule predicts only from 25% usage on, and a scrape
/// and a rule evaluation can take 30 s each.
const FILL_TIME: Duration = Duration::from_secs(100);

/// Checks that `ZkCapacityLow` fires before the first write is refused, and that each remedy in the runbook works on a full
/// ensemble.
pub(in crate::checks) fn ensemble_fills(context: &CheckContext<'_>) -> Result<String> {
    if foreign_kubeconfig(context.layout).is_some() {
        bail!("this check replaces volumes, so it needs the harness's own cluster");
    }
    let zke = Zke {
        namespace: NAMESPACE,
        ..context.zke.clone()
    };
    zke.kubectl.ensure_namespace(NAMESPACE)?;
    let outcome = fill_and_resolve(&CheckContext { zke, ..*context });
    let deleted = context.zke.kubectl.run(&["delete", "namespace", NAMESPACE]);
    outcome.and_then(|figures| deleted.map(|_| figures))
}

fn fill_and_resolve(context: &CheckContext<'_>) -> Result<String> {
    let disks = create_small_ensemble(context)?;
    let instances = context.zke.instances()?;
    let watch = AlertMonitor::start(context)?;
    let (on_disk, notice) = fill_slowly(&watch)?;
    let refused = watch.expected("ZkWritesRefused", "critical", &[("resource", "disk")]);
    watch.fires(&refused, Instant::now(), Duration::ZERO)?;
    wait_degraded(context, "DiskFull", &["refused", "voters.storage.size"])?;
    let subtrees = follow_runbook(context, "subtrees")?;
    ensure!(
        subtrees
            .lines()
            .nth(2)
            .is_some_and(|line| line.ends_with(QUEUE)),
        "{subtrees}"
    );

    change_spec_as_in_runbook(context, "storage")?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    // The harness's provisioner only records a volume's new size, so provide the space by deleting the ballast files.
    disks.iter().try_for_each(SmallDisk::free)?;
    wait_writable(context)?;
    let in_memory = on_disk + 1 + fill(context, |_| Ok(()))?;
    wait_degraded(
        context,
        "MemoryFull",
        &["refused", "voters.resources.limits.memory"],
    )?;
    ensure!(
        context.zke.instances()? == instances,
        "a server has restarted"
    );

    change_spec_as_in_runbook(context, "memory")?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    wait_writable(context)?;
    follow_runbook(context, "deleteall")?;
    let subtrees = follow_runbook(context, "subtrees")?;
    ensure!(!subtrees.contains(QUEUE), "{subtrees}");
    wait_degraded(context, "AsExpected", &[])?;
    for name in ["ZkWritesRefused", "ZkCapacityLow"] {
        watch.ends(
            &watch.expected(name, "critical", &[]),
            Instant::now(),
            Duration::ZERO,
        )?;
    }
    Ok(format!(
        "ZkCapacityLow fired {} s before the first refusal; the volumes held {on_disk} znodes of {NODE_BYTES} bytes, \
         and the memory {in_memory}; digest {}",
        notice.as_secs(),
        equal_digests(context)?
    ))
}

fn create_small_ensemble(context: &CheckContext<'_>) -> Result<Vec<SmallDisk>> {
    let mut small = manifest();
    set(
        &mut small,
        "/spec/voters/resources",
        json!({ "limits": { "memory": "128Mi" }, "requests": { "memory": "128Mi" } }),
    )?;
    context.zke.kubectl.apply(NAMESPACE, &small)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let shrink = |pod: String| {
        let volume = volume_of(context.layout, &context.zke, &format!("data-{pod}"))?;
        let small = SmallDisk::on_loop_device(&volume, LARGE_BYTES, SMALL_BYTES)?;
        replace(context, &pod)?;
        Ok(small)
    };
    context
        .zke
        .pods()?
        .iter()
        .map(pod_name)
        .map(shrink)
        .collect()
}

/// Fills the volumes in `FILL_TIME`. Returns the number of znodes created, and the time from the firing of `ZkCapacityLow` to the
/// first refused write.
fn fill_slowly(watch: &AlertMonitor<'_>) -> Result<(u32, Duration)> {
    let context = watch.context;
    for path in ["/app", QUEUE] {
        plugin(context, &["zk", context.zke.name, "--", "create", path])?;
    }
    let status: Value = serde_json::from_str(&plugin(
        context,
        &["status", context.zke.name, "-o", "json"],
    )?)?;
    let limit = status
        .pointer("/ensembles/0/members/0/capacity/disk/limitBytes")
        .and_then(Value::as_u64);
    let limit = u32::try_from(limit.with_context(|| format!("no disk limit in {status}"))?)?;
    let interval = watch.scale.wait(FILL_TIME) * NODE_BYTES / limit.max(NODE_BYTES);
    let low = watch.expected("ZkCapacityLow", "critical", &[("resource", "disk")]);
    let (began, mut fired) = (Instant::now(), None);
    let nodes = fill(context, |created| {
        if fired.is_none()
            && watch
                .prometheus
                .alerts()?
                .iter()
                .any(|alert| alert.fires() && low.is(alert))
        {
            fired = Some(Instant::now());
        }
        std::thread::sleep((interval * created).saturating_sub(began.elapsed()));
        Ok(())
    })?;
    let fired = fired.with_context(|| {
        format!("refused without an alert after {nodes} znodes; the limit was {limit} bytes")
    })?;
    Ok((nodes, fired.elapsed()))
}

/// Creates znodes until one is refused, and returns their number. The session must survive the refusal.
fn fill(
    context: &CheckContext<'_>,
    mut before_write: impl FnMut(u32) -> Result<()>,
) -> Result<u32> {
    let mut client = connect::client(context.service()?)?;
    for created in 0..NODES_MAX {
        before_write(created)?;
        if !try_create(&mut client)? {
            client.close()?;
            return Ok(created);
        }
    }
    bail!("none of {NODES_MAX} znodes was refused")
}

/// Creates one znode. Returns false if the server refuses the write for lack of capacity.
fn try_create(client: &mut Client) -> Result<bool> {
    let data = vec![1; NODE_BYTES as usize];
    match client.create(
        &format!("{QUEUE}/item-"),
        &data,
        flags::PERSISTENT_SEQUENTIAL,
    ) {
        Ok(_) => Ok(true),
        Err(failure) if failure.code() == Some(ErrorCode::BadArguments.to_wire()) => Ok(false),
        Err(failure) => Err(failure.into()),
    }
}

fn wait_writable(context: &CheckContext<'_>) -> Result<()> {
    let mut client = connect::client(context.service()?)?;
    wait_for("writes to resume", MINUTE, || {
        let is_created = try_create(&mut client)?;
        ensure!(is_created, "still refused");
        Ok(())
    })?;
    Ok(client.close()?)
}

fn wait_degraded(
    context: &CheckContext<'_>,
    reason: &'static str,
    words: &'static [&'static str],
) -> Result<()> {
    let expected = ExpectedCondition {
        kind: "Degraded",
        reason,
        words,
    };
    context.progress.say(wait_reported(
        &context.zke,
        &expected,
        MINUTE,
        Instant::now(),
    )?);
    Ok(())
}

/// Applies the runbook's change of the spec that contains `keyword`.
fn change_spec_as_in_runbook(context: &CheckContext<'_>, keyword: &str) -> Result<()> {
    let change = spec_change(RUNBOOK, keyword)?;
    context.progress.say(change.to_string());
    let spec = change.get("spec").context("the change has no spec")?;
    context.zke.patch(spec)
}

/// Runs the runbook's command that contains `keyword`, and returns its output.
fn follow_runbook(context: &CheckContext<'_>, keyword: &str) -> Result<String> {
    let page = monitoring::text(RUNBOOK)?;
    let mut commands = page
        .split(['`', '\n'])
        .filter_map(|text| text.strip_prefix("kubectl "));
    let command = commands.find(|command| command.contains(keyword));
    let command =
        command.with_context(|| format!("the runbook has no command with {keyword:?}"))?;
    context.progress.say(format!("kubectl {command}"));
    let fill_in = |word| match word {
        "NAME" => context.zke.name,
        "NAMESPACE" => NAMESPACE,
        "PATH" => QUEUE,
        word => word,
    };
    match command
        .split(' ')
        .map(fill_in)
        .collect::<Vec<_>>()
        .as_slice()
    {
        ["quorate", words @ ..] => plugin(context, words),
        words => context.zke.kubectl.run(words),
    }
}
