//! Reads a server's whole data tree through its client port, and compares the trees of servers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use zk_wire::Stat;
use zk_wire::client::Request;

use super::Client;
use super::client::{Failure, NO_NODE};

/// Timeout for one reply.
const LIMIT: Duration = Duration::from_secs(20);

/// The subtrees that are excluded from comparisons. They depend on the membership and the implementation, not on client writes.
const EXCLUDED: [&str; 2] = ["/zookeeper/config", zk_wire::tenant::REGISTRY_PATH];

/// Number of znodes read in one pipelined batch.
const BATCH_LEN: usize = 100;

/// The data and `Stat` of each znode, keyed by path.
pub type Tree = BTreeMap<String, (Option<Bytes>, Stat)>;

/// Syncs and reads the whole tree of a server, except `/zookeeper/config` and `/zookeeper/tenants`.
///
/// # Errors
/// When the server does not answer.
pub fn read(address: SocketAddr) -> Result<Tree> {
    let mut client = Client::connect(address, LIMIT)?;
    client.sync()?;
    let mut tree = Tree::new();
    let mut todo = vec!["/".to_owned()];
    while !todo.is_empty() {
        // Pipeline the reads, because a tree can have tens of thousands of znodes.
        let paths = todo.split_off(todo.len().saturating_sub(BATCH_LEN));
        let requests: Vec<Request> = paths.iter().flat_map(|path| read_requests(path)).collect();
        let mut replies = client.call_all(&requests)?.into_iter();
        for path in paths {
            let both = replies.next().zip(replies.next());
            let (children, node) = both.context("a reply for each request")?;
            let (mut children, mut node) = match (children, node) {
                // An ephemeral znode may be deleted after its parent was listed.
                (Err(NO_NODE), _) | (_, Err(NO_NODE)) => continue,
                (Err(code), _) | (_, Err(code)) => return Err(Failure::Refused(code).into()),
                (Ok(children), Ok(node)) => (children, node),
            };
            let names = children.vector(|r| r.string_required("child"))?;
            let base = if path == "/" { "" } else { path.as_str() };
            let below = names.into_iter().flatten();
            let below = below.map(|name| format!("{base}/{name}"));
            todo.extend(below.filter(|path| !EXCLUDED.contains(&path.as_str())));
            tree.insert(path, (node.buffer()?, Stat::decode(&mut node)?));
        }
    }
    client.close()?;
    Ok(tree)
}

/// Reads the trees of several servers at the same time, in the order of `addresses`.
///
/// # Errors
/// When a server does not answer.
pub fn read_all(addresses: &[SocketAddr]) -> Result<Vec<Tree>> {
    thread::scope(|scope| {
        let each = addresses.iter().map(|address| {
            let read = move || read(*address).with_context(|| format!("the tree of {address}"));
            scope.spawn(read)
        });
        let threads: Vec<_> = each.collect();
        let joined = threads.into_iter().map(thread::ScopedJoinHandle::join);
        joined
            .map(|tree| tree.map_err(|_| anyhow!("a reader panicked"))?)
            .collect()
    })
}

fn read_requests(path: &str) -> [Request; 2] {
    let children = Request::GetChildren {
        path: path.to_owned(),
        watch: false,
    };
    let data = Request::GetData {
        path: path.to_owned(),
        watch: false,
    };
    [children, data]
}

/// Checks that two trees are equal.
///
/// # Errors
/// Fails with the first znode that differs.
pub fn check_equal(left: &Tree, right: &Tree) -> Result<()> {
    for path in left.keys().chain(right.keys()) {
        let (l, r) = (left.get(path), right.get(path));
        if l != r {
            bail!("{path} differs: {l:?} and {r:?}");
        }
    }
    Ok(())
}

/// Checks that the subtree at `root` is equal in both trees, apart from zxids and times.
///
/// # Errors
/// Fails with the first znode that differs.
pub fn check_restored(before: &Tree, after: &Tree, root: &str) -> Result<()> {
    let below = format!("{root}/");
    let [before, after] = [before, after].map(|tree| {
        let mut tree = tree.clone();
        tree.retain(|path, _| path == root || path.starts_with(&below));
        for (_, stat) in tree.values_mut() {
            (stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime) = Default::default();
        }
        tree
    });
    anyhow::ensure!(!before.is_empty(), "{root} did not exist");
    check_equal(&before, &after)
}
