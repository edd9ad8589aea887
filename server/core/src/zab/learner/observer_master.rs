//! Observer master: a follower that serves observers to take load off the leader (Apache's `ObserverMaster`).
//!
//! The follower sends its observers each transaction that it commits, and forwards their clients' requests to the
//! leader as if they were its own. The leader therefore sees this follower as the owner of all those sessions, so the
//! follower must track which observer each session is connected to.

mod handshake;

use std::collections::BTreeMap;

use zk_wire::client::OpCode;
use zk_wire::quorum::{ComparisonPacket, ForwardedRequest, Packet, SessionPacket};
use zk_wire::{SessionId, Sid, Zxid};

use self::handshake::{observer_info, sync_observers};
use super::revalidations::RevalidationOrigin;
use super::{Learner, SyncWaiter};
use crate::config::PeerConfig;
use crate::db::LogEntry;
use crate::io::{LinkId, Output, Outputs};
use crate::local::{Local, ends_session};
use crate::request::older_releases::replace_create2_in_multi;
use crate::status::{LearnerStatus, PeerEvent};
use crate::time::{Mono, Now};
use crate::trust::PeerConnection;
use crate::zab::Renewer;
use crate::zab::capabilities::Capabilities;
use crate::zab::serve_learners::commit_packet;
use crate::zab::sessions::send_sessions;

/// The protocol state of an observer's link to this observer master.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ObserverLinkState {
    /// Waiting for OBSERVERINFO.
    ExpectInfo,
    /// LEADERINFO was sent; waiting for ACKEPOCH.
    ExpectAckEpoch,
    /// Waiting for this server to commit up to the observer's `last_zxid`, if the observer is further along in the
    /// current epoch.
    AwaitCommit { last_zxid: Zxid },
    /// The history and NEWLEADER were sent; waiting for the acknowledgement.
    ExpectNewLeaderAck,
    /// UPTODATE was sent, and the observer takes part in the broadcast phase.
    Serving,
}

/// The observer master's connection to one observer.
#[derive(Debug)]
struct ObserverLink {
    sid: Option<Sid>,
    connection: PeerConnection,
    capabilities: Capabilities,
    /// Whether the observer is being synchronized by a snapshot.
    receives_snapshot: bool,
    state: ObserverLinkState,
    /// The time at which the link is dropped unless the observer sends something first.
    timeout_at: Mono,
}

impl ObserverLink {
    /// Restarts the link's timeout because data has arrived from the observer.
    fn record_activity(&mut self, local: &Local, now: Now) {
        let limit = match self.state {
            ObserverLinkState::Serving => local.cfg.sync_limit,
            ObserverLinkState::ExpectInfo
            | ObserverLinkState::ExpectAckEpoch
            | ObserverLinkState::AwaitCommit { .. }
            | ObserverLinkState::ExpectNewLeaderAck => local.cfg.init_limit + local.cfg.sync_limit,
        };
        self.timeout_at = now.mono.plus(local.ticks(limit));
    }

    /// Whether the observer receives committed transactions, which starts as soon as its history is queued for sending.
    fn stream_open(&self) -> bool {
        matches!(
            self.state,
            ObserverLinkState::ExpectNewLeaderAck | ObserverLinkState::Serving
        )
    }
}

/// The state of a follower that serves observers.
#[derive(Debug, Default)]
pub(super) struct ObserverMaster {
    observers: BTreeMap<LinkId, ObserverLink>,
    /// The leader's token for lease links, which observers open directly to the leader.
    lease_token: Option<u64>,
    /// The server that each reconnected session is attached to: one of the observers, or this server.
    session_owners: BTreeMap<SessionId, Sid>,
    /// The last applied zxid and this server's tree digest after it; `None` unless that digest matched the leader's.
    verified_digest: Option<(Zxid, u64)>,
    /// The zxid and tree digest that the observers' replies are compared with: the value of `verified_digest` when
    /// their digests were requested.
    reference_digest: Option<(Zxid, u64)>,
}

