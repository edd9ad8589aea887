//! TLS settings for the client port, the server-to-server ports and the admin port: key and trust stores, and how the
//! remote side is verified.
//!
//! Mirrors `X509Util`, `ClientX509Util` and `QuorumX509Util` of Apache ZooKeeper 3.9.

mod protocols;
mod store;

use std::path::PathBuf;
use std::time::Duration;

use super::address::{BindAddress, address, bind};
use super::error::ConfigError;
use super::reader::{Reader, ms};
use crate::keys;

pub(super) use store::store;

pub use protocols::{TlsProtocols, TlsVersion};
pub use store::bcfks_unsupported_message;
pub use store::{StoreFile, StoreKind, StorePassword};

const SECRET_KEY: &str = "quorate.secretFile";
const DETECTION_TIMEOUT_KEY: &str = "ssl.quorum.handshakeDetectionTimeoutMillis";

/// Whether TLS clients must present a certificate (`ssl.clientAuth`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// No client certificate is requested.
    None,
    /// A client certificate is optional, but must be valid if presented.
    Want,
    /// A valid client certificate is required.
    Need,
}

/// Whether another server's certificate must match the host name that was dialed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerHostVerification {
    /// The dialed host name is always verified.
    Checked,
    /// The dialed host name is verified because that is the default. X.509 v1 certificates are exempt if this server's
    /// own certificate is v1 and would fail the check (see `net/tls/peers.rs`).
    CheckedByDefault,
    /// Any certificate signed by a trusted CA is accepted, regardless of host name.
    Unchecked,
}

/// Whether a client certificate must match the host that the connection comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientHostVerification {
    /// The client certificate is accepted from any source address.
    Unchecked,
    /// The client certificate must list the source IP address.
    ByAddress,
    /// The client certificate must list the source IP address, or a host name that DNS associates with that address.
    ByName,
}

impl ClientHostVerification {
    /// Reads the client host verification keys under `prefix` (`ssl` or `ssl.quorum`).
    fn read(r: &Reader, prefix: &str) -> Result<Self, ConfigError> {
        let flag = |tail: &str| r.boolean(&format!("{prefix}.{tail}"));
        let names = flag("hostnameVerification")?;
        let hosts = flag("clientHostnameVerification")?;
        Ok(match flag("allowReverseDnsLookup")? {
            _ if !names || !hosts => Self::Unchecked,
            true => Self::ByName,
            false => Self::ByAddress,
        })
    }
}

/// TLS settings for connections between servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerTlsSettings {
    /// `sslQuorum`: whether outbound connections to other servers use TLS.
    pub outbound_tls: bool,
    /// Whether inbound plaintext connections are also accepted, which is the case with `portUnification`.
    pub accepts_plaintext: bool,
    /// `ssl.quorum.hostnameVerification`: whether a dialed server's certificate must match its host name.
    pub server_host_verification: ServerHostVerification,
    /// The key store, trust store and handshake options from `ssl.quorum.*`.
    pub tls: TlsSettings,
}

/// The TLS settings of one kind of port: client, server-to-server or admin. The field docs give the keys for the client
/// port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsSettings {
    /// The bind address of the TLS-only client port (`secureClientPort`, `secureClientPortAddress`), if configured.
    pub secure_client: Option<BindAddress>,
    /// `client.portUnification`: whether `clientPort` accepts both TLS and plaintext.
    pub port_unification: bool,
    /// `ssl.keyStore.*`: the server's certificate chain and private key.
    pub key_store: StoreFile,
    /// `ssl.trustStore.*`: the CAs trusted to sign client certificates. If `None`, clients cannot authenticate with a
    /// certificate.
    pub trust_store: Option<StoreFile>,
    /// `ssl.clientAuth`: whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// The check of a client certificate against the source host (`ssl.clientHostnameVerification`,
    /// `ssl.allowReverseDnsLookup`).
    pub client_host_verification: ClientHostVerification,
    /// The setting that requires client certificates, such as `ssl.clientAuth=need`, for use in log messages.
    pub client_auth_setting: &'static str,
    /// The enabled TLS versions and cipher suites.
    pub protocols: TlsProtocols,
    /// `client.certReload` (default true): whether certificate files are reloaded when they change.
    pub reload: bool,
    /// `ssl.quorum.handshakeDetectionTimeoutMillis`: the time to wait for the first byte, which distinguishes TLS from
    /// plaintext. Only the server-to-server ports apply this timeout.
    pub detection_timeout: Duration,
    /// Whether these TLS settings are also used for outbound connections.
    pub used_for_outbound: bool,
    /// The file that holds the certificate revocation lists. `None` if revocation checking is disabled.
    pub revocations: Option<PathBuf>,
}

/// HTTPS options of the admin port, which uses the `ssl.quorum.*` key and trust stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdminHttps {
    /// `admin.portUnification`: whether the port accepts both HTTPS and plain HTTP.
    pub port_unification: bool,
    /// `admin.forceHttps`: whether plain HTTP is rejected.
    pub forced: bool,
    /// `admin.needClientAuth`: whether HTTPS clients must present a certificate.
    pub client_certificate: bool,
}

