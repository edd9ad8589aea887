//! `kubectl quorate migrate plan`: prints manifests on standard output, and a report on standard error.

use std::collections::BTreeMap;

use kube::ResourceExt as _;
use quorate_crd::{ENSEMBLE_LABEL, Risk};
use quorate_preflight::{Installation, Location, Settings, Target, server_container};
use serde_json::{Value, json};

use super::inspect::{Inspection, client_port, inspect};
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::text::sanitize;

/// Maximum length of an ensemble name.
const NAME_LEN_MAX: usize = 30;

/// Voter counts that support a live migration.
const LIVE_SIZES: [usize; 3] = [3, 5, 7];

/// Number of old servers whose PVCs the cleanup commands cover if the old StatefulSet is already scaled to 0, so that
/// its former size is unknown.
const VOTERS_MAX: usize = 7;

/// Volume size to use if the old servers have no PVCs.
const DEFAULT_SIZE: &str = "10Gi";

const NOT_LIVE: &str =
    "They cannot migrate while they run: that needs 3, 5 or 7 voters without groups or weights.";

const WITH_PAUSE: &str = "To migrate with a pause, stop all writers, check with srvr that all servers have the same Zxid, \
                          scale the StatefulSet to 0, and then apply the manifest.";

/// The output of `migrate plan`: the manifests to apply, and the lines of the report.
struct Plan {
    manifests: Vec<Value>,
    report: Vec<String>,
}

pub(super) async fn run(cluster: &Cluster, set: &str, name: Option<&str>) -> Result<u8, Failure> {
    let inspection = inspect(cluster, set).await?;
    let default = Some(format!("{set}-quorate")).filter(|name| name.len() <= NAME_LEN_MAX);
    let plan = plan(
        &inspection,
        name.or(default.as_deref()).unwrap_or("quorate"),
    );
    for manifest in &plan.manifests {
        let text = serde_saphyr::to_string(manifest);
        let text = text
            .map_err(|error| Failure::System("cannot write YAML", std::io::Error::other(error)))?;
        anstream::print!("---\n{text}");
    }
    for line in &plan.report {
        anstream::eprintln!("{}", sanitize(line));
    }
    Ok(0)
}

/// Returns instructions for pausing each owner of the old StatefulSet, such as a Helm release, before the migration
/// switches to the new servers.
pub(super) fn pause_instructions(old: &Installation) -> Vec<String> {
    let namespace = old.set.namespace().unwrap_or_default();
    let owners = old.owners().into_iter();
    owners
        .map(|owner| {
            format!(
                "Before the switch, pause {}: {}",
                owner.title(),
                owner.pause_instruction(&namespace)
            )
        })
        .collect()
}

/// Returns the shell commands that remove the old servers after the migration, preceded by a comment line.
pub(super) fn retirement_steps(
    old: &Installation,
    servers: usize,
    services: &[String],
) -> Vec<String> {
    let heading =
        "# After the migration has finished, retire the old servers, in this order:".to_owned();
    [heading]
        .into_iter()
        .chain(old.decommission_script(servers, services))
        .collect()
}

fn voters_spec(inspection: &Inspection, settings: &Settings, replicas: usize) -> Value {
    let old = &inspection.installation;
    let template = match old.data(settings) {
        Location::Claim { template, .. } => old
            .claim_templates()
            .iter()
            .find(|t| t.name_any() == template),
        Location::Ephemeral | Location::Unknown => old.claim_templates().first(),
    };
    let claim = inspection
        .claim
        .as_ref()
        .or(template)
        .and_then(|claim| claim.spec.as_ref());
    let size = claim.and_then(|claim| claim.resources.as_ref()?.requests.as_ref()?.get("storage"));
    let mut storage = BTreeMap::from([("size", size.map_or(DEFAULT_SIZE, |size| &size.0))]);
    let class = claim
        .and_then(|claim| claim.storage_class_name.as_deref())
        .filter(|class| !class.is_empty());
    storage.extend(class.map(|class| ("storageClassName", class)));
    let mut voters = BTreeMap::from([("replicas", json!(replicas)), ("storage", json!(storage))]);
    let resources = server_container(&old.set).and_then(|container| container.resources.as_ref());
    let resources = resources
        .iter()
        .flat_map(|r| [("requests", &r.requests), ("limits", &r.limits)]);
    let resources: BTreeMap<_, _> = resources
        .filter_map(|(name, list)| Some((name, list.as_ref()?)))
        .collect();
    voters.extend((!resources.is_empty()).then(|| ("resources", json!(resources))));
    json!(voters)
}

