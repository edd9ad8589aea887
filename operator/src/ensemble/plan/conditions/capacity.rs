//! Reports in the `Degraded` condition that the data has filled the memory or the volumes.

use quorate_admin::capacity::CapacityPage;
use quorate_crd::Reason;

use super::ConditionInputs;
use crate::ensemble::condition::Finding;

impl ConditionInputs<'_> {
    /// Reports that the leader refuses growth, or that one server has no capacity left. The message
    /// has no sizes, which would cause a status update at every reconcile.
    pub(super) fn capacity(&self) -> Option<Finding> {
        let (resource, problem, is_voter) = if let Some(resource) = self.exhausted() {
            let problem = "writes that grow the data are refused, because no quorum has";
            (resource, problem.to_owned(), true)
        } else {
            self.observed.servers().find_map(|(_, server)| {
                let resource = server.report.as_ref()?.capacity.as_ref()?.lacking()?;
                let problem = format!("{} may fail, because it has no", server.pod);
                Some((
                    resource,
                    problem,
                    self.observed
                        .voters
                        .values()
                        .any(|voter| voter.pod == server.pod),
                ))
            })?
        };
        let (reason, remedy) = match (resource == CapacityPage::MEMORY, is_voter) {
            (true, true) => (Reason::MemoryFull, "raise voters.resources.limits.memory"),
            (true, false) => (
                Reason::MemoryFull,
                "raise observers.resources.limits.memory",
            ),
            (false, _) => (Reason::DiskFull, self.disk_remedy(is_voter)),
        };
        let (name, namespace) = (&self.ensemble.name, &self.ensemble.namespace);
        let message = format!(
            "{problem} {resource} capacity left; {remedy}, or delete znodes; for the largest subtrees: kubectl \
             quorate subtrees {name} -n {namespace}"
        );
        Some(Finding { reason, message })
    }

    /// Returns the resource for whose lack the leader, in any site, refuses growth.
    fn exhausted(&self) -> Option<&str> {
        let leader = self.quorum.leader()?;
        let report = match self.observed.voters.get(&leader) {
            Some(voter) => &voter.report,
            None => &self.observed.site.remote.get(&leader)?.report,
        };
        report.as_ref()?.capacity.as_ref()?.exhausted.as_deref()
    }

    /// Returns the advice for a full volume.
    pub(super) fn disk_remedy(&self, is_voter: bool) -> &'static str {
        match (is_voter, &self.ensemble.log_storage) {
            (true, None) => "raise voters.storage.size",
            (true, Some(_)) => {
                "raise voters.storage.size or voters.logStorage.size, whichever volume is full"
            }
            (false, _) => "free disk space on the observer's node",
        }
    }
}
