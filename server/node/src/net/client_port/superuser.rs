//! An in-process client session with superuser rights, used for sequences of requests during restore and migration,
//! and for the registries of sites and tenants.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::time::{Instant, timeout, timeout_at};
use zk_wire::Xid;
use zk_wire::client::{MultiResult, OpCode, Request, Response};
use zk_wire::jute::Reader;

use super::in_process::{InProcessClient, superuser_identities};
use super::state::ClientPort;

/// Timeout for one request. Longer than the server keeps a request waiting during a leader change, and shorter than the
/// session timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum size of a reply, in bytes.
const REPLY_LEN_MAX: usize = 4 << 20;

const PING_XID: Xid = Xid(-2);

/// The failure of a request in a `Superuser` session.
#[derive(Debug, Error)]
pub(crate) enum CallError {
    #[error("error {0} of the client protocol")]
    Code(i32),
    #[error("{0}")]
    Closed(String),
    #[error("no answer in time")]
    Timeout,
}

/// An in-process client session with superuser rights.
pub(crate) struct Superuser {
    link: InProcessClient,
    last_xid: i32,
}

impl Superuser {
    pub(crate) async fn connect(port: &Arc<ClientPort>) -> Result<Self, CallError> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let mut link = InProcessClient::open(
            port,
            address,
            superuser_identities(port),
            deadline,
            REPLY_LEN_MAX,
        );
        let connected = timeout_at(deadline, link.connect()).await;
        connected
            .map_err(|_| CallError::Timeout)?
            .map_err(CallError::Closed)?;
        Ok(Self { link, last_xid: 0 })
    }

    /// Sends a request and waits for its reply. Fails if the reply has an error code, the connection closes, or the
    /// request times out.
    pub(crate) async fn call(&mut self, request: &Request) -> Result<(), CallError> {
        self.call_for_reply(request).await.map(drop)
    }

    /// Like [`Superuser::call`], but returns the undecoded body of the reply.
    pub(crate) async fn call_for_reply(&mut self, request: &Request) -> Result<Reader, CallError> {
        let xid = if *request == Request::Ping {
            PING_XID
        } else {
            self.next_xid()
        };
        let answer = timeout(REQUEST_TIMEOUT, self.link.call(xid, request)).await;
        match answer
            .map_err(|_| CallError::Timeout)?
            .map_err(CallError::Closed)?
        {
            (0, body) => Ok(body),
            (code, _) => Err(CallError::Code(code)),
        }
    }

    /// Like [`Superuser::call`], but a multi also fails with the error of its first failed operation.
    pub(crate) async fn write(&mut self, request: &Request) -> Result<(), CallError> {
        let mut body = self.call_for_reply(request).await?;
        if !matches!(request, Request::Multi(_)) {
            return Ok(());
        }
        let Ok(Response::Multi(results)) = Response::decode(OpCode::Multi, &mut body) else {
            return Err(CallError::Closed("the reply is malformed".into()));
        };
        // The operations before the failed one have the code 0.
        for result in results {
            if let MultiResult::Error(code) = result
                && code != 0
            {
                return Err(CallError::Code(code));
            }
        }
        Ok(())
    }

    pub(crate) async fn close(mut self) {
        let xid = self.next_xid();
        self.link.close(xid).await;
    }

    fn next_xid(&mut self) -> Xid {
        self.last_xid = self.last_xid % i32::MAX + 1;
        Xid(self.last_xid)
    }
}
