//! Tests Solr with two nodes, which use ZooKeeper to store collection configuration and state, and to elect shard
//! leaders.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::applications::jars;
use quorate_testkit::applications::solr::Node;
use quorate_testkit::peers::{Kind, wait_for};
use quorate_testkit::progress::Progress;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::checks::{self, Check, Program};
use super::result::TestResults;
use super::servers::{Servers, ensure_complete};

/// Solr's chroot path in ZooKeeper.
const ROOT: &str = "/solr";

/// Timeout for the replicas of a collection to become active.
const ACTIVE_LIMIT: Duration = Duration::from_secs(120);

const CHECKS: [Check<Solr>; 6] = [
    ("1 two nodes start on three servers", Solr::start),
    (
        "2 makes a collection with two replicas, and each node reads what the other wrote",
        |solr| solr.make_and_fill("first"),
    ),
    (
        "3 has every acknowledged document after kill -9 of the servers' leader",
        |solr| {
            let [first, second] = &solr.nodes;
            let write = |number| {
                let node = if number % 2 == 0 { first } else { second };
                node.add("first", number)
            };
            solr.acknowledged = solr.servers.write_while_leader_is_killed(write)?;
            solr.ensure_complete()
        },
    ),
    (
        "4 makes another collection while a server is missing",
        |solr| solr.make_and_fill("second"),
    ),
    ("5 goes on when the killed server is back", |solr| {
        solr.servers.start_killed()?;
        solr.make_and_fill("third")
    }),
    (
        "6 stops, starts again and still has its collections and documents",
        |solr| {
            solr.stop()?;
            solr.start()?;
            solr.ensure_complete()?;
            solr.fill("second")
        },
    ),
];

/// The nodes and what they use.
#[derive(Debug)]
struct Solr {
    nodes: [Node; 2],
    servers: Servers,
    jars: PathBuf,
    directory: TempDir,
    acknowledged: BTreeSet<u32>,
}

/// Runs the checks.
///
/// # Errors
/// When Java, Maven or the packages are not to be had, or the servers do not start.
pub fn run(progress: &Progress, kind: Kind) -> Result<TestResults> {
    let jars = jars(progress, "solr")?;
    let servers = Servers::start(kind)?;
    servers.create_root(ROOT)?;
    let solr = Solr {
        nodes: [Node::new()?, Node::new()?],
        servers,
        jars,
        directory: tempfile::Builder::new().prefix("solr-").tempdir()?,
        acknowledged: BTreeSet::new(),
    };
    Ok(checks::run(progress, kind, solr, &CHECKS))
}

impl Program for Solr {
    const NAME: &'static str = "Solr";

    fn keep(self) -> [PathBuf; 2] {
        self.servers.keep(self.directory)
    }
}

impl Solr {
    fn start(&mut self) -> Result<()> {
        let servers = self.servers.connect_string() + ROOT;
        for node in &mut self.nodes {
            let home = self.directory.path().join(node.port.to_string());
            node.start(&self.jars, &home, &servers)?;
        }
        for node in &mut self.nodes {
            node.wait_ready()?;
        }
        Ok(())
    }

    fn stop(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::stop)
    }

    fn make_and_fill(&self, collection: &str) -> Result<()> {
        let [node, _] = &self.nodes;
        node.get(&format!(
            "admin/collections?action=CREATE&name={collection}&numShards=1&replicationFactor=2"
        ))?;
        self.fill(collection)
    }

    /// Writes to each node, and reads it from the replica of the other.
    fn fill(&self, collection: &str) -> Result<()> {
        let [first, second] = &self.nodes;
        for (writer, reader) in [(first, second), (second, first)] {
            self.wait_active(collection)?;
            let next = writer
                .numbers(collection)?
                .last()
                .map_or(0, |last| last + 1);
            writer.add(collection, next)?;
            let found = reader.numbers(collection)?;
            ensure!(
                found.contains(&next),
                "the replica at port {} does not have document {next} of {collection}",
                reader.port
            );
        }
        Ok(())
    }

    fn ensure_complete(&self) -> Result<()> {
        self.wait_active("first")?;
        for node in &self.nodes {
            ensure_complete(&self.acknowledged, &node.numbers("first")?)
                .with_context(|| format!("the replica at port {}", node.port))?;
        }
        Ok(())
    }

    /// Waits until both replicas of a collection are synchronized.
    fn wait_active(&self, collection: &str) -> Result<()> {
        let [node, _] = &self.nodes;
        let path = format!("admin/collections?action=CLUSTERSTATUS&collection={collection}");
        wait_for("active replicas", ACTIVE_LIMIT, || {
            let status = node.get(&path).map_err(|error| format!("{error:#}"))?;
            let active = active_replicas(&status, collection);
            let all = active == Some(self.nodes.len());
            all.then_some(()).ok_or_else(|| status.to_string())
        })
    }
}

/// How many replicas of a collection with one shard are active, on nodes that live.
fn active_replicas(status: &Value, collection: &str) -> Option<usize> {
    let cluster = status.get("cluster")?;
    let live = cluster.get("live_nodes")?.as_array()?;
    let path = format!("/collections/{collection}/shards/shard1/replicas");
    let replicas = cluster.pointer(&path)?.as_object()?;
    let is_active = |replica: &&Value| {
        let node = replica.get("node_name");
        replica.get("state") == Some(&json!("active")) && node.is_some_and(|n| live.contains(n))
    };
    Some(replicas.values().filter(is_active).count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn active_replica_count_excludes_replicas_on_dead_solr_nodes() {
        let replicas = json!({
            "a": { "state": "active", "node_name": "one" },
            "b": { "state": "recovering", "node_name": "one" },
            "c": { "state": "active", "node_name": "gone" },
        });
        let status = json!({ "cluster": {
            "live_nodes": ["one"],
            "collections": { "first": { "shards": { "shard1": { "replicas": replicas } } } },
        } });
        assert_eq!(active_replicas(&status, "first"), Some(1));
        assert_eq!(active_replicas(&status, "second"), None);
    }
}
