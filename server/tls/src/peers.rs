//! TLS for incoming and outgoing connections on the election and quorum ports.
//!
//! Mirrors `UnifiedServerSocket`, `QuorumX509Util` and `X509Util` of Apache ZooKeeper 3.9. With `sslQuorum`, a server
//! dials with TLS and accepts only TLS. With `portUnification`, it accepts both TLS and plaintext, which lets an
//! ensemble switch between them in a rolling restart.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_settings::{PeerTlsSettings, ServerHostVerification, StoreKind};
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tracing::warn;
use zk_core::trust::Credential;

use super::accept::TlsAcceptor;
use super::context::{ReloadableTls, TlsContext};
use super::hosts::CertificateHosts;
use super::peer_stream::PeerStream;
use super::refusal::{self, PEER};
use super::verifier::with_rejection_reason;

const TIMED_OUT: &str = "TLS: the handshake timed out";

/// Applies TLS to connections between servers. The default value leaves them in plaintext.
#[derive(Debug, Clone, Default)]
pub struct PeerSecurity {
    tls: Option<Arc<PeerTls>>,
}

#[derive(Debug)]
struct PeerTls {
    contexts: Arc<ReloadableTls>,
    settings: PeerTlsSettings,
    /// The host names or addresses at which the other servers dial this server.
    own_hosts: Vec<String>,
    failures: Box<dyn HandshakeFailures>,
    handshake_timeout: Duration,
}

/// Receives the failed handshakes with other servers.
pub trait HandshakeFailures: std::fmt::Debug + Send + Sync {
    /// Records a failure of a connection to `host`.
    fn outgoing(&self, host: &str, why: &str);
    /// Records a failure of a connection from `address`.
    fn incoming(&self, address: IpAddr, why: &str);
}

impl PeerTls {
    /// Returns the message for a failed handshake.
    fn describe(&self, why: &str) -> String {
        match self.settings.tls.key_store.kind == Some(StoreKind::Secrets) {
            true => format!("TLS: {why}; check that both servers have the same quorate.secretFile"),
            false => format!("TLS: {why}"),
        }
    }

    /// Whether peers' X.509 version 1 certificates are exempt from host name verification. They are if verification is
    /// on by default, not by an explicit setting, and this server's own version 1 certificate would fail it. Without
    /// the exemption, an ensemble with such certificates would lose quorum on upgrade.
    fn exempts_version_one(&self, context: &TlsContext) -> bool {
        let own = context.hosts(&context.chain);
        self.settings.server_host_verification == ServerHostVerification::CheckedByDefault
            && own.is_version_one
            && self
                .own_hosts
                .iter()
                .any(|host| own.check_dialed(host).is_err())
    }

    fn must_verify_host(&self, other: &CertificateHosts, context: &TlsContext) -> bool {
        self.settings.server_host_verification != ServerHostVerification::Unchecked
            && !(other.is_version_one && self.exempts_version_one(context))
    }

    /// Whether a dialed server is accepted because its version 1 certificate has the address of the connection. Such a
    /// certificate has room for one host only, and the check of incoming connections asks for the address.
    fn accepts_by_address(&self, other: &CertificateHosts, stream: &TcpStream) -> bool {
        let names_peer =
            |peer: std::net::SocketAddr| other.check_dialed(&peer.ip().to_string()).is_ok();
        self.settings.server_host_verification == ServerHostVerification::CheckedByDefault
            && other.is_version_one
            && stream.peer_addr().is_ok_and(names_peer)
    }

    /// Returns the credential that the trusted certificate `other` is. In an ensemble with version 1 certificates, one
    /// that has the address of the connection need not name a member.
    fn credential(
        &self,
        other: &CertificateHosts,
        context: &TlsContext,
        stream: &TcpStream,
    ) -> Credential {
        let has_address =
            self.accepts_by_address(other, stream) && context.hosts(&context.chain).is_version_one;
        if other.is_of_peer_ca {
            Credential::Server
        } else if self.must_verify_host(other, context) && !has_address {
            Credential::Certificate(other.all())
        } else {
            Credential::None
        }
    }
}

impl PeerSecurity {
    /// Enables TLS between servers. `own_hosts` are the hosts at which the other servers dial this server.
    #[must_use]
    pub fn new(
        contexts: Arc<ReloadableTls>,
        settings: PeerTlsSettings,
        own_hosts: Vec<String>,
        failures: Box<dyn HandshakeFailures>,
        handshake_timeout: Duration,
    ) -> Self {
        Self {
            tls: Some(Arc::new(PeerTls {
                contexts,
                settings,
                own_hosts,
                failures,
                handshake_timeout,
            })),
        }
    }

