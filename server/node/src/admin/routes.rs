//! The table of all admin routes with their access policies.
//!
//! The router is built from the route table alone. A test checks that docs/reference/access.md matches the table.

use axum::extract::DefaultBodyLimit;
use axum::routing::{get, post};
use quorate_admin::balance::{LOAD_PATH, SHED_PATH};
use quorate_admin::commands::{BOOTSTRAP_PATH, MIGRATION_PATH, RECONFIG_PATH, TRANSFER_PATH};
use quorate_admin::session_protection::PROTECTION_PATH;
use quorate_admin::site::{NO_PROMOTION_PATH, REGISTRY_PATH, SURVEY_PATH};
use quorate_admin::status::STATUS_PATH;
use quorate_admin::tenant::TENANTS_PATH;

use super::access::Access;
use super::cross_site::HostPolicy;
use super::parameters::ParameterSource::{Body, Query};
use super::route::AdminRoute;
use super::{
    bootstrap, connections, log_level, migration, page, probes, reconfig, restore,
    session_protection, site, status, subtrees, tenants, transfer,
};
use crate::site::PEER_PATH;

/// The catch-all path for unknown commands.
const UNKNOWN: &str = "/{command}";

/// The `/metrics` route, which is served on both the admin port and the metrics port.
pub(super) const METRICS: AdminRoute =
    AdminRoute::get("/metrics", Access::Anybody, "metrics for Prometheus", |s| {
        get(probes::metrics).with_state(s.admin.clone())
    })
    .with_host_policy(HostPolicy::AnyHost)
    .available_while_loading();

