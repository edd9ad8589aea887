//! Tests that a tenant's root guards the open znodes below it, and that clients cannot change `/zookeeper`.

use quorate_admin::tenant::Provision;
use quorate_testkit::peers::client::{NO_AUTH, NO_NODE, NODE_EXISTS, create_op};
use quorate_testkit::peers::{Client, Failure};
use zk_wire::Acl;
use zk_wire::client::{MultiOp, Request};
use zk_wire::data::perms;

use crate::process::{Server, standalone};
use crate::tenants::{SETTINGS, anonymous, code, log_in, password_login, provision, super_user};

/// Returns a server whose tenant `app` has the open znode `/app/data`, and the clients of `app`, its reader and a stranger.
fn tenant_with_reader() -> ((Server, tempfile::TempDir), [Client; 3]) {
    let (server, dir) = standalone(SETTINGS);
    provision(
        &server,
        "reader",
        password_login("reader", "digest", "pw", false),
    );
    let app = Provision {
        readers: vec![("tenant".into(), "shop/reader".into())],
        ..password_login("app", "digest", "pw", false)
    };
    provision(&server, "app", app);
    let [mut owner, reader] =
        ["app", "reader"].map(|name| log_in(&server, name, "digest", "pw").unwrap());
    owner.create("/app/data", b"", 0).unwrap();
    let stranger = anonymous(&server);
    ((server, dir), [owner, reader, stranger])
}

fn set_acl(client: &mut Client, path: &str, granted: i32) -> Result<(), Failure> {
    let (path, acl, version) = (path.into(), Some(vec![Acl::world(granted)]), -1);
    client
        .call(&Request::SetAcl { path, acl, version })
        .map(drop)
}

fn delete_op(path: &str) -> MultiOp {
    let (path, version) = (path.into(), -1);
    MultiOp::Delete { path, version }
}

#[test]
fn reader_reads_but_changes_nothing_and_a_stranger_does_not_learn_whether_a_znode_exists() {
    let (_server, [mut owner, mut reader, mut stranger]) = tenant_with_reader();
    reader.get("/app/data", false).unwrap();
    assert_eq!(code(reader.get("/app/none", false)), Some(NO_NODE));
    for path in ["/app/data", "/app/none", "/app/none/deeper"] {
        assert_eq!(code(stranger.get(path, false)), Some(NO_AUTH));
        assert_eq!(code(stranger.children(path)), Some(NO_AUTH));
        for client in [&mut reader, &mut stranger] {
            assert_eq!(code(client.set(path, b"x")), Some(NO_AUTH));
            assert_eq!(code(client.delete(path)), Some(NO_AUTH));
            assert_eq!(
                code(client.create(&format!("{path}/new"), b"", 0)),
                Some(NO_AUTH)
            );
            assert_eq!(code(set_acl(client, path, perms::READ)), Some(NO_AUTH));
        }
    }
    let mixed = vec![create_op("/outside", b""), create_op("/app/data/new", b"")];
    let results = format!("{:?}", stranger.multi(mixed));
    assert_eq!(
        code(owner.get("/outside", false)),
        Some(NO_NODE),
        "{results}"
    );
    owner.delete("/app/data").unwrap();
    for client in [&mut owner, &mut stranger] {
        assert_eq!(code(client.delete("/app")), Some(NO_AUTH));
    }
}

#[test]
fn count_and_recursive_watch_from_above_the_root_omit_the_subtree_even_if_the_root_is_deleted_with_it()
 {
    let ((server, _dir), [mut owner, mut reader, mut stranger]) = tenant_with_reader();
    let count = |client: &mut Client| {
        let request = Request::GetAllChildrenNumber { path: "/".into() };
        client.call(&request).unwrap().i32().unwrap()
    };
    assert_eq!(count(&mut reader), count(&mut stranger) + 1);
    for client in [&mut reader, &mut stranger] {
        let (path, mode) = ("/".into(), 1);
        client.call(&Request::AddWatch { path, mode }).unwrap();
    }
    owner.set("/app/data", b"x").unwrap();
    super_user(&server)
        .multi(vec![delete_op("/app/data"), delete_op("/app")])
        .unwrap();
    owner.create("/last", b"", 0).unwrap();
    let notified = |client: &mut Client| -> Vec<String> {
        let paths = std::iter::repeat_with(|| client.wait_for_event().unwrap().path);
        paths.take_while(|path| path != "/last").collect()
    };
    assert_eq!(notified(&mut reader), ["/app/data", "/app/data", "/app"]);
    assert_eq!(notified(&mut stranger), [""; 0]);
}

#[test]
fn client_cannot_create_close_or_change_what_the_server_keeps_in_zookeeper() {
    let (server, _dir) = standalone("skipACL=yes\n");
    let mut client = anonymous(&server);
    for path in [
        "/zookeeper/sites",
        "/zookeeper/tenants",
        "/zookeeper/tenants/x",
    ] {
        assert_eq!(code(client.create(path, b"", 0)), Some(NO_AUTH), "{path}");
    }
    assert_eq!(code(set_acl(&mut client, "/zookeeper", 0)), Some(NO_AUTH));
    assert_eq!(code(client.set("/zookeeper", b"x")), Some(NO_AUTH));
    assert_eq!(code(client.create("/zookeeper", b"", 0)), Some(NODE_EXISTS));
    assert_eq!(client.children("/zookeeper").unwrap(), ["config", "quota"]);
    client.create("/zookeeper/quota/app", b"", 0).unwrap();
}

#[test]
fn closed_root_also_prevents_new_znodes_in_zookeeper() {
    let (server, _dir) = standalone("");
    let mut client = anonymous(&server);
    client.create("/zookeeper/own", b"", 0).unwrap();
    set_acl(&mut client, "/", perms::READ).unwrap();
    assert_eq!(
        code(client.create("/zookeeper/more", b"", 0)),
        Some(NO_AUTH)
    );
}
