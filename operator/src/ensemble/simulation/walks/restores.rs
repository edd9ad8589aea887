//! Backups of the namespace with volume snapshots, as Velero makes them, and their restores and copies.
//!
//! A restored object has no uid, status or owners. After a copy, the walk continues with the copy. The original is not
//! simulated further, because the model reports any attempt to reach it.

use std::sync::Arc;

use quorate_crd::ZkEnsembleSpec;
use serde_json::{Value, json};

use super::{Action, Walk};
use crate::ensemble::model::store::{CLAIMS, Object, RECORDED};
use crate::ensemble::model::zab::Zab;
use crate::ensemble::model::{NAME, NAMESPACE};

pub(super) const ALL: &[Action] = &[restore_missing, restore_namespace, copy];

/// The resource types that are restored first. The others follow in alphabetical order.
const PRIORITIES: [&str; 4] = [CLAIMS, "secrets", "configmaps", "pods"];

pub(super) struct Backup {
    objects: Vec<(String, Arc<Object>)>,
    volumes: Zab,
    manifest: ZkEnsembleSpec,
    is_formed: bool,
}

impl Walk {
    /// Removes and returns the stored backup of the namespace. If there is none, makes a backup for the next call and returns
    /// `None`.
    fn take_backup(&mut self) -> Option<Backup> {
        let backup = self.backup.take();
        if backup.is_none() {
            self.back_up();
        }
        backup
    }

    pub(super) fn back_up(&mut self) {
        let mut objects = self.world.cluster().store.everything();
        // Skip a backup that would lack some volumes. Restoring it would be a volume loss, which other actions cover.
        let is_doomed = objects.iter().any(|(resource, object)| {
            [CLAIMS, "zkensembles"].contains(&resource.as_str()) && object.is_terminating()
        });
        if is_doomed || !self.world.cluster().is_recorded() {
            return;
        }
        objects.retain(|(_, object)| !object.is_terminating());
        objects.sort_by_key(|(resource, _)| {
            PRIORITIES
                .iter()
                .position(|first| first == resource)
                .unwrap_or(usize::MAX)
        });
        self.world.record("the namespace is backed up");
        let volumes = self.world.zab().clone();
        self.backup = Some(Backup {
            objects,
            volumes,
            manifest: self.site().manifest.clone(),
            is_formed: self.is_formed(),
        });
    }

    /// Recreates the missing objects from `backup`, for the resource types that `includes` accepts. Controllers run meanwhile.
    fn restore(&mut self, backup: &Backup, includes: impl Fn(&str) -> bool) {
        for (resource, object) in backup
            .objects
            .iter()
            .filter(|(resource, _)| includes(resource))
        {
            let mut restored = Value::clone(object);
            restored.as_object_mut().unwrap().remove("status");
            let metadata = restored["metadata"].as_object_mut().unwrap();
            metadata.retain(|field, _| {
                field != "ownerReferences" && !RECORDED.contains(&field.as_str())
            });
            self.world.with(|cluster, _| {
                if let Some(label) = restored.pointer_mut("/metadata/labels/quorate.dev~1ensemble")
                {
                    *label = json!(cluster.name);
                }
                cluster.create_admitted(
                    resource,
                    &object.name().replace(NAME, &cluster.name),
                    restored,
                );
            });
            if self.chance(20) {
                self.world.pass(1);
            }
        }
    }

    /// Empties the namespace, and restores the servers' disks from the volume snapshots in `backup`.
    fn roll_back(&mut self, backup: &Backup) {
        self.world.resume_deposed(0);
        self.site().kill_operator();
        self.world.with(|cluster, zab| {
            cluster.clear(zab);
            zab.roll_back(&backup.volumes);
        });
        self.snapshots.clear();
        self.site().manifest = backup.manifest.clone();
    }
}

/// Restores the missing objects from the last backup, except for claims and pods.
fn restore_missing(walk: &mut Walk) {
    if let Some(backup) = walk.take_backup() {
        walk.world.record("the missing objects are restored");
        walk.restore(&backup, |resource| resource != CLAIMS && resource != "pods");
    }
}

fn restore_namespace(walk: &mut Walk) {
    if let Some(backup) = walk.take_backup() {
        walk.roll_back(&backup);
        walk.world.record("the namespace is deleted and restored");
        walk.restore(&backup, |_| true);
    }
}

/// Clones the ensemble from a backup: restores all objects or only the claims into another namespace, or the claims under
/// another name.
fn copy(walk: &mut Walk) {
    let is_original = walk
        .world
        .with(|cluster, _| cluster.namespace == NAMESPACE && cluster.name == NAME);
    let Some(backup) = walk
        .take_backup()
        .filter(|backup| is_original && backup.is_formed)
    else {
        return;
    };
    walk.roll_back(&backup);
    let (namespace, name, is_whole) = walk
        .pick([
            ("staging", NAME, true),
            ("staging", NAME, false),
            (NAMESPACE, "copy", false),
        ])
        .unwrap();
    walk.world.record(format!(
        "the backup is copied to {namespace}/{name}; with all objects: {is_whole}"
    ));
    walk.world.with(|cluster, _| {
        (cluster.namespace, cluster.name) = (namespace.to_owned(), name.to_owned())
    });
    walk.original = Some(format!("{NAMESPACE}/{NAME}"));
    walk.restore(&backup, |resource| is_whole || resource == CLAIMS);
    walk.world.cluster().provide_secrets();
    walk.site().apply();
    if walk.chance(50) {
        walk.request_clone();
    }
}
