//! The ports and `zoo.cfg` settings of TLS for clients, and the volume with the ensemble's certificate.

use k8s_openapi::api::core::v1::Volume;
use quorate_crd::{ClientTlsMode, ListenerTls};

use super::volumes::secret_volume;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::migration::MigrationSpec;
use crate::ensemble::validate::tls::{CA_BUNDLE, CERTIFICATE, KEY};

/// Mount path of the TLS Secret. It is mounted as a directory because the kubelet does not update `subPath` mounts.
pub(super) const TLS_DIR: &str = "/tls";

/// Name of the pod volume with the TLS Secret.
pub(super) const TLS_VOLUME: &str = "tls";

/// Name of the TLS client port.
pub(in crate::ensemble) const SECURE_CLIENT: &str = "secure-client";

/// Returns the name and number of each enabled client port: plaintext, TLS, or both.
pub(in crate::ensemble) fn client_ports(ensemble: &ValidatedEnsemble) -> Vec<(&'static str, i32)> {
    let (plain, secure) = (("client", 2181), (SECURE_CLIENT, 2281));
    match ensemble.tls.client {
        ClientTlsMode::Disabled => vec![plain],
        ClientTlsMode::Allow => vec![plain, secure],
        ClientTlsMode::Require => vec![secure],
    }
}

/// Returns the client ports that a listener exposes: all enabled ports, or only the TLS port if it requires TLS.
pub(super) fn listener_ports(
    ensemble: &ValidatedEnsemble,
    wanted: ListenerTls,
) -> impl Iterator<Item = (&'static str, i32)> {
    let ports = client_ports(ensemble).into_iter();
    ports.filter(move |(name, _)| wanted == ListenerTls::Allow || *name == SECURE_CLIENT)
}

/// Returns the default TLS settings, which `spec.config` may override.
pub(super) fn defaults(ensemble: &ValidatedEnsemble) -> Vec<(&'static str, &'static str)> {
    let mut settings = Vec::new();
    if ensemble.tls.client != ClientTlsMode::Disabled {
        settings.push(("ssl.clientAuth", "none"));
    }
    // If the ensemble that is migrated from served plaintext and TLS on one port, its Service routes both kinds of
    // client to the same port, even after the migration.
    let old = ensemble.migration.as_ref();
    if ensemble.tls.client == ClientTlsMode::Allow
        && old.is_some_and(MigrationSpec::has_unified_port)
    {
        settings.push(("client.portUnification", "true"));
    }
    settings
}

/// Returns the TLS settings that the operator owns. Empty without TLS, so that ensembles without TLS are not restarted
/// for them.
pub(super) fn settings(ensemble: &ValidatedEnsemble) -> Vec<(&'static str, &'static str)> {
    let mut settings = Vec::new();
    if ensemble.tls.client != ClientTlsMode::Disabled {
        settings.extend([
            ("secureClientPort", "2281"),
            ("client.certReload", "true"),
            ("ssl.keyStore.location", TLS_DIR),
        ]);
    }
    if ensemble.requests_client_certs() {
        settings.push(("ssl.trustStore.location", TLS_DIR));
    }
    if ensemble.tls.client == ClientTlsMode::Require {
        settings.push(("quorate.plainClientPort", "false"));
    }
    settings
}

/// Builds the volume with the certificate, key and CA bundle; `None` if servers do not use them.
pub(super) fn volume(ensemble: &ValidatedEnsemble) -> Option<Volume> {
    let keys = mounted_keys(ensemble);
    let volume = || secret_volume(TLS_VOLUME, &ensemble.tls_secret_name(), Some(&keys));
    let is_used = ensemble.tls.client != ClientTlsMode::Disabled || ensemble.peers_use_tls_secret();
    is_used.then(volume)
}

/// Lists the Secret keys to mount; a user-provided Secret may hold others that servers must not see. `ca.crt` is listed
/// only if needed, because a pod does not start while a listed key is missing.
fn mounted_keys(ensemble: &ValidatedEnsemble) -> Vec<&'static str> {
    let authorities = ensemble.needs_ca_bundle().then_some(CA_BUNDLE);
    [CERTIFICATE, KEY].into_iter().chain(authorities).collect()
}
