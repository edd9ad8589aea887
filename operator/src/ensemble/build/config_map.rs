//! `zoo.cfg`: the operator's settings, then the user's, then the members with their version.
//!
//! All servers read the same file. Which of them it is, a server learns from its pod's name
//! (`--pod-name`, `--id-base`), so that no script has to run in the pod. The members stand here for
//! servers that know none or only older ones; what the ensemble agrees upon, each keeps on its
//! volume.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use k8s_openapi::api::core::v1::ConfigMap;
use quorate_admin::{ADMIN_PORT, RUNTIME_KEYS};
use quorate_crd::{PeerTlsPhase, bare, setting};
use sha2::{Digest, Sha256};

use super::{Zones, auth, labels, properties, tls};
use crate::ensemble::membership::Membership;
use crate::ensemble::validate::ValidatedEnsemble;

/// Name of the file in the ConfigMap and below the mount.
pub(super) const FILE_NAME: &str = "zoo.cfg";

/// Where a server keeps the members that it knows of, on its volume.
const MEMBERS_FILE: &str = "/data/members";

/// Keys that earlier operators had among the settings that need a restart.
const EARLIER_RESTART_KEYS: [&str; 2] = [
    "DigestAuthenticationProvider.superDigest",
    "quorate.operatorDigest",
];

/// Length of the revisions that those operators gave.
const EARLIER_REVISION_LEN: usize = 16;

/// Bytes of a hash that make a revision.
const REVISION_BYTES: usize = 16;

/// What the keys begin with that say where one server is.
const ZONE_OF: &str = "quorate.zone.";

/// Settings that a user may override; the numbers are Apache's own sample values.
pub(super) const DEFAULTS: [(&str, &str); 6] = [
    ("4lw.commands.whitelist", "ruok,srvr,stat,mntr,conf,isro"),
    ("autopurge.purgeInterval", "1"),
    ("autopurge.snapRetainCount", "3"),
    ("initLimit", "10"),
    ("syncLimit", "5"),
    ("tickTime", "2000"),
];

pub(super) fn config_map(
    ensemble: &ValidatedEnsemble,
    members: &Membership,
    zones: &Zones,
) -> ConfigMap {
    let text = text(ensemble) + &zone_list(ensemble, zones) + &server_list(ensemble, members);
    ConfigMap {
        metadata: labels::metadata(ensemble, ensemble.config_name()),
        data: Some(BTreeMap::from([(FILE_NAME.to_owned(), text)])),
        ..ConfigMap::default()
    }
}

/// Whether a config hash is that of an earlier operator, whose template stays as it is until something else changes it.
pub(super) fn is_earlier(config_hash: &str) -> bool {
    config_hash.len() == EARLIER_REVISION_LEN
}

/// Returns the part of `zoo.cfg` that only a restart brings to a server, for a template with this config hash. That
/// of an earlier operator has the digests in it, so that it stays as it is, and nobody is restarted because the
/// operator is a newer one; when a digest changes, it goes.
pub(super) fn restart_settings(ensemble: &ValidatedEnsemble, config_hash: &str) -> String {
    let is_earlier = is_earlier(config_hash);
    let stays = |key: &str| is_earlier && EARLIER_RESTART_KEYS.contains(&bare(key));
    let settings = settings(ensemble).into_iter();
    lines(settings.filter(|(key, _)| !is_runtime(key) || stays(key)))
}

/// Returns the name of the settings that servers take while they run. Everybody may see it, and digests are
/// among them: nobody can try passwords of people by it, for that of the operator, which is random, is hashed
/// with them.
pub fn revision(ensemble: &ValidatedEnsemble) -> String {
    let settings = settings(ensemble).into_iter();
    let mut text = lines(settings.filter(|(key, _)| is_runtime(key)));
    // A server that reports this revision has read the file of this phase: see `plan/peer_tls.rs`.
    if let phase @ (PeerTlsPhase::Accept | PeerTlsPhase::Prefer) = ensemble.tls.peer_phase {
        push_line(&mut text, &format!("{phase:?}"));
    }
    let hash = Sha256::digest(text);
    let bytes = hash.iter().take(REVISION_BYTES);
    bytes.map(|byte| format!("{byte:02x}")).collect()
}

fn is_runtime(key: &str) -> bool {
    let key = bare(key);
    RUNTIME_KEYS.contains(&key) || key.starts_with(ZONE_OF)
}

/// All settings, as they are written.
fn text(ensemble: &ValidatedEnsemble) -> String {
    let mut settings = settings(ensemble);
    settings.insert("quorate.settings.revision".to_owned(), revision(ensemble));
    let head = "# Written by the Quorate operator; changes here are undone.\n";
    head.to_owned() + &lines(settings.into_iter())
}

fn lines(settings: impl Iterator<Item = (String, String)>) -> String {
    let mut text = String::new();
    for (key, value) in settings {
        push_line(&mut text, &properties::line(&key, &value));
    }
    text
}

