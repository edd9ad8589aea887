//! The final phase of a random walk: the user undoes the mistakes, applies the remedies that the status names, and waits for
//! convergence.

use quorate_crd::recovery_request::{RECOVER_ANNOTATION, Request, abandoned_at};
use quorate_crd::{CLONE_ANNOTATION, RESTARTED_AT_ANNOTATION};
use serde_json::{Value, json};

use super::Walk;
use crate::ensemble::model::clock;
use crate::ensemble::model::cluster::{Cluster, USERS_SECRET};
use crate::ensemble::model::kubelet::{Container, Pod};
use crate::ensemble::model::old_ensemble::OLD;
use crate::ensemble::model::settings::FATAL_SETTING;
use crate::ensemble::model::store::{CLAIMS, merge, text};
use crate::ensemble::model::zab::Zab;
use crate::ensemble::observe::ENSEMBLE_ID_ANNOTATION;

/// Maximum number of fault-free rounds within which the ensemble must converge.
const ROUNDS_MAX: u32 = 100;

/// Number of rounds without any action of the operator after which the user gives up.
const IDLE_ROUNDS_MAX: u32 = 12;

/// Requests a forced recovery from the voter with the newest history. Abandons only unreachable voters that have no data, and
/// non-voting servers whose history is newer.
pub(super) fn request_recovery(walk: &mut Walk) {
    let request = walk.world.with(|cluster, zab| {
        let with_data = zab.voters_with_data();
        let best = with_data
            .iter()
            .max_by_key(|id| zab.servers[id].disk.history())?;
        let voters = zab.config().voters.into_iter();
        let abandoned =
            voters.filter(|id| cluster.report(zab, *id).is_none() && !with_data.contains(id));
        let newer = cluster.pods.iter().filter_map(|(name, pod)| {
            cluster.report(zab, pod.server_id)?;
            let disk = &zab.servers[&pod.server_id].disk;
            let is_newer = disk.is_whole && disk.history() > zab.servers[best].disk.history();
            is_newer.then(|| abandoned_at(name, disk.zxid()))
        });
        Some(Request {
            from: cluster.pod_of(*best),
            zxid: zab.servers[best].disk.zxid(),
            abandoned: abandoned
                .map(|id| cluster.pod_of(id))
                .chain(newer)
                .collect(),
            at: clock().as_second().to_string(),
        })
    });
    if let Some(request) = request {
        walk.site()
            .annotate(RECOVER_ANNOTATION, request.to_string());
    }
}

/// Annotates the claims with the id of the ensemble whose data is on the disks.
fn identify_volumes(cluster: &mut Cluster, zab: &mut Zab) {
    let id = zab
        .servers
        .values()
        .find_map(|server| server.disk.ensemble_id.as_ref());
    zab.journal
        .record(format!("the user annotates the claims with {id:?}"));
    for (claim, id) in cluster.store.list(CLAIMS).iter().zip(id.iter().cycle()) {
        cluster.store.change(CLAIMS, claim.name(), |claim| {
            claim["metadata"]["annotations"][ENSEMBLE_ID_ANNOTATION] = json!(id)
        });
    }
}

/// Repairs servers that exit because their unannotated volume belongs to an earlier ensemble. Deletes the volume if it has no
/// unique data, and otherwise sets `status.ensembleId` to the id on that volume.
fn resolve_foreign_volumes(cluster: &mut Cluster, zab: &mut Zab) {
    for (name, pod) in cluster.pods.clone() {
        if !matches!(&pod.container, Container::Exited(why) if why.contains("belongs to ensemble"))
        {
            continue;
        }
        let disk = zab.server(pod.server_id).disk.clone();
        let is_annotated = |claim: &Value| {
            claim["metadata"]["annotations"][ENSEMBLE_ID_ANNOTATION] == json!(disk.ensemble_id)
        };
        let only_follows =
            cluster.old_pod_count() == 3 && !disk.has_moved_vote && disk.config.version.0 == 0;
        let is_unknown = !cluster.store.all(CLAIMS).any(is_annotated);
        let is_spare = !zab.leaders().is_empty() && !zab.config().voters.contains(&pod.server_id);
        if disk.epoch == 0 || is_spare || (only_follows && is_unknown) {
            zab.journal
                .record(format!("the user deletes {name} with its claim"));
            cluster.lose_volume(zab, pod.server_id);
        } else if is_unknown {
            zab.journal
                .record(format!("the user continues with the ensemble id of {name}"));
            cluster
                .store
                .change("zkensembles", &cluster.name, |object| {
                    object["status"]["ensembleId"] = json!(disk.ensemble_id)
                });
        }
    }
}

