//! Apache's `/commands/*` API on the admin port: dispatch by name, and the JSON envelope of every response.
//!
//! Mirrors `JettyAdminServer`, `Commands` and `JsonOutputter` of Apache ZooKeeper 3.9. As in Apache, a failed command
//! usually responds with status 200 and a message in the `error` field.

mod connections;
mod download;
mod lists;
mod members;
mod restore;
mod server;
mod shed;
mod snapshot;

use std::collections::HashMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};

use self::snapshot::{IntervalLimiter, SnapshotLimits};
use super::access::Caller;
use super::connections::BODY_LEN_MAX;
use super::json::Json;
use crate::net::client_port::{ClientPort, NOT_SERVING};
use crate::restore::Restorer;

/// Commands that also work while the server is not serving clients.
const AVAILABLE_WHEN_NOT_SERVING: [&str; 6] = [
    "environment",
    "get_trace_mask",
    "monitor",
    "set_trace_mask",
    "system_properties",
    "zabstate",
];

/// State shared by the `/commands/*` handlers.
#[derive(Debug, Clone)]
pub(super) struct CommandState {
    port: Arc<ClientPort>,
    /// The HTML page that lists all commands.
    index: Arc<str>,
    snapshots: Arc<SnapshotLimits>,
    restorer: Restorer,
    restores: Arc<IntervalLimiter>,
}

impl CommandState {
    pub(super) fn new(restorer: Restorer, index: String) -> Self {
        Self {
            port: restorer.port.clone(),
            index: index.into(),
            snapshots: Arc::default(),
            restorer,
            restores: Arc::default(),
        }
    }
}

/// Returns the handler for the command `name` when it is called as `alias`. An empty `name` selects the index of all
/// commands, and a `name` that starts with `{` (a path parameter) selects the handler for unknown commands.
pub(super) fn handler(
    shared: &CommandState,
    name: &'static str,
    alias: &'static str,
) -> MethodRouter {
    let answer = match name {
        "" => get(index),
        "restore" => post(restore::post),
        "shed_connections" => post(shed::post).layer(DefaultBodyLimit::max(BODY_LEN_MAX)),
        name if name.starts_with('{') => get(unknown).post(unknown),
        name => get(
            move |State(shared): State<CommandState>,
                  Extension(caller): Extension<Caller>,
                  Query(arguments): Query<HashMap<String, String>>| async move {
                command(&shared, &caller, name, alias, &arguments).await
            },
        ),
    };
    answer.with_state(shared.clone())
}

async fn index(State(shared): State<CommandState>) -> Html<String> {
    Html(shared.index.to_string())
}

/// Renders the index page, which links to each of the commands `names` below the path `url`.
pub(super) fn index_html<'a>(url: &str, names: impl Iterator<Item = &'a str>) -> String {
    names
        .map(|name| format!("<a href=\"{url}/{name}\">{name}</a>\n<br/>\n"))
        .collect()
}

async fn unknown(Path(asked): Path<String>) -> Response {
    error_response(StatusCode::OK, &asked, &format!("Unknown command: {asked}"))
}

/// The fields of a command's JSON response, in order. When the response is built, `command` is appended, and then
/// `error` unless the command has set that field itself.
pub(super) type ResponseFields = Vec<(String, Json)>;

fn json_response(
    status: StatusCode,
    mut members: ResponseFields,
    name: &str,
    error: Option<&str>,
) -> Response {
    let is_set = members.iter().any(|(key, _)| key == "error");
    members.push(("command".into(), Json::text(name)));
    if !is_set {
        members.push(("error".into(), error.map_or(Json::Null, Json::text)));
    }
    let kind = [(header::CONTENT_TYPE, "application/json")];
    (status, kind, Json::Object(members).print()).into_response()
}

/// Builds the JSON response of a command that failed or was rejected.
pub(super) fn error_response(status: StatusCode, name: &str, error: &str) -> Response {
    json_response(status, Vec::new(), name, Some(error))
}

async fn command(
    shared: &CommandState,
    caller: &Caller,
    name: &'static str,
    alias: &str,
    arguments: &HashMap<String, String>,
) -> Response {
    let port = &shared.port;
    port.core.refresh().await;
    let published = port.core.published();
    let serving = published.status.serving || published.status.read_only;
    if !AVAILABLE_WHEN_NOT_SERVING.contains(&name) && !serving {
        return error_response(StatusCode::OK, alias, NOT_SERVING);
    }
    if name == "snapshot" {
        return snapshot::take(
            &port.context,
            &port.core.queries,
            &shared.snapshots,
            arguments,
        )
        .await;
    }
    match execute(port, caller, name, arguments).await {
        Some(members) => json_response(StatusCode::OK, members, name, None),
        None => error_response(StatusCode::OK, name, NOT_SERVING),
    }
}

/// Runs a command and returns the fields of its response, or `None` if the core has stopped.
async fn execute(
    port: &ClientPort,
    caller: &Caller,
    name: &str,
    arguments: &HashMap<String, String>,
) -> Option<ResponseFields> {
    let (context, published) = (&port.context, port.core.published());
    Some(match name {
        "configuration" => server::configuration(context),
        "connection_stat_reset" => {
            port.clients.reset_stats();
            ResponseFields::new()
        }
        "connections" => connections::all(&port.clients),
        "dirs" => server::dirs(context).await,
        "dump" => lists::dump(port).await?,
        "environment" => server::environment(),
        "get_trace_mask" => server::trace_mask(port),
        "hash" => lists::digests(&port.core.queries).await?,
        "initial_configuration" => server::initial_configuration(context),
        "is_read_only" => {
            let read_only = published.status.read_only;
            vec![("read_only".into(), Json::Bool(read_only))]
        }
        "last_snapshot" => server::last_snapshot(context),
        "leader" => members::leader(&published),
        "monitor" => server::metrics(&port.scrape()),
        "observers" => members::observers(&published),
        "server_stats" => server::stats(port).await,
        "set_trace_mask" => server::set_trace_mask(port, arguments),
        "stat_reset" => {
            context.reset_server();
            ResponseFields::new()
        }
        "stats" => {
            let mut members = server::stats(port).await;
            members.extend(connections::brief(&port.clients, caller));
            members
        }
        "system_properties" => server::system_properties(context),
        "voting_view" => members::voting_view(&published),
        "watch_summary" => lists::watch_summary(&port.core.queries).await?,
        "watches" => lists::watches(&port.core.queries).await?,
        "watches_by_path" => lists::watches_by_path(&port.core.queries).await?,
        "zabstate" => members::zab_state(&published),
        // `ruok` and `observer_connection_stat_reset` return no fields of their own.
        _ => ResponseFields::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_index_links_each_command_under_base_path() {
        let text = index_html("/commands", crate::admin::routes::commands());
        let first = "<a href=\"/commands/configuration\">configuration</a>\n<br/>\n";
        assert!(text.starts_with(first), "{text}");
        assert_eq!(text.matches("<br/>").count(), 29);
    }
}
