//! Builds the axum router from the route table. Every route is wrapped in the same access-control middleware.

use std::sync::Arc;

use axum::routing::{MethodRouter, get};
use axum::{Router, middleware};

use super::cross_site::KnownHosts;
use super::guard::{self, Guard};
use super::route::{COMMANDS, HandlerState};
use super::routes::{self, METRICS, ROUTES};
use super::state::AdminContext;
use super::{commands, page, probes};
use crate::restore::Restorer;

/// Builds the router of the admin port from the route table.
pub(super) fn admin_router(admin: &Arc<AdminContext>) -> Router {
    let settings = &admin.context.settings;
    let url = settings
        .admin
        .as_ref()
        .map_or(COMMANDS, |port| &port.command_url);
    let names = Arc::new(KnownHosts::new(settings));
    let restorer = Restorer::new(admin.port.clone());
    let index = commands::index_html(url, routes::commands());
    let shared = HandlerState {
        admin: admin.clone(),
        page: Arc::new(page::UiState::new(admin.clone())),
        commands: commands::CommandState::new(restorer.clone(), index),
        restorer,
    };
    let mut app = Router::new();
    for route in ROUTES {
        for (path, answer) in route.handlers(&shared, url) {
            let guard = Guard::new(admin.clone(), names.clone(), *route);
            app = app.route(&path, guarded(answer, guard));
        }
    }
    app.layer(middleware::map_response(guard::add_security_headers))
}

/// Builds the router of the metrics port, which serves only `/metrics`.
pub(super) fn metrics_router(admin: &Arc<AdminContext>) -> Router {
    let names = Arc::new(KnownHosts::new(&admin.context.settings));
    let answer = get(probes::provider_metrics).with_state(admin.clone());
    let guard = Guard::new(admin.clone(), names, METRICS);
    Router::new().route(METRICS.path, guarded(answer, guard))
}

fn guarded(answer: MethodRouter, guard: Guard) -> MethodRouter {
    answer.route_layer(middleware::from_fn_with_state(guard, guard::enforce))
}
