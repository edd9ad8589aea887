//! The safety invariants of a cluster, checked on the operator's writes and on their consequences.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::cluster::Cluster;
use super::kubelet::Pod;
use super::old_ensemble::OLD;
use super::sets::{ordinals, split_ordinal};
use super::settings::Settings;
use super::store::{CLAIMS, Object, items, text};
use super::tap;
use super::volumes::{gib, requested_gib, voter_of};
use super::zab::{Kind, Launch, OLD_BASE, Zab};
use crate::calls::ApiCall;
use crate::ensemble::membership::VOTER_ID_MAX;
use crate::ensemble::plan::{RestartReason, Step};
use crate::members::ConfigVersion;

/// The past events that the invariant checks need to remember.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checks {
    /// The uids of the claims that the user has deleted, and of the `ZkEnsemble`s deleted together with their volumes.
    given_up: BTreeSet<String>,
    /// The uids of the PersistentVolumeClaims that `check_claim_deletion` has seen, so that it checks each deletion only once.
    checked: BTreeSet<String>,
    /// The uids of the pods that the migration's admission policy could not check, because they were created before the operator
    /// had written the status that the policy reads.
    pub(super) unguarded_pods: BTreeSet<String>,
    /// The observers that the operator has restarted and that are not ready again. Maps the pod name to the old pod's uid and to
    /// the desired number of observers at the time.
    observers_away: BTreeMap<String, (String, usize)>,
    /// The instance ids of the server processes that have received a bootstrap request.
    bootstrapped: BTreeSet<String>,
    /// The number of changes that operators have made to anything but the status and their Lease.
    pub(crate) changes_by_operators: u64,
}

impl Checks {
    pub(super) fn note_user_deletion(&mut self, resource: &str, object: &Object, policy: &str) {
        let deletes = object["spec"]["volumes"]["whenDeleted"] == "Delete";
        if resource == CLAIMS || (deletes && policy != "Orphan") {
            self.given_up.insert(object.uid().to_owned());
        }
    }
}

impl Cluster {
    /// Checks that a restart Event has the restarted pod as its `related` object. Otherwise the restarts of different
    /// pods would count as repeats of one Event.
    pub(super) fn check_event(zab: &mut Zab, event: &Value) {
        let (note, pod) = (
            text(event, "/note"),
            event["related"]["name"].as_str().unwrap_or("no pod"),
        );
        zab.journal.record(format!("event: {note}"));
        if note.starts_with("restarting ") && !note.contains(pod) {
            zab.journal
                .fail(format!("an event about {pod} says: {note}"));
        }
    }

    /// Checks that the operator `caller` holds the leader election Lease when it performs the disruptive `action`.
    fn check_lease(&self, zab: &mut Zab, caller: &str, action: &str) {
        zab.journal.record(format!("{caller} {action}"));
        if caller != self.holder() {
            zab.journal.fail(format!(
                "{caller} {action}, and the Lease is with {:?}",
                self.holder()
            ));
        }
    }

    /// Checks that a server is bootstrapped only once, and before the first election. A reconcile that the test has paused is
    /// exempt, because it acts on a stale observation.
    pub(super) fn check_bootstrap(
        &mut self,
        zab: &mut Zab,
        caller: &str,
        id: u8,
        instance_id: &str,
    ) {
        self.check_lease(zab, caller, &format!("bootstraps {id}"));
        let is_repeated = !self.checks.bootstrapped.insert(instance_id.to_owned());
        if (is_repeated || zab.is_founded) && !tap::was_paused() {
            zab.journal.fail(format!(
                "server {id} is bootstrapped twice, or after the first election"
            ));
        }
    }

    pub(super) fn check_delete_request(
        &self,
        zab: &mut Zab,
        caller: &str,
        target: &ApiCall,
        options: &Value,
    ) {
        let (resource, name) = (&target.resource, target.name.as_deref().unwrap());
        let action = format!("deletes {resource} {name}");
        self.check_lease(zab, caller, &action);
        if options["preconditions"]["uid"].is_null() {
            zab.journal
                .fail(format!("{caller} {action} without its uid"));
        }
        if resource == "statefulsets"
            && name == self.voter_set()
            && options["propagationPolicy"] != "Orphan"
        {
            zab.journal.fail(format!("{caller} {action} with its pods"));
        }
    }

