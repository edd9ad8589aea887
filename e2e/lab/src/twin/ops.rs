//! Request constructors, one per ZooKeeper operation, with their arguments in wire order.

use super::request::{Acls, Data, Field, Paths, Request, Text, op};

/// The open ACL, which grants all permissions to everyone.
pub const OPEN: &str = "31 world:anyone";

macro_rules! on_a_path_with_watch {
    ($($(#[$doc:meta])* $name:ident = $op:expr;)*) => {$(
        $(#[$doc])*
        #[must_use]
        pub fn $name(path: impl Into<Text>, watch: bool) -> Request {
            Request::new($op, vec![Field::Text(path.into()), Field::Bool(watch)])
        }
    )*};
}

on_a_path_with_watch! {
    /// Builds an `exists` request.
    exists = op::EXISTS;
    /// Builds a `getData` request.
    get = op::GET_DATA;
    /// Builds a `getChildren` request.
    children = op::GET_CHILDREN;
    /// Builds a `getChildren2` request.
    children2 = op::GET_CHILDREN2;
}

macro_rules! on_a_path {
    ($($(#[$doc:meta])* $name:ident = $op:expr;)*) => {$(
        $(#[$doc])*
        #[must_use]
        pub fn $name(path: impl Into<Text>) -> Request {
            Request::new($op, vec![Field::Text(path.into())])
        }
    )*};
}

on_a_path! {
    /// Builds a `sync` request.
    sync = op::SYNC;
    /// Builds a `getACL` request.
    get_acl = op::GET_ACL;
    /// Builds a `getEphemerals` request.
    ephemerals = op::GET_EPHEMERALS;
    /// Builds a `getAllChildrenNumber` request.
    count = op::COUNT;
    /// Builds a `deleteContainer` request.
    delete_container = op::DELETE_CONTAINER;
}

macro_rules! on_a_path_with_number {
    ($($(#[$doc:meta])* $name:ident = $op:expr;)*) => {$(
        $(#[$doc])*
        #[must_use]
        pub fn $name(path: impl Into<Text>, number: i32) -> Request {
            Request::new($op, vec![Field::Text(path.into()), Field::Int(number)])
        }
    )*};
}

on_a_path_with_number! {
    /// Builds a `delete` request. `number` is the expected version.
    delete = op::DELETE;
    /// Builds a `check` request. `number` is the expected version.
    check = op::CHECK;
    /// Builds an `addWatch` request. `number` is the watch mode.
    add_watch = op::ADD_WATCH;
    /// Builds a `checkWatches` request. `number` is the watcher type.
    check_watches = op::CHECK_WATCHES;
    /// Builds a `removeWatches` request. `number` is the watcher type.
    remove_watches = op::REMOVE_WATCHES;
}

macro_rules! creates {
    ($($(#[$doc:meta])* $name:ident = $op:expr;)*) => {$(
        $(#[$doc])*
        #[must_use]
        pub fn $name(
            path: impl Into<Text>,
            data: impl Into<Data>,
            acl: impl Into<Acls>,
            flags: i32,
        ) -> Request {
            Request::new($op, vec![
                Field::Text(path.into()),
                Field::Data(data.into()),
                Field::Acl(acl.into()),
                Field::Int(flags),
            ])
        }
    )*};
}

creates! {
    /// Builds a `create` request.
    create = op::CREATE;
    /// Builds a `create2` request.
    create2 = op::CREATE2;
    /// Builds a `createContainer` request.
    create_container = op::CREATE_CONTAINER;
}

/// Builds a `create` request with the open ACL.
#[must_use]
pub fn make(path: impl Into<Text>, data: impl Into<Data>, flags: i32) -> Request {
    create(path, data, OPEN, flags)
}

/// Builds a `createTTL` request.
#[must_use]
pub fn create_ttl(
    path: impl Into<Text>,
    data: impl Into<Data>,
    acl: impl Into<Acls>,
    flags: i32,
    ttl: i64,
) -> Request {
    let mut request = create(path, data, acl, flags).op(op::CREATE_TTL);
    request.fields.push(Field::Long(ttl));
    request
}

/// Builds a `setData` request.
#[must_use]
pub fn set(path: impl Into<Text>, data: impl Into<Data>, version: i32) -> Request {
    Request::new(
        op::SET_DATA,
        vec![
            Field::Text(path.into()),
            Field::Data(data.into()),
            Field::Int(version),
        ],
    )
}

/// Builds a `setACL` request.
#[must_use]
pub fn set_acl(path: impl Into<Text>, acl: impl Into<Acls>, version: i32) -> Request {
    Request::new(
        op::SET_ACL,
        vec![
            Field::Text(path.into()),
            Field::Acl(acl.into()),
            Field::Int(version),
        ],
    )
}

/// Builds a `ping` request.
#[must_use]
pub fn ping() -> Request {
    Request::new(op::PING, Vec::new()).xid(-2)
}

/// Builds a `closeSession` request.
#[must_use]
pub fn close() -> Request {
    Request::new(op::CLOSE, Vec::new())
}

/// Builds a `whoAmI` request.
#[must_use]
pub fn who_am_i() -> Request {
    Request::new(op::WHO_AM_I, Vec::new())
}

/// Builds a request with any operation code and no body.
#[must_use]
pub fn unknown(op: i32) -> Request {
    Request::new(op, Vec::new())
}

/// Builds a `multi` request.
#[must_use]
pub fn multi(ops: Vec<Request>) -> Request {
    Request::new(op::MULTI, vec![Field::Ops(ops)])
}

/// Builds a `multiRead` request.
#[must_use]
pub fn multi_read(ops: Vec<Request>) -> Request {
    Request::new(op::MULTI_READ, vec![Field::Ops(ops)])
}

/// Builds a `reconfig` request.
#[must_use]
pub fn reconfig(
    joining: impl Into<Text>,
    leaving: impl Into<Text>,
    members: impl Into<Text>,
    version: i64,
) -> Request {
    Request::new(
        op::RECONFIG,
        vec![
            Field::Text(joining.into()),
            Field::Text(leaving.into()),
            Field::Text(members.into()),
            Field::Long(version),
        ],
    )
}

/// Builds an `auth` request.
#[must_use]
pub fn auth(scheme: impl Into<Text>, data: impl Into<Data>) -> Request {
    let fields = vec![
        Field::Int(0),
        Field::Text(scheme.into()),
        Field::Data(data.into()),
    ];
    Request::new(op::AUTH, fields).xid(-4)
}

/// Builds a `sasl` request.
#[must_use]
pub fn sasl(token: impl Into<Data>) -> Request {
    Request::new(op::SASL, vec![Field::Data(token.into())])
}

/// Builds a `setWatches` request. `zxid` is relative to the start of the script.
#[must_use]
pub fn set_watches(
    zxid: i64,
    data: impl Into<Paths>,
    exist: impl Into<Paths>,
    child: impl Into<Paths>,
) -> Request {
    let fields = vec![
        Field::Zxid(zxid),
        Field::Paths(data.into()),
        Field::Paths(exist.into()),
        Field::Paths(child.into()),
    ];
    Request::new(op::SET_WATCHES, fields).xid(-8)
}

/// Builds a `setWatches2` request. `zxid` is relative to the start of the script.
#[must_use]
pub fn set_watches2(
    zxid: i64,
    data: impl Into<Paths>,
    exist: impl Into<Paths>,
    child: impl Into<Paths>,
    persistent: impl Into<Paths>,
    recursive: impl Into<Paths>,
) -> Request {
    let mut request = set_watches(zxid, data, exist, child).op(op::SET_WATCHES2);
    request.fields.push(Field::Paths(persistent.into()));
    request.fields.push(Field::Paths(recursive.into()));
    request
}
