//! Distributes the observers over zones and assigns their server ids.
//!
//! Each zone has its own StatefulSet and a block of ids. A zone keeps its block even while it has no observers, so that
//! an id never refers to two servers. Only when all blocks are taken is the block of a removed zone without pods
//! reassigned. In a site, a zone without pods also leaves a block that another member uses (`plan/conflicts.rs`).

use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use quorate_crd::{
    OBSERVER_ZONES_MAX, OBSERVERS_PER_ZONE_MAX, ObserverZoneStatus, Observers, SITE_ID_COUNT, Site,
    Template, ZkEnsembleStatus,
};

use super::{InvalidSpec, requirements};
use crate::ensemble::membership::VOTER_ID_MAX;

/// Number of server ids in each zone's block.
pub(super) const ID_BLOCK_LEN: u8 = VOTER_ID_MAX + 1;

/// The observers of one zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObserverGroup {
    /// Name of the availability zone.
    pub zone: String,
    /// Id of the observer in the pod with ordinal 0.
    pub id_base: u8,
    /// Desired number of observers in this zone.
    pub replicas: u8,
}

impl ObserverGroup {
    /// Returns the server ids of this zone's desired observers.
    pub fn desired_ids(&self) -> impl Iterator<Item = u8> + use<> {
        self.id_base..self.id_base.saturating_add(self.replicas)
    }
}

/// The validated `spec.observers`, with the observers distributed over zones.
#[derive(Clone, Debug, Default)]
pub struct ObserverSpec {
    /// The desired observers of each zone in the spec.
    pub groups: Vec<ObserverGroup>,
    /// The zones that have or once had observers, with their id blocks, as recorded in the status.
    pub recorded: Vec<ObserverZoneStatus>,
    /// The first ids of the blocks that new zones may get and that no zone has, in ascending order.
    pub spare_blocks: Vec<u8>,
    /// CPU and memory requests and limits of each observer.
    pub resources: Option<ResourceRequirements>,
    /// The user's additions to the observers' pod template.
    pub template: Template,
    /// The `sizeLimit` of each observer's `emptyDir` data volume.
    pub size_limit: Option<Quantity>,
}

impl ObserverSpec {
    /// Validates `spec.observers`, taking each zone's block of server ids from the status if it is recorded there.
    pub(super) fn read(
        spec: Option<&Observers>,
        status: Option<&ZkEnsembleStatus>,
        site: Option<&Site>,
    ) -> Result<Self, InvalidSpec> {
        let recorded = status
            .and_then(|status| status.observers.clone())
            .map(|observers| observers.zones)
            .unwrap_or_default();
        let mut spare_blocks = blocks(site);
        let groups = groups(spec, &recorded, &spare_blocks)?;
        spare_blocks.retain(|base| {
            groups.iter().all(|group| group.id_base != *base)
                && recorded.iter().all(|zone| zone.id_base != *base)
        });
        Ok(Self {
            groups,
            spare_blocks,
            recorded,
            resources: spec
                .and_then(|spec| spec.resources.as_ref())
                .map(requirements),
            template: spec
                .and_then(|spec| spec.template.clone())
                .unwrap_or_default(),
            size_limit: spec
                .and_then(|spec| spec.storage.as_ref())
                .and_then(|storage| storage.ephemeral.size_limit.clone()),
        })
    }
}

/// Returns the first id of each block that zones may get, in ascending order. A site uses the blocks from its
/// `firstObserverId` on, except those that overlap its own range of ids.
fn blocks(site: Option<&Site>) -> Vec<u8> {
    let is_available = |base: &u8| {
        let base = i32::from(*base);
        site.is_none_or(|site| {
            base >= site.first_observer_id.unwrap_or(0)
                && (base >= site.first_id + i32::from(SITE_ID_COUNT)
                    || base + i32::from(ID_BLOCK_LEN) <= site.first_id)
        })
    };
    let all = (1..=OBSERVER_ZONES_MAX).map(|n| n * ID_BLOCK_LEN);
    all.filter(is_available).collect()
}

