//! Tests observers across three zones under a write load: scaling with `kubectl scale`, emptying and refilling a zone,
//! and removing all observers. The voters must be unaffected.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{admin, wait_for};
use quorate_testkit::progress::PollResult;
use serde_json::{Value, json};

use super::clients::equal_digests;
use super::faults::check_writes_on_all_pods;
use super::published::{Endpoint, endpoints_of};
use super::settings::RELOAD_LIMIT;
use super::validation::set;
use super::{ADMIN_PORT, CLIENT_PORT, CheckContext, READY_LIMIT, manifest};
use crate::connect;
use crate::load::Load;
use crate::zke::{condition, node_name, pod_name, role, uid};

const WRITERS: usize = 2;

/// Maximum allowed time without an acknowledged write. Commits never wait for observers.
const GAP_LIMIT: Duration = Duration::from_secs(1);

/// Timeout for surplus pods to be deleted.
const GONE_LIMIT: Duration = Duration::from_secs(90);

/// The zone label of nodes.
pub(super) const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// Starts six observers in three zones, scales them to 9, 3 and 5, empties and refills a zone, and finally removes all observers.
pub(super) fn observers_come_and_go(context: &CheckContext<'_>) -> Result<String> {
    let zones = zones(context)?;
    let voters = voters(context)?;
    let load = Load::start(context.service()?, "/observed", WRITERS)?;
    let began = Instant::now();
    let mut said = Vec::new();
    let mut step = |name: &str, run: &dyn Fn() -> Result<()>| -> Result<()> {
        let began = Instant::now();
        run().with_context(|| name.to_owned())?;
        said.push(format!("{name}: {:.0} s", began.elapsed().as_secs_f32()));
        Ok(())
    };
    step("6 over three zones", &|| {
        let wanted = with_observers(&zones, 6)?;
        context.zke.kubectl.apply(context.zke.namespace, &wanted)?;
        spread(context, &zones, [2, 2, 2])
    })?;
    step("clients of a zone stay in it", &|| {
        stay_in_zone(context, zones.iter().zip([2, 2, 2]))
    })?;
    step("each page shows the zones of all", &|| {
        zones_are_shown(context, &zones)
    })?;
    step("9 by kubectl scale", &|| {
        scale(context, 9)?;
        spread(context, &zones, [3, 3, 3])
    })?;
    step("3 by kubectl scale", &|| {
        scale(context, 3)?;
        spread(context, &zones, [1, 1, 1])
    })?;
    step("5 by kubectl scale", &|| {
        scale(context, 5)?;
        spread(context, &zones, [2, 2, 1])
    })?;
    step("a zone is emptied and comes back", &|| {
        empty_a_zone(context, &zones)
    })?;
    let gap = load.longest_gap_since(began);
    ensure!(gap <= GAP_LIMIT, "no write succeeded for {gap:?}");
    let acknowledged = load.finish()?;
    let digest = equal_digests(context)?;
    check_writes_on_all_pods(context, &acknowledged)?;
    step("none", &|| no_observers(context))?;
    ensure!(
        self::voters(context)? == voters,
        "voters were restarted: {voters:?}"
    );
    Ok(format!(
        "{} acknowledged writes, all there on each pod, longest gap {:.2} s, digest {digest}\n      {}",
        acknowledged.len(),
        gap.as_secs_f32(),
        said.join("\n      ")
    ))
}

/// Maps each zone to the name of a node in it.
pub(super) type Zones = BTreeMap<String, String>;

/// Returns the cluster's zones from the node labels. Fails unless there are exactly three.
pub(super) fn zones(context: &CheckContext<'_>) -> Result<Zones> {
    let nodes = context.zke.kubectl.get(context.zke.namespace, &["nodes"])?;
    let nodes = nodes.pointer("/items").and_then(Value::as_array);
    let zones: Zones = nodes
        .into_iter()
        .flatten()
        .filter_map(|node| {
            let labels = node.pointer("/metadata/labels")?;
            Some((labels.get(ZONE_LABEL)?.as_str()?.to_owned(), pod_name(node)))
        })
        .collect();
    ensure!(zones.len() == 3, "three zones are needed: {zones:?}");
    Ok(zones)
}

