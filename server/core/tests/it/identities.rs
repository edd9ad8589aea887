//! Tests client authentication: its ordering with other requests, and the ACL checks on writes and watch notifications.

use bytes::Bytes;
use zk_core::sasl::{Client, SaslOutcome, Service};
use zk_core::status::EnsembleNameCheck;
use zk_core::{AuthSettings, ClientFrame, ConnId, Credentials, NONCE_LEN, PeerEvent, Secret};
use zk_wire::client::{
    EventKind, OpCode, ReplyHeader, Request, Response, SetWatchesRequest, WatcherEvent,
};
use zk_wire::jute::Reader;
use zk_wire::{Acl, Id, Xid};

use crate::cluster::{ClientEvent, Cluster};
use crate::helpers::{answer, create_with};

const THREE: &str = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888";

/// `u:p` as a digest identity.
const U: &str = "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=";

/// `super:pw` as a digest identity.
pub(crate) const SUPER: &str = "super:0bX78nEegDzJM3ju0iLBEJdWzjg=";

/// The sentinel with which `Cluster::headers` represents a closed connection.
const CLOSED: (i32, i32) = (i32::MIN, 0);

/// Starts three members with `auth`, and returns the cluster and the id of a follower.
fn three(auth: AuthSettings) -> (Cluster, i64) {
    let mut c = Cluster::new(THREE);
    c.auth = auth;
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    let follower = if c.leader() == Some(1) { 2 } else { 1 };
    (c, follower)
}

fn create(path: &str, acl: Vec<Acl>) -> Request {
    create_with(path, acl, 0)
}

fn open() -> Vec<Acl> {
    vec![Acl::world(31)]
}

fn only(digest: &str) -> Vec<Acl> {
    let id = Id::new("digest", digest);
    vec![Acl { perms: 31, id }]
}

fn only_u() -> Vec<Acl> {
    only(U)
}

pub(crate) fn auth(scheme: &str, data: &'static str) -> Request {
    Request::Auth {
        scheme: Some(scheme.into()),
        auth: Some(Bytes::from_static(data.as_bytes())),
    }
}

fn set(path: &str) -> Request {
    Request::SetData {
        path: path.into(),
        data: None,
        version: -1,
    }
}

fn set_acl(path: &str, acl: Vec<Acl>) -> Request {
    Request::SetAcl {
        path: path.into(),
        acl: Some(acl),
        version: -1,
    }
}

fn get(path: &str, watch: bool) -> Request {
    let path = path.into();
    Request::GetData { path, watch }
}

/// The identities of a connection, each with its scheme.
fn who_am_i(c: &mut Cluster, sid: i64, conn: ConnId) -> Vec<(String, String)> {
    c.send(sid, conn, 99, Request::WhoAmI);
    let Response::WhoAmI(who) = answer(c, conn, OpCode::WhoAmI) else {
        panic!("another answer")
    };
    who.into_iter().map(|i| (i.scheme, i.user)).collect()
}

/// Takes the watch events that the client has received. Panics if it has received anything else.
fn events(c: &mut Cluster, conn: ConnId) -> Vec<(EventKind, String)> {
    let decode = |got| {
        let ClientEvent::Frame(frame) = got else {
            panic!("closed")
        };
        let mut r = Reader::unlimited(frame);
        assert_eq!(ReplyHeader::decode(&mut r).unwrap().xid.0, -1);
        let event = WatcherEvent::decode(&mut r).unwrap();
        (event.kind, event.path)
    };
    c.take(conn).into_iter().map(decode).collect()
}

#[test]
fn auth_reply_keeps_request_order_and_later_requests_use_the_new_identity() {
    let (mut c, follower) = three(AuthSettings::default());
    let (conn, _) = c.connect(follower, None);
    c.send_all(
        follower,
        conn,
        [
            (1, create("/a", only_u())),
            (2, get("/a", false)),
            (-4, auth("digest", "u:p")),
            (3, get("/a", false)),
            (4, set("/a")),
            (5, Request::Ping),
        ],
    );
    let expected = [(1, 0), (2, -102), (-4, 0), (3, 0), (4, 0), (-2, 0)];
    assert_eq!(c.headers(conn), expected);
    let who = who_am_i(&mut c, follower, conn);
    let who: Vec<_> = who.iter().map(|(a, b)| (&**a, &**b)).collect();
    assert_eq!(who, [("ip", "127.0.0.1"), ("digest", "u")]);
}

