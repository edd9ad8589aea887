//! Tests the choice of a connection's protocol dialect: a connection gets ClickHouse Keeper's dialect only if its first request
//! is that of a ClickHouse client, and Apache ZooKeeper's otherwise.

use bytes::Bytes;
use zk_wire::Xid;

use super::client::Client;
use super::{FOLLOWER, Fixture, LEADER, defaults, notation};
use crate::cluster::{ClientEvent, Cluster};

/// Apache's reply to [`MULTI_READ`] in hex, without its xid and zxid. `KEEPER_PARTS` is Keeper's reply.
const APACHE_PARTS: &str = "00000000 ffffffff 00 ffffff9b ffffff9b ffffffff 01 ffffffff";
const KEEPER_PARTS: &str = "00000000 00000004 00 ffffff9b ffffffff 01 ffffffff";
const MULTI_READ: &str = "multiRead: getData /missing watch";

const UNIMPLEMENTED: &str = "fffffffa closed";
const MARSHALLING_ERROR: &str = "fffffffb";

fn frame(request: &str) -> Bytes {
    notation::request(request).encode_with_header(Xid(9))
}

/// Returns a multi with the opcode that only servers use.
fn forwarded_multi() -> Bytes {
    let body = notation::request("multi: removeRecursive /a").encode();
    [&[0, 0, 0, 9, 0, 0, 0x51, 0x53], &body[..]].concat().into()
}

/// Compares the bytes of the reply that follow its xid and zxid.
#[track_caller]
fn check(c: &mut Cluster, client: &mut Client, frame: Bytes, expected: &str) {
    client.send_frame(c, frame.clone());
    let describe = |event| match event {
        ClientEvent::Frame(frame) => {
            let bytes: Vec<_> = frame[12..].iter().map(|b| format!("{b:02x}")).collect();
            bytes.concat()
        }
        ClientEvent::Closed(_) => "closed".to_owned(),
    };
    let received: String = client.receive_frames(c).into_iter().map(describe).collect();
    assert_eq!(received, expected.replace(' ', ""), "{frame:?}");
}

/// Checks that the server rejects Keeper's extra operations, as Apache does, on the connections that `open` returns.
fn check_apache(configure: fn(&mut Cluster), open: fn(&mut Cluster, i64) -> Client) {
    let cases = [
        ("check /a", UNIMPLEMENTED),
        ("filteredList /a", UNIMPLEMENTED),
        ("checkNotExists /a", UNIMPLEMENTED),
        ("createIfNotExists /new", UNIMPLEMENTED),
        ("removeRecursive /a", UNIMPLEMENTED),
        ("checkStat /a", UNIMPLEMENTED),
        ("tryRemove /leaf", UNIMPLEMENTED),
        ("detailedList /a", UNIMPLEMENTED),
        ("listRecursive /a", UNIMPLEMENTED),
        ("multi: delete /z; checkNotExists /x", MARSHALLING_ERROR),
        ("multi: createIfNotExists /new", MARSHALLING_ERROR),
        ("multi: removeRecursive /a", MARSHALLING_ERROR),
        ("multi: checkStat /a", MARSHALLING_ERROR),
        ("multi: tryRemove /leaf", MARSHALLING_ERROR),
        (MULTI_READ, APACHE_PARTS),
        ("multiRead: exists /a", MARSHALLING_ERROR),
        ("multiRead: getChildren2 /a", MARSHALLING_ERROR),
        ("multiRead: filteredList /a", MARSHALLING_ERROR),
        ("multiRead: detailedList /a", MARSHALLING_ERROR),
        ("multiRead: listRecursive /a", MARSHALLING_ERROR),
    ];
    let cases = cases.map(|(request, reply)| (frame(request), reply));
    Fixture::each(configure, |f| {
        let (before, sid) = (f.tree(), f.client.sid);
        for (frame, reply) in cases.iter().chain(&[(forwarded_multi(), UNIMPLEMENTED)]) {
            let mut client = open(&mut f.c, sid);
            check(&mut f.c, &mut client, frame.clone(), reply);
        }
        let mut client = open(&mut f.c, sid);
        client.expect(&mut f.c, "multiRead: getData /a watch => ('A' v1 n3)");
        assert_eq!(f.c.status(sid).watches, 0);
        assert_eq!(f.tree(), before);
    });
}

