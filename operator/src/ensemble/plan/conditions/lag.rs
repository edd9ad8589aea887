//! Describes voters that are not in sync.

use std::collections::BTreeSet;

use quorate_crd::Reason;

use super::ConditionInputs;
use crate::ensemble::condition::Finding;
use crate::ensemble::plan::health::{lagging_for, not_catching_up};
use crate::ensemble::plan::{STABILIZATION_S, START_GRACE_S};

impl ConditionInputs<'_> {
    /// Reports own voters whose lag is more than a spike, for `Ready`.
    pub(super) fn lagging_voters(&self) -> Option<Finding> {
        let lagging = lagging_for(self.ensemble, self.quorum, STABILIZATION_S, self.now);
        self.lag_finding(&(&lagging & &self.own_voters()), "lags behind the leader")
    }

    /// Reports voters of any site that do not catch up, for `Degraded`.
    pub(super) fn lasting_lag(&self) -> Option<Finding> {
        let what = format!(
            "has lagged behind the leader for {} min",
            START_GRACE_S / 60
        );
        self.lag_finding(
            &not_catching_up(self.ensemble, self.quorum, self.now),
            &what,
        )
    }

    /// The message omits the lag, which would cause a status update at every reconcile.
    fn lag_finding(&self, ids: &BTreeSet<u8>, what: &str) -> Option<Finding> {
        let (name, namespace) = (&self.ensemble.name, &self.ensemble.namespace);
        let message = format!(
            "{} {what}, so the operator stops no voter that keeps up; repair its disk or its network, or reduce the \
             writes. kubectl quorate status {name} -n {namespace} shows the lag",
            self.names_of(ids)
        );
        (!ids.is_empty()).then(|| Finding::new(Reason::VoterLagging, message))
    }

    /// Returns the voters that the quorum cannot count on. One that is stopping, or whose restart holds the sites' lease,
    /// may leave at any moment.
    pub(super) fn unreliable_voters(&self) -> BTreeSet<u8> {
        let mut ids = self.quorum.out_of_sync();
        ids.extend(self.site.and_then(|site| site.restarting));
        let is_stopping = |id: &&u8| self.observed.voters.get(id).is_some_and(|v| v.terminating);
        ids.extend(self.quorum.members.voters.iter().filter(is_stopping));
        ids
    }

    /// Says that `risk` lasts until the voters `ids` are in sync. The reason is `otherwise` unless all of them lag.
    pub(super) fn until_in_sync(
        &self,
        risk: &str,
        ids: &BTreeSet<u8>,
        otherwise: Reason,
    ) -> Finding {
        let names = self.names_of(ids);
        match ids.iter().all(|id| self.quorum.lags(*id)) {
            true => Finding::new(
                Reason::VoterLagging,
                format!("{risk} until {names} has caught up with the leader"),
            ),
            false => Finding::new(
                otherwise,
                format!("{risk} until {names} follows the leader again"),
            ),
        }
    }

    fn names_of(&self, ids: &BTreeSet<u8>) -> String {
        Vec::from_iter(ids.iter().map(|id| self.name_of(*id))).join(", ")
    }
}
