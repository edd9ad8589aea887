//! Searches the servers and their files for the acknowledged writes.

use std::fmt;
use std::fs::{self, File};
use std::io::Read;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use quorate_testkit::peers::tree::{self, Tree};
use quorate_testkit::peers::{Ensemble, four_letter};

use super::fixture::payload;

/// Number of bytes that are searched in each file. The rest of a log is preallocated space.
const SEARCHED_LEN: u64 = 1 << 18;

/// Where the acknowledged writes are found at the end of a test case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// Every server that serves clients has all acknowledged writes.
    Served,
    /// Some of the servers that serve clients have all acknowledged writes, and others lack some.
    Diverged,
    /// No server serves all acknowledged writes, but each write is still in a file of some server.
    Kept,
    /// At least one acknowledged write is in no file of any server.
    Lost,
}

impl Fate {
    pub(super) const ALL: [Self; 4] = [Self::Served, Self::Diverged, Self::Kept, Self::Lost];
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Served => "served",
            Self::Diverged => "missing on some servers",
            Self::Kept => "only in a file",
            Self::Lost => "lost",
        })
    }
}

/// The result of one case.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outcome {
    pub(super) fate: Fate,
    /// Number of servers that do not serve.
    pub(super) down: usize,
}

impl Outcome {
    pub(super) fn observe(ensemble: &Ensemble, written: &[String]) -> Result<Self> {
        let mut serving: Vec<SocketAddr> = ensemble.addresses();
        serving.retain(|address| four_letter::mode(*address).is_ok());
        let is_complete = |tree: &&Tree| {
            written.iter().all(|path| {
                let data = tree.get(path).and_then(|(data, _)| data.as_deref());
                data == Some(payload(path).as_bytes())
            })
        };
        let fate = match tree::read_all(&serving)?.iter().filter(is_complete).count() {
            0 if files_have(ensemble, written)? => Fate::Kept,
            0 => Fate::Lost,
            complete if complete == serving.len() => Fate::Served,
            _ => Fate::Diverged,
        };
        let down = ensemble.servers.len() - serving.len();
        Ok(Self { fate, down })
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.down {
            0 => write!(f, "{}", self.fate),
            down => write!(f, "{}, {down} down", self.fate),
        }
    }
}

fn files_have(ensemble: &Ensemble, written: &[String]) -> Result<bool> {
    let mut missing = written.iter().map(|path| payload(path)).collect();
    for server in &ensemble.servers {
        remove_found(&server.data_directory(), &mut missing)?;
    }
    Ok(missing.is_empty())
}

/// Searches the files below `directory`, and removes each payload that it finds from `missing`.
fn remove_found(directory: &Path, missing: &mut Vec<String>) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_found(&path, missing)?;
            continue;
        }
        let mut content = Vec::new();
        File::open(path)?
            .take(SEARCHED_LEN)
            .read_to_end(&mut content)?;
        let content = String::from_utf8_lossy(&content);
        let content = content.trim_end_matches('\0');
        missing.retain(|payload| !content.contains(payload));
    }
    Ok(())
}
