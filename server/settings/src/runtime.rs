//! Settings that can be reloaded while the server runs. Credential files are always reloaded, and `zoo.cfg` only if it sets
//! `quorate.settings.revision`. Changes to all other keys take effect at the next start.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_tracing_setup::Levels;
use quorate_zoo_cfg::parser::{ConfigError, JvmFlags, Reader, Zones, monitoring, ms, to_usize};
use zk_core::Credentials;

use super::auth::{self, PeerAuthSettings};
use super::kerberos::ClientKerberos;
use super::login_files::LoginFiles;
use super::site::{self, Seed};

/// The key whose value labels the current revision of the settings in `zoo.cfg`.
const REVISION: &str = "quorate.settings.revision";

/// Maximum length of the revision label in bytes.
const REVISION_LEN_MAX: usize = 64;

/// Prefixes of the membership keys. Reloads ignore these keys, because the membership changes through reconfiguration.
const MEMBERSHIP_KEY_PREFIXES: [&str; 5] = [
    "server.",
    "group.",
    "weight.",
    "quorate.members.version",
    "quorate.migration.",
];

/// The settings that may change while the server runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuntimeSettings {
    /// `quorate.settings.revision`. If `None`, `zoo.cfg` is read only at startup.
    pub revision: Option<String>,
    /// `clientPort`, on which the next process listens. A change does not move the running listener.
    pub client_port: Option<u16>,
    /// `maxClientCnxns`: the maximum number of connections per client IP address and listener. `None` means unlimited.
    pub connections_per_ip_max: Option<usize>,
    /// `maxCnxns`: the maximum number of connections per listener. `None` means unlimited.
    pub connections_max: Option<usize>,
    /// `nio.sessionlessCnxnTimeout`: the time within which a new connection must request a session.
    pub sessionless_timeout: Duration,
    /// `clientTcpKeepAlive`: whether to enable TCP keepalive on new client connections.
    pub tcp_keep_alive: bool,
    /// The four-letter words enabled by `4lw.commands.whitelist`. `*` enables all of them.
    pub four_letter_words: BTreeSet<String>,
    /// `fsync.warningthresholdms`: an fsync that takes longer than this logs a warning.
    pub fsync_warning: Duration,
    /// `quorate.log.level`. If `None`, the log levels from process startup apply.
    pub log_levels: Option<Levels>,
    /// The availability zones of the servers, from `quorate.zone` and `quorate.zone.N`.
    pub zones: Zones,
    /// `quorate.site.seeds`: the servers from which a site learns the membership.
    pub site_seeds: Vec<Seed>,
    /// The superuser digests and the SASL users with which clients can authenticate.
    pub credentials: Credentials,
    /// The Kerberos settings for clients, from the JAAS file. `None` if clients cannot use Kerberos.
    pub kerberos: Option<Arc<ClientKerberos>>,
    /// SASL authentication between servers, with credentials from the JAAS file. `None` if it is disabled.
    pub peer_auth: Option<PeerAuthSettings>,
}

impl RuntimeSettings {
    pub(super) fn read(
        r: &Reader,
        logins: &LoginFiles,
        read_only_mode: bool,
        keeper_extensions: bool,
        credentials: Credentials,
        peer_auth: Option<PeerAuthSettings>,
    ) -> Result<Self, ConfigError> {
        let limit =
            |key| -> Result<Option<usize>, ConfigError> { Ok(r.count_or_off(key)?.map(to_usize)) };
        Ok(Self {
            revision: revision(r)?,
            client_port: r.port("clientPort")?,
            connections_per_ip_max: limit("maxClientCnxns")?,
            connections_max: limit("maxCnxns")?,
            sessionless_timeout: ms(r.count("nio.sessionlessCnxnTimeout")?),
            tcp_keep_alive: r.boolean("clientTcpKeepAlive")?,
            four_letter_words: monitoring::whitelist(r, read_only_mode, keeper_extensions),
            fsync_warning: ms(r.count("fsync.warningthresholdms")?),
            log_levels: monitoring::log_levels(r)?,
            zones: Zones::read(r)?,
            site_seeds: site::seeds(r)?,
            credentials,
            kerberos: auth::read_kerberos(r, logins)?,
            peer_auth,
        })
    }

