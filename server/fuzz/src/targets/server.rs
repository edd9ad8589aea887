//! Fuzzes a whole standalone `zk-core` server through one client connection, to check that requests that decode
//! successfully cannot break the request processing.

use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use zk_core::{
    AuthSettings, ConnId, Credentials, Dialect, HistoryLimits, Input, KeeperSettings, Mono,
    NONCE_LEN, NodeSettings, Now, Output, Outputs, Peer, PeerConfig, PeerEvent, RecoveryBuilder,
    Secret, SessionModes,
};
use zk_wire::client::{ConnectRequest, Request};
use zk_wire::{Epoch, Sid, Xid};

use super::client::{greeting, requests};
use super::{FIELD_LEN_MAX, joined, keeper, pieces};
use crate::Target;

/// Fuzzes a server with the frames of one connection, starting with the connect request.
pub(crate) const SERVER: Target = Target {
    name: "server",
    run: server,
    seeds,
};

/// Fuzzes a server with the frames of a connection that has selected ClickHouse Keeper's dialect by reading the feature flags.
pub(crate) const KEEPER_SERVER: Target = Target {
    name: "keeper-server",
    run: keeper_server,
    seeds: keeper_seeds,
};

const CONN: ConnId = ConnId(1);

struct StandaloneServer {
    peer: Peer,
    now_ms: u64,
}

impl StandaloneServer {
    fn new(keeper: Option<KeeperSettings>) -> Self {
        let now = Now {
            mono: Mono::from_ms(0),
            wall_ms: 1,
        };
        let schemes = ["ip", "digest", "sasl", "x509"].map(str::to_owned);
        let bob = ("bob".to_owned(), Secret("secret".to_owned()));
        let auth = AuthSettings {
            schemes: BTreeSet::from(schemes),
            credentials: Credentials {
                sasl_users: Some(BTreeMap::from([bob])),
                ..Credentials::default()
            },
            ..AuthSettings::default()
        };
        let config = PeerConfig {
            auth,
            node_settings: NodeSettings {
                extended_types: true,
                enforce_quota: true,
                ..NodeSettings::default()
            },
            audit: keeper.is_some(),
            keeper,
            ..plain_config()
        };
        let recovery = RecoveryBuilder::new().finish(Epoch::default(), Epoch::default());
        let mut alone = Self {
            peer: Peer::new(config, recovery, now),
            now_ms: 0,
        };
        let mut out = Outputs::new();
        alone.peer.start(now, &mut out);
        alone.settle(out);
        alone
    }

    /// Passes an input to the server and completes its disk operations. Returns false if the server has closed the connection.
    fn give(&mut self, input: Input) -> bool {
        self.now_ms += 1;
        let mut out = Outputs::new();
        self.peer.handle(self.now(), input, &mut out);
        while self.peer.has_work() {
            self.peer.handle(self.now(), Input::Tick, &mut out);
        }
        self.settle(out)
    }

    fn now(&self) -> Now {
        Now {
            mono: Mono::from_ms(self.now_ms),
            wall_ms: 1 + i64::try_from(self.now_ms).unwrap_or(i64::MAX),
        }
    }

    fn settle(&mut self, mut out: Outputs) -> bool {
        let mut open = true;
        while !out.is_empty() {
            let mut last = None;
            for output in std::mem::take(&mut out) {
                if let Output::Disk { seq, .. } = output {
                    last = Some(seq);
                } else if let Output::CloseClient { .. } = output {
                    open = false;
                } else if let Output::Event(event @ PeerEvent::DigestMismatch { .. }) = output {
                    panic!("the tree differs from the prepared one: {event:?}");
                } else if let Output::Read(read) = output {
                    let now = self.now();
                    self.peer.handle(now, Input::ReadDone(read.run()), &mut out);
                }
            }
            if let Some(through) = last {
                let now = self.now();
                self.peer.handle(now, Input::DiskDone { through }, &mut out);
            }
        }
        open
    }
}

fn server(data: &[u8]) {
    let mut frames = pieces(data).into_iter();
    if let Some(Ok(request)) = frames.next().map(ConnectRequest::decode) {
        serve(None, request, frames);
    }
}

fn keeper_server(data: &[u8]) {
    let settings = KeeperSettings {
        request_bytes_max: FIELD_LEN_MAX as u64,
        zone: Some("east".to_owned()),
    };
    let first = keeper::read_flags().encode_with_header(Xid(1));
    let frames = std::iter::once(first).chain(pieces(data));
    serve(Some(settings), greeting(), frames);
}

fn serve(
    keeper: Option<KeeperSettings>,
    request: ConnectRequest,
    frames: impl Iterator<Item = Bytes>,
) {
    let mut dialect = Dialect::new(keeper.is_some(), &request);
    let mut alone = StandaloneServer::new(keeper);
    if !alone.give(connect(request)) {
        return;
    }
    for frame in frames {
        let Ok(frame) = dialect.decode(frame, FIELD_LEN_MAX) else {
            return;
        };
        if !alone.give(Input::ClientFrame { conn: CONN, frame }) {
            return;
        }
    }
}

/// Returns seeds that create a small tree and then send one Keeper request each, and a seed with all Keeper and ZooKeeper
/// requests.
fn keeper_seeds() -> Vec<Vec<u8>> {
    let encode = |request: &Request| request.encode_with_header(Xid(2));
    let tree = encode(&keeper::create_tree());
    let frames: Vec<Bytes> = keeper::requests().iter().map(encode).collect();
    let each = frames.iter().map(|f| joined(&[tree.clone(), f.clone()]));
    let all = [
        vec![tree.clone()],
        frames.clone(),
        requests().iter().map(encode).collect(),
    ];
    each.chain([joined(&all.concat())]).collect()
}

fn seeds() -> Vec<Vec<u8>> {
    let frames = requests();
    let frames = frames.iter().map(|r| r.encode_with_header(Xid(1)));
    let mut all: Vec<Bytes> = vec![greeting().encode()];
    let each = frames
        .clone()
        .map(|frame| joined(&[greeting().encode(), frame]));
    let each: Vec<_> = each.collect();
    all.extend(frames);
    [vec![joined(&all)], each].concat()
}

fn plain_config() -> PeerConfig {
    PeerConfig {
        sid: Sid(1),
        joining: None,
        ensemble_id: None,
        admits_unlisted: false,
        site_round_ms: None,
        membership: None,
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
        roll_over_at: zk_core::config::ROLL_OVER_AT,
        observer_masters: false,
        transfer: true,
        early_commit: true,
        like_apache: false,
        session_secret: None,
        hold: zk_core::HoldSettings::default(),
        // Use a small limit on watches, so that fuzz inputs reach it.
        limits: zk_core::config::ClientLimits {
            watches_bytes: 2000,
            ..zk_core::config::ClientLimits::default()
        },
        reconfig: zk_core::config::ReconfigSettings::default(),
        audit: false,
        keeper: None,
    }
}

fn connect(request: ConnectRequest) -> Input {
    Input::ClientConnect {
        conn: CONN,
        ip: "127.0.0.1".to_owned(),
        identities: Vec::new(),
        nonce: [7; NONCE_LEN],
        request,
    }
}
