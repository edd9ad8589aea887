//! The learner's side of a synchronization in segments. `leader/segments.rs` explains the protocol.

use zk_wire::Zxid;

use super::{Learner, Stage};
use crate::db::LogEntry;
use crate::io::Outputs;
use crate::local::Local;
use crate::local::disk::OnDurable;
use crate::zab::leader::RoleOver;

impl Learner {
    /// Logs and applies a segment that ends with `end`. Once it is durable, ACKEPOCH asks for the next one.
    pub(super) fn segment_end(
        &mut self,
        end: Zxid,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let misplaced = || RoleOver(format!("unexpected end of a segment at {end}"));
        let (Stage::Syncing { epoch, incoming }, Some(history)) =
            (&mut self.stage, &mut self.leader_history)
        else {
            return Err(misplaced());
        };
        let zxids = || incoming.staged.iter().map(LogEntry::zxid);
        let is_segment = incoming.snapshot.is_none()
            && !incoming.new_leader
            && zxids().next_back() == Some(end)
            && zxids().eq(incoming.committed.iter().copied());
        if !is_segment || end.epoch() > *epoch || !local.wants_log() {
            return Err(misplaced());
        }
        // The leader has described its history before it committed the later segments.
        history.last = history.last.max(end);
        let mut timeline = history.timeline.clone();
        timeline.truncate(end);
        local.store_timeline(timeline, out);
        for entry in std::mem::take(&mut incoming.staged) {
            let ask = (entry.zxid() == end).then_some(OnDurable::AckEpoch(self.link));
            local.append(&entry, ask, out);
            local.push_uncommitted(entry, out);
        }
        local.commit_segment(out);
        self.last_zxid = end;
        self.stage = Stage::Promising {
            epoch: *epoch,
            reply: None,
        };
        Ok(())
    }
}
