//! Runs with slow clients, which test the flow control with the timeouts of a real installation.
//!
//! All applications (simulated clients) use one server, over links with finite buffers (`slow_link.rs`). The seed selects their
//! behaviors (`client/behavior.rs`), their bandwidths and outages, the server's memory budgets, and at most one failure of a
//! server. Every link delivers a full socket buffer within the margin that session leases allow for network delay.

use crate::client::application::{Application, Guarantee, Plan};
use crate::client::behavior::Behavior;
use crate::event::Event;
use crate::fault_injection::links_between;
use crate::invariants::flow_control::{DEADLOCK, WAIT_MAX_US};
use crate::invariants::{CheckResult, ensure};
use crate::limits::AMPLE_BYTES;
use crate::queue::Us;
use crate::server::disk::Crash;
use crate::slow_link::{Bandwidth, ServerEnd};
use crate::world::World;

/// The interval at which links transmit and applications run.
const STEP_US: Us = 4_000;

/// The time for connecting and taking locks, before the applications start their workloads.
const LEAD_US: Us = 500_000;

const DURATION_US: Us = 20_000_000;

/// The time for the ensemble's start and for creating the znodes.
const SETUP_MAX_US: Us = 30_000_000;

/// The length of a server's failure: longer than the sessions of the slow clients.
const FAILURE_US: Us = 10_000_000;

/// The longest outage of a link in a run without a failure. A slow client stays connected through it.
const OUTAGE_MAX_US: Us = 1_800_000;

const FAST: Bandwidth = Bandwidth {
    bytes_per_s: 2_000_000,
    outage: 0..0,
};

/// The client id of the first application on a slow link.
const FIRST_ID: u8 = 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failure {
    /// The server that the clients use is partitioned from the other servers.
    Isolation,
    /// The process of the server that the clients use is paused (SIGSTOP), while its kernel keeps the connections open.
    Freeze,
    LeaderRestart,
}

impl World {
    /// Runs the fault phase of a run with slow clients.
    pub(crate) fn run_slow_clients(&mut self) -> CheckResult {
        let sids = self.sids();
        let dice = &mut self.operation_dice;
        let server = dice.pick(&sids).unwrap_or(1);
        let failures = [
            Failure::Isolation,
            Failure::Isolation,
            Failure::Freeze,
            Failure::LeaderRestart,
        ];
        let failure = dice.pick(&failures).filter(|_| dice.percent(40));
        let calm_us = LEAD_US + dice.between(1_000_000, 5_000_000);
        self.create_znodes(server)?;
        let plans = (FIRST_ID..).zip(self.draw_plans(server, failure, calm_us));
        self.applications = plans.map(|(id, plan)| Application::new(id, plan)).collect();
        let now = self.cx.q.now();
        let plans: Vec<&Plan> = self.applications.iter().map(|app| &app.plan).collect();
        self.cx.trace.record(now, "slow", 0, &[], || {
            format!("{failure:?} after {calm_us} us, {plans:?}")
        });
        self.run_applications(calm_us, failure)?;
        match failure {
            Some(Failure::Isolation) => self.partition(links_between(&[server], &sids), FAILURE_US),
            Some(Failure::Freeze) => self.pause_for(server, FAILURE_US),
            Some(Failure::LeaderRestart) => {
                self.crash(self.leader().unwrap_or(1), Crash::Process, Some(1_000_000))
            }
            None => {}
        }
        self.run_applications(DURATION_US - calm_us, failure)?;
        self.stop_applications();
        Ok(())
    }

    fn create_znodes(&mut self, server: u8) -> CheckResult {
        let end = self.cx.q.now() + SETUP_MAX_US;
        while !self.all_joined() && self.cx.q.now() < end {
            self.step()?;
        }
        let plan = Plan {
            behavior: Behavior::Setup,
            server,
            timeout_ms: 20_000,
            bandwidth: FAST,
            holds_lock: false,
            guarantee: Guarantee::StaysConnected,
            starts_at: 0,
        };
        self.applications = vec![Application::new(FIRST_ID, plan)];
        while !self.applications.iter().all(Application::is_idle) {
            self.run_applications(STEP_US, None)?;
            ensure(self.cx.q.now() < end, "liveness", || {
                format!("the setup does not end: {}", self.describe())
            })?;
        }
        self.stop_applications();
        Ok(())
    }

    fn stop_applications(&mut self) {
        for mut application in std::mem::take(&mut self.applications) {
            application.disconnect(&mut self.cx);
        }
    }

