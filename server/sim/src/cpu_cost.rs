//! CPU cost model: a turn of the core takes time in proportion to its work, and blocks its server for that long.
//!
//! The work is derived from the turn's outputs, independently of the core's own cost estimates. The outputs are sent at
//! the start of the turn.

use zk_core::{DiskOp, Output, PeerEvent};

use crate::queue::Us;

/// Turns that cost less than this are treated as instantaneous.
const TURN_MIN_US: Us = 500;

/// CPU cost per byte logged or sent to a client. Deliberately high, so that requests of moderate size cause long turns.
const NS_PER_BYTE: u64 = 100;

const NS_PER_CHANGE: u64 = 100_000;

/// Returns the CPU time of a turn of the core that produced `outputs`, or `None` if it is negligible.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others cost little")]
pub(crate) fn turn_us(outputs: &[Output]) -> Option<Us> {
    let each = outputs.iter().map(|output| match output {
        Output::Disk {
            op: DiskOp::Append { raw: bytes, .. },
            ..
        } => bytes.len() as u64 * NS_PER_BYTE,
        Output::ToClient { frame, .. } => frame.size() as u64 * NS_PER_BYTE,
        Output::Event(PeerEvent::Wrote { count, .. } | PeerEvent::ChangesProposed { count }) => {
            count * NS_PER_CHANGE
        }
        _ => 0,
    });
    Some(each.sum::<u64>() / 1_000).filter(|us| *us >= TURN_MIN_US)
}