    /// Checks the invariants after an operator's successful write or deletion of an API object.
    pub(super) fn check_write(
        &mut self,
        zab: &mut Zab,
        resource: &str,
        before: Option<&Object>,
        after: &Object,
    ) {
        if resource == "leases" || before.is_some_and(|before| std::ptr::eq(before, after)) {
            return;
        }
        // These two annotations only make a controller or a kubelet retry, so setting them does not count as a change.
        let differs = |key: &str| {
            before.is_some_and(|before| {
                before["metadata"]["annotations"][key] != after["metadata"]["annotations"][key]
            })
        };
        let is_nudge = differs("quorate.dev/retried-at") || differs("quorate.dev/config-refresh");
        self.checks.changes_by_operators += u64::from(resource != "zkensembles" && !is_nudge);
        let is_deletion =
            after.is_terminating() && before.is_some_and(|before| !before.is_terminating());
        match (resource, before) {
            ("zkensembles", Some(before)) => {
                self.check_status(zab, &before["status"], &after["status"])
            }
            ("statefulsets", _) if !is_deletion => self.check_set(zab, before, after),
            ("statefulsets", _) => self.check_backup_set_deletion(zab, after),
            ("pods", _) if is_deletion => self.check_restart(zab, after),
            (CLAIMS, _) if is_deletion => {
                self.check_claim_deletion(zab, after);
                // A claim that was never bound has no data.
                if !after["status"].is_null() {
                    self.check_copy_remains(zab);
                    let id = voter_of(after.name()).filter(|id| zab.is_needed(*id));
                    if let Some(id) = id {
                        let step = format!("the volume of voter {id} is deleted");
                        zab.check_keeps_up(&zab.config(), &[id].into(), &step);
                    }
                }
            }
            (CLAIMS, _) if requested_gib(after) < gib(text(after, "/status/capacity/storage")) => {
                zab.journal.fail(format!("{} shrinks", after.name()));
            }
            _ => {}
        }
    }

    /// Checks a status update: a completed bootstrap must stay complete, the config version must not decrease, and a single-cluster
    /// ensemble may be recovered by force only if no quorum has its data.
    fn check_status(&self, zab: &mut Zab, before: &Value, after: &Value) {
        if summary(before) != summary(after) {
            zab.journal
                .record(format!("status {}: {}", self.site, summary(after)));
        }
        let is_formed = |status: &Value| status["formation"]["complete"] == true;
        let version = |status| ConfigVersion::parse(text(status, "/membership/version"));
        if (is_formed(before) && !is_formed(after)) || version(after) < version(before) {
            zab.journal.fail(format!("the status goes back to {after}"));
        }
        if is_formed(before) && after["recovery"]["config"] != before["recovery"]["config"] {
            match self.ensemble()["spec"]["site"].is_null() {
                true => zab.note_recovery(split_ordinal(text(after, "/recovery/from")).1 + 1),
                false => zab.is_forced = true,
            }
        }
    }

    /// Checks that an update of a StatefulSet neither changes its immutable claim templates nor scales away a voter's pod.
    fn check_set(&self, zab: &mut Zab, before: Option<&Object>, after: &Object) {
        let (name, kept) = (after.name(), ordinals(after));
        if before.is_some_and(|before| {
            before["spec"]["volumeClaimTemplates"] != after["spec"]["volumeClaimTemplates"]
        }) {
            zab.journal
                .fail(format!("the claim templates of {name} change"));
        }
        let is_stop = kept.is_empty()
            && tap::planned().map_or_else(
                || self.ensemble()["spec"]["stopped"] == true,
                |p| p.ensemble.stopped,
            );
        let dropped = before.into_iter().flat_map(|before| ordinals(before));
        for id in dropped
            .filter(|ordinal| !kept.contains(ordinal))
            .map(|ordinal| ordinal + 1)
        {
            zab.journal
                .record(format!("the operator drops {name}-{}", id - 1));
            if name == OLD {
                zab.note_stop(OLD_BASE + id);
            } else if name == self.voter_set()
                && self.is_recorded()
                && zab.is_needed(id)
                && !is_stop
            {
                zab.journal
                    .fail(format!("the pod of voter {id} is scaled away"));
            }
        }
    }

    /// Checks that the backup pod loses a bound volume only with `spec.backup`, or for a requested change of class.
    fn check_backup_set_deletion(&self, zab: &mut Zab, set: &Object) {
        let (pod, _) = self.backup_pod();
        let claim = self.store.object(CLAIMS, &format!("data-{pod}"));
        let is_bound =
            claim.is_some_and(|claim| !claim["status"].is_null() && !claim.is_terminating());
        let is_wanted = tap::planned().is_some_and(|planned| {
            let policy = planned.ensemble.volumes.when_class_changed;
            planned.ensemble.backup.is_some() && policy != Some(quorate_crd::Retention::Delete)
        });
        if set.name() == split_ordinal(&pod).0 && is_bound && is_wanted && !tap::was_paused() {
            zab.journal.fail(format!(
                "{pod} loses its volume, which leaves a gap in the backup"
            ));
        }
    }

