//! Decides whether a server may continue a backup that its log does not continue. Pure.
//!
//! A server of the same ensemble continues it after a gap. A restored ensemble forks it, but only on request or in the
//! place of the original, because a copy for a drill has the same data. Every other server is refused.

use std::collections::{BTreeSet, HashSet};

use zk_wire::{Epoch, Zxid};

use crate::catalog::Catalog;
use crate::format::{Mark, Place, Start};

/// The size of a snapshot's sample of nodes.
const MARKS_MAX: usize = 32;

/// A restore skips [`Epoch::LEAP`] epochs. The original may have used some of them since.
const RESTORE_EPOCHS_MIN: u32 = Epoch::LEAP / 2;

/// Takes a uniform sample of the nodes of a state, and looks for known ones.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    known: HashSet<Mark>,
    has_known: bool,
    /// Those with the lowest hashes.
    marks: BTreeSet<(u64, Mark)>,
}

impl Sample {
    pub(crate) fn looking_for(known: HashSet<Mark>) -> Self {
        Self {
            known,
            ..Self::default()
        }
    }

    pub(crate) fn add(&mut self, mark: Mark) {
        self.has_known |= self.known.contains(&mark);
        // Fibonacci hashing.
        let hash = (mark.czxid.unsigned_abs()).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        if self.marks.len() < MARKS_MAX || self.marks.last().is_some_and(|last| hash < last.0) {
            self.marks.insert((hash, mark));
        }
        if self.marks.len() > MARKS_MAX {
            self.marks.pop_last();
        }
    }

    pub(crate) fn marks(&self) -> Vec<Mark> {
        self.marks.iter().map(|(_, mark)| *mark).collect()
    }
}

/// A server that wants to write to a backup.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate<'a> {
    pub(crate) place: &'a Place,
    pub(crate) committed: Zxid,
    pub(crate) after_restore: bool,
}

/// Why a server may not continue a backup.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The ensemble ids differ.
    #[error("it is of {known:?}, and this server belongs to {own:?}")]
    OtherId {
        /// The id in the backup.
        known: String,
        /// The server's id.
        own: String,
    },
    /// The server has other data at the backup's last zxid.
    #[error("this server has another transaction {0}")]
    Diverged(Zxid),
    /// The server's data comes from a restore.
    #[error("this server was restored; if it replaces the original, add --after-restore")]
    Restored,
    /// The server ran beside the original.
    #[error(
        "this server is a copy that has run beside the original; if it replaces that, delete {0}"
    )]
    Copy(String),
    /// Nothing connects the server to the backup.
    #[error(
        "this server has neither its last transaction nor one of its known nodes; if it is the same ensemble, add \
         --after-restore"
    )]
    Unrelated,
}

impl Candidate<'_> {
    fn is_restored(&self, catalog: &Catalog) -> bool {
        let epoch = self.committed.epoch().0;
        (catalog.end())
            .is_some_and(|end| epoch.saturating_sub(end.zxid.epoch().0) >= RESTORE_EPOCHS_MIN)
    }

    /// Compares the ensemble ids, and returns whether both are known and equal.
    pub(crate) fn check_id(&self, catalog: &Catalog) -> Result<bool, Refusal> {
        match (&catalog.ensemble_id, &self.place.ensemble) {
            (Some(known), Some(own)) if known == own => Ok(true),
            (Some(known), Some(own)) if !(self.after_restore && self.is_restored(catalog)) => {
                let (known, own) = (known.clone(), own.clone());
                Err(Refusal::OtherId { known, own })
            }
            _ => Ok(false),
        }
    }

    /// How the server's next snapshot continues the backup. `is_anchored`: the server has the backup's last state.
    pub(crate) fn judge(
        &self,
        catalog: &Catalog,
        is_anchored: bool,
        sample: &Sample,
    ) -> Result<Start, Refusal> {
        let has_same_id = self.check_id(catalog)?;
        if self.is_restored(catalog) {
            let writer = catalog.writer.as_ref();
            let is_in_place = writer.is_some_and(|writer| writer.place.is_same(self.place));
            let may_fork = self.after_restore || is_in_place;
            return may_fork.then_some(Start::Fork).ok_or(Refusal::Restored);
        }
        let is_fork = (catalog.newest_snapshot()).is_some_and(|s| s.history.parent.is_some());
        let has_no_nodes = sample.known.is_empty() && !is_fork;
        if has_same_id || is_anchored || sample.has_known || has_no_nodes {
            return Ok(Start::Gap);
        }
        (self.after_restore.then_some(Start::Fork)).ok_or(Refusal::Unrelated)
    }
}
