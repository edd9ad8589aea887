//! Formats elections and learner synchronizations for log messages.

use zk_core::Mono;
use zk_core::status::{ElectionStatus, Synchronization, VoteStatus, VoterStatus};
use zk_wire::Round;
use zk_wire::election::ServerState;

/// Describes each voter's vote, or for how long the voter has been unreachable.
pub(super) fn describe_votes(election: &ElectionStatus, at: Mono) -> String {
    let voters = election.voters.iter();
    let each: Vec<String> = voters
        .map(|v| describe_voter(v, election.round, at))
        .collect();
    each.join("; ")
}

/// Formats a duration in ms for humans, as `7 ms`, `7 s` or `11 min`.
pub(super) fn format_duration(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..120_000 => format!("{} s", ms / 1_000),
        _ => format!("{} min", ms / 60_000),
    }
}

fn describe_voter(voter: &VoterStatus, round: Round, at: Mono) -> String {
    let sid = voter.sid;
    if let Some(ms) = voter.unreachable_ms(at) {
        return format!("server {sid} unreachable for {}", format_duration(ms));
    }
    match &voter.vote {
        Some(vote) => format!("server {sid} {}", describe_vote(vote, round)),
        None => format!("server {sid} has no vote"),
    }
}

fn describe_vote(vote: &VoteStatus, round: Round) -> String {
    let leader = vote
        .leader
        .map_or_else(|| "nobody".to_owned(), |sid| sid.to_string());
    match vote.state {
        ServerState::Leading => return "leads".to_owned(),
        ServerState::Following | ServerState::Observing => return format!("follows {leader}"),
        ServerState::Looking => {}
    }
    let mut text = format!("votes for {leader}");
    if let (Some(epoch), Some(zxid)) = (vote.epoch, vote.zxid) {
        text.push_str(&format!(" (epoch {epoch}, zxid {zxid})"));
    }
    if vote.round != round {
        text.push_str(&format!(" in round {}", vote.round.0));
    }
    text
}

/// Describes a learner synchronization: its type (DIFF, TRUNC or SNAP) and the amount of data sent.
pub(super) fn describe_sync(sync: &Synchronization) -> String {
    let Synchronization {
        method: how,
        txns,
        bytes,
    } = sync;
    match *how {
        "TRUNC" => "TRUNC: transactions that were never committed are removed".to_owned(),
        "SNAP" => format!("SNAP: a snapshot of {bytes} bytes"),
        how => format!("{how}: {txns} transactions, {bytes} bytes"),
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::{Epoch, Sid, Zxid};

    use super::*;

    fn vote(state: ServerState, round: i64, leader: i64) -> VoteStatus {
        VoteStatus {
            state,
            round: Round(round),
            leader: Some(Sid(leader)),
            epoch: Some(Epoch(3)),
            zxid: Some(Zxid::from_u64(0x3_0000_0007)),
            is_from_apache: false,
        }
    }

    #[test]
    fn election_description_lists_vote_or_unreachability_of_each_voter() {
        let voter = |sid, vote| VoterStatus {
            sid: Sid(sid),
            is_self: sid == 1,
            vote,
            last_contact: Mono::from_ms(5_000),
        };
        let election = ElectionStatus {
            round: Round(4),
            since: Mono::from_ms(4_000),
            voters: vec![
                voter(1, Some(vote(ServerState::Looking, 4, 1))),
                voter(2, Some(vote(ServerState::Looking, 3, 2))),
                voter(3, Some(vote(ServerState::Following, 3, 5))),
                voter(4, None),
            ],
            awaited: Vec::new(),
            leading: None,
        };
        assert_eq!(
            describe_votes(&election, Mono::from_ms(7_100)),
            "server 1 votes for 1 (epoch 3, zxid 0x300000007); \
             server 2 votes for 2 (epoch 3, zxid 0x300000007) in round 3; \
             server 3 follows 5; server 4 unreachable for 2 s"
        );
    }

    #[test]
    fn sync_description_includes_size_for_diff_and_snap_but_not_trunc() {
        let sync = |how| {
            describe_sync(&Synchronization {
                method: how,
                txns: 2,
                bytes: 90,
            })
        };
        assert_eq!(
            sync("DIFF from the log"),
            "DIFF from the log: 2 transactions, 90 bytes"
        );
        assert_eq!(sync("SNAP"), "SNAP: a snapshot of 90 bytes");
        assert!(!sync("TRUNC").contains("90"));
        assert_eq!(
            [7, 7_000, 700_000].map(format_duration),
            ["7 ms", "7 s", "11 min"]
        );
    }
}