/// Deletes the empty volumes that block the bootstrap of an ensemble from its backup.
fn clear_way_for_backup(cluster: &mut Cluster, zab: &mut Zab) {
    let message = text(cluster.condition("Ready"), "/message");
    if message.contains("delete these claims to begin with the backup") && !zab.is_founded {
        zab.journal
            .record("the user deletes the earlier claims, as advised");
        (2..=9).for_each(|id| cluster.lose_volume(zab, id));
    }
}

/// Removes the annotation that asks to clone another ensemble's volumes, if the status advises that and no voter has data. The
/// ensemble then starts empty.
fn give_up_clone(cluster: &mut Cluster, zab: &mut Zab) {
    let message = text(cluster.condition("Degraded"), "/message");
    if message.contains("to start empty") && zab.voters_with_data().is_empty() {
        zab.journal
            .record("the user withdraws the request for a clone, as advised");
        cluster
            .store
            .change("zkensembles", &cluster.name, |object| {
                merge(
                    object,
                    &json!({"metadata": {"annotations": {CLONE_ANNOTATION: null}}}),
                )
            });
    }
}

/// Runs the `kubectl delete pod` that the condition `Degraded` suggests, if any.
fn delete_named_pods(cluster: &mut Cluster, zab: &mut Zab) {
    let message = text(cluster.condition("Degraded"), "/message").to_owned();
    let (_, arguments) = message
        .split_once("kubectl delete pod ")
        .unwrap_or_default();
    for pod in arguments
        .split_whitespace()
        .take_while(|word| *word != "-n")
    {
        zab.journal
            .record(format!("the user deletes {pod}, as advised"));
        cluster.delete_as_user("pods", pod, "Background");
    }
}

/// Whether recovery is impossible: too few voters have data and can start, and the user has deleted the claim of the voter
/// with the newest history.
fn is_survivor_deleted(cluster: &mut Cluster, zab: &mut Zab) -> bool {
    let with_data = zab.voters_with_data();
    let survivor = with_data
        .iter()
        .max_by_key(|id| zab.servers[id].disk.history());
    let claim = survivor.and_then(|id| cluster.store.object(CLAIMS, &cluster.claim_of(*id)));
    // A pod with a broken image can start only if it is recreated. If its claim is terminating, deleting the pod destroys its
    // data.
    let is_stuck = |id: &u8| {
        let claim = cluster.store.object(CLAIMS, &cluster.claim_of(*id));
        let is_broken = |pod: &Pod| cluster.broken_images.contains(&pod.image);
        claim.is_some_and(|claim| claim.is_terminating()) && cluster.pod(*id).is_some_and(is_broken)
    };
    let usable = with_data.iter().filter(|id| !is_stuck(id)).count();
    usable < zab.config().quorum() && claim.is_some_and(|claim| claim.is_terminating())
}

impl Walk {
    pub(super) fn is_formed(&self) -> bool {
        self.world.cluster().ensemble()["status"]["formation"]["complete"] == true
    }

    pub(super) fn request_clone(&mut self) {
        if let Some(original) = self.original.clone() {
            self.site().annotate(CLONE_ANNOTATION, original);
        }
    }

    /// Repairs the machines and the user's own objects. The operator's objects stay as they are.
    fn end_faults(&mut self) {
        self.world.resume_deposed(0);
        self.world.record("the faults end");
        self.world.with(|cluster, zab| {
            cluster.nodes_down.clear();
            zab.speed_up();
            cluster.store.remove("resourcequotas", "quota");
        });
        self.site().correct_image();
        let manifest = &mut self.site().manifest;
        (manifest.suspend, manifest.stopped, manifest.updates) = (false, false, None);
        manifest
            .config
            .retain(|key, value| key != FATAL_SETTING.0 && value.parse::<u32>().is_ok());
        if let Some(auth) = &mut manifest.auth {
            auth.users_secret_name.take_if(|name| name != USERS_SECRET);
        }
        if self.has_migration() {
            self.edit(&json!({"migration": {"stage": "Finish"}}));
        }
    }

