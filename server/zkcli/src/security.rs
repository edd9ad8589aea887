//! Chooses TLS and the SASL login: from the options, or else as zkCli does, from the Java system properties.

use std::path::Path;

use quorate_zoo_cfg::parser::passwords::{FILE_LEN_MAX, parse_password};
use quorate_zoo_cfg::parser::{
    ConfigError, JvmFlags, Reader, client_login, client_tls, read_at_most, read_properties,
};
use tracing::warn;
use zk_client::{Login, Tls};
use zk_wire::Secret;

use super::arguments::Arguments;

/// Environment variable with the password of `--sasl-user`.
const PASSWORD_VARIABLE: &str = "QUORATE_SASL_PASSWORD";

/// The protection of the connections.
pub struct Security {
    /// `None` for plaintext.
    pub tls: Option<Tls>,
    /// `None` for an anonymous session.
    pub login: Option<Login>,
}

impl Security {
    /// Reads the files that `arguments` and the system properties name. The error is a message for the user.
    pub(crate) fn choose(arguments: &Arguments) -> Result<Self, String> {
        let properties = properties(arguments).map_err(|error| error.to_string())?;
        let tls = match arguments.tls.load().map_err(|error| error.to_string())? {
            None => tls_from(&properties).map_err(|error| error.to_string())?,
            given => given,
        };
        let login = login(arguments, &properties)?;
        Ok(Self { tls, login })
    }
}

fn properties(arguments: &Arguments) -> Result<Reader, ConfigError> {
    let mut flags = match JvmFlags::load_for_client() {
        // As for zkCli, the scripts may be readable only for the server's user.
        Err(error @ ConfigError::Io { .. }) => {
            warn!("continuing without the options of the scripts: {error}");
            JvmFlags::from_client_variables()
        }
        loaded => loaded?,
    };
    if let Some(file) = &arguments.client_configuration {
        flags.add_client_configuration(&read_properties(file)?);
    }
    Ok(Reader::new(Path::new("the Java options"), "", &flags))
}

fn tls_from(properties: &Reader) -> Result<Option<Tls>, Box<dyn std::error::Error>> {
    let Some(settings) = client_tls::read(properties)? else {
        return Ok(None);
    };
    Ok(Some(quorate_tls::client_config(&settings)?.into()))
}

fn login(arguments: &Arguments, properties: &Reader) -> Result<Option<Login>, String> {
    let password = match (&arguments.sasl_user, &arguments.sasl_password_file) {
        (None, None) => {
            client_login::check(properties).map_err(|error| error.to_string())?;
            return Ok(from_jaas(properties));
        }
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
fn from_jaas(properties: &Reader) -> Option<Login> {
    match client_login::read(properties) {
        Ok(login) => login.map(|(user, password)| Login { user, password }),
        Err(error) => {
            warn!("continuing without a login: {error}");
            None
        }
    }
}
