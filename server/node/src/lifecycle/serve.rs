//! `quorate serve`: loads the configuration, starts all components of one server, and shuts them down.

mod clients;
mod error;
mod http;
mod peers;
mod site;
mod tls_keys;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{JoinHandle, available_parallelism};
use std::time::Duration;

use quorate_observability::audit::Outcome;
use quorate_observability::telemetry::Telemetry;
use quorate_observability::{apache_lines, metrics};
use quorate_process::clock::Clock;
use quorate_process::shutdown::{
    self, RestartSignal, SHUTDOWN_MAX, ShutdownReason, exit_code, fatal, wait_for_signal,
};
use quorate_settings::{JvmFlags, PodIdentity, RunningZooKeeper, Settings};
use quorate_tracing_setup::Log;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::{info, warn};
use zk_core::{Input, Peer};
use zk_storage::{StdFs, Storage};
use zk_wire::APACHE_VERSION;

use crate::admin::AdminContext;
use crate::context::ServerContext;
use crate::core_handle::CoreHandle;
use crate::disk::{self, DiskQueue, StagedRestore};
use crate::driver::{Driver, Keepalive, QUEUE_LEN, Router, SharedCore, Subscribers};
use crate::lifecycle::peer_config::{empty_status, peer_config};
use crate::lifecycle::{drain, exit_delay, reload, transfer};
use crate::net::client_port::ClientPort;
use crate::net::descriptors;
use crate::site::{MembershipChange, Site};

pub use error::ServeError;

/// Maximum time that a pod waits for another process to release the data directory lock. It is longer than a graceful
/// shutdown, but short enough not to slow down container restarts.
const LOCK_TIMEOUT: Duration = Duration::from_secs(20);

/// Minimum number of runtime worker threads, even on one CPU, so that a long task on one thread cannot block
/// heartbeats.
const THREADS_MIN: usize = 2;

/// Interval between attempts to lock the data directory.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Runs the server until it receives SIGTERM or SIGINT, and re-executes the process if a restart is requested.
///
/// # Errors
/// Fails if the server cannot start or cannot re-execute itself.
pub fn run(config: &Path, pod: Option<&PodIdentity>, log: &Log) -> Result<(), ServeError> {
    let clock = Clock::start();
    info!(
        "starting Quorate {}, compatible with ZooKeeper {APACHE_VERSION}",
        env!("CARGO_PKG_VERSION")
    );
    // Apache does not lock its data directory.
    if let Some(zookeeper) = RunningZooKeeper::find(config) {
        return Err(ServeError::ZooKeeperRuns(zookeeper.pid));
    }
    descriptors::raise();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(
            available_parallelism()
                .map_or(1, usize::from)
                .max(THREADS_MIN),
        )
        .enable_all()
        .build()?;
    // A force-deleted pod can start again while its previous process is still exiting and holds the directory lock.
    let lock_timeout = pod.map_or(Duration::ZERO, |_| LOCK_TIMEOUT);
    let mut reported = false;
    let outcome = loop {
        let settings = Settings::load(config, pod, &JvmFlags::load(config)?)?;
        quorate_drop_in::check_variables(&settings)?;
        if !reported {
            for warning in &settings.warnings {
                warn!("{}: {warning}", config.display());
            }
        }
        let serving = serve(clock, settings, pod, log.clone(), runtime.handle().clone());
        let outcome = runtime.block_on(serving);
        match outcome {
            // Retry with freshly loaded settings, because the process that holds the lock may have changed the
            // membership file.
            Err(ServeError::Storage(locked))
                if locked.is_lock() && clock.elapsed() < lock_timeout =>
            {
                if !reported {
                    warn!(
                        "{locked}; waiting up to {} s for that process to end",
                        lock_timeout.as_secs()
                    );
                }
                reported = true;
                std::thread::sleep(LOCK_RETRY_INTERVAL);
            }
            other => break other,
        }
    };
    runtime.shutdown_background();
    match outcome? {
        ShutdownReason::Stopped { exit_at } => {
            exit_delay::wait(exit_at);
            Ok(())
        }
        ShutdownReason::Restart => Err(ServeError::System(shutdown::re_exec())),
    }
}

