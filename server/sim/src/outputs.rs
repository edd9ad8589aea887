//! Executes the core's outputs on the simulated network and disk, and reports them to the invariant checkers and the
//! trace.

use bytes::Bytes;
use zk_core::status::{Blocker, FlowEvent, PeerEvent, Phase};
use zk_core::trust::Distrust;
use zk_core::{ConnId, DiskOp, LinkId, Output, Outputs, ReplyFrame};
use zk_wire::client::{ConnectResponse, ReplyHeader};
use zk_wire::election::ServerState;
use zk_wire::jute::Reader;
use zk_wire::quorum::Packet;
use zk_wire::{SessionId, Zxid};

use crate::context::{Context, Port};
use crate::endpoint::Host;
use crate::endpoint::{End, StreamId};
use crate::event::{Dial, Event};
use crate::invariants::ledger::{Exception, writes_of};
use crate::invariants::{CheckResult, Violation, damage_reports, ensure, protocol_errors};
use crate::leader_stream::signature;
use crate::net::SLOT_US;
use crate::parameters::Operation;
use crate::server::Process;
use crate::server::client_socket::ClientSocket;
use crate::server::sockets::SocketState;

/// Maximum time for which a learner retries connecting to a server that is not (yet) leading, like the real server's
/// retry limit.
const DIAL_MAX_MS: u64 = 1_000;

/// Number of leading bytes of each frame or packet that are included in the trace hash.
const TRACED_BYTES: usize = 64;

fn head(bytes: &[u8]) -> &[u8] {
    bytes.get(..TRACED_BYTES).unwrap_or(bytes)
}

