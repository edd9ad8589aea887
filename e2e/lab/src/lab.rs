//! The shared fixture of the fault tests: an ensemble, a write load, fault injection, and verification that no
//! acknowledged write is lost.
//!
//! `kill_loop`, `mixed` and `gray` are fault schedules for [`Lab::under_load`]. `reconfig` and `migrate` use the same load
//! and check, but change the membership. `transfers`, `histories`, `differential`, `slow_links` and `soak` have their own
//! clients and oracles.

pub mod alarms;
pub mod backup;
pub mod check;
pub(crate) mod downtime;
pub(crate) mod drivers;
mod faults;
pub mod hashes;
pub(crate) mod injector;
pub mod links;
pub(crate) mod members;
pub mod mix;

use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::load::{Acknowledged, Load};
use quorate_testkit::network::Network;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Ensemble, Kind, Server, Settings, tree};
use quorate_testkit::random::Random;

pub use mix::Mix;

/// Number of writer threads.
const WRITERS: usize = 4;

/// An ensemble under test, with its write load and its optional partitionable network.
#[derive(Debug)]
pub struct Lab {
    load: Option<Load>,
    /// The servers.
    pub ensemble: Ensemble,
    /// Declared after `ensemble`, so that the servers stop before their namespaces are removed.
    network: Option<Network>,
    /// Seeded random generator that chooses the faults.
    pub random: Random,
    /// Number of kills, restarts and partitions so far.
    pub faults: u32,
    /// Number of Apache servers that were restarted after a crash caused by a known Apache bug.
    pub apache_crashes: u32,
    /// Number of times that [`Lab::check`] retries a failed read of the trees. A wrong tree is never retried.
    pub read_retries: u32,
}

impl Lab {
    /// Creates a lab whose servers listen on loopback. The servers are not started.
    ///
    /// # Errors
    /// Fails if the directories or ports cannot be allocated.
    pub fn on_loopback(kinds: &[Kind], settings: &Settings, seed: u64) -> Result<Self> {
        Ok(Self::new(
            Ensemble::configured(kinds, settings)?,
            None,
            seed,
        ))
    }

    /// Creates a lab with each server in its own network namespace, which allows partitions. The servers are not started.
    ///
    /// # Errors
    /// As [`Lab::on_loopback`]. Also fails without root privileges.
    pub fn in_network(mix: &Mix, settings: &Settings, seed: u64) -> Result<Self> {
        Self::with_client_hosts(mix, settings, seed, 0)
    }

    /// Like [`Lab::in_network`], with `hosts` additional network namespaces for clients, numbered from the
    /// last server id plus one.
    pub(crate) fn with_client_hosts(
        mix: &Mix,
        settings: &Settings,
        seed: u64,
        hosts: u8,
    ) -> Result<Self> {
        let kinds = mix.kinds();
        let network = Network::create(u8::try_from(kinds.len())? + hosts)?;
        let ensemble = Ensemble::placed(&kinds, settings, |server| {
            server.live_in(network.namespace(server.id), network.address(server.id));
            server.observer = !mix.is_voter(server.id);
        })?;
        Ok(Self::new(ensemble, Some(network), seed))
    }

    fn new(ensemble: Ensemble, network: Option<Network>, seed: u64) -> Self {
        Self {
            load: None,
            ensemble,
            network,
            random: Random::new(seed),
            faults: 0,
            apache_crashes: 0,
            read_retries: 0,
        }
    }

    /// Runs a test, and stops the servers.
    ///
    /// # Errors
    /// Returns the test's error, with the path of the servers' directory, which is kept for debugging.
    pub fn run<T>(mut self, test: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let outcome = test(&mut self);
        outcome.with_context(|| format!("kept {}", self.ensemble.keep().display()))
    }

    /// Starts the servers and the load, runs a fault schedule, and checks the servers' trees and logs. Returns the
    /// number of acknowledged znodes.
    ///
    /// # Errors
    /// Fails if the schedule or [`Lab::check`] fails, or a server has falsely reported lost or damaged data.
    pub fn under_load(
        &mut self,
        pause: Duration,
        schedule: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<usize> {
        self.start_servers()?;
        self.start_load(pause)?;
        schedule(self)?;
        let nodes = self.check()?.nodes();
        alarms::check_none(&self.ensemble)?;
        Ok(nodes)
    }

    /// The server with this id.
    ///
    /// # Errors
    /// Fails if there is no such server.
    pub fn server(&mut self, id: u8) -> Result<&mut Server> {
        self.ensemble.server(id)
    }

    /// The network of the servers.
    ///
    /// # Errors
    /// Fails if the lab was created on loopback.
    pub fn network(&self) -> Result<&Network> {
        self.network.as_ref().context("the servers are on loopback")
    }

    /// Starts the stopped servers, and waits until all servers serve.
    ///
    /// # Errors
    /// Fails if a server does not start.
    pub fn start_servers(&mut self) -> Result<()> {
        self.ensemble.start_all()?;
        self.ensemble.wait_serving()
    }

    /// Starts the stopped servers and waits until all serve. Restarts any Apache server that crashes from a known Apache bug.
    ///
    /// # Errors
    /// As [`Ensemble::wait_serving_again`].
    pub fn start_servers_restarting(&mut self) -> Result<()> {
        self.ensemble.start_all()?;
        self.apache_crashes += self.ensemble.wait_serving_again()?;
        Ok(())
    }

    /// Starts the write load. Each writer sleeps for `pause` after each write.
    ///
    /// # Errors
    /// When the first server does not serve.
    pub fn start_load(&mut self, pause: Duration) -> Result<()> {
        let addresses = self.ensemble.addresses();
        self.load = Some(Load::start_with_pause(&addresses, WRITERS, pause)?);
        Ok(())
    }

    /// The write load, if it is running.
    #[must_use]
    pub fn load(&self) -> Option<&Load> {
        self.load.as_ref()
    }

    /// Waits until `more` further writes are acknowledged.
    ///
    /// # Errors
    /// Fails if the load is not running, or makes too little progress.
    pub fn wait_writes(&self, more: u64) -> Result<()> {
        let load = self.load.as_ref().context("there is no load")?;
        load.wait_progress(more, START_LIMIT)
    }

    /// Waits until `more` further writes are acknowledged. Restarts any Apache server that crashes from a known Apache bug.
    ///
    /// # Errors
    /// As [`Lab::wait_writes`] and [`Ensemble::start_ended`].
    pub fn wait_writes_restarting(&mut self, more: u64) -> Result<()> {
        let load = self.load.as_ref().context("there is no load")?;
        load.wait_progress_with(more, START_LIMIT, || {
            self.apache_crashes += self.ensemble.start_ended()?;
            Ok(())
        })
    }

    /// Stops the write load, removes the stopped servers from the lab, and checks that the others have equal trees with
    /// every acknowledged write.
    ///
    /// # Errors
    /// Fails if the trees differ or a write is missing.
    pub fn check(&mut self) -> Result<Acknowledged> {
        let acknowledged = self.load.take().context("there is no load")?.stop()?;
        self.ensemble.servers.retain(Server::is_started);
        self.ensemble.wait_serving()?;
        check::equal_digests(&self.ensemble)?;
        let mut trees = tree::read_all(&self.ensemble.addresses());
        for _ in 0..self.read_retries {
            if trees.is_err() {
                self.start_servers_restarting()?;
                trees = tree::read_all(&self.ensemble.addresses());
            }
        }
        check::trees(&self.ensemble, &trees?, &acknowledged)?;
        Ok(acknowledged)
    }
}
