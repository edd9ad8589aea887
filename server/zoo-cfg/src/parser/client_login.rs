//! Finds the SASL login that Apache's client would use: a section of the JAAS file that its JVM flags name.

use zk_wire::Secret;

use super::auth::JAAS_KEY;
use super::files::read_text;
use super::{ConfigError, Reader, jaas};

/// Checks that the scripts leave no doubt about the login.
///
/// # Errors
/// Fails if only a shell could tell whether or how the client logs in.
pub fn check(r: &Reader) -> Result<(), ConfigError> {
    r.flags
        .check_client_keys(|key| [JAAS_KEY, "sasl.client", "sasl.clientconfig"].contains(&key))
}

/// Returns the DIGEST-MD5 user and password, or `None` if the properties configure no login or turn it off.
///
/// # Errors
/// Fails if the JAAS file is unreadable or invalid, or if its section asks for Kerberos.
pub fn read(r: &Reader) -> Result<Option<(String, Secret)>, ConfigError> {
    let switch = r.system_property("zookeeper.sasl.client");
    let is_on = switch.is_none_or(|value| value.eq_ignore_ascii_case("true"));
    let Some(path) = &is_on.then(|| jaas::path(r)).transpose()?.flatten() else {
        return Ok(None);
    };
    let name = r.system_property("zookeeper.sasl.clientconfig");
    let section = jaas::section(r, &read_text(path)?, name.as_deref().unwrap_or("Client"));
    let section = section.map_err(|e| e.into_config_error(path))?;
    let section = section.unwrap_or_default();
    if let Some(kerberos) = section.kerberos {
        let reason = "this client does not support Kerberos".to_owned();
        return Err(kerberos.error(reason).into_config_error(path));
    }
    Ok(section.login.filter(|(user, _)| !user.is_empty()))
}
