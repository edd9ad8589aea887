//! The settings of one `zoo.cfg`, without its seeds, zones and members.

use std::collections::BTreeMap;
use std::fmt;

use k8s_openapi::api::core::v1::ConfigMap;
use quorate_crd::PeerTlsPhase;
use quorate_zoo_cfg::{Refusal, UnknownKey};

use super::{ZONE_KEY_PREFIX, is_runtime, lines, revision, settings};
use crate::ensemble::build::{fingerprint, peer_tls, tls};
use crate::ensemble::validate::ValidatedEnsemble;

const HEADER: &str = "# Written by the Quorate operator; changes here are undone.\n";

const REVISION_KEY: &str = "quorate.settings.revision";

/// Prefixes of the keys that `member_section` writes, beside `clientPort`.
const MEMBER_PREFIXES: [&str; 5] = [
    "server.",
    "quorate.members.version",
    "quorate.migration.",
    "quorate.site.seeds",
    ZONE_KEY_PREFIX,
];

/// Settings by key, escaped as in the file.
#[derive(Clone, PartialEq, Eq)]
pub struct FileSettings(BTreeMap<String, String>);

/// Omits the values, which can be passwords.
impl fmt::Debug for FileSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl FileSettings {
    /// Returns the settings that the spec asks for.
    pub(in crate::ensemble) fn of(ensemble: &ValidatedEnsemble) -> Self {
        let mut settings = settings(ensemble);
        settings.insert(REVISION_KEY.to_owned(), revision(ensemble));
        Self::parse(&lines(settings.into_iter()))
    }

    /// Reads the settings of each file in the ensemble's ConfigMap.
    pub(in crate::ensemble) fn of_config_map(map: &ConfigMap) -> BTreeMap<String, Self> {
        let read = |(name, text): (&String, &String)| {
            let mut settings = Self::parse(text);
            settings.0.retain(|key, _| {
                key != "clientPort" && !MEMBER_PREFIXES.iter().any(|p| key.starts_with(p))
            });
            (name.clone(), settings)
        };
        map.data.iter().flatten().map(read).collect()
    }

    fn parse(text: &str) -> Self {
        let pairs = text.lines().filter_map(|line| line.split_once('='));
        Self(pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).collect())
    }

    /// Renders the start of the file.
    pub(in crate::ensemble) fn text(&self) -> String {
        HEADER.to_owned() + &self.lines(|_| true)
    }

    fn lines(&self, is_included: impl Fn(&str) -> bool) -> String {
        let pairs = self.0.iter().filter(|(key, _)| is_included(key));
        pairs
            .map(|(key, value)| format!("{key}={value}\n"))
            .collect()
    }

    /// Runs the server's parser, and returns the keys that it ignores.
    pub(in crate::ensemble) fn check(&self) -> Result<Vec<UnknownKey>, Refusal> {
        let mounted = [tls::TLS_DIR, peer_tls::KEY_DIR, peer_tls::CA_DIR];
        quorate_zoo_cfg::check_settings(&self.text(), &mounted)
    }

    pub(in crate::ensemble) fn peer_tls_phase(&self) -> PeerTlsPhase {
        peer_tls::phase_of(
            peer_tls::PHASE_KEYS.map(|key| self.0.get(key).map_or("", String::as_str)),
        )
    }

    pub(in crate::ensemble) fn ensemble_id(&self) -> Option<&str> {
        self.0.get("quorate.ensembleId").map(String::as_str)
    }

    /// Whether the restart-only settings are those of a pod with this config fingerprint.
    pub(in crate::ensemble) fn has_fingerprint(&self, expected: &str) -> bool {
        fingerprint::of_text(&self.lines(|key| !reloads(key))) == expected
    }

    /// Takes the reloadable settings and their revision from `other`.
    pub(in crate::ensemble) fn with_reloadable_of(&self, other: &Self) -> Self {
        self.with(other, reloads)
    }

    /// Takes the digest of the operator's password from `other`, unless it is made with another algorithm.
    pub(in crate::ensemble) fn with_credential_of(&self, other: &Self) -> Self {
        let algorithm = |file: &Self| file.lines(|key| key.ends_with(".digestAlg"));
        let fits = algorithm(self) == algorithm(other);
        self.with(other, |key| fits && key == "quorate.operatorDigest")
    }

    fn with(&self, other: &Self, is_taken: impl Fn(&str) -> bool) -> Self {
        let kept = self.0.iter().filter(|(key, _)| !is_taken(key));
        let all = kept.chain(other.0.iter().filter(|(key, _)| is_taken(key)));
        Self(all.map(|(k, v)| (k.clone(), v.clone())).collect())
    }
}

fn reloads(key: &str) -> bool {
    key == REVISION_KEY || is_runtime(key)
}