/// Builds `spec.bootstrap` for an offline migration from the old pod's volumes, or explains why that is impossible.
fn bootstrap_from_volume(old: &Installation, settings: &Settings) -> Result<Value, &'static str> {
    let volume = |location: Location| match location {
        Location::Claim { template, path } => {
            Ok(json!({"claimName": format!("{template}-{}-0", old.set.name_any()), "path": path}))
        }
        Location::Ephemeral => Err(
            "Do not stop the servers: they have no persistent volumes, and would lose all data.",
        ),
        Location::Unknown => Err("The directories of the servers could not be determined."),
    };
    let mut from = BTreeMap::from([("volume", volume(old.data(settings))?)]);
    if let Some(log) = old.log(settings) {
        from.insert("logVolume", volume(log)?);
    }
    Ok(json!({"fromBackup": from}))
}

/// Returns report lines for problems that the generated manifests do not solve, such as TLS and blockers.
fn caveats(inspection: &Inspection, settings: &Settings, is_live: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(why) = &inspection.conf_failure {
        lines.push(format!(
            "Settings inside the image are unknown, because conf was not answered: {why}."
        ));
    }
    if settings.is_on("sslQuorum") || settings.is_on("secureClientPort") {
        let tls = "The servers use TLS. Add spec.tls with a certificate of a CA that they and their clients trust.";
        lines.push(tls.to_owned());
    }
    if settings.is_on("sslQuorum") {
        lines
            .push("They use it between them too, so set spec.tls.peer.mode to Require.".to_owned());
    }
    // Check for migration blockers without the existing NetworkPolicies: if they isolate the old servers, the plan
    // prints an extra policy that allows the traffic.
    let old = Installation {
        policies: Vec::new(),
        ..inspection.installation.clone()
    };
    let (labels, config) = (&BTreeMap::new(), &settings.carried_over());
    let blockers = old.blockers(Target { labels, config }).into_iter();
    lines.extend(
        blockers.filter_map(|blocker| match (is_live, blocker.risk) {
            (true, _) => Some(format!("Blocker: {blocker}.")),
            (false, Some(Risk::EphemeralStorage | Risk::UnreadyEndpoints)) => None,
            (false, _) => Some(format!("Note: {}.", blocker.text)),
        }),
    );
    lines
}

fn plan(inspection: &Inspection, name: &str) -> Plan {
    let old = &inspection.installation;
    let (set, settings) = (old.set.name_any(), old.settings());
    let replicas = old.set.spec.as_ref().and_then(|spec| spec.replicas);
    let replicas = usize::try_from(replicas.unwrap_or(1)).unwrap_or_default();
    let mut report = vec![format!("StatefulSet {set} has {replicas} servers.")];
    report.extend(
        old.owners()
            .iter()
            .map(|owner| format!("Its owner is {}.", owner.title())),
    );
    let mut manifests = Vec::new();
    if replicas == 0 {
        report.extend(retirement_steps(old, VOTERS_MAX, &inspection.services));
        return Plan { manifests, report };
    }
    let is_live = LIVE_SIZES.contains(&replicas) && !settings.has_groups();
    let bootstrap = if is_live {
        report.push(format!("They can migrate while they run. Apply the manifests, then run kubectl quorate migrate {name}."));
        report.extend(pause_instructions(old));
        Ok(json!({"fromEnsemble": {"statefulSet": set, "clientPort": client_port(old)}}))
    } else {
        report.push(NOT_LIVE.to_owned());
        bootstrap_from_volume(old, &settings).inspect(|_| report.push(WITH_PAUSE.to_owned()))
    };
    match bootstrap {
        Ok(bootstrap) => {
            let count = if LIVE_SIZES.contains(&replicas) {
                replicas
            } else {
                3
            };
            manifests.push(json!({
                "apiVersion": "quorate.dev/v1alpha1",
                "kind": "ZkEnsemble",
                "metadata": {"name": name, "namespace": old.set.metadata.namespace},
                "spec": {"voters": voters_spec(inspection, &settings, count), "config": settings.carried_over(), "bootstrap": bootstrap},
            }));
            let labels = BTreeMap::from([(ENSEMBLE_LABEL.to_owned(), name.to_owned())]);
            manifests.extend(old.missing_policy(name, &labels).filter(|_| is_live));
        }
        Err(why) => report.push(format!(
            "{why} Upload a backup with quorate backup run, and restore that."
        )),
    }
    report.extend(caveats(inspection, &settings, is_live));
    report.push(String::new());
    report.extend(retirement_steps(old, replicas, &inspection.services));
    Plan { manifests, report }
}