/// Everything but the revision and the members.
fn settings(ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
    let mut settings: BTreeMap<&str, &str> = DEFAULTS.into();
    settings.extend(tls::defaults(ensemble));
    // In whichever spelling the user has the key: of two lines, servers would take this one.
    settings.retain(|key, _| setting(&ensemble.config, key).is_none());
    settings.extend(
        ensemble
            .config
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str())),
    );
    let admin_port = ADMIN_PORT.to_string();
    settings.extend(tls::settings(ensemble));
    settings.extend(auth::settings(&ensemble.auth));
    if ensemble.log_storage.is_some() {
        settings.insert("dataLogDir", super::statefulset::LOG_DIR);
    }
    settings.extend([
        ("admin.serverPort", admin_port.as_str()),
        ("dataDir", super::statefulset::DATA_DIR),
        // An empty volume has no vote: it may have been another one.
        ("db.autocreate", "false"),
        // Kubernetes keeps a pod's name while its address changes: retry the port for ever.
        ("electionPortBindRetry", "0"),
        // The pod's own DNS name may not resolve yet when the server starts to listen.
        ("quorumListenOnAllIPs", "true"),
        ("quorate.ensembleId", ensemble.ensemble_id.as_str()),
        ("quorate.members.file", MEMBERS_FILE),
        ("quorate.operatorDigest", ensemble.operator_digest.as_str()),
        ("reconfigEnabled", "true"),
        ("standaloneEnabled", "false"),
    ]);
    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    settings.into_iter().map(owned).collect()
}

/// Returns where the servers are, for their page. That is no setting: it has no part in the revision, and
/// nothing waits until servers know it. What the user says of a server counts.
fn zone_list(ensemble: &ValidatedEnsemble, zones: &Zones) -> String {
    let mut text = String::new();
    for (id, zone) in zones.iter() {
        let key = format!("{ZONE_OF}{id}");
        if setting(&ensemble.config, &key).is_none() {
            push_line(&mut text, &properties::line(&key, zone));
        }
    }
    text
}

/// Returns the members as `zoo.cfg` has them.
fn server_list(ensemble: &ValidatedEnsemble, members: &Membership) -> String {
    let mut text = String::new();
    if ensemble.migrating().is_some() {
        let new = members.voters.iter().map(|id| server_line(ensemble, *id));
        for (old, new) in members.lines.iter().zip(new) {
            push_line(
                &mut text,
                &old.replacen("server.", "quorate.migration.from.", 1),
            );
            push_line(
                &mut text,
                &new.replacen("server.", "quorate.migration.to.", 1),
            );
        }
        return text;
    }
    push_line(
        &mut text,
        &format!("quorate.members.version={}", members.version),
    );
    // Word for word as the ensemble has them: two configs of one version must not differ.
    for line in &members.lines {
        push_line(&mut text, line);
    }
    if members.lines.is_empty() {
        for id in &members.voters {
            push_line(&mut text, &server_line(ensemble, *id));
        }
    }
    text
}

/// Returns the line of one voter, as it stands in configs. It names the plain port also where only TLS is
/// served, so that another mode of TLS is no change of the members: whether the port is open is a setting.
pub fn server_line(ensemble: &ValidatedEnsemble, server_id: u8) -> String {
    let host = ensemble.host_of(&ensemble.pod_of(server_id));
    format!("server.{server_id}={host}:2888:3888:participant;0.0.0.0:2181")
}

fn push_line(text: &mut String, line: &str) {
    // Writing to a String cannot fail.
    let written = writeln!(text, "{line}");
    debug_assert!(written.is_ok());
}

#[cfg(test)]
mod tests {
    use super::super::fingerprint;
    use super::*;
    use crate::fixtures::{valid, valid_from_ensemble};
    use quorate_crd::ClientTlsMode;

    /// The page is what people and both programs go by: the server's tests hold it to the same list.
    #[test]
    fn runtime_keys_are_those_of_the_page() {
        let page = include_str!("../../../../docs/configuration.md");
        let (_, section) = page
            .split_once("\n## Settings that need no restart\n")
            .unwrap();
        let (section, _) = section.split_once("\n## ").unwrap();
        let rows = section.lines().filter(|line| line.starts_with("| `"));
        let cells = rows.filter_map(|row| row.split('|').nth(1));
        let mut keys: Vec<&str> = cells
            .flat_map(|cell| cell.split(','))
            .map(|key| key.trim().trim_matches('`'))
            .collect();
        keys.sort_unstable();
        assert_eq!(keys, RUNTIME_KEYS);
    }

    #[test]
    fn the_client_port_accepts_tls_where_the_old_one_did() {
        for (port, mode, expected) in [
            (2282, ClientTlsMode::Allow, true),
            (2181, ClientTlsMode::Allow, false),
            (2282, ClientTlsMode::Disabled, false),
            (2282, ClientTlsMode::Require, false),
        ] {
            let mut ensemble = valid_from_ensemble(3);
            ensemble.migration.as_mut().unwrap().client_port = port;
            ensemble.tls.client = mode;
            let is_unified = text(&ensemble).contains("client.portUnification=true");
            assert_eq!(is_unified, expected, "{port} {mode:?}");
        }
    }

    /// The config hash and the fingerprint are those that earlier operators gave this ensemble.
    #[test]
    fn templates_of_earlier_operators_stay_until_a_digest_changes() {
        let ensemble = valid(3);
        let mut rotated = ensemble.clone();
        rotated.operator_digest = "quorate-operator:another".to_owned();
        let restart = |ensemble: &ValidatedEnsemble, config_hash: &str| {
            fingerprint::of_text(&restart_settings(ensemble, config_hash))
        };
        let earlier = "a8d8ac3cbdeafcf4";
        assert_eq!(restart(&ensemble, earlier), "b3632ba8dd8cb03b");
        assert_ne!(restart(&rotated, earlier), "b3632ba8dd8cb03b");
        let config_hash = revision(&ensemble);
        assert_eq!(
            restart(&ensemble, &config_hash),
            restart(&rotated, &config_hash)
        );
        assert_ne!(config_hash, revision(&rotated));
    }
}
