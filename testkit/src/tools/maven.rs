//! Downloads Java dependencies with Maven.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::shell;

/// Copies the runtime dependencies of the Maven project `pom`, including transitive ones, into `directory`.
///
/// # Errors
/// Fails if Maven is missing or fails.
pub fn copy_dependencies(pom: &Path, directory: &Path) -> Result<()> {
    shell::run(
        Command::new("mvn")
            .args(["-q", "-B", "-ntp", "dependency:copy-dependencies"])
            .arg("-DincludeScope=runtime")
            .arg(format!("-DoutputDirectory={}", directory.display()))
            .arg("-f")
            .arg(pom),
    )
    .context("is Maven installed?")?;
    Ok(())
}
