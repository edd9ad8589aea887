//! Tests the admin port's access control: authorization per route, cross-site requests, the redaction of secrets, and
//! the limit on concurrent downloads.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use quorate_server::admin::{Access, AdminRoute, ROUTES};
use quorate_testkit::peers::Connection;
use quorate_testkit::peers::connection::{self, Stream};
use quorate_testkit::pki::{Authority, client_config};
use rustls::ClientConfig;

use crate::process::{Server, TIMEOUT, ask, metric, page, standalone, wait_for, word};

/// The `zoo.cfg` line that makes `super:pw` the superuser.
const SUPER: &str = "DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=\n";

/// A header that makes the server disregard the owner of the socket.
const FORWARDED: &str = "X-Forwarded-For: 192.0.2.1\r\n";

/// Writes a certificate and its CA. Returns the `zoo.cfg` lines for HTTPS, and a client config that trusts the CA.
fn with_https(dir: &Path) -> (String, Arc<ClientConfig>) {
    let authority = Authority::new("authority");
    authority
        .sign("server", 2090)
        .write(&dir.join("server.pem"));
    std::fs::write(dir.join("ca.pem"), &authority.pem).unwrap();
    let lines = format!(
        "admin.portUnification=true\nssl.quorum.keyStore.location={0}/server.pem\n\
         ssl.quorum.trustStore.location={0}/ca.pem\n",
        dir.display()
    );
    (lines, client_config(&authority, None))
}

/// A transport to the admin port: its name (`http` or `https`) and a function that connects.
type AdminTransport = (&'static str, Box<dyn Fn() -> Box<dyn Stream>>);

fn transports(server: &Server, trusted: &Arc<ClientConfig>) -> [AdminTransport; 2] {
    let admin = server.admin.clone();
    let connect = move || {
        let stream = TcpStream::connect(&admin).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    };
    let (plain, trusted) = (connect.clone(), trusted.clone());
    let http = move || Box::new(plain()) as Box<dyn Stream>;
    let https = move || connection::tls(connect(), trusted.clone(), "127.0.0.1").unwrap();
    [("http", Box::new(http)), ("https", Box::new(https))]
}

/// Requests `route` with the extra header `lines`, and returns the status code. The body is not read: it may be endless.
fn status(transport: &AdminTransport, route: &AdminRoute, lines: &str) -> u16 {
    let path = route.path().replace("{file}", "page.css");
    let path = path.replace("{command}", "nosuch");
    let mut stream = transport.1();
    let method = route.method;
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\n{lines}\r\n"
    )
    .unwrap();
    let mut first = String::new();
    BufReader::new(stream).read_line(&mut first).unwrap();
    first.split(' ').nth(1).unwrap().parse().unwrap()
}

#[test]
fn servers_own_user_is_an_administrator_unless_the_request_is_forwarded_or_loopback_is_untrusted() {
    for trusts_loopback in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (keys, trusted) = with_https(dir.path());
        let lines = format!(
            "{SUPER}{keys}admin.rateLimiterIntervalInMS=0\nquorate.admin.trustLoopback={trusts_loopback}\n"
        );
        let server = Server::alone(dir.path(), &lines);
        for transport in transports(&server, &trusted) {
            for route in ROUTES {
                let is_open = [Access::Anybody, Access::Status].contains(&route.access);
                for (lines, is_allowed) in [
                    ("", is_open || trusts_loopback),
                    (FORWARDED, is_open),
                    ("Forwarded: for=192.0.2.1\r\n", is_open),
                    ("Authorization: digest super:pw\r\n", true),
                    (
                        "Authorization: digest super:pw\r\nOrigin: http://evil.example\r\n",
                        false,
                    ),
                ] {
                    let status = status(&transport, route, lines);
                    let is_admitted = ![401, 403, 415, 421].contains(&status);
                    assert_eq!(
                        is_admitted, is_allowed,
                        "{} {route:?} {trusts_loopback} {lines}: {status}",
                        transport.0
                    );
                }
            }
        }
    }
}

