//! A follower that serves observers, so that the leader need not
//! (`ObserverMaster`).
//!
//! An observer gets what is committed here, as from the leader; what its clients ask goes on to the
//! leader, as if this follower's clients asked it. To the leader the sessions of all of them are this
//! server's, so that it is this server that knows through which of them a session acts.

use std::collections::BTreeMap;

use zk_wire::client::OpCode;
use zk_wire::quorum::{Comparison, ForwardedRequest, LearnerInfo, Packet, SessionPacket};
use zk_wire::{SessionId, Sid, Zxid};

use super::revalidations::Asked;
use super::{Learner, Syncing};
use crate::db::Entry;
use crate::io::{LinkId, Output, Outputs};
use crate::local::{Local, ends_session};
use crate::status::{LearnerStatus, PeerEvent};
use crate::time::{Mono, Now};
use crate::zab::Renewer;
use crate::zab::serve_learners::{check_info, commit_packet};
use crate::zab::sessions::{send_moves, send_sessions};
use crate::zab::synchronize::{self, Committed};

/// What an observer must send next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ObserverLinkState {
    /// OBSERVERINFO.
    ExpectInfo,
    /// ACKEPOCH.
    ExpectAckEpoch,
    /// Nothing: it has more of this epoch than this server, and waits for that.
    AwaitCommit { last_zxid: Zxid },
    /// The acknowledgement of NEWLEADER.
    ExpectNewLeaderAck,
    /// Anything of the broadcast phase.
    Serving,
}

/// An observer's connection.
#[derive(Debug)]
struct ObserverLink {
    sid: Option<Sid>,
    /// Whether it understands [`Packet::Sessions`].
    has_extensions: bool,
    /// Whether it understands [`Packet::Comparison`].
    supports_transfer: bool,
    /// Whether it understands heartbeats.
    heartbeats: bool,
    state: ObserverLinkState,
    /// When its silence becomes too long.
    silent_at: Mono,
}

impl ObserverLink {
    /// Something came from it.
    fn hears(&mut self, local: &Local, now: Now) {
        let limit = match self.state {
            ObserverLinkState::Serving => local.cfg.sync_limit,
            ObserverLinkState::ExpectInfo
            | ObserverLinkState::ExpectAckEpoch
            | ObserverLinkState::AwaitCommit { .. }
            | ObserverLinkState::ExpectNewLeaderAck => local.cfg.init_limit + local.cfg.sync_limit,
        };
        self.silent_at = now.mono.plus(local.ticks(limit));
    }

    /// Whether what is committed goes to it: from the moment its history is queued.
    fn stream_open(&self) -> bool {
        matches!(
            self.state,
            ObserverLinkState::ExpectNewLeaderAck | ObserverLinkState::Serving
        )
    }
}

/// The observers of this server.
#[derive(Debug, Default)]
pub(super) struct ObserverMaster {
    observers: BTreeMap<LinkId, ObserverLink>,
    /// Through whom a session that came back acts: an observer, or this server itself.
    through: BTreeMap<SessionId, Sid>,
    /// The last transaction and the digest of the tree behind it, if that is the leader's, too.
    agreed: Option<(Zxid, u64)>,
    /// The same when the observers were asked for theirs.
    asked: Option<(Zxid, u64)>,
}

impl ObserverMaster {
    /// A session comes back to `sid`: from here on, not from the leader's answer on, nothing of it may
    /// come through another. If it does not live, the answer forgets it.
    pub(super) fn returns_to(&mut self, session: SessionId, sid: Sid) {
        self.through.insert(session, sid);
    }

    /// Closes the other links of the observer on `link`. A delayed write on one of them could otherwise be executed after
    /// its client has reconnected and synced.
    fn supersede(&mut self, link: LinkId, out: &mut Outputs) {
        let sid = self.observers.get(&link).and_then(|observer| observer.sid);
        let is_older = |id: &LinkId, other: &mut ObserverLink| *id != link && other.sid == sid;
        for (link, _) in self.observers.extract_if(.., is_older) {
            let why = "it connected again".to_owned();
            out.push(Output::CloseLink { link, why });
        }
    }

