//! Simulated observers: one StatefulSet in each of three zones. Observers serve while the ensemble has a leader, and do
//! not affect the voters.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use super::pods::Pod;
use super::world::{GRACE_S, at, name};
use crate::ensemble::model::too_many_observers_away;
use crate::ensemble::observe::{ObserverPods, ServerPod, ServerSet};
use crate::ensemble::validate::observers::ObserverGroup;
use crate::members::{MemberReport, ReportedConfig, ReportedHistory, ReportedRole};
use crate::seeded_rng::SeededRng;

/// Zone names, each with the first server id of its observers.
const ZONES: [(&str, u8); 3] = [("a", 32), ("b", 64), ("c", 96)];

/// The StatefulSets and pods of the simulated observers.
#[derive(Clone, Debug, Default)]
pub(super) struct Observers {
    /// Replica count and template number of each zone's StatefulSet.
    sets: BTreeMap<&'static str, (u8, u32)>,
    pub(super) pods: BTreeMap<u8, Pod>,
    /// The zone that is down, if any. No pod runs in it.
    pub(super) lost: Option<&'static str>,
    /// Observers that the operator restarted while they were serving and that do not serve again yet, each with the
    /// desired observer count at that time.
    away: BTreeMap<u8, u8>,
}

/// So many, spread over the zones.
pub(super) fn groups(total: u8) -> Vec<ObserverGroup> {
    let group = |(at, (zone, id_base)): (u8, (&str, u8))| ObserverGroup {
        zone: zone.to_owned(),
        id_base,
        replicas: (total + 2 - at) / 3,
    };
    (0..).zip(ZONES).map(group).collect()
}

fn zone_of(id: u8) -> Option<&'static str> {
    let zone = ZONES.into_iter().rev().find(|(_, base)| *base <= id);
    zone.map(|(zone, _)| zone)
}

impl Observers {
    /// The objects are written.
    pub(super) fn apply(&mut self, total: u8, template: u32) {
        for (group, (zone, _)) in groups(total).iter().zip(ZONES) {
            self.sets.insert(zone, (group.replicas, template));
        }
    }

    /// A pod is deleted, if it is the one that was seen.
    pub(super) fn restart(
        &mut self,
        (id, uid): (u8, &str),
        total: u8,
        leads: bool,
        now: i64,
        dice: &mut SeededRng,
    ) {
        let serves = self.serves(id, leads);
        if let Some(pod) = self.pods.get_mut(&id)
            && pod.uid.to_string() == uid
            && pod.state.ends_at.is_none()
        {
            pod.state.ends_at = Some(now + i64::try_from(dice.below(GRACE_S)).unwrap());
            // To one that is not ready no client is sent.
            if serves && pod.state.ready_since.is_some() {
                self.away.insert(id, total);
            }
        }
    }

    fn serves(&self, id: u8, leads: bool) -> bool {
        let pod = self.pods.get(&id);
        leads && pod.is_some_and(|pod| pod.state.running && pod.state.ends_at.is_none())
    }

    /// Whether more are away by the operator's doing than may be.
    pub(super) fn too_many_away(&mut self, total: u8, leads: bool) -> bool {
        let wanted = |id: &u8| {
            groups(total)
                .iter()
                .any(|g| g.desired_ids().any(|w| w == *id))
        };
        let back = |id: &u8| {
            self.pods
                .get(id)
                .is_some_and(|pod| pod.state.ready_since.is_some())
        };
        let away = std::mem::take(&mut self.away);
        self.away = away
            .into_iter()
            .filter(|(id, _)| wanted(id) && leads && !back(id))
            .collect();
        let most = self.away.values().copied().max().unwrap_or(total);
        too_many_observers_away(self.away.len(), usize::from(most))
    }