#[test]
fn failed_auth_closes_the_connection_after_earlier_requests_and_keeps_the_session() {
    let (mut c, follower) = three(AuthSettings::default());
    let (conn, session) = c.connect(follower, None);
    c.send_all(
        follower,
        conn,
        [
            (1, create("/a", open())),
            (-4, auth("nonsense", "")),
            (2, create("/b", open())),
        ],
    );
    assert_eq!(c.headers(conn), [(1, 0), (-4, -115), CLOSED]);
    let (conn, again) = c.connect(follower, Some(&session));
    assert_eq!(again.session, session.session, "the session survives");
    c.send_all(
        follower,
        conn,
        [(1, get("/a", false)), (2, get("/b", false))],
    );
    assert_eq!(c.headers(conn), [(1, 0), (2, -101)]);
}

#[test]
fn request_without_an_enforced_auth_scheme_fails_and_closes_the_connection() {
    let (mut c, follower) = three(AuthSettings {
        enforced_schemes: ["digest".to_owned()].into(),
        ..AuthSettings::default()
    });
    let (conn, _) = c.connect(follower, None);
    c.send(follower, conn, -2, Request::Ping);
    assert_eq!(c.headers(conn), [(-2, -124), CLOSED]);
    let (conn, _) = c.connect(follower, None);
    c.send_all(
        follower,
        conn,
        [(-4, auth("digest", "u:p")), (1, get("/", false))],
    );
    assert_eq!(c.headers(conn), [(-4, 0), (1, 0)]);
}

#[test]
fn eager_acl_check_rejects_a_write_in_order_without_consuming_a_zxid() {
    let (mut c, follower) = three(AuthSettings {
        eager_acl_check: true,
        ..AuthSettings::default()
    });
    let (conn, _) = c.connect(follower, None);
    c.send_all(
        follower,
        conn,
        [
            (1, create("/a", open())),
            (2, set("/zookeeper/config")),
            (3, create("/b", open())),
        ],
    );
    let headers = c.full_headers(conn);
    let zxids: Vec<u64> = headers.iter().map(|(_, zxid, _)| *zxid).collect();
    let errors: Vec<i32> = headers.iter().map(|(_, _, err)| *err).collect();
    assert_eq!((errors, zxids[1]), (vec![0, -102, 0], 0));
    assert_eq!(zxids[2], zxids[0] + 1);
}

#[test]
fn watcher_without_read_permission_gets_no_event_and_loses_its_one_shot_watch() {
    let (mut c, follower) = three(AuthSettings::default());
    let (watcher, _) = c.connect(follower, None);
    let (owner, _) = c.connect(follower, None);
    c.send(follower, owner, -4, auth("digest", "u:p"));
    c.send(follower, owner, 1, create("/a", open()));
    c.send(follower, watcher, 1, get("/a", true));
    let mode = 0;
    let path = "/a".to_owned();
    let lasting = Request::AddWatch { path, mode };
    let (other, _) = c.connect(follower, None);
    c.send(follower, other, 1, lasting);
    assert_eq!(c.headers(watcher), [(1, 0)]);
    assert_eq!(c.headers(other), [(1, 0)]);

    c.send(follower, owner, 2, set_acl("/a", only_u()));
    c.send(follower, owner, 3, set("/a"));
    assert_eq!(events(&mut c, watcher), []);
    assert_eq!(events(&mut c, other), []);

    c.send(follower, owner, 4, set_acl("/a", open()));
    c.send(follower, owner, 5, set("/a"));
    assert_eq!(events(&mut c, watcher), []);
    let changed = (EventKind::NodeDataChanged, "/a".to_owned());
    assert_eq!(events(&mut c, other), [changed]);
}

