//! Interoperability tests of Quorate with third-party clients, and with Apache ZooKeeper's servers, files and tools.

mod admin;
mod audit;
mod backups;
mod cli;
mod clickhouse;
mod clients;
mod files;
mod formation;
mod guide;
mod inspect;
mod kerberos;
mod leader_changes;
mod metrics;
mod migration;
mod mixed;
mod observers;
mod older_releases;
mod peer_tls;
mod reconfig;
mod restores;
mod sessions;
mod stores;
mod takeover;
mod tls;
mod upgrades;

use anyhow::Result;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Ensemble, tree};
use std::net::SocketAddr;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(20);

/// Creates, changes and deletes znodes of various sizes below `root`. There are enough writes to trigger
/// a snapshot at `snapCount=100`.
pub(crate) fn write_some(address: SocketAddr, root: &str) -> Result<()> {
    let mut client = Client::connect(address, LIMIT)?;
    client.create(root, "grüße".as_bytes(), PERSISTENT)?;
    for n in 0..150 {
        let path = client.create(&format!("{root}/n-"), &vec![b'x'; n * 7], SEQUENTIAL)?;
        match n % 5 {
            0 => client.delete(&path)?,
            1 => drop(client.set(&path, b"set")?),
            2 => drop(client.create(&format!("{path}/child"), b"", PERSISTENT)?),
            _ => {}
        }
    }
    client.close()?;
    Ok(())
}

/// The create flag of a persistent sequential znode.
const SEQUENTIAL: i32 = 2;

/// Kills and restarts the leader three times, writes under each new leader, and checks that all trees are equal.
fn cycle_leaders(ensemble: &mut Ensemble, name: &str) -> Result<()> {
    for turn in 0..3 {
        let leader = ensemble.leader()?;
        ensemble.server(leader)?.kill()?;
        let next = ensemble.leader()?;
        let address = ensemble.server(next)?.client_address();
        write_some(address, &format!("/{name}-{turn}"))?;
        ensemble.start_all()?;
        ensemble.wait_serving()?;
    }
    equal_trees(ensemble)?;
    Ok(())
}

/// Reads the tree of every server, checks that the trees are equal, and returns the first.
fn equal_trees(ensemble: &Ensemble) -> Result<tree::Tree> {
    let mut first: Option<tree::Tree> = None;
    for address in ensemble.addresses() {
        let tree = tree::read(address)?;
        match &first {
            Some(first) => tree::check_equal(first, &tree)?,
            None => first = Some(tree),
        }
    }
    Ok(first.unwrap_or_default())
}
