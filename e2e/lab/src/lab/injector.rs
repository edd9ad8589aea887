//! Applies the faults of a schedule to a lab. Like a supervisor, it restarts every server that exits.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_testkit::client_program::now_ms;
use quorate_testkit::delay::DelayQueue;
use quorate_testkit::disk::faulty::BadDisk;
use quorate_testkit::network::CLIENTS;
use quorate_testkit::peers::Server;
use rustix::process::Signal;

use super::Lab;
use super::links::Links;
use crate::limits::cgroup::Cgroup;

/// The end time of a permanent fault, which stays active while the ensemble recovers from the other faults.
pub(crate) const FOREVER: u64 = u64::MAX;

/// The packets that a partition affects, seen from the faulty servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cut {
    Silent,
    Reset,
    Inbound,
    Outbound,
    QuorumPort,
    ElectionPort,
    QuorumIn,
    QuorumOut,
    ElectionIn,
    ElectionOut,
    /// Drops all packets of the faulty servers, including those to and from clients.
    Total,
}

/// The kind and severity of a fault. Network faults affect the links between servers, in both directions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Delay {
        one_way: u64,
    },
    Bandwidth {
        mbit: u64,
    },
    Loss {
        percent: u64,
    },
    Partition(Cut),
    SlowDisk {
        fsync: u64,
    },
    HungDisk,
    CpuQuota {
        percent: u64,
    },
    /// The server process is paused for `stopped` out of every `period` milliseconds. Unlike a CPU quota, this slows Apache and
    /// Quorate equally, however much CPU time each needs.
    Stall {
        stopped: u64,
        period: u64,
    },
    Kill,
    Terminate,
    /// The server is killed, and returns with an empty disk.
    Replace,
}

/// A fault, the servers that it hits, and its time interval in milliseconds. `positions` are indexes into the list of server ids
/// given to [`Injector::arm`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) effect: Effect,
    pub(crate) positions: Range<usize>,
    pub(crate) time: Range<u64>,
}

/// A scheduled fault, with the ids of the servers that it hits.
struct Injection {
    fault: Fault,
    ids: Vec<u8>,
    /// The link faults to undo when this fault ends. `Some` exactly while the fault is active.
    links: Option<Links>,
}

#[derive(Default)]
pub(crate) struct Injector {
    injections: Vec<Injection>,
    disks: BTreeMap<u8, BadDisk>,
    quotas: BTreeMap<u8, Cgroup>,
    /// The packet delay queues. They outlive their fault, so that the last delayed packets are delivered.
    queues: Vec<DelayQueue>,
    stopped: BTreeSet<u8>,
    /// Number of server processes that have exited.
    pub(crate) exits: u32,
    /// Notable events with their Unix times in milliseconds.
    pub(crate) timeline: Vec<(u64, String)>,
}

impl Injector {
    /// Creates an injector, and mounts a fault-injecting disk on each server's data directory.
    pub(crate) fn new(lab: &Lab) -> Result<Self> {
        let mount =
            |server: &Server| Ok((server.id, BadDisk::mounted_at(&server.data_directory())?));
        let disks = lab
            .ensemble
            .servers
            .iter()
            .map(mount)
            .collect::<Result<_>>()?;
        Ok(Self {
            disks,
            ..Self::default()
        })
    }

    /// Replaces the scheduled faults, none of which may be active, with `faults`. A fault names its servers by index into
    /// `order`, a list of server ids.
    pub(crate) fn arm(&mut self, faults: &[Fault], order: &[u8]) -> Result<()> {
        self.injections.clear();
        for fault in faults.iter().cloned() {
            let ids = order
                .get(fault.positions.clone())
                .context("no such position")?
                .to_vec();
            self.injections.push(Injection {
                fault,
                ids,
                links: None,
            });
        }
        Ok(())
    }

    /// Starts and ends faults, to match the schedule at `elapsed` milliseconds.
    pub(crate) fn advance(&mut self, lab: &mut Lab, elapsed: u64) -> Result<()> {
        for Injection { fault, ids, links } in &mut self.injections {
            if fault.time.contains(&elapsed) == links.is_some() {
                continue;
            }
            let change = if let Some(mut links) = links.take() {
                links.heal(lab.network()?)?;
                "ended"
            } else {
                let links = links.insert(Links::default());
                for id in lab.ids() {
                    self.queues
                        .extend(impair_links(lab, links, fault.effect, ids, id)?);
                }
                "began"
            };
            self.timeline.push((
                now_ms(),
                format!("fault {change}: {:?} on servers {ids:?}", fault.effect),
            ));
            let signal = if fault.effect == Effect::Terminate {
                Signal::TERM
            } else {
                Signal::KILL
            };
            for id in ids
                .iter()
                .filter(|_| links.is_some() && is_shutdown(fault.effect))
            {
                if let Ok(process) = lab.server(*id)?.process() {
                    process.signal(signal)?;
                }
            }
        }
        ensure!(
            !self.queues.iter().any(DelayQueue::has_failed),
            "packets were not delayed"
        );
        lab.ensemble
            .servers
            .iter_mut()
            .try_for_each(|server| self.supervise(server, elapsed))
    }