#[test]
fn set_watches_fires_no_events_for_nodes_the_client_may_not_read() {
    let (mut c, follower) = three(AuthSettings::default());
    let (owner, _) = c.connect(follower, None);
    c.send(follower, owner, -4, auth("digest", "u:p"));
    c.send(follower, owner, 1, create("/a", only_u()));
    c.send(follower, owner, 2, create("/a/b", only_u()));
    c.take(owner);
    let (stranger, _) = c.connect(follower, None);
    for persistent in [
        None,
        Some(zk_wire::client::request::PersistentWatches::default()),
    ] {
        let paths = vec!["/a".to_owned()];
        let carried = SetWatchesRequest {
            data: paths.clone(),
            exist: paths.clone(),
            child: paths,
            persistent,
            ..SetWatchesRequest::default()
        };
        for (conn, count) in [(stranger, 0), (owner, 3)] {
            c.send(follower, conn, -8, Request::SetWatches(carried.clone()));
            assert_eq!(
                c.headers(conn),
                [vec![(-1, 0); count], vec![(-8, 0)]].concat()
            );
        }
    }
}

#[test]
fn recursive_watch_reports_create_and_delete_only_for_readable_nodes() {
    let (mut c, follower) = three(AuthSettings::default());
    let (owner, _) = c.connect(follower, None);
    c.send(follower, owner, -4, auth("digest", "u:p"));
    let mode = 1;
    let watch = |path: &str| {
        let path = path.to_owned();
        Request::AddWatch { path, mode }
    };
    let (stranger, _) = c.connect(follower, None);
    c.send(follower, stranger, 1, watch("/"));
    c.send(follower, owner, 1, watch("/a"));
    c.take(stranger);
    c.take(owner);

    c.send(follower, owner, 2, create("/a", only_u()));
    c.send(follower, owner, 3, create("/a/b", open()));
    let path = "/a/b".to_owned();
    c.send(follower, owner, 4, Request::Delete { path, version: -1 });
    let reported = |kind, path: &str| (kind, path.to_owned());
    assert_eq!(
        events(&mut c, stranger),
        [
            reported(EventKind::NodeCreated, "/a/b"),
            reported(EventKind::NodeDeleted, "/a/b")
        ]
    );
    let seen = c.headers(owner);
    let expected = [(-1, 0), (2, 0), (-1, 0), (3, 0), (-1, 0), (4, 0)];
    assert_eq!(seen, expected, "events come before what reveals them");
}

pub(crate) fn super_is(digests: &[&str]) -> Credentials {
    let digests = digests.iter().map(|digest| Secret((*digest).to_owned()));
    Credentials {
        super_digests: digests.collect(),
        sasl_users: None,
    }
}

#[test]
fn super_digest_rotation_revokes_the_old_and_accepts_the_new_on_live_connections() {
    let (mut c, follower) = three(AuthSettings {
        credentials: super_is(&[SUPER]),
        ..AuthSettings::default()
    });
    let (conn, _) = c.connect(follower, None);
    c.send_all(
        follower,
        conn,
        [
            (-4, auth("digest", "super:pw")),
            (1, create("/a", only("nobody:x"))),
            (2, set("/a")),
        ],
    );
    assert_eq!(c.headers(conn), [(-4, 0), (1, 0), (2, 0)]);
    // During a rotation, both the old and the new superuser digest are valid.
    c.set_credentials(follower, super_is(&[SUPER, U]));
    c.send_all(follower, conn, [(3, set("/a")), (4, get("/a", false))]);
    assert_eq!(c.headers(conn), [(3, 0), (4, 0)]);
    c.set_credentials(follower, super_is(&[U]));
    c.send_all(
        follower,
        conn,
        [
            (5, set("/a")),
            (6, get("/a", false)),
            // The client keeps its identity after the rotation, and can become a superuser again with the new digest.
            (7, create("/b", only(SUPER))),
            (8, get("/b", false)),
            (-4, auth("digest", "super:pw")),
            (9, set("/a")),
            (-4, auth("digest", "u:p")),
            (10, set("/a")),
        ],
    );
    let expected = [
        (5, -102),
        (6, -102),
        (7, 0),
        (8, 0),
        (-4, 0),
        (9, -102),
        (-4, 0),
        (10, 0),
    ];
    assert_eq!(c.headers(conn), expected);
}