#[test]
fn server_with_extensions_disabled_rejects_every_keeper_opcode() {
    check_apache(
        |c| c.keeper.clear(),
        |c, sid| {
            assert_eq!(c.status(sid).keeper_features, None);
            let mut client = Client::connect(c, sid);
            client.expect(
                c,
                "exists /a                       => v1 n3
                 getData /keeper/feature_flags   => NoNode
                 getData /keeper/api_version     => NoNode",
            );
            client
        },
    );
}

#[test]
fn keeper_opcodes_are_rejected_unless_the_client_first_identifies_as_a_keeper_client() {
    check_apache(defaults, Client::connect);
}

#[test]
fn client_that_browses_keeper_info_nodes_with_exists_first_still_has_keeper_opcodes_rejected() {
    check_apache(defaults, |c, sid| {
        let mut client = Client::connect(c, sid);
        client.expect(
            c,
            r"exists /keeper/feature_flags        => v0 n0
              getData /keeper/feature_flags       => '\xff\xf6' v0 n0
              getData /keeper/api_version         => '2' v0 n0
              getData /keeper/api_version watch   => NoNode",
        );
        client
    });
}

#[test]
fn reconnected_session_has_keeper_opcodes_rejected_even_after_reading_the_feature_flags() {
    check_apache(defaults, |c, sid| {
        let first = Client::clickhouse(c, sid);
        let mut client = Client::open(c, sid, Some(&first.session));
        client.expect(c, r"getData /keeper/feature_flags => '\xff\xf6' v0 n0");
        client
    });
}

#[test]
fn only_the_first_request_after_auth_and_pings_can_enable_the_keeper_protocol() {
    let mut f = Fixture::new(FOLLOWER, defaults);
    for (requests, parts) in [
        ("getData /keeper/feature_flags", KEEPER_PARTS),
        ("getData /keeper/api_version", KEEPER_PARTS),
        ("auth u:p; ping; getData /keeper/api_version", KEEPER_PARTS),
        ("getData /keeper/feature_flags; exists /a", KEEPER_PARTS),
        ("exists /a; getData /keeper/feature_flags", APACHE_PARTS),
        ("getData /keeper/feature_flags watch", APACHE_PARTS),
        ("getData /keeper/max_request_size", APACHE_PARTS),
    ] {
        let mut client = Client::connect(&mut f.c, FOLLOWER);
        for request in requests.split(';') {
            client.ask(&mut f.c, request);
        }
        println!("{requests}");
        check(&mut f.c, &mut client, frame(MULTI_READ), parts);
    }
}

#[test]
fn a_keeper_client_cannot_send_the_opcode_of_a_forwarded_multi() {
    Fixture::each(defaults, |f| {
        check(&mut f.c, &mut f.client, forwarded_multi(), UNIMPLEMENTED);
        f.expect_admin("exists /a => v1 n3");
    });
}

#[test]
fn a_client_of_api_version_2_gets_the_reads_but_not_the_writes() {
    let mut f = Fixture::new(LEADER, defaults);
    Client::connect(&mut f.c, LEADER).expect(
        &mut f.c,
        "getData /keeper/api_version        => '2' v0 n0
         filteredList /a filter=ephemeral   => [e] v1 n3
         check /a                           => ok
         removeRecursive /a                 => Unimplemented | closed",
    );
    f.expect("exists /a => v1 n3");
}

#[test]
fn stored_node_shadows_a_built_in_keeper_node_only_for_zookeeper_clients() {
    Fixture::each(defaults, |f| {
        f.expect_admin(
            "create /keeper                         => /keeper
             create /keeper/api_version data=real   => /keeper/api_version
             getData /keeper/api_version            => 'real' v0 n0
             getData /keeper/max_request_size       => '1048575' v0 n0
             setData /keeper/api_version data=new   => v1 n0",
        );
        f.expect(
            "getData /keeper/api_version              => '2' v0 n0
             multiRead: getData /keeper/api_version   => ('2' v0 n0)
             delete /keeper/api_version               => BadArguments
             createIfNotExists /keeper/own data=O     => /keeper/own
             getData /keeper/own                      => 'O' v0 n0
             getChildren /keeper                      => [api_version own]",
        );
    });
}

#[test]
fn keeper_client_is_detected_even_if_a_large_node_is_stored_at_the_api_version_path() {
    let mut f = Fixture::new(FOLLOWER, |c| c.limits.watches_bytes = 0);
    f.expect_admin(
        "multi: create /keeper; create /keeper/api_version bytes=300000
             => (/keeper, /keeper/api_version)",
    );
    Client::connect(&mut f.c, FOLLOWER).expect(
        &mut f.c,
        "getData /keeper/api_version   => '2' v0 n0
         exists /a watch               => BadArguments",
    );
}
