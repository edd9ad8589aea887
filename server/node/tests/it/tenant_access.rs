//! Crosses each kind of caller with each port and route of a server that has tenants.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_admin::tenant::Provision;
use quorate_server::admin::ROUTES;
use quorate_server::net::client_port::FOUR_LETTER_WORDS;
use quorate_testkit::peers::Client;
use zk_wire::client::ConnectResponse;
use zk_wire::client::connect::session_password;

use crate::process::{Server, TIMEOUT, standalone, word};
use crate::tenants::{anonymous, password_login, provision};

const SETTINGS: &str = "quorate.operatorDigest=op:AAAAAAAAAAAAAAAAAAAAAAAAAAA=\n4lw.commands.whitelist=*\nquorate.admin.trustLoopback=true\n\
    DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=\n";

const PRIVATE: &str = "a-private-value";

/// The logins to try: anonymous, another tenant, a revoked password, the current password, and an administrator.
const CALLERS: [Option<&str>; 5] = [
    None,
    Some("zktenant.shop.other:pw"),
    Some("zktenant.shop.solr:first"),
    Some("zktenant.shop.solr:second"),
    Some("super:pw"),
];

/// One letter for each of [`CALLERS`]: `-` is refused, `y` is answered, and `D` is answered with the tenant's data.
const ACCESS: [(&str, &str); 4] = [
    (
        "yyyyy",
        "GET /livez, GET /readyz, GET /metrics, GET /v1/status, GET /v1/log/level, GET /v1/tenants, GET /, GET /ui,
         GET /ui/{file}, GET /v1/overview, GET /v1/overview/stream, GET /commands, GET /commands/{command},
         GET /commands/configuration, GET /commands/connection_stat_reset, GET /commands/connections, GET /commands/dirs,
         GET /commands/dump, GET /commands/environment, GET /commands/get_trace_mask, GET /commands/hash,
         GET /commands/initial_configuration, GET /commands/is_read_only, GET /commands/last_snapshot,
         GET /commands/leader, GET /commands/monitor, GET /commands/observer_connection_stat_reset,
         GET /commands/observers, GET /commands/ruok, GET /commands/server_stats, GET /commands/set_trace_mask,
         GET /commands/stat_reset, GET /commands/stats, GET /commands/system_properties, GET /commands/voting_view,
         GET /commands/watch_summary, GET /commands/watches, GET /commands/watches_by_path, GET /commands/zabstate,
         POST /v1/site/peer",
    ),
    ("---DD", "GET /v1/znodes"),
    ("----D", "GET /commands/snapshot"),
    (
        "----y",
        "POST /v1/log/level, POST /v1/leader/transfer, POST /v1/bootstrap, POST /v1/migration, POST /v1/reconfig,
         POST /v1/restore, GET /v1/connections, POST /v1/connections/shed, POST /v1/tenants, POST /v1/site/survey,
         POST /v1/site/registry, POST /v1/site/no-promotion,
         GET /v1/subtrees, POST /commands/restore, POST /commands/shed_connections",
    ),
];

fn log_in(server: &Server, caller: Option<&str>) -> Option<Client> {
    let mut client = anonymous(server);
    if let Some((user, password)) = caller.and_then(|login| login.split_once(':')) {
        client.log_in("digest", user, password).ok()?;
    }
    Some(client)
}

/// Returns a server on which the tenant `solr` has written a node with a password that is now revoked.
fn shared_server() -> (Server, tempfile::TempDir) {
    let (server, dir) = standalone(SETTINGS);
    let protected = |name, password| Provision {
        protects_tree: true,
        protects_sessions: Some(true),
        ..password_login(name, "digest", password, false)
    };
    provision(&server, "other", protected("other", "pw"));
    provision(&server, "solr", protected("solr", "first"));
    let mut client = log_in(&server, CALLERS[2]).unwrap();
    client.create_private("/solr/data").unwrap();
    client.set("/solr/data", PRIVATE.as_bytes()).unwrap();
    provision(&server, "solr", protected("solr", "second"));
    (server, dir)
}

fn letter(is_answered: bool, answer: &str) -> char {
    match (answer.contains(PRIVATE), is_answered) {
        (true, _) => 'D',
        (false, true) => 'y',
        (false, false) => '-',
    }
}

