//! Decides whether a server may take over a backup when its log does not continue that backup. Does no I/O.
//!
//! - A server's history is *related* if it has the backup's lineage, its last state, or a znode that the backup has sampled.
//!   An ensemble id proves nothing, because it comes from `zoo.cfg`, while the data may come from a neighbouring ensemble.
//!   A backup without a lineage has only weaker signs: the same id, a restore in place, or no sampled znode and no fork.
//! - A related history resumes the backup after a gap.
//! - A restored ensemble forks the backup: it starts a new line of transactions. This requires `--after-restore` or the
//!   original's host and directory, because a copy made for a restore drill has the same data.
//! - An unrelated history is refused, unless it has `--after-restore` and no conflicting ensemble id. The operator keeps that
//!   option for the life of a restored ensemble, so it does not apply once the backup has this ensemble's id and a lineage.

use std::collections::{BTreeSet, HashSet};

use zk_wire::{Epoch, Zxid};

use crate::catalog::Catalog;
use crate::error::ContinuationRefusal;
use crate::format::{AgentLocation, Continuity, NodeFingerprint};

/// The maximum number of znode fingerprints (`czxid` and `ctime`) recorded for a snapshot.
const FINGERPRINTS_MAX: usize = 32;

/// A server that is at least this many epochs ahead of the backup is considered restored. A restore skips
/// [`Epoch::RECOVERY_GAP`] epochs, but the original ensemble may have used some of them since.
const RESTORE_EPOCHS_MIN: u32 = Epoch::RECOVERY_GAP / 2;

/// Takes a uniform (bottom-k) sample of the fingerprints (`czxid` and `ctime`) of a tree's znodes, and notes whether
/// the backup has already recorded any of the tree's fingerprints.
#[derive(Debug, Default)]
pub(crate) struct NodeSample {
    known: HashSet<NodeFingerprint>,
    has_known: bool,
    /// The fingerprints with the lowest hashes so far, each with its hash.
    lowest: BTreeSet<(u64, NodeFingerprint)>,
}

impl NodeSample {
    pub(crate) fn looking_for(known: HashSet<NodeFingerprint>) -> Self {
        Self {
            known,
            ..Self::default()
        }
    }

    pub(crate) fn add(&mut self, mark: NodeFingerprint) {
        self.has_known |= self.known.contains(&mark);
        // Fibonacci hashing spreads consecutive zxids evenly over the hash range.
        let hash = (mark.czxid.unsigned_abs()).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        if self.lowest.len() < FINGERPRINTS_MAX
            || self.lowest.last().is_some_and(|last| hash < last.0)
        {
            self.lowest.insert((hash, mark));
        }
        if self.lowest.len() > FINGERPRINTS_MAX {
            self.lowest.pop_last();
        }
    }

    pub(crate) fn fingerprints(&self) -> Vec<NodeFingerprint> {
        self.lowest.iter().map(|(_, mark)| *mark).collect()
    }
}

/// A server whose agent wants to write to a backup.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate<'a> {
    pub(crate) location: &'a AgentLocation,
    pub(crate) committed: Zxid,
    pub(crate) lineage: Option<&'a str>,
    pub(crate) after_restore: bool,
}

impl Candidate<'_> {
    fn is_restored(&self, catalog: &Catalog) -> bool {
        let epoch = self.committed.epoch().0;
        (catalog.end())
            .is_some_and(|end| epoch.saturating_sub(end.zxid.epoch().0) >= RESTORE_EPOCHS_MIN)
    }

    /// Returns true if the server's and the backup's ensemble ids are both known and equal. Different ids are an error,
    /// except for a restored server with `--after-restore`.
    pub(crate) fn check_id(&self, catalog: &Catalog) -> Result<bool, ContinuationRefusal> {
        match (&catalog.ensemble_id, &self.location.ensemble) {
            (Some(known), Some(own)) if known == own => Ok(true),
            (Some(known), Some(own)) if !(self.after_restore && self.is_restored(catalog)) => {
                let (known, own) = (known.clone(), own.clone());
                Err(ContinuationRefusal::OtherId { known, own })
            }
            _ => Ok(false),
        }
    }

    /// Decides whether the server's next snapshot resumes the backup after a gap or forks it (starts a new line of
    /// transactions after a restore), or refuses the server. `is_anchored` is true if the server's files contain the
    /// backup's last state.
    pub(crate) fn decide_continuity(
        &self,
        catalog: &Catalog,
        is_anchored: bool,
        sample: &NodeSample,
    ) -> Result<Continuity, ContinuationRefusal> {
        let has_same_id = self.check_id(catalog)?;
        let has_same_lineage = self.lineage.is_some() && self.lineage == catalog.lineage.as_deref();
        let is_related = has_same_lineage || is_anchored || sample.has_known;
        if !is_related && catalog.lineage.is_some() {
            return match (has_same_id, self.after_restore) {
                (true, _) => Err(ContinuationRefusal::OtherLineage),
                (false, true) => Ok(Continuity::Fork),
                (false, false) => Err(ContinuationRefusal::Unrelated),
            };
        }
        if self.is_restored(catalog) {
            let writer = catalog.writer.as_ref();
            let is_in_place = writer.is_some_and(|writer| writer.place.is_same(self.location));
            let may_fork = self.after_restore || is_in_place;
            return may_fork
                .then_some(Continuity::Fork)
                .ok_or(ContinuationRefusal::Restored);
        }
        let is_fork = (catalog.newest_snapshot()).is_some_and(|s| s.history.parent.is_some());
        let has_no_nodes = sample.known.is_empty() && !is_fork;
        if is_related || has_same_id || has_no_nodes {
            return Ok(Continuity::Gap);
        }
        (self.after_restore.then_some(Continuity::Fork)).ok_or(ContinuationRefusal::Unrelated)
    }
}
