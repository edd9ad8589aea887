//! The physical floor of a write's latency, and the ratio of the measured latency to it.

use crate::figure::{Figure, Outcome};

/// The replicated writes of the latency scenario. Each needs one round trip, in which a second server flushes it.
const WRITES: [&str; 2] = ["setData at the leader", "setData through a follower"];

/// Adds the floor, one round trip plus one flush, to a write of the latency scenario with `--delay`. Other outcomes are
/// unchanged.
pub fn add(outcome: &mut Outcome) {
    let measured = [Figure::RoundTrip, Figure::FlushP50, Figure::P50].map(|of| outcome.get(of));
    if let [Some(round_trip), Some(flush), Some(p50)] = measured
        && WRITES.contains(&outcome.case.as_str())
    {
        let floor = round_trip + flush;
        let figures = [(Figure::Floor, floor), (Figure::FloorRatio, p50 / floor)];
        outcome.figures.extend(figures);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_floor_is_one_round_trip_and_one_flush_for_writes_and_absent_for_reads() {
        for (case, floor) in [
            ("setData at the leader", Some(32.0)),
            ("setData through a follower", Some(32.0)),
            ("getData at the leader", None),
        ] {
            let mut outcome = Outcome {
                case: case.into(),
                figures: vec![
                    (Figure::P50, 64.0),
                    (Figure::RoundTrip, 30.0),
                    (Figure::FlushP50, 2.0),
                ],
                charts: Vec::new(),
            };
            add(&mut outcome);
            assert_eq!(outcome.get(Figure::Floor), floor, "{case}");
            let ratio = floor.map(|floor| 64.0 / floor);
            assert_eq!(outcome.get(Figure::FloorRatio), ratio, "{case}");
        }
    }
}
