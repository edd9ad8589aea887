//! Reads the log in segments of bounded size, for a learner whose backup needs every transaction.

use bytes::Bytes;
use zk_wire::Zxid;
use zk_wire::txn::Txn;

use super::Storage;
use crate::error::StorageError;
use crate::fs::Fs;
use crate::txnlog::format::record_len;
use crate::txnlog::recover::{LogChain, LogPosition, LogRecord};
use crate::{files, hold};

/// The estimated memory of a decoded transaction beyond its bytes. It also limits the number of small transactions.
const TXN_OVERHEAD: u64 = 256;

/// The number of learners that can read segments at once without scanning a log file from its start each time.
const READERS_MAX: usize = 8;

impl<F: Fs> Storage<F> {
    /// Whether a backup agent has left a purge hold.
    ///
    /// # Errors
    /// Fails if the snapshot directory cannot be listed.
    pub fn has_purge_hold(&self) -> Result<bool, StorageError> {
        hold::exists(&self.fs, &self.dirs.snap)
    }

    /// Reads the logged transactions after `after`, up to the one that reaches `bytes_max`. Damage ends the segment
    /// early. Returns none if DIFFs from the log are disabled.
    ///
    /// The log may have been purged, or may have a hole or abandoned proposals before the snapshot that was recovered.
    /// The caller must check that the transactions continue `after` in its history.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn log_segment(
        &mut self,
        after: Zxid,
        bytes_max: u64,
    ) -> Result<Vec<(Txn, Bytes)>, StorageError> {
        self.flush()?;
        let mut segment = Vec::new();
        if self.config.diff_factor.is_none() {
            return Ok(segment);
        }
        // Block purges while reading: a file removed between listing and opening would look like a disk error.
        let _no_purge = self.generation.lock();
        let logs = files::logs(&self.fs, &self.dirs.log)?;
        let mut chain = LogChain::new(&self.fs, self.dirs.log.clone(), &logs, after)
            .unanchored()
            .live()
            .up_to(self.last_zxid()?);
        let previous = self.segment_ends.iter().position(|end| end.zxid == after);
        if let Some(start) = previous.and_then(|at| self.segment_ends.remove(at)) {
            chain.skip_to(start)?;
        }
        let (mut bytes, mut last) = (0, None);
        while segment.is_empty() || bytes < bytes_max {
            let LogRecord { txn, raw } = match chain.next() {
                Ok(Some(record)) => record,
                Ok(None) => break,
                Err(io @ StorageError::Io { .. }) => return Err(io),
                Err(damage) => {
                    tracing::warn!(%damage, "the log cannot be read for a learner");
                    break;
                }
            };
            bytes += raw.len() as u64 + TXN_OVERHEAD;
            last = chain.position().map(|(file, end)| LogPosition {
                zxid: txn.header.zxid,
                file,
                offset: end - record_len(&raw),
            });
            segment.push((txn, raw));
        }
        self.segment_ends.extend(last);
        if self.segment_ends.len() > READERS_MAX {
            self.segment_ends.pop_front();
        }
        Ok(segment)
    }
}
