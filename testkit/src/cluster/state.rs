//! The cluster's state file. `up` records its changes in it, so that `down` can undo them from another process.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::cluster::layout::Layout;
use crate::cluster::processes::Identity;

/// A process that `up` started.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StartedProcess {
    /// Name of the process and of its log file.
    pub name: String,
    /// Pid and start time of the process.
    #[serde(flatten)]
    pub identity: Identity,
}

/// A kernel setting that was changed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Setting {
    /// The file below `/proc/sys`.
    pub path: PathBuf,
    /// The original value, which `down` restores.
    pub before: String,
}

/// The content of `state.json`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The cluster's Kubernetes version, or `None` for the default.
    pub kubernetes: Option<String>,
    /// All started processes, in start order.
    pub processes: Vec<StartedProcess>,
    /// Kernel settings to restore at teardown.
    pub settings: Vec<Setting>,
    /// Hard-coded host directories that the Kubernetes components create and that did not exist before the cluster.
    pub new_directories: Vec<PathBuf>,
}

impl State {
    /// Reads `state.json`. Returns an empty state if the cluster was never started.
    ///
    /// # Errors
    /// Fails if the file exists but cannot be read or parsed.
    pub fn load(layout: &Layout) -> Result<Self> {
        let path = layout.state().join("state.json");
        if !path.exists() {
            return Ok(Self::default());
        }
        let text = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_slice(&text)
            .with_context(|| format!("{} is not a cluster's state", path.display()))
    }

    /// Writes `state.json` atomically, by renaming a temporary file.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn save(&self, layout: &Layout) -> Result<()> {
        let path = layout.state().join("state.json");
        let partial = path.with_extension("partial");
        fs::write(&partial, serde_json::to_vec_pretty(self)?)?;
        fs::rename(&partial, &path)?;
        Ok(())
    }
}
