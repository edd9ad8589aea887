//! Predicts whether a server would accept settings and Secrets, without any IO.
//!
//! The checks never refuse input that the server accepts. For the keys that `spec.config` may set, they refuse all that
//! the server's parser refuses, unless that depends on a file or on the server's id. The server's
//! `server/settings/src/agreement_tests.rs` tests both directions.

use std::fmt;
use std::path::{Path, PathBuf};

use thiserror::Error;

use super::error::ConfigError;
use super::files::Files;
use super::flags::JvmFlags;
use super::multi_address::MultiAddress;
use super::passwords::{USERS_MAX, is_user, parse_password, parse_site_secret};
use super::reader::Reader;
use super::zones::Zones;
use super::{audit, auth, monitoring, purge, spelling, timeouts, tls, traces};
use crate::keys::{self, Kind};

/// The entries that the kubelet adds to a mounted Secret: `..data` and the directory that it links to.
const KUBELET_ENTRIES: usize = 2;

/// The reason why a server would refuse a setting or a Secret.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct Refusal {
    /// The key of the setting or in the Secret. `None` if no single key is at fault.
    pub key: Option<String>,
    /// The key, the problem and the remedy. Contains no password.
    pub message: String,
}

/// A key that the server would ignore with a warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownKey {
    /// The key, without the `zookeeper.` prefix.
    pub key: String,
    /// The known key that was probably meant.
    pub suggestion: Option<String>,
}

impl fmt::Display for UnknownKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is an unknown key, which servers ignore; ", self.key)?;
        match &self.suggestion {
            Some(known) => write!(f, "write {known}"),
            None => f.write_str("remove it"),
        }
    }
}

/// Checks the text of a `zoo.cfg` for a server without `-D` properties, and returns its unknown keys. `directories` are
/// the paths that are known to be directories on the server. Member lines are optional and are not checked.
///
/// # Errors
/// Fails with the server's message for one of the settings that would keep it from starting.
pub fn check_settings(zoo_cfg: &str, directories: &[&str]) -> Result<Vec<UnknownKey>, Refusal> {
    let mut r = Reader::new(Path::new("zoo.cfg"), zoo_cfg, &JvmFlags::default());
    let directories = directories.iter().map(PathBuf::from).collect();
    r.files = Files::Remote { directories };
    check_values(&r)
        .and_then(|()| check_rules(&r))
        .map_err(refusal)?;
    let unknown = r.names().filter(|name| keys::find(name).is_none());
    let describe = |name: &str| UnknownKey {
        key: name.to_owned(),
        suggestion: spelling::suggest(name).or_else(|| spelling::closest(name).map(str::to_owned)),
    };
    Ok(unknown.map(describe).collect())
}

/// Parses each value by its declared type. Skips the TLS keys, which the server ignores unless a port uses TLS.
fn check_values(r: &Reader) -> Result<(), ConfigError> {
    let known = r.names().filter_map(keys::find);
    known
        .filter(|key| !keys::is_tls(key.name))
        .try_for_each(|key| match key.kind {
            Kind::Boolean(_) => r.boolean(key.name).map(drop),
            Kind::Integer(_) => r.int(key.name).map(drop),
            Kind::Fraction(_) => r.ratio(key.name).map(drop),
            Kind::Text { .. } => Ok(()),
        })
}

fn check_rules(r: &Reader) -> Result<(), ConfigError> {
    r.check_letter_case()?;
    timeouts::session_timeouts_ms(r, r.count("tickTime")?)?;
    timeouts::heartbeat_timeout_ms(r)?;
    // A server with a members file never runs standalone.
    let in_ensemble = r.text("quorate.members.file").is_some();
    timeouts::tick_limit(r, in_ensemble, "initLimit")?;
    timeouts::tick_limit(r, in_ensemble, "syncLimit")?;
    MultiAddress::read(r)?;
    purge::is_enabled(r)?;
    let has_secure_port = tls::read(r)?.is_some_and(|tls| tls.secure_client.is_some());
    tls::read_peers(r)?;
    if auth::peer_sasl(r)?.is_some() && r.text(auth::JAAS_KEY).is_none() {
        return Err(auth::missing_jaas_file(r));
    }
    auth::enforced_schemes(r, &auth::schemes(r, has_secure_port)?)?;
    auth::digest_hash(r)?;
    Zones::read(r)?;
    audit::read(r)?;
    traces::read(r)?;
    monitoring::log_levels(r)?;
    monitoring::admin(r)?;
    monitoring::metrics(r)?;
    r.check_unread_keys().map(drop)
}

