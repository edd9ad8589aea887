//! Injects faults into the simulation and schedules their recovery, such as the restart after a crash or the healing of
//! a partition.

use crate::endpoint::Host;
use crate::event::Event;
use crate::faults::{Fault, downtime_us, partition_us};
use crate::queue::Us;
use crate::routing::Trust;
use crate::server::disk::Crash;
use crate::workload::Mode;
use crate::world::World;

/// Returns all directed network links between two groups of servers, in both directions.
pub(crate) fn links_between(some: &[u8], others: &[u8]) -> Vec<(Host, Host)> {
    let mut links = Vec::new();
    for a in some {
        for b in others.iter().filter(|b| *b != a) {
            links.push((Host::Server(*a), Host::Server(*b)));
            links.push((Host::Server(*b), Host::Server(*a)));
        }
    }
    links
}

impl World {
    /// Gives all servers the secret, and reconnects those that a reconfiguration has left out, so that they converge too.
    pub(crate) fn admit_non_members(&mut self) {
        if !self.cx.params.reconfigs || self.cx.routing.trust == Trust::Secret {
            return;
        }
        self.cx.routing.trust = Trust::Secret;
        let checks = &self.cx.checks;
        let voters = checks.configs.voters(checks.history.last_committed());
        let (members, others): (Vec<u8>, Vec<u8>) = self
            .sids()
            .into_iter()
            .partition(|sid| voters.contains(sid));
        for (from, to) in links_between(&others, &members) {
            self.cx.net.reset_between(&mut self.cx.q, from, to, 0);
        }
    }

    pub(crate) fn crash(&mut self, sid: u8, crash: Crash, down_us: Option<Us>) {
        let down_us = down_us.unwrap_or_else(|| downtime_us(&mut self.cx.dice));
        if let Some(server) = self.servers.get_mut(&sid) {
            server.crash(&mut self.cx, crash);
            self.cx.q.after(down_us, Event::Start { sid });
        }
    }

    fn any_crash(&mut self) -> Crash {
        if self.cx.dice.percent(50) {
            Crash::Process
        } else {
            Crash::Power
        }
    }

    pub(crate) fn blackout(&mut self) {
        if !self.cx.faults_enabled {
            return;
        }
        for sid in self.sids() {
            self.crash(sid, Crash::Power, None);
        }
    }

    /// Blocks the given directed links and schedules their healing after `us`.
    pub(crate) fn partition(&mut self, links: Vec<(Host, Host)>, us: Us) {
        for (from, to) in &links {
            self.cx.net.block(*from, *to);
        }
        self.partitions.push(links.clone());
        self.cx.q.after(us, Event::Heal { links });
    }

    pub(crate) fn unblock(&mut self, links: &[(Host, Host)]) {
        let cx = &mut self.cx;
        for (from, to) in links {
            cx.net.unblock(&mut cx.q, &mut cx.dice, *from, *to);
        }
    }

    pub(crate) fn leader(&self) -> Option<u8> {
        self.cx.open_quorum_ports.last().copied()
    }

    pub(crate) fn fault(&mut self) {
        if !self.cx.faults_enabled {
            return;
        }
        let (low, high) = self.cx.params.fault_gap_us;
        let gap = self.cx.dice.between(low, high);
        self.cx.q.after(gap, Event::Fault);
        self.random_fault();
    }

    /// Injects one of the faults enabled for this run, unless random faults are suspended.
    pub(crate) fn random_fault(&mut self) {
        if self.cx.q.now() < self.no_faults_until {
            return;
        }
        self.cx.checks.counts.faults += 1;
        let fault = Fault::draw(&mut self.cx.dice, &self.cx.params.fault_weights);
        let now = self.cx.q.now();
        let sids = self.sids();
        let Some(sid) = self.cx.dice.pick(&sids) else {
            return;
        };
        self.cx
            .trace
            .record(now, "fault", u64::from(sid), &[], || format!("{fault:?}"));
        self.inject(fault, sid, &sids);
    }

