//! Crosses each kind of caller with each port and route of a server that has tenants.

use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_server::admin::{Access, ROUTES};
use quorate_server::net::client_port::FOUR_LETTER_WORDS;
use quorate_testkit::peers::Client;
use zk_wire::client::ConnectResponse;
use zk_wire::client::connect::session_password;

use crate::process::{Server, TIMEOUT, as_nobody, quorate, standalone, word};
use crate::tenants::{anonymous, password_login, provision};

const SETTINGS: &str = "quorate.operatorDigest=op:AAAAAAAAAAAAAAAAAAAAAAAAAAA=\n4lw.commands.whitelist=*\nquorate.admin.trustLoopback=true\n\
    DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=\n";

const FORWARDED: &str = "X-Forwarded-For: 192.0.2.1\r\n";

const PRIVATE: &str = "a-private-value";

/// The logins to try: anonymous, another tenant, a revoked password, the current password, and an administrator.
const CALLERS: [Option<&str>; 5] = [
    None,
    Some("zktenant.shop.other:pw"),
    Some("zktenant.shop.solr:first"),
    Some("zktenant.shop.solr:second"),
    Some("super:pw"),
];

fn log_in(server: &Server, caller: Option<&str>) -> Option<Client> {
    let mut client = anonymous(server);
    if let Some((user, password)) = caller.and_then(|login| login.split_once(':')) {
        client.log_in("digest", user, password).ok()?;
    }
    Some(client)
}

/// Returns a server on which the tenant `solr` has written an open znode with a password that is now revoked.
fn shared_server() -> (Server, tempfile::TempDir) {
    let (server, dir) = standalone(SETTINGS);
    let login = |name, password| password_login(name, "digest", password, false);
    provision(&server, "other", login("other", "pw"));
    provision(&server, "solr", login("solr", "first"));
    let mut client = log_in(&server, CALLERS[2]).unwrap();
    client.create("/solr/data", PRIVATE.as_bytes(), 0).unwrap();
    provision(&server, "solr", login("solr", "second"));
    (server, dir)
}

/// Returns `-` for a refusal, `y` for an answer, and `D` for an answer with the tenant's data.
fn letter(is_answered: bool, answer: &str) -> char {
    match (answer.contains(PRIVATE), is_answered) {
        (true, _) => 'D',
        (false, true) => 'y',
        (false, false) => '-',
    }
}

/// Sends a request with the header line `via`.
fn request(server: &Server, route: &str, via: &str, caller: Option<&str>) -> char {
    let route = route
        .replace("{file}", "page.css")
        .replace("{command}", "nosuch");
    let login = caller.map_or(String::new(), |login| {
        format!("Authorization: digest {login}\r\n")
    });
    let mut stream = TcpStream::connect(&server.admin).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let headers = format!("Host: localhost\r\n{via}Connection: close\r\n{login}");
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
    for route in ROUTES {
        let expected = match route.access {
            Access::Anybody | Access::Status => "yyyyy",
            // Behind a proxy, it is unknown whether the caller can reach the client port, which listens on loopback.
            Access::Znodes => "----D",
            _ if route.path() == "/commands/snapshot" => "----D",
            Access::Details | Access::Administrator => "----y",
        };
        let route = format!("{} {}", route.method, route.path());
        let letters = CALLERS.map(|caller| request(&server, &route, FORWARDED, caller));
        assert_eq!(String::from_iter(letters), expected, "{route}");
    }

    let direct = as_nobody(|| CALLERS.map(|caller| request(&server, "GET /v1/znodes", "", caller)));
    assert!(
        direct.is_none_or(|letters| String::from_iter(letters) == "---DD"),
        "{direct:?}"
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
fn sessions_are_protected_from_the_start_and_survive_both_switches() {
    let (server, _dir) = standalone(SETTINGS);
    let switch = |is_on| {
        let state = if is_on { "on" } else { "off" };
        let arguments = ["protect-sessions", state, "--admin", &server.admin];
        let output = quorate().args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(server.status().unwrap()["protectsSessions"], is_on);
        anonymous(&server).session().clone()
    };
    let first = anonymous(&server).session().clone();
    let sessions = [first, switch(false), switch(true)];
    let resumes = |session: &ConnectResponse| {
        Client::resume(server.client.parse().unwrap(), TIMEOUT, session).is_ok()
    };
    for is_on in [true, false] {
        switch(is_on);
        let guessed = sessions.clone().map(|session| ConnectResponse {
            password: session_password(session.session),
            ..session
        });
        assert_eq!(guessed.each_ref().map(resumes), [false, true, false]);
        assert_eq!(sessions.each_ref().map(resumes), [true; 3]);
    }
}
