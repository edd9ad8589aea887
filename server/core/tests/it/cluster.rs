//! A test harness that runs an ensemble in virtual time, with a zero-latency network and reliable disks. It serves
//! scripted tests of normal operation and crashes; random faults are covered by the simulator (`zk-sim`).

mod clients;
mod disk;
mod faults;
mod stepping;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use zk_core::socket::{SendMeter, SocketCommand};
use zk_core::{
    AuthSettings, ConnId, Credentials, DiskOp, DiskSeq, ElectionCause, HistoryLimits, Input,
    KeeperSettings, LinkId, Mono, NodeSettings, Now, Output, Outputs, Peer, PeerConfig, PeerEvent,
    ReconfigSettings, RecoveryBuilder, SessionModes,
};
use zk_wire::membership::{Membership, Role};
use zk_wire::{Id, SessionId, Sid, Zxid};

pub(crate) use disk::{Disk, body_of, load};

/// Step limit, higher than any scenario needs, so that a livelock fails its test instead of hanging.
const STEPS_MAX: usize = 200_000;

/// Returns the default settings of a member, which tests override as needed.
pub(crate) fn plain_config(sid: Sid, membership: Membership) -> PeerConfig {
    PeerConfig {
        sid,
        joining: None,
        ensemble_id: None,
        admits_unlisted: true,
        site_round_ms: None,
        membership: Some(membership),
        proposed: None,
        tick_ms: 1000,
        init_limit: 5,
        sync_limit: 2,
        heartbeat_timeout_ms: zk_core::config::HEARTBEAT_TIMEOUT_MS,
        session_timeout_min_ms: 2000,
        session_timeout_max_ms: 20_000,
        snap_count: 1_000_000,
        snap_bytes: 1 << 30,
        history: HistoryLimits::default(),
        seed: 1,
        auth: AuthSettings::default(),
        session_modes: SessionModes::default(),
        node_settings: NodeSettings::default(),
        audit: false,
        keeper: None,
        roll_over_at: zk_core::config::ROLL_OVER_AT,
        observer_masters: false,
        transfer: true,
        early_commit: true,
        like_apache: false,
        session_secret: None,
        hold: zk_core::HoldSettings::default(),
        limits: zk_core::config::ClientLimits::default(),
        reconfig: ReconfigSettings::default(),
    }
}

#[derive(Default)]
struct Member {
    /// The server id that this process claims, if it runs on a copy of another member's disk.
    copy_of: Option<Sid>,
    peer: Option<Peer>,
    /// Holds the peer, with its state frozen, while it is partitioned or paused.
    cut_off: Option<Peer>,
    disk: Disk,
    quorum_port: bool,
    observer_port: bool,
}

/// An event that a test client received from its server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ClientEvent {
    Frame(Bytes),
    Closed(&'static str),
}

