//! Reads one znode on behalf of a user of the admin port's znode page.
//!
//! The read uses an ordinary client session with the user's identities, so ACLs, request limits and authentication
//! rules apply.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;
use tokio::time::{Instant, timeout_at};
use zk_wire::client::{ErrorCode, OpCode, Request, Response};
use zk_wire::data::Stat;
use zk_wire::{Acl, Id, Xid};

use super::in_process::Link;
use super::listener::ClientPort;

/// Total timeout for opening a session and reading all parts of a znode.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Maximum size of a reply in bytes, enough for several hundred thousand child names.
const ANSWER_LEN_MAX: usize = 16 << 20;

/// The data of a znode is not fetched if it is larger than this many bytes.
const DATA_LEN_MAX: i32 = 8 << 20;

/// The reason why a znode could not be read.
#[derive(Debug, Error)]
pub enum ZnodeError {
    /// The server rejected the request with this ZooKeeper error code.
    #[error("error {0} of the client protocol")]
    Code(i32),
    /// The session could not be opened, or no valid reply arrived.
    #[error("{0}")]
    Failed(String),
}

/// The reason why a znode's data, ACL or child list is omitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hidden {
    /// The znode's ACL denies access.
    Denied,
    /// The data is too large to fetch.
    TooLong,
    /// The request failed for another reason, given as text.
    Failed(String),
}

/// The contents of a znode. Each part is read by a separate request, so this is not an atomic snapshot.
#[derive(Debug)]
pub struct Znode {
    /// The znode's metadata, from an `exists` request.
    pub stat: Stat,
    /// The znode's data. `Ok(None)` means that the data is null.
    pub data: Result<Option<Bytes>, Hidden>,
    /// The znode's access control list.
    pub acl: Result<Vec<Acl>, Hidden>,
    /// The names of the znode's children, sorted.
    pub children: Result<Vec<String>, Hidden>,
}

/// Reads the znode at `path` as a client at `address` that is authenticated as `identities`.
///
/// # Errors
/// Fails if the znode does not exist, the server rejects the `exists` request, or no reply arrives in time.
pub async fn read_znode(
    port: &Arc<ClientPort>,
    address: SocketAddr,
    identities: Vec<Id>,
    path: &str,
) -> Result<Znode, ZnodeError> {
    let deadline = Instant::now() + ANSWER_MAX;
    let mut link = Link::begin(port, address, identities, deadline, ANSWER_LEN_MAX);
    let connected = timeout_at(deadline, link.connect()).await;
    let connected = connected.map_err(|_| "no session was opened in time".to_owned());
    connected
        .and_then(|connected| connected)
        .map_err(ZnodeError::Failed)?;
    let mut asker = Asker {
        link,
        deadline,
        xid: Xid(0),
    };
    let znode = asker.znode(path).await;
    let last = Xid(asker.xid.0 + 1);
    asker.link.close(last).await;
    znode
}

struct Asker {
    link: Link,
    deadline: Instant,
    xid: Xid,
}

impl Asker {
    async fn znode(&mut self, path: &str) -> Result<Znode, ZnodeError> {
        let (path, watch) = (path.to_owned(), false);
        let exists = Request::Exists {
            path: path.clone(),
            watch,
        };
        let Response::Stat(stat) = self.ask(OpCode::Exists, &exists).await? else {
            return Err(ZnodeError::Failed("the answer has no stat".into()));
        };
        let data = if stat.data_length > DATA_LEN_MAX {
            Err(Hidden::TooLong)
        } else {
            let get = Request::GetData {
                path: path.clone(),
                watch,
            };
            self.part(OpCode::GetData, &get).await
        };
        let acl = Request::GetAcl { path: path.clone() };
        let acl = self.part(OpCode::GetAcl, &acl).await;
        // Fetch the children last, because an oversized reply makes the connection unusable.
        let children = Request::GetChildren { path, watch };
        let children = self.part(OpCode::GetChildren, &children).await;
        Ok(Znode {
            stat,
            data: only(data, |answer| {
                if let Response::Data(data, _) = answer {
                    return Some(data);
                }
                None
            }),
            acl: only(acl, |answer| {
                if let Response::Acl(acl, _) = answer {
                    return Some(acl);
                }
                None
            }),
            children: only(children, |answer| {
                if let Response::Children(mut names) = answer {
                    names.sort_unstable();
                    return Some(names);
                }
                None
            }),
        })
    }

    async fn ask(&mut self, op: OpCode, request: &Request) -> Result<Response, ZnodeError> {
        self.xid = Xid(self.xid.0 + 1);
        let asked = timeout_at(self.deadline, self.link.ask(self.xid, request)).await;
        let asked = asked.map_err(|_| ZnodeError::Failed("no answer in time".into()))?;
        let (code, mut body) = asked.map_err(ZnodeError::Failed)?;
        if code != 0 {
            return Err(ZnodeError::Code(code));
        }
        Response::decode(op, &mut body).map_err(|e| ZnodeError::Failed(e.to_string()))
    }

    async fn part(&mut self, op: OpCode, request: &Request) -> Result<Response, Hidden> {
        self.ask(op, request).await.map_err(|error| match error {
            ZnodeError::Code(code) if code == ErrorCode::NoAuth.to_wire() => Hidden::Denied,
            ZnodeError::Code(_) => Hidden::Failed(error.to_string()),
            ZnodeError::Failed(why) => Hidden::Failed(why),
        })
    }
}

/// Extracts a value from a response with `take`. Fails if the response is of an unexpected kind.
fn only<T>(
    answer: Result<Response, Hidden>,
    take: impl FnOnce(Response) -> Option<T>,
) -> Result<T, Hidden> {
    let unexpected = || Hidden::Failed("unexpected kind of answer".into());
    take(answer?).ok_or_else(unexpected)
}
