//! The `quorate-operator` binary: parses arguments, sets up telemetry and starts the controller.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use futures::FutureExt;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::Config;
use kube::api::{Api, ListParams};
use kube::client::ClientBuilder;
use kube::runtime::events::{Recorder, Reporter};
use quorate_crd::{
    ZkEnsemble, api_reference, chart_schema, crd_yaml, reason_reference, tenant_crd_yaml,
};
use quorate_operator::call_limit::{self, CallTimeoutLayer};
use quorate_operator::ensemble::validate::OperatorSettings;
use quorate_operator::ensemble::validate::issuing::{AllowedHostName, AllowedIssuer, IssuingRules};
use quorate_operator::ensemble::validate::permission::Permission;
use quorate_operator::ensemble::validate::pods::PodRules;
use quorate_operator::ensemble::validate::upgrade_rules::{EnsembleSelector, UpgradeRules};
use quorate_operator::ensemble::{Context, Fleet, controller};
#[cfg(feature = "failpoints")]
use quorate_operator::failpoints::{FailpointLayer, FailpointMembers, FailpointRule, Failpoints};
use quorate_operator::health::{self, Readiness};
use quorate_operator::leadership::{Leadership, wait_for_active_operator};
use quorate_operator::members::{HttpMembers, Members};
use quorate_operator::metrics::Metrics;
use quorate_operator::scope::{self, Scope};
use quorate_operator::traces::{ReconcileTraces, TracedMembers};
use quorate_operator::{key, log_levels, read_retry};
use quorate_tracing_setup::traces::{Collector, Endpoint};
use quorate_tracing_setup::{Levels, Log, LogFormat, Targets};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// Delay between attempts to list ZkEnsembles at startup.
const START_RETRY: Duration = Duration::from_secs(2);

/// Runs ZooKeeper-compatible ensembles on Kubernetes.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the operator
    Run(Box<RunArguments>),
    /// Print the CRD of ZkEnsemble as YAML
    Crd {
        /// Print the CRD of ZkTenant instead
        #[arg(long)]
        tenant: bool,
    },
    /// Print the JSON schema of the values of the chart quorate-ensemble
    ChartSchema,
    /// Print the API reference as Markdown
    ApiReference,
    /// Print the reasons of the conditions as Markdown
    ReasonReference,
    /// Wait until the CRD is installed and an operator is active
    Check(CheckArguments),
}

#[derive(Debug, clap::Args)]
struct RunArguments {
    /// Container image of the server for ensembles without spec.image
    #[arg(long, env = "QUORATE_IMAGE")]
    server_image: String,
    #[command(flatten)]
    upgrade: UpgradeArguments,
    /// DNS domain of the cluster
    #[arg(long, env = "QUORATE_CLUSTER_DOMAIN", default_value = "cluster.local")]
    cluster_domain: String,
    /// Address of /healthz, /readyz and /metrics. 0.0.0.0 includes IPv6
    #[arg(long, env = "QUORATE_LISTEN", default_value = "0.0.0.0:8080")]
    listen: SocketAddr,
    /// Name of this operator instance in the Lease, e.g. its pod name
    #[arg(long, env = "QUORATE_POD_NAME", default_value = "quorate-operator")]
    pod_name: String,
    #[command(flatten)]
    place: ScopeArguments,
    /// Comma-separated failpoints to turn on, e.g. after:delete-pods:1:exit
    #[cfg(feature = "failpoints")]
    #[arg(long, env = "QUORATE_FAILPOINTS", value_delimiter = ',')]
    failpoints: Vec<FailpointRule>,
    /// Probability, in thousandths, that the operator exits at a failpoint
    #[cfg(feature = "failpoints")]
    #[arg(long, env = "QUORATE_FAILPOINT_EXITS", default_value_t = 0)]
    failpoint_exits: u64,
    #[command(flatten)]
    issuing: IssuingArguments,
    #[command(flatten)]
    pods: PodArguments,
    #[command(flatten)]
    traces: TraceArguments,
    /// Write the log as JSON lines
    #[arg(long, env = "QUORATE_LOG_JSON")]
    log_json: bool,
    /// File with the log levels, e.g. info,kube=debug. Changes apply without a restart. Defaults to RUST_LOG
    #[arg(long, env = "QUORATE_LOG_LEVEL_FILE")]
    log_level_file: Option<PathBuf>,
}

