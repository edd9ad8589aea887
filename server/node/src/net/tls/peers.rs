//! TLS between servers: the election port and the quorum port, accepted and dialed.
//!
//! Source: `UnifiedServerSocket`, `QuorumX509Util` and `X509Util` of Apache ZooKeeper 3.9: with
//! `sslQuorum` a server dials with TLS and takes nothing else, with `portUnification` it takes both,
//! which is how an ensemble moves from one to the other.

use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tracing::warn;

use super::accept::TlsAcceptor;
use super::context::{Context, Contexts};
use super::hosts::Hosts;
use super::peer_stream::PeerStream;
use super::refusal::{self, PEER};
use super::verifier::explained;
use crate::config::{PeerTlsSettings, ServerNames};
use crate::net::peer_failures::{Direction, PeerFailures};

/// The longest time for a handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

const TIMED_OUT: &str = "TLS: the handshake timed out";

/// TLS between servers. The default is none.
#[derive(Debug, Clone, Default)]
pub struct PeerSecurity {
    tls: Option<Arc<PeerTls>>,
}

#[derive(Debug)]
struct PeerTls {
    contexts: Arc<Contexts>,
    settings: PeerTlsSettings,
    /// The hosts at which the other servers dial this one.
    own_hosts: Vec<String>,
    failures: Arc<PeerFailures>,
}

impl PeerTls {
    /// Whether this server's own certificate cannot pass the check, and the settings leave the check to the default. An
    /// ensemble with such certificates would lose its quorum by an upgrade.
    fn exempts_version_one(&self, context: &Context) -> bool {
        let own = context.hosts(&context.chain);
        self.settings.server_names == ServerNames::CheckedByDefault
            && own.is_version_one
            && self
                .own_hosts
                .iter()
                .any(|host| own.check_dialed(host).is_err())
    }

    fn checks(&self, other: &Hosts, context: &Context) -> bool {
        self.settings.server_names != ServerNames::Unchecked
            && !(other.is_version_one && self.exempts_version_one(context))
    }

    /// Records a failure, and returns its text.
    fn failed(&self, direction: Direction<'_>, why: &str) -> String {
        let why = format!("TLS: {why}");
        self.failures.record(direction, &why);
        why
    }
}

impl PeerSecurity {
    /// TLS for a server that the others dial at `own_hosts`.
    #[must_use]
    pub fn new(
        contexts: Arc<Contexts>,
        settings: PeerTlsSettings,
        own_hosts: Vec<String>,
        failures: Arc<PeerFailures>,
    ) -> Self {
        Self {
            tls: Some(Arc::new(PeerTls {
                contexts,
                settings,
                own_hosts,
                failures,
            })),
        }
    }

    /// Warns if servers with the same settings would refuse this server's certificate for its host names.
    pub async fn check_own_certificate(self) {
        let Some(tls) = self
            .tls
            .filter(|tls| tls.settings.server_names != ServerNames::Unchecked)
        else {
            return;
        };
        let context = tls.contexts.present();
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
            // A name that does not resolve is reported where its port is opened.
            for address in quorate_dns::addresses(host, 0).await.unwrap_or_default() {
                if let Err(why) = own
                    .check_source(address.ip(), tls.settings.keys.client_hosts)
                    .await
                {
                    return report(why, "clientHostnameVerification");
                }
            }
        }
    }

    /// Secures a connection that this server has made to `host`.
    ///
    /// # Errors
    /// The handshake fails, or the certificate is not for `host`.
    pub async fn dialed(&self, stream: TcpStream, host: &str) -> Result<PeerStream, String> {
        let Some(tls) = self.tls.as_ref().filter(|tls| tls.settings.dials) else {
            return Ok(PeerStream::plain(stream));
        };
        let failed = |why: &str| tls.failed(Direction::To(host), why);
        let context = tls.contexts.present();
        let config = context
            .client
            .clone()
            .ok_or_else(|| failed("there is no trust store for other servers"))?;
        let name = ServerName::try_from(host.to_owned())
            .map_err(|e| failed(&format!("{host} is not a valid server name: {e}")))?;
        let handshake = explained(TlsConnector::from(config).connect(name, stream));
        let outcome = timeout(HANDSHAKE_MAX, handshake)
            .await
            .map_err(|_| TIMED_OUT)?;
        let stream = outcome.map_err(|failure| {
            failed(&refusal::reason(&failure, PEER, tls.settings.keys.asked_by))
        })?;
        let hosts = context.hosts(stream.get_ref().1.peer_certificates().unwrap_or_default());
        if tls.checks(&hosts, &context) {
            let checked = hosts.check_dialed(host);
            checked.map_err(|why| {
                failed(&format!(
                    "{} {why} (ssl.quorum.hostnameVerification)",
                    PEER.certificate
                ))
            })?;
        }
        Ok(PeerStream::tls(stream.into()))
    }

    /// Secures a connection that another server has made.
    ///
    /// # Errors
    /// It lacks required TLS, the handshake fails, or the certificate is not for its address.
    pub async fn accepted(&self, stream: TcpStream) -> Result<PeerStream, String> {
        let Some(tls) = &self.tls else {
            return Ok(PeerStream::plain(stream));
        };
        let keys = &tls.settings.keys;
        let from = stream
            .peer_addr()
            .map_err(|e| e.to_string())?
            .ip()
            .to_canonical();
        let failed = |why: &str| tls.failed(Direction::From(from), why);
        let mut first = [0];
        let speaks_tls = match timeout(keys.detection_timeout, stream.peek(&mut first)).await {
            Ok(Ok(0)) => return Err("closed by the other side".into()),
            Ok(Ok(_)) => TlsAcceptor::is_tls(first[0]),
            Ok(Err(e)) => return Err(e.to_string()),
            // As in Apache, silence means plain text.
            Err(_) => false,
        };
        if !speaks_tls {
            return match tls.settings.takes_plain {
                true => Ok(PeerStream::plain(stream)),
                false => Err(failed(
                    "the other server does not use TLS, which sslQuorum requires without portUnification",
                )),
            };
        }
        let context = tls.contexts.present();
        let handshake =
            explained(tokio_rustls::TlsAcceptor::from(context.config.clone()).accept(stream));
        let outcome = timeout(HANDSHAKE_MAX, handshake)
            .await
            .map_err(|_| TIMED_OUT)?;
        let stream =
            outcome.map_err(|failure| failed(&refusal::reason(&failure, PEER, keys.asked_by)))?;
        let hosts = stream
            .get_ref()
            .1
            .peer_certificates()
            .map(|chain| context.hosts(chain));
        if let Some(hosts) = hosts.filter(|hosts| tls.checks(hosts, &context)) {
            let checked = hosts.check_source(from, keys.client_hosts).await;
            checked.map_err(|why| failed(&format!("{} {why}", PEER.certificate)))?;
        }
        Ok(PeerStream::tls(stream.into()))
    }
}
