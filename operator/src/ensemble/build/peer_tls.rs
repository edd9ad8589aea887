//! The settings and volumes for TLS between servers, and how to read them back from a pod.
//!
//! The volumes name the keys of `NAME-peer-keys` by the ids of their CAs. A pod cannot start before the kubelet has
//! these keys, so its spec proves which certificate it presents and which CAs it trusts.

use k8s_openapi::api::core::v1::{PodSpec, SecretVolumeSource, Volume, VolumeMount};
use quorate_crd::PeerTlsPhase;

use super::tls::{TLS_DIR, TLS_VOLUME};
use super::volumes::{mount, renaming_secret_volume, secret_volume};
use crate::ensemble::validate::peer_trust::{PeerTrust, Signer};
use crate::ensemble::validate::tls::{CA_BUNDLE, CERTIFICATE, KEY};
use crate::ensemble::validate::{PEER_KEYS_SUFFIX, ValidatedEnsemble};

const KEY_VOLUME: &str = "quorate-peer-key";
const CA_VOLUME: &str = "quorate-peer-ca";

/// Mount path of the certificate that a server presents to other servers, and of its key.
pub(super) const KEY_DIR: &str = "/quorate-auth/peer-key";

/// Mount path of the CAs that a server trusts in other servers.
pub(super) const CA_DIR: &str = "/quorate-auth/peer-ca";

/// The settings that make up a phase: whether a server dials with TLS, and whether it accepts plaintext too.
pub(super) const PHASE_KEYS: [&str; 2] = ["sslQuorum", "portUnification"];

const PHASES: [(PeerTlsPhase, [&str; 2]); 3] = [
    (PeerTlsPhase::Accept, ["false", "true"]),
    (PeerTlsPhase::Prefer, ["true", "true"]),
    (PeerTlsPhase::Require, ["true", "false"]),
];

const BUNDLE_SUFFIX: &str = ".bundle";

/// Returns the phase in which the `PHASE_KEYS` have these `values`.
pub(super) fn phase_of(values: [&str; 2]) -> PeerTlsPhase {
    let found = PHASES.into_iter().find(|(_, own)| *own == values);
    found.map_or(PeerTlsPhase::Disabled, |(phase, _)| phase)
}

/// Returns the key of `NAME-peer-keys` with the `file` that belongs to the CA `id`.
pub(in crate::ensemble) fn file_key(id: &str, file: &str) -> String {
    format!("{id}.{file}")
}

/// Returns the key of `NAME-peer-keys` with the certificates of all CAs that `trust` has.
pub(in crate::ensemble) fn bundle_key(trust: &PeerTrust) -> String {
    Vec::from_iter(trust.trusted.iter().cloned()).join("_") + BUNDLE_SUFFIX
}

pub(super) fn settings(ensemble: &ValidatedEnsemble) -> Vec<(&'static str, &'static str)> {
    let (tls, mut settings) = (&ensemble.tls, Vec::new());
    // Observers and the backup server are not members, and only a certificate proves that they belong to the ensemble.
    let is_unchanged = tls.awaits_rollout && tls.peer_phase == PeerTlsPhase::Disabled;
    if tls.peer_phase != PeerTlsPhase::Require && !is_unchanged {
        settings.push(("quorate.admitUnlistedServers", "true"));
    }
    let Some((_, values)) = PHASES.iter().find(|(phase, _)| *phase == tls.peer_phase) else {
        return settings;
    };
    let (key_store, trust_store) = match ensemble.peers_use_tls_secret() {
        true => (TLS_DIR, TLS_DIR),
        false => (KEY_DIR, CA_DIR),
    };
    settings.extend(PHASE_KEYS.into_iter().zip(*values));
    settings.extend([
        ("sslQuorumReloadCertFiles", "true"),
        ("ssl.quorum.keyStore.location", key_store),
        ("ssl.quorum.trustStore.location", trust_store),
        ("ssl.quorum.clientAuth", "need"),
        // Verify host names strictly, or any certificate from the CA could impersonate any server. By default, servers
        // may skip this check for X.509 v1 certificates; `fips-mode=false` and an explicit `hostnameVerification` each
        // prevent that.
        ("fips-mode", "false"),
        ("ssl.quorum.hostnameVerification", "true"),
        // A pod's IP has no reverse DNS entry before the pod is ready, so a connecting peer's name cannot be verified.
        ("ssl.quorum.clientHostnameVerification", "false"),
    ]);
    settings
}

pub(super) fn volumes(ensemble: &ValidatedEnsemble) -> Vec<Volume> {
    if !ensemble.peers_use_key_secret() {
        return Vec::new();
    }
    let (trust, keys) = (&ensemble.tls.peer_trust, ensemble.peer_keys_name());
    let key = match &trust.signer {
        Signer::Derived(id) => {
            let files = [CERTIFICATE, KEY].map(|file| (file_key(id, file), file));
            renaming_secret_volume(KEY_VOLUME, &keys, Some(files.into()))
        }
        Signer::Provided(secret) => secret_volume(KEY_VOLUME, secret, Some(&[CERTIFICATE, KEY])),
    };
    let bundle = vec![(bundle_key(trust), CA_BUNDLE)];
    vec![key, renaming_secret_volume(CA_VOLUME, &keys, Some(bundle))]
}

pub(super) fn mounts(ensemble: &ValidatedEnsemble) -> impl Iterator<Item = VolumeMount> {
    let mounts = [(KEY_VOLUME, KEY_DIR), (CA_VOLUME, CA_DIR)].into_iter();
    let mounts = mounts.filter(|_| ensemble.peers_use_key_secret());
    mounts.map(|(volume, path)| mount(volume, path, Some(true)))
}

/// Returns the certificate and the CAs that `pod` uses if its phase is not `Disabled`.
pub(in crate::ensemble) fn mounted_trust(pod: &PodSpec) -> Option<PeerTrust> {
    let source = |name: &str| {
        let mut volumes = pod.volumes.iter().flatten();
        volumes.find(|volume| volume.name == name)?.secret.as_ref()
    };
    let first_key = |source: &SecretVolumeSource| Some(source.items.as_ref()?.first()?.key.clone());
    // A volume of the user's template can have the same name, but not this Secret.
    let is_ours = |source: &&SecretVolumeSource| {
        (source.secret_name.as_ref()).is_some_and(|name| name.ends_with(PEER_KEYS_SUFFIX))
    };
    let Some(cas) = source(CA_VOLUME).filter(is_ours) else {
        return Some(Signer::Provided(source(TLS_VOLUME)?.secret_name.clone()?).into());
    };
    let key = source(KEY_VOLUME)?;
    let signer = match key.secret_name == cas.secret_name {
        true => Signer::Derived(first_key(key)?.split_once('.')?.0.to_owned()),
        false => Signer::Provided(key.secret_name.clone()?),
    };
    let bundle = first_key(cas)?;
    let ids = bundle.strip_suffix(BUNDLE_SUFFIX)?.split('_');
    let trusted = ids.map(str::to_owned).collect();
    Some(PeerTrust { signer, trusted })
}
