//! The simulated sockets of a server process: maps network streams to the core's connection ids, and decodes incoming
//! data into inputs for the core.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use bytes::{Bytes, BytesMut};
use zk_core::{ConnId, Input, LinkId};
use zk_wire::quorum::{Packet, PacketSource};
use zk_wire::{SessionId, Zxid};

use crate::context::{Context, Port};
use crate::coverage::Arrival;
use crate::endpoint::{End, Host, Segment, StreamId};
use crate::event::{Dial, Event};
use crate::invariants::{CheckResult, Violation, keeper_support};
use crate::leader_stream::{FIELD_LEN_MAX, LeaderMessage, LeaderStreamDecoder};
use crate::queue::Us;
use crate::server::Server;
use crate::server::client_socket::ClientSocket;

/// The id of the client that sends long requests and gets long replies over a slow link, beside the other clients.
pub(crate) const SLOW_NEIGHBOUR: u8 = 25;

/// The bandwidth of the slow neighbour's sockets, and that of all other clients' sockets.
const SLOW_BYTES_PER_S: u64 = 200_000;
const FAST_BYTES_PER_S: u64 = 100_000_000;

/// Interval at which a link reports the progress of a long transfer to the core, as in the real server.
const PROGRESS_INTERVAL_US: Us = 200_000;

/// The kind of connection that a stream carries for a server process, with its decoding state.
#[derive(Debug)]
pub(crate) enum SocketState {
    Client(Box<ClientSocket>),
    /// An incoming connection from a learner.
    Learner {
        link: LinkId,
        buf: BytesMut,
    },
    /// An outgoing connection to the leader or an observer master.
    Leader {
        link: LinkId,
        decoder: LeaderStreamDecoder,
    },
}

/// The open connections of a server process.
#[derive(Debug, Default)]
pub(crate) struct Sockets {
    pub streams: BTreeMap<StreamId, SocketState>,
    pub conns: BTreeMap<ConnId, StreamId>,
    pub links: BTreeMap<LinkId, StreamId>,
    /// Streams on which data was dropped. They deliver no further data.
    pub broken: BTreeSet<StreamId>,
    /// Links to a leader for which a connection attempt is in progress.
    pub dialing: BTreeSet<LinkId>,
    /// Sessions whose clients have been active since this server last answered a ping from the leader.
    pub touched_sessions: BTreeSet<SessionId>,
    /// Whether the next frame for a client answers a read that the socket served itself through `Peer::read_shared`, bypassing
    /// the core's request queue.
    pub is_shared_read: bool,
    /// The time at which each link last passed a packet or a progress report to the core.
    reported_at: BTreeMap<LinkId, Us>,
    next_conn: u64,
    next_link: u64,
}

pub(super) fn decode_violation(what: &str, why: &impl std::fmt::Display) -> Violation {
    Violation {
        invariant: "wire",
        detail: format!("{what} does not decode: {why}"),
    }
}

impl Server {
    /// Registers an incoming connection from a client or learner, or closes it if the process is down.
    pub(crate) fn accepted(
        &mut self,
        cx: &mut Context,
        stream: StreamId,
        from: Host,
    ) -> CheckResult {
        let Some(process) = &mut self.process else {
            cx.net.close(&mut cx.q, &mut cx.dice, stream, End::Acceptor);
            return Ok(());
        };
        let ports = &mut process.sockets;
        match from {
            Host::Client(id) => {
                ports.next_conn += 1;
                let conn = ConnId(ports.next_conn);
                ports.conns.insert(conn, stream);
                let bytes_per_s = match id {
                    SLOW_NEIGHBOUR => SLOW_BYTES_PER_S,
                    _ => FAST_BYTES_PER_S,
                };
                let socket =
                    ClientSocket::new(conn, stream, (self.sid, self.incarnation), bytes_per_s);
                ports
                    .streams
                    .insert(stream, SocketState::Client(Box::new(socket)));
                Ok(())
            }
            Host::Server(other) => {
                let connection = Box::new(cx.connection(self.sid, other).unwrap_or_default());
                ports.next_link += 2;
                let link = LinkId(ports.next_link);
                ports.links.insert(link, stream);
                let buf = BytesMut::new();
                ports
                    .streams
                    .insert(stream, SocketState::Learner { link, buf });
                self.run(cx, |peer, now, out| {
                    peer.handle(now, Input::LearnerConnected { link, connection }, out);
                })
            }
        }
    }