/// Options for the rollout of a new server image.
#[derive(Debug, clap::Args)]
struct UpgradeArguments {
    /// Comma-separated NAMESPACE or NAMESPACE/NAME of the ensembles that get a new server image first, in this order
    #[arg(long, env = "QUORATE_UPGRADE_FIRST", value_delimiter = ',')]
    upgrade_first: Vec<EnsembleSelector>,
    /// Number of ensembles that roll out a new server image at once
    #[arg(long, env = "QUORATE_UPGRADE_CONCURRENCY", default_value_t = NonZeroUsize::MIN)]
    upgrade_concurrency: NonZeroUsize,
    /// Let no further ensemble begin to roll out a new server image
    #[arg(long, env = "QUORATE_UPGRADE_PAUSED")]
    upgrade_paused: bool,
}

impl UpgradeArguments {
    fn rules(&self) -> UpgradeRules {
        UpgradeRules {
            first: self.upgrade_first.clone(),
            concurrency: self.upgrade_concurrency,
            paused: self.upgrade_paused,
        }
    }
}

/// Options for the operators' Lease and the namespaces to watch.
#[derive(Debug, clap::Args)]
struct ScopeArguments {
    /// Namespace of the operators' Lease and key Secret. Defaults to the namespace of the kubeconfig's context
    #[arg(long, env = "QUORATE_POD_NAMESPACE")]
    pod_namespace: Option<String>,
    /// Name of the Lease for leader election. The key Secret is named after it, with the suffix -key
    #[arg(long, env = "QUORATE_LEASE", default_value = "quorate-operator")]
    lease: String,
    /// Comma-separated namespaces to watch. Defaults to all
    #[arg(long, env = "QUORATE_NAMESPACES", value_delimiter = ',')]
    namespaces: Vec<String>,
}

impl ScopeArguments {
    /// Returns the namespace of the operators' Lease and key Secret.
    fn namespace(&self, client: &Client) -> String {
        let given = self.pod_namespace.clone();
        given.unwrap_or_else(|| client.default_namespace().to_owned())
    }

    /// Returns the namespaces in which to watch ensembles.
    fn scope(&self) -> anyhow::Result<Scope> {
        Scope::new(self.namespaces.clone()).context("--namespaces")
    }
}

/// Options that restrict the certificate issuers and host names that ensembles may request.
#[derive(Debug, clap::Args)]
struct IssuingArguments {
    /// Comma-separated issuers that are allowed in tls.issuerRef: ClusterIssuer/corp, or Issuer/* for any
    /// issuer of that kind. Defaults to all
    #[arg(long, env = "QUORATE_ALLOWED_ISSUERS", value_delimiter = ',')]
    allowed_issuers: Vec<AllowedIssuer>,
    /// Comma-separated names that are allowed in listeners.hostNames if an issuer signs the certificate:
    /// zk.example.com, or *.example.com for all names below it. Defaults to all
    #[arg(long, env = "QUORATE_ALLOWED_HOST_NAMES", value_delimiter = ',')]
    allowed_host_names: Vec<AllowedHostName>,
}

impl IssuingArguments {
    fn rules(&self) -> IssuingRules {
        IssuingRules {
            issuers: self.allowed_issuers.clone(),
            host_names: self.allowed_host_names.clone(),
        }
    }
}

/// Options that restrict the pod settings of ensembles.
#[derive(Debug, clap::Args)]
struct PodArguments {
    /// Set no user and group ids on the pods of new ensembles, because the cluster assigns them
    #[arg(long, env = "QUORATE_ASSIGNED_IDS")]
    assigned_ids: bool,
    /// Comma-separated groups of restricted fields that pod templates may use. Defaults to none
    #[arg(long, env = "QUORATE_POD_PERMISSIONS", value_delimiter = ',')]
    pod_permissions: Vec<Permission>,
    /// Comma-separated service accounts that pod templates may use, or * for all. Defaults to none
    #[arg(long, env = "QUORATE_ALLOWED_SERVICE_ACCOUNTS", value_delimiter = ',')]
    allowed_service_accounts: Vec<String>,
}

impl PodArguments {
    fn rules(&self) -> PodRules {
        PodRules {
            assigned_ids: self.assigned_ids,
            permissions: self.pod_permissions.clone(),
            service_accounts: self.allowed_service_accounts.clone(),
        }
    }
}

/// Options for exporting traces to an OTLP collector.
#[derive(Debug, clap::Args)]
struct TraceArguments {
    /// Address of an OTLP collector (HTTP), e.g. http://collector:4318. Defaults to no traces
    #[arg(long, env = "QUORATE_TRACES_ENDPOINT")]
    traces_endpoint: Option<Endpoint>,
    /// File with the CA certificate of an https collector
    #[arg(long, env = "QUORATE_TRACES_CA_FILE", requires = "traces_endpoint")]
    traces_ca_file: Option<PathBuf>,
}

