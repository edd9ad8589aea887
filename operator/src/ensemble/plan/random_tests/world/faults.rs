//! Fault injection for the simulated cluster: process crashes, lost pods, nodes and volumes, and stale volume copies.

use super::World;
use crate::ensemble::model::servers::Disk;
use crate::seeded_rng::SeededRng;

impl World {
    /// The volumes of so many voters are lost at once that the others are no quorum.
    pub(in crate::ensemble::plan::random_tests) fn lose_quorum(&mut self, dice: &mut SeededRng) {
        let members = self.servers.members();
        let quorum = u64::try_from(members.quorum()).unwrap();
        // Before that is on record, nobody knows that there were any data.
        let formed = self.formation.as_ref().is_some_and(|f| f.complete);
        if members.voters.len() < 3 || !self.servers.agree() || !formed {
            return;
        }
        let mut left: Vec<u8> = members.voters.iter().copied().collect();
        let kept = usize::try_from(1 + dice.below(quorum - 1)).unwrap();
        while left.len() > kept {
            let id = dice.of(&left).unwrap();
            left.retain(|other| *other != id);
            self.lose_disk(id);
        }
        self.tell(&format!("only {left:?} have data"));
    }

    /// The process in a pod ends and starts again.
    pub(in crate::ensemble::plan::random_tests) fn crash(&mut self, id: u8) {
        if let Some(pod) = self.pods.get_mut(&id) {
            pod.state.running = false;
            pod.state.ready_since = None;
            pod.state.unready_since = self.now;
            self.servers.stop(id);
        }
    }

    /// The node of a voter is lost with all that runs on it, or comes back.
    pub(in crate::ensemble::plan::random_tests) fn toggle_node(&mut self, id: u8) {
        if !self.nodes_lost.remove(&id) {
            self.nodes_lost.insert(id);
            self.crash(id);
        }
    }

    /// A pod goes without being asked.
    pub(in crate::ensemble::plan::random_tests) fn lose_pod(&mut self, id: u8) {
        self.servers.stop(id);
        self.pods.remove(&id);
    }

    /// A pod goes, and its volume with it.
    pub(in crate::ensemble::plan::random_tests) fn lose_disk(&mut self, id: u8) {
        self.lose_pod(id);
        self.servers.disks.remove(&id);
        self.volumes.lose(id);
    }

    /// A person copies all volumes.
    pub(in crate::ensemble::plan::random_tests) fn copy_volumes(&mut self) {
        self.copies.clone_from(&self.servers.disks);
    }

    /// A person puts the copies in place where no member's pod uses the volume: those of former
    /// voters, which may be voters again.
    pub(in crate::ensemble::plan::random_tests) fn bring_back_volumes(&mut self) {
        let members = self.servers.members().voters;
        let needed = |disk: &Disk| {
            disk.seen()
                .is_some_and(|seen| !seen.voters.is_subset(&members))
        };
        if self.servers.disks.values().any(needed) {
            return;
        }
        for (id, copy) in &self.copies {
            if !members.contains(id) && !self.pods.contains_key(id) {
                self.servers.disks.insert(*id, copy.clone());
            }
        }
    }

    /// A person changes the StatefulSet by hand. Who makes volumes so before a backup is restored has to delete them.
    pub(in crate::ensemble::plan::random_tests) fn meddle(&mut self, voter_replicas: u8) {
        let begun = self.formation.as_ref().is_some_and(|f| f.complete);
        if let Some(set) = &mut self.set
            && (begun || self.origin.is_none())
        {
            set.voter_replicas = voter_replicas;
            set.version += 1;
        }
    }
}
