//! The reference model of ClickHouse Keeper's operations. It shares no code with the core.

use zk_wire::client::keeper::{DetailedList, KeeperRead, KeeperWrite, ListFilter, ReadKind};
use zk_wire::client::{CreateRequest, ErrorCode, MultiOp, Response};
use zk_wire::txn::{CreateKind, CreateTxn, Txn, TxnBody, TxnHeader};
use zk_wire::{SessionId, Stat, Zxid};

use super::{CONTAINER, Node, Oracle, split};

impl Node {
    fn is_ephemeral(&self) -> bool {
        self.owner != SessionId::NONE && self.owner != CONTAINER
    }

    fn has_version(&self, version: i32) -> bool {
        version == -1 || version == self.version
    }
}

impl Oracle {
    /// Returns the paths of the descendants of `path` as of zxid `at`, breadth first.
    pub(crate) fn descendants(&self, path: &str, at: Zxid) -> Vec<String> {
        let mut paths = vec![path.to_owned()];
        let mut visited = 0;
        while let Some(parent) = paths.get(visited).cloned() {
            let names = self.node(&parent, at).into_iter().flat_map(|n| &n.children);
            paths.extend(names.map(|name| format!("{parent}/{name}")));
            visited += 1;
        }
        paths.split_off(1)
    }

    /// Returns the result of a read at zxid `at`. Siblings are ordered by name.
    pub(crate) fn keeper_read(&self, read: &KeeperRead, at: Zxid) -> Result<Response, ErrorCode> {
        let node = self.node(&read.path, at).ok_or(ErrorCode::NoNode)?;
        let children = |filter| {
            let all = node
                .children
                .iter()
                .filter_map(|name| Some((name, self.node(&format!("{}/{name}", read.path), at)?)));
            all.filter(move |(_, child)| match filter {
                ListFilter::All => true,
                ListFilter::Persistent => !child.is_ephemeral(),
                ListFilter::Ephemeral => child.is_ephemeral(),
            })
        };
        let names = |filter| children(filter).map(|(name, _)| name.clone()).collect();
        Ok(match read.kind {
            ReadKind::Exists => Response::Stat(node.stat()),
            ReadKind::GetData => Response::Data(node.data.clone(), node.stat()),
            ReadKind::GetChildren => Response::Children(names(ListFilter::All)),
            ReadKind::GetChildren2 => Response::ChildrenStat(names(ListFilter::All), node.stat()),
            ReadKind::FilteredList(filter) => Response::ChildrenStat(names(filter), node.stat()),
            ReadKind::DetailedList {
                filter,
                with_stat,
                with_data,
            } => {
                let nodes = |wanted| children(filter).map(|(_, n)| n).filter(move |_| wanted);
                let data = nodes(with_data).map(|node| node.data.clone().unwrap_or_default());
                Response::DetailedList(Box::new(DetailedList {
                    names: names(filter),
                    stat: node.stat(),
                    stats: nodes(with_stat).map(Node::stat).collect(),
                    data: data.collect(),
                }))
            }
            ReadKind::ListRecursive { limit } => {
                let mut paths = self.descendants(&read.path, at);
                paths.truncate(limit as usize);
                Response::Children(paths)
            }
        })
    }
}

/// A private copy of the tree on which the parts of one write are executed in order.
///
/// The oracle's own state comes from the leader's transactions. A draft comes from the request instead, so comparing
/// the two shows whether the leader built the right transaction.
#[derive(Debug)]
pub(crate) struct Draft {
    pub tree: Oracle,
    header: TxnHeader,
}

impl Draft {
    /// Copies the state at zxid `before`. The changes will have the session, zxid and time of `header`.
    pub(crate) fn new(oracle: &Oracle, before: Zxid, header: TxnHeader) -> Self {
        let nodes = oracle.nodes.iter().filter_map(|(path, versions)| {
            let version = versions.iter().rfind(|(zxid, _)| *zxid <= before)?;
            Some((path.clone(), vec![version.clone()]))
        });
        let tree = Oracle {
            nodes: nodes.collect(),
            last: header.zxid,
            ..Oracle::default()
        };
        Self { tree, header }
    }

