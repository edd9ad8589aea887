//! `quorate serve`: one server, from its configuration to its end.

mod peers;

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_telemetry::Log;
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tracing::{info, warn};
use zk_core::Peer;
use zk_storage::{StdFs, Storage};

use crate::admin;
use crate::clock::Clock;
use crate::config::{
    self, BindAddress, ConfigError, Flags, MetricsProvider, Mode, PodIdentity, Settings,
    TlsSettings,
};
use crate::context::ServerContext;
use crate::disk::{self, DiskQueue};
use crate::driver::query::Queries;
use crate::driver::router::Router;
use crate::driver::{self, Driver, QUEUE_LEN};
use crate::lifecycle::peer_config::peer_config;
use crate::lifecycle::reload;
use crate::lifecycle::shutdown::{Ending, SHUTDOWN_MAX, exit_code, fatal, requested};
use crate::lifecycle::{shutdown, transfer};
use crate::net::client_port::{self, ClientMessage, ClientPort, Speaks};
use crate::net::descriptors;
use crate::net::listen::listen;
use crate::net::members;
use crate::net::messages::PeerMessage;
use crate::net::tls::{self, Contexts, Listener, StoreError, TlsAcceptor};
use crate::observability::audit::Outcome;
use crate::observability::metrics;
use crate::observability::telemetry::{Telemetry, TellError};

/// Between attempts to open the client port at a new address.
const REBIND_PAUSE: Duration = Duration::from_secs(1);

/// How long a pod waits for another process to leave its data directory: longer than a server may take
/// to stop, and less than what makes a container's restarts slow.
const LOCK_PATIENCE: Duration = Duration::from_secs(20);

/// Between two looks whether it is free.
const LOCK_PAUSE: Duration = Duration::from_millis(200);

