//! Tests recovery from a failed fsync on a real file system. The page cache then holds data that never reaches the
//! disk. Everything that the restarted server serves must still survive a simulated reboot.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Server, Settings};
use quorate_testkit::progress::Progress;

use super::corruption::names_remedy;
use super::device::Device;

/// Timeout for a reply, and for the server to exit.
const LIMIT: Duration = Duration::from_secs(30);

/// Data size of each znode, large enough that every write allocates new log blocks.
const NODE_LEN: usize = 10_000;

/// Number of znodes created before the disk fails.
const NODES: usize = 5;

/// Fails the disk of a standalone server, restarts the server, and then simulates a reboot.
///
/// # Errors
/// Fails if a znode that the server has served is lost.
pub(super) fn run(progress: &Progress) -> Result<()> {
    let settings = Settings {
        extra: vec!["preAllocSize=16".to_owned()],
        ..Settings::default()
    };
    let mut ensemble = Ensemble::configured(&[Kind::Quorate], &settings)?;
    let server = ensemble.server(1)?;
    let device = Device::mounted_at(&server.data_directory())?;
    let mut client = started(server)?;
    let data = vec![b'x'; NODE_LEN];
    for n in 0..NODES {
        client.create(&format!("/before-{n}"), &data, PERSISTENT)?;
    }
    device.fail(true);
    let answer = client.create("/never-written", &data, PERSISTENT);
    ensure!(answer.is_err(), "acknowledged on a disk that takes nothing");
    let status = server.process()?.wait(LIMIT)?;
    let said = server.process()?.said()?;
    ensure!(!status.success(), "it ended with {status}: {said}");
    ensure!(names_remedy(&said), "it names no remedy: {said}");
    server.kill()?;
    device.fail(false);

    let mut client = match started(server) {
        Ok(client) => client,
        // Some kernels return EIO for reads of the blocks whose write failed. The server cannot tell these from damaged
        // acknowledged data, so it must refuse to start, and the remount that its message recommends must fix the problem.
        Err(error) => {
            let said = server.process()?.said()?;
            let is_named = said.contains("log.1") && said.contains("unmount and mount");
            ensure!(is_named, error);
            server.kill()?;
            device.restart()?;
            started(server).context("after the volume was mounted again")?
        }
    };
    client.create("/after", &data, PERSISTENT)?;
    let promised = nodes(&mut client)?;
    drop(client);
    server.kill()?;
    device.restart()?;
    let mut client = started(server).context("after a restart of the machine")?;
    let found = nodes(&mut client)?;
    ensure!(found == promised, "{promised:?} became {found:?}");
    let is_there = |n| found.contains(&format!("before-{n}"));
    ensure!((0..NODES).all(is_there), "{found:?}");
    drop(client);
    server.kill()?;
    progress.say("an fsync that failed and a restart of the machine");
    Ok(())
}

fn started(server: &mut Server) -> Result<Client> {
    server.start()?;
    server.wait_serving(START_LIMIT)?;
    Ok(Client::connect(server.client_address(), LIMIT)?)
}

fn nodes(client: &mut Client) -> Result<BTreeSet<String>> {
    Ok(client.children("/")?.into_iter().collect())
}