    /// Tries to connect to the leader or an observer master. On failure, schedules a retry or, after the deadline,
    /// reports the link as closed.
    pub(crate) fn dial(&mut self, cx: &mut Context, dial: Dial) -> CheckResult {
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        let link = dial.link;
        if !process.sockets.dialing.contains(&link) {
            return Ok(());
        }
        let (leader, listening) = if dial.via_master {
            let masters: Vec<u8> = cx.observer_masters.iter().copied().collect();
            (cx.dice.pick(&masters), &cx.observer_masters)
        } else {
            (u8::try_from(dial.leader.0).ok(), &cx.open_quorum_ports)
        };
        let mut targets = leader
            .into_iter()
            .flat_map(|id| cx.dial_targets(self.sid, id));
        if let Some(leader) = targets.find(|machine| listening.contains(machine)) {
            let (me, target) = (Host::Server(self.sid), Host::Server(leader));
            process.sockets.dialing.remove(&link);
            let stream = cx.net.connect(me, target);
            cx.accept(leader, stream, me);
            let delay = cx.net.delay(&mut cx.dice, (me, target), cx.q.now());
            let (sid, incarnation) = (dial.sid, dial.incarnation);
            cx.q.after(
                delay,
                Event::Dialed {
                    sid,
                    incarnation,
                    link,
                    stream,
                },
            );
            process.sockets.links.insert(link, stream);
            let decoder = LeaderStreamDecoder::new();
            process
                .sockets
                .streams
                .insert(stream, SocketState::Leader { link, decoder });
            return Ok(());
        }
        if cx.q.now() >= dial.until {
            process.sockets.dialing.remove(&link);
            return self.run(cx, |peer, now, out| {
                peer.handle(now, Input::LinkClosed { link }, out);
            });
        }
        let pause = cx.dice.between(5_000, 40_000);
        cx.q.after(pause, Event::Dial(dial));
        Ok(())
    }

    /// Notifies the core that the connection to the leader is established, unless the link was closed in the meantime.
    pub(crate) fn dialed(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        stream: StreamId,
    ) -> CheckResult {
        let ours = self
            .process
            .as_ref()
            .is_some_and(|process| process.sockets.links.get(&link) == Some(&stream));
        self.run(cx, |peer, now, out| {
            if ours {
                peer.handle(now, Input::LeaderConnected { link }, out);
            }
        })
    }

    /// Handles data or a close arriving on `stream`.
    pub(crate) fn arrive(
        &mut self,
        cx: &mut Context,
        stream: StreamId,
        segment: Segment,
    ) -> CheckResult {
        match segment {
            Segment::Data(_) if self.drops_data(cx, stream) => Ok(()),
            Segment::Data(bytes) => self.bytes(cx, stream, bytes),
            Segment::Fin => self.on_close(cx, stream),
        }
    }

    /// Whether a simulated one-way fault of the quorum port drops the data arriving on `stream`. After one drop, the stream never
    /// recovers.
    fn drops_data(&mut self, cx: &mut Context, stream: StreamId) -> bool {
        let Some(ports) = self.process.as_mut().map(|process| &mut process.sockets) else {
            return false;
        };
        let sender = match ports.streams.get(&stream) {
            Some(SocketState::Learner { .. }) => cx.net.host(stream, End::Dialer),
            Some(SocketState::Leader { .. }) => cx.net.host(stream, End::Acceptor),
            Some(SocketState::Client(_)) | None => return false,
        };
        if matches!(sender, Some(Host::Server(from)) if cx.drops_traffic(Port::Quorum, from, self.sid))
        {
            ports.broken.insert(stream);
        }
        ports.broken.contains(&stream)
    }

    fn on_close(&mut self, cx: &mut Context, stream: StreamId) -> CheckResult {
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        let ports = &mut process.sockets;
        let (input, end) = match ports.streams.remove(&stream) {
            Some(SocketState::Client(socket)) => {
                let conn = socket.conn;
                let is_known = ports.conns.remove(&conn).and(socket.dialect).is_some();
                (
                    is_known.then_some(Input::ClientClosed { conn }),
                    End::Acceptor,
                )
            }
            Some(SocketState::Learner { link, .. }) => {
                ports.links.remove(&link);
                (Some(Input::LinkClosed { link }), End::Acceptor)
            }
            Some(SocketState::Leader { link, .. }) => {
                ports.links.remove(&link);
                (Some(Input::LinkClosed { link }), End::Dialer)
            }
            None => return Ok(()),
        };
        cx.net.close(&mut cx.q, &mut cx.dice, stream, end);
        match input {
            Some(input) => self.run(cx, |peer, now, out| peer.handle(now, input, out)),
            None => Ok(()),
        }
    }