/// Sends a request as a proxy would, so that loopback is not trusted.
fn request(server: &Server, route: &str, caller: Option<&str>) -> char {
    let route = route
        .replace("{file}", "page.css")
        .replace("{command}", "nosuch");
    let login = caller.map_or(String::new(), |login| {
        format!("Authorization: digest {login}\r\n")
    });
    let mut stream = TcpStream::connect(&server.admin).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let headers =
        format!("Host: localhost\r\nX-Forwarded-For: 192.0.2.1\r\nConnection: close\r\n{login}");
    write!(stream, "{route}?path=/solr/data HTTP/1.1\r\n{headers}\r\n").unwrap();
    let mut answer = Vec::new();
    let limit = if route.ends_with("/stream") {
        1000
    } else {
        u64::MAX
    };
    stream.take(limit).read_to_end(&mut answer).unwrap();
    let answer = String::from_utf8_lossy(&answer);
    // `/v1/znodes` responds to every valid login and omits the data that the ACL hides, so only the data counts as access.
    let is_answered = !matches!(&answer[9..12], "401" | "403") && !route.ends_with("/v1/znodes");
    letter(is_answered, &answer)
}

#[test]
fn only_the_current_password_and_an_administrator_reach_a_tenants_data_on_any_port_or_route() {
    let (server, _dir) = shared_server();
    let routes = ACCESS.iter().flat_map(|(letters, routes)| {
        routes
            .split(',')
            .map(move |route| (route.trim().to_owned(), (*letters).to_owned()))
    });
    let expected: BTreeMap<String, String> = routes.collect();
    let mut found = BTreeMap::new();
    for route in ROUTES
        .iter()
        .map(|route| format!("{} {}", route.method, route.path()))
    {
        let letters = CALLERS
            .iter()
            .map(|caller| request(&server, &route, *caller));
        found.insert(route.clone(), letters.collect::<String>());
    }
    let differences =
        |one: &BTreeMap<String, String>, other: &BTreeMap<String, String>| -> Vec<String> {
            let differing = one
                .iter()
                .filter(|(route, letters)| other.get(*route) != Some(letters));
            differing
                .map(|(route, letters)| format!("{route}: {letters}"))
                .collect()
        };
    assert_eq!(
        differences(&found, &expected),
        differences(&expected, &found)
    );

    let on_client_port = |attempt: fn(&mut Client) -> char| -> String {
        let result =
            |caller| log_in(&server, caller).map_or('-', |mut client| attempt(&mut client));
        CALLERS.into_iter().map(result).collect()
    };
    let read = |client: &mut Client| {
        let data = client
            .get("/solr/data", false)
            .ok()
            .and_then(|(data, _)| data);
        letter(false, &String::from_utf8_lossy(&data.unwrap_or_default()))
    };
    assert_eq!(on_client_port(read), "---DD");
    assert_eq!(
        on_client_port(|client| letter(client.set("/solr/data", PRIVATE.as_bytes()).is_ok(), "")),
        "---yy"
    );
    assert_eq!(
        on_client_port(|client| letter(
            client.get("/zookeeper/tenants/session-key", false).is_ok(),
            ""
        )),
        "----y"
    );
    for command in FOUR_LETTER_WORDS
        .iter()
        .filter(|command| command.name != "stmk")
    {
        assert!(
            !word(&server.client, command.name).contains(PRIVATE),
            "{}",
            command.name
        );
    }
}

#[test]
fn protected_session_cannot_be_resumed_from_its_id_and_sessions_survive_both_switches() {
    let (server, _dir) = standalone(SETTINGS);
    let switch = |is_on| {
        let protects_sessions = Some(is_on);
        provision(
            &server,
            "a",
            Provision {
                protects_sessions,
                ..Provision::default()
            },
        );
        anonymous(&server).session().clone()
    };
    let sessions = [false, true, false].map(switch);
    let resumes = |session: &ConnectResponse| {
        Client::resume(server.client.parse().unwrap(), TIMEOUT, session).is_ok()
    };
    for is_on in [true, false] {
        switch(is_on);
        let guessed = sessions.clone().map(|session| ConnectResponse {
            password: session_password(session.session),
            ..session
        });
        assert_eq!(guessed.each_ref().map(resumes), [true, false, true]);
        assert_eq!(sessions.each_ref().map(resumes), [true; 3]);
    }
}
