use super::*;
use crate::site::standing::tests::standing;

const ROUND_MS: u64 = 2_000;

const EAST: &str = "final=a registry=r id=1 voters=1,2,3 config=300000007 epoch=5";
const WEST: &str = "final=a registry=r id=9 voters=9 config=1000500000000 epoch=65542 forced=65542";
const PENDING: &str = "final=a registry=r id=9 voters=9 config=1000500000000 epoch=5";
const RECOVERED: &str =
    "final=a registry=r id=1 voters=1 config=1000500000000 epoch=65542 forced=65542";

/// Returns whether the server described by `own` may serve, or why not, after it has received the statuses `others` twice. If
/// `own` says that it serves, it starts without a fence. The word `unsigned` marks a status without a signature.
fn outcome(own: &str, others: &[&str]) -> &'static str {
    let own = standing(own);
    let mut fence = Fence::new(Some(ROUND_MS), own.has_yielded, Mono::from_ms(0));
    if own.serves {
        (fence.state, fence.has_served) = (State::Open, true);
    }
    for at in [1, 1 + ROUND_MS] {
        for other in others {
            let (is_signed, other) = (!other.contains("unsigned"), other.replace("unsigned", ""));
            match fence.judge(
                (&own, &standing(&other)),
                is_signed,
                false,
                Mono::from_ms(at),
            ) {
                Some(Effect::Superseded) => return "superseded",
                Some(Effect::Outdated) => return "outdated",
                None => fence.advance(Mono::from_ms(at)),
            }
        }
    }
    fence.advance(Mono::from_ms(2 * ROUND_MS));
    match fence.blocker() {
        Some(Blocker::Yielded) => "yields",
        Some(_) => "waits",
        None if fence.is_open() => "runs",
        None => "compares",
    }
}

#[track_caller]
fn check(own: (&str, &str), others: &[(&str, &str)], expected: &str) {
    let join = |(base, more): &(&str, &str)| format!("{base} {more}");
    let others: Vec<String> = others.iter().map(join).collect();
    let others: Vec<&str> = others.iter().map(String::as_str).collect();
    assert_eq!(outcome(&join(&own), &others), expected);
}

#[test]
fn original_ensemble_is_superseded_by_a_force_recovered_one_only_once_that_one_serves() {
    check((EAST, ""), &[(WEST, "serves")], "superseded");
    check((EAST, "serves"), &[(WEST, "serves")], "superseded");
    for starting in [WEST, PENDING] {
        check((EAST, "serves"), &[(starting, "")], "runs");
        check((EAST, ""), &[(starting, "")], "waits");
        check((EAST, ""), &[(starting, ""), (EAST, "id=2 serves")], "runs");
        check((EAST, ""), &[(starting, "yielded")], "runs");
    }
}

#[test]
fn force_recovered_server_does_not_start_while_only_the_original_ensemble_serves() {
    for starting in [WEST, PENDING] {
        check((starting, ""), &[(EAST, "serves")], "yields");
        check((starting, ""), &[(EAST, "")], "runs");
        check((starting, "yielded"), &[(EAST, "")], "yields");
    }
    check((WEST, "serves"), &[(EAST, "serves")], "runs");
    for state in ["", "yielded"] {
        let others = [(WEST, "id=10 serves"), (EAST, "serves")];
        check((WEST, state), &others, "runs");
    }
}

#[test]
fn server_with_a_pending_forced_config_does_not_start_while_only_the_original_ensemble_serves() {
    let (fenced, east) = ((PENDING, "id=1"), (EAST, "id=2 serves"));
    check(fenced, &[east], "yields");
    check(fenced, &[east, (WEST, "serves")], "runs");
    check((PENDING, "id=1 yielded"), &[(WEST, "serves")], "runs");
}

#[test]
fn original_and_force_recovered_servers_both_wait_if_both_advanced_until_one_is_forced_again() {
    let resumed = (EAST, "epoch=6");
    check((WEST, ""), &[resumed], "waits");
    check(resumed, &[(WEST, "")], "waits");
    check((WEST, "config=2000600000000"), &[resumed], "runs");
}

