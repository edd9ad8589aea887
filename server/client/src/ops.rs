//! The ZooKeeper operations of [`Client`]. Each validates the path, sends the request and unpacks the reply.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "every other reply is one that was not asked for, whichever there are"
)]

use bytes::Bytes;
use zk_wire::client::request::{NO_TTL, ReconfigRequest};
use zk_wire::client::{
    ClientInfo, CreateOp, CreateRequest, MultiOp, MultiResult, Request, Response,
};
use zk_wire::{Acl, DecodeError, Stat};

use super::error::ClientError;
use super::path::validate;
use super::watches::{WatchKind, WatchSelector};
use super::{Client, SessionEffect};

/// The kind of znode to create (Apache's `CreateMode`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CreateMode {
    /// A znode that exists until a client deletes it.
    Persistent,
    /// A persistent znode with a sequence number appended to its name.
    PersistentSequential,
    /// A znode that is deleted when its session ends.
    Ephemeral,
    /// An ephemeral znode with a sequence number appended to its name.
    EphemeralSequential,
    /// A znode that the server deletes after its last child is deleted.
    Container,
    /// A znode that the server deletes once it has no children and has been unmodified for this many ms.
    Ttl(i64),
    /// A TTL znode (time to live in ms) with a sequence number appended to its name.
    TtlSequential(i64),
}

impl CreateMode {
    /// Whether the server appends a sequence number to the znode's name.
    #[must_use]
    pub fn is_sequential(self) -> bool {
        matches!(
            self,
            Self::PersistentSequential | Self::EphemeralSequential | Self::TtlSequential(_)
        )
    }

    fn to_wire(self) -> (CreateOp, i32, i64) {
        match self {
            Self::Persistent => (CreateOp::Create, 0, NO_TTL),
            Self::Ephemeral => (CreateOp::Create, 1, NO_TTL),
            Self::PersistentSequential => (CreateOp::Create, 2, NO_TTL),
            Self::EphemeralSequential => (CreateOp::Create, 3, NO_TTL),
            Self::Container => (CreateOp::Container, 4, NO_TTL),
            Self::Ttl(ms) => (CreateOp::Ttl, 5, ms),
            Self::TtlSequential(ms) => (CreateOp::Ttl, 6, ms),
        }
    }
}

/// The data and `Stat` of a znode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeData {
    /// The znode's data; `None` if it is null.
    pub data: Option<Bytes>,
    /// The znode's metadata.
    pub stat: Stat,
}

impl Client {
    /// Prepends the chroot to a client path.
    fn server_path(&self, path: &str) -> String {
        match (self.chroot.as_str(), path) {
            ("", path) => path.to_owned(),
            (chroot, "/") => chroot.to_owned(),
            (chroot, path) => format!("{chroot}{path}"),
        }
    }

    fn checked_server_path(&self, path: &str) -> Result<String, ClientError> {
        validate(path, false).map_err(ClientError::Path)?;
        Ok(self.server_path(path))
    }

    async fn request(&self, request: Request) -> Result<Response, ClientError> {
        self.call(request, SessionEffect::Nothing).await
    }

    fn watch_effect(watch: bool, kind: WatchKind, path: &str) -> SessionEffect {
        if watch {
            SessionEffect::Watch(kind, path.to_owned())
        } else {
            SessionEffect::Nothing
        }
    }

