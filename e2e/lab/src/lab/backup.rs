//! Runs the backup agent and restores for local servers.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use quorate_testkit::peers::tree::{self, Tree};
use quorate_testkit::peers::{Ensemble, Kind, Server, Settings, quorate};
use quorate_testkit::shell;

/// A backup's URL, and the environment variables that configure its object store.
#[derive(Debug)]
pub struct Backup {
    /// The backup's location, such as `file:///var/backup`.
    pub url: String,
    /// The environment variables for each `quorate` command on this backup. No others are inherited.
    pub variables: Vec<(&'static str, String)>,
}

impl Backup {
    /// Returns a `quorate` command for this backup. Its environment is cleared, so that it cannot reach another object store.
    ///
    /// # Errors
    /// Fails if the binary is missing.
    pub fn command(&self, subcommand: &[&str]) -> Result<Command> {
        let mut command = Command::new(quorate::binary()?);
        command.env_clear().envs(self.variables.iter().cloned());
        command.args(subcommand).arg(&self.url);
        Ok(command)
    }

    /// Returns the command of a backup agent with default options, for a Quorate or an Apache server.
    ///
    /// # Errors
    /// Fails if the binary is missing.
    pub fn default_agent(&self, server: &Server) -> Result<Command> {
        let mut command = self.command(&["backup", "run"])?;
        command.arg("--data-dir").arg(server.data_directory());
        command.arg(match server.kind {
            Kind::Apache => format!("--server={}", server.client_address()),
            Kind::Quorate => format!("--admin=http://{}", server.admin_address()),
        });
        Ok(command)
    }

    /// Returns the command of a backup agent that uploads the transaction log every second.
    ///
    /// # Errors
    /// Fails if the binary is missing.
    pub fn agent(&self, server: &Server, options: &[&str]) -> Result<Command> {
        let mut command = self.default_agent(server)?;
        command.arg("--log-every=1s").args(options);
        Ok(command)
    }

    /// Backs up once, and returns the reported zxid.
    ///
    /// # Errors
    /// Fails if the agent fails.
    pub fn once(&self, server: &Server, options: &[&str]) -> Result<String> {
        let said = shell::run(self.agent(server, options)?.arg("--once"))?;
        let line = said
            .lines()
            .find_map(|line| line.split_once("is complete up to "));
        Ok(line.context("no recovery point")?.1.to_owned())
    }

    /// Restores into the directory `to`.
    ///
    /// # Errors
    /// Fails if the restore is refused.
    pub fn restore(&self, to: &Path, options: &[&str]) -> Result<()> {
        let mut command = self.command(&["restore"])?;
        shell::run(command.arg("--to").arg(to).args(options)).map(drop)
    }

    /// Restores the backup, starts a server from it, and returns that server's tree. The inner error
    /// means that the restore failed.
    ///
    /// # Errors
    /// Fails if the server does not serve.
    pub fn restored(&self, options: &[&str]) -> Result<Result<Tree>> {
        let mut ensemble = Ensemble::configured(&[Kind::Quorate], &Settings::default())?;
        match self.restore(&ensemble.server(1)?.data_directory(), options) {
            Ok(()) => served(ensemble).map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    }
}

/// Starts a single server, and reads its tree.
///
/// # Errors
/// Fails if the server does not serve.
pub fn served(mut ensemble: Ensemble) -> Result<Tree> {
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    tree::read(ensemble.server(1)?.client_address())
}
