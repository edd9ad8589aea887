//! Tests ensembles that consist of several sites, while clients write and take a lock.
//!
//! Each site has a namespace and is pinned to one node, so a fault of the node is a fault of the site. The checks run in
//! the host's network namespace, and their clients reach each site through a NodePort of its node.

mod apache;
mod diagnostics;
pub(super) mod move_in;
pub(super) mod relocation;
mod restart_monitor;
mod site;
pub(super) mod standby;
pub(super) mod stretch;
pub(super) mod upgrade;
mod workload;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use quorate_testkit::cluster::{foreign_kubeconfig, network};
use quorate_testkit::progress::{PollResult, Progress};

use super::operators::StoppedOperator;
use super::{CheckContext, reset_ensemble};
use crate::OPERATOR_NAMESPACE;

/// Timeout for one stage of a check, such as replacing three voters with those of another site. Before each membership change, the
/// operator waits until the servers have been stable for ten seconds.
const STAGE_LIMIT: Duration = Duration::from_secs(180);

/// Time for which a check verifies that the operator does not take a forbidden step. It exceeds the ten seconds that the operator
/// waits before any step.
const OBSERVATION: Duration = Duration::from_secs(15);

/// Runs a check in the host's network namespace.
fn on_host(
    context: &CheckContext<'_>,
    check: impl FnOnce() -> Result<String> + Send,
) -> Result<String> {
    ensure!(
        foreign_kubeconfig(context.layout).is_none(),
        "the checks of sites change the network of the nodes, so they need the harness's cluster; unset KUBECONFIG"
    );
    network::on_host(check)
}

/// Runs a check whose sites have their own operators, while the cluster-wide operator is stopped.
fn without_shared_operator(
    context: &CheckContext<'_>,
    check: impl FnOnce() -> Result<String> + Send,
) -> Result<String> {
    let summary = on_host(context, || {
        let kubectl = context.zke.kubectl;
        let _stopped = StoppedOperator::new(kubectl)?;
        // Wait for the cluster-wide operator to exit, because the first operator to see an ensemble claims it.
        eventually(context.progress, "the shared operator to stop", || {
            let pods = kubectl.get(
                OPERATOR_NAMESPACE,
                &["pods", "--field-selector=status.phase=Running"],
            )?;
            ensure!(pods.pointer("/items/0").is_none(), "a pod still runs");
            Ok(())
        })?;
        check()
    })?;
    reset_ensemble(context)?;
    Ok(summary)
}

/// Retries `attempt` until it succeeds, and prints each new error as progress.
fn eventually<T>(
    progress: &Progress,
    what: &str,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    progress.wait(what, STAGE_LIMIT, || {
        Ok(match attempt() {
            Ok(value) => PollResult::Done(value),
            Err(error) => PollResult::Waiting(format!("{error:#}")),
        })
    })
}

/// Checks `invariant` repeatedly for the time of [`OBSERVATION`].
pub(super) fn consistently(
    progress: &Progress,
    what: &str,
    mut invariant: impl FnMut() -> Result<()>,
) -> Result<()> {
    let began = Instant::now();
    progress.wait(what, STAGE_LIMIT, || {
        invariant().map_err(|error| error.context(format!("expected that {what}")))?;
        Ok(match began.elapsed() >= OBSERVATION {
            true => PollResult::Done(()),
            false => PollResult::Waiting("true so far".to_owned()),
        })
    })
}
