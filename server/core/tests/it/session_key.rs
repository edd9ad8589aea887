//! Tests which ensembles protect their sessions from the start.

use zk_wire::client::ConnectResponse;
use zk_wire::client::connect::session_password;

use crate::cluster::{ClientEvent, Cluster};

const THREE: &str = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888";

fn started(adjust: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut c = Cluster::new(THREE);
    c.protects_sessions = true;
    adjust(&mut c);
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c
}

fn is_protected(session: &ConnectResponse) -> bool {
    assert_ne!(session.timeout_ms, 0, "the session was refused");
    session.password != session_password(session.session)
}

#[test]
fn session_of_a_new_ensemble_is_resumed_with_its_password_only_on_every_server_and_under_a_new_leader()
 {
    let mut c = started(|_| ());
    c.run(1000);
    let leader = c.leader().unwrap();
    let (_, session) = c.connect(leader % 3 + 1, None);
    assert!(is_protected(&session));
    let guessed = ConnectResponse {
        password: session_password(session.session),
        ..session.clone()
    };
    c.kill(leader);
    c.run(1000);
    for sid in [1, 2, 3].into_iter().filter(|sid| *sid != leader) {
        assert_eq!(c.connect(sid, Some(&guessed)).1.timeout_ms, 0);
        assert_eq!(c.connect(sid, Some(&session)).1.session, session.session);
    }
}

#[test]
fn first_session_of_a_follower_is_protected_although_the_key_is_not_committed_yet() {
    let mut c = started(|c| c.delays_ms = (50, 50));
    for _ in 0..1000 {
        if [1, 2]
            .iter()
            .any(|sid| c.status(*sid).serving && c.leader() != Some(*sid))
        {
            break;
        }
        c.run(10);
    }
    let follower = [1, 2]
        .into_iter()
        .find(|sid| c.status(*sid).serving && c.leader() != Some(*sid));
    let follower = follower.unwrap();
    let conn = c.begin_to_connect(follower, None);
    c.run(1000);
    let Some(ClientEvent::Frame(frame)) = c.take(conn).into_iter().next() else {
        panic!("no response");
    };
    assert!(is_protected(&ConnectResponse::decode(frame).unwrap()));
}

#[test]
fn follower_without_the_key_does_not_call_a_protected_session_expired() {
    let mut keyed = started(|_| ());
    keyed.run(1000);
    let (_, session) = keyed.connect(1, None);
    let mut c = started(|c| c.protects_sessions = false);
    c.run(1000);
    let leader = c.leader().unwrap();
    for (sid, is_refused) in [(leader % 3 + 1, false), (leader, true)] {
        let conn = c.begin_to_connect(sid, Some(&session));
        c.run(0);
        let first = c.take(conn).remove(0);
        assert_eq!(
            matches!(first, ClientEvent::Frame(_)),
            is_refused,
            "{first:?}"
        );
    }
}

#[test]
fn ensemble_with_an_apache_member_or_with_earlier_sessions_gets_no_key() {
    let mut mixed = started(|c| c.like_apache = vec![1]);
    mixed.run(1000);
    assert!(!is_protected(&mixed.connect(2, None).1));

    let mut upgraded = started(|c| c.protects_sessions = false);
    upgraded.run(1000);
    upgraded.connect(1, None);
    upgraded.protects_sessions = true;
    for sid in [1, 2, 3] {
        upgraded.kill(sid);
        upgraded.start(sid);
        upgraded.run(1000);
    }
    assert!(!is_protected(&upgraded.connect(2, None).1));
}
