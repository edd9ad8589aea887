//! TLS of the client port, between servers and of the admin port: who speaks it, with which keys, and what
//! the other side must show.
//!
//! Source: `X509Util`, `ClientX509Util`, `QuorumX509Util` of Apache ZooKeeper 3.9.

mod offered;
mod store;

use std::path::PathBuf;
use std::time::Duration;

use super::error::ConfigError;
use super::listeners::address;
use super::monitoring::AdminHttps;
use super::reader::Reader;
use super::settings::{BindAddress, bind, ms};

use store::store;

pub use offered::{Offered, TlsVersion};
pub(crate) use store::of_bouncy_castle;
pub use store::{StoreFile, StoreKind, StorePassword};

/// What a client must show (`ssl.clientAuth`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    /// Nothing; it is not asked.
    None,
    /// A good certificate or none.
    Want,
    /// A good certificate.
    Need,
}

/// Whether the name that was dialed must be in the certificate of who answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerNames {
    /// It must.
    Checked,
    /// It must, and no setting says so: see `net/tls/peers.rs` for the exception.
    CheckedByDefault,
    /// An authority's signature is enough.
    Unchecked,
}

/// Whether the host that somebody connects from must be in the certificate that he shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientHosts {
    /// Whoever has the certificate may come from anywhere.
    Unchecked,
    /// Its address must be.
    ByAddress,
    /// Its address or a name of that.
    ByName,
}

impl ClientHosts {
    /// Reads it by the beginning of its keys; `by_default` is what Apache does in this family.
    fn read(r: &Reader, family: &str, by_default: bool) -> Result<Self, ConfigError> {
        let flag = |tail: &str, default| r.flag(&format!("{family}.{tail}"), default);
        let names = flag("hostnameVerification", true)?;
        let hosts = flag("clientHostnameVerification", by_default)?;
        Ok(match flag("allowReverseDnsLookup", by_default)? {
            _ if !names || !hosts => Self::Unchecked,
            true => Self::ByName,
            false => Self::ByAddress,
        })
    }
}

/// TLS between servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerTlsSettings {
    /// `sslQuorum`: dial with TLS.
    pub dials: bool,
    /// `portUnification`, or no `sslQuorum`: plain connections are taken too.
    pub takes_plain: bool,
    /// `ssl.quorum.hostnameVerification`.
    pub server_names: ServerNames,
    /// `ssl.quorum.*`.
    pub keys: TlsSettings,
}

/// The listeners and keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsSettings {
    /// `secureClientPort`, `secureClientPortAddress`; `None`: no such listener.
    pub secure_client: Option<BindAddress>,
    /// `client.portUnification`: `clientPort` takes TLS and plain.
    pub port_unification: bool,
    /// `ssl.keyStore.*`: certificate chain and key of the server.
    pub key_store: StoreFile,
    /// `ssl.trustStore.*`: authorities that sign clients; `None`: no client can show anything.
    pub trust_store: Option<StoreFile>,
    /// `ssl.clientAuth`.
    pub client_auth: ClientAuth,
    /// `ssl.clientHostnameVerification`, `ssl.allowReverseDnsLookup`.
    pub client_hosts: ClientHosts,
    /// The setting that asks clients for a certificate, for the log.
    pub asked_by: &'static str,
    /// Versions and cipher suites.
    pub offered: Offered,
    /// `client.certReload`, on unless it says otherwise: the files are watched.
    pub reload: bool,
    /// `ssl.handshakeDetectionTimeoutMillis`.
    pub detection_timeout: Duration,
    /// Whether this server also dials with these keys.
    pub dials: bool,
    /// The file with the revocation lists; `None` without `ssl.crl`.
    pub revocations: Option<PathBuf>,
}

/// Reads all of it; `None` when no port speaks TLS.
pub(super) fn read(r: &Reader) -> Result<Option<TlsSettings>, ConfigError> {
    let port = r.port("secureClientPort")?;
    let host = address(r, "secureClientPortAddress");
    if host.is_some() && port.is_none() {
        let why = "secureClientPort is missing; add secureClientPort=2281";
        return Err(r.bad("secureClientPortAddress", why));
    }
    let port_unification = r.flag("client.portUnification", false)?;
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
        return Err(r.bad(cause, why));
    };
    let trust_store = store(r, "ssl.trustStore")?;
    if trust_store.is_none() && client_auth == ClientAuth::Need {
        let why = "clients must show a certificate, but no CA is trusted; add \
                   ssl.trustStore.location=<file.pem>, or ssl.clientAuth=none";
        return Err(r.bad("ssl.clientAuth", why));
    }
    Ok(Some(TlsSettings {
        secure_client,
        port_unification,
        key_store,
        revocations: revocations(r, "ssl", trust_store.as_ref())?,
        trust_store,
        client_auth,
        client_hosts: ClientHosts::read(r, "ssl", false)?,
        asked_by: "ssl.clientAuth=need",
        offered: Offered::read(r, "ssl")?,
        reload: r.flag("client.certReload", true)?,
        detection_timeout: detection_timeout(r, "ssl")?,
        dials: false,
    }))
}

