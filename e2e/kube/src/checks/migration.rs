//! Migrates a running Apache ZooKeeper ensemble to a `ZkEnsemble` while clients write, watch and take locks through its
//! Service.

mod kills;
mod slow_pod;

use std::fs;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::peers::{Client, apache, tree, wait_for};
use quorate_testkit::pki::Authority;
use quorate_testkit::progress::PollResult;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::copies::restore;
use super::plugin::{plugin, refused, transfer_to};
use super::validation::set;
use super::{CLIENT_PORT, CheckContext, READY_LIMIT};
use crate::connect;
use crate::library_clients::LibraryClients;
use crate::load::Load;
use crate::lock_clients::LockClients;
use crate::old_ensemble::owner::Owner;
use crate::old_ensemble::{OldEnsemble, Origin, SERVERS, stackable};
use crate::zke::Zke;

const SESSION: Duration = Duration::from_secs(10);

/// The Secret with the certificate of the new servers.
const SECRET: &str = "orders-certificate";

/// Minimum number of faults injected during a migration, its rollback and the second migration.
const FAULTS_MIN: usize = 10;

/// The options that the manual recommends for the old servers. Without them, two Apache voters can take 52 s to elect a
/// leader after one of them has restarted with a new address.
const SHORT_DNS_CACHE: &str = "-Dsun.net.inetaddr.ttl=1 -Dsun.net.inetaddr.negative.ttl=0";

/// The migration scenario to run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MigrationScenario {
    ThereAndBack,
    WithFaults,
    SlowPod,
}

pub(super) fn there_and_back(context: &CheckContext<'_>) -> Result<String> {
    run(
        context,
        &apache::jars()?,
        Origin::Bitnami,
        MigrationScenario::ThereAndBack,
    )
}

pub(super) fn dynamic_members(context: &CheckContext<'_>) -> Result<String> {
    run(
        context,
        &apache::jars()?,
        Origin::Pravega,
        MigrationScenario::ThereAndBack,
    )
}

/// Migrates an Apache ensemble whose leader is killed during the migration, and whose leader's pod then stays unschedulable for a
/// while.
pub(super) fn slow_old_leader(context: &CheckContext<'_>) -> Result<String> {
    run(
        context,
        &apache::jars()?,
        Origin::Pravega,
        MigrationScenario::SlowPod,
    )
}

pub(super) fn with_tls(context: &CheckContext<'_>) -> Result<String> {
    run(
        context,
        &apache::jars()?,
        Origin::Stackable,
        MigrationScenario::ThereAndBack,
    )
}

pub(super) fn old_release(context: &CheckContext<'_>) -> Result<String> {
    run(
        context,
        &apache::release_jars(apache::OLD_VERSION)?,
        Origin::Bitnami,
        MigrationScenario::ThereAndBack,
    )
}

pub(super) fn under_faults(context: &CheckContext<'_>) -> Result<String> {
    run(
        context,
        &apache::jars()?,
        Origin::Bitnami,
        MigrationScenario::WithFaults,
    )
}

fn run(
    context: &CheckContext<'_>,
    jars: &std::path::Path,
    origin: Origin,
    scenario: MigrationScenario,
) -> Result<String> {
    let pods = context.zke.pods()?;
    let image = pods
        .first()
        .and_then(|pod| pod.pointer("/spec/containers/0/image"));
    let image = image.and_then(Value::as_str).context("no image")?;
    let namespace = &format!("{}-migration", context.zke.namespace);
    let kubectl = context.zke.kubectl;
    let zke = Zke {
        kubectl,
        namespace,
        name: "orders",
    };
    let context = &CheckContext { zke, ..*context };
    let jvm_flags = match scenario {
        MigrationScenario::WithFaults => SHORT_DNS_CACHE,
        MigrationScenario::ThereAndBack | MigrationScenario::SlowPod => "",
    };
    let old = OldEnsemble {
        jars,
        origin,
        jvm_flags,
    };
    let authority = old.create(kubectl, namespace, image)?;
    let work = || migrate(context, origin, authority.as_ref(), scenario);
    let outcome = match origin {
        Origin::Stackable => stackable::with_listener(kubectl, namespace, work),
        Origin::Bitnami | Origin::Pravega => work(),
    };
    let outcome = outcome.map_err(|error| {
        let events = plugin(context, &["events", context.zke.name]);
        let all_servers = "--selector=statefulset.kubernetes.io/pod-name";
        let logs = context
            .zke
            .run(&["logs", all_servers, "--prefix", "--tail=300"]);
        let [events, logs] = [events, logs].map(|text| text.unwrap_or_else(|e| e.to_string()));
        anyhow!("{error:#}\n{events}\n{logs}")
    });
    kubectl.run(&["delete", "namespace", namespace])?;
    outcome
}

