//! Runs one slow link test case on one ensemble.

use std::io::Write;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::client_program::now_ms;
use quorate_testkit::delay::DelayQueue;
use quorate_testkit::network::Network;
use quorate_testkit::peers::client::{create_op, framed};
use quorate_testkit::peers::{Client, Kind, Settings, programs};
use quorate_testkit::shell;
use zk_wire::Xid;
use zk_wire::client::{MultiResult, ReadOp, Request};

use super::Case;
use super::holder::Holder;
use crate::lab::drivers::{Drivers, Library};
use crate::lab::links::Links;
use crate::lab::{Lab, Mix};
use crate::limits::cgroup::Cgroup;
use crate::limits::pressure::{self, LARGE_LEN, LARGE_PATH};

/// Memory limit of each Quorate server in bytes. The stalled sessions take most of its limit for slow clients.
const MEMORY: u64 = 512 << 20;

/// Bandwidth of each holder's link, in each direction.
const MBIT: u64 = 2;

const SESSION: Duration = Duration::from_secs(10);
const OUTAGE: Duration = Duration::from_secs(3);

/// Number of link outages while the clients work off their backlog, and the pause before each outage.
const OUTAGES: usize = 3;
const BEFORE_OUTAGE: Duration = Duration::from_secs(5);

/// Timeout of each step.
const LIMIT: Duration = Duration::from_secs(60);

/// Interval at which a client of the leader checks whether the locks are still held.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Number of znodes created at once below Curator's cache, and the length of their parent's name. Together
/// they cause 6 MB of watch events.
const BURST_ZNODES: usize = 3000;
const NAME_LEN: usize = 2000;

/// The count and the size in bytes of the reads, and then of the writes, that the kazoo client sends in one asynchronous batch.
const READS: (usize, usize) = (600, 10_000);
const WRITES: (usize, usize) = (3, 700_000);

/// Number of extra sessions that never read their replies, on the server to which the lock-holding clients are connected.
const NOT_READING: usize = 12;

/// Number of extra sessions on that server that never complete a large request.
const INCOMPLETE: usize = 100;

/// A client that holds a lock: its name, which is also the lock's name, its library and its network namespace.
#[derive(Debug, Clone, Copy)]
pub(super) struct Host {
    pub(super) name: &'static str,
    library: Library,
    number: u8,
}

const CURATOR: Host = Host {
    name: "Curator",
    library: Library::Java,
    number: 4,
};
const KAZOO: Host = Host {
    name: "kazoo",
    library: Library::Kazoo,
    number: 5,
};
pub(super) const HOSTS: [Host; 2] = [CURATOR, KAZOO];

/// Runs a test case, and returns the final state of the lock holder on each of [`HOSTS`]. The logs are
/// kept if `judge` rejects these states.
pub(super) fn run(
    kind: Kind,
    case: Case,
    judge: impl FnOnce(&[Holder; 2]) -> Result<()>,
) -> Result<[Holder; 2]> {
    let settings = Settings {
        tick: Duration::from_secs(2),
        extra: ["initLimit=10", "syncLimit=5"].map(str::to_owned).into(),
        ..Settings::default()
    };
    let mix = Mix {
        voters: vec![kind; 3],
        observers: Vec::new(),
    };
    // Declared before the lab, so that the servers exit before their cgroups are removed.
    let mut groups = Vec::new();
    Lab::with_client_hosts(&mix, &settings, 1, 2)?.run(|lab| {
        for server in lab
            .ensemble
            .servers
            .iter_mut()
            .filter(|_| kind == Kind::Quorate)
        {
            let name = format!("quorate-slow-links-{}-{}", std::process::id(), server.id);
            let group = Cgroup::with_memory(&name, MEMORY)?;
            group.within(|| server.start())?;
            groups.push(group);
        }
        lab.start_servers()?;
        let leader = lab.ensemble.leader()?;
        let follower = leader % 3 + 1;
        let leader_address = lab.server(leader)?.client_address();
        let address = lab.server(follower)?.client_address();
        let mut trial = Trial::start(lab, leader_address, follower)?;
        trial.take_locks(address)?;
        beside_stalled_neighbours(address, || trial.play(case))?;
        let holders = trial.holders;
        for server in &mut lab.ensemble.servers {
            let ended = server.process()?.ended()?;
            ensure!(
                ended.is_none(),
                "server {} has exited: {ended:?}",
                server.id
            );
        }
        judge(&holders)?;
        Ok(holders)
    })
}

