//! Samples the resource usage of a server.

use std::fs;
use std::net::SocketAddr;

use anyhow::Result;
use quorate_testkit::peers::{Server, four_letter};

/// A server's resource usage at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct ResourceUsage {
    /// Resident memory in bytes.
    pub(super) resident: u64,
    /// Number of open file descriptors.
    pub(super) descriptors: usize,
    pub(super) watches: u64,
    pub(super) sessions: u64,
}

impl ResourceUsage {
    pub(super) fn of(server: &mut Server) -> Result<Self> {
        let address = server.client_address();
        let process = server.process()?;
        let files = fs::read_dir(format!("/proc/{}/fd", process.id()))?;
        Ok(Self {
            resident: process.memory()?.resident,
            descriptors: files.count(),
            watches: number(address, "zk_watch_count")?,
            sessions: number(address, "zk_global_sessions")?,
        })
    }

    /// Formats the resource usage of all servers as one line.
    pub(super) fn line(all: &[Self]) -> String {
        let texts = all.iter().map(|s| {
            format!(
                "{} MiB, {} files, {} watches, {} sessions",
                s.resident >> 20,
                s.descriptors,
                s.watches,
                s.sessions
            )
        });
        texts.collect::<Vec<_>>().join("; ")
    }
}

/// Reads a numeric metric with the four-letter word `mntr`.
pub(super) fn number(address: SocketAddr, key: &str) -> Result<u64> {
    Ok(four_letter::monitored(address, key)?.parse()?)
}
