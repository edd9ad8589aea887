//! Tests TLS with the operator's built-in CA. Only clients that trust the CA can connect. A renewed certificate must
//! reach all servers without a restart or a closed connection.

use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::peers::client::flags;
use quorate_testkit::peers::{Client, wait_for};
use quorate_testkit::tls_files;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use serde_json::{Value, json};

use super::validation::set;
use super::{CLIENT_PORT, CheckContext, READY_LIMIT, manifest};
use crate::connect;
use crate::zke::{Zke, condition, pod_name};

/// Name of the ensemble; its Secret is named after it.
const ENSEMBLE: &str = "secure";

/// Secret with the certificate of the servers.
const SECRET: &str = "secure-tls";

/// The TLS client port.
pub(super) const SECURE_PORT: u16 = 2281;

/// Port on which servers elect a leader.
const ELECTION_PORT: u16 = 3888;

/// Session timeout, also used as the reply timeout.
pub(super) const SESSION: Duration = Duration::from_secs(20);

/// Timeout for the Service to route to a ready pod.
const CONNECT_LIMIT: Duration = Duration::from_secs(20);

/// Timeout for all servers to present the renewed certificate. The operator reconciles every 30 s, and a kubelet
/// updates a mounted Secret within about two minutes.
const RENEWED_LIMIT: Duration = Duration::from_secs(240);

/// Polling interval for the certificates that the servers present.
const POLL_PAUSE: Duration = Duration::from_secs(1);

/// Replaces the servers' certificate, and checks that no server restarts and a session on each server keeps its connection.
pub(super) fn certificates_are_renewed(context: &CheckContext<'_>) -> Result<String> {
    let zke = Zke {
        name: ENSEMBLE,
        ..context.zke.clone()
    };
    let mut wanted = manifest();
    set(&mut wanted, "/metadata/name", json!(ENSEMBLE))?;
    let tls = json!({ "client": { "mode": "Allow" }, "peer": { "mode": "Require" } });
    set(&mut wanted, "/spec/tls", tls)?;
    zke.kubectl.apply(zke.namespace, &wanted)?;
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let trusted = client_trusting(&authorities(&zke)?)?;
    work_through_the_service(&zke, &trusted)?;
    let before = common_certificate(&zke, &trusted)?;
    let instances = zke.instances()?;
    let mut held = hold(&zke, &trusted)?;
    let took = replace(&zke, &trusted, &before, &mut held)?;
    ensure!(
        zke.instances()? == instances,
        "servers were restarted for it: {instances:?}"
    );
    zke.wait_ready(context.progress, READY_LIMIT)?;
    let object = zke.get()?;
    let valid = condition(&object, "CertificatesValid").context("a condition of certificates")?;
    ensure!(valid.get("status") == Some(&Value::from("True")), "{valid}");
    let sessions = held.len();
    for client in held {
        client.close()?;
    }
    zke.kubectl
        .run(&["delete", "zke", ENSEMBLE, "--namespace", zke.namespace])?;
    Ok(format!(
        "{sessions} servers took a new certificate within {:.0} s, no restart, {sessions} sessions stayed \
         on their connections",
        took.as_secs_f32()
    ))
}

/// Returns the CA bundle in PEM format from `ca.crt` in the ensemble's TLS Secret.
pub(super) fn authorities(zke: &Zke<'_>) -> Result<String> {
    zke.kubectl.run(&[
        "get",
        "secret",
        &format!("{}-tls", zke.name),
        "--namespace",
        zke.namespace,
        "--output",
        r#"go-template={{index .data "ca.crt" | base64decode}}"#,
    ])
}

/// Returns a TLS client configuration that trusts the CAs in `pem` and presents no client certificate.
pub(super) fn client_trusting(pem: &str) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        roots.add(authority?)?;
    }
    ensure!(!roots.is_empty(), "no authority in {pem:?}");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// Writes over TLS and reads over plaintext through the client Service. Checks that a client that trusts another CA cannot
