//! The reads of Keeper's dialect, as pure functions of the applied state.

use std::collections::{BTreeMap, VecDeque};

use zk_wire::Stat;
use zk_wire::client::keeper::{
    Batch, DetailedList, KeeperRead, ListFilter, Part, ReadKind, VirtualNode,
};
use zk_wire::client::{ErrorCode, PartReply, Request, Response};
use zk_wire::data::perms;

use super::{MULTI_READ_WORK_MAX, NAME_BYTES, ReadContext, RequestedWatch};
use crate::db::{Database, Node};
use crate::request::{cost, guard};
use crate::watch::Registry;

/// The error of a read that exceeds a limit. It fails the whole request, because ClickHouse reports only the first
/// failed part, which could be a harmless `NoNode`.
const TOO_LARGE: ErrorCode = ErrorCode::MarshallingError;

/// Memory for the result of one part, without its names and data.
const PART_BYTES: u64 = 192;

/// Encoded size of a `Stat`.
const STAT_BYTES: u64 = 68;

/// Executes a request. The parts of a multiRead see the same state and fail individually.
pub(super) fn read(
    db: &Database,
    context: ReadContext<'_>,
    batch: &Batch<KeeperRead>,
) -> Result<Response, ErrorCode> {
    let mut reader = Reader::new(db, context);
    let parts = match batch {
        Batch::One(read) => return reader.read(read),
        Batch::Multi(parts) => parts,
    };
    let limits = context.limits.multi_read;
    if limits.ops.is_some_and(|max| parts.len() as u64 > max) {
        return Err(ErrorCode::BadArguments);
    }
    reader.room = reader.room.min(limits.bytes.unwrap_or(u64::MAX));
    if parts.len() as u64 * PART_BYTES > reader.room {
        return Err(TOO_LARGE);
    }
    // Growing the list would need up to three times its size.
    let mut replies = Vec::with_capacity(parts.len());
    for part in parts {
        let result = match reader.read(part) {
            Err(TOO_LARGE) => return Err(TOO_LARGE),
            result => result.map_err(ErrorCode::to_wire),
        };
        let op = part.op();
        replies.push(PartReply { op, result });
    }
    Ok(Response::KeeperParts(replies))
}

/// Returns the watches that a request sets: on each readable node, and for `exists` also on a missing one.
///
/// They do not depend on the request's result, because a large read sets them before it runs outside the core's lock.
pub(crate) fn watches<'a>(
    db: &Database,
    context: ReadContext<'_>,
    batch: &'a Batch<KeeperRead>,
) -> Vec<RequestedWatch<'a>> {
    let mut reader = Reader::new(db, context);
    let watch = |read: &'a KeeperRead| {
        let registry = match (read.kind, reader.readable(&read.path)) {
            (ReadKind::Exists, Err(ErrorCode::NoNode))
            | (ReadKind::Exists | ReadKind::GetData, Ok(_)) => Registry::Data,
            (_, Ok(_)) => Registry::Child,
            (_, Err(_)) => return None,
        };
        let path = &read.path;
        Some(RequestedWatch { path, registry })
    };
    let watching = batch.parts().iter().filter(|read| read.watch);
    watching.filter_map(watch).collect()
}

/// Answers a getData or exists of Apache's dialect with a virtual node. A real node of the same path takes precedence,
/// so enabling the extensions hides no data from such a client.
pub(super) fn unshadowed_virtual_node(
    db: &Database,
    context: ReadContext<'_>,
    request: &Request,
) -> Option<Response> {
    let (Request::GetData { path, watch: false } | Request::Exists { path, watch: false }) =
        request
    else {
        return None;
    };
    let with_data = matches!(request, Request::GetData { .. });
    let response = virtual_node(context, path, with_data)?.ok()?;
    db.node(path).is_none().then_some(response)
}

/// Reads a virtual node; `None` if `path` is not that of one.
fn virtual_node(
    context: ReadContext<'_>,
    path: &str,
    with_data: bool,
) -> Option<Result<Response, ErrorCode>> {
    let data = context.virtual_nodes?.data(VirtualNode::at(path)?);
    Some(data.ok_or(ErrorCode::NoNode).map(|data| {
        let stat = Stat {
            data_length: i32::try_from(data.len()).unwrap_or(i32::MAX),
            ..Stat::default()
        };
        match with_data {
            true => Response::Data(Some(data), stat),
            false => Response::Stat(stat),
        }
    }))
}

/// Executes the reads of one request, within the request's limits.
struct Reader<'a> {
    db: &'a Database,
    context: ReadContext<'a>,
    /// The bytes that the results may still occupy. A skipped child counts too, which bounds the work of a filter.
    room: u64,
    /// The estimated CPU cost of the ACL checks so far.
    work: u64,
    /// Whether each ACL that was checked grants READ, by its id. The work limit bounds the entries.
    checked: BTreeMap<i64, bool>,
}

impl<'a> Reader<'a> {
    fn new(db: &'a Database, context: ReadContext<'a>) -> Self {
        Self {
            db,
            context,
            room: context.limits.replies_bytes.min(i32::MAX as u64),
            work: 0,
            checked: BTreeMap::new(),
        }
    }

