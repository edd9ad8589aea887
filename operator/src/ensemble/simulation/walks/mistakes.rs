//! The actions of a careless administrator, who deletes, orphans, scales and edits any object at any time.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{Action, Walk, edits};
use crate::ensemble::model::cluster::USERS_SECRET;
use crate::ensemble::model::old_ensemble::OLD;
use crate::ensemble::model::settings::{FATAL_SETTING, NUMERIC_KEYS};
use crate::ensemble::model::store::{CLAIMS, merge};

pub(super) const ALL: &[Action] = &[
    delete_object,
    delete_object,
    delete_kind,
    recreate_ensemble,
    prune,
    erase_status,
    scale_set,
    edit_object,
    erase_metadata,
    change_setting,
    change_setting,
    change_users,
    spoil_password,
    toggle_pause,
    set_quota,
    mistype_size,
    edits::change_retention,
];

pub(super) const OF_MIGRATION: &[Action] = &[
    change_stage,
    change_stage,
    upgrade_old_chart,
    delete_old_set,
    recreate_ensemble,
];

/// Picks a resource type, and returns it with the names of its objects.
fn any_kind(walk: &mut Walk) -> (String, Vec<String>) {
    let all = walk.world.cluster().store.everything();
    let kinds: BTreeSet<&String> = all.iter().map(|(resource, _)| resource).collect();
    let kind = walk.pick(kinds).cloned().unwrap_or_default();
    let objects = all.iter().filter(|(resource, _)| *resource == kind);
    let names = objects
        .map(|(_, object)| object.name().to_owned())
        .collect();
    (kind, names)
}

fn any_object(walk: &mut Walk) -> Option<(String, String)> {
    let (resource, names) = any_kind(walk);
    Some((resource, walk.pick(names)?))
}

pub(super) fn delete(walk: &mut Walk, resource: &str, name: &str) {
    let policy = walk
        .pick(["Background", "Background", "Foreground", "Orphan"])
        .unwrap();
    if walk.world.cluster().delete_as_user(resource, name, policy) {
        walk.world
            .record(format!("the user deletes {resource} {name} ({policy})"));
    }
}

pub(super) fn patch(walk: &Walk, resource: &str, name: &str, patch: &Value) {
    if walk.world.cluster().store.get(resource, name).is_some() {
        walk.world
            .record(format!("the user patches {resource} {name}: {patch}"));
        walk.world
            .cluster()
            .store
            .change(resource, name, |object| merge(object, patch));
    }
}

fn delete_object(walk: &mut Walk) {
    if let Some((resource, name)) = any_object(walk) {
        delete(walk, &resource, &name);
    }
}

fn delete_kind(walk: &mut Walk) {
    let (resource, names) = any_kind(walk);
    for name in names {
        delete(walk, &resource, &name);
    }
}

/// Deletes the `ZkEnsemble`, and applies it again before or after the garbage collector has finished.
fn recreate_ensemble(walk: &mut Walk) {
    let name = walk.world.cluster().name.clone();
    delete(walk, "zkensembles", &name);
    for _ in 0..walk.world.dice.below(8) {
        walk.world.pass(3);
    }
    walk.edit(&json!({}));
}

/// Deletes the objects with the ensemble's label, except for claims and pods, as a GitOps tool may.
fn prune(walk: &mut Walk) {
    let all = walk.world.cluster().store.everything();
    for (resource, object) in all {
        if resource != CLAIMS
            && resource != "pods"
            && object["metadata"]["labels"]["quorate.dev/ensemble"].is_string()
        {
            delete(walk, &resource, object.name());
        }
    }
    if walk.chance(50) {
        recreate_ensemble(walk);
    }
}

fn erase_status(walk: &mut Walk) {
    let name = walk.world.cluster().name.clone();
    patch(walk, "zkensembles", &name, &json!({"status": null}));
}

pub(super) fn scale_set(walk: &mut Walk) {
    let sets = walk.world.cluster().store.list("statefulsets");
    if let Some(set) = walk.pick(sets) {
        let replicas = walk.pick(0..6);
        patch(
            walk,
            "statefulsets",
            set.name(),
            &json!({"spec": {"replicas": replicas}}),
        );
    }
}