fn migrate(
    context: &CheckContext<'_>,
    origin: Origin,
    authority: Option<&Authority>,
    scenario: MigrationScenario,
) -> Result<String> {
    let Zke {
        kubectl,
        namespace,
        name,
    } = context.zke;
    wait_for("the old servers", READY_LIMIT, || {
        let serves = |at| Ok(Client::connect(at, SESSION)?.close()?);
        old_servers(context, origin).and_then(|servers| servers.into_iter().try_for_each(serves))
    })?;
    context.progress.say("the old servers serve");
    if scenario == MigrationScenario::SlowPod {
        follow(context, origin, authority)?;
        return slow_pod::switch(context, origin);
    }
    let owner = Owner::of(kubectl, namespace, origin)?;
    let service = connect::service(kubectl, namespace, origin.service(), origin.client_port())?;
    let lock = LockClients::start(service)?;
    let ca_file = NamedTempFile::new()?;
    let ca = authority.map(|ca| fs::write(&ca_file, &ca.pem).map(|()| ca_file.path()));
    let locks = LibraryClients::start_trusting(context.progress, service, ca.transpose()?)?;
    let load = Load::start(service, "/load", 3)?;
    let began = Instant::now();
    let moved = follow(context, origin, authority).and_then(|()| match scenario {
        MigrationScenario::WithFaults => {
            kills::during(context, || switch(context, origin, &owner, scenario))
        }
        MigrationScenario::ThereAndBack | MigrationScenario::SlowPod => {
            switch(context, origin, &owner, scenario).map(|()| Vec::new())
        }
    });
    let ended = moved.and_then(|kills| finish(context, origin, &owner, &load).map(|()| kills));
    let pauses = load.pauses_since(began);
    let written = load.finish()?;
    let kills = ended?;
    let apart = kills::check_pauses(&pauses, &kills)?;
    let faults = kills.len();
    let turns = lock.finish()?;
    let others = locks.finish();
    let others = others.with_context(|| format!("writes were {apart}"))?;
    ensure!(
        scenario != MigrationScenario::WithFaults || faults >= FAULTS_MIN,
        "only {faults} faults"
    );

    let pods = context.zke.pods()?;
    let servers = pods.iter().map(|pod| connect::pod(pod, CLIENT_PORT));
    for tree in equal_trees(&servers.collect::<Result<Vec<_>>>()?)? {
        let lost = written.keys().find(|path| !tree.contains_key(*path));
        ensure!(lost.is_none(), "{lost:?} is lost");
    }
    refused(
        context,
        &["migrate", name, "--back", "--yes"],
        "is finished",
    )?;
    admission_policy_survives_recreation(context, origin, &owner)?;
    Ok(format!(
        "{} writes, {apart}; {others}, ours {turns}; {faults} faults",
        written.len()
    ))
}

/// Deletes the `ZkEnsemble` and creates it again after the old StatefulSet is gone. The old headless Service must still
/// route to the new servers, and the old servers must still be denied admission.
fn admission_policy_survives_recreation(
    context: &CheckContext<'_>,
    origin: Origin,
    owner: &Owner<'_>,
) -> Result<()> {
    let zke = &context.zke;
    let object = zke.get()?;
    zke.run(&["delete", "zke", zke.name, "--cascade=foreground"])?;
    restore(zke, &[object])?;
    context.wait_healthy(3)?;
    let selector = format!(
        "--selector=kubernetes.io/service-name={}",
        origin.headless()
    );
    let output = "--output=jsonpath={.items[*].endpoints[*].addresses[0]}";
    wait_for(
        "the endpoints of the old headless Service",
        READY_LIMIT,
        || {
            let listed = zke.run(&["get", "endpointslices", &selector, output])?;
            ensure!(listed.split_whitespace().count() == 3, "{listed}");
            Ok(())
        },
    )?;
    owner.recreates()?;
    stays_stopped(context, origin)
}

