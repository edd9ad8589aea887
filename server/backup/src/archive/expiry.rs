//! Applies the retention policy: records what has expired, and deletes it.

use std::time::Duration;

use jiff::SignedDuration;
use tracing::warn;

use super::Archive;
use crate::catalog::Inventory;
use crate::error::BackupError;
use crate::format::{Entry, Snapshot};
use crate::retention;

/// The maximum number of expired objects of each kind (manifests, data, journal) that one audit deletes.
const DELETES_MAX: usize = 10_000;

impl Archive {
    /// Chooses the retention period that this agent applies and records: its own setting, or else the backup's.
    pub(super) fn adopt_retention(&mut self) {
        let recorded = self.catalog().retention();
        let own = self.writer.keep_ms.map(Duration::from_millis);
        let known = self.options.keep.or(recorded).or(own);
        let keep = known.unwrap_or_else(|| retention::default_period(self.catalog(), self.now));
        let (url, shown) = (self.store().url(), retention::signed(keep));
        if let Some(recorded) = recorded
            .filter(|recorded| keep < *recorded)
            .map(retention::signed)
        {
            warn!("--keep shortens the retention period of {url} from {recorded:#} to {shown:#}");
        } else if known.is_none() && self.catalog().end().is_some() {
            warn!(
                "{url} records no retention period; using {shown:#}, which covers all of it, until --keep sets one"
            );
        }
        self.writer.keep_ms = Some(u64::try_from(keep.as_millis()).unwrap_or(u64::MAX));
    }

    /// Records the new retention horizon, and deletes the expired objects.
    pub(super) async fn expire(&mut self, stored: &Inventory) -> Result<(), BackupError> {
        let keep = self.writer.keep_ms.map(Duration::from_millis);
        let keep = keep.map_or(SignedDuration::MAX, retention::signed);
        // Never expire the last snapshot that was verified by downloading and replaying it.
        let proven = self.catalog().last_read_back.map(|proof| proof.snapshot);
        // Foreign files may be their ensemble's last copy, and would pass for expired objects behind the horizon.
        let foreign = self.stray.as_ref().and(self.catalog().unrecorded.first());
        let is_sound = |s: &Snapshot| {
            foreign.is_none_or(|object| s.piece.first_zxid < object.first_zxid)
                && !self.lost.contains(&s.piece.path)
                && (!self.can_read_back() || Some(s.piece.first_zxid) <= proven)
        };
        let retained = retention::horizon(self.catalog(), self.now, keep, is_sound);
        if retained != self.catalog().retained
            && let Err(error) = self
                .journal
                .append(&self.writer, retained, Entry::default())
                .await
        {
            if !error.is_store_error() || self.journal.has_grown().await? {
                return Err(error);
            }
            // A full store accepts the record only after the deletion. If it still fails, the next record has the horizon.
            self.journal.catalog.retained = retained;
            self.journal.catalog.drop_expired();
            let [_, data, _] =
                retention::expired_objects(self.catalog(), stored, self.journal.next);
            self.delete(data).await;
            self.append(Entry::default()).await?;
        }
        for paths in retention::expired_objects(self.catalog(), stored, self.journal.next) {
            self.delete(paths).await;
        }
        Ok(())
    }

    async fn delete(&self, mut paths: Vec<String>) {
        paths.truncate(DELETES_MAX);
        if !paths.is_empty()
            && let Err(e) = self.store().delete(&paths).await
        {
            warn!("expired objects stay until the store allows their deletion: {e}");
        }
    }
}
