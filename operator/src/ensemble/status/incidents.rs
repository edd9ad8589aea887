//! Detects server incidents that the operator did not cause, such as crashes and evictions. Each is reported once, when
//! it first appears in the status.

use quorate_crd::ZkEnsembleStatus;

use crate::ensemble::observe::{Observed, ServerPod};

/// A server's crash, eviction or other disruption that the operator did not cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incident {
    /// Name of the affected pod.
    pub pod: String,
    /// Machine-readable Event reason, e.g. `Evicted`.
    pub reason: &'static str,
    /// Human-readable Event note.
    pub text: String,
}

/// Returns the incidents that the conditions of `status` mention and those of `before` did not.
pub fn new_incidents(
    before: Option<&ZkEnsembleStatus>,
    status: &ZkEnsembleStatus,
    observed: &Observed,
) -> Vec<Incident> {
    let mentions = |status: &ZkEnsembleStatus, words: &str| {
        let mut conditions = status.conditions.iter();
        conditions.any(|condition| condition.message.contains(words))
    };
    let happened = observed
        .servers()
        .filter_map(|(_, server)| incident_of(server));
    let is_new = |(words, _): &(String, Incident)| {
        mentions(status, words) && !before.is_some_and(|before| mentions(before, words))
    };
    happened
        .filter(is_new)
        .map(|(_, incident)| incident)
        .collect()
}

/// Returns the server's current incident, if any, with the phrase that identifies it in a condition message.
fn incident_of(server: &ServerPod) -> Option<(String, Incident)> {
    let pod = &server.pod;
    let (reason, words, text) = match (&server.outage_cause, &server.problem) {
        (Some(departure), _) => {
            let words = format!("{pod} {}", departure.description);
            (departure.reason, words.clone(), words)
        }
        (None, Some(trouble)) if server.crashing => {
            let words = format!("{pod} crashes");
            ("ServerEnded", words.clone(), format!("{words} ({trouble})"))
        }
        _ => return None,
    };
    let pod = pod.clone();
    Some((words, Incident { pod, reason, text }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::observe::OutageCause;
    use crate::ensemble::plan::plan;
    use crate::ensemble::status::compose;
    use crate::fixtures::{healthy, now, valid};

    /// Simulates one reconcile, and returns the resulting status and its new incidents.
    fn reconcile(
        before: Option<&ZkEnsembleStatus>,
        observed: &Observed,
    ) -> (ZkEnsembleStatus, Vec<Incident>) {
        let ensemble = valid(3);
        let plan = plan(&ensemble, observed, now());
        let status = compose(before, &ensemble, observed, &plan, None, now());
        let news = new_incidents(before, &status, observed);
        (status, news)
    }

    #[test]
    fn an_eviction_and_a_crash_are_reported_once_each() {
        let (rests, none) = reconcile(None, &healthy(&valid(3), 1));
        assert_eq!(none, []);
        let mut evicted = healthy(&valid(3), 1).starting(3, 5);
        evicted.voter_mut(3).terminating = true;
        evicted.voter_mut(3).outage_cause = Some(OutageCause {
            reason: "Evicted",
            description: "was evicted from node3".to_owned(),
        });
        let (status, news) = reconcile(Some(&rests), &evicted);
        let reported = Incident {
            pod: "demo-voter-2".to_owned(),
            reason: "Evicted",
            text: "demo-voter-2 was evicted from node3".to_owned(),
        };
        assert_eq!(news, [reported]);
        assert_eq!(reconcile(Some(&status), &evicted).1, [], "it is known");
        let crashes = healthy(&valid(3), 1).crashing(2);
        let (status, news) = reconcile(Some(&status), &crashes);
        assert_eq!(news.len(), 1);
        assert_eq!(news[0].reason, "ServerEnded");
        assert!(news[0].text.contains("tickTime"), "{news:?}");
        assert_eq!(reconcile(Some(&status), &crashes).1, []);
        let (_, again) = reconcile(Some(&rests), &crashes);
        assert_eq!(again.len(), 1, "after it was well again");
    }
}
