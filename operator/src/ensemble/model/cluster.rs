//! One namespace of a fake Kubernetes cluster, with one `ZkEnsemble`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::admission::AdmissionControl;
use super::api_faults::ApiFaults;
use super::invariants::Checks;
use super::kubelet::Pod;
use super::sets::split_ordinal;
use super::store::{CLAIMS, Store, items, target, text};
use super::volumes::{gib, requested_gib};
use super::zab::Zab;
use super::{NAME, NAMESPACE};
use crate::ensemble::validate::issuing::IssuingRules;

/// Name of a Secret with users and their passwords.
pub(crate) const USERS_SECRET: &str = "users-quorate-files";

/// The names of the user-provided Secrets that the tests' specs refer to.
const SECRETS: [&str; 4] = [
    USERS_SECRET,
    "sites-quorate-files",
    "demo-quorate-backup",
    "old-quorate-backup",
];

/// A user's edit to the `ZkEnsemble` spec.
pub(crate) type SpecEdit = fn(&mut Value);

#[derive(Clone, Default)]
pub(crate) struct Cluster {
    /// The index of this cluster among the sites of the simulated world.
    pub(super) site: usize,
    pub(crate) namespace: String,
    /// Name of the `ZkEnsemble`.
    pub(crate) name: String,
    /// The third octet of the pods' addresses, which tells the ensembles of a fleet apart.
    pub(super) subnet: u8,
    /// The number of the operator's calls to servers that got no answer; `None` unless all its packets are dropped.
    pub(crate) dropped_calls: Option<u64>,
    pub(crate) store: Store,
    /// The pods that the kubelets know, by name.
    pub(crate) pods: BTreeMap<String, Pod>,
    /// The ids of the servers whose nodes are down.
    pub(crate) nodes_down: BTreeSet<u8>,
    /// The ids of the voters whose volumes are local to a node that is gone.
    pub(crate) lost_volumes: BTreeSet<u8>,
    /// Whether the cluster has no default StorageClass.
    pub(crate) lacks_default_class: bool,
    /// The images whose servers exit at once.
    pub(crate) broken_images: BTreeSet<String>,
    /// The images whose servers take part in the quorum, but never answer the operator or become ready.
    pub(crate) mute_images: BTreeSet<String>,
    /// The images whose servers are too old for this operator, with their versions.
    pub(crate) outdated_images: BTreeMap<String, String>,
    /// The resource, `pods` or `statefulsets`, whose server images a webhook rewrites to a mirror.
    pub(crate) mirrored: Option<&'static str>,
    /// The probability that a running server does not answer a status request.
    pub(crate) silent_percent: u64,
    /// Injects random failures into API requests, if set.
    pub(crate) api_faults: Option<ApiFaults>,
    /// Whether the servers apply changed settings without a restart.
    pub(crate) take_settings: bool,
    /// The history of leader changes that every server includes in its status report.
    pub(crate) leader_changes: Vec<quorate_admin::status::LeaderChangePage>,
    /// The administrator's restrictions on certificate issuance.
    pub(crate) rules: IssuingRules,
    /// The admission rules of the fake API server.
    pub(crate) admission: AdmissionControl,
    /// Pending spec edits. The next edit is applied each time the ensemble has converged.
    pub(crate) pending_edits: VecDeque<SpecEdit>,
    pub(crate) checks: Checks,
    pub(crate) backup: super::backup::Backup,
    /// The value of `Store::changes` when the controllers last had nothing to do. They are skipped until it changes.
    idle_at: u64,
}

impl Cluster {
    /// Creates a cluster with a new `ZkEnsemble` that no operator has reconciled yet.
    pub(crate) fn new(replicas: i32) -> Self {
        Self::in_namespace(NAMESPACE, 0, replicas)
    }

    /// Like `new`, for one of several namespaces that share an operator.
    pub(crate) fn in_namespace(namespace: &str, subnet: u8, replicas: i32) -> Self {
        let mut object = crate::fixtures::ensemble(replicas);
        object.status = None;
        let mut cluster = Self {
            namespace: namespace.to_owned(),
            subnet,
            name: NAME.to_owned(),
            take_settings: true,
            ..Self::default()
        };
        cluster.create_admitted("zkensembles", NAME, json!(object));
        cluster.provide_secrets();
        cluster
    }

