//! Scripted combinations of precisely timed faults that random injection would almost never produce.
//!
//! They test what happens to in-flight requests when a server loses its leader, and to syncs on a deposed leader.

use crate::client::Client;
use crate::endpoint::Host;
use crate::event::Event;
use crate::fault_injection::links_between;
use crate::queue::Us;
use crate::workload::Mode;
use crate::world::World;

/// Time for which clients keep syncing and reading after their delayed requests have reached the old server.
const READ_PHASE_US: Us = 300_000;

/// Time for which random faults are suspended after a scenario starts.
const SCENARIO_US: Us = 1_400_000;

impl World {
    pub(crate) fn scenario(&mut self) {
        if !self.cx.faults_enabled {
            return;
        }
        let gap = self.scenario_dice.between(700_000, 2_500_000);
        self.cx.q.after(gap, Event::Scenario);
        if self.faults_suspended {
            return;
        }
        let sids = self.sids();
        let Some(leader) = self.leader() else {
            return;
        };
        let visited = self.clients.values().filter_map(Client::server);
        let others: Vec<u8> = visited.filter(|s| *s != leader).collect();
        let Some(sid) = self.scenario_dice.pick(&others) else {
            return;
        };
        self.no_faults_until = self.cx.q.now() + SCENARIO_US;
        self.cx.checks.counts.faults += 1;
        let leader_has_client = self.clients.values().any(|c| c.server() == Some(leader));
        if leader_has_client && self.scenario_dice.percent(25) {
            return self.depose_unnoticed(leader, &sids);
        }
        let left_behind = self.scenario_dice.percent(60);
        let now = self.cx.q.now();
        self.cx.trace.record(
            now,
            "scenario",
            u64::from(sid),
            &[u8::from(left_behind)],
            || format!("left behind: {left_behind}"),
        );
        if left_behind && self.scenario_dice.percent(35) {
            self.brief_outage(sid, leader, &sids);
        } else if left_behind {
            self.isolate_with_requests_in_flight(sid, &sids);
        } else {
            self.one_way_link(sid, leader);
        }
    }

    /// Partitions the leader, and resets its connections only at the other servers, which elect a successor at once. The
    /// old leader's clients only sync and read, because a write that cannot commit would block all later syncs.
    fn depose_unnoticed(&mut self, leader: u8, sids: &[u8]) {
        self.start_read_phase(leader);
        let (cx, us) = (&mut self.cx, self.scenario_dice.between(300_000, 900_000));
        cx.trace
            .record(cx.q.now(), "scenario", u64::from(leader), &[], || {
                "deposed".to_owned()
            });
        for sid in sids.iter().filter(|sid| **sid != leader) {
            cx.net
                .reset_between(&mut cx.q, Host::Server(*sid), Host::Server(leader), us);
        }
        // Start the partition 1 us later, so that it does not block the resets.
        let links = links_between(&[leader], sids);
        cx.q.after(1, Event::Partition { links, us });
        cx.q.after(us, Event::ResumeWorkload);
    }

    /// Partitions server `sid` from the other servers while it has requests in flight, and then from its clients. The
    /// clients continue on other servers, or only sync and read there. The leader is replaced just as `sid` rejoins,
    /// and the clients' delayed requests and connection closes reach `sid` afterwards.
    fn isolate_with_requests_in_flight(&mut self, sid: u8, sids: &[u8]) {
        let dice = &mut self.scenario_dice;
        let reads_only = dice.percent(65);
        // Keep the partition long enough for the clients to move to other servers first.
        let outage_us = dice.between(if reads_only { 750_000 } else { 400_000 }, 1_150_000);
        let lag = dice.between(2_000, 150_000);
        let clients_heal_us = outage_us + dice.between(50_000, 500_000);
        let leader_change_us = outage_us + dice.between(0, 40_000) - 10_000;
        let dies = dice.percent(50);
        self.partition(links_between(&[sid], sids), outage_us);
        let clients = self.clients.keys().map(|id| Host::Client(*id));
        let links = clients.flat_map(|client| {
            let server = Host::Server(sid);
            [(client, server), (server, client)]
        });
        let links = links.collect();
        let us = clients_heal_us - lag;
        if reads_only {
            self.cx.q.after(lag, Event::StartReadPhase { at: sid });
            self.cx
                .q
                .after(clients_heal_us + READ_PHASE_US, Event::ResumeWorkload);
        }
        self.cx.q.after(lag, Event::Partition { links, us });
        self.cx
            .q
            .after(leader_change_us, Event::ReplaceLeader { dies });
    }