/// Runs `work` while other sessions of `server` stall in their uploads, or never read their large replies.
fn beside_stalled_neighbours(server: SocketAddr, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let path = LARGE_PATH.to_owned();
    let reads = Request::MultiRead(vec![ReadOp::GetData { path }; 8]);
    let reads = framed(&reads.encode_with_header(Xid(1)));
    let open_reader = || {
        let mut stream = pressure::session(server, LIMIT)?;
        stream.write_all(&reads).map(|()| stream)
    };
    let (stop, mut readers) = (AtomicBool::new(false), Vec::new());
    thread::scope(|scope| {
        let refill = || pressure::refill(&mut readers, NOT_READING, open_reader);
        let neighbours = [
            scope.spawn(|| pressure::requests(server, INCOMPLETE, &stop)),
            scope.spawn(|| pressure::rounds(&stop, refill)),
        ];
        let outcome = work();
        stop.store(true, Ordering::Relaxed);
        outcome?;
        for thread in neighbours {
            ensure!(
                thread.join().is_ok_and(|sessions| sessions > 0),
                "no neighbour had a session"
            );
        }
        Ok(())
    })
}

struct Trial<'a> {
    network: &'a Network,
    /// The id of the follower to which the lock-holding clients are connected.
    server: u8,
    drivers: Drivers,
    holders: [Holder; 2],
    last_request: usize,
    /// A client of the leader on a fast link, which checks whether the locks are still held.
    rival: Client,
    has_locks: bool,
    queues: Vec<DelayQueue>,
}

fn burst_parent() -> String {
    format!("/cache/{}", "x".repeat(NAME_LEN))
}

impl<'a> Trial<'a> {
    fn start(lab: &'a Lab, leader: SocketAddr, server: u8) -> Result<Self> {
        let (network, mut links) = (lab.network()?, Links::default());
        let programs = [programs::curator_driver()?, programs::kazoo_driver()?];
        let mut rival = Client::connect(leader, LIMIT)?;
        for path in ["/cache", &burst_parent(), "/archive"] {
            rival.create(path, &[], 0)?;
        }
        rival.create("/item", &vec![0; READS.1], 0)?;
        rival.create(LARGE_PATH, &vec![0; LARGE_LEN], 0)?;
        links.limit(network, server, &HOSTS.map(|host| host.number), MBIT)?;
        let mut queues = vec![DelayQueue::start(&network.namespace(server), OUTAGE)?];
        let mut commands = Vec::new();
        for (host, command) in HOSTS.into_iter().zip(programs) {
            let namespace = network.namespace(host.number);
            links.limit(network, host.number, &[server], MBIT)?;
            queues.push(DelayQueue::start(&namespace, OUTAGE)?);
            commands.push((host.library, shell::in_namespace(&namespace, &command)));
        }
        Ok(Self {
            network,
            server,
            drivers: Drivers::spawn(commands, lab.ensemble.directory())?,
            holders: Default::default(),
            last_request: 0,
            rival,
            has_locks: false,
            queues,
        })
    }

    fn take_locks(&mut self, server: SocketAddr) -> Result<()> {
        for Host { name, library, .. } in HOSTS {
            let open = format!("{name} 0 open {server} {}\n", SESSION.as_millis());
            self.drivers.send(library, &open)?;
        }
        ensure!(
            self.poll(LIMIT, Holder::is_settled)?,
            "the holders did not connect"
        );
        for host in HOSTS {
            self.request(host, &format!("acquire /{} 0", host.name))?;
        }
        self.request(CURATOR, "cache /cache 0")?;
        self.poll(LIMIT, Holder::is_settled)?;
        self.rival.sync()?;
        self.has_locks = true;
        self.poll(Duration::ZERO, Holder::is_settled)?;
        let is_ready =
            |holder: &Holder| holder.has_session() && holder.unsuccessful_requests() == 0;
        ensure!(
            self.holders.iter().all(is_ready),
            "no locks: {:?}",
            self.holders
        );
        Ok(())
    }

    fn play(&mut self, case: Case) -> Result<()> {
        // Send kazoo's batch during a link outage. kazoo alternates between sending and receiving, so its requests get far ahead
        // of the replies only while no reply arrives.
        self.outage(&[KAZOO], |trial| {
            (0..READS.0).try_for_each(|_| trial.request(KAZOO, "get /item 0"))?;
            let write = format!("set /archive {}", WRITES.1);
            (0..WRITES.0).try_for_each(|_| trial.request(KAZOO, &write))
        })?;
        self.write_burst()?;
        match case {
            Case::Outages => {
                for _ in 0..OUTAGES {
                    self.poll(BEFORE_OUTAGE, Holder::is_settled)?;
                    self.outage(&HOSTS, |_| Ok(()))?;
                }
                self.poll(LIMIT, Holder::is_settled)?;
            }
            Case::Partition => {
                self.partition()?;
                let is_told = |holder: &Holder| holder.released_at.is_some() && holder.is_settled();
                ensure!(
                    self.poll(LIMIT, is_told)?,
                    "a holder kept its lock or its connection: {:?}",
                    self.holders
                );
            }
        }
        let now = now_ms();
        self.holders
            .iter_mut()
            .for_each(|holder| holder.observe(now));
        Ok(())
    }

