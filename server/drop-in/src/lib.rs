//! Implements `quorate container`, which supports the drop-in images: Quorate container images that can replace a
//! third-party ZooKeeper image.
//!
//! Each [`Flavor`] translates the environment variables of one image into the files that the original image would have
//! written. The files remain valid for Apache ZooKeeper, so that users can roll back to the original image. Only
//! [`Setup::write`] writes to disk. The scripts in `deploy/drop-in` run this command and then `quorate serve`.

mod bitnami;
mod confluent;
mod official;
mod setup;
mod unapplied;
mod variables;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Subcommand, ValueEnum};
use quorate_admin::four_letter::{self, Srvr};
use quorate_admin::status::StatusPage;
use quorate_admin::{Role, remote};
use quorate_settings::{ConfigError, JvmFlags, Settings};
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::warn;

use self::setup::Setup;
pub use self::unapplied::check_variables;
use self::variables::Variables;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The subcommands of `quorate container`.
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
    /// Delete old snapshots and logs, as `zkCleanup.sh` does
    Purge {
        /// Path of zoo.cfg
        config: PathBuf,
        /// Number of snapshots to keep, at least 3
        #[arg(short = 'n', value_parser = clap::value_parser!(u16).range(3..))]
        count: u16,
    },
}

/// A third-party ZooKeeper container image for which Quorate provides a drop-in replacement.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Flavor {
    /// The official `zookeeper` image on Docker Hub
    Official,
    /// bitnami/zookeeper
    Bitnami,
    /// confluentinc/cp-zookeeper
    Confluent,
}

/// An error from a subcommand of `quorate container`.
#[derive(Debug, Error)]
pub enum ContainerError {
    /// An environment variable is invalid or missing. The message omits the value, which may be a secret.
    #[error("{name}: {reason}")]
    Variable {
        /// The name of the environment variable.
        name: String,
        /// The problem and how to fix it.
        reason: String,
    },
    /// A file cannot be read or written.
    #[error("{}: {source}; check that the container's user may write to this directory", path.display())]
    Io {
        /// The path of the file that could not be read or written.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// `zoo.cfg` is not valid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Old files cannot be listed or removed.
    #[error(transparent)]
    Purge(#[from] zk_storage::StorageError),
    /// The server could not be queried, or its `srvr` response had no `Mode:` line.
    #[error("no status: {0}")]
    Status(String),
}

impl Flavor {
    /// Translates the environment into the files to write. Also returns the names of this image's variables that are
    /// ignored.
    fn translate(self, mut variables: Variables) -> Result<(Setup, Vec<String>), ContainerError> {
        let (setup, prefix) = match self {
            Self::Official => (official::setup(&mut variables)?, "ZOO_"),
            Self::Bitnami => (bitnami::setup(&mut variables)?, "ZOO_"),
            Self::Confluent => (confluent::setup(&mut variables)?, "ZOOKEEPER_"),
        };
        // The other two originals are known to ignore every variable that is not translated here. Bitnami's still gains
        // protections.
        if matches!(self, Self::Bitnami) {
            variables.check_no_protection_unused(prefix)?;
        }
        Ok((setup, variables.names(prefix)))
    }
}

/// Runs a `quorate container` subcommand.
///
/// # Errors
/// Fails if a variable or `zoo.cfg` is invalid, a file cannot be accessed, or the server does not report its mode.
pub fn run(command: &Container) -> Result<(), ContainerError> {
    match command {
        Container::Configure { flavor } => {
            let (setup, unused) = flavor.translate(Variables::from_env())?;
            if !unused.is_empty() {
                warn!("{}: not supported, ignored", unused.join(", "));
            }
            setup.write(Path::new("/"))
        }
        Container::Status { config } => {
            println!("Mode: {}", mode(config)?);
            Ok(())
        }
        Container::Purge { config, count } => {
            let settings = Settings::load(config, None, &JvmFlags::load(config)?)?;
            let removed = zk_storage::purge_directories(
                &settings.data_dir,
                &settings.data_log_dir,
                usize::from(*count),
            )?;
            println!("Removed {removed} files");
            Ok(())
        }
    }
}

/// Sends the four-letter word `srvr` to the local server and returns its mode. If all client ports require TLS,
/// asks the admin port instead.
fn mode(config: &Path) -> Result<Role, ContainerError> {
    let settings = Settings::load(config, None, &JvmFlags::load(config)?)?;
    let address = match (&settings.client, &settings.admin) {
        (Some(client), _) if settings.plain_client_port => client.local_address(),
        (_, Some(admin)) => return mode_from_admin_port(&admin.bind.local_address()),
        (_, None) => {
            let why = "the server has no client port without TLS; enable the admin port";
            return Err(ContainerError::Status(why.to_owned()));
        }
    };
    let ask = async { four_letter::ask(TcpStream::connect(&address).await?, "srvr").await };
    let answer = remote::block_on(async { timeout(RESPONSE_TIMEOUT, ask).await? });
    let answer = answer.map_err(|error| ContainerError::Status(format!("{address}: {error}")))?;
    let mode = Srvr::parse(&answer).mode;
    mode.ok_or_else(|| ContainerError::Status(answer.trim().to_owned()))
}

fn mode_from_admin_port(address: &str) -> Result<Role, ContainerError> {
    let status = remote::block_on(remote::status(address));
    let status = status.map_err(|error| ContainerError::Status(error.to_string()))?;
    let why = match serde_json::from_value::<StatusPage>(status) {
        Ok(status) if status.serving => return Ok(status.role),
        Ok(_) => "the server is not currently serving requests".to_owned(),
        Err(error) => format!("the status of {address} is not valid: {error}"),
    };
    Err(ContainerError::Status(why))
}

#[cfg(test)]
mod tests;
