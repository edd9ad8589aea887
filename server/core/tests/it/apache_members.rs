//! Tests a server against scripted members that behave like Apache ZooKeeper in elections and synchronization.

use zk_wire::election::{Notification, ServerState, WireVote};
use zk_wire::quorum::Packet;
use zk_wire::{Epoch, Round, Sid, Zxid};

use crate::helpers::THREE;
use crate::scripted::{SYNC_LIMIT, ScriptedServer, Setup, TICK_MS, apache, z};

/// Runs for a second, and returns whether the server sent only polls: notifications without a candidate and from before `round`,
/// which make the peers reply with their votes. The transport keeps only one message per peer.
fn only_polls(s: &mut ScriptedServer, round: Round) -> bool {
    s.votes.clear();
    s.run(1_000);
    let is_poll = |sent: &Notification| sent.round < round && sent.vote.leader.is_none();
    !s.votes.is_empty() && s.votes.iter().all(is_poll)
}

#[test]
fn vote_that_arrived_before_the_election_is_requested_again() {
    let mut s = Setup::new(3, THREE).start();
    let links = s.lead(&[apache(1)]);
    let vote = WireVote {
        leader: Some(Sid(1)),
        zxid: Some(Zxid::ZERO),
        epoch: Some(Epoch(1)),
    };
    s.votes(Sid(1), ServerState::Looking, vote, Round(2));
    assert!(s.peer.status().serving);
    s.close_link(links[0]);
    s.run(2 * SYNC_LIMIT * TICK_MS);
    assert!(s.peer.status().election.is_some());

    assert!(only_polls(&mut s, Round(2)));
    s.votes(Sid(1), ServerState::Looking, vote, Round(2));
    s.run(1_000);
    let own = s.last_vote();
    assert_eq!(own.vote.leader, Some(Sid(3)));
    s.votes(Sid(1), ServerState::Looking, own.vote, own.round);
    s.run(300);
    let links = s.connect_followers(&[apache(1)], Zxid::ZERO);
    s.finish_sync(&links);
    assert!(s.peer.status().serving);
}

#[test]
fn voters_that_are_not_known_to_run_apache_get_only_current_votes() {
    let mut s = Setup::new(3, THREE).start();
    s.run(1_000);
    assert!(s.votes.len() > 2);
    assert!(s.votes.iter().all(|sent| sent.round == Round(1)));
}

#[test]
fn newleader_does_not_separate_a_proposal_from_its_commit() {
    let mut s = Setup::new(3, THREE).start();
    let first = s.lead(&[apache(2)]);
    s.client();
    let second = s.connect_followers(&[apache(1)], Zxid::ZERO);
    s.ack(&first);
    let sent = s.take_sent(second[0]);
    let is_in_order = matches!(
        sent[..],
        [
            ..,
            Packet::NewLeader { .. },
            Packet::Proposal { .. },
            Packet::Commit(_)
        ]
    );
    assert!(is_in_order, "{sent:?}");
}

#[test]
fn acknowledgements_of_a_diff_neither_end_nor_complete_the_synchronization() {
    let five = format!("{THREE}\nserver.4=d:2888:3888\nserver.5=e:2888:3888");
    let mut setup = Setup::new(3, &five);
    setup.log = vec![z(1, 1), z(1, 2), z(1, 3)];
    let mut s = setup.start();
    s.all_agree();
    let links = s.connect_followers(&[apache(1), apache(2)], z(1, 1));
    for zxid in [z(1, 2), z(2, 0), z(1, 3)] {
        s.receive(links[0], Packet::Ack(zxid));
    }
    s.receive(links[1], Packet::Ack(z(1, 3)));
    assert!(!s.peer.status().serving);
    s.receive(links[1], Packet::Ack(z(2, 0)));
    assert!(s.peer.status().serving);
    assert!(!links.iter().any(|link| s.has_closed(*link)));
}
