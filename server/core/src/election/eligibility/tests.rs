//! Table-driven tests of the rules that decide whether a server may vote and lead.

use super::*;
use crate::ensemble::tests::members;
use HistoryState::{Damaged, Lost};
use Leadership::{Any, WithCountedVote, WithVote};
use VoteAfterLoss::{Always, Candidate, Never, Supporter};

const NOBODY: Vote = Vote::NOBODY;

fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

fn vote(sid: i64, epoch: u32, zxid: Zxid) -> Vote {
    Vote {
        leader: Some(Sid(sid)),
        zxid: Some(zxid),
        epoch: Some(Epoch(epoch)),
    }
}

/// Returns voter 1 with a complete history, in epoch 5. Its log ends at zxid 4:9, and is committed up to 4:7.
fn whole() -> VoterState {
    VoterState {
        sid: Sid(1),
        is_voter: true,
        participation: Participation::Active,
        successor: None,
        history: HistoryState::Whole,
        vote_after_loss: Candidate,
        restored: None,
        wants_snapshot: false,
        last: zxid(4, 9),
        committed: zxid(4, 7),
        current_epoch: Epoch(5),
        accepted_epoch: Epoch(5),
        knows_of_history: false,
    }
}

fn damaged(vote_after_loss: VoteAfterLoss) -> VoterState {
    VoterState {
        history: Damaged,
        vote_after_loss,
        wants_snapshot: true,
        ..whole()
    }
}

fn empty(vote_after_loss: VoteAfterLoss) -> VoterState {
    VoterState {
        history: Lost,
        vote_after_loss,
        last: Zxid::ZERO,
        committed: Zxid::ZERO,
        current_epoch: Epoch(0),
        accepted_epoch: Epoch(0),
        ..whole()
    }
}

#[test]
#[rustfmt::skip]
fn vote_right_and_leadership_follow_from_the_state() {
    use Participation::{Abstaining, Suspended};
    use Right::{Founding, Full};
    let (own, prefix) = (vote(1, 5, zxid(4, 9)), vote(1, 4, zxid(4, 9)));
    let (backup, nothing) = (vote(1, 0, zxid(4, 9)), vote(1, 0, Zxid::ZERO));
    let transfer = vote(2, 5, zxid(5, u32::MAX));
    let (above_commits, above_nothing) = (Right::Conditional { floor: zxid(4, 7) }, Right::Conditional { floor: Zxid::ZERO });
    for (case, state, vote, right, leadership) in [
        // case                             state                                                            first vote      counts         may lead
        ("whole history",                   whole(),                                                         Some(own),      Full,          Any),
        ("observer",                        VoterState { is_voter: false, ..whole() },                       Some(NOBODY),   Full,          Any),
        ("hands over to server 2",          VoterState { successor: Some(Sid(2)), ..whole() },               Some(transfer), Full,          Any),
        ("has failed to lead",              VoterState { participation: Abstaining, ..whole() },             Some(NOBODY),   Right::None,   Any),
        ("duplicate, fenced or unloaded",   VoterState { participation: Suspended, ..whole() },              None,           Right::None,   Any),
        ("restored from a backup",          VoterState { restored: Some(Epoch(4)), ..whole() },              Some(backup),   Full,          WithVote(backup)),
        ("shortened history",               damaged(Candidate),                                              Some(prefix),   above_commits, WithCountedVote(prefix)),
        ("wrong or unreadable data",        damaged(Supporter),                                              Some(NOBODY),   above_commits, WithCountedVote(NOBODY)),
        ("accepted loss",                   damaged(Always),                                                 Some(prefix),   Full,          WithCountedVote(prefix)),
        ("empty, in a new ensemble",        empty(Candidate),                                                Some(nothing),  Founding,      WithCountedVote(nothing)),
        ("empty, has heard of a history",   VoterState { knows_of_history: true, ..empty(Candidate) },       Some(nothing),  above_nothing, WithCountedVote(nothing)),
        ("empty, has promised an epoch",    VoterState { accepted_epoch: Epoch(6), ..empty(Candidate) },     Some(nothing),  above_nothing, WithCountedVote(nothing)),
        ("empty, and not a voter yet",      VoterState { is_voter: false, ..empty(Candidate) },              Some(NOBODY),   Right::None,   WithCountedVote(NOBODY)),
        ("empty, with db.autocreate=false", empty(Never),                                                    Some(NOBODY),   Right::None,   WithCountedVote(NOBODY)),
    ] {
        assert_eq!(Eligibility::of(&state), Eligibility { vote, right, leadership }, "{case}");
    }
}