/// Why a server does not start, or ended.
#[derive(Debug, Error)]
pub enum ServeError {
    /// The configuration or the identity of the data directory.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The content of the data directory.
    #[error("{0}")]
    Storage(#[from] disk::OpenError),
    /// The client port.
    #[error("client port: {0}")]
    ClientPort(std::io::Error),
    /// The audit log, traces.
    #[error(transparent)]
    Tell(#[from] TellError),
    /// Keys and certificates.
    #[error("TLS: {0}")]
    Tls(#[from] StoreError),
    /// The admin port of a server alone.
    #[error(
        "admin port: {0}; set admin.serverPort to use another port, or admin.enableServer=false to close \
             it"
    )]
    AdminPort(std::io::Error),
    /// The port of the metrics provider.
    #[error("metrics port: {0}; set metricsProvider.httpPort to use another port")]
    MetricsPort(std::io::Error),
    /// Threads or signals.
    #[error("{0}")]
    System(#[from] std::io::Error),
}

impl ServeError {
    /// Apache's exit code for it.
    #[must_use]
    pub fn exit_code(&self) -> i32 {
        match self {
            Self::Config(e) => e.exit_code(),
            Self::Storage(e) => e.exit_code(),
            Self::AdminPort(_) => exit_code::ADMIN,
            Self::ClientPort(_)
            | Self::Tell(_)
            | Self::MetricsPort(_)
            | Self::Tls(_)
            | Self::System(_) => exit_code::UNEXPECTED,
        }
    }
}

/// Runs the server until it is told to stop.
///
/// # Errors
/// It cannot start.
pub fn run(config: &Path, pod: Option<&PodIdentity>, log: &Log) -> Result<(), ServeError> {
    let clock = Clock::start();
    descriptors::raise();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    // A pod that is deleted by force may come back elsewhere while its last process still ends.
    let patience = pod.map_or(Duration::ZERO, |_| LOCK_PATIENCE);
    let mut reported = false;
    let outcome = loop {
        let settings = Settings::load(config, pod, &Flags::from_environment())?;
        if !reported {
            for warning in &settings.warnings {
                warn!("{}: {warning}", config.display());
            }
        }
        let serving = serve(clock, settings, pod, log.clone(), runtime.handle().clone());
        let outcome = runtime.block_on(serving);
        match outcome {
            // The settings are read anew: the other process may have written down other members.
            Err(ServeError::Storage(locked)) if locked.is_lock() && clock.elapsed() < patience => {
                if !reported {
                    warn!(
                        "{locked}; waiting up to {} s for that process to end",
                        patience.as_secs()
                    );
                }
                reported = true;
                std::thread::sleep(LOCK_PAUSE);
            }
            other => break other,
        }
    };
    runtime.shutdown_background();
    match outcome? {
        Ending::Stopped => Ok(()),
        Ending::Restart => Err(ServeError::System(shutdown::again())),
    }
}

async fn serve(
    clock: Clock,
    settings: Settings,
    pod: Option<&PodIdentity>,
    log: Log,
    runtime: Handle,
) -> Result<Ending, ServeError> {
    let storage = disk::lock(&settings)?;
    let telemetry = Telemetry::start(&settings, pod, log, clock, &runtime)?;
    let outcome =
        serve_with_telemetry(clock, settings, storage, pod, telemetry.clone(), runtime).await;
    telemetry.end(outcome.is_ok()).await;
    outcome
}

async fn serve_with_telemetry(
    clock: Clock,
    settings: Settings,
    storage: Storage<StdFs>,
    pod: Option<&PodIdentity>,
    telemetry: Telemetry,
    runtime: Handle,
) -> Result<Ending, ServeError> {
    let (queries, query_rx) = Queries::channel();
    let context = Arc::new(ServerContext::new(clock, settings, queries, telemetry));
    tokio::spawn(metrics::watch_space(context.clone()));
    let (client_tx, client_rx) = mpsc::channel::<ClientMessage>(QUEUE_LEN);
    let port = Arc::new(ClientPort::new(context.clone(), client_tx.clone()));
    // Before the data directory is read: probes must not take a server that reads for a dead one.
    if let Some(listener) = open_admin(&context).await? {
        tokio::spawn(admin::run(port.clone(), listener));
    }
    if let Some(listener) = open_metrics(&context).await? {
        tokio::spawn(admin::run_metrics(context.clone(), listener));
    }
    let (peer, storage) = read_data(&context, storage)?;
    let mut client_ports = open_client_ports(&context).await?;
    if members::at_start(&context.settings).is_none() {
        client_ports.fix();
    }

    let (peer_tx, peer_rx) = mpsc::channel::<PeerMessage>(QUEUE_LEN);
    let (stop_tx, stop_rx) = watch::channel(false);
    let queue = Arc::new(DiskQueue::default());
    let storage_thread = disk::spawn(storage, queue.clone(), context.clone())?;
    let security = peers::open_tls(&context)?;
    let ports = peers::ports(&context, &runtime, security, &peer_tx);
    if let Some(ports) = &ports {
        peers::open_election_port(&context.settings, ports);
    }
    let client_bind = ports.as_ref().map(|ports| ports.client_bind.subscribe());
    let core_thread = driver::spawn(Driver {
        peer,
        router: Router::new(context.clone(), queue.clone(), ports),
        context: context.clone(),
        disk: queue.clone(),
        clients: client_rx,
        peers: peer_rx,
        queries: query_rx,
        stop: stop_rx,
    })?;
    if let (Some(at), Some(speaks)) = (client_bind, client_ports.plain) {
        let listener = client_ports.listener;
        tokio::spawn(follow_client_address(port.clone(), speaks, listener, at));
    }
    for (listener, speaks) in client_ports.fixed {
        tokio::spawn(client_port::run(port.clone(), listener, speaks));
    }
    if context.settings.runtime.revision.is_some() {
        tokio::spawn(reload::watch(context.clone(), pod.cloned()));
    }

    context
        .telemetry
        .audit
        .server("serverStart", Outcome::Success);
    let ending = tokio::select! {
        stopped = requested() => stopped.map(|()| Ending::Stopped)?,
        () = context.restart.notified() => Ending::Restart,
    };
    transfer::before_stop(&context).await;
    context
        .telemetry
        .audit
        .server("serverStop", Outcome::Invoked);
    stop(stop_tx, core_thread, queue, storage_thread).await;
    // The channels must outlive the driver, which takes a closed one for an endless stream.
    drop((client_tx, peer_tx));
    Ok(ending)
}

/// Reads the data directory, and begins with what is in it.
fn read_data(
    context: &ServerContext,
    storage: Storage<StdFs>,
) -> Result<(Peer, Storage<StdFs>), ServeError> {
    let (clock, settings) = (context.clock, &context.settings);
    let opened = disk::read(storage, settings, clock, &context.reading)?;
    if let Some(sid) = settings.own_id() {
        config::settle_my_id(&settings.data_dir, sid)?;
        config::settle_members(settings)?;
    }
    let peer = Peer::new(peer_config(clock, settings), opened.recovery, clock.now());
    opened.reported.show(&context.metrics);
    context.set_restored(opened.restored);
    context.begin(peer.status());
    Ok((peer, opened.storage))
}

/// Lets the core finish its turn and the disk everything it was given.
async fn stop(
    stop: watch::Sender<bool>,
    core: JoinHandle<()>,
    queue: Arc<DiskQueue>,
    storage: JoinHandle<()>,
) {
    stop.send_replace(true);
    let joined = tokio::task::spawn_blocking(move || {
        let core = core.join();
        queue.close();
        (core, storage.join())
    });
    match tokio::time::timeout(SHUTDOWN_MAX, joined).await {
        Ok(Ok((Ok(()), Ok(())))) => info!("stopped"),
        Ok(_) => fatal(exit_code::UNEXPECTED, "a thread panicked"),
        Err(_) => warn!(
            "the disk did not finish within {} s",
            SHUTDOWN_MAX.as_secs()
        ),
    }
}

/// The ports for clients.
struct ClientListeners {
    /// What the port speaks that moves with the members; `None` where it stays closed.
    plain: Option<Speaks>,
    /// That port, where it is open from the start.
    listener: Option<TcpListener>,
    /// The others.
    fixed: Vec<(TcpListener, Speaks)>,
}

impl ClientListeners {
    /// There are no members: nothing moves.
    fn fix(&mut self) {
        self.fixed
            .extend(self.listener.take().zip(self.plain.take()));
    }
}

/// Opens the ports for clients and reads the keys for them.
async fn open_client_ports(context: &Arc<ServerContext>) -> Result<ClientListeners, ServeError> {
    let settings = &context.settings;
    let (mut plain, mut with) = (Speaks::Plain, "");
    let mut secure = None;
    if let Some(tls) = &settings.tls {
        let contexts = open_tls(context, tls, Listener::Client)?;
        let (subject, ends) = contexts.own_certificate();
        info!("TLS: this server uses the certificate {subject}, valid until {ends}");
        let acceptor = Arc::new(TlsAcceptor::new(contexts, settings));
        if tls.port_unification {
            (plain, with) = (Speaks::Both(acceptor.clone()), ", plain or with TLS");
        }
        secure = tls.secure_client.as_ref().zip(Some(acceptor));
    }
    let open = async |at: &BindAddress, with: &str| {
        let listener = listen(at, settings.client_backlog).await;
        let listener = listener.map_err(ServeError::ClientPort)?;
        info!("clients connect to {at}{with}");
        Ok::<_, ServeError>(listener)
    };
    let plain_at = settings.client.as_ref();
    let listener = match plain_at.filter(|_| settings.plain_client_port) {
        Some(at) => Some(open(at, with).await?),
        None => None,
    };
    let mut fixed = Vec::new();
    if let Some((at, acceptor)) = secure {
        fixed.push((open(at, " with TLS").await?, Speaks::Tls(acceptor)));
    }
    if listener.is_none() && fixed.is_empty() {
        warn!("clients cannot connect: set clientPort or secureClientPort");
    }
    Ok(ClientListeners {
        plain: settings.plain_client_port.then_some(plain),
        listener,
        fixed,
    })
}

/// Reads keys and certificates, which are renewed from here on.
fn open_tls(
    context: &Arc<ServerContext>,
    keys: &TlsSettings,
    listener: Listener,
) -> Result<Arc<Contexts>, ServeError> {
    let contexts = Arc::new(Contexts::open(keys.clone())?);
    contexts.show_validity(listener.validity(&context.metrics));
    if keys.reload {
        tokio::spawn(tls::watch(contexts.clone(), context.clone(), listener));
    }
    Ok(contexts)
}

async fn open_admin(context: &Arc<ServerContext>) -> Result<Option<TcpListener>, ServeError> {
    let Some(admin) = &context.settings.admin else {
        return Ok(None);
    };
    if let Some(keys) = &admin.keys {
        // They are the keys for other servers.
        let contexts = open_tls(context, keys, Listener::Quorum)?;
        let (subject, ends) = contexts.own_certificate();
        info!("admin port: HTTPS uses the certificate {subject}, valid until {ends}");
        context.admin_tls.get_or_init(|| contexts);
    }
    match (listen(&admin.bind, 128).await, &context.settings.mode) {
        (Ok(listener), _) => Ok(Some(listener)),
        (Err(e), Mode::Standalone) => Err(ServeError::AdminPort(e)),
        (Err(e), Mode::Ensemble { .. }) => {
            warn!("admin port: {e}; continuing without it");
            Ok(None)
        }
    }
}

/// The listener of Prometheus's provider, beside the page of the admin port.
async fn open_metrics(context: &ServerContext) -> Result<Option<TcpListener>, ServeError> {
    match &context.settings.metrics {
        MetricsProvider::Prometheus { bind } => {
            let listener = listen(bind, 128).await.map_err(ServeError::MetricsPort)?;
            Ok(Some(listener))
        }
        MetricsProvider::Default | MetricsProvider::Null => Ok(None),
    }
}

/// Serves clients where the members say, from `listener` on; connections that are there stay.
async fn follow_client_address(
    port: Arc<ClientPort>,
    speaks: Speaks,
    mut listener: Option<TcpListener>,
    mut at: watch::Receiver<Option<BindAddress>>,
) {
    let backlog = port.context.settings.client_backlog;
    loop {
        let accepting = async {
            match listener.take() {
                Some(listener) => client_port::run(port.clone(), listener, speaks.clone()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = accepting => return,
            changed = at.changed() => if changed.is_err() {
                return;
            }
        }
        listener = loop {
            let Some(bind) = at.borrow_and_update().clone() else {
                break None;
            };
            match listen(&bind, backlog).await {
                Ok(listener) => {
                    info!("clients connect to {bind}");
                    break Some(listener);
                }
                Err(e) => warn!("client port: {e}; trying again"),
            }
            tokio::time::sleep(REBIND_PAUSE).await;
        };
    }
}
