//! Tests a documented difference from Apache ZooKeeper in client TLS: sessions are never resumed.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use quorate_testkit::pki::{Authority, client_config_of};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, HandshakeKind, StreamOwned};

use crate::process::Server;

/// Starts a server whose client port accepts TLS, with client certificates from `authority`.
fn secured(dir: &Path, authority: &Authority) -> Server {
    let [keys, trusted] = ["server.pem", "ca.pem"].map(|name| dir.join(name));
    authority.sign("server", 2090).write(&keys);
    std::fs::write(&trusted, &authority.pem).unwrap();
    let lines = format!(
        "client.portUnification=true\nssl.keyStore.location={}\nssl.trustStore.location={}\n",
        keys.display(),
        trusted.display()
    );
    Server::alone(dir, &lines)
}

fn name() -> ServerName<'static> {
    ServerName::try_from("127.0.0.1").unwrap()
}

#[test]
fn no_tls_session_is_resumed() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("authority");
    let server = secured(dir.path(), &authority);
    let alice = authority.sign("alice", 2090);
    for version in rustls::ALL_VERSIONS {
        // The client config caches TLS sessions, so the second connection would resume one if the server allowed it.
        let config = client_config_of(&authority, Some(&alice), &[version]);
        for _ in 0..2 {
            let tls = ClientConnection::new(config.clone(), name()).unwrap();
            let mut stream = StreamOwned::new(tls, TcpStream::connect(&server.client).unwrap());
            stream.write_all(b"ruok").unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).unwrap();
            assert_eq!(answer, "imok");
            let kind = stream.conn.handshake_kind();
            assert_eq!(kind, Some(HandshakeKind::Full), "{version:?}");
        }
    }
}
