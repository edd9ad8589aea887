//! Tests the per-namespace accounting of read and written bytes.

use bytes::Bytes;
use zk_wire::client::{ReadOp, Request};

use crate::cluster::Cluster;
use crate::helpers::{THREE, create, exists};

/// Takes the traffic events since the last call, and returns them sorted.
fn said(c: &mut Cluster) -> Vec<String> {
    let mut all = std::mem::take(&mut c.traffic);
    all.sort();
    all
}

#[test]
fn write_traffic_is_counted_on_all_servers_and_read_traffic_only_locally() {
    let mut c = Cluster::new(THREE);
    for sid in [1, 2, 3] {
        c.start(sid);
    }
    c.run(3000);
    let (client, _) = c.connect(1, None);
    c.traffic.clear();
    let set = |path: &str, data: &'static [u8]| Request::SetData {
        path: path.into(),
        data: Some(Bytes::from_static(data)),
        version: -1,
    };
    c.send(1, client, 1, create("/ab", 0));
    c.send(1, client, 2, create("/ab/child", 0));
    assert_eq!(
        said(&mut c),
        [
            "1 writes ab 3",
            "1 writes ab 9",
            "2 writes ab 3",
            "2 writes ab 9",
            "3 writes ab 3",
            "3 writes ab 9"
        ]
    );
    c.send(1, client, 3, set("/ab/child", b"12345"));
    c.send(1, client, 4, set("/none", b"12345"));
    let set = ["1 writes ab 14", "2 writes ab 14", "3 writes ab 14"];
    assert_eq!(said(&mut c), set);
    let get = |path: &str| Request::GetData {
        path: path.into(),
        watch: false,
    };
    let list = |path: &str| Request::GetChildren {
        path: path.into(),
        watch: false,
    };
    for (xid, request) in (5..).zip([
        get("/ab/child"),
        list("/ab"),
        exists("/ab", false),
        exists("/none", false),
        get("/none"),
        list("/"),
    ]) {
        c.send(1, client, xid, request);
    }
    let read = ["1 reads ab 71", "1 reads ab 76", "1 reads ab 82"];
    assert_eq!(said(&mut c), read);
    let at_once = ["/ab/child", "/none"].map(|path| ReadOp::GetData { path: path.into() });
    let listed = ReadOp::GetChildren { path: "/ab".into() };
    let all = [&at_once[..], &[listed]].concat();
    c.send(1, client, 19, Request::MultiRead(all));
    assert_eq!(said(&mut c), read[1..], "as if they were asked for alone");
    let mut delete = |xid, path: &str| {
        let (path, version) = (path.to_owned(), -1);
        c.send(1, client, xid, Request::Delete { path, version });
        said(&mut c)
    };
    assert_eq!(delete(20, "/ab"), [] as [&str; 0]);
    let of_all = |what: &str| [1, 2, 3].map(|sid| format!("{sid} {what}"));
    assert_eq!(delete(21, "/ab/child"), of_all("writes ab 9"));
    let mut gone = [of_all("loses ab"), of_all("writes ab 3")].concat();
    gone.sort();
    assert_eq!(delete(22, "/ab"), gone);
}

#[test]
fn log_replay_is_not_counted_as_traffic() {
    let mut c = Cluster::new("server.1=a:2888:3888");
    c.start(1);
    c.run(3000);
    let (client, _) = c.connect(1, None);
    c.send(1, client, 1, create("/a", 0));
    assert!(!said(&mut c).is_empty());
    c.kill(1);
    c.start(1);
    c.run(3000);
    assert_eq!(said(&mut c), [] as [&str; 0]);
}
