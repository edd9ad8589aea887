//! The long backup checks. A large tree is backed up under load and restored after all volumes are lost. A restore must
//! be exact, and must reject a corrupt backup.

use std::fs;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::client::{create_op, flags};
use quorate_testkit::peers::wait_for;
use serde_json::{Value, json};
use zk_wire::client::{MultiResult, Request};

use super::backups::{
    CLAIM, UPLOADED_LIMIT, begin, delete, in_s3, on_volume, with_name, with_volume,
};
use super::broken_pods::{ExpectedCondition, wait_reported};
use super::faults::check_writes;
use super::plugin::plugin;
use super::validation::set;
use super::{CLIENT_PORT, CheckContext, READY_LIMIT};
use crate::connect;
use crate::library_clients::LibraryClients;
use crate::load::Load;
use crate::s3::{S3, StoreFault};
use crate::small_disk::volume_of;
use crate::zke::Zke;

/// Number of parent znodes in the large tree, and of children under each parent.
const FAN_OUT: usize = 1000;

/// Maximum allowed time without an acknowledged write during a backup.
const GAP_LIMIT: Duration = Duration::from_secs(2);

/// The recovery point objective: writes younger than this may be missing from a backup.
const AT_RISK: Duration = Duration::from_secs(60);

/// Timeout for the large tree to be uploaded and verified, or restored on all voters.
const LARGE_LIMIT: Duration = Duration::from_secs(600);

pub(super) fn large_tree_in_s3(context: &CheckContext<'_>) -> Result<String> {
    let mut store = S3::start(context.layout.node(1)?.address().parse()?)?;
    let place = in_s3(context, "large", &store)?;
    large_tree(context, &place, Some(&mut store))
}

pub(super) fn large_tree_on_a_volume(context: &CheckContext<'_>) -> Result<String> {
    with_volume(context, || large_tree(context, &on_volume("large"), None))
}

fn large_tree(
    context: &CheckContext<'_>,
    place: &Value,
    mut store: Option<&mut S3>,
) -> Result<String> {
    let zke = Zke {
        name: "large",
        ..context.zke.clone()
    };
    let mut manifest = with_name(&zke, 3)?;
    zke.kubectl.apply(zke.namespace, &manifest)?;
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let address = lasting_address(&zke)?;
    fill(address)?;
    let locks = LibraryClients::start(context.progress, address)?;
    let load = Load::start(address, "/load", 2)?;

    let began = Instant::now();
    set(&mut manifest, "/spec/backup", place.clone())?;
    zke.kubectl.apply(zke.namespace, &manifest)?;
    wait_proven(&zke, LARGE_LIMIT)?;
    let proven = began.elapsed();
    let safe = load.acknowledged_so_far();
    thread::sleep(AT_RISK);
    let gap = load.longest_gap_since(began);
    ensure!(gap < GAP_LIMIT, "no write for {gap:?}");

    // Make the store unreachable first. On a graceful shutdown the backup agent would upload its last writes, unlike in a
    // disaster.
    store
        .iter_mut()
        .try_for_each(|store| store.fail(StoreFault::Away))?;
    let written = load.finish()?;
    delete(&zke)?;
    store
        .iter_mut()
        .try_for_each(|store| store.repair(StoreFault::Away))?;
    let began = Instant::now();
    begin(&zke, 3, place)?;
    zke.wait_ready(context.progress, LARGE_LIMIT)?;
    let restored = began.elapsed();

    let clients = locks.finish_in_new_sessions()?;
    let mut client = connect::client(address)?;
    ensure!(!safe.is_empty(), "nothing was written");
    check_writes(&mut client, &safe)?;
    let missing = written
        .len()
        .saturating_sub(usize::try_from(client.get("/load", false)?.1.num_children)?);
    let path = "/large".to_owned();
    let nodes = client
        .call(&Request::GetAllChildrenNumber { path })?
        .i32()?;
    ensure!(
        usize::try_from(nodes)? == FAN_OUT * (FAN_OUT + 1),
        "{nodes} nodes"
    );
    client.close()?;
    delete(&zke)?;
    zke.kubectl.run(&[
        "delete",
        "service",
        "large-address",
        "--namespace",
        zke.namespace,
    ])?;
    Ok(format!(
        "{nodes} nodes proven after {:.0} s, writes at most {} ms apart; restored in {:.0} s without the last \
         {missing} of {} writes; {clients}",
        proven.as_secs_f32(),
        gap.as_millis(),
        restored.as_secs_f32(),
        written.len()
    ))
}

