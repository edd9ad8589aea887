//! Decides which tenants are due, in batches of one ensemble each. Does no IO.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use quorate_crd::ZkTenant;

use super::admission::{ensemble_of, key_of};
use super::status::is_ready;

/// Interval at which a tenant that is not ready is tried again. No watch event signals that the cause is gone.
pub(super) const RETRY: Duration = Duration::from_secs(10);

/// Time for which a tenant may stay `Ready` with a spec that has not been applied.
const OVERDUE_AFTER: SignedDuration = SignedDuration::from_secs(5);

/// The known tenants, each with the time of its next reconcile.
#[derive(Default)]
pub(in crate::ensemble) struct Queue {
    /// The tenants by `NAMESPACE/NAME`.
    entries: BTreeMap<String, Entry>,
    /// The ensembles that have a pass in progress.
    busy: BTreeSet<String>,
}

struct Entry {
    tenant: Arc<ZkTenant>,
    /// `NAMESPACE/NAME` of the tenant's ensemble.
    home: String,
    /// `None` once the tenant is gone.
    due: Option<Timestamp>,
    /// Whether the tenant is new or changed, and no reconcile has finished with it since.
    is_changed: bool,
    /// The time at which `Ready=True` for an earlier spec is withdrawn.
    overdue_at: Option<Timestamp>,
}

/// Whether a user has changed anything between two versions of a tenant.
fn differs(a: &ZkTenant, b: &ZkTenant) -> bool {
    let version = |tenant: &ZkTenant| {
        let metadata = &tenant.metadata;
        (
            tenant.uid(),
            metadata.generation,
            metadata.deletion_timestamp.is_some(),
        )
    };
    version(a) != version(b)
}

fn home_of(tenant: &ZkTenant) -> String {
    let (namespace, name) = ensemble_of(tenant);
    format!("{namespace}/{name}")
}

/// Returns the next multiple of `interval` after `now`, in a phase of the ensemble's own. Its tenants so become due
/// together, and ensembles at different times.
fn next_tick(home: &str, interval: Duration, now: Timestamp) -> Timestamp {
    let phase = BuildHasherDefault::<DefaultHasher>::default().hash_one(home) >> 1;
    let position =
        u128::from(now.as_millisecond().unsigned_abs() + phase) % interval.as_millis().max(1);
    now + interval.saturating_sub(Duration::from_millis(u64::try_from(position).unwrap_or(0)))
}

impl Queue {
    /// Replaces the known tenants by `tenants`, and returns the keys of those that are gone.
    pub(in crate::ensemble) fn update(
        &mut self,
        tenants: impl IntoIterator<Item = Arc<ZkTenant>>,
        now: Timestamp,
    ) -> Vec<String> {
        let mut before = std::mem::take(&mut self.entries);
        for tenant in tenants {
            let key = key_of(&tenant);
            let known = before.remove(&key);
            let is_stale = (tenant.status.as_ref()).is_some_and(|status| {
                is_ready(status) && status.observed_generation != tenant.metadata.generation
            });
            let overdue_at = known.as_ref().and_then(|known| known.overdue_at);
            let same = known.filter(|known| !differs(&known.tenant, &tenant));
            let entry = Entry {
                home: home_of(&tenant),
                due: same.as_ref().map_or(Some(now), |same| same.due),
                is_changed: same.is_none_or(|same| same.is_changed),
                overdue_at: is_stale.then(|| overdue_at.unwrap_or(now + OVERDUE_AFTER)),
                tenant,
            };
            self.entries.insert(key, entry);
        }
        before.into_keys().collect()
    }

    /// Begins a pass for the idle ensemble that has waited longest, and returns its due tenants, the changed ones first.
    pub(in crate::ensemble) fn begin_pass(&mut self, now: Timestamp) -> Option<Vec<Arc<ZkTenant>>> {
        let is_due = |entry: &&Entry| entry.due.is_some_and(|due| due <= now);
        let first = self.idle().filter(is_due).min_by_key(|entry| entry.due)?;
        let home = first.home.clone();
        let mut due = Vec::from_iter(
            self.idle()
                .filter(is_due)
                .filter(|entry| entry.home == home),
        );
        due.sort_by_key(|entry| (!entry.is_changed, entry.due));
        let tenants = due.iter().map(|entry| entry.tenant.clone()).collect();
        self.busy.insert(home);
        Some(tenants)
    }

