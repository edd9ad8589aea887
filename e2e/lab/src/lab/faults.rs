//! Fault injection for a `Lab`: kills, terminates and partitions servers.

use anyhow::Result;
use quorate_testkit::network::Side;

use super::Lab;

impl Lab {
    /// The ids of all servers.
    #[must_use]
    pub fn ids(&self) -> Vec<u8> {
        self.ensemble.ids()
    }

    /// Sends SIGKILL to these servers.
    ///
    /// # Errors
    /// When one does not run.
    pub fn kill(&mut self, ids: &[u8]) -> Result<()> {
        for id in ids {
            self.server(*id)?.kill()?;
            self.faults += 1;
        }
        Ok(())
    }

    /// Sends SIGTERM to a server, and waits until it has ended.
    ///
    /// # Errors
    /// When it does not run, or does not end.
    pub fn terminate(&mut self, id: u8) -> Result<()> {
        self.faults += 1;
        self.server(id)?.terminate().map(drop)
    }

    /// Partitions these servers from the others, until the network is healed. Clients reach all.
    ///
    /// # Errors
    /// When there is no network.
    pub fn partition(&mut self, ids: &[u8]) -> Result<()> {
        self.faults += 1;
        let network = self.network()?;
        ids.iter().try_for_each(|id| network.place(*id, Side::B))
    }
}