/// Returns the client addresses of the old Apache ZooKeeper pods.
fn old_servers(context: &CheckContext<'_>, origin: Origin) -> Result<Vec<SocketAddr>> {
    let pod = |ordinal| {
        context.zke.kubectl.get(
            context.zke.namespace,
            &["pod", &format!("{}-{ordinal}", origin.set())],
        )
    };
    (0..SERVERS)
        .map(|ordinal| connect::pod(&pod(ordinal)?, origin.client_port()))
        .collect()
}

/// Waits until all `servers` have equal trees, and returns the trees. They may differ while client sessions are still ending.
fn equal_trees(servers: &[SocketAddr]) -> Result<Vec<tree::Tree>> {
    wait_for("equal trees", READY_LIMIT, || {
        let trees = tree::read_all(servers)?;
        let mut pairs = trees.iter().zip(trees.iter().skip(1));
        pairs.try_for_each(|(left, right)| tree::check_equal(left, right))?;
        Ok(trees)
    })
}

/// Creates the `ZkEnsemble` that `kubectl quorate migrate plan` prints. Checks that its servers replicate the old ensemble as
/// non-voters, and that the old StatefulSet is unchanged.
fn follow(context: &CheckContext<'_>, origin: Origin, authority: Option<&Authority>) -> Result<()> {
    let Zke {
        kubectl,
        namespace,
        name,
    } = context.zke;
    let old = || -> Result<Option<Value>> {
        let found = kubectl.get(namespace, &["statefulset", origin.set()])?;
        Ok(found.pointer("/metadata/generation").cloned())
    };
    let before = old()?;
    let plan = plugin(context, &["migrate", "plan", origin.set(), "--name", name])?;
    let mut manifests: Vec<Value> = serde_saphyr::from_multiple(&plan)?;
    let manifest = manifests.remove(0);
    ensure!(
        plan.contains("8388608"),
        "jute.maxbuffer is not carried over: {plan}"
    );
    ensure!(
        manifests.len() == usize::from(origin == Origin::Bitnami),
        "{plan}"
    );
    for policy in &manifests {
        kubectl.apply(namespace, policy)?;
    }
    match authority {
        Some(authority) => follow_with_tls(context, origin, authority, manifest)?,
        None => drop(kubectl.apply(namespace, &manifest)?),
    }
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let preview = wait_for("a preview without blockers", READY_LIMIT, || {
        plugin(context, &["migrate", name, "--dry-run"])
    })?;
    for part in [
        &format!("{}-2: server 3", origin.set()),
        ", leader, ZooKeeper 3.",
        &format!("{}, {}", origin.service(), origin.headless()),
    ] {
        ensure!(preview.contains(part), "no {part:?} in {preview}");
    }
    let status = plugin(context, &["status", name])?;
    ensure!(!status.contains("no leader"), "{status}");
    ensure!(old()? == before, "the old StatefulSet was changed");
    Ok(())
}

