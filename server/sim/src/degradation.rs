//! Degraded runs, which test liveness with the timeouts of a real installation.
//!
//! Long round trips, narrow links, slow disks and CPU quotas each hit one, several or all servers, and last for the
//! whole run. Bulk writes and one failure may come on top. The seed draws each of these at random, but only in
//! combinations that `initLimit` and `syncLimit` allow (`conditions.rs`). So all servers must serve again after the
//! failure, and the invariants `stays connected` and `progress` apply.

mod conditions;

use crate::client::{Client, Library};
use crate::disk_damage::Damage;
use crate::event::Event;
use crate::fault_injection::links_between;
use crate::invariants::failover::FailoverExpectation;
use crate::invariants::progress::{self, Progress};
use crate::invariants::{CheckResult, Violation, ensure};
use crate::queue::Us;
use crate::server::disk::Crash;
use crate::server::sockets::SLOW_NEIGHBOUR;
use crate::workload::profile::Profile;
use crate::workload::{Mode, Workload};
use crate::world::{World, slow_neighbour};
use conditions::{ClientPlan, Conditions, DOWN_MAX_US, Incident, limits_us};

/// Minimum duration of the degradation: more than the read timeout of the longest session.
const DURATION_US: Us = 28_000_000;

/// The time for which a throttled process runs in each period of its CPU quota.
const QUOTA_US: Us = 100_000;

const POLL_US: Us = 100_000;

/// Number of clients. The first sends the bulk writes.
const CLIENTS: u8 = 8;

impl World {
    /// Runs the fault phase of a degraded run.
    pub(crate) fn run_degraded(&mut self) -> CheckResult {
        let conditions = Conditions::draw(&mut self.operation_dice, &self.cx.params);
        self.note(|| format!("{conditions:?}"));
        self.run_until("the ensemble does not start", Self::all_joined)?;
        let plans = self.connect_clients(&conditions)?;
        let busiest = plans.first().map(|plan| plan.server);
        self.clients.insert(SLOW_NEIGHBOUR, slow_neighbour(busiest));
        let (client, wake) = (SLOW_NEIGHBOUR, 0);
        self.cx.q.after(0, Event::ClientWake { client, wake });
        self.degrade(&conditions);
        let now = self.cx.q.now();
        for plan in &plans {
            self.start_profile(plan, &conditions);
        }
        self.cx.checks.failover.expect(FailoverExpectation::Steady);
        let calm_us = self.operation_dice.between(0, 3_000_000);
        self.run_for(calm_us)?;
        self.survive_incident(&conditions, &plans)?;
        self.run_for((now + DURATION_US).saturating_sub(self.cx.q.now()))?;
        self.cx.checks.stays_connected.clients.clear();
        self.cx.checks.progress = Progress::default();
        Ok(())
    }

    fn note(&mut self, text: impl FnOnce() -> String) {
        self.cx
            .trace
            .record(self.cx.q.now(), "degraded", 0, &[], text);
    }

    pub(crate) fn all_joined(&self) -> bool {
        self.servers
            .keys()
            .all(|sid| self.cx.checks.is_current(*sid))
    }

    /// Runs until `is_done`. The time limit covers the detection of a failure, a failed election and a successful one.
    fn run_until(&mut self, failure: &str, is_done: impl Fn(&Self) -> bool) -> CheckResult {
        let (init_us, sync_us) = limits_us(&self.cx.params);
        let max_us = 2 * sync_us + 4 * init_us;
        let end = self.cx.q.now() + max_us;
        while !is_done(self) {
            self.run_for(POLL_US)?;
            ensure(self.cx.q.now() < end, progress::NAME, || {
                format!(
                    "{failure} within {} s: {}",
                    max_us / 1_000_000,
                    self.describe()
                )
            })?;
        }
        Ok(())
    }

