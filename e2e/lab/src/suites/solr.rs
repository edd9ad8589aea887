//! Tests Solr with two nodes, which use ZooKeeper to store collection configuration and state, and to elect shard
//! leaders.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_testkit::applications::jars;
use quorate_testkit::applications::solr::Node;
use quorate_testkit::peers::wait_for;
use quorate_testkit::progress::Progress;
use serde_json::{Value, json};

use super::application::{Application, Tables};
use super::servers::Servers;

/// Solr's chroot path in ZooKeeper.
const ROOT: &str = "/solr";

/// Timeout for the replicas of a collection to become active.
const ACTIVE_LIMIT: Duration = Duration::from_secs(120);

/// Two Solr nodes. Each collection has a replica on both.
#[derive(Debug)]
pub(super) struct Solr {
    nodes: [Node; 2],
    jars: PathBuf,
}

impl Application for Solr {
    const NAME: &'static str = "Solr";

    fn start(&mut self, servers: &Servers, directory: &Path) -> Result<()> {
        servers.create_root(ROOT)?;
        let servers = servers.connect_string() + ROOT;
        for node in &mut self.nodes {
            node.start(&self.jars, &directory.join(node.port.to_string()), &servers)?;
        }
        self.nodes.iter_mut().try_for_each(Node::wait_ready)
    }

    fn stop(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::stop)
    }

    fn tables(&self) -> &impl Tables {
        self
    }
}

impl Tables for Solr {
    fn create(&self, table: &str) -> Result<()> {
        let [node, _] = &self.nodes;
        node.get(&format!(
            "admin/collections?action=CREATE&name={table}&numShards=1&replicationFactor=2"
        ))?;
        self.wait_active(table)
    }

    fn add(&self, table: &str, number: u32) -> Result<()> {
        let [even, odd] = &self.nodes;
        let node = if number.is_multiple_of(2) { even } else { odd };
        node.add(table, number)
    }

    fn replicas(&self, table: &str) -> Result<Vec<BTreeSet<u32>>> {
        self.wait_active(table)?;
        self.nodes.iter().map(|node| node.numbers(table)).collect()
    }
}

impl Solr {
    pub(super) fn new(progress: &Progress) -> Result<Self> {
        Ok(Self {
            nodes: [Node::new()?, Node::new()?],
            jars: jars(progress, "solr")?,
        })
    }

    /// Waits until both replicas of a collection are synchronized.
    fn wait_active(&self, collection: &str) -> Result<()> {
        let [node, _] = &self.nodes;
        let path = format!("admin/collections?action=CLUSTERSTATUS&collection={collection}");
        wait_for("active replicas", ACTIVE_LIMIT, || {
            let status = node.get(&path)?;
            let active = active_replicas(&status, collection);
            let all = active == Some(self.nodes.len());
            ensure!(all, "{status}");
            Ok(())
        })
    }
}

/// Counts the replicas of a single-shard collection that are active and on a live node.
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
