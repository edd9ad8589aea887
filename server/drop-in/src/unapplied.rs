//! Finds the variables of other images that restrict access or name members, and that the server's settings lack.
//!
//! Only `quorate container configure` reads these variables, for one image, and only if it writes `zoo.cfg`. The check looks at
//! the outcome, so it needs to know neither the image nor the origin of that file.

use quorate_settings::{Mode, Settings};
use quorate_zoo_cfg::keys::is_critical;
use quorate_zoo_cfg::parser::Reader;

use super::ContainerError;
use super::confluent;
use super::variables::{Variables, boolean, variable_error};

/// The lists of members, each with the characters that separate its items besides white space.
const MEMBER_LISTS: [(&str, &str); 2] = [("ZOO_SERVERS", ","), ("ZOOKEEPER_SERVERS", ";")];

/// The variables of the official and Bitnami's images that restrict access, each with a key that it needs.
const RESTRICTIONS: [(&str, &str); 7] = [
    ("ZOO_ENABLE_AUTH", "java.security.auth.login.config"),
    ("ZOO_ENABLE_QUORUM_AUTH", "quorum.auth.enableSasl"),
    ("ZOO_TLS_CLIENT_ENABLE", "secureClientPort"),
    ("ZOO_TLS_QUORUM_ENABLE", "sslQuorum"),
    ("ZOO_ADMIN_SERVER_ADDRESS", "admin.serverAddress"),
    ("ZOO_ADMINSERVER_ENABLED", ADMIN_SWITCH),
    ("ZOO_ENABLE_ADMIN_SERVER", ADMIN_SWITCH),
];

/// The only switch that restricts access when it is off.
const ADMIN_SWITCH: &str = "admin.enableServer";

/// The values of an address and of `clientAuth` that restrict nothing.
const OPEN_VALUES: [&str; 2] = ["0.0.0.0", "none"];

const REMEDY: &str = "Put the setting into zoo.cfg, or use the drop-in image for this variable and mount no zoo.cfg. To start \
                      without the setting, remove the variable";

/// Checks that `settings` have what the environment's variables of other images ask for.
///
/// # Errors
/// Fails with the first variable that restricts access or names members, and that has no effect.
pub fn check_variables(settings: &Settings) -> Result<(), ContainerError> {
    check(Variables::from_env(), settings)
}

pub(super) fn check(mut variables: Variables, settings: &Settings) -> Result<(), ContainerError> {
    for (name, separators) in MEMBER_LISTS {
        // A list of client addresses, for a client in the same container, has one port in each item.
        let items = variables.list(name, separators);
        let members = items.iter().filter(|item| {
            item.rsplit(']')
                .next()
                .is_some_and(|ports| ports.matches(':').count() > 1)
        });
        if members.count() > 1 && matches!(settings.mode, Mode::Standalone) {
            let why =
                format!("this variable names members, but the server would serve alone. {REMEDY}");
            return Err(variable_error(name, why));
        }
    }
    let file = Reader::new(&settings.path, &settings.text, &settings.flags);
    for (name, key, value) in requested(&mut variables) {
        let is_open_value =
            boolean(&value) == Some(key == ADMIN_SWITCH) || OPEN_VALUES.contains(&value.as_str());
        if is_critical(&key) && !is_open_value && file.text(&key).is_none() {
            let why = format!(
                "this variable restricts access or names members, but {key} is not set. {REMEDY}"
            );
            return Err(variable_error(&name, why));
        }
    }
    Ok(())
}

/// Returns the name, the key and the value of each variable that stands for a key.
fn requested(variables: &mut Variables) -> Vec<(String, String, String)> {
    let mut found = Vec::new();
    for line in variables.list("ZOO_CFG_EXTRA", "") {
        let setting = line.split_once('=');
        found
            .extend(setting.map(|(key, value)| {
                ("ZOO_CFG_EXTRA".to_owned(), key.to_owned(), value.to_owned())
            }));
    }
    let fixed = RESTRICTIONS.map(|(name, key)| (name.to_owned(), key.to_owned()));
    let free = variables.names("ZOO_CFG_").into_iter().map(|name| {
        let key = name.trim_start_matches("ZOO_CFG_").replace('_', ".");
        (name, key)
    });
    for (name, key) in fixed.into_iter().chain(free).chain(confluent::keys()) {
        let value = variables.list(&name, "").join(" ");
        found.extend((!value.is_empty()).then_some((name, key, value)));
    }
    found
}
