//! Tests the connection handling of the election port over loopback sockets.

use bytes::{Buf, BytesMut};
use quorate_observability::metrics::Limit;
use quorate_settings::bind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use zk_core::Input;
use zk_wire::election::{IGNORED_NOTIFICATION, ServerState, WireVote};
use zk_wire::membership::Membership;
use zk_wire::{Round, Zxid};

use super::*;

/// A generous timeout that only a failing test reaches.
const TIMEOUT: Duration = Duration::from_secs(20);

struct Server {
    port: Arc<ElectionPort>,
    received: mpsc::Receiver<PeerMessage>,
    address: String,
}

/// Creates the election ports of the servers in `running`, in an ensemble with the ids `1..=n`.
async fn servers(n: i64, running: &[i64]) -> BTreeMap<i64, Server> {
    let mut listeners = BTreeMap::new();
    let mut text = String::new();
    for sid in 1..=n {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        text.push_str(&format!("server.{sid}=127.0.0.1:1:{port}\n"));
        listeners.insert(sid, listener);
    }
    let membership = Membership::parse(&text).unwrap();
    let addresses = |me: i64| {
        let all = membership.servers.iter();
        let all = all.map(|(sid, spec)| (*sid, spec.election_addresses()));
        let mut others: BTreeMap<Sid, Vec<HostPort>> = all.collect();
        ElectionAddresses {
            own: others.remove(&Sid(me)).unwrap(),
            others,
        }
    };
    let mut out = BTreeMap::new();
    for (sid, listener) in listeners {
        if !running.contains(&sid) {
            continue;
        }
        let (to_core, received) = mpsc::channel(16);
        let settings = ElectionSettings {
            sid: Sid(sid),
            ensemble_id: Some(EnsembleId(1)),
            process: sid.unsigned_abs(),
            failures: Arc::default(),
            addresses: addresses(sid),
            connect_timeout: TIMEOUT,
            handshake_timeout: TIMEOUT,
            reachability_timeout: Some(TIMEOUT),
            security: PeerSecurity::default(),
            auth: PeerAuth::default(),
            limiter: ConnectionLimiter::new(
                "election port",
                Limit::PeerConnections,
                Arc::default(),
            ),
        };
        let port = ElectionPort::new(Handle::current(), settings, to_core);
        let address = listener.local_addr().unwrap().to_string();
        let accepting = port.clone();
        tokio::spawn(async move { accept::accept_all(&accepting, listener).await });
        out.insert(
            sid,
            Server {
                port,
                received,
                address,
            },
        );
    }
    out
}

fn vote(round: i64) -> Notification {
    Notification {
        sender: None,
        state: ServerState::Looking,
        vote: WireVote {
            leader: Some(Sid(1)),
            zxid: Some(Zxid::ZERO),
            epoch: Some(zk_wire::Epoch(0)),
        },
        round: Round(round),
        config: None,
    }
}

async fn next(server: &mut Server) -> (Sid, i64) {
    let message = tokio::time::timeout(TIMEOUT, server.received.recv()).await;
    match message.expect("a notification in time") {
        Some(PeerMessage::Input(Input::Notification {
            from, notification, ..
        })) => (from, notification.round.0),
        other => panic!("{other:?}"),
    }
}

/// Connects to an election port as the server `sid`, and sends the initial message.
async fn hello(address: &str, sid: i64) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let message = InitialMessage {
        sid: Sid(sid),
        addresses: vec!["127.0.0.1:1".into()],
    };
    stream.write_all(&message.encode()).await.unwrap();
    stream
}

fn frame(notification: &Notification) -> BytesMut {
    let body = notification.encode();
    let len = i32::try_from(body.remaining()).unwrap();
    let mut frame = BytesMut::from(&len.to_be_bytes()[..]);
    frame.extend_from_slice(&body);
    frame
}