/// An ensemble of in-process peers, with their network, disks, clients and virtual clock.
pub(crate) struct Cluster {
    members: BTreeMap<Sid, Member>,
    queue: VecDeque<(Sid, Input)>,
    /// Open quorum connections: the learner's server id and link id, then the leader's.
    links: Vec<(Sid, LinkId, Sid, LinkId)>,
    /// Pending connection attempts: the dialing server, its link id, the target (`None`: any observer master) and the
    /// deadline.
    dialing: Vec<(Sid, LinkId, Option<Sid>, u64)>,
    now_ms: u64,
    next_link: u64,
    next_conn: u64,
    pub(crate) inbox: BTreeMap<ConnId, Vec<ClientEvent>>,
    /// Client connections whose socket buffer is full. The test itself reports the state of their send queues to the server.
    pub(crate) blocked_sockets: BTreeSet<ConnId>,
    send_meters: BTreeMap<ConnId, SendMeter>,
    /// The commands that the servers' flow control has issued to client sockets.
    pub(crate) commands: Vec<(ConnId, SocketCommand)>,
    /// The connections that were closed with a reset.
    pub(crate) resets: Vec<ConnId>,
    /// A readable log of packets and events, one per line.
    pub(crate) trace: Vec<String>,
    /// A log of the events that count read and written bytes per namespace (top-level znode), one per line.
    pub(crate) traffic: Vec<String>,
    /// All emitted `PeerEvent`s, each with the id of the server that emitted it.
    pub(crate) events: Vec<(i64, PeerEvent)>,
    text: String,
    /// Whether a server with an empty disk may vote (`db.autocreate`).
    pub(crate) autocreate: bool,
    /// The role with which a server joins if it is not in the membership.
    pub(crate) outside: Role,
    /// Whether members that start later admit unlisted servers, as they do those with the ensemble's secret.
    pub(crate) admits_unlisted: bool,
    /// Reconfiguration settings for members that start later.
    pub(crate) reconfig: ReconfigSettings,
    /// Session settings for members that start later.
    pub(crate) sessions: SessionModes,
    /// Whether the first leader creates a session key, as a real server does.
    pub(crate) protects_sessions: bool,
    /// Settings for container nodes, TTL nodes and quotas, for members that start later.
    pub(crate) kinds: NodeSettings,
    pub(crate) auth: AuthSettings,
    /// The `readOnly` flag in the connect requests of new clients.
    pub(crate) wants_read_only: bool,
    /// The last zxid that connecting clients claim to have seen.
    pub(crate) last_zxid_seen: Zxid,
    /// Identities that new clients have from the transport, in addition to their IP address.
    pub(crate) proven: Vec<Id>,
    /// Whether members that start later support leadership transfer and report moved sessions.
    pub(crate) transfer: bool,
    /// Ids of the members that behave like Apache ZooKeeper from their next start.
    pub(crate) like_apache: Vec<i64>,
    /// Ids of the members that have Keeper's extensions enabled from their next start.
    pub(crate) keeper: Vec<i64>,
    /// Whether members that start later emit audit events.
    pub(crate) audit: bool,
    /// Whether members that start later run standalone.
    pub(crate) standalone: bool,
    /// The session timeout that new clients request.
    pub(crate) session_timeout_ms: i32,
    /// A member whose links each stall at the first packet that reports session activity: that packet and all later ones are lost.
    pub(crate) loses_touches: Option<i64>,
    stalled: BTreeSet<LinkId>,
    /// A member that receives nothing on its quorum port.
    pub(crate) deaf: Option<i64>,
    /// The one-way delay of packets on replication links, and on lease links (a learner's second connection, for session
    /// renewals).
    pub(crate) delays_ms: (u64, u64),
    /// Delayed packets by their time of arrival.
    in_transit: BTreeMap<u64, Vec<(Sid, Input)>>,
    /// A member whose quorum port is unreachable.
    pub(crate) unreachable_port: Option<i64>,
    /// Members whose disk hangs, each with its pending disk operations.
    hung_disks: BTreeMap<Sid, Vec<(DiskSeq, DiskOp)>>,
    /// Whether observers connect to followers (observer masters) instead of the leader.
    pub(crate) observer_masters: bool,
    /// The zxid counter value at which members that start later roll over to a new epoch.
    pub(crate) roll_over_at: u32,
    pub(crate) hold: zk_core::HoldSettings,
    /// `syncLimit`, in ticks of one second.
    pub(crate) sync_limit: u64,
    /// Heartbeat timeout for members that start later.
    pub(crate) heartbeat_timeout_ms: u64,
    /// Client limits for members that start later.
    pub(crate) limits: zk_core::config::ClientLimits,
    /// The events received by the last client whose connect request got no response.
    pub(crate) refused_connect: Vec<ClientEvent>,
    /// Whether the test expects digest mismatches between members.
    pub(crate) may_differ: bool,
    /// Paused members, each with the inputs that have queued up for it.
    paused: BTreeMap<Sid, VecDeque<Input>>,
}

