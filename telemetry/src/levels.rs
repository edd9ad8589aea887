//! Which lines the log has, as people write it: `info,quorate_server::tls=debug`.
//!
//! A part of the syntax of `EnvFilter`, checked more strictly. That takes `debgu` for the name of a module, and
//! what is written of one module for the wish to hear of no other.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;
use tracing_subscriber::EnvFilter;

/// Longest text, bytes.
const LEN_MAX: usize = 1024;

/// Directives in it.
const DIRECTIVES_MAX: usize = 32;

/// The words for levels, quietest first.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// Folders of the server, with their modules. A directive may leave out the folder.
const SERVER_FOLDERS: [(&str, &str); 4] = [
    (
        "net",
        "client_port connect descriptors door election_port kerberos listen members messages nonce outbox peer_auth quorum_port resolve tls",
    ),
    (
        "observability",
        "audit calendar events flow history metrics repeated telemetry traces version",
    ),
    (
        "lifecycle",
        "dev memory peer_config reload serve shutdown transfer",
    ),
    ("driver", "query router"),
];

/// Levels that were checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Levels(String);

/// Why a text says no levels.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BadLevels {
    /// Too long.
    #[error("the value has more than {LEN_MAX} bytes or {DIRECTIVES_MAX} directives; shorten it")]
    TooMuch,
    /// One directive is wrong.
    #[error(
        "{0:?} is neither a log level nor MODULE=LEVEL; write for example info,quorate_server=debug. The \
         levels are off, error, warn, info, debug and trace"
    )]
    Directive(String),
    /// Nothing is said of the modules that are not named.
    #[error("the level for all other modules is missing; put one in front, for example info")]
    NoneForTheRest,
}

impl Levels {
    /// The level `info`, for all modules.
    #[must_use]
    pub fn info() -> Self {
        Self("info".to_owned())
    }

    /// The level `warn`, for all modules.
    #[must_use]
    pub fn warn() -> Self {
        Self("warn".to_owned())
    }

    /// The filter that lets these levels through.
    #[must_use]
    pub(crate) fn filter(&self) -> EnvFilter {
        let directives: Vec<String> = self.0.split(',').map(with_folder).collect();
        let builder = EnvFilter::builder().with_regex(false);
        builder.parse_lossy(directives.join(","))
    }
}

/// `quorate_server::tls=debug` means `quorate_server::net::tls=debug`.
fn with_folder(directive: &str) -> String {
    let whole = || {
        let rest = directive.strip_prefix("quorate_server::")?;
        let module = rest.split([':', '=']).next()?;
        let has_it = |(_, modules): &(&str, &str)| modules.split(' ').any(|m| m == module);
        let (folder, _) = SERVER_FOLDERS.into_iter().find(has_it)?;
        Some(format!("quorate_server::{folder}::{rest}"))
    };
    whole().unwrap_or_else(|| directive.to_owned())
}

impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Levels {
    type Err = BadLevels;

    fn from_str(text: &str) -> Result<Self, BadLevels> {
        if text.len() > LEN_MAX || text.split(',').count() > DIRECTIVES_MAX {
            return Err(BadLevels::TooMuch);
        }
        let directives: Vec<String> = text
            .split(',')
            .map(directive)
            .collect::<Result<_, BadLevels>>()?;
        if directives.iter().all(|directive| directive.contains('=')) {
            return Err(BadLevels::NoneForTheRest);
        }
        Ok(Self(directives.join(",")))
    }
}

/// One directive, its level in lower case.
fn directive(text: &str) -> Result<String, BadLevels> {
    let bad = || BadLevels::Directive(text.trim().to_owned());
    let (module, level) = match text.split_once('=') {
        Some((module, level)) => (Some(module.trim()), level.trim()),
        None => (None, text.trim()),
    };
    let level = level.to_ascii_lowercase();
    if !LEVELS.contains(&level.as_str()) {
        return Err(bad());
    }
    let Some(module) = module else {
        return Ok(level);
    };
    let plain = |c: char| c.is_ascii_alphanumeric() || "_:-".contains(c);
    if module.is_empty() || !module.chars().all(plain) {
        return Err(bad());
    }
    Ok(format!("{module}={level}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, BadLevels> {
        text.parse::<Levels>().map(|levels| levels.to_string())
    }

    #[test]
    fn levels_are_for_all_and_for_modules() {
        assert_eq!(read("info"), Ok("info".to_owned()));
        assert_eq!(
            read(" WARN , quorate_server::tls = Debug,zk_core=off"),
            Ok("warn,quorate_server::tls=debug,zk_core=off".to_owned())
        );
        let levels: Levels = "warn,zk_core=off".parse().unwrap();
        assert_eq!(levels.filter().to_string(), "zk_core=off,warn");
    }

    #[test]
    fn the_folder_of_a_module_of_the_server_may_be_left_out() {
        for (module, whole) in [
            ("tls", "net::tls"),
            ("tls::stores", "net::tls::stores"),
            ("net::tls", "net::tls"),
            ("disk", "disk"),
        ] {
            let levels: Levels = format!("warn,quorate_server::{module}=off")
                .parse()
                .unwrap();
            let expected = format!("quorate_server::{whole}=off,warn");
            assert_eq!(levels.filter().to_string(), expected);
        }
    }

    #[test]
    fn a_refusal_names_the_directive() {
        for bad in [
            "debgu",
            "zk_core=loud",
            "=info",
            "a b=info",
            "[span]=info",
            "",
        ] {
            let why = read(&format!("info,{bad}")).unwrap_err().to_string();
            assert!(why.contains(&format!("{bad:?}")), "{why}");
            assert!(why.contains("write for example"), "{why}");
        }
        assert_eq!(read("zk_core=debug"), Err(BadLevels::NoneForTheRest));
    }

    #[test]
    fn the_text_is_bounded() {
        assert_eq!(read(&"info,".repeat(33)), Err(BadLevels::TooMuch));
        assert_eq!(read(&"x".repeat(1025)), Err(BadLevels::TooMuch));
    }
}
