//! The leader's rules for servers that may have lost data. See "Witnesses" in `docs/internals/safety.md`.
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
    /// The voters that the previous leader did not have.
    new_voters: BTreeSet<Sid>,
}

impl Witnesses {
    pub(super) fn new(local: &Local) -> Self {
        Self {
            others: BTreeSet::from_iter((!local.is_witness()).then_some(local.cfg.sid)),
            new_voters: local.new_voters(),
        }
    }

    /// Records that the server `sid` may have lost data.
    pub(super) fn exclude(&mut self, sid: Sid) {
        self.others.insert(sid);
    }

    /// Whether the replies of `sids` reveal every accepted epoch and committed transaction that still exists. The
    /// election cannot ensure that, because its votes may be stale.
    ///
    /// A former voter does not complete a quorum. After a change of the static member list, it may have been the only
    /// server that this quorum shared with one of the old list.
    pub(super) fn is_conclusive(&self, sids: &BTreeSet<Sid>, ensemble: &Ensemble) -> bool {
        let testifies = |sid| sids.contains(&sid) && !self.others.contains(&sid);
        let is_new = |sid| sids.contains(&sid) && self.new_voters.contains(&sid);
        ensemble.is_quorum_of(|sid| testifies(sid) || is_new(sid))
            && ensemble.overlaps_every_quorum(testifies)
            || ensemble.all_voters(|sid| sids.contains(&sid))
    }

    /// Whether every quorum has a witness among `sids`, or else `sids` are all the witnesses that are left.
    fn are_represented(&self, sids: &BTreeSet<Sid>, ensemble: &Ensemble) -> bool {
        ensemble.overlaps_every_quorum(|sid| sids.contains(&sid) && !self.others.contains(&sid))
            || ensemble.all_voters(|sid| sids.contains(&sid) || self.others.contains(&sid))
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
            let LinkState::AwaitWitnesses { last_zxid, after } = &mut link.state else {
                continue;
            };
            match (positions, *after) {
                _ if link.precedes_epoch && have_begun => admitted.push((*id, *last_zxid)),
                (Some((_, committed)), Some(after)) if committed > after => {
                    admitted.push((*id, *last_zxid));
                }
                (Some((last, _)), None) => (*after, needs_barrier) = (Some(last), true),
                (None, _) | (_, Some(_)) => {}
            }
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
