//! Deletes a large subtree and restores it from a backup while other clients keep writing.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use quorate_testkit::peers::client::{create_op, flags};
use quorate_testkit::peers::{tree, wait_for};
use zk_wire::client::{MultiOp, MultiResult};

use super::backups::{UPLOADED_LIMIT, delete, on_volume, with_name, with_volume};
use super::plugin::{plugin, refused};
use super::validation::set;
use super::{CheckContext, READY_LIMIT};
use crate::connect;
use crate::library_clients::LibraryClients;
use crate::load::Load;
use crate::zke::Zke;

const NODES: usize = 100_000;

/// Number of operations per `multi` request.
const AT_ONCE: usize = 1000;

/// The create flag of a persistent sequential znode.
const SEQUENTIAL: i32 = 2;

/// Maximum allowed time without an acknowledged write for the other clients.
const GAP_LIMIT: Duration = Duration::from_secs(5);

pub(super) fn comes_back(context: &CheckContext<'_>) -> Result<String> {
    on_an_ensemble(context, |service| lose_and_restore(context, service))
}

pub(super) fn comes_back_beside_locks(context: &CheckContext<'_>) -> Result<String> {
    on_an_ensemble(context, |service| {
        let locks = LibraryClients::start(context.progress, service)?;
        let restored = lose_and_restore(context, service)?;
        Ok(format!("{restored}; {}", locks.finish()?))
    })
}

fn on_an_ensemble(
    context: &CheckContext<'_>,
    work: impl FnOnce(SocketAddr) -> Result<String>,
) -> Result<String> {
    with_volume(context, || {
        let zke = Zke {
            name: "shop",
            ..context.zke.clone()
        };
        let mut manifest = with_name(&zke, 3)?;
        set(&mut manifest, "/spec/backup", on_volume("shop"))?;
        zke.kubectl.apply(zke.namespace, &manifest)?;
        zke.wait_ready(context.progress, READY_LIMIT)?;
        wait_for("a backup", UPLOADED_LIMIT, || {
            plugin(context, &["backup", zke.name])
        })?;
        let said = work(zke.client_address()?);
        delete(&zke)?;
        said
    })
}

fn lose_and_restore(context: &CheckContext<'_>, service: SocketAddr) -> Result<String> {
    let at = fill(service)?;
    let before = tree::read(service)?;
    for_all(service, |path| MultiOp::Delete { path, version: -1 })?;
    let mut client = connect::client(service)?;
    for path in ["/orders/queue", "/orders/lock", "/orders"] {
        client.delete(path)?;
    }
    client.close()?;

    let load = Load::start(service, "/beside", 3)?;
    let restore = ["restore", "shop", "/orders", "--at", &at];
    refused(
        context,
        &["restore", "shop", "/typo", "--at", &at],
        "/typo did not exist",
    )?;
    let counts = format!("{} added, 0 changed, 0 removed", NODES + 3);
    let preview = plugin(context, &[&restore[..], &["--dry-run"]].concat())?;
    ensure!(preview.contains(&counts), "{preview}");
    let history = plugin(
        context,
        &[
            "backup",
            "history",
            "shop",
            "/orders",
            "--since",
            "1 hour ago",
        ],
    )?;
    ensure!(history.contains("delete  /orders\n"), "{history}");
    // `--before-delete` must restore the state before the first delete in the subtree, although one session deleted the queue's
    // children and another deleted their parents.
    let undo = plugin(
        context,
        &["restore", "shop", "/orders", "--before-delete", "--dry-run"],
    )?;
    ensure!(undo.contains(&counts), "{undo}");
    let began = Instant::now();
    let done = plugin(context, &[&restore[..], &["--yes"]].concat())?;
    let (took, gap) = (began.elapsed(), load.longest_gap_since(began));
    let written = load.finish()?;
    ensure!(done.contains(&counts), "{done}");
    ensure!(gap < GAP_LIMIT, "no write for {gap:?}");

    let after = tree::read(service)?;
    tree::check_restored(&before, &after, "/orders")?;
    let lost = written.keys().find(|path| !after.contains_key(*path));
    ensure!(lost.is_none(), "{lost:?} is lost");
    let mut client = connect::client(service)?;
    for (path, flags, number) in [
        ("/orders/queue/n-", SEQUENTIAL, NODES),
        ("/orders/lock/n-", flags::EPHEMERAL_SEQUENTIAL, 1),
        ("/orders/lock/n-", flags::EPHEMERAL_SEQUENTIAL, 2),
    ] {
        let created = client.create(path, b"", flags)?;
        ensure!(created == format!("{path}{number:010}"), "{created}");
    }
    client.close()?;
    Ok(format!(
        "{NODES} nodes in {:.1} s; {} writes beside them, at most {} ms apart",
        took.as_secs_f32(),
        written.len(),
        gap.as_millis()
    ))
}

/// Creates a large queue and a released lock below `/orders`. Returns the timestamp of the last write.
fn fill(service: SocketAddr) -> Result<String> {
    let mut client = connect::client(service)?;
    for path in ["/orders", "/orders/queue", "/orders/lock"] {
        client.create(path, b"", flags::PERSISTENT)?;
    }
    client.create("/orders/lock/n-", b"", flags::EPHEMERAL_SEQUENTIAL)?;
    client.close()?;
    for_all(service, |path| create_op(&path, path.as_bytes()))?;
    let mut client = connect::client(service)?;
    let last = client.set("/orders", b"complete")?;
    client.close()?;
    Ok(jiff::Timestamp::from_millisecond(last.mtime)?.to_string())
}

/// Applies `op` to the path of each child of `/orders/queue`, in batched `multi` requests.
fn for_all(service: SocketAddr, op: impl Fn(String) -> MultiOp) -> Result<()> {
    let mut client = connect::client(service)?;
    for first in (0..NODES).step_by(AT_ONCE) {
        let paths = (first..first + AT_ONCE).map(|n| format!("/orders/queue/n-{n:010}"));
        let results = client.multi(paths.map(&op).collect())?;
        let failed = results
            .iter()
            .any(|result| matches!(result, MultiResult::Error(_)));
        ensure!(!failed, "the nodes from {first} on: {results:?}");
    }
    Ok(client.close()?)
}
