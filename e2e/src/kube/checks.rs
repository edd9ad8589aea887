//! The end-to-end checks, in the order in which a person would try things. Each prints its figures;
//! the last line counts them.

mod alerts;
mod api_errors;
mod backups;
mod broken;
mod broken_pods;
mod chart;
mod clients;
mod credentials;
mod deletion;
mod disasters;
mod disks;
mod docs;
mod failpoints;
mod faults;
mod idle;
mod issuers;
mod leaderless;
mod listeners;
mod losses;
mod migration;
mod network;
mod observers;
mod operators;
mod parallel;
mod pinned_clients;
mod plugin;
mod random_scaling;
mod recovered;
mod refusals;
mod refused_objects;
mod releases;
mod replaced;
mod rest;
mod restarts;
mod rolls;
mod rule_costs;
mod scaling;
mod settings;
mod subtree;
mod tls;
mod traces;
mod volumes;
mod wishes;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

use self::parallel::Claims;
pub use self::parallel::run_on_clusters;
use super::zke::Zke;
use super::{CLIENT_PORT, Kubectl, connect, demo, prepare};
use crate::cluster::{self, Layout};
use crate::peers::{apache, programs};
use crate::progress::Progress;
use crate::tools::{conda, debian};

/// The namespace of the ensemble under test where none is given.
pub const NAMESPACE: &str = "quorate-e2e";

const ENSEMBLE: &str = "e2e";
const ADMIN_PORT: u16 = 8080;
const READY_LIMIT: Duration = Duration::from_secs(180);

/// A running ensemble under test.
struct Bench<'a> {
    progress: &'a Progress,
    layout: &'a Layout,
    zke: Zke<'a>,
}

type Check = (&'static str, fn(&Bench<'_>) -> Result<String>);

/// So many of [`CHECKS`] run side by side, on an ensemble each.
const ENSEMBLES: usize = 3;

/// Checks of one ensemble.
const CHECKS: &[Check] = &[
    (
        "clients work through the Service",
        clients::work_through_the_service,
    ),
    (
        "the same data on every pod",
        clients::same_data_on_every_pod,
    ),
    (
        "what must be refused is refused",
        refusals::refused_with_a_remedy,
    ),
    (
        "the oldest Kubernetes takes the rules of the API",
        rule_costs::oldest_kubernetes_takes_the_rules,
    ),
    (
        "objects that the API server refuses are reported",
        refused_objects::refused_objects_are_reported,
    ),
    ("the leader's pod dies", faults::leader_pod_dies),
    ("all pods die", faults::all_pods_die),
    (
        "an annotation restarts all pods",
        restarts::annotation_restarts_all,
    ),
    (
        "the number of voters changes",
        scaling::number_of_voters_changes,
    ),
    (
        "observers over three zones",
        observers::observers_come_and_go,
    ),
    ("volumes grow", volumes::volumes_grow),
    (
        "the plugin of kubectl shows the status, transfers the leadership, reads and writes",
        plugin::plugin_does_what_it_says,
    ),
    (
        "the chart of an ensemble installs, is tested, and goes",
        chart::ensemble_by_helm,
    ),
    (
        "a NetworkPolicy comes and goes",
        network::policy_comes_and_goes,
    ),
    ("listeners come and go", listeners::listeners_come_and_go),
    (
        "ensembles come back from their backups",
        backups::ensembles_come_back,
    ),
    ("a subtree is restored under writes", subtree::comes_back),
    (
        "wrong credentials of backups are named",
        backups::wrong_credentials_are_named,
    ),
    (
        "a setting that needs no restart",
        settings::settings_come_without_a_restart,
    ),
    (
        "a spec that does not run stops at one pod",
        broken::broken_specs_stop_at_one_pod,
    ),
    (
        "broken pods are named with a remedy",
        broken_pods::named_with_a_remedy,
    ),
    (
        "a voter that is never ready is healed by a revert",
        broken_pods::never_ready_is_healed,
    ),
    (
        "a container before the server's is not taken for it",
        broken_pods::container_before_the_server,
    ),
    (
        "the lost data of a quorum is named",
        broken_pods::lost_data_is_named,
    ),
    (
        "an ensemble that is deleted and applied again has its data",
        recovered::recreated_ensemble_has_its_data,
    ),
    (
        "one voter is left, and the ensemble continues with its data",
        recovered::continues_from_one_voter,
    ),
];

/// Checks that concern every ensemble of the cluster, or that have seconds for their work: they run after the
/// others, one at a time.
const CLUSTER_CHECKS: &[Check] = &[
    (
        "nothing is written at rest",
        rest::nothing_is_written_at_rest,
    ),
    (
        "the operator's key is rotated",
        credentials::operators_key_is_rotated,
    ),
    ("commands in the pages", docs::commands_in_the_pages),
    ("the operator's pod dies", operators::operator_pod_dies),
    ("planned work without clients", idle::planned_work),
    (
        "deleted ensembles go within half a minute",
        deletion::deleted_ensembles_go,
    ),
];

