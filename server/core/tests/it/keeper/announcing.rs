//! Tests that servers advertise ClickHouse Keeper's write operations in their feature flags only while every voter supports them,
//! and never forward such a write to a leader that does not.

use zk_core::status::KeeperWrites;
use zk_core::{Input, LinkId, PeerEvent};
use zk_wire::client::request::ReconfigRequest;
use zk_wire::client::{OpCode, Request};
use zk_wire::quorum::{Packet, SessionPacket};
use zk_wire::{Epoch, Sid, Xid};

use super::client::Client;
use super::{FOLLOWER, Fixture, LEADER, defaults, ensemble, notation};
use crate::cluster::{ClientEvent, Cluster};
use crate::helpers::{THREE, found};
use crate::scripted::process;

const ALL: [u8; 2] = [0xff, 0xf6];
/// The bitmap of Keeper's feature flags, with the flags of the write operations (2, 3, 4, 6 and 9) cleared.
const READS: [u8; 2] = [0xc5, 0xb6];

const WITHDRAWN: ClientEvent = ClientEvent::Closed(
    "it relies on Keeper's writes, which a voter does not support (quorate.keeperExtensions)",
);

const WRITE: &str = "removeRecursive /missing => ok";

/// Checks that each of the servers reports `expected` support for Keeper's writes, and announces the matching feature flags.
#[track_caller]
fn check(c: &Cluster, sids: &[i64], expected: KeeperWrites) {
    for sid in sids {
        let reported = c.events.iter().rev().find_map(|(from, event)| {
            let PeerEvent::KeeperWrites { state } = event else {
                return None;
            };
            (from == sid).then_some(*state)
        });
        let status = c.status(*sid);
        assert!(status.serving, "server {sid}");
        assert_eq!(reported, Some(expected), "server {sid}");
        let is_announced = expected == KeeperWrites::Announced;
        let flags = status.keeper_features.unwrap().to_bytes();
        assert_eq!(
            flags,
            if is_announced { ALL } else { READS },
            "server {sid}"
        );
    }
}

/// Restarts a server with Keeper's extensions on or off.
fn restart(c: &mut Cluster, sid: i64, is_enabled: bool) {
    c.kill(sid);
    c.run(1000);
    c.keeper.retain(|other| *other != sid);
    c.keeper.extend(is_enabled.then_some(sid));
    c.start(sid);
    c.run(1000);
}

/// Connects a client to which the server has not announced Keeper's writes.
fn reader(c: &mut Cluster, sid: i64) -> Client {
    let mut client = Client::connect(c, sid);
    client.expect(c, "getData /keeper/api_version => '2' v0 n0");
    client
}

#[test]
fn keeper_write_support_is_advertised_only_after_the_last_voter_is_upgraded() {
    let mut c = ensemble(THREE, |c| c.keeper.clear());
    restart(&mut c, 1, true);
    check(&c, &[1], KeeperWrites::Unsupported(Sid(3)));
    let mut early = Client::connect(&mut c, 1);
    early.expect(
        &mut c,
        r"getData /keeper/feature_flags   => '\xc5\xb6' v0 n0
          multiRead: exists /missing      => (NoNode)
          check /                         => ok
          check /missing                  => NoNode",
    );
    restart(&mut c, 2, true);
    check(&c, &[1, 2], KeeperWrites::Unsupported(Sid(3)));
    restart(&mut c, 3, true);
    check(&c, &[1, 2, 3], KeeperWrites::Announced);
    Client::clickhouse(&mut c, 1).expect(&mut c, WRITE);
    early.expect(
        &mut c,
        "filteredList /missing      => NoNode
         removeRecursive /missing   => Unimplemented | closed",
    );
}