#[test]
fn snapshot_download_is_denied_to_unknown_digest_user_and_allowed_to_superuser() {
    let (server, _dir) = standalone(SUPER);
    let mut client = Connection::connect(&server.client, None).unwrap();
    assert_eq!(client.create("/a", b"treasure", 0).unwrap().error, 0);
    for (login, status) in [
        ("digest made:up", 403),
        ("ip", 401),
        ("digest super:pw", 200),
    ] {
        let login_line = format!("{FORWARDED}Authorization: {login}");
        let answer = ask_lossy(&server, "GET", "/commands/snapshot", &login_line);
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status} ")),
            "{login}"
        );
        assert_eq!(answer.contains("treasure"), status == 200, "{login}");
    }
}

/// Like `ask`, but accepts a response body that is not UTF-8.
fn ask_lossy(server: &Server, method: &str, path: &str, line: &str) -> String {
    let mut stream = TcpStream::connect(&server.admin).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head =
        format!("{method} {path} HTTP/1.1\r\nHost: x\r\n{line}\r\nConnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

#[test]
fn cross_origin_request_cannot_reconfigure_or_read() {
    let (server, _dir) = standalone("");
    for (lines, status, names) in [
        (
            "Content-Type: text/plain\r\nOrigin: http://evil.example",
            403,
            "quorate.admin.hosts",
        ),
        ("Content-Type: text/plain", 415, "application/json"),
        (
            "Content-Type: application/x-www-form-urlencoded",
            400,
            "EOF",
        ),
        ("Content-Type: application/json", 400, "EOF"),
        ("Accept: */*", 400, "EOF"),
    ] {
        let answer = ask(&server.admin, "POST", "/v1/reconfig", lines);
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status} ")),
            "{lines}: {answer}"
        );
        assert!(answer.contains(names), "{answer}");
    }
    let mut stream = TcpStream::connect(&server.admin).unwrap();
    let rebound = b"GET /v1/status HTTP/1.0\r\nHost: rebound.example:8080\r\n\r\n";
    stream.write_all(rebound).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(
        answer.contains(" 421 ") && answer.contains("quorate.admin.hosts"),
        "{answer}"
    );
}

#[test]
fn admin_output_status_and_log_contain_no_secret() {
    const SECRETS: [&str; 2] = ["hunter2", "0bX78nEegDzJM3ju0iLBEJdWzjg="];
    let lines = format!(
        "{SUPER}#ssl.keyStore.password=hunter2\nssl.trustStore.password=hunter2\n\
         my.clientSecret=hunter2\nquorate.settings.revision=one\n\
         authProvider.x=-Dpassword=hunter2\n"
    );
    let (server, dir) = standalone(&lines);
    let shown = |text: String| {
        let found = SECRETS.iter().find(|secret| text.contains(**secret));
        assert!(found.is_none(), "{found:?} in {text}");
        text
    };
    let icfg = shown(page(&server.admin, "/commands/icfg"));
    assert!(icfg.contains("ssl.trustStore.password=(hidden)"), "{icfg}");
    for command in ["sysp", "conf", "envi", "monitor"] {
        shown(page(&server.admin, &format!("/commands/{command}")));
    }
    for name in ["envi", "conf"] {
        shown(word(&server.client, name));
    }
    let jaas = dir.path().join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    std::fs::write(
        &jaas,
        format!("Server {{ {module} required user_bob \"hunter2\"; }};"),
    )
    .unwrap();
    // Each setting is invalid and contains a secret. The reload error appears in the status, which needs no login.
    for (revision, wrong) in [
        ("two", "quorate.operatorDigest=hunter2".to_owned()),
        (
            "three",
            format!("java.security.auth.login.config={}", jaas.display()),
        ),
        ("four", "maxClientCnxns=-Dmy.password=hunter2".to_owned()),
        (
            "five",
            "quorate.traces.endpoint=ftp://me:hunter2@127.0.0.1:1".to_owned(),
        ),
    ] {
        let file = dir.path().join("zoo.cfg");
        let text = std::fs::read_to_string(&file).unwrap();
        let before: Vec<&str> = text.lines().filter(|l| !l.ends_with("# wrong")).collect();
        let kept = before.join("\n");
        let revised = format!("{kept}\nquorate.settings.revision={revision}\n{wrong}\n");
        std::fs::write(&file, revised).unwrap();
        wait_for("the refusal", || {
            let status = server.status()?;
            let refused = &status["settings"]["refused"];
            (refused["revision"] == revision).then(|| shown(status.to_string()))
        });
        std::fs::write(&file, text).unwrap();
    }
    shown(page(&server.admin, "/v1/overview"));
    shown(server.log_text());
}

