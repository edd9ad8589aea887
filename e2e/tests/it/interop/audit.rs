//! Tests that the same requests produce the same audit log lines on Apache and Quorate.

use std::fs;

use anyhow::{Result, ensure};
use bytes::Bytes;
use quorate_testkit::peers::client::flags::{EPHEMERAL, PERSISTENT};
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, wait_for};
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::{MultiOp, Request};
use zk_wire::{Acl, Id};

use super::{LIMIT, SEQUENTIAL};

/// Apache's audit operation name for the deletion of an ephemeral znode when its session ends.
const EPHEMERAL_GONE: &str = "ephemeralZNodeDeletionOnSessionCloseOrExpire";

fn create(path: &str, flags: i32, acl: Acl) -> CreateRequest {
    CreateRequest {
        path: path.to_owned(),
        data: Some(Bytes::from_static(b"x")),
        acl: Some(vec![acl]),
        flags,
        ttl_ms: NO_TTL,
    }
}

fn create_op(path: &str, flags: i32) -> MultiOp {
    MultiOp::Create {
        create: create(path, flags, Acl::world(31)),
        op: CreateOp::Create,
    }
}

fn delete_op(path: &str) -> MultiOp {
    MultiOp::Delete {
        path: path.to_owned(),
        version: -1,
    }
}

/// Sends the writes to be audited: first successful ones, then ones that fail because of an ACL or the state of the tree.
fn ask(client: &mut Client) -> Result<()> {
    client.create("/a", b"", PERSISTENT)?;
    client.create("/a/n-", b"", SEQUENTIAL)?;
    client.create("/a/e1", b"", EPHEMERAL)?;
    client.create("/a/e2", b"", EPHEMERAL)?;
    client.create("/gone", b"", PERSISTENT)?;
    client.set("/a", b"data")?;
    client.delete("/gone")?;
    let digest = Id::new("digest", "alice:hash");
    let acl = [
        Acl {
            perms: 3,
            id: digest,
        },
        Acl::world(31),
    ];
    client.call(&Request::SetAcl {
        path: "/a".to_owned(),
        acl: Some(acl.to_vec()),
        version: -1,
    })?;
    let for_nobody = create(
        "/closed",
        0,
        Acl {
            perms: 1,
            id: Id::new("world", "anyone"),
        },
    );
    let op = CreateOp::Create2;
    client.call(&Request::Create {
        create: for_nobody,
        op,
    })?;
    let container = create("/c", 4, Acl::world(31));
    let op = CreateOp::Container;
    client.call(&Request::Create {
        create: container,
        op,
    })?;
    client.multi(vec![
        create_op("/m", 0),
        create_op("/m/n-", 2),
        MultiOp::Check {
            path: "/m".to_owned(),
            version: -1,
        },
        MultiOp::SetData {
            path: "/m".to_owned(),
            data: None,
            version: -1,
        },
        delete_op("/c"),
    ])?;
    client.multi(vec![create_op("/never", 0), delete_op("/nosuch")])?;
    for refused in [
        client.create("/a", b"", PERSISTENT).map(drop),
        client.create("/no/such", b"", PERSISTENT).map(drop),
        client.create("/closed/child", b"", PERSISTENT).map(drop),
        client.set("/closed", b"").map(drop),
        client.delete("/nosuch"),
        client.delete("/a"),
    ] {
        ensure!(refused.is_err(), "something came about that may not");
    }
    Ok(())
}

/// Sends the test requests to a new server of the implementation `kind`, stops it, and returns its normalized audit lines.
fn lines(kind: Kind) -> Result<Vec<String>> {
    let settings = Settings {
        extra: vec!["audit.enable=true".to_owned()],
        in_memory: true,
        ..Settings::default()
    };
    let mut ensemble = Ensemble::start(kind, 1, &settings)?;
    let server = ensemble.server(1)?;
    let mut client = Client::connect(server.client_address(), LIMIT)?;
    let auth = Request::Auth {
        scheme: Some("digest".to_owned()),
        auth: Some(Bytes::from_static(b"alice:secret")),
    };
    client.create("/first", b"", PERSISTENT)?;
    client.call(&auth)?;
    ask(&mut client)?;
    client.get("/a", false)?;
    client.close()?;
    let log = server.log_path();
    let all = || fs::read_to_string(&log);
    wait_for("the end of the ephemerals", LIMIT, || {
        let reported = all()?.matches(EPHEMERAL_GONE).count();
        ensure!(reported == 2, "{reported} are reported");
        Ok(())
    })?;
    server.terminate()?;
    let text = fs::read_to_string(&log)?;
    let marks = ["Slf4jAuditLogger] - ", " audit: "];
    let reported = text.lines().filter_map(|line| {
        let level = ["ERROR", "INFO"]
            .into_iter()
            .find(|level| line.contains(level));
        let mark = marks.iter().find_map(|mark| line.split_once(mark))?;
        Some(format!("{} {}", level.unwrap_or_default(), plain(mark.1)))
    });
    let mut reported: Vec<String> = reported.collect();
    // Sort the deletions of the ephemeral znodes, because their order is not defined.
    let is_end = |line: &String| line.contains(EPHEMERAL_GONE);
    let first = reported.iter().position(is_end).unwrap_or(0);
    let last = reported.iter().rposition(is_end).map_or(0, |at| at + 1);
    if let Some(ends) = reported.get_mut(first..last) {
        ends.sort();
    }
    Ok(reported)
}

/// Normalizes an audit line: masks the session id, and sorts the user names.
fn plain(line: &str) -> String {
    let fields = line.split('\t').map(|field| match field.split_once('=') {
        Some(("session", _)) => "session=*".to_owned(),
        Some(("user", names)) => {
            let mut names: Vec<&str> = names.split(',').collect();
            names.sort_unstable();
            format!("user={}", names.join(","))
        }
        _ => field.to_owned(),
    });
    fields.collect::<Vec<String>>().join("\t")
}

#[test]
fn audit_lines_match_apache_except_for_added_authenticate_line() -> Result<()> {
    let theirs = lines(Kind::Apache)?;
    let ours = lines(Kind::Quorate)?;
    let (logins, ours): (Vec<String>, Vec<String>) = ours
        .into_iter()
        .partition(|line| line.contains("operation=authenticate"));
    let login = "INFO session=*\tuser=alice\tip=127.0.0.1\toperation=authenticate\tscheme=digest\tresult=success";
    ensure!(logins == [login], "{logins:?}");
    ensure!(theirs.len() > 20, "{theirs:#?}");
    ensure!(ours == theirs, "ours: {ours:#?}\ntheirs: {theirs:#?}");
    Ok(())
}