    /// Connects the clients, lets them take their locks, and fills the tree.
    fn connect_clients(&mut self, conditions: &Conditions) -> Result<Vec<ClientPlan>, Violation> {
        let (sids, dice) = (self.sids(), &mut self.operation_dice);
        let tick_ms = self.cx.params.tick_ms;
        let writer = Profile::Writer {
            len_max: conditions.value_len_max(),
        };
        let busiest = dice.pick(&sids).unwrap_or(1);
        let mut plans = Vec::new();
        for id in 1..=CLIENTS {
            let profile = match id {
                1 => conditions.bulk.map_or(writer, Profile::Bulk),
                2 | 3 => writer,
                4 | 5 => Profile::Reader,
                _ => Profile::Idle,
            };
            let (server, timeout_ms) = match id {
                1 | 2 => (busiest, 20 * tick_ms),
                _ => (
                    dice.pick(&sids).unwrap_or(1),
                    dice.log_uniform(2 * tick_ms, 20 * tick_ms),
                ),
            };
            let library = dice.pick(&Library::RESUMING).filter(|_| dice.percent(80));
            // Always include a busy kazoo client: it does not time out by itself, so it relies on its server to close the
            // connection.
            let library = if id == 4 {
                Library::Kazoo
            } else {
                library.unwrap_or(Library::ClickHouse)
            };
            let holds_lock = dice.percent(75);
            let workload = Workload::setup(
                holds_lock.then_some(id),
                if id == 1 { conditions.tree_bytes } else { 0 },
            );
            let client = Client::new(
                id,
                i32::try_from(timeout_ms).unwrap_or(i32::MAX),
                workload,
                Some(server),
            );
            self.clients.insert(id, client.with_library(library));
            let wake = Event::ClientWake {
                client: id,
                wake: 0,
            };
            self.cx.q.after(dice.between(0, 1_000_000), wake);
            plans.push(ClientPlan {
                id,
                server,
                holds_lock,
                timeout_us: timeout_ms * 1_000,
                profile,
            });
        }
        self.run_until("the clients do not get their locks", |world| {
            world.clients.values().all(Client::idle)
        })?;
        Ok(plans)
    }

    /// Picks the servers that a degradation affects: one, several or all.
    fn draw_degraded(&mut self, condition: &str) -> Vec<u8> {
        let (mut sids, dice) = (self.sids(), &mut self.operation_dice);
        let (first, percent) = (dice.pick(&sids), dice.pick(&[0, 50, 100, 100]).unwrap_or(0));
        sids.retain(|sid| Some(*sid) == first || dice.percent(percent));
        self.note(|| format!("{condition} on {sids:?}"));
        sids
    }

    fn degrade(&mut self, conditions: &Conditions) {
        let sids = self.sids();
        self.cx.checks.counts.faults += 1;
        for link in links_between(&self.draw_degraded("delay"), &sids) {
            self.cx.net.shape(link, Us::MAX).delay_us = conditions.delay_us;
        }
        for link in links_between(&self.draw_degraded("bandwidth"), &sids) {
            self.cx.net.shape(link, Us::MAX).bytes_per_s = conditions.bytes_per_s;
        }
        for sid in self.draw_degraded("flush time") {
            self.cx.flush_us.insert(sid, conditions.flush_us);
        }
        let us = conditions.throttle_us;
        for sid in self
            .draw_degraded("CPU quota")
            .into_iter()
            .filter(|_| us > 0)
        {
            let phase_us = self.operation_dice.between(0, us + QUOTA_US);
            self.cx.q.after(phase_us, Event::Throttle { sid, us });
        }
    }

    /// Stops server `sid` for `us`, as an exhausted CPU quota does, and schedules the next period.
    pub(crate) fn throttle(&mut self, sid: u8, us: Us) {
        if self.cx.faults_enabled {
            self.pause_for(sid, us);
            self.cx.q.after(us + QUOTA_US, Event::Throttle { sid, us });
        }
    }