#[test]
fn stalled_snapshot_downloads_are_capped_and_time_out() {
    let (server, _dir) = standalone(&format!(
        "{SUPER}admin.rateLimiterIntervalInMS=0\nadmin.idleTimeout=4000\njute.maxbuffer=20000000\n"
    ));
    let mut client = Connection::connect(&server.client, None).unwrap();
    // The znode is larger than the socket buffers, so a download that is not read stalls.
    assert_eq!(
        client
            .create("/a", &vec![b'x'; 16_000_000], 0)
            .unwrap()
            .error,
        0
    );
    let begin = || {
        let mut stream = TcpStream::connect(&server.admin).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let head =
            "GET /commands/snapshot HTTP/1.1\r\nHost: x\r\nAuthorization: digest super:pw\r\n\r\n";
        stream.write_all(head.as_bytes()).unwrap();
        let mut reader = BufReader::with_capacity(64, stream);
        let mut first = String::new();
        reader.read_line(&mut first).unwrap();
        (first, reader)
    };
    let unread: Vec<_> = [(); 2].map(|()| begin()).into_iter().collect();
    assert!(
        unread.iter().all(|(first, _)| first.contains(" 200 ")),
        "{unread:?}"
    );
    let (refused, _) = begin();
    assert!(refused.contains(" 503 "), "{refused}");
    let reached = "zk_limit_reached_total{limit=\"snapshot_downloads\"}";
    assert_eq!(metric(&server, reached), 1);
    let (_, mut reader) = wait_for("a free place", || {
        Some(begin()).filter(|(first, _)| first.contains(" 200 "))
    });
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        reader.read_line(&mut line).unwrap();
    }
    let mut start = [0; 4];
    reader.read_exact(&mut start).unwrap();
    assert_eq!(&start, b"ZKSN");
}

/// Loopback callers are not trusted, because a sidecar proxy also connects from loopback.
#[test]
fn operator_managed_server_requires_token_for_mutating_loopback_requests() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "quorate.operatorDigest=operator:AAAA\n");
    let printed = crate::process::quorate()
        .arg("admin-token")
        .arg(dir.path().join("data"))
        .output()
        .unwrap();
    let token = format!(
        "Authorization: Bearer {}",
        String::from_utf8(printed.stdout).unwrap().trim()
    );
    let is_refused = |route: &AdminRoute, header| {
        crate::process::ask(&server.admin, route.method, &route.path(), header)
            .starts_with("HTTP/1.1 401")
    };
    let changes = |route: &&AdminRoute| {
        route.method != "GET" || route.path().contains("_reset") || route.path().contains("/set_")
    };
    // The route for other sites requires a signature instead of a login, and a server outside a site refuses everyone.
    let peer_path = "/v1/site/peer";
    for header in ["Accept: */*", token.as_str()] {
        let response = crate::process::ask(&server.admin, "POST", peer_path, header);
        assert!(response.starts_with("HTTP/1.1 501"), "{response}");
    }
    let routes = ROUTES.iter().filter(|route| route.path() != peer_path);
    let changing: Vec<&AdminRoute> = routes.filter(changes).collect();
    assert!(changing.len() >= 11);
    for route in changing {
        assert!(
            is_refused(route, "Accept: */*") && is_refused(route, "Authorization: Bearer 00"),
            "{}",
            route.path()
        );
        assert!(!is_refused(route, &token), "{}", route.path());
    }
}
