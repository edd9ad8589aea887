//! What TLS is in the objects: ports, settings, and the directory with the certificate.

use k8s_openapi::api::core::v1::{KeyToPath, SecretVolumeSource, Volume};
use quorate_crd::{ClientTlsMode, ListenerTls, PeerTlsPhase};

use super::config_map::is_earlier;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::migration::MigrationSpec;
use crate::ensemble::validate::tls::{AUTHORITIES, CERTIFICATE, KEY};

/// Where the Secret is mounted: as a whole directory, for the kubelet brings no renewal to single files.
pub(super) const TLS_DIR: &str = "/tls";

/// Name of the volume with the Secret.
pub(super) const TLS_VOLUME: &str = "tls";

/// Name of the port for clients with TLS.
pub(in crate::ensemble) const SECURE_CLIENT: &str = "secure-client";

/// Where clients connect, as name and number: plain, with TLS, or both.
pub(in crate::ensemble) fn client_ports(ensemble: &ValidatedEnsemble) -> Vec<(&'static str, i32)> {
    let (plain, secure) = (("client", 2181), (SECURE_CLIENT, 2281));
    match ensemble.tls.client {
        ClientTlsMode::Disabled => vec![plain],
        ClientTlsMode::Allow => vec![plain, secure],
        ClientTlsMode::Require => vec![secure],
    }
}

/// The same for a listener.
pub(super) fn listener_ports(
    ensemble: &ValidatedEnsemble,
    wanted: ListenerTls,
) -> impl Iterator<Item = (&'static str, i32)> {
    let ports = client_ports(ensemble).into_iter();
    ports.filter(move |(name, _)| wanted == ListenerTls::Allow || *name == SECURE_CLIENT)
}

/// Settings that a user may override.
pub(super) fn defaults(ensemble: &ValidatedEnsemble) -> Vec<(&'static str, &'static str)> {
    let mut settings = Vec::new();
    if ensemble.tls.client != ClientTlsMode::Disabled {
        settings.push(("ssl.clientAuth", "none"));
    }
    // The old Service leads both kinds of clients to one port, also after the migration.
    let old = ensemble.migration.as_ref();
    if ensemble.tls.client == ClientTlsMode::Allow
        && old.is_some_and(MigrationSpec::has_unified_port)
    {
        settings.push(("client.portUnification", "true"));
    }
    settings
}

/// The settings of TLS; none without it, so that ensembles without it are not restarted for it.
pub(super) fn settings(ensemble: &ValidatedEnsemble) -> Vec<(&'static str, &'static str)> {
    let mut settings = Vec::new();
    if ensemble.tls.client != ClientTlsMode::Disabled {
        settings.extend([
            ("secureClientPort", "2281"),
            ("client.certReload", "true"),
            ("ssl.keyStore.location", TLS_DIR),
        ]);
    }
    if ensemble.asks_clients() {
        settings.push(("ssl.trustStore.location", TLS_DIR));
    }
    if ensemble.tls.client == ClientTlsMode::Require {
        settings.push(("quorate.plainClientPort", "false"));
    }
    let peers = match ensemble.tls.peer_phase {
        PeerTlsPhase::Disabled => None,
        PeerTlsPhase::Accept => Some(("false", "true")),
        PeerTlsPhase::Prefer => Some(("true", "true")),
        PeerTlsPhase::Require => Some(("true", "false")),
    };
    if let Some((dials_with_tls, accepts_both)) = peers {
        settings.extend([
            ("sslQuorum", dials_with_tls),
            ("portUnification", accepts_both),
            ("sslQuorumReloadCertFiles", "true"),
            ("ssl.quorum.keyStore.location", TLS_DIR),
            ("ssl.quorum.trustStore.location", TLS_DIR),
            ("ssl.quorum.clientAuth", "need"),
            // With fips-mode, whoever has a certificate of the authority would pass for any server.
            ("fips-mode", "false"),
            ("ssl.quorum.hostnameVerification", "true"),
            // A pod's address has no name before it is ready, so that nothing could be looked up.
            ("ssl.quorum.clientHostnameVerification", "false"),
        ]);
    }
    settings
}

/// The directory with certificate, key and authorities, where there is TLS, for a template with this config hash.
/// Earlier operators mounted the whole Secret.
pub(super) fn volume(ensemble: &ValidatedEnsemble, config_hash: &str) -> Option<Volume> {
    ensemble.tls.is_configured().then(|| Volume {
        name: TLS_VOLUME.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(ensemble.tls_secret_name()),
            // The group of the pod reads it, and nobody else.
            default_mode: Some(0o440),
            items: (!is_earlier(config_hash)).then(|| fields(ensemble)),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    })
}

/// The fields that servers read: a Secret that a person names may have others, which are none of their business.
/// A pod waits for each field that is listed, so that the authorities are where they are needed only.
fn fields(ensemble: &ValidatedEnsemble) -> Vec<KeyToPath> {
    let authorities = ensemble.needs_authorities().then_some(AUTHORITIES);
    let fields = [CERTIFICATE, KEY].into_iter().chain(authorities);
    fields
        .map(|field| KeyToPath {
            key: field.to_owned(),
            path: field.to_owned(),
            mode: None,
        })
        .collect()
}
