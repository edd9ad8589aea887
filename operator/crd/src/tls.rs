//! `spec.tls`: the TLS modes for client and server-to-server connections, and the source of the certificates.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// TLS for client connections and between servers. If a mode needs the ensemble's certificate, and neither `secretName`
/// nor `issuerRef` is set, the operator creates and renews a CA and the certificate in the Secrets `NAME-ca` and `NAME-tls`.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new(
        "(!has(self.secretName) && !has(self.issuerRef)) || \
         (has(self.client) && has(self.client.mode) && self.client.mode != 'Disabled') \
         || (has(self.peer) && has(self.peer.mode) && self.peer.mode != 'Disabled')"
    ).message(
        "tls.secretName and tls.issuerRef have no effect unless client.mode is Allow or Require, or peer.mode is \
         Require: set one of the modes, or remove secretName and issuerRef"
    ),
    validation = Rule::new("!has(self.secretName) || !has(self.issuerRef)").message(
        "tls cannot have both secretName and issuerRef: remove one of them"
    )
)]
pub struct Tls {
    /// TLS for client connections.
    #[serde(default)]
    pub client: ClientTls,

    /// TLS for connections between servers, which is on by default.
    #[serde(default, skip_serializing_if = "PeerTls::is_unset")]
    pub peer: PeerTls,

    /// Name of a Secret of type `kubernetes.io/tls` with your own server certificate. If `peer.mode` is `Require`, the
    /// Secret must contain `ca.crt`, and the certificate must be valid for `*.NAME-peers.NAMESPACE.svc.DOMAIN`, or for
    /// the names from `site.host` if that is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(
        validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')").message(
            "tls.secretName must be the name of a Secret: only a-z, 0-9, '-' and '.'"
        )
    )]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// The cert-manager issuer that signs the server certificate. The operator creates a Certificate named
    /// `NAME-tls-issued`, which cert-manager stores in a Secret of the same name and renews. If `peer.mode` is
    /// `Require`, the issuer must provide `ca.crt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
}

impl Tls {
    /// Returns the name of the Secret that holds the server certificate of the ensemble named `ensemble`.
    pub fn certificate_secret_name(&self, ensemble: &str) -> String {
        match (&self.secret_name, &self.issuer_ref) {
            (Some(name), _) => name.clone(),
            (None, Some(_)) => format!("{ensemble}-tls-issued"),
            (None, None) => format!("{ensemble}-tls"),
        }
    }
}

/// A reference to a cert-manager issuer.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Name of the issuer.
    #[x_kube(
        validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')").message(
            "tls.issuerRef.name must be the name of an issuer: only a-z, 0-9, '-' and '.'"
        )
    )]
    #[schemars(length(min = 1, max = 253))]
    pub name: String,

    /// Kind of the issuer: `Issuer` (in the ensemble's namespace), `ClusterIssuer`, or the kind of an external issuer.
    #[serde(default = "issuer_kind")]
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[A-Z][A-Za-z0-9]*$"))]
    pub kind: String,

    /// API group of the issuer.
    #[serde(default = "issuer_group")]
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub group: String,
}

fn issuer_kind() -> String {
    "Issuer".to_owned()
}

fn issuer_group() -> String {
    "cert-manager.io".to_owned()
}

/// TLS settings for client connections.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientTls {
    /// TLS mode for clients. `Disabled`: plaintext on port 2181. `Allow`: plaintext on port 2181 and TLS on port 2281.
    /// `Require`: only TLS on port 2281. A change triggers a rolling restart.
    #[serde(default)]
    pub mode: ClientTlsMode,
}

/// The TLS mode for client connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ClientTlsMode {
    /// Clients connect in plaintext only.
    #[default]
    Disabled,
    /// Clients connect in plaintext, or with TLS on a separate port.
    Allow,
    /// Clients connect with TLS only.
    Require,
}

/// TLS settings for connections between servers.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PeerTls {
    /// The mode; `None` for TLS with a CA that signs only servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<PeerTlsMode>,
}

impl PeerTls {
    fn is_unset(&self) -> bool {
        self.mode.is_none()
    }
}

/// TLS mode between servers. If unset, they use mutual TLS with a CA that signs only servers, once the ensemble has no
/// Apache or external members. `Require`: mutual TLS with the ensemble's certificate, which clients see too. `Disabled`:
/// plaintext, for example in a service mesh. A change restarts each server three times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PeerTlsMode {
    /// Servers connect to each other in plaintext.
    Disabled,
    /// Servers connect to each other with mutual TLS and the ensemble's certificate.
    Require,
}

/// The phases through which rolling restarts turn TLS between servers on or off. Servers in adjacent phases can connect
/// to each other.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum PeerTlsPhase {
    /// Servers neither use nor accept TLS.
    #[default]
    Disabled,
    /// Servers connect in plaintext, and accept both plaintext and TLS.
    Accept,
    /// Servers connect with TLS, and accept both plaintext and TLS.
    Prefer,
    /// Servers use and accept only TLS.
    Require,
}

impl From<PeerTlsMode> for PeerTlsPhase {
    fn from(mode: PeerTlsMode) -> Self {
        match mode {
            PeerTlsMode::Disabled => Self::Disabled,
            PeerTlsMode::Require => Self::Require,
        }
    }
}