/// Checks that take long, and that have a command of their own.
const LONG_CHECKS: &[Check] = &[
    (
        "Prometheus answers dashboards, ours and those for Apache's",
        alerts::dashboards::queries_are_answered,
    ),
    ("alerts about leaders that die", alerts::churn::leaders_die),
    (
        "alerts about an absent operator",
        alerts::operator::operators_are_gone,
    ),
    ("alerts about a cut zone", alerts::zone::zone_is_cut),
    (
        "alerts about a certificate",
        alerts::certificate::certificate_expires,
    ),
    ("alerts about slow networks", alerts::lag::networks_are_slow),
    ("alerts about a full disk", alerts::disk::disk_fills),
    (
        "no alerts in half an hour of work",
        alerts::quiet::planned_work_is_quiet,
    ),
    (
        "alerts about the store of a backup",
        alerts::store::stores_fail,
    ),
    (
        "a large backup in S3 is restored",
        disasters::large_tree_in_s3,
    ),
    (
        "a large backup on a volume is restored",
        disasters::large_tree_on_a_volume,
    ),
    (
        "a backup is restored exactly, or refused",
        disasters::restore_is_exact_or_refused,
    ),
    (
        "a subtree of a backup is restored beside locks",
        subtree::comes_back_beside_locks,
    ),
    ("a node fails and returns", losses::node_is_lost),
    ("a node fails without clients", idle::node_is_lost),
    (
        "a zone with observers fails and returns",
        losses::zone_with_observers_is_lost,
    ),
    (
        "an unavailable voter is replaced until it returns",
        replaced::lost_voter_is_replaced,
    ),
    (
        "each voter loses its volume",
        disks::each_voter_loses_its_volume,
    ),
    (
        "all pods and all operators die",
        operators::all_pods_and_operators_die,
    ),
    (
        "certificates are renewed while clients are connected",
        tls::certificates_are_renewed,
    ),
    ("an issuer signs the certificate", issuers::issuer_signs),
    (
        "traces come from every server and the operator",
        traces::traces_come,
    ),
    (
        "the operator's chart is upgraded and uninstalled",
        releases::chart_is_upgraded,
    ),
    (
        "operators end at failpoints",
        failpoints::operators_end_at_failpoints,
    ),
    (
        "the API server is restarted",
        api_errors::api_server_is_restarted,
    ),
    (
        "the API server returns errors",
        api_errors::api_server_returns_errors,
    ),
    (
        "migration there and back, with static members",
        migration::there_and_back,
    ),
    (
        "migration there and back, with dynamic members",
        migration::dynamic_members,
    ),
    (
        "migration there and back, with TLS as Stackable has it",
        migration::with_tls,
    ),
    ("migration from an old release", migration::old_release),
    (
        "migration while operators and leaders are killed",
        migration::under_faults,
    ),
    ("many rolling restarts of three voters", rolls::three_voters),
    ("many rolling restarts of five voters", rolls::five_voters),
    (
        "random changes of the number of voters",
        random_scaling::number_of_voters_changes,
    ),
    (
        "commands in the pages that take long",
        docs::long_commands_in_the_pages,
    ),
    (
        "nothing is written in ten minutes",
        rest::nothing_in_ten_minutes,
    ),
];

/// Which checks are run, and where.
#[derive(Debug, Clone)]
pub struct Choice {
    /// Namespace of the ensemble under test: with one each, several runs get along on one cluster.
    pub namespace: String,
    /// Those whose name contains this, or one of its parts between `|`.
    pub only: String,
    /// The long ones instead of the others.
    pub long: bool,
    /// The queue that this process shares with the workers on other clusters.
    pub claims: Option<PathBuf>,
}

impl Choice {
    fn among(&self, checks: &[Check]) -> VecDeque<Check> {
        let is_chosen = |name: &str| self.only.split('|').any(|part| name.contains(part));
        let chosen = checks.iter().filter(|(name, _)| is_chosen(name));
        chosen.copied().collect()
    }
}

/// Prepares a cluster and runs the chosen checks on it; a cluster that was not there before is taken down.
///
/// # Errors
/// When the cluster or the ensemble does not come up. A failing check is an exit code.
pub fn run(progress: &Progress, layout: Layout, choice: &Choice) -> Result<ExitCode> {
    let ours = cluster::foreign_kubeconfig(&layout).is_none() && !layout.kubeconfig().exists();
    let outcome = prepare_and_run(progress, layout.clone(), choice);
    if ours {
        cluster::down(progress, &layout)?;
        cluster::check_clean(&layout)?;
    }
    outcome
}

fn prepare_and_run(progress: &Progress, layout: Layout, choice: &Choice) -> Result<ExitCode> {
    let installed = prepare(progress, layout)?;
    fetch_programs(progress, choice)?;
    let mut words = vec!["kube-test", "--checks-only"];
    words.extend(["--name", installed.layout.name()]);
    words.extend(["--namespace", &choice.namespace, "--only", &choice.only]);
    words.extend(choice.long.then_some("--long"));
    if let Some(claims) = &choice.claims {
        words.extend([
            "--claims",
            claims.to_str().context("--claims is not UTF-8")?,
        ]);
    }
    match connect::enter(&installed.layout, &words)? {
        Some(code) => Ok(code),
        None => run_checks(progress, &installed.layout, choice),
    }
}