#[test]
fn voter_without_extensions_closes_only_connections_that_rely_on_keeper_writes() {
    let mut c = ensemble(THREE, defaults);
    let writers = [1, 3].map(|sid| Client::clickhouse(&mut c, sid));
    let others = [reader(&mut c, 1), Client::connect(&mut c, 1)];
    restart(&mut c, 2, false);
    check(&c, &[1, 3], KeeperWrites::Unsupported(Sid(2)));
    for client in writers {
        assert_eq!(c.take(client.conn), [WITHDRAWN]);
    }
    for mut client in others {
        client.expect(&mut c, "exists /missing => NoNode");
    }
    c.kill(2);
    c.run(1000);
    check(&c, &[1, 3], KeeperWrites::Unsupported(Sid(2)));
    restart(&mut c, 2, true);
    check(&c, &[1, 2, 3], KeeperWrites::Announced);
}

#[test]
fn keeper_write_support_is_unconfirmed_until_every_voter_has_joined_once() {
    let mut c = Cluster::new(THREE);
    c.keeper = vec![1, 2, 3];
    found(&mut c, &[1, 2]);
    check(&c, &[1, 2], KeeperWrites::Unconfirmed(Sid(3)));
    c.start(3);
    c.run(1000);
    check(&c, &[1, 2, 3], KeeperWrites::Announced);
}

#[test]
fn absent_voter_keeps_its_last_support_when_the_others_restart() {
    for (is_enabled, expected) in [
        (true, KeeperWrites::Announced),
        (false, KeeperWrites::Unconfirmed(Sid(1))),
    ] {
        for restarted in [&[3][..], &[2, 3]] {
            let mut c = ensemble(THREE, defaults);
            restart(&mut c, 1, is_enabled);
            c.kill(1);
            restarted.iter().for_each(|sid| c.kill(*sid));
            restarted.iter().for_each(|sid| c.start(*sid));
            c.run(3000);
            check(&c, &[2, 3], expected);
        }
    }
}

#[test]
fn process_refused_for_a_duplicate_id_does_not_change_the_feature_flags() {
    let mut f = Fixture::new(FOLLOWER, defaults);
    let (link, packet) = (LinkId(1000), Packet::FollowerInfo(process(2, 77)));
    f.c.deliver((
        Sid(LEADER),
        Input::LearnerConnected {
            link,
            connection: Box::default(),
        },
    ));
    f.c.deliver((Sid(LEADER), Input::LearnerPacket { link, packet }));
    f.c.run(100);
    let refused = (LEADER, PeerEvent::DuplicateRefused { sid: Sid(2) });
    assert!(f.c.events.contains(&refused));
    check(&f.c, &[1, 2, 3], KeeperWrites::Announced);
    f.expect(WRITE);
}

#[test]
fn a_write_in_flight_is_executed_once_when_the_leader_dies() {
    let write =
        "multi: removeRecursive /a; checkNotExists /q; createIfNotExists /q; create /z/ flags=2";
    // The leader dies before it has seen the write, or after a follower has logged it. Server 2 succeeds it.
    let cases = [("REQUEST", Epoch(2)), ("Ack", Epoch(1))];
    for (sid, (last_packet, epoch)) in [1, 2]
        .into_iter()
        .flat_map(|sid| cases.map(|case| (sid, case)))
    {
        let mut f = Fixture::new(sid, defaults);
        f.c.trace.clear();
        f.client.send(&mut f.c, write);
        let line = format!("{sid} says {last_packet}");
        f.c.run_until(|c| c.trace.iter().any(|said| said.starts_with(&line)));
        f.c.kill(LEADER);
        f.c.run(2000);
        let reply = f.client.receive(&mut f.c);
        assert_eq!(reply, "(ok, ok, /q, /z/0000000000)", "{line}");
        check(&f.c, &[1, 2], KeeperWrites::Announced);
        f.expect("multiRead: exists /a; getChildren /z => (NoNode, [0000000000])");
        f.expect(WRITE);
        let headers = f.c.disk(sid).txns().into_iter().map(|txn| txn.header);
        let logged = headers.filter(|h| (h.session, h.xid) == (f.client.session.session, Xid(2)));
        let epochs: Vec<_> = logged.map(|header| header.zxid.epoch()).collect();
        assert_eq!(epochs, [epoch], "{line}");
    }
}

