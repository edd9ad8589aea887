//! The read operations, as pure functions of the applied state. Mirrors Apache's `FinalRequestProcessor`.

pub(crate) mod keeper;

use zk_wire::client::response::encode_error;
use zk_wire::client::{ErrorCode, ReadOp, ReadResult, Request, Response};
use zk_wire::data::perms;
use zk_wire::{Id, SessionId, Stat, Xid};

use super::{acl, auth, cost, guard};
use crate::config::{AuthSettings, ClientLimits};
use crate::db::{ChildList, Database, Node};
use crate::reply_frame::ReplyFrame;
use crate::virtual_nodes::VirtualNodes;
use crate::watch::Registry;

/// Default limit on the total result size of a multiRead, since a short request can name a large node thousands of
/// times. The first result is allowed to be larger: node data of any size, or a child list of up to four times this
/// limit.
const MULTI_READ_BYTES_MAX: u64 = 16 << 20;

/// Memory overhead of each child name in a multiRead result.
const NAME_BYTES: u64 = 32;

/// The remaining operations of a multiRead fail once its ACL checks have used this much estimated CPU time, roughly in
/// nanoseconds.
const MULTI_READ_WORK_MAX: u64 = 64 * cost::INPUT_BUDGET;

/// The client that performs a read, and the settings that apply to the read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadContext<'a> {
    pub(crate) session: SessionId,
    /// The client's identities at the time when the request was queued.
    pub(crate) identities: &'a [Id],
    pub(crate) settings: &'a AuthSettings,
    pub(crate) limits: &'a ClientLimits,
    /// `None` if Keeper's extensions are disabled.
    pub(crate) virtual_nodes: Option<&'a VirtualNodes>,
}

impl ReadContext<'_> {
    fn is_permitted(self, acl: Option<&[zk_wire::Acl]>, wanted: i32) -> bool {
        acl::permits(acl, wanted, self.identities, self.settings)
    }

    /// Returns the znode at `path`, unless its place in the tree hides it from the client. Ignores its own ACL.
    fn visible<'a>(self, db: &'a Database, path: &str) -> Result<Node<'a>, ErrorCode> {
        match guard::may_read(
            path,
            guard::root_acl(db, path),
            self.identities,
            self.settings,
        ) {
            true => db.node(path).ok_or(ErrorCode::NoNode),
            false => Err(ErrorCode::NoAuth),
        }
    }

    /// Iterates over the names of the children of `path` that the client sees.
    fn children(self, db: &Database, path: &str) -> impl Iterator<Item = String> {
        let hidden = guard::hidden_child(path, self.identities);
        db.children(path)
            .filter(move |name| Some(name.as_str()) != hidden)
    }

    fn child_list(self, db: &Database, path: &str) -> ChildList {
        if guard::hidden_child(path, self.identities).is_none() {
            return db.child_list(path);
        }
        let names: Vec<String> = self.children(db, path).collect();
        ChildList::encode(names.iter().map(|name| [name.as_bytes(), &[]]))
    }
}

/// A one-shot watch that the caller must register for a read.
pub(crate) struct RequestedWatch<'a> {
    pub(crate) path: &'a str,
    pub(crate) registry: Registry,
}

/// The body of the reply to a successful read.
pub(crate) enum ReadReply {
    Response(Response),
    /// The reply to getChildren or, with a `Stat`, to getChildren2.
    Children(ChildList, Option<Stat>),
}

/// Encodes the result of a read. Large data and child lists are shared with the tree.
pub(crate) fn encode(
    reply: Result<ReadReply, ErrorCode>,
    (xid, request): (Xid, &Request),
    db: &Database,
) -> ReplyFrame {
    let zxid = db.last_applied().to_wire();
    match reply {
        Ok(ReadReply::Children(list, stat)) => ReplyFrame::with_value(
            (xid, zxid),
            list.count,
            (list.encoded, request.path()),
            stat,
        ),
        Ok(ReadReply::Response(Response::Data(Some(data), stat))) => {
            ReplyFrame::with_value((xid, zxid), data.len(), (data, request.path()), Some(stat))
        }
        Ok(ReadReply::Response(response)) => response.encode(xid, zxid).into(),
        Err(code) => encode_error(xid, zxid, code.to_wire()).into(),
    }
}

