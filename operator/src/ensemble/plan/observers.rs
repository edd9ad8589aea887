//! Plans the rolling restart of observers.
//!
//! No quorum depends on observers, so several may be down at once. The first observer with a new template is a canary:
//! it must serve clients before more healthy observers, or the voters, are restarted.

use k8s_openapi::jiff::Timestamp;

use super::custody::refuses_leader;
use super::{Quorum, RestartReason, START_GRACE_S, Step, Wait, seconds_since, serves};
use crate::ensemble::build::ServerGroup;
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;

/// A rollout may take down one in this many observers at a time.
const OBSERVERS_PER_UNAVAILABLE: usize = 4;

/// The rollout and scaling state of all observers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObserverRollout {
    /// Number of observers in the spec.
    pub(super) wanted: usize,
    /// Number of desired observers that are ready and serve clients.
    pub(super) serving: usize,
    /// Whether an observer StatefulSet is missing or does not have the desired template yet.
    pub(super) objects_pending: bool,
    /// Number of observer pods with an outdated template.
    pub(super) outdated: usize,
    /// The reason why no outdated observer can be restarted now.
    pub(super) wait: Option<Wait>,
    /// Name of an updated observer pod that fails to run, while no other observer proves that the new template works.
    pub(super) failed: Option<String>,
    /// Name of an updated observer pod that is still starting, within its grace period.
    pub(super) starting: Option<String>,
    /// Number of observer pods that the spec no longer asks for.
    pub(super) to_prune: usize,
}

impl ObserverRollout {
    /// Returns why the voters' rollout must wait for the observers; `None` once the observers are updated. A stuck
    /// observer, such as an unschedulable one, is ignored if another observer proves that the template works.
    /// Observers that wait for a person to resolve a conflict are ignored too.
    pub(super) fn voter_wait(&self) -> Option<Wait> {
        if self.objects_pending {
            return Some(Wait::ObserverSets);
        }
        if let Some(failed) = &self.failed {
            return Some(Wait::NewSpecRuns(failed.clone()));
        }
        if self.outdated > 0 && !matches!(self.wait, Some(Wait::Conflict(_))) {
            return Some(Wait::ObserversRestarted(self.outdated));
        }
        self.starting.clone().map(Wait::Serving)
    }
}

/// An observer pod, with its zone and whether its template is outdated.
struct ObserverEntry<'a> {
    id: u8,
    zone: &'a str,
    pod: &'a ServerPod,
    outdated: bool,
}

impl ObserverEntry<'_> {
    /// Whether the observer serves clients, is ready and is not terminating.
    fn is_available(&self) -> bool {
        serves(self.pod) && self.pod.ready_since.is_some() && !self.pod.terminating
    }
}

/// Computes the state of the observers, and picks an outdated one to restart if that is safe.
pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    template: &dyn Fn(ServerGroup<'_>) -> String,
    observed: &Observed,
    quorum: &Quorum,
    now: Timestamp,
) -> (ObserverRollout, Option<Step>) {
    let mut state = ObserverRollout::default();
    let mut seen = Vec::new();
    for group in &ensemble.observers.groups {
        let found = observed.observers.get(&group.zone);
        let template = template(ServerGroup::Observers(group));
        let set = found.and_then(|found| found.set.as_ref());
        let current = set.filter(|set| set.template_fingerprint.as_ref() == Some(&template));
        let revision = current.and_then(|set| set.update_revision.as_ref());
        state.objects_pending |= revision.is_none();
        state.wanted += usize::from(group.replicas);
        for (id, pod) in found.iter().flat_map(|found| &found.pods) {
            seen.push(ObserverEntry {
                id: *id,
                zone: &group.zone,
                pod,
                // No pod counts as outdated until its StatefulSet has the desired template, because the target revision
                // is unknown.
                outdated: revision.is_some() && pod.revision.as_ref() != revision,
            });
        }
    }
    let wanted = |id: u8| {
        ensemble
            .observers
            .groups
            .iter()
            .any(|g| g.desired_ids().any(|w| w == id))
    };
    state.serving = seen
        .iter()
        .filter(|s| wanted(s.id) && s.is_available())
        .count();
    let pods: usize = observed.observers.values().map(|g| g.pods.len()).sum();
    state.to_prune = pods - seen.iter().filter(|s| wanted(s.id)).count();
    state.outdated = seen.iter().filter(|s| s.outdated).count();
    let updated = || seen.iter().filter(|s| !s.outdated);
    if !state.objects_pending && !updated().any(ObserverEntry::is_available) {
        let failed = updated().find(|s| s.pod.is_stuck());
        state.failed = failed.map(|s| s.pod.pod.clone());
    }
    let coming = updated().find(|s| {
        let since = s.pod.unready_since.or(s.pod.created);
        let young = since.is_none_or(|since| seconds_since(since, now) <= START_GRACE_S);
        !s.is_available() && !s.pod.is_stuck() && young
    });
    state.starting = coming.map(|s| s.pod.pod.clone());
    if state.outdated == 0 {
        return (state, None);
    }
    match choose(&state, &seen, quorum, now) {
        Ok(step) => (state, Some(step)),
        Err(wait) => {
            state.wait = Some(wait);
            (state, None)
        }
    }
}