impl Process {
    #[expect(clippy::too_many_lines, reason = "one arm per kind")]
    pub(crate) fn execute_outputs(
        &mut self,
        cx: &mut Context,
        sid: u8,
        incarnation: u64,
        outputs: Outputs,
    ) -> CheckResult {
        for output in outputs {
            match output {
                Output::Disk { seq, op } => {
                    cx.has_protocol_step = true;
                    self.on_disk_op_issued(cx, sid, &op)?;
                    self.disk.push(seq, op);
                }
                Output::Notify { to, notification } => {
                    if cx.checks.is_no_witness(sid) {
                        self.contacts.check_vote(sid, &notification)?;
                    }
                    let message = notification.encode();
                    let to = u8::try_from(to.0).unwrap_or(0);
                    trace(cx, "notify", sid, &message, || {
                        format!("to {to}: {notification:?}")
                    });
                    for to in cx.vote_recipients(sid, to) {
                        cx.net.queue_election_message(
                            &mut cx.q,
                            &mut cx.dice,
                            sid,
                            to,
                            message.clone(),
                        );
                    }
                }
                Output::CloseElection { number, .. } => {
                    cx.routing
                        .disconnect(sid, u8::try_from(number).unwrap_or(0));
                }
                Output::QuorumPort { open } => {
                    trace(cx, "port", sid, &[u8::from(open)], || {
                        format!("open {open}")
                    });
                    if open {
                        if cx.checks.is_no_witness(sid) {
                            self.contacts.check_leader(sid)?;
                        }
                        cx.checks.ledger.on_elected(sid);
                        cx.open_quorum_ports.insert(sid);
                        if cx.params.disk_faults && cx.disk_dice.percent(6) {
                            let soon = cx.disk_dice.between(500, 20_000);
                            cx.q.after(soon, Event::DiskFaultOf { sid });
                        }
                    } else {
                        cx.open_quorum_ports.remove(&sid);
                    }
                }
                Output::ObserverPort { open } => {
                    trace(cx, "masters", sid, &[u8::from(open)], || {
                        format!("open {open}")
                    });
                    if open {
                        cx.observer_masters.insert(sid);
                    } else {
                        cx.observer_masters.remove(&sid);
                    }
                }
                Output::Probe { sid: other, .. } => {
                    let other = u8::try_from(other.0).unwrap_or(0);
                    trace(cx, "probe", sid, &[other], || format!("of {other}"));
                    let is_dropped = cx.drops_traffic(Port::Election, sid, other)
                        || cx.drops_traffic(Port::Election, other, sid);
                    if cx.up.contains(&other)
                        && cx.dial_targets(sid, other).contains(&other)
                        && !is_dropped
                    {
                        // A probe takes two round trips: one to connect, and one for the answer.
                        let link = (Host::Server(sid), Host::Server(other));
                        let us = 4 * cx.net.delay(&mut cx.dice, link, cx.q.now());
                        cx.q.after(
                            us,
                            Event::Reached {
                                sid,
                                incarnation,
                                other,
                            },
                        );
                    }
                }
                Output::DialLeader {
                    link,
                    leader,
                    via_master,
                    timeout_ms,
                } => {
                    self.sockets.dialing.insert(link);
                    let dial = Dial {
                        sid,
                        incarnation,
                        link,
                        leader,
                        via_master,
                        until: cx.q.now() + timeout_ms.min(DIAL_MAX_MS) * 1_000,
                    };
                    let pause = cx.dice.between(100, 3_000);
                    cx.q.after(pause, Event::Dial(dial));
                }
                Output::ToLink { link, packet } => self.send_packet(cx, sid, link, &packet)?,
                Output::SnapshotToLink { link, state } => {
                    let zxid = state.last_applied();
                    let bytes = Packet::Snap(zxid).encode().to_vec();
                    trace(cx, "snap", sid, head(&bytes), || {
                        format!("over {link:?}: {zxid}")
                    });
                    self.send_or_queue(cx, link, bytes);
                    let pieces = self.snapshots.freeze(&state);
                    self.snapshots.send(link, pieces);
                    self.send_or_queue(cx, link, signature().to_vec());
                    self.send_snapshot_chunk(cx, sid, incarnation, link);
                }
                Output::CloseLink { link, reason: why } => {
                    trace(cx, "unlink", sid, &link.0.to_le_bytes(), || {
                        format!("{link:?}: {why}")
                    });
                    protocol_errors::check_close_reason(sid, &why)?;
                    self.close_link(cx, link);
                }
                Output::ToClient { conn, frame } => {
                    self.note_frame(cx, sid, conn, &frame);
                    self.queue_frame(cx, conn, frame);
                }
                Output::ClientSocket { conn, command } => {
                    trace(cx, "flow", sid, &conn.0.to_le_bytes(), || {
                        format!("{conn:?}: {command:?}")
                    });
                    self.obey(cx, conn, command);
                }
                Output::CloseClient {
                    conn,
                    cause,
                    is_reset,
                } => {
                    let why = cause.as_str();
                    trace(cx, "unclient", sid, &conn.0.to_le_bytes(), || {
                        format!("{conn:?}: {why}")
                    });
                    self.close_client(cx, conn, is_reset);
                }
                Output::Configs(configs) => {
                    let version = configs.committed.version.to_le_bytes();
                    trace(cx, "configs", sid, &version, || format!("{configs:?}"));
                }
                Output::Read(read) => {
                    self.reads.push_back(read);
                    let us = cx.dice.log_uniform(
                        100,
                        if cx.params.has_slow_cpu() {
                            50_000
                        } else {
                            1_000
                        },
                    );
                    cx.q.after(us, Event::LargeReadDone { sid, incarnation });
                }
                Output::Discard(old) => drop(old),
                Output::Event(event) => self.on_peer_event(cx, sid, event)?,
            }
        }
        Ok(())
    }

    /// Traces a disk operation when the core requests it, and updates the checkers' view of the server's log.
    fn on_disk_op_issued(&mut self, cx: &mut Context, sid: u8, op: &DiskOp) -> CheckResult {
        match op {
            DiskOp::Append { zxid, raw } => {
                trace(cx, "append", sid, head(raw), || format!("{zxid}"));
                cx.checks.appended(sid, *zxid, raw)
            }
            DiskOp::InstallSnapshot { state, keep, .. } => {
                let zxid = state.last_applied();
                trace(cx, "install", sid, &zxid.as_u64().to_le_bytes(), || {
                    format!("{zxid}, keeps {keep:?}")
                });
                cx.checks.history.set_log_end(sid, zxid);
                Ok(())
            }
            DiskOp::AcceptedEpoch(epoch, _) | DiskOp::CurrentEpoch(epoch) => {
                trace(cx, "epoch", sid, &epoch.0.to_le_bytes(), || {
                    format!("{op:?}")
                });
                Ok(())
            }
            DiskOp::MarkOutvoted
            | DiskOp::AbandonHistory
            | DiskOp::Initialize
            | DiskOp::Checkpoint(_)
            | DiskOp::Timeline(_) => {
                if matches!(op, DiskOp::Initialize) && self.contacts.may_found() {
                    cx.checks.ledger.except(Exception::Founding);
                }
                trace(cx, "marker", sid, &[], || format!("{op:?}"));
                Ok(())
            }
            DiskOp::Truncate { to, .. } => {
                trace(cx, "truncate", sid, &to.as_u64().to_le_bytes(), || {
                    format!("to {to}")
                });
                Ok(())
            }
            DiskOp::ReadLog { after, .. } => {
                trace(cx, "read log", sid, &after.as_u64().to_le_bytes(), || {
                    format!("behind {after}")
                });
                Ok(())
            }
            DiskOp::Config(configs) => {
                let version = configs.committed.version.to_le_bytes();
                trace(cx, "config", sid, &version, || "to the disk".into());
                Ok(())
            }
            DiskOp::SaveSnapshot(state) => {
                let zxid = state.last_applied();
                trace(cx, "save", sid, &zxid.as_u64().to_le_bytes(), || {
                    format!("snapshot at {zxid}")
                });
                Ok(())
            }
        }
    }

