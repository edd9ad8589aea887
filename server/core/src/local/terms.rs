//! Extends this server's timeline when it begins to lead, and replaces it when it follows another leader.

use zk_wire::recovery::SetAside;
use zk_wire::timeline::{Fork, ForkKind, Lineage, Term, Timeline};
use zk_wire::{Epoch, Zxid};

use super::Local;
use super::custody::Offer;
use crate::db::HistoryState;
use crate::io::{DiskOp, Output, Outputs};
use crate::status::PeerEvent;

impl Local {
    /// Returns the timeline with which this server would lead in `epoch`. `inherited` is the final lineage of one of
    /// its voters, and `confirms` says whether a quorum will store the timeline.
    pub(crate) fn next_timeline(
        &self,
        epoch: Epoch,
        inherited: Option<u64>,
        confirms: bool,
    ) -> Timeline {
        let mut timeline = self.custody.timeline().clone();
        timeline.truncate(self.log.last());
        timeline.yielded = None;
        // The term may never be established, so a voter that has not been synchronized yet must keep counting as new.
        timeline.voters = self.ensemble.committed_voters() - &self.new_voters();
        timeline.keeper_voters = self.keeper_voters();
        let (id, base) = (self.term_id(epoch), timeline.last_txn(self.log.last()));
        // Another server may know that a logged transaction is committed, and so regard the lineage as final.
        let claim = timeline.claim(base.max(self.custody.committed()));
        let is_final = claim.is_some_and(|claim| claim.is_final);
        let unconfirmed = |id| Lineage {
            id,
            confirmed: None,
        };
        // Only a forced config has a version from an epoch that no leader has begun.
        let config = Zxid::from_wire(self.ensemble.version());
        let is_forced = config.counter() == 0
            && config.epoch() > self.epochs.current()
            && config.epoch() < epoch;
        // An empty history starts a new lineage, unless a person has chosen this intact member to continue the old one.
        let was_forced = timeline
            .forks
            .iter()
            .any(|fork| fork.kind == ForkKind::ForcedRecovery);
        let is_intact_member = self.has_whole_history()
            && self.voter_state().has_history()
            && timeline.lineage.is_some();
        let is_survivor = is_intact_member && (is_forced || was_forced);
        let is_founding = base == Zxid::ZERO && !is_survivor;
        let mut lineage = match (timeline.lineage, inherited) {
            _ if is_founding || self.integrity.restored().is_some() => unconfirmed(id),
            (Some(own), _) if is_final || inherited.is_none_or(|id| id == own.id) => own,
            _ => unconfirmed(inherited.unwrap_or(id)),
        };
        lineage.confirmed = lineage.confirmed.or(confirms.then_some(epoch));
        timeline.lineage = Some(lineage);
        if let Some(restored) = self.integrity.restored() {
            let restore = timeline
                .terms
                .iter()
                .find(|term| term.epoch == restored.epoch);
            let at = restore.map_or(Zxid::ZERO, |term| term.base);
            timeline.forks = vec![Fork {
                id,
                kind: ForkKind::Restore,
                at,
                epoch: restored.epoch,
            }];
        } else if is_forced && !is_founding {
            timeline.push_fork(Fork {
                id,
                kind: ForkKind::ForcedRecovery,
                at: base,
                epoch,
            });
        }
        if self.cfg.like_apache {
            return self.timeline_under(Offer {
                leader: self.cfg.sid,
                epoch,
                history: None,
            });
        }
        timeline.push_term(Term { id, epoch, base });
        timeline
    }

    /// Derives a unique id from the seed of this process, which leads an epoch at most once.
    fn term_id(&self, epoch: Epoch) -> u64 {
        crate::hash::sha256_u64(&[
            &self.cfg.seed.to_be_bytes(),
            &self.cfg.sid.0.to_be_bytes(),
            &epoch.0.to_be_bytes(),
        ])
    }

    /// Returns the timeline of this server after the leader of `offer` has synchronized it.
    pub(crate) fn timeline_under(&self, offer: Offer<'_>) -> Timeline {
        if let Some(history) = offer.history {
            return history.timeline.clone();
        }
        let mut timeline = self.custody.timeline().clone();
        timeline.retain_committed(self.custody.committed());
        timeline.epoch = offer.epoch;
        timeline
    }

    /// Persists `timeline` for a history that stays as it is, and restores this server's vote. A history that was lost
    /// or damaged is written as a snapshot, because the next start would otherwise find the same loss again.
    pub(crate) fn continue_history(&mut self, timeline: Timeline, out: &mut Outputs) {
        if self.integrity.history_state() == HistoryState::Damaged {
            let last = self.log.last();
            out.push(Output::Event(PeerEvent::ContinuesAfterLoss { last }));
        }
        if self.integrity.history_state() != HistoryState::Whole {
            self.persist_database(timeline, SetAside::Nothing, out);
        } else {
            self.store_timeline(timeline, out);
        }
    }

    /// Persists `timeline`, unless it is unchanged.
    pub(crate) fn store_timeline(&mut self, timeline: Timeline, out: &mut Outputs) {
        if timeline != *self.custody.timeline() {
            self.custody.set_timeline(&timeline);
            self.submit_to_disk(DiskOp::Timeline(Box::new(timeline)), None, out);
        }
    }

    /// Replaces the snapshots and logs on disk with a snapshot of the history in memory.
    pub(super) fn persist_database(
        &mut self,
        timeline: Timeline,
        keep: SetAside,
        out: &mut Outputs,
    ) {
        self.custody.forget_commits_after(self.log.last());
        self.custody.set_timeline(&timeline);
        // The history can be marked complete before it is durable, because this server joins no election while disk
        // writes are pending.
        self.integrity.mark_replaced();
        let (state, timeline) = (Box::new(self.database_with_tail()), Box::new(timeline));
        self.submit_to_disk(
            DiskOp::InstallSnapshot {
                state,
                timeline,
                keep,
            },
            None,
            out,
        );
    }
}
