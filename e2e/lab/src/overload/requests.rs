//! Client helpers that build and pipeline the requests of the overload cases.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Failure};
use zk_wire::Acl;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::{ErrorCode, MultiOp, MultiResult, Request};

/// Makes `super:pw` the super user.
pub(super) const SUPER: &str =
    "DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=";

/// The parent of all znodes that a case creates.
pub(super) const ROOT: &str = "/o";

/// A payload size in bytes just under the maximum request size.
pub(super) const LONGEST: usize = 1_040_000;

/// Session timeout, also used as the reply timeout.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// Number of requests that a connection pipelines before it reads the replies.
const PIPELINE: usize = 1_000;

/// The state of one run of an overload case.
#[derive(Debug)]
pub(super) struct Run {
    /// The scale factor: 1 or 10.
    pub(super) scale: usize,
    /// A client connected to a follower.
    pub(super) client: Client,
    pub(super) follower: SocketAddr,
    pub(super) leader: SocketAddr,
    /// The persistent znodes created so far, parents first.
    pub(super) created: Vec<String>,
}

pub(super) fn node(path: String, data: &Bytes, flags: i32) -> CreateRequest {
    CreateRequest {
        path,
        data: Some(data.clone()),
        acl: Some(vec![Acl::world(31)]),
        flags,
        ttl_ms: NO_TTL,
    }
}

pub(super) fn create_op(path: String, flags: i32) -> MultiOp {
    let (create, op) = (node(path, &Bytes::new(), flags), CreateOp::Create);
    MultiOp::Create { create, op }
}

pub(super) fn login(name: &str) -> Request {
    Request::Auth {
        scheme: Some("digest".to_owned()),
        auth: Some(format!("{name}:pw").into()),
    }
}

pub(super) fn connect(address: SocketAddr) -> Result<Client> {
    Ok(Client::connect(address, TIMEOUT)?)
}

/// Pipelines requests, each of which must succeed.
pub(super) fn all(client: &mut Client, requests: impl IntoIterator<Item = Request>) -> Result<()> {
    let mut requests = requests.into_iter().peekable();
    while requests.peek().is_some() {
        let batch: Vec<Request> = requests.by_ref().take(PIPELINE).collect();
        let refused = client.call_all(&batch)?.into_iter().find_map(Result::err);
        ensure!(refused.is_none(), "error {refused:?}");
    }
    Ok(())
}

/// Executes operations in multis of the maximum size, each of which must succeed. `len` is the encoded size of one operation.
pub(super) fn multis(
    client: &mut Client,
    len: usize,
    ops: impl IntoIterator<Item = MultiOp>,
) -> Result<()> {
    let mut ops = ops.into_iter().peekable();
    while ops.peek().is_some() {
        let results = client.multi(ops.by_ref().take((LONGEST / len).max(1)).collect())?;
        let failed = results
            .iter()
            .find(|r| matches!(r, MultiResult::Error(1.. | ..=-1)));
        ensure!(failed.is_none(), "{failed:?}");
    }
    Ok(())
}

/// Sends a request that exceeds a limit, and checks that it fails with `code`.
pub(super) fn refused(client: &mut Client, request: &Request, code: ErrorCode) -> Result<()> {
    let answer = client.call(request).err();
    ensure!(
        answer.as_ref().and_then(Failure::code) == Some(code.to_wire()),
        "{answer:?} instead of {code:?}"
    );
    Ok(())
}

impl Run {
    pub(super) fn new(scale: usize, follower: SocketAddr, leader: SocketAddr) -> Result<Self> {
        let mut client = connect(follower)?;
        let created = vec![client.create(ROOT, b"", PERSISTENT)?];
        Ok(Self {
            scale,
            client,
            follower,
            leader,
            created,
        })
    }

    /// Creates persistent nodes without data.
    pub(super) fn create_all(&mut self, paths: Vec<String>) -> Result<()> {
        let len = paths.iter().map(String::len).max().unwrap_or(0) + 48;
        multis(
            &mut self.client,
            len,
            paths.iter().map(|path| create_op(path.clone(), PERSISTENT)),
        )?;
        self.created.extend(paths);
        Ok(())
    }

    /// Makes `count` concurrent clients of the leader each send `request` `times` times.
    pub(super) fn herd(&self, count: usize, times: usize, request: &Request) -> Result<()> {
        let clients: Vec<Client> = (0..count)
            .map(|_| connect(self.leader))
            .collect::<Result<_>>()?;
        thread::scope(|scope| {
            let ask = |mut client: Client| {
                scope.spawn(move || {
                    (0..times).try_for_each(|_| client.call(request).map(drop))?;
                    client.close()
                })
            };
            let threads: Vec<_> = clients.into_iter().map(ask).collect();
            threads.into_iter().try_for_each(|thread| {
                Ok(thread.join().map_err(|_| anyhow!("a client panicked"))??)
            })
        })
    }

    /// Deletes all nodes of the run.
    pub(super) fn clean_up(self) -> Result<()> {
        self.client.close()?;
        let mut client = connect(self.follower)?;
        client.call(&login("super"))?;
        // Group the paths by length, because the longest path in a group determines how many deletes fit in one multi. In a
        // single group, a few long paths would force one request per path, and the number of requests would grow quadratically.
        let groups = self
            .created
            .chunk_by(|a, b| a.len().ilog2() == b.len().ilog2());
        for paths in groups.rev() {
            let len = paths.iter().map(String::len).max().unwrap_or(0) + 17;
            let deletions = paths.iter().rev().cloned();
            let deletions = deletions.map(|path| MultiOp::Delete { path, version: -1 });
            multis(&mut client, len, deletions).context("cannot delete the nodes")?;
        }
        Ok(client.close()?)
    }
}
