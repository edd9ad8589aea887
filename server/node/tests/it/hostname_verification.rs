//! Tests TLS hostname verification between servers, and for clients if it is enabled.

use std::net::TcpStream;
use std::path::{Path, PathBuf};

use quorate_testkit::peers::config::Ports;
use quorate_testkit::peers::config::write_member;
use quorate_testkit::peers::{Connection, connection};
use quorate_testkit::pki::{Authority, client_config};

use crate::process::{Server, wait_for};

/// Configures two members with quorum TLS and host name verification. Server 1 has more data, so it is elected and server 2
/// dials it. The server with the id `elsewhere` gets a certificate for another host.
fn members(dir: &Path, elsewhere: usize, extra: &str) -> [PathBuf; 2] {
    let authority = Authority::new("authority");
    let trusted = dir.join("ca.pem");
    std::fs::write(&trusted, &authority.pem).unwrap();
    let ports = [(); 2].map(|()| Ports::free().unwrap());
    let ports = |n: u8| ports[usize::from(n - 1)];
    let line = |n: u8| format!("{}\n", ports(n).member_line(n));
    let config = |n: u8, members: &str| {
        let home = dir.join(format!("s{n}"));
        let host = if usize::from(n) == elsewhere {
            "elsewhere"
        } else {
            "127.0.0.1"
        };
        let keys = dir.join(format!("{n}.pem"));
        authority.sign_for(host, "member", 2090).write(&keys);
        let lines = format!(
            "{members}standaloneEnabled=false\nsslQuorum=true\n\
             ssl.quorum.keyStore.location={}\nssl.quorum.trustStore.location={}\n{extra}",
            keys.display(),
            trusted.display()
        );
        write_member(&home, n, ports(n), &lines).unwrap()
    };
    let mut first = Server::start(&config(1, &line(1)));
    first.wait_serving();
    let mut client = Connection::connect(&first.client, None).unwrap();
    assert_eq!(client.create("/a", b"", 0).unwrap().error, 0);
    first.kill();
    let both = line(1) + &line(2);
    [1, 2].map(|n| config(n, &both))
}

