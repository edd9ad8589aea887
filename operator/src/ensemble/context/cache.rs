//! In-memory results of earlier reconciles, which avoid repeated writes, dry runs and reports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use quorate_admin::tenant::TenantRequest;
use zk_wire::Zxid;

use crate::ensemble::build::FileSettings;
use crate::ensemble::observe::commits::{CommitHistory, EarlierCommit};
use crate::ensemble::rejection::Rejection;
use crate::ensemble::status::Incident;

/// Seconds without a new observation of a pod as missing, after which the pod is assumed to exist and its record is
/// dropped.
const MISSING_EXPIRY_S: i64 = 60;

/// In-memory state kept between reconciles, mainly the fingerprint and `resourceVersion` of each applied object, to
/// skip redundant writes. After an operator restart every object is applied once more, and every ongoing API rejection
/// and server incident (such as a crash) is reported once more.
#[derive(Default)]
pub struct ReconcileCache {
    entries: Mutex<BTreeMap<String, Entry>>,
    /// For each missing pod, the first and the latest time at which it was observed missing.
    missing: Mutex<BTreeMap<String, [Timestamp; 2]>>,
    /// For each StatefulSet, the latest revision whose pod passed a dry-run create.
    dry_runs_passed: Mutex<BTreeMap<String, String>>,
    /// The problems found by each ensemble's latest reconcile, by `namespace/name`.
    reported: Mutex<BTreeMap<String, Reported>>,
    /// The `zoo.cfg` files of each ensemble's latest plan, by `namespace/name`.
    files: Mutex<BTreeMap<String, BTreeMap<String, FileSettings>>>,
    /// The leader's commits at each ensemble's recent observations, by `namespace/name`.
    commits: Mutex<BTreeMap<String, CommitHistory>>,
    /// The address of the leader of each ensemble that is at rest, by `namespace/name`.
    resting_leaders: Mutex<BTreeMap<String, IpAddr>>,
    /// The tenants that needed no change when their Secrets were last read, by `namespace/name`.
    tenants: Mutex<BTreeMap<String, VerifiedTenant>>,
}

/// The inputs and the request of a reconcile that found a tenant as its spec asks.
#[derive(Clone)]
pub(in crate::ensemble) struct VerifiedTenant {
    pub(in crate::ensemble) at: Timestamp,
    pub(in crate::ensemble) request: TenantRequest,
    /// The Secret with the valid passwords.
    pub(in crate::ensemble) passwords: Option<Secret>,
}

/// The ongoing problems and recent leader changes of one ensemble that have already been reported.
#[derive(Debug, Default)]
struct Reported {
    rejections: Vec<Rejection>,
    incidents: Vec<Incident>,
    /// The names of the Events of leader changes.
    leader_changes: BTreeSet<String>,
}

/// Record of the last successful apply of one object.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    /// Fingerprint of the desired object that was applied.
    fingerprint: String,
    /// The `resourceVersion` that the API server returned for the apply.
    resource_version: Option<String>,
}

impl ReconcileCache {
    /// Records the ensemble's objects that the API server currently rejects, and returns those of the previous
    /// reconcile.
    pub(in crate::ensemble) fn replace_rejections(
        &self,
        namespace: &str,
        name: &str,
        current: Vec<Rejection>,
    ) -> Vec<Rejection> {
        let mut reported = lock(&self.reported);
        let reported = reported.entry(format!("{namespace}/{name}")).or_default();
        std::mem::replace(&mut reported.rejections, current)
    }

    /// Records the ensemble's current server incidents, such as crashes and evictions, and returns those of the
    /// previous reconcile.
    pub(in crate::ensemble) fn replace_incidents(
        &self,
        namespace: &str,
        name: &str,
        current: Vec<Incident>,
    ) -> Vec<Incident> {
        let mut reported = lock(&self.reported);
        let reported = reported.entry(format!("{namespace}/{name}")).or_default();
        std::mem::replace(&mut reported.incidents, current)
    }

    /// Records the names of the Events that exist for the ensemble's recent leader changes, and returns the previous ones.
    pub(in crate::ensemble) fn replace_leader_changes(
        &self,
        namespace: &str,
        name: &str,
        current: BTreeSet<String>,
    ) -> BTreeSet<String> {
        let mut reported = lock(&self.reported);
        let reported = reported.entry(format!("{namespace}/{name}")).or_default();
        std::mem::replace(&mut reported.leader_changes, current)
    }

    /// Forgets the ensemble's files and leader, and everything that was reported about it.
    pub(super) fn forget(&self, namespace: &str, name: &str) {
        let key = format!("{namespace}/{name}");
        lock(&self.reported).remove(&key);
        lock(&self.files).remove(&key);
        lock(&self.commits).remove(&key);
        lock(&self.resting_leaders).remove(&key);
    }

    /// Records the leader's last commit in an observation of the ensemble `home` that ended `at`.
    pub(in crate::ensemble) fn record_commit(&self, home: String, at: Timestamp, zxid: Zxid) {
        lock(&self.commits)
            .entry(home)
            .or_default()
            .record(at, zxid);
    }