/// Creates a Service that survives the ensemble's deletion, and returns its address. It stands in for the stable DNS name that
/// clients in pods would use.
fn lasting_address(zke: &Zke<'_>) -> Result<SocketAddr> {
    let name = format!("{}-address", zke.name);
    let of_clients = zke
        .kubectl
        .get(zke.namespace, &["service", &format!("{}-client", zke.name)])?;
    let service = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": { "name": name },
        "spec": { "selector": of_clients.pointer("/spec/selector"), "ports": [{ "port": CLIENT_PORT }] },
    });
    zke.kubectl.apply(zke.namespace, &service)?;
    connect::service(zke.kubectl, zke.namespace, &name, CLIENT_PORT)
}

fn fill(address: SocketAddr) -> Result<()> {
    let create = |path: String| create_op(&path, &[b'x'; 100]);
    let mut client = connect::client(address)?;
    client.create("/large", b"", flags::PERSISTENT)?;
    for parent in (0..FAN_OUT).map(|number| format!("/large/{number}")) {
        let children = (0..FAN_OUT).map(|number| format!("{parent}/{number}"));
        let paths = std::iter::once(parent.clone()).chain(children);
        let results = client.multi(paths.map(create).collect())?;
        let failed = results
            .iter()
            .any(|result| matches!(result, MultiResult::Error(_)));
        ensure!(!failed, "cannot create {parent}");
    }
    Ok(client.close()?)
}

/// Waits until `status.backup.provenAt` shows that the backup has been read back and verified.
pub(super) fn wait_proven(zke: &Zke<'_>, limit: Duration) -> Result<()> {
    wait_for("a proven backup", limit, || {
        thread::sleep(Duration::from_secs(1));
        let object = zke.get()?;
        let proven = object.pointer("/status/backup/provenAt").map(drop);
        proven.with_context(|| format!("{:?}", object.pointer("/status/backup")))
    })
}

/// Checks point-in-time restores to a zxid and to a timestamp, and that a backup with a corrupt or missing log is refused.
pub(super) fn restore_is_exact_or_refused(context: &CheckContext<'_>) -> Result<String> {
    with_volume(context, || {
        let zke = Zke {
            name: "exact",
            ..context.zke.clone()
        };
        let place = on_volume("exact");
        let mut manifest = with_name(&zke, 3)?;
        set(&mut manifest, "/spec/backup", place.clone())?;
        zke.kubectl.apply(zke.namespace, &manifest)?;
        zke.wait_ready(context.progress, READY_LIMIT)?;
        wait_proven(&zke, UPLOADED_LIMIT)?;
        let mut client = connect::client(zke.client_address()?)?;
        client.create("/counter", b"", flags::PERSISTENT)?;
        let mut stats = Vec::new();
        for _ in 0..100 {
            // Give each write a distinct `mtime`, so that a timestamp identifies one write.
            thread::sleep(Duration::from_millis(2));
            stats.push(client.set("/counter", b"")?);
        }
        client.close()?;
        plugin(context, &["backup", zke.name])?;
        delete(&zke)?;

        let (early, late) = stats.get(40).zip(stats.get(70)).context("too few writes")?;
        let time = jiff::Timestamp::from_millisecond(late.mtime)?.to_string();
        for (field, point, expected) in [
            ("/zxid", format!("{:#x}", early.mzxid), early),
            ("/at", time, late),
        ] {
            let mut from = place.clone();
            set(&mut from, field, json!(point))?;
            begin(&zke, 1, &from)?;
            zke.wait_ready(context.progress, READY_LIMIT)?;
            let (_, found) = connect::client(zke.client_address()?)?.get("/counter", false)?;
            ensure!(
                found == *expected,
                "at {point}: {found:?}, not {expected:?}"
            );
            delete(&zke)?;
        }
        Ok(format!(
            "exact at a zxid and at a time\n      {}",
            refuses_damage(context, &zke, &place)?
        ))
    })
}

fn refuses_damage(context: &CheckContext<'_>, zke: &Zke<'_>, place: &Value) -> Result<String> {
    let directory = volume_of(context.layout, zke, CLAIM)?.join("exact/version-2");
    let mut logs = Vec::new();
    for entry in fs::read_dir(&directory)? {
        logs.push(entry?.file_name().to_string_lossy().into_owned());
    }
    let name = logs
        .into_iter()
        .filter(|name| name.starts_with("log."))
        .max();
    let name = name.context("the backup has no log")?;
    let file = directory.join(&name);
    let refused = || {
        let said = ExpectedCondition {
            kind: "Degraded",
            reason: "RestoreFailed",
            words: &[],
        };
        begin(zke, 1, place)?;
        let said = wait_reported(zke, &said, READY_LIMIT, Instant::now())?;
        ensure!(said.contains(&name), "{name} is not named: {said}");
        delete(zke).map(|()| said)
    };
    let mut bytes = fs::read(&file)?;
    let middle = bytes.len() / 2;
    *bytes.get_mut(middle).context("an empty log")? ^= 1;
    fs::write(&file, bytes)?;
    let damaged = refused()?;
    fs::remove_file(&file)?;
    Ok(format!("{damaged}\n      {}", refused()?))
}
