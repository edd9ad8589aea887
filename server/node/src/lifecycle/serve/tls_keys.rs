//! Loads the TLS keys and certificates of a listener.

use std::sync::Arc;

use quorate_observability::metrics::Metrics;
use quorate_settings::TlsSettings;
use quorate_tls::{Reload, ReloadableTls};

use super::ServeError;
use crate::context::ServerContext;

/// Identifies the ports that a TLS configuration belongs to.
#[derive(Debug, Clone, Copy)]
pub(super) enum Listener {
    /// The client port.
    Client,
    /// The election and quorum ports.
    Quorum,
}

impl Listener {
    /// Sets this listener's certificate metrics to the validity period of the current certificate.
    fn publish_validity(self, contexts: &ReloadableTls, metrics: &Metrics) {
        let gauges = match self {
            Self::Client => &metrics.client_certificate,
            Self::Quorum => &metrics.quorum_certificate,
        };
        let (not_before, not_after) = contexts.validity();
        gauges.not_before.set(not_before);
        gauges.not_after.set(not_after);
    }
}

/// Loads the TLS keys and certificates, and spawns a task that reloads them on change if reloading is enabled.
pub(super) fn open_tls(
    context: &ServerContext,
    keys: &TlsSettings,
    listener: Listener,
) -> Result<Arc<ReloadableTls>, ServeError> {
    let contexts = Arc::new(ReloadableTls::open(keys.clone())?);
    listener.publish_validity(&contexts, &context.metrics);
    if keys.reload {
        let (current, metrics) = (contexts.clone(), context.metrics.clone());
        let report = move |reload| match reload {
            Reload::Applied => {
                listener.publish_validity(&current, &metrics);
                metrics.tls_reloads.inc();
            }
            Reload::Refused => metrics.tls_reload_failures.inc(),
        };
        tokio::spawn(quorate_tls::watch(contexts.clone(), report));
    }
    Ok(contexts)
}
