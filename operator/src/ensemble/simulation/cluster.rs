//! The fake cluster: simulates the Kubernetes controllers, the kubelets and the ZooKeeper servers, and answers API
//! requests about them.

use std::collections::{BTreeMap, BTreeSet, VecDeque, hash_map::DefaultHasher};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex};

use quorate_admin::status::SettingsPage;
use serde_json::{Value, json};

use super::admission::AdmissionControl;
use super::api_faults::ApiFaults;
use super::invariants::InvariantChecker;
use super::old_ensemble::Migration;
use super::pods::Pod;
use super::store::{ApiResponse, Store, target, text};
use super::{NAME, clock};
use crate::calls::ApiCall;
use crate::ensemble::membership::{Membership, VOTER_ID_MAX};
use crate::ensemble::model::pod::PodState;
use crate::ensemble::model::servers::Servers;
use crate::ensemble::model::sites::Network;
use crate::ensemble::validate::issuing::IssuingRules;
use crate::members::{
    ConfigVersion, Credential, MemberReport, ReportedConfig, ReportedHistory, ReportedRole,
};
use crate::seeded_rng::SeededRng;

/// Termination grace period of a deleted pod, in seconds.
const GRACE_S: u64 = 8;

/// A user's edit to the `ZkEnsemble` spec.
pub(super) type SpecEdit = fn(&mut Value);

/// The complete state of the fake cluster.
#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) store: Store,
    pub(super) pods: BTreeMap<String, Pod>,
    pub(super) servers: Servers,
    /// The simulated old and new servers of a migration test. If set, it is used instead of the `servers` field.
    pub(super) migration: Option<Migration>,
    /// The servers of all sites, if this cluster runs one of them. If set, it is used instead of the `servers` field.
    pub(super) network: Option<Arc<Mutex<Network>>>,
    pub(super) dice: SeededRng,
    pub(super) witness: InvariantChecker,
    /// StatefulSets that were deleted without their pods.
    pub(super) orphaned: BTreeSet<String>,
    /// Injects random failures into API requests, if set.
    pub(super) answers: Option<ApiFaults>,
    /// Whether the servers apply changed settings without a restart.
    pub(super) take_settings: bool,
    /// The administrator's restrictions on certificate issuance.
    pub(super) rules: IssuingRules,
    /// The admission rules of the fake API server.
    pub(super) laws: AdmissionControl,
    /// Pending spec edits. The next edit is applied each time the ensemble has converged.
    pub(super) wishes: VecDeque<SpecEdit>,
}

/// The fields of a StatefulSet that the fake controller uses.
struct Set {
    name: String,
    replicas: u8,
    id_base: u8,
    first_ordinal: u8,
    revision: String,
    labels: Value,
}

impl Set {
    fn read(object: &Value) -> Self {
        let mut hasher = DefaultHasher::new();
        let template = &object["spec"]["template"];
        template.to_string().hash(&mut hasher);
        let args = template.pointer("/spec/containers/0/args").unwrap();
        let mut args = args.as_array().unwrap().iter().filter_map(Value::as_str);
        let id_base = args
            .find(|arg| *arg == "--id-base")
            .and_then(|_| args.next());
        Self {
            name: text(object, "/metadata/name").to_owned(),
            replicas: u8::try_from(object["spec"]["replicas"].as_u64().unwrap()).unwrap(),
            id_base: id_base.unwrap().parse().unwrap(),
            first_ordinal: u8::try_from(object["spec"]["ordinals"]["start"].as_u64().unwrap_or(0))
                .unwrap(),
            revision: format!("{:x}", hasher.finish()),
            labels: template["metadata"]["labels"].clone(),
        }
    }
}

fn now_s() -> i64 {
    clock().as_second()
}

impl Cluster {
    /// Creates a cluster with a new `ZkEnsemble` that no operator has reconciled yet.
    pub(super) fn new(seed: u64, replicas: i32) -> Self {
        let mut object = crate::fixtures::ensemble(replicas);
        object.status = None;
        object.metadata.uid = None;
        object.metadata.generation = None;
        let mut store = Store::default();
        let target = target("create", "zkensembles", NAME);
        let object = serde_json::to_value(object).unwrap();
        store.create(&target, object, clock()).unwrap();
        Self {
            store,
            pods: BTreeMap::new(),
            servers: Servers::default(),
            migration: None,
            dice: SeededRng::new(seed),
            network: None,
            witness: InvariantChecker::default(),
            orphaned: BTreeSet::new(),
            answers: None,
            take_settings: true,
            rules: IssuingRules::default(),
            laws: AdmissionControl::default(),
            wishes: VecDeque::new(),
        }
    }