/// Reads what servers speak among themselves; `None`: nothing but plain.
pub(super) fn read_peers(r: &Reader) -> Result<Option<PeerTlsSettings>, ConfigError> {
    let dials = r.flag("sslQuorum", false)?;
    let unification = r.flag("portUnification", false)?;
    if !dials && !unification {
        let admin = r.flag("admin.portUnification", false)? || r.flag("admin.forceHttps", false)?;
        if !admin && !r.with_prefix("ssl.quorum.keyStore.").is_empty() {
            r.warn(
                "ssl.quorum.*: no effect; it needs sslQuorum, portUnification, or HTTPS on the admin port",
            );
        }
        return Ok(None);
    }
    let cause = if dials {
        "sslQuorum"
    } else {
        "portUnification"
    };
    let Some(key_store) = store(r, "ssl.quorum.keyStore")? else {
        let why = "the server's key is missing; add ssl.quorum.keyStore.location=<file.pem>";
        return Err(r.bad(cause, why));
    };
    let Some(trust_store) = store(r, "ssl.quorum.trustStore")? else {
        let why =
            "no CA is trusted for the other servers; add ssl.quorum.trustStore.location=<file.pem>";
        return Err(r.bad(cause, why));
    };
    let key = "ssl.quorum.hostnameVerification";
    let server_names = match (r.flag(key, true)?, r.flag("fips-mode", true)?) {
        (false, _) => ServerNames::Unchecked,
        (true, true) if r.text(key).is_none() => ServerNames::CheckedByDefault,
        (true, _) => ServerNames::Checked,
    };
    Ok(Some(PeerTlsSettings {
        dials,
        takes_plain: unification || !dials,
        server_names,
        keys: TlsSettings {
            secure_client: None,
            port_unification: unification,
            key_store,
            revocations: revocations(r, "ssl.quorum", Some(&trust_store))?,
            trust_store: Some(trust_store),
            client_auth: client_auth(r, "ssl.quorum.clientAuth")?,
            client_hosts: ClientHosts::read(r, "ssl.quorum", true)?,
            asked_by: "ssl.quorum.clientAuth=need",
            offered: Offered::read(r, "ssl.quorum")?,
            reload: r.flag("sslQuorumReloadCertFiles", true)?,
            detection_timeout: detection_timeout(r, "ssl.quorum")?,
            dials: true,
        },
    }))
}

/// Reads the keys of the admin port, which are those for other servers; `None`: it speaks no HTTPS.
pub(super) fn read_admin(
    r: &Reader,
    https: AdminHttps,
) -> Result<Option<TlsSettings>, ConfigError> {
    const CERTIFICATE: &str = "admin.needClientAuth";
    let cause = match https {
        AdminHttps { forced: true, .. } => "admin.forceHttps",
        AdminHttps {
            beside_http: true, ..
        } => "admin.portUnification",
        AdminHttps {
            client_certificate: true,
            ..
        } => {
            let why = "clients cannot show a certificate over plain HTTP; add admin.forceHttps=true, or \
                       remove the line";
            return Err(r.bad(CERTIFICATE, why));
        }
        AdminHttps { .. } => return Ok(None),
    };
    let Some(key_store) = store(r, "ssl.quorum.keyStore")? else {
        let why =
            "the server's key for HTTPS is missing; add ssl.quorum.keyStore.location=<file.pem>";
        return Err(r.bad(cause, why));
    };
    let trust_store = store(r, "ssl.quorum.trustStore")?;
    if https.client_certificate && trust_store.is_none() {
        let why = "clients must show a certificate, but no CA is trusted; add \
                   ssl.quorum.trustStore.location=<file.pem>";
        return Err(r.bad(CERTIFICATE, why));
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
        client_hosts: ClientHosts::Unchecked,
        asked_by: "admin.needClientAuth=true",
        offered: Offered::read(r, "ssl.quorum")?,
        reload: r.flag("sslQuorumReloadCertFiles", true)?,
        detection_timeout: detection_timeout(r, "ssl.quorum")?,
        dials: false,
    }))
}

/// The file with the revocation lists: `crl.location`, or else a trust store in PEM.
fn revocations(
    r: &Reader,
    family: &str,
    trust_store: Option<&StoreFile>,
) -> Result<Option<PathBuf>, ConfigError> {
    let (switch, key) = (format!("{family}.crl"), format!("{family}.crl.location"));
    let location = r.text(&key).map(PathBuf::from);
    let pem =
        trust_store.filter(|store| store.kind != Some(StoreKind::Java) && !store.path.is_dir());
    match (r.flag(&switch, location.is_some())?, location) {
        (false, None) => Ok(None),
        (false, Some(_)) => Err(r.bad(
            &key,
            format!("{switch}=false turns the lists off; remove one of the two lines"),
        )),
        (true, location) => {
            let why = format!(
                "lists are not downloaded from distribution points; add {key}=<file with the lists>"
            );
            let path = location.or_else(|| pem.map(|store| store.path.clone()));
            path.map(Some).ok_or_else(|| r.bad(&switch, why))
        }
    }
}

fn client_auth(r: &Reader, key: &str) -> Result<ClientAuth, ConfigError> {
    match r.text(key).map(str::to_ascii_lowercase).as_deref() {
        None | Some("need") => Ok(ClientAuth::Need),
        Some("want") => Ok(ClientAuth::Want),
        Some("none") => Ok(ClientAuth::None),
        Some(_) => Err(r.bad(key, "write need, want or none")),
    }
}

fn detection_timeout(r: &Reader, family: &str) -> Result<Duration, ConfigError> {
    let key = format!("{family}.handshakeDetectionTimeoutMillis");
    Ok(ms(r.count(&key, 5000, 1, "5000")?))
}
