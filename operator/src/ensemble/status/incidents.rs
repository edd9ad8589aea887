//! Detects server incidents that the operator did not cause, such as crashes and evictions. Each is reported once, by
//! the first reconcile that finds the server unhealthy.

use k8s_openapi::jiff::Timestamp;

use crate::ensemble::observe::{Observed, OutageCause, ServerPod};
use crate::ensemble::plan::is_unhealthy;

/// A server's crash, eviction or other disruption that the operator did not cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incident {
    /// Name of the affected pod.
    pub pod: String,
    /// Machine-readable Event reason, e.g. `Evicted`.
    pub reason: &'static str,
    /// Human-readable Event note.
    pub text: String,
    /// The cause of the outage; `None` for a crash loop, whose `text` changes while the incident stays the same.
    outage: Option<OutageCause>,
}

/// Returns the ongoing incidents of all unhealthy servers.
pub fn incidents(observed: &Observed, now: Timestamp) -> Vec<Incident> {
    let servers = observed.servers().map(|(_, server)| server);
    let unhealthy = servers.filter(|server| is_unhealthy(server, now));
    unhealthy.filter_map(incident_of).collect()
}

/// Returns the incidents in `current` that were not yet ongoing in `before`.
pub fn new_incidents(before: &[Incident], mut current: Vec<Incident>) -> Vec<Incident> {
    let is_same = |old: &Incident, new: &Incident| old.pod == new.pod && old.outage == new.outage;
    current.retain(|new| !before.iter().any(|old| is_same(old, new)));
    current
}

fn incident_of(server: &ServerPod) -> Option<Incident> {
    let pod = server.pod.clone();
    let (reason, text) = match (&server.outage_cause, &server.problem) {
        (Some(outage), _) => (outage.reason, format!("{pod} {}", outage.description)),
        (None, Some(problem)) if server.crashing => {
            ("ServerEnded", format!("{pod} crashes ({problem})"))
        }
        _ => return None,
    };
    let outage = server.outage_cause.clone();
    Some(Incident {
        pod,
        reason,
        text,
        outage,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{healthy, now, valid};

    /// Simulates one reconcile, and returns its ongoing incidents and the new ones among them.
    fn reconcile(before: &[Incident], observed: &Observed) -> (Vec<Incident>, Vec<Incident>) {
        let current = incidents(observed, now());
        (current.clone(), new_incidents(before, current))
    }

    #[test]
    fn an_eviction_and_a_crash_are_reported_once_each() {
        let (idle, none) = reconcile(&[], &healthy(&valid(3), 1));
        assert_eq!(none, []);
        let mut evicted = healthy(&valid(3), 1).starting(3, 5);
        evicted.voter_mut(3).terminating = true;
        evicted.voter_mut(3).outage_cause = Some(OutageCause {
            reason: "Evicted",
            description: "was evicted from node3".to_owned(),
        });
        let (ongoing, news) = reconcile(&idle, &evicted);
        let reported = Incident {
            pod: "demo-voter-2".to_owned(),
            reason: "Evicted",
            text: "demo-voter-2 was evicted from node3".to_owned(),
            outage: evicted.voter_mut(3).outage_cause.clone(),
        };
        assert_eq!(news, [reported]);
        assert_eq!(reconcile(&ongoing, &evicted).1, [], "it is known");
        let mut crashes = healthy(&valid(3), 1).crashing(2);
        let (ongoing, news) = reconcile(&ongoing, &crashes);
        assert_eq!(news.len(), 1);
        assert_eq!(news[0].reason, "ServerEnded");
        assert!(news[0].text.contains("tickTime"), "{news:?}");
        assert_eq!(reconcile(&ongoing, &crashes).1, []);
        crashes.voter_mut(2).problem = Some("CrashLoopBackOff".to_owned());
        assert_eq!(reconcile(&ongoing, &crashes).1, [], "the same crash loop");
        let (_, again) = reconcile(&idle, &crashes);
        assert_eq!(again.len(), 1, "after it was well again");
    }
}