#[test]
fn force_recovered_server_starts_regardless_of_servers_that_it_removed_from_the_ensemble() {
    for east in ["serves", "epoch=6"] {
        check((WEST, "removed=1,2,3"), &[(EAST, east)], "runs");
    }
}

#[test]
fn exactly_one_of_two_force_recovered_ensembles_with_equal_epochs_keeps_serving() {
    check((WEST, "serves"), &[(RECOVERED, "serves")], "runs");
    check((RECOVERED, "serves"), &[(WEST, "serves")], "yields");
    let grown = "serves config=1000600000003";
    check((RECOVERED, "serves"), &[(WEST, grown)], "superseded");
    check((WEST, "serves"), &[(RECOVERED, grown)], "runs");
}

#[test]
fn removed_servers_stop_serving_unless_they_rejoined_or_also_removed_the_other_servers() {
    let remover = "serves removed=9,10";
    check((EAST, remover), &[(WEST, "serves")], "runs");
    check((WEST, "serves"), &[(EAST, remover)], "yields");
    for west in [remover, "serves removed=1,2,3"] {
        check((EAST, remover), &[(WEST, west)], "superseded");
        check((WEST, west), &[(EAST, remover)], "runs");
    }
}

#[test]
fn unsigned_peer_status_can_make_a_server_wait_but_not_declare_it_superseded_or_outdated() {
    let ally = (EAST, "id=2 serves");
    check(
        (EAST, "serves"),
        &[(WEST, "serves unsigned"), ally],
        "waits",
    );
    check((WEST, ""), &[(EAST, "serves unsigned")], "waits");
    check((WEST, ""), &[(EAST, "unsigned")], "runs");
    check(
        (EAST, ""),
        &[(EAST, "id=9 config=500000009 unsigned")],
        "runs",
    );
}

#[test]
fn newer_config_is_adopted_only_from_a_server_of_the_same_ensemble() {
    check((EAST, ""), &[(EAST, "id=2 config=500000009")], "outdated");
    check(
        (EAST, ""),
        &[(EAST, "id=2 voters=9 config=1000600000001")],
        "runs",
    );
    let restored = "id=9 voters=9 config=1000500000000 epoch=65541 serves";
    for identity in ["", "final=b restore=65541", "registry=s"] {
        check((EAST, "serves"), &[(restored, identity)], "runs");
    }
    // An earlier release reports no timeline (the lineage and the forks of its history).
    let released = "id=9 voters=9 config=1000500000000 registry=r serves";
    check((EAST, "serves"), &[(released, "")], "superseded");
}

#[test]
fn newer_peer_config_marks_a_server_outdated_only_after_a_period_without_a_leader() {
    let own = standing(EAST);
    let other = standing(&format!("{EAST} id=2 config=500000009"));
    let mut fence = Fence::new(Some(ROUND_MS), false, Mono::from_ms(0));
    let effects = [(0, false), (2_000, true), (3_000, false), (5_000, false)]
        .map(|(at, has_leader)| fence.judge((&own, &other), true, has_leader, Mono::from_ms(at)));
    assert_eq!(effects, [None, None, None, Some(Effect::Outdated)]);
}

#[test]
fn silent_remote_cluster_delays_startup_and_a_refusing_one_blocks_it_until_it_answers() {
    let after_round = |refuses: bool| {
        let mut fence = Fence::new(Some(ROUND_MS), false, Mono::from_ms(0));
        if refuses {
            fence.unanswered(Sid(9));
        }
        fence.advance(Mono::from_ms(ROUND_MS));
        assert!(!fence.is_open());
        fence.advance(fence.deadline().unwrap());
        fence
    };
    assert!(after_round(false).is_open());
    let mut refused = after_round(true);
    let other = Sid(9);
    assert_eq!(refused.blocker(), Some(Blocker::AwaitingSite { other }));
    refused.all_answered();
    refused.advance(Mono::from_ms(2 * ROUND_MS));
    assert!(refused.is_open());
}
