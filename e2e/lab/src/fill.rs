//! Clients that write to an ensemble until it rejects further data, for the tests of full memory and full disks.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::client::flags::{EPHEMERAL, EPHEMERAL_SEQUENTIAL, PERSISTENT};
use quorate_testkit::peers::{Client, Ensemble, wait_for};
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::{ConnectResponse, Request};
use zk_wire::{Acl, Id};

/// The session timeout, and the longest wait for a reply or for free space.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// `BADARGUMENTS`, the error for a write that is rejected because memory or disk is full.
const REFUSED: i32 = -8;

/// The approximate size of each node, in bytes.
const NODE_LEN: usize = 30_000;

/// Number of pipelined requests.
const BATCH_LEN: usize = 32;

/// If an ensemble accepts this many znodes, the test concludes that it enforces no limit.
const NODES_MAX: usize = 50_000;

/// The part of each znode that is made large in order to fill the ensemble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// Each znode has a large value.
    Data,
    /// Each znode has a long name.
    Paths,
    /// Each znode has a long, unique ACL.
    Acls,
    /// Each znode is ephemeral and has a long name, which the server stores a second time in its index of ephemerals.
    Ephemerals,
}

impl Shape {
    /// All shapes.
    pub const ALL: [Self; 4] = [Self::Data, Self::Paths, Self::Acls, Self::Ephemerals];

    fn path(self, n: usize) -> String {
        let is_long = matches!(self, Self::Paths | Self::Ephemerals);
        format!(
            "/fill-{n:06}{}",
            "x".repeat(if is_long { NODE_LEN } else { 0 })
        )
    }

    fn create(self, n: usize) -> Request {
        let mut acl = vec![Acl::world(31)];
        if self == Self::Acls {
            acl.extend((0..NODE_LEN / 300).map(|user| Acl {
                perms: 1,
                id: Id {
                    scheme: Some("digest".into()),
                    id: Some(format!("{user}:{n:0280}")),
                },
            }));
        }
        let create = CreateRequest {
            path: self.path(n),
            data: (self == Self::Data).then(|| vec![b'x'; NODE_LEN].into()),
            acl: Some(acl),
            flags: if self == Self::Ephemerals {
                EPHEMERAL
            } else {
                PERSISTENT
            },
            ttl_ms: NO_TTL,
        };
        Request::Create {
            create,
            op: CreateOp::Create,
        }
    }
}

/// The znodes that were created until the ensemble refused more, and the session that created them.
#[derive(Debug)]
pub struct Fill {
    shape: Shape,
    created: Vec<usize>,
    session: ConnectResponse,
}

impl Fill {
    /// Creates nodes until a whole batch is refused.
    ///
    /// # Errors
    /// Fails on any other error, or if there is no refusal.
    pub fn until_refused(address: SocketAddr, shape: Shape) -> Result<Self> {
        let mut client = Client::connect(address, TIMEOUT)?;
        let mut created = Vec::new();
        for first in (0..NODES_MAX).step_by(BATCH_LEN) {
            let batch: Vec<usize> = (first..first + BATCH_LEN).collect();
            let accepted = accepted(&mut client, &batch, |n| shape.create(n))?;
            if accepted.is_empty() {
                ensure!(!created.is_empty(), "no node was accepted");
                let session = client.session().clone();
                return Ok(Self {
                    shape,
                    created,
                    session,
                });
            }
            created.extend(accepted);
        }
        bail!("the ensemble never refused to grow")
    }

    /// Number of nodes.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.created.len()
    }

    /// Overwrites the value of every created znode `rounds` times, in the reverse of the order in which a snapshot saves them.
    /// Meant for znodes with large values ([`Shape::Data`]).
    ///
    /// # Errors
    /// Fails if a write fails or stays refused.
    pub fn rewrite(&self, address: SocketAddr, rounds: usize) -> Result<()> {
        let mut client = Client::resume(address, TIMEOUT, &self.session)?;
        let set = |n| Request::SetData {
            path: self.shape.path(n),
            data: Some(vec![b'y'; NODE_LEN].into()),
            version: -1,
        };
        let mut batches = (0..rounds).flat_map(|_| self.created.rchunks(BATCH_LEN));
        batches.try_for_each(|batch| until_accepted(&mut client, batch, set))
    }

    /// Fragments the servers' heaps by shrinking a scattered subset of the large values ([`Shape::Data`]) in two passes. That
    /// leaves gaps that the new values cannot reuse.
    pub(crate) fn fragment(&self, address: SocketAddr) -> Result<()> {
        let mut client = Client::resume(address, TIMEOUT, &self.session)?;
        for round in 1..=2 {
            let data = vec![b'z'; NODE_LEN - round * 4096];
            for n in self.created.iter().filter(|n| *n % 4 >= round) {
                client.set(&self.shape.path(*n), &data)?;
            }
        }
        Ok(())
    }

    /// Deletes the nodes, and waits until the data can grow again.
    ///
    /// # Errors
    /// Fails if the session or a node is gone, or if a delete is refused.
    pub fn delete(self, address: SocketAddr) -> Result<()> {
        let mut client = Client::resume(address, TIMEOUT, &self.session)?;
        let delete = |n| Request::Delete {
            path: self.shape.path(n),
            version: -1,
        };
        for batch in self.created.chunks(BATCH_LEN) {
            ensure!(
                accepted(&mut client, batch, delete)? == batch,
                "a delete was refused"
            );
        }
        until_accepted(&mut client, &[0], |n| self.shape.create(n))?;
        client.call(&delete(0))?;
        Ok(client.close()?)
    }
}

/// Sends a request for each node of `batch`, and returns the nodes whose request was not refused.
fn accepted(
    client: &mut Client,
    batch: &[usize],
    request: impl Fn(usize) -> Request,
) -> Result<Vec<usize>> {
    let requests: Vec<Request> = batch.iter().copied().map(request).collect();
    let mut accepted = Vec::new();
    for (n, reply) in batch.iter().zip(client.call_all(&requests)?) {
        match reply {
            Ok(_) => accepted.push(*n),
            Err(REFUSED) => {}
            Err(code) => bail!("error {code} for node {n}"),
        }
    }
    Ok(accepted)
}

fn until_accepted(
    client: &mut Client,
    batch: &[usize],
    request: impl Fn(usize) -> Request,
) -> Result<()> {
    let mut left = batch.to_vec();
    wait_for("room for a write", TIMEOUT, || {
        let result =
            accepted(client, &left, &request).map(|done| left.retain(|n| !done.contains(n)));
        ensure!(result.is_err() || left.is_empty(), "refused");
        Ok(result)
    })?
}

/// Checks that a new session can take, read and release a lock.
///
/// # Errors
/// Fails if any of these steps fails.
pub fn check_usable(address: SocketAddr) -> Result<()> {
    let mut client = Client::connect(address, TIMEOUT).context("no new session")?;
    let lock = client
        .create("/lock-", b"owner", EPHEMERAL_SEQUENTIAL)
        .context("no lock")?;
    client.get(&lock, false)?;
    client.delete(&lock)?;
    Ok(client.close()?)
}

/// Checks that no started server has exited.
///
/// # Errors
/// Fails with the end of that server's log.
pub fn check_running(ensemble: &mut Ensemble) -> Result<()> {
    for server in ensemble
        .servers
        .iter_mut()
        .filter(|server| server.is_started())
    {
        let (id, process) = (server.id, server.process()?);
        if let Some(status) = process.ended()? {
            bail!("server {id} ended with {status}: {}", process.log_tail());
        }
    }
    Ok(())
}