/// Reads the next vote, and returns its round.
async fn read_round(stream: &mut TcpStream) -> i64 {
    let read = async {
        loop {
            let len = stream.read_i32().await.unwrap();
            let mut body = vec![0; usize::try_from(len).unwrap()];
            stream.read_exact(&mut body).await.unwrap();
            if Greeting::decode(&body.clone().into()).is_none() {
                return Notification::decode(body.into()).unwrap().round.0;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, read)
        .await
        .expect("a message in time")
}

/// Connects as the `process` of server 3 in `ensemble`, which says that it listens at `address`.
async fn greet(server: &Server, ensemble: u64, process: u64, address: &str) -> TcpStream {
    let greeting = Greeting {
        ensemble: Some(EnsembleId(ensemble)),
        process,
        address: address.parse().ok(),
    };
    let mut stream = hello(&server.address, 3).await;
    link::write_message(&mut stream, greeting.encode())
        .await
        .unwrap();
    stream
}

async fn is_closed(mut stream: TcpStream) -> bool {
    let mut rest = Vec::new();
    let end = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut rest)).await;
    end.is_ok()
}

#[tokio::test]
async fn two_servers_exchange_votes_in_both_directions_when_smaller_id_dials_first() {
    let mut servers = servers(2, &[1, 2]).await;
    let (one, two) = (servers[&1].port.clone(), servers[&2].port.clone());
    one.notify(Sid(2), &vote(7));
    assert_eq!(next(servers.get_mut(&2).unwrap()).await, (Sid(1), 7));
    // The same connection carries the other direction.
    two.notify(Sid(1), &vote(8));
    assert_eq!(next(servers.get_mut(&1).unwrap()).await, (Sid(2), 8));
}

#[tokio::test]
async fn new_connection_gets_the_last_vote_and_replaces_only_one_of_the_same_process() {
    let servers = servers(3, &[2]).await;
    let two = &servers[&2];
    let mut first = greet(two, 1, 30, "").await;
    two.port.notify(Sid(3), &vote(1));
    assert_eq!(read_round(&mut first).await, 1);
    let mut second = greet(two, 1, 30, "").await;
    assert_eq!(read_round(&mut second).await, 1);
    assert!(is_closed(first).await);
    for round in 2..5 {
        let mut claimant = greet(two, 1, 31, "").await;
        assert_eq!(read_round(&mut claimant).await, round - 1);
        two.port.notify(Sid(3), &vote(round));
        assert_eq!(read_round(&mut second).await, round);
    }
    assert!(
        is_closed(greet(two, 2, 32, "").await).await,
        "another ensemble"
    );
    two.port.notify(Sid(3), &vote(5));
    assert_eq!(read_round(&mut second).await, 5);
}

#[tokio::test]
async fn source_of_a_vote_is_dialed_only_if_its_sender_listens_there() {
    for (claimed, expected) in [("127.0.0.1", 1), ("192.0.2.3", 0), ("", 0)] {
        let mut servers = servers(3, &[2]).await;
        let two = servers.get_mut(&2).unwrap();
        let mut peer = greet(two, 1, 30, claimed).await;
        peer.write_all(&frame(&vote(1))).await.unwrap();
        assert_eq!(next(two).await, (Sid(3), 1));
        assert_eq!(two.port.vote_addresses(Sid(3)).len(), expected, "{claimed}");
    }
}

#[tokio::test]
async fn membership_change_closes_connections_of_removed_members_only() {
    let servers = servers(4, &[2]).await;
    let two = &servers[&2];
    let (gone, mut stays) = (hello(&two.address, 4).await, hello(&two.address, 3).await);
    two.port.notify(Sid(3), &vote(1));
    assert_eq!(read_round(&mut stays).await, 1);
    let mut addresses = ElectionAddresses::default();
    let three = two.port.lock_peers().members[&Sid(3)].configured.clone();
    addresses.others.insert(Sid(3), three);
    two.port.set_addresses(addresses);
    assert!(is_closed(gone).await);
    two.port.notify(Sid(3), &vote(2));
    assert_eq!(read_round(&mut stays).await, 2);
}