    fn send_packet(
        &mut self,
        cx: &mut Context,
        sid: u8,
        link: LinkId,
        packet: &Packet,
    ) -> CheckResult {
        let bytes = packet.encode();
        trace(cx, "packet", sid, head(&bytes), || {
            format!("over {link:?}: {packet:?}")
        });
        cx.has_protocol_step |= !matches!(
            packet,
            Packet::Ping { .. }
                | Packet::PingReply { .. }
                | Packet::Heartbeat(_)
                | Packet::Sessions(_)
        );
        // An observer master relays NEWLEADER to its observers, which is not a claim to leadership.
        let repeats = cx.observer_masters.contains(&sid);
        if let Packet::NewLeader { zxid, .. } = packet
            && !repeats
            && !cx.checks.may_fork
        {
            let epoch = zxid.epoch();
            cx.checks.leadership.on_new_leader_sent(epoch, sid)?;
            cx.checks.history.epoch_begins(epoch, sid);
        }
        let stream = self.sockets.links.get(&link).copied();
        if cx.checks.is_no_witness(sid) {
            self.contacts.check_packet(sid, packet)?;
        }
        // Check only regular ping replies. `PingReply` packets also serve leader probes and lease renewals, but then have
        // no positive zxid.
        if let (Packet::PingReply { touched, zxid }, Some(stream)) = (packet, stream)
            && zxid.to_wire() > 0
            && matches!(
                self.sockets.streams.get(&stream),
                Some(SocketState::Leader { .. })
            )
        {
            self.check_ping_reply(cx, sid, touched)?;
        }
        self.send_or_queue(cx, link, bytes.to_vec());
        Ok(())
    }

    /// Checks that a learner's ping reply reports every open session that was active since the previous reply.
    fn check_ping_reply(
        &mut self,
        cx: &Context,
        sid: u8,
        touched: &[(SessionId, i32)],
    ) -> CheckResult {
        for session in std::mem::take(&mut self.sockets.touched_sessions) {
            let reported = touched.iter().any(|(id, _)| *id == session);
            let alive = cx.checks.oracle.sessions().contains_key(&session)
                && !cx.checks.is_close_proposed(session);
            ensure(reported || !alive, "session expiry", || {
                format!("server {sid} heard of {session} and does not tell its leader")
            })?;
        }
        Ok(())
    }

    /// Sends the next chunk of a snapshot or, once the snapshot is finished, the bytes queued behind it. Returns
    /// whether a chunk was sent, which requires room in the socket buffer.
    pub(crate) fn send_snapshot_chunk(
        &mut self,
        cx: &mut Context,
        sid: u8,
        incarnation: u64,
        link: LinkId,
    ) -> bool {
        let stream = self.sockets.links.get(&link);
        let is_full = stream.is_some_and(|stream| cx.net.is_buffer_full(*stream, End::Acceptor));
        let (pieces, has_more) = if is_full {
            (Vec::new(), true)
        } else {
            self.snapshots.next(link)
        };
        for bytes in pieces {
            self.send_now(cx, link, bytes);
        }
        if has_more {
            let pause = if is_full {
                2 * SLOT_US
            } else {
                cx.dice.between(10, 1_000)
            };
            let next = Event::SnapshotChunk {
                sid,
                incarnation,
                link,
            };
            cx.q.after(pause, next);
        }
        has_more && !is_full
    }

