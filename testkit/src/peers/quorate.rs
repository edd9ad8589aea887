//! Locates the prebuilt Quorate server binary, and builds the command that runs it.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};

/// Environment variable with the path of the server binary. The default is the workspace's release build.
const VARIABLE: &str = "QUORATE_BIN";

/// Returns the path of the server binary: `$QUORATE_BIN`, or `target/release/quorate`.
///
/// # Errors
/// Fails if the binary does not exist. The message says how to build it.
pub fn binary() -> Result<PathBuf> {
    let path = match env::var_os(VARIABLE).filter(|value| !value.is_empty()) {
        Some(path) => PathBuf::from(path),
        None => Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/release/quorate"),
    };
    if !path.is_file() {
        bail!(
            "no server at {}; build it with `cargo build --release -p quorate-server`, or name it in {VARIABLE}",
            path.display()
        );
    }
    Ok(path)
}

/// Returns the command that runs a server with the configuration file `config`. The system properties are passed in
/// `SERVER_JVMFLAGS`, as for Apache's start script.
///
/// # Errors
/// As [`binary`].
pub fn command(config: &Path, properties: &[String]) -> Result<Command> {
    Ok(command_of(&binary()?, config, properties))
}

/// Like [`command`], with the server at `binary`.
#[must_use]
pub fn command_of(binary: &Path, config: &Path, properties: &[String]) -> Command {
    let mut command = Command::new(binary);
    command.arg("serve").arg(config);
    let flags: Vec<String> = properties.iter().map(|p| format!("-D{p}")).collect();
    if !flags.is_empty() {
        command.env("SERVER_JVMFLAGS", flags.join(" "));
    }
    command
}
