//! Random walks through the lifecycle of one tenant: its password is rotated, and its `ZkTenant` is rolled back, pruned,
//! cloned, restored and moved. After each step, the running application must be able to log in and find its data, and no
//! revoked password may work. After each reconcile, the conditions must be accurate.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_admin::tenant::Tree;
use quorate_admin::tenant::testing::MemoryTree;
use quorate_crd::fixtures::{site_spec, tenant};
use serde_json::{Value, json};
use zk_wire::data::perms;
use zk_wire::tenant::{PasswordEntry, login_path};
use zk_wire::{Acl, Id};

use super::{Walk, mistakes};
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::store::text;
use crate::ensemble::model::tap::Pause;
use crate::ensemble::model::tenants::{STRANGER, TENANTS};
use crate::ensemble::model::{NAME, NAMESPACE};
use crate::ensemble::simulation::seeds::check_walks;
use crate::members::digest_identity;

const ROOT: &str = "/solr";

/// The tenant's user name. It never changes, because the ACLs of the tenant's znodes contain it.
const USER: &str = "zktenant.default.solr";

const STEPS: [fn(&mut Life); 13] = [
    Life::restart_application,
    Life::rotate,
    Life::provide_password,
    Life::replace_provided_password,
    Life::revoke,
    Life::accept_previous_passwords,
    Life::roll_back_or_forward,
    Life::prune_and_apply,
    Life::clone_to_another_name,
    Life::restore,
    Life::delete_and_restore_root,
    Life::move_to_another_site,
    Life::fail_over,
];

struct Life {
    walk: Walk,
    name: String,
    /// The values of `spec.login` so far. The last one is current.
    revisions: Vec<Value>,
    /// The password that the running application uses.
    running: String,
    /// The passwords that the tenant's Secret has contained since the last revocation.
    published: Vec<String>,
    revoked: Vec<String>,
    backups: Vec<MemoryTree>,
    sites: Vec<String>,
    step: usize,
}

impl Life {
    fn fail(&self, why: &str) {
        self.walk.world.zab().journal.fail(why.to_owned());
    }

    fn secret(&self, key: &str) -> String {
        let cluster = self.walk.world.cluster();
        let secret = cluster
            .store
            .get("secrets", &format!("{}-zookeeper", self.name));
        let encoded = secret.map_or("", |secret| text(secret, &format!("/data/{key}")));
        String::from_utf8(STANDARD.decode(encoded).unwrap()).unwrap()
    }

    fn works(&self, password: &str) -> bool {
        let zab = self.walk.world.zab();
        let (data, ..) = zab
            .tenants
            .tree
            .znode(&login_path(USER))
            .unwrap_or_default();
        let verifier = digest_identity(USER, password, None);
        PasswordEntry::parse_all(&data).any(|entry| entry.verifier == verifier)
    }

    /// Reconciles the tenant, and returns its condition `Ready`.
    fn settle(&mut self) -> Value {
        (self.walk.world).with(|cluster, zab| zab.tenants.note_consent(cluster));
        (0..5).for_each(|_| {
            self.walk
                .observe_tenant(NAMESPACE, &self.name, Pause::Never)
        });
        let world = &self.walk.world;
        world.with(|cluster, zab| (0..3).for_each(|_| cluster.collect_garbage(zab, 100)));
        let object = world.cluster().store.get(TENANTS, &self.name).cloned();
        self.published.push(self.secret("password"));
        self.published.dedup();
        object.unwrap_or_default()["status"]["conditions"][0].clone()
    }

    fn login(&self) -> Value {
        self.revisions.last().unwrap().clone()
    }

    fn create(&mut self) -> Value {
        let mut object = json!(tenant(&self.name));
        object["metadata"] = json!({"name": self.name, "namespace": NAMESPACE});
        (object["spec"]["root"], object["spec"]["login"]) = (json!(ROOT), self.login());
        self.walk
            .world
            .cluster()
            .store
            .create(TENANTS, object)
            .unwrap();
        self.settle()
    }

    fn apply(&mut self, login: Value) {
        (self.walk.world.cluster().store).change(TENANTS, &self.name, |object| {
            object["spec"]["login"] = login.clone()
        });
        self.walk.world.record(format!("the login is {login}"));
        self.revisions.push(login);
        self.settle();
    }

    fn edit(&mut self, field: &str, value: Value) {
        let mut login = self.login();
        login[field] = value;
        self.apply(login);
    }

