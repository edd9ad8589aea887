//! Opens the client ports, and rebinds the main client port when a reconfiguration changes its address.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_process::listen::listen;
use quorate_settings::BindAddress;
use quorate_tls::TlsAcceptor;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{info, warn};

use super::ServeError;
use super::tls_keys::{Listener, open_tls};
use crate::context::ServerContext;
use crate::net::client_port::{self, ClientPort, ListenerMode};

/// Interval between attempts to bind the client port to a new address.
const REBIND_PAUSE: Duration = Duration::from_secs(1);

/// The client listeners that are bound but not yet accepting connections.
pub(super) struct ClientListeners {
    /// The protocols of the main client port, whose address follows the membership; `None` if that port is disabled.
    plain: Option<ListenerMode>,
    /// The listener of the main client port, if its address is known at startup.
    listener: Option<TcpListener>,
    /// The listeners whose address never changes, such as `secureClientPort`.
    fixed: Vec<(TcpListener, ListenerMode)>,
}

impl ClientListeners {
    /// Starts accepting clients. `at` provides this server's client address from the membership, and is `None` for a
    /// standalone server. Dropping the result closes the ports, but not the accepted connections.
    pub(super) fn serve(
        mut self,
        port: &Arc<ClientPort>,
        at: Option<watch::Receiver<Option<BindAddress>>>,
    ) -> JoinSet<()> {
        let mut listeners = JoinSet::new();
        let (core, has_fixed) = (port.core.clone(), !self.fixed.is_empty());
        let report = move |is_open: bool| {
            core.lacks_client_port
                .store(!is_open && !has_fixed, Relaxed);
        };
        report(self.listener.is_some());
        match (at, self.plain) {
            (Some(at), Some(mode)) => {
                listeners.spawn(follow_client_address(
                    port.clone(),
                    mode,
                    self.listener,
                    at,
                    report,
                ));
            }
            (_, plain) => self.fixed.extend(self.listener.zip(plain)),
        }
        for (listener, mode) in self.fixed {
            listeners.spawn(client_port::run(port.clone(), listener, mode));
        }
        listeners
    }
}

/// Binds the client ports and loads their TLS keys.
pub(super) async fn open(context: &Arc<ServerContext>) -> Result<ClientListeners, ServeError> {
    let settings = &context.settings;
    let (mut plain, mut with) = (ListenerMode::Plain, "");
    let mut secure = None;
    if let Some(tls) = &settings.tls {
        let contexts = open_tls(context, tls, Listener::Client)?;
        let (subject, ends) = contexts.own_certificate();
        info!("TLS: this server uses the certificate {subject}, valid until {ends}");
        let acceptor = Arc::new(TlsAcceptor::new(contexts, settings));
        if tls.port_unification {
            (plain, with) = (ListenerMode::Both(acceptor.clone()), ", plain or with TLS");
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
        fixed.push((open(at, " with TLS").await?, ListenerMode::Tls(acceptor)));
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

/// Accepts clients on `listener`, and rebinds whenever the membership changes the address. Existing connections stay
/// open. `report` learns whether the port is open after each attempt.
async fn follow_client_address(
    port: Arc<ClientPort>,
    mode: ListenerMode,
    mut listener: Option<TcpListener>,
    mut at: watch::Receiver<Option<BindAddress>>,
    report: impl Fn(bool),
) {
    let backlog = port.context.settings.client_backlog;
    loop {
        let accepting = async {
            match listener.take() {
                Some(listener) => client_port::run(port.clone(), listener, mode.clone()).await,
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
            report(false);
            tokio::time::sleep(REBIND_PAUSE).await;
        };
        report(listener.is_some());
    }
}
