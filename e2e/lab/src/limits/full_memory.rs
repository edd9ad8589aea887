//! Fills the memory of three cgroup-limited servers, in each way that a client can. No server may be OOM-killed, even if it
//! restarts, synchronizes or becomes the leader while its memory is full.

use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::client::NO_NODE;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, wait_for};
use quorate_testkit::progress::Progress;
use zk_wire::client::Request;

use super::cgroup::Cgroup;
use crate::fill::{Fill, Shape, TIMEOUT, check_running, check_usable};

/// `OPERATIONTIMEOUT`, the error for a watch that exceeds the memory limit of watches.
const WATCH_REFUSED: i32 = -7;

/// The flags of a persistent, sequential node.
const SEQUENTIAL: i32 = 2;

/// An ensemble with a cgroup for each server.
struct LimitedEnsemble {
    // Dropped first, because only an empty cgroup can be removed.
    ensemble: Ensemble,
    groups: Vec<Cgroup>,
}

/// Runs the test with `memory` bytes for each server. At least `nodes_min` znodes of each shape must fit.
///
/// # Errors
/// Fails if a server exits, rejects a request that does not add data, or cgroups are not available.
pub fn run(progress: &Progress, memory: u64, nodes_min: usize) -> Result<()> {
    // Take snapshots often, so that a snapshot is in progress while the test overwrites the znodes' values.
    let snapshots = format!("snapSizeLimitInKb={}", memory / 4 / 1024);
    let extra = [
        &snapshots,
        "autopurge.purgeInterval=1",
        "maxSessionTimeout=120000",
        "initLimit=120",
        "syncLimit=60",
    ];
    let settings = Settings {
        extra: extra.map(str::to_owned).into(),
        ..Settings::default()
    };
    let group =
        |id| Cgroup::with_memory(&format!("quorate-full-{}-{id}", std::process::id()), memory);
    let mut servers = LimitedEnsemble {
        ensemble: Ensemble::configured(&[Kind::Quorate; 3], &settings)?,
        groups: (1..=3).map(group).collect::<Result<_>>()?,
    };
    let outcome = servers.exercise(progress, memory, nodes_min);
    if outcome.is_err() {
        for server in &servers.ensemble.servers {
            progress.say(format!(
                "server {}: {}",
                server.id,
                quorate_testkit::shell::log_tail(&server.log_path())
            ));
        }
    }
    check_running(&mut servers.ensemble).and(outcome)
}

impl LimitedEnsemble {
    fn exercise(&mut self, progress: &Progress, memory: u64, nodes_min: usize) -> Result<()> {
        self.start()?;
        for shape in Shape::ALL {
            let fill = Fill::until_refused(self.leader()?, shape)?;
            self.check(progress, &format!("{} nodes of {shape:?}", fill.nodes()))?;
            ensure!(fill.nodes() >= nodes_min, "the refusal came too early");
            fill.delete(self.leader()?)?;
        }
        let fill = Fill::until_refused(self.leader()?, Shape::Data)?;
        let watchers = self
            .ensemble
            .addresses()
            .into_iter()
            .map(fill_watches)
            .collect::<Result<Vec<_>>>()?;
        fill.rewrite(self.leader()?, 2)?;
        self.check(progress, "watches and rewrites")?;
        drop(watchers);
        self.replace_servers(progress, &fill)?;
        fill.fragment(self.leader()?)?;
        self.check(progress, "fragmentation")?;

        let mut client = Client::connect(self.leader()?, TIMEOUT)?;
        let mut grow = || client.create("/more-", &vec![0; 1_000_000], SEQUENTIAL);
        ensure!(
            (0..memory >> 22).any(|_| grow().is_err()),
            "the new leader has no limit"
        );
        self.groups
            .iter()
            .try_for_each(|group| group.limit_memory(2 * memory))?;
        wait_for("a write under the raised limit", TIMEOUT, || Ok(grow()?))?;
        fill.delete(self.leader()?)
    }

    /// Restarts a follower three times (up to date, lagging, and with an empty disk), and then the leader.
    fn replace_servers(&mut self, progress: &Progress, fill: &Fill) -> Result<()> {
        let follower = self.ensemble.leader()? % 3 + 1;
        self.ensemble.server(follower)?.kill()?;
        self.check(progress, "restart")?;

        self.ensemble.server(follower)?.kill()?;
        fill.rewrite(self.leader()?, 1)?;
        self.check(progress, "stale follower")?;

        self.ensemble.server(follower)?.kill()?;
        self.ensemble.server(follower)?.empty()?;
        self.ensemble.configure()?;
        self.check(progress, "empty follower")?;

        let leader = self.ensemble.leader()?;
        self.ensemble.server(leader)?.kill()?;
        self.leader()?;
        self.check(progress, "leader change")
    }

    /// Starts the stopped servers, and waits until all serve.
    fn start(&mut self) -> Result<()> {
        for (server, group) in self.ensemble.servers.iter_mut().zip(&self.groups) {
            if !server.is_started() {
                group.within(|| server.start())?;
            }
        }
        self.ensemble.wait_serving()
    }

    fn leader(&mut self) -> Result<SocketAddr> {
        let id = self.ensemble.leader()?;
        Ok(self.ensemble.server(id)?.client_address())
    }

    /// Starts the stopped servers, and checks that each serves a new client. `step` names the test step in messages.
    fn check(&mut self, progress: &Progress, step: &str) -> Result<()> {
        self.start().context(step.to_owned())?;
        let mut peaks = Vec::new();
        for server in &mut self.ensemble.servers {
            check_usable(server.client_address()).context(step.to_owned())?;
            peaks.push(server.process()?.memory()?.peak >> 20);
        }
        progress.say(format!("{step}: peaks of {peaks:?} MiB"));
        Ok(())
    }
}

/// Sets watches until the server refuses one, and returns the client whose session holds them.
fn fill_watches(address: SocketAddr) -> Result<Client> {
    let mut client = Client::connect(address, TIMEOUT)?;
    for n in 0..100_000 {
        let path = format!("/{n}{}", "w".repeat(30_000));
        match client
            .call(&Request::Exists { path, watch: true })
            .map_err(|e| e.code())
        {
            Err(Some(NO_NODE)) => {}
            Err(Some(WATCH_REFUSED)) => return Ok(client),
            other => bail!("a watch got {other:?}"),
        }
    }
    bail!("no watch was refused")
}