    /// Returns these settings with the credentials of `logins`. `text` is the `zoo.cfg` that they were read from.
    ///
    /// # Errors
    /// Fails if a credential file is invalid, or lacks a section that the settings need.
    pub fn with_logins(
        &self,
        path: &Path,
        flags: &JvmFlags,
        text: &str,
        logins: &LoginFiles,
    ) -> Result<Self, ConfigError> {
        let r = Reader::new(path, text, flags);
        Ok(Self {
            credentials: auth::credentials(&r, logins)?,
            kerberos: auth::read_kerberos(&r, logins)?,
            peer_auth: auth::read_peers(&r, logins)?,
            ..self.clone()
        })
    }

    /// Restores the SASL credentials of clients and servers from the previous settings, `before`.
    pub fn keep_users(&mut self, before: &Self) {
        let users = &before.credentials.sasl_users;
        self.credentials.sasl_users.clone_from(users);
        self.kerberos.clone_from(&before.kerberos);
        self.peer_auth.clone_from(&before.peer_auth);
    }

    /// Whether clients can authenticate with SASL (DIGEST-MD5 or Kerberos).
    #[must_use]
    pub fn has_sasl(&self) -> bool {
        self.credentials.sasl_users.is_some() || self.kerberos.is_some()
    }

    /// Whether the SASL credentials of clients and servers are the same as in `before`.
    #[must_use]
    pub fn has_same_users(&self, before: &Self) -> bool {
        self.credentials.sasl_users == before.credentials.sasl_users
            && self.kerberos == before.kerberos
            && self.peer_auth == before.peer_auth
    }
}

fn revision(r: &Reader) -> Result<Option<String>, ConfigError> {
    let Some(text) = r.text(REVISION) else {
        return Ok(None);
    };
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if text.len() > REVISION_LEN_MAX || !text.chars().all(plain) {
        let why = format!(
            "write up to {REVISION_LEN_MAX} characters of letters, digits, -, _ and ., or \
                           remove the line"
        );
        return Err(r.invalid(REVISION, why));
    }
    Ok(Some(text.to_owned()))
}

/// Extracts a valid `quorate.settings.revision` from the contents of `zoo.cfg`, even if other settings are invalid.
#[must_use]
pub fn revision_of(path: &Path, flags: &JvmFlags, text: &str) -> Option<String> {
    revision(&Reader::new(path, text, flags)).unwrap_or_default()
}

/// Returns the keys (without the `zookeeper.` prefix) whose values differ between two versions of `zoo.cfg`. Ignores
/// the membership keys and the revision.
#[must_use]
pub fn changed_keys(path: &Path, flags: &JvmFlags, before: &str, after: &str) -> BTreeSet<String> {
    let (before, after) = (
        Reader::new(path, before, flags),
        Reader::new(path, after, flags),
    );
    let counts = |name: &&str| {
        *name != REVISION
            && !MEMBERSHIP_KEY_PREFIXES
                .iter()
                .any(|start| name.starts_with(start))
    };
    let names: BTreeSet<&str> = before.names().chain(after.names()).collect();
    let differs = |name: &&str| before.raw(name) != after.raw(name);
    let changed = names.into_iter().filter(counts).filter(differs);
    changed.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_keys_exclude_unchanged_values_membership_and_revision() {
        let before = "a=1\nmaxCnxns=7\nserver.1=x:1:2\nquorate.settings.revision=a\ntickTime=2\n";
        let after = "zookeeper.maxCnxns=8\na = 1\nserver.2=y:1:2\nquorate.members.version=5\n";
        let changed = changed_keys(Path::new("zoo.cfg"), &JvmFlags::default(), before, after);
        let changed: Vec<&str> = changed.iter().map(String::as_str).collect();
        assert_eq!(changed, ["maxCnxns", "tickTime"]);
    }

    #[test]
    fn revision_with_spaces_or_over_64_characters_is_rejected() {
        let read = |text: &str| {
            let text = format!("{REVISION}={text}");
            let reader = Reader::new(Path::new("zoo.cfg"), &text, &JvmFlags::default());
            revision(&reader).map_err(|e| e.to_string())
        };
        assert_eq!(read("f0-9_a.b"), Ok(Some("f0-9_a.b".to_owned())));
        assert_eq!(read(""), Ok(None));
        for bad in ["a b".to_owned(), "x".repeat(65)] {
            assert!(read(&bad).is_err_and(|why| why.contains(REVISION)), "{bad}");
        }
    }
}