fn choose(
    state: &ObserverRollout,
    seen: &[ObserverEntry<'_>],
    quorum: &Quorum,
    now: Timestamp,
) -> Result<Step, Wait> {
    let restart = |server: &ObserverEntry<'_>, why| Step::restart(server.id, server.pod, why);
    let outdated = || seen.iter().filter(|s| s.outdated && !s.pod.terminating);
    if let Some(failed) = &state.failed {
        return Err(Wait::NewSpecRuns(failed.clone()));
    }
    // The other observers probably have the same data, and may not have met the leader yet.
    if let Some(refusing) = seen.iter().find(|s| refuses_leader(s.pod)) {
        return Err(Wait::Conflict(refusing.pod.pod.clone()));
    }
    let absent = outdated().find(|s| !serves(s.pod) && s.pod.ready_since.is_none());
    if let Some(absent) = absent {
        return Ok(restart(absent, RestartReason::OutdatedAndAbsent));
    }
    // An observer that serves but stays unready may be unready because of its old spec, so restart it without further
    // checks.
    let unready = outdated().find(|s| {
        let since = s.pod.unready_since.filter(|_| s.pod.ready_since.is_none());
        since.is_some_and(|since| seconds_since(since, now) > START_GRACE_S)
    });
    if let Some(unready) = unready {
        return Ok(restart(unready, RestartReason::OutdatedAndUnready));
    }
    if quorum.leader().is_none() {
        return Err(Wait::Leader);
    }
    let proven = seen.iter().any(|s| !s.outdated && s.is_available());
    let allowed = if proven {
        (state.wanted / OBSERVERS_PER_UNAVAILABLE).max(1)
    } else {
        1
    };
    let away: Vec<&ObserverEntry<'_>> = seen.iter().filter(|s| !s.is_available()).collect();
    let missing = state.wanted.saturating_sub(seen.len());
    if let Some(first) = away.first().filter(|_| away.len() + missing >= allowed) {
        return Err(Wait::Serving(first.pod.pod.clone()));
    }
    if missing >= allowed {
        return Err(Wait::ObserversCreated(missing));
    }
    // Prefer the zone with the fewest unavailable observers, so that no zone is without observers longer than
    // necessary.
    let away_in = |zone: &str| away.iter().filter(|s| s.zone == zone).count();
    let next = outdated().max_by_key(|s| (std::cmp::Reverse(away_in(s.zone)), s.id));
    let next = next.ok_or(Wait::ObserversStopped)?;
    Ok(restart(next, RestartReason::OutdatedObserver))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::build::{ConfigHashes, template_fingerprint};
    use crate::ensemble::plan::plan as whole;
    use crate::fixtures::{healthy, now, seconds_ago, valid_with_observers};

    fn plan_of(
        ensemble: &ValidatedEnsemble,
        observed: &Observed,
        quorum: &Quorum,
    ) -> (ObserverRollout, Option<Step>) {
        let template = |servers: ServerGroup<'_>| {
            template_fingerprint(ensemble, servers, &ConfigHashes::default())
        };
        plan(ensemble, &template, observed, quorum, now())
    }

    /// Returns the text of the planned restart, or the reason for waiting.
    #[track_caller]
    fn next(replicas: i32, change: impl FnOnce(&mut Observed)) -> String {
        let ensemble = valid_with_observers(replicas);
        let mut observed = healthy(&ensemble, 1);
        change(&mut observed);
        let quorum = Quorum::read(&ensemble, &observed);
        match plan_of(&ensemble, &observed, &quorum) {
            (_, Some(step)) => step.text(),
            (state, None) => state.wait.map(|wait| wait.to_string()).unwrap_or_default(),
        }
    }

    fn outdate(observed: &mut Observed) {
        for pod in observed
            .observers
            .values_mut()
            .flat_map(|g| g.pods.values_mut())
        {
            pod.revision = Some("old".to_owned());
        }
    }

    fn change(observed: &mut Observed, zone: &str, id: u8, change: impl FnOnce(&mut ServerPod)) {
        change(
            observed
                .observers
                .get_mut(zone)
                .unwrap()
                .pods
                .get_mut(&id)
                .unwrap(),
        );
    }

    fn updated(pod: &mut ServerPod) {
        pod.revision = Some("new".to_owned());
    }

    fn starts(pod: &mut ServerPod) {
        updated(pod);
        (pod.ready_since, pod.report) = (None, None);
        pod.unready_since = Some(seconds_ago(20));
    }

    #[test]
    fn first_updated_observer_must_serve_before_the_others_restart() {
        let restarts = |pod: &str| format!("restarting {pod} with the new spec");
        assert_eq!(next(12, |_| {}), "");
        assert_eq!(next(12, outdate), restarts("demo-observer-c-3"));
        let first_starts = |o: &mut Observed| {
            outdate(o);
            change(o, "c", 99, starts);
        };
        assert_eq!(
            next(12, first_starts),
            "waiting for demo-observer-c-3 to serve clients"
        );
        let first_serves = |o: &mut Observed| {
            outdate(o);
            change(o, "c", 99, updated);
        };
        assert_eq!(next(12, first_serves), restarts("demo-observer-c-2"));
        // Once the first updated observer serves, a quarter of the observers may be down, spread over the zones.
        let second_starts = |o: &mut Observed| {
            first_serves(o);
            change(o, "c", 98, starts);
        };
        assert_eq!(next(12, second_starts), restarts("demo-observer-b-3"));
        let third_starts = |o: &mut Observed| {
            second_starts(o);
            change(o, "b", 67, starts);
            change(o, "a", 35, starts);
        };
        assert_eq!(
            next(12, third_starts),
            "waiting for demo-observer-a-3 to serve clients"
        );
        let gone = |o: &mut Observed| {
            outdate(o);
            o.observers.get_mut("b").unwrap().pods.remove(&64);
        };
        assert_eq!(next(3, gone), "waiting for 1 observer to be created");
    }

    #[test]
    fn outdated_observer_restarts_at_once_only_if_unready_and_unreachable() {
        let after = |lose: fn(&mut ServerPod)| {
            next(3, |o| {
                outdate(o);
                change(o, "a", 32, lose);
            })
        };
        let waits = "waiting for demo-observer-a-0 to serve clients";
        assert_eq!(after(|pod| pod.report = None), waits);
        assert_eq!(after(|pod| pod.ready_since = None), waits);
        let gone = after(|pod| (pod.report, pod.ready_since) = (None, None));
        assert_eq!(gone, "restarting demo-observer-a-0 with the new spec");
    }

    #[test]
    fn outdated_observer_that_serves_but_stays_unready_restarts_after_the_grace_period() {
        let unready_for = |seconds: i64| {
            next(3, |o| {
                outdate(o);
                change(o, "a", 32, |pod| {
                    pod.ready_since = None;
                    pod.unready_since = Some(seconds_ago(seconds));
                });
            })
        };
        let waits = "waiting for demo-observer-a-0 to serve clients";
        assert_eq!(unready_for(START_GRACE_S), waits);
        let goes = "restarting demo-observer-a-0 with the new spec";
        assert_eq!(unready_for(START_GRACE_S + 1), goes);
    }

    #[test]
    fn observer_rollout_stops_at_the_first_crashing_pod_and_a_revert_restarts_that_pod() {
        let crashes = |pod: &mut ServerPod| {
            starts(pod);
            pod.crashing = true;
        };
        let bad = |o: &mut Observed| {
            outdate(o);
            change(o, "c", 99, crashes);
        };
        assert_eq!(
            next(12, bad),
            "waiting for demo-observer-c-3 to run with the new spec"
        );
        let reverted = |o: &mut Observed| {
            change(o, "c", 99, |pod| {
                crashes(pod);
                pod.revision = Some("bad".to_owned());
            });
        };
        assert_eq!(
            next(12, reverted),
            "restarting demo-observer-c-3 with the new spec"
        );
    }

    #[test]
    fn voters_restart_only_after_the_observers_run_the_new_spec() {
        let ensemble = valid_with_observers(3);
        let restarted = |change_observers: &dyn Fn(&mut Observed)| {
            let mut observed = healthy(&ensemble, 1).outdated(&[1, 2, 3]);
            change_observers(&mut observed);
            match whole(&ensemble, &observed, now()).step {
                Some(Step::Restart { pod, .. }) => Some(pod),
                _ => None,
            }
        };
        assert_eq!(restarted(&outdate).as_deref(), Some("demo-observer-c-0"));
        assert_eq!(restarted(&|_| {}).as_deref(), Some("demo-voter-2"));
        let starting = |o: &mut Observed| change(o, "a", 32, starts);
        assert_eq!(restarted(&starting), None);
        // One crashing observer does not block the voters, because the other observers prove that the new spec works.
        let crashing = |o: &mut Observed| {
            starting(o);
            change(o, "a", 32, |pod| pod.crashing = true);
        };
        assert_eq!(restarted(&crashing).as_deref(), Some("demo-voter-2"));
        let young = |o: &mut Observed| {
            change(o, "a", 32, |pod| pod.created = Some(seconds_ago(20)));
        };
        assert_eq!(restarted(&young).as_deref(), Some("demo-voter-2"));
    }

    #[test]
    fn surplus_observer_pods_are_counted_for_pruning() {
        let ensemble = valid_with_observers(3);
        let mut observed = healthy(&valid_with_observers(6), 1);
        let quorum = Quorum::read(&ensemble, &observed);
        let (state, _) = plan_of(&ensemble, &observed, &quorum);
        assert_eq!((state.wanted, state.serving, state.to_prune), (3, 3, 3));
        assert_eq!(state.voter_wait(), None);
        observed = healthy(&ensemble, 1);
        let (state, _) = plan_of(&ensemble, &observed, &quorum);
        assert_eq!((state.wanted, state.serving, state.to_prune), (3, 3, 0));
    }
}
