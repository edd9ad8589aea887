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
    /// Fails if a server is not running.
    pub fn kill(&mut self, ids: &[u8]) -> Result<()> {
        for id in ids {
            self.server(*id)?.kill()?;
            self.faults += 1;
        }
        Ok(())
    }

    /// Sends SIGTERM to a server, and waits until it has exited.
    ///
    /// # Errors
    /// Fails if the server is not running, or does not exit.
    pub fn terminate(&mut self, id: u8) -> Result<()> {
        self.faults += 1;
        self.server(id)?.terminate().map(drop)
    }

    /// Partitions these servers from the others, until the network is healed. Clients can still reach all servers.
    ///
    /// # Errors
    /// Fails if the lab was created on loopback.
    pub fn partition(&mut self, ids: &[u8]) -> Result<()> {
        self.faults += 1;
        let network = self.network()?;
        ids.iter().try_for_each(|id| network.place(*id, Side::B))
    }
}