    /// Returns the recorded commits of the ensemble `home`, for an observation that begins at `start`.
    pub(in crate::ensemble) fn commits(&self, home: &str, start: Timestamp) -> Vec<EarlierCommit> {
        let commits = lock(&self.commits);
        commits
            .get(home)
            .map_or_else(Vec::new, |history| history.before(start))
    }

    /// Records the address of the leader of the ensemble `home`; `None` unless the ensemble is at rest.
    pub(in crate::ensemble) fn record_resting_leader(&self, home: String, ip: Option<IpAddr>) {
        let mut leaders = lock(&self.resting_leaders);
        match ip {
            Some(ip) => leaders.insert(home, ip),
            None => leaders.remove(&home),
        };
    }

    /// Returns the leader of each ensemble that is at rest, by `namespace/name`.
    pub(in crate::ensemble) fn resting_leaders(&self) -> BTreeMap<String, IpAddr> {
        lock(&self.resting_leaders).clone()
    }

    /// Records the last verification of the tenant `key`.
    pub(in crate::ensemble) fn record_tenant(&self, key: String, verified: VerifiedTenant) {
        lock(&self.tenants).insert(key, verified);
    }

    /// Removes and returns the last verification of the tenant `key`.
    pub(in crate::ensemble) fn take_tenant(&self, key: &str) -> Option<VerifiedTenant> {
        lock(&self.tenants).remove(key)
    }

    /// Records the files of the ensemble `home`. Those of outdated pods cannot be derived from the spec.
    pub(in crate::ensemble) fn record_files(
        &self,
        home: String,
        files: BTreeMap<String, FileSettings>,
    ) {
        lock(&self.files).insert(home, files);
    }

    /// Returns the recorded files of the ensemble `home`.
    pub(in crate::ensemble) fn files(&self, home: &str) -> BTreeMap<String, FileSettings> {
        lock(&self.files).get(home).cloned().unwrap_or_default()
    }

    /// Records a successful apply of the object `key`, with the `resourceVersion` that the API server returned.
    pub(in crate::ensemble) fn record_apply(
        &self,
        key: String,
        fingerprint: String,
        resource_version: Option<String>,
    ) {
        lock(&self.entries).insert(
            key,
            Entry {
                fingerprint,
                resource_version,
            },
        );
    }

    /// Drops the record of an object that is about to be deleted.
    pub(in crate::ensemble) fn forget_apply(&self, key: &str) {
        lock(&self.entries).remove(key);
    }

    /// Whether a pod of this StatefulSet revision has already passed a dry-run create.
    pub(in crate::ensemble) fn has_passed_dry_run(&self, set: &str, revision: &str) -> bool {
        let tried = lock(&self.dry_runs_passed);
        tried.get(set).is_some_and(|found| found == revision)
    }

    /// Records that a pod of this StatefulSet revision passed a dry-run create.
    pub(in crate::ensemble) fn record_dry_run(&self, set: String, revision: String) {
        lock(&self.dry_runs_passed).insert(set, revision);
    }

    /// Records that `pod` is missing at `now`, and returns for how many seconds it has been missing.
    pub(in crate::ensemble) fn missing_for(&self, pod: &str, now: Timestamp) -> i64 {
        let mut missing = lock(&self.missing);
        missing.retain(|_, [_, seen]| now.as_second() - seen.as_second() < MISSING_EXPIRY_S);
        let [since, seen] = missing.entry(pod.to_owned()).or_insert([now; 2]);
        *seen = now;
        now.as_second() - since.as_second()
    }

    /// Whether the last apply of the object had this fingerprint, even if the object was changed or deleted since.
    pub(in crate::ensemble) fn was_applied(&self, key: &str, fingerprint: &str) -> bool {
        let entries = lock(&self.entries);
        entries
            .get(key)
            .is_some_and(|entry| entry.fingerprint == fingerprint)
    }

    /// Whether the object was last applied with this fingerprint, and still has the resulting `resourceVersion`.
    pub(in crate::ensemble) fn is_up_to_date(
        &self,
        key: &str,
        fingerprint: &str,
        seen: Option<&String>,
    ) -> bool {
        lock(&self.entries).get(key).is_some_and(|entry| {
            entry.fingerprint == fingerprint
                && seen.is_some()
                && entry.resource_version.as_ref() == seen
        })
    }
}

/// Locks one of the cache's maps. Ignores poisoning: a panic cannot leave a map inconsistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_object_is_up_to_date_only_if_content_and_resource_version_match_the_last_apply() {
        let cache = ReconcileCache::default();
        let version = Some("7".to_owned());
        assert!(!cache.is_up_to_date("a", "x", version.as_ref()));
        cache.record_apply("a".to_owned(), "x".to_owned(), version.clone());
        assert!(cache.is_up_to_date("a", "x", version.as_ref()));
        assert!(
            !cache.is_up_to_date("a", "y", version.as_ref()),
            "something else is wanted"
        );
        assert!(
            !cache.is_up_to_date("a", "x", Some(&"8".to_owned())),
            "somebody changed it"
        );
        assert!(!cache.is_up_to_date("a", "x", None), "somebody deleted it");
    }
}