/// Computes the replica count and id block of each zone in the spec, reusing the blocks in `recorded`.
fn groups(
    spec: Option<&Observers>,
    recorded: &[ObserverZoneStatus],
    blocks: &[u8],
) -> Result<Vec<ObserverGroup>, InvalidSpec> {
    let Some(spec) = spec else {
        return Ok(Vec::new());
    };
    let mut floors = Vec::new();
    for (at, zone) in spec.zones.iter().enumerate() {
        let twice = spec
            .zones
            .iter()
            .take(at)
            .any(|other| other.name == zone.name);
        let floor = u8::try_from(zone.min_replicas).ok();
        match floor.filter(|floor| *floor <= OBSERVERS_PER_ZONE_MAX && !twice) {
            Some(floor) => floors.push(floor),
            None => return Err(InvalidSpec::ObserverZone(zone.name.clone())),
        }
    }
    let limits = Vec::from_iter(spec.zones.iter().map(|zone| limit(&zone.name, recorded)));
    let unlimited = vec![OBSERVERS_PER_ZONE_MAX; floors.len()];
    let counts = u8::try_from(spec.replicas)
        .ok()
        .and_then(|total| {
            spread(total, &floors, &limits).or_else(|| spread(total, &floors, &unlimited))
        })
        .ok_or(InvalidSpec::ObserverReplicas(spec.replicas))?;
    let mut taken: Vec<ObserverZoneStatus> = recorded.to_vec();
    let mut groups = Vec::new();
    for (zone, replicas) in spec.zones.iter().zip(counts) {
        let wanted = |name: &str| spec.zones.iter().any(|zone| zone.name == name);
        let id_base = block_for(&zone.name, blocks, &mut taken, wanted)
            .ok_or_else(|| InvalidSpec::ObserverZone(zone.name.clone()))?;
        groups.push(ObserverGroup {
            zone: zone.name.clone(),
            id_base,
            replicas,
        });
    }
    Ok(groups)
}

/// Returns the most observers that `zone` may get. One in which none is ready gets no more, because it may be down. It keeps
/// those that it has, which show when it is back.
fn limit(zone: &str, recorded: &[ObserverZoneStatus]) -> u8 {
    let mut zones = recorded.iter();
    let down = zones.find(|other| other.name == zone && other.desired > 0 && other.ready == 0);
    let limit = down.and_then(|zone| u8::try_from(zone.desired).ok());
    limit.map_or(OBSERVERS_PER_ZONE_MAX, |n| n.min(OBSERVERS_PER_ZONE_MAX))
}

/// Distributes `total` observers over the zones. Each gets its minimum from `floors`, even beyond `total`. The rest go one by one to the
/// first zone with the fewest that is below its limit, so changing the total affects as few zones as possible. `None` if `total`
/// does not fit.
fn spread(total: u8, floors: &[u8], limits: &[u8]) -> Option<Vec<u8>> {
    let mut counts = floors.to_vec();
    let floor = counts.iter().try_fold(0_u8, |sum, n| sum.checked_add(*n))?;
    for _ in 0..total.saturating_sub(floor) {
        let open = counts.iter_mut().zip(limits);
        let open = open.filter(|(count, limit)| **count < **limit);
        let (fewest, _) = open.min_by_key(|(count, _)| **count)?;
        *fewest += 1;
    }
    Some(counts)
}