/// Creates the `ZkEnsemble` with an incomplete certificate from the old ensemble's CA. The migration must refuse to start and list
/// the missing host names, which this function then adds.
fn follow_with_tls(
    context: &CheckContext<'_>,
    origin: Origin,
    authority: &Authority,
    mut manifest: Value,
) -> Result<()> {
    let Zke {
        kubectl,
        namespace,
        name,
    } = context.zke;
    let pods_of = |service: &str| format!("*.{service}.{namespace}.svc.cluster.local");
    let mut names = vec![pods_of(&format!("{name}-peers"))];
    kubectl.apply(
        namespace,
        &stackable::secret(authority, SECRET, names.clone()),
    )?;
    let tls =
        json!({"client": {"mode": "Allow"}, "peer": {"mode": "Require"}, "secretName": SECRET});
    set(&mut manifest, "/spec/tls", tls)?;
    // The old pods get their settings from a startup script, which `migrate plan` cannot read.
    set(&mut manifest, "/spec/config/tickTime", json!("3000"))?;
    set(
        &mut manifest,
        "/spec/bootstrap/fromEnsemble/clientPort",
        json!(origin.client_port()),
    )?;
    kubectl.apply(namespace, &manifest)?;
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    refused(
        context,
        &["migrate", name, "--yes"],
        "the switch cannot begin",
    )?;
    let blockers = context
        .zke
        .get()?
        .pointer("/status/migration/blockers")
        .cloned();
    let blockers = blockers.context("no blockers")?.to_string();
    let old_pods = pods_of(&origin.headless());
    for lacking in [&old_pods, &format!("name {}.", origin.service())] {
        ensure!(blockers.contains(lacking), "no {lacking:?} in {blockers}");
    }
    let remedy = format!("kubectl patch service {}", origin.service());
    ensure!(blockers.contains(&remedy), "no {remedy:?} in {blockers}");
    let ready_only = r#"--patch={"spec":{"publishNotReadyAddresses":false}}"#;
    kubectl.run(&[
        "patch",
        "service",
        origin.service(),
        ready_only,
        "--namespace",
        namespace,
    ])?;
    names.push(old_pods);
    names.extend(stackable::service_names(kubectl, namespace)?);
    kubectl.apply(namespace, &stackable::secret(authority, SECRET, names))?;
    // Recreate the pods, because the kubelet takes up to two minutes to update a mounted Secret.
    kubectl.delete_pods(
        namespace,
        &[&format!("--selector=quorate.dev/ensemble={name}")],
    )
}

/// Migrates to the new servers, rolls back to the old servers, and migrates again.
fn switch(
    context: &CheckContext<'_>,
    origin: Origin,
    owner: &Owner<'_>,
    scenario: MigrationScenario,
) -> Result<()> {
    let go = |options: &[&str]| {
        let words = ["migrate", context.zke.name, "--yes", "--timeout-s", "900"];
        let said = plugin(context, &[&words[..], options].concat())?;
        context.progress.say(said);
        anyhow::Ok(())
    };
    go(&[])?;
    ensure!(old_servers(context, origin).is_err(), "the old servers run");
    old_pods_are_refused(context, origin)?;
    let deletion = [
        "delete",
        "zke",
        context.zke.name,
        "--dry-run=server",
        "--namespace",
        context.zke.namespace,
    ];
    let deletion = context
        .zke
        .kubectl
        .run(&deletion)
        .unwrap_or_else(|error| format!("{error:#}"));
    ensure!(deletion.contains("no server would be left"), "{deletion}");
    owner.reverts()?;
    stays_stopped(context, origin)?;
    kubernetes_keeps_the_endpoints(context, origin, "orders-voter-")?;
    if (origin, scenario) == (Origin::Bitnami, MigrationScenario::ThereAndBack) {
        // A rollback normally replaces the leader last. Making server 2 the leader forces an election in the middle of the
        // rollback, in which one old and one new server must form a quorum.
        transfer_to(context, "2")?;
    }
    go(&["--back"])?;
    kubernetes_keeps_the_endpoints(context, origin, origin.set())?;
    wait_for("an old leader, and no blockers", READY_LIMIT, || {
        let preview = plugin(context, &["migrate", context.zke.name, "--dry-run"])?;
        ensure!(preview.contains(", leader, "), "{preview}");
        Ok(())
    })?;
    go(&[])
}

/// Waits until Kubernetes, not the operator, manages three endpoints of the old client Service, all for pods whose names start with
/// `prefix`. Only endpoints that Kubernetes manages have a `targetRef` to their pod.
fn kubernetes_keeps_the_endpoints(
    context: &CheckContext<'_>,
    origin: Origin,
    prefix: &str,
) -> Result<()> {
    // The new pods lack the target port of Stackable's Service, so the operator manages its endpoints instead of Kubernetes.
    if origin == Origin::Stackable {
        return Ok(());
    }
    let Zke {
        kubectl, namespace, ..
    } = context.zke;
    let selector = format!("--selector=kubernetes.io/service-name={}", origin.service());
    let output = "--output=jsonpath={range .items[*].endpoints[*]}{.targetRef.name},{end}";
    let words = [
        "get",
        "endpointslices",
        &selector,
        output,
        "--namespace",
        namespace,
    ];
    wait_for("the endpoints of the old Service", READY_LIMIT, || {
        let listed = kubectl.run(&words)?;
        let pods: Vec<&str> = listed.trim().split_terminator(',').collect();
        let are_those = pods.len() == 3 && pods.iter().all(|pod| pod.starts_with(prefix));
        ensure!(are_those, "{listed}");
        Ok(())
    })
}

