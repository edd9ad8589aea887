//! Tests rotation of the operator's key. Wherever the operator crashes, servers accept either its old or its new
//! password. Servers that reload settings are not restarted, and no key, password or digest appears in logs, events or
//! the status.

use std::fmt::{Debug, Write as _};
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Event, Metadata, Subscriber};

use super::scenario::{OPERATIONS, converge, lease_runs_out};
use super::seeds::sample;
use crate::ensemble::model::api::client;
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::members::NOT_AUTHORIZED;
use crate::ensemble::model::store::{target, text};
use crate::ensemble::model::{NAMESPACE, World};
use crate::failpoints::{Action, FailpointRule, Failpoints};
use crate::key;
use crate::members::{Credential, KEY_LEN, RootKey};

/// Name of the Secret that holds the operator's key.
const SECRET: &str = "quorate-operator-key";

/// Builds a converged ensemble of one voter with a pending scale-up to three, for which the operator must authenticate
/// to the servers.
async fn prepare() -> World {
    let operation = OPERATIONS.iter().find(|o| o.name == "scaling");
    let world = operation.unwrap().prepare().await;
    world.cluster().pending_edits.truncate(1);
    world
}

/// Rotates the operator's key as documented for users: moves the current key to `previous`, and stores a new one in
/// which every byte is `key`.
fn rotate(cluster: &mut Cluster, key: u8) {
    cluster.store.change("secrets", SECRET, |secret| {
        secret["data"]["previous"] = secret["data"]["key"].take();
        secret["data"]["key"] = json!(STANDARD.encode([key; KEY_LEN]));
    });
}

/// Derives the operator's credential for the ensemble from the root key in which every byte is `key`.
fn credential(cluster: &Cluster, key: u8) -> Credential {
    let key = RootKey::from_bytes(&[key; KEY_LEN]).unwrap();
    key.credential(text(cluster.ensemble(), "/metadata/uid"))
}

fn failed_logins(world: &World) -> usize {
    world.zab().journal.count(&[NOT_AUTHORIZED])
}

/// Whether every server has the password digest derived from the root key in which every byte is `key`.
fn has_taken(cluster: &Cluster, key: u8) -> bool {
    let credential = credential(cluster, key);
    let ids: Vec<u8> = cluster.pods.values().map(|pod| pod.server_id).collect();
    ids.iter().all(|id| cluster.knows(*id, &credential))
}

#[tokio::test]
async fn key_rotation_completes_without_restarts_after_an_operator_crash_at_any_failpoint() {
    let start = prepare().await;
    rotate(&mut start.cluster(), 1);
    let before = start.cluster().pod_uids();
    let world = start.fork();
    let reached = converge(&world, |_| Vec::new()).await.unwrap();
    for (site, hits) in sample(reached) {
        let world = start.fork();
        let rules = |number| {
            let nth = if number == 1 { 1 } else { hits / 2 + 1 };
            let action = Action::Unwind;
            let ends = number <= 2;
            ends.then_some(FailpointRule { site, nth, action })
                .into_iter()
                .collect()
        };
        let reported = converge(&world, rules).await;
        assert_eq!(reported.err(), None, "{site}");
        let cluster = world.cluster();
        assert!(has_taken(&cluster, 1), "{site}");
        assert!(cluster.pod_uids().is_superset(&before), "{site}: restarted");
        drop(cluster);
        assert_eq!(failed_logins(&world), 0, "{site}");
    }
}

#[tokio::test]
async fn key_rotation_restarts_servers_that_cannot_reload_digests() {
    let world = prepare().await;
    world.cluster().take_settings = false;
    converge(&world, |_| Vec::new()).await.unwrap();
    lease_runs_out(&world);
    let before = world.cluster().pod_uids();
    rotate(&mut world.cluster(), 1);
    converge(&world, |_| Vec::new()).await.unwrap();
    let cluster = world.cluster();
    assert!(has_taken(&cluster, 1) && cluster.pod_uids().is_disjoint(&before));
    drop(cluster);
    assert_eq!(failed_logins(&world), 0);
}

#[tokio::test]
async fn deleted_key_secret_is_replaced_without_restarting_servers() {
    let world = prepare().await;
    let before = world.cluster().pod_uids();
    let secret = target("delete", "secrets", SECRET);
    world.cluster().store.delete(&secret, &json!({})).unwrap();
    converge(&world, |_| Vec::new()).await.unwrap();
    assert!(world.cluster().pod_uids().is_superset(&before));
}