    /// Ends the pass of `tenants`. `intervals` has the results of the first ones, and the others stay due.
    pub(in crate::ensemble) fn end_pass(
        &mut self,
        tenants: &[Arc<ZkTenant>],
        intervals: impl IntoIterator<Item = Option<Duration>>,
        now: Timestamp,
    ) {
        if let Some(tenant) = tenants.first() {
            self.busy.remove(&home_of(tenant));
        }
        for (tenant, interval) in tenants.iter().zip(intervals) {
            let entry = self.entries.get_mut(&key_of(tenant));
            let Some(entry) = entry.filter(|entry| !differs(&entry.tenant, tenant)) else {
                continue;
            };
            // A short interval continues the same work.
            let continues = interval.is_some_and(|interval| interval < RETRY);
            entry.is_changed &= continues;
            entry.due = interval.map(|interval| match continues {
                true => now + interval,
                false => next_tick(&entry.home, interval, now),
            });
        }
    }

    /// Returns the tenants whose change is overdue. Each is returned again later, unless its status changes.
    pub(in crate::ensemble) fn take_overdue(&mut self, now: Timestamp) -> Vec<Arc<ZkTenant>> {
        let entries = self.entries.values_mut();
        let overdue = entries.filter(|entry| entry.overdue_at.is_some_and(|at| at <= now));
        let take = |entry: &mut Entry| {
            entry.overdue_at = Some(now + OVERDUE_AFTER);
            entry.tenant.clone()
        };
        overdue.map(take).collect()
    }

    /// Returns the next time after `now` at which a tenant becomes due or overdue.
    pub(super) fn next_deadline(&self, now: Timestamp) -> Option<Timestamp> {
        let times = self
            .entries
            .values()
            .flat_map(|entry| [entry.due, entry.overdue_at]);
        times.flatten().filter(|time| *time > now).min()
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        self.entries.contains_key(key)
    }

    fn idle(&self) -> impl Iterator<Item = &Entry> {
        (self.entries.values()).filter(|entry| !self.busy.contains(&entry.home))
    }
}

#[cfg(test)]
mod tests {
    use quorate_crd::fixtures::tenant;
    use serde_json::json;

    use super::*;
    use crate::fixtures::{now, seconds_ago};

    /// Returns a tenant that was ready in its first generation. The first letter of its name is its ensemble.
    fn of_generation(name: &str, generation: i64) -> Arc<ZkTenant> {
        let mut tenant = tenant(name);
        (tenant.spec.ensemble.name, tenant.metadata.generation) =
            (name[..1].to_owned(), Some(generation));
        let ready = json!({"type": "Ready", "status": "True", "reason": "", "message": "", "lastTransitionTime": now()});
        tenant.status =
            serde_json::from_value(json!({"observedGeneration": 1, "conditions": [ready]}))
                .unwrap();
        Arc::new(tenant)
    }

    fn names(tenants: &[Arc<ZkTenant>]) -> Vec<String> {
        tenants.iter().map(|tenant| tenant.name_any()).collect()
    }

    #[test]
    fn pass_that_hangs_delays_only_its_own_tenants_and_their_changes_become_overdue() {
        let mut queue = Queue::default();
        let all = |generation| ["a1", "a2", "b1"].map(|name| of_generation(name, generation));
        queue.update(all(1), now());
        assert_eq!(names(&queue.begin_pass(now()).unwrap()), ["a1", "a2"]);
        queue.update(all(2), now());
        let other = queue.begin_pass(now()).unwrap();
        assert_eq!(names(&other), ["b1"]);
        queue.end_pass(&other, [Some(RETRY)], now());
        assert!(
            queue.begin_pass(now()).is_none() && queue.take_overdue(seconds_ago(-4)).is_empty()
        );
        let gone = queue.update([of_generation("a1", 2), of_generation("a2", 1)], now());
        assert_eq!(gone, ["default/b1"]);
        assert_eq!(names(&queue.take_overdue(seconds_ago(-5))), ["a1"]);
    }

    #[test]
    fn changed_tenant_goes_before_those_that_a_pass_has_left_over() {
        let mut queue = Queue::default();
        let all = |generation| {
            [
                of_generation("a1", 1),
                of_generation("a2", 1),
                of_generation("a3", generation),
            ]
        };
        queue.update(all(1), seconds_ago(60));
        let pass = queue.begin_pass(seconds_ago(60)).unwrap();
        queue.end_pass(&pass, [Some(RETRY); 3], seconds_ago(60));
        let pass = queue.begin_pass(now()).unwrap();
        queue.update(all(2), now());
        queue.end_pass(&pass, [Some(RETRY)], now());
        assert_eq!(names(&queue.begin_pass(now()).unwrap()), ["a3", "a2"]);
    }

    #[test]
    fn tenants_of_an_ensemble_become_due_together_whenever_they_were_reconciled() {
        let interval = Duration::from_secs(30);
        let ticks = (0..30).map(|age| {
            (
                seconds_ago(age),
                next_tick("shop/orders", interval, seconds_ago(age)),
            )
        });
        let ticks = ticks.inspect(|(at, tick)| assert!(at < tick && *tick <= *at + interval));
        assert!(BTreeSet::from_iter(ticks.map(|(_, tick)| tick)).len() <= 2);
    }
}
