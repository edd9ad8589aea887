//! No false alarms: a server reports a damaged history only after a fault has damaged its files.
//!
//! A server detects lost transactions by its mark, the file `quorate.mark`, which records the durable zxid. This module
//! also tracks the one window in which a server may miss damage: the transactions after the last sync of the mark, if a
//! power loss has discarded the unsynced record.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::Zxid;

use super::{CheckResult, ensure};

pub(crate) const NAME: &str = "false alarm";

/// The damage to each server's files, and the sync state of its `quorate.mark`, which records the durable zxid.
#[derive(Debug, Default)]
pub(crate) struct DamageReports {
    /// Servers that may have damaged files. Damage to an old file can stay unnoticed until the files are replaced.
    damaged: BTreeSet<u8>,
    /// Servers that have not run a recovery since their last damage.
    unread: BTreeSet<u8>,
    /// For each server with an unsynced change of `quorate.mark`, the end of its history at the last sync of that file.
    unsynced: BTreeMap<u8, Zxid>,
    /// For each server whose `quorate.mark` may have reverted to its last synced content, the end of its history at that
    /// sync. The entry stays until the file is rewritten.
    lagging: BTreeMap<u8, Zxid>,
}

impl DamageReports {
    pub(crate) fn on_damage(&mut self, sid: u8) {
        self.damaged.insert(sid);
        self.unread.insert(sid);
    }

    pub(crate) fn on_files_replaced(&mut self, sid: u8) {
        self.damaged.remove(&sid);
        self.unread.remove(&sid);
    }

    pub(crate) fn has_unread_damage(&self, sid: u8) -> bool {
        self.unread.contains(&sid)
    }

    /// Records an unsynced update of `quorate.mark` on server `sid`. Until the next sync, the zxid on disk may be as low
    /// as `end`.
    pub(crate) fn on_mark_changed(&mut self, sid: u8, end: Zxid) {
        let synced = self.unsynced.entry(sid).or_insert(end);
        *synced = end.min(*synced);
    }

    pub(crate) fn on_mark_synced(&mut self, sid: u8) {
        self.unsynced.remove(&sid);
    }

    /// Records that `quorate.mark` of server `sid` may have reverted to its last synced content.
    pub(crate) fn lose_unsynced(&mut self, sid: u8) {
        if let Some(end) = self.unsynced.get(&sid) {
            let lagging = self.lagging.entry(sid).or_insert(*end);
            *lagging = (*end).min(*lagging);
        }
    }

    /// Records that server `sid` has synced its recovered log, and written the log's end to `quorate.mark`.
    pub(crate) fn on_recovery_synced(&mut self, sid: u8) {
        if let Some(end) = self.lagging.remove(&sid) {
            self.on_mark_changed(sid, end);
        }
    }

    pub(crate) fn mark_lags(&self, sid: u8) -> bool {
        self.lagging.contains_key(&sid)
    }

    /// Records that server `sid` has recovered its log up to `end`. Returns true if it may have lost later transactions
    /// without noticing, because its `quorate.mark` was out of date.
    pub(crate) fn on_recovered(&mut self, sid: u8, end: Zxid) -> bool {
        let is_in_window = self.lagging.get(&sid).is_some_and(|synced| *synced <= end);
        self.unread.remove(&sid) && is_in_window
    }

    /// Checks that a fault has really damaged the files of server `sid`, which reports a lost or damaged history.
    pub(crate) fn check_report(&self, sid: u8) -> CheckResult {
        ensure(self.damaged.contains(&sid), NAME, || {
            format!(
                "server {sid} reports a lost or damaged history, but no fault has touched its files"
            )
        })
    }
}