    /// Returns a path for which the result of the request (`self`) and that of the committed transaction (`oracle`)
    /// differ, in the node's state or in its watch events.
    pub(crate) fn first_difference<'a>(&'a self, oracle: &'a Oracle) -> Option<&'a String> {
        let zxid = self.header.zxid;
        let view = |tree: &'a Oracle, path: &String| {
            let changes = tree.changes.get(path).into_iter().flatten();
            let changes: Vec<_> = changes.filter(|(at, _)| *at == zxid).collect();
            (tree.node(path, zxid), changes)
        };
        let mut paths = oracle.nodes.keys().chain(self.tree.nodes.keys());
        paths.find(|path| view(oracle, path) != view(&self.tree, path))
    }

    /// Executes one operation of a write or multi, and returns its result. An operation that fails changes nothing.
    pub(crate) fn write(&mut self, part: &KeeperWrite) -> Result<Response, ErrorCode> {
        let node = self.tree.latest(part.path());
        match part {
            KeeperWrite::Standard(op) => return self.standard(op),
            KeeperWrite::CreateIfNotExists(create) => {
                if node.is_none() {
                    self.create(create)?;
                }
                return Ok(Response::Path(create.path.clone()));
            }
            KeeperWrite::CheckNotExists { version, .. } => {
                if node.is_some_and(|node| node.has_version(*version)) {
                    return Err(ErrorCode::NodeExists);
                }
            }
            KeeperWrite::CheckStat {
                path,
                version,
                expected,
            } => {
                let actual = self.versioned(path, *version)?.stat();
                let mut pairs = fields(expected).into_iter().zip(fields(&actual));
                if pairs.any(|(expected, actual)| expected != -1 && expected != actual) {
                    return Err(ErrorCode::BadVersion);
                }
            }
            KeeperWrite::TryRemove { path, version } => {
                if node.is_some_and(|node| node.has_version(*version) && node.children.is_empty()) {
                    self.delete(path);
                }
            }
            KeeperWrite::RemoveRecursive { path, limit } if node.is_some() => {
                let below = self.tree.descendants(path, self.header.zxid);
                // The node at `path` counts towards `limit` too, but a node without children is removed even with a limit of 0.
                if !below.is_empty() && below.len() >= *limit as usize {
                    return Err(ErrorCode::NotEmpty);
                }
                for path in below.iter().rev().chain([path]) {
                    self.delete(path);
                }
            }
            KeeperWrite::RemoveRecursive { .. } => {}
        }
        Ok(Response::Empty)
    }

    fn standard(&mut self, op: &MultiOp) -> Result<Response, ErrorCode> {
        Ok(match op {
            MultiOp::Create { create, op } => {
                let path = self.create(create)?;
                let stat = self.versioned(&path, -1)?.stat();
                match op.replies_with_stat() {
                    true => Response::PathStat(path, stat),
                    false => Response::Path(path),
                }
            }
            MultiOp::Delete { path, version } => {
                if !self.versioned(path, *version)?.children.is_empty() {
                    return Err(ErrorCode::NotEmpty);
                }
                self.delete(path);
                Response::Empty
            }
            MultiOp::SetData {
                path,
                data,
                version,
            } => {
                let version = self.versioned(path, *version)?.version + 1;
                self.apply(TxnBody::SetData {
                    path: path.clone(),
                    data: data.clone(),
                    version,
                    reconfig: false,
                });
                Response::Stat(self.versioned(path, -1)?.stat())
            }
            MultiOp::Check { path, version } => {
                self.versioned(path, *version)?;
                Response::Empty
            }
        })
    }

    fn versioned(&self, path: &str, version: i32) -> Result<&Node, ErrorCode> {
        let node = self.tree.latest(path).ok_or(ErrorCode::NoNode)?;
        match node.has_version(version) {
            true => Ok(node),
            false => Err(ErrorCode::BadVersion),
        }
    }

    /// Creates a persistent or ephemeral node whose parent is not the root. Returns its path.
    fn create(&mut self, create: &CreateRequest) -> Result<String, ErrorCode> {
        let (parent, _) = split(&create.path).ok_or(ErrorCode::BadArguments)?;
        let parent = self.versioned(parent, -1)?;
        if parent.is_ephemeral() {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let path = match create.flags & 2 {
            0 => create.path.clone(),
            _ => format!("{}{:010}", create.path, parent.created),
        };
        if self.tree.latest(&path).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        self.apply(TxnBody::Create(CreateTxn {
            path: path.clone(),
            data: create.data.clone(),
            acl: create.acl.clone(),
            kind: match create.flags & 1 {
                0 => CreateKind::Persistent,
                _ => CreateKind::Ephemeral,
            },
            parent_cversion: parent.created + 1,
            create2: false,
        }));
        Ok(path)
    }

    fn delete(&mut self, path: &str) {
        self.tree.delete(path, self.header.zxid);
    }

    fn apply(&mut self, body: TxnBody) {
        self.tree.apply(&Txn {
            header: self.header,
            body,
            digest: None,
        });
    }
}

fn fields(stat: &Stat) -> [i64; 11] {
    [
        stat.czxid,
        stat.mzxid,
        stat.ctime,
        stat.mtime,
        stat.version.into(),
        stat.cversion.into(),
        stat.aversion.into(),
        stat.ephemeral_owner,
        stat.data_length.into(),
        stat.num_children.into(),
        stat.pzxid,
    ]
}
