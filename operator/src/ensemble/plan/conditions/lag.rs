//! Describes voters that are not in sync.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use quorate_crd::Reason;

use super::ConditionInputs;
use crate::ensemble::condition::Finding;
use crate::ensemble::plan::health::{lagging_for, not_catching_up};
use crate::ensemble::plan::{Quorum, STABILIZATION_S, START_GRACE_S};
use crate::ensemble::validate::ValidatedEnsemble;

/// Reports the voters among `own` whose lag is more than a spike, for `Ready`.
pub(in crate::ensemble::plan) fn lagging_voters(
    (ensemble, quorum, now): (&ValidatedEnsemble, &Quorum, Timestamp),
    own: &BTreeSet<u8>,
    name_of: impl Fn(u8) -> String,
) -> Option<Finding> {
    let lagging = &lagging_for(ensemble, quorum, STABILIZATION_S, now) & own;
    let names = lagging.into_iter().map(name_of).collect();
    lag_finding(ensemble, names, "lags behind the leader")
}

/// Reports voters of any site that do not catch up, for `Degraded`.
pub(in crate::ensemble::plan) fn lasting_lag(
    (ensemble, quorum, now): (&ValidatedEnsemble, &Quorum, Timestamp),
    name_of: impl Fn(u8) -> String,
) -> Option<Finding> {
    let lagging = not_catching_up(ensemble, quorum, now);
    let minutes = START_GRACE_S / 60;
    let what = format!("has lagged behind the leader for {minutes} min");
    lag_finding(ensemble, lagging.into_iter().map(name_of).collect(), &what)
}

/// The message omits the lag, which would cause a status update at every reconcile.
fn lag_finding(ensemble: &ValidatedEnsemble, names: Vec<String>, what: &str) -> Option<Finding> {
    let (name, namespace) = (&ensemble.name, &ensemble.namespace);
    let names = Some(names).filter(|names| !names.is_empty())?.join(", ");
    let message = format!(
        "{names} {what}, so the operator stops no voter that keeps up; repair its disk or its network, or reduce the \
         writes. kubectl quorate status {name} -n {namespace} shows the lag"
    );
    Some(Finding::new(Reason::VoterLagging, message))
}

impl ConditionInputs<'_> {
    /// Returns the voters that the quorum cannot count on. One that is stopping, or whose restart holds the sites' lease,
    /// may leave at any moment.
    pub(super) fn unreliable_voters(&self) -> BTreeSet<u8> {
        let mut ids = self.quorum.out_of_sync();
        ids.extend(self.site.and_then(|site| site.restarting));
        let is_stopping = |id: &&u8| self.observed.voters.get(id).is_some_and(|v| v.terminating);
        ids.extend(self.quorum.members().voters.iter().filter(is_stopping));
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
        let cause = ids.iter().find_map(|id| self.identity_fault(*id));
        let cause = cause.map_or_else(String::new, |cause| format!(": {cause}"));
        match ids.iter().all(|id| self.quorum.lags(*id)) {
            true => Finding::new(
                Reason::VoterLagging,
                format!("{risk} until {names} has caught up with the leader"),
            ),
            false => Finding::new(
                otherwise,
                format!("{risk} until {names} follows the leader again{cause}"),
            ),
        }
    }

    fn names_of(&self, ids: &BTreeSet<u8>) -> String {
        Vec::from_iter(ids.iter().map(|id| self.name_of(*id))).join(", ")
    }
}