#[test]
#[rustfmt::skip]
fn server_leads_after_a_loss_or_restore_only_with_its_present_vote() {
    let restored = VoterState { restored: Some(Epoch(4)), ..whole() };
    let (stale, prefix, backup) = (vote(1, 5, zxid(5, 3)), vote(1, 4, zxid(4, 9)), vote(1, 0, zxid(4, 9)));
    for (state, winner, has_counted, expected) in [
        (whole(),            stale,  false, true),
        (restored,           stale,  true,  false),
        (restored,           backup, false, true),
        (damaged(Candidate), stale,  true,  false),
        (damaged(Candidate), prefix, false, false),
        (damaged(Candidate), prefix, true,  true),
    ] {
        assert_eq!(Eligibility::of(&state).may_lead(winner, has_counted), expected, "{state:?} {winner:?}");
    }
}

#[test]
#[rustfmt::skip]
fn leader_counts_a_follower_only_if_the_follower_supports_it() {
    let restored = VoterState { restored: Some(Epoch(4)), ..whole() };
    let wants_snapshot = VoterState { wants_snapshot: true, ..whole() };
    let (level, behind, live) = (vote(2, 5, zxid(4, 9)), vote(2, 5, zxid(4, 8)), vote(2, 3, zxid(3, 1)));
    for (state, winner, has_counted, announced, promised) in [
        // state             winner                   counted  FOLLOWERINFO  ACKEPOCH
        (whole(),            behind,                  false,   Some(5),      Some(5)),
        (wants_snapshot,     level,                   true,    Some(5),      Some(5)),
        (wants_snapshot,     behind,                  true,    Some(5),      None),
        (restored,           level,                   true,    Some(5),      Some(5)),
        (restored,           vote(2, 0, zxid(9, 1)),  true,    Some(5),      Some(5)),
        (restored,           live,                    true,    Some(5),      None),
        (damaged(Candidate), level,                   true,    None,         Some(0)),
        (damaged(Candidate), level,                   false,   None,         None),
        (damaged(Always),    level,                   true,    Some(0),      Some(0)),
    ] {
        let epochs = (state.announced_epoch(), state.promised_epoch(winner, has_counted));
        assert_eq!(epochs, (announced.map(Epoch), promised.map(Epoch)), "{state:?} {winner:?}");
    }
}

/// Builds an ensemble with one voter for each letter, and a function that returns a voter's letter.
fn voters(letters: &str) -> (Ensemble, impl Fn(Sid) -> char) {
    let by_id: Vec<(i64, char)> = (1..).zip(letters.chars()).collect();
    let ids: Vec<i64> = by_id.iter().map(|(id, _)| *id).collect();
    let letter = move |sid: Sid| by_id.iter().find(|(id, _)| *id == sid.0).unwrap().1;
    (Ensemble::new(members(&ids, 0), Sid(1)), letter)
}

#[test]
fn answers_are_conclusive_from_a_quorum_of_witnesses_or_all_voters_or_with_a_new_voter() {
    // W is a voter with a complete history, N a new voter, L a voter that has lost data, and a dot a voter that has not answered.
    for (letters, expected) in [
        ("WW.", true),
        ("WL.", false),
        ("WN.", false),
        ("WLL", true),
        ("WWN.", true),
        ("WWL.", false),
        ("WNN.", false),
        ("WW..", false),
        ("WWN..", false),
    ] {
        let (ensemble, letter) = voters(letters);
        let answer = |sid| match letter(sid) {
            'W' => Answer::Witness,
            'N' => Answer::NewVoter,
            'L' => Answer::AfterLoss,
            _ => Answer::Missing,
        };
        assert_eq!(is_conclusive(&ensemble, answer), expected, "{letters}");
    }
}

#[test]
fn voter_that_lost_data_begins_an_epoch_after_a_witness_in_every_quorum_or_after_all_witnesses() {
    // One letter per voter: B has a complete history and has begun the new epoch, L has lost data, and a dot is any other voter.
    for (letters, expected) in [
        ("BBL", true),
        ("B.L", false),
        ("BLL", true),
        ("BBL.", true),
        ("BBL..", false),
    ] {
        let (ensemble, letter) = voters(letters);
        let (begun, lost) = (|sid| letter(sid) == 'B', |sid| letter(sid) == 'L');
        let are_represented = are_witnesses_represented(&ensemble, begun, lost);
        assert_eq!(are_represented, expected, "{letters}");
    }
}
