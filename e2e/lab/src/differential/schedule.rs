//! Generates a schedule (the server settings, clients and faults of one test run) from a random seed. All
//! times are in milliseconds.
//!
//! Servers are named by *position*, their role at the start: 0 is the leader, then come the followers, then the observer. The
//! seed's value selects the kind of the main fault and the servers that it hits, so that 60 consecutive seeds cover every
//! combination. The rest is random.

use std::fmt;
use std::mem::discriminant;
use std::ops::Range;

use quorate_testkit::random::Random;

use crate::lab::drivers::{LIBRARIES, Library};
use crate::lab::injector::{Cut, Effect, FOREVER, Fault};

/// Number of fault families (delay, packet loss, slow disk and so on) that [`effect`] can generate.
const FAMILIES: u64 = 10;

/// Number of schedule kinds: one for each fault family, and two with a permanent fault.
const STRATA: u64 = FAMILIES + 2;

/// Number of writes that each client library sends at once when the faults begin, under the [`Traffic::Flood`] load.
const FLOOD_BURST: u64 = 80;

/// Size of a write of [`Behavior::Bulk`] in kilobits.
const BULK_KBIT: u64 = 400;

/// The servers' settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Profile {
    /// The settings of the official Docker image: `syncLimit` is 4 s.
    Image,
    /// The settings that the operator generates: `syncLimit` is 10 s.
    Operator,
    /// The settings that the operator generates, with Quorate's heartbeats disabled.
    NoHeartbeats,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behavior {
    Idle,
    /// Creates nodes, one at a time.
    Writer,
    /// Holds a lock, and sends only pings.
    IdleHolder,
    /// Holds a lock, and keeps sending reads without waiting for their replies.
    BusyHolder,
    /// A client that writes a value of `bytes` bytes each second.
    Large {
        bytes: u64,
    },
    /// A client that sends a `multi` request with `operations` writes each second.
    Multi {
        operations: u64,
    },
    /// Pipelines writes of 50 kB: a burst when the faults begin, then one in each interval.
    Bulk {
        burst: u64,
        interval: u64,
    },
    /// A client that stays with one server and keeps listing the lock znodes, to see when another client could take a lock.
    Rival,
    /// A client that stays with one server and keeps writing, to detect when that server has recovered.
    Probe,
}

impl Behavior {
    pub(super) fn holds_lock(self) -> bool {
        matches!(self, Self::IdleHolder | Self::BusyHolder)
    }

