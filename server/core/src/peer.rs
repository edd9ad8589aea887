//! The top-level state machine of a server: dispatches inputs to the current role and switches between roles.
//!
//! ```text
//!            +--> Leading --------------------------+
//! Looking ---+                                      +--> Draining --> Looking (once the disk is idle)
//!            +--> Learner (following or observing) -+
//! ```
//!
//! When a role ends, its quorum connections close and its clients are suspended. The server votes again only after all
//! disk operations are durable, so its vote reflects what a restart would find.

mod bootstrap;
mod clients;
mod data_loss;
mod elections;
mod impairment;
mod keeper;
mod leases;
mod read_only;
mod report;
mod role;
mod role_change;
mod shared_read;
mod site;
mod suspension;

use std::collections::VecDeque;

use zk_wire::Sid;
use zk_wire::election::ServerState;

use crate::config::PeerConfig;
use crate::db::{LogEntry, Recovery};
use crate::io::{DiskSeq, Input, LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::role_change::RoleChange;
use crate::request::clients::NewClient;
use crate::status::TransferRefusal;
use crate::status::{ElectionCause, PeerEvent, Phase};
use crate::time::{Mono, Now};
use crate::zab::leader::{Leading, RoleOver};

use role::Role;

/// The state machine of one server, standalone or in an ensemble.
///
/// - Call [`Peer::start`] once, then [`Peer::handle`] for each input, in order.
/// - After each call, check [`Peer::deadline`] and deliver [`Input::Tick`] when it is reached.
/// - [`Peer::status`] and [`Peer::read_shared`] may be called at any time.
#[derive(Debug)]
pub struct Peer {
    local: Local,
    role: Role,
}

impl Peer {
    /// Creates a server from the state recovered from its disk.
    #[must_use]
    pub fn new(config: PeerConfig, recovery: Recovery, now: Now) -> Self {
        Self {
            local: Local::new(config, recovery, now),
            role: Role::Draining,
        }
    }

    /// Starts looking for a leader or, in standalone mode, starts serving at once.
    pub fn start(&mut self, now: Now, out: &mut Outputs) {
        if self.local.integrity.restored().is_some() && self.local.cfg.membership.is_some() {
            out.push(Output::Event(PeerEvent::StartsRestored));
        }
        if self.local.cfg.membership.is_none() {
            let leading = Leading::standalone(&mut self.local, now, out);
            self.role = Role::Leading(Box::new(leading));
            let me = Some(self.local.cfg.sid);
            Local::report_phase(ServerState::Leading, Phase::Broadcast, me, out);
            self.update_keeper_writes(out);
        } else {
            self.local.announce_configs(out);
            self.local.fence.start(now.mono);
            let blocker = self.local.fence.blocker();
            out.extend(blocker.map(PeerEvent::Blocked).map(Output::Event));
            self.elect_when_drained(now, out);
        }
    }

    /// The time at which the next [`Input::Tick`] is due; `None` if no timer is running.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let role = match &self.role {
            Role::Draining => self.local.duplicate.retry_at,
            Role::Looking(looking) => Some(looking.deadline()),
            Role::Leading(leading) => leading.deadline(&self.local),
            Role::Learner(learner) => Some(learner.deadline(&self.local.awake)),
        };
        [
            role,
            self.local.local_sessions.next_deadline(),
            self.local.clients.suspension_deadline(),
            self.local.fence.deadline(),
            self.renewal_deadline(),
            self.local.clients.lease_deadline(),
            self.local.clients.pause_deadline(),
            self.local.clients.flow_deadline(),
            self.local.resuming.isolation_check_at,
            self.local.role_change.map(RoleChange::until),
            self.read_only_at(),
            self.abstention_deadline(),
            self.local.election.withdrawn_until(),
            self.has_work().then(|| self.local.awake.now()),
        ]
        .iter()
        // `flatten().min()` is not unrolled, and this runs several times per request.
        .fold(None, |earliest, next| match (earliest, *next) {
            (Some(earliest), Some(next)) => Some(next.min(earliest)),
            _ => earliest.or(*next),
        })
    }

    /// Whether work remains that the last call to [`Peer::handle`] postponed to limit its running time.
    /// [`Peer::deadline`] is then already due.
    #[must_use]
    pub fn has_work(&self) -> bool {
        let local = &self.local;
        local.clients.has_deferred()
            || local.clients.has_watches_to_purge()
            || self.role.leading().is_some_and(|l| l.has_work(local))
    }

    /// Whether `globalOutstandingLimit` is reached, which suspends every [`crate::socket::ReadCredit`].
    #[must_use]
    pub fn is_saturated(&self) -> bool {
        self.local.clients.is_saturated()
    }

    /// Moves the next part of the tree to new allocations, which changes no data. Returns the bytes that it has covered.
    pub fn defragment(&mut self) -> u64 {
        self.local.db.defragment()
    }

    /// Handles one input and appends the resulting outputs to `out`.
    pub fn handle(&mut self, now: Now, input: Input, out: &mut Outputs) {
        self.local.awake.advance(now.mono);
        self.local.clients.begin_turn(now.mono);
        // The key precedes the first session, which this input may ask for.
        if let Role::Leading(leading) = &mut self.role
            && let Err(RoleOver(why)) = leading.create_session_key(&mut self.local, now, out)
        {
            self.end_role(&why, true, now, out);
        }
        if let Err(RoleOver(why)) = self.dispatch(now, input, out) {
            self.end_role(&why, true, now, out);
        }
        self.advance_role_change(now, out);
        self.local.supply_snapshots(out);
        self.update_keeper_writes(out);
        if let Role::Learner(learner) = &mut self.role {
            learner.report_capacity(&self.local, out);
        }
        self.resume_clients(now, out);
        self.handle_released(now, out);
        self.renew_leases(now, out);
        self.handle_released(now, out);
        self.local.clients.settle_flow(out);
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
    }

    fn check_invariants(&self) {
        self.local.check_invariants();
        match &self.role {
            Role::Leading(leading) => leading.check_invariants(&self.local),
            Role::Learner(learner) => learner.check_invariants(&self.local),
            Role::Draining | Role::Looking(_) => {
                assert!(!self.local.serving, "a server without a role is serving");
            }
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm per input")]
    fn dispatch(&mut self, now: Now, input: Input, out: &mut Outputs) -> Result<(), RoleOver> {
        match input {
            Input::Tick => self.tick(now, out),
            Input::DiskDone { through } => self.disk_done(through, now, out),
            Input::Truncated { seq, recovery } => self.truncated(seq, *recovery, now, out),
            Input::TruncateImpossible { seq } => {
                self.local.integrity.request_snapshot();
                self.disk_done(seq, now, out)?;
                if let Role::Learner(learner) = &self.role
                    && learner.is_truncating()
                {
                    return Err(RoleOver(
                        "the log cannot be truncated as the leader asks".into(),
                    ));
                }
                Ok(())
            }
            Input::LogRead { seq, link, found } => {
                if let Role::Leading(leading) = &mut self.role {
                    leading.log_read(link, found, &mut self.local, out);
                }
                self.disk_done(seq, now, out)
            }
            Input::Notification {
                from,
                notification,
                connection,
            } => {
                self.screen_notification(from, notification, &connection, now, out);
                Ok(())
            }
            Input::LearnerConnected { link, connection } => {
                match &mut self.role {
                    Role::Leading(leading) => {
                        leading.connected(link, *connection, &self.local, now)
                    }
                    Role::Learner(learner) => {
                        learner.observer_connected(link, *connection, &self.local, now, out)
                    }
                    Role::Draining | Role::Looking(_) => out.push(Output::CloseLink {
                        link,
                        reason: "this server is not the leader".into(),
                    }),
                }
                Ok(())
            }
            Input::LearnerPacket { link, packet } => {
                match &mut self.role {
                    Role::Leading(leading) => {
                        return leading.packet(link, packet, &mut self.local, now, out);
                    }
                    Role::Learner(learner) => {
                        learner.observer_packet(link, packet, &mut self.local, now, out);
                    }
                    Role::Draining | Role::Looking(_) => {}
                }
                Ok(())
            }
            Input::LeaderConnected { link } => {
                if let Some(learner) = self.role.learner_on(link) {
                    learner.connected(&self.local, now, out);
                } else if let Role::Learner(learner) = &mut self.role {
                    learner.renewals.link_connected(link, &self.local, out);
                }
                Ok(())
            }
            Input::LeaderPacket { link, packet } => match self.role.learner_on(link) {
                Some(learner) => learner.packet(packet, &mut self.local, now, out),
                None => {
                    if let Role::Learner(learner) = &mut self.role {
                        learner
                            .renewals
                            .link_packet(link, &packet, &mut self.local, out);
                    }
                    Ok(())
                }
            },
            Input::LeaderSnapshot {
                link,
                zxid,
                database,
            } => match self.role.learner_on(link) {
                Some(learner) => learner.snapshot(zxid, database, &mut self.local, now),
                None => Ok(()),
            },
            Input::LinkProgress { link } => {
                match &mut self.role {
                    Role::Leading(leading) => leading.record_activity(link, &self.local, now),
                    Role::Learner(learner) => learner.record_activity(link, &self.local, now),
                    Role::Draining | Role::Looking(_) => {}
                }
                Ok(())
            }
            Input::LinkClosed { link } => self.link_closed(link, now, out),
            Input::ClientConnect {
                conn,
                ip,
                identities,
                nonce,
                request,
            } => {
                let who = NewClient {
                    ip,
                    identities,
                    nonce,
                    may_be_tenant: self.local.db.has_tenants(),
                    resumes: request.session.is_some(),
                };
                self.client_connect(conn, who, &request, now, out)
            }
            Input::ClientFrame { conn, frame } => self.client_frame(conn, frame, now, out),
            Input::ClientSocket { conn, event } => {
                let local = &mut self.local;
                if local.clients.socket_event(&local.db, conn, event, out) {
                    self.keep_alive(conn, now);
                }
                Ok(())
            }
            Input::ReadDone(reply) => {
                let local = &mut self.local;
                local.clients.finish_large_read(&local.db, *reply, out);
                Ok(())
            }
            Input::Transfer {
                to,
                timeout_ms,
                cause,
            } => self.transfer(to, timeout_ms, cause, now, out),
            Input::Reached { sid } => match &mut self.role {
                Role::Leading(leading) => {
                    leading.reached(self.local.cfg.sid, sid, &mut self.local, now, out)
                }
                Role::Learner(learner) => {
                    learner.report_reached(sid, out);
                    Ok(())
                }
                Role::Draining | Role::Looking(_) => Ok(()),
            },
            Input::Bootstrap => {
                self.bootstrap(out);
                Ok(())
            }
            Input::AcceptLoss => {
                self.accept_loss(now, out);
                Ok(())
            }
            Input::Site(input) => {
                self.site_input(input, now, out);
                Ok(())
            }
            Input::Leave => {
                if let Role::Learner(learner) = &self.role {
                    learner.announce_shutdown(out);
                }
                Ok(())
            }
            Input::Stopping => {
                if let Role::Learner(learner) = &self.role {
                    learner.report_tokens(&self.local, out);
                }
                Ok(())
            }
            Input::Credentials(credentials) => {
                self.local.cfg.auth.credentials = *credentials;
                self.local.clients.set_auth_settings(&self.local.cfg.auth);
                Ok(())
            }
            Input::Zone(zone) => {
                self.local.clients.set_zone(zone);
                Ok(())
            }
            Input::MemoryCapacity(bytes) => {
                self.local.capacity.memory_bytes = bytes;
                Ok(())
            }
            Input::MemoryPressure(pressure) => {
                self.local.pressure = pressure;
                self.local.clients.set_free_memory(pressure.queue_bytes);
                Ok(())
            }
            Input::DiskCapacity {
                snapshot_bytes,
                is_log_full,
            } => {
                let capacity = &mut self.local.capacity;
                (capacity.snapshot_bytes, capacity.is_log_full) = (snapshot_bytes, is_log_full);
                Ok(())
            }
            Input::PurgeHoldFound => {
                self.local.has_purge_hold = true;
                Ok(())
            }
            Input::SnapshotWanted => {
                self.local.snapshots.is_wanted = true;
                Ok(())
            }
            Input::CheckpointWanted { through } => {
                self.local.snapshots.checkpoint_through = Some(through);
                Ok(())
            }
            Input::Shed { conn, scope } => {
                self.local.clients.shed(&self.local.db, conn, scope, out);
                Ok(())
            }
            Input::ClientClosed { conn } => {
                self.local.clients.drop_conn(conn, out);
                Ok(())
            }
        }
    }

    fn tick(&mut self, now: Now, out: &mut Outputs) -> Result<(), RoleOver> {
        for conn in self.local.clients.check_flow(&self.local.db, out) {
            self.keep_alive(conn, now);
        }
        self.expire_local_sessions(now, out);
        self.local.clients.close_overdue(now.mono, out);
        self.close_if_isolated(now, out);
        self.close_lapsed_leases(now, out);
        self.local.clients.purge_watches();
        self.local.clients.end_pauses(&self.local.db);
        self.run_deferred(now, out)?;
        self.vote_again_if_due(now, out);
        self.keep_history_if_due(now, out);
        self.retry_duplicate_if_due(now, out);
        self.advance_fence_if_due(now, out);
        let outcome = match &mut self.role {
            Role::Draining => None,
            Role::Looking(looking) => looking.tick(&self.local.ensemble, now.mono, out),
            Role::Leading(leading) => return leading.tick(&mut self.local, now, out),
            Role::Learner(learner) => return learner.tick(&mut self.local, now, out),
        };
        self.elected(outcome, now, out);
        self.report_election(now, out);
        self.serve_read_only_if_due(now, out);
        Ok(())
    }

    fn disk_done(&mut self, through: DiskSeq, now: Now, out: &mut Outputs) -> Result<(), RoleOver> {
        let mut due = self
            .local
            .disk
            .done(through, self.local.role_generation, now.mono);
        let is_cumulative = match &self.role {
            Role::Learner(learner) => learner.leader_takes_cumulative_acks(),
            Role::Leading(_) | Role::Draining | Role::Looking(_) => true,
        };
        if is_cumulative {
            due.dedup_by(|later, earlier| earlier.absorb(*later));
        }
        for after in due {
            match &mut self.role {
                Role::Leading(leading) => leading.durable(after, &mut self.local, now, out)?,
                Role::Learner(learner) => learner.durable(after, &mut self.local, now, out)?,
                Role::Draining | Role::Looking(_) => {}
            }
        }
        self.finish_bootstrap_if_durable(through, out);
        self.elect_when_drained(now, out);
        Ok(())
    }

    fn truncated(
        &mut self,
        seq: DiskSeq,
        recovery: Recovery,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if let Role::Learner(learner) = &mut self.role {
            if let Err(over) = learner.truncated(recovery, &mut self.local, now, out) {
                // Mark the truncation as done even though the role ends, because the next election waits for an idle
                // disk.
                self.local
                    .disk
                    .done(seq, self.local.role_generation, now.mono);
                return Err(over);
            }
        } else {
            // The learner role ended while the truncation was in flight, but the log was still truncated.
            self.local.adopt_truncated(recovery, now, out);
        }
        self.disk_done(seq, now, out)
    }

    /// Starts a leadership transfer, or emits `TransferRefused` if that is not possible.
    fn transfer(
        &mut self,
        to: Option<Sid>,
        timeout_ms: u64,
        cause: ElectionCause,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let reason = match &mut self.role {
            Role::Leading(leading) => {
                match leading.begin_transfer(to, cause, timeout_ms, &mut self.local, now, out) {
                    Ok(role) => return role,
                    Err(refusal) => refusal,
                }
            }
            Role::Draining | Role::Looking(_) | Role::Learner(_) => TransferRefusal::NotLeader,
        };
        out.push(Output::Event(PeerEvent::TransferRefused { reason }));
        Ok(())
    }

    fn learner_state(&self) -> ServerState {
        if self.local.ensemble.is_observer() {
            ServerState::Observing
        } else {
            ServerState::Following
        }
    }

    fn state(&self) -> ServerState {
        match &self.role {
            Role::Draining | Role::Looking(_) => ServerState::Looking,
            Role::Leading(_) => ServerState::Leading,
            Role::Learner(learner) => learner.state(),
        }
    }

    /// Ends the current role and suspends the client connections until a leader is established again.
    fn end_role(&mut self, reason: &str, link_is_open: bool, now: Now, out: &mut Outputs) {
        let state = self.state();
        self.local.role_change = None;
        if self.local.serving && state == ServerState::Leading {
            self.local.resuming.sealed = true;
        }
        let contacts: Vec<(Sid, Mono)> = match &self.role {
            Role::Leading(leading) => leading.last_contacts().collect(),
            Role::Learner(learner) => {
                // If no observer master was available, dial the leader next time: observer masters serve only after the
                // leader does, and a pending reconfiguration may need this observer's vote.
                if learner.found_no_master() {
                    self.local.election.bypass_masters();
                }
                Vec::from_iter(learner.last_contact_at.map(|at| (learner.leader, at)))
            }
            Role::Draining | Role::Looking(_) => Vec::new(),
        };
        let has_served = self.local.serving;
        self.local.election.end_role(state, has_served, contacts);
        let tail: VecDeque<LogEntry> = match std::mem::replace(&mut self.role, Role::Draining) {
            Role::Leading(leading) => leading.end(out).into(),
            Role::Learner(learner) => learner.end(reason, link_is_open, out),
            Role::Draining | Role::Looking(_) => VecDeque::new(),
        };
        out.push(Output::Event(PeerEvent::RoleLost {
            state,
            reason: reason.to_owned(),
            is_planned: self.local.election.is_transferring(),
        }));
        self.local.role_generation += 1;
        self.local.serving = false;
        self.local.clients.abort_renewal();
        self.local.clients.reset_window();
        self.suspend_clients(now, out);
        for entry in tail {
            self.local.push_uncommitted(entry, out);
        }
        self.local.abandon_outvoted_state(out);
        self.elect_when_drained(now, out);
    }

    fn link_closed(&mut self, link: LinkId, now: Now, out: &mut Outputs) -> Result<(), RoleOver> {
        match &mut self.role {
            Role::Leading(leading) => return leading.closed(link, &mut self.local, now, out),
            Role::Learner(learner) if learner.is_link(link) => {
                if learner.schedule_redial(now) {
                    return Ok(());
                }
                learner.record_lost_leader(&mut self.local);
                self.end_role("lost the connection to the leader", false, now, out);
            }
            Role::Learner(learner) => {
                learner.observer_closed(link);
                learner.renewals.link_closed(link);
            }
            Role::Draining | Role::Looking(_) => {}
        }
        Ok(())
    }
}
