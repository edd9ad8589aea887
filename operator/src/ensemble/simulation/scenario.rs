//! Defines the simulated operations, and runs each with successive operator processes until the ensemble converges.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::process::{ProcessExit, run_operator};
use crate::ensemble::model::cluster::{Cluster, SpecEdit};

use crate::ensemble::model::{NAME, World};
use crate::failpoints::{FailpointRule, Failpoints, Site, When};
use crate::fixtures::{backup, from_backup};

/// Maximum number of reconciles within which one process must make the ensemble converge.
const RECONCILES_MAX: u32 = 600;

/// Maximum number of operator processes in one scenario.
const PROCESSES_MAX: u32 = 60;

/// A test scenario: an initial ensemble and a sequence of spec edits.
#[derive(Clone, Copy)]
pub(super) struct Operation {
    pub(super) name: &'static str,
    /// Initial number of voters.
    replicas: i32,
    /// Whether the ensemble is already bootstrapped and idle when the scenario starts.
    formed: bool,
    /// Whether the ensemble is bootstrapped from a backup.
    restored: bool,
    edits: &'static [SpecEdit],
}

fn voters(spec: &mut Value, replicas: i32) {
    spec["voters"]["replicas"] = json!(replicas);
}

fn observers(spec: &mut Value, replicas: i32, zones: &[&str]) {
    let zones: Vec<Value> = zones.iter().map(|zone| json!({"name": zone})).collect();
    spec["observers"] = json!({"replicas": replicas, "zones": zones});
}

/// The scenarios that the simulation tests run.
pub(super) const OPERATIONS: [Operation; 9] = [
    Operation {
        name: "formation",
        replicas: 3,
        formed: false,
        restored: false,
        edits: &[],
    },
    Operation {
        name: "restart",
        replicas: 3,
        formed: true,
        restored: false,
        edits: &[|spec| spec["config"] = json!({"tickTime": "3000"})],
    },
    Operation {
        name: "scaling",
        replicas: 1,
        formed: true,
        restored: false,
        edits: &[
            |spec| voters(spec, 3),
            |spec| voters(spec, 5),
            |spec| voters(spec, 3),
            |spec| {
                spec["volumes"] = json!({"whenScaled": "Delete"});
                voters(spec, 1);
            },
        ],
    },
    Operation {
        name: "observers",
        replicas: 3,
        formed: true,
        restored: false,
        edits: &[
            |spec| observers(spec, 4, &["a", "b"]),
            |spec| spec["config"] = json!({"tickTime": "3000"}),
            |spec| observers(spec, 3, &["b"]),
            |spec| spec["observers"] = Value::Null,
        ],
    },
    Operation {
        name: "volumes",
        replicas: 3,
        formed: true,
        restored: false,
        edits: &[
            |spec| spec["voters"]["storage"]["size"] = json!("2Gi"),
            |spec| spec["networkPolicy"] = json!({}),
            |spec| spec["networkPolicy"] = Value::Null,
            |spec| spec["listeners"] = json!([{"name": "edge", "type": "ClusterIP"}]),
            |spec| spec["listeners"] = json!([]),
        ],
    },
    Operation {
        name: "certificates",
        replicas: 1,
        formed: true,
        restored: false,
        // Moving the observer to another zone adds a DNS name, so the certificate must be reissued.
        edits: &[
            |spec| spec["tls"] = json!({"client": {"mode": "Allow"}}),
            |spec| observers(spec, 1, &["a"]),
            |spec| spec["tls"]["issuerRef"] = json!({"name": "corp"}),
            |spec| observers(spec, 1, &["b"]),
        ],
    },
    Operation {
        name: "backup",
        replicas: 1,
        formed: true,
        restored: false,
        edits: &[
            |spec| spec["backup"] = json!(backup()),
            |spec| spec["config"] = json!({"tickTime": "3000"}),
            |spec| spec["voters"]["storage"]["size"] = json!("2Gi"),
            |spec| spec["backup"] = Value::Null,
        ],
    },
    Operation {
        name: "restoration",
        replicas: 3,
        formed: false,
        restored: true,
        edits: &[|spec| voters(spec, 1)],
    },
    Operation {
        name: "settings",
        replicas: 3,
        formed: true,
        restored: false,
        edits: &[
            |spec| observers(spec, 1, &["a"]),
            |spec| spec["config"] = json!({"maxClientCnxns": "100"}),
            |spec| spec["config"] = json!({"4lw.commands.whitelist": "*"}),
        ],
    },
];

impl Operation {
    /// Builds the world in the scenario's initial state, with the scenario's spec edits pending.
    pub(super) async fn prepare(&self) -> World {
        let mut cluster = Cluster::new(self.replicas);
        if self.restored {
            let begins = |object: &mut Value| {
                object["spec"]["bootstrap"] = json!({"fromBackup": from_backup()});
            };
            cluster.store.change("zkensembles", NAME, begins);
        }
        let world = World::new(cluster);
        if self.formed {
            let undisturbed = converge(&world, |_| Vec::new()).await;
            undisturbed.unwrap();
            lease_runs_out(&world);
        }
        world.cluster().pending_edits = self.edits.iter().copied().collect();
        world
    }
}

