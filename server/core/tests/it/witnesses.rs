//! Tests voters that have lost their `acceptedEpoch`, and empty voters after a change of the static member list.

use zk_core::{Blocker, Input};
use zk_wire::Sid;
use zk_wire::election::ServerState;
use zk_wire::quorum::Packet;

use crate::cluster::Cluster;
use crate::helpers::{THREE, has, start, three, write};

/// Withholds the next election notification from server `from` to server 2, so that the test can deliver it much later.
fn delay_vote(c: &mut Cluster, from: i64) -> (Sid, Input) {
    c.run_until(|c| {
        matches!(c.next(), Some((2, Input::Notification { from: sender, .. })) if sender.0 == from)
    });
    c.withhold_next()
}

#[test]
fn emptied_voter_that_had_promised_a_later_epoch_does_not_revive_the_old_leader() {
    let mut c = three();
    write(&mut c, 3, "/old");
    c.link_breaks(2);
    let delayed = [delay_vote(&mut c, 1), delay_vote(&mut c, 3)];
    c.run(500);
    assert!(c.status(2).serving);

    // Servers 1 and 2 continue without the leader, and then server 1 loses its disk.
    c.pause(3);
    (1..=2).for_each(|sid| c.link_breaks(sid));
    c.run(300);
    write(&mut c, 2, "/acked");
    c.kill(1);
    c.wipe(1);
    c.run_until(|c| c.status(2).state == ServerState::Looking);

    // The delayed votes make server 2 follow the old leader again. Server 2 then reports that leader to server 1.
    delayed.into_iter().for_each(|vote| c.deliver(vote));
    c.start(1);
    c.resume(3, |waiting| {
        waiting.retain(|input| {
            !matches!(input, Input::Notification { from, .. } if *from != Sid(1))
                && !matches!(
                    input,
                    Input::LearnerConnected { .. } | Input::LearnerPacket { .. }
                )
        });
    });
    assert_eq!(c.status(1).leader, Some(Sid(3)), "{}", c.trace.join("\n"));
    assert!(
        !c.status(1).serving,
        "the leader of epoch 1 has a quorum again"
    );

    c.run(20_000);
    assert!((1..=3).all(|sid| has(&mut c, sid, "/acked")));
}

#[test]
fn emptied_voter_gets_its_data_after_the_others_have_committed_a_barrier() {
    let mut c = three();
    c.kill(1);
    c.wipe(1);
    c.hang_disk(2);
    c.start(1);
    assert!(!c.status(1).serving);
    c.heal_disk(2);
    c.run(1);
    let status = c.status(1);
    assert_eq!((status.serving, status.zxid_applied.counter()), (true, 1));
}

fn four() -> String {
    format!("{THREE}\nserver.4=d:2888:3888")
}

#[test]
fn new_voter_completes_a_quorum_beside_a_dead_one() {
    let mut c = three();
    write(&mut c, 3, "/kept");
    (1..=3).for_each(|sid| c.kill(sid));
    c.set_file(&four());
    c.join(4, &four());
    start(&mut c, &[1, 2]);
    assert!([1, 2, 4].into_iter().all(|sid| has(&mut c, sid, "/kept")));
}

#[test]
fn new_voter_completes_a_quorum_at_once_after_its_first_synchronization_was_interrupted() {
    let mut c = three();
    write(&mut c, 3, "/kept");
    (1..=3).for_each(|sid| c.kill(sid));
    c.set_file(&four());
    c.join(4, &four());
    (1..=2).for_each(|sid| c.boot(sid));
    c.run_until(|c| {
        matches!(
            c.next(),
            Some((
                4,
                Input::LeaderSnapshot { .. }
                    | Input::LeaderPacket {
                        packet: Packet::Diff(_),
                        ..
                    }
            ))
        )
    });
    c.withhold_next();
    c.link_breaks(4);
    c.run(2000);
    assert!([1, 2, 4].into_iter().all(|sid| has(&mut c, sid, "/kept")));
}

#[test]
fn voter_is_new_until_a_leader_has_synchronized_it() {
    for was_synchronized in [false, true] {
        let mut c = three();
        (1..=3).for_each(|sid| c.kill(sid));
        c.set_file(&four());
        start(&mut c, &[1, 2, 3]);
        if was_synchronized {
            c.join(4, &four());
            c.run(3000);
            c.kill(4);
            c.wipe(4);
        }
        c.kill(3);
        c.join(4, &four());
        c.run(10_000);
        assert_eq!(c.leader().is_some(), !was_synchronized);
    }
}

#[test]
fn emptied_voter_of_the_old_list_does_not_complete_a_quorum_of_the_new_one() {
    let mut c = three();
    c.join(4, &four());
    c.run(3000);
    [2, 4].into_iter().for_each(|sid| c.kill(sid));
    write(&mut c, 3, "/acked");
    [1, 3].into_iter().for_each(|sid| c.kill(sid));
    c.wipe(1);
    c.set_file(&four());
    start(&mut c, &[1, 2, 4]);
    let (incomplete, absent) = (vec![Sid(1)], vec![Sid(3)]);
    let blocker = Blocker::MissingWitness { incomplete, absent };
    assert_eq!(c.status(2).blocker, Some(blocker));
    start(&mut c, &[3]);
    assert!((1..=4).all(|sid| has(&mut c, sid, "/acked")));
}
