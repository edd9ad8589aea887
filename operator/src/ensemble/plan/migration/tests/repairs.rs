//! Tests that a corrected spec repairs new voters that a bad template has left unready, without a loss of the quorum.

use super::tables::{moved, planned};
use super::*;
use crate::ensemble::plan::START_GRACE_S;

const ALL: &[u8] = &[1, 2, 3];

/// Makes the voters `ids` unreachable, and unready for longer than the start grace period. The leader still counts them as in
/// sync.
fn mute(observed: Observed, ids: &[u8]) -> Observed {
    ids.iter().fold(observed, |o, id| {
        o.silent(*id).unready(*id, START_GRACE_S + 1)
    })
}

/// Makes the voter `id` unready for longer than the start grace period. It answers the operator, but finds no leader.
fn looking(mut observed: Observed, id: u8) -> Observed {
    let report = observed.voter_mut(id).report.as_mut().unwrap();
    (report.serving, report.leader, report.role) = (false, None, Role::Looking);
    report.migration.as_mut().unwrap().problem = Some("it has no leader".to_owned());
    observed.unready(id, START_GRACE_S + 1)
}

/// Returns the id of the voter that the planner restarts. Server 2 leads, and is an old server unless it is in `moved_ids`.
fn restarted(moved_ids: &[u8], change: impl Fn(Observed) -> Observed) -> Option<u8> {
    let step = planned(&moved(moved_ids, MigrationStage::Switch), change).step?;
    let Step::Restart { server_id, .. } = step else {
        panic!("{step:?}");
    };
    Some(server_id)
}

#[test]
fn several_silent_voters_are_restarted_with_the_leader_last() {
    assert_eq!(restarted(ALL, |o| mute(o, &[1, 3]).outdated(ALL)), Some(3));
    assert_eq!(restarted(ALL, |o| mute(o, &[2, 3]).outdated(ALL)), Some(3));
    assert_eq!(restarted(ALL, |o| mute(o, ALL).outdated(ALL)), Some(3));
}

#[test]
fn voter_that_takes_no_part_is_restarted_before_a_silent_one() {
    assert_eq!(
        restarted(ALL, |o| mute(o, &[1]).crashing(3).outdated(ALL)),
        Some(3)
    );
    for ids in [ALL, &[1, 3]] {
        assert_eq!(
            restarted(ids, |o| looking(mute(o, &[1]), 3).outdated(ALL)),
            Some(3)
        );
    }
}

#[test]
fn silent_voter_waits_while_another_one_stops_or_starts() {
    assert_eq!(
        restarted(ALL, |o| mute(o, &[1]).starting(3, 5).outdated(&[1])),
        None
    );
    for problem in [None, Some("its sidecar crashes".to_owned())] {
        let first_stops = |mut o: Observed| {
            o.voter_mut(1).terminating = true;
            o.voter_mut(3).problem.clone_from(&problem);
            mute(o, &[1, 3]).outdated(ALL)
        };
        assert_eq!(restarted(ALL, first_stops), None, "{problem:?}");
    }
}

#[test]
fn second_bad_template_does_not_spread() {
    assert_eq!(restarted(ALL, |o| mute(o, &[1, 3]).outdated(&[1])), None);
    assert_eq!(
        restarted(&[1, 3], |o| looking(mute(o, &[1]), 3).outdated(&[1])),
        None
    );
}

#[test]
fn voters_are_restarted_until_the_updated_ones_can_elect_a_leader() {
    assert_eq!(
        restarted(ALL, |o| looking(mute(o, &[2, 3]), 1).outdated(&[2, 3])),
        Some(3)
    );
    // The last outdated voter is restarted too: the updated voters may need it to elect a leader, and they have no quorum to
    // lose.
    assert_eq!(
        restarted(ALL, |o| looking(looking(mute(o, &[3]), 1), 2)
            .outdated(&[3])),
        Some(3)
    );
}
