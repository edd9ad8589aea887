//! Renders `zoo.cfg` into a ConfigMap: the operator's and the user's settings, the servers' zones, and the versioned
//! member list.
//!
//! Servers share their file. Each derives its id from its pod name (`--pod-name`, `--id-base`), so the pod needs
//! no start script. A server uses the member list in this file only if it has none or an older one; each server stores
//! the committed membership on its volume.

mod file_settings;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use k8s_openapi::api::core::v1::ConfigMap;
use quorate_admin::ADMIN_PORT;
use quorate_crd::{PeerTlsPhase, normalize_key, setting};
use quorate_zoo_cfg::{keys, kubernetes};
use sha2::{Digest, Sha256};

pub use self::file_settings::FileSettings;
use super::volumes::{DATA_DIR, LOG_DIR};
use super::{Zones, auth, labels, peer_tls, properties, tls};
use crate::ensemble::membership::{CLIENT_PORT, Membership, with_client_address};
use crate::ensemble::validate::ValidatedEnsemble;

/// Name of the pod volume with the ConfigMap.
pub(in crate::ensemble) const CONF_VOLUME: &str = "conf";

/// The file name in the mounted directory, and the ConfigMap key under which people find the desired settings.
pub(super) const FILE_NAME: &str = "zoo.cfg";

/// The file on the data volume in which a server stores its latest known membership.
const MEMBERS_FILE: &str = "/data/members";

/// Number of leading SHA-256 bytes that form a settings revision (the hash of the runtime-reloadable settings).
const REVISION_BYTES: usize = 16;

/// Prefix of the keys `quorate.zone.<id>`, which give the zone of each server.
const ZONE_KEY_PREFIX: &str = "quorate.zone.";

/// The key that lists the enabled four-letter words.
const WORDS_KEY: &str = "4lw.commands.whitelist";

pub(super) fn config_map(
    ensemble: &ValidatedEnsemble,
    members: &Membership,
    zones: &Zones,
) -> ConfigMap {
    let text = FileSettings::of(ensemble).text() + &member_section(ensemble, members, zones);
    ConfigMap {
        metadata: labels::metadata(ensemble, ensemble.config_name()),
        data: Some(BTreeMap::from([(FILE_NAME.to_owned(), text)])),
        ..ConfigMap::default()
    }
}

/// Renders the `zoo.cfg` settings that take effect only on restart; their fingerprint goes into the pod template.
pub(super) fn restart_settings(ensemble: &ValidatedEnsemble) -> String {
    let settings = settings(ensemble).into_iter();
    lines(settings.filter(|(key, _)| !is_runtime(key)))
}

/// Returns a hash of the settings that servers reload at runtime.
///
/// The hash is public, and its input includes password digests. It cannot be used to guess passwords, because the
/// digest of the operator's random password is hashed too and acts as a secret salt.
pub(super) fn runtime_hash(ensemble: &ValidatedEnsemble) -> String {
    let settings = settings(ensemble).into_iter();
    let text = lines(settings.filter(|(key, _)| is_runtime(key)));
    hex::encode(Sha256::digest(text).split_at(REVISION_BYTES).0)
}

/// Returns the settings revision: the `runtime_hash`, followed by the phase and the signing CA of TLS between servers.
/// Servers report it, also to a site that cannot connect to them yet.
pub fn revision(ensemble: &ValidatedEnsemble) -> String {
    let hash = runtime_hash(ensemble);
    let (phase, ca) = (
        ensemble.tls.peer_phase,
        ensemble.tls.peer_trust.signer.shared_ca(),
    );
    match phase == PeerTlsPhase::Disabled {
        true => hash,
        false => format!("{hash}-{phase:?}-{ca}"),
    }
}

/// Returns the phase of TLS between servers and the id of the signing CA in a revision; `None` if it has no phase.
pub(in crate::ensemble) fn peer_tls_of_revision(revision: &str) -> Option<(PeerTlsPhase, &str)> {
    let (phase, ca) = revision.split_once('-')?.1.split_once('-')?;
    Some((serde_json::from_value(phase.into()).ok()?, ca))
}

fn is_runtime(key: &str) -> bool {
    keys::is_runtime(normalize_key(key))
}

/// Renders the end of every `zoo.cfg`: the seeds, zones, client port and members. A change of it restarts no pod.
pub(super) fn member_section(
    ensemble: &ValidatedEnsemble,
    members: &Membership,
    zones: &Zones,
) -> String {
    seed_list(ensemble) + &zone_list(ensemble, zones) + &server_list(ensemble, members)
}

fn lines(settings: impl Iterator<Item = (String, String)>) -> String {
    let mut text = String::new();
    for (key, value) in settings {
        push_line(&mut text, &properties::line(&key, &value));
    }
    text
}

