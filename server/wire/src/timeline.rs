//! The identity of a history: its lineage, its forks and the terms of its leaders.
//!
//! Zxids order the transactions of one history, but do not identify it. Two ensembles both start at epoch 1, and a
//! quorum that lost its disks can use an epoch twice. A higher zxid does not show whether a history includes a lower
//! one either. A [`Timeline`] answers both questions without reading a log.
//!
//! Each leader extends its timeline by a [`Term`] and sends it to its learners, which store it beside their data.
//! Apache servers have no timeline, so the epochs that they lead are gaps in the list of terms.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::error::DecodeError;
use crate::ids::{Epoch, Sid, Zxid};
use crate::jute::{Reader, Writer};

/// Maximum number of terms, of forks and of voters in a timeline. The oldest terms and forks are dropped.
const ENTRIES_MAX: usize = 256;

/// Identifies all histories that descend from one founding or one restore of an ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lineage {
    /// A random number, chosen by the first leader that had no lineage.
    pub id: u64,
    /// The epoch in which a quorum of servers with timelines received this lineage. Until then, a leader that has its
    /// data from an Apache server may choose another one.
    pub confirmed: Option<Epoch>,
}

/// A confirmed lineage, as a server announces it to the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LineageClaim {
    /// The id of the lineage.
    pub id: u64,
    /// Whether the server has committed a transaction since the confirmation, so that the lineage can no longer change.
    pub is_final: bool,
}

/// The operation with which a person has forked a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForkKind {
    /// A backup was restored.
    Restore,
    /// A config was forced after the loss of a quorum, which abandons the history of the other members.
    ForcedRecovery,
}

/// A point at which a history continued without transactions that may have been committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fork {
    /// A random number, which distinguishes two forks at the same zxid.
    pub id: u64,
    /// The cause of the fork.
    pub kind: ForkKind,
    /// The last zxid that both branches share.
    pub at: Zxid,
    /// The first epoch of the new branch.
    pub epoch: Epoch,
}

/// One leadership, or one run of a standalone server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Term {
    /// A random number, which distinguishes two terms with the same epoch.
    pub id: u64,
    /// The epoch of the term's transactions.
    pub epoch: Epoch,
    /// The last zxid of the history that the term continued.
    pub base: Zxid,
}

/// Whether one history includes a transaction of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// The history has the transaction and all earlier ones.
    Proven,
    /// The history has a transaction with this zxid, which is the same one if both histories are of one ensemble.
    SameZxid,
    /// The terms have a gap at this zxid.
    Unknown,
    /// The history lacks the transaction.
    Absent,
}

/// The identity of a server's history.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Timeline {
    /// The newest epoch that this timeline accounts for. It is stored before `currentEpoch`, so a later `currentEpoch`
    /// shows that a server without timelines has used the data directory.
    pub epoch: Epoch,
    /// `None` until a server with timelines has led.
    pub lineage: Option<Lineage>,
    /// Oldest first.
    pub forks: Vec<Fork>,
    /// Invariant: strictly ordered by `base`.
    pub terms: Vec<Term>,
    /// The voters of the last leader, except the added ones that no leader has synchronized yet. Empty if they are unknown.
    pub voters: BTreeSet<Sid>,
    /// The voters that had Keeper's extensions when they last connected to a leader.
    pub keeper_voters: BTreeSet<Sid>,
    /// The config version with which this server has yielded to another side of a fork. A leader never sends it.
    pub yielded: Option<Zxid>,
}

/// A leader's history, as the leader or an observer master describes it before LEADERINFO.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderHistory {
    /// The leader's timeline, including its own term.
    pub timeline: Timeline,
    /// The last zxid in the leader's log.
    pub last: Zxid,
    /// Whether a quorum has accepted this history.
    pub is_elected: bool,
}

impl Timeline {
    /// The timeline of a backup that ends at `base`, and whose restore has generated transactions in `epoch`.
    #[must_use]
    pub fn restored(base: Zxid, epoch: Epoch) -> Self {
        Self {
            epoch,
            terms: vec![Term { id: 0, epoch, base }],
            ..Self::default()
        }
    }

    /// Appends `term`. It replaces earlier terms that left no transaction in the history.
    pub fn push_term(&mut self, term: Term) {
        self.terms.retain(|earlier| earlier.base < term.base);
        push_bounded(&mut self.terms, term);
        self.epoch = self.epoch.max(term.epoch);
    }

    /// Appends `fork`.
    pub fn push_fork(&mut self, fork: Fork) {
        push_bounded(&mut self.forks, fork);
    }