/// All routes of the admin port. Apache's commands come last, sorted by name.
pub static ROUTES: &[AdminRoute] = &[
    AdminRoute::get(
        "/livez",
        Access::Anybody,
        "liveness: whether the server responds",
        |s| get(probes::livez).with_state(s.admin.clone()),
    )
    .with_host_policy(HostPolicy::AnyHost)
    .available_while_loading(),
    AdminRoute::get(
        "/readyz",
        Access::Anybody,
        "readiness: whether the server takes clients",
        |s| get(probes::readyz).with_state(s.admin.clone()),
    )
    .with_host_policy(HostPolicy::AnyHost)
    .available_while_loading(),
    METRICS,
    AdminRoute::get(STATUS_PATH, Access::Anybody, "role, zxids, members", |s| {
        get(status::status).with_state(s.admin.clone())
    })
    .available_while_loading(),
    AdminRoute::get(
        "/v1/log/level",
        Access::Anybody,
        "shows the log levels",
        |s| get(log_level::get).with_state(s.admin.context.clone()),
    ),
    AdminRoute::post(
        "/v1/log/level",
        Access::Administrator,
        "setLogLevel",
        "changes the log levels for a limited time",
        |s| post(log_level::post).with_state(s.admin.context.clone()),
    )
    .with_parameters_in(Query),
    AdminRoute::post(
        TRANSFER_PATH,
        Access::Administrator,
        "transferLead",
        "transfers the leadership",
        |s| post(transfer::post).with_state(s.admin.core.clone()),
    )
    .with_parameters_in(Query),
    AdminRoute::post(
        BOOTSTRAP_PATH,
        Access::Administrator,
        "formEnsemble",
        "lets a server with an empty data directory vote, to bootstrap an ensemble",
        |s| post(bootstrap::post).with_state(s.admin.clone()),
    )
    .with_parameters_in(Query),
    AdminRoute::post(
        MIGRATION_PATH,
        Access::Administrator,
        "moveVote",
        "moves a vote between an old server and this one, in a migration",
        |s| post(migration::post).with_state(s.admin.clone()),
    )
    .with_parameters_in(Query),
    AdminRoute::post(
        RECONFIG_PATH,
        Access::Administrator,
        "changeMembers",
        "changes the members",
        |s| {
            post(reconfig::post)
                .layer(DefaultBodyLimit::max(reconfig::BODY_LEN_MAX))
                .with_state(s.admin.port.clone())
        },
    )
    .with_parameters_in(Body),
    AdminRoute::post(
        "/v1/restore",
        Access::Administrator,
        "restoreSubtree",
        "restores the subtree that a local process has put into the data directory",
        |s| post(restore::post).with_state(s.restorer.clone()),
    ),
    AdminRoute::get(
        LOAD_PATH,
        Access::Administrator,
        "counts the client connections, and those that can move",
        |s| get(connections::get).with_state(s.admin.core.clone()),
    ),
    AdminRoute::post(
        SHED_PATH,
        Access::Administrator,
        "shedConnections",
        "closes a number of client connections",
        |s| {
            post(connections::shed)
                .layer(DefaultBodyLimit::max(connections::BODY_LEN_MAX))
                .with_state(s.admin.core.clone())
        },
    )
    .with_parameters_in(Body),
    AdminRoute::get(
        TENANTS_PATH,
        Access::Details,
        "the registry of tenants, without passwords",
        |s| get(tenants::get).with_state(s.admin.clone()),
    ),
    AdminRoute::post(
        TENANTS_PATH,
        Access::Administrator,
        "setTenant",
        "provisions, measures or releases a tenant",
        |s| {
            post(tenants::post)
                .layer(DefaultBodyLimit::max(tenants::BODY_LEN_MAX))
                .with_state(s.admin.clone())
        },
    )
    .with_parameters_in(Body),
    AdminRoute::post(
        PROTECTION_PATH,
        Access::Administrator,
        "protectSessions",
        "turns the protection of new sessions on or off",
        |s| post(session_protection::post).with_state(s.admin.clone()),
    )
    .with_parameters_in(Query),
    AdminRoute::get(
        SURVEY_PATH,
        Access::Administrator,
        "queries the servers of all sites",
        |s| site::limited(post(site::survey), &s.admin),
    )
    .with_parameters_in(Body)
    .with_post_method(),
    AdminRoute::post(
        REGISTRY_PATH,
        Access::Administrator,
        "setSiteRegistry",
        "replaces the registry of sites",
        |s| site::limited(post(site::registry), &s.admin),
    )
    .with_parameters_in(Body),
    AdminRoute::post(
        NO_PROMOTION_PATH,
        Access::Administrator,
        "confirmNoPromotion",
        "lets a server continue that waits for a silent site",
        |s| post(site::no_promotion).with_state(s.admin.clone()),
    ),
    AdminRoute::get(
        PEER_PATH,
        Access::Anybody,
        "answers a server of another site, if the request is signed with the sites' secret",
        |s| site::limited(post(site::peer), &s.admin),
    )
    .with_parameters_in(Body)
    .with_post_method()
    .available_while_loading(),
    AdminRoute::get("/", Access::Anybody, "redirects to the page", |_| {
        get(page::root)
    })
    .with_host_policy(HostPolicy::Linkable),
    AdminRoute::get("/ui", Access::Anybody, "the page, without data", |_| {
        get(page::page)
    })
    .with_host_policy(HostPolicy::Linkable),
    AdminRoute::get(
        "/ui/{file}",
        Access::Anybody,
        "its scripts and styles",
        |_| get(page::file),
    ),
    AdminRoute::get(
        "/v1/overview",
        Access::Status,
        "the data that the page shows, and for an administrator the busiest connections",
        |s| get(page::overview).with_state(s.page.clone()),
    ),
    AdminRoute::get(
        "/v1/overview/stream",
        Access::Status,
        "the same data, sent every second",
        |s| get(page::stream).with_state(s.page.clone()),
    ),
    AdminRoute::get(
        "/v1/znodes",
        Access::Znodes,
        "a znode. [A tenant](#znodes) may use it too",
        |s| get(page::znodes).with_state(s.page.clone()),
    ),
    AdminRoute::get(
        "/v1/subtrees",
        Access::Administrator,
        "paths and sizes of the largest subtrees, regardless of ACLs",
        |s| get(subtrees::get).with_state(s.admin.clone()),
    ),
    AdminRoute::command("", &["/"], Access::Anybody, "names of the commands"),
    AdminRoute::command(
        UNKNOWN,
        &[],
        Access::Anybody,
        "answers that the command does not exist",
    ),
    AdminRoute::command(
        "/configuration",
        &["/conf", "/config"],
        Access::Status,
        "ports, directories, limits",
    ),
    AdminRoute::command(
        "/connection_stat_reset",
        &["/crst"],
        Access::Administrator,
        "resets the statistics of the connections",
    ),
    AdminRoute::command(
        "/connections",
        &["/cons"],
        Access::Details,
        "every client connection",
    ),
    AdminRoute::command(
        "/dirs",
        &[],
        Access::Anybody,
        "size of the two data directories",
    ),
    AdminRoute::command(
        "/dump",
        &[],
        Access::Details,
        "sessions and their ephemeral znodes",
    ),
    AdminRoute::command(
        "/environment",
        &["/env", "/envi"],
        Access::Details,
        "environment of the server process",
    ),
    AdminRoute::command(
        "/get_trace_mask",
        &["/gtmk"],
        Access::Anybody,
        "the trace mask, which has no effect",
    ),
    AdminRoute::command("/hash", &[], Access::Anybody, "digests of the tree"),
    AdminRoute::command(
        "/initial_configuration",
        &["/icfg"],
        Access::Details,
        "`zoo.cfg` of a standalone server, secrets hidden",
    ),
    AdminRoute::command(
        "/is_read_only",
        &["/isro"],
        Access::Anybody,
        "whether the server is in read-only mode",
    ),
    AdminRoute::command(
        "/last_snapshot",
        &["/lsnp"],
        Access::Anybody,
        "zxid and time of the last snapshot",
    ),
    AdminRoute::command("/leader", &["/lead"], Access::Anybody, "who leads"),
    AdminRoute::command("/monitor", &["/mntr"], Access::Anybody, "all metrics"),
    AdminRoute::command(
        "/observer_connection_stat_reset",
        &["/orst"],
        Access::Administrator,
        "nothing",
    ),
    AdminRoute::command(
        "/observers",
        &["/obsr"],
        Access::Anybody,
        "the observers that follow the leader directly",
    ),
    AdminRoute::command(
        "/restore",
        &["/rest"],
        Access::Administrator,
        "replaces the whole tree",
    )
    .with_post_method()
    .audited_as("restore"),
    AdminRoute::command(
        "/ruok",
        &[],
        Access::Anybody,
        "answers that the server serves clients",
    ),
    AdminRoute::command(
        "/server_stats",
        &["/srvr"],
        Access::Anybody,
        "counts, latencies, sizes",
    ),
    AdminRoute::command(
        "/set_trace_mask",
        &["/stmk"],
        Access::Administrator,
        "sets the trace mask, which has no effect",
    ),
    AdminRoute::command(
        "/shed_connections",
        &["/shed"],
        Access::Administrator,
        "closes a percentage of the client connections",
    )
    .with_post_method()
    .audited_as("shedConnections"),
    AdminRoute::command(
        "/snapshot",
        &["/snap"],
        Access::Administrator,
        "a snapshot of the whole tree",
    )
    .audited_as("snapshot"),
    AdminRoute::command(
        "/stat_reset",
        &["/srst"],
        Access::Administrator,
        "resets the statistics of the server",
    ),
    AdminRoute::command(
        "/stats",
        &["/stat"],
        Access::Status,
        "counts, and for an administrator every connection",
    ),
    AdminRoute::command(
        "/system_properties",
        &["/sysp"],
        Access::Details,
        "settings as properties, secrets hidden",
    ),
    AdminRoute::command(
        "/voting_view",
        &[],
        Access::Anybody,
        "the voters and their addresses",
    ),
    AdminRoute::command(
        "/watch_summary",
        &["/wchs"],
        Access::Status,
        "number of watches, connections and paths",
    ),
    AdminRoute::command(
        "/watches",
        &["/wchc"],
        Access::Details,
        "watched paths by session",
    ),
    AdminRoute::command(
        "/watches_by_path",
        &["/wchp"],
        Access::Details,
        "sessions by watched path",
    ),
    AdminRoute::command(
        "/zabstate",
        &[],
        Access::Anybody,
        "state of the election and synchronization, and zxid",
    ),
];