    /// Creates or repairs the user's Secrets.
    pub(crate) fn provide_secrets(&mut self) {
        let data = json!({"password": STANDARD.encode("a password that is long enough for sites")});
        for name in SECRETS {
            if !self.create_admitted("secrets", name, json!({"data": data})) {
                self.store
                    .change("secrets", name, |secret| secret["data"] = data.clone());
            }
        }
    }

    /// Runs each controller and kubelet once. Each object is processed with a probability of `percent` percent.
    pub(crate) fn tick(&mut self, zab: &mut Zab, percent: u64) {
        let changes = self.store.changes;
        if changes != self.idle_at {
            self.collect_garbage(zab, percent);
            self.run_sets(zab, percent);
            self.run_storage(zab, percent);
            self.run_scheduler();
            self.follow_requests();
            self.count_quota_usage();
            if percent == 100 && !self.admission.keeps_pods_away && !self.admission.backs_off {
                self.idle_at = changes;
            }
        }
        self.run_kubelets(zab, percent);
        self.run_backup(zab);
    }

    /// Deletes an object on behalf of the user. Returns false if it does not exist or admission control rejects the deletion.
    pub(crate) fn delete_as_user(&mut self, resource: &str, name: &str, policy: &str) -> bool {
        let is_admitted = self
            .admit(&target("delete", resource, name), &Value::Null)
            .is_ok();
        let object = self.store.object(resource, name).cloned();
        let Some(object) = object.filter(|object| is_admitted && !object.is_terminating()) else {
            return false;
        };
        self.checks.note_user_deletion(resource, &object, policy);
        self.store.delete_with(resource, name, policy);
        true
    }

    /// Deletes the `ZkEnsemble` with `--cascade=orphan`, and creates it again with the same spec.
    pub(crate) fn orphan_and_recreate(&mut self, zab: &mut Zab) {
        let (name, mut object) = (self.name.clone(), self.ensemble().clone());
        assert!(self.delete_as_user("zkensembles", &name, "Orphan"));
        (0..2).for_each(|_| self.collect_garbage(zab, 100));
        (object["metadata"], object["status"]) = (Value::Null, Value::Null);
        assert!(self.create_admitted("zkensembles", &name, object));
    }

    /// Removes all pods and API objects at once. The servers' disks keep their data.
    pub(crate) fn clear(&mut self, zab: &mut Zab) {
        for pod in self.store.list("pods") {
            self.lose_pod(zab, pod.name());
        }
        for (resource, object) in self.store.everything() {
            self.store.remove(&resource, object.name());
        }
    }

    /// Returns the identity of the operator that holds the Lease; empty if there is no holder.
    pub(crate) fn holder(&self) -> String {
        let lease = self.store.all("leases").next().unwrap_or(&Value::Null);
        text(lease, "/spec/holderIdentity").to_owned()
    }

    /// Clears the holder of the operators' leader election Lease.
    pub(crate) fn expire_lease(&mut self) {
        if let Some(lease) = self.store.list("leases").first() {
            self.store.change("leases", lease.name(), |lease| {
                lease["spec"]["holderIdentity"] = json!("")
            });
        }
    }

    /// Returns the stored `ZkEnsemble`; null if there is none.
    pub(crate) fn ensemble(&self) -> &Value {
        self.store
            .get("zkensembles", &self.name)
            .unwrap_or(&Value::Null)
    }

    pub(crate) fn edit_spec(&mut self, edit: impl FnOnce(&mut Value)) {
        self.store.change("zkensembles", &self.name, |object| {
            edit(&mut object["spec"])
        });
    }

    /// Returns the ensemble's condition of the type `kind`; null if there is none.
    pub(crate) fn condition(&self, kind: &str) -> &Value {
        let mut conditions = items(&self.ensemble()["status"]["conditions"]).iter();
        conditions
            .find(|condition| condition["type"] == kind)
            .unwrap_or(&Value::Null)
    }

    /// Whether the `ZkEnsemble` has `Ready=True` for its current generation.
    pub(crate) fn is_ready(&self) -> bool {
        let ensemble = self.ensemble();
        self.condition("Ready")["status"] == "True"
            && ensemble["status"]["observedGeneration"] == ensemble["metadata"]["generation"]
            && ensemble["metadata"]["deletionTimestamp"].is_null()
    }

