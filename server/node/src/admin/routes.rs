//! The table of all admin routes with their access policies.
//!
//! The router is built from the route table alone. A test checks that docs/reference/access.md matches the table.

use axum::extract::DefaultBodyLimit;
use axum::routing::{get, post};
use quorate_admin::balance::{LOAD_PATH, SHED_PATH};
use quorate_admin::commands::{BOOTSTRAP_PATH, MIGRATION_PATH, RECONFIG_PATH, TRANSFER_PATH};
use quorate_admin::site::{NO_PROMOTION_PATH, REGISTRY_PATH, SURVEY_PATH};
use quorate_admin::status::STATUS_PATH;
use quorate_admin::tenant::TENANTS_PATH;

use super::access::AccessPolicy;
use super::cross_site::HostPolicy;
use super::parameters::ParameterSource::{Body, Query};
use super::route::AdminRoute;
use super::{
    bootstrap, connections, log_level, migration, page, probes, reconfig, restore, site, status,
    subtrees, tenants, transfer,
};
use crate::site::PEER_PATH;

/// The catch-all path for unknown commands.
const UNKNOWN: &str = "/{command}";

/// The `/metrics` route, which is served on both the admin port and the metrics port.
pub(super) const METRICS: AdminRoute = AdminRoute::get(
    "/metrics",
    AccessPolicy::ANYONE,
    "metrics for Prometheus",
    |s| get(probes::metrics).with_state(s.admin.clone()),
)
.with_host_policy(HostPolicy::AnyHost)
.available_while_loading();

