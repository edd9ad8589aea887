//! `quorate container`: lets the drop-in images stand in for other ZooKeeper images.
//!
//! Each flavor translates the environment variables of one image into the files that this image would have written. The
//! files stay valid for Apache's server, so that the old image can be put back. The translation is pure; only
//! [`Setup::write`] touches the disk. The scripts in `deploy/drop-in` call this command and then `quorate serve`.

mod bitnami;
mod confluent;
mod official;
mod setup;
mod variables;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Subcommand, ValueEnum};
use thiserror::Error;
use tracing::warn;

use self::setup::Setup;
use self::variables::Variables;
use crate::config::{BindAddress, ConfigError, Flags, Settings};

const ANSWER_MAX: Duration = Duration::from_secs(5);
const ANSWER_LEN_MAX: u64 = 64 * 1024;

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Container {
    /// Write zoo.cfg and myid from the environment variables of another image
    Configure {
        /// The image whose variables and paths apply
        flavor: Flavor,
    },
    /// Print the mode of the local server, as `zkServer.sh status` does
    Status {
        /// Path of zoo.cfg
        config: PathBuf,
    },
}

/// An image that can be replaced.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Flavor {
    /// The official image, zookeeper
    Official,
    /// bitnami/zookeeper
    Bitnami,
    /// confluentinc/cp-zookeeper
    Confluent,
}

/// Why a container cannot start, or has no status.
#[derive(Debug, Error)]
pub enum ContainerError {
    /// A variable has a bad value, or is missing. The message never has the value.
    #[error("{name}: {why}")]
    Variable {
        /// Its name.
        name: String,
        /// The fault and its remedy.
        why: String,
    },
    /// A file cannot be read or written.
    #[error("{}: {source}; check that the container's user may write to this directory", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
    /// `zoo.cfg` is not valid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The server did not report a mode.
    #[error("no status: {0}")]
    Status(String),
}

impl Flavor {
    /// The files, and the names of variables that have no effect.
    fn translate(self, mut variables: Variables) -> Result<(Setup, Vec<String>), ContainerError> {
        let (setup, prefix) = match self {
            Self::Official => (official::setup(&mut variables)?, "ZOO_"),
            Self::Bitnami => (bitnami::setup(&mut variables)?, "ZOO_"),
            Self::Confluent => (confluent::setup(&mut variables)?, "ZOOKEEPER_"),
        };
        Ok((setup, variables.unused(prefix)?))
    }
}

/// Runs a subcommand.
///
/// # Errors
/// See [`ContainerError`].
pub fn run(command: &Container) -> Result<(), ContainerError> {
    match command {
        Container::Configure { flavor } => {
            let (setup, unused) = flavor.translate(Variables::of_process())?;
            if !unused.is_empty() {
                warn!("{}: not supported, ignored", unused.join(", "));
            }
            setup.write(Path::new("/"))
        }
        Container::Status { config } => {
            println!("{}", mode(config)?);
            Ok(())
        }
    }
}

/// The line `Mode:` of the four-letter word `srvr`.
fn mode(config: &Path) -> Result<String, ContainerError> {
    let settings = Settings::load(config, None, &Flags::beside(config)?)?;
    let address = match settings.client {
        Some(BindAddress::All(port)) => format!("127.0.0.1:{port}"),
        Some(host) => host.to_string(),
        None => {
            let why = "the server has no client port without TLS; use /readyz of the admin port";
            return Err(ContainerError::Status(why.to_owned()));
        }
    };
    let ask = || {
        let mut stream = TcpStream::connect(&address)?;
        stream.set_read_timeout(Some(ANSWER_MAX))?;
        stream.write_all(b"srvr")?;
        let mut answer = String::new();
        stream.take(ANSWER_LEN_MAX).read_to_string(&mut answer)?;
        std::io::Result::Ok(answer)
    };
    let answer = ask().map_err(|error| ContainerError::Status(format!("{address}: {error}")))?;
    let line = answer.lines().find(|line| line.starts_with("Mode: "));
    let line = line.ok_or_else(|| ContainerError::Status(answer.trim().to_owned()))?;
    Ok(line.to_owned())
}

#[cfg(test)]
mod tests;