    pub(crate) fn voter_set(&self) -> String {
        format!("{}-voter", self.name)
    }

    pub(crate) fn pod_of(&self, voter: u8) -> String {
        format!("{}-{}", self.voter_set(), voter - 1)
    }

    pub(crate) fn pod_uids(&self) -> BTreeSet<String> {
        self.pods.values().map(|pod| pod.uid.clone()).collect()
    }

    /// Returns the desired number of `voters` or `observers`.
    pub(super) fn wanted(&self, group: &str) -> usize {
        let replicas = self.ensemble()["spec"][group]["replicas"].as_u64();
        usize::try_from(replicas.unwrap_or(0)).unwrap()
    }

    /// Whether a single-site ensemble has converged: its members, pods, volumes and objects match the spec, and its status is
    /// current and `Ready`.
    pub(crate) fn is_converged(&self, zab: &Zab) -> bool {
        let (spec, status) = (&self.ensemble()["spec"], &self.ensemble()["status"]);
        let (voters, backups) = (
            self.wanted("voters"),
            usize::from(!spec["backup"].is_null()),
        );
        let is_current = |(name, pod): (&String, &Pod)| {
            let object = self.store.object("pods", name).unwrap();
            let set = self
                .store
                .get("statefulsets", split_ordinal(name).0)
                .unwrap_or(&Value::Null);
            pod.is_ready
                && !object.is_terminating()
                && spec["image"]
                    .as_str()
                    .is_none_or(|image| image == pod.image)
                && set["status"]["updateRevision"]
                    == object["metadata"]["labels"]["controller-revision-hash"]
        };
        self.is_ready()
            && status["operation"].is_null()
            && self.condition("Progressing")["status"] == "False"
            && zab.config().voters.len() == voters
            && status["membership"]["version"] == zab.config().version.to_string()
            && self.pods.len() == voters + self.wanted("observers") + backups
            && self.pods.iter().all(is_current)
            && self.has_room(zab)
            && self.has_nothing_to_prune(voters, backups)
    }

    /// Whether the volumes of the voters and the backup pod, and the StatefulSet's claim template have at least the desired size.
    fn has_room(&self, zab: &Zab) -> bool {
        let wanted = gib(text(self.ensemble(), "/spec/voters/storage/size"));
        let set = self.store.get("statefulsets", &self.voter_set());
        let (backup, backup_id) = self.backup_pod();
        let mut claims = (zab.config().voters.into_iter().map(|id| self.claim_of(id)))
            .chain(backup_id.map(|_| format!("data-{backup}")))
            .map(|name| self.store.get(CLAIMS, &name));
        set.is_some_and(|set| requested_gib(&set["spec"]["volumeClaimTemplates"][0]) >= wanted)
            && claims.all(|claim| {
                claim.is_some_and(|claim| gib(text(claim, "/status/capacity/storage")) >= wanted)
            })
    }

    /// Whether the ensemble owns exactly as many StatefulSets, Services, NetworkPolicies and PodDisruptionBudgets as
    /// the spec needs. A single voter needs no budget.
    fn has_nothing_to_prune(&self, voters: usize, backups: usize) -> bool {
        let (spec, uid) = (
            &self.ensemble()["spec"],
            &self.ensemble()["metadata"]["uid"],
        );
        let zones = items(&spec["observers"]["zones"]).len();
        let is_owned = |object: &&Value| object["metadata"]["ownerReferences"][0]["uid"] == *uid;
        let count = |resource: &str| self.store.all(resource).filter(is_owned).count();
        count("networkpolicies") == usize::from(!spec["networkPolicy"].is_null())
            && count("statefulsets") == 1 + zones + backups
            && count("services") == 6 + zones + items(&spec["listeners"]).len()
            && count("poddisruptionbudgets")
                == usize::from(voters > 1 || !spec["site"].is_null()) + usize::from(zones > 0)
    }

    /// Applies the next pending spec edit. Returns false if none is left.
    pub(crate) fn apply_next_edit(&mut self, zab: &mut Zab) -> bool {
        let Some(edit) = self.pending_edits.pop_front() else {
            return false;
        };
        self.edit_spec(edit);
        zab.journal
            .record(format!("the spec is {}", self.ensemble()["spec"]));
        true
    }
}