/// Reads the TLS settings for clients. Returns `None` if no client port accepts TLS.
///
/// # Errors
/// Fails if a value is invalid, a store is not configured, or a password file is unreadable.
pub fn read(r: &Reader) -> Result<Option<TlsSettings>, ConfigError> {
    let port = r.port("secureClientPort")?;
    let host = address(r, "secureClientPortAddress");
    if host.is_some() && port.is_none() {
        let why = "secureClientPort is missing; add secureClientPort=2281";
        return Err(r.invalid("secureClientPortAddress", why));
    }
    let port_unification = r.boolean("client.portUnification")?;
    let secure_client = port.map(|port| bind(host.unwrap_or_default(), port));
    if secure_client.is_none() && !port_unification {
        if !r.with_prefix("ssl.keyStore.").is_empty() {
            r.warn("ssl.*: no effect; TLS for clients needs secureClientPort or client.portUnification");
        }
        return Ok(None);
    }
    let client_auth = client_auth(r, "ssl.clientAuth")?;
    let Some(key_store) = store(r, "ssl.keyStore")? else {
        let cause = if port_unification {
            "client.portUnification"
        } else {
            "secureClientPort"
        };
        let why = "the server's key is missing; add ssl.keyStore.location=<file.pem>";
        return Err(r.invalid(cause, why));
    };
    let trust_store = store(r, "ssl.trustStore")?;
    if trust_store.is_none() && client_auth == ClientAuth::Need {
        let why = "clients must show a certificate, but no CA is trusted; add \
                   ssl.trustStore.location=<file.pem>, or ssl.clientAuth=none";
        return Err(r.invalid("ssl.clientAuth", why));
    }
    Ok(Some(TlsSettings {
        secure_client,
        port_unification,
        key_store,
        revocations: revocations(r, "ssl", trust_store.as_ref())?,
        trust_store,
        client_auth,
        client_host_verification: ClientHostVerification::read(r, "ssl")?,
        client_auth_setting: "ssl.clientAuth=need",
        protocols: TlsProtocols::read(r, "ssl")?,
        reload: r.boolean("client.certReload")?,
        detection_timeout: default_detection_timeout(),
        used_for_outbound: false,
    }))
}

/// Reads the TLS settings for connections between servers. Returns `None` if they use only plaintext.
///
/// # Errors
/// Fails if a value is invalid, a store is not configured, or a password file is unreadable.
pub fn read_peers(r: &Reader) -> Result<Option<PeerTlsSettings>, ConfigError> {
    let secrets = r.absolute_path(SECRET_KEY, "/etc/quorate/secret")?;
    let outbound_tls = r.boolean_or("sslQuorum", secrets.is_some())?;
    let unification = r.boolean("portUnification")?;
    let admin = r.boolean("admin.portUnification")? || r.boolean("admin.forceHttps")?;
    let has_store_for_peers = !admin && !r.with_prefix("ssl.quorum.keyStore.").is_empty();
    if secrets.is_some() && has_store_for_peers {
        let why = "the secret replaces ssl.quorum.keyStore and ssl.quorum.trustStore; remove either it or them";
        return Err(r.invalid(SECRET_KEY, why));
    }
    if !outbound_tls && !unification {
        if secrets.is_some() {
            let why = "sslQuorum=false leaves the secret unused; remove that line, or add portUnification=true while you \
                       turn TLS on";
            return Err(r.invalid(SECRET_KEY, why));
        }
        if has_store_for_peers {
            r.warn(
                "ssl.quorum.*: no effect; it needs sslQuorum, portUnification, or HTTPS on the admin port",
            );
        }
        return Ok(None);
    }
    let cause = if outbound_tls {
        "sslQuorum"
    } else {
        "portUnification"
    };
    let (key_store, trust_store) = peer_stores(r, secrets, cause)?;
    let key = "ssl.quorum.hostnameVerification";
    let server_host_verification = match (r.boolean(key)?, r.boolean("fips-mode")?) {
        (false, _) => ServerHostVerification::Unchecked,
        (true, true) if r.text(key).is_none() => ServerHostVerification::CheckedByDefault,
        (true, _) => ServerHostVerification::Checked,
    };
    Ok(Some(PeerTlsSettings {
        outbound_tls,
        accepts_plaintext: unification || !outbound_tls,
        server_host_verification,
        tls: TlsSettings {
            secure_client: None,
            port_unification: unification,
            key_store,
            revocations: revocations(r, "ssl.quorum", Some(&trust_store))?,
            trust_store: Some(trust_store),
            client_auth: client_auth(r, "ssl.quorum.clientAuth")?,
            client_host_verification: ClientHostVerification::read(r, "ssl.quorum")?,
            client_auth_setting: "ssl.quorum.clientAuth=need",
            protocols: TlsProtocols::read(r, "ssl.quorum")?,
            reload: r.boolean("sslQuorumReloadCertFiles")?,
            detection_timeout: ms(r.count(DETECTION_TIMEOUT_KEY)?),
            used_for_outbound: true,
        },
    }))
}