    /// Returns the identity of the operator that holds the Lease; empty if there is no holder.
    pub(super) fn holder(&self) -> String {
        let mut leases = self.store.all("leases");
        let lease = leases.next().unwrap_or(&Value::Null);
        text(lease, "/spec/holderIdentity").to_owned()
    }

    /// Returns the stored `ZkEnsemble` object.
    pub(super) fn ensemble(&self) -> &Value {
        self.store.get("zkensembles", NAME).unwrap()
    }

    fn observers_wanted(&self) -> usize {
        let wanted = self.ensemble().pointer("/spec/observers/replicas");
        wanted
            .and_then(Value::as_u64)
            .map_or(0, |n| usize::try_from(n).unwrap())
    }

    /// Logs a Kubernetes Event, and checks that a restart Event has the restarted pod as its `related` object.
    /// Otherwise the restarts of different pods would count as repeats of one Event, under the first one's note.
    fn check_event(&mut self, event: &Value) {
        let text = |pointer: &str| event.pointer(pointer).and_then(Value::as_str);
        let note = text("/note").unwrap_or_default();
        let pod = text("/related/name").unwrap_or("no pod");
        self.witness.tell(format!("event: {note}"));
        if note.starts_with("restarting ") && !note.contains(pod) {
            self.witness
                .violation(format!("an event about {pod} says: {note}"));
        }
    }

    /// Executes an API request from the operator `caller`, and checks it against the safety invariants.
    pub(super) fn asked(
        &mut self,
        caller: &str,
        target: &ApiCall,
        query: &str,
        body: Value,
    ) -> ApiResponse {
        if let Some(answer) = self.migration.as_mut().and_then(|m| m.asked(target, &body)) {
            return answer;
        }
        let name = target.name.as_deref().unwrap_or_default();
        match (target.verb, target.resource.as_str()) {
            ("get", "nodes") => Ok(json!({"metadata": {
                "name": name, "labels": {"topology.kubernetes.io/zone": format!("zone-of-{name}")},
            }})),
            ("get", "storageclasses") => Ok(json!({
                "metadata": {"name": name}, "provisioner": "made-up", "allowVolumeExpansion": true,
            })),
            ("patch", "persistentvolumeclaims" | "services") => self.store.patch(target, &body),
            // The operator patches a pod only to make the kubelet sync it.
            ("patch", "pods") => self.pods.get(name).map(Pod::object).ok_or(404),
            ("patch", "statefulsets") => {
                self.laws.backs_off = false;
                self.store.patch(target, &body)
            }
            ("list", resource) => Ok(self.list(resource, query)),
            ("get", resource) => self.store.get(resource, name).cloned().ok_or(404),
            (_, "events") => {
                self.check_event(&body);
                Ok(body)
            }
            ("delete", "pods") => self.delete_pod(caller, name, &body),
            ("delete", resource) => {
                let what = format!("deletes {resource} {name}");
                self.witness.disruptive(caller, &self.holder(), &what);
                if body.pointer("/preconditions/uid").is_none() {
                    self.witness
                        .violation(format!("{caller} {what} without its uid"));
                }
                let answer = self.store.delete(target, &body);
                if resource == "statefulsets" && answer.is_ok() {
                    self.set_goes(name, &body);
                }
                answer
            }
            ("create", _) => self.store.create(target, body, clock()),
            ("replace", _) => self.store.replace(target, body),
            ("apply", resource) => {
                if resource == "statefulsets" {
                    self.check_places(&body);
                }
                let written = self.store.apply(target, body, clock())?;
                if resource == "zkensembles" {
                    self.witness.status(&written["status"]);
                }
                Ok(written)
            }
            _ => Err(405),
        }
    }

    /// Handles the deletion of a StatefulSet. Deleting the voters' StatefulSet without orphaning its pods is an
    /// invariant violation.
    fn set_goes(&mut self, name: &str, options: &Value) {
        if options["propagationPolicy"] == "Orphan" {
            self.orphaned.insert(name.to_owned());
        } else if name.ends_with("-voter") {
            self.witness.violation(format!("{name} goes with its pods"));
        }
    }

    /// Checks that the replica count of an applied voter StatefulSet covers every voter of the current membership.
    fn check_places(&mut self, set: &Value) {
        let highest = self.servers.members().voters.last().copied().unwrap_or(0);
        let places = set["spec"]["replicas"].as_u64().unwrap_or(0);
        if text(set, "/metadata/name").ends_with("-voter") && places < u64::from(highest) {
            let what = format!("{places} places, and {highest} is a member");
            self.witness.violation(what);
        }
    }