impl Cluster {
    pub(crate) fn new(config: &str) -> Self {
        let members = Membership::parse(config).unwrap();
        Self {
            members: members
                .servers
                .keys()
                .map(|sid| (*sid, Member::default()))
                .collect(),
            queue: VecDeque::new(),
            links: Vec::new(),
            dialing: Vec::new(),
            now_ms: 0,
            next_link: 2,
            next_conn: 1,
            inbox: BTreeMap::new(),
            blocked_sockets: BTreeSet::new(),
            send_meters: BTreeMap::new(),
            commands: Vec::new(),
            resets: Vec::new(),
            trace: Vec::new(),
            traffic: Vec::new(),
            events: Vec::new(),
            text: config.to_owned(),
            autocreate: true,
            outside: Role::Participant,
            admits_unlisted: true,
            reconfig: ReconfigSettings::default(),
            sessions: SessionModes::default(),
            protects_sessions: false,
            kinds: NodeSettings::default(),
            auth: AuthSettings::default(),
            wants_read_only: false,
            last_zxid_seen: Zxid::ZERO,
            proven: Vec::new(),
            transfer: true,
            observer_masters: false,
            like_apache: Vec::new(),
            keeper: Vec::new(),
            audit: false,
            standalone: false,
            session_timeout_ms: 6000,
            loses_touches: None,
            stalled: BTreeSet::new(),
            deaf: None,
            delays_ms: (0, 0),
            in_transit: BTreeMap::new(),
            unreachable_port: None,
            hung_disks: BTreeMap::new(),
            roll_over_at: zk_core::config::ROLL_OVER_AT,
            hold: zk_core::HoldSettings::default(),
            sync_limit: 2,
            heartbeat_timeout_ms: zk_core::config::HEARTBEAT_TIMEOUT_MS,
            limits: zk_core::config::ClientLimits::default(),
            refused_connect: Vec::new(),
            may_differ: false,
            paused: BTreeMap::new(),
        }
    }

    fn now(&self) -> Now {
        Now {
            mono: Mono::from_ms(self.now_ms),
            wall_ms: 1_000_000 + self.now_ms as i64,
        }
    }

    pub(crate) fn start(&mut self, sid: i64) {
        self.boot(sid);
        self.settle();
    }

    /// Starts a member, but does not deliver the messages that it sends yet.
    pub(crate) fn boot(&mut self, sid: i64) {
        let sid = Sid(sid);
        let id = self.server_id(sid);
        let configs = self.members[&sid].disk.configs.clone();
        let file = Membership::parse(&self.text).unwrap();
        // Like the real server, use the stored config unless the config file has a newer version.
        let kept = configs.filter(|c| c.committed.version >= file.version);
        let membership = kept.as_ref().map_or(file, |c| c.committed.clone());
        let config = PeerConfig {
            joining: (!membership.servers.contains_key(&id)).then_some(self.outside),
            proposed: kept.and_then(|c| c.proposed),
            admits_unlisted: self.admits_unlisted,
            sync_limit: self.sync_limit,
            heartbeat_timeout_ms: self.heartbeat_timeout_ms,
            auth: self.auth.clone(),
            session_modes: self.sessions,
            session_secret: (self.protects_sessions && !self.like_apache.contains(&sid.0))
                .then_some(zk_core::config::SessionSecret([sid.0.to_le_bytes()[0]; _])),
            node_settings: self.kinds,
            roll_over_at: self.roll_over_at,
            observer_masters: self.observer_masters,
            transfer: self.transfer && !self.like_apache.contains(&sid.0),
            like_apache: self.like_apache.contains(&sid.0),
            seed: self.now_ms + 1,
            hold: self.hold,
            limits: self.limits,
            reconfig: self.reconfig,
            membership: (!self.standalone).then(|| membership.clone()),
            audit: self.audit,
            keeper: self.keeper.contains(&sid.0).then_some(KeeperSettings {
                request_bytes_max: 0xf_ffff,
                zone: None,
            }),
            ..plain_config(id, membership)
        };
        let now = self.now();
        let member = self.members.get_mut(&sid).unwrap();
        let mut peer = Peer::new(config, member.disk.recover(self.autocreate), now);
        let mut out = Outputs::new();
        peer.start(now, &mut out);
        member.peer = Some(peer);
        self.carry_out(sid, out);
    }

    /// Starts a new server with `text` as its config file, which need not list that server.
    pub(crate) fn join(&mut self, sid: i64, text: &str) {
        self.members.insert(Sid(sid), Member::default());
        let file = std::mem::replace(&mut self.text, text.to_owned());
        self.start(sid);
        self.text = file;
    }

    /// Adds the stopped member `copy`, which has the server id of `original` and a copy of its disk.
    pub(crate) fn copy(&mut self, original: i64, copy: i64) {
        let member = Member {
            copy_of: Some(Sid(original)),
            disk: self.disk(original),
            ..Member::default()
        };
        self.members.insert(Sid(copy), member);
    }

    fn server_id(&self, member: Sid) -> Sid {
        self.members[&member].copy_of.unwrap_or(member)
    }

