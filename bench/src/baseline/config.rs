//! Reads the few settings that a baseline server needs from the `zoo.cfg` that the test kit writes.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// The id of the server that leads.
pub(super) const LEADER: usize = 1;

#[derive(Debug)]
pub(super) struct Config {
    pub(super) id: usize,
    pub(super) client: SocketAddr,
    /// The quorum address of each member. Empty for a standalone server.
    pub(super) members: BTreeMap<usize, SocketAddr>,
    /// The directory of the snapshots.
    pub(super) data: PathBuf,
    /// The directory of the log.
    pub(super) log: PathBuf,
}

impl Config {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let text = fs::read_to_string(path)?;
        let settings: BTreeMap<&str, &str> = text.lines().flat_map(|l| l.split_once('=')).collect();
        let get = |key| settings.get(key).copied().context(key);
        let mut members = BTreeMap::new();
        for (key, line) in &settings {
            if let Some(id) = key.strip_prefix("server.") {
                let host_and_port: Vec<&str> = line.split(':').take(2).collect();
                members.insert(id.parse()?, host_and_port.join(":").parse()?);
            }
        }
        ensure!(members.len() <= 3, "the baseline has at most three servers");
        let data = Path::new(get("dataDir")?);
        let log = settings.get("dataLogDir").map_or(data, Path::new);
        Ok(Self {
            id: match members.is_empty() {
                true => LEADER,
                false => fs::read_to_string(data.join("myid"))?.trim().parse()?,
            },
            client: format!("{}:{}", get("clientPortAddress")?, get("clientPort")?).parse()?,
            members,
            data: data.join("version-2"),
            log: log.join("version-2"),
        })
    }
}