    /// Removes the terms and forks that do not fit a history that ends at `last`.
    pub fn truncate(&mut self, last: Zxid) {
        self.terms
            .retain(|term| term.base <= last && !skips(term.base, term.epoch, last));
        self.forks
            .retain(|fork| fork.at <= last && !skips(fork.at, fork.epoch, last));
    }

    /// Removes all entries that a leader without a timeline could invalidate, given that it keeps `committed`.
    pub fn retain_committed(&mut self, committed: Zxid) {
        let is_final = self.claim(committed).is_some_and(|claim| claim.is_final);
        if let Some(lineage) = &mut self.lineage {
            lineage.confirmed.take_if(|_| !is_final);
        }
        self.terms.retain(|term| term.base < committed);
        self.forks.retain(|fork| fork.at < committed);
        self.voters.clear();
        self.keeper_voters.clear();
    }

    /// Whether the voter `sid` was added to the members, and is not known to have been synchronized since.
    #[must_use]
    pub fn is_new_voter(&self, sid: Sid) -> bool {
        !self.voters.is_empty() && !self.voters.contains(&sid)
    }

    /// Returns the lineage, if it is confirmed, for a server that has committed up to `committed`.
    #[must_use]
    pub fn claim(&self, committed: Zxid) -> Option<LineageClaim> {
        let lineage = self.lineage?;
        let is_final = committed.epoch() >= lineage.confirmed? && committed > Zxid::ZERO;
        let id = lineage.id;
        Some(LineageClaim { id, is_final })
    }

    /// Maps a zxid with counter 0, which only marks the start of an epoch, to the last transaction before it. Returns
    /// `zxid` itself if it is a transaction, or if the terms have a gap there.
    #[must_use]
    pub fn last_txn(&self, zxid: Zxid) -> Zxid {
        match self.term_before(zxid) {
            Some(term) if zxid.counter() == 0 && term.epoch >= zxid.epoch() => term.base,
            Some(_) | None => zxid,
        }
    }

    /// Whether the terms prove that this history, which ends at `last`, has the transaction `later` directly after `earlier`.
    #[must_use]
    pub fn is_next(&self, last: Zxid, earlier: Zxid, later: Zxid) -> bool {
        let begins_epoch =
            || later.counter() == 1 && self.last_txn(Zxid::new(later.epoch(), 0)) == earlier;
        (earlier.next() == Some(later) || begins_epoch())
            && self.includes(last, self, later) == Presence::Proven
    }

    /// Returns a transaction that this history has between `earlier` and `later`, if the terms name one. A log in
    /// which these two zxids are adjacent then has a hole.
    #[must_use]
    pub fn txn_between(&self, earlier: Zxid, later: Zxid) -> Option<Zxid> {
        let base = self.term_before(later)?.base;
        (base > earlier && base.counter() > 0).then_some(base)
    }

    /// Whether this history, which ends at `last`, includes the transaction `zxid` of the history `other`.
    #[must_use]
    pub fn includes(&self, last: Zxid, other: &Self, zxid: Zxid) -> Presence {
        let zxid = other.last_txn(zxid);
        if zxid == Zxid::ZERO {
            return Presence::Proven;
        }
        if zxid.counter() == 0 {
            return Presence::Unknown;
        }
        let term = self.term_before(zxid);
        let is_skipped = term.is_some_and(|term| skips(term.base, term.epoch, zxid))
            || self.forks.iter().any(|f| skips(f.at, f.epoch, zxid));
        if zxid > last || is_skipped {
            return Presence::Absent;
        }
        let mut bases = self.terms.iter().map(|term| term.base);
        let end = bases.find(|base| *base >= zxid).unwrap_or(last);
        let id = |term: Option<&Term>| term.filter(|t| t.epoch == zxid.epoch()).map(|t| t.id);
        match (id(term), id(other.term_before(zxid))) {
            (Some(own), Some(other)) if own != other => Presence::Absent,
            _ if end.epoch() != zxid.epoch() => Presence::Unknown,
            (Some(_), Some(_)) => Presence::Proven,
            (None, _) | (_, None) => Presence::SameZxid,
        }
    }

    /// Whether a forced recovery of this history has left out the state at `zxid`.
    #[must_use]
    pub fn has_abandoned(&self, zxid: Zxid) -> bool {
        self.forced_forks()
            .any(|fork| fork.at < zxid && zxid.epoch() < fork.epoch)
    }

    /// Whether a person has forced a config in an epoch after that of `zxid`.
    #[must_use]
    pub fn was_forced_after(&self, zxid: Zxid) -> bool {
        self.forced_forks().any(|fork| fork.epoch > zxid.epoch())
    }