/// Kerberos name rules would shorten this name to `bob`.
#[test]
fn sasl_digest_user_name_is_not_shortened_by_kerberos_rules() {
    const NAME: &str = "bob/host@REALM";
    let secret = || Secret("bobsecret".to_owned());
    let mut settings = AuthSettings {
        credentials: Credentials {
            super_digests: Vec::new(),
            sasl_users: Some([(NAME.to_owned(), secret())].into()),
        },
        ..AuthSettings::default()
    };
    settings.schemes.insert("sasl".to_owned());
    let (mut c, follower) = three(settings);
    let (conn, _) = c.connect(follower, None);
    let mut say = |token: Bytes| {
        c.send(follower, conn, 1, Request::Sasl { token });
        let Response::Token(Some(token)) = answer(&mut c, conn, OpCode::Sasl) else {
            panic!("no token")
        };
        token
    };
    let challenge = say(Bytes::new());
    let random = [2; NONCE_LEN];
    let client =
        Client::from_challenge(Service::CLIENTS, NAME, &secret(), &challenge, random).unwrap();
    client.verify_server(&say(client.token())).unwrap();
    let who = who_am_i(&mut c, follower, conn);
    assert!(
        who.contains(&("sasl".to_owned(), NAME.to_owned())),
        "{who:?}"
    );
}

#[test]
fn external_sasl_success_adds_the_identity_and_failure_closes_the_connection() {
    let mut settings = AuthSettings {
        super_users: ["boss".to_owned()].into(),
        ..AuthSettings::default()
    };
    settings.schemes.insert("sasl".to_owned());
    let (mut c, follower) = three(settings);
    let (conn, _) = c.connect(follower, None);
    let mut judged = |judged| {
        let xid = Xid(1);
        c.give_frame(follower, conn, ClientFrame::Sasl { xid, judged });
        let Response::Token(token) = answer(&mut c, conn, OpCode::Sasl) else {
            panic!("no token")
        };
        token
    };
    let challenge = Bytes::from_static(b"layers");
    assert_eq!(
        judged(SaslOutcome::Challenge(challenge.clone())),
        Some(challenge)
    );
    let user = "boss".to_owned();
    assert_eq!(
        judged(SaslOutcome::Authenticated {
            user,
            final_token: None
        }),
        None
    );
    let who = who_am_i(&mut c, follower, conn);
    for (scheme, name) in [("sasl", "boss"), ("super", "")] {
        let expected = (scheme.to_owned(), name.to_owned());
        assert!(who.contains(&expected), "{who:?}");
    }
    let judged = SaslOutcome::Refused;
    let xid = Xid(2);
    c.give_frame(follower, conn, ClientFrame::Sasl { xid, judged });
    assert_eq!(c.headers(conn), [(2, -115), CLOSED]);
}

#[test]
fn failed_sasl_is_tolerated_only_if_allowed_and_sasl_is_not_enforced() {
    for (required, expected) in [(false, vec![(2, 0)]), (true, vec![(2, -124), CLOSED])] {
        let sasl = || Some("sasl".to_owned());
        let mut settings = AuthSettings {
            allow_sasl_failed: true,
            enforced_schemes: sasl().filter(|_| required).into_iter().collect(),
            ..AuthSettings::default()
        };
        settings.schemes.extend(sasl());
        let (mut c, follower) = three(settings);
        let (conn, _) = c.connect(follower, None);
        let (xid, judged) = (Xid(2), SaslOutcome::Refused);
        c.give_frame(follower, conn, ClientFrame::Sasl { xid, judged });
        assert_eq!(c.headers(conn), expected);
    }
}

#[test]
fn wrong_ensemble_name_closes_the_connection_without_a_reply_and_is_counted() {
    let mut settings = AuthSettings {
        ensemble_name: Some("orders,billing".to_owned()),
        ..AuthSettings::default()
    };
    settings.schemes.insert("ensemble".to_owned());
    let (mut c, follower) = three(settings);
    for (scheme, name, answer, counted) in [
        (
            "ensemble",
            "billing",
            (-4, 0),
            Some(EnsembleNameCheck::Matches),
        ),
        (
            "ensemble",
            "users",
            CLOSED,
            Some(EnsembleNameCheck::Mismatch),
        ),
        ("digest", "billing", (-4, 0), None),
    ] {
        c.events.clear();
        let (conn, _) = c.connect(follower, None);
        c.send(follower, conn, -4, auth(scheme, name));
        assert_eq!(c.headers(conn), [answer], "{scheme} {name}");
        let mut named = Vec::new();
        for (_, event) in &c.events {
            if let PeerEvent::EnsembleNameChecked { result: name } = event {
                named.push(*name);
            }
        }
        assert_eq!(named, Vec::from_iter(counted), "{scheme} {name}");
    }
}
