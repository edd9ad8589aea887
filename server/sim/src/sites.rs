//! Simulates an ensemble of three sites, and an administrator who handles disasters in any order.
//!
//! Sites are lost, cut off, promoted, recovered, restored, removed and created again, and their secrets change. The servers run
//! the production code of `zk_core::site`, which decides which ensemble a server joins, and which side may serve after a forced
//! recovery. `exchange` carries the status messages between the servers, `administrator` plays the Kubernetes operators and the
//! administrator, and `oracles` has the invariants.

mod administrator;
mod exchange;
mod oracles;

use std::collections::BTreeMap;

use zk_core::Status;
use zk_core::site::{RegistryView, Rejoined, Standing};

use crate::invariants::ledger::Exception;
use crate::invariants::{CheckResult, ensure};
use crate::queue::Us;
use crate::server::settings::SITE_ROUND_MS;
use crate::world::World;

/// The server ids of each site. The servers of the first site form the initial ensemble.
const SITES: [&[u8]; 3] = [&[1, 2, 3], &[4, 5, 6], &[7]];

const POLL_US: Us = 10_000;

/// Time after which an undisturbed ensemble has finished reacting to an event.
const SETTLE_US: Us = 10 * SITE_ROUND_MS * 1_000;

/// Time within which all servers must agree after the last event, including the administrator's commands.
const CONVERGE_MAX_US: Us = 40_000_000;

/// The state of a multi-site run: the world, and the data that real servers and operators keep outside `zk_core`.
struct Sites<'a> {
    world: &'a mut World,
    /// Each server's copy of the site registry, which records the removed sites. It is replicated from the leader, and is lost
    /// with the disk.
    registries: BTreeMap<u8, RegistryView>,
    /// The servers that each server has seen with the history of its latest forced recovery.
    rejoined: BTreeMap<u8, Rejoined>,
    /// The secret with which each site signs its status messages. A signature is valid only between sites with equal secrets.
    secrets: [u8; 3],
    /// The site that is cut off from the others.
    isolated: Option<usize>,
    /// The last id that was assigned to a site registry or to the removal of a site.
    serial: i32,
    exchange: exchange::Exchange,
    oracles: oracles::Oracles,
}

fn site_of(sid: u8) -> usize {
    let site = SITES.iter().position(|servers| servers.contains(&sid));
    site.unwrap_or_default()
}

fn servers_of(site: usize) -> impl Iterator<Item = u8> {
    SITES.get(site).copied().unwrap_or_default().iter().copied()
}

fn all_servers() -> impl Iterator<Item = u8> {
    (0..SITES.len()).flat_map(servers_of)
}

/// Returns the voters of the committed config.
fn voters_of(status: &Status) -> Vec<u8> {
    let voters = status.configs.iter().flat_map(|c| c.committed.voters());
    voters.filter_map(|sid| u8::try_from(sid.0).ok()).collect()
}

impl World {
    /// Runs a random sequence of disasters and commands, and then requires that the documented remedies reunite the sites.
    pub(crate) fn run_sites(&mut self) -> CheckResult {
        self.cx.checks.ledger.except(Exception::ForcedRecovery);
        let registry = RegistryView {
            id: Some("first".into()),
            removals: Vec::new(),
        };
        let mut sites = Sites {
            world: self,
            registries: servers_of(0).map(|sid| (sid, registry.clone())).collect(),
            rejoined: BTreeMap::new(),
            secrets: [0; 3],
            isolated: None,
            serial: 0,
            exchange: exchange::Exchange::default(),
            oracles: oracles::Oracles::default(),
        };
        sites.converge()?;
        for _ in 0..sites.world.operation_dice.between(3, 14) {
            sites.act()?;
            let dice = &mut sites.world.operation_dice;
            let us = match dice.percent(60) {
                true => SETTLE_US + POLL_US,
                false => dice.log_uniform(POLL_US, SETTLE_US),
            };
            sites.run_for(us)?;
        }
        sites.world.cx.faults_enabled = false;
        sites.converge()?;
        sites.world.check_copies()
    }
}

impl Sites<'_> {
    fn now(&self) -> Us {
        self.world.cx.q.now()
    }

    fn status(&self, sid: u8) -> Option<Status> {
        let process = self.world.servers.get(&sid)?.process.as_ref()?;
        Some(process.peer.status())
    }

    fn registry(&self, sid: u8) -> RegistryView {
        self.registries.get(&sid).cloned().unwrap_or_default()
    }

    fn standing(&self, sid: u8) -> Option<Standing> {
        Some(Standing::new(&self.status(sid)?, self.registry(sid)))
    }

    /// Returns the leaders that serve clients.
    fn leaders(&self) -> Vec<(u8, Status)> {
        let serving = self.world.cx.checks.serving.keys();
        let leading = serving.filter(|sid| self.world.cx.open_quorum_ports.contains(sid));
        leading
            .filter_map(|sid| Some((*sid, self.status(*sid)?)))
            .collect()
    }

    fn are_connected(&self, a: u8, b: u8) -> bool {
        (self.isolated).is_none_or(|site| (site_of(a) == site) == (site_of(b) == site))
    }

    fn note(&mut self, site: usize, what: &'static str) {
        let cx = &mut self.world.cx;
        let text = || format!("{what}, site {site}");
        cx.trace
            .record(cx.q.now(), "sites", 0, what.as_bytes(), text);
    }

    fn run_for(&mut self, us: Us) -> CheckResult {
        let end = self.now() + us;
        while self.now() < end {
            self.world.run_for(POLL_US)?;
            self.check_oracles()?;
            self.exchange_statements()?;
            self.operate();
        }
        Ok(())
    }

    /// Ends all faults, and repeats the administrator's repairs until all servers serve under one leader.
    fn converge(&mut self) -> CheckResult {
        self.end_faults();
        let end = self.now() + CONVERGE_MAX_US;
        loop {
            self.run_for(SETTLE_US)?;
            let leader_of = |sid| self.status(sid).filter(|s| s.serving)?.leader;
            if leader_of(1).is_some() && all_servers().all(|sid| leader_of(sid) == leader_of(1)) {
                return Ok(());
            }
            ensure(self.now() < end, "liveness", || {
                format!("the sites do not agree: {}", self.world.describe())
            })?;
            self.apply_remedies()?;
        }
    }
}