#[tokio::test]
async fn member_unaware_of_its_new_address_is_dialed_back_at_advertised_address() {
    let mut servers = servers(2, &[1, 2]).await;
    let (one, two) = (servers[&1].port.clone(), servers[&2].port.clone());
    // Server 2 already has a new address for server 1, on which nothing listens yet. Server 1 does not know about it.
    let elsewhere = HostPort {
        host: "127.0.0.1".into(),
        port: 1,
    };
    two.set_addresses(ElectionAddresses {
        own: Vec::new(),
        others: BTreeMap::from([(Sid(1), vec![elsewhere])]),
    });
    one.notify(Sid(2), &vote(7));
    assert_eq!(next(servers.get_mut(&2).unwrap()).await, (Sid(1), 7));
    two.notify(Sid(1), &vote(8));
    assert_eq!(next(servers.get_mut(&1).unwrap()).await, (Sid(2), 8));
}

#[tokio::test]
async fn dialing_falls_back_to_next_address_if_first_is_unreachable() {
    let mut servers = servers(2, &[1, 2]).await;
    let two = servers[&2].port.clone();
    let gone = HostPort {
        host: "127.0.0.1".into(),
        port: 1,
    };
    let mut places = two.lock_peers().members[&Sid(1)].configured.clone();
    places.insert(0, gone);
    two.set_addresses(ElectionAddresses {
        own: Vec::new(),
        others: BTreeMap::from([(Sid(1), places)]),
    });
    two.notify(Sid(1), &vote(8));
    assert_eq!(next(servers.get_mut(&1).unwrap()).await, (Sid(2), 8));
}

#[tokio::test]
async fn bind_failure_on_one_address_keeps_other_listeners_open() {
    let servers = servers(3, &[2]).await;
    let two = servers[&2].port.clone();
    let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = free.local_addr().unwrap().port();
    drop(free);
    // 192.0.2.1 is not a local address, so binding to it fails.
    let binds = ["192.0.2.1", "127.0.0.1"].map(|host| bind(host, port));
    let running = tokio::spawn(run(two.clone(), binds.to_vec(), Some(1)));
    let address = format!("127.0.0.1:{port}");
    while TcpStream::connect(&address).await.is_err() {
        assert!(!running.is_finished());
        tokio::task::yield_now().await;
    }
    two.notify(Sid(3), &vote(1));
    assert_eq!(read_round(&mut hello(&address, 3).await).await, 1);
    running.abort();
    let none = run(two, vec![bind("192.0.2.1", port)], Some(1)).await;
    assert!(none.unwrap_err().to_string().contains("192.0.2.1"));
}

#[test]
fn advertised_addresses_exclude_wildcards_and_port_zero_and_are_capped() {
    let said = |addresses: &[&str]| -> Vec<String> {
        let addresses = addresses.iter().map(ToString::to_string).collect();
        let sid = Sid(1);
        let places = advertised_addresses(&InitialMessage { sid, addresses }, None);
        places.iter().map(ToString::to_string).collect()
    };
    let all = ["a:1", "0.0.0.0:2", "[::]:3", "[fe80::1%eth0]:4", "b:0"];
    assert_eq!(said(&all), ["a:1", "[fe80::1%eth0]:4"]);
    assert_eq!(said(&["a:1"; 99]).len(), ADDRESSES_MAX);
}

#[tokio::test]
async fn peer_that_connects_late_receives_only_newest_queued_vote() {
    let servers = servers(3, &[2]).await;
    let two = &servers[&2];
    // A server with a larger id is dialed only to make it dial back, so the votes stay queued until it connects.
    for round in 1..=5 {
        two.port.notify(Sid(3), &vote(round));
    }
    let mut peer = hello(&two.address, 3).await;
    assert_eq!(read_round(&mut peer).await, 5);
}

#[tokio::test]
async fn peer_that_a_forgotten_vote_did_not_reach_is_still_dialed() {
    let servers = servers(2, &[2]).await;
    let two = &servers[&2].port;
    let one = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let place = HostPort {
        host: "127.0.0.1".into(),
        port: one.local_addr().unwrap().port(),
    };
    two.set_addresses(ElectionAddresses {
        own: Vec::new(),
        others: BTreeMap::from([(Sid(1), vec![place])]),
    });
    // The runtime has one thread, so dialing starts only after both calls.
    two.notify(Sid(1), &vote(8));
    two.forget_votes();
    let received = async {
        let (mut stream, _) = one.accept().await.unwrap();
        let mut bytes = Vec::new();
        while !bytes.ends_with(&IGNORED_NOTIFICATION) {
            assert_ne!(stream.read_buf(&mut bytes).await.unwrap(), 0);
        }
        bytes
    };
    let received = tokio::time::timeout(TIMEOUT, received).await.unwrap();
    let forgotten = frame(&vote(8));
    assert!(!received.windows(forgotten.len()).any(|w| w == forgotten));
}