    /// Returns the last zxid that this history shares with `other`, if forced recoveries have separated them.
    #[must_use]
    pub fn fork_point(&self, other: &Self) -> Option<Zxid> {
        let forks = self.forced_forks().chain(other.forced_forks());
        let separating =
            forks.filter(|fork| self.forks.contains(fork) != other.forks.contains(fork));
        separating.map(|fork| fork.at).min()
    }

    fn forced_forks(&self) -> impl Iterator<Item = &Fork> {
        let forks = self.forks.iter();
        forks.filter(|fork| fork.kind == ForkKind::ForcedRecovery)
    }

    /// The last term that started before `zxid`.
    fn term_before(&self, zxid: Zxid) -> Option<&Term> {
        self.terms.iter().rfind(|term| term.base < zxid)
    }

    /// Appends the encoded timeline to `w`.
    pub fn encode(&self, w: &mut Writer) {
        let mut entry = |id: u64, epoch: Epoch, zxid: Zxid, tag: i32| {
            w.i32(tag);
            w.i64(id.cast_signed());
            w.i32(epoch.0.cast_signed());
            w.i64(zxid.to_wire());
        };
        if let Some(Lineage { id, confirmed }) = self.lineage {
            let tag = confirmed.map_or(tag::LINEAGE, |_| tag::CONFIRMED_LINEAGE);
            entry(id, confirmed.unwrap_or_default(), Zxid::ZERO, tag);
        }
        for fork in &self.forks {
            let tag = match fork.kind {
                ForkKind::Restore => tag::RESTORE,
                ForkKind::ForcedRecovery => tag::FORCED_RECOVERY,
            };
            entry(fork.id, fork.epoch, fork.at, tag);
        }
        for term in &self.terms {
            entry(term.id, term.epoch, term.base, tag::TERM);
        }
        for sid in &self.voters {
            entry(sid.0.cast_unsigned(), Epoch(0), Zxid::ZERO, tag::VOTER);
        }
        for sid in &self.keeper_voters {
            entry(
                sid.0.cast_unsigned(),
                Epoch(0),
                Zxid::ZERO,
                tag::KEEPER_VOTER,
            );
        }
        if let Some(version) = self.yielded {
            entry(0, Epoch(0), version, tag::YIELDED);
        }
        entry(0, self.epoch, Zxid::ZERO, tag::END);
    }

    /// Decodes a timeline. Skips entries of unknown kinds, which later releases may add.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    pub fn decode(r: &mut Reader) -> Result<Self, DecodeError> {
        let mut timeline = Self::default();
        loop {
            let (tag, id) = (r.i32()?, r.i64()?.cast_unsigned());
            let (epoch, at) = (Epoch(r.i32()?.cast_unsigned()), Zxid::from_wire(r.i64()?));
            let fork = |kind| Fork {
                id,
                kind,
                at,
                epoch,
            };
            match tag {
                tag::END => return Ok(Self { epoch, ..timeline }),
                tag::LINEAGE | tag::CONFIRMED_LINEAGE => {
                    let confirmed = (tag == tag::CONFIRMED_LINEAGE).then_some(epoch);
                    timeline.lineage = Some(Lineage { id, confirmed });
                }
                tag::RESTORE => timeline.push_fork(fork(ForkKind::Restore)),
                tag::FORCED_RECOVERY => timeline.push_fork(fork(ForkKind::ForcedRecovery)),
                tag::TERM => timeline.push_term(Term {
                    id,
                    epoch,
                    base: at,
                }),
                tag::YIELDED => timeline.yielded = Some(at),
                tag::VOTER if timeline.voters.len() < ENTRIES_MAX => {
                    timeline.voters.insert(Sid(id.cast_signed()));
                }
                tag::KEEPER_VOTER if timeline.keeper_voters.len() < ENTRIES_MAX => {
                    timeline.keeper_voters.insert(Sid(id.cast_signed()));
                }
                _ => {}
            }
        }
    }
}

/// The kinds of the fixed-size entries in an encoded timeline.
mod tag {
    pub(super) const END: i32 = 0;
    pub(super) const LINEAGE: i32 = 1;
    pub(super) const CONFIRMED_LINEAGE: i32 = 2;
    pub(super) const RESTORE: i32 = 3;
    pub(super) const FORCED_RECOVERY: i32 = 4;
    pub(super) const TERM: i32 = 5;
    pub(super) const YIELDED: i32 = 6;
    pub(super) const VOTER: i32 = 7;
    pub(super) const KEEPER_VOTER: i32 = 8;
}

