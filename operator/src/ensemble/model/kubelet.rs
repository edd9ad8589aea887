//! The kubelets: they mount a pod's volumes, start and stop its server, and report the pod's status.

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorate_admin::status::{RefusalPage, SettingsPage};
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::mounts::Mounts;
use super::peer_tls::PeerTls;
use super::sets::split_ordinal;
use super::settings::{REVISION_KEY, Settings, argument};
use super::store::{Object, items, text};
use super::zab::{Launch, OLD_BASE, Zab};
use super::{clock, now_s};
use crate::ensemble::membership::VOTER_ID_MAX;
use crate::members::MemberReport;

/// Maximum time that a deleted pod takes to disappear, in seconds.
const GRACE_S: u64 = 8;

/// The state of a pod's server container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Container {
    /// The volumes are not mounted yet.
    #[default]
    Creating,
    Running,
    /// The server has exited with this message.
    Exited(String),
}

/// A kubelet's state of one pod.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pod {
    pub(crate) uid: String,
    /// The key of the pod's server in `Zab::servers`.
    pub(crate) server_id: u8,
    pub(crate) image: String,
    is_observer: bool,
    pub(crate) container: Container,
    pub(crate) is_ready: bool,
    /// The virtual time, in seconds, at which a terminating pod disappears.
    ends_at: Option<i64>,
    /// The `zoo.cfg` settings that the server runs with; `None` until the server has started once.
    pub(crate) settings: Option<Arc<Settings>>,
    refusal: Option<RefusalPage>,
    mounts: Arc<Mounts>,
    /// The store's count of ConfigMap and Secret changes (`Store::file_changes`) when the pod's mounts were last refreshed.
    mounted_at: u64,
    /// The container state that was last written to the pod's status.
    reported: Option<Container>,
}

impl Pod {
    fn new(object: &Object) -> Self {
        let id_base =
            argument(object, "--id-base").map_or(OLD_BASE + 1, |base| base.parse().unwrap());
        Self {
            uid: object.uid().to_owned(),
            server_id: id_base + split_ordinal(object.name()).1,
            image: text(&object["spec"]["containers"][0], "/image").to_owned(),
            is_observer: items(&object["spec"]["containers"][0]["args"])
                .contains(&json!("--observer")),
            ..Self::default()
        }
    }

    pub(crate) fn setting(&self, key: &str) -> Option<&str> {
        self.settings.as_ref()?.get(key)
    }

    /// Whether the pod belongs to the Apache ZooKeeper StatefulSet that a migration replaces.
    pub(crate) fn is_old(&self) -> bool {
        !self.is_observer && (OLD_BASE..OLD_BASE + VOTER_ID_MAX).contains(&self.server_id)
    }

    fn status(&self, subnet: u8, ready_changed: &Value) -> Value {
        let mut container = match &self.container {
            Container::Creating => {
                json!({"restartCount": 0, "state": {"waiting": {"reason": "ContainerCreating"}}})
            }
            Container::Running => json!({"restartCount": 0, "state": {"running": {}}}),
            Container::Exited(message) => json!({
                "restartCount": 1,
                "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                "lastState": {"terminated": {"exitCode": 1, "message": message}},
            }),
        };
        container["name"] = json!("quorate");
        let ready = if self.is_ready { "True" } else { "False" };
        json!({
            "podIP": (self.container != Container::Creating).then(|| format!("10.0.{subnet}.{}", self.server_id)),
            "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": ready_changed}],
            "containerStatuses": [container],
        })
    }
}

impl Cluster {
    /// Lets the kubelets process each pod with a probability of `percent` percent.
    pub(super) fn run_kubelets(&mut self, zab: &mut Zab, percent: u64) {
        let pods = self.store.list("pods").into_iter();
        for object in pods.filter(|pod| !pod["spec"]["nodeName"].is_null()) {
            let name = object.name();
            let mut pod = self.pods.remove(name).unwrap_or_else(|| Pod::new(&object));
            let id = pod.server_id;
            let acts = zab.dice.percent(percent) && !self.nodes_down.contains(&id);
            if acts && object.is_terminating() {
                let grace_s = i64::try_from(zab.dice.below(GRACE_S)).unwrap();
                pod.ends_at.get_or_insert(now_s() + grace_s);
                // The server of a terminating pod may keep running until the pod disappears.
                if zab.dice.percent(50) {
                    zab.stop(id);
                }
            } else if acts && !zab.runs(id) {
                self.start_container(zab, &object, &mut pod);
            } else if acts && pod.mounted_at != self.store.file_changes && zab.dice.percent(50) {
                self.reload(zab, &object, &mut pod);
            }
            let is_over = acts && pod.ends_at.is_some_and(|at| at <= now_s());
            self.pods.insert(name.to_owned(), pod);
            if is_over {
                self.lose_pod(zab, name);
            }
        }
    }

    fn start_container(&mut self, zab: &mut Zab, object: &Object, pod: &mut Pod) {
        pod.mounted_at = self.store.file_changes;
        if !Arc::make_mut(&mut pod.mounts).refresh(&self.store, object)
            && pod.container == Container::Creating
        {
            return;
        }
        let started = match pod.is_old() {
            true => self.start_old_server(zab, pod),
            false => self.start_server(zab, object, pod),
        };
        let container = started.map_or_else(Container::Exited, |()| Container::Running);
        if container != pod.container {
            zab.journal.record(format!(
                "{} with {}: {container:?}",
                object.name(),
                pod.image
            ));
        }
        pod.container = container;
    }

