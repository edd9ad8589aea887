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

use anyhow::{Result, ensure};
use quorate_testkit::cluster::{foreign_kubeconfig, network};

use super::operators::StoppedOperator;
use super::stages::eventually;
use super::{CheckContext, reset_ensemble};
use crate::OPERATOR_NAMESPACE;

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