/// Advances the fake cluster beyond the Lease duration and clears the Lease holder, so that another operator can take
/// over.
pub(super) fn lease_runs_out(world: &World) {
    for _ in 0..6 {
        world.pass(3);
    }
    world.cluster().expire_lease();
}

/// The number of times that each failpoint was reached, summed over all processes of a scenario.
pub(super) type FailpointCounts = BTreeMap<Site, u32>;

/// Whether the failpoint `site` comes before a read. A crash or an error before a read has the same effect as one after it.
pub(super) fn precedes_read(site: Site) -> bool {
    site.when == When::Before
        && ["get-", "list-"]
            .iter()
            .any(|verb| site.call.starts_with(verb))
}

/// Runs operator processes one after another until the ensemble has converged after all spec edits. `rules` returns the
/// failpoint rules for each process, given its number (from 1).
pub(super) async fn converge(
    world: &World,
    mut rules: impl FnMut(u32) -> Vec<FailpointRule>,
) -> Result<FailpointCounts, String> {
    let mut reached = FailpointCounts::new();
    let mut reported = Err("too many operators end");
    for number in 1..=PROCESSES_MAX {
        let failpoints = Failpoints::new(rules(number));
        let end = run_operator(
            world,
            &format!("operator-{number}"),
            &failpoints,
            RECONCILES_MAX,
        )
        .await;
        for (site, count) in failpoints.reached() {
            *reached.entry(site).or_default() += count;
        }
        match end {
            ProcessExit::Converged => reported = Ok(()),
            ProcessExit::Exhausted => reported = Err("it does not come to rest"),
            ProcessExit::Killed | ProcessExit::LostLease | ProcessExit::Failed(_) => {
                lease_runs_out(world);
                continue;
            }
        }
        break;
    }
    let wrong = world.zab().journal.violation.clone();
    match reported
        .map_err(str::to_owned)
        .and(wrong.map_or(Ok(()), Err))
    {
        Ok(()) => Ok(reached),
        Err(why) => {
            let status = world.cluster().ensemble()["status"].clone();
            let scenario = world.zab().journal.text();
            Err(format!("{why}:\n{scenario}\n{status:#}"))
        }
    }
}

/// Returns the cluster's final objects, normalized so that they must be equal whichever faults occurred on the way.
pub(super) fn outcome(world: &World) -> Value {
    let cluster = world.cluster();
    let everything = cluster.store.everything().into_iter();
    let kept = everything.filter(|(kind, _)| kind != "pods" && kind != "secrets");
    let objects: Vec<Value> = kept.map(|(_, object)| normalized(&object)).collect();
    json!(objects)
}

/// Returns `object` without the fields that vary between runs, such as UIDs, timestamps, versions and the leader.
fn normalized(object: &Value) -> Value {
    let mut object = object.clone();
    for field in [
        "uid",
        "creationTimestamp",
        "resourceVersion",
        "generation",
        "ownerReferences",
    ] {
        object["metadata"][field] = Value::Null;
    }
    if object["kind"] == "ZkEnsemble" {
        object["status"] = lasting_status(&object["status"]);
        return object;
    }
    object["status"] = Value::Null;
    if object["metadata"]["annotations"].is_null() {
        object["metadata"]["annotations"] = json!({});
    }
    // Drop the annotations that vary between runs, such as the hashes that depend on the operator's random key.
    for annotations in [
        "/metadata/annotations",
        "/spec/template/metadata/annotations",
    ] {
        if let Some(Value::Object(annotations)) = object.pointer_mut(annotations) {
            let by_chance = [
                "fingerprint",
                "settings-revision",
                "/members",
                "/state",
                "/retried-at",
                "/proven-template",
            ];
            annotations.retain(|key, _| !by_chance.iter().any(|end| key.ends_with(end)));
        }
    }
    let files = object.get_mut("data").and_then(Value::as_object_mut);
    for file in files.into_iter().flat_map(|files| files.values_mut()) {
        let by_chance = [
            "quorate.members.version=",
            "quorate.operatorDigest=",
            "quorate.settings.revision=",
        ];
        let lines = file
            .as_str()
            .unwrap()
            .lines()
            .filter(|line| !by_chance.iter().any(|key| line.starts_with(key)));
        *file = json!(lines.collect::<Vec<_>>());
    }
    object
}

fn lasting_status(status: &Value) -> Value {
    let conditions = status["conditions"].as_array().into_iter().flatten();
    let conditions: Vec<Value> = conditions
        .map(|c| json!([c["type"], c["status"], c["reason"]]))
        .collect();
    json!({
        "conditions": conditions,
        "formation": status["formation"],
        "voters": status["membership"]["voters"],
        "counts": [status["voters"], status["observers"]],
    })
}