/// Removes the file name and line number, which mean nothing to the author of `spec.config`.
fn refusal(error: ConfigError) -> Refusal {
    let (key, message) = match error {
        ConfigError::BadValue {
            key, value, reason, ..
        } => (Some(key.clone()), format!("{key}={value}: {reason}")),
        ConfigError::MissingKey { key, remedy, .. } => {
            (Some(key.to_owned()), format!("{key} is not set; {remedy}"))
        }
        ConfigError::Contradiction { reason, .. } => (None, reason),
        ConfigError::Io { .. }
        | ConfigError::BadFlag { .. }
        | ConfigError::BadLine { .. }
        | ConfigError::DynamicConfig { .. }
        | ConfigError::MembersFile { .. }
        | ConfigError::PodHost { .. }
        | ConfigError::MyId { .. }
        | ConfigError::NotAMember { .. } => (None, error.to_string()),
    };
    Refusal { key, message }
}

/// Checks the keys and values of a Secret that is mounted as `quorate.sasl.usersDir`.
///
/// # Errors
/// Fails if there are too many keys, or on the first malformed password.
pub fn check_users<'a>(data: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Result<(), Refusal> {
    let keys_max = USERS_MAX - KUBELET_ENTRIES;
    for (count, (name, password)) in data.into_iter().enumerate() {
        if count >= keys_max {
            let message =
                format!("it has more than {keys_max} keys; use a JAAS file for so many users");
            return Err(Refusal { key: None, message });
        }
        if is_user(name) {
            check_password(name, password)?;
        }
    }
    Ok(())
}

/// Checks the key of a Secret that is mounted as a password file, such as `quorate.superPasswordFile`.
///
/// # Errors
/// Fails if the password is empty, too long, or has several lines.
pub fn check_password(key: &str, value: &[u8]) -> Result<(), Refusal> {
    parse_password(value).map(drop).map_err(|problem| Refusal {
        key: Some(key.to_owned()),
        message: format!("the key {key} {problem}"),
    })
}

/// Checks the key of a Secret that is mounted as `quorate.site.secretFile`.
///
/// # Errors
/// Fails if the secret is empty or too long. A server would start, but could not authenticate to other sites.
pub fn check_site_secret(key: &str, value: &[u8]) -> Result<(), Refusal> {
    parse_site_secret(value)
        .map(drop)
        .map_err(|problem| Refusal {
            key: Some(key.to_owned()),
            message: format!(
                "the key {key} is unusable: {problem}; give all sites the same secret"
            ),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_setting_error_quotes_key_as_written_without_line_number() {
        let refusal = check_settings("zookeeper.maxSessionTimeout=60s", &[]).unwrap_err();
        assert_eq!(refusal.key.as_deref(), Some("zookeeper.maxSessionTimeout"));
        assert_eq!(
            refusal.message,
            "zookeeper.maxSessionTimeout=60s: this is not a whole number; write for example maxSessionTimeout=4000"
        );
    }

    #[test]
    fn unknown_keys_are_accepted_with_a_suggestion() {
        for (key, suggestion) in [
            ("ticktime", Some("tickTime")),
            ("tickTmie", Some("tickTime")),
            ("maxClientCnxn", Some("maxClientCnxns")),
            ("xsnapCount", Some("snapCount")),
            ("connectionMaxTokens", Some("connection_throttle_tokens")),
            ("unit", None),
            ("größe", None),
        ] {
            let found = check_settings(&format!("{key}=1\nforceSync=no\nsuperUser.2=a"), &[]);
            let (key, suggestion) = (key.to_owned(), suggestion.map(str::to_owned));
            assert_eq!(found, Ok(vec![UnknownKey { key, suggestion }]));
        }
    }

    #[test]
    fn settings_check_accepts_key_store_paths_that_do_not_exist_locally() {
        let text = "secureClientPort=2281\nssl.keyStore.location=/k.p12\nssl.keyStore.passwordPath=/no/such/file\n\
                    ssl.trustStore.location=/\nssl.crl=true";
        assert_eq!(check_settings(text, &[]), Ok(Vec::new()));
        let refusal = check_settings(text, &["/"]).unwrap_err();
        assert_eq!(refusal.key.as_deref(), Some("ssl.crl"));
    }

    #[test]
    fn settings_check_errors_contain_no_password() {
        for refusal in [
            check_settings("quorate.traces.endpoint=ftp://a:hunter2@host", &[]).unwrap_err(),
            check_users([("bob", b"hunter2\nhunter2".as_slice())]).unwrap_err(),
            check_site_secret("password", &b"hunter2".repeat(1000)).unwrap_err(),
        ] {
            assert!(!refusal.message.contains("hunter2"), "{refusal}");
        }
    }

    #[test]
    fn cross_site_shared_secret_is_accepted_with_several_lines_and_rejected_if_blank() {
        assert_eq!(check_site_secret("password", b"a\n\xff\n"), Ok(()));
        assert!(check_site_secret("password", b" \n").is_err());
    }
}