    /// Warns if this server's certificate would fail host name verification on peers that have the same settings.
    pub async fn check_own_certificate(self) {
        let Some(tls) = self.tls.filter(|tls| {
            tls.settings.server_host_verification != ServerHostVerification::Unchecked
        }) else {
            return;
        };
        let context = tls.contexts.current();
        if tls.exempts_version_one(&context) {
            return warn!(
                "TLS between servers: host names are not verified for certificates of X.509 version 1, because this \
                 server's own does not name its host. Any such certificate of the CA can join. Issue certificates with \
                 subject alternative names, or set ssl.quorum.hostnameVerification=false"
            );
        }
        let own = context.hosts(&context.chain);
        let report = |why: String, key: &str| {
            warn!(
                "TLS between servers: this server's certificate {why}. Other servers will refuse it. Issue one for this \
                 host, or set ssl.quorum.{key}=false on all servers"
            );
        };
        for host in &tls.own_hosts {
            if let Err(why) = own.check_dialed(host) {
                return report(why, "hostnameVerification");
            }
            // Ignore DNS failures here. They are reported when the port is bound.
            for address in zk_dns::resolve(host, 0).await.unwrap_or_default() {
                if let Err(why) = own
                    .check_source(address.ip(), tls.settings.tls.client_host_verification)
                    .await
                {
                    return report(why, "clientHostnameVerification");
                }
            }
        }
    }

    /// Performs the TLS handshake on an outgoing connection to `host`, if this server dials with TLS.
    ///
    /// # Errors
    /// Fails if the handshake fails or the peer's certificate is not valid for `host`.
    pub async fn secure_outgoing(
        &self,
        stream: TcpStream,
        host: &str,
    ) -> Result<PeerStream, String> {
        let Some(tls) = self.tls.as_ref().filter(|tls| tls.settings.outbound_tls) else {
            return Ok(PeerStream::plain(stream));
        };
        let failed = |why: &str| {
            let why = tls.describe(why);
            tls.failures.outgoing(host, &why);
            why
        };
        let context = tls.contexts.current();
        let config = context
            .client
            .clone()
            .ok_or_else(|| failed("there is no trust store for other servers"))?;
        let name = ServerName::try_from(host.to_owned())
            .map_err(|e| failed(&format!("{host} is not a valid server name: {e}")))?;
        let handshake = with_rejection_reason(TlsConnector::from(config).connect(name, stream));
        let outcome = timeout(tls.handshake_timeout, handshake)
            .await
            .map_err(|_| TIMED_OUT)?;
        let stream = outcome.map_err(|failure| {
            failed(&refusal::reason(
                &failure,
                PEER,
                tls.settings.tls.client_auth_setting,
            ))
        })?;
        let hosts = context.hosts(stream.get_ref().1.peer_certificates().unwrap_or_default());
        if tls.must_verify_host(&hosts, &context)
            && !tls.accepts_by_address(&hosts, stream.get_ref().0)
        {
            let checked = hosts.check_dialed(host);
            checked.map_err(|why| {
                failed(&format!(
                    "{} {why} (ssl.quorum.hostnameVerification)",
                    PEER.certificate
                ))
            })?;
        }
        let credential = tls.credential(&hosts, &context, stream.get_ref().0);
        Ok(PeerStream::tls(stream.into(), credential))
    }

    /// Detects TLS on an incoming connection from another server, and performs the handshake.
    ///
    /// # Errors
    /// Fails if the peer does not use TLS although it is required, the handshake fails, or the peer's certificate is
    /// not valid for its address.
    pub async fn secure_incoming(&self, stream: TcpStream) -> Result<PeerStream, String> {
        let Some(tls) = &self.tls else {
            return Ok(PeerStream::plain(stream));
        };
        let keys = &tls.settings.tls;
        let from = stream
            .peer_addr()
            .map_err(|e| e.to_string())?
            .ip()
            .to_canonical();
        let failed = |why: &str| {
            let why = tls.describe(why);
            tls.failures.incoming(from, &why);
            why
        };
        let mut first = [0];
        let speaks_tls = match timeout(keys.detection_timeout, stream.peek(&mut first)).await {
            Ok(Ok(0)) => return Err("closed by the other side".into()),
            Ok(Ok(_)) => TlsAcceptor::is_tls(first[0]),
            Ok(Err(e)) => return Err(e.to_string()),
            // As in Apache, a peer that sends nothing within the detection timeout is treated as plaintext.
            Err(_) => false,
        };
        if !speaks_tls {
            return match tls.settings.accepts_plaintext {
                true => Ok(PeerStream::plain(stream)),
                false => Err(failed(
                    "the other server does not use TLS, which sslQuorum requires without portUnification",
                )),
            };
        }
        let context = tls.contexts.current();
        let handshake = with_rejection_reason(
            tokio_rustls::TlsAcceptor::from(context.config.clone()).accept(stream),
        );
        let outcome = timeout(tls.handshake_timeout, handshake)
            .await
            .map_err(|_| TIMED_OUT)?;
        let stream = outcome.map_err(|failure| {
            failed(&refusal::reason(&failure, PEER, keys.client_auth_setting))
        })?;
        let hosts = stream
            .get_ref()
            .1
            .peer_certificates()
            .map(|chain| context.hosts(chain));
        let credential =
            (hosts.as_ref()).map(|hosts| tls.credential(hosts, &context, stream.get_ref().0));
        if let Some(hosts) = hosts.filter(|hosts| tls.must_verify_host(hosts, &context)) {
            let checked = hosts
                .check_source(from, keys.client_host_verification)
                .await;
            checked.map_err(|why| failed(&format!("{} {why}", PEER.certificate)))?;
        }
        Ok(PeerStream::tls(
            stream.into(),
            credential.unwrap_or_default(),
        ))
    }
}
