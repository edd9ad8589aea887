//! Tests leader election on a single server in the LOOKING state, driven by scripted notifications.

use zk_wire::membership::Membership;
use zk_wire::{Epoch, Zxid};

use super::*;

fn ensemble(voters: i64) -> Ensemble {
    let text: String = (1..=voters)
        .map(|n| format!("server.{n}=h{n}:2888:3888\n"))
        .collect();
    Ensemble::new(Membership::parse(&text).unwrap(), Sid(1))
}

fn vote(sid: i64, zxid: u64, epoch: u32) -> Vote {
    Vote {
        leader: Some(Sid(sid)),
        zxid: Some(Zxid::from_u64(zxid)),
        epoch: Some(Epoch(epoch)),
    }
}

struct Fixture {
    ensemble: Ensemble,
    looking: Looking,
    out: Outputs,
}

impl Fixture {
    fn new(voters: i64, own: Vote) -> Self {
        let ensemble = ensemble(voters);
        let mut out = Outputs::new();
        let entrant = Entrant {
            sid: Sid(1),
            vote: own,
            right: Right::Full,
            history: None,
            restored: None,
            new_voters: BTreeSet::new(),
        };
        let looking = Looking::new(
            entrant,
            Round(1),
            None,
            BTreeSet::new(),
            &ensemble,
            Mono::from_ms(0),
            &mut out,
        );
        Self {
            ensemble,
            looking,
            out,
        }
    }

    fn hear(&mut self, from: i64, state: ServerState, vote: Vote, round: i64) -> Option<Outcome> {
        let n = vote.to_notification(state, Round(round), "");
        let now = Mono::from_ms(10);
        self.looking
            .notification(Sid(from), &n, &self.ensemble, now, &mut self.out)
    }

    fn leader(outcome: Option<Outcome>) -> Option<i64> {
        outcome.map(|o| o.leader.0)
    }
}

#[test]
fn quorum_elects_after_the_finalize_wait_and_a_unanimous_vote_at_once() {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    assert_eq!(b.hear(2, ServerState::Looking, vote(1, 5, 1), 1), None);
    let at = b.looking.deadline();
    assert_eq!(
        at,
        Mono::from_ms(200),
        "the first message is sent again before the wait ends"
    );
    let early = Mono::from_ms(100);
    assert_eq!(b.looking.tick(&b.ensemble, early, &mut b.out), None);
    let now = Mono::from_ms(210);
    let elected = b.looking.tick(&b.ensemble, now, &mut b.out);
    assert_eq!(Fixture::leader(elected), Some(1));

    let mut b = Fixture::new(3, vote(1, 5, 1));
    b.hear(2, ServerState::Looking, vote(1, 5, 1), 1);
    let elected = b.hear(3, ServerState::Looking, vote(1, 5, 1), 1);
    assert_eq!(Fixture::leader(elected), Some(1));
}

#[test]
fn vote_with_higher_epoch_or_zxid_beats_higher_server_id() {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    b.hear(3, ServerState::Looking, vote(3, 4, 1), 1);
    assert_eq!(b.looking.revealed(), vote(1, 5, 1));
    b.hear(2, ServerState::Looking, vote(2, 6, 1), 1);
    assert_eq!(b.looking.revealed(), vote(2, 6, 1));
    b.hear(3, ServerState::Looking, vote(3, 0, 2), 1);
    assert_eq!(b.looking.revealed(), vote(3, 0, 2));
}

#[test]
fn newer_election_round_discards_the_votes_of_the_older_round() {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    b.hear(2, ServerState::Looking, vote(2, 6, 1), 1);
    b.hear(3, ServerState::Looking, vote(3, 1, 1), 4);
    assert_eq!(
        (b.looking.round(), b.looking.revealed()),
        (Round(4), vote(1, 5, 1))
    );
    assert_eq!(b.hear(2, ServerState::Looking, vote(2, 6, 1), 1), None);
    assert_eq!(b.looking.revealed(), vote(1, 5, 1));
}

#[test]
fn joining_server_follows_only_after_the_leader_itself_reports_leading() {
    let mut b = Fixture::new(5, vote(1, 0, 0));
    let settled = vote(5, 9, 3);
    assert_eq!(b.hear(2, ServerState::Following, settled, 7), None);
    assert_eq!(b.hear(3, ServerState::Following, settled, 7), None);
    assert_eq!(b.hear(4, ServerState::Following, settled, 8), None);
    let outcome = b.hear(5, ServerState::Leading, settled, 7);
    assert_eq!(Fixture::leader(outcome), Some(5));
}

