//! A test harness that runs one real server against peers whose packets the test scripts. It covers message orders that
//! a reliable network never produces, and peers without extensions.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use zk_core::db::LogEntry;
use zk_core::{
    ClientFrame, ConnId, DiskOp, DiskSeq, HistoryState, Input, LinkId, Mono, NONCE_LEN, Now,
    Output, Outputs, Peer, PeerConfig, PeerEvent, RecoveryBuilder,
};
use zk_wire::client::{ConnectRequest, ReplyHeader, Request};
use zk_wire::election::{Notification, ServerState, WireVote};
use zk_wire::jute::Reader;
use zk_wire::membership::Membership;
use zk_wire::quorum::{Instance, LearnerInfo, Packet};
use zk_wire::recovery::RecoverySink;
use zk_wire::txn::{Txn, TxnBody, TxnHeader};
use zk_wire::{Epoch, Id, Round, SessionId, Sid, Xid, Zxid};

use crate::cluster::plain_config;

pub(crate) const TICK_MS: u64 = 1000;
pub(crate) const INIT_LIMIT: u64 = 5;
pub(crate) const SYNC_LIMIT: u64 = 2;

pub(crate) fn z(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

/// Builds a log entry with the given zxid and body.
pub(crate) fn entry(zxid: Zxid, body: TxnBody) -> LogEntry {
    let header = TxnHeader {
        session: SessionId(1),
        xid: Xid(0),
        zxid,
        time_ms: 0,
    };
    let txn = Txn {
        header,
        body,
        digest: None,
    };
    LogEntry {
        raw: txn.encode(),
        txn,
    }
}

pub(crate) fn no_change(zxid: Zxid) -> LogEntry {
    entry(zxid, TxnBody::Error { code: -1 })
}

/// Returns the handshake of a learner of the current release, with `id` as its process instance id.
pub(crate) fn process(sid: i64, id: u64) -> LearnerInfo {
    let current_epoch = Some(Epoch(0));
    LearnerInfo {
        instance: Some(Instance {
            lineage: None,
            id,
            current_epoch,
        }),
        ..info(sid)
    }
}

/// Returns the handshake of a follower that supports leadership transfers, but no other extension of the quorum protocol.
pub(crate) fn info(sid: i64) -> LearnerInfo {
    LearnerInfo {
        accepted_epoch: Epoch(0),
        sid: Sid(sid),
        config_version: 0,
        supports_transfer: true,
        supports_heartbeats: false,
        supports_keeper: false,
        commits_early: false,
        accepts_no_room: false,
        wants_log: false,
        instance: None,
        waits_for_listing: false,
        ensemble: None,
        config: None,
    }
}

/// Returns the handshake of an Apache follower, which does not support leadership transfers.
pub(crate) fn apache(sid: i64) -> LearnerInfo {
    LearnerInfo {
        supports_transfer: false,
        ..info(sid)
    }
}

/// The configuration and the initial disk contents of the server under test.
pub(crate) struct Setup {
    pub(crate) config: PeerConfig,
    pub(crate) log: Vec<Zxid>,
    pub(crate) history_state: HistoryState,
}

impl Setup {
    pub(crate) fn new(sid: i64, members: &str) -> Self {
        let config = PeerConfig {
            tick_ms: TICK_MS,
            init_limit: INIT_LIMIT,
            sync_limit: SYNC_LIMIT,
            heartbeat_timeout_ms: 0,
            ..plain_config(Sid(sid), Membership::parse(members).unwrap())
        };
        Self {
            config,
            log: Vec::new(),
            history_state: HistoryState::Whole,
        }
    }

    pub(crate) fn start(self) -> ScriptedServer {
        let epoch = self.log.last().map_or(Epoch(0), |last| last.epoch());
        let mut builder = RecoveryBuilder::new();
        for zxid in self.log {
            let LogEntry { txn, raw } = no_change(zxid);
            builder.txn(txn, raw).unwrap();
        }
        let mut recovery = builder.finish(epoch, epoch);
        recovery.history_state = self.history_state;
        let voters = self.config.membership.iter().flat_map(Membership::voters);
        let me = self.config.sid;
        let mut s = ScriptedServer {
            others: voters.filter(|sid| *sid != me).collect(),
            now_ms: 0,
            peer: Peer::new(self.config, recovery, at(0)),
            next_link: 2,
            next_conn: 1,
            disk: VecDeque::new(),
            proposed: BTreeMap::new(),
            said: Vec::new(),
            mute: Vec::new(),
            closed: Vec::new(),
            dialed: Vec::new(),
            votes: Vec::new(),
            events: Vec::new(),
            done: Vec::new(),
            frames: BTreeMap::new(),
        };
        let mut out = Outputs::new();
        s.peer.start(at(0), &mut out);
        s.carry_out(out);
        s
    }
}

fn at(ms: u64) -> Now {
    Now {
        mono: Mono::from_ms(ms),
        wall_ms: 1_000_000 + ms as i64,
    }
}

/// The server under test, with a record of its outputs.
pub(crate) struct ScriptedServer {
    pub(crate) peer: Peer,
    pub(crate) now_ms: u64,
    /// Ids of the other voters.
    others: Vec<Sid>,
    next_link: u64,
    next_conn: u64,
    /// Pending disk operations, starting with the first one that the test must complete explicitly.
    disk: VecDeque<(DiskSeq, DiskOp)>,
    /// The zxid of the last proposal sent on each link.
    proposed: BTreeMap<LinkId, Zxid>,
    said: Vec<(LinkId, Packet)>,
    /// Links whose learners do not answer pings.
    pub(crate) mute: Vec<LinkId>,
    pub(crate) closed: Vec<(LinkId, String)>,
    pub(crate) dialed: Vec<(LinkId, Sid)>,
    pub(crate) votes: Vec<Notification>,
    pub(crate) events: Vec<PeerEvent>,
    /// The completed disk operations.
    pub(crate) done: Vec<DiskOp>,
    frames: BTreeMap<ConnId, Vec<Bytes>>,
}

impl ScriptedServer {
    /// Passes `input` to the server, followed by the automatic disk completions and ping replies that it causes.
    pub(crate) fn give(&mut self, input: Input) {
        self.give_at_once([input]);
    }

    /// Like [`Self::give`], for several inputs that share one disk flush.
    pub(crate) fn give_at_once(&mut self, inputs: impl IntoIterator<Item = Input>) {
        let mut out = Outputs::new();
        for input in inputs {
            self.peer.handle(at(self.now_ms), input, &mut out);
        }
        while self.peer.has_work() {
            self.peer.handle(at(self.now_ms), Input::Tick, &mut out);
        }
        self.carry_out(out);
    }

    /// Passes `input` to the server, and returns the packets that it sends before any disk operation has completed.
    pub(crate) fn sent_before_flush(&mut self, input: Input) -> Vec<Packet> {
        let mut out = Outputs::new();
        self.peer.handle(at(self.now_ms), input, &mut out);
        let mut said = Vec::new();
        for output in &out {
            if let Output::ToLink { packet, .. } = output {
                said.push(packet.clone());
            }
        }
        self.carry_out(out);
        said
    }

    fn carry_out(&mut self, out: Outputs) {
        let mut answers = Vec::new();
        for output in out {
            match output {
                Output::Disk { seq, op } => self.disk.push_back((seq, op)),
                Output::ToLink { link, packet } => {
                    if let Packet::Proposal { zxid, .. } = &packet {
                        self.proposed.insert(link, *zxid);
                    }
                    if let Packet::Ping { zxid } = &packet
                        && !self.mute.contains(&link)
                    {
                        let (zxid, touched) = (*zxid, Vec::new());
                        let packet = Packet::PingReply { zxid, touched };
                        answers.push(Input::LearnerPacket { link, packet });
                    }
                    self.said.push((link, packet));
                }
                Output::SnapshotToLink { link, state } => {
                    self.said.push((link, Packet::Snap(state.last_applied())))
                }
                Output::CloseLink { link, reason: why } => self.closed.push((link, why)),
                Output::DialLeader { link, leader, .. } => self.dialed.push((link, leader)),
                Output::Notify { notification, .. } => self.votes.push(notification),
                Output::ToClient { conn, frame } => self
                    .frames
                    .entry(conn)
                    .or_default()
                    .push(frame.into_bytes()),
                Output::Event(event) => self.events.push(event),
                Output::CloseClient { .. }
                | Output::ClientSocket { .. }
                | Output::Configs(_)
                | Output::Probe { .. }
                | Output::CloseElection { .. }
                | Output::Discard(_)
                | Output::Read(_)
                | Output::QuorumPort { .. }
                | Output::ObserverPort { .. } => {}
            }
        }
        for answer in answers {
            self.give(answer);
        }
        self.write();
    }

    /// Completes the pending disk operations up to the first log read or truncation, which the test must complete explicitly.
    fn write(&mut self) {
        let waits = |(_, op): &(DiskSeq, DiskOp)| {
            matches!(op, DiskOp::ReadLog { .. } | DiskOp::Truncate { .. })
        };
        let len = self.disk.iter().position(waits).unwrap_or(self.disk.len());
        let last = len.checked_sub(1).and_then(|last| self.disk.get(last));
        if let Some((through, _)) = last {
            let through = *through;
            self.done.extend(self.disk.drain(..len).map(|(_, op)| op));
            self.give(Input::DiskDone { through });
        }
    }

    /// Returns the disk operation that waits for the test to complete it.
    pub(crate) fn pending_disk_op(&self) -> Option<&DiskOp> {
        self.disk.front().map(|(_, op)| op)
    }

    /// Completes the oldest pending disk operation with the input that `answer` builds.
    pub(crate) fn complete_disk_op(&mut self, answer: impl FnOnce(DiskSeq) -> Input) {
        let (seq, _) = self.disk.pop_front().unwrap();
        self.give(answer(seq));
    }

    /// Advances virtual time by `ms`, and ticks the server at each of its deadlines.
    #[track_caller]
    pub(crate) fn run(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        for _ in 0..10_000 {
            match self.peer.deadline().map(Mono::as_ms) {
                Some(at) if at <= end => self.now_ms = self.now_ms.max(at),
                _ => {
                    self.now_ms = end;
                    return;
                }
            }
            self.give(Input::Tick);
        }
        panic!("it wants to know the time for ever");
    }

    /// Takes the packets that the server has sent on `link` since the last call, without pings.
    pub(crate) fn take_sent(&mut self, link: LinkId) -> Vec<Packet> {
        let said = self.said.extract_if(.., |(to, _)| *to == link);
        let said = said.map(|(_, packet)| packet);
        said.filter(|packet| !matches!(packet, Packet::Ping { .. }))
            .collect()
    }

    /// Returns the number of pings that the server has sent on `link` since the last call of [`Self::take_sent`].
    pub(crate) fn pings(&self, link: LinkId) -> usize {
        let pings =
            |(to, packet): &&(LinkId, Packet)| *to == link && matches!(packet, Packet::Ping { .. });
        self.said.iter().filter(pings).count()
    }

    /// Whether the server has closed `link`.
    pub(crate) fn has_closed(&self, link: LinkId) -> bool {
        self.closed.iter().any(|(closed, _)| *closed == link)
    }

    /// Returns the number of emitted events whose `Debug` text starts with `what`.
    pub(crate) fn reported(&self, what: &str) -> usize {
        let events = self.events.iter().map(|event| format!("{event:?}"));
        events.filter(|event| event.starts_with(what)).count()
    }

    /// Delivers an election notification from server `from`.
    pub(crate) fn votes(&mut self, from: Sid, state: ServerState, vote: WireVote, round: Round) {
        let notification = Notification {
            sender: None,
            state,
            vote,
            round,
            config: Some(String::new()),
        };
        self.give(Input::Notification {
            from,
            notification,
            connection: Default::default(),
        });
    }

    /// Returns the last vote of this server. A notification of round 0 only asks for a vote.
    pub(crate) fn last_vote(&self) -> Notification {
        let last = self.votes.iter().rfind(|sent| sent.round != Round(0));
        last.cloned().unwrap()
    }

    /// Makes all other voters repeat the last vote of this server.
    pub(crate) fn all_agree(&mut self) {
        let last = self.last_vote();
        for from in self.others.clone() {
            self.votes(from, ServerState::Looking, last.vote, last.round);
        }
    }

    /// Makes all other voters report, in election round 1, that `leader` is their leader.
    pub(crate) fn all_follow(&mut self, leader: i64) {
        let leader = Sid(leader);
        let vote = WireVote {
            leader: Some(leader),
            zxid: Some(Zxid::ZERO),
            epoch: Some(Epoch(0)),
        };
        for from in self.others.clone() {
            let leads = from == leader;
            let state = if leads {
                ServerState::Leading
            } else {
                ServerState::Following
            };
            self.votes(from, state, vote, Round(1));
        }
    }

    /// Opens a learner's connection to the server's quorum port.
    pub(crate) fn accept_link(&mut self) -> LinkId {
        let link = LinkId(self.next_link);
        self.next_link += 2;
        self.give(Input::LearnerConnected {
            link,
            connection: Box::default(),
        });
        link
    }

    /// Delivers a packet from the learner on `link`.
    pub(crate) fn receive(&mut self, link: LinkId, packet: Packet) {
        self.give(Input::LearnerPacket { link, packet });
    }

    /// Tells the server that `link` was closed.
    pub(crate) fn close_link(&mut self, link: LinkId) {
        self.give(Input::LinkClosed { link });
    }

    /// Connects followers whose logs end at `last`, and runs their handshakes until they have to acknowledge NEWLEADER.
    pub(crate) fn connect_followers(
        &mut self,
        learners: &[LearnerInfo],
        last: Zxid,
    ) -> Vec<LinkId> {
        let joined = |info: &LearnerInfo| {
            let link = self.accept_link();
            self.receive(link, Packet::FollowerInfo(info.clone()));
            link
        };
        let links: Vec<LinkId> = learners.iter().map(joined).collect();
        for link in &links {
            self.ack_epoch(*link, last);
        }
        links
    }

    /// Delivers a learner's ACKEPOCH, which reports `last_zxid` as the end of its log.
    pub(crate) fn ack_epoch(&mut self, link: LinkId, last_zxid: Zxid) {
        let current_epoch = Some(last_zxid.epoch());
        let packet = Packet::AckEpoch {
            last_zxid,
            current_epoch,
        };
        self.receive(link, packet);
    }

    /// Makes the learners on `links` acknowledge NEWLEADER and UPTODATE.
    pub(crate) fn finish_sync(&mut self, links: &[LinkId]) {
        let begin = Zxid::new(self.peer.status().epoch, 0);
        for _ in ["NEWLEADER", "UPTODATE"] {
            for link in links {
                self.receive(*link, Packet::Ack(begin));
            }
        }
    }

    /// Elects this server and synchronizes `followers`, so that it serves as their leader. Returns their links.
    pub(crate) fn lead(&mut self, followers: &[LearnerInfo]) -> Vec<LinkId> {
        self.all_agree();
        let last = self.peer.status().zxid_logged;
        let links = self.connect_followers(followers, last);
        self.finish_sync(&links);
        assert!(self.peer.status().serving);
        links
    }

    /// Makes the learners on `links` acknowledge the last proposal that they were sent.
    pub(crate) fn ack(&mut self, links: &[LinkId]) {
        for link in links {
            if let Some(zxid) = self.proposed.get(link).copied() {
                self.receive(*link, Packet::Ack(zxid));
            }
        }
    }

    /// Connects a client. Its session is established only once the `createSession` is committed.
    pub(crate) fn client(&mut self) -> ConnId {
        self.client_as(Vec::new())
    }

    pub(crate) fn client_as(&mut self, identities: Vec<Id>) -> ConnId {
        let conn = ConnId(self.next_conn);
        self.next_conn += 1;
        let request = ConnectRequest {
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 20_000,
            session: None,
            password: Bytes::new(),
            read_only: Some(false),
        };
        self.give(Input::ClientConnect {
            conn,
            ip: "127.0.0.1".into(),
            identities,
            nonce: [7; NONCE_LEN],
            request,
        });
        conn
    }

    pub(crate) fn asks(&mut self, conn: ConnId, xid: i32, request: Request) {
        let frame = ClientFrame::decode(request.encode_with_header(Xid(xid)), 1 << 20).unwrap();
        self.give(Input::ClientFrame { conn, frame });
    }

    /// Takes the replies that a client has received, without the connect response. Returns the xid and error code of each.
    pub(crate) fn answers(&mut self, conn: ConnId) -> Vec<(i32, i32)> {
        let frames = self.frames.remove(&conn).unwrap_or_default();
        let headers = frames
            .into_iter()
            .map(|frame| ReplyHeader::decode(&mut Reader::unlimited(frame)).unwrap());
        headers
            .filter(|header| header.xid.0 != 0)
            .map(|header| (header.xid.0, header.err))
            .collect()
    }
}