/// The result of a read, and the watch to register, if any. A failed `exists` can still set a watch.
pub(crate) struct ReadOutcome<'a> {
    pub(crate) reply: Result<ReadReply, ErrorCode>,
    pub(crate) watch: Option<RequestedWatch<'a>>,
}

/// Executes a read against `db`. The caller registers the returned watch, or those of [`keeper::watches`].
pub(crate) fn read<'a>(
    db: &Database,
    context: ReadContext<'_>,
    request: &'a Request,
) -> ReadOutcome<'a> {
    let plain = |reply: Result<Response, ErrorCode>| ReadOutcome {
        reply: reply.map(ReadReply::Response),
        watch: None,
    };
    if let Some(response) = keeper::unshadowed_virtual_node(db, context, request) {
        return plain(Ok(response));
    }
    match request {
        Request::Exists { path, watch } => exists(db, context, path, *watch),
        Request::GetData { path, watch } => {
            let reply = readable(db, context, path, perms::READ)
                .map(|node| Response::Data(node.to_bytes(), node.stat()));
            watched(reply.map(ReadReply::Response), path, *watch, Registry::Data)
        }
        Request::GetChildren { path, watch } | Request::GetChildren2 { path, watch } => {
            let with_stat = matches!(request, Request::GetChildren2 { .. });
            let reply = readable(db, context, path, perms::READ).map(|node| {
                ReadReply::Children(context.child_list(db, path), with_stat.then(|| node.stat()))
            });
            watched(reply, path, *watch, Registry::Child)
        }
        Request::GetAcl { path } => plain(get_acl(db, context, path)),
        Request::MultiRead(ops) => plain(multi_read(db, context, ops)),
        Request::KeeperRead(batch) => plain(keeper::read(db, context, batch)),
        Request::GetEphemerals { prefix } => {
            let paths = ephemerals(db, context.session, prefix.as_deref());
            plain(Ok(Response::Children(paths.collect())))
        }
        Request::GetAllChildrenNumber { path } => plain(all_children_number(db, context, path)),
        Request::WhoAmI => {
            let shown = auth::client_info(context.settings, context.identities);
            plain(Ok(Response::WhoAmI(shown)))
        }
        Request::Ping => plain(Ok(Response::Empty)),
        // These requests are handled elsewhere and never reach this function.
        Request::Create { .. }
        | Request::Delete { .. }
        | Request::SetData { .. }
        | Request::Sync { .. }
        | Request::Multi(_)
        | Request::KeeperWrite(_)
        | Request::SetWatches(_)
        | Request::SetAcl { .. }
        | Request::Reconfig(_)
        | Request::Restore(_)
        | Request::CheckWatches { .. }
        | Request::RemoveWatches { .. }
        | Request::AddWatch { .. }
        | Request::Auth { .. }
        | Request::Sasl { .. }
        | Request::CloseSession => plain(Err(ErrorCode::Unimplemented)),
    }
}

pub(super) fn readable<'a>(
    db: &'a Database,
    context: ReadContext<'_>,
    path: &str,
    wanted: i32,
) -> Result<Node<'a>, ErrorCode> {
    let node = context.visible(db, path)?;
    if context.is_permitted(db.acl_ref(&node), wanted) {
        Ok(node)
    } else {
        Err(ErrorCode::NoAuth)
    }
}

/// Adds the requested watch to a read's result, but only if the read succeeded.
fn watched(
    reply: Result<ReadReply, ErrorCode>,
    path: &str,
    wanted: bool,
    registry: Registry,
) -> ReadOutcome<'_> {
    let watch = (wanted && reply.is_ok()).then_some(RequestedWatch { path, registry });
    ReadOutcome { reply, watch }
}

/// Executes `exists`. Unlike other reads, it sets its watch on a missing node too, to report the node's creation.
fn exists<'a>(
    db: &Database,
    context: ReadContext<'_>,
    path: &'a str,
    watch: bool,
) -> ReadOutcome<'a> {
    if path.contains('\0') {
        let reply = Err(ErrorCode::BadArguments);
        return ReadOutcome { reply, watch: None };
    }
    let reply = readable(db, context, path, perms::READ).map(|n| Response::Stat(n.stat()));
    let watch = (watch && reply != Err(ErrorCode::NoAuth)).then_some(RequestedWatch {
        path,
        registry: Registry::Data,
    });
    let reply = reply.map(ReadReply::Response);
    ReadOutcome { reply, watch }
}

