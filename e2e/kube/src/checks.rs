//! Runs the end-to-end checks on Kubernetes. Each check prints its measurements.

mod alerts;
mod api_errors;
mod autoscaler;
mod backups;
mod broken_pods;
mod catalog;
mod chart;
mod chart_upgrades;
mod clients;
mod context;
mod copies;
mod credentials;
mod data_recovery;
mod default_clients;
mod default_images;
mod deletion;
mod disaster_recovery;
mod docs;
mod drill;
mod examples;
mod failed_rollouts;
mod failpoints;
mod faults;
mod hardened;
mod idle;
mod issuers;
mod lag;
mod leaderless;
mod listeners;
mod lock_holder;
mod migration;
mod mistakes;
mod network;
mod node_loss;
mod observers;
mod operators;
mod parallel;
mod peer_tls;
mod pinned_clients;
mod placement;
mod platforms;
mod plugin;
mod pod_shutdown;
mod published;
mod random_scaling;
mod rebalancing;
mod refused_objects;
mod released;
mod repeated_restarts;
mod report;
mod restarts;
mod rule_costs;
mod runner;
mod scaling;
mod selection;
mod sessions;
mod settings;
mod sites;
mod spec_changes;
mod stages;
mod steady_state;
mod stopping;
mod storage_classes;
mod subtree;
mod tenants;
mod tls;
mod traces;
mod validation;
mod versions;
mod volume_loss;
mod volumes;
mod voter_replacement;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use quorate_testkit::applications;
use quorate_testkit::cluster::{self, Layout};
use quorate_testkit::peers::{apache, programs};
use quorate_testkit::progress::Progress;
use quorate_testkit::tools::{conda, debian};
use serde_json::{Value, json};

use self::catalog::{CLUSTER_CHECKS, LONG_CHECKS};
pub use self::parallel::run_on_clusters;
pub use self::runner::run_checks;
pub use self::selection::CheckSelection;
use super::zke::Zke;
use super::{CLIENT_PORT, connect, ownership, prepare};

const ENSEMBLE: &str = "e2e";
const ADMIN_PORT: u16 = 8080;
const READY_LIMIT: Duration = Duration::from_secs(180);

/// The context of a check: the ensemble under test, the cluster layout and the progress reporter.
struct CheckContext<'a> {
    progress: &'a Progress,
    layout: &'a Layout,
    zke: Zke<'a>,
    /// True with `--soak`: checks use their large repetition counts and real-time durations.
    is_soak: bool,
}

/// Prepares a cluster and runs the selected checks. If this call created the cluster, it also deletes the cluster afterwards.
///
/// # Errors
/// If the cluster or the ensemble does not start. A failed check is reported in the exit code instead.
pub fn run(progress: &Progress, layout: Layout, choice: &CheckSelection) -> Result<ExitCode> {
    let ours = cluster::foreign_kubeconfig(&layout).is_none() && !layout.kubeconfig().exists();
    let outcome = prepare_and_run(progress, layout.clone(), choice);
    if ours {
        cluster::down(progress, &layout)?;
        cluster::check_clean(&layout)?;
    }
    outcome
}

fn prepare_and_run(
    progress: &Progress,
    layout: Layout,
    choice: &CheckSelection,
) -> Result<ExitCode> {
    let installed = prepare(progress, layout, ownership::check_disposable)?;
    fetch_programs(progress, choice)?;
    let mut words = vec!["kube-test", "--checks-only"];
    words.extend(["--name", installed.layout.name()]);
    words.extend(choice.arguments()?);
    match connect::enter(&installed.layout, &words)? {
        Some(code) => Ok(code),
        None => run_checks(progress, &installed.layout, choice),
    }
}

/// Downloads the programs that the selected checks need. The checks run in a network namespace without Internet access.
fn fetch_programs(progress: &Progress, choice: &CheckSelection) -> Result<()> {
    let long = choice.among(LONG_CHECKS);
    if long.iter().any(|check| check.name.starts_with("tenants::")) {
        applications::jars(progress, "solr")?;
        applications::jars(progress, "kafka")?;
        quorate_testkit::peers::programs::clickhouse_server()?;
    }
    if long
        .iter()
        .any(|check| check.name.starts_with("sessions::"))
    {
        programs::holding(progress)?;
    }
    let needs_no_more = |name: &str| {
        [
            "sites::",
            "tenants::",
            "rebalancing::",
            "released::",
            "sessions::",
            "node_loss::",
        ]
        .iter()
        .any(|module| name.starts_with(module))
    };
    if !long.iter().all(|check| needs_no_more(check.name)) {
        debian::prometheus(progress)?;
        apache::release_jars(apache::OLD_VERSION)?;
        conda::MINIO.install()?;
        programs::locking(progress)?;
    }
    let short = choice.among(CLUSTER_CHECKS);
    if short.iter().any(|c| c.name.starts_with("docs::production")) {
        conda::MINIO.install()?;
    }
    programs::bring()?;
    Ok(())
}

/// Resets the shared ensemble to the default manifest, and waits until it is ready.
fn reset_ensemble(context: &CheckContext<'_>) -> Result<()> {
    context.apply_ready(&manifest())
}

/// Returns the default manifest of the ensemble under test: three voters and no observers.
fn manifest() -> Value {
    json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "ZkEnsemble",
        "metadata": { "name": ENSEMBLE },
        "spec": { "voters": { "replicas": 3, "storage": { "size": "1Gi" } } },
    })
}