    /// Sends `bytes` on a quorum link, or queues them if a snapshot is still being sent on that link.
    fn send_or_queue(&mut self, cx: &mut Context, link: LinkId, bytes: Vec<u8>) {
        if let Some(bytes) = self.snapshots.queue(link, bytes) {
            self.send_now(cx, link, bytes);
        }
    }

    /// Writes `bytes` to the link's stream. One write in twenty is split in two, to exercise partial reads.
    fn send_now(&mut self, cx: &mut Context, link: LinkId, bytes: Vec<u8>) {
        let Some(stream) = self.sockets.links.get(&link).copied() else {
            return;
        };
        let end = match self.sockets.streams.get(&stream) {
            Some(SocketState::Leader { .. }) => End::Dialer,
            _ => End::Acceptor,
        };
        let mut bytes = Bytes::from(bytes);
        if bytes.len() > 1 && cx.dice.percent(5) {
            let cut = 1 + cx.dice.below(bytes.len() - 1);
            let first = bytes.split_to(cut);
            cx.net.send(&mut cx.q, &mut cx.dice, stream, end, first);
        }
        cx.net.send(&mut cx.q, &mut cx.dice, stream, end, bytes);
    }

    fn close_link(&mut self, cx: &mut Context, link: LinkId) {
        self.sockets.dialing.remove(&link);
        self.snapshots.closed(link);
        let Some(stream) = self.sockets.links.remove(&link) else {
            return;
        };
        let end = match self.sockets.streams.remove(&stream) {
            Some(SocketState::Leader { .. }) => End::Dialer,
            _ => End::Acceptor,
        };
        cx.net.close(&mut cx.q, &mut cx.dice, stream, end);
    }

    /// Traces a frame that the core sends to a client, records the session of a connect response, and triggers an armed
    /// blackout if the frame acknowledges a write.
    fn note_frame(&mut self, cx: &mut Context, sid: u8, conn: ConnId, frame: &ReplyFrame) {
        let (len, frame) = (frame.size(), frame.head());
        trace(cx, "reply", sid, head(frame), || {
            format!("to {conn:?}: {len} bytes")
        });
        let Some(stream) = self.sockets.conns.get(&conn).copied() else {
            return;
        };
        self.note_session(cx, sid, stream, frame);
        if cx.blackout_armed && is_write_ack(cx, frame) {
            cx.blackout_armed = false;
            let pause = cx.dice.between(0, 3_000);
            cx.q.after(pause, Event::Blackout);
        }
    }