/// Returns the key store and the trust store for other servers, which the key `cause` requires.
fn peer_stores(
    r: &Reader,
    secrets: Option<PathBuf>,
    cause: &str,
) -> Result<(StoreFile, StoreFile), ConfigError> {
    if let Some(path) = secrets {
        let derived = StoreFile {
            setting_prefix: SECRET_KEY,
            path,
            kind: Some(StoreKind::Secrets),
            password: None,
        };
        return Ok((derived.clone(), derived));
    }
    let Some(key_store) = store(r, "ssl.quorum.keyStore")? else {
        let why = "the server's key is missing; add ssl.quorum.keyStore.location=<file.pem>, or quorate.secretFile=<file>";
        return Err(r.invalid(cause, why));
    };
    let Some(trust_store) = store(r, "ssl.quorum.trustStore")? else {
        let why =
            "no CA is trusted for the other servers; add ssl.quorum.trustStore.location=<file.pem>";
        return Err(r.invalid(cause, why));
    };
    Ok((key_store, trust_store))
}

/// Reads the TLS settings of the admin port, which reuses the `ssl.quorum.*` stores. Returns `None` if HTTPS is
/// disabled.
pub(super) fn read_admin(
    r: &Reader,
    https: AdminHttps,
) -> Result<Option<TlsSettings>, ConfigError> {
    const CERTIFICATE: &str = "admin.needClientAuth";
    let cause = if https.forced {
        "admin.forceHttps"
    } else if https.port_unification {
        "admin.portUnification"
    } else if https.client_certificate {
        let why = "clients cannot show a certificate over plain HTTP; add admin.forceHttps=true, or \
                   remove the line";
        return Err(r.invalid(CERTIFICATE, why));
    } else {
        return Ok(None);
    };
    let Some(key_store) = store(r, "ssl.quorum.keyStore")? else {
        let why =
            "the server's key for HTTPS is missing; add ssl.quorum.keyStore.location=<file.pem>";
        return Err(r.invalid(cause, why));
    };
    let trust_store = store(r, "ssl.quorum.trustStore")?;
    if https.client_certificate && trust_store.is_none() {
        let why = "clients must show a certificate, but no CA is trusted; add \
                   ssl.quorum.trustStore.location=<file.pem>";
        return Err(r.invalid(CERTIFICATE, why));
    }
    if https.client_certificate && !https.forced {
        r.warn(
            "admin.needClientAuth: requests over plain HTTP need no certificate; add admin.forceHttps=true to \
             refuse them",
        );
    }
    Ok(Some(TlsSettings {
        secure_client: None,
        port_unification: !https.forced,
        key_store,
        revocations: revocations(r, "ssl.quorum", trust_store.as_ref())?,
        trust_store: trust_store.filter(|_| https.client_certificate),
        client_auth: match https.client_certificate {
            true => ClientAuth::Need,
            false => ClientAuth::None,
        },
        client_host_verification: ClientHostVerification::Unchecked,
        client_auth_setting: "admin.needClientAuth=true",
        protocols: TlsProtocols::read(r, "ssl.quorum")?,
        reload: r.boolean("sslQuorumReloadCertFiles")?,
        detection_timeout: default_detection_timeout(),
        used_for_outbound: false,
    }))
}

/// Returns the file with the certificate revocation lists: `crl.location`, or else the trust store if it is a PEM file.
/// Returns `None` if revocation checking is disabled.
pub(super) fn revocations(
    r: &Reader,
    prefix: &str,
    trust_store: Option<&StoreFile>,
) -> Result<Option<PathBuf>, ConfigError> {
    let (switch, key) = (format!("{prefix}.crl"), format!("{prefix}.crl.location"));
    let location = r.text(&key).map(PathBuf::from);
    let pem = trust_store
        .filter(|store| store.kind != Some(StoreKind::Java) && !r.files.is_directory(&store.path));
    match (r.boolean_or(&switch, location.is_some())?, location) {
        (false, None) => Ok(None),
        (false, Some(_)) => Err(r.invalid(
            &key,
            format!("{switch}=false turns the lists off; remove one of the two lines"),
        )),
        (true, location) => {
            let why = format!(
                "lists are not downloaded from distribution points; add {key}=<file with the lists>"
            );
            let path = location.or_else(|| pem.map(|store| store.path.clone()));
            path.map(Some).ok_or_else(|| r.invalid(&switch, why))
        }
    }
}

fn client_auth(r: &Reader, key: &str) -> Result<ClientAuth, ConfigError> {
    match r.text_or_default(key).to_ascii_lowercase().as_str() {
        "need" => Ok(ClientAuth::Need),
        "want" => Ok(ClientAuth::Want),
        "none" => Ok(ClientAuth::None),
        _ => Err(r.invalid(key, "write need, want or none")),
    }
}

fn default_detection_timeout() -> Duration {
    ms(keys::integer(DETECTION_TIMEOUT_KEY).default.unsigned_abs())
}