#[cfg(test)]
mod tests {
    use quorate_crd::ZkEnsemble;

    use super::*;

    fn inspection(replicas: u8, has_claim: bool) -> Inspection {
        let container = json!({
            "name": "zookeeper",
            "env": [{"name": "JVMFLAGS", "value": "-Djute.maxbuffer=8388608"}, {"name": "ZOO_DATA_LOG_DIR", "value": "/data/log"}],
            "resources": {"limits": {"memory": "1Gi"}},
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        });
        let claim = json!({"metadata": {"name": "data"}, "spec": {"resources": {"requests": {"storage": "8Gi"}}}});
        let set = json!({
            "metadata": {"name": "zk", "namespace": "shop", "annotations": {"meta.helm.sh/release-name": "search"}},
            "spec": {
                "replicas": replicas,
                "selector": {},
                "template": {"spec": {"containers": [container], "volumes": [{"name": "data", "emptyDir": {}}]}},
                "volumeClaimTemplates": has_claim.then_some([claim]),
            },
        });
        let mut inspection = Inspection::default();
        inspection.installation.set = serde_json::from_value(set).unwrap();
        inspection
    }

    #[test]
    fn three_servers_migrate_live_with_their_settings_and_sizes() {
        let plan = plan(&inspection(3, true), "orders");
        let ensemble: ZkEnsemble = serde_json::from_value(plan.manifests[0].clone()).unwrap();
        let spec = ensemble.spec;
        assert_eq!(
            spec.bootstrap.unwrap().from_ensemble.unwrap().stateful_set,
            "zk"
        );
        assert_eq!(
            (
                spec.config["jute.maxbuffer"].as_str(),
                spec.voters.storage.size.as_str()
            ),
            ("8388608", "8Gi")
        );
        assert_eq!(spec.voters.resources.unwrap().limits["memory"].0, "1Gi");
        let report = plan.report.join("\n");
        assert!(
            report.contains("pause Helm release search") && !report.contains("Blocker"),
            "{report}"
        );
    }

    #[test]
    fn single_server_migrates_by_restoring_from_its_data_and_log_volumes() {
        let plan = plan(&inspection(1, true), "orders");
        let from = &plan.manifests[0]["spec"]["bootstrap"]["fromBackup"];
        assert_eq!(
            from["volume"],
            json!({"claimName": "data-zk-0", "path": ""})
        );
        assert_eq!(
            from["logVolume"],
            json!({"claimName": "data-zk-0", "path": "log"})
        );
    }

    #[test]
    fn migration_plan_warns_against_stopping_old_servers_that_have_no_persistent_volumes() {
        let single = plan(&inspection(1, false), "orders");
        let report = single.report.join("\n");
        assert!(single.manifests.is_empty());
        assert!(
            report.contains("Do not stop the servers") && !report.contains("to 0"),
            "{report}"
        );
        let report = plan(&inspection(3, false), "orders").report.join("\n");
        assert!(report.contains("add EphemeralStorage to"), "{report}");
    }
}