impl TraceArguments {
    /// Starts exporting traces if a collector is configured.
    fn start(&self, pod_name: &str) -> anyhow::Result<ReconcileTraces> {
        let collector = self.traces_endpoint.clone();
        let collector = collector.map(|at| Collector::new(at, self.traces_ca_file.clone()));
        let collector = collector.transpose().context("--traces-ca-file")?;
        ReconcileTraces::start(collector.as_ref(), pod_name, Handle::current())
            .context("cannot set up traces")
    }
}

#[derive(Debug, clap::Args)]
struct CheckArguments {
    #[command(flatten)]
    place: ScopeArguments,
    /// Timeout in seconds
    #[arg(long, default_value_t = 60)]
    within: u64,
}

fn main() -> anyhow::Result<()> {
    quorate_nss::use_builtin_modules();
    match Arguments::parse().command {
        Command::Crd { tenant } => {
            let yaml = if tenant {
                tenant_crd_yaml()
            } else {
                crd_yaml()
            };
            print(&yaml.context("cannot write the CRD as YAML")?)
        }
        Command::ChartSchema => print(&chart_schema().context("cannot write the schema as JSON")?),
        Command::ApiReference => print(&api_reference().context("cannot write the reference")?),
        Command::ReasonReference => print(&reason_reference()),
        Command::Check(arguments) => tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("cannot start the runtime")?
            .block_on(check(&arguments)),
        Command::Run(arguments) => {
            let log = start_log(arguments.log_json);
            tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .enable_all()
                .build()
                .context("cannot start the runtime")?
                .block_on(run(*arguments, log))
        }
    }
}

fn print(text: &str) -> anyhow::Result<()> {
    use std::io::Write as _;
    std::io::stdout()
        .write_all(text.as_bytes())
        .context("cannot write to standard output")
}

/// Verifies that ZkEnsembles can be listed, waits for an active operator and prints its name.
async fn check(arguments: &CheckArguments) -> anyhow::Result<()> {
    use std::io::Write as _;
    let client = Client::try_default()
        .await
        .context("cannot find the configuration of a Kubernetes cluster")?;
    let place = &arguments.place;
    let scope = place.scope()?;
    for namespace in scope.watch_targets() {
        let ensembles: Api<ZkEnsemble> = scope::api(&client, namespace);
        ensembles
            .list(&ListParams::default().limit(1))
            .await
            .context("cannot list ZkEnsembles; is the CRD installed?")?;
    }
    let namespace = place.namespace(&client);
    let within = Duration::from_secs(arguments.within);
    let operator = wait_for_active_operator(client, &namespace, &place.lease, within).await?;
    writeln!(std::io::stdout(), "{operator} is active").context("cannot print")
}

fn start_log(json: bool) -> Log {
    let format = match json {
        true => LogFormat::Json,
        false => LogFormat::Text,
    };
    Log::start(format, Targets::Shown, &Levels::info())
}

async fn run(arguments: RunArguments, log: Log) -> anyhow::Result<()> {
    if let Some(file) = arguments.log_level_file.clone() {
        tokio::spawn(log_levels::watch(log, file));
    }
    let scope = arguments.place.scope()?;
    let traces = arguments.traces.start(&arguments.pod_name)?;
    let stop = stop_on_signal()?;
    let metrics = Metrics::new().context("cannot register metrics")?;
    let readiness = Readiness::default();
    let served = health::serve(
        arguments.listen,
        readiness.clone(),
        metrics.clone(),
        stopped(stop.clone()),
    );
    let served =
        served.map(|end| end.with_context(|| format!("cannot listen on {}", arguments.listen)));
    let worked = run_controller(&arguments, &scope, readiness, metrics, &traces, stop);
    let ended = futures::try_join!(served, worked);
    traces.shutdown().await;
    ended?;
    tracing::info!("stopped");
    Ok(())
}