/// Whether a history that goes from `base` directly to `epoch` leaves out the transaction `zxid`.
fn skips(base: Zxid, epoch: Epoch, zxid: Zxid) -> bool {
    base < zxid && zxid.epoch() < epoch && zxid.counter() > 0
}

fn push_bounded<T>(entries: &mut Vec<T>, entry: T) {
    if entries.len() >= ENTRIES_MAX {
        entries.remove(0);
    }
    entries.push(entry);
}

impl LeaderHistory {
    pub(crate) fn encode(&self) -> Bytes {
        let mut w = Writer::new();
        w.bool(self.is_elected);
        self.timeline.encode(&mut w);
        w.into_bytes()
    }

    pub(crate) fn decode(last: Zxid, mut r: Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            last,
            is_elected: r.bool()?,
            timeline: Timeline::decode(&mut r)?,
        })
    }
}

impl LineageClaim {
    pub(crate) fn encode(claim: Option<Self>, w: &mut Writer) {
        w.bool(claim.is_some());
        if let Some(claim) = claim {
            w.i64(claim.id.cast_signed());
            w.bool(claim.is_final);
        }
    }

    pub(crate) fn decode(r: &mut Reader) -> Result<Option<Self>, DecodeError> {
        if !r.bool()? {
            return Ok(None);
        }
        let (id, is_final) = (r.i64()?.cast_unsigned(), r.bool()?);
        Ok(Some(Self { id, is_final }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn z(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(Epoch(epoch), counter)
    }

    fn timeline(terms: &[(u64, u32, Zxid)]) -> Timeline {
        let mut timeline = Timeline::default();
        for &(id, epoch, base) in terms {
            let epoch = Epoch(epoch);
            timeline.push_term(Term { id, epoch, base });
        }
        timeline
    }

    #[test]
    fn leader_term_history_classifies_zxid_as_present_absent_or_unknown() {
        // An Apache server led epoch 4.
        let leader = timeline(&[(10, 1, z(0, 0)), (30, 3, z(1, 7)), (50, 5, z(4, 2))]);
        let related = timeline(&[(10, 1, z(0, 0))]);
        let unrelated = timeline(&[(11, 1, z(0, 0))]);
        for (other, zxid, expected) in [
            (&related, z(1, 7), Presence::Proven),
            (&related, z(1, 8), Presence::Absent),
            (&related, z(2, 1), Presence::Absent),
            (&unrelated, z(1, 7), Presence::Absent),
            (&unrelated, z(1, 0), Presence::Proven),
            (&Timeline::default(), z(0, 1), Presence::Absent),
            (&Timeline::default(), z(1, 7), Presence::SameZxid),
            (&Timeline::default(), z(3, 0), Presence::Unknown),
            (&leader, z(3, 0), Presence::Proven),
            (&leader, z(3, 1), Presence::Unknown),
            (&leader, z(4, 2), Presence::SameZxid),
            (&leader, z(5, 9), Presence::Proven),
            (&leader, z(5, 10), Presence::Absent),
        ] {
            assert_eq!(leader.includes(z(5, 9), other, zxid), expected, "{zxid}");
        }
    }

    #[test]
    fn leader_term_history_detects_transaction_missing_at_end_of_epoch() {
        let timeline = timeline(&[(10, 1, z(0, 0)), (30, 3, z(1, 7))]);
        assert_eq!(timeline.txn_between(z(1, 6), z(3, 1)), Some(z(1, 7)));
        assert_eq!(timeline.txn_between(z(1, 7), z(3, 1)), None);
    }

    #[test]
    fn leader_term_history_is_capped_in_length_and_round_trips_through_encoding() {
        let terms: Vec<_> = (1..999).map(|n| (n.into(), n + 1, z(n, 1))).collect();
        let mut timeline = timeline(&terms);
        assert_eq!(timeline.terms.len(), ENTRIES_MAX);
        let (id, epoch, at) = (u64::MAX, Epoch(7), z(6, 1));
        for (kind, confirmed) in [
            (ForkKind::Restore, None),
            (ForkKind::ForcedRecovery, Some(epoch)),
        ] {
            timeline.lineage = Some(Lineage { id, confirmed });
            timeline.yielded = confirmed.map(|_| at);
            timeline.voters.insert(Sid(timeline.forks.len() as i64));
            timeline.keeper_voters.insert(Sid(7));
            timeline.push_fork(Fork {
                id,
                kind,
                at,
                epoch,
            });
            let mut w = Writer::new();
            timeline.encode(&mut w);
            let decoded = Timeline::decode(&mut Reader::unlimited(w.into_bytes()));
            assert_eq!(decoded.unwrap(), timeline);
        }
    }
}
