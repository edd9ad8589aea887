//! `quorate serve`: loads the configuration, starts all components of one server, and shuts them down.

mod clients;
mod error;
mod http;
mod peers;
mod tls_keys;

use std::path::Path;
use std::sync::Arc;
use std::thread::{JoinHandle, available_parallelism};
use std::time::Duration;

use quorate_telemetry::Log;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tracing::{info, warn};
use zk_core::Peer;
use zk_storage::{StdFs, Storage};

use crate::clock::Clock;
use crate::config::{self, JvmFlags, PodIdentity, Settings};
use crate::context::ServerContext;
use crate::disk::{self, DiskQueue};
use crate::driver::Keepalive;
use crate::driver::query::QuerySender;
use crate::driver::router::Router;
use crate::driver::{Driver, QUEUE_LEN};
use crate::lifecycle::peer_config::peer_config;
use crate::lifecycle::reload;
use crate::lifecycle::shutdown::{SHUTDOWN_MAX, ShutdownReason, exit_code, fatal, wait_for_signal};
use crate::lifecycle::{shutdown, transfer};
use crate::net::client_port::{ClientMessage, ClientPort};
use crate::net::descriptors;
use crate::net::messages::PeerMessage;
use crate::observability::audit::Outcome;
use crate::observability::metrics;
use crate::observability::telemetry::Telemetry;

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
        ShutdownReason::Stopped => Ok(()),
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
    let outcome =
        serve_with_telemetry(clock, settings, storage, pod, telemetry.clone(), runtime).await;
    telemetry.shutdown(outcome.is_ok()).await;
    outcome
}

async fn serve_with_telemetry(
    clock: Clock,
    settings: Settings,
    storage: Storage<StdFs>,
    pod: Option<&PodIdentity>,
    telemetry: Telemetry,
    runtime: Handle,
) -> Result<ShutdownReason, ServeError> {
    let (queries, query_rx) = QuerySender::channel();
    let context = Arc::new(ServerContext::new(clock, settings, queries, telemetry));
    tokio::spawn(metrics::watch_space(context.clone()));
    let (client_tx, client_rx) = mpsc::channel::<ClientMessage>(QUEUE_LEN);
    let port = Arc::new(ClientPort::new(context.clone(), client_tx.clone()));
    // Open the admin port before loading the data directory, so that the liveness probe passes during a long load.
    http::serve(&port).await?;
    let (peer, storage) = read_data(&context, storage)?;
    let client_ports = clients::open(&context).await?;

    let (peer_tx, peer_rx) = mpsc::channel::<PeerMessage>(QUEUE_LEN);
    let (stop_tx, stop_rx) = watch::channel(false);
    let queue = Arc::new(DiskQueue::default());
    let storage_thread = disk::spawn(storage, queue.clone(), context.clone(), port.core.clone())?;
    let security = peers::open_tls(&context)?;
    let ports = peers::ports(&context, &runtime, security, &peer_tx);
    if let Some(ports) = &ports {
        peers::open_election_port(&context.settings, ports);
    }
    let client_bind = ports.as_ref().map(|ports| ports.client_bind.subscribe());
    let keepalive = Arc::new(Keepalive::default());
    let s = &context.settings;
    if ports.is_some() && s.heartbeat_timeout_ms > 0 {
        let [timeout, turn_max] =
            [s.heartbeat_timeout_ms, s.tick_ms * s.sync_limit].map(Duration::from_millis);
        keepalive.spawn(timeout, turn_max)?;
    }
    let router = Router::new(context.clone(), queue.clone(), ports, keepalive);
    let driver = Driver {
        core: port.core.clone(),
        context: context.clone(),
        disk: queue.clone(),
        clients: client_rx,
        peers: peer_rx,
        queries: query_rx,
        stop: stop_rx,
    };
    let driver = driver.spawn(peer, router);
    client_ports.serve(&port, client_bind);
    if context.settings.runtime.revision.is_some() {
        tokio::spawn(reload::watch(context.clone(), pod.cloned()));
    }

    context
        .telemetry
        .audit
        .record_server("serverStart", Outcome::Success);
    let ending = tokio::select! {
        stopped = wait_for_signal() => stopped.map(|()| ShutdownReason::Stopped)?,
        () = context.restart.notified() => ShutdownReason::Restart,
    };
    transfer::before_stop(&context).await;
    context
        .telemetry
        .audit
        .record_server("serverStop", Outcome::Invoked);
    stop(stop_tx, driver, queue, storage_thread).await;
    // Hold these senders until the driver has stopped, so that its input channels never close while it runs.
    drop((client_tx, peer_tx));
    Ok(ending)
}

/// Loads the data directory, creates the core from the recovered state, and publishes the first status.
fn read_data(
    context: &ServerContext,
    storage: Storage<StdFs>,
) -> Result<(Peer, Storage<StdFs>), ServeError> {
    let (clock, settings) = (context.clock, &context.settings);
    let opened = disk::read(storage, settings, clock, &context.load_progress)?;
    if let Some(sid) = settings.own_id() {
        config::persist_my_id(&settings.data_dir, sid)?;
        config::persist_members(settings)?;
    }
    let peer = Peer::new(peer_config(clock, settings), opened.recovery, clock.now());
    opened.timings.record(&context.metrics);
    context.set_restored(opened.restored);
    context.finish_loading(peer.status());
    Ok((peer, opened.storage))
}

/// Stops the driver after its current turn, and waits up to `SHUTDOWN_MAX` for the storage thread to drain its queue.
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