#[test]
fn leadership_transfer_keeps_keeper_feature_flags_and_client_connections() {
    Fixture::each(defaults, |f| {
        f.client.send(&mut f.c, "removeRecursive /a");
        f.c.transfer(LEADER, Some(2));
        f.c.run(1000);
        assert_eq!(f.c.leader(), Some(2));
        assert_eq!(f.client.receive(&mut f.c), "ok");
        check(&f.c, &[1, 2, 3], KeeperWrites::Announced);
        f.expect(WRITE);
    });
}

#[test]
fn new_leader_without_extensions_receives_no_keeper_write() {
    let mut c = ensemble(THREE, defaults);
    let (mut writer, mut other) = (Client::clickhouse(&mut c, 1), reader(&mut c, 1));
    c.kill(2);
    // Replace the leader's last packet by `EpochSealed`, which confirms that no session has moved to another server. Without that
    // proof, no connection could stay open when a restarted server becomes the leader.
    c.run_until(|c| matches!(c.next(), Some((1, Input::LeaderPacket { .. }))));
    if let (to, Input::LeaderPacket { link, .. }) = c.withhold_next() {
        let packet = Packet::Sessions(SessionPacket::EpochSealed);
        c.deliver((to, Input::LeaderPacket { link, packet }));
    }
    writer.send(&mut c, "createIfNotExists /in-flight");
    other.send(&mut c, "create /ordinary");
    c.kill(3);
    writer.send(&mut c, "createIfNotExists /queued");
    assert_eq!(c.take(writer.conn), []);
    c.trace.clear();
    c.keeper = vec![1];
    c.start(2);
    c.run(2000);
    assert_eq!(c.leader(), Some(2));
    check(&c, &[1], KeeperWrites::Unsupported(Sid(2)));
    assert_eq!(c.take(writer.conn), [WITHDRAWN]);
    assert_eq!(other.receive(&mut c), "/ordinary");
    let forwarded = c.trace.iter().filter(|line| line.contains("REQUEST"));
    assert_eq!(forwarded.collect::<Vec<_>>(), ["1 says REQUEST 1"]);
    other.expect(&mut c, "listRecursive / limit=2 => [/ordinary /zookeeper]");
}

#[test]
fn leader_without_extensions_refuses_a_forwarded_keeper_multi() {
    let mut f = Fixture::new(FOLLOWER, |c| c.keeper.clear());
    f.client.send(&mut f.c, "multi: check /a");
    let (to, Input::LearnerPacket { link, mut packet }) = f.c.withhold_next() else {
        panic!("nothing is forwarded")
    };
    if let Packet::Request(request) = &mut packet {
        request.op = OpCode::KeeperMulti.to_wire();
        request.body = notation::request("multi: removeRecursive /a").encode();
    }
    f.c.deliver((to, Input::LearnerPacket { link, packet }));
    assert_eq!(f.client.receive(&mut f.c), "(Unimplemented)");
    f.expect("exists /a => v1 n3");
}

const OBSERVED: &str = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888\n\
    server.4=d:2888:3888:observer\nserver.5=e:2888:3888:observer";

#[test]
fn observers_announce_the_voters_features_and_need_no_extensions_to_replicate() {
    for observer_masters in [false, true] {
        let mut c = ensemble(OBSERVED, |c| {
            c.observer_masters = observer_masters;
            c.keeper = vec![1, 2, 3, 4];
        });
        check(&c, &[1, 2, 3, 4], KeeperWrites::Announced);
        assert_eq!(c.status(1).learners.is_empty(), !observer_masters);
        let mut client = Client::clickhouse(&mut c, 4);
        let write = "multi: create /a; create /a/b; removeRecursive /a; createIfNotExists /a";
        assert_eq!(client.ask(&mut c, write), "(/a, /a/b, ok, /a)");
        assert_eq!(c.status(5).digest, c.status(3).digest);
        restart(&mut c, 2, false);
        check(&c, &[1, 3, 4], KeeperWrites::Unsupported(Sid(2)));
        assert_eq!(c.take(client.conn), [WITHDRAWN]);
        restart(&mut c, 2, true);
        check(&c, &[1, 2, 3, 4], KeeperWrites::Announced);
    }
}