/// All routes of the admin port. Apache's commands come last, sorted by name.
pub static ROUTES: &[AdminRoute] = &[
    AdminRoute::get(
        "/livez",
        AccessPolicy::ANYONE,
        "liveness: whether the server responds",
        |s| get(probes::livez).with_state(s.admin.clone()),
    )
    .with_host_policy(HostPolicy::AnyHost)
    .available_while_loading(),
    AdminRoute::get(
        "/readyz",
        AccessPolicy::ANYONE,
        "readiness: whether the server takes clients",
        |s| get(probes::readyz).with_state(s.admin.clone()),
    )
    .with_host_policy(HostPolicy::AnyHost)
    .available_while_loading(),
    METRICS,
    AdminRoute::get(
        STATUS_PATH,
        AccessPolicy::ANYONE,
        "role, zxids, members",
        |s| get(status::status).with_state(s.admin.clone()),
    )
    .available_while_loading(),
    AdminRoute::get(
        "/v1/log/level",
        AccessPolicy::ANYONE,
        "shows the log levels",
        |s| get(log_level::get).with_state(s.admin.context.clone()),
    ),
    AdminRoute::post(
        "/v1/log/level",
        AccessPolicy::LOCAL_OR_SUPER,
        "setLogLevel",
        "changes the log levels for a limited time",
        |s| post(log_level::post).with_state(s.admin.context.clone()),
    )
    .with_parameters_in(Query),
    AdminRoute::post(
        TRANSFER_PATH,
        AccessPolicy::LOCAL_OR_ROOT_ADMIN,
        "transferLead",
        "transfers the leadership",
        |s| post(transfer::post).with_state(s.admin.core.clone()),
    )
    .with_parameters_in(Query),
    AdminRoute::post(
        BOOTSTRAP_PATH,
        AccessPolicy::LOCAL_OR_SUPER,
        "formEnsemble",
        "lets a server with an empty data directory vote, to bootstrap an ensemble",
        |s| post(bootstrap::post).with_state(s.admin.clone()),
    )
    .with_parameters_in(Query),
    AdminRoute::post(
        MIGRATION_PATH,
        AccessPolicy::LOCAL_OR_SUPER,
        "moveVote",
        "moves a vote between an old server and this one, in a migration",
        |s| post(migration::post).with_state(s.admin.clone()),
    )
    .with_parameters_in(Query),
    AdminRoute::post(
        RECONFIG_PATH,
        AccessPolicy::LOCAL_OR_SUPER,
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
        AccessPolicy::LOCAL_OR_SUPER,
        "restoreSubtree",
        "restores the subtree that a local process has put into the data directory",
        |s| post(restore::post).with_state(s.restorer.clone()),
    ),
    AdminRoute::get(
        LOAD_PATH,
        AccessPolicy::LOCAL_OR_ROOT_ADMIN,
        "counts the client connections, and those that can move",
        |s| get(connections::get).with_state(s.admin.core.clone()),
    ),
    AdminRoute::post(
        SHED_PATH,
        AccessPolicy::LOCAL_OR_ROOT_ADMIN,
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
        AccessPolicy::ANYONE,
        "the registry of tenants, without passwords",
        |s| get(tenants::get).with_state(s.admin.clone()),
    ),
    AdminRoute::post(
        TENANTS_PATH,
        AccessPolicy::LOCAL_OR_SUPER,
        "setTenant",
        "provisions, measures or releases a tenant",
        |s| {
            post(tenants::post)
                .layer(DefaultBodyLimit::max(tenants::BODY_LEN_MAX))
                .with_state(s.admin.clone())
        },
    )
    .with_parameters_in(Body),
    AdminRoute::get(
        SURVEY_PATH,
        AccessPolicy::LOCAL_OR_SUPER,
        "queries the servers of all sites",
        |s| site::limited(post(site::survey), &s.admin),
    )
    .with_parameters_in(Body)
    .with_post_method(),
    AdminRoute::post(
        REGISTRY_PATH,
        AccessPolicy::LOCAL_OR_SUPER,
        "setSiteRegistry",
        "replaces the registry of sites",
        |s| site::limited(post(site::registry), &s.admin),
    )
    .with_parameters_in(Body),
    AdminRoute::post(
        NO_PROMOTION_PATH,
        AccessPolicy::LOCAL_OR_SUPER,
        "confirmNoPromotion",
        "lets a server continue that waits for a silent site",
        |s| post(site::no_promotion).with_state(s.admin.clone()),
    ),
    AdminRoute::get(
        PEER_PATH,
        AccessPolicy::ANYONE,
        "answers a server of another site, if the request is signed with the sites' secret",
        |s| site::limited(post(site::peer), &s.admin),
    )
    .with_parameters_in(Body)
    .with_post_method()
    .available_while_loading(),
    AdminRoute::get("/", AccessPolicy::ANYONE, "redirects to the page", |_| {
        get(page::root)
    })
    .with_host_policy(HostPolicy::Linkable),
    AdminRoute::get("/ui", AccessPolicy::ANYONE, "the page, without data", |s| {
        get(page::page).with_state(s.page.clone())
    })
    .with_host_policy(HostPolicy::Linkable),
    AdminRoute::get(
        "/ui/{file}",
        AccessPolicy::ANYONE,
        "its scripts and styles",
        |_| get(page::file),
    ),
    AdminRoute::get(
        "/v1/overview",
        AccessPolicy::INSPECT,
        "the data that the page shows",
        |s| get(page::overview).with_state(s.page.clone()),
    ),
    AdminRoute::get(
        "/v1/overview/stream",
        AccessPolicy::INSPECT,
        "the same data, sent every second",
        |s| get(page::stream).with_state(s.page.clone()),
    ),
    AdminRoute::get(
        "/v1/znodes",
        AccessPolicy::READ_ZNODES,
        "a znode, as far as its ACL lets the user read it",
        |s| get(page::znodes).with_state(s.page.clone()),
    ),
    AdminRoute::get(
        "/v1/subtrees",
        AccessPolicy::LOCAL_OR_ROOT_ADMIN,
        "paths and sizes of the largest subtrees, regardless of ACLs",
        |s| get(subtrees::get).with_state(s.admin.clone()),
    ),
    AdminRoute::command("", &["/"], AccessPolicy::ANYONE, "names of the commands"),
    AdminRoute::command(
        UNKNOWN,
        &[],
        AccessPolicy::ANYONE,
        "answers that the command does not exist",
    ),
    AdminRoute::command(
        "/configuration",
        &["/conf", "/config"],
        AccessPolicy::INSPECT,
        "ports, directories, limits",
    ),
    AdminRoute::command(
        "/connection_stat_reset",
        &["/crst"],
        AccessPolicy::RESET_STATS,
        "resets the statistics of the connections",
    ),
    AdminRoute::command(
        "/connections",
        &["/cons"],
        AccessPolicy::INSPECT,
        "every client connection",
    ),
    AdminRoute::command(
        "/dirs",
        &[],
        AccessPolicy::ANYONE,
        "size of the two data directories",
    ),
    AdminRoute::command(
        "/dump",
        &[],
        AccessPolicy::INSPECT,
        "sessions and their ephemeral znodes",
    ),
    AdminRoute::command(
        "/environment",
        &["/env", "/envi"],
        AccessPolicy::INSPECT,
        "environment of the server process",
    ),
    AdminRoute::command(
        "/get_trace_mask",
        &["/gtmk"],
        AccessPolicy::ANYONE,
        "the trace mask, which has no effect",
    ),
    AdminRoute::command("/hash", &[], AccessPolicy::ANYONE, "digests of the tree"),
    AdminRoute::command(
        "/initial_configuration",
        &["/icfg"],
        AccessPolicy::INSPECT,
        "`zoo.cfg` of a standalone server, secrets hidden",
    ),
    AdminRoute::command(
        "/is_read_only",
        &["/isro"],
        AccessPolicy::ANYONE,
        "whether the server is in read-only mode",
    ),
    AdminRoute::command(
        "/last_snapshot",
        &["/lsnp"],
        AccessPolicy::ANYONE,
        "zxid and time of the last snapshot",
    ),
    AdminRoute::command("/leader", &["/lead"], AccessPolicy::ANYONE, "who leads"),
    AdminRoute::command("/monitor", &["/mntr"], AccessPolicy::ANYONE, "all metrics"),
    AdminRoute::command(
        "/observer_connection_stat_reset",
        &["/orst"],
        AccessPolicy::RESET_STATS,
        "nothing",
    ),
    AdminRoute::command(
        "/observers",
        &["/obsr"],
        AccessPolicy::ANYONE,
        "the observers that follow the leader directly",
    ),
    AdminRoute::command(
        "/restore",
        &["/rest"],
        AccessPolicy::ROOT_ADMIN,
        "replaces the whole tree",
    )
    .with_post_method()
    .audited_as("restore"),
    AdminRoute::command(
        "/ruok",
        &[],
        AccessPolicy::ANYONE,
        "answers that the server serves clients",
    ),
    AdminRoute::command(
        "/server_stats",
        &["/srvr"],
        AccessPolicy::ANYONE,
        "counts, latencies, sizes",
    ),
    AdminRoute::command(
        "/set_trace_mask",
        &["/stmk"],
        AccessPolicy::RESET_STATS,
        "sets the trace mask, which has no effect",
    ),
    AdminRoute::command(
        "/shed_connections",
        &["/shed"],
        AccessPolicy::LOCAL_OR_ROOT_ADMIN,
        "closes a percentage of the client connections",
    )
    .with_post_method()
    .audited_as("shedConnections"),
    AdminRoute::command(
        "/snapshot",
        &["/snap"],
        AccessPolicy::ROOT_ADMIN,
        "a snapshot of the whole tree",
    )
    .audited_as("snapshot"),
    AdminRoute::command(
        "/stat_reset",
        &["/srst"],
        AccessPolicy::RESET_STATS,
        "resets the statistics of the server",
    ),
    AdminRoute::command(
        "/stats",
        &["/stat"],
        AccessPolicy::INSPECT,
        "counts, and every connection",
    ),
    AdminRoute::command(
        "/system_properties",
        &["/sysp"],
        AccessPolicy::INSPECT,
        "settings as properties, secrets hidden",
    ),
    AdminRoute::command(
        "/voting_view",
        &[],
        AccessPolicy::ANYONE,
        "the voters and their addresses",
    ),
    AdminRoute::command(
        "/watch_summary",
        &["/wchs"],
        AccessPolicy::INSPECT,
        "number of watches, connections and paths",
    ),
    AdminRoute::command(
        "/watches",
        &["/wchc"],
        AccessPolicy::INSPECT,
        "watched paths by session",
    ),
    AdminRoute::command(
        "/watches_by_path",
        &["/wchp"],
        AccessPolicy::INSPECT,
        "sessions by watched path",
    ),
    AdminRoute::command(
        "/zabstate",
        &[],
        AccessPolicy::ANYONE,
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
    use crate::admin::Grant;
    use crate::net::client_port::{FOUR_LETTER_WORDS, FourLetterWordInfo};
    use quorate_settings::PageLogin;

    /// Returns the body rows of the table in docs/reference/access.md whose header row starts with `head`.
    fn documented(head: &str) -> Vec<&'static str> {
        let page = include_str!("../../../../docs/reference/access.md");
        let lines = page.lines().skip_while(|line| !line.starts_with(head));
        lines.skip(2).take_while(|l| l.starts_with('|')).collect()
    }

    #[test]
    fn security_docs_match_route_and_four_letter_word_tables() {
        let row = |route: &AdminRoute| {
            let (path, who) = (route.path(), route.access);
            let [nobody, somebody, named] =
                [who.anonymous, who.authenticated, who.root_admin].map(Grant::name);
            let (method, what) = (route.method, route.description);
            format!("| `{method} {path}` | {nobody} | {somebody} | {named} | yes | {what} |")
        };
        let listed: Vec<String> = ROUTES.iter().map(row).collect();
        assert_eq!(
            documented("| route | no login"),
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
    fn mutating_routes_are_audited_and_denied_to_remote_non_admins() {
        // A survey changes nothing, and the route for other sites checks a signature instead of a login.
        let is_exempt = |route: &AdminRoute| [SURVEY_PATH, PEER_PATH].contains(&route.path);
        let posts = ROUTES.iter().filter(|route| route.method == "POST");
        for route in posts.filter(|route| !is_exempt(route)) {
            assert!(
                !route.access.anonymous.allows(false, PageLogin::Optional),
                "{route:?}"
            );
            assert!(
                !route
                    .access
                    .authenticated
                    .allows(false, PageLogin::Optional),
                "{route:?}"
            );
            assert!(route.audit_operation.is_some(), "{route:?}");
        }
        assert!(commands().is_sorted());
    }
}
