//! Failures of operators, processes, pods, nodes, links, zones and volumes.

use super::{Action, Walk, mistakes, repairs};
use crate::ensemble::membership::VOTER_ID_MAX;
use crate::ensemble::model::store::CLAIMS;
use crate::ensemble::model::zab::Slowness;

pub(super) const ALL: &[Action] = &[
    kill_operator,
    depose_operator,
    crash_server,
    crash_server,
    lose_pod,
    toggle_node,
    toggle_slowness,
    toggle_slowness,
    toggle_zone,
    lose_volume,
    lose_quorum,
    swap_former_volumes,
    repairs::request_recovery,
    mistakes::scale_set,
];

fn kill_operator(walk: &mut Walk) {
    walk.world.record("the operator is killed");
    walk.site().kill_operator();
}

fn depose_operator(walk: &mut Walk) {
    walk.world.record("the operator loses the Lease");
    walk.site().depose_operator();
}

/// Picks a random pod, and returns its name and the key of its server in `Zab::servers`.
fn any_pod(walk: &mut Walk) -> Option<(String, u8)> {
    let pods = walk.world.cluster().pods.clone();
    walk.pick(pods).map(|(name, pod)| (name, pod.server_id))
}

fn crash_server(walk: &mut Walk) {
    if let Some((name, id)) = any_pod(walk) {
        walk.world.record(format!("the server of {name} crashes"));
        walk.world.with(|cluster, zab| cluster.crash(zab, id));
    }
}

fn lose_pod(walk: &mut Walk) {
    if let Some((name, _)) = any_pod(walk) {
        walk.world.record(format!("{name} is lost"));
        walk.world.with(|cluster, zab| cluster.lose_pod(zab, &name));
    }
}

fn toggle_node(walk: &mut Walk) {
    if let Some((_, id)) = any_pod(walk) {
        walk.world.with(|cluster, zab| {
            if !cluster.nodes_down.remove(&id) {
                cluster.fail_node(zab, id);
            }
            zab.journal
                .record(format!("the nodes of {:?} are down", cluster.nodes_down));
        });
    }
}

/// Gives a voter a slow link or a slow disk, or else makes all servers fast again.
fn toggle_slowness(walk: &mut Walk) {
    let (id, slowness) = (
        walk.pick(1..=5),
        walk.pick([Slowness::Link, Slowness::Disk]),
    );
    let slow = id.zip(slowness).filter(|_| walk.chance(80));
    walk.world.record(format!("slow: {slow:?}"));
    walk.world.with(|_, zab| match slow {
        Some((id, slowness)) => {
            zab.slow.insert(id, slowness);
            zab.keep_writing();
        }
        None => zab.speed_up(),
    });
}

/// Restores the nodes of all observers, and may then take down the observers of one zone.
fn toggle_zone(walk: &mut Walk) {
    let first = walk.pick([32, 64, 96]).filter(|_| walk.chance(50));
    walk.world.record(format!(
        "the zone of the observers from {first:?} on is down"
    ));
    walk.world.with(|cluster, zab| {
        cluster.nodes_down.retain(|id| *id <= VOTER_ID_MAX);
        for id in first.into_iter().flat_map(|first| first..first + 4) {
            cluster.fail_node(zab, id);
        }
    });
}

fn lose_volume(walk: &mut Walk) {
    let id = any_pod(walk).map(|(_, id)| id);
    if let Some(id) = id.filter(|id| *id <= VOTER_ID_MAX && walk.world.zab().may_lose(*id)) {
        walk.world.record(format!("the volume of {id} is lost"));
        walk.world.with(|cluster, zab| cluster.lose_volume(zab, id));
    }
}

/// Destroys so many volumes at once that the voters with data no longer form a quorum.
fn lose_quorum(walk: &mut Walk) {
    let mut left = walk.world.voters();
    if left.len() < 3 || !walk.is_formed() || !walk.world.zab().voters_agree() {
        return;
    }
    let kept = walk.pick(1..=left.len() / 2).unwrap();
    while left.len() > kept {
        let id = left.remove(walk.pick(0..left.len()).unwrap());
        walk.world.with(|cluster, zab| cluster.lose_volume(zab, id));
    }
    walk.world
        .record(format!("only {left:?} keep their volumes"));
}

/// Rolls the unused volumes of former voters back to their last snapshots, so that a scale-up meets stale data. Then takes new
/// snapshots.
pub(super) fn swap_former_volumes(walk: &mut Walk) {
    walk.world.with(|cluster, zab| {
        for (id, snapshot) in walk.snapshots.range(..=VOTER_ID_MAX) {
            let is_unused = cluster.pod(*id).is_none()
                && cluster.store.get(CLAIMS, &cluster.claim_of(*id)).is_some();
            let is_former = !zab.config().voters.contains(id) && !zab.is_reconfiguring();
            if is_unused
                && is_former
                && zab.server(*id).disk.ensemble_id == snapshot.disk.ensemble_id
            {
                zab.journal
                    .record(format!("the volume of {id} gets its snapshot"));
                zab.server(*id).disk = snapshot.disk.clone();
            }
        }
        walk.snapshots.clone_from(&zab.servers);
    });
}