    /// Records the session id and timeout if `frame` is a successful connect response.
    fn note_session(&mut self, cx: &mut Context, sid: u8, stream: StreamId, frame: &Bytes) {
        if let Some(ClientSocket { session, .. }) = self.client_socket(stream)
            && session.is_none()
            && let Ok(response) = ConnectResponse::decode(frame.clone())
            && response.timeout_ms > 0
        {
            *session = Some(response.session);
            let timeout_ms = u64::try_from(response.timeout_ms).unwrap_or(0);
            cx.checks
                .local
                .on_connect_response(response.session, timeout_ms);
            // Backdate the session's last activity: the server may delay a connect response by up to a fifth of the
            // timeout, while it waits for the leader to confirm the session.
            let touched_ms = cx.clock_ms(sid).saturating_sub(timeout_ms / 5);
            cx.checks.expiry.touch(sid, response.session, touched_ms);
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm per kind")]
    fn on_peer_event(&mut self, cx: &mut Context, sid: u8, event: PeerEvent) -> CheckResult {
        let text = format!("{event:?}");
        trace(cx, "event", sid, text.as_bytes(), || text.clone());
        let now_ms = cx.clock_ms(sid);
        match event {
            PeerEvent::Phase { state, phase, .. } => {
                let status = self.peer.status();
                if phase == Phase::Broadcast {
                    cx.checks.serving.insert(sid, status.epoch);
                    if !cx.params.like_apache.contains(&sid) {
                        cx.net.drop_election_messages(Host::Server(sid));
                    }
                    let (is_voter, checks) = (state != ServerState::Observing, &mut cx.checks);
                    checks
                        .keeper
                        .on_serving(sid, is_voter, checks.history.highest());
                } else {
                    cx.checks.serving.remove(&sid);
                }
                match (state, phase) {
                    (ServerState::Leading, Phase::Broadcast) => {
                        cx.checks.on_broadcast_start(status.epoch, sid, now_ms)?;
                        if cx.checks.may_fork {
                            cx.checks
                                .ledger
                                .check_leader(sid, &writes_of(self.peer.database()))?;
                        }
                        cx.checks.failover.on_leading(sid, cx.q.now())?;
                    }
                    (ServerState::Following, Phase::Broadcast) => {
                        cx.checks.committed(status.zxid_applied)?;
                    }
                    (ServerState::Looking, _) | (_, Phase::Discovery) => {
                        let applied = status.zxid_applied;
                        cx.checks.total_order.starts_at(sid, applied);
                    }
                    _ => {}
                }
                Ok(())
            }
            PeerEvent::RoleLost { reason: why, .. } => {
                protocol_errors::check_close_reason(sid, &why)?;
                cx.checks.failover.on_role_lost(sid, &why, cx.q.now())?;
                cx.checks.serving.remove(&sid);
                self.sockets.touched_sessions.clear();
                self.contacts.on_role_lost();
                Ok(())
            }
            PeerEvent::Applied { zxid, digest, .. } => cx.checks.applied(sid, zxid, digest),
            PeerEvent::SessionExpired { session } => {
                cx.checks.on_expiry(sid, session, cx.params.tick_ms, now_ms)
            }
            PeerEvent::DigestMismatch { .. } | PeerEvent::NoDigestQuorum { .. }
                if cx.may_mix_histories() =>
            {
                Ok(())
            }
            PeerEvent::DigestMismatch {
                zxid,
                expected,
                found,
            } => Err(Violation {
                invariant: "agreement",
                detail: format!(
                    "server {sid} finds digest {found:#x} at {zxid}, its leader {expected:#x}"
                ),
            }),
            // In a multi-site run, a server may have been restored from a backup while another site kept serving. It has
            // only the backup's data, so it may discard that history.
            PeerEvent::ForeignHistory if cx.params.operation == Operation::Sites => Ok(()),
            PeerEvent::ForeignHistory if cx.checks.may_fork => cx
                .checks
                .ledger
                .check_yield(sid, &writes_of(self.peer.database())),
            PeerEvent::Outvoted { .. } | PeerEvent::ForeignHistory
                if cx.checks.may_diverge(sid) =>
            {
                Ok(())
            }
            // A member whose disk was replaced by mistake may be elected although it lacks committed transactions.
            // Refusing to follow it is correct.
            PeerEvent::Blocked(Blocker::Conflict { leader, .. })
                if u8::try_from(leader.0)
                    .is_ok_and(|leader| cx.checks.replaced_disks.contains(&leader)) =>
            {
                Ok(())
            }
            // Conflicting histories are legitimate if an injected fault has affected any of the other servers involved.
            // The next arm checks this server.
            PeerEvent::Blocked(Blocker::SplitHistory { others, .. })
                if (others.iter().filter_map(|other| u8::try_from(other.0).ok()))
                    .any(|other| cx.checks.may_need_person(other)) =>
            {
                Ok(())
            }
            PeerEvent::Blocked(Blocker::Conflict { .. } | Blocker::SplitHistory { .. }) => {
                ensure(cx.checks.may_need_person(sid), damage_reports::NAME, || {
                    format!("server {sid} says {text}")
                })
            }
            // The leader has rejected a server with a duplicate id. That server reports `DuplicateId` itself, which is
            // checked below.
            PeerEvent::DuplicateRefused { .. } => Ok(()),
            PeerEvent::DuplicateId { .. } | PeerEvent::Blocked(Blocker::Duplicate { .. })
                if cx.server_id(sid) != sid =>
            {
                Ok(())
            }
            PeerEvent::PeerRefused { reason, .. } => ensure(
                reason == Distrust::Unlisted || cx.params.operation == Operation::Neighbours,
                "own ensemble",
                || format!("server {sid} says {text}"),
            ),
            PeerEvent::Outvoted { .. }
            | PeerEvent::NoDigestQuorum { .. }
            | PeerEvent::ForeignHistory
            | PeerEvent::Blocked(Blocker::Duplicate { .. })
            | PeerEvent::DuplicateId { .. } => Err(Violation {
                invariant: "agreement",
                detail: format!("server {sid} says {text}"),
            }),
            PeerEvent::Synchronized { sync, .. } => {
                let kinds = [
                    "DIFF",
                    "TRUNC",
                    "SNAP",
                    "DIFF from the log",
                    "a segment of the log",
                ];
                let counts = cx.checks.counts.syncs.iter_mut();
                for (kind, count) in kinds.into_iter().zip(counts) {
                    *count += u64::from(kind == sync.method);
                }
                Ok(())
            }
            PeerEvent::LocalSessionExpired { session } => {
                cx.checks.on_local_expiry(sid, session, now_ms)
            }
            PeerEvent::MayLeave => {
                cx.may_leave.insert(sid);
                Ok(())
            }
            PeerEvent::ConnectionResumed {
                resubmitted: again,
                queued: held,
                ..
            } => {
                let counts = &mut cx.checks.counts;
                counts.connections_resumed += 1;
                counts.requests_resubmitted += again;
                counts.requests_suspended += held;
                Ok(())
            }
            PeerEvent::Flow(event) => {
                cx.checks.counts.flow_waits += u64::from(matches!(event, FlowEvent::Waits(_)));
                cx.checks.counts.evictions += u64::from(event == FlowEvent::Evicted);
                Ok(())
            }
            PeerEvent::HoldEnded { .. } => {
                cx.checks.counts.suspended_closed += 1;
                Ok(())
            }
            PeerEvent::Transferred { to } => {
                let to = u8::try_from(to.0).unwrap_or(0);
                cx.checks.on_transfer(sid, to, self.peer.status().epoch)
            }
            PeerEvent::NewerConfig { config, .. } => {
                cx.newer_configs.insert(sid, *config);
                Ok(())
            }
            PeerEvent::ConfigActivated { .. }
                if matches!(
                    cx.params.operation,
                    Operation::Sites | Operation::StaleLists | Operation::Neighbours
                ) =>
            {
                Ok(())
            }
            PeerEvent::ConfigActivated { version, members } => {
                let checks = &mut cx.checks;
                checks
                    .configs
                    .activated(sid, version, members, &checks.history)
            }
            PeerEvent::Elected { .. }
            | PeerEvent::ElectionInProgress { .. }
            | PeerEvent::SyncsInProgress { .. }
            | PeerEvent::WatchesFired { .. }
            | PeerEvent::Read { .. }
            | PeerEvent::Wrote { .. }
            | PeerEvent::NamespaceDeleted { .. }
            | PeerEvent::QuotaExceeded { .. }
            | PeerEvent::ChangesProposed { .. }
            | PeerEvent::WritesPaced { .. }
            | PeerEvent::ChangesApplied { .. }
            | PeerEvent::EnsembleNameChecked { .. }
            | PeerEvent::ReconfigRefused { .. }
            | PeerEvent::LimitReached { .. }
            | PeerEvent::RequestRefused { .. }
            | PeerEvent::DiskTooSlow { .. }
            | PeerEvent::Abstains
            | PeerEvent::Unlisted { .. }
            | PeerEvent::MemberOn34 { .. }
            | PeerEvent::Blocked(
                Blocker::MissingWitness { .. }
                | Blocker::FirstStart { .. }
                | Blocker::Yielded
                | Blocker::AwaitingSite { .. }
                | Blocker::SilentSite { .. },
            )
            | PeerEvent::LossAccepted(_)
            | PeerEvent::ContinuesAfterLoss { .. }
            | PeerEvent::Audited(_)
            | PeerEvent::ReadOnly { .. }
            | PeerEvent::Serving { .. }
            | PeerEvent::Bootstrapped
            | PeerEvent::StartsRestored
            | PeerEvent::KeeperWrites { .. }
            | PeerEvent::BootstrapRefused { .. }
            | PeerEvent::TransferFailed { .. }
            | PeerEvent::LogRefused { .. }
            | PeerEvent::TransferRefused { .. } => Ok(()),
        }
    }
}

/// Whether `frame` looks like a successful reply to the most recently committed write.
fn is_write_ack(cx: &Context, frame: &Bytes) -> bool {
    let header = ReplyHeader::decode(&mut Reader::unlimited(frame.clone()));
    header.is_ok_and(|h| {
        h.xid.0 > 0
            && h.err == 0
            && h.zxid > 0
            && Zxid::from_wire(h.zxid) == cx.checks.history.last_committed()
    })
}

fn trace(
    cx: &mut Context,
    what: &'static str,
    sid: u8,
    payload: &[u8],
    text: impl FnOnce() -> String,
) {
    let now = cx.q.now();
    cx.trace.record(now, what, u64::from(sid), payload, text);
}
