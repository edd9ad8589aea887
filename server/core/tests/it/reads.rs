//! Tests the results of read requests (children, ephemerals, ACLs) and their permission checks.

use bytes::Bytes;
use zk_core::ConnId;
use zk_wire::client::{OpCode, Request, Response};
use zk_wire::data::perms;
use zk_wire::{Acl, Id};

use crate::cluster::Cluster;
use crate::helpers::{answer, create, create_with, exists, three};

/// The digest identity of `u:p`. `HIDDEN` is its masked form, which clients without the admin permission see.
const U: &str = "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=";
const HIDDEN: &str = "u:x";

/// Creates a node for each pair of path and create flags.
fn make(c: &mut Cluster, conn: ConnId, nodes: &[(&str, i32)]) {
    for (path, flags) in nodes {
        c.send(1, conn, 1, create(path, *flags));
        assert_eq!(c.headers(conn), [(1, 0)], "{path}");
    }
}

fn ask(c: &mut Cluster, conn: ConnId, request: Request) -> Response {
    let op = request.op();
    c.send(1, conn, 2, request);
    answer(c, conn, op)
}

#[test]
fn get_children_lists_children_and_get_all_children_number_counts_descendants() {
    let mut c = three();
    let (conn, _) = c.connect(1, None);
    let nodes = ["/a", "/a/b", "/a/b/c", "/a/d", "/ab"];
    make(&mut c, conn, &nodes.map(|path| (path, 0)));
    for (path, names) in [("/a", vec!["b", "d"]), ("/ab", vec![])] {
        let (path, watch) = (path.to_owned(), false);
        let found = ask(&mut c, conn, Request::GetChildren { path, watch });
        let names = names.into_iter().map(str::to_owned);
        assert_eq!(found, Response::Children(names.collect()));
    }
    // The root also counts the three nodes of `/zookeeper`. As in Apache, the path "" counts "/" as one more descendant.
    for (path, total) in [("/a", 3), ("/a/b", 1), ("/ab", 0), ("/", 8), ("", 9)] {
        let request = Request::GetAllChildrenNumber { path: path.into() };
        assert_eq!(ask(&mut c, conn, request), Response::Total(total), "{path}");
    }
}

#[test]
fn get_ephemerals_returns_the_sessions_own_nodes_that_match_the_prefix() {
    let mut c = three();
    let (conn, _) = c.connect(1, None);
    let (other, _) = c.connect(1, None);
    make(
        &mut c,
        conn,
        &[("/eph", 1), ("/ephA", 1), ("/x", 1), ("/e", 0)],
    );
    make(&mut c, other, &[("/ephB", 1)]);
    let all = ["/eph", "/ephA", "/x"];
    for (prefix, expected) in [
        (None, &all[..]),
        (Some(""), &all),
        (Some(" "), &all),
        (Some("/"), &all),
        (Some(" / "), &all),
        (Some("/eph"), &all[..2]),
        (Some("ephA"), &[]),
    ] {
        let request = Request::GetEphemerals {
            prefix: prefix.map(str::to_owned),
        };
        let Response::Children(mut found) = ask(&mut c, conn, request) else {
            panic!("another answer")
        };
        found.sort();
        assert_eq!(found, expected, "{prefix:?}");
    }
}

#[test]
fn get_acl_needs_read_or_admin_and_shows_digest_hashes_only_to_admin() {
    let mut c = three();
    let (owner, _) = c.connect(1, None);
    let (reader, _) = c.connect(1, None);
    let auth = Request::Auth {
        scheme: Some("digest".into()),
        auth: Some(Bytes::from_static(b"u:p")),
    };
    c.send(1, owner, -4, auth);
    assert_eq!(c.headers(owner), [(-4, 0)]);
    let of_u = |name: &str| Acl {
        perms: perms::ADMIN,
        id: Id::new("digest", name),
    };
    let everyone = Acl::world(perms::READ);
    for (path, acl) in [
        ("/shown", vec![of_u(U), everyone.clone()]),
        ("/secret", vec![of_u(U)]),
    ] {
        c.send(1, owner, 1, create_with(path, acl, 0));
        assert_eq!(c.headers(owner), [(1, 0)]);
    }
    let mut seen = |conn, path: &str| {
        c.send(1, conn, 2, Request::GetAcl { path: path.into() });
        let Response::Acl(acl, _) = answer(&mut c, conn, OpCode::GetAcl) else {
            panic!("another answer")
        };
        acl
    };
    assert_eq!(seen(owner, "/shown"), [of_u(U), everyone.clone()]);
    assert_eq!(seen(reader, "/shown"), [of_u(HIDDEN), everyone]);
    assert_eq!(seen(owner, "/secret"), [of_u(U)]);
    assert_eq!(seen(reader, "/"), [Acl::world(perms::ALL)]);
    let path = "/secret".to_owned();
    c.send(1, reader, 3, Request::GetAcl { path });
    assert_eq!(c.headers(reader), [(3, -102)]);
}

#[test]
fn exists_without_a_watch_gets_no_notification() {
    let mut c = three();
    let (conn, _) = c.connect(1, None);
    let (other, _) = c.connect(1, None);
    c.send(1, conn, 1, exists("/a", false));
    assert_eq!(c.headers(conn), [(1, -101)]);
    make(&mut c, other, &[("/a", 0)]);
    c.send(1, conn, 2, exists("/a", false));
    assert_eq!(c.headers(conn), [(2, 0)]);
}