    fn inject(&mut self, fault: Fault, sid: u8, sids: &[u8]) {
        let others: Vec<u8> = sids.iter().copied().filter(|s| *s != sid).collect();
        match fault {
            Fault::Kill => self.crash(sid, Crash::Process, None),
            Fault::Stop => self.cx.q.after(0, Event::Stop { sid }),
            Fault::PowerLoss => self.crash(sid, Crash::Power, None),
            Fault::LeaderLoss => {
                let crash = self.any_crash();
                let sid = self.leader().unwrap_or(sid);
                self.crash(sid, crash, None);
            }
            Fault::Blackout => self.blackout(),
            Fault::BlackoutAfterAck => self.cx.blackout_armed = true,
            Fault::KillAll => {
                for sid in sids {
                    self.crash(*sid, Crash::Process, None);
                }
            }
            Fault::Pause => self.pause(sid),
            Fault::SlowDisk => {
                let factor = self.cx.dice.between(5, 60);
                self.cx.slow_disks.insert(sid, factor);
                let us = partition_us(&mut self.cx.dice);
                self.cx.q.after(us, Event::SlowDiskEnd { sid });
            }
            Fault::LagThenBlackout => self.lag_then_blackout(sid, &others),
            Fault::Transfer => self.transfer(sid),
            Fault::BrokenTransfer => {
                self.transfer(sid);
                let pause = self.cx.dice.between(100, 20_000);
                let which = if self.cx.dice.percent(50) {
                    self.leader().unwrap_or(sid)
                } else {
                    sid
                };
                self.cx.q.after(pause, Event::Kill { sid: which });
            }
            Fault::Flap => self.flap(links_between(&[sid], &others)),
            Fault::SlowLinks => self.slow_links(links_between(&[sid], &others)),
            Fault::IdleClient => self.idle_client(),
            Fault::HungDisk => {
                let us = partition_us(&mut self.cx.dice);
                self.hang_disk(sid, us);
            }
            Fault::OneWayPort => {
                let us = partition_us(&mut self.cx.dice);
                self.drop_one_direction(sid, us);
            }
            Fault::CutStream => {
                let cx = &mut self.cx;
                cx.net.reset_random_stream(&mut cx.q, &mut cx.dice);
            }
            Fault::Isolate
            | Fault::IsolateLeader
            | Fault::Split
            | Fault::OneWay
            | Fault::CutClient
            | Fault::LongElection => self.inject_partition(fault, sid, sids, &others),
        }
    }

    /// Asks the current leader to transfer its leadership: half of the time to `sid`, otherwise to a server of its
    /// choice.
    fn transfer(&mut self, sid: u8) {
        let Some(leader) = self.leader() else {
            return;
        };
        let to = self.cx.dice.percent(50).then_some(sid);
        // Short timeouts abort a transfer while requests are queued behind it.
        let timeout_ms = self.cx.dice.log_uniform(1, 400);
        let event = Event::Transfer {
            sid: leader,
            to,
            timeout_ms,
        };
        self.cx.q.after(0, event);
    }

    /// Blocks and unblocks the given links several times. Connections either stall each time or are reset each time.
    fn flap(&mut self, links: Vec<(Host, Host)>) {
        let dice = &mut self.cx.dice;
        let (us, up_us) = (
            dice.log_uniform(10_000, 700_000),
            dice.log_uniform(5_000, 300_000),
        );
        let resets = dice.percent(60);
        for n in 0..dice.between(2, 6) {
            let (at_us, links) = (n * (us + up_us), links.clone());
            self.cx.q.after(at_us, Event::Cut { links, us, resets });
        }
    }

    /// Starts a partition of the given links. If `resets` is true, the connections across them are reset first.
    pub(crate) fn cut(&mut self, links: Vec<(Host, Host)>, us: Us, resets: bool) {
        if !self.cx.faults_enabled || self.faults_suspended {
            return;
        }
        for (from, to) in links.iter().filter(|_| resets) {
            self.cx.net.reset_between(&mut self.cx.q, *from, *to, 0);
        }
        // Start the partition 1 us later, so that it does not block the resets.
        self.cx.q.after(1, Event::Partition { links, us });
    }