    fn list(&self, resource: &str, query: &str) -> Value {
        let selector = query
            .split('&')
            .find_map(|pair| pair.strip_prefix("labelSelector="));
        let selector = selector
            .unwrap_or_default()
            .replace("%2F", "/")
            .replace("%3D", "=");
        let pairs: Vec<(String, String)> = selector
            .replace("%2C", ",")
            .split(',')
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect();
        let fits = |object: &Value| {
            let labels = &object["metadata"]["labels"];
            pairs.iter().all(|(key, value)| labels[key] == json!(value))
        };
        let objects: Vec<Value> = if resource == "pods" {
            self.pods.values().map(Pod::object).filter(fits).collect()
        } else {
            self.store
                .all(resource)
                .filter(|o| fits(o))
                .cloned()
                .collect()
        };
        json!({"metadata": {"resourceVersion": "1"}, "items": objects})
    }

    fn delete_pod(&mut self, caller: &str, name: &str, options: &Value) -> ApiResponse {
        let what = format!("deletes pod {name}");
        self.witness.disruptive(caller, &self.holder(), &what);
        let uid = text(options, "/preconditions/uid");
        if uid.is_empty() {
            self.witness
                .violation(format!("{caller} {what} without its uid"));
        }
        let pod = self.pods.get(name).ok_or(404_u16)?;
        if pod.uid != uid {
            return Err(409);
        }
        let (id, object) = (pod.server_id, pod.object());
        if pod.state.ends_at.is_some() {
            return Ok(object);
        }
        if let Some(network) = &self.network {
            network.lock().unwrap().note_deletion(id);
        }
        self.witness_those_back();
        if self.takes_part(id) {
            let observers = self.observers_wanted();
            self.witness.takes_away(id, observers);
        }
        self.end(name);
        Ok(object)
    }

    fn end(&mut self, name: &str) {
        let grace = i64::try_from(self.dice.below(GRACE_S)).unwrap();
        if let Some(pod) = self.pods.get_mut(name) {
            pod.state.ends_at = Some(now_s() + grace);
            self.servers.stop(pod.server_id);
        }
    }

    /// Whether server `id` is a serving voter or a serving observer, so that stopping it reduces availability.
    fn takes_part(&self, id: u8) -> bool {
        if id > VOTER_ID_MAX {
            return self.report(id).is_some_and(|report| report.serving);
        }
        self.servers.serves(id) && self.servers.members().voters.contains(&id)
    }

    fn witness_those_back(&mut self) {
        let (members, wanted) = (self.servers.members().voters, self.observers_wanted());
        let mut witness = std::mem::take(&mut self.witness);
        witness.looks(|id| {
            let ready = |pod: &Pod| pod.server_id == id && pod.state.ready_since.is_some();
            let back = if id > VOTER_ID_MAX {
                self.pods.values().any(ready) || wanted == 0
            } else {
                !members.contains(&id)
            };
            back || (id <= VOTER_ID_MAX && self.takes_part(id))
        });
        self.witness = witness;
    }

    /// Returns the status report of server `id`; `None` if that server is not running.
    pub(super) fn report(&self, id: u8) -> Option<MemberReport> {
        let mut pods = self.pods.values();
        let pod = pods
            .find(|pod| pod.server_id == id && pod.state.running && pod.state.ends_at.is_none());
        let settings = pod.and_then(|pod| pod.settings.clone());
        let settings = settings.filter(|_| self.take_settings);
        let report = self.report_of_role(id)?;
        Some(MemberReport {
            settings: settings.map(|revision| SettingsPage {
                revision,
                ..SettingsPage::default()
            }),
            ..report
        })
    }

    fn report_of_role(&self, id: u8) -> Option<MemberReport> {
        if let Some(migration) = &self.migration {
            return migration.report(id);
        }
        if let Some(network) = &self.network {
            return network.lock().unwrap().report(id);
        }
        if id <= VOTER_ID_MAX {
            return self.servers.report(id);
        }
        let lead = self.servers.lead.as_ref().map(|lead| lead.id);
        let runs =
            |pod: &Pod| pod.server_id == id && pod.state.running && pod.state.ends_at.is_none();
        self.pods.values().any(runs).then(|| MemberReport {
            server_id: id,
            peer_failure: None,
            duplicate_id: None,
            capacity: None,
            blocker: None,
            instance_id: String::new(),
            role: if lead.is_some() {
                ReportedRole::Observer
            } else {
                ReportedRole::Looking
            },
            serving: lead.is_some(),
            leader: lead,
            epoch: 1,
            history: ReportedHistory::Whole,
            zxid_logged: "0x1".to_owned(),
            restored: None,
            migration: None,
            config: ReportedConfig::default(),
            settings: None,
            learners: Vec::new(),
        })
    }