    /// Draws the behavior, link and expected guarantee of each client application. `failure` will occur `calm_us` from now.
    fn draw_plans(&mut self, server: u8, failure: Option<Failure>, calm_us: Us) -> Vec<Plan> {
        let (dice, now) = (&mut self.operation_dice, self.cx.q.now());
        let mut behaviors = vec![Behavior::Owner, Behavior::Light, Behavior::Heavy];
        let budget = self.cx.params.client_limits.replies_bytes;
        // Enough stalled readers to reach the memory limit again after each reset.
        let crowd = if budget >= AMPLE_BYTES { 36 } else { 12 };
        for (behavior, counts) in [
            (Behavior::Cache, [0, 1, 1, 1]),
            (Behavior::Watcher, [0, 0, 1, 4]),
            (Behavior::SlowUpload, [0, 0, 1, 12]),
            (Behavior::Export, [0, 0, 1, 2]),
            (Behavior::Batch, [0, 0, 1, 1]),
            (Behavior::StalledReader, [0, 0, 0, crowd]),
            (Behavior::StalledUpload, [0, 0, 0, 12]),
        ] {
            behaviors.extend(vec![behavior; dice.pick(&counts).unwrap_or(0)]);
        }
        // At the memory limit, a slow client may be reset like a stalled one.
        let has_room = budget >= AMPLE_BYTES && !behaviors.contains(&Behavior::StalledReader);
        let plan = |behavior: &Behavior| {
            // No outage while the server is frozen: it cannot reset the connection, so its kernel would deliver buffered
            // replies later than the session lease allows.
            let has_outage = dice.percent(60) && failure != Some(Failure::Freeze);
            let outage_at = now + calm_us + dice.between(0, 5_000_000);
            let outage_us = if failure.is_some() {
                8_000_000
            } else {
                dice.between(0, OUTAGE_MAX_US)
            };
            let slow = Bandwidth {
                bytes_per_s: dice.between(64_000, 128_000),
                outage: outage_at..outage_at + u64::from(has_outage) * outage_us,
            };
            let guarantee = match behavior {
                _ if failure.is_some() => Guarantee::None,
                Behavior::Setup | Behavior::Owner | Behavior::Light | Behavior::Heavy => {
                    Guarantee::PromptReplies
                }
                Behavior::StalledReader | Behavior::StalledUpload => Guarantee::None,
                _ if has_room => Guarantee::StaysConnected,
                // The server stops reading a batch that exceeds a small limit, and its client reads nothing meanwhile.
                Behavior::Batch if budget < AMPLE_BYTES => Guarantee::None,
                Behavior::Cache
                | Behavior::Watcher
                | Behavior::SlowUpload
                | Behavior::Export
                | Behavior::Batch => Guarantee::KeepsSession,
            };
            Plan {
                behavior: *behavior,
                server,
                timeout_ms: behavior.timeout_ms(),
                bandwidth: if behavior.has_slow_link() { slow } else { FAST },
                // A `Batch` client imitates a busy kazoo client, which learns of a lost lock only from a connection reset. A
                // frozen server cannot send one, so the client takes no lock in such runs.
                holds_lock: match behavior {
                    Behavior::Batch => failure != Some(Failure::Freeze),
                    Behavior::Light
                    | Behavior::Heavy
                    | Behavior::Cache
                    | Behavior::Watcher
                    | Behavior::Export => true,
                    Behavior::Setup
                    | Behavior::Owner
                    | Behavior::SlowUpload
                    | Behavior::StalledReader
                    | Behavior::StalledUpload => false,
                },
                guarantee,
                starts_at: now + LEAD_US + dice.between(0, 1_000_000),
            }
        };
        behaviors.iter().map(plan).collect()
    }

    fn run_applications(&mut self, us: Us, failure: Option<Failure>) -> CheckResult {
        let end = self.cx.q.now() + us;
        while self.cx.q.now() < end {
            // This event does nothing. It only keeps virtual time from jumping past the next step.
            self.cx.q.after(STEP_US, Event::LinkStep);
            self.run_for(STEP_US)?;
            for application in &mut self.applications {
                application.step(&mut self.cx)?;
            }
            self.advance_links();
            for server in self.servers.values() {
                server.check_client_memory(&self.cx)?;
            }
            if failure.is_none() {
                self.check_deadlock()?;
            }
        }
        Ok(())
    }

    /// Transmits on all slow links, and wakes the servers' sockets that can continue.
    fn advance_links(&mut self) {
        let now = self.cx.q.now();
        for (stream, link) in &mut self.cx.slow_links {
            link.advance(STEP_US, now);
            let Some(server) = self.servers.get_mut(&link.server) else {
                continue;
            };
            let (sid, incarnation, stream) = (server.sid, server.incarnation, *stream);
            let Some(process) = &mut server.process else {
                if link.server_end == ServerEnd::Open {
                    link.server_end = ServerEnd::Closed;
                }
                continue;
            };
            let is_ready = process.client_socket(stream).is_some_and(|socket| {
                link.up.is_readable() && !socket.is_waiting()
                    || link.down.is_writable() && socket.has_output()
            });
            if is_ready {
                self.cx.q.after(
                    0,
                    Event::SocketReady {
                        sid,
                        incarnation,
                        stream,
                    },
                );
            }
        }
    }

    fn check_deadlock(&self) -> CheckResult {
        let must_move =
            |app: &&Application| app.is_blocked() && app.plan.guarantee > Guarantee::None;
        for application in self.applications.iter().filter(must_move) {
            let link = application
                .stream()
                .and_then(|stream| self.cx.slow_links.get(&stream));
            let is_moving = link.is_none_or(|link| self.cx.q.now() < link.moved_at + WAIT_MAX_US);
            ensure(is_moving, DEADLOCK, || {
                format!(
                    "the server does not read a client that waits to send: {:?}",
                    application.plan
                )
            })?;
        }
        Ok(())
    }
}