/// Fetches what the checks need: nothing can be downloaded where they run.
fn fetch_programs(progress: &Progress, choice: &Choice) -> Result<()> {
    if choice.long {
        debian::prometheus(progress)?;
        apache::old_jars()?;
        conda::MINIO.program()?;
        programs::locking(progress)?;
    }
    programs::bring()?;
    Ok(())
}

/// Runs the checks where the cluster's addresses are reachable.
///
/// # Errors
/// As [`run`].
pub fn run_checks(progress: &Progress, layout: &Layout, choice: &Choice) -> Result<ExitCode> {
    let kubectl = Kubectl::new(demo::kubeconfig(layout))?;
    failpoints::end_no_more(&kubectl)?;
    let (side_by_side, one_at_a_time) = if choice.long {
        (VecDeque::new(), choice.among(LONG_CHECKS))
    } else {
        (choice.among(CHECKS), choice.among(CLUSTER_CHECKS))
    };
    let tally = Tally::default();
    let namespace = choice.namespace.as_str();
    let bench_in = |namespace| Bench {
        progress,
        layout,
        zke: Zke {
            kubectl: &kubectl,
            namespace,
            name: ENSEMBLE,
        },
    };
    let further = (2..=ENSEMBLES.min(side_by_side.len())).map(|n| format!("{namespace}-{n}"));
    let further: Vec<String> = further.collect();
    let first = &bench_in(namespace);
    let queue = Mutex::new(side_by_side);
    thread::scope(|scope| {
        let mut others = Vec::new();
        for namespace in &further {
            let (bench, queue, tally) = (bench_in(namespace), &queue, &tally);
            others.push(scope.spawn(move || {
                work_off(&bench, queue, None, tally)?;
                bench.zke.kubectl.run(&["delete", "namespace", namespace])
            }));
        }
        work_off(first, &queue, None, &tally)?;
        others.into_iter().try_for_each(|other| match other.join() {
            Ok(done) => done.map(drop),
            Err(_) => bail!("the checks on a further ensemble panicked"),
        })
    })?;
    let claims = choice.claims.as_deref().map(Claims);
    work_off(first, &Mutex::new(one_at_a_time), claims.as_ref(), &tally)?;
    kubectl.run(&["delete", "namespace", namespace])?;
    let (passed, failed) = (tally.passed.into_inner(), tally.failed.into_inner());
    println!("{passed} passed, {failed} failed");
    // The other workers may have taken every check.
    Ok(if failed == 0 && (passed > 0 || claims.is_some()) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// How many checks ended how.
#[derive(Default)]
struct Tally {
    passed: AtomicUsize,
    failed: AtomicUsize,
}

/// Makes the ensemble of `bench`, and runs checks from the queue on it until none is left.
fn work_off(
    bench: &Bench<'_>,
    queue: &Mutex<VecDeque<Check>>,
    claims: Option<&Claims<'_>>,
    tally: &Tally,
) -> Result<()> {
    let next = || {
        queue
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop_front()
    };
    let kubectl = bench.zke.kubectl;
    kubectl.ensure_namespace(bench.zke.namespace)?;
    as_before(bench)?;
    while let Some((name, check)) = next() {
        if let Some(claims) = claims
            && !claims.take(name)?
        {
            continue;
        }
        bench.progress.say(format!("check: {name}"));
        let began = Instant::now();
        let outcome = check(bench);
        let took = began.elapsed().as_secs_f32();
        match outcome {
            Ok(figures) => {
                tally.passed.fetch_add(1, Ordering::Relaxed);
                println!("ok    {name} ({took:.0} s): {figures}");
                if let Some(claims) = claims {
                    claims.mark_passed(name)?;
                }
            }
            Err(error) => {
                tally.failed.fetch_add(1, Ordering::Relaxed);
                println!("FAIL  {name} ({took:.0} s): {error:#}");
                // What it left must not fail its neighbours.
                if let Err(error) = as_before(bench) {
                    println!("      what it left stays: {error:#}");
                }
            }
        }
    }
    Ok(())
}

/// Goes back to the ensemble that checks expect.
fn as_before(bench: &Bench<'_>) -> Result<()> {
    bench.zke.kubectl.apply(bench.zke.namespace, &manifest())?;
    bench.zke.wait_ready(bench.progress, READY_LIMIT)
}

/// The ensemble that is tested.
fn manifest() -> Value {
    json!({
        "apiVersion": "quorate.dev/v1alpha1",
        "kind": "ZkEnsemble",
        "metadata": { "name": ENSEMBLE },
        "spec": { "voters": { "replicas": 3, "storage": { "size": "1Gi" } } },
    })
}
