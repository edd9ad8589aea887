//! Random walks that add tenants to the faults and mistakes of the other walks. A tenant's reconcile may pause before any
//! call, and resume much later, concurrently with newer reconciles. `model/tenants.rs` has the invariants.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_admin::tenant::{RegisteredRoot, Tree, registry};
use quorate_crd::fixtures::tenant;
use serde_json::{Value, json};

use super::{Action, EVENTS, Theme, Walk, faults, mistakes};
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::mutants::Mutant;
use crate::ensemble::model::store::{Object, text};
use crate::ensemble::model::tap::Pause;
use crate::ensemble::model::tenants::{STRANGER, TENANTS};
use crate::ensemble::model::{NAME, NAMESPACE};
use crate::ensemble::simulation::seeds::{check_caught, check_walks};

/// The namespaces and names of the tenants. The fake API server tells objects apart by name only.
const KEYS: [(&str, &str); 3] = [
    (NAMESPACE, "solr"),
    (NAMESPACE, "kafka"),
    ("other", "guest"),
];

const ROOTS: [&str; 5] = ["/a", "/a/b", "/c", "/legacy", "/zookeeper/quota"];

const ACTIONS: &[Action] = &[
    create,
    create,
    create,
    delete,
    delete,
    change,
    change,
    use_root,
    use_root,
    consent,
    take_secret_name,
    edit_secret,
    remove_finalizer,
    write_legacy_data,
    replace_root,
    delete_root,
    restore_root,
    restore_root,
    close_sessions,
];

fn any_tenant(walk: &mut Walk) -> Option<std::sync::Arc<Object>> {
    let all = walk.world.cluster().store.list(TENANTS);
    walk.pick(all)
}

fn key_of(tenant: &Object) -> String {
    format!("{}/{}", text(tenant, "/metadata/namespace"), tenant.name())
}

fn create_tenant(walk: &Walk, (namespace, name): (&str, &str), root: &str) {
    let mut object = json!(tenant(name));
    object["metadata"] = json!({"name": name, "namespace": namespace});
    (object["spec"]["root"], object["spec"]["ensemble"]) =
        (json!(root), json!({"name": NAME, "namespace": NAMESPACE}));
    walk.world.with(|cluster, zab| {
        if cluster.store.create(TENANTS, object).is_ok() {
            zab.journal
                .record(format!("the user creates the tenant {name} with {root}"));
            zab.tenants.released.remove(&format!("{namespace}/{name}"));
        }
    });
}

fn create(walk: &mut Walk) {
    let (key, root) = (walk.pick(KEYS).unwrap(), walk.pick(ROOTS).unwrap());
    create_tenant(walk, key, root);
}

fn delete(walk: &mut Walk) {
    if let Some(tenant) = any_tenant(walk) {
        mistakes::delete(walk, TENANTS, tenant.name());
    }
}

fn change(walk: &mut Walk) {
    let Some(tenant) = any_tenant(walk) else {
        return;
    };
    let generation = tenant["metadata"]["generation"].clone();
    let changes = [
        json!({"whenDeleted": "Delete"}),
        json!({"whenDeleted": walk.pick(["Retain", "Delete"])}),
        json!({"login": {"type": walk.pick(["Digest", "SASL"]), "passwordGeneration": generation}}),
        json!({"login": {"type": "Digest", "acceptPreviousPasswords": false}}),
        json!({"login": {"type": "Digest", "acceptPreviousPasswords": walk.pick([json!(true), Value::Null])}}),
        json!({"login": null}),
        json!({"quota": {"nodes": 10, "bytes": "1Ki"}}),
    ];
    let spec = walk.pick(changes);
    mistakes::patch(walk, TENANTS, tenant.name(), &json!({"spec": spec}));
}

fn use_root(walk: &mut Walk) {
    let holders = walk.world.zab().tenants.holders.clone();
    if let Some((tenant, root)) = walk.pick(holders) {
        let name = walk.pick(["b", "data", "lock"]).unwrap();
        walk.world
            .zab()
            .tenants
            .write(&tenant, &format!("{root}/{name}"), name == "lock");
    }
}

fn write_legacy_data(walk: &mut Walk) {
    walk.world.zab().tenants.write(STRANGER, "/legacy", false);
}

fn replace_root(walk: &mut Walk) {
    let holders = walk.world.zab().tenants.holders.clone();
    if let Some((_, root)) = walk.pick(holders) {
        let tenants = &mut walk.world.zab().tenants;
        if tenants.tree.znode(&root).is_none() || tenants.tree.delete(&root).is_some() {
            tenants.write(STRANGER, &root, false);
        }
    }
}

