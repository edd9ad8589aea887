//! Checks that the status conditions are accurate. It compares them with the simulated servers, and kills a voter in a copy of
//! the simulation in which no operator runs.

use std::sync::Arc;

use super::harness::Harness;
use crate::ensemble::model::World;
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::kubelet::Container;
use crate::ensemble::model::settings::FATAL_SETTING;
use crate::ensemble::model::store::CLAIMS;
use crate::ensemble::model::tap::{Pause, Planned};
use crate::ensemble::model::zab::Zab;

impl Harness {
    /// Runs a site's reconcile to completion, and verifies the conditions that it wrote. The conditions describe the state
    /// before the reconcile's own changes, so they are verified only if it changed nothing and was never paused.
    pub(crate) fn reconcile_and_probe(&mut self, index: usize) -> Option<Arc<Planned>> {
        let world = self.site(index);
        let changes = || world.cluster().checks.changes_by_operators;
        let (before, was_paused) = (changes(), self.sites[index].is_reconciling());
        let planned = self.advance(index, Pause::Never)?;
        if !was_paused
            && changes() == before
            && world.cluster().has_delivered_files()
            && let Err(violation) = self.probe(&world, &planned)
        {
            world.zab().journal.fail(violation);
        }
        Some(planned)
    }

    fn probe(&mut self, world: &World, planned: &Planned) -> Result<(), String> {
        world.with(|cluster, zab| cluster.check_conditions(zab))?;
        let says = |kind, status: &str| world.cluster().condition(kind)["status"] == status;
        let is_safe = says("DisruptionSafe", "True");
        let is_healthy = says("Degraded", "False") && says("Ready", "True");
        let has_fallback =
            planned.plan.pins.proven.is_some() && planned.observed.faulty_references.is_empty();
        let victims = world.with(|cluster, zab| count_victims(cluster, zab));
        let is_confining = victims > 0 && has_fallback && !planned.ensemble.suspend;
        let mut voters = self.voters();
        voters.retain(|id| world.cluster().pod(*id).is_some_and(|pod| pod.is_ready));
        let Some(id) = self
            .dice
            .of(&voters)
            .filter(|_| is_safe || is_healthy || is_confining)
        else {
            return Ok(());
        };
        let (copy, loses_pod) = (world.fork(), self.dice.percent(70));
        let result = kill(&copy, id, loses_pod, is_safe);
        let event = format!(
            "after the {} of {id} is killed",
            if loses_pod { "pod" } else { "process" }
        );
        let has_spread = copy.with(|cluster, zab| {
            fails_unforeseeably(cluster, id) && count_victims(cluster, zab) > 1
        });
        match result {
            Err(_) if is_confining && has_spread => Err(format!(
                "{event}, a bad template has reached several voters"
            )),
            Err(why) if is_safe => Err(format!("DisruptionSafe=True, but {event}, {why}")),
            Err(why) if is_healthy => Err(format!("Degraded=False, but {event}, {why}")),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// Whether the server `id` has a broken image or setting that no validation could detect before the server starts.
fn fails_unforeseeably(cluster: &Cluster, id: u8) -> bool {
    cluster.pod(id).is_some_and(|pod| match &pod.container {
        Container::Exited(why) => {
            why.contains(FATAL_SETTING.0) || cluster.broken_images.contains(&pod.image)
        }
        Container::Creating | Container::Running => false,
    })
}

/// Counts the voters that a bad template keeps from running.
fn count_victims(cluster: &Cluster, zab: &Zab) -> usize {
    zab.config()
        .voters
        .iter()
        .filter(|id| fails_unforeseeably(cluster, **id))
        .count()
}

/// Kills a voter, and checks that it returns with its volume. With `keeps_quorum`, the others must serve meanwhile.
fn kill(world: &World, id: u8, loses_pod: bool, keeps_quorum: bool) -> Result<(), String> {
    let claim_uid = |cluster: &Cluster| {
        cluster
            .store
            .object(CLAIMS, &cluster.claim_of(id))
            .map(|claim| claim.uid().to_owned())
    };
    let claim = claim_uid(&world.cluster());
    world.with(|cluster, zab| {
        match loses_pod {
            true => cluster.lose_pod(zab, &cluster.pod_of(id)),
            false => zab.stop(id),
        }
        zab.step(100);
    });
    if keeps_quorum && world.zab().leaders().is_empty() {
        return Err("there is no quorum".to_owned());
    }
    (0..3).for_each(|_| world.pass(1));
    world.with(|cluster, zab| {
        let pod = cluster.pod(id).ok_or("its pod is not created")?;
        if claim_uid(cluster) != claim {
            return Err("its volume is gone".to_owned());
        }
        // Tolerate one voter that fails to start from a bad image or setting: the operator can detect those only by trying them.
        match zab.runs(id) || (fails_unforeseeably(cluster, id) && count_victims(cluster, zab) == 1)
        {
            true => Ok(()),
            false => Err(format!("it does not start: {:?}", pod.container)),
        }
    })
}