    fn slow_links(&mut self, links: Vec<(Host, Host)>) {
        let cx = &mut self.cx;
        let until = cx.q.now() + partition_us(&mut cx.dice);
        for link in links {
            let shape = cx.net.shape(link, until);
            shape.delay_us = cx.dice.log_uniform(1_000, 100_000);
            shape.bytes_per_s = Some(cx.dice.log_uniform(2_000, 100_000));
        }
    }

    fn idle_client(&mut self) {
        let free = self.clients.values().filter(|c| c.workload.is_random_mix());
        let ids: Vec<u8> = free.map(|client| client.id).collect();
        let client = self.cx.dice.pick(&ids);
        if let Some(client) = client.and_then(|id| self.clients.get_mut(&id)) {
            let reads = self.cx.dice.percent(50);
            client
                .workload
                .set_mode(if reads { Mode::ReadsOnly } else { Mode::Idle });
            let us = partition_us(&mut self.cx.dice);
            self.cx.q.after(us, Event::ResumeWorkload);
        }
    }

    fn pause(&mut self, sid: u8) {
        if let Some(server) = self.servers.get_mut(&sid)
            && server.process.is_some()
        {
            server.paused = true;
            let us = downtime_us(&mut self.cx.dice);
            self.cx.q.after(us, Event::Resume { sid });
        }
    }

    /// Injects one of the fault kinds that are network partitions.
    fn inject_partition(&mut self, fault: Fault, sid: u8, sids: &[u8], others: &[u8]) {
        let mut us = partition_us(&mut self.cx.dice);
        let links = match fault {
            Fault::IsolateLeader => links_between(&[self.leader().unwrap_or(sid)], sids),
            Fault::Split => {
                let dice = &mut self.cx.dice;
                let (some, rest): (Vec<u8>, Vec<u8>) = sids.iter().partition(|_| dice.percent(50));
                links_between(&some, &rest)
            }
            Fault::OneWay => match self.cx.dice.pick(others) {
                Some(other) => vec![(Host::Server(sid), Host::Server(other))],
                None => return,
            },
            Fault::CutClient => {
                let ids: Vec<u8> = self.clients.keys().copied().collect();
                match self.cx.dice.pick(&ids) {
                    Some(id) => {
                        let (a, b) = (Host::Client(id), Host::Server(sid));
                        vec![(a, b), (b, a)]
                    }
                    None => return,
                }
            }
            Fault::LongElection => {
                us = self.cx.dice.between(600_000, 2_500_000);
                links_between(sids, sids)
            }
            Fault::Isolate
            | Fault::Kill
            | Fault::Stop
            | Fault::PowerLoss
            | Fault::LeaderLoss
            | Fault::Blackout
            | Fault::BlackoutAfterAck
            | Fault::KillAll
            | Fault::Pause
            | Fault::CutStream
            | Fault::Transfer
            | Fault::BrokenTransfer
            | Fault::SlowDisk
            | Fault::Flap
            | Fault::SlowLinks
            | Fault::IdleClient
            | Fault::HungDisk
            | Fault::OneWayPort
            | Fault::LagThenBlackout => links_between(&[sid], others),
        };
        // Sometimes simulate a firewall that rejects packets: one side sees resets at once, while the other sees only
        // silence.
        if let Some((deaf, _)) = links.first().filter(|_| self.cx.dice.percent(30)) {
            for (from, to) in links.iter().filter(|(_, to)| to == deaf) {
                self.cx.net.reset_between(&mut self.cx.q, *from, *to, us);
            }
            return self.cx.q.after(1, Event::Partition { links, us });
        }
        self.partition(links, us);
    }

    /// Kills server `sid` so that it misses writes, then cuts power to all machines. The lagging server restarts before
    /// one of the others.
    fn lag_then_blackout(&mut self, sid: u8, others: &[u8]) {
        let lag = self.cx.dice.between(200_000, 900_000);
        self.crash(sid, Crash::Process, Some(lag + 20_000));
        let late = self.cx.dice.pick(others);
        self.cx.q.after(lag, Event::Blackout);
        // Restart all but one server early. Starts are idempotent, so the restarts that the blackout schedules do no
        // harm.
        for other in others.iter().filter(|s| Some(**s) != late) {
            let pause = lag + self.cx.dice.between(1_000, 30_000);
            self.cx.q.after(pause, Event::Start { sid: *other });
        }
    }
}