impl ObserverMaster {
    /// Records that `session` has reconnected to the server `sid`. Its writes through other observers are dropped from
    /// now on, without waiting for the leader's revalidation. The entry is removed if the revalidation fails.
    pub(super) fn set_session_owner(&mut self, session: SessionId, sid: Sid) {
        self.session_owners.insert(session, sid);
    }

    /// Closes all other links of the observer on `link`. Otherwise a delayed write on an old link could execute after
    /// its client has reconnected and synced.
    fn supersede(&mut self, link: LinkId, out: &mut Outputs) {
        let sid = self.observers.get(&link).and_then(|observer| observer.sid);
        let is_older = |id: &LinkId, other: &mut ObserverLink| *id != link && other.sid == sid;
        for (link, _) in self.observers.extract_if(.., is_older) {
            let why = "it connected again".to_owned();
            out.push(Output::CloseLink { link, reason: why });
        }
    }

    /// Whether the observer on `link` may forward requests for `session`, that is, the session has not reconnected
    /// elsewhere.
    fn may_forward(&self, session: SessionId, link: LinkId) -> bool {
        let sid = self.observers.get(&link).and_then(|observer| observer.sid);
        self.session_owners
            .get(&session)
            .is_none_or(|through| Some(*through) == sid)
    }
}

fn drop_observer(
    observer_master: &mut ObserverMaster,
    link: LinkId,
    why: String,
    out: &mut Outputs,
) {
    if observer_master.observers.remove(&link).is_some() {
        out.push(Output::CloseLink { link, reason: why });
    }
}

impl Learner {
    /// Opens the observer master port, if this server is a follower and `observerMasterPort` is set.
    pub(super) fn open_to_observers(&mut self, cfg: &PeerConfig, out: &mut Outputs) {
        if cfg.observer_masters && !self.observer {
            self.observer_master = Some(ObserverMaster {
                lease_token: self.renewals.token,
                ..ObserverMaster::default()
            });
            out.push(Output::ObserverPort { open: true });
        }
    }

    /// Closes the observer master port and all observer links, so that the observers return to LOOKING.
    pub(super) fn close_to_observers(&mut self, out: &mut Outputs) {
        let Some(observer_master) = self.observer_master.take() else {
            return;
        };
        out.push(Output::ObserverPort { open: false });
        for link in observer_master.observers.into_keys() {
            let why = "this server is no longer a follower".into();
            out.push(Output::CloseLink { link, reason: why });
        }
    }

    /// Returns the status of each observer that this follower serves.
    pub(crate) fn observers(&self) -> Vec<LearnerStatus> {
        let observers = self
            .observer_master
            .iter()
            .flat_map(|observer_master| observer_master.observers.values());
        let status = |observer: &ObserverLink| {
            Some(LearnerStatus {
                sid: observer.sid?,
                instance_hash: None,
                address: None,
                voter: false,
                observer: true,
                synced: observer.state == ObserverLinkState::Serving,
                lag: 0,
                lag_txns: 0,
                late_ms: 0,
                waits_since: None,
                sync: None,
            })
        };
        observers.filter_map(status).collect()
    }

    /// Registers a new connection on the observer master port, or closes it if this server is not an observer master.
    pub(crate) fn observer_connected(
        &mut self,
        link: LinkId,
        connection: PeerConnection,
        local: &Local,
        now: Now,
        out: &mut Outputs,
    ) {
        let Some(observer_master) = &mut self.observer_master else {
            let why = "this server is not a follower".into();
            out.push(Output::CloseLink { link, reason: why });
            return;
        };
        let limit = local.ticks(local.cfg.init_limit + local.cfg.sync_limit);
        let observer = ObserverLink {
            sid: None,
            connection,
            capabilities: Capabilities::default(),
            receives_snapshot: false,
            state: ObserverLinkState::ExpectInfo,
            timeout_at: now.mono.plus(limit),
        };
        observer_master.observers.insert(link, observer);
    }