async fn serve(
    clock: Clock,
    settings: Settings,
    pod: Option<&PodIdentity>,
    log: Log,
    runtime: Handle,
) -> Result<ShutdownReason, ServeError> {
    let storage = disk::lock(&settings)?;
    let telemetry = Telemetry::start(&settings, pod, log, clock, &runtime)?;
    let context = Arc::new(ServerContext::new(clock, settings, telemetry));
    let (s, m) = (&context.settings, context.metrics.clone());
    tokio::spawn(metrics::watch_space(
        m,
        s.data_dir.clone(),
        s.data_log_dir.clone(),
    ));
    tokio::spawn(quorate_process::memory::watch_limit());
    let outcome = run_components(&context, storage, pod, runtime).await;
    context.telemetry.shutdown(outcome.is_ok()).await;
    outcome
}

/// Starts the components of the server in dependency order, and stops them on a signal or a restart request.
async fn run_components(
    context: &Arc<ServerContext>,
    storage: Storage<StdFs>,
    pod: Option<&PodIdentity>,
    runtime: Handle,
) -> Result<ShutdownReason, ServeError> {
    let (clock, settings) = (context.clock, &context.settings);
    let (core, queries) = CoreHandle::new(clock, empty_status(clock, settings));
    let shared = Arc::new(SharedCore::default());
    let (client_tx, client_rx) = mpsc::channel(QUEUE_LEN);
    let port = Arc::new(ClientPort::new(
        context.clone(),
        core.clone(),
        shared.clone(),
        client_tx,
    ));
    tokio::spawn(port.clone().sample_load());
    let (staged, restart) = (Arc::new(StagedRestore::default()), RestartSignal::default());
    let subscribers = Subscribers {
        core: core.clone(),
        peer_failures: Arc::default(),
        restart: restart.clone(),
    };
    let failures = &subscribers.peer_failures;
    let admin = AdminContext::new(
        port.clone(),
        staged.clone(),
        failures.clone(),
        restart.clone(),
    );
    let site = admin.site.clone();
    // Open the admin port before loading the data directory, so that the liveness probe passes during a long load.
    let admin = Arc::new(admin);
    http::serve(admin.clone()).await?;
    let (mut peer, storage) = read_data(&admin, &core, &staged, storage)?;
    let client_ports = clients::open(context).await?;

    let (peer_tx, peer_rx) = mpsc::channel(QUEUE_LEN);
    let (stop_tx, stop_rx) = watch::channel(false);
    let queue = Arc::new(DiskQueue::new(storage.mark().commit_point().clone()));
    tokio::spawn(crate::accept_loss::serve(
        settings.data_dir.clone(),
        core.clone(),
        staged.clone(),
    ));
    let reports = shared.disk_report_handler();
    let storage_thread = disk::spawn(storage, queue.clone(), context.clone(), staged, reports)?;
    let ports = peers::open(context, &core, failures, runtime, &peer_tx)?;
    site::start(site.as_ref(), &mut peer, ports.as_ref(), pod);
    let client_bind = ports.as_ref().map(|ports| ports.client_bind.subscribe());
    let keepalive = start_keepalive(settings, ports.is_some())?;
    let router = Router::new(&port, queue.clone(), ports, keepalive, subscribers);
    let driver = Driver {
        core: shared,
        clients: client_rx,
        peers: peer_rx,
        queries,
        stop: stop_rx,
    };
    let driver = driver.spawn(peer, router);
    let listeners = client_ports.serve(&port, client_bind);
    tokio::spawn(reload::watch(
        context.clone(),
        core.queries.clone(),
        pod.cloned(),
    ));
    apache_lines::log_if_enabled(settings);

    let ending = run_until_stopped(context, &core, &restart, site.as_ref(), pod, listeners).await?;
    stop(stop_tx, driver, queue, storage_thread).await;
    // Hold the senders until the driver has stopped, so that its input channels never close while it runs.
    drop((port, peer_tx));
    match ending {
        Ending::Requested(reason) => Ok(reason),
        Ending::Site(change) => site::restart(settings, change),
    }
}

/// The cause for which a running server stops.
enum Ending {
    /// A signal or a request to restart.
    Requested(ShutdownReason),
    /// The server must restart with what it has learned from other sites.
    Site(MembershipChange),
}

