//! The ordinary spec changes that a random walk can make.

use serde_json::json;

use super::{Action, Walk};

pub(super) const ALL: &[Action] = &[
    scale_voters,
    scale_voters,
    change_image,
    change_image,
    scale_observers,
    grow_volumes,
    toggle_suspend,
    toggle_stop,
    change_class,
    change_peer_tls,
];

const ZONES: [&str; 3] = ["a", "b", "c"];

pub(super) fn scale_voters(walk: &mut Walk) {
    // Do not scale during a migration. If the `ZkEnsemble` were then recreated, the operator could mistake the new replica count
    // for the number of old servers.
    if !walk.is_migrating() {
        let replicas = walk.pick([1, 1, 3, 3, 5, 5, 7]);
        walk.edit(&json!({"voters": {"replicas": replicas}}));
    }
}

pub(super) fn scale_observers(walk: &mut Walk) {
    let (replicas, zones) = (
        walk.pick([0, 1, 2, 3, 4, 8, 12]),
        ZONES.map(|name| json!({"name": name})),
    );
    walk.edit(&json!({"observers": {"replicas": replicas, "zones": zones}}));
}

/// Changes the spec to another image, whose servers may exit or never become ready.
fn change_image(walk: &mut Walk) {
    walk.site().template += 1;
    let image = walk.site().image();
    match walk.world.dice.below(4) {
        0 => walk.site().break_image(),
        1 => {
            walk.world.record(format!("{image} is mute"));
            walk.world.cluster().mute_images.insert(image.clone());
        }
        _ => {}
    }
    walk.edit(&json!({"image": image}));
}

pub(super) fn grow_volumes(walk: &mut Walk) {
    let size = &walk.site().manifest.voters.storage.size;
    let gib: u32 = size.trim_end_matches("Gi").parse().unwrap();
    walk.edit(&json!({"voters": {"storage": {"size": format!("{}Gi", gib + 1)}}}));
}

fn toggle_stop(walk: &mut Walk) {
    let stopped = !walk.site().manifest.stopped;
    walk.edit(&json!({"stopped": stopped}));
}

/// Changes the spec to another StorageClass, and usually allows the operator to replace the volumes.
fn change_class(walk: &mut Walk) {
    let storage = json!({"storageClassName": walk.pick(["fast", "standard"])});
    let volumes = json!({"whenClassChanged": walk.pick(["Delete", "Delete", "Retain"])});
    walk.edit(&json!({"voters": {"storage": storage}, "volumes": volumes}));
}

/// Changes `tls.peer.mode`. Apache's servers in the model have no TLS.
fn change_peer_tls(walk: &mut Walk) {
    let mode = walk
        .pick([None, Some("Disabled"), Some("Require")])
        .flatten();
    if !walk.has_migration() || mode != Some("Require") {
        walk.edit(&json!({"tls": {"peer": {"mode": mode}}}));
    }
}

fn toggle_suspend(walk: &mut Walk) {
    let suspend = !walk.site().manifest.suspend;
    walk.edit(&json!({"suspend": suspend}));
}

pub(super) fn change_retention(walk: &mut Walk) {
    let [deleted, scaled] = [(); 2].map(|()| walk.pick(["Retain", "Delete"]));
    walk.edit(&json!({"volumes": {"whenDeleted": deleted, "whenScaled": scaled}}));
}