    /// Removes an observer whose connection has closed.
    pub(crate) fn observer_closed(&mut self, link: LinkId) {
        if let Some(observer_master) = &mut self.observer_master {
            observer_master.observers.remove(&link);
        }
    }

    pub(super) fn close_observer(&mut self, link: LinkId, why: &str, out: &mut Outputs) {
        if let Some(observer_master) = &mut self.observer_master {
            drop_observer(observer_master, link, why.to_owned(), out);
        }
    }

    /// Restarts the timeout of the observer on `link` because data of any kind has arrived on it.
    pub(super) fn record_observer_activity(&mut self, link: LinkId, local: &Local, now: Now) {
        let observers = self
            .observer_master
            .as_mut()
            .map(|observer_master| &mut observer_master.observers);
        if let Some(observer) = observers.and_then(|observers| observers.get_mut(&link)) {
            observer.record_activity(local, now);
        }
    }

    /// Sends a heartbeat to each serving observer that supports heartbeats.
    pub(super) fn send_observer_heartbeats(&self, local: &Local, out: &mut Outputs) {
        let observers = self
            .observer_master
            .iter()
            .flat_map(|observer_master| &observer_master.observers);
        let hear = |observer: &ObserverLink| {
            observer.capabilities.heartbeats && observer.state == ObserverLinkState::Serving
        };
        // Backdate the stamp, so that the observers' delay includes this server's.
        let now = local.awake.now();
        let stamp = now.as_ms().saturating_sub(self.delay_ms(now));
        for (link, _) in observers.filter(|(_, observer)| hear(observer)) {
            let packet = Packet::Heartbeat(local.heartbeat(stamp));
            let link = *link;
            out.push(Output::ToLink { link, packet });
        }
    }

    /// Handles a packet from an observer. A packet that is invalid in the link's state closes only that link.
    pub(crate) fn observer_packet(
        &mut self,
        link: LinkId,
        packet: Packet,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        let Some(observer_master) = &mut self.observer_master else {
            return;
        };
        let Some(observer) = observer_master.observers.get_mut(&link) else {
            return;
        };
        observer.record_activity(local, now);
        let outcome = match (observer.state, packet) {
            (ObserverLinkState::ExpectInfo, Packet::ObserverInfo(info)) => {
                observer_info(observer, link, &info, local, out)
            }
            (ObserverLinkState::ExpectAckEpoch, Packet::AckEpoch { last_zxid, .. }) => {
                observer.state = ObserverLinkState::AwaitCommit { last_zxid };
                observer_master.supersede(link, out);
                sync_observers(observer_master, self.leader_supports_keeper, local, out);
                Ok(())
            }
            (ObserverLinkState::ExpectNewLeaderAck, Packet::Ack(zxid)) => {
                if zxid == Zxid::new(local.epochs.current(), 0) {
                    observer.state = ObserverLinkState::Serving;
                    observer.receives_snapshot = false;
                    let packet = Packet::UpToDate;
                    out.push(Output::ToLink { link, packet });
                    Ok(())
                } else {
                    Err(format!("ACK of {zxid} instead of NEWLEADER"))
                }
            }
            (ObserverLinkState::ExpectNewLeaderAck, Packet::PingReply { .. })
                if observer.capabilities.quorate =>
            {
                Ok(())
            }
            (ObserverLinkState::Serving, Packet::Comparison(step)) => {
                self.compare_observer(link, step, local, now, out);
                Ok(())
            }
            (ObserverLinkState::Serving, packet) => {
                self.serve_observer(link, packet, local, out);
                Ok(())
            }
            (state, packet) => Err(format!("{packet:?} while {state:?}")),
        };
        if let (Err(why), Some(observer_master)) = (outcome, &mut self.observer_master) {
            drop_observer(observer_master, link, why, out);
        }
    }

