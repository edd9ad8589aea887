//! The workloads whose instructions are counted. Each has one request in flight, so that the server cannot batch.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_testkit::peers::client::create_op;
use quorate_testkit::peers::{Client, four_letter, wait_for};
use zk_wire::client::multi::{MultiOp, MultiResult};

use crate::tree;

/// Number of nodes in the tree, unless the workload measures startup.
const NODES: u64 = 4_000;

/// The data of a node.
pub(super) const DATA: [u8; 100] = [b'y'; 100];

/// Size of a large value, in bytes.
const LARGE_LEN: usize = 100_000;

/// Number of sessions that watch the same node.
const WATCHERS: u64 = 50;

/// The session timeout, which also limits the wait for each reply.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A kind of work, and the amount of it that is counted.
#[derive(Debug)]
pub(super) struct Workload {
    /// The key in the budget file.
    pub(super) name: &'static str,
    /// N, the units of work in the shorter run. Large enough that timers and startup are noise of under a percent.
    pub(super) units: u64,
    work: Work,
}

#[derive(Debug)]
enum Work {
    /// A unit is one call, which gets a different path of an existing node each time.
    Request(fn(&mut Client, &str) -> Result<()>),
    /// A unit is one watch that is set and then triggered.
    FanOut,
    /// A unit is one node in the snapshot.
    Startup,
}

pub(super) const WORKLOADS: [Workload; 8] = [
    request("setData", 2_000, set),
    request("setData of 100 kB", 200, |client, path| {
        client.set(path, &vec![b'y'; LARGE_LEN])?;
        Ok(())
    }),
    request("create", 2_000, |client, path| {
        client.create(&format!("{path}-new"), &DATA, 0)?;
        Ok(())
    }),
    request("multi of five operations", 1_000, multi),
    request("getData", 2_000, |client, path| get(client, path, false)),
    request("getData with a watch", 2_000, |client, path| {
        get(client, path, true)
    }),
    Workload {
        name: "watch fan-out, per watcher",
        units: 40 * WATCHERS,
        work: Work::FanOut,
    },
    Workload {
        name: "startup, per node",
        units: 50_000,
        work: Work::Startup,
    },
];

const fn request(
    name: &'static str,
    units: u64,
    call: fn(&mut Client, &str) -> Result<()>,
) -> Workload {
    Workload {
        name,
        units,
        work: Work::Request(call),
    }
}

impl Workload {
    /// Number of nodes with which the server starts for a run of `units`.
    pub(super) fn nodes(&self, units: u64) -> u64 {
        match self.work {
            Work::Startup => units,
            Work::Request(_) | Work::FanOut => NODES,
        }
    }

    /// Sends `units` of work to the server at `address`.
    pub(super) fn run(&self, address: SocketAddr, units: u64) -> Result<()> {
        let mut client = Client::connect(address, TIMEOUT)?;
        match self.work {
            Work::Request(call) => {
                (1..=units).try_for_each(|nth| call(&mut client, &tree::last_path(nth)?))
            }
            Work::FanOut => fan_out(&mut client, address, units / WATCHERS),
            Work::Startup => get(&mut client, &tree::last_path(units)?, false),
        }?;
        client.close()?;
        // Otherwise a race with the server's shutdown would decide whether the removal of watches is counted.
        wait_for("the removal of all watches", TIMEOUT, || {
            let summary = four_letter::ask(address, "wchs")?;
            ensure!(summary.contains("Total watches:0"), "{summary}");
            Ok(())
        })
    }
}

fn set(client: &mut Client, path: &str) -> Result<()> {
    client.set(path, &DATA)?;
    Ok(())
}

fn get(client: &mut Client, path: &str, watch: bool) -> Result<()> {
    client.get(path, watch)?;
    Ok(())
}

fn multi(client: &mut Client, path: &str) -> Result<()> {
    let check = MultiOp::Check {
        path: path.to_owned(),
        version: 0,
    };
    let set = MultiOp::SetData {
        path: path.to_owned(),
        data: Some(DATA.to_vec().into()),
        version: 0,
    };
    let creates = ["a", "b", "c"].map(|name| create_op(&format!("{path}/{name}"), &DATA));
    let results = client.multi([check, set].into_iter().chain(creates).collect())?;
    let failed = |result| matches!(result, &MultiResult::Error(_));
    ensure!(!results.iter().any(failed), "a multi failed: {results:?}");
    Ok(())
}

fn fan_out(writer: &mut Client, address: SocketAddr, changes: u64) -> Result<()> {
    let path = tree::last_path(NODES)?;
    let watchers = (0..WATCHERS).map(|_| Client::connect(address, TIMEOUT));
    let mut watchers = watchers.collect::<Result<Vec<_>, _>>()?;
    for change in 0..changes {
        for watcher in &mut watchers {
            get(watcher, &path, true)?;
            // The notification of the previous change precedes the reply.
            ensure!(
                change == 0 || watcher.event()?.is_some(),
                "a watcher was not notified"
            );
        }
        set(writer, &path)?;
    }
    Ok(watchers.into_iter().try_for_each(Client::close)?)
}