    /// Runs the cluster for `ms` of virtual time.
    pub(crate) fn run(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        self.settle();
        for _ in 0..STEPS_MAX {
            if !self.tick(end) {
                self.now_ms = end;
                return;
            }
            self.settle();
        }
        panic!("a deadline does not move on");
    }

    /// Advances the clock to the next timer or packet arrival, and ticks the members that are due.
    /// Returns false if nothing is due by `end`.
    fn tick(&mut self, end: u64) -> bool {
        let next = self
            .members
            .values()
            .filter_map(|m| m.peer.as_ref()?.deadline())
            .chain(self.in_transit.keys().copied().map(Mono::from_ms))
            .min();
        match next.map(Mono::as_ms) {
            Some(at) if at <= end => self.now_ms = self.now_ms.max(at),
            _ => return false,
        }
        self.queue
            .extend(self.in_transit.remove(&self.now_ms).into_iter().flatten());
        let now = self.now().mono;
        let due: Vec<Sid> = self
            .members
            .iter()
            .filter(|(_, m)| {
                m.peer
                    .as_ref()
                    .and_then(Peer::deadline)
                    .is_some_and(|at| at <= now)
            })
            .map(|(sid, _)| *sid)
            .collect();
        for sid in due {
            self.give(sid, Input::Tick);
        }
        true
    }

    /// Advances the clock without firing any timers, as if all machines were frozen for `ms`.
    pub(crate) fn stall(&mut self, ms: u64) {
        self.now_ms += ms;
    }

    fn settle(&mut self) {
        for _ in 0..STEPS_MAX {
            self.dial();
            let Some((to, input)) = self.queue.pop_front() else {
                return;
            };
            self.give(to, input);
        }
        panic!("the messages have no end");
    }