    /// True for the clients that exist only to take measurements. Their own waits and disconnects are not counted.
    pub(super) fn is_instrument(self) -> bool {
        matches!(self, Self::Rival | Self::Probe)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ClientSpec {
    pub(super) library: Library,
    pub(super) behavior: Behavior,
    /// Index of the server that the client connects to first. It fails over to the following servers, in order.
    pub(super) position: usize,
    pub(super) timeout: u64,
}

/// The extra client load of a schedule, in addition to the idle clients, writers and lock holders that every schedule has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Traffic {
    Light,
    Large,
    /// A load that saturates a slow link: large requests, plus bulk writes that begin with a burst of 12 MB
    /// and continue at 20 Mbit/s.
    Flood,
    /// A load of steady writes at 10 Mbit/s, on a tree that is filled with 20 MB beforehand.
    Steady,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Schedule {
    pub(super) seed: u64,
    pub(super) profile: Profile,
    pub(super) voters: usize,
    pub(super) servers: usize,
    /// The id of the first leader, which matters because ids break ties in elections.
    pub(super) leader: usize,
    pub(super) traffic: Traffic,
    pub(super) faults: Vec<Fault>,
    pub(super) clients: Vec<ClientSpec>,
}

fn pick<T: Copy, const N: usize>(random: &mut Random, items: [T; N]) -> T {
    *random.choose(&items).expect("there are items")
}

/// Returns a fault of the given family, with a random severity.
fn effect(random: &mut Random, family: u64) -> Effect {
    match family {
        0 => Effect::Delay {
            one_way: pick(random, [25, 125, 250, 600]),
        },
        1 => Effect::Bandwidth {
            mbit: pick(random, [5, 20, 20, 50]),
        },
        2 => Effect::Loss {
            percent: pick(random, [2, 10, 30]),
        },
        3 => Effect::SlowDisk {
            fsync: pick(random, [100, 500, 1200, 3000]),
        },
        4 => Effect::CpuQuota {
            percent: pick(random, [20, 5, 1]),
        },
        5 => {
            let (stopped, period) = pick(
                random,
                [(80, 100), (900, 1000), (2500, 3000), (20_000, 20_000)],
            );
            Effect::Stall { stopped, period }
        }
        6 => Effect::HungDisk,
        7 => Effect::Partition(pick(random, [Cut::Silent, Cut::Silent, Cut::Reset])),
        8 => Effect::Partition(pick(
            random,
            [
                Cut::Inbound,
                Cut::Outbound,
                Cut::QuorumPort,
                Cut::ElectionPort,
            ],
        )),
        _ => pick(random, [Effect::Kill, Effect::Terminate]),
    }
}

impl Schedule {
    pub(super) fn generate(seed: u64) -> Self {
        use Profile::{Image, NoHeartbeats, Operator};
        let random = &mut Random::new(seed);
        let (voters, servers) = pick(random, [(3, 3), (3, 3), (3, 3), (3, 3), (3, 4), (5, 5)]);
        let mut schedule = Self {
            seed,
            profile: pick(random, [Image, Image, Operator, Operator, NoHeartbeats]),
            voters,
            servers,
            leader: voters - random.below(2),
            traffic: pick(random, [Traffic::Light, Traffic::Large]),
            faults: Vec::new(),
            clients: Vec::new(),
        };
        let scope = seed / STRATA;
        match seed % STRATA {
            family @ 0..FAMILIES => schedule.add_transient_faults(random, family, scope),
            FAMILIES => schedule.add_degraded_election(random, scope),
            _ => schedule.add_degraded_rejoin(scope),
        }
        schedule.add_clients(random);
        schedule
    }

    /// The time at which a learner lags furthest behind its leader: when the initial burst of writes has crossed a
    /// bandwidth-limited link, and otherwise when the first fault ends.
    fn peak(&self) -> u64 {
        let peaks = self.faults.iter().map(|fault| {
            if let (Effect::Bandwidth { mbit }, Traffic::Flood) = (fault.effect, self.traffic) {
                return fault
                    .time
                    .end
                    .min(LIBRARIES.len() as u64 * FLOOD_BURST * BULK_KBIT / mbit);
            }
            fault.time.end
        });
        peaks.min().unwrap_or_default()
    }

    /// Returns a harsher copy of this schedule, in which the last server also loses its network just before it lags furthest
    /// behind the leader. Until then no server can tell the two schedules apart. So if two clients hold one lock in the copy, it
    /// was unsafe to keep serving the lock holders in the original too.
    pub(super) fn escalated(&self) -> Self {
        let (mut schedule, last) = (self.clone(), self.positions(1));
        let at = self.peak().saturating_sub(100);
        // Remove the busy kazoo lock holders. A kazoo client that keeps sending never times out, so when cut off it would assume
        // that it still holds its lock, whatever the server does.
        schedule
            .clients
            .retain(|c| (c.library, c.behavior) != (Library::Kazoo, Behavior::BusyHolder));
        // Add many lock holders, because whether two clients hold a lock at once depends on the timing of the holder's pings.
        for library in [Library::Java, Library::Go].repeat(5) {
            for behavior in [Behavior::IdleHolder, Behavior::BusyHolder] {
                schedule.clients.push(ClientSpec {
                    library,
                    behavior,
                    position: last.start,
                    timeout: 4000,
                });
            }
        }
        // End the bandwidth limit early. A saturated link would delay the commit of a session expiry, and so hide a lock overlap
        // (a client that assumes it holds a lock that is already released).
        for fault in &mut schedule.faults {
            if matches!(fault.effect, Effect::Bandwidth { .. }) && fault.time.contains(&at) {
                fault.time.end = self.peak();
            }
        }
        schedule.add(Effect::Partition(Cut::Total), last, at..at + 7000);
        schedule
    }

    /// Whether to measure watch latency under this schedule. Apache's and Quorate's latencies are comparable only if every fault
    /// is a network delay or a slow disk, which slow all writes evenly.
    pub(super) fn has_watchers(&self) -> bool {
        let is_even =
            |fault: &Fault| matches!(fault.effect, Effect::Delay { .. } | Effect::SlowDisk { .. });
        self.faults.iter().all(is_even)
    }

    /// The time at which the last transient fault ends.
    pub(super) fn healed_at(&self) -> u64 {
        let ends = self.faults.iter().map(|fault| fault.time.end);
        ends.filter(|end| *end != FOREVER).max().unwrap_or_default()
    }

    /// Selects the servers that a fault hits: the leader, the last learner, the leader and a follower,
    /// all learners, or all servers.
    fn positions(&self, scope: u64) -> Range<usize> {
        match scope % 5 {
            0 => 0..1,
            1 => self.servers - 1..self.servers,
            2 => 0..2,
            3 => 1..self.servers,
            _ => 0..self.servers,
        }
    }

    fn add(&mut self, effect: Effect, positions: Range<usize>, time: Range<u64>) {
        self.faults.push(Fault {
            effect,
            positions,
            time,
        });
    }

    fn add_transient_faults(&mut self, random: &mut Random, family: u64, scope: u64) {
        let (main, positions) = (effect(random, family), self.positions(scope));
        let long = if self.profile == Profile::Image {
            9000
        } else {
            13_000
        };
        if main == Effect::Terminate {
            // A rolling restart, with the leader last.
            for (position, at) in positions.rev().zip((0..).step_by(4000)) {
                self.add(main, position..position + 1, at..at + 500);
            }
            return;
        }
        let is_outage = matches!(main, Effect::HungDisk | Effect::Partition(_) | Effect::Kill);
        let is_brief = is_outage && random.below(4) == 0;
        self.add(main, positions, 0..if is_brief { 3000 } else { long });
        if matches!(main, Effect::Bandwidth { .. }) {
            self.traffic = Traffic::Flood;
        }
        let family = random.next_u64() % FAMILIES;
        let second = effect(random, family);
        if main == Effect::Partition(Cut::ElectionPort) {
            self.add(Effect::Kill, 0..1, 1000..1500);
        } else if random.below(3) == 0 && discriminant(&second) != discriminant(&main) {
            let at = pick(random, [1000, 3000, 5000]);
            self.add(second, self.positions(random.next_u64()), at..at + 3000);
        }
    }

    /// Adds faults that force an election under bad conditions: all servers permanently have slow disks, slow or lossy links, or
    /// stalls, and then the leader is killed or partitioned.
    fn add_degraded_election(&mut self, random: &mut Random, variant: u64) {
        let lasting = match variant % 5 {
            0 => {
                // Combine the slowest disks with the shortest `initLimit` and `syncLimit`.
                self.profile = Profile::Image;
                Effect::SlowDisk { fsync: 1200 }
            }
            1 => Effect::Delay {
                one_way: pick(random, [125, 250]),
            },
            2 => Effect::SlowDisk {
                fsync: pick(random, [300, 700]),
            },
            3 => Effect::Loss {
                percent: pick(random, [2, 10]),
            },
            _ => Effect::Stall {
                stopped: 400,
                period: 500,
            },
        };
        self.add(lasting, 0..self.servers, 0..FOREVER);
        self.add(
            pick(random, [Effect::Kill, Effect::Partition(Cut::Reset)]),
            0..1,
            1000..5000,
        );
    }

    /// Makes a learner catch up over a bandwidth-limited link, of which the write load uses up to half.
    fn add_degraded_rejoin(&mut self, variant: u64) {
        self.traffic = Traffic::Steady;
        let (mbit, learner) = (if variant % 5 == 2 { 50 } else { 20 }, self.positions(1));
        if variant.is_multiple_of(5) {
            // Use the operator's settings, whose `initLimit` gives the learner enough time to fetch a
            // snapshot and the later writes.
            self.profile = Profile::Operator;
        }
        self.add(Effect::Bandwidth { mbit }, learner.clone(), 0..FOREVER);
        match variant % 5 {
            1 => self.add(Effect::Kill, learner, 0..6000),
            3 => self.add(Effect::Partition(Cut::Silent), learner, 0..6000),
            _ => self.add(Effect::Replace, learner, 0..500),
        }
    }

    fn add_clients(&mut self, random: &mut Random) {
        use Behavior::{BusyHolder, Idle, IdleHolder, Writer};
        // If a fault freezes a server for a second or more, leave out the busy kazoo lock holders. Such a client never times out,
        // and the frozen server cannot close its connection, so it could not learn that it has lost its lock.
        let freezes = self.faults.iter().any(|fault| {
            matches!(
                fault.effect,
                Effect::Stall {
                    stopped: 1000..,
                    ..
                }
            )
        });
        let mut add = |library, behavior, position, timeout| {
            self.clients.push(ClientSpec {
                library,
                behavior,
                position,
                timeout,
            });
        };
        for behavior in [Writer, Idle, IdleHolder, BusyHolder] {
            for library in LIBRARIES {
                if freezes && (library, behavior) == (Library::Kazoo, BusyHolder) {
                    continue;
                }
                for position in 0..self.servers {
                    add(
                        library,
                        behavior,
                        position,
                        pick(random, [4000, 6000, 10_000]),
                    );
                }
            }
        }
        for position in 0..self.servers {
            add(Library::Go, Behavior::Rival, position, 40_000);
            add(Library::Go, Behavior::Probe, position, 40_000);
        }
        if matches!(self.traffic, Traffic::Large | Traffic::Flood) {
            for library in LIBRARIES {
                let (bytes, operations) = (
                    pick(random, [100_000, 100_000, 900_000]),
                    pick(random, [30, 100]),
                );
                for behavior in [Behavior::Large { bytes }, Behavior::Multi { operations }] {
                    add(
                        library,
                        behavior,
                        random.below(self.servers),
                        pick(random, [10_000, 30_000]),
                    );
                }
            }
        }
        let (burst, interval) = match self.traffic {
            Traffic::Light | Traffic::Large => return,
            Traffic::Flood => (FLOOD_BURST, 60),
            Traffic::Steady => (0, 120),
        };
        for library in LIBRARIES {
            add(library, Behavior::Bulk { burst, interval }, 0, 30_000);
        }
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seed,
            profile,
            voters,
            traffic,
            ..
        } = self;
        let observers = self.servers - voters;
        write!(
            f,
            "seed {seed}: {voters}+{observers} servers, {profile:?}, {traffic:?}"
        )?;
        for fault in &self.faults {
            let positions: Vec<usize> = fault.positions.clone().collect();
            write!(f, "; {:?} on {positions:?}", fault.effect)?;
            match fault.time.end {
                FOREVER => write!(f, " throughout")?,
                _ => write!(f, " at {:?} ms", fault.time)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn same_seed_generates_same_fault_schedule_that_ends_within_20_seconds() {
        for seed in 0..1000 {
            let schedule = Schedule::generate(seed);
            assert_eq!(schedule, Schedule::generate(seed));
            assert!((1..20_000).contains(&schedule.healed_at()), "{schedule}");
            for fault in &schedule.faults {
                assert!(!fault.positions.is_empty() && fault.positions.end <= schedule.servers);
                assert!(fault.effect != Effect::Replace || fault.positions.len() == 1);
            }
        }
    }

    #[test]
    fn first_60_seeds_cover_every_fault_kind_profile_and_client_behavior() {
        let (mut effects, mut profiles, mut clients) =
            (HashSet::new(), HashSet::new(), HashSet::new());
        let mut on_all = HashSet::new();
        for schedule in (0..60).map(Schedule::generate) {
            profiles.insert(discriminant(&schedule.profile));
            for fault in &schedule.faults {
                effects.insert(discriminant(&fault.effect));
                if fault.positions.len() == schedule.servers {
                    on_all.insert(discriminant(&fault.effect));
                }
            }
            for client in schedule
                .clients
                .iter()
                .filter(|c| !c.behavior.is_instrument())
            {
                clients.insert((
                    discriminant(&client.library),
                    discriminant(&client.behavior),
                ));
            }
        }
        assert_eq!(
            (effects.len(), profiles.len(), clients.len()),
            (11, 3, 3 * 7)
        );
        assert!(on_all.len() >= 8);
    }
}
