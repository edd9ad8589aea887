//! The HTTP admin port: probes, metrics, the `/v1` API that the operator uses, the web UI, and Apache's `/commands`.

mod access;
mod audit;
mod bootstrap;
mod commands;
mod connections;
mod cross_site;
mod failure;
mod guard;
mod instance;
mod json;
mod listener;
mod log_level;
#[cfg(test)]
mod matrix;
mod migration;
mod page;
mod parameters;
mod probes;
mod problems;
mod reconfig;
mod restore;
mod route;
mod router;
mod routes;
mod session_protection;
mod site;
mod socket_owner;
mod state;
mod status;
mod subtrees;
mod tenants;
mod transfer;

use std::sync::Arc;

use quorate_tls::ReloadableTls;
use tokio::net::TcpListener;

pub use access::Access;
pub use route::AdminRoute;
pub use routes::ROUTES;
pub use state::AdminContext;

/// Serves the admin port until the task is cancelled. `https` holds its keys if HTTPS is enabled.
pub async fn run(
    admin: Arc<AdminContext>,
    listener: TcpListener,
    https: Option<Arc<ReloadableTls>>,
) {
    listener::serve(
        &admin.context,
        listener,
        router::admin_router(&admin),
        https,
    )
    .await;
}

/// Serves only `/metrics`, on the separate port that Apache's Prometheus provider uses.
pub async fn run_metrics(admin: Arc<AdminContext>, listener: TcpListener) {
    listener::serve_metrics(&admin.context, listener, router::metrics_router(&admin)).await;
}
