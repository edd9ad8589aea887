//! Starts the HTTP listeners: the admin port and the metrics port.

use std::sync::Arc;

use quorate_admin::token;
use quorate_process::listen::listen;
use quorate_settings::{MetricsProvider, Mode};
use tracing::{info, warn};

use super::ServeError;
use super::tls_keys::{Listener, open_tls};
use crate::admin::{self, AdminContext};

/// Binds the admin port and the metrics port, if they are enabled, and spawns their accept loops.
pub(super) async fn serve(admin: Arc<AdminContext>) -> Result<(), ServeError> {
    start_admin(&admin).await?;
    // Only the Prometheus provider has a separate metrics port. The admin port serves `/metrics` in any case.
    if let MetricsProvider::Prometheus { bind } = &admin.context.settings.metrics {
        let listener = listen(bind, 128).await.map_err(ServeError::MetricsPort)?;
        tokio::spawn(admin::run_metrics(admin, listener));
    }
    Ok(())
}

/// Writes the admin token into the data directory, if there is an admin port.
pub(super) fn publish_token(admin: &AdminContext) {
    let settings = &admin.context.settings;
    if settings.admin.is_some()
        && let Err(e) = token::write(&settings.data_dir, &admin.token)
    {
        warn!(
            "cannot write the admin token to the data directory: {e}; no caller can use it until the next start"
        );
    }
}

async fn start_admin(state: &Arc<AdminContext>) -> Result<(), ServeError> {
    let context = &state.context;
    let Some(admin) = &context.settings.admin else {
        return Ok(());
    };
    let mut https = None;
    if let Some(keys) = &admin.tls {
        // The admin port uses the quorum TLS keys, so its certificate is tracked as the quorum certificate.
        let contexts = open_tls(context, keys, Listener::Quorum)?;
        let (subject, ends) = contexts.own_certificate();
        info!("admin port: HTTPS uses the certificate {subject}, valid until {ends}");
        https = Some(contexts);
    }
    match (listen(&admin.bind, 128).await, &context.settings.mode) {
        (Ok(listener), _) => {
            tokio::spawn(admin::run(state.clone(), listener, https));
            Ok(())
        }
        (Err(e), Mode::Standalone) => Err(ServeError::AdminPort(e)),
        (Err(e), Mode::Ensemble { .. }) => {
            warn!("admin port: {e}; continuing without it");
            Ok(())
        }
    }
}