#[tokio::test]
async fn running_operator_keeps_its_old_key_if_the_secret_is_deleted_or_invalid() {
    let world = World::new(Cluster::new(1));
    let client = client(&world, "operator", &Failpoints::default());
    let key = key::ensure(&client, NAMESPACE, SECRET).await.unwrap();
    let [old] = <[_; 1]>::try_from(key.credential("a").passwords_and_digests()).unwrap();
    let secret = target("delete", "secrets", SECRET);
    let deleted = world.cluster().store.delete(&secret, &json!({}));
    assert!(deleted.is_ok());
    key.reload(&client).await;
    let known = key.credential("a").passwords_and_digests();
    assert!(known.len() == 2 && known[0] != old && known[1] == old);
    // An operator that starts later reads both the new and the previous key from the Secret.
    let next = key::ensure(&client, NAMESPACE, SECRET).await.unwrap();
    assert_eq!(next.credential("a").passwords_and_digests(), known);
    // With an invalid key in the Secret, a running operator keeps its cached key, and a new operator fails to start.
    let spoil = |secret: &mut serde_json::Value| secret["data"]["key"] = json!("YWJj");
    world.cluster().store.change("secrets", SECRET, spoil);
    key.reload(&client).await;
    assert_eq!(key.credential("a").passwords_and_digests(), known);
    let refused = key::ensure(&client, NAMESPACE, SECRET).await.unwrap_err();
    assert!(refused.to_string().contains("in its field \"key\""));
}

/// A tracing subscriber that collects all log output at or above a severity level into a string.
#[derive(Clone)]
struct LogRecorder(Arc<Mutex<String>>, LevelFilter);

impl Visit for LogRecorder {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        writeln!(self.0.lock().unwrap(), "{field}={value:?}").unwrap();
    }
}

impl Subscriber for LogRecorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.1
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.1)
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        span.record(&mut self.clone());
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, values: &Record<'_>) {
        values.record(&mut self.clone());
    }

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        event.record(&mut self.clone());
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[tokio::test]
async fn no_key_password_or_digest_is_in_the_log_an_event_or_the_status() {
    // While a process has only one `tracing` subscriber, the first thread that reaches a log statement decides for all
    // threads whether the statement is enabled, and the threads of other tests have no subscriber. Once a second
    // subscriber exists, `tracing` consults both.
    let _second = Dispatch::new(LogRecorder(Arc::default(), LevelFilter::OFF));
    let recorder = LogRecorder(Arc::default(), LevelFilter::DEBUG);
    let recording = tracing::subscriber::set_default(recorder.clone());
    let statement = || tracing::info!("reached by another thread first");
    std::thread::spawn(statement).join().unwrap();
    statement();
    assert!(recorder.0.lock().unwrap().contains("another thread"));
    let world = prepare().await;
    rotate(&mut world.cluster(), 1);
    converge(&world, |_| Vec::new()).await.unwrap();
    lease_runs_out(&world);
    // Rotate twice, so that the servers accept neither the current nor the previous key. This also checks the reports of a failed
    // login for leaked secrets.
    rotate(&mut world.cluster(), 2);
    rotate(&mut world.cluster(), 3);
    world
        .cluster()
        .pending_edits
        .push_back(|spec| spec["voters"]["replicas"] = json!(1));
    converge(&world, |_| Vec::new()).await.unwrap();
    drop(recording);
    let events = world.zab().journal.text();
    let cluster = world.cluster();
    let log = recorder.0.lock().unwrap().clone();
    assert!(log.contains("condition changed"), "{log}");
    let status = cluster.ensemble()["status"].to_string();
    assert!(
        events.contains("event: making demo-voter-1 a voter"),
        "{events}"
    );
    for key in [1, 2, 3] {
        let known = credential(&cluster, key).passwords_and_digests().concat();
        let secrets = known.into_iter().chain([STANDARD.encode([key; KEY_LEN])]);
        for secret in secrets {
            let (_, secret) = secret.split_once(':').unwrap_or(("", &secret));
            for shown in [&log, &events, &status] {
                assert!(!shown.contains(secret), "{secret} in {shown}");
            }
        }
    }
}