    /// Whether an operator has accepted the `ZkEnsemble` and written `status.formation`.
    pub(crate) fn is_recorded(&self) -> bool {
        !self.ensemble()["status"]["formation"].is_null()
    }

    /// Checks that the operator's restarts take down at most one voter at a time, and at most a quarter of the observers.
    fn check_restart(&mut self, zab: &mut Zab, object: &Object) {
        let (Some(pod), planned) = (self.pods.get(object.name()), tap::planned()) else {
            return;
        };
        let step = planned
            .as_ref()
            .and_then(|planned| planned.plan.step.as_ref());
        // Restarts after a forced recovery are exempt from the one-voter limit: they only move servers off the abandoned config.
        if !(zab.is_forced
            && matches!(
                step,
                Some(Step::Restart {
                    reason: RestartReason::Recovering,
                    ..
                })
            ))
        {
            zab.note_stop(pod.server_id);
        }
        if pod.server_id <= VOTER_ID_MAX || !pod.is_ready || zab.leader_of(pod.server_id).is_none()
        {
            return;
        }
        // The observer in the backup pod serves no clients, so its restart does not count.
        if object.name() == self.backup_pod().0 {
            return;
        }
        let groups = planned
            .iter()
            .flat_map(|planned| &planned.ensemble.observers.groups);
        let wanted = self
            .wanted("observers")
            .max(groups.map(|group| usize::from(group.replicas)).sum());
        let entry = (pod.uid.clone(), wanted);
        self.note_observers_back(zab);
        let away = &mut self.checks.observers_away;
        away.insert(object.name().to_owned(), entry);
        if away
            .values()
            .all(|(_, wanted)| away.len() > (wanted / 4).max(1))
        {
            zab.journal
                .fail(format!("the observers {:?} are away at once", away.keys()));
        }
    }

    /// Removes the observers that are ready again, or were scaled away, from the set of observers that are restarting.
    pub(super) fn note_observers_back(&mut self, zab: &Zab) {
        self.checks.observers_away.retain(|name, (uid, _)| {
            let (set, ordinal) = split_ordinal(name);
            let is_wanted = self
                .store
                .get("statefulsets", set)
                .is_some_and(|set| ordinals(set).contains(&ordinal));
            let is_back = self
                .pods
                .get(name)
                .is_some_and(|pod| pod.is_ready && pod.uid != *uid);
            is_wanted && !is_back && !zab.leaders().is_empty()
        });
    }

    /// Checks that a voter's claim is deleted only by the user, or as a retention policy in `spec.volumes` allows.
    pub(super) fn check_claim_deletion(&mut self, zab: &mut Zab, claim: &Object) {
        let id =
            voter_of(claim.name()).filter(|_| self.checks.checked.insert(claim.uid().to_owned()));
        let Some(id) = id else { return };
        let mut uids = claim
            .owners()
            .iter()
            .map(|owner| text(owner, "/uid"))
            .chain([claim.uid()]);
        let is_given_up = uids.any(|uid| self.checks.given_up.contains(uid));
        let deletes_removed = tap::planned().map_or_else(
            || self.ensemble()["spec"]["volumes"]["whenScaled"] == "Delete",
            |planned| planned.ensemble.volumes.when_scaled == quorate_crd::Retention::Delete,
        );
        let spec = &self.ensemble()["spec"];
        let class = spec["voters"]["storage"]["storageClassName"].as_str();
        let is_misplaced = class.is_some_and(|class| claim["spec"]["storageClassName"] != class)
            && (claim["status"].is_null()
                || (spec["volumes"]["whenClassChanged"] == "Delete" && zab.may_lose(id)));
        // A reconcile that the test has paused acts on an outdated spec. Also accept the deletion if that spec asked to replace
        // claims of this StorageClass.
        let was_misplaced = tap::was_paused()
            && tap::planned().is_some_and(|planned| {
                let class = claim["spec"]["storageClassName"]
                    .as_str()
                    .map(str::to_owned);
                planned.ensemble.storage.excludes_class(class.as_ref())
                    && planned.ensemble.volumes.when_class_changed
                        == Some(quorate_crd::Retention::Delete)
            });
        if !is_given_up
            && !is_misplaced
            && !was_misplaced
            && (!deletes_removed || zab.is_needed(id))
        {
            zab.journal.fail(format!(
                "{} is deleted, although the user did not ask for that",
                claim.name()
            ));
        }
    }

