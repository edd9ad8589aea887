//! The cost model: a turn takes time in proportion to its work, and its server handles nothing else meanwhile.
//!
//! The work is read from the outputs, independently of the core's own estimates. They leave at the start of the turn.

use zk_core::{DiskOp, Output, PeerEvent};

use crate::queue::Us;

/// Shorter turns take no time.
const NOTICED_MIN_US: Us = 500;

/// The simulated processors are slow, so that requests of moderate size make long turns.
const NS_PER_BYTE: u64 = 100;

const NS_PER_CHANGE: u64 = 100_000;

/// How long a turn with these outputs takes; `None` if that is negligible.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others cost little")]
pub(crate) fn turn_us(outputs: &[Output]) -> Option<Us> {
    let each = outputs.iter().map(|output| match output {
        Output::Disk {
            op: DiskOp::Append { raw: bytes, .. },
            ..
        }
        | Output::ToClient { frame: bytes, .. } => bytes.len() as u64 * NS_PER_BYTE,
        Output::Event(PeerEvent::Wrote { count, .. } | PeerEvent::ChangesProposed { count }) => {
            count * NS_PER_CHANGE
        }
        _ => 0,
    });
    Some(each.sum::<u64>() / 1_000).filter(|us| *us >= NOTICED_MIN_US)
}
