//! TLS of an ensemble: who speaks it, and by whose certificates.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// TLS with clients and between servers. Without `secretName` and `issuerRef` the operator creates a CA and
/// certificates for the ensemble in the Secrets `NAME-ca` and `NAME-tls`, and renews them.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new(
        "(!has(self.secretName) && !has(self.issuerRef)) || \
         (has(self.client) && has(self.client.mode) && self.client.mode != 'Disabled') \
         || (has(self.peer) && has(self.peer.mode) && self.peer.mode != 'Disabled')"
    ).message(
        "tls.secretName and tls.issuerRef have no effect while client.mode and peer.mode are Disabled: set one \
         of the modes, or remove secretName and issuerRef"
    ),
    validation = Rule::new("!has(self.secretName) || !has(self.issuerRef)").message(
        "tls cannot have both secretName and issuerRef: remove one of them"
    )
)]
pub struct Tls {
    /// TLS with clients.
    #[serde(default)]
    pub client: ClientTls,

    /// TLS between the servers.
    #[serde(default)]
    pub peer: PeerTls,

    /// Name of a Secret of type kubernetes.io/tls with your own certificate for the servers. With peer.mode
    /// Require the Secret needs ca.crt, and the certificate the name *.NAME-peers.NAMESPACE.svc.DOMAIN.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(
        validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')").message(
            "tls.secretName must be the name of a Secret: only a-z, 0-9, '-' and '.'"
        )
    )]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// An issuer of cert-manager that signs the certificate of the servers. The operator creates a Certificate
    /// `NAME-tls-issued`, whose Secret has the same name, and cert-manager renews it. With peer.mode Require
    /// the issuer must provide ca.crt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
}

impl Tls {
    /// Name of the Secret with the certificate of the servers of an ensemble.
    pub fn secret_of(&self, ensemble: &str) -> String {
        match (&self.secret_name, &self.issuer_ref) {
            (Some(name), _) => name.clone(),
            (None, Some(_)) => format!("{ensemble}-tls-issued"),
            (None, None) => format!("{ensemble}-tls"),
        }
    }
}

/// An issuer of cert-manager.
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

    /// Kind of the issuer: Issuer (in this namespace), ClusterIssuer, or the kind of an external issuer.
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

/// TLS with clients.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientTls {
    /// Disabled: without TLS on port 2181. Allow: without TLS on 2181, and with TLS on 2281. Require: only with
    /// TLS on 2281. A change restarts the servers one at a time.
    #[serde(default)]
    pub mode: ClientTlsMode,
}

/// How clients may connect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ClientTlsMode {
    /// Without TLS.
    #[default]
    Disabled,
    /// Without TLS, and with TLS on a separate port.
    Allow,
    /// With TLS only.
    Require,
}

/// TLS between the servers.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PeerTls {
    /// Disabled, or Require: servers only accept each other with a certificate. Turning it on later restarts
    /// each server three times. It cannot be turned off.
    #[serde(default)]
    pub mode: PeerTlsMode,
}

/// How servers connect to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PeerTlsMode {
    /// Without TLS.
    #[default]
    Disabled,
    /// With TLS only.
    Require,
}

/// The phases in which TLS between servers is turned on. Servers in adjacent phases can connect to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PeerTlsPhase {
    /// Servers neither use nor accept TLS.
    #[default]
    Disabled,
    /// They connect without TLS, and accept both.
    Accept,
    /// They connect with TLS, and accept both.
    Prefer,
    /// They use and accept only TLS.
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