    /// Runs one step of the fake controllers, kubelets and servers, and records any safety violation among the servers,
    /// such as a lost write.
    pub(super) fn tick(&mut self) {
        let now = now_s();
        self.pods
            .retain(|_, pod| pod.state.ends_at.is_none_or(|at| at > now));
        self.follow_sets(now);
        self.follow_claims();
        self.follow_requests();
        let list = self.list_of_members();
        let starting = |pod: &&mut Pod| !pod.state.running && pod.state.ends_at.is_none();
        let restores = |set: &str| {
            let set = self.store.get("statefulsets", set);
            set.is_some_and(|set| {
                set.pointer("/spec/template/spec/initContainers/0")
                    .is_some()
            })
        };
        for pod in self.pods.values_mut().filter(starting) {
            pod.state.running = true;
            if pod.name.ends_with("-0") && restores(&pod.set) {
                self.servers.restore(pod.server_id);
            }
            if pod.server_id <= VOTER_ID_MAX && self.migration.is_none() && self.network.is_none() {
                self.servers.start(pod.server_id, &list);
            }
        }
        self.bring_settings();
        self.servers.elect(&mut self.dice);
        for id in self.servers.up.clone() {
            self.servers.sync(id);
        }
        for name in self.pods.keys().cloned().collect::<Vec<_>>() {
            let id = self.pods[&name].server_id;
            let serves = self.report(id).is_some_and(|report| report.serving);
            if let Some(pod) = self.pods.get_mut(&name) {
                pod.state
                    .probe(serves && pod.state.ends_at.is_none(), now, true);
            }
        }
        self.witness_those_back();
        if let Some(lost) = self.servers.lost.clone() {
            self.witness.violation(lost);
        }
    }

    fn follow_sets(&mut self, now: i64) {
        let sets: Vec<Set> = self.store.all("statefulsets").map(Set::read).collect();
        let belongs = |pod: &Pod| {
            let set = sets.iter().find(|set| set.name == pod.set);
            set.map_or(self.orphaned.contains(&pod.set), |set| {
                pod.server_id < set.id_base + set.first_ordinal + set.replicas
            })
        };
        let alone = self
            .pods
            .values()
            .filter(|pod| !belongs(pod) && pod.state.ends_at.is_none());
        for name in alone.map(|pod| pod.name.clone()).collect::<Vec<_>>() {
            self.end(&name);
        }
        for set in &sets {
            self.orphaned.remove(&set.name);
            self.store.change("statefulsets", &set.name, |object| {
                let generation = object["metadata"]["generation"].clone();
                object["status"] = json!({
                    "replicas": 0,
                    "observedGeneration": generation,
                    "updateRevision": set.revision,
                });
            });
            let ordinals = match self.laws.keeps_pods_away || self.laws.backs_off {
                true => 0..0,
                false => set.first_ordinal..set.first_ordinal + set.replicas,
            };
            for ordinal in ordinals {
                let name = format!("{}-{ordinal}", set.name);
                if self.pods.contains_key(&name) {
                    continue;
                }
                let pod = Pod {
                    uid: format!("uid-{}", self.store.next()),
                    set: set.name.clone(),
                    server_id: set.id_base + ordinal,
                    revision: set.revision.clone(),
                    labels: set.labels.clone(),
                    state: PodState::new(now),
                    settings: None,
                    digest: None,
                    name: name.clone(),
                };
                self.pods.insert(name, pod);
            }
        }
    }

    /// Returns the value of `key` in the `zoo.cfg` of the ensemble's ConfigMap.
    pub(super) fn setting(&self, key: &str) -> Option<String> {
        let mut configs = self.store.all("configmaps");
        let config = configs.next().unwrap_or(&Value::Null);
        let mut lines = text(config, "/data/zoo.cfg").lines();
        lines.find_map(|line| Some(line.strip_prefix(key)?.strip_prefix('=')?.to_owned()))
    }

    pub(super) fn revision_of_settings(&self) -> Option<String> {
        self.setting("quorate.settings.revision")
    }

    /// Whether server `id` accepts one of the passwords in the operator's `credential`.
    pub(super) fn knows(&self, id: u8, credential: &Credential) -> bool {
        let known = credential.passwords_and_digests();
        let mut pods = self.pods.values().filter(|pod| pod.server_id == id);
        pods.any(|pod| known.iter().any(|[_, d]| pod.digest.as_ref() == Some(d)))
    }

