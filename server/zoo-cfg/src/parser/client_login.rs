//! Finds the SASL login that Apache's client would use: a section of the JAAS file that its JVM flags name.

use std::path::Path;

use zk_wire::Secret;

use super::auth::JAAS_KEY;
use super::{ConfigError, JvmFlags, jaas, read_text};

/// Returns the DIGEST-MD5 user and password, or `None` if `flags` configure no login or turn it off.
///
/// # Errors
/// Fails if the JAAS file is unreadable or invalid, or if its section asks for Kerberos.
pub fn read(flags: &JvmFlags) -> Result<Option<(String, Secret)>, ConfigError> {
    let switch = flags.property("zookeeper.sasl.client");
    let is_on = switch.is_none_or(|value| value.eq_ignore_ascii_case("true"));
    let Some(path) = flags.property(JAAS_KEY).filter(|_| is_on).map(Path::new) else {
        return Ok(None);
    };
    let name = flags.property("zookeeper.sasl.clientconfig");
    let section = jaas::section(&read_text(path)?, name.unwrap_or("Client"));
    let section = section.map_err(|e| e.into_config_error(path))?;
    let section = section.unwrap_or_default();
    if let Some(kerberos) = section.kerberos {
        let reason = "this client does not support Kerberos".to_owned();
        return Err(kerberos.error(reason).into_config_error(path));
    }
    Ok(section.login.filter(|(user, _)| !user.is_empty()))
}
