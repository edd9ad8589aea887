//! Finds TLS mismatches that would make the old servers or their TLS clients fail to connect to a new server.

use quorate_crd::ClientTlsMode;

use crate::ensemble::certificates::{SecretState, covers};
use crate::ensemble::observe::{Observed, OldService};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::migration::MigrationSpec;

/// Lists the TLS problems that block the migration, each with its remedy.
pub(super) fn obstacles(
    ensemble: &ValidatedEnsemble,
    spec: &MigrationSpec,
    observed: &Observed,
) -> Vec<String> {
    if spec.has_unified_port() && ensemble.tls.client == ClientTlsMode::Disabled {
        return vec![format!(
            "the old servers accept clients with TLS on port {}, and the new ones do not; set tls.client.mode to Allow",
            spec.client_port
        )];
    }
    // A missing or unusable certificate is reported by the `CertificatesValid` condition instead.
    let Some(SecretState::Usable(leaf)) = observed.certificates.as_ref().map(|seen| &seen.leaf)
    else {
        return Vec::new();
    };
    let lacks = |host: &str| !covers(&leaf.certificate.names, host);
    let lacking = |name: String, who: &str| {
        format!(
            "the certificate in Secret {} lacks the name {name}, by which {who} reach the new servers; add it",
            ensemble.tls_secret_name()
        )
    };
    let peer_service = observed.old.peer_service(spec).unwrap_or_default();
    let domain = ensemble.service_host(peer_service);
    let mut obstacles = Vec::new();
    let mut ids = ensemble.initial_membership().voters.into_iter();
    if ensemble.tls.is_for_peers() && ids.any(|id| lacks(&format!("{}.{domain}", spec.pod_of(id))))
    {
        obstacles.push(lacking(format!("*.{domain}"), "the old servers"));
    }
    let services = observed.old.services.iter();
    let services = services.filter(|s| s.name != peer_service && routes_to_tls_port(s, spec));
    let hosts = services.map(|service| ensemble.service_host(&service.name));
    let hosts = hosts.filter(|host| lacks(host));
    obstacles.extend(hosts.map(|host| lacking(host, "clients")));
    obstacles
}

/// Whether the Service exposes a port that accepts TLS clients.
fn routes_to_tls_port(service: &OldService, spec: &MigrationSpec) -> bool {
    let mut ports = service.ports.iter().filter_map(|port| port.port);
    ports.any(|port| port == 2281 || (port == 2181 && spec.has_unified_port()))
}