    /// Creates thousands of znodes at once, so that Curator's cache has a backlog of watch events and reads.
    fn write_burst(&mut self) -> Result<()> {
        // Wait for two more znodes, because the cache also holds the two ancestors of the new znodes.
        self.request(CURATOR, &format!("await - {}", BURST_ZNODES + 2))?;
        let parent = burst_parent();
        let paths: Vec<_> = (0..BURST_ZNODES).map(|n| format!("{parent}/{n}")).collect();
        for chunk in paths.chunks(400) {
            let results = self
                .rival
                .multi(chunk.iter().map(|path| create_op(path, &[])).collect())?;
            let has_failed = results
                .iter()
                .any(|result| matches!(result, MultiResult::Error(_)));
            ensure!(!has_failed, "the burst was refused");
        }
        Ok(())
    }

    /// Simulates a link outage by delaying the packets between the server and `hosts` for [`OUTAGE`], and runs `during` at its
    /// start. Dropping the packets instead would let TCP's backoff extend the outage at random, to up to twice its length.
    fn outage(
        &mut self,
        hosts: &[Host],
        during: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let (mut links, began) = (Links::default(), Instant::now());
        for host in hosts {
            links.filter(
                self.network,
                &[host.number],
                self.server,
                &DelayQueue::target(),
            )?;
            links.filter(
                self.network,
                &[self.server],
                host.number,
                &DelayQueue::target(),
            )?;
        }
        during(self)?;
        // Remove the firewall rules that delay packets shortly before the first delayed packets are delivered. Otherwise the ACKs
        // of those packets would be delayed too.
        self.poll((OUTAGE * 5 / 6).saturating_sub(began.elapsed()), |_| false)?;
        links.heal(self.network)?;
        self.poll(OUTAGE.saturating_sub(began.elapsed()), |_| false)?;
        ensure!(
            !self.queues.iter().any(DelayQueue::has_failed),
            "packets were not held back"
        );
        Ok(())
    }

    /// Partitions the lock holders' server from the other servers. Both lock holders must still have unanswered requests.
    fn partition(&mut self) -> Result<()> {
        let server = self.server;
        self.poll(Duration::ZERO, |_| true)?;
        let has_backlog = |holder: &Holder| holder.is_connected && !holder.pending.is_empty();
        ensure!(
            self.holders.iter().all(has_backlog),
            "a holder has no backlog"
        );
        let mut links = Links::default();
        for peer in (1..=3).filter(|id| *id != server) {
            links.filter(self.network, &[peer], server, "-j DROP")?;
            links.filter(self.network, &[server], peer, "-j DROP")?;
        }
        Ok(())
    }

    fn request(&mut self, host: Host, words: &str) -> Result<()> {
        self.last_request += 1;
        let request = self.last_request;
        holder(&mut self.holders, host.name)?
            .pending
            .insert(request);
        self.drivers
            .send(host.library, &format!("{} {request} {words}\n", host.name))
    }

    /// Updates the holders until all satisfy `is_done`. Returns false if they do not within `limit`.
    fn poll(&mut self, limit: Duration, is_done: impl Fn(&Holder) -> bool) -> Result<bool> {
        let began = Instant::now();
        loop {
            for (host, holder) in HOSTS.iter().zip(&mut self.holders) {
                if self.has_locks && self.rival.children(&format!("/{}", host.name))?.is_empty() {
                    holder.released_at.get_or_insert(now_ms());
                }
            }
            for line in self.drivers.events.try_iter() {
                let words: Vec<&str> = line.split(' ').collect();
                let [at, name, event @ ..] = words.as_slice() else {
                    bail!("a driver printed {line:?}");
                };
                holder(&mut self.holders, name)?.handle(at.parse()?, event)?;
            }
            let are_done = self.holders.iter().all(&is_done);
            if are_done || began.elapsed() >= limit {
                return Ok(are_done);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

fn holder<'a>(holders: &'a mut [Holder; 2], name: &str) -> Result<&'a mut Holder> {
    let found = HOSTS
        .iter()
        .zip(holders)
        .find(|(host, _)| host.name == name);
    Ok(found.context("no such holder")?.1)
}