    /// Simulates the kubelets delivering the ConfigMap: at once to starting pods, and after a random delay to running
    /// ones.
    fn bring_settings(&mut self) {
        let revision = self.revision_of_settings();
        let digest = self.setting("quorate.operatorDigest");
        for pod in self.pods.values_mut().filter(|pod| pod.state.running) {
            let other = pod.settings != revision;
            let starts = pod.settings.is_none();
            if other && (starts || self.dice.below(3) == 0) {
                pod.settings.clone_from(&revision);
                if starts || self.take_settings {
                    pod.digest.clone_from(&digest);
                }
            }
        }
    }

    /// Parses the membership from the ConfigMap's `zoo.cfg`, as a starting server does.
    pub(super) fn list_of_members(&self) -> Membership {
        let mut configs = self.store.all("configmaps");
        let config = configs.next().unwrap_or(&Value::Null);
        let mut list = Membership::default();
        for line in text(config, "/data/zoo.cfg").lines() {
            if let Some(version) = line.strip_prefix("quorate.members.version=") {
                list.version = ConfigVersion::parse(version).unwrap();
            }
            let member = line
                .strip_prefix("server.")
                .and_then(|line| line.split_once('='));
            list.voters
                .extend(member.map(|(id, _)| id.parse::<u8>().unwrap()));
            // Only the model of sites keeps the lines.
            list.lines
                .extend(member.and(self.network.as_ref()).map(|_| line.to_owned()));
        }
        list
    }

    /// Whether the ensemble has converged: its pods and objects match the spec, and its status is current and `Ready`.
    pub(super) fn rests(&self) -> bool {
        let ensemble = self.ensemble();
        let status = &ensemble["status"];
        let conditions = status["conditions"].as_array();
        let mut conditions = conditions.into_iter().flatten();
        let ready = conditions.any(|c| c["type"] == "Ready" && c["status"] == "True");
        let current = status["observedGeneration"] == ensemble["metadata"]["generation"];
        let wanted = ensemble["spec"]["voters"]["replicas"].as_u64().unwrap();
        let wanted = usize::try_from(wanted).unwrap();
        let voters = self
            .pods
            .values()
            .filter(|pod| pod.server_id <= VOTER_ID_MAX);
        let sets: Vec<Set> = self.store.all("statefulsets").map(Set::read).collect();
        let settled = |pod: &Pod| {
            let set = sets.iter().find(|set| set.name == pod.set);
            pod.state.ready_since.is_some() && set.is_some_and(|set| set.revision == pod.revision)
        };
        ready
            && current
            && status.get("operation").is_none_or(Value::is_null)
            && voters.count() == wanted
            && self.servers.members().voters.len() == wanted
            && self.pods.len() == wanted + self.observers_wanted() + self.backups()
            && self.pods.values().all(settled)
            && self.has_nothing_to_prune(wanted)
    }

    /// Returns the number of backup servers that the spec asks for: 0 or 1.
    fn backups(&self) -> usize {
        usize::from(!self.ensemble()["spec"]["backup"].is_null())
    }

    /// Whether the cluster has exactly as many StatefulSets, Services, NetworkPolicies and PodDisruptionBudgets as the
    /// spec needs. A single voter needs no budget.
    fn has_nothing_to_prune(&self, voters: usize) -> bool {
        let zones = self.ensemble().pointer("/spec/observers/zones");
        let zones = zones.and_then(Value::as_array).map_or(0, Vec::len);
        let budgets = usize::from(voters > 1) + usize::from(zones > 0);
        let listeners = self.ensemble().pointer("/spec/listeners");
        let listeners = listeners.and_then(Value::as_array).map_or(0, Vec::len);
        let count = |resource: &str| self.store.all(resource).count();
        let policies = usize::from(!self.ensemble()["spec"]["networkPolicy"].is_null());
        count("networkpolicies") == policies
            && count("statefulsets") == 1 + zones + self.backups()
            && count("services") == 2 + zones + listeners
            && count("poddisruptionbudgets") == budgets
    }

    /// Applies the next pending spec edit. Returns false if none is left.
    pub(super) fn wish(&mut self) -> bool {
        let Some(wish) = self.wishes.pop_front() else {
            return false;
        };
        self.store
            .change("zkensembles", NAME, |object| wish(&mut object["spec"]));
        let spec = self.ensemble()["spec"].to_string();
        self.witness.tell(format!("the person wishes {spec}"));
        true
    }
}
