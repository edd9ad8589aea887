//! Tests the detection and repair of digest mismatches: servers with the same last zxid but different data, for example
//! because their files were modified or copied.

use bytes::Bytes;
use zk_wire::client::{ConnectResponse, Request};

use crate::cluster::{ClientEvent, Cluster};
use crate::helpers::{create, exists, three};

const RIGHT: &[u8] = b"as it was written";
const WRONG: &[u8] = b"as nobody knows i";

fn set(data: &'static [u8]) -> Request {
    Request::SetData {
        path: "/a".into(),
        data: Some(Bytes::from_static(data)),
        version: -1,
    }
}

/// Sends one request over a new connection to server `sid`, and returns everything that the client receives.
fn ask(c: &mut Cluster, sid: i64, request: Request) -> Vec<ClientEvent> {
    let (conn, _) = c.connect(sid, None);
    c.take(conn);
    c.send(sid, conn, 1, request);
    let got = c.take(conn);
    c.leave(sid, conn);
    got
}

/// Returns the raw reply of server `sid` to a `getData` of `/a`.
fn data(c: &mut Cluster, sid: i64) -> Vec<u8> {
    let read = Request::GetData {
        path: "/a".into(),
        watch: false,
    };
    match ask(c, sid, read).as_slice() {
        [ClientEvent::Frame(frame)] => frame.to_vec(),
        other => panic!("{other:?}"),
    }
}

fn has(frame: &[u8], data: &[u8]) -> bool {
    frame.windows(data.len()).any(|part| part == data)
}

/// Returns three members, of which `wrong` has corrupted data that no server has detected yet. Also returns a new
/// session, which will not expire soon and so causes no write that would reveal the mismatch.
fn with_wrong_data(wrong: i64) -> (Cluster, ConnectResponse) {
    let mut c = three();
    c.may_differ = true;
    ask(&mut c, 3, create("/a", 0));
    ask(&mut c, 3, set(RIGHT));
    c.kill(wrong);
    c.run(1500);
    let other = if wrong == 1 { 2 } else { 1 };
    let (conn, session) = c.connect(other, None);
    c.leave(other, conn);
    c.change_log(wrong, RIGHT, WRONG);
    c.sessions.read_only_mode = true;
    c.start(wrong);
    c.run(1500);
    assert!(c.status(wrong).serving);
    assert_ne!(c.status(wrong).digest, c.status(other).digest);
    (c, session)
}

fn said(c: &Cluster, what: &str) -> bool {
    c.trace.iter().any(|line| line.contains(what))
}

#[test]
fn leader_with_a_digest_mismatch_transfers_leadership_and_resyncs() {
    let (mut c, _) = with_wrong_data(3);
    let leader = c.leader().unwrap();
    c.transfer(leader, Some(3));
    c.run(500);
    assert_eq!(c.leader(), Some(3));
    ask(&mut c, 1, create("/b", 0));
    c.run(3000);
    assert!(said(&c, "3: Outvoted { sid: Sid(3) }") && said(&c, "3: Transferred"));
    assert_ne!(c.leader(), Some(3));
    for sid in [1, 2, 3] {
        assert!(has(&data(&mut c, sid), RIGHT), "{sid}");
        assert!(c.status(sid).has_vote && c.status(sid).serving);
    }
}

#[test]
fn mismatch_without_a_digest_quorum_is_reported_and_servers_keep_serving() {
    let (mut c, _) = with_wrong_data(1);
    c.kill(2);
    ask(&mut c, 3, create("/b", 0));
    c.run(3000);
    assert!(said(&c, "3: NoDigestQuorum") && !said(&c, "Outvoted"));
    assert!(c.status(1).serving && c.status(3).serving);
    // Once server 2 is back, its digest breaks the tie.
    c.start(2);
    c.run(3000);
    ask(&mut c, 3, create("/c", 0));
    c.run(3000);
    assert!(said(&c, "3: Outvoted { sid: Sid(1) }"));
    assert!(has(&data(&mut c, 1), RIGHT));
}

#[test]
fn server_with_a_minority_digest_serves_no_clients_until_resynchronized() {
    let (mut c, session) = with_wrong_data(1);
    // Server 1 learns that its digest is in the minority, and is partitioned before a leader can resynchronize it.
    let (conn, _) = c.connect(3, Some(&session));
    c.send_until(3, conn, (1, create("/b", 0)), "1: Outvoted");
    c.cut_off(3);
    c.cut_off(2);
    c.run(10_000);
    assert!(!c.status(1).serving && !c.status(1).has_vote);
    c.wants_read_only = true;
    c.connect(1, None);
    assert!(!c.status(1).read_only);
    c.wants_read_only = false;
    c.end_cut_off(2);
    c.end_cut_off(3);
    c.run(10_000);
    assert!(ask(&mut c, 1, exists("/b", false)).len() == 1 && has(&data(&mut c, 1), RIGHT));
}

#[test]
fn server_with_a_minority_digest_restarted_before_resync_does_not_serve_its_old_data() {
    for wrong in [1, 3] {
        let (mut c, session) = with_wrong_data(wrong);
        let leader = c.leader().unwrap();
        if leader != 3 {
            c.transfer(leader, Some(3));
            c.run(500);
        }
        assert_eq!(c.leader(), Some(3));
        let writer = 2;
        let (conn, _) = c.connect(writer, Some(&session));
        c.send_until(
            writer,
            conn,
            (1, create("/b", 0)),
            &format!("{wrong}: Outvoted"),
        );
        c.kill(wrong);
        let others = [1, 2, 3].into_iter().filter(|sid| *sid != wrong);
        for other in others.clone() {
            c.cut_off(other);
        }
        c.start(wrong);
        c.run(5000);
        assert!(!c.status(wrong).serving && !c.status(wrong).has_vote);
        for other in others {
            c.end_cut_off(other);
        }
        c.run(10_000);
        // The data is repaired although no client has written anything since.
        assert_eq!(c.status(wrong).digest, c.status(2).digest);
        assert!(c.status(wrong).has_vote && c.status(wrong).serving);
        assert!(has(&data(&mut c, wrong), RIGHT), "{wrong}");
    }
}

#[test]
fn follower_reports_a_digest_mismatch_again_after_sync_limit() {
    for (pause_ms, expected) in [(1999, 1), (2000, 2)] {
        let (mut c, _) = with_wrong_data(1);
        c.kill(2);
        c.trace.clear();
        let (conn, _) = c.connect(3, None);
        c.run(pause_ms);
        c.send(3, conn, 1, create("/b", 0));
        let told = c
            .trace
            .iter()
            .filter(|s| s.contains("1 says Comparison(Differs"));
        assert_eq!(told.count(), expected, "{:#?}", c.trace);
    }
}