/// Waits for the CRD and the Lease, then runs the controller until shutdown or until the Lease is lost.
async fn run_controller(
    arguments: &RunArguments,
    scope: &Scope,
    readiness: Readiness,
    metrics: Metrics,
    traces: &ReconcileTraces,
    stop: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let (client, members) = build_clients(arguments, traces)
        .await
        .context("cannot find the configuration of a Kubernetes cluster")?;
    tokio::select! {
        () = wait_for_crd(&client, scope) => {}
        () = stopped(stop.clone()) => return Ok(()),
    }
    readiness.set();
    tracing::info!(image = %arguments.server_image, namespaces = ?arguments.place.namespaces, "operator started");
    let leadership = Arc::new(new_leadership(&client, arguments));
    tokio::select! {
        () = leadership.acquire() => {}
        () = stopped(stop.clone()) => return Ok(()),
    }
    metrics.set_leading(true);
    let namespace = arguments.place.namespace(&client);
    let key = key::ensure(
        &client,
        &namespace,
        &format!("{}-key", arguments.place.lease),
    )
    .await?;
    let context = Context {
        client: client.clone(),
        members,
        leadership: leadership.clone(),
        defaults: OperatorSettings {
            key,
            server_image: arguments.server_image.clone(),
            upgrade: arguments.upgrade.rules(),
            cluster_domain: arguments.cluster_domain.clone(),
            operator_namespace: namespace,
            issuing: arguments.issuing.rules(),
            pods: arguments.pods.rules(),
        },
        metrics: metrics.clone(),
        clock: Timestamp::now,
        recorder: Recorder::new(client, reporter(arguments)),
        cache: Arc::default(),
        ownership: Arc::default(),
        fleet: Arc::new(Fleet::new(scope.clone())),
        traces: traces.clone(),
    };
    let ended = tokio::select! {
        () = controller::run(Arc::new(context), scope, stopped(stop)) => Ok(()),
        // Losing the Lease cancels all reconciles and exits; the restarted process waits for the Lease again.
        () = leadership.renew_until_lost() => Err(anyhow::anyhow!("another operator may be active")),
    };
    metrics.set_leading(false);
    leadership.release().await;
    ended
}

/// Infers the Kubernetes client config, with kube's built-in retries disabled in favor of `call_limit`.
async fn configuration() -> Result<Config, kube::config::InferConfigError> {
    let mut config = Config::infer().await?;
    config.default_retry = false;
    Ok(config)
}

/// Builds the clients for the API server and for the ensembles' servers.
#[cfg(not(feature = "failpoints"))]
async fn build_clients(
    _: &RunArguments,
    traces: &ReconcileTraces,
) -> anyhow::Result<(Client, impl Members + Clone)> {
    let client = ClientBuilder::try_from(configuration().await?)?
        .with_layer(&call_limit::retry_layer()?)
        .with_layer(&CallTimeoutLayer::default())
        .with_layer(&read_retry::layer())
        .build();
    Ok((client, TracedMembers::new(HttpMembers, traces.clone())))
}

/// Builds the clients for the API server and for the ensembles' servers, both with failpoints.
#[cfg(feature = "failpoints")]
async fn build_clients(
    arguments: &RunArguments,
    traces: &ReconcileTraces,
) -> anyhow::Result<(Client, impl Members + Clone)> {
    let switches = arguments.failpoints.clone();
    let failpoints = Failpoints::with_random_exits(switches, arguments.failpoint_exits);
    let client = ClientBuilder::try_from(configuration().await?)?
        .with_layer(&call_limit::retry_layer()?)
        .with_layer(&CallTimeoutLayer::default())
        .with_layer(&read_retry::layer())
        .with_layer(&FailpointLayer(failpoints.clone()))
        .build();
    let members = FailpointMembers::new(HttpMembers, failpoints);
    Ok((client, TracedMembers::new(members, traces.clone())))
}

/// Creates this process's leader election candidate. A random suffix keeps its identity unique across container
/// restarts in the same pod.
fn new_leadership(client: &Client, arguments: &RunArguments) -> Leadership {
    let random = RandomState::new().hash_one(std::process::id());
    let me = format!("{}_{random:016x}", arguments.pod_name);
    let namespace = arguments.place.namespace(client);
    Leadership::new(client.clone(), &namespace, &arguments.place.lease, me)
}

/// Identifies this operator as the source of Kubernetes Events.
fn reporter(arguments: &RunArguments) -> Reporter {
    Reporter {
        controller: "quorate-operator".to_owned(),
        instance: Some(arguments.pod_name.clone()),
    }
}

/// Returns a flag that becomes true on SIGTERM or SIGINT.
fn stop_on_signal() -> anyhow::Result<watch::Receiver<bool>> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot wait for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot wait for SIGINT")?;
    let (stop, flag) = watch::channel(false);
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("stops");
        stop.send_replace(true);
        // Keep the sender alive while receivers exist: they treat a closed channel as a stop signal.
        stop.closed().await;
    });
    Ok(flag)
}

/// Resolves when the stop flag is set or its channel is closed.
async fn stopped(mut flag: watch::Receiver<bool>) {
    drop(flag.wait_for(|stop| *stop).await);
}

/// Waits until ZkEnsembles can be listed, because a Helm chart may install the CRD and the operator at the same time.
async fn wait_for_crd(client: &Client, scope: &Scope) {
    let namespace = scope.watch_targets().first().copied().flatten();
    let api: Api<ZkEnsemble> = scope::api(client, namespace);
    while let Err(error) = api.list(&ListParams::default().limit(1)).await {
        tracing::warn!(%error, "cannot list ZkEnsembles yet");
        tokio::time::sleep(START_RETRY).await;
    }
}