/// Edits the content of one of the operator's objects.
fn edit_object(walk: &mut Walk) {
    let mut all = walk.world.cluster().store.everything();
    all.retain(|(resource, object)| {
        ![CLAIMS, "pods"].contains(&resource.as_str())
            && object["metadata"]["labels"]["quorate.dev/ensemble"].is_string()
    });
    let Some((resource, object)) = walk.pick(all) else {
        return;
    };
    walk.world
        .record(format!("the user edits {resource} {}", object.name()));
    let mut cluster = walk.world.cluster();
    cluster.broken_images.insert("mistyped".to_owned());
    cluster
        .store
        .change(&resource, object.name(), |object| match resource.as_str() {
            "statefulsets" => {
                object["spec"]["template"]["spec"]["containers"][0]["image"] = json!("mistyped")
            }
            "configmaps" => {
                for file in object["data"].as_object_mut().unwrap().values_mut() {
                    *file = json!(format!(
                        "{}tickTime=2s\neditedByHand=true\n",
                        file.as_str().unwrap()
                    ));
                }
            }
            "secrets" => object["data"] = json!({}),
            "endpointslices" => object["endpoints"] = json!([]),
            _ => object["spec"]["selector"] = json!({}),
        });
}

fn erase_metadata(walk: &mut Walk) {
    let Some((resource, name)) = any_object(walk) else {
        return;
    };
    let field = walk
        .pick(["labels", "annotations", "ownerReferences"])
        .unwrap();
    match (resource.as_str(), field) {
        // Keep the labels of pods: the simulated StatefulSet controller does not release a pod that stops matching its
        // selector.
        ("pods", "labels") => return,
        (CLAIMS, "annotations") => walk.dead_ends.push("VolumesUnclear"),
        (_, "labels") => walk.dead_ends.push("NameTaken"),
        _ => {}
    }
    patch(walk, &resource, &name, &json!({"metadata": {field: null}}));
}

/// Sets a `zoo.cfg` key to a valid value, a malformed value or a value that crashes servers, or else reverts all settings.
fn change_setting(walk: &mut Walk) {
    let key = walk.pick(NUMERIC_KEYS).unwrap();
    let good = if key == "maxSessionTimeout" {
        "60000"
    } else {
        "3000"
    };
    let config = walk.pick([
        json!({key: good}),
        json!({key: "60s"}),
        json!({FATAL_SETTING.0: FATAL_SETTING.1}),
        Value::Null,
    ]);
    walk.edit(&json!({"config": config}));
}

fn change_users(walk: &mut Walk) {
    let secret = walk.pick([Some(USERS_SECRET), Some("missing-quorate-files"), None]);
    walk.edit(&json!({"auth": {"usersSecretName": secret}}));
}

fn spoil_password(walk: &mut Walk) {
    let password = walk.chance(70).then_some("");
    patch(
        walk,
        "secrets",
        USERS_SECRET,
        &json!({"data": {"app": password}}),
    );
}

fn toggle_pause(walk: &mut Walk) {
    let paused = walk.chance(70);
    walk.edit(&json!({"updates": {"paused": paused}}));
}

/// Sets the namespace's resource quota for pods and storage to just below, at or just above the current usage.
fn set_quota(walk: &mut Walk) {
    let usage = walk.world.cluster().usage();
    let limits = usage.map(|used| (used + walk.world.dice.below(3)).saturating_sub(1));
    walk.world.record(format!(
        "the quota for pods and GiB is {limits:?}, the usage {usage:?}"
    ));
    walk.world.cluster().set_quota(limits);
}

/// Sets the volume size to a huge value, as a typo would, or corrects such a size.
fn mistype_size(walk: &mut Walk) {
    let size = walk.pick(["2048Gi", "2Gi"]);
    walk.edit(&json!({"voters": {"storage": {"size": size}}}));
}

fn change_stage(walk: &mut Walk) {
    if walk.is_migrating() {
        let stage = walk.pick(["Follow", "Switch", "Finish"]);
        walk.edit(&json!({"migration": {"stage": stage}}));
    }
}

fn upgrade_old_chart(walk: &mut Walk) {
    walk.world.record("the user upgrades the old chart");
    walk.world.cluster().apply_old_chart();
}

fn delete_old_set(walk: &mut Walk) {
    delete(walk, "statefulsets", OLD);
}