fn delete_root(walk: &mut Walk) {
    let holders = walk.world.zab().tenants.holders.clone();
    if let Some(claim) = walk.pick(holders) {
        walk.world
            .record(format!("the application deletes {claim:?}"));
        walk.world.zab().tenants.delete_root(&claim);
        if walk.world.dice.percent(30) {
            restore_root(walk);
        }
    }
}

fn restore_root(walk: &mut Walk) {
    walk.world.record("the owner restores the deleted roots");
    let tenants = &mut walk.world.zab().tenants;
    for claim in tenants.holders.clone() {
        tenants.restore_root(&claim);
    }
}

fn close_sessions(walk: &mut Walk) {
    walk.world.zab().tenants.close_sessions();
}

fn consent(walk: &mut Walk) {
    let adopt = any_tenant(walk)
        .map(|tenant| json!([{"root": tenant["spec"]["root"], "tenant": key_of(&tenant)}]));
    let rules = walk.pick([
        json!({"adopt": adopt}),
        json!({"namespaces": ["other"]}),
        json!({"protectRoot": true, "protectSessions": true}),
        Value::Null,
    ]);
    walk.edit(&json!({"tenants": rules}));
}

fn take_secret_name(walk: &mut Walk) {
    let name = format!("{}-zookeeper", walk.pick(KEYS).unwrap().1);
    let secret = json!({"type": "Opaque", "data": {"theirs": "eA=="}});
    walk.world
        .cluster()
        .create_admitted("secrets", &name, secret);
}

fn edit_secret(walk: &mut Walk) {
    let name = format!("{}-zookeeper", walk.pick(KEYS).unwrap().1);
    let password = walk
        .pick([None, Some("short"), Some("a-password-that-the-user-chose")])
        .unwrap();
    let is_ours = walk
        .world
        .cluster()
        .store
        .get("secrets", &name)
        .is_some_and(|secret| secret["type"] != "Opaque");
    if is_ours {
        mistakes::patch(
            walk,
            "secrets",
            &name,
            &json!({"data": {"password": password.map(|text| STANDARD.encode(text))}}),
        );
    }
}

fn remove_finalizer(walk: &mut Walk) {
    if let Some(tenant) = any_tenant(walk) {
        mistakes::patch(
            walk,
            TENANTS,
            tenant.name(),
            &json!({"metadata": {"finalizers": null}}),
        );
    }
}

impl Walk {
    /// Runs a tenant's reconcile until `pause`. If the reconcile finishes and has had a final reply from a server, checks that
    /// the tenant's conditions match the servers' data.
    pub(super) fn observe_tenant(&mut self, namespace: &str, name: &str, pause: Pause) {
        let before = self.world.zab().tenants.final_replies;
        let has_ended = self.world.advance_tenant(namespace, name, pause);
        self.world.with(|cluster, zab| {
            if has_ended
                && zab.tenants.final_replies > before
                && let Err(falsehood) = zab.tenants.check_conditions(cluster, name)
            {
                zab.journal.fail(falsehood);
            }
        });
    }

    /// Runs a reconcile of `tenant` until `pause`. If that completes the tenant's deletion while the ensemble exists, checks
    /// that the tenant's login is gone too.
    fn reconcile_tenant(&mut self, tenant: &Object, pause: Pause) {
        self.world
            .with(|cluster, zab| zab.tenants.note_consent(cluster));
        let has_ensemble = (self.world.cluster().store.object("zkensembles", NAME))
            .is_some_and(|found| !found.is_terminating());
        self.observe_tenant(text(tenant, "/metadata/namespace"), tenant.name(), pause);
        self.world.with(|cluster, zab| {
            let is_valid = tenant["spec"]["root"] != "/zookeeper/quota";
            if has_ensemble && is_valid && cluster.store.get(TENANTS, tenant.name()).is_none() {
                zab.tenants.released.insert(key_of(tenant));
                let is_held = |entry: &RegisteredRoot| {
                    entry.tenant == key_of(tenant)
                        && entry.root == tenant["spec"]["root"]
                        && !entry.sites.is_empty()
                };
                if registry(&zab.tenants.tree, None).roots.iter().any(is_held) {
                    zab.journal
                        .fail(format!("{} is gone and keeps its login", tenant.name()));
                }
            }
        });
    }