/// connect.
fn work_through_the_service(zke: &Zke<'_>, trusted: &Arc<ClientConfig>) -> Result<()> {
    let service = format!("{ENSEMBLE}-client");
    let name = format!("{service}.{}.svc", zke.namespace);
    let address = |port| connect::service(zke.kubectl, zke.namespace, &service, port);
    let secure = address(SECURE_PORT)?;
    let mut client = wait_for("the Service", CONNECT_LIMIT, || {
        Ok(Client::connect_tls(
            secure,
            SESSION,
            Arc::clone(trusted),
            &name,
        )?)
    })?;
    client.create("/tls", b"over TLS", flags::PERSISTENT)?;
    client.close()?;
    let mut plain = Client::connect(address(CLIENT_PORT)?, SESSION)?;
    plain.sync()?;
    let (data, _) = plain.get("/tls", false)?;
    ensure!(data.as_deref() == Some(b"over TLS".as_slice()), "{data:?}");
    plain.close()?;
    // This configuration trusts only the test kit's CA, not the operator's.
    let stranger = tls_files::config("")?;
    match Client::connect_tls(secure, SESSION, stranger, &name) {
        Ok(_) => bail!("a client took the certificate of an authority that it does not know"),
        Err(error) => {
            let text = error.to_string();
            ensure!(text.contains("UnknownIssuer"), "{text}");
        }
    }
    Ok(())
}

/// Returns the leaf certificate that the server at `address` presents for the server name `name`.
fn presented_certificate(
    address: SocketAddr,
    name: &str,
    trusted: &Arc<ClientConfig>,
) -> Result<Vec<u8>> {
    let name = ServerName::try_from(name.to_owned())?;
    let mut tls = ClientConnection::new(Arc::clone(trusted), name)?;
    let mut socket = TcpStream::connect_timeout(&address, SESSION)?;
    socket.set_read_timeout(Some(SESSION))?;
    socket.set_write_timeout(Some(SESSION))?;
    while tls.is_handshaking() {
        tls.complete_io(&mut socket)?;
    }
    let chain = tls.peer_certificates().unwrap_or_default();
    let own = chain.first().context("the server showed no certificate")?;
    Ok(own.to_vec())
}

/// Checks that all servers present the same certificate on the TLS client port and the election port, and returns it.
fn common_certificate(zke: &Zke<'_>, trusted: &Arc<ClientConfig>) -> Result<Vec<u8>> {
    let mut all = Vec::new();
    for pod in zke.pods()? {
        for port in [SECURE_PORT, ELECTION_PORT] {
            let address = connect::pod(&pod, port)?;
            let shown = presented_certificate(address, &host(zke, &pod), trusted);
            all.push(shown.with_context(|| format!("{} on port {port}", pod_name(&pod)))?);
        }
    }
    let first = all.first().cloned().context("no pods")?;
    ensure!(
        all.iter().all(|other| *other == first),
        "the servers show different certificates"
    );
    Ok(first)
}

/// Returns a DNS name of `pod` that the certificate covers.
fn host(zke: &Zke<'_>, pod: &Value) -> String {
    format!("{}.{ENSEMBLE}-peers.{}.svc", pod_name(pod), zke.namespace)
}

/// Opens a session with each server.
fn hold(zke: &Zke<'_>, trusted: &Arc<ClientConfig>) -> Result<Vec<Client>> {
    let open = |pod: &Value| -> Result<Client> {
        let address = connect::pod(pod, SECURE_PORT)?;
        let name = host(zke, pod);
        let client = Client::connect_tls(address, SESSION, Arc::clone(trusted), &name);
        client.with_context(|| pod_name(pod))
    };
    zke.pods()?.iter().map(open).collect()
}

/// Deletes the TLS Secret, and returns the time until every server presents the reissued certificate. The `held` clients never
/// reconnect, so their requests prove that no connection was closed.
fn replace(
    zke: &Zke<'_>,
    trusted: &Arc<ClientConfig>,
    before: &[u8],
    held: &mut [Client],
) -> Result<Duration> {
    let began = Instant::now();
    zke.kubectl
        .run(&["delete", "secret", SECRET, "--namespace", zke.namespace])?;
    wait_for("a new certificate on all servers", RENEWED_LIMIT, || {
        std::thread::sleep(POLL_PAUSE);
        for client in held.iter_mut() {
            let read = client.get("/tls", false);
            read.context("a session broke")?;
        }
        ensure!(
            common_certificate(zke, trusted)? != before,
            "they show the old one"
        );
        Ok(())
    })?;
    let took = began.elapsed();
    for client in held.iter_mut() {
        client
            .set("/tls", b"over TLS, still")
            .context("a session")?;
    }
    let known = authorities(zke)?;
    let mut again = Client::connect_tls(
        connect::service(
            zke.kubectl,
            zke.namespace,
            &format!("{ENSEMBLE}-client"),
            SECURE_PORT,
        )?,
        SESSION,
        client_trusting(&known)?,
        &format!("{ENSEMBLE}-client.{}.svc", zke.namespace),
    )?;
    again.sync()?;
    let (data, _) = again.get("/tls", false)?;
    ensure!(
        data.as_deref() == Some(b"over TLS, still".as_slice()),
        "{data:?}"
    );
    again.close()?;
    Ok(took)
}