    fn edit_ensemble(&self, spec: &Value) {
        mistakes::patch(&self.walk, "zkensembles", NAME, &json!({"spec": spec}));
    }

    fn restart_application(&mut self) {
        self.running = self.secret("password");
    }

    fn rotate(&mut self) {
        self.restart_application();
        let (mut login, before) = (self.login(), self.secret("password"));
        let generations = self
            .revisions
            .iter()
            .map(|login| login["passwordGeneration"].as_i64().unwrap());
        login["passwordGeneration"] = json!(generations.max().unwrap() + 1);
        login.as_object_mut().unwrap().remove("passwordSecretName");
        self.apply(login);
        if self.secret("password") == before {
            self.fail("the password has not changed");
        }
    }

    fn provide_password(&mut self) {
        self.restart_application();
        let (name, password) = (format!("own-{}", self.step), format!("p@ss:{}", self.step));
        let secret = json!({"type": "Opaque", "data": {"password": STANDARD.encode(format!("{password}\r\n"))}});
        self.walk
            .world
            .cluster()
            .create_admitted("secrets", &name, secret);
        self.edit("passwordSecretName", json!(name));
        if self.secret("password") != password {
            self.fail("the provided password is not published");
        }
    }

    /// Changes the password in the user-provided Secret, without changing the spec.
    fn replace_provided_password(&mut self) {
        let Some(name) = self.login()["passwordSecretName"]
            .as_str()
            .map(str::to_owned)
        else {
            return self.provide_password();
        };
        self.restart_application();
        let data = json!({"data": {"password": STANDARD.encode(format!("new-{}", self.step))}});
        mistakes::patch(&self.walk, "secrets", &name, &data);
        self.settle();
    }

    /// Records that only the password in the tenant's Secret may work from now on.
    fn expect_revocation(&mut self) {
        self.restart_application();
        let earlier = std::mem::replace(&mut self.published, vec![self.running.clone()]);
        self.revoked.extend(
            earlier
                .into_iter()
                .filter(|password| *password != self.running),
        );
    }

    fn revoke(&mut self) {
        self.edit("acceptPreviousPasswords", json!(false));
    }

    fn accept_previous_passwords(&mut self) {
        self.edit("acceptPreviousPasswords", json!(true));
    }

    fn roll_back_or_forward(&mut self) {
        self.restart_application();
        let generation = |login: &Value| login["passwordGeneration"].as_i64();
        let is_of_other_rotation = |login: &&Value| {
            generation(login) != generation(&self.login())
                && login.get("passwordSecretName").is_none()
        };
        let earlier: Vec<Value> = self
            .revisions
            .iter()
            .filter(is_of_other_rotation)
            .cloned()
            .collect();
        if !earlier.is_empty() {
            let (login, before) = (self.walk.pick(earlier).unwrap(), self.secret("password"));
            self.apply(login);
            if self.secret("password") != before {
                self.fail("an earlier manifest has changed the password");
            }
        }
    }

    fn prune_and_apply(&mut self) {
        mistakes::delete(&mut self.walk, TENANTS, &self.name);
        let published = self.published.clone();
        self.settle();
        if published.iter().any(|password| self.works(password)) {
            self.fail("a deleted tenant keeps its login");
        }
        self.published = published;
        self.create();
    }

    /// Removes the `ZkTenant` and its Secrets but keeps the znodes, as if the volumes had been copied to another cluster.
    fn leave_objects_behind(&mut self) {
        let mut cluster = self.walk.world.cluster();
        cluster.store.remove(TENANTS, &self.name);
        for suffix in ["zookeeper", "zookeeper-passwords"] {
            cluster
                .store
                .remove("secrets", &format!("{}-{suffix}", self.name));
        }
        self.revisions = vec![json!({"type": "Digest", "passwordGeneration": 0})];
    }

    fn clone_to_another_name(&mut self) {
        self.leave_objects_behind();
        self.name = format!("copy-{}", self.step);
        let refusal = self.create();
        let advice = format!(
            "add {{root: {ROOT}, tenant: {NAMESPACE}/{}}} to spec.tenants.adopt",
            self.name
        );
        if !text(&refusal, "/message").contains(&advice) || !self.works(&self.running) {
            self.fail(&format!("without consent: {refusal}"));
        }
        self.edit_ensemble(&json!({"tenants": {"adopt": [{"root": ROOT, "tenant": format!("{NAMESPACE}/{}", self.name)}]}}));
        self.settle();
        self.expect_revocation();
    }