    /// Handles a packet from an observer in the broadcast phase.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "unknown and misplaced packets are alike"
    )]
    fn serve_observer(
        &mut self,
        link: LinkId,
        packet: Packet,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        let Some(observer_master) = &mut self.observer_master else {
            return;
        };
        match packet {
            Packet::Ack(zxid) if zxid.counter() != 0 => {
                let why = format!("ACK of {zxid}, which observers do not send");
                drop_observer(observer_master, link, why, out);
            }
            Packet::PingReply { touched, .. } => self.touched.extend(touched),
            Packet::Revalidate {
                session,
                timeout_ms,
            } => {
                let sid = observer_master
                    .observers
                    .get(&link)
                    .and_then(|observer| observer.sid);
                if let Some(sid) = sid {
                    observer_master.set_session_owner(session, sid);
                }
                local.clients.close_moved_session(session, out);
                self.revalidations
                    .push(RevalidationOrigin::ObserverLink(session, link));
                self.send_revalidate(session, timeout_ms, out);
            }
            Packet::Request(request) => self.observer_request(link, request, local, out),
            Packet::Sessions(SessionPacket::Renew(touched)) => {
                self.renew(Renewer::Learner(link), touched, local, out);
            }
            // Ignore unknown or unexpected packets and keep the link, as Apache does.
            _ => {}
        }
    }

    /// Passes the leader's digest request on to the observers. Saves this server's digest, if it matched the leader's,
    /// to compare with their replies.
    pub(super) fn request_observer_digests(&mut self, out: &mut Outputs) {
        let Some(observer_master) = &mut self.observer_master else {
            return;
        };
        observer_master.reference_digest = observer_master.verified_digest;
        for (link, observer) in &observer_master.observers {
            if observer.capabilities.transfer && observer.state == ObserverLinkState::Serving {
                let (link, packet) = (*link, Packet::Comparison(ComparisonPacket::Ask));
                out.push(Output::ToLink { link, packet });
            }
        }
    }

    /// Handles an observer's tree digest or its report of a mismatch. An observer has no vote: it is told to discard
    /// its state if its digest differs from the one that the leader and this server share.
    fn compare_observer(
        &mut self,
        link: LinkId,
        step: ComparisonPacket,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        match step {
            ComparisonPacket::Differs => {
                local.integrity.relay_mismatch();
                self.report_digest_mismatch(local, now, out);
            }
            ComparisonPacket::Digest { zxid, digest } => {
                let Some(observer_master) = &self.observer_master else {
                    return;
                };
                let asked = observer_master
                    .reference_digest
                    .filter(|(at, _)| *at == zxid);
                let sid = observer_master
                    .observers
                    .get(&link)
                    .and_then(|observer| observer.sid);
                if let (Some((_, right)), Some(sid)) = (asked, sid)
                    && right != digest
                {
                    out.push(Output::Event(PeerEvent::Outvoted { sid }));
                    let packet = Packet::Comparison(ComparisonPacket::Outvoted);
                    out.push(Output::ToLink { link, packet });
                }
            }
            ComparisonPacket::Ask | ComparisonPacket::Outvoted => {}
        }
    }

    fn observer_request(
        &mut self,
        link: LinkId,
        mut request: ForwardedRequest,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        let Some(observer_master) = &self.observer_master else {
            return;
        };
        let observer = observer_master.observers.get(&link);
        if observer.is_some_and(|observer| !observer.capabilities.transfer) {
            replace_create2_in_multi(&mut request);
        }
        match OpCode::from_wire(request.op) {
            Some(OpCode::Sync) => {
                return self.sync(SyncWaiter::ObserverLink(link), request, local, out);
            }
            // Forward createSession and closeSession without checking the session's owner.
            Some(OpCode::CloseSession | OpCode::CreateSession) => {}
            // Drop the request: the client has moved to another server and no longer expects a reply here.
            _ if !observer_master.may_forward(request.session, link) => return,
            _ => {}
        }
        self.forward(request, out);
    }

    /// Handles the leader's reply to REVALIDATE, for an observer or for one of this server's own clients.
    pub(super) fn revalidated(
        &mut self,
        session: SessionId,
        valid: bool,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        let Some(asked) = self.revalidations.resolve(session, valid) else {
            return;
        };
        if let Some(observer_master) = self.observer_master.as_mut().filter(|_| !valid) {
            observer_master.session_owners.remove(&session);
        }
        let link = match asked {
            RevalidationOrigin::Client(who) => {
                let move_id = local.moves.latest(session);
                local.clients.revalidated(who.conn, move_id);
                // The client gets the result only when the sync sent after the REVALIDATE completes.
                return;
            }
            RevalidationOrigin::ObserverLink(_, link) => link,
            RevalidationOrigin::Renewal(_, renewer) => {
                return self.confirm_renewal(renewer, local, out);
            }
        };
        let packet = Packet::Revalidated { session, valid };
        out.push(Output::ToLink { link, packet });
    }

    /// Sends a transaction that this server has just committed and applied to its observers.
    pub(super) fn inform_observers(
        &mut self,
        entry: &LogEntry,
        leader: Option<Sid>,
        local: &Local,
        out: &mut Outputs,
    ) {
        let Some(observer_master) = &mut self.observer_master else {
            return;
        };
        let (zxid, digest) = (entry.zxid(), local.db.digest());
        let is_right = entry.txn.digest == Some(digest);
        observer_master.verified_digest = is_right.then_some((zxid, digest));
        if ends_session(entry) {
            observer_master
                .session_owners
                .remove(&entry.txn.header.session);
        }
        for (link, _) in observer_master
            .observers
            .iter()
            .filter(|(_, observer)| observer.stream_open())
        {
            let packet = commit_packet(entry, true, leader);
            out.push(Output::ToLink {
                link: *link,
                packet,
            });
        }
        sync_observers(observer_master, self.leader_supports_keeper, local, out);
    }

    /// Pings the observers so that they report their active sessions, and drops the observers that have timed out. Runs
    /// on each regular PING from the leader.
    pub(super) fn ping_observers(&mut self, local: &Local, now: Now, out: &mut Outputs) {
        let Some(observer_master) = &mut self.observer_master else {
            return;
        };
        sync_observers(observer_master, self.leader_supports_keeper, local, out);
        let zxid = local.db.last_applied();
        let mut dropped = Vec::new();
        for (link, observer) in &observer_master.observers {
            if local.awake.may_time_out() && observer.timeout_at <= now.mono {
                dropped.push((*link, "it was silent for too long"));
            } else if (observer.sid)
                .is_some_and(|sid| local.check_peer(sid, &observer.connection).is_err())
            {
                dropped.push((*link, "it is no longer a member"));
            } else if observer.stream_open() {
                let packet = Packet::Ping { zxid };
                out.push(Output::ToLink {
                    link: *link,
                    packet,
                });
            }
        }
        for (link, why) in dropped {
            drop_observer(observer_master, link, why.into(), out);
        }
    }

    /// Relays a session packet from the leader to the observers that support such packets.
    pub(super) fn relay_to_observers(&self, packet: &SessionPacket, out: &mut Outputs) {
        let observers = self.observer_master.iter().flat_map(|m| &m.observers);
        for (link, observer) in observers {
            if observer.capabilities.quorate && observer.stream_open() {
                send_sessions(*link, packet.clone(), out);
            }
        }
    }

    /// Tells the observers with Keeper's extensions which servers support them.
    pub(super) fn relay_keeper_support(&self, local: &Local, out: &mut Outputs) {
        let observers = self.observer_master.iter().flat_map(|m| &m.observers);
        for (link, _) in observers.filter(|(_, o)| o.capabilities.keeper && o.stream_open()) {
            local.keeper_support.send(*link, out);
        }
    }

    /// Sends SYNC to an observer whose forwarded sync has completed.
    pub(super) fn observer_synced(&self, link: LinkId, out: &mut Outputs) {
        if self
            .observer_master
            .as_ref()
            .is_some_and(|m| m.observers.contains_key(&link))
        {
            let packet = Packet::Sync;
            out.push(Output::ToLink { link, packet });
        }
    }
}
