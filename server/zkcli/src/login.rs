//! Chooses the SASL login: from the options, or else as zkCli does, from the JAAS file that the JVM flags name.

use std::path::Path;

use quorate_zoo_cfg::parser::passwords::{FILE_LEN_MAX, parse_password};
use quorate_zoo_cfg::parser::{JvmFlags, client_login, read_at_most};
use tracing::warn;
use zk_client::Login;
use zk_wire::Secret;

use super::arguments::Arguments;

/// Environment variable with the password of `--sasl-user`.
const PASSWORD_VARIABLE: &str = "QUORATE_SASL_PASSWORD";

/// Returns the login, or `None` for an anonymous session. The error is a message for the user.
pub(crate) fn choose(arguments: &Arguments) -> Result<Option<Login>, String> {
    let password = match (&arguments.sasl_user, &arguments.sasl_password_file) {
        (None, None) => return Ok(from_jaas()),
        (None, Some(_)) => return Err("--sasl-password-file needs --sasl-user".to_owned()),
        (Some(_), Some(file)) => read_password(file)?,
        (Some(_), None) => std::env::var(PASSWORD_VARIABLE).map_err(|_| {
            format!(
                "--sasl-user needs --sasl-password-file, or the password in {PASSWORD_VARIABLE}"
            )
        })?,
    };
    let (user, password) = (arguments.sasl_user.clone(), Secret(password));
    Ok(user.map(|user| Login { user, password }))
}

fn read_password(path: &Path) -> Result<String, String> {
    let raw = read_at_most(path, FILE_LEN_MAX + 1);
    let raw = raw.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    parse_password(&raw).map_err(|error| format!("{} {error}", path.display()))
}

/// As in zkCli, a JAAS file that cannot be used causes a warning, and the session is anonymous.
fn from_jaas() -> Option<Login> {
    match JvmFlags::load_for_client().and_then(|flags| client_login::read(&flags)) {
        Ok(login) => login.map(|(user, password)| Login { user, password }),
        Err(error) => {
            warn!("continuing without a login: {error}");
            None
        }
    }
}
