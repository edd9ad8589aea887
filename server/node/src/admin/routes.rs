//! The table of all admin routes with their access policies, and the table of all four-letter words.
//!
//! The router is built from the route table alone. A test checks that docs/security.md matches both tables.

use axum::extract::DefaultBodyLimit;
use axum::routing::{get, post};

use super::access::Who;
use super::sites::Called;
use super::way::Way;
use super::{form, log_level, migration, page, reconfig, restore, transfer};

/// The catch-all path for unknown commands.
const UNKNOWN: &str = "/{command}";

/// The `/metrics` route, which is served on both the admin port and the metrics port.
pub(super) const METRICS: Way = Way::get("/metrics", Who::ANYONE, "metrics for Prometheus", |s| {
    get(super::metrics_page).with_state(s.context())
})
.called(Called::AnyName)
.early();

/// All routes of the admin port. Apache's commands come last, sorted by name.
pub static WAYS: &[Way] = &[
    Way::get(
        "/livez",
        Who::ANYONE,
        "liveness: whether the server responds",
        |s| get(super::livez).with_state(s.context()),
    )
    .called(Called::AnyName)
    .early(),
    Way::get(
        "/readyz",
        Who::ANYONE,
        "readiness: whether the server takes clients",
        |s| get(super::readyz).with_state(s.context()),
    )
    .called(Called::AnyName)
    .early(),
    METRICS,
    Way::get("/v1/status", Who::ANYONE, "role, zxids, members", |s| {
        get(super::status::status).with_state(s.context())
    })
    .early(),
    Way::get("/v1/log/level", Who::ANYONE, "shows the log levels", |s| {
        get(log_level::get).with_state(s.context())
    }),
    Way::post(
        "/v1/log/level",
        Who::HERE_OR_SUPER,
        "setLogLevel",
        "changes the log levels for a limited time",
        |s| post(log_level::post).with_state(s.context()),
    ),
    Way::post(
        "/v1/leader/transfer",
        Who::HERE_OR_NAMED,
        "transferLead",
        "transfers the leadership",
        |s| post(transfer::post).with_state(s.context()),
    ),
    Way::post(
        "/v1/form",
        Who::HERE_OR_SUPER,
        "formEnsemble",
        "lets a server with an empty data directory vote, to bootstrap an ensemble",
        |s| post(form::post).with_state(s.context()),
    ),
    Way::post(
        "/v1/migration",
        Who::HERE_OR_SUPER,
        "moveVote",
        "moves a vote between an old server and this one, in a migration",
        |s| post(migration::post).with_state(s.clients.clone()),
    ),
    Way::post(
        "/v1/reconfig",
        Who::HERE_OR_SUPER,
        "changeMembers",
        "changes the members",
        |s| {
            post(reconfig::post)
                .layer(DefaultBodyLimit::max(reconfig::BODY_LEN_MAX))
                .with_state(s.clients.clone())
        },
    ),
    Way::post(
        "/v1/restore",
        Who::HERE_OR_SUPER,
        "restoreSubtree",
        "restores the subtree that a local process has put into the data directory",
        |s| post(restore::post).with_state(s.restorer.clone()),
    ),
    Way::get("/", Who::ANYONE, "redirects browsers to the page", |_| {
        get(page::root)
    })
    .called(Called::Linked),
    Way::get("/ui", Who::ANYONE, "the page, without data", |s| {
        get(page::page).with_state(s.page.clone())
    })
    .called(Called::Linked),
    Way::get("/ui/{file}", Who::ANYONE, "its scripts and styles", |_| {
        get(page::file)
    }),
    Way::get(
        "/v1/overview",
        Who::LOOKERS,
        "the data that the page shows",
        |s| get(page::overview).with_state(s.page.clone()),
    ),
    Way::get(
        "/v1/overview/stream",
        Who::LOOKERS,
        "the same data, sent every second",
        |s| get(page::stream).with_state(s.page.clone()),
    ),
    Way::get(
        "/v1/znodes",
        Who::READERS,
        "a znode, as far as its ACL lets the user read it",
        |s| get(page::znodes).with_state(s.page.clone()),
    ),
    Way::command("", &["/"], Who::ANYONE, "names of the commands"),
    Way::command(
        UNKNOWN,
        &[],
        Who::ANYONE,
        "answers that the command does not exist",
    ),
    Way::command(
        "/configuration",
        &["/conf", "/config"],
        Who::LOOKERS,
        "ports, directories, limits",
    ),
    Way::command(
        "/connection_stat_reset",
        &["/crst"],
        Who::COUNTERS,
        "resets the statistics of the connections",
    ),
    Way::command(
        "/connections",
        &["/cons"],
        Who::LOOKERS,
        "every client connection",
    ),
    Way::command(
        "/dirs",
        &[],
        Who::ANYONE,
        "size of the two data directories",
    ),
    Way::command(
        "/dump",
        &[],
        Who::LOOKERS,
        "sessions and their ephemeral nodes",
    ),
    Way::command(
        "/environment",
        &["/env", "/envi"],
        Who::LOOKERS,
        "environment of the server process",
    ),
    Way::command(
        "/get_trace_mask",
        &["/gtmk"],
        Who::ANYONE,
        "the trace mask, which has no effect",
    ),
    Way::command("/hash", &[], Who::ANYONE, "digests of the tree"),
    Way::command(
        "/initial_configuration",
        &["/icfg"],
        Who::LOOKERS,
        "`zoo.cfg` of a standalone server, secrets hidden",
    ),
    Way::command(
        "/is_read_only",
        &["/isro"],
        Who::ANYONE,
        "whether the server is in read-only mode",
    ),
    Way::command(
        "/last_snapshot",
        &["/lsnp"],
        Who::ANYONE,
        "zxid and time of the last snapshot",
    ),
    Way::command("/leader", &["/lead"], Who::ANYONE, "who leads"),
    Way::command("/monitor", &["/mntr"], Who::ANYONE, "all metrics"),
    Way::command(
        "/observer_connection_stat_reset",
        &["/orst"],
        Who::COUNTERS,
        "nothing",
    ),
    Way::command(
        "/observers",
        &["/obsr"],
        Who::ANYONE,
        "the observers that follow the leader directly",
    ),
    Way::command(
        "/restore",
        &["/rest"],
        Who::NAMED,
        "replaces the whole tree",
    )
    .posted()
    .reported("restore"),
    Way::command(
        "/ruok",
        &[],
        Who::ANYONE,
        "answers that the server serves clients",
    ),
    Way::command(
        "/server_stats",
        &["/srvr"],
        Who::ANYONE,
        "counts, latencies, sizes",
    ),
    Way::command(
        "/set_trace_mask",
        &["/stmk"],
        Who::COUNTERS,
        "sets the trace mask, which has no effect",
    ),
    Way::command(
        "/snapshot",
        &["/snap"],
        Who::NAMED,
        "a snapshot of the whole tree",
    )
    .reported("snapshot"),
    Way::command(
        "/stat_reset",
        &["/srst"],
        Who::COUNTERS,
        "resets the statistics of the server",
    ),
    Way::command(
        "/stats",
        &["/stat"],
        Who::LOOKERS,
        "counts, and every connection",
    ),
    Way::command(
        "/system_properties",
        &["/sysp"],
        Who::LOOKERS,
        "settings as properties, secrets hidden",
    ),
    Way::command(
        "/voting_view",
        &[],
        Who::ANYONE,
        "the voters and their addresses",
    ),
    Way::command(
        "/watch_summary",
        &["/wchs"],
        Who::LOOKERS,
        "number of watches, connections and paths",
    ),
    Way::command(
        "/watches",
        &["/wchc"],
        Who::LOOKERS,
        "watched paths by session",
    ),
    Way::command(
        "/watches_by_path",
        &["/wchp"],
        Who::LOOKERS,
        "sessions by watched path",
    ),
    Way::command(
        "/zabstate",
        &[],
        Who::ANYONE,
        "state of the election and synchronization, and zxid",
    ),
];