/// Checks with a server-side dry run that the admission policy denies the old StatefulSet's pods, and admits an unrelated pod.
fn old_pods_are_refused(context: &CheckContext<'_>, origin: Origin) -> Result<()> {
    let Zke {
        kubectl, namespace, ..
    } = context.zke;
    let old = kubectl.get(namespace, &["statefulset", origin.set()])?;
    let create = |name: String| {
        kubectl.would_create(&json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "namespace": namespace, "labels": {"statefulset.kubernetes.io/pod-name": name}},
            "spec": {"containers": [{"name": "zookeeper", "image": old.pointer("/spec/template/spec/containers/0/image")}]},
        }))
    };
    // Also try the pod that a scale-up of the old StatefulSet would add, because such pods could form a quorum of their own.
    for ordinal in 0..=SERVERS {
        let answer = create(format!("{}-{ordinal}", origin.set()))
            .unwrap_or_else(|error| format!("{error:#}"));
        ensure!(
            answer.contains("orders has the vote of this server"),
            "{answer}"
        );
    }
    create("other-0".to_owned()).map(drop)
}

/// Waits until the operator has scaled the old StatefulSet down again, and checks that no old pod exists meanwhile.
fn stays_stopped(context: &CheckContext<'_>, origin: Origin) -> Result<()> {
    let Zke {
        kubectl, namespace, ..
    } = context.zke;
    context
        .progress
        .wait("the old StatefulSet to be scaled down", READY_LIMIT, || {
            let set = kubectl.get(namespace, &["statefulset", origin.set()])?;
            let selector = format!("--selector=app={}", origin.set());
            let pods = kubectl.run(&[
                "get",
                "pods",
                &selector,
                "--output=name",
                "--namespace",
                namespace,
            ])?;
            ensure!(pods.trim().is_empty(), "old pods were created: {pods}");
            Ok(match set.pointer("/spec/replicas") == Some(&json!(0)) {
                true => PollResult::Done(()),
                false => PollResult::Waiting("it has replicas".to_owned()),
            })
        })
}

/// Runs `kubectl quorate migrate --finish`. The old StatefulSet must stay scaled down even if its chart or operator recreates it,
/// the printed cleanup commands must remove it, and writes through the old Service must continue.
fn finish(
    context: &CheckContext<'_>,
    origin: Origin,
    owner: &Owner<'_>,
    load: &Load,
) -> Result<()> {
    let Zke {
        kubectl,
        namespace,
        name,
    } = context.zke;
    let printed = plugin(
        context,
        &["migrate", name, "--finish", "--yes", "--timeout-s", "180"],
    )?;
    old_pods_are_refused(context, origin)?;
    kubectl.run(&[
        "delete",
        "statefulset",
        origin.set(),
        "--namespace",
        namespace,
    ])?;
    owner.recreates()?;
    stays_stopped(context, origin)?;
    for command in printed
        .lines()
        .filter_map(|line| line.strip_prefix("kubectl "))
    {
        kubectl.run(&command.split_whitespace().collect::<Vec<_>>())?;
    }
    let left = kubectl.run(&[
        "get",
        "statefulsets,pvc",
        "--output=name",
        "--namespace",
        namespace,
    ])?;
    ensure!(
        !left.contains(origin.set()),
        "{left} are left after\n{printed}"
    );
    if origin == Origin::Stackable {
        // The manual's last step replaces the CA of the old servers.
        context.zke.patch(&json!({ "tls": { "peer": null } }))?;
    }
    context.wait_peer_ca(None)?;
    let object = context.zke.get()?;
    let members = object
        .pointer("/status/membership/lines")
        .context("no members")?;
    ensure!(
        !members.to_string().contains(origin.set()),
        "the members are {members}"
    );
    load.wait_more(100, READY_LIMIT)
}
