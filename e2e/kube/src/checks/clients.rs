//! Runs third-party client libraries through the client Service, and verifies that every pod has the same data.

use std::env;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::client::{NODE_EXISTS, flags};
use quorate_testkit::peers::{admin, programs, tree, wait_for};

use super::{ADMIN_PORT, CLIENT_PORT, CheckContext};
use crate::{connect, zke};

/// Timeout for followers to catch up after writes have stopped.
const SYNC_LIMIT: Duration = Duration::from_secs(10);

impl CheckContext<'_> {
    /// Returns the address of the ensemble's client Service.
    pub(super) fn service(&self) -> Result<SocketAddr> {
        self.zke.client_address()
    }

    /// Each pod's name, client address and admin address.
    pub(super) fn pods(&self) -> Result<Vec<(String, SocketAddr, SocketAddr)>> {
        let pods = self.zke.pods()?;
        let addresses = |pod| {
            let (client, admin) = (
                connect::pod(pod, CLIENT_PORT)?,
                connect::pod(pod, ADMIN_PORT)?,
            );
            Ok((zke::pod_name(pod), client, admin))
        };
        pods.iter().map(addresses).collect()
    }
}

/// Runs kazoo, Apache's Java client and the `zookeeper-client` crate against the client Service.
pub(super) fn work_through_the_service(context: &CheckContext<'_>) -> Result<String> {
    let connect = context.service()?.to_string();
    let own = env::current_exe()?;
    let beside = own.parent().context("this program is in no directory")?;
    let outcomes = programs::run_all(beside, &connect)?;
    let names: Vec<_> = outcomes.iter().map(|outcome| outcome.name).collect();
    Ok(format!("{} through {connect}", names.join(", ")))
}

/// Writes through the client Service, and checks that all pods have equal trees and digests.
pub(super) fn same_data_on_every_pod(context: &CheckContext<'_>) -> Result<String> {
    let mut client = connect::client(context.service()?)?;
    match client.create("/level", b"", flags::PERSISTENT) {
        Ok(_) => {}
        Err(error) if error.code() == Some(NODE_EXISTS) => {}
        Err(error) => return Err(error.into()),
    }
    for number in 0..100 {
        client.create(&format!("/level/{number}"), b"data", flags::PERSISTENT)?;
    }
    client.close()?;
    let pods = context.pods()?;
    let mut trees = Vec::new();
    for (name, address, _) in &pods {
        trees.push((
            name,
            tree::read(*address).with_context(|| format!("from {name}"))?,
        ));
    }
    let Some(((_, first), others)) = trees.split_first() else {
        bail!("no pods")
    };
    for (name, other) in others {
        tree::check_equal(first, other).with_context(|| format!("on {name}"))?;
    }
    let digest = equal_digests(context)?;
    Ok(format!(
        "{} nodes on {} pods, digest {digest}",
        first.len(),
        pods.len()
    ))
}

/// Waits until all pods have applied the same zxid, checks that their tree digests are equal, and returns the digest.
pub(super) fn equal_digests(context: &CheckContext<'_>) -> Result<String> {
    equal_digests_of(&context.pods()?)
}

/// Like [`equal_digests`], for `pods` in the format of [`CheckContext::pods`].
pub(super) fn equal_digests_of(pods: &[(String, SocketAddr, SocketAddr)]) -> Result<String> {
    let all = wait_for("pods at one zxid", SYNC_LIMIT, || {
        let mut all = Vec::new();
        for (name, _, address) in pods {
            let status = admin::status(*address).with_context(|| name.to_string())?;
            all.push((status.zxid_applied, status.digest));
        }
        let first = all.first().map(|(zxid, _)| zxid);
        ensure!(all.iter().all(|(zxid, _)| Some(zxid) == first), "{all:?}");
        Ok(all)
    })?;
    // Compare the digests outside the retry loop: a mismatch at the same zxid is a failure even if it is repaired later.
    let (_, digest) = all.first().context("no pods")?;
    let same = all.iter().all(|(_, other)| other == digest);
    ensure!(same, "the trees differ: {all:?}");
    Ok(digest.clone())
}
