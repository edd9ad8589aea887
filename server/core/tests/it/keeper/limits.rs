//! Tests Keeper's requests against the server's limits. At a limit, ClickHouse must get `BadArguments` and keep its connection.
//! The reply to a refused multi must mark one of its operations as failed.

use zk_core::status::Oversized;
use zk_core::{ClientFrame, Input, PeerEvent};
use zk_wire::client::Request;
use zk_wire::client::request::ReconfigRequest;
use zk_wire::quorum::Packet;
use zk_wire::{Acl, Id, Xid};

use super::client::Client;
use super::{FOLLOWER, Fixture, LEADER, defaults, ensemble, notation};
use crate::helpers::{THREE, create_with};

/// Gives `/a` a hard quota that it has reached.
fn fill_quota(f: &mut Fixture) {
    f.admin.ask(
        &mut f.c,
        "multi: create /zookeeper/quota/a;
         create /zookeeper/quota/a/zookeeper_limits data=countHardLimit=5;
         create /zookeeper/quota/a/zookeeper_stats data=",
    );
    f.expect_admin("create /a/new => QuotaExceeded");
}

#[test]
fn keeper_writes_update_quota_usage_and_fail_with_bad_arguments_over_the_hard_limit() {
    Fixture::each(
        |c| c.kinds.enforce_quota = true,
        |f| {
            fill_quota(f);
            f.expect(
                "create /a/new                               => BadArguments
                 createIfNotExists /a/new                    => BadArguments
                 multi: check /a; create /a/new; check /a    => (undone, BadArguments, skipped)
                 multi: check /a; createIfNotExists /a/new   => (undone, BadArguments)
                 createIfNotExists /a/d                      => /a/d
                 removeRecursive /a/b                        => ok
                 tryRemove /a/d                              => ok
                 getData /zookeeper/quota/a/zookeeper_stats  => 'count=2,bytes=2' v0 n0
                 createIfNotExists /a/new                    => /a/new",
            );
        },
    );
}

#[test]
fn clickhouse_gets_bad_arguments_at_a_quota_without_the_extensions_too() {
    Fixture::each(
        |c| (c.kinds.enforce_quota, c.keeper) = (true, Vec::new()),
        |f| {
            fill_quota(f);
            f.expect(
                "create /a/new                  => BadArguments
                 multi: check /a; create /a/new => (undone, BadArguments)",
            );
        },
    );
}

#[test]
fn a_local_session_writes_but_cannot_create_an_ephemeral() {
    let mut c = ensemble(THREE, |c| c.sessions.local = true);
    for sid in [FOLLOWER, LEADER] {
        Client::clickhouse(&mut c, sid).expect(
            &mut c,
            "multi: createIfNotExists /a; create /a/b; checkStat /a; tryRemove /a/b => (/a, /a/b, ok, ok)
             create /a/e flags=1                                => BadArguments
             createIfNotExists /a/e flags=1                     => BadArguments
             multi: check /a; create /a/e flags=1               => (undone, BadArguments)
             multi: check /a; createIfNotExists /a/e flags=1    => (undone, BadArguments)
             multi: checkStat /missing; create /a/e flags=1     => (NoNode, skipped)
             removeRecursive /a                                 => ok",
        );
    }
    assert_eq!(c.status(LEADER).sessions, 0);
    let mut apache = Client::connect(&mut c, FOLLOWER);
    apache.expect(&mut c, "multi: create /e flags=1 => (SessionExpired)");
}

#[test]
fn a_local_session_is_upgraded_by_its_first_ephemeral() {
    for (request, reply) in [
        ("createIfNotExists /e flags=1", "/e"),
        ("multi: createIfNotExists /e flags=1", "(/e)"),
        ("multi: checkNotExists /e; create /e flags=1", "(ok, /e)"),
    ] {
        for sid in [FOLLOWER, LEADER] {
            let mut c = ensemble(THREE, |c| {
                (c.sessions.local, c.sessions.local_upgrading) = (true, true);
            });
            let mut client = Client::clickhouse(&mut c, sid);
            client.expect(&mut c, "createIfNotExists /p => /p");
            assert_eq!(c.status(LEADER).sessions, 0);
            assert_eq!(client.ask(&mut c, request), reply);
            let status = c.status(LEADER);
            assert_eq!((status.sessions, status.ephemerals), (1, 1), "{request}");
        }
    }
}

const TXN_BYTES: u64 = 2000;

#[test]
fn an_oversized_write_is_refused_before_it_reaches_the_leader() {
    Fixture::each(
        |c| c.limits.txn_bytes = TXN_BYTES,
        |f| {
            let logged = f.c.status(LEADER).zxid_logged;
            f.expect(
                "create /new bytes=2000                               => BadArguments
                 createIfNotExists /new bytes=2000                    => BadArguments
                 multi: check /a; create /new bytes=2000              => (BadArguments, skipped)
                 multi: checkStat /a; setData /a bytes=2000; check /a => (BadArguments, skipped, skipped)",
            );
            assert_eq!(f.c.status(LEADER).zxid_logged, logged);
        },
    );
}

