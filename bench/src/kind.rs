//! The programs that the benchmarks measure.

use std::env;
use std::path::PathBuf;

use anyhow::Result;
use quorate_testkit::peers;

/// A server implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Kind {
    /// Apache ZooKeeper, the reference.
    Apache,
    /// This project's server.
    Quorate,
    /// A server that makes only the system calls of a replicated write. It keeps no data.
    Baseline,
}

impl Kind {
    /// The name in tables and messages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Apache => "Apache",
            Self::Quorate => "Quorate",
            Self::Baseline => "baseline",
        }
    }

    /// Returns the kind as which the test kit starts this server, and the binary that replaces the usual one.
    ///
    /// # Errors
    /// Fails if the path of this program is unknown.
    pub fn program(self) -> Result<(peers::Kind, Option<PathBuf>)> {
        Ok(match self {
            Self::Apache => (peers::Kind::Apache, None),
            Self::Quorate => (peers::Kind::Quorate, None),
            Self::Baseline => (peers::Kind::Quorate, Some(env::current_exe()?)),
        })
    }
}
