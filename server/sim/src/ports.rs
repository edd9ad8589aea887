//! The simulated sockets of a server process: maps network streams to the core's connection ids, and decodes incoming
//! data into inputs for the core.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use bytes::{Bytes, BytesMut};
use zk_core::{ClientFrame, ConnId, Input, LinkId, NONCE_LEN, Output};
use zk_wire::client::ConnectRequest;
use zk_wire::quorum::{From as Side, Packet};
use zk_wire::{SessionId, Sid, Zxid};

use crate::context::Context;
use crate::gray::Port;
use crate::intake::{FIELD_LEN_MAX, Incoming, Intake};
use crate::invariants::{CheckResult, Violation};
use crate::net::{End, Host, Piece, StreamId};
use crate::queue::Us;
use crate::search::Arrival;
use crate::server::Server;
use crate::world::Event;

/// The kind of connection that a stream carries for a server process, with its decoding state.
#[derive(Debug)]
pub(crate) enum Attached {
    /// A client connection. `session` is set once the connect request has been answered.
    Client {
        conn: ConnId,
        greeted: bool,
        session: Option<SessionId>,
    },
    /// An incoming connection from a learner.
    Learner { link: LinkId, buf: BytesMut },
    /// An outgoing connection to the leader or an observer master.
    Leader { link: LinkId, intake: Intake },
}

/// The open connections of a server process.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    pub streams: BTreeMap<StreamId, Attached>,
    pub conns: BTreeMap<ConnId, StreamId>,
    pub links: BTreeMap<LinkId, StreamId>,
    /// Streams on which data was dropped. They deliver no further data.
    pub broken: BTreeSet<StreamId>,
    /// Links to a leader for which a connection attempt is in progress.
    pub dialing: BTreeSet<LinkId>,
    /// Sessions whose clients have been active since this server last answered a ping from the leader.
    pub heard: BTreeSet<SessionId>,
    next_conn: u64,
    next_link: u64,
}

fn broken(what: &str, why: &impl std::fmt::Display) -> Violation {
    Violation {
        invariant: "wire",
        detail: format!("{what} does not decode: {why}"),
    }
}

