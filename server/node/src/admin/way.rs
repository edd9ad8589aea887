//! Defines an admin route, and builds the axum router from the route table. Every route is wrapped in the same
//! access-control middleware.

use std::sync::Arc;

use axum::response::Response;
use axum::routing::{MethodRouter, get};
use axum::{Router, middleware};

use super::access::Who;
use super::failure::{Refusal, failure};
use super::guard::{self, Guard};
use super::routes::{METRICS, WAYS};
use super::sites::{Called, Names};
use super::{commands, page};
use crate::context::ServerContext;
use crate::net::client_port::ClientPort;
use crate::restore::Restorer;

/// The default path prefix of Apache's commands (`admin.commandURL`).
const COMMANDS: &str = "/commands";

/// One route of the admin port: its method, path, access policy and handler.
#[derive(Debug, Clone, Copy)]
pub struct Way {
    /// The HTTP method, `GET` or `POST`.
    pub method: &'static str,
    /// The URL path. For an Apache command, it is relative to `admin.commandURL`.
    path: &'static str,
    /// The classes of caller that may use the route.
    pub who: Who,
    /// The description of the route in docs/security.md.
    pub what: &'static str,
    /// The operation name in the audit log; `None` if the route is not audited.
    pub(super) reported: Option<&'static str>,
    /// The `Host` and cross-site checks that apply to the route.
    pub(super) called: Called,
    /// Whether the route is available while the server is still loading its data directory.
    pub(super) early: bool,
    answer: Answer,
}

/// The kind of handler behind an admin route.
#[derive(Debug, Clone, Copy)]
enum Answer {
    /// A Quorate endpoint, with the function that builds its handler.
    Page(fn(&Shared) -> MethodRouter),
    /// One of Apache's admin commands, with the paths of its aliases.
    Command(&'static [&'static str]),
}

/// The state from which the handlers of all admin routes are built.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) clients: Arc<ClientPort>,
    pub(super) page: Arc<page::Shared>,
    pub(super) restorer: Restorer,
    commands: commands::Shared,
}

impl Shared {
    pub(super) fn context(&self) -> Arc<ServerContext> {
        self.clients.context.clone()
    }
}

impl Way {
    pub(super) const fn get(
        path: &'static str,
        who: Who,
        what: &'static str,
        answer: fn(&Shared) -> MethodRouter,
    ) -> Self {
        Self {
            method: "GET",
            path,
            who,
            what,
            reported: None,
            called: Called::OwnName,
            early: false,
            answer: Answer::Page(answer),
        }
    }

    pub(super) const fn post(
        path: &'static str,
        who: Who,
        reported: &'static str,
        what: &'static str,
        answer: fn(&Shared) -> MethodRouter,
    ) -> Self {
        Self {
            method: "POST",
            reported: Some(reported),
            ..Self::get(path, who, what, answer)
        }
    }

    pub(super) const fn command(
        path: &'static str,
        others: &'static [&'static str],
        who: Who,
        what: &'static str,
    ) -> Self {
        Self {
            method: "GET",
            path,
            who,
            what,
            reported: None,
            called: Called::OwnName,
            early: false,
            answer: Answer::Command(others),
        }
    }

    pub(super) const fn posted(self) -> Self {
        Self {
            method: "POST",
            ..self
        }
    }

    pub(super) const fn called(self, called: Called) -> Self {
        Self { called, ..self }
    }

    pub(super) const fn early(self) -> Self {
        Self {
            early: true,
            ..self
        }
    }

    pub(super) const fn reported(self, operation: &'static str) -> Self {
        Self {
            reported: Some(operation),
            ..self
        }
    }

    /// Returns the full URL path, assuming the default `admin.commandURL` for Apache's commands.
    #[must_use]
    pub fn path(&self) -> String {
        let url = match self.answer {
            Answer::Page(_) => "",
            Answer::Command(_) => COMMANDS,
        };
        format!("{url}{}", self.path)
    }

    /// Returns the route's path and alias paths, each with its handler. `url` is the path prefix of Apache's commands.
    fn open(&self, shared: &Shared, url: &str) -> Vec<(String, MethodRouter)> {
        match self.answer {
            Answer::Page(answer) => vec![(self.path.to_owned(), answer(shared))],
            Answer::Command(others) => {
                let paths = std::iter::once(&self.path).chain(others);
                let name = bare(self.path);
                let open = |path: &&'static str| {
                    let answer = commands::answer_to(&shared.commands, name, bare(path));
                    (format!("{url}{path}"), answer)
                };
                paths.map(open).collect()
            }
        }
    }

    /// Returns the name of the Apache command, or `None` if the route is a Quorate endpoint.
    pub(super) fn command_name(&self) -> Option<&'static str> {
        matches!(self.answer, Answer::Command(_)).then(|| bare(self.path))
    }

    /// Builds the response to a rejected request, in Apache's format for a command and in Quorate's format otherwise.
    pub(super) fn refused(&self, Refusal { status, why }: Refusal) -> Response {
        match self.answer {
            Answer::Page(_) => failure(status, why),
            Answer::Command(_) => commands::refused(status, bare(self.path), &why),
        }
    }
}

/// Strips the leading slash from a path.
fn bare(path: &'static str) -> &'static str {
    path.strip_prefix('/').unwrap_or(path)
}

/// Builds the router of the admin port from the route table.
pub(super) fn router(clients: Arc<ClientPort>) -> Router {
    let context = clients.context.clone();
    let admin = context.settings.admin.as_ref();
    let url = admin.map_or(COMMANDS, |admin| &admin.command_url);
    let names = Arc::new(Names::new(&context.settings));
    let restorer = Restorer::new(clients.clone());
    let shared = Shared {
        page: Arc::new(page::Shared::new(clients.clone())),
        commands: commands::Shared::new(restorer.clone()),
        restorer,
        clients,
    };
    let mut app = Router::new();
    for way in WAYS {
        for (path, answer) in way.open(&shared, url) {
            let guard = Guard::new(context.clone(), names.clone(), *way);
            app = app.route(&path, guarded(answer, guard));
        }
    }
    app.layer(middleware::map_response(guard::protected))
}

/// Builds the router of the metrics port, which serves only `/metrics`.
pub(super) fn metrics_router(context: Arc<ServerContext>) -> Router {
    let names = Arc::new(Names::new(&context.settings));
    let answer = get(super::metrics_page).with_state(context.clone());
    let guard = Guard::new(context, names, METRICS);
    Router::new().route(METRICS.path, guarded(answer, guard))
}

fn guarded(answer: MethodRouter, guard: Guard) -> MethodRouter {
    answer.route_layer(middleware::from_fn_with_state(guard, guard::pass))
}
