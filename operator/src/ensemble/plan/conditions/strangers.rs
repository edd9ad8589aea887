//! Describes pods that serve another ensemble, and strangers that have taken a pod's place.

use quorate_crd::Reason;

use super::ConditionInputs;
use crate::ensemble::condition::Finding;
use crate::ensemble::observe::SERVES_OTHER_ENSEMBLE;
use crate::ensemble::plan::identity::stranger_in_place_of;

impl ConditionInputs<'_> {
    /// Reports a voter or an observer that serves another ensemble. The deletion of its data is advised only while a leader
    /// shows that the ensemble has its own.
    pub(super) fn joined_other_ensemble(&self) -> Option<Finding> {
        self.quorum.leader()?;
        let mut servers = self.observed.servers();
        let (id, server) = servers.find(|(_, server)| server.serves_other_ensemble)?;
        let has_claims = self.observed.voters.contains_key(&id);
        let message = server.other_ensemble_advice(self.ensemble, has_claims);
        Some(Finding::new(Reason::JoinedOtherEnsemble, message))
    }

    /// Reports a stranger that keeps a pod out.
    pub(super) fn stranger(&self) -> Option<Finding> {
        let mut ids = self.observed.voters.keys();
        let found = ids.find_map(|id| stranger_in_place_of(self.observed, *id, self.now))?;
        let message = format!(
            "{found}; stop that process. It may be a server with a copied configuration, a clone, or a force-deleted pod on \
             a node that still runs"
        );
        Some(Finding::new(Reason::DuplicateServerId, message))
    }

    /// Explains why the voter `id` does not count, if its identity is the cause.
    pub(super) fn identity_fault(&self, id: u8) -> Option<String> {
        let server = self.observed.voters.get(&id)?;
        match server.serves_other_ensemble {
            true => Some(format!("{} {SERVES_OTHER_ENSEMBLE}", server.pod)),
            false => stranger_in_place_of(self.observed, id, self.now),
        }
    }
}