/// Merges the default, the user's and the operator's `zoo.cfg` settings. Excludes `quorate.settings.revision` and the
/// zone and member lines.
fn settings(ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
    let mut settings: BTreeMap<&str, &str> = kubernetes::defaults().collect();
    settings.extend(tls::defaults(ensemble));
    // Drop defaults that the user sets with or without the `zookeeper.` prefix; otherwise the default could win.
    settings.retain(|key, _| setting(&ensemble.config, key).is_none());
    settings.extend(
        ensemble
            .config
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str())),
    );
    let admin_port = ADMIN_PORT.to_string();
    settings.extend(tls::settings(ensemble));
    settings.extend(peer_tls::settings(ensemble));
    settings.extend(auth::settings(ensemble));
    if ensemble.log_storage.is_some() {
        settings.insert("dataLogDir", LOG_DIR);
    }
    settings.extend([
        ("admin.serverPort", admin_port.as_str()),
        ("dataDir", DATA_DIR),
        // A server with an empty volume must not vote: the volume may have replaced one that held data.
        ("db.autocreate", "false"),
        // Retry binding the election port forever (0 means unlimited): a pod keeps its DNS name while its IP address
        // changes.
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
    let mut settings = settings.into_iter().map(owned).collect();
    // Write nothing while the extensions are off: an explicit `false` would restart every existing ensemble.
    if ensemble.keeper_extensions {
        enable_keeper_extensions(&mut settings);
    }
    settings
}

/// Turns on Keeper's extensions, and appends the four-letter words for ClickHouse to the default or the user's list.
fn enable_keeper_extensions(settings: &mut BTreeMap<String, String>) {
    settings.insert("quorate.keeperExtensions".to_owned(), "true".to_owned());
    for (key, words) in settings {
        if normalize_key(key) == WORDS_KEY && words.trim() != "*" {
            words.push_str(",ftfl,apiv,lgif,dirs");
        }
    }
}

/// Renders a site's seeds. Like the zones, they are left out of both settings hashes, so a change restarts no pod.
fn seed_list(ensemble: &ValidatedEnsemble) -> String {
    let site = ensemble.site.iter().filter(|site| !site.seeds.is_empty());
    lines(site.map(|site| ("quorate.site.seeds".to_owned(), site.seeds.join(","))))
}

/// Renders the zone of each server, for the admin page and `/keeper/availability_zone`. An entry in `spec.config` takes
/// precedence. These lines are left out of the settings hash that servers report, so the operator does not wait for
/// servers to load them.
fn zone_list(ensemble: &ValidatedEnsemble, zones: &Zones) -> String {
    let mut text = String::new();
    for (id, zone) in zones.iter() {
        let key = format!("{ZONE_KEY_PREFIX}{id}");
        if setting(&ensemble.config, &key).is_none() {
            push_line(&mut text, &properties::line(&key, zone));
        }
    }
    text
}

/// Whether `zoo.cfg` has member lines. A site without them learns the membership from its seeds. Listing only its own
/// servers would describe a second ensemble, so that needs the user's permission.
pub(in crate::ensemble) fn lists_members(
    ensemble: &ValidatedEnsemble,
    members: &Membership,
) -> bool {
    let Some(site) = &ensemble.site else {
        return true;
    };
    // The lines of members elsewhere can only be copied.
    let has_all_lines =
        !members.lines.is_empty() || ensemble.own_voter_count(members) == members.voters.len();
    let is_established = ensemble.recorded_membership.is_some() || site.may_found;
    !members.voters.is_empty() && has_all_lines && is_established
}

/// Renders the client port and the member lines; during a migration, the old and the new address of each voter instead.
fn server_list(ensemble: &ValidatedEnsemble, members: &Membership) -> String {
    let mut text = String::new();
    if ensemble.migrating().is_some() {
        let new = members
            .voters
            .iter()
            .map(|id| server_line(ensemble, *id, true));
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
    push_line(&mut text, &format!("clientPort={CLIENT_PORT}"));
    if !lists_members(ensemble, members) {
        return text;
    }
    push_line(
        &mut text,
        &format!("quorate.members.version={}", members.version),
    );
    // Copy the ensemble's member lines verbatim: two configs with the same version must be identical.
    for line in &members.lines {
        push_line(&mut text, line);
    }
    if members.lines.is_empty() {
        for id in &members.voters {
            push_line(&mut text, &server_line(ensemble, *id, false));
        }
    }
    text
}

/// Returns a voter's `server.N` line. `plan/member_lines.rs` decides whether it lists a client address.
pub fn server_line(ensemble: &ValidatedEnsemble, server_id: u8, lists_client: bool) -> String {
    let host = ensemble.host_of(&ensemble.pod_of(server_id));
    let line = format!("server.{server_id}={host}:2888:3888:participant");
    with_client_address(&line, lists_client)
}

fn push_line(text: &mut String, line: &str) {
    // Writing to a String cannot fail.
    let written = writeln!(text, "{line}");
    debug_assert!(written.is_ok());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{valid, valid_from_ensemble};
    use quorate_crd::ClientTlsMode;

    #[test]
    fn port_unification_is_on_only_for_an_old_tls_port_in_mode_allow() {
        for (port, mode, expected) in [
            (2282, ClientTlsMode::Allow, true),
            (2181, ClientTlsMode::Allow, false),
            (2282, ClientTlsMode::Disabled, false),
            (2282, ClientTlsMode::Require, false),
        ] {
            let mut ensemble = valid_from_ensemble(3);
            ensemble.migration.as_mut().unwrap().client_port = port;
            ensemble.tls.client = mode;
            let is_unified = FileSettings::of(&ensemble)
                .text()
                .contains("client.portUnification=true");
            assert_eq!(is_unified, expected, "{port} {mode:?}");
        }
    }

    #[test]
    fn operator_password_rotation_changes_the_revision_and_no_restart_setting() {
        let ensemble = valid(3);
        let mut rotated = ensemble.clone();
        rotated.operator_digest = "quorate-operator:another".to_owned();
        assert_eq!(restart_settings(&ensemble), restart_settings(&rotated));
        assert_ne!(revision(&ensemble), revision(&rotated));
    }
}