#[test]
fn a_write_above_the_request_limit_is_refused_and_keeps_the_session() {
    Fixture::each(defaults, |f| {
        let logged = f.c.status(LEADER).zxid_logged;
        f.expect(
            "setData /a bytes=5000000                                => BadArguments
             multi: checkStat /a; setData /a bytes=5000000; check /a => (BadArguments, skipped, skipped)
             getData /a                                              => 'A' v1 n3",
        );
        assert_eq!(f.c.status(LEADER).zxid_logged, logged);
    });
}

#[test]
fn a_multi_read_with_too_many_watches_is_refused_and_sets_none() {
    let mut f = Fixture::new(FOLLOWER, defaults);
    let request = format!("multiRead:{}", " exists /x watch;".repeat(100_001));
    assert_eq!(f.ask(&request), "BadArguments");
    assert_eq!(f.c.status(FOLLOWER).watches, 0);
}

#[test]
fn remove_recursive_fails_with_not_empty_if_its_deletes_exceed_the_txn_size_limit() {
    Fixture::each(
        |c| c.limits.txn_bytes = TXN_BYTES,
        |f| {
            let mut replies = Vec::new();
            // Lengthen one znode name byte by byte, so that the transaction crosses the size limit at some step.
            for len in 930..980 {
                let (first, second) = ("x".repeat(900), "x".repeat(len));
                f.ask(&format!("multi: createIfNotExists /p; create /p/{first}"));
                f.ask(&format!("multi: createIfNotExists /q; create /q/{second}"));
                replies.push(f.ask("multi: removeRecursive /p; removeRecursive /q"));
                f.expect("removeRecursive /p => ok\nremoveRecursive /q => ok");
            }
            replies.dedup();
            assert_eq!(replies, ["(ok, ok)", "(undone, NotEmpty)"]);
            let txns = f.c.disk(LEADER).txns();
            let longest = txns.iter().map(|txn| txn.encode().len() as u64).max();
            assert!((TXN_BYTES - 32..=TXN_BYTES).contains(&longest.unwrap()));
        },
    );
}

#[test]
fn remove_recursive_over_the_servers_node_limit_fails_with_not_empty_and_deletes_nothing() {
    let mut c = ensemble("server.1=a:2888:3888", |c| c.standalone = true);
    let mut client = Client::clickhouse(&mut c, 1);
    client.ask(&mut c, "multi: create /t; create /t/a; create /t/b");
    for (parent, count) in [("/t/a", 30_000), ("/t/b", 3000)] {
        let creates = format!(" create {parent}/ flags=2;").repeat(count);
        client.ask(&mut c, &format!("multi:{creates}"));
    }
    client.expect(
        &mut c,
        "removeRecursive /t limit=100000000     => NotEmpty
         exists /t/a                            => v0 n30000
         removeRecursive /t/a limit=100000000   => ok
         getChildren /t                         => [b]",
    );
}

#[test]
fn multi_with_an_invalid_utf8_path_keeps_its_size_when_forwarded_to_the_leader() {
    let mut f = Fixture::new(FOLLOWER, defaults);
    let request = notation::request("multi: checkStat /~~~~");
    let frame = request.encode_with_header(Xid(9));
    let malformed = frame.iter().map(|b| if *b == b'~' { 0xff } else { *b });
    f.client.send_frame(&mut f.c, malformed.collect());
    let Some((LEADER, Input::LearnerPacket { packet, .. })) = f.c.next() else {
        panic!("nothing is forwarded")
    };
    let Packet::Request(forwarded) = packet else {
        panic!("{packet:?}")
    };
    assert_eq!(forwarded.body.len(), request.encode().len());
}

#[test]
fn a_read_over_the_limit_of_watches_is_refused_and_sets_none() {
    // Each watch counts 176 bytes plus the length of its path against the memory limit.
    Fixture::each(
        |c| c.limits.watches_bytes = 400,
        |f| {
            f.expect(
                "multiRead: exists /x watch; exists /y watch; exists /z watch => BadArguments",
            );
            assert_eq!(f.c.status(f.client.sid).watches, 0);
            f.expect(
                "multiRead: exists /x watch; exists /y watch; exists /z   => (NoNode, NoNode, v0 n0)
                 multiRead: exists /x watch; exists /y watch              => (NoNode, NoNode)
                 exists /z watch                                          => BadArguments
                 filteredList /z watch                                    => BadArguments
                 setData /z bytes=300000                                  => v1 n0
                 multiRead: getData /z watch                              => BadArguments
                 create /x                                                => NodeCreated /x | /x
                 filteredList /z watch                                    => [] v1 n0",
            );
        },
    );
}