/// A learner's attempt to connect to its leader, which is retried until `until`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Dial {
    pub sid: u8,
    pub incarnation: u64,
    pub link: LinkId,
    pub leader: Sid,
    pub via_master: bool,
    pub until: Us,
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
        let ports = &mut process.ports;
        match from {
            Host::Client(_) => {
                ports.next_conn += 1;
                let conn = ConnId(ports.next_conn);
                ports.conns.insert(conn, stream);
                let client = Attached::Client {
                    conn,
                    greeted: false,
                    session: None,
                };
                ports.streams.insert(stream, client);
                Ok(())
            }
            Host::Server(_) => {
                ports.next_link += 2;
                let link = LinkId(ports.next_link);
                ports.links.insert(link, stream);
                let buf = BytesMut::new();
                ports
                    .streams
                    .insert(stream, Attached::Learner { link, buf });
                self.run(cx, |peer, now, out| {
                    peer.handle(now, Input::LearnerConnected { link }, out);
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
        if !process.ports.dialing.contains(&link) {
            return Ok(());
        }
        let (leader, is_open) = if dial.via_master {
            let masters: Vec<u8> = cx.masters.iter().copied().collect();
            let master = cx.dice.pick(&masters);
            (master.unwrap_or(0), master.is_some())
        } else {
            let leader = u8::try_from(dial.leader.0).unwrap_or(0);
            (leader, cx.ports.contains(&leader))
        };
        let (me, target) = (Host::Server(self.sid), Host::Server(leader));
        if is_open && cx.net.reachable(me, target) {
            process.ports.dialing.remove(&link);
            let stream = cx.net.connect(me, target);
            cx.accept(leader, stream, me);
            let delay = cx.net.delay(&mut cx.dice);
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
            process.ports.links.insert(link, stream);
            let intake = Intake::new();
            process
                .ports
                .streams
                .insert(stream, Attached::Leader { link, intake });
            return Ok(());
        }
        if cx.q.now() >= dial.until {
            process.ports.dialing.remove(&link);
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
            .is_some_and(|process| process.ports.links.get(&link) == Some(&stream));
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
        piece: Piece,
    ) -> CheckResult {
        match piece {
            Piece::Data(_) if self.loses(cx, stream) => Ok(()),
            Piece::Data(bytes) => self.bytes(cx, stream, bytes),
            Piece::Fin => self.fin(cx, stream),
        }
    }

    /// Whether a one-way port fault drops the data arriving on `stream`. After one drop, the stream never recovers.
    fn loses(&mut self, cx: &mut Context, stream: StreamId) -> bool {
        let Some(ports) = self.process.as_mut().map(|process| &mut process.ports) else {
            return false;
        };
        let sender = match ports.streams.get(&stream) {
            Some(Attached::Learner { .. }) => cx.net.host(stream, End::Dialer),
            Some(Attached::Leader { .. }) => cx.net.host(stream, End::Acceptor),
            Some(Attached::Client { .. }) | None => return false,
        };
        if matches!(sender, Some(Host::Server(from)) if cx.loses(Port::Quorum, from, self.sid)) {
            ports.broken.insert(stream);
        }
        ports.broken.contains(&stream)
    }

    fn fin(&mut self, cx: &mut Context, stream: StreamId) -> CheckResult {
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        let ports = &mut process.ports;
        let (input, end) = match ports.streams.remove(&stream) {
            Some(Attached::Client { conn, greeted, .. }) => {
                ports.conns.remove(&conn);
                (
                    greeted.then_some(Input::ClientClosed { conn }),
                    End::Acceptor,
                )
            }
            Some(Attached::Learner { link, .. }) => {
                ports.links.remove(&link);
                (Some(Input::LinkClosed { link }), End::Acceptor)
            }
            Some(Attached::Leader { link, .. }) => {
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
        let (sid, now_ms) = (self.sid, cx.clock_ms(self.sid));
        let serving = cx.checks.serving.contains_key(&sid);
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        let ports = &mut process.ports;
        let input = match ports.streams.get_mut(&stream) {
            Some(Attached::Client { conn, greeted, .. }) if !*greeted => {
                *greeted = true;
                let request = ConnectRequest::decode(bytes).map_err(|e| broken("a connect", &e))?;
                let (conn, ip) = (*conn, "10.0.0.1".to_owned());
                let mut nonce = [0; NONCE_LEN];
                nonce[..8].copy_from_slice(&conn.0.to_le_bytes());
                Input::ClientConnect {
                    conn,
                    ip,
                    identities: Vec::new(),
                    nonce,
                    request,
                }
            }
            Some(Attached::Client { conn, session, .. }) => {
                if let Some(session) = *session {
                    cx.checks.expiry.hears(sid, session, now_ms);
                    if serving {
                        ports.heard.insert(session);
                    }
                }
                let frame = ClientFrame::decode(bytes, FIELD_LEN_MAX)
                    .map_err(|e| broken("a client frame", &e))?;
                let conn = *conn;
                self.cover(cx, stream, Arrival::from_client(&frame));
                return self.run(cx, |peer, now, out| {
                    match peer.read_shared(now.mono, conn, &frame) {
                        Some(read) => out.push(Output::ToClient {
                            conn,
                            frame: read.reply,
                        }),
                        None => peer.handle(now, Input::ClientFrame { conn, frame }, out),
                    }
                });
            }
            Some(Attached::Learner { buf, .. }) => {
                buf.extend_from_slice(&bytes);
                return self.learner_packets(cx, stream);
            }
            Some(Attached::Leader { intake, .. }) => {
                intake.feed(&bytes);
                return self.leader_packets(cx, stream);
            }
            None => return Ok(()),
        };
        self.run(cx, |peer, now, out| peer.handle(now, input, out))
    }

    fn learner_packets(&mut self, cx: &mut Context, stream: StreamId) -> CheckResult {
        loop {
            // Look the stream up on every iteration, because the core may have closed the link while handling the
            // previous packet.
            let Some(process) = &mut self.process else {
                return Ok(());
            };
            let attached = process.ports.streams.get_mut(&stream);
            let Some(Attached::Learner { link, buf }) = attached else {
                return Ok(());
            };
            let link = *link;
            let packet = Packet::take(buf, Side::Learner, FIELD_LEN_MAX)
                .map_err(|e| broken("a learner's packet", &e))?;
            let Some(packet) = packet else {
                return Ok(());
            };
            let now_ms = cx.clock_ms(self.sid);
            // Skip ping replies with zxid 0: lease renewals use them, and may extend a session by less than its full
            // timeout.
            if let Packet::PingReply { touched, zxid } = &packet
                && *zxid != Zxid::ZERO
            {
                for (session, _) in touched {
                    cx.checks.expiry.hears(self.sid, *session, now_ms);
                }
            }
            self.cover(cx, stream, Arrival::Learner(discriminant(&packet)));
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
            let attached = process.ports.streams.get_mut(&stream);
            let Some(Attached::Leader { link, intake }) = attached else {
                return Ok(());
            };
            let link = *link;
            let incoming = intake
                .next()
                .map_err(|e| broken("what a leader sends", &e))?;
            let input = match incoming {
                None => return Ok(()),
                Some(Incoming::Packet(packet)) => {
                    self.cover(cx, stream, Arrival::Leader(discriminant(&packet)));
                    Input::LeaderPacket { link, packet }
                }
                Some(Incoming::Snapshot { zxid, database }) => {
                    cx.checks.total_order.starts_at(self.sid, zxid);
                    let digest = database.digest();
                    cx.checks.history.digest_is(self.sid, zxid, digest)?;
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