/// Uids of the voters' pods.
fn voters(context: &CheckContext<'_>) -> Result<BTreeSet<String>> {
    let pods = context.zke.pods()?;
    let voters = pods.iter().filter(|pod| role(pod) == Some("voter"));
    Ok(voters.filter_map(uid).map(str::to_owned).collect())
}

/// Returns the default test manifest with `replicas` observers spread over `zones`.
pub(super) fn with_observers(zones: &Zones, replicas: usize) -> Result<Value> {
    let zones: Vec<Value> = zones.keys().map(|zone| json!({ "name": zone })).collect();
    let mut wanted = manifest();
    let observers = json!({ "replicas": replicas, "zones": zones });
    set(&mut wanted, "/spec/observers", observers)?;
    Ok(wanted)
}

pub(super) fn scale(context: &CheckContext<'_>, replicas: u8) -> Result<()> {
    let words = ["scale", "zke", context.zke.name, "--replicas"];
    let (replicas, namespace) = (replicas.to_string(), context.zke.namespace);
    let words = [&words[..], &[&replicas, "--namespace", namespace]].concat();
    context.zke.kubectl.run(&words)?;
    Ok(())
}

/// Waits until the zones have `counts` observer pods. Checks that each server has the observer role and a unique id.
fn spread(context: &CheckContext<'_>, zones: &Zones, counts: [usize; 3]) -> Result<()> {
    context.zke.wait_ready(context.progress, READY_LIMIT)?;
    let pods = wait_for("observers as wanted", GONE_LIMIT, || {
        let pods = context.zke.pods()?;
        let observers: Vec<Value> = pods
            .into_iter()
            .filter(|pod| role(pod) == Some("observer"))
            .collect();
        let nodes: Vec<&str> = observers.iter().map(node_name).collect();
        let found: Vec<usize> = zones
            .values()
            .map(|node| nodes.iter().filter(|name| *name == node).count())
            .collect();
        let all = observers.len() == counts.iter().sum::<usize>();
        ensure!(all && found == counts, "{found:?}");
        Ok(observers)
    })?;
    let mut ids = BTreeSet::new();
    for pod in &pods {
        let status = admin::status(connect::pod(pod, ADMIN_PORT)?)?;
        let name = pod_name(pod);
        ensure!(
            status.role == quorate_admin::Role::Observer,
            "{name} is {}",
            status.role
        );
        ensure!(
            status.server_id >= 32,
            "{name} has the id {}",
            status.server_id
        );
        ids.insert(status.server_id);
    }
    ensure!(ids.len() == pods.len(), "ids are not unique: {ids:?}");
    Ok(())
}

/// Checks that each server's status page shows the correct zone for every member that it lists, and that the leader's page lists
/// all members.
fn zones_are_shown(context: &CheckContext<'_>, zones: &Zones) -> Result<()> {
    let pods = context.zke.pods()?;
    let mut wanted = BTreeMap::new();
    for pod in &pods {
        let id = admin::status(connect::pod(pod, ADMIN_PORT)?)?.server_id;
        let zone = zones.iter().find(|(_, node)| node_name(pod) == **node);
        let zone = zone.with_context(|| format!("{} is on no node", pod_name(pod)))?;
        wanted.insert(id, Some(zone.0.clone()));
    }
    let voters = voters(context)?.len();
    let mut most = 0;
    for pod in &pods {
        let address = connect::pod(pod, ADMIN_PORT)?;
        let what = format!("the zones on the page of {}", pod_name(pod));
        let shown = wait_for(&what, RELOAD_LIMIT, || {
            let shown = admin::zones(address)?;
            let as_wanted = shown.iter().all(|(id, zone)| wanted.get(id) == Some(zone));
            let whole = shown.len() >= voters;
            ensure!(as_wanted && whole, "{shown:?}, wanted {wanted:?}");
            Ok(shown.len())
        })?;
        most = most.max(shown);
    }
    ensure!(most == pods.len(), "the leader's page shows {most} members");
    Ok(())
}