/// Returns the names of all Apache admin commands in sorted order, without aliases.
pub(super) fn commands() -> impl Iterator<Item = &'static str> {
    let names = WAYS.iter().filter_map(Way::command_name);
    names.filter(|name| !name.is_empty() && *name != UNKNOWN.trim_start_matches('/'))
}

/// A four-letter word. These commands arrive on the client port without authentication.
#[derive(Debug, Clone, Copy)]
pub struct Word {
    /// The command as a client sends it, such as `ruok`.
    pub name: &'static str,
    /// Whether the command is enabled even if `4lw.commands.whitelist` does not list it.
    pub always: bool,
    /// The description of the command in docs/security.md.
    pub what: &'static str,
}

impl Word {
    const fn listed(name: &'static str, what: &'static str) -> Self {
        Self {
            name,
            always: false,
            what,
        }
    }
}

/// All four-letter words of Apache ZooKeeper.
pub static WORDS: &[Word] = &[
    Word::listed("conf", "ports, directories, limits, members"),
    Word::listed("cons", "every client connection"),
    Word::listed("crst", "resets the statistics of the connections"),
    Word::listed("dirs", "size of the two data directories"),
    Word::listed("dump", "sessions, ephemerals, connections"),
    Word::listed("envi", "environment of the server process"),
    Word::listed("gtmk", "the trace mask, which has no effect"),
    Word::listed("hash", "digests of the tree"),
    Word::listed("isro", "whether the server is in read-only mode"),
    Word::listed("mntr", "all metrics"),
    Word::listed("ruok", "answers that the server runs"),
    Word::listed("srst", "resets the statistics of the server"),
    Word {
        always: true,
        ..Word::listed("srvr", "counts, latencies, role")
    },
    Word::listed("stat", "the same, and every connection"),
    Word::listed("stmk", "sets the trace mask, which has no effect"),
    Word::listed("wchc", "watched paths by session"),
    Word::listed("wchp", "sessions by watched path"),
    Word::listed("wchs", "number of watches, connections and paths"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::May;
    use crate::config::PageLogin;

    /// Returns the body rows of the table in docs/security.md whose header row starts with `head`.
    fn documented(head: &str) -> Vec<&'static str> {
        let page = include_str!("../../../../docs/security.md");
        let lines = page.lines().skip_while(|line| !line.starts_with(head));
        lines.skip(2).take_while(|l| l.starts_with('|')).collect()
    }

    #[test]
    fn the_page_about_security_says_who_may_use_what() {
        let row = |way: &Way| {
            let (path, who) = (way.path(), way.who);
            let [nobody, somebody, named] = [who.nobody, who.somebody, who.named].map(May::name);
            let (method, what) = (way.method, way.what);
            format!("| `{method} {path}` | {nobody} | {somebody} | {named} | yes | {what} |")
        };
        let listed: Vec<String> = WAYS.iter().map(row).collect();
        assert_eq!(
            documented("| way in | no login"),
            listed,
            "{}",
            listed.join("\n")
        );
        let row = |word: &Word| {
            let when = if word.always { "always" } else { "if listed" };
            format!("| `{}` | {when} | {} |", word.name, word.what)
        };
        let listed: Vec<String> = WORDS.iter().map(row).collect();
        assert_eq!(documented("| word"), listed, "{}", listed.join("\n"));
    }

    #[test]
    fn what_changes_something_is_reported_and_not_for_everybody() {
        for way in WAYS.iter().filter(|way| way.method == "POST") {
            assert!(!way.who.nobody.holds(false, PageLogin::Optional), "{way:?}");
            assert!(
                !way.who.somebody.holds(false, PageLogin::Optional),
                "{way:?}"
            );
            assert!(way.reported.is_some(), "{way:?}");
        }
        assert!(commands().is_sorted());
    }
}