    fn degraded_reason(&self) -> String {
        text(self.world.cluster().condition("Degraded"), "/reason").to_owned()
    }

    /// Applies the manual remedies that the operator never takes by itself.
    fn follow_remedies(&mut self, is_stalled: bool) {
        // Recreate the user's objects in each round, because an earlier deletion may only just have completed.
        self.world.cluster().provide_secrets();
        self.site().apply();
        if self.is_formed()
            && self
                .world
                .with(|_, zab| zab.voters_with_data().len() < zab.config().quorum())
        {
            request_recovery(self);
        }

        if is_stalled {
            self.world.with(resolve_foreign_volumes);
            self.world.with(clear_way_for_backup);
        }
        match self.degraded_reason().as_str() {
            "VolumesUnclear" if is_stalled => {
                self.world.with(identify_volumes);
                self.world.with(give_up_clone);
            }
            "OldServerRunning" | "EarlierEnsembleLeaving" if is_stalled => {
                self.world.with(delete_named_pods)
            }
            "HistoryConflict" => self.world.zab().accept_losses(),
            "VolumesCannotMove" => self.edit(&json!({"voters": {"replicas": 3}})),
            "VolumesCopied" => self.request_clone(),
            "VolumesDeleted" if is_stalled => {
                let replicas = self.site().manifest.voters.replicas.max(3);
                self.edit(&json!({"voters": {"replicas": replicas}}));
                if self.world.voters().len() >= 3 {
                    self.site()
                        .annotate(RESTARTED_AT_ANNOTATION, clock().to_string());
                }
            }
            _ => {}
        }
        if is_stalled && self.is_migrating() {
            self.world.record("the user repairs the old installation");
            self.world.with(|cluster, _| {
                cluster.apply_old_chart();
                cluster.authorize_migration();
            });
        }
    }

    /// Whether the user has destroyed data or records without which no operator could repair the ensemble.
    fn is_beyond_repair(&self) -> bool {
        let (is_forced, is_founded) = self.world.with(|_, zab| (zab.is_forced, zab.is_founded));
        is_forced
            || self.world.with(is_survivor_deleted)
            || (self.is_formed() && !is_founded)
            || self.dead_ends.contains(&self.degraded_reason().as_str())
    }

    /// Ends the faults, and waits until the ensemble has converged.
    pub(super) fn settle(&mut self) -> Result<(), String> {
        self.end_faults();
        let (mut was_converged, mut idle_rounds) = (false, 0);
        for _ in 0..ROUNDS_MAX {
            let changes = self.world.cluster().checks.changes_by_operators;
            self.follow_remedies(idle_rounds == 3);
            // Advance the clock faster while the operator is idle, because it may be waiting for a timeout.
            self.world.wait(i64::from(idle_rounds) * 10);
            self.round();
            let has_acted = self.world.cluster().checks.changes_by_operators != changes;
            idle_rounds = if has_acted { 0 } else { idle_rounds + 1 };
            self.world.check()?;
            let is_converged = self.world.with(|cluster, zab| cluster.is_converged(zab));
            if std::mem::replace(&mut was_converged, is_converged) && is_converged {
                return self.check_end_state();
            }
            if idle_rounds == IDLE_ROUNDS_MAX {
                break;
            }
        }
        if self.is_beyond_repair() {
            return Ok(());
        }
        Err(format!(
            "the ensemble does not converge: {}",
            text(self.world.cluster().condition("Ready"), "/reason")
        ))
    }

    /// Checks that the old servers of a migration are denied admission, and that their DNS names route to the new servers.
    fn check_end_state(&self) -> Result<(), String> {
        if !self.has_migration() || self.original.is_some() {
            return Ok(());
        }
        self.world.with(|cluster, zab| {
            if (0..3).any(|ordinal| {
                cluster
                    .check_admission_policy(&format!("{OLD}-{ordinal}"))
                    .is_ok()
            }) {
                return Err("the admission policy admits the old servers".to_owned());
            }
            let was_deleted = zab.journal.count(&["the user deletes services", OLD]) > 0;
            match was_deleted || cluster.old_endpoints(OLD) > Some(0) {
                true => Ok(()),
                false => Err("the old Service has no endpoints".to_owned()),
            }
        })
    }
}