#[test]
fn quorum_tls_verifies_host_names_on_both_dialing_and_accepting_side() {
    for (elsewhere, why) in [
        (
            2,
            "the other server's certificate is not valid for its address 127.0.0.1",
        ),
        (
            1,
            "the other server's certificate is not valid for the host 127.0.0.1",
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let servers = members(dir.path(), elsewhere, "").map(|config| Server::start(&config));
        // Server 2 dials server 1. The server that checks the wrong certificate logs the refusal.
        let [first, second] = &servers;
        let who = if elsewhere == 2 { first } else { second };
        wait_for("a refusal", || who.log_text().contains(why).then_some(()));
        assert_eq!(second.status().unwrap()["serving"], false);
        let failures = who.status().unwrap()["peerFailures"].to_string();
        assert!(failures.contains(why), "{failures}");
        let own_log = || servers[elsewhere - 1].log_text();
        wait_for("the warning at the start", || {
            own_log()
                .contains("set ssl.quorum.hostnameVerification=false")
                .then_some(())
        });
    }
    for elsewhere in [1, 2] {
        let dir = tempfile::tempdir().unwrap();
        let configs = members(
            dir.path(),
            elsewhere,
            "ssl.quorum.hostnameVerification=false\n",
        );
        for server in &mut configs.map(|config| Server::start(&config)) {
            server.wait_serving();
        }
    }
}

#[test]
fn host_name_check_is_skipped_by_default_only_between_v1_certificates() {
    let explicit = "ssl.quorum.hostnameVerification=true\n";
    for (old, extra, joins) in [
        (&[1, 2][..], "", true),
        (&[1, 2], explicit, false),
        (&[1], "", false),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let configs = members(dir.path(), 0, extra);
        let authority = Authority::new("authority");
        std::fs::write(dir.path().join("ca.pem"), &authority.pem).unwrap();
        for n in [1, 2] {
            let own = if old.contains(&n) {
                authority.sign_version_one("member", 2090)
            } else {
                authority.sign("member", 2090)
            };
            own.write(&dir.path().join(format!("{n}.pem")));
        }
        let [_first, mut second] = configs.map(|config| Server::start(&config));
        let expected = if joins {
            second.wait_serving();
            "host names are not verified"
        } else {
            "the other server's certificate is not valid for the host"
        };
        wait_for(expected, || {
            second.log_text().contains(expected).then_some(())
        });
    }
}

#[test]
fn server_dialed_by_name_is_accepted_if_its_version_one_certificate_has_its_address() {
    for (address, joins) in [("127.0.0.1", true), ("127.0.0.2", false)] {
        let dir = tempfile::tempdir().unwrap();
        let configs = members(dir.path(), 0, "");
        let authority = Authority::new("authority");
        std::fs::write(dir.path().join("ca.pem"), &authority.pem).unwrap();
        for (n, config) in (1..).zip(&configs) {
            let own = authority.sign_version_one(if n == 1 { address } else { "127.0.0.1" }, 2090);
            own.write(&dir.path().join(format!("{n}.pem")));
            // As in Compose files, the server's own `server.N` line has a wildcard address, so the server does not know its
            // host.
            let text = std::fs::read_to_string(config).unwrap();
            let text = text.replace(
                &format!("server.{n}=127.0.0.1"),
                &format!("server.{n}=0.0.0.0"),
            );
            let other = format!("server.{}=", 3 - n);
            let text = text.replace(&format!("{other}127.0.0.1"), &format!("{other}localhost"));
            std::fs::write(config, text).unwrap();
        }
        let [_first, mut second] = configs.map(|config| Server::start(&config));
        if joins {
            second.wait_serving();
        } else {
            let refusal = "is not valid for the host localhost";
            wait_for(refusal, || {
                second.log_text().contains(refusal).then_some(())
            });
        }
    }
}

#[test]
fn failed_authentication_between_two_servers_is_reported_in_status_of_both() {
    let dir = tempfile::tempdir().unwrap();
    let jaas = dir.path().join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let text = format!(
        "QuorumServer {{ {module} user_a=\"right\"; }};\nQuorumLearner {{ {module} username=\"a\" password=\"wrong\"; }};\n"
    );
    std::fs::write(&jaas, text).unwrap();
    let extra = format!(
        "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\njava.security.auth.login.config={}\n",
        jaas.display()
    );
    for server in &members(dir.path(), 0, &extra).map(|config| Server::start(&config)) {
        let is_reported = |status: serde_json::Value| {
            status["peerFailures"]
                .to_string()
                .contains("refused the user name or password")
        };
        wait_for("the cause", || {
            server.status().is_some_and(is_reported).then_some(())
        });
        assert!(
            server
                .log_text()
                .contains("refused the user name or password")
        );
    }
}

#[test]
fn client_certificate_must_match_source_address_if_verification_is_enabled() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("authority");
    let [keys, trusted] = ["server.pem", "ca.pem"].map(|name| dir.path().join(name));
    authority.sign("server", 2090).write(&keys);
    std::fs::write(&trusted, &authority.pem).unwrap();
    let lines = format!(
        "client.portUnification=true\nssl.clientHostnameVerification=true\nssl.keyStore.location={}\n\
         ssl.trustStore.location={}\n",
        keys.display(),
        trusted.display()
    );
    let server = Server::alone(dir.path(), &lines);
    for (host, is_taken) in [("127.0.0.1", true), ("elsewhere", false)] {
        let own = authority.sign_for(host, "alice", 2090);
        let socket = TcpStream::connect(&server.client).unwrap();
        let stream = connection::tls(socket, client_config(&authority, Some(&own)), "127.0.0.1");
        let client = Connection::open(stream.unwrap(), None);
        assert_eq!(client.is_ok(), is_taken, "{host}");
    }
    let why = "refused: the client's certificate is not valid for its address 127.0.0.1";
    wait_for("the reason", || {
        server.log_text().contains(why).then_some(())
    });
}