#[test]
fn votes_for_non_members_or_without_a_zxid_are_ignored() {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    b.hear(2, ServerState::Looking, vote(9, 50, 9), 1);
    let unknown = Vote {
        leader: Some(Sid(2)),
        zxid: None,
        epoch: Some(Epoch(9)),
    };
    b.hear(2, ServerState::Looking, unknown, 1);
    assert_eq!(b.looking.revealed(), vote(1, 5, 1));
    assert_eq!(b.looking.finalize_at, None);
}

#[test]
fn single_voter_elects_itself_immediately() {
    let mut b = Fixture::new(1, vote(1, 0, 0));
    let outcome = b.looking.start(&b.ensemble, Mono::from_ms(0));
    assert_eq!(Fixture::leader(outcome), Some(1));
}

#[test]
fn unanswered_vote_is_resent_with_backoff_capped_at_800_ms() {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    let (mut pauses, mut last) = (Vec::new(), 0);
    while pauses.len() < 7 {
        let now = b.looking.deadline();
        b.out.clear();
        assert_eq!(b.looking.tick(&b.ensemble, now, &mut b.out), None);
        if !b.out.is_empty() {
            pauses.push(now.as_ms() - last);
            last = now.as_ms();
        }
    }
    assert_eq!(pauses, [200, 400, 800, 800, 800, 800, 800]);
}

#[test]
fn election_does_not_wait_for_the_vote_of_the_disconnected_leader() {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    b.looking.lost_leader = Some(Sid(3));
    let elected = b.hear(2, ServerState::Looking, vote(1, 5, 1), 1);
    assert_eq!(Fixture::leader(elected), Some(1));
}

#[test]
fn votes_for_other_candidates_do_not_count_toward_own_quorum() {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    b.hear(2, ServerState::Looking, vote(2, 4, 1), 1);
    let elected = b.hear(3, ServerState::Looking, vote(3, 4, 1), 1);
    assert_eq!((elected, b.looking.finalize_at), (None, None));
}

#[test]
fn worse_vote_gets_the_better_vote_in_reply_once_per_sender() {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    let worse = vote(2, 4, 1).to_notification(ServerState::Looking, Round(1), "");
    assert!(b.looking.should_send_better_vote(Sid(2), &worse));
    b.hear(2, ServerState::Looking, vote(2, 4, 1), 1);
    assert!(
        !b.looking.should_send_better_vote(Sid(2), &worse),
        "it was reported"
    );
    assert!(b.looking.should_send_better_vote(Sid(3), &worse));
}

#[test]
fn following_votes_count_only_with_matching_leader_and_epoch_in_any_round() {
    let mut b = Fixture::new(5, vote(1, 0, 0));
    let leads = vote(5, 9, 3);
    b.hear(2, ServerState::Following, leads, 7);
    b.hear(3, ServerState::Following, vote(5, 9, 2), 7);
    b.hear(4, ServerState::Following, vote(2, 9, 3), 7);
    assert_eq!(b.hear(5, ServerState::Leading, leads, 7), None);
    // A follower that joined the leader later reports another round and another zxid. Its vote still counts.
    let joined = b.hear(3, ServerState::Following, vote(5, 12, 3), 8);
    assert_eq!(Fixture::leader(joined), Some(5));
}

#[test]
fn following_votes_elect_this_server_only_if_from_the_current_round() {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    for from in [2, 3] {
        let before = b.hear(from, ServerState::Following, vote(1, 5, 1), 7);
        assert_eq!(before, None, "it was another leader before it restarted");
    }
    let mut b = Fixture::new(3, vote(1, 5, 1));
    let elected = b.hear(2, ServerState::Following, vote(1, 5, 1), 1);
    assert_eq!(Fixture::leader(elected), Some(1));
}

#[test]
fn only_a_looking_notification_with_a_higher_round_advances_the_round() {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    b.hear(2, ServerState::Following, vote(9, 5, 1), 7);
    assert_eq!(b.looking.round(), Round(1));
    b.hear(2, ServerState::Looking, Vote::NOBODY, 7);
    assert_eq!(b.looking.round(), Round(7));
    b.hear(3, ServerState::Looking, Vote::NOBODY, 4);
    assert_eq!(b.looking.round(), Round(7), "that one is over");
}

/// Returns server 1 of three voters in an election, with an uncommitted reconfiguration that adds voter 4.
fn with_joining_voter() -> Fixture {
    let mut b = Fixture::new(3, vote(1, 5, 1));
    let next = crate::ensemble::tests::members(&[1, 2, 3, 4], 7);
    assert!(b.ensemble.propose(next));
    b
}

