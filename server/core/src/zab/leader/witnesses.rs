//! Applies the rules of `election/eligibility.rs` to the servers that may have lost data.
//!
//! Such a server has forgotten its acknowledgements, so discovery needs witnesses in every quorum that it could have been
//! part of. It has also forgotten its promises, and another candidate may still count one. It therefore begins this
//! leader's epoch only after those witnesses have stored something that the leader sent after the server had connected:
//! NEWLEADER, or else a transaction. Their histories are then newer than that candidate's, which can get no quorum.

use std::collections::BTreeSet;

use zk_wire::client::Request;
use zk_wire::{SessionId, Sid};

use super::link::LinkState;
use super::write_request::WriteRequest;
use super::{Leading, RoleOver, Stage};
use crate::election::eligibility::{Answer, are_witnesses_represented, is_conclusive};
use crate::ensemble::Ensemble;
use crate::io::Outputs;
use crate::local::Local;
use crate::request::prep::Write;
use crate::time::Now;

/// Tells the witnesses from the other servers that have taken part in this leadership.
#[derive(Debug, Default)]
pub(super) struct Witnesses {
    /// The servers that may have lost data.
    others: BTreeSet<Sid>,
    /// The added voters that no earlier leader has synchronized.
    new_voters: BTreeSet<Sid>,
}

impl Witnesses {
    pub(super) fn new(local: &Local) -> Self {
        Self {
            others: BTreeSet::from_iter(
                (!local.voter_state().is_witness()).then_some(local.cfg.sid),
            ),
            new_voters: local.new_voters(),
        }
    }

    /// Records that the server `sid` may have lost data.
    pub(super) fn exclude(&mut self, sid: Sid) {
        self.others.insert(sid);
    }

    /// Whether the replies of `sids` suffice for discovery. The election cannot ensure that, because its votes may be stale.
    pub(super) fn is_conclusive(&self, sids: &BTreeSet<Sid>, ensemble: &Ensemble) -> bool {
        is_conclusive(ensemble, |sid| match sids.contains(&sid) {
            false => Answer::Missing,
            true if !self.others.contains(&sid) => Answer::Witness,
            true if self.new_voters.contains(&sid) => Answer::NewVoter,
            true => Answer::AfterLoss,
        })
    }

    fn are_represented(&self, have_begun: &BTreeSet<Sid>, ensemble: &Ensemble) -> bool {
        let has_lost_data = |sid| self.others.contains(&sid);
        are_witnesses_represented(ensemble, |sid| have_begun.contains(&sid), has_lost_data)
    }
}

impl Leading {
    /// Lets the servers that may have lost data begin the epoch, as far as that is safe by now. Proposes an empty multi as a
    /// barrier for each learner that has connected too late for NEWLEADER to serve as one.
    pub(super) fn admit_non_witnesses(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let (have_begun, positions) = match &self.stage {
            Stage::Discovery { .. } | Stage::EpochAcks(_) => return Ok(()),
            Stage::Synchronization { acked, .. } => {
                (self.witnesses.are_represented(acked, &local.ensemble), None)
            }
            Stage::Broadcast(b) => (true, Some((b.last(), b.committed()))),
        };
        if have_begun {
            self.begin_own_epoch(local, out);
        }
        let (mut admitted, mut needs_barrier) = (Vec::new(), false);
        for (id, link) in &mut self.links {
            let last_zxid = if let LinkState::AwaitWitnesses { last_zxid } = link.state {
                Some(last_zxid)
            } else if link.state == LinkState::AwaitListing && link.may_have_lost_data {
                // The reconfiguration that lists it may hold up all later proposals until it is synchronized.
                None
            } else {
                continue;
            };
            let may_begin = match (positions, link.barrier_after) {
                _ if link.precedes_epoch && have_begun => true,
                (Some((_, committed)), Some(after)) => committed > after,
                (Some((last, _)), None) => {
                    (link.barrier_after, needs_barrier) = (Some(last), true);
                    false
                }
                (None, _) => false,
            };
            admitted.extend(last_zxid.filter(|_| may_begin).map(|last| (*id, last)));
        }
        for (id, last_zxid) in admitted {
            self.start_sync(id, last_zxid, local, out);
        }
        if !needs_barrier {
            return Ok(());
        }
        let barrier = Write::Client(Request::Multi(Vec::new()));
        self.propose(
            WriteRequest::internal(SessionId::NONE, barrier),
            local,
            now,
            out,
        )
    }
}