#[tokio::test]
async fn joiner_that_advertises_a_wildcard_address_is_answered() {
    let mut servers = servers(3, &[2]).await;
    let mut joiner = TcpStream::connect(&servers[&2].address).await.unwrap();
    let hello = InitialMessage {
        sid: Sid(9),
        addresses: vec!["0.0.0.0:3888".into()],
    };
    joiner.write_all(&hello.encode()).await.unwrap();
    joiner.write_all(&frame(&vote(3))).await.unwrap();
    assert_eq!(next(servers.get_mut(&2).unwrap()).await, (Sid(9), 3));
    servers[&2].port.notify(Sid(9), &vote(5));
    assert_eq!(read_round(&mut joiner).await, 5);
}

#[tokio::test]
async fn garbage_closes_only_its_own_connection_and_unknown_joiner_is_answered() {
    let mut servers = servers(3, &[2]).await;
    let address = servers[&2].address.clone();
    // A joining server, which is not a member yet, can send and receive votes.
    let mut joiner = hello(&address, 9).await;
    joiner.write_all(&frame(&vote(3))).await.unwrap();
    assert_eq!(next(servers.get_mut(&2).unwrap()).await, (Sid(9), 3));
    servers[&2].port.notify(Sid(9), &vote(5));
    assert_eq!(read_round(&mut joiner).await, 5);
    assert!(is_closed(hello(&address, 2).await).await, "own id");
    for raw in [&[0xff; 8][..], &[0x80, 0, 0, 0, 0, 0, 0, 0][..]] {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        stream.write_all(raw).await.unwrap();
        assert!(is_closed(stream).await, "{raw:?}");
    }
    let _silent = TcpStream::connect(&address).await.unwrap();
    for len in [0, -1, i32::MAX] {
        let mut peer = hello(&address, 3).await;
        peer.write_i32(len).await.unwrap();
        assert!(is_closed(peer).await, "{len}");
    }
    // An undecodable message in a complete frame is skipped, and the next message is delivered.
    let mut peer = hello(&address, 3).await;
    let mut frames = BytesMut::from(&[0, 0, 0, 1, 9][..]);
    frames.extend_from_slice(&frame(&vote(4)));
    peer.write_all(&frames).await.unwrap();
    assert_eq!(next(servers.get_mut(&2).unwrap()).await, (Sid(3), 4));
}

#[tokio::test]
async fn disconnected_non_member_with_larger_id_is_not_dialed() {
    let mut servers = servers(3, &[2]).await;
    let mut stranger = hello(&servers[&2].address, 101).await;
    stranger.write_all(&frame(&vote(3))).await.unwrap();
    assert_eq!(next(servers.get_mut(&2).unwrap()).await, (Sid(101), 3));
    let port = &servers[&2].port;
    let peer_link = port.peer_link(Sid(101)).unwrap();
    drop(stranger);
    let gone = async {
        while peer_link.is_connected() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), gone)
        .await
        .unwrap();
    port.notify(Sid(101), &vote(5));
    assert!(peer_link.begin_dial(), "a dial is under way");
}

#[tokio::test]
async fn probe_is_reported_only_if_the_expected_process_answers() {
    let mut all = servers(3, &[1, 2, 3]).await;
    let one = all.get_mut(&1).unwrap();
    one.port.probe_member(Sid(2), 99);
    one.port.probe_member(Sid(3), 3);
    let message = tokio::time::timeout(TIMEOUT, one.received.recv()).await;
    let reached = message.expect("an answer in time");
    assert!(
        matches!(
            reached,
            Some(PeerMessage::Input(Input::Reached { sid: Sid(3) }))
        ),
        "{reached:?}"
    );
    let other = tokio::time::timeout(TIMEOUT / 10, one.received.recv()).await;
    assert!(other.is_err(), "{other:?}");
}