    fn start_server(&self, zab: &mut Zab, object: &Object, pod: &mut Pod) -> Result<(), String> {
        let id = pod.server_id;
        if self.broken_images.contains(&pod.image) {
            return Err("the image is broken".to_owned());
        }
        let settings = Settings::read(object, &pod.mounts)?;
        let checked = settings.check_start(&pod.mounts);
        checked.inspect_err(|why| Self::check_failed_start(zab, pod, &settings, why))?;
        settings.check_passwords(&pod.mounts)?;
        let ensemble_id = settings.get("quorate.ensembleId").unwrap();
        let on_disk = zab
            .server(id)
            .disk
            .ensemble_id
            .get_or_insert_with(|| ensemble_id.to_owned());
        if on_disk != ensemble_id {
            return Err(format!(
                "/data belongs to ensemble {on_disk}, not to {ensemble_id}"
            ));
        }
        if id == 1 && !items(&object["spec"]["initContainers"]).is_empty() {
            zab.restore_backup(id);
        }
        let launch = Launch {
            site: self.site,
            list: settings.members(),
            is_observer: pod.is_observer,
            compares_configs: settings.get("quorate.site.secretFile").is_some(),
            migrates_to: settings.member_lines("quorate.migration.to."),
            tls: PeerTls::read(&settings, &pod.mounts)?,
        };
        zab.start(id, launch);
        zab.server(id).revision = settings.get(REVISION_KEY).map(str::to_owned);
        self.check_peer_tls(zab, id);
        self.check_peers(zab, id);
        Self::check_client_port(zab, id, &settings);
        (pod.settings, pod.refusal) = (Some(Arc::new(settings)), None);
        Ok(())
    }

    /// Updates a running pod's mounted files. Its server then applies or rejects the new settings.
    fn reload(&self, zab: &mut Zab, object: &Object, pod: &mut Pod) {
        pod.mounted_at = self.store.file_changes;
        if pod.is_old() {
            return;
        }
        Arc::make_mut(&mut pod.mounts).refresh(&self.store, object);
        let settings = Settings::read(object, &pod.mounts);
        let revision = settings
            .as_ref()
            .ok()
            .and_then(|s| s.get(REVISION_KEY))
            .map(str::to_owned);
        let applied = settings.and_then(|settings| {
            settings.check_values(&pod.mounts)?;
            settings.check_passwords(&pod.mounts)?;
            zab.reread(pod.server_id, &settings.members());
            if self.take_settings {
                zab.server(pod.server_id).revision.clone_from(&revision);
                pod.settings = Some(Arc::new(settings));
            }
            Ok(())
        });
        pod.refusal = applied.err().map(|error| RefusalPage { revision, error });
    }

    /// Whether the mounts of every running server reflect the current ConfigMaps and Secrets.
    pub(crate) fn has_delivered_files(&self) -> bool {
        self.pods
            .values()
            .all(|pod| pod.mounted_at == self.store.file_changes)
    }

    /// Updates the status of the pods. A pod becomes unready at once, and ready with the probability `percent`.
    pub(crate) fn report_pods(&mut self, zab: &mut Zab, percent: u64) {
        for (name, pod) in &mut self.pods {
            let id = pod.server_id;
            let serves =
                (zab.leader_of(id).is_some() || zab.serves_neighbour(id)) && pod.ends_at.is_none();
            let was_ready = pod.is_ready;
            pod.is_ready = serves
                && !self.mute_images.contains(&pod.image)
                && (was_ready || zab.dice.percent(percent));
            if pod.is_ready == was_ready && pod.reported.as_ref() == Some(&pod.container) {
                continue;
            }
            let is_first = pod.reported.replace(pod.container.clone()).is_none();
            self.store.change("pods", name, |object| {
                object["status"] = match is_first || pod.is_ready != was_ready {
                    true => pod.status(self.subnet, &json!(Time(clock()))),
                    false => pod.status(
                        self.subnet,
                        &object["status"]["conditions"][0]["lastTransitionTime"],
                    ),
                };
            });
        }
        self.note_observers_back(zab);
    }

    /// Removes a pod without a grace period. An observer has no persistent volume, so it loses its data.
    pub(crate) fn lose_pod(&mut self, zab: &mut Zab, name: &str) {
        self.store.remove("pods", name);
        match self.pods.remove(name) {
            Some(pod) if pod.is_observer => zab.erase(pod.server_id),
            Some(pod) => zab.stop(pod.server_id),
            None => {}
        }
    }

    /// Kills a server's process. Its kubelet will restart it.
    pub(crate) fn crash(&mut self, zab: &mut Zab, id: u8) {
        zab.stop(id);
        self.report_pods(zab, 0);
    }

    /// Takes down the node of a server, until its id is removed from `nodes_down`.
    pub(crate) fn fail_node(&mut self, zab: &mut Zab, id: u8) {
        self.nodes_down.insert(id);
        self.crash(zab, id);
    }

    pub(crate) fn pod(&self, id: u8) -> Option<&Pod> {
        self.pods.values().find(|pod| pod.server_id == id)
    }

    /// Returns the status report of a server; `None` if it does not answer.
    pub(crate) fn report(&self, zab: &Zab, id: u8) -> Option<MemberReport> {
        let pod = self
            .pod(id)
            .filter(|pod| !self.mute_images.contains(&pod.image))?;
        let revision = pod.setting(REVISION_KEY).filter(|_| self.take_settings);
        let settings = revision.map(|revision| SettingsPage {
            revision: revision.to_owned(),
            refused: pod.refusal.clone(),
            pending: Vec::new(),
        });
        Some(MemberReport {
            settings,
            leader_changes: self.leader_changes.clone(),
            ..zab.report(id)?
        })
    }
}
