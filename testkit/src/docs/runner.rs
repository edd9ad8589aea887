//! Runs documentation command blocks in a temporary directory that resembles a checkout, with the required programs on
//! the `PATH`.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group};

use super::blocks::{Block, RunEnvironment, Treatment};
use super::root;
use crate::peers::wait_for;

/// Repository directories that the documented commands refer to.
const LINKED_DIRECTORIES: [&str; 3] = ["charts", "deploy", "examples"];

/// Timeout of a command block. A changed setting can take two minutes to reach the pods.
const LIMIT: Duration = Duration::from_secs(180);

/// Timeout of a block marked `cluster long` or `production`.
const LONG_LIMIT: Duration = Duration::from_secs(600);

/// Runs command blocks sequentially in one temporary directory.
#[derive(Debug)]
pub struct BlockRunner {
    directory: tempfile::TempDir,
    variables: Vec<(&'static str, OsString)>,
}

impl BlockRunner {
    /// Creates the temporary directory, and puts each of `programs` at the front of the `PATH` under the given name.
    ///
    /// # Errors
    /// Fails if the directory or its symlinks cannot be created.
    pub fn new(programs: &[(&str, &Path)]) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let bin = directory.path().join("bin");
        fs::create_dir(&bin)?;
        for name in LINKED_DIRECTORIES {
            symlink(root().join(name), directory.path().join(name))?;
        }
        for (name, program) in programs {
            symlink(program, bin.join(name))
                .with_context(|| format!("cannot put {} on the PATH", program.display()))?;
        }
        let mut path = bin.into_os_string();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        Ok(Self {
            directory,
            variables: vec![("PATH", path)],
        })
    }

    /// The directory in which blocks are run.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Sets an environment variable for all blocks.
    pub fn set(&mut self, name: &'static str, value: impl AsRef<OsStr>) {
        self.variables.push((name, value.as_ref().to_owned()));
    }

    /// Runs a block until it exits or prints its `until` text. Each pair in `placeholders` is a word in the block and its
    /// replacement.
    ///
    /// # Errors
    /// Fails if a command fails or the block times out. The error includes the block's output.
    pub fn run(&self, block: &Block, placeholders: &[(&str, &str)]) -> Result<()> {
        let Treatment::Run { place, until } = &block.treatment else {
            bail!("{} is not to be run", block.at());
        };
        let limit = match place {
            RunEnvironment::Here | RunEnvironment::Cluster => LIMIT,
            RunEnvironment::ClusterLong | RunEnvironment::Production => LONG_LIMIT,
        };
        let text = filled_in(&block.text, placeholders);
        let log = self.directory.path().join(".output");
        let mut group = ProcessGroup(self.start(&text, &log)?);
        let printed = || String::from_utf8_lossy(&fs::read(&log).unwrap_or_default()).into_owned();
        let ended = wait_for("the block", limit, || {
            let shown = until
                .as_ref()
                .is_some_and(|until| printed().contains(until));
            let status = group.0.try_wait()?;
            ensure!(shown || status.is_some(), "it is running");
            Ok(status)
        });
        let ended = ended.with_context(|| format!("{}:\n{text}\n{}", block.at(), printed()))?;
        let printed = printed();
        let good = match until {
            Some(until) => printed.contains(until),
            None => ended.is_some_and(|status| status.success()),
        };
        let why = until.as_ref().map_or_else(
            || "a command failed".to_owned(),
            |until| format!("{until:?} was not printed"),
        );
        ensure!(good, "{}: {why}:\n{text}\n{printed}", block.at());
        Ok(())
    }

    fn start(&self, text: &str, log: &Path) -> Result<Child> {
        let file = File::create(log)?;
        let mut command = Command::new("bash");
        command
            .args(["-euo", "pipefail", "-c", text])
            .current_dir(self.directory.path())
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .process_group(0);
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        command.spawn().context("cannot start bash")
    }
}

/// The process group of a running command block.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // Ignore the error: usually the whole process group has exited already.
        kill_process_group(Pid::from_child(&self.0), Signal::KILL).ok();
        self.0.wait().ok();
    }
}

/// Replaces each placeholder that occurs in `text` as a whole word.
fn filled_in(text: &str, placeholders: &[(&str, &str)]) -> String {
    let in_word = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.' | '/');
    let mut filled = String::new();
    for piece in text.split_inclusive(|c| !in_word(c)) {
        let word = piece.trim_end_matches(|c| !in_word(c));
        let (_, behind) = piece.split_at(word.len());
        let found = placeholders.iter().find(|(name, _)| *name == word);
        filled.push_str(found.map_or(word, |(_, value)| value));
        filled.push_str(behind);
    }
    filled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_substituted_only_as_whole_words() {
        let pairs = [("NAME", "orders"), ("MY-NAME", "me"), ("ZONE", "a")];
        let text = "x NAME -l e=NAME,z=ZONE MY-NAME NAMES .NAME 'NAME'\n";
        let wanted = "x orders -l e=orders,z=a me NAMES .NAME 'orders'\n";
        assert_eq!(filled_in(text, &pairs), wanted);
    }
}