    /// Checks, after the operator has deleted a claim, that at least one voter still has a claim that is not being deleted.
    fn check_copy_remains(&self, zab: &mut Zab) {
        let is_sound = |id: &u8| {
            self.store
                .object(CLAIMS, &self.claim_of(*id))
                .is_some_and(|claim| !claim.is_terminating())
        };
        if !tap::was_paused() && !zab.config().voters.iter().any(is_sound) {
            zab.journal.fail(
                "the operator deletes a volume although the voters' own are being deleted"
                    .to_owned(),
            );
        }
    }

    /// Suspends the durability checks if the loss of the volume of server `id` is more than the ensemble can tolerate.
    pub(super) fn note_volume_loss(&self, zab: &mut Zab, id: u8) {
        if (zab.config().voters.contains(&id) || zab.is_reconfiguring()) && !zab.may_lose(id) {
            zab.journal
                .record(format!("{} has lost too many volumes", self.name));
            zab.is_forced = true;
        }
    }

    /// Reports a violation if a server that has run before fails to start because of a `zoo.cfg` from the operator. Files that were
    /// edited by hand are exempt.
    pub(super) fn check_failed_start(zab: &mut Zab, pod: &Pod, settings: &Settings, why: &str) {
        if pod.settings.is_some() && settings.get("editedByHand").is_none() {
            zab.journal.fail(format!(
                "a bad change has reached server {} without a rollout: {why}",
                pod.server_id
            ));
        }
    }

    /// Checks that a starting server has a client port, in its `zoo.cfg` or in the member lines.
    pub(super) fn check_client_port(zab: &mut Zab, id: u8, settings: &Settings) {
        let config = &zab.servers[&id].disk.config;
        let lacks_port = config.line_of(id).is_some_and(|l| !l.has_client_port());
        if lacks_port && settings.get("clientPort").is_none() {
            zab.journal
                .fail(format!("server {id} starts without a client port"));
        }
    }

    /// Checks that a server that starts can connect to all that serve beside those of its site, and that observers and
    /// voters admit each other. Apache servers count only while they are members.
    pub(super) fn check_peer_tls(&self, zab: &mut Zab, id: u8) {
        let leaders = self
            .pods
            .values()
            .filter_map(|pod| zab.leader_of(pod.server_id));
        let leaders = BTreeSet::from_iter(leaders);
        let serving = zab.servers.iter().filter(|(other, server)| {
            let leader = zab
                .leader_of(**other)
                .filter(|leader| leaders.contains(leader));
            let is_member = |leader| {
                zab.servers[&leader]
                    .disk
                    .config
                    .line_of(**other % OLD_BASE)
                    .is_some()
            };
            leader.is_some_and(|leader| server.kind == Kind::Quorate || is_member(leader))
        });
        let mut serving = serving.map(|(other, server)| (other, &server.launch));
        let own = &zab.servers[&id].launch;
        // A new site learns the phase of the others only after its pods have been created.
        if own.compares_configs && !own.is_observer && zab.servers[&id].disk.epoch == 0 {
            return;
        }
        let refuses = |a: &Launch, b: &Launch| {
            a.site == b.site && !a.is_observer && b.is_observer && !a.tls.admits(&b.tls)
        };
        let conflict = serving.find(|(_, other)| {
            !own.tls.connects_to(&other.tls) || refuses(own, other) || refuses(other, own)
        });
        if let Some((other, theirs)) = conflict {
            let (own, theirs) = (&own.tls, &theirs.tls);
            let why = format!("server {id} with {own:?} cannot connect to {other} with {theirs:?}");
            zab.journal.fail(why);
        }
    }

    /// Checks that a server's config names no pod of another ensemble, as the config on a copied volume could.
    pub(super) fn check_peers(&self, zab: &mut Zab, id: u8) {
        let domain = |service: &str| format!(".{service}.{}.svc.cluster.local", self.namespace);
        let own = [
            domain(&format!("{}-peers", self.name)),
            domain(OLD),
            ".example".to_owned(),
            "0.0.0.0".to_owned(),
        ];
        let mut hosts = zab.servers[&id]
            .disk
            .config
            .server_lines()
            .map(|line| line.host());
        if let Some(host) = hosts.find(|host| !own.iter().any(|domain| host.ends_with(domain))) {
            zab.journal.fail(format!(
                "server {id} of a copy dials the original at {host}"
            ));
        }
    }
}

/// Summarizes a `ZkEnsemble` status in one line, for the simulation's event log.
fn summary(status: &Value) -> String {
    let conditions = items(&status["conditions"]).iter();
    let shown = conditions.filter(|c| c["type"] == "Ready" || c["type"] == "Degraded");
    let reasons: Vec<&str> = shown.map(|condition| text(condition, "/reason")).collect();
    format!(
        "{}, voters {}, moved {}",
        reasons.join("/"),
        status["membership"]["voters"],
        status["migration"]["moved"]
    )
}