/// Waits until the server must stop. Then closes the client `listeners`, transfers the leadership unless another
/// site has superseded it, and drains an observer.
async fn run_until_stopped(
    context: &ServerContext,
    core: &CoreHandle,
    restart: &RestartSignal,
    site: Option<&Arc<Site>>,
    pod: Option<&PodIdentity>,
    listeners: JoinSet<()>,
) -> Result<Ending, ServeError> {
    let audit = &context.telemetry.audit;
    audit.record_server("serverStart", Outcome::Success);
    let ending = tokio::select! {
        stopped = wait_for_signal() => {
            stopped?;
            let exit_at = exit_delay::exit_time(pod, &core.published().status);
            Ending::Requested(ShutdownReason::Stopped { exit_at })
        }
        () = restart.requested() => Ending::Requested(ShutdownReason::Restart),
        change = site::next_change(site) => Ending::Site(change),
    };
    core.is_stopping.store(true, Relaxed);
    drop(listeners);
    if context.settings.leadership_transfer && matches!(ending, Ending::Requested(_)) {
        transfer::before_stop(core).await;
    }
    if core.queries.send_input(Input::Stopping).await {
        // The driver has sent the resulting packets once it answers a later query.
        core.refresh().await;
    }
    if matches!(ending, Ending::Requested(ShutdownReason::Stopped { .. })) {
        drain::before_stop(core).await;
    }
    audit.record_server("serverStop", Outcome::Invoked);
    Ok(ending)
}

/// Creates the `Keepalive`, which repeats heartbeats while the core is busy, and starts its thread if this server has
/// peers and a heartbeat timeout.
fn start_keepalive(s: &Settings, has_peers: bool) -> std::io::Result<Arc<Keepalive>> {
    let keepalive = Arc::new(Keepalive::default());
    if has_peers && s.heartbeat_timeout_ms > 0 {
        let [timeout, turn_max] =
            [s.heartbeat_timeout_ms, s.tick_ms * s.sync_limit].map(Duration::from_millis);
        keepalive.spawn(timeout, turn_max)?;
    }
    Ok(keepalive)
}

/// Loads the data directory, creates the core from the recovered state, and publishes the first status.
fn read_data(
    admin: &AdminContext,
    core: &CoreHandle,
    staged: &StagedRestore,
    storage: Storage<StdFs>,
) -> Result<(Peer, Storage<StdFs>), ServeError> {
    let context = &admin.context;
    let (clock, settings) = (context.clock, &context.settings);
    let opened = disk::read(storage, settings, clock, &core.load_progress)?;
    if let Some(sid) = settings.own_id() {
        quorate_settings::persist_my_id(&settings.data_dir, sid)?;
        quorate_settings::persist_members(settings)?;
    }
    let peer = Peer::new(peer_config(clock, settings), opened.recovery, clock.now());
    opened.timings.record(&context.metrics);
    staged.replace(opened.restored);
    let status = peer.status();
    context
        .history
        .record_snapshot(status.zxid_applied, clock.wall_ms());
    // A start that the data directory refuses must leave it unchanged.
    http::publish_token(admin);
    core.finish_loading(status);
    Ok((peer, opened.storage))
}

/// Stops the driver after its current batch of inputs, and waits up to `SHUTDOWN_MAX` for the storage thread to drain
/// its queue.
async fn stop(
    stop: watch::Sender<bool>,
    driver: tokio::task::JoinHandle<()>,
    queue: Arc<DiskQueue>,
    storage: JoinHandle<()>,
) {
    stop.send_replace(true);
    let joined = async {
        let driven = driver.await;
        queue.close();
        (driven, tokio::task::spawn_blocking(|| storage.join()).await)
    };
    match tokio::time::timeout(SHUTDOWN_MAX, joined).await {
        Ok((Ok(()), Ok(Ok(())))) => info!("stopped"),
        Ok(_) => fatal(exit_code::UNEXPECTED, "a thread panicked"),
        Err(_) => warn!(
            "the disk did not finish within {} s",
            SHUTDOWN_MAX.as_secs()
        ),
    }
}