    fn restore(&mut self) {
        self.remove_earlier_sites();
        let backup = self.walk.pick(self.backups.clone()).unwrap();
        self.walk.world.zab().tenants.tree = backup;
        self.settle();
    }

    /// Deletes the tenant's root and restores it from a backup. In between, the operator or another application may recreate
    /// it.
    fn delete_and_restore_root(&mut self) {
        let claim = (format!("{NAMESPACE}/{}", self.name), ROOT.to_owned());
        self.walk.world.zab().tenants.delete_root(&claim);
        match self.walk.world.dice.below(3) {
            0 => drop(self.settle()),
            1 => self.walk.world.zab().tenants.write(STRANGER, ROOT, false),
            _ => {}
        }
        self.walk
            .world
            .record("the owner restores the deleted root");
        self.walk.world.zab().tenants.restore_root(&claim);
    }

    fn enter_new_site(&mut self) {
        let mut site = site_spec(1);
        site.name = format!("site-{}", self.step);
        self.sites.push(site.name.clone());
        self.edit_ensemble(&json!({"site": site}));
    }

    fn remove_earlier_sites(&self) {
        let (_, earlier) = self.sites.split_last().unwrap();
        self.edit_ensemble(&json!({"site": {"removedSites": earlier}}));
    }

    fn move_to_another_site(&mut self) {
        self.enter_new_site();
        // Simulate a move from another ensemble by editing the status, because the simulation has only one ensemble.
        let status = json!({"status": {"provisionedIn": {"name": "old"}}});
        mistakes::patch(&self.walk, TENANTS, &self.name, &status);
        self.settle();
    }

    fn fail_over(&mut self) {
        self.leave_objects_behind();
        self.enter_new_site();
        self.create();
        if self.walk.world.dice.percent(50) {
            self.revoke();
        }
        if !self.works(&self.running) {
            self.fail("the application of the first site is locked out");
        }
        self.remove_earlier_sites();
        self.settle();
        self.expect_revocation();
    }

    fn check(&mut self) {
        let ready = self.settle();
        if self.login()["acceptPreviousPasswords"] == false {
            self.expect_revocation();
        }
        let object = self
            .walk
            .world
            .cluster()
            .store
            .get(TENANTS, &self.name)
            .cloned();
        let isolated = &object.unwrap()["status"]["conditions"][1];
        let tree = self.walk.world.zab().tenants.tree.clone();
        if ready["status"] != "True"
            || self.secret("username") != USER
            || !self.works(&self.secret("password"))
        {
            self.fail(&format!("the published credentials do not work: {ready}"));
        } else if !self.works(&self.running) {
            self.fail("the running application is locked out");
        } else if self.revoked.iter().any(|password| self.works(password)) {
            self.fail("a revoked password works");
        } else if tree.znode("/solr/data").is_none() {
            self.fail("the data is lost");
        } else if isolated["status"] != "True" {
            self.fail(&format!("the tenant is not isolated: {isolated}"));
        }
        self.backups.push(tree);
    }
}

fn live(seed: u64) -> Result<(), String> {
    let mut life = Life {
        walk: Walk::new(seed, Cluster::new(3), None),
        name: "solr".to_owned(),
        revisions: vec![json!({"type": "Digest", "passwordGeneration": 0})],
        running: String::new(),
        published: Vec::new(),
        revoked: Vec::new(),
        backups: Vec::new(),
        sites: Vec::new(),
        step: 0,
    };
    life.walk.rounds(12);
    life.walk.world.zab().tenants.protect_sessions(true);
    life.enter_new_site();
    life.create();
    life.restart_application();
    (life.walk.world.zab().tenants).write("default/solr", "/solr/data", false);
    let (perms, id) = (perms::ALL, Id::new("digest", &format!("{USER}:*")));
    (life.walk.world.zab().tenants).set_acl("/solr/data", vec![Acl { perms, id }]);
    life.check();
    for step in 1..=20 {
        life.step = step;
        life.walk.pick(STEPS).unwrap()(&mut life);
        life.check();
        let world = &life.walk.world;
        world.check().map_err(|failure| world.explain(&failure))?;
    }
    Ok(())
}

#[test]
fn tenant_follows_its_data_without_locking_out_its_application_or_reviving_a_password() {
    check_walks(20, live);
}