    fn give(&mut self, to: Sid, input: Input) {
        if let Some(waiting) = self.paused.get_mut(&to) {
            waiting.push_back(input);
            return;
        }
        let now = self.now();
        let Some(peer) = self.members.get_mut(&to).and_then(|m| m.peer.as_mut()) else {
            return;
        };
        let mut out = Outputs::new();
        peer.handle(now, input, &mut out);
        let (has_work, committed) = (peer.has_work(), peer.committed());
        self.members.get_mut(&to).unwrap().disk.committed = committed;
        self.carry_out(to, out);
        if has_work {
            self.queue.push_back((to, Input::Tick));
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm per output")]
    fn carry_out(&mut self, me: Sid, out: Outputs) {
        for output in out {
            if let Output::Event(event) = &output {
                self.events.push((me.0, event.clone()));
            }
            match output {
                Output::Disk { seq, op } => self.write(me, seq, op),
                Output::Notify { to, notification } => {
                    let from = self.server_id(me);
                    for (sid, member) in &self.members {
                        if member.copy_of.unwrap_or(*sid) == to {
                            let notification = notification.clone();
                            self.queue.push_back((
                                *sid,
                                Input::Notification {
                                    from,
                                    notification,
                                    connection: Default::default(),
                                },
                            ));
                        }
                    }
                }
                Output::QuorumPort { open } => {
                    self.members.get_mut(&me).unwrap().quorum_port = open;
                }
                Output::ObserverPort { open } => {
                    self.members.get_mut(&me).unwrap().observer_port = open;
                }
                Output::CloseElection { sid, .. } => panic!("server {me} refuses server {sid}"),
                Output::Probe { sid, .. } if self.unreachable_port == Some(sid.0) => {}
                Output::Probe { sid, .. } => self.queue.push_back((me, Input::Reached { sid })),
                Output::DialLeader {
                    link,
                    leader,
                    via_master,
                    ..
                } => {
                    let leader = (!via_master).then_some(leader);
                    self.dialing.push((me, link, leader, self.now_ms + 500));
                }
                Output::ToLink { link, packet } if self.is_lost(me, link, &packet) => {}
                Output::ToLink { link, packet } => {
                    if !matches!(packet, zk_wire::quorum::Packet::Heartbeat(_)) {
                        self.trace.push(format!("{me} says {}", brief(&packet)));
                    }
                    let input = self.other_end(me, link).map(|(to, link, up)| {
                        let input = if up {
                            Input::LearnerPacket { link, packet }
                        } else {
                            Input::LeaderPacket { link, packet }
                        };
                        (to, input)
                    });
                    match self.delay_ms(me, link) {
                        0 => self.queue.extend(input),
                        ms => self
                            .in_transit
                            .entry(self.now_ms + ms)
                            .or_default()
                            .extend(input),
                    }
                }
                Output::SnapshotToLink { link, state } => {
                    let zxid = state.last_applied();
                    self.trace.push(format!("{me} says SNAP {zxid}"));
                    let mut builder = RecoveryBuilder::new();
                    load(&mut builder, zxid, &body_of(&state));
                    let database = builder.into_database().unwrap();
                    if let Some((to, link, _)) = self.other_end(me, link) {
                        let input = Input::LeaderSnapshot {
                            link,
                            zxid,
                            database,
                        };
                        self.queue.push_back((to, input));
                    }
                }
                Output::CloseLink { link, reason: why } => {
                    self.trace.push(format!("{me} closes: {why}"));
                    if let Some((to, other, _)) = self.other_end(me, link) {
                        self.links.retain(|(learner, a, leader, b)| {
                            ![(*learner, *a), (*leader, *b)].contains(&(me, link))
                        });
                        self.queue
                            .push_back((to, Input::LinkClosed { link: other }));
                    }
                }
                Output::ClientSocket { conn, command } => self.commands.push((conn, command)),
                Output::ToClient { conn, frame } => {
                    self.write_to_socket(me, conn, &frame);
                    self.inbox
                        .entry(conn)
                        .or_default()
                        .push(ClientEvent::Frame(frame.into_bytes()));
                }
                Output::Read(read) => self.queue.push_back((me, Input::ReadDone(read.run()))),
                Output::CloseClient {
                    conn,
                    cause,
                    is_reset,
                } => {
                    self.resets.extend(is_reset.then_some(conn));
                    let why = cause.as_str();
                    self.inbox
                        .entry(conn)
                        .or_default()
                        .push(ClientEvent::Closed(why));
                }
                Output::Event(PeerEvent::Phase {
                    state,
                    phase,
                    leader,
                }) => {
                    let leader = leader.map_or("nobody".to_owned(), |sid| sid.to_string());
                    let phase = phase.name();
                    self.trace
                        .push(format!("{me} is {state:?}, {phase}, leader {leader}"));
                }
                Output::Event(
                    event @ (PeerEvent::DigestMismatch { .. }
                    | PeerEvent::Outvoted { .. }
                    | PeerEvent::NoDigestQuorum { .. }),
                ) if self.may_differ => self.trace.push(format!("{me}: {event:?}")),
                Output::Event(PeerEvent::ElectionInProgress { election, at }) => {
                    let s = at.since(election.since).as_secs();
                    self.trace
                        .push(format!("nobody is elected at {me} after {s} s"));
                }
                Output::Event(PeerEvent::DigestMismatch { zxid, .. }) => {
                    panic!("{me}: digest mismatch at {zxid}");
                }
                Output::Event(
                    event @ (PeerEvent::Transferred { .. }
                    | PeerEvent::TransferFailed { .. }
                    | PeerEvent::LogRefused { .. }
                    | PeerEvent::TransferRefused { .. }
                    | PeerEvent::MayLeave
                    | PeerEvent::Bootstrapped
                    | PeerEvent::BootstrapRefused { .. }
                    | PeerEvent::LimitReached { .. }
                    | PeerEvent::RequestRefused { .. }
                    | PeerEvent::DiskTooSlow { .. }
                    | PeerEvent::HoldEnded { .. }),
                ) => self.trace.push(format!("{me}: {event:?}")),
                Output::Event(PeerEvent::Read {
                    namespace, bytes, ..
                }) => {
                    self.traffic.push(format!("{me} reads {namespace} {bytes}"));
                }
                Output::Event(PeerEvent::Wrote {
                    namespace, bytes, ..
                }) => {
                    self.traffic
                        .push(format!("{me} writes {namespace} {bytes}"));
                }
                Output::Event(PeerEvent::NamespaceDeleted { namespace }) => {
                    self.traffic.push(format!("{me} loses {namespace}"));
                }
                Output::Event(_) | Output::Configs(_) | Output::Discard(_) => {}
            }
        }
    }

    fn write(&mut self, me: Sid, seq: DiskSeq, op: DiskOp) {
        if let Some(waiting) = self.hung_disks.get_mut(&me) {
            return waiting.push((seq, op));
        }
        let disk = &mut self.members.get_mut(&me).unwrap().disk;
        self.queue.push_back((me, disk.carry_out(seq, op)));
    }

    /// Retries the pending connection attempts, and fails those whose deadline has passed.
    fn dial(&mut self) {
        for (me, link, leader, until) in std::mem::take(&mut self.dialing) {
            let target = self.members.iter().find(|(sid, m)| match leader {
                None => m.observer_port,
                Some(leader) => {
                    **sid == leader && m.quorum_port && self.unreachable_port != Some(sid.0)
                }
            });
            if let Some(leader) = target.map(|(sid, _)| *sid) {
                let other = LinkId(self.next_link);
                self.next_link += 2;
                self.links.push((me, link, leader, other));
                self.queue.push_back((
                    leader,
                    Input::LearnerConnected {
                        link: other,
                        connection: Box::default(),
                    },
                ));
                self.queue.push_back((me, Input::LeaderConnected { link }));
            } else if until <= self.now_ms {
                self.queue.push_back((me, Input::LinkClosed { link }));
            } else {
                self.dialing.push((me, link, leader, until));
            }
        }
    }

    /// Returns the server and the link id at the other end of a quorum connection, and whether that end is the leader.
    fn other_end(&self, me: Sid, link: LinkId) -> Option<(Sid, LinkId, bool)> {
        self.links.iter().find_map(|(learner, a, leader, b)| {
            if (*learner, *a) == (me, link) {
                Some((*leader, *b, true))
            } else if (*leader, *b) == (me, link) {
                Some((*learner, *a, false))
            } else {
                None
            }
        })
    }

    pub(crate) fn leader(&self) -> Option<i64> {
        let leads = |m: &Member| {
            m.peer.as_ref().is_some_and(|p| {
                let status = p.status();
                status.serving && status.leader == Some(status.sid)
            })
        };
        self.members
            .iter()
            .find(|(_, m)| leads(m))
            .map(|(sid, _)| sid.0)
    }

    pub(crate) fn peer(&self, sid: i64) -> &Peer {
        self.members[&Sid(sid)].peer.as_ref().unwrap()
    }

    pub(crate) fn status(&self, sid: i64) -> zk_core::Status {
        self.peer(sid).status()
    }

    /// Tells a server to transfer the leadership.
    pub(crate) fn transfer(&mut self, sid: i64, to: Option<i64>) {
        let input = Input::Transfer {
            to: to.map(Sid),
            timeout_ms: 1000,
            cause: ElectionCause::Transfer,
        };
        self.give(Sid(sid), input);
        self.settle();
    }

    /// Bootstraps a server with an empty disk.
    pub(crate) fn bootstrap(&mut self, sid: i64) {
        self.give(Sid(sid), Input::Bootstrap);
        self.settle();
    }

    /// Replaces the credentials with which server `sid` authenticates clients.
    pub(crate) fn set_credentials(&mut self, sid: i64, credentials: Credentials) {
        self.give(Sid(sid), Input::Credentials(Box::new(credentials)));
        self.settle();
    }

    /// Sets the config file of all servers that start later.
    pub(crate) fn set_file(&mut self, text: &str) {
        text.clone_into(&mut self.text);
    }

    /// Tells server `sid` that it is about to shut down.
    pub(crate) fn ask_to_leave(&mut self, sid: i64) {
        self.give(Sid(sid), Input::Leave);
        self.settle();
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others are short as they are"
)]
fn brief(packet: &zk_wire::quorum::Packet) -> String {
    use zk_wire::quorum::Packet;
    match packet {
        Packet::Proposal { zxid, .. } => format!("PROPOSAL {zxid}"),
        Packet::Inform { zxid, .. } => format!("INFORM {zxid}"),
        Packet::NewLeader { zxid, .. } => format!("NEWLEADER {zxid}"),
        Packet::CommitAndActivate { leader, .. } => format!("COMMITANDACTIVATE {leader}"),
        Packet::InformAndActivate { leader, .. } => format!("INFORMANDACTIVATE {leader}"),
        Packet::Request(request) => format!("REQUEST {}", request.op),
        other => format!("{other:?}"),
    }
}

pub(crate) const NO_SESSION: SessionId = SessionId::NONE;