/// Checks that each zone's Service routes to the given number of observers, all in that zone, and serves reads and writes.
fn stay_in_zone<'a>(
    context: &CheckContext<'_>,
    zones: impl Iterator<Item = ((&'a String, &'a String), usize)>,
) -> Result<()> {
    let (kubectl, namespace) = (context.zke.kubectl, context.zke.namespace);
    for ((zone, node), count) in zones {
        let service = format!("{}-observer-{zone}", context.zke.name);
        wait_zone_service(context, &service, count, |endpoint| {
            endpoint.pod.starts_with(&service) && endpoint.node == *node
        })?;
        let address = connect::service(kubectl, namespace, &service, CLIENT_PORT)?;
        let mut client = connect::client(address)?;
        let path = format!("/observed/{zone}");
        // Flag 1 makes the znode ephemeral, so that a later call can create it again.
        client.create(&path, zone.as_bytes(), 1)?;
        let (found, _) = client.get(&path, false)?;
        ensure!(
            found.as_deref() == Some(zone.as_bytes()),
            "through {service}"
        );
        client.close()?;
    }
    Ok(())
}

/// Waits until a zone's Service has `count` ready endpoints, all of which satisfy `is_expected`.
fn wait_zone_service(
    context: &CheckContext<'_>,
    service: &str,
    count: usize,
    is_expected: impl Fn(&Endpoint) -> bool,
) -> Result<()> {
    context.progress.wait(service, READY_LIMIT, || {
        let mut found = endpoints_of(&context.zke, service)?;
        found.retain(|endpoint| endpoint.service == service);
        Ok(
            match found.len() == count && found.iter().all(&is_expected) {
                true => PollResult::Done(()),
                false => PollResult::Waiting(format!("{found:?}")),
            },
        )
    })
}

/// Cordons the first zone's node and deletes its observers. The zone's Service must fall back to the voters, and the observers
/// must return after the node is uncordoned.
fn empty_a_zone(context: &CheckContext<'_>, zones: &Zones) -> Result<()> {
    let (kubectl, namespace) = (context.zke.kubectl, context.zke.namespace);
    let (zone, node) = zones.first_key_value().context("a zone")?;
    kubectl.run(&["cordon", node])?;
    let emptied = emptied(context, zone).and_then(|()| {
        let service = format!("{}-observer-{zone}", context.zke.name);
        wait_zone_service(context, &service, 3, |endpoint| {
            endpoint.pod.contains("-voter-")
        })?;
        let others = zones.iter().skip(1);
        stay_in_zone(context, others.zip([2, 1])).context("beside the empty one")
    });
    // Uncordon the node even after a failure, because other checks need it.
    kubectl.run(&["uncordon", node])?;
    emptied.with_context(|| format!("without pods in {zone}, of {namespace}"))?;
    spread(context, zones, [2, 2, 1])
}

fn emptied(context: &CheckContext<'_>, zone: &str) -> Result<()> {
    let (kubectl, namespace) = (context.zke.kubectl, context.zke.namespace);
    let selector = format!("quorate.dev/role=observer,quorate.dev/zone={zone}");
    kubectl.delete_pods(namespace, &["--selector", &selector])?;
    wait_for("the conditions to say so", READY_LIMIT, || {
        let object = context.zke.get()?;
        let reason = |kind| {
            let reason = condition(&object, kind).and_then(|c| c.get("reason"));
            reason
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned()
        };
        let found = [reason("Ready"), reason("QuorumAvailable")];
        let expected = ["ObserversNotServing", "QuorumHealthy"];
        ensure!(found == expected, "{found:?}");
        Ok(())
    })
}

/// Removes `spec.observers`, and waits until all of the observers' objects are deleted.
fn no_observers(context: &CheckContext<'_>) -> Result<()> {
    let (kubectl, namespace) = (context.zke.kubectl, context.zke.namespace);
    kubectl.apply(namespace, &manifest())?;
    let selector = format!("quorate.dev/ensemble={}", context.zke.name);
    wait_for("everything of observers to go", GONE_LIMIT, || {
        let kinds = "statefulsets,services,poddisruptionbudgets,pods";
        let list = kubectl.get(namespace, &[kinds, "--selector", &selector])?;
        let items = list.pointer("/items").and_then(Value::as_array);
        let names: Vec<String> = items.into_iter().flatten().map(pod_name).collect();
        let left: Vec<&String> = names.iter().filter(|n| n.contains("observer")).collect();
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    context.zke.wait_ready(context.progress, READY_LIMIT)
}