#[test]
fn observer_behind_a_follower_detects_a_leader_without_extensions() {
    let c = ensemble(OBSERVED, |c| {
        c.observer_masters = true;
        c.keeper = vec![1, 2, 4, 5];
    });
    check(&c, &[1, 2, 4, 5], KeeperWrites::Unsupported(Sid(3)));
}

const WITH_PORTS: &str =
    "server.1=a:2888:3888;2181\nserver.2=b:2888:3888;2181\nserver.3=c:2888:3888;2181";
const FOURTH: &str = "server.4=d:2888:3888:participant;2181";

fn reconfigure(c: &mut Cluster, joining: Option<&str>, leaving: Option<&str>) {
    let request = Request::Reconfig(ReconfigRequest {
        joining: joining.map(str::to_owned),
        leaving: leaving.map(str::to_owned),
        new_members: None,
        from_config: -1,
    });
    let (conn, _) = c.connect(LEADER, None);
    c.send(LEADER, conn, 1, request);
    c.run(1000);
    assert_eq!(c.headers(conn), [(1, 0)]);
}

fn start_fourth(c: &mut Cluster, is_enabled: bool) {
    c.keeper.extend(is_enabled.then_some(4));
    c.join(4, &format!("{WITH_PORTS}\n{FOURTH}"));
    c.run(3000);
}

#[test]
fn new_server_affects_the_feature_flags_only_while_it_is_a_voter() {
    for is_enabled in [true, false] {
        let mut c = ensemble(WITH_PORTS, |c| c.auth.skip_acl = true);
        let mut client = Client::clickhouse(&mut c, FOLLOWER);
        start_fourth(&mut c, is_enabled);
        check(&c, &[1, 2, 3], KeeperWrites::Announced);
        reconfigure(&mut c, Some(FOURTH), None);
        if is_enabled {
            check(&c, &[1, 2, 3, 4], KeeperWrites::Announced);
            client.expect(&mut c, WRITE);
        } else {
            check(&c, &[1, 2, 3], KeeperWrites::Unsupported(Sid(4)));
            assert_eq!(c.take(client.conn), [WITHDRAWN]);
        }
        reconfigure(&mut c, None, Some("4"));
        check(&c, &[1, 2, 3], KeeperWrites::Announced);
    }
}

#[test]
fn voter_added_but_not_yet_connected_disables_keeper_writes_only_for_new_connections() {
    let mut c = ensemble(WITH_PORTS, |c| c.auth.skip_acl = true);
    let mut client = Client::clickhouse(&mut c, FOLLOWER);
    reconfigure(&mut c, Some(FOURTH), None);
    check(&c, &[1, 2, 3], KeeperWrites::Unconfirmed(Sid(4)));
    client.expect(&mut c, WRITE);
    Client::clickhouse(&mut c, FOLLOWER).expect(&mut c, "tryRemove /a => Unimplemented | closed");
    start_fourth(&mut c, true);
    check(&c, &[1, 2, 3, 4], KeeperWrites::Announced);
}

#[test]
fn single_server_advertises_and_executes_keeper_writes() {
    for standalone in [true, false] {
        let mut c = ensemble("server.1=a:2888:3888", |c| c.standalone = standalone);
        check(&c, &[1], KeeperWrites::Announced);
        Client::clickhouse(&mut c, 1).expect(&mut c, WRITE);
    }
}

#[test]
fn read_only_server_advertises_and_serves_keeper_reads_and_rejects_keeper_writes() {
    let mut f = Fixture::new(FOLLOWER, |c| c.sessions.read_only_mode = true);
    f.c.kill(2);
    f.c.kill(3);
    f.c.run(2100);
    f.c.wants_read_only = true;
    Client::connect(&mut f.c, FOLLOWER).expect(
        &mut f.c,
        r"getData /keeper/feature_flags              => '\xc5\xb6' v0 n0
          multiRead: exists /x; listRecursive /a/b   => (NoNode, [/a/b/c])
          check /a                                   => NotReadOnly
          removeRecursive /a                         => NotReadOnly
          multi: tryRemove /leaf                     => NotReadOnly",
    );
}