    /// Applies the active disk, CPU and process faults to a server, and restarts it if it has exited. Never waits for
    /// the process, because a process that is blocked on its disk can neither stop nor exit.
    fn supervise(&mut self, server: &mut Server, elapsed: u64) -> Result<()> {
        let id = server.id;
        let (mut fsync_delay, mut quota) = (Duration::ZERO, None);
        let (mut is_stopped, mut is_down, mut is_replaced) = (false, false, false);
        let active = self
            .injections
            .iter()
            .filter(|i| i.links.is_some() && i.ids.contains(&id));
        for Injection { fault, .. } in active {
            match fault.effect {
                Effect::SlowDisk { fsync } => {
                    fsync_delay = fsync_delay.max(Duration::from_millis(fsync))
                }
                Effect::HungDisk => fsync_delay = Duration::MAX,
                Effect::CpuQuota { percent } => quota = Some(percent),
                Effect::Stall { stopped, period } => {
                    is_stopped = (elapsed - fault.time.start) % period < stopped
                }
                Effect::Kill | Effect::Terminate => is_down = true,
                Effect::Replace => (is_down, is_replaced) = (true, true),
                Effect::Delay { .. }
                | Effect::Bandwidth { .. }
                | Effect::Loss { .. }
                | Effect::Partition(_) => {}
            }
        }
        self.disks
            .get(&id)
            .context("no such disk")?
            .delay_syncs(fsync_delay);
        if server.is_started() && (is_replaced || server.process()?.ended()?.is_some()) {
            let status = server.process()?.terminate()?;
            server.kill()?;
            self.exits += 1;
            self.timeline
                .push((now_ms(), format!("server {id} exited with {status}")));
            self.stopped.remove(&id);
            self.quotas.remove(&id);
            if is_replaced {
                self.disks.remove(&id);
                self.disks
                    .insert(id, BadDisk::mounted_at(&server.data_directory())?);
                fs::write(server.data_directory().join("myid"), id.to_string())?;
            }
        }
        if !server.is_started() && !is_down {
            server.start()?;
        }
        let Ok(process) = server.process() else {
            return Ok(());
        };
        if is_stopped && self.stopped.insert(id) {
            process.signal(Signal::STOP)?;
        } else if !is_stopped && self.stopped.remove(&id) {
            process.go_on()?;
        }
        if let Some(percent) = quota.filter(|_| !self.quotas.contains_key(&id)) {
            let group = Cgroup::with_cpu(&format!("quorate-quota-{}", process.id()), percent)?;
            group.add(process)?;
            self.quotas.insert(id, group);
        } else if quota.is_none()
            && let Some(group) = self.quotas.remove(&id)
        {
            group.release(process)?;
        }
        Ok(())
    }

    /// Kills the servers, and unmounts their disks.
    pub(crate) fn shut_down(self, lab: &mut Lab) -> Result<()> {
        for disk in self.disks.values() {
            disk.delay_syncs(Duration::ZERO);
        }
        lab.ensemble
            .servers
            .iter_mut()
            .filter(|server| server.is_started())
            .try_for_each(Server::kill)
    }
}

fn is_shutdown(effect: Effect) -> bool {
    matches!(effect, Effect::Kill | Effect::Terminate | Effect::Replace)
}

/// Applies a network fault that affects the servers `faulty`, by configuring the namespace of the server `id`.
fn impair_links(
    lab: &Lab,
    links: &mut Links,
    effect: Effect,
    faulty: &[u8],
    id: u8,
) -> Result<Option<DelayQueue>> {
    let (network, mut peers) = (lab.network()?, lab.ids());
    let (is_faulty, hits_all) = (faulty.contains(&id), faulty.len() == peers.len());
    // In a partition, the faulty servers can still reach each other. The exception is a partition of all
    // servers, which cuts every link.
    let is_split = matches!(effect, Effect::Partition(_)) && !hits_all;
    peers.retain(|peer| match (is_faulty, faulty.contains(peer)) {
        (true, true) => *peer != id && !is_split,
        (this, other) => this || other,
    });
    let servers = lab.ensemble.servers.iter();
    let mut filter = |action: &str| links.filter(network, &peers, id, action);
    match effect {
        Effect::Delay { one_way } => {
            filter(&DelayQueue::target())?;
            return DelayQueue::start(&network.namespace(id), Duration::from_millis(one_way))
                .map(Some);
        }
        Effect::Bandwidth { mbit } => links.limit(network, id, &peers, mbit)?,
        Effect::Loss { percent } => filter(&format!(
            "-m statistic --mode random --probability 0.{percent:02} -j DROP"
        ))?,
        Effect::Partition(Cut::Total) if is_faulty => {
            filter("-j DROP")?;
            links.filter(network, &[CLIENTS], id, "-j DROP")?;
            links.cut(network, id, CLIENTS)?;
        }
        Effect::Partition(Cut::Inbound | Cut::QuorumIn | Cut::ElectionIn) if !is_faulty => {}
        Effect::Partition(Cut::Outbound | Cut::QuorumOut | Cut::ElectionOut)
            if is_faulty && is_split => {}
        Effect::Partition(Cut::Silent | Cut::Total | Cut::Inbound | Cut::Outbound) => {
            filter("-j DROP")?
        }
        Effect::Partition(Cut::Reset) => {
            filter("--tcp-flags RST NONE -j REJECT --reject-with tcp-reset")?
        }
        Effect::Partition(Cut::QuorumPort | Cut::QuorumIn | Cut::QuorumOut) => {
            links.cut_ports(network, &peers, id, servers.map(|s| s.ports.quorum))?;
        }
        Effect::Partition(Cut::ElectionPort | Cut::ElectionIn | Cut::ElectionOut) => {
            links.cut_ports(network, &peers, id, servers.map(|s| s.ports.election))?;
        }
        Effect::SlowDisk { .. }
        | Effect::HungDisk
        | Effect::CpuQuota { .. }
        | Effect::Stall { .. }
        | Effect::Kill
        | Effect::Terminate
        | Effect::Replace => {}
    }
    Ok(None)
}