/// Returns the names of all Apache admin commands in sorted order, without aliases.
pub(super) fn commands() -> impl Iterator<Item = &'static str> {
    let names = ROUTES.iter().filter_map(AdminRoute::command_name);
    names.filter(|name| !name.is_empty() && *name != UNKNOWN.trim_start_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::client_port::{FOUR_LETTER_WORDS, FourLetterWordInfo};

    /// Returns the body rows of the table in docs/reference/access.md whose header row starts with `head`.
    fn documented(head: &str) -> Vec<&'static str> {
        let page = include_str!("../../../../docs/reference/access.md");
        let lines = page.lines().skip_while(|line| !line.starts_with(head));
        lines.skip(2).take_while(|l| l.starts_with('|')).collect()
    }

    #[test]
    fn security_docs_match_route_and_four_letter_word_tables() {
        let row = |route: &AdminRoute| {
            let who = match route.access {
                Access::Anybody => "anybody",
                Access::Status => "anybody ¹",
                Access::Details | Access::Znodes => "administrator ²",
                Access::Administrator => "administrator",
            };
            let (method, path, what) = (route.method, route.path(), route.description);
            format!("| `{method} {path}` | {who} | {what} |")
        };
        let listed: Vec<String> = ROUTES.iter().map(row).collect();
        assert_eq!(
            documented("| route | caller"),
            listed,
            "{}",
            listed.join("\n")
        );
        let row = |word: &FourLetterWordInfo| {
            let when = match (word.always, word.keeper) {
                (true, _) => "always",
                (false, true) => "if listed, or if there is no list",
                (false, false) => "if listed",
            };
            format!("| `{}` | {when} | {} |", word.name, word.description)
        };
        let listed: Vec<String> = FOUR_LETTER_WORDS.iter().map(row).collect();
        assert_eq!(documented("| word"), listed, "{}", listed.join("\n"));
    }

    #[test]
    fn mutating_routes_are_audited_and_need_an_administrator() {
        // A survey changes nothing, and the route for other sites checks a signature instead of a login.
        let is_exempt = |route: &AdminRoute| [SURVEY_PATH, PEER_PATH].contains(&route.path);
        let posts = ROUTES.iter().filter(|route| route.method == "POST");
        for route in posts.filter(|route| !is_exempt(route)) {
            assert_eq!(route.access, Access::Administrator, "{route:?}");
            assert!(route.audit_operation.is_some(), "{route:?}");
        }
        assert!(commands().is_sorted());
    }
}
