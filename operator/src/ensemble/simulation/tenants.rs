//! Tests the life of one tenant: its Secret, status and metrics, and its deletion in each state of the ensemble.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::FutureExt;
use quorate_admin::tenant::Tree;
use quorate_crd::fixtures::tenant;
use serde_json::{Value, json};
use zk_wire::tenant::{PasswordEntry, login_path};

use super::harness::reconcile_tenant as reconcile;
use super::two_operators::{Operator, operator_with, work};
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::store::merge;
use crate::ensemble::model::tap::{Pause, Tap};
use crate::ensemble::model::tenants::TENANTS;
use crate::ensemble::model::{NAME, NAMESPACE, World};
use crate::ensemble::tenant::report_overdue;
use crate::failpoints::{Failpoints, Site};
use crate::members::digest_identity;

/// A running ensemble with the provisioned tenant `solr`, which has one znode.
struct Solr {
    world: World,
    operator: Operator,
}

impl Solr {
    async fn start(failpoints: &Failpoints) -> Self {
        let world = World::new(Cluster::new(3));
        let operator = operator_with(&world, "operator", failpoints).await;
        work(&world, &[&operator], 12).await;
        assert!(
            world
                .cluster()
                .create_admitted(TENANTS, "solr", json!(tenant("solr")))
        );
        let solr = Self { world, operator };
        assert_eq!(
            solr.edit(json!({})).await["conditions"][0]["reason"],
            "Provisioned"
        );
        solr.world
            .zab()
            .tenants
            .write("default/solr", "/solr/data", false);
        solr
    }

    /// Patches the spec and reconciles. Returns the status; null if the tenant is gone.
    async fn edit(&self, spec: Value) -> Value {
        self.world
            .cluster()
            .store
            .change(TENANTS, "solr", |object| merge(&mut object["spec"], &spec));
        self.world
            .with(|cluster, zab| zab.tenants.note_consent(cluster));
        for _ in 0..5 {
            reconcile(&self.operator, NAMESPACE, "solr").await.unwrap();
        }
        self.world
            .cluster()
            .store
            .get(TENANTS, "solr")
            .map_or(Value::Null, |object| object["status"].clone())
    }

    /// Sets `spec.tenants.protectSessions` of the ensemble, and reconciles the ensemble.
    async fn protect_sessions(&self, field: Value) {
        let spec = json!({"tenants": {"protectSessions": field}});
        (self.world.cluster().store).change("zkensembles", "demo", |object| {
            merge(&mut object["spec"], &spec)
        });
        work(&self.world, &[&self.operator], 3).await;
    }

    async fn delete(&self, when_deleted: &str) -> Value {
        assert!(
            self.world
                .cluster()
                .delete_as_user(TENANTS, "solr", "Background")
        );
        self.edit(json!({"whenDeleted": when_deleted})).await
    }

    /// Writes the user-provided Secret named `own`, with this password.
    fn provide(&self, password: &str) {
        let data = json!({"password": STANDARD.encode(password)});
        let mut cluster = self.world.cluster();
        cluster.store.remove("secrets", "own");
        assert!(cluster.create_admitted("secrets", "own", json!({"type": "Opaque", "data": data})));
    }

    fn accepts(&self, password: &str) -> bool {
        let (user, zab) = ("zktenant.default.solr", self.world.zab());
        let (data, ..) = zab.tenants.tree.znode(&login_path(user)).unwrap();
        let verifier = digest_identity(user, password, None);
        PasswordEntry::parse_all(&data).any(|entry| entry.verifier == verifier)
    }

    fn has_data(&self) -> bool {
        self.world.zab().tenants.tree.znode("/solr/data").is_some()
    }

    fn series(&self) -> Vec<String> {
        let text = self.operator.metrics.text().unwrap();
        let labels = r#"{ensemble="demo",namespace="default",tenant="default/solr"}"#;
        text.lines()
            .filter(|line| line.starts_with("zkt_"))
            .map(|line| line.replace(labels, ""))
            .collect()
    }
}

