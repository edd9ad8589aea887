//! Tests `quorate.keeperExtensions`: the virtual nodes, the four-letter words, the limits and the audit log.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::Bytes;
use quorate_testkit::peers::Connection;
use zk_wire::Acl;
use zk_wire::client::Request;
use zk_wire::client::keeper::{Batch, KeeperWrite};
use zk_wire::client::request::{CreateRequest, NO_TTL};

use crate::audit::reported;
use crate::process::{Server, TIMEOUT, free_ports, metric, wait_for, word, write_config};
use crate::reload::Setup;

pub(crate) const ON: &str = "quorate.keeperExtensions=true\n";

/// Opens a session in Keeper's dialect, as ClickHouse does.
fn keeper_client(server: &Server) -> Connection {
    let mut client = Connection::connect(&server.client, None).unwrap();
    let flags = client.get("/keeper/feature_flags").unwrap();
    assert_eq!(flags.unwrap(), &[0xff, 0xf6][..], "all but TTL nodes");
    client
}

fn create_if_not_exists(path: &str) -> KeeperWrite {
    KeeperWrite::CreateIfNotExists(CreateRequest {
        path: path.into(),
        data: Some(Bytes::new()),
        acl: Some(vec![Acl::world(31)]),
        flags: 0,
        ttl_ms: NO_TTL,
    })
}

fn write(client: &mut Connection, batch: Batch<KeeperWrite>) -> i32 {
    client.call(&Request::KeeperWrite(batch)).unwrap().error
}

pub(crate) fn wait_for_log(server: &Server, text: &str) {
    wait_for(text, || server.log_text().contains(text).then_some(()));
}

#[test]
fn keeper_znodes_words_and_opcodes_are_unknown_with_extensions_off() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    let mut socket = TcpStream::connect(&server.client).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.write_all(b"ftfl").unwrap();
    assert_eq!(socket.read(&mut [0]).unwrap(), 0);
    wait_for_log(&server, "is neither a four-letter word");
    assert_eq!(word(&server.client, "apiv"), "");
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.get("/keeper/feature_flags").unwrap(), Err(-101));
    assert_eq!(
        write(&mut client, Batch::One(create_if_not_exists("/a"))),
        -6
    );
    assert!(client.ends());
}

#[test]
fn apiv_and_ftfl_use_keeper_format_and_obey_explicit_whitelist() {
    let setup = Setup::start(&format!("{ON}quorate.settings.revision=one\n"));
    let address = &setup.server.client;
    assert_eq!(word(address, "apiv"), "2");
    assert_eq!(
        word(address, "ftfl"),
        "filtered_list\t1\nmulti_read\t1\ncheck_not_exists\t1\ncreate_if_not_exists\t1\n\
         remove_recursive\t1\nmulti_watches\t1\ncheck_stat\t1\npersistent_watches\t1\n\
         create_with_stats\t1\ntry_remove\t1\nlist_with_stat_and_data\t1\n\
         get_children_recursive\t1\ncreate_ttl\t0\ncreate_container\t1\nmax_request_size\t1\n"
    );
    setup.write("quorate.settings.revision=two\n4lw.commands.whitelist=apiv\n");
    let pending = ["quorate.keeperExtensions"];
    setup.waits_for(&serde_json::json!({"revision": "two", "refused": null, "pending": pending}));
    assert_eq!(word(address, "apiv"), "2");
    assert!(word(address, "ftfl").contains("not in the whitelist"));
}

#[test]
fn system_property_enables_extensions_and_default_whitelist_allows_keeper_words() {
    let dir = tempfile::tempdir().unwrap();
    let [client, admin] = free_ports();
    let config = write_config(dir.path(), client, admin, "");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, text.replace("4lw.commands.whitelist=*\n", "")).unwrap();
    let flags = (
        "SERVER_JVMFLAGS",
        "-Dzookeeper.quorate.keeperExtensions=true",
    );
    let mut server = Server::start_with(&config, &[flags]);
    server.wait_serving();
    assert_eq!(word(&server.client, "apiv"), "2");
    assert!(word(&server.client, "ftfl").starts_with("filtered_list\t1\n"));
    assert!(word(&server.client, "ruok").contains("not in the whitelist"));
}