    fn reserve(&mut self, bytes: u64) -> Result<(), ErrorCode> {
        self.room = self.room.checked_sub(bytes).ok_or(TOO_LARGE)?;
        Ok(())
    }

    fn may_read(&mut self, node: &Node<'_>) -> Result<bool, ErrorCode> {
        let acl_id = node.header.acl_id;
        if let Some(may_read) = self.checked.get(&acl_id) {
            return Ok(*may_read);
        }
        let acl = self.db.acl_ref(node);
        self.work += cost::acl_check(acl, self.context.identities);
        if self.work > MULTI_READ_WORK_MAX {
            return Err(TOO_LARGE);
        }
        let may_read = self.context.is_permitted(acl, perms::READ);
        self.checked.insert(acl_id, may_read);
        Ok(may_read)
    }

    fn readable(&mut self, path: &str) -> Result<Node<'a>, ErrorCode> {
        let (db, identities) = (self.db, self.context.identities);
        // A check that exceeds the work limit refuses the read too.
        if guard::is_hidden(db, path, identities, |root| self.may_read(root) == Ok(true)) {
            return Err(ErrorCode::NoAuth);
        }
        let node = db.node(path).ok_or(ErrorCode::NoNode)?;
        self.may_read(&node)?
            .then_some(node)
            .ok_or(ErrorCode::NoAuth)
    }

    /// Iterates over the children of `path` that the client sees.
    fn children(&self, path: &str) -> impl Iterator<Item = (String, Node<'a>)> + use<'a> {
        let hidden = guard::hidden_child(path, self.context.identities);
        let children = self.db.child_nodes(path);
        children.filter(move |(name, _)| Some(name.as_str()) != hidden)
    }

    fn read(&mut self, read: &KeeperRead) -> Result<Response, ErrorCode> {
        let path = &read.path;
        self.reserve(PART_BYTES)?;
        if matches!(read.kind, ReadKind::Exists | ReadKind::GetData)
            && let Some(result) = virtual_node(self.context, path, read.kind == ReadKind::GetData)
        {
            return result;
        }
        let node = self.readable(path)?;
        let stat = node.stat();
        Ok(match read.kind {
            ReadKind::Exists => Response::Stat(stat),
            ReadKind::GetData => {
                self.reserve(node.data_len())?;
                Response::Data(node.to_bytes(), stat)
            }
            ReadKind::GetChildren => Response::Children(self.names(path, ListFilter::All)?),
            ReadKind::GetChildren2 => {
                Response::ChildrenStat(self.names(path, ListFilter::All)?, stat)
            }
            ReadKind::FilteredList(filter) => {
                Response::ChildrenStat(self.names(path, filter)?, stat)
            }
            ReadKind::DetailedList {
                filter,
                with_stat,
                with_data,
            } => {
                let list = self.list(path, filter, with_stat, with_data)?;
                Response::DetailedList(Box::new(DetailedList { stat, ..list }))
            }
            ReadKind::ListRecursive { limit } => Response::Children(self.descendants(path, limit)?),
        })
    }

    fn names(&mut self, path: &str, filter: ListFilter) -> Result<Vec<String>, ErrorCode> {
        Ok(self.list(path, filter, false, false)?.names)
    }

    /// Lists the children that `filter` selects, without the parent's `Stat`. A child's `Stat` and data need READ on that
    /// child. An unreadable child passes every filter, as in the plain list, so that its lifetime is not revealed.
    fn list(
        &mut self,
        path: &str,
        filter: ListFilter,
        with_stat: bool,
        with_data: bool,
    ) -> Result<DetailedList, ErrorCode> {
        let reads_children = filter != ListFilter::All || with_stat || with_data;
        let mut list = DetailedList::default();
        for (name, child) in self.children(path) {
            self.reserve(NAME_BYTES + name.len() as u64)?;
            let is_hidden = reads_children && !self.may_read(&child)?;
            if is_hidden && (with_stat || with_data) {
                return Err(ErrorCode::NoAuth);
            }
            if !is_hidden && !filter.selects(child.header.is_ephemeral) {
                continue;
            }
            list.names.push(name);
            if with_stat {
                self.reserve(STAT_BYTES)?;
                list.stats.push(child.stat());
            }
            if with_data {
                self.reserve(NAME_BYTES + child.data_len())?;
                list.data.push(child.to_bytes().unwrap_or_default());
            }
        }
        Ok(list)
    }

    /// Returns up to `limit` paths of descendants, breadth first. Skips each unreadable node with its subtree.
    fn descendants(&mut self, path: &str, limit: u32) -> Result<Vec<String>, ErrorCode> {
        let mut paths = Vec::new();
        let mut parents = VecDeque::from([path.trim_end_matches('/').to_owned()]);
        while let Some(parent) = parents.pop_front() {
            for (name, child) in self.children(&parent) {
                if paths.len() as u64 == u64::from(limit) {
                    return Ok(paths);
                }
                let path = format!("{parent}/{name}");
                self.reserve(NAME_BYTES + path.len() as u64)?;
                if self.may_read(&child)? {
                    parents.extend((child.header.children > 0).then(|| path.clone()));
                    paths.push(path);
                }
            }
        }
        Ok(paths)
    }
}