    fn bytes(&mut self, cx: &mut Context, stream: StreamId, bytes: Bytes) -> CheckResult {
        let process = self.process.as_mut();
        match process.and_then(|process| process.sockets.streams.get_mut(&stream)) {
            Some(SocketState::Client(socket)) => {
                socket.arrived.deliver(bytes);
                self.serve_socket(cx, stream)
            }
            Some(SocketState::Learner { buf, .. }) => {
                buf.extend_from_slice(&bytes);
                self.learner_packets(cx, stream)
            }
            Some(SocketState::Leader { decoder, .. }) => {
                decoder.feed(&bytes);
                self.leader_packets(cx, stream)
            }
            None => Ok(()),
        }
    }

    /// Tells the core that a long transfer on `link` has advanced, unless the link has reported recently.
    pub(super) fn report_progress(&mut self, cx: &mut Context, link: LinkId) -> CheckResult {
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        let reported_at = process
            .sockets
            .reported_at
            .entry(link)
            .or_insert(cx.q.now());
        if cx.q.now() < *reported_at + PROGRESS_INTERVAL_US {
            return Ok(());
        }
        *reported_at = cx.q.now();
        self.run(cx, |peer, now, out| {
            peer.handle(now, Input::LinkProgress { link }, out)
        })
    }

    fn learner_packets(&mut self, cx: &mut Context, stream: StreamId) -> CheckResult {
        loop {
            // Look the stream up on every iteration, because the core may have closed the link while handling the
            // previous packet.
            let Some(process) = &mut self.process else {
                return Ok(());
            };
            let attached = process.sockets.streams.get_mut(&stream);
            let Some(SocketState::Learner { link, buf }) = attached else {
                return Ok(());
            };
            let link = *link;
            let packet = Packet::take(buf, PacketSource::Learner, FIELD_LEN_MAX)
                .map_err(|e| decode_violation("a learner's packet", &e))?;
            let Some(packet) = packet else {
                return if buf.is_empty() {
                    Ok(())
                } else {
                    self.report_progress(cx, link)
                };
            };
            process.sockets.reported_at.insert(link, cx.q.now());
            let now_ms = cx.clock_ms(self.sid);
            // Tell the expiry checker which sessions were active. Skip ping replies with zxid 0: those are lease renewals, which
            // may extend a session by less than its full timeout.
            if let Packet::PingReply { touched, zxid } = &packet
                && *zxid != Zxid::ZERO
            {
                for (session, _) in touched {
                    cx.checks.expiry.touch(self.sid, *session, now_ms);
                }
            }
            if let Packet::Request(request) = &packet {
                let is_enabled = cx.keeper_switches.is_on(self.sid);
                keeper_support::check_forwarded(self.sid, is_enabled, request.op)?;
            }
            self.record_coverage(cx, stream, Arrival::Learner(discriminant(&packet)));
            self.run(cx, |peer, now, out| {
                peer.handle(now, Input::LearnerPacket { link, packet }, out);
            })?;
        }
    }

    fn leader_packets(&mut self, cx: &mut Context, stream: StreamId) -> CheckResult {
        loop {
            let Some(process) = &mut self.process else {
                return Ok(());
            };
            let attached = process.sockets.streams.get_mut(&stream);
            let Some(SocketState::Leader {
                link,
                decoder: intake,
            }) = attached
            else {
                return Ok(());
            };
            let link = *link;
            let incoming = intake
                .next()
                .map_err(|e| decode_violation("what a leader sends", &e))?;
            if incoming.is_some() {
                process.sockets.reported_at.insert(link, cx.q.now());
            }
            let input = match incoming {
                None if intake.is_incomplete() => return self.report_progress(cx, link),
                None => return Ok(()),
                Some(LeaderMessage::Packet(packet)) => {
                    self.record_coverage(cx, stream, Arrival::Leader(discriminant(&packet)));
                    Input::LeaderPacket { link, packet }
                }
                Some(LeaderMessage::Snapshot { zxid, database }) => {
                    cx.checks.total_order.starts_at(self.sid, zxid);
                    let digest = database.digest();
                    cx.checks.history.check_digest(self.sid, zxid, digest)?;
                    Input::LeaderSnapshot {
                        link,
                        zxid,
                        database,
                    }
                }
            };
            self.run(cx, |peer, now, out| peer.handle(now, input, out))?;
        }
    }
}
