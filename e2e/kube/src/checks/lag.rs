//! Tests that no change makes the quorum depend on a lagging voter, and that a high write rate does not count as lag.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::cluster::foreign_kubeconfig;
use quorate_testkit::disk::faulty::BadDisk;
use quorate_testkit::peers::client::flags;
use quorate_testkit::peers::{Client, Failure};
use quorate_testkit::progress::PollResult;
use serde_json::{Value, json};
use zk_wire::client::Request;

use super::alerts::lag::slow;
use super::clients::equal_digests;
use super::faults::{check_writes_on_all_pods, replace, wait_replaced};
use super::lock_holder::{with_lock, with_lock_at};
use super::plugin::transfer_to;
use super::sessions::drain;
use super::storage_classes::wait_bound;
use super::validation::set;
use super::{CheckContext, READY_LIMIT, manifest};
use crate::connect;
use crate::load::Load;
use crate::small_disk::volume_of;
use crate::zke::{condition, node_name, pod_name, text_at, uids};

/// The duration of an fsync on the slow disk. It is below five seconds, after which a server treats its disk as stalled.
const FSYNC: Duration = Duration::from_secs(2);

/// The longest pause of writes that a change may cause.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Data size of a write. With `WRITERS`, the load exceeds the bandwidth of the slow link.
const DATA_LEN: usize = 2000;
const WRITERS: usize = 2;

/// The number of connections of the saturating load, and the number of pipelined writes on each.
const FULL_CONNECTIONS: usize = 8;
const FULL_DEPTH: usize = 30;

/// The pod names of the lagging follower, the leader and the other follower. A scale-down would remove `healthy` first.
struct Voters {
    slow: String,
    leader: String,
    healthy: String,
}

pub(super) fn behind_a_slow_link(context: &CheckContext<'_>) -> Result<String> {
    context.in_namespace("link", |context| {
        let voters = start(context)?;
        let figures = changes_wait(context, &voters, || slow(context, &voters.slow))?;
        finish(context, &figures)
    })
}

pub(super) fn with_a_slow_disk(context: &CheckContext<'_>) -> Result<String> {
    context.in_namespace("disk", |context| {
        let voters = start(context)?;
        let claim = format!("data-{}", voters.slow);
        let disk = BadDisk::mounted_at(&volume_of(context.layout, &context.zke, &claim)?)?;
        replace(context, &voters.slow)?;
        let figures = changes_wait(context, &voters, || {
            disk.delay_syncs(FSYNC);
            Ok(())
        });
        disk.delay_syncs(Duration::ZERO);
        let figures = finish(context, &figures?)?;
        context
            .zke
            .run(&["delete", "zke", context.zke.name, "--cascade=foreground"])?;
        Ok(figures)
    })
}

fn start(context: &CheckContext<'_>) -> Result<Voters> {
    ensure!(
        foreign_kubeconfig(context.layout).is_none(),
        "this check needs the links, volumes and StorageClasses of the harness's own cluster"
    );
    let mut manifest = manifest();
    set(
        &mut manifest,
        "/spec/voters/storage/storageClassName",
        json!("standard"),
    )?;
    context.apply_ready(&manifest)?;
    let [slow, leader, healthy] = [0, 1, 2].map(|n| format!("{}-voter-{n}", context.zke.name));
    if context.zke.leader_pod()? != leader {
        transfer_to(context, &leader)?;
    }
    context.wait_healthy(3)?;
    Ok(Voters {
        slow,
        leader,
        healthy,
    })
}

/// Makes a voter lag with `slow_down`, and then requests a drain, a scale-down, a StorageClass change and a rolling restart. The
/// first three must not stop a healthy voter, and the restart must begin with the lagging voter.
fn changes_wait<T>(
    context: &CheckContext<'_>,
    voters: &Voters,
    slow_down: impl FnOnce() -> Result<T>,
) -> Result<String> {
    let zke = &context.zke;
    let ip = text_at(&pod(context, &voters.leader)?, "/status/podIP").parse()?;
    let (address, connections) = (SocketAddr::new(ip, 2181), AtomicUsize::new(0));
    let resolve = || {
        connections.fetch_add(1, Ordering::Relaxed);
        Ok(address)
    };
    let others = || {
        let mut objects = zke.objects("pods,pvc")?;
        objects.retain(|object| !pod_name(object).ends_with(&voters.slow));
        anyhow::Ok((
            uids(&objects),
            objects.iter().any(super::context::is_terminating),
        ))
    };
    let (before, load) = (
        others()?,
        Load::start_with(address, "/lag", WRITERS, DATA_LEN)?,
    );
    let mut figures = String::new();
    let held = with_lock_at(&resolve, |_| {
        let (_slowness, began) = (slow_down()?, Instant::now());
        context.wait_condition("DisruptionSafe", "VoterLagging")?;
        let noticed = began.elapsed();
        check_evictions(context, voters)?;
        for (change, revert) in [
            (
                json!({"voters": {"replicas": 1}}),
                json!({"voters": {"replicas": 3}}),
            ),
            (class("zonal", "Delete"), class("standard", "Retain")),
        ] {
            zke.patch(&change)?;
            wait_for_voter(context, &voters.slow)?;
            zke.patch(&revert)?;
        }
        let pods = uids(&zke.pods()?);
        zke.restart()?;
        wait_replaced(context, std::slice::from_ref(&voters.slow), &pods)?;
        ensure!(
            others()? == before,
            "a voter that keeps up has lost its pod or its claim"
        );
        let pause = load.longest_gap_since(began);
        ensure!(pause < PAUSE_MAX, "writes paused for {pause:.1?}");
        figures = format!("lag reported after {noticed:.1?}, longest pause {pause:.1?}");
        Ok(())
    })?;
    ensure!(
        connections.into_inner() == 1,
        "the lock holder was disconnected"
    );
    check_writes_on_all_pods(context, &load.finish()?)?;
    Ok(format!("{figures}; {held}"))
}

