//! Drives Quorate on Kubernetes with kubectl and Helm, as a user would. Provides the demo and the end-to-end checks.
//!
//! Service and pod addresses are reachable only from a node. On the harness's own cluster, the tool therefore
//! re-executes itself inside a node's network namespace for the steps that connect to them.

/// The end-to-end checks.
pub mod checks;
mod connect;
/// The `demo` subcommand.
pub mod demo;
mod idle_holders;
mod images;
mod install;
mod kubectl;
mod library_clients;
mod load;
mod lock_clients;
pub mod monitoring;
mod object_store;
mod old_ensemble;
mod ownership;
mod prometheus;
mod s3;
mod small_disk;
mod watch;
mod zke;

pub use kubectl::Kubectl;

use std::path::PathBuf;

use anyhow::{Context, Result};
use quorate_testkit::cluster::{self, Layout};
use quorate_testkit::docs::root;
use quorate_testkit::progress::Progress;

/// The namespace of the operator.
const OPERATOR_NAMESPACE: &str = "quorate-system";

const CLIENT_PORT: u16 = 2181;

/// A cluster with the operator installed.
#[derive(Debug)]
struct PreparedCluster {
    kubectl: Kubectl,
    layout: Layout,
}

/// Starts a cluster if necessary, and installs this checkout's operator. `guard` runs before anything is installed, and can
/// reject the cluster.
fn prepare(
    progress: &Progress,
    layout: Layout,
    guard: impl FnOnce(&Layout) -> Result<()>,
) -> Result<PreparedCluster> {
    let kubeconfig = cluster::ensure(progress, &layout)?;
    guard(&layout)?;
    let images = images::load(progress, &layout)?;
    let kubectl = Kubectl::new(kubeconfig)?;
    install::operator(progress, &kubectl, &images)?;
    Ok(PreparedCluster { kubectl, layout })
}

/// Resolves `name` relative to the repository root.
fn repository_file(name: &str) -> PathBuf {
    root().join(name)
}

/// Returns the path of a prebuilt binary from the environment variable `variable`.
fn binary(variable: &str) -> Result<PathBuf> {
    let path = std::env::var_os(variable).map(PathBuf::from);
    path.filter(|path| path.is_file())
        .with_context(|| format!("{variable} does not name a binary; use the justfile's recipes"))
}