    /// Starts a client's workload, and enables its invariants if the degradations are mild enough for it to stay connected.
    fn start_profile(&mut self, plan: &ClientPlan, conditions: &Conditions) {
        let ClientPlan { id, profile, .. } = *plan;
        if let Some(client) = self.clients.get_mut(&id) {
            client.workload.set_mode(Mode::Steady(profile));
        }
        let cx = &mut self.cx;
        let is_healthy = conditions.is_healthy(&cx.params, plan);
        if is_healthy {
            cx.checks.stays_connected.clients.insert(id);
            cx.checks.counts.healthy_paths += 1;
        }
        if is_healthy && profile != Profile::Idle {
            let gap_max_us = conditions.reply_gap_max_us(&cx.params, plan);
            cx.checks.progress.expect(id, gap_max_us, cx.q.now());
        }
        self.note(|| format!("client {id}: healthy {is_healthy}, {plan:?}"));
    }

    /// Injects the run's single failure. Unless the failure is permanent, checks that all servers serve again and that
    /// their clients get replies.
    fn survive_incident(&mut self, conditions: &Conditions, plans: &[ClientPlan]) -> CheckResult {
        let mut affected = self.inject_incident(conditions.incident);
        if affected.is_empty() {
            return Ok(());
        }
        let params = &self.cx.params;
        if params.observer_masters && params.observers > 0 {
            affected.extend(params.servers + 1..=params.all_servers());
        }
        let is_permanent = matches!(
            conditions.incident,
            Incident::LearnerIsolated | Incident::LearnerDiskHangs
        );
        if is_permanent || affected.len() > 1 {
            self.cx
                .checks
                .failover
                .expect(FailoverExpectation::Anything);
        }
        let plans = plans.iter().filter(|plan| affected.contains(&plan.server));
        for plan in plans.clone() {
            self.cx.checks.stays_connected.clients.remove(&plan.id);
            self.cx.checks.progress.excuse(plan.id, Us::MAX);
        }
        if is_permanent {
            return Ok(());
        }
        self.run_for(DOWN_MAX_US)?;
        self.run_until("not all servers serve again", Self::all_joined)?;
        let end = self.cx.q.now() + conditions.reconnect_us();
        for plan in plans.filter(|plan| conditions.allows_new_session(plan.timeout_us)) {
            self.cx.checks.progress.excuse(plan.id, end);
        }
        self.run_until("not all clients get replies again", |world| {
            world.cx.checks.progress.all_answered_after(end)
        })
    }

    /// Injects the failure `incident`, and returns the servers whose service it interrupts.
    fn inject_incident(&mut self, incident: Incident) -> Vec<u8> {
        let (sids, leader) = (self.sids(), self.leader().unwrap_or(1));
        let learners: Vec<u8> = sids.iter().copied().filter(|sid| *sid != leader).collect();
        let dice = &mut self.operation_dice;
        let learner = dice.pick(&learners).unwrap_or(1);
        let down_us = dice.between(DOWN_MAX_US / 20, DOWN_MAX_US);
        self.note(|| format!("{incident:?}, leader {leader}, learner {learner}"));
        match incident {
            Incident::None => return Vec::new(),
            Incident::LeaderRestart => {
                self.crash(leader, Crash::Process, Some(down_us));
                return sids;
            }
            Incident::NetworkOutage => {
                self.cut(links_between(&sids, &sids), down_us, true);
                return sids;
            }
            Incident::LearnerRestart => self.crash(learner, Crash::Process, Some(down_us)),
            Incident::LearnerReplaced => {
                self.crash(learner, Crash::Process, Some(down_us));
                if let Some(server) = self.servers.get_mut(&learner) {
                    server.fs = Damage::empty_disk().fs;
                }
                self.cx.checks.on_disk_damaged(learner);
            }
            Incident::LearnerIsolated => {
                self.partition(links_between(&[learner], &sids), DURATION_US)
            }
            Incident::LearnerDiskHangs => self.hang_disk(learner, DURATION_US),
        }
        vec![learner]
    }
}