fn get_acl(db: &Database, context: ReadContext<'_>, path: &str) -> Result<Response, ErrorCode> {
    let node = readable(db, context, path, perms::READ | perms::ADMIN)?;
    let list = db.acl_of(&node);
    let stat = node.stat();
    Ok(match list.as_deref() {
        None => Response::Acl(vec![zk_wire::Acl::world(perms::ALL)], stat),
        Some(list) if context.is_permitted(Some(list), perms::ADMIN) => {
            Response::Acl(list.to_vec(), stat)
        }
        Some(list) => Response::Acl(acl::redact(list), stat),
    })
}

/// Executes a multiRead. Operations fail individually, including those beyond the default size limit. Exceeding a
/// configured limit fails the whole request.
fn multi_read(
    db: &Database,
    context: ReadContext<'_>,
    ops: &[ReadOp],
) -> Result<Response, ErrorCode> {
    let limits = context.limits.multi_read;
    if limits.ops.is_some_and(|max| ops.len() as u64 > max) {
        return Err(ErrorCode::BadArguments);
    }
    // A configured size limit replaces the default one.
    let (bytes_max, name_bytes) = limits
        .bytes
        .map_or((MULTI_READ_BYTES_MAX, NAME_BYTES), |max| (max, 4));
    let (mut bytes, mut work) = (0, 0);
    let mut one = |op: &ReadOp| {
        if bytes > bytes_max || work > MULTI_READ_WORK_MAX {
            return Err(ErrorCode::MarshallingError);
        }
        let (ReadOp::GetData { path } | ReadOp::GetChildren { path }) = op;
        work += cost::acl_check(guard::root_acl(db, path), context.identities);
        let node = context.visible(db, path)?;
        let list = db.acl_ref(&node);
        work += cost::acl_check(list, context.identities);
        if !context.is_permitted(list, perms::READ) {
            return Err(ErrorCode::NoAuth);
        }
        let (len, first_max) = match op {
            ReadOp::GetData { .. } => (node.data_len(), u64::MAX),
            ReadOp::GetChildren { .. } => {
                let lens = db.child_name_lens(path).map(|len| name_bytes + len as u64);
                (lens.sum(), 4 * MULTI_READ_BYTES_MAX)
            }
        };
        let max = if bytes == 0 && limits.bytes.is_none() {
            first_max
        } else {
            bytes_max
        };
        bytes += len;
        match op {
            _ if bytes > max => Err(ErrorCode::MarshallingError),
            ReadOp::GetData { .. } => Ok(ReadResult::Data(node.to_bytes(), node.stat())),
            ReadOp::GetChildren { .. } => {
                Ok(ReadResult::Children(context.children(db, path).collect()))
            }
        }
    };
    let results = ops
        .iter()
        .map(|op| one(op).unwrap_or_else(|code| ReadResult::Error(code.to_wire())));
    let results = results.collect();
    if limits.bytes.is_some_and(|max| bytes > max) {
        return Err(ErrorCode::BadArguments);
    }
    Ok(Response::MultiRead(results))
}

/// Returns the paths of a session's ephemeral nodes that start with `prefix`. The prefix is matched as a string, not by
/// path components.
pub(super) fn ephemerals(
    db: &Database,
    session: SessionId,
    prefix: Option<&str>,
) -> impl Iterator<Item = String> {
    let prefix = prefix.unwrap_or_default();
    let trimmed = prefix.trim_matches(|c| c <= ' ');
    let all = trimmed.is_empty() || trimmed == "/";
    db.ephemerals_of(session)
        .filter(move |path| all || path.starts_with(prefix))
}

fn all_children_number(
    db: &Database,
    context: ReadContext<'_>,
    path: &str,
) -> Result<Response, ErrorCode> {
    readable(db, context, path, perms::READ)?;
    let below = guard::descendant_count(db, path, context.identities, context.settings);
    // Apache stores the root as both "" and "/", and counts "/" as a descendant of "".
    let total = below + u64::from(path.is_empty());
    Ok(Response::Total(i32::try_from(total).unwrap_or(i32::MAX)))
}
