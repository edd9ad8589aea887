//! Starts the HTTP listeners: the admin port and the metrics port.

use std::sync::Arc;

use tokio::net::TcpListener;
use tracing::{info, warn};

use super::ServeError;
use super::tls_keys::open_tls;
use crate::admin::{self, token};
use crate::config::{MetricsProvider, Mode};
use crate::context::ServerContext;
use crate::net::client_port::ClientPort;
use crate::net::listen::listen;
use crate::net::tls::Listener;

/// Binds the admin port and the metrics port, if they are enabled, and spawns their accept loops.
pub(super) async fn serve(port: &Arc<ClientPort>) -> Result<(), ServeError> {
    let context = &port.context;
    if let Some(listener) = open_admin(context).await? {
        tokio::spawn(admin::run(port.clone(), listener));
    }
    if let Some(listener) = open_metrics(context).await? {
        tokio::spawn(admin::run_metrics(context.clone(), listener));
    }
    Ok(())
}

async fn open_admin(context: &Arc<ServerContext>) -> Result<Option<TcpListener>, ServeError> {
    let Some(admin) = &context.settings.admin else {
        return Ok(None);
    };
    if !admin.trusts_loopback
        && let Err(e) = token::write(&context.settings.data_dir, &context.admin_token)
    {
        warn!(
            "cannot write the admin token to the data directory: {e}; local callers need a login"
        );
    }
    if let Some(keys) = &admin.tls {
        // The admin port uses the quorum TLS keys, so its certificate is tracked as the quorum certificate.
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

/// Binds the separate metrics port if the Prometheus provider is configured. The admin port serves `/metrics` in any
/// case.
async fn open_metrics(context: &ServerContext) -> Result<Option<TcpListener>, ServeError> {
    match &context.settings.metrics {
        MetricsProvider::Prometheus { bind } => {
            let listener = listen(bind, 128).await.map_err(ServeError::MetricsPort)?;
            Ok(Some(listener))
        }
        MetricsProvider::Default | MetricsProvider::Null => Ok(None),
    }
}
