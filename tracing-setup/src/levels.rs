//! Parses log level directives such as `info,quorate_server::net::tls=debug`.
//!
//! The syntax is a strictly validated subset of `EnvFilter`'s. `EnvFilter` itself would take the typo `debgu` for a
//! module name, and would silence all other modules if only one module's level is given.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// Maximum length of a log level string, in bytes.
const LEN_MAX: usize = 1024;

/// Maximum number of comma-separated directives in a log level string.
const DIRECTIVES_MAX: usize = 32;

/// The valid level names, least verbose first.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// A validated list of log level directives, such as `info,zk_core=debug`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Levels(String);

/// The reason why a log level string is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ParseLevelsError {
    /// The string has too many bytes or too many directives.
    #[error("the value has more than {LEN_MAX} bytes or {DIRECTIVES_MAX} directives; shorten it")]
    TooLong,
    /// This directive is neither a level nor `MODULE=LEVEL`.
    #[error(
        "{0:?} is neither a log level nor MODULE=LEVEL; write for example info,quorate_server=debug. The \
         levels are off, error, warn, info, debug and trace"
    )]
    Directive(String),
    /// The string has no default level for the modules that it does not name.
    #[error("the level for all other modules is missing; put one in front, for example info")]
    MissingDefault,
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
}

impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Levels {
    type Err = ParseLevelsError;

    fn from_str(text: &str) -> Result<Self, ParseLevelsError> {
        if text.len() > LEN_MAX || text.split(',').count() > DIRECTIVES_MAX {
            return Err(ParseLevelsError::TooLong);
        }
        let directives: Vec<String> = text
            .split(',')
            .map(parse_directive)
            .collect::<Result<_, ParseLevelsError>>()?;
        if directives.iter().all(|directive| directive.contains('=')) {
            return Err(ParseLevelsError::MissingDefault);
        }
        Ok(Self(directives.join(",")))
    }
}

/// Validates one directive and normalizes it: trims whitespace and lowercases the level.
fn parse_directive(text: &str) -> Result<String, ParseLevelsError> {
    let bad = || ParseLevelsError::Directive(text.trim().to_owned());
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

    fn read(text: &str) -> Result<String, ParseLevelsError> {
        text.parse::<Levels>().map(|levels| levels.to_string())
    }

    #[test]
    fn default_and_per_module_levels_are_parsed_and_normalized() {
        assert_eq!(read("info"), Ok("info".to_owned()));
        assert_eq!(
            read(" WARN , quorate_server::tls = Debug,zk_core=off"),
            Ok("warn,quorate_server::tls=debug,zk_core=off".to_owned())
        );
    }

    #[test]
    fn invalid_directive_is_rejected_by_name_with_an_example() {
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
        assert_eq!(read("zk_core=debug"), Err(ParseLevelsError::MissingDefault));
    }

    #[test]
    fn too_long_text_or_too_many_directives_are_rejected() {
        assert_eq!(read(&"info,".repeat(33)), Err(ParseLevelsError::TooLong));
        assert_eq!(read(&"x".repeat(1025)), Err(ParseLevelsError::TooLong));
    }
}
