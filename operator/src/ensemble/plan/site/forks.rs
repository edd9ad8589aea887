//! Describes the states after a fork that a person has to resolve.

use quorate_admin::status::BlockerPage;
use quorate_crd::Reason;

use super::SiteView;
use crate::ensemble::condition::Finding;
use crate::ensemble::plan::reports::report_of;
use crate::ensemble::plan::sides;
use crate::ensemble::plan::wording::join_truncated;
use crate::members::printable;

impl SiteView<'_> {
    /// Describes the state of a site whose servers stay out of service because of another side of a fork.
    pub(super) fn standstill(&self) -> Option<Finding> {
        let (name, namespace) = (&self.ensemble.name, &self.ensemble.namespace);
        if sides::has_yielded(self.ensemble, self.observed) {
            let message = format!(
                "another side of the ensemble serves clients without this site's forced recovery, so the voters here \
                 keep their data and serve nobody. To keep the other side, delete this ZkEnsemble with its volumes, \
                 and create it again with the role Standby. To keep this side, stop the other one, and run kubectl \
                 quorate recover {name} -n {namespace}"
            );
            return Some(Finding::new(Reason::Yielded, message));
        }
        let (pod, blocker) = self.observed.voters.values().find_map(|server| {
            let blocker = server.report.as_ref()?.blocker.as_ref()?;
            (blocker.reason == BlockerPage::AWAITING_SITE).then_some((&server.pod, blocker))
        })?;
        let message = match blocker
            .other_server
            .filter(|_| blocker.awaits_silent_site())
        {
            Some(other) => format!(
                "{pod} does not serve, because the site of server {other} has not answered since its start, and may have \
                 been promoted. Bring that site or the network back. If you are sure that no other site was promoted, run \
                 kubectl quorate site confirm-no-promotion {name} -n {namespace}"
            ),
            None => format!(
                "{pod} waits for another site: {}",
                printable(&blocker.message)
            ),
        };
        Some(Finding::new(Reason::AwaitingSite, message))
    }

    /// Describes the servers elsewhere that serve clients on another side of a fork.
    pub(super) fn split_brain(&self) -> Option<Finding> {
        let leader = report_of(self.observed, self.quorum.leader()?)?;
        let ids = sides::serving_apart(self.observed, leader);
        let names: Vec<String> = ids.iter().map(|id| self.name_of(*id)).collect();
        let message = format!(
            "another side of the ensemble serves clients, so two clients can hold the same lock: {}. Stop the side that \
             should not serve. Apache servers cannot be fenced, and sites fence each other only with the same secret",
            join_truncated(names)
        );
        (!ids.is_empty()).then(|| Finding::new(Reason::SplitBrain, message))
    }
}