/// The choice of even rounds is part of the protocol: servers of all releases must agree on it.
#[test]
fn voter_added_by_an_uncommitted_reconfig_is_electable_only_in_even_rounds() {
    let joining = vote(4, 9, 2);
    for (round, supported) in [(1, false), (2, true), (3, false), (4, true)] {
        let mut b = with_joining_voter();
        b.hear(2, ServerState::Looking, joining, round);
        let proposal = if supported { joining } else { vote(1, 5, 1) };
        assert_eq!(
            (b.looking.round(), b.looking.revealed()),
            (Round(round), proposal)
        );
    }
}

#[test]
fn leader_added_by_an_uncommitted_reconfig_is_followed_in_odd_and_even_rounds() {
    for round in [1, 2] {
        let mut b = with_joining_voter();
        for from in [2, 3] {
            b.hear(from, ServerState::Following, vote(4, 9, 2), round);
        }
        let leads = b.hear(4, ServerState::Leading, vote(4, 9, 2), round);
        assert_eq!(Fixture::leader(leads), Some(4));
    }
}

#[test]
fn failed_election_rounds_double_in_length_up_to_16_seconds() {
    let mut b = with_joining_voter();
    let (mut lengths, mut begun) = (Vec::new(), 0);
    for _ in 0..160 {
        let (now, round) = (b.looking.deadline(), b.looking.round());
        assert_eq!(b.looking.tick(&b.ensemble, now, &mut b.out), None);
        if b.looking.round() != round {
            assert_eq!(b.looking.round(), Round(round.0 + 1));
            lengths.push(now.as_ms() - begun);
            begun = now.as_ms();
        }
    }
    assert_eq!(lengths[..6], [1000, 2000, 4000, 8000, 16_000, 16_000]);
}

#[test]
fn uncommitted_config_of_an_earlier_epoch_does_not_block_following() {
    let version = 0x1_0000_0005;
    for (own, other, elected) in [
        (vote(1, 5, 1), vote(2, 6, 2), Some(2)),
        (vote(1, 5, 1), vote(2, 6, 1), None),
        (vote(1, 5, 2), vote(1, 5, 2), None),
    ] {
        let mut b = Fixture::new(3, own);
        b.ensemble
            .propose(crate::ensemble::tests::members(&[2, 3], version));
        b.hear(2, ServerState::Looking, other, 1);
        let outcome = b.looking.tick(&b.ensemble, Mono::from_ms(210), &mut b.out);
        assert_eq!(Fixture::leader(outcome), elected, "{own:?} and {other:?}");
    }
}

#[test]
fn follower_that_returns_to_looking_no_longer_counts_for_its_old_leader() {
    let mut b = Fixture::new(5, vote(1, 5, 1));
    let old = vote(5, 0, 1);
    assert_eq!(b.hear(2, ServerState::Following, old, 7), None);
    assert_eq!(b.hear(3, ServerState::Following, old, 7), None);
    assert_eq!(b.hear(3, ServerState::Looking, vote(3, 5, 1), 8), None);
    assert_eq!(b.hear(5, ServerState::Leading, old, 7), None);
    let outcome = b.hear(4, ServerState::Following, old, 7);
    assert_eq!(Fixture::leader(outcome), Some(5));
}

#[test]
fn a_candidate_that_follows_a_leader_is_not_elected() {
    let mut b = Fixture::new(5, vote(1, 5, 1));
    let (candidate, old) = (vote(4, 5, 1), vote(5, 0, 1));
    for from in [2, 3, 4] {
        assert_eq!(b.hear(from, ServerState::Looking, candidate, 1), None);
    }
    assert_eq!(b.hear(4, ServerState::Following, old, 7), None);
    assert_eq!(
        b.looking.revealed(),
        candidate,
        "that may be an old message"
    );

    assert_eq!(b.hear(5, ServerState::Leading, old, 7), None);
    assert_eq!(b.looking.revealed(), vote(1, 5, 1));
    let later = Mono::from_ms(10 + FINALIZE_MS);
    assert_eq!(b.looking.tick(&b.ensemble, later, &mut b.out), None);
}

#[test]
fn a_restarted_leader_is_not_elected_by_the_votes_of_its_earlier_leadership() {
    for (zxid, leader) in [(2, None), (5, Some(1))] {
        let mut b = Fixture::new(3, vote(1, 5, 1));
        b.hear(2, ServerState::Following, vote(1, zxid, 1), 1);
        let elected = b.hear(3, ServerState::Following, vote(1, zxid, 1), 1);
        assert_eq!(Fixture::leader(elected), leader);
    }
}