fn class(name: &str, policy: &str) -> Value {
    json!({"voters": {"storage": {"storageClassName": name}}, "volumes": {"whenClassChanged": policy}})
}

fn pod(context: &CheckContext<'_>, name: &str) -> Result<Value> {
    context
        .zke
        .kubectl
        .get(context.zke.namespace, &["pod", name])
}

/// Checks with dry-run drains that the lagging voter can be evicted, and that the disruption budget protects the other two.
fn check_evictions(context: &CheckContext<'_>, voters: &Voters) -> Result<()> {
    let is_closed = |budgets: &[Value]| {
        let status = |budget: &Value| budget.pointer("/status/disruptionsAllowed").cloned();
        budgets.first().and_then(status) == Some(json!(0))
    };
    context.wait_objects("pdb", is_closed)?;
    for name in [&voters.healthy, &voters.leader, &voters.slow] {
        let selector = format!("--pod-selector=statefulset.kubernetes.io/pod-name={name}");
        let pod = pod(context, name)?;
        let words = [
            "drain",
            node_name(&pod),
            &selector,
            "--delete-emptydir-data",
            "--dry-run=server",
            "--timeout=1s",
        ];
        match context.zke.kubectl.run(&words) {
            Ok(_) => ensure!(*name == voters.slow, "{name} could be evicted"),
            Err(error)
                if *name != voters.slow && format!("{error:#}").contains("disruption budget") => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Waits until `Progressing` says, for the current spec, that the operator waits for `pod`.
fn wait_for_voter(context: &CheckContext<'_>, pod: &str) -> Result<()> {
    context
        .progress
        .wait("the change to wait", READY_LIMIT, || {
            let object = context.zke.get()?;
            let message = condition(&object, "Progressing").map_or("", |c| text_at(c, "/message"));
            let is_current = object.pointer("/status/observedGeneration")
                == object.pointer("/metadata/generation");
            Ok(
                match is_current && message.contains(&format!("; waiting for {pod}")) {
                    true => PollResult::Done(()),
                    false => PollResult::Waiting(message.to_owned()),
                },
            )
        })
}

/// Waits until the rollout has finished, and returns `figures` with the servers' common digest appended.
fn finish(context: &CheckContext<'_>, figures: &str) -> Result<String> {
    context.wait_healthy(3)?;
    Ok(format!("{figures}, digest {}", equal_digests(context)?))
}

/// Checks that a restart, a drain, a StorageClass change and a scale-down complete while clients write as fast as they can. Reports
/// the duration of each.
pub(super) fn full_load_is_no_lag(context: &CheckContext<'_>) -> Result<String> {
    context.in_namespace("load", |context| {
        let (zke, voters) = (&context.zke, start(context)?);
        let address = zke.client_address()?;
        connect::client(address)?.create("/full", b"", flags::PERSISTENT)?;
        let changes: [(&str, &dyn Fn() -> Result<()>); 4] = [
            ("restart", &|| {
                context.replacing("pods", || zke.restart())?;
                context.wait_healthy(3)
            }),
            ("drain", &|| {
                drain(context, node_name(&pod(context, &voters.healthy)?))?;
                context.wait_healthy(3)
            }),
            ("class change", &|| {
                zke.patch(&class("zonal", "Delete"))?;
                wait_bound(context, "zonal")?;
                context.wait_healthy(3)
            }),
            ("scale-down", &|| {
                zke.patch(&json!({"voters": {"replicas": 1}}))?;
                context.wait_objects("pods", |pods| pods.len() == 1)
            }),
        ];
        let (mut times, began) = (Vec::new(), Instant::now());
        let (held, writes) = under_full_load(address, || {
            with_lock(zke, |_| {
                for (name, change) in changes {
                    let began = Instant::now();
                    change().context(name.to_owned())?;
                    times.push(format!("{name} {:.0?}", began.elapsed()));
                }
                Ok(())
            })
        })?;
        let rate = writes / usize::try_from(began.elapsed().as_secs().max(1))?;
        Ok(format!("{} at {rate} writes/s; {held}", times.join(", ")))
    })
}

/// Runs `work` beside clients that pipeline writes without a pause. Returns its result and the number of writes.
fn under_full_load<T>(address: SocketAddr, work: impl FnOnce() -> Result<T>) -> Result<(T, usize)> {
    let is_done = AtomicBool::new(false);
    let write = || {
        let request = Request::SetData {
            path: "/full".to_owned(),
            data: Some(vec![0; 100].into()),
            version: -1,
        };
        let (batch, mut writes) = (vec![request; FULL_DEPTH], 0);
        let mut session = || -> Result<(), Failure> {
            let mut client = Client::connect(address, Duration::from_secs(10))?;
            while !is_done.load(Ordering::Relaxed) {
                writes += client.call_all(&batch)?.iter().flatten().count();
            }
            Ok(())
        };
        // Each change stops servers, so a lost connection is expected.
        while session().is_err() && !is_done.load(Ordering::Relaxed) {
            thread::sleep(Duration::from_millis(50));
        }
        writes
    };
    thread::scope(|scope| {
        let writers: Vec<_> = (0..FULL_CONNECTIONS).map(|_| scope.spawn(write)).collect();
        let outcome = work();
        is_done.store(true, Ordering::Relaxed);
        let counts = writers
            .into_iter()
            .map(|writer| writer.join().map_err(|_| anyhow!("a writer panicked")));
        Ok((outcome?, counts.sum::<Result<usize>>()?))
    })
}