    /// Creates a znode and returns its path, including any sequence number.
    ///
    /// # Errors
    /// Fails with `NodeExists` if the path exists, `NoNode` if the parent is missing, or another [`ClientError`].
    pub async fn create(
        &self,
        path: &str,
        data: Option<Bytes>,
        acl: Vec<Acl>,
        mode: CreateMode,
    ) -> Result<String, ClientError> {
        validate(path, mode.is_sequential()).map_err(ClientError::Path)?;
        let (op, flags, ttl_ms) = mode.to_wire();
        let create = CreateRequest {
            path: self.server_path(path),
            data,
            acl: Some(acl),
            flags,
            ttl_ms,
        };
        match self.request(Request::Create { create, op }).await? {
            Response::Path(path) | Response::PathStat(path, _) => {
                let own = path.strip_prefix(&self.chroot).map(str::to_owned);
                Ok(own.unwrap_or(path))
            }
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Deletes a znode. A `version` of -1 matches any version.
    ///
    /// # Errors
    /// Fails with `NoNode`, `BadVersion`, `NotEmpty` or another [`ClientError`].
    pub async fn delete(&self, path: &str, version: i32) -> Result<(), ClientError> {
        let path = self.checked_server_path(path)?;
        self.request(Request::Delete { path, version }).await?;
        Ok(())
    }

    /// Deletes the given znodes atomically in one multi.
    ///
    /// # Errors
    /// Fails with the [`ClientError`] of the first znode that could not be deleted.
    pub async fn delete_all(&self, paths: &[String]) -> Result<(), ClientError> {
        let delete = |path: &String| MultiOp::Delete {
            path: path.clone(),
            version: -1,
        };
        match self.multi(paths.iter().map(delete).collect()).await? {
            Some((_, error)) => Err(error),
            None => Ok(()),
        }
    }

    /// Applies all operations or none. Returns the index and the error of the operation that the server refused, if any.
    ///
    /// # Errors
    /// Fails if a path is invalid, the connection is lost or the session has ended.
    pub async fn multi(
        &self,
        mut ops: Vec<MultiOp>,
    ) -> Result<Option<(usize, ClientError)>, ClientError> {
        for op in &mut ops {
            let (MultiOp::Create {
                create: CreateRequest { path, .. },
                ..
            }
            | MultiOp::Delete { path, .. }
            | MultiOp::SetData { path, .. }
            | MultiOp::Check { path, .. }) = op;
            *path = self.checked_server_path(path)?;
        }
        match self.request(Request::Multi(ops)).await? {
            Response::Multi(results) => {
                Ok(results
                    .iter()
                    .enumerate()
                    .find_map(|(at, result)| match result {
                        MultiResult::Error(code) if *code != 0 => {
                            Some((at, ClientError::Code(*code)))
                        }
                        _ => None,
                    }))
            }
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Returns the `Stat` of a znode. With `watch`, sets a watch even if the znode does not exist.
    ///
    /// # Errors
    /// Fails with `NoNode` if the znode does not exist, or with another [`ClientError`].
    pub async fn exists(&self, path: &str, watch: bool) -> Result<Stat, ClientError> {
        let path = self.checked_server_path(path)?;
        let effect = Self::watch_effect(watch, WatchKind::Exist, &path);
        match self.call(Request::Exists { path, watch }, effect).await? {
            Response::Stat(stat) => Ok(stat),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Returns the data and `Stat` of a znode, and optionally sets a data watch.
    ///
    /// # Errors
    /// Fails with `NoNode`, `NoAuth` or another [`ClientError`].
    pub async fn get_data(&self, path: &str, watch: bool) -> Result<NodeData, ClientError> {
        let path = self.checked_server_path(path)?;
        self.data_at(path, watch).await
    }

    async fn data_at(&self, path: String, watch: bool) -> Result<NodeData, ClientError> {
        let effect = Self::watch_effect(watch, WatchKind::Data, &path);
        match self.call(Request::GetData { path, watch }, effect).await? {
            Response::Data(data, stat) => Ok(NodeData { data, stat }),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Replaces the data of a znode. A `version` of -1 matches any version.
    ///
    /// # Errors
    /// Fails with `NoNode`, `BadVersion` or another [`ClientError`].
    pub async fn set_data(
        &self,
        path: &str,
        data: Bytes,
        version: i32,
    ) -> Result<Stat, ClientError> {
        let path = self.checked_server_path(path)?;
        let data = Some(data);
        let request = Request::SetData {
            path,
            data,
            version,
        };
        match self.request(request).await? {
            Response::Stat(stat) => Ok(stat),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Returns the unsorted child names and the `Stat` of a znode, and optionally sets a child watch.
    ///
    /// # Errors
    /// Fails with `NoNode`, `NoAuth` or another [`ClientError`].
    pub async fn children(
        &self,
        path: &str,
        watch: bool,
    ) -> Result<(Vec<String>, Stat), ClientError> {
        let path = self.checked_server_path(path)?;
        let effect = Self::watch_effect(watch, WatchKind::Child, &path);
        match self
            .call(Request::GetChildren2 { path, watch }, effect)
            .await?
        {
            Response::ChildrenStat(names, stat) => Ok((names, stat)),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Returns the ACL and `Stat` of a znode.
    ///
    /// # Errors
    /// Fails with `NoNode`, `NoAuth` or another [`ClientError`].
    pub async fn acl(&self, path: &str) -> Result<(Vec<Acl>, Stat), ClientError> {
        let path = self.checked_server_path(path)?;
        match self.request(Request::GetAcl { path }).await? {
            Response::Acl(acl, stat) => Ok((acl, stat)),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Replaces the ACL of a znode. `version` is the expected ACL version; -1 matches any.
    ///
    /// # Errors
    /// Fails with `NoNode`, `BadVersion`, `InvalidAcl` or another [`ClientError`].
    pub async fn set_acl(
        &self,
        path: &str,
        acl: Vec<Acl>,
        version: i32,
    ) -> Result<Stat, ClientError> {
        let path = self.checked_server_path(path)?;
        let acl = Some(acl);
        let request = Request::SetAcl { path, acl, version };
        match self.request(request).await? {
            Response::Stat(stat) => Ok(stat),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Waits until the connected server has applied everything that the leader had committed when the request was sent.
    ///
    /// # Errors
    /// Fails if the path is invalid, the connection is lost or the session has ended.
    pub async fn sync(&self, path: &str) -> Result<(), ClientError> {
        let path = Some(self.checked_server_path(path)?);
        self.request(Request::Sync { path }).await?;
        Ok(())
    }

    /// Adds credentials to the session. The client resends them after every reconnect.
    ///
    /// # Errors
    /// Fails with `AuthFailed`, which also ends the session, or with another [`ClientError`].
    pub async fn add_auth(&self, scheme: &str, auth: Bytes) -> Result<(), ClientError> {
        let request = Request::Auth {
            scheme: Some(scheme.to_owned()),
            auth: Some(auth),
        };
        self.call(request, SessionEffect::AddAuth).await?;
        Ok(())
    }

    /// Returns the identities that the server has authenticated for this connection.
    ///
    /// # Errors
    /// Fails if the connection is lost or the session has ended.
    pub async fn who_am_i(&self) -> Result<Vec<ClientInfo>, ClientError> {
        match self.request(Request::WhoAmI).await? {
            Response::WhoAmI(identities) => Ok(identities),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Sets a persistent watch on `path`; with `recursive`, it also covers all descendants.
    ///
    /// # Errors
    /// Fails if the path is invalid, the server rejects the watch or the connection is lost.
    pub async fn add_watch(&self, path: &str, recursive: bool) -> Result<(), ClientError> {
        let path = self.checked_server_path(path)?;
        let kind = if recursive {
            WatchKind::Recursive
        } else {
            WatchKind::Persistent
        };
        let effect = SessionEffect::Watch(kind, path.clone());
        let mode = i32::from(recursive);
        self.call(Request::AddWatch { path, mode }, effect).await?;
        Ok(())
    }

    /// Removes this session's watches of the given type from `path`.
    ///
    /// # Errors
    /// Fails with `NoWatcher`, without contacting the server, if there is no such watch, or with another
    /// [`ClientError`].
    pub async fn remove_watches(&self, path: &str, what: WatchSelector) -> Result<(), ClientError> {
        let path = self.checked_server_path(path)?;
        let effect = SessionEffect::Unwatch(what, path.clone());
        let kind = what.to_wire();
        self.call(Request::RemoveWatches { path, kind }, effect)
            .await?;
        Ok(())
    }

    /// Returns the paths of this session's ephemeral znodes that start with `prefix`.
    ///
    /// # Errors
    /// Fails if the prefix is not a valid path, the connection is lost or the session has ended.
    pub async fn ephemerals(&self, prefix: &str) -> Result<Vec<String>, ClientError> {
        let prefix = Some(self.checked_server_path(prefix)?);
        match self.request(Request::GetEphemerals { prefix }).await? {
            Response::Children(paths) => Ok(paths),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Returns the number of descendants of a znode.
    ///
    /// # Errors
    /// Fails with `NoNode`, `NoAuth` or another [`ClientError`].
    pub async fn all_children_number(&self, path: &str) -> Result<i32, ClientError> {
        let path = self.checked_server_path(path)?;
        match self.request(Request::GetAllChildrenNumber { path }).await? {
            Response::Total(number) => Ok(number),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Reads the ensemble membership from `/zookeeper/config`, ignoring the chroot.
    ///
    /// # Errors
    /// Fails if the server rejects the read, the connection is lost or the session has ended.
    pub async fn config(&self, watch: bool) -> Result<NodeData, ClientError> {
        self.data_at("/zookeeper/config".to_owned(), watch).await
    }

    /// Changes the ensemble membership and returns the new config.
    ///
    /// # Errors
    /// Fails with `ReconfigDisabled`, `ReconfigInProgress`, `NewConfigNoQuorum` or another [`ClientError`].
    pub async fn reconfig(&self, change: ReconfigRequest) -> Result<NodeData, ClientError> {
        match self.request(Request::Reconfig(change)).await? {
            Response::Data(data, stat) => Ok(NodeData { data, stat }),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Closes the session. Succeeds if the session has already ended.
    ///
    /// # Errors
    /// Fails if the connection is lost before the reply arrives.
    pub async fn close(&self) -> Result<(), ClientError> {
        match self.call(Request::CloseSession, SessionEffect::Close).await {
            Ok(_) | Err(ClientError::Closed) => Ok(()),
            Err(why) => Err(why),
        }
    }
}

fn unexpected_reply(reply: &Response) -> ClientError {
    DecodeError::Invalid(format!("{reply:?}")).into()
}