#[test]
fn keeper_availability_zone_znode_is_updated_on_config_reload() {
    let lines = |revision, zone| format!("{ON}quorate.settings.revision={revision}\n{zone}\n");
    let setup = Setup::start(&lines("one", "quorate.zone=a"));
    let mut client = keeper_client(&setup.server);
    let mut zone = || client.get("/keeper/availability_zone").unwrap();
    assert_eq!(zone(), Ok("a".into()));
    for (revision, line, expected) in [
        ("two", "quorate.zone.1=b", Ok("b".into())),
        ("three", "quorate.zone.2=c", Err(-101)),
    ] {
        setup.write(&lines(revision, line));
        setup.waits_for(&serde_json::json!({"revision": revision, "refused": null, "pending": []}));
        assert_eq!(zone(), expected);
    }
}

#[test]
fn large_request_limits_do_not_end_a_keeper_session() {
    let dir = tempfile::tempdir().unwrap();
    let lines = format!("{ON}largeRequestThreshold=1000\nlargeRequestMaxBytes=2000\n");
    let server = Server::alone(dir.path(), &lines);
    let reply = keeper_client(&server).create("/a", &[0; 3000], 0);
    assert_eq!(reply.unwrap().error, 0);
    let mut other = Connection::connect(&server.client, None).unwrap();
    assert!(other.create("/b", &[0; 3000], 0).is_err());
}

#[test]
fn the_throttle_delays_a_keeper_client_and_fails_no_request() {
    let dir = tempfile::tempdir().unwrap();
    let lines = format!("{ON}request_throttle_max_requests=1\nthrottled_op_wait_time=1\n");
    let server = Server::alone(dir.path(), &lines);
    // With one request at a time, each waits for the fsyncs of the other clients.
    let mut clients: Vec<_> = (0..20).map(|_| keeper_client(&server)).collect();
    let request = Request::KeeperWrite(Batch::One(create_if_not_exists("/a")));
    for client in &mut clients {
        for _ in 0..10 {
            client.send(&request).unwrap();
        }
    }
    for client in &mut clients {
        (0..10).for_each(|_| assert_eq!(client.read().unwrap().error, 0));
    }
    assert!(metric(&server, "request_throttle_wait_count") > 0);
    assert_eq!(metric(&server, "throttled_ops"), 0);
}

#[test]
fn keeper_extension_writes_appear_in_cons_output_and_get_one_audit_line_per_znode() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("audit.log");
    let lines = format!(
        "{ON}audit.enable=true\nquorate.audit.file={}\n",
        file.display()
    );
    let server = Server::alone(dir.path(), &lines);
    let mut client = keeper_client(&server);
    let creates = ["/a", "/a", "/a/b", "/a/b/c", "/d"].map(create_if_not_exists);
    assert_eq!(write(&mut client, Batch::Multi(creates.into())), 0);
    let (path, version) = (String::from("/d"), -1);
    let try_remove = KeeperWrite::TryRemove { path, version };
    let remove = |limit| KeeperWrite::RemoveRecursive {
        path: "/a".into(),
        limit,
    };
    let writes = [try_remove.clone(), try_remove, remove(2), remove(3)];
    let errors = writes.map(|part| write(&mut client, Batch::One(part)));
    assert_eq!(errors, [0, 0, -111, 0]);
    let connections = word(&server.client, "cons");
    assert!(connections.contains("lop=DELE"), "{connections}");
    assert!(server.terminate().success());
    let create = |path| format!("create znode={path} znode_type=persistent result=success");
    let delete = |path, result| format!("delete znode={path} result={result}");
    let lines = reported(&file);
    let writes = lines.iter();
    let writes: Vec<_> = writes
        .filter_map(|line| line.strip_prefix("ip=127.0.0.1 operation="))
        .collect();
    assert_eq!(
        writes,
        [
            create("/a"),
            create("/a/b"),
            create("/a/b/c"),
            create("/d"),
            delete("/d", "success"),
            delete("/a", "failure"),
            delete("/a/b/c", "success"),
            delete("/a/b", "success"),
            delete("/a", "success"),
        ]
    );
}