    /// The controllers and the kubelets do what is due; `uids` names new pods.
    pub(super) fn kubernetes(
        &mut self,
        (now, uids, leads): (i64, &mut u64, bool),
        broken: &[u32],
        dice: &mut SeededRng,
        promptly: bool,
    ) {
        self.pods
            .retain(|_, pod| pod.state.ends_at.is_none_or(|at| at > now));
        let sets = ZONES.map(|(zone, base)| (base, self.sets.get(zone).copied()));
        for (base, set) in sets {
            let Some((voter_replicas, template)) = set else {
                continue;
            };
            let wanted = base..base + voter_replicas;
            for (id, pod) in &mut self.pods {
                let to_prune = zone_of(*id) == zone_of(base) && !wanted.contains(id);
                if to_prune && pod.state.ends_at.is_none() {
                    pod.state.ends_at = Some(now + i64::try_from(dice.below(GRACE_S)).unwrap());
                }
            }
            for id in wanted {
                if !self.pods.contains_key(&id) && (promptly || dice.percent(60)) {
                    *uids += 1;
                    self.pods.insert(id, Pod::new(*uids, template, now));
                }
            }
        }
        let lost = self.lost;
        for (id, pod) in &mut self.pods {
            let has_place = lost.is_none() || zone_of(*id) != lost;
            pod.state.running &= has_place && pod.state.ends_at.is_none();
            let may_run =
                has_place && pod.state.ends_at.is_none() && !broken.contains(&pod.template);
            if may_run && !pod.state.running && (promptly || dice.percent(50)) {
                pod.state.running = true;
            }
            pod.state.probe(
                pod.state.running && leads,
                now,
                promptly || dice.percent(50),
            );
        }
    }

    /// What a look at the cluster shows.
    pub(super) fn observe(
        &self,
        leader: Option<u8>,
        broken: &[u32],
        silent: &BTreeSet<u8>,
    ) -> BTreeMap<String, ObserverPods> {
        let zone = |(zone, base): (&'static str, u8)| {
            let set = self
                .sets
                .get(zone)
                .map(|(voter_replicas, template)| ServerSet {
                    template_fingerprint: Some(name(*template)),
                    settings_hash: None,
                    update_revision: Some(name(*template)),
                    created: Some(at(1_800_000_000)),
                    replicas: *voter_replicas,
                    ..ServerSet::default()
                });
            let inside = self
                .pods
                .iter()
                .filter(|(id, _)| zone_of(**id) == Some(zone));
            let pods = inside.map(|(id, pod)| {
                let report = self.serves(*id, leader.is_some()) && !silent.contains(id);
                (
                    *id,
                    server(*id, base, pod, leader.filter(|_| report), broken),
                )
            });
            let pods = pods.collect();
            (zone.to_owned(), ObserverPods { set, pods })
        };
        ZONES.map(zone).into()
    }
}

fn server(id: u8, base: u8, pod: &Pod, leader: Option<u8>, broken: &[u32]) -> ServerPod {
    ServerPod {
        pod: format!("observer-{base}-{}", id - base),
        uid: pod.uid.to_string(),
        node: None,
        zone: zone_of(id).map(str::to_owned),
        revision: Some(name(pod.template)),
        created: Some(at(pod.state.created)),
        ready_since: pod.state.ready_since.map(at),
        unready_since: pod
            .state
            .ready_since
            .is_none()
            .then(|| at(pod.state.unready_since)),
        terminating: pod.state.ends_at.is_some(),
        ip: pod
            .state
            .running
            .then_some(IpAddr::V4(Ipv4Addr::new(10, 0, 0, id))),
        crashing: broken.contains(&pod.template),
        report: leader.map(|leader| MemberReport {
            server_id: id,
            peer_failure: None,
            duplicate_id: None,
            capacity: None,
            blocker: None,
            instance_id: String::new(),
            role: ReportedRole::Observer,
            serving: true,
            leader: Some(leader),
            epoch: 1,
            history: ReportedHistory::Whole,
            zxid_logged: "0x1".to_owned(),
            restored: None,
            migration: None,
            config: ReportedConfig::default(),
            settings: None,
            learners: Vec::new(),
        }),
        ..ServerPod::default()
    }
}
