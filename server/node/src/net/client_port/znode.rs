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

use super::in_process::InProcessClient;
use super::state::ClientPort;

/// Total timeout for opening a session and reading all parts of a znode.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a reply in bytes, enough for several hundred thousand child names.
const REPLY_LEN_MAX: usize = 16 << 20;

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
pub enum OmitReason {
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
    pub data: Result<Option<Bytes>, OmitReason>,
    /// The znode's access control list.
    pub acl: Result<Vec<Acl>, OmitReason>,
    /// The names of the znode's children, sorted.
    pub children: Result<Vec<String>, OmitReason>,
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
    let deadline = Instant::now() + READ_TIMEOUT;
    let mut link = InProcessClient::open(port, address, identities, deadline, REPLY_LEN_MAX);
    let connected = timeout_at(deadline, link.connect()).await;
    let connected = connected.map_err(|_| "no session was opened in time".to_owned());
    connected
        .and_then(|connected| connected)
        .map_err(ZnodeError::Failed)?;
    let mut reader = ZnodeReader {
        link,
        deadline,
        xid: Xid(0),
    };
    let znode = reader.znode(path).await;
    let last = Xid(reader.xid.0 + 1);
    reader.link.close(last).await;
    znode
}

struct ZnodeReader {
    link: InProcessClient,
    deadline: Instant,
    xid: Xid,
}

impl ZnodeReader {
    async fn znode(&mut self, path: &str) -> Result<Znode, ZnodeError> {
        let (path, watch) = (path.to_owned(), false);
        let exists = Request::Exists {
            path: path.clone(),
            watch,
        };
        let Response::Stat(stat) = self.call(OpCode::Exists, &exists).await? else {
            return Err(ZnodeError::Failed("the answer has no stat".into()));
        };
        let data = if stat.data_length > DATA_LEN_MAX {
            Err(OmitReason::TooLong)
        } else {
            let get = Request::GetData {
                path: path.clone(),
                watch,
            };
            self.read_part(OpCode::GetData, &get).await
        };
        let acl = Request::GetAcl { path: path.clone() };
        let acl = self.read_part(OpCode::GetAcl, &acl).await;
        // Fetch the children last, because an oversized reply makes the connection unusable.
        let children = Request::GetChildren { path, watch };
        let children = self.read_part(OpCode::GetChildren, &children).await;
        Ok(Znode {
            stat,
            data: extract(data, |answer| {
                if let Response::Data(data, _) = answer {
                    return Some(data);
                }
                None
            }),
            acl: extract(acl, |answer| {
                if let Response::Acl(acl, _) = answer {
                    return Some(acl);
                }
                None
            }),
            children: extract(children, |answer| {
                if let Response::Children(mut names) = answer {
                    names.sort_unstable();
                    return Some(names);
                }
                None
            }),
        })
    }

    async fn call(&mut self, op: OpCode, request: &Request) -> Result<Response, ZnodeError> {
        self.xid = Xid(self.xid.0 + 1);
        let asked = timeout_at(self.deadline, self.link.call(self.xid, request)).await;
        let asked = asked.map_err(|_| ZnodeError::Failed("no answer in time".into()))?;
        let (code, mut body) = asked.map_err(ZnodeError::Failed)?;
        if code != 0 {
            return Err(ZnodeError::Code(code));
        }
        Response::decode(op, &mut body).map_err(|e| ZnodeError::Failed(e.to_string()))
    }

    async fn read_part(&mut self, op: OpCode, request: &Request) -> Result<Response, OmitReason> {
        self.call(op, request).await.map_err(|error| match error {
            ZnodeError::Code(code) if code == ErrorCode::NoAuth.to_wire() => OmitReason::Denied,
            ZnodeError::Code(_) => OmitReason::Failed(error.to_string()),
            ZnodeError::Failed(why) => OmitReason::Failed(why),
        })
    }
}

/// Extracts a value from a response with `take`. Fails if the response is of an unexpected kind.
fn extract<T>(
    answer: Result<Response, OmitReason>,
    take: impl FnOnce(Response) -> Option<T>,
) -> Result<T, OmitReason> {
    let unexpected = || OmitReason::Failed("unexpected kind of answer".into());
    take(answer?).ok_or_else(unexpected)
}