/// Returns the first server id of the zone's block, allocating a block in `taken` if needed. `None` if no block is
/// free.
fn block_for(
    zone: &str,
    blocks: &[u8],
    taken: &mut Vec<ObserverZoneStatus>,
    wanted: impl Fn(&str) -> bool,
) -> Option<u8> {
    if let Some(known) = taken.iter().find(|other| other.name == zone) {
        return Some(known.id_base);
    }
    let is_free = |base: &u8| taken.iter().all(|other| other.id_base != *base);
    let free = blocks.iter().copied().find(is_free);
    let id_base = free.or_else(|| {
        let unused = |other: &&ObserverZoneStatus| other.current == 0 && !wanted(&other.name);
        let unused = taken.iter().find(unused)?.id_base;
        taken.retain(|other| other.id_base != unused);
        Some(unused)
    })?;
    taken.push(ObserverZoneStatus {
        name: zone.to_owned(),
        id_base,
        // Mark the zone's block of server ids as in use, so that it is not reassigned during this reconcile.
        current: 1,
        ..ObserverZoneStatus::default()
    });
    Some(id_base)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_crd::ObserverZone;

    fn spread(total: u8, floors: &[u8]) -> Option<Vec<u8>> {
        super::spread(total, floors, &vec![OBSERVERS_PER_ZONE_MAX; floors.len()])
    }

    fn observers(replicas: i32, zones: &[(&str, i32)]) -> Observers {
        let zone = |(name, min_replicas): &(&str, i32)| ObserverZone {
            name: (*name).to_owned(),
            min_replicas: *min_replicas,
        };
        Observers {
            replicas,
            zones: zones.iter().map(zone).collect(),
            resources: None,
            template: None,
            storage: None,
        }
    }

    fn record(name: &str, id_base: u8, current: i32) -> ObserverZoneStatus {
        ObserverZoneStatus {
            name: name.to_owned(),
            id_base,
            current,
            ..ObserverZoneStatus::default()
        }
    }

    #[test]
    fn each_zone_gets_its_min_replicas_and_the_rest_is_spread_evenly() {
        for (total, floors, expected) in [
            (6, vec![0, 0, 0], Some(vec![2, 2, 2])),
            (7, vec![0, 0, 0], Some(vec![3, 2, 2])),
            (8, vec![0, 0, 0], Some(vec![3, 3, 2])),
            (6, vec![1, 4, 0], Some(vec![1, 4, 1])),
            (2, vec![1, 1, 1], Some(vec![1, 1, 1])),
            (0, vec![0], Some(vec![0])),
            (31, vec![0], Some(vec![31])),
            (32, vec![0], None),
            (63, vec![0, 0], None),
        ] {
            assert_eq!(spread(total, &floors), expected, "{total} over {floors:?}");
        }
    }

    #[test]
    fn zone_without_a_ready_observer_gets_no_more_unless_no_zone_has_one() {
        for (ready, total, expected) in [
            ([1, 1], 4, [2, 2]),
            ([0, 1], 4, [1, 3]),
            ([0, 1], 2, [1, 1]),
            ([0, 0], 4, [2, 2]),
        ] {
            let zone = |name, id_base, ready| ObserverZoneStatus {
                desired: 1,
                ready,
                ..record(name, id_base, 1)
            };
            let recorded = [zone("a", 32, ready[0]), zone("b", 64, ready[1])];
            let spec = observers(total, &[("a", 0), ("b", 0)]);
            let groups = groups(Some(&spec), &recorded, &blocks(None)).unwrap();
            assert!(groups.iter().map(|g| g.replicas).eq(expected), "{ready:?}");
        }
    }

    #[test]
    fn changing_replicas_by_one_changes_exactly_one_zone() {
        let floors = [2, 0, 1];
        for total in 3..60 {
            let (before, after) = (
                spread(total, &floors).unwrap(),
                spread(total + 1, &floors).unwrap(),
            );
            let changed = before.iter().zip(&after).filter(|(a, b)| a != b);
            assert_eq!(changed.count(), 1, "{before:?} {after:?}");
        }
    }

    #[test]
    fn zone_keeps_its_id_block_and_a_block_in_use_is_never_reassigned() {
        let bases = |zones: &[&str], recorded: &[ObserverZoneStatus]| {
            let zones: Vec<(&str, i32)> = zones.iter().map(|zone| (*zone, 0)).collect();
            let groups = groups(Some(&observers(1, &zones)), recorded, &blocks(None));
            groups.map(|groups| groups.iter().map(|g| g.id_base).collect::<Vec<u8>>())
        };
        assert_eq!(bases(&["a", "b"], &[]), Ok(vec![32, 64]));
        let recorded = [record("a", 32, 0), record("b", 64, 2)];
        assert_eq!(
            bases(&["c", "b"], &recorded),
            Ok(vec![96, 64]),
            "a keeps its own"
        );
        assert_eq!(bases(&["b", "a"], &recorded), Ok(vec![64, 32]));
        let mut all: Vec<_> = (1..=7)
            .map(|n| record(&format!("z{n}"), n * 32, 1))
            .collect();
        assert_eq!(
            bases(&["new"], &all),
            Err(InvalidSpec::ObserverZone("new".to_owned()))
        );
        all[4].current = 0;
        assert_eq!(bases(&["new"], &all), Ok(vec![160]));
        assert_eq!(
            bases(&["new", "newer"], &all),
            Err(InvalidSpec::ObserverZone("newer".to_owned()))
        );
        assert_eq!(
            bases(&["new", "z5"], &all),
            Err(InvalidSpec::ObserverZone("new".to_owned())),
            "a zone of the spec keeps its block"
        );
    }

    #[test]
    fn observer_id_ranges_start_at_first_observer_id_and_skip_the_local_voter_ids() {
        let site = Site {
            first_observer_id: Some(96),
            ..quorate_crd::fixtures::site_spec(158)
        };
        assert_eq!(blocks(Some(&site)), [96, 192, 224]);
    }

    #[test]
    fn invalid_observer_replicas_and_duplicate_zones_are_rejected() {
        let refused = |spec: &Observers| groups(Some(spec), &[], &blocks(None)).unwrap_err();
        assert_eq!(
            refused(&observers(-1, &[("a", 0)])),
            InvalidSpec::ObserverReplicas(-1)
        );
        assert_eq!(
            refused(&observers(32, &[("a", 3)])),
            InvalidSpec::ObserverReplicas(32)
        );
        let twice = observers(2, &[("a", 0), ("a", 0)]);
        assert_eq!(refused(&twice), InvalidSpec::ObserverZone("a".to_owned()));
        assert_eq!(
            groups(None, &[record("a", 32, 1)], &blocks(None)),
            Ok(Vec::new())
        );
        let highest = groups(
            Some(&observers(31, &[("g", 0)])),
            &[record("g", 224, 0)],
            &blocks(None),
        )
        .unwrap();
        assert_eq!(highest[0].desired_ids().last(), Some(254));
    }
}