pub(super) async fn calls_of_tenants() -> BTreeSet<Site> {
    let failpoints = Failpoints::default();
    let solr = Solr::start(&failpoints).await;
    solr.protect_sessions(json!(true)).await;
    solr.delete("Retain").await;
    failpoints.reached().into_keys().collect()
}

#[tokio::test]
async fn declared_protection_of_sessions_applies_without_a_tenant_and_outlasts_its_field() {
    let solr = Solr::start(&Failpoints::default()).await;
    solr.protect_sessions(json!(true)).await;
    assert_eq!(
        solr.edit(json!({})).await["conditions"][1]["status"],
        "True"
    );
    solr.delete("Retain").await;
    for (field, expected) in [
        (Value::Null, true),
        (json!(false), false),
        (Value::Null, false),
    ] {
        solr.protect_sessions(field).await;
        assert_eq!(solr.world.zab().tenants.protects_sessions(), expected);
    }
}

#[tokio::test]
async fn tenant_reports_its_usage_and_restarts_no_server() {
    let solr = Solr::start(&Failpoints::default()).await;
    let pods = solr.world.cluster().pod_uids();
    let status = solr
        .edit(json!({"quota": {"nodes": 10, "bytes": "1Ki"}}))
        .await;
    assert_eq!(status["usage"]["summary"], "2/10 znodes, 4/1024 bytes");
    assert_eq!(status["conditions"][1]["reason"], "SessionsOpen");
    assert_eq!(status["binding"]["name"], "solr-zookeeper");
    let expected = [
        "bytes 4",
        "bytes_limit 1024",
        "isolated 0",
        "nodes 2",
        "nodes_limit 10",
        "ready 1",
    ];
    assert_eq!(
        solr.series(),
        expected.map(|series| format!("zkt_{series}"))
    );
    work(&solr.world, &[&solr.operator], 10).await;
    assert_eq!(solr.world.cluster().pod_uids(), pods);
}

#[tokio::test]
async fn secrets_of_a_tenant_at_rest_are_repaired_and_only_the_passwords_may_wait() {
    for (name, delay_s) in [("solr-zookeeper", 0), ("solr-zookeeper-passwords", 600)] {
        let solr = Solr::start(&Failpoints::default()).await;
        let exists = || solr.world.cluster().store.get("secrets", name).is_some();
        assert_eq!(solr.edit(json!({})).await["usage"]["nodes"], 2);
        solr.world.cluster().store.remove("secrets", name);
        solr.edit(json!({})).await;
        assert_eq!(exists(), delay_s == 0, "{name}");
        solr.world.wait(delay_s);
        solr.edit(json!({})).await;
        assert!(exists(), "{name}");
    }
}

#[tokio::test]
async fn overdue_tenant_is_not_ready_until_it_is_reconciled() {
    let solr = Solr::start(&Failpoints::default()).await;
    let stored = || solr.world.cluster().store.list(TENANTS).remove(0);
    let tenant = serde_json::from_value(Value::clone(&stored())).unwrap();
    report_overdue(&solr.operator, &tenant).await.unwrap();
    assert_eq!(stored()["status"]["conditions"][0]["status"], "Unknown");
    assert!(solr.series().contains(&"zkt_ready 0".to_owned()));
    assert_eq!(
        solr.edit(json!({})).await["conditions"][0]["status"],
        "True"
    );
}

#[tokio::test]
async fn deleted_tenant_keeps_its_data_by_default_and_deletes_it_on_request() {
    for (when_deleted, keeps_data) in [("Retain", true), ("Delete", false)] {
        let solr = Solr::start(&Failpoints::default()).await;
        assert!(solr.delete(when_deleted).await.is_null());
        assert_eq!((solr.has_data(), solr.series()), (keeps_data, Vec::new()));
    }
}

