//! Parses the command line of `quorate cli`: options with one or two dashes, followed by an optional command. Mirrors
//! Apache's `ZooKeeperMain.MyCommandOptions.parseOptions`.

use std::path::PathBuf;
use std::time::Duration;

use thiserror::Error;

use zk_client::TlsFiles;

/// Default session timeout in milliseconds, the same as zkCli's.
const TIMEOUT_MS_DEFAULT: u64 = 30_000;

/// Connect string used if neither `-server` nor `QUORATE_SERVER` is set.
const SERVER_DEFAULT: &str = "localhost:2181";

/// Environment variable that supplies the connect string if `-server` is not given.
pub const SERVER_VARIABLE: &str = "QUORATE_SERVER";

/// The text of `quorate cli --help`.
pub const HELP: &str = "\
A command line client with the commands of zkCli. Without a command it is interactive.

Usage: quorate cli [OPTIONS] [COMMAND [ARGS]..]

Options, with one dash or two:
  -server HOST:PORT[,HOST:PORT..][/CHROOT]
                       Servers to connect to [env: QUORATE_SERVER] [default: localhost:2181]
  -timeout MS          Session timeout [default: 30000]
  -r                   Also connect to servers in read-only mode
  -waitforconnection   Wait for a connection before the first command, or fail
  -client-configuration FILE
                       Properties of Apache's client for TLS and SASL, as in CLIENT_JVMFLAGS
  --json               Print one JSON object for each command and each event
  --tls-ca FILE        Use TLS, and trust servers with a certificate of this CA (PEM)
  --tls-cert FILE      Certificate of the client (PEM)
  --tls-key FILE       Private key of the client (PEM)
  --sasl-user NAME     Log in with SASL [default: the section Client of the JAAS file in CLIENT_JVMFLAGS]
  --sasl-password-file FILE
                       File with the password of --sasl-user [default: QUORATE_SASL_PASSWORD]
  -h, --help           Print this help

`quorate cli help` lists the commands, and `quorate cli help COMMAND` describes one.";

/// An error in the command line of `quorate cli`.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ArgumentError {
    /// An unrecognized option.
    #[error("unknown option {0}; see quorate cli --help")]
    Unknown(String),
    /// An option that requires a value was given without one.
    #[error("Error: no argument found for option {0}")]
    Missing(String),
    /// The value of `-timeout` is not a number.
    #[error("-timeout {0:?} is not a number of milliseconds")]
    Timeout(String),
}

/// The parsed command line of `quorate cli`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Arguments {
    /// The ZooKeeper connect string: `host:port[,host:port..][/chroot]`.
    pub server: String,
    /// The session timeout to request from the server.
    pub timeout: Duration,
    /// Whether the client may connect to a server in read-only mode (`-r`).
    pub read_only: bool,
    /// Whether to wait for a connection before the first command, and exit if none is established
    /// (`-waitforconnection`).
    pub wait: bool,
    /// Whether to print JSON instead of zkCli's text output.
    pub json: bool,
    /// Whether to print the help text and exit.
    pub help: bool,
    /// Paths of the CA, certificate and key files for TLS.
    pub tls: TlsFiles,
    /// The file with properties of Apache's client (`-client-configuration`).
    pub client_configuration: Option<PathBuf>,
    /// The user who logs in with SASL.
    pub sasl_user: Option<String>,
    /// The file with the password of `sasl_user`.
    pub sasl_password_file: Option<PathBuf>,
    /// The command to run and its arguments; empty to read commands from standard input.
    pub command: Vec<String>,
}

impl Arguments {
    /// Parses the arguments that follow `quorate cli`. `server` is the value of [`SERVER_VARIABLE`].
    ///
    /// # Errors
    /// Fails if an option is unknown, lacks its value, or `-timeout` is not a number.
    pub fn parse(words: Vec<String>, server: Option<String>) -> Result<Self, ArgumentError> {
        let mut arguments = Self {
            server: server.unwrap_or_else(|| SERVER_DEFAULT.to_owned()),
            timeout: Duration::from_millis(TIMEOUT_MS_DEFAULT),
            read_only: false,
            wait: false,
            json: false,
            help: false,
            tls: TlsFiles::default(),
            client_configuration: None,
            sasl_user: None,
            sasl_password_file: None,
            command: Vec::new(),
        };
        let mut words = words.into_iter().peekable();
        while let Some(word) = words.next_if(|word| word.starts_with('-')) {
            let (name, attached) = match word.split_once('=') {
                Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
                None => (word, None),
            };
            let mut value = || {
                let value = attached.clone().or_else(|| words.next());
                value.ok_or_else(|| ArgumentError::Missing(name.clone()))
            };
            match name.trim_start_matches('-') {
                "server" => arguments.server = value()?,
                "timeout" => {
                    let text = value()?;
                    let ms = text.parse().map_err(|_| ArgumentError::Timeout(text))?;
                    arguments.timeout = Duration::from_millis(ms);
                }
                "r" => arguments.read_only = true,
                "waitforconnection" => arguments.wait = true,
                "json" => arguments.json = true,
                "tls-ca" => arguments.tls.ca = Some(PathBuf::from(value()?)),
                "tls-cert" => arguments.tls.cert = Some(PathBuf::from(value()?)),
                "tls-key" => arguments.tls.key = Some(PathBuf::from(value()?)),
                "client-configuration" => arguments.client_configuration = Some(value()?.into()),
                "sasl-user" => arguments.sasl_user = Some(value()?),
                "sasl-password-file" => arguments.sasl_password_file = Some(value()?.into()),
                "h" | "help" => arguments.help = true,
                _ => return Err(ArgumentError::Unknown(name)),
            }
        }
        arguments.command = words.collect();
        Ok(arguments)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, ArgumentError> {
        let words = line.split_whitespace().map(str::to_owned).collect();
        Arguments::parse(words, None)
    }

    #[test]
    fn global_options_are_parsed_only_before_command_name() {
        let parsed = parse("-server a:1 --timeout=50 -r --json ls -R /").unwrap();
        assert_eq!(parsed.server, "a:1");
        assert_eq!(parsed.timeout, Duration::from_millis(50));
        assert!(parsed.read_only && parsed.json && !parsed.wait);
        assert_eq!(parsed.command, ["ls", "-R", "/"]);
        assert_eq!(parse("").unwrap().server, "localhost:2181");
    }

    #[test]
    fn missing_value_unknown_option_and_bad_timeout_give_distinct_errors() {
        assert!(matches!(parse("-server"), Err(ArgumentError::Missing(_))));
        assert!(matches!(parse("-x ls"), Err(ArgumentError::Unknown(_))));
        assert!(matches!(
            parse("-timeout x"),
            Err(ArgumentError::Timeout(_))
        ));
    }
}