    /// Partitions server `sid` so briefly that its session leases stay valid. Its clients see connection resets that
    /// the server notices only later, reconnect at once, and sync and read to check their writes. The leader is
    /// replaced just as `sid` rejoins.
    fn brief_outage(&mut self, sid: u8, leader: u8, sids: &[u8]) {
        let dice = &mut self.scenario_dice;
        let outage_us = dice.between(40_000, 160_000);
        let lag = dice.between(2_000, outage_us / 3);
        let late_us = outage_us + dice.between(200_000, 600_000);
        let dies = dice.percent(30);
        self.partition(links_between(&[sid], sids), outage_us);
        let cx = &mut self.cx;
        cx.net
            .reset_between(&mut cx.q, Host::Server(sid), Host::Server(leader), lag);
        cx.q.after(lag, Event::StartReadPhase { at: sid });
        cx.q.after(lag + 1, Event::ResetClients { at: sid, late_us });
        cx.q.after(late_us + READ_PHASE_US, Event::ResumeWorkload);
        cx.q.after(outage_us - 5_000, Event::ReplaceLeader { dies });
    }

    pub(crate) fn reset_clients(&mut self, at: u8, late_us: Us) {
        let cx = &mut self.cx;
        for id in self.clients.keys() {
            cx.net
                .reset_between(&mut cx.q, Host::Client(*id), Host::Server(at), late_us);
        }
    }

    /// Blocks traffic from the leader to server `sid`, while the leader keeps committing the writes that `sid`
    /// forwards. The leader is then replaced, and its successor synchronizes `sid` to a state that contains those
    /// writes.
    fn one_way_link(&mut self, sid: u8, leader: u8) {
        let dice = &mut self.scenario_dice;
        let leader_change_us = dice.between(350_000, 700_000);
        let outage_us = leader_change_us + dice.between(0, 200_000);
        let dies = dice.percent(70);
        let link = (Host::Server(leader), Host::Server(sid));
        self.partition(vec![link], outage_us);
        self.cx
            .q
            .after(leader_change_us, Event::ReplaceLeader { dies });
    }

    /// Switches the clients connected to server `at` to sending only syncs and reads.
    pub(crate) fn start_read_phase(&mut self, at: u8) {
        for client in self.clients.values_mut() {
            if client.server() == Some(at) && client.workload.is_random_mix() {
                client.workload.set_mode(Mode::ReadsOnly);
            }
        }
    }

    /// Switches all clients that were idle or only reading back to the random workload.
    pub(crate) fn resume_workload(&mut self) {
        for client in self.clients.values_mut() {
            if matches!(client.workload.mode(), Mode::ReadsOnly | Mode::Idle) {
                client.workload.set_mode(Mode::Random);
            }
        }
    }

    /// Kills the current leader if `dies` is true, and otherwise asks it to transfer its leadership.
    pub(crate) fn replace_leader(&mut self, dies: bool) {
        let Some(sid) = self.leader().filter(|_| self.cx.faults_enabled) else {
            return;
        };
        let event = if dies {
            Event::Kill { sid }
        } else {
            Event::Transfer {
                sid,
                to: None,
                timeout_ms: 100,
            }
        };
        self.cx.q.after(0, event);
    }
}
