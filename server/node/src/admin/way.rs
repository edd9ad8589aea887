//! What a way in is made of, and the router that is made of all of them: each answer stands behind the same
//! guard.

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

/// Where commands are unless `admin.commandURL` says otherwise.
const COMMANDS: &str = "/commands";

/// One way in.
#[derive(Debug, Clone, Copy)]
pub struct Way {
    /// GET or POST.
    pub method: &'static str,
    /// The path; of a command what stands behind `admin.commandURL`.
    path: &'static str,
    /// Who may use it.
    pub who: Who,
    /// What it is for.
    pub what: &'static str,
    /// What the audit log calls it, where it does more than look.
    pub(super) reported: Option<&'static str>,
    /// How it is called.
    pub(super) called: Called,
    /// Whether it has something to tell before the data directory is read.
    pub(super) early: bool,
    answer: Answer,
}

/// What answers.
#[derive(Debug, Clone, Copy)]
enum Answer {
    /// A page of our own.
    Page(fn(&Shared) -> MethodRouter),
    /// A command of Apache's, with its other paths.
    Command(&'static [&'static str]),
}

/// What the answers share.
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

    /// The path, of commands where they are without `admin.commandURL`.
    #[must_use]
    pub fn path(&self) -> String {
        let url = match self.answer {
            Answer::Page(_) => "",
            Answer::Command(_) => COMMANDS,
        };
        format!("{url}{}", self.path)
    }

    /// Each path with what answers there, where commands are below `url`.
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

    /// The name of a command; `None` for other pages.
    pub(super) fn command_name(&self) -> Option<&'static str> {
        matches!(self.answer, Answer::Command(_)).then(|| bare(self.path))
    }

    /// Says why a request is not let in.
    pub(super) fn refused(&self, Refusal { status, why }: Refusal) -> Response {
        match self.answer {
            Answer::Page(_) => failure(status, why),
            Answer::Command(_) => commands::refused(status, bare(self.path), &why),
        }
    }
}

/// Without the slash.
fn bare(path: &'static str) -> &'static str {
    path.strip_prefix('/').unwrap_or(path)
}

/// All that the admin port answers.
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

/// Only `/metrics`.
pub(super) fn metrics_router(context: Arc<ServerContext>) -> Router {
    let names = Arc::new(Names::new(&context.settings));
    let answer = get(super::metrics_page).with_state(context.clone());
    let guard = Guard::new(context, names, METRICS);
    Router::new().route(METRICS.path, guarded(answer, guard))
}

fn guarded(answer: MethodRouter, guard: Guard) -> MethodRouter {
    answer.route_layer(middleware::from_fn_with_state(guard, guard::pass))
}