    fn tenant_event(&mut self) {
        match self.world.dice.below(100) {
            0..30 => self.world.dice.of(ACTIONS).unwrap()(self),
            30..35 => {
                self.world
                    .with(|cluster, zab| zab.tenants.note_consent(cluster));
                self.world.resume_tenant();
            }
            _ => {
                let late = Pause::After(self.world.dice.below(9));
                let pause = self
                    .pick([
                        late,
                        Pause::Before("apply-tenant"),
                        Pause::Never,
                        Pause::Never,
                    ])
                    .unwrap();
                if let Some(tenant) = any_tenant(self) {
                    self.reconcile_tenant(&tenant, pause);
                }
            }
        }
    }

    /// Checks that a tenant is ready and has its Secret, or that its status names a manual remedy.
    fn check_tenant(&self, tenant: &Object) -> Result<(), String> {
        let (name, ready) = (tenant.name(), &tenant["status"]["conditions"][0]);
        let secret = self
            .world
            .cluster()
            .store
            .get("secrets", &format!("{name}-zookeeper"))
            .cloned()
            .unwrap_or_default();
        let is_explained = match text(ready, "/reason") {
            _ if tenant.is_terminating() => false,
            "Provisioned" => secret["type"] == "servicebinding.io/zookeeper",
            "RootOverlaps" | "PathExists" => tenant["spec"]["root"] != "/last",
            "InvalidSpec" => tenant["spec"]["root"] == "/zookeeper/quota",
            "EnsembleNotFound" => tenant["metadata"]["namespace"] == "other",
            "SecretNameTaken" => {
                let cluster = self.world.cluster();
                let passwords = cluster
                    .store
                    .get("secrets", &format!("{name}-zookeeper-passwords"));
                let mut both = passwords.into_iter().chain([&secret]);
                secret["type"] == "Opaque" || both.any(|one| one["metadata"]["labels"].is_null())
            }
            _ => false,
        };
        if secret["type"] == "Opaque" && secret["data"] != json!({"theirs": "eA=="}) {
            return Err(format!("the foreign Secret of {name} has changed"));
        }
        is_explained
            .then_some(())
            .ok_or_else(|| format!("the tenant {name} does not converge: {ready}"))
    }

    fn run_with_tenants(&mut self) -> Result<(), String> {
        self.begin(Theme::Faults);
        let actions: Vec<Action> = [faults::ALL, mistakes::ALL, mistakes::ALL]
            .into_iter()
            .filter_map(|group| self.world.dice.of(group))
            .collect();
        self.world.zab().tenants.interrupted_percent = 20;
        for _ in 0..EVENTS {
            self.event(&actions);
            (0..3).for_each(|_| self.tenant_event());
            self.world.check()?;
        }
        self.world
            .with(|cluster, zab| zab.tenants.note_consent(cluster));
        while self.world.resume_tenant() {}
        self.settle()?;
        if !self.world.with(|cluster, zab| cluster.is_converged(zab)) {
            return Ok(());
        }
        close_sessions(self);
        self.world.zab().tenants.interrupted_percent = 0;
        create_tenant(self, (NAMESPACE, "last"), "/last");
        for _ in 0..6 {
            self.round();
            let all = self.world.cluster().store.list(TENANTS);
            all.iter()
                .for_each(|tenant| self.reconcile_tenant(tenant, Pause::Never));
        }
        self.world.check()?;
        let all = self.world.cluster().store.list(TENANTS);
        all.iter().try_for_each(|tenant| self.check_tenant(tenant))
    }
}

fn walk(seed: u64, mutant: Option<Mutant>) -> Result<(), String> {
    let mut walk = Walk::new(seed, Cluster::new(3), mutant);
    walk.run_with_tenants()
        .map_err(|failure| walk.world.explain(&failure))
}

#[test]
fn random_walks_with_tenants_and_administrator_mistakes_keep_roots_apart_and_converge() {
    check_walks(40, |seed| walk(seed, None));
}

#[test]
#[ignore = "a long search, which `./run unit` runs"]
fn simulation_detects_injected_bugs_in_the_fencing_adoption_and_deletion_of_tenants() {
    for (mutant, symptom, hint) in [
        (Mutant::IgnoresRegistryVersion, "after its release", 2),
        (Mutant::AdoptsAnyRoot, "without consent", 0),
        (Mutant::DeletesRetainedRoot, "deletes /", 5),
    ] {
        check_caught(mutant, symptom, hint, walk);
    }
}