#[test]
fn keeper_read_over_the_reply_size_limit_fails_entirely_with_bad_arguments() {
    // The two sizes cover both read paths: a small read runs under the server's state lock, and a large read outside it.
    for bytes in [10_000, 300_000] {
        Fixture::each(
            |c| c.limits.replies_bytes = bytes * 3 / 2,
            |f| {
                f.ask(&format!(
                    "multi: create /z/1 bytes={bytes}; create /z/2 bytes={bytes}"
                ));
                f.expect(&format!(
                    "multiRead: exists /missing; getData /z/1               => (NoNode, {bytes} bytes v0 n0)
                     multiRead: exists /missing; getData /z/1; getData /z/2 => BadArguments
                     detailedList /z withData                               => BadArguments
                     detailedList /z withStat                               => [1 2] v0 n2 [v0 n0, v0 n0] []"
                ));
                let is_reported = |(_, event): &(i64, PeerEvent)| {
                    matches!(
                        event,
                        PeerEvent::RequestRefused {
                            limit: Oversized::Reply,
                            ..
                        }
                    )
                };
                assert!(bytes < 300_000 || f.c.events.iter().any(is_reported));
            },
        );
    }
}

#[test]
fn a_recursive_list_over_the_limit_is_refused_and_not_truncated() {
    Fixture::each(
        |c| c.limits.replies_bytes = 2000,
        |f| {
            f.ask(&format!("multi:{}", " create /z/ flags=2;".repeat(100)));
            f.expect(
                "listRecursive /z            => BadArguments
                 listRecursive /z limit=20   => 20 names",
            );
        },
    );
}

#[test]
fn queued_read_over_the_reply_byte_limit_gets_bad_arguments_and_bodyless_replies_are_still_sent() {
    Fixture::each(
        |c| c.limits.replies_bytes = 2000,
        |f| {
            for request in ["setData /z bytes=3000", "getData /z", "getData /z", "ping"] {
                f.client.send(&mut f.c, request);
            }
            let replies = "v1 n0 | 3000 bytes v1 n0 | BadArguments | ok | NoNode";
            assert_eq!(f.ask("exists /missing"), replies);
        },
    );
}

#[test]
fn multi_read_over_the_configured_op_or_byte_limit_fails_with_bad_arguments() {
    Fixture::each(
        |c| (c.limits.multi_read.ops, c.limits.multi_read.bytes) = (Some(2), Some(2000)),
        |f| {
            f.expect(
                "multiRead: exists /a; exists /a              => (v1 n3, v1 n3)
                 multiRead: exists /a; exists /a; exists /a   => BadArguments
                 setData /a/b/c bytes=2001                    => v1 n0
                 multiRead: exists /missing; getData /a/b/c   => BadArguments
                 detailedList /a/b withData                   => [c] v0 n1 [] [2001 bytes]",
            );
        },
    );
}

#[test]
fn errors_that_would_end_the_session_become_bad_arguments() {
    Fixture::each(
        |c| c.reconfig.enabled = false,
        |f| {
            let id = Id {
                scheme: Some("world".to_owned()),
                id: None,
            };
            let marshalling_error = create_with("/new", vec![Acl { perms: 31, id }], 0);
            let reconfig_disabled = Request::Reconfig(ReconfigRequest::default());
            for request in [marshalling_error, reconfig_disabled] {
                f.client.send_request(&mut f.c, request);
                assert_eq!(f.client.receive(&mut f.c), "BadArguments");
            }
            let throttled = ClientFrame::Throttled { xid: Xid(9) };
            f.c.give_frame(f.client.sid, f.client.conn, throttled);
            assert_eq!(f.c.headers(f.client.conn), [(9, -8)]);
        },
    );
}

#[test]
fn multi_under_a_malformed_quota_returns_bad_arguments_for_its_first_op_and_skips_the_rest() {
    Fixture::each(
        |c| c.kinds.enforce_quota = true,
        |f| {
            f.admin.ask(
                &mut f.c,
                "multi: create /zookeeper/quota/a;
                 create /zookeeper/quota/a/zookeeper_limits data=malformed",
            );
            f.expect_admin("multi: check /z; create /a/new => MarshallingError");
            f.expect(
                "multi: check /z; create /a/new              => (BadArguments, skipped)
                 multi: check /z; createIfNotExists /a/new   => (BadArguments, skipped)
                 createIfNotExists /a/new                    => BadArguments",
            );
        },
    );
}

#[test]
fn a_malformed_request_fails_with_bad_arguments_and_keeps_the_connection() {
    Fixture::each(defaults, |f| {
        for request in [
            "filteredList /a",
            "listRecursive /a",
            "removeRecursive /a",
            "multi: removeRecursive /a",
            "multiRead: exists /a",
        ] {
            let frame = notation::request(request).encode_with_header(Xid(9));
            f.client
                .send_frame(&mut f.c, frame.slice(..frame.len() - 1));
            f.c.run(0);
            assert_eq!(f.c.headers(f.client.conn), [(9, -8)], "{request}");
        }
        f.expect("exists /a => v1 n3");
    });
}

#[test]
fn request_without_required_auth_gets_auth_failed_and_the_connection_is_closed() {
    let mut c = ensemble(THREE, |c| {
        c.auth.enforced_schemes.insert("digest".to_owned());
    });
    let mut anonymous = Client::connect(&mut c, FOLLOWER);
    anonymous.expect(&mut c, "getData /keeper/api_version => AuthFailed | closed");
    Client::connect(&mut c, FOLLOWER).expect(
        &mut c,
        "auth u:p                      => ok
         getData /keeper/api_version   => '2' v0 n0",
    );
}