#[tokio::test]
async fn deleted_tenant_goes_at_once_and_keeps_its_data_if_the_ensemble_is_gone() {
    let solr = Solr::start(&Failpoints::default()).await;
    assert!(
        solr.world
            .cluster()
            .delete_as_user("zkensembles", NAME, "Foreground")
    );
    assert!(solr.delete("Delete").await.is_null());
    assert!(solr.has_data());
}

#[tokio::test]
async fn tenant_of_an_ensemble_without_a_quorum_is_unknown_and_its_deletion_names_the_way_out() {
    let solr = Solr::start(&Failpoints::default()).await;
    solr.world
        .with(|cluster, zab| (1..=3).for_each(|id| cluster.fail_node(zab, id)));
    let status = solr.edit(json!({})).await;
    assert_eq!(
        (&status["conditions"][0]["status"], &status["usage"]),
        (&json!("Unknown"), &Value::Null)
    );
    assert_eq!(status["binding"]["name"], "solr-zookeeper");
    assert_eq!(solr.series(), ["zkt_ready 0"]);
    let message = solr.delete("Retain").await["conditions"][0]["message"].to_string();
    assert!(
        message.contains("kubectl patch zktenant solr -n default"),
        "{message}"
    );
}

#[tokio::test]
async fn replaced_password_stays_valid_unless_the_spec_refuses_previous_ones() {
    for (accepts, expected) in [
        (Value::Null, true),
        (json!(true), true),
        (json!(false), false),
    ] {
        let solr = Solr::start(&Failpoints::default()).await;
        solr.provide("leaked");
        let login = json!({"passwordSecretName": "own", "acceptPreviousPasswords": accepts});
        solr.edit(json!({"login": login})).await;
        solr.provide("new");
        solr.edit(json!({})).await;
        assert_eq!(
            [solr.accepts("leaked"), solr.accepts("new")],
            [expected, true],
            "{accepts}"
        );
    }
}

#[tokio::test]
async fn previous_password_is_revoked_once_the_spec_refuses_it() {
    let solr = Solr::start(&Failpoints::default()).await;
    for password in ["leaked", "new"] {
        solr.provide(password);
        solr.edit(json!({"login": {"passwordSecretName": "own"}}))
            .await;
    }
    solr.edit(json!({"login": {"acceptPreviousPasswords": false}}))
        .await;
    assert_eq!([solr.accepts("leaked"), solr.accepts("new")], [false, true]);
}

#[tokio::test]
async fn reconcile_that_began_before_a_rotation_does_not_revoke_the_running_password() {
    for calls in 0..12 {
        let solr = Solr::start(&Failpoints::default()).await;
        solr.provide("running");
        let login = json!({"passwordSecretName": "own", "acceptPreviousPasswords": false});
        solr.edit(json!({"login": login})).await;
        let tap = Tap::new(None);
        let mut delayed = reconcile(&solr.operator, NAMESPACE, "solr").boxed_local();
        let ended = tap.run(&mut delayed, Pause::After(calls)).await;
        (solr.world.cluster().store).change(TENANTS, "solr", |object| {
            object["spec"]["login"]["acceptPreviousPasswords"] = json!(true);
        });
        solr.provide("new");
        if ended.is_none() {
            tap.run(&mut delayed, Pause::Never).await.unwrap().unwrap();
        }
        solr.edit(json!({})).await;
        assert!(solr.accepts("running") && solr.accepts("new"), "{calls}");
    }
}

#[tokio::test]
async fn tenant_below_its_highest_generation_is_told_which_one_gives_a_new_password() {
    let solr = Solr::start(&Failpoints::default()).await;
    for (generation, is_told) in [(3, false), (1, true), (4, false)] {
        let status = solr
            .edit(json!({"login": {"passwordGeneration": generation}}))
            .await;
        let message = status["conditions"][0]["message"].to_string();
        assert_eq!(
            message.contains("passwordGeneration above 3"),
            is_told,
            "{message}"
        );
    }
}
