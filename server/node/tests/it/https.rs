//! Tests HTTPS on the admin port: port unification, forced HTTPS, client certificates and certificate reloading.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use quorate_testkit::peers::{Connection, connection};
use quorate_testkit::pki::{Authority, client_config};
use rustls::ClientConfig;

use crate::process::{
    Server, TIMEOUT, free_ports, metric, page, run_refused, wait_for, write_config,
};

/// A running server with a TLS certificate for its admin port, and the CA that signed the certificate.
struct Setup {
    dir: tempfile::TempDir,
    server: Server,
    authority: Authority,
}

impl Setup {
    fn start(lines: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new("first authority");
        let signed = authority.sign("server", 2090);
        signed.write(&dir.path().join("server.pem"));
        std::fs::write(dir.path().join("ca.pem"), &authority.pem).unwrap();
        let [client, admin] = free_ports();
        let keys = format!(
            "ssl.quorum.keyStore.location={0}/server.pem\n\
             ssl.quorum.trustStore.location={0}/ca.pem\n{lines}",
            dir.path().display()
        );
        let server = Server::start(&write_config(dir.path(), client, admin, &keys));
        // Wait for the client port, because the status page may require HTTPS or a client certificate.
        wait_for("a session", || {
            Connection::connect(&server.client, None).ok()
        });
        Self {
            dir,
            server,
            authority,
        }
    }

    fn ask(&self, config: &Arc<ClientConfig>) -> std::io::Result<String> {
        let socket = TcpStream::connect(&self.server.admin)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let mut stream = connection::tls(socket, config.clone(), "127.0.0.1")?;
        let request = "GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n";
        stream.write_all(request.as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }

    /// Whether `GET /livez` succeeds over HTTPS with this client config.
    fn answers(&self, config: &Arc<ClientConfig>) -> bool {
        self.ask(config)
            .is_ok_and(|answer| answer.starts_with("HTTP/1.1 200 OK") && answer.ends_with("ok"))
    }
}

#[test]
fn unified_admin_port_serves_http_and_https() {
    let setup = Setup::start("admin.portUnification=true\n");
    assert!(setup.answers(&client_config(&setup.authority, None)));
    assert!(page(&setup.server.admin, "/livez").contains("200 OK"));
    assert!(metric(&setup.server, "insecure_admin_count") >= 1);
    let stranger = Authority::new("other authority");
    assert!(!setup.answers(&client_config(&stranger, None)));
}

#[test]
fn plain_requests_are_refused_where_https_is_forced() {
    let setup = Setup::start("admin.forceHttps=true\n");
    assert!(setup.answers(&client_config(&setup.authority, None)));
    for path in ["/livez", "/v1/status", "/commands/ruok"] {
        let answer = page(&setup.server.admin, path);
        assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
        assert!(answer.contains("HTTPS only (admin.forceHttps)"), "{answer}");
    }
}

#[test]
fn need_client_auth_rejects_missing_or_untrusted_certificate() {
    let setup = Setup::start("admin.forceHttps=true\nadmin.needClientAuth=true\n");
    let authority = &setup.authority;
    let alice = authority.sign("alice", 2090);
    let eve = Authority::new("other authority").sign("eve", 2090);
    assert!(setup.answers(&client_config(authority, Some(&alice))));
    assert!(!setup.answers(&client_config(authority, Some(&eve))));
    assert!(!setup.answers(&client_config(authority, None)));
    for why in [
        "the client sent no certificate, which admin.needClientAuth=true requires",
        r#""CN=eve,O=Acme\, Inc" was issued by "CN=other authority""#,
    ] {
        wait_for(why, || {
            let log = setup.server.log_text();
            let reported = |line: &str| {
                line.contains("admin port: connection from 127.0.0.1:") && line.contains(why)
            };
            log.lines().any(reported).then_some(())
        });
    }
}

#[test]
fn admin_port_serves_renewed_certificate_without_restart() {
    let setup = Setup::start("admin.forceHttps=true\n");
    let second = Authority::new("second authority");
    let (old, new) = (
        client_config(&setup.authority, None),
        client_config(&second, None),
    );
    assert!(setup.answers(&old) && !setup.answers(&new));
    let aside = setup.dir.path().join("new.pem");
    second.sign("server again", 2090).write(&aside);
    std::fs::rename(&aside, setup.dir.path().join("server.pem")).unwrap();
    wait_for("the new certificate", || setup.answers(&new).then_some(()));
    assert!(!setup.answers(&old));
}

#[test]
fn incomplete_https_config_fails_startup_and_names_missing_key() {
    let dir = tempfile::tempdir().unwrap();
    let [client, admin] = free_ports();
    let signed = Authority::new("authority").sign("server", 2090);
    signed.write(&dir.path().join("server.pem"));
    let store = format!(
        "ssl.quorum.keyStore.location={}/server.pem\n",
        dir.path().display()
    );
    for (lines, parts) in [
        (
            "admin.forceHttps=true\n".to_owned(),
            ["admin.forceHttps=true", "ssl.quorum.keyStore.location="],
        ),
        (
            "admin.portUnification=true\n".to_owned(),
            [
                "admin.portUnification=true",
                "ssl.quorum.keyStore.location=",
            ],
        ),
        (
            format!("{store}admin.forceHttps=true\nadmin.needClientAuth=true\n"),
            [
                "admin.needClientAuth=true",
                "ssl.quorum.trustStore.location=",
            ],
        ),
        (
            format!("{store}admin.needClientAuth=true\n"),
            ["admin.needClientAuth=true", "admin.forceHttps=true"],
        ),
    ] {
        let output = run_refused(&write_config(dir.path(), client, admin, &lines), &[]);
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{text}");
        for part in parts {
            assert!(text.contains(part), "no {part:?} in {text}");
        }
    }
}
