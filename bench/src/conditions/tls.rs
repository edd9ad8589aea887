//! Configures mutual TLS for clients and between servers, with the ECDSA P-256 certificates of the twin test.

use std::net::TcpStream;

use anyhow::Result;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Kind, Server, ports, wait_for};
use quorate_testkit::tls_files::{config, file};

use super::Endpoint;

/// The only enabled protocol version and cipher suite, so that both implementations negotiate the same.
const PROTOCOL: &str = "TLSv1.3";
const CIPHER_SUITE: &str = "TLS_AES_128_GCM_SHA256";

/// Adds TLS to the configuration of `server`, and returns its secure endpoint. The plain client port stays open for
/// four-letter words.
///
/// # Errors
/// Fails if no port is free or a certificate cannot be read.
pub fn enable(server: &mut Server) -> Result<Endpoint> {
    let mut address = server.client_address();
    address.set_port(ports::free()?);
    let lines = &mut server.overrides;
    lines.extend([
        format!("secureClientPort={}", address.port()),
        format!("secureClientPortAddress={}", address.ip()),
        "sslQuorum=true".to_owned(),
    ]);
    let (keys, authority) = (file("server"), file("authority"));
    for family in ["ssl", "ssl.quorum"] {
        lines.extend([
            format!("{family}.keyStore.location={}", keys.display()),
            format!("{family}.trustStore.location={}", authority.display()),
            format!("{family}.enabledProtocols={PROTOCOL}"),
            format!("{family}.ciphersuites={CIPHER_SUITE}"),
        ]);
    }
    if server.kind == Kind::Apache {
        // Apache's default connection factory has no TLS.
        lines.push("serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".into());
    }
    let tls = Some(config("alice")?);
    Ok(Endpoint { address, tls })
}

/// Waits until the secure port is open, which may be after the server has started to serve on its plain port.
///
/// # Errors
/// Fails if the port does not open in time.
pub fn wait_listening(endpoint: &Endpoint) -> Result<()> {
    wait_for("the secure client port", START_LIMIT, || {
        TcpStream::connect(endpoint.address)?;
        Ok(())
    })
}
