//! The learner's broadcast phase: handles packets from the leader, and forwards the requests of this server's clients.

use bytes::Bytes;
use zk_wire::client::{OpCode, Request};
use zk_wire::quorum::{
    ComparisonPacket, ForwardedRequest, Packet, SESSIONS_PER_PACKET, SessionPacket, TransferPacket,
    probe_round,
};
use zk_wire::txn::TxnBody;
use zk_wire::{SessionId, Sid, Xid, Zxid};

use super::barrier::internal_sync;
use super::handshake::{check_follows, decode};
use super::revalidations::RevalidationOrigin;
use super::{Learner, Stage, SyncWaiter};
use crate::db::LogEntry;
use crate::db::config_from_txn;
use crate::election::Successor;
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::local::disk::OnDurable;
use crate::local::role_change::RoleChange;
use crate::request::clients::{ReconnectingClient, Submission, SubmissionKind};
use crate::status::{ElectionCause, PeerEvent};
use crate::time::Now;
use crate::zab::leader::RoleOver;

impl Learner {
    /// Handles a packet from the leader in the broadcast phase.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "unknown and misplaced packets are alike"
    )]
    pub(super) fn serve_packet(
        &mut self,
        packet: Packet,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.check_disk(local, out)?;
        match packet {
            Packet::Proposal { txn, .. } if !self.observer => {
                self.log_proposal(decode(txn)?, local, out)
            }
            Packet::Commit(zxid) if !self.observer => self.commit(zxid, None, local, now, out),
            Packet::CommitIfLogged(zxid) if self.wants_early_commits(local) => {
                self.flushed.by_leader = zxid;
                self.commit_early(local, now, out)
            }
            Packet::CommitAndActivate { zxid, leader } if !self.observer => {
                self.commit(zxid, Some(leader), local, now, out)
            }
            Packet::InformAndActivate { leader, txn, .. } if self.observer => {
                let entry = decode(txn)?;
                check_follows(local.log.last(), entry.zxid())?;
                local.append(&entry, None, out);
                self.apply(&entry, Some(leader), local, now, out)
            }
            Packet::Inform { txn, .. } if self.observer => {
                let entry = decode(txn)?;
                check_follows(local.log.last(), entry.zxid())?;
                local.append(&entry, None, out);
                self.apply(&entry, None, local, now, out)
            }
            Packet::Ping { zxid } => {
                // Report active sessions only for regular PINGs, not for those that confirm the leadership. The latter
                // can be frequent, and after each report a session's next read needs the core's exclusive lock to mark
                // the session as active again.
                let mut touched = Vec::new();
                if probe_round(zxid).is_none() {
                    self.ping_observers(local, now, out);
                    touched.extend(std::mem::take(&mut self.touched));
                }
                self.answer_ping(zxid, touched, out);
                Ok(())
            }
            Packet::Revalidated { session, valid } => {
                self.revalidated(session, valid, local, out);
                Ok(())
            }
            Packet::Transfer(step) => self.transfer(step, local, out),
            Packet::Comparison(step) => self.compare(step, local, out),
            Packet::Heartbeat(beat) => {
                self.detector.record_heartbeat(beat);
                self.delay.record_heartbeat(beat.stamp, now.mono);
                self.send_heartbeats(local, out);
                self.suspects_leader &= self.detector.lacks_quorum();
                match self.suspects_leader {
                    true => self.suspect_leader(local, out),
                    false => Ok(()),
                }
            }
            Packet::Sync => {
                self.sync_answered(local, now, out);
                self.commit_early(local, now, out)
            }
            Packet::Sessions(packet) => {
                self.session_packet(packet, local, out);
                Ok(())
            }
            Packet::KeeperSupport(servers) => {
                self.keeper_support(servers, local, out);
                Ok(())
            }
            Packet::History(history) if history.timeline.epoch == local.epochs.current() => {
                local.store_timeline(history.timeline, out);
                Ok(())
            }
            // Ignore unknown or unexpected packets and keep the link, as Apache does.
            _ => Ok(()),
        }
    }

    /// Adopts the leader's knowledge of which servers support Keeper's writes, and relays it to this server's observers.
    pub(super) fn keeper_support(
        &mut self,
        servers: Vec<(Sid, bool)>,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        self.leader_supports_keeper = true;
        local.keeper_support.replace(servers);
        self.relay_keeper_support(local, out);
    }

    /// Replies to a PING with the `touched` (recently active) sessions. Those that do not fit in one packet are sent
    /// first, in extra replies with zxid 0.
    pub(super) fn answer_ping(
        &self,
        zxid: Zxid,
        mut touched: Vec<(SessionId, i32)>,
        out: &mut Outputs,
    ) {
        let link = self.link;
        while touched.len() > SESSIONS_PER_PACKET {
            let (zxid, touched) = (
                Zxid::ZERO,
                touched.split_off(touched.len() - SESSIONS_PER_PACKET),
            );
            let packet = Packet::PingReply { zxid, touched };
            out.push(Output::ToLink { link, packet });
        }
        let packet = Packet::PingReply { zxid, touched };
        out.push(Output::ToLink { link, packet });
    }

    /// Ends the role if too many bytes wait for this server's disk while the quorum commits without it. The server
    /// rejoins once its disk has caught up.
    fn check_disk(&self, local: &Local, out: &mut Outputs) -> Result<(), RoleOver> {
        let is_committed = |zxid| zxid <= local.db.last_applied();
        if local.disk.backlog_bytes() <= local.disk_backlog_max()
            || !local.disk.oldest_append().is_some_and(is_committed)
        {
            return Ok(());
        }
        let state = self.state();
        out.push(Output::Event(PeerEvent::DiskTooSlow { state }));
        Err(RoleOver("its disk is too far behind".into()))
    }

    /// Handles a leadership transfer packet. This server accepts an offer only if it is a voter that has logged and
    /// committed all of the leader's transactions.
    fn transfer(
        &mut self,
        step: TransferPacket,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let (leader, why) = match step {
            TransferPacket::Offer(zxid) => {
                let me = local.cfg.sid;
                // Treat all zxids up to the start of this epoch as equal. Every serving learner has the earlier
                // history, but one that received it as a snapshot has (epoch, 0) as its last zxid.
                let begin = Zxid::new(local.epochs.current(), 0);
                let in_sync =
                    local.log.last().max(begin) == zxid.max(begin) && self.pending.is_empty();
                let fit = local.ensemble.is_voter(me) && !self.observer;
                let takes = fit && in_sync;
                let answer = if takes {
                    TransferPacket::Accepted
                } else {
                    TransferPacket::Refused
                };
                out.push(Output::ToLink {
                    link: self.link,
                    packet: Packet::Transfer(answer),
                });
                if !takes {
                    return Ok(());
                }
                (me, "leadership transferred to this server".to_owned())
            }
            TransferPacket::Follow(leader) if local.ensemble.is_voter(leader) => {
                (leader, format!("leadership transferred to server {leader}"))
            }
            TransferPacket::Probe(sid, answer) => {
                out.push(Output::Probe { sid, answer });
                return Ok(());
            }
            TransferPacket::MayLeave => {
                out.push(Output::Event(PeerEvent::MayLeave));
                return Ok(());
            }
            TransferPacket::Follow(_)
            | TransferPacket::Accepted
            | TransferPacket::Refused
            | TransferPacket::Leaves
            | TransferPacket::Reached(_) => {
                return Ok(());
            }
        };
        let cause = if leader == self.leader {
            ElectionCause::RollOver
        } else {
            ElectionCause::Transfer
        };
        local.election.transfer(Successor::Direct { leader, cause });
        Err(RoleOver(why))
    }

    /// Tells the leader that this server can reach `sid`, a possible successor.
    pub(crate) fn report_reached(&self, sid: Sid, out: &mut Outputs) {
        if matches!(self.stage, Stage::Serving) {
            let packet = Packet::Transfer(TransferPacket::Reached(sid));
            out.push(Output::ToLink {
                link: self.link,
                packet,
            });
        }
    }

    /// Reports a pending digest mismatch to the leader, at most once per `syncLimit` ticks.
    pub(super) fn report_digest_mismatch(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        if !local.integrity.take_unreported_mismatch() || now.mono < self.next_mismatch_report_at {
            return;
        }
        self.next_mismatch_report_at = now.mono.plus(local.ticks(local.cfg.sync_limit));
        out.push(Output::ToLink {
            link: self.link,
            packet: Packet::Comparison(ComparisonPacket::Differs),
        });
    }

    /// Handles a digest comparison packet from the leader: replies with this server's tree digest, or ends the role if
    /// the leader reports that a quorum has a different one.
    fn compare(
        &mut self,
        step: ComparisonPacket,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        match step {
            // #[gamma::skip(match_guard.always_true, reason = "a fuzzy snapshot is complete before the learner serves")]
            ComparisonPacket::Ask if !local.integrity.is_fuzzy() => {
                let step = ComparisonPacket::Digest {
                    zxid: local.db.last_applied(),
                    digest: local.db.digest(),
                };
                out.push(Output::ToLink {
                    link: self.link,
                    packet: Packet::Comparison(step),
                });
                self.request_observer_digests(out);
                Ok(())
            }
            ComparisonPacket::Outvoted => {
                local.mark_outvoted(out);
                Err(RoleOver("its data differs from that of a quorum".into()))
            }
            ComparisonPacket::Ask | ComparisonPacket::Differs | ComparisonPacket::Digest { .. } => {
                Ok(())
            }
        }
    }

    /// Appends a proposal to the log. A follower acknowledges it once it is durable.
    pub(super) fn log_proposal(
        &mut self,
        entry: LogEntry,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let zxid = entry.zxid();
        check_follows(local.log.last(), zxid)?;
        let after = (!self.observer).then_some(OnDurable::Ack(self.link, zxid));
        local.append_proposal(&entry, after, out);
        self.pending.push_back(entry);
        Ok(())
    }

    /// Handles COMMIT: applies the oldest pending proposal, and ends the role if that is not `zxid`.
    pub(super) fn commit(
        &mut self,
        zxid: Zxid,
        leader: Option<Sid>,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if zxid <= local.db.last_applied() {
            return Ok(());
        }
        match self.pending.pop_front() {
            Some(entry) if entry.zxid() == zxid => self.apply(&entry, leader, local, now, out),
            head => {
                let head = head.inspect(|e| self.pending.push_front(e.clone()));
                let head = head.map(|e| e.zxid());
                Err(RoleOver(format!(
                    "COMMIT of {zxid}, but the oldest proposal is {head:?}"
                )))
            }
        }
    }

    /// Applies a committed transaction, and activates the new config if it is a reconfiguration. Every learner reports
    /// a newly created session as active, so that a slow connect response does not use up the session's timeout.
    fn apply(
        &mut self,
        entry: &LogEntry,
        leader: Option<Sid>,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let zxid = entry.zxid();
        let next = leader.and_then(|leader| Some((config_from_txn(entry)?, leader)));
        if let TxnBody::CreateSession { timeout_ms } = entry.txn.body {
            self.touched.insert(entry.txn.header.session, timeout_ms);
        }
        local.apply_committed(entry, out);
        self.delay.record_txn(entry.txn.header.time_ms, now);
        self.report_digest_mismatch(local, now, out);
        self.inform_observers(entry, leader, local, out);
        if self.barrier_session == Some(entry.txn.header.session) {
            self.complete_sync(local, now, out);
        }
        if let Some((next, leader)) = next
            && local.activate_config(next, Some((leader, zxid)), now, out)
        {
            // #[gamma::skip(logical.and_to_or, reason = "a leader is designated exactly if the leader changes")]
            let stays = leader == self.leader && !local.election.has_designated_leader();
            if !stays || !local.clients.can_suspend() || local.role_change.is_some() {
                return Err(RoleOver("the members changed".into()));
            }
            local.role_change = Some(RoleChange::begin(now, local.cfg.tick_ms));
        }
        Ok(())
    }

    pub(super) fn forward(&self, request: ForwardedRequest, out: &mut Outputs) {
        out.push(Output::ToLink {
            link: self.link,
            packet: Packet::Request(request),
        });
    }

    /// Forwards a write or sync from one of this server's clients to the leader.
    pub(crate) fn submit(&mut self, submission: Submission, local: &mut Local, out: &mut Outputs) {
        let Submission {
            conn,
            session,
            xid,
            auth,
            kind: what,
        } = submission;
        let (op, body) = match what {
            SubmissionKind::Write(Request::KeeperWrite(batch), body) => batch.forwarded(body),
            SubmissionKind::Write(request, body) => (request.op(), body),
            SubmissionKind::Undecodable(op, body) => (op, body),
            SubmissionKind::Close => (OpCode::CloseSession, Bytes::new()),
            SubmissionKind::Sync(body) => (OpCode::Sync, body),
        };
        let request = ForwardedRequest {
            session,
            xid,
            op: op.to_wire(),
            body,
            auth: auth.to_vec(),
        };
        if op == OpCode::Sync {
            self.sync(SyncWaiter::Client(conn), request, local, out);
        } else {
            self.forward(request, out);
        }
    }

    /// Forwards a createSession for one of this server's clients to the leader.
    pub(crate) fn create_session(
        &mut self,
        session: SessionId,
        timeout_ms: i32,
        out: &mut Outputs,
    ) {
        let body = Bytes::copy_from_slice(&timeout_ms.to_be_bytes());
        let op = OpCode::CreateSession.to_wire();
        let auth = Vec::new();
        self.forward(
            ForwardedRequest {
                session,
                xid: Xid(0),
                op,
                body,
                auth,
            },
            out,
        );
    }

    /// Asks the leader to revalidate the session of a client that reconnected to this server, then syncs. The client
    /// resumes after that sync, when all requests of its earlier connections, on any server, are applied here or were
    /// rejected.
    pub(crate) fn reopen_session(
        &mut self,
        client: ReconnectingClient,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        if let Some(observer_master) = &mut self.observer_master {
            observer_master.set_session_owner(client.session, local.cfg.sid);
        }
        self.revalidations.push(RevalidationOrigin::Client(client));
        self.send_revalidate(client.session, client.timeout_ms, out);
        self.sync(
            SyncWaiter::Reconnect(client.conn),
            internal_sync(client.session),
            local,
            out,
        );
    }

    /// Resumes a local session, which only this server knows, after a sync but without revalidation by the leader.
    pub(crate) fn reopen_local_session(
        &mut self,
        client: ReconnectingClient,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        self.revalidations.push_local(client);
        self.sync(
            SyncWaiter::Reconnect(client.conn),
            internal_sync(client.session),
            local,
            out,
        );
    }

    /// Sends REVALIDATE, which asks the leader whether `session` is alive and makes this server its owner.
    pub(super) fn send_revalidate(&self, session: SessionId, timeout_ms: i32, out: &mut Outputs) {
        let packet = Packet::Revalidate {
            session,
            timeout_ms,
        };
        out.push(Output::ToLink {
            link: self.link,
            packet,
        });
    }

    /// Announces to the leader that this server is about to shut down. The leader replies once it has a quorum without
    /// this server.
    pub(crate) fn announce_shutdown(&self, out: &mut Outputs) {
        if self.leader_supports_transfer && matches!(self.stage, Stage::Serving) {
            out.push(Output::ToLink {
                link: self.link,
                packet: Packet::Transfer(TransferPacket::Leaves),
            });
        }
    }

    /// Tells a Quorate leader the tokens of the ClickHouse sessions whose connections end with this server.
    pub(crate) fn report_tokens(&self, local: &Local, out: &mut Outputs) {
        if self.renewals.token.is_some() && matches!(self.stage, Stage::Serving) {
            out.extend(local.clients.session_tokens().map(|token| Output::ToLink {
                link: self.link,
                packet: Packet::Sessions(SessionPacket::Token(token.clone())),
            }));
        }
    }

    /// Whether `session` is already queued, with this timeout, to be reported as active in the next PING reply.
    pub(crate) fn is_touched(&self, session: SessionId, timeout_ms: i32) -> bool {
        matches!(self.stage, Stage::Serving) && self.touched.get(&session) == Some(&timeout_ms)
    }

    /// Queues `session` to be reported as active in the next PING reply to the leader.
    pub(crate) fn touch_session(&mut self, session: SessionId, timeout_ms: i32) {
        if matches!(self.stage, Stage::Serving) {
            self.touched.insert(session, timeout_ms);
        }
    }
}