    /// Whether a request of `session` may come through this observer.
    fn acts_through(&self, session: SessionId, link: LinkId) -> bool {
        let sid = self.observers.get(&link).and_then(|observer| observer.sid);
        self.through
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
        out.push(Output::CloseLink { link, why });
    }
}

impl Learner {
    /// Accepts observers from here on, if the config wants that of followers.
    pub(super) fn open_to_observers(&mut self, local: &Local, out: &mut Outputs) {
        if local.cfg.observer_masters && !self.observer {
            self.observer_master = Some(ObserverMaster::default());
            out.push(Output::ObserverPort { open: true });
        }
    }

    /// The role ends: observers look for a leader, too.
    pub(super) fn close_to_observers(&mut self, out: &mut Outputs) {
        let Some(observer_master) = self.observer_master.take() else {
            return;
        };
        out.push(Output::ObserverPort { open: false });
        for link in observer_master.observers.into_keys() {
            let why = "this server is no longer a follower".into();
            out.push(Output::CloseLink { link, why });
        }
    }

    /// The observers, for whoever asks how this server is.
    pub(crate) fn observers(&self) -> Vec<LearnerStatus> {
        let observers = self
            .observer_master
            .iter()
            .flat_map(|observer_master| observer_master.observers.values());
        let status = |observer: &ObserverLink| {
            Some(LearnerStatus {
                sid: observer.sid?,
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

    /// Somebody connected to the port for observers.
    pub(crate) fn observer_connected(
        &mut self,
        link: LinkId,
        local: &Local,
        now: Now,
        out: &mut Outputs,
    ) {
        let Some(observer_master) = &mut self.observer_master else {
            let why = "this server is not a follower".into();
            out.push(Output::CloseLink { link, why });
            return;
        };
        let limit = local.ticks(local.cfg.init_limit + local.cfg.sync_limit);
        let observer = ObserverLink {
            sid: None,
            has_extensions: false,
            supports_transfer: false,
            heartbeats: false,
            state: ObserverLinkState::ExpectInfo,
            silent_at: now.mono.plus(limit),
        };
        observer_master.observers.insert(link, observer);
    }

    /// The connection of an observer ended.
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

    /// Something came from an observer, whatever it is.
    pub(super) fn hears_observer(&mut self, link: LinkId, local: &Local, now: Now) {
        let observers = self
            .observer_master
            .as_mut()
            .map(|observer_master| &mut observer_master.observers);
        if let Some(observer) = observers.and_then(|observers| observers.get_mut(&link)) {
            observer.hears(local, now);
        }
    }

    /// Says to the observers that this server is there.
    pub(super) fn beat_for_observers(&self, local: &Local, out: &mut Outputs) {
        let observers = self
            .observer_master
            .iter()
            .flat_map(|observer_master| &observer_master.observers);
        let hear = |observer: &ObserverLink| {
            observer.heartbeats && observer.state == ObserverLinkState::Serving
        };
        for (link, _) in observers.filter(|(_, observer)| hear(observer)) {
            let packet = Packet::Heartbeat(local.heartbeat(0));
            let link = *link;
            out.push(Output::ToLink { link, packet });
        }
    }

    /// A packet of an observer. What it may not send at this point costs its connection only.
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
        observer.hears(local, now);
        let outcome = match (observer.state, packet) {
            (ObserverLinkState::ExpectInfo, Packet::ObserverInfo(info)) => {
                observer_info(observer, link, &info, local, out)
            }
            (ObserverLinkState::ExpectAckEpoch, Packet::AckEpoch { last_zxid, .. }) => {
                observer.state = ObserverLinkState::AwaitCommit { last_zxid };
                observer_master.supersede(link, out);
                sync_observers(observer_master, local, out);
                Ok(())
            }
            (ObserverLinkState::ExpectNewLeaderAck, Packet::Ack(zxid)) => {
                if zxid == Zxid::new(local.epochs.current, 0) {
                    observer.state = ObserverLinkState::Serving;
                    let packet = Packet::UpToDate;
                    out.push(Output::ToLink { link, packet });
                    Ok(())
                } else {
                    Err(format!("ACK of {zxid} instead of NEWLEADER"))
                }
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

    /// A packet of an observer in broadcast.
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
                    observer_master.returns_to(session, sid);
                }
                local.clients.leave_to_another(session, out);
                self.revalidations.asked(Asked::ObserverLink(session, link));
                self.ask_about(session, timeout_ms, out);
            }
            Packet::Request(request) => self.observer_request(link, request, local, out),
            Packet::Sessions(SessionPacket::Renew(touched)) => {
                self.renew(Renewer::Learner(link), touched, local, out);
            }
            // As Apache does: what this server does not know is no reason to part.
            _ => {}
        }
    }

    /// The leader has all trees compared, and this server those of its observers with its own.
    pub(super) fn ask_observers(&mut self, out: &mut Outputs) {
        let Some(observer_master) = &mut self.observer_master else {
            return;
        };
        observer_master.asked = observer_master.agreed;
        for (link, observer) in &observer_master.observers {
            if observer.supports_transfer && observer.state == ObserverLinkState::Serving {
                let (link, packet) = (*link, Packet::Comparison(Comparison::Ask));
                out.push(Output::ToLink { link, packet });
            }
        }
    }

    /// An observer says something about its tree. It has no voice in what is right: that is what the leader and this
    /// server have.
    fn compare_observer(
        &mut self,
        link: LinkId,
        step: Comparison,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        match step {
            Comparison::Differs => {
                local.worth.differs = true;
                self.tell_if_it_differs(local, now, out);
            }
            Comparison::Digest { zxid, digest } => {
                let Some(observer_master) = &self.observer_master else {
                    return;
                };
                let asked = observer_master.asked.filter(|(at, _)| *at == zxid);
                let sid = observer_master
                    .observers
                    .get(&link)
                    .and_then(|observer| observer.sid);
                if let (Some((_, right)), Some(sid)) = (asked, sid)
                    && right != digest
                {
                    out.push(Output::Event(PeerEvent::Outvoted { sid }));
                    let packet = Packet::Comparison(Comparison::Outvoted);
                    out.push(Output::ToLink { link, packet });
                }
            }
            Comparison::Ask | Comparison::Outvoted => {}
        }
    }

    fn observer_request(
        &mut self,
        link: LinkId,
        request: ForwardedRequest,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        let Some(observer_master) = &self.observer_master else {
            return;
        };
        match OpCode::from_wire(request.op) {
            Some(OpCode::Sync) => {
                return self.sync(Syncing::ObserverLink(link), request, local, out);
            }
            // They ask for no owner.
            Some(OpCode::CloseSession | OpCode::CreateSession) => {}
            // The client acts through another server by now and waits for no answer here.
            _ if !observer_master.acts_through(request.session, link) => return,
            _ => {}
        }
        self.forward(request, out);
    }

    /// The leader's answer about a session: to an observer, or to this server's own client.
    pub(super) fn revalidated(
        &mut self,
        session: SessionId,
        valid: bool,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        let Some(asked) = self.revalidations.answered(session, valid) else {
            return;
        };
        if let Some(observer_master) = self.observer_master.as_mut().filter(|_| !valid) {
            observer_master.through.remove(&session);
        }
        let link = match asked {
            Asked::Client(who) => {
                let move_id = local.moves.latest(session);
                local.clients.revalidated(who.conn, move_id);
                // The client hears of it when the sync behind its question is through.
                if local.cfg.bugs.settles_before_sync() {
                    local.settle_session(who.conn, valid, out);
                }
                return;
            }
            Asked::ObserverLink(_, link) => link,
        };
        let packet = Packet::Revalidated { session, valid };
        out.push(Output::ToLink { link, packet });
    }

    /// Tells the observers what was committed and is applied here.
    pub(super) fn tell_observers(
        &mut self,
        entry: &Entry,
        leader: Option<Sid>,
        local: &Local,
        out: &mut Outputs,
    ) {
        let Some(observer_master) = &mut self.observer_master else {
            return;
        };
        let (zxid, digest) = (entry.zxid(), local.db.digest());
        let is_right = entry.txn.digest == Some(digest);
        observer_master.agreed = is_right.then_some((zxid, digest));
        if ends_session(entry) {
            observer_master.through.remove(&entry.txn.header.session);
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
        sync_observers(observer_master, local, out);
    }

    /// The leader pinged: observers are asked for signs of life in the same rhythm.
    pub(super) fn ping_observers(&mut self, local: &Local, now: Now, out: &mut Outputs) {
        let Some(observer_master) = &mut self.observer_master else {
            return;
        };
        let zxid = local.db.last_applied();
        let mut silent = Vec::new();
        for (link, observer) in &observer_master.observers {
            if local.awake.judges() && observer.silent_at <= now.mono {
                silent.push(*link);
            } else if observer.stream_open() {
                let packet = Packet::Ping { zxid };
                out.push(Output::ToLink {
                    link: *link,
                    packet,
                });
            }
        }
        for link in silent {
            drop_observer(
                observer_master,
                link,
                "it was silent for too long".into(),
                out,
            );
        }
    }

    /// Passes a session packet of the leader on to the observers that have a move table.
    pub(super) fn relay_to_observers(&self, packet: &SessionPacket, out: &mut Outputs) {
        let observers = self.observer_master.iter().flat_map(|m| &m.observers);
        for (link, observer) in observers {
            if observer.has_extensions && observer.stream_open() {
                send_sessions(*link, packet.clone(), out);
            }
        }
    }

    /// A sync of an observer is through.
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

/// An observer introduces itself.
fn observer_info(
    observer: &mut ObserverLink,
    link: LinkId,
    info: &LearnerInfo,
    local: &Local,
    out: &mut Outputs,
) -> Result<(), String> {
    check_info(info, local, out)?;
    let epoch = local.epochs.current;
    if info.accepted_epoch > epoch {
        return Err(format!(
            "it has accepted epoch {}, and this is epoch {epoch}",
            info.accepted_epoch
        ));
    }
    observer.sid = Some(info.sid);
    observer.has_extensions = info.instance.is_some() && !local.cfg.like_apache;
    observer.supports_transfer = info.supports_transfer;
    observer.heartbeats = info.heartbeats;
    observer.state = ObserverLinkState::ExpectAckEpoch;
    let packet = Packet::LeaderInfo(epoch);
    out.push(Output::ToLink { link, packet });
    Ok(())
}

/// Synchronizes observers that wait for it, but for those that are ahead of this server: what they
/// have is committed, and comes here, too.
fn sync_observers(observer_master: &mut ObserverMaster, local: &Local, out: &mut Outputs) {
    let epoch = local.epochs.current;
    let applied = local.db.last_applied();
    for (link, observer) in &mut observer_master.observers {
        let ObserverLinkState::AwaitCommit { last_zxid } = observer.state else {
            continue;
        };
        if last_zxid.epoch() == epoch && last_zxid > applied {
            continue;
        }
        let plan = local.history.sync_plan(applied, last_zxid, false);
        let committed = Committed {
            link: *link,
            last_zxid,
            plan,
            from_disk: &[],
        };
        let sync = committed.send(local, out);
        if observer.has_extensions {
            send_moves(*link, local, out);
        }
        let config = local.ensemble.text();
        let packet = Packet::NewLeader {
            zxid: Zxid::new(epoch, 0),
            config: Some(bytes::Bytes::copy_from_slice(config.as_bytes())),
        };
        out.push(Output::ToLink {
            link: *link,
            packet,
        });
        if let Some(sid) = observer.sid {
            synchronize::note(sid, sync, out);
        }
        observer.state = ObserverLinkState::ExpectNewLeaderAck;
    }
}
