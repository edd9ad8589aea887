//! Generates client requests. All clients share a few nodes, so that their operations conflict.
//!
//! The invariants rely on three properties: written values are unique (client id and xid), a multi touches each path at
//! most once, and no node is created under an ephemeral node. The requests of `keeper.rs` need only the first.

pub(crate) mod keeper;
pub(crate) mod profile;
mod values;

use std::collections::VecDeque;

use bytes::Bytes;
use zk_wire::client::request::{CreateOp, ReconfigRequest};
use zk_wire::client::{MultiOp, Request};
use zk_wire::{Acl, Id};

use crate::dice::Dice;
use crate::queue::Us;
use profile::Profile;
use values::{create_request, random_bit, random_create_op, version};

/// Number of persistent nodes (`/w/k0`, `/w/k1`, ...) that clients keep creating, updating and deleting.
const REGISTERS: u64 = 6;

/// The data size of the filler nodes that enlarge the tree in runs with lasting degradations, such as slow links or disks.
const FILLER_BYTES: usize = 8_000;

/// Maximum number of watched paths per client.
const WATCHES_MAX: usize = 12;

/// The kind of requests that a client currently sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// An endless random mix of reads and writes.
    Random,
    /// Only syncs and reads.
    ReadsOnly,
    /// Only pings, during a temporary fault. The client still counts as having work left.
    Idle,
    /// Only pings. The client counts as having finished its work.
    Quiet,
    /// A fixed list of requests, followed by only pings.
    Script,
    /// A fixed list of setup requests, followed by a steady load that the `Profile` defines.
    Steady(Profile),
}

/// The request generator of one client.
#[derive(Debug)]
pub(crate) struct Workload {
    mode: Mode,
    script: VecDeque<Request>,
    /// The request that creates the client's lock, an ephemeral node. It is sent again in each new session.
    lock: Option<Request>,
    /// Creates of the permanent parent nodes, which are sent before any random request.
    roots: VecDeque<Request>,
    /// If set, the client sends only reconfigurations, involving this number of servers.
    reconfigs: Option<u8>,
    /// Whether the workload also uses ACLs, container nodes and persistent watches.
    wide: bool,
    /// Number of upcoming requests that must be a sync or read.
    pub forced_reads: u32,
    /// Percentage of requests that are forced to be a sync or read, on top of those in the normal mix.
    pub extra_read_percent: u64,
    /// Until this time, the workload includes large requests.
    pub heavy_until: Us,
}

impl Workload {
    pub(crate) fn random(wide: bool) -> Self {
        Self {
            wide,
            forced_reads: 0,
            extra_read_percent: 0,
            heavy_until: 0,
            mode: Mode::Random,
            script: VecDeque::new(),
            lock: None,
            roots: ["/w", "/w/q", "/w/m0", "/w/m1"]
                .into_iter()
                .map(|path| create(path, 0, "", CreateOp::Create))
                .collect(),
            reconfigs: None,
        }
    }

    /// Creates a workload that sends only random reconfigurations of the servers `1..=servers`.
    pub(crate) fn reconfigs(servers: u8) -> Self {
        Self {
            roots: VecDeque::new(),
            reconfigs: Some(servers),
            ..Self::random(false)
        }
    }

    pub(crate) fn script(requests: impl IntoIterator<Item = Request>) -> Self {
        Self {
            mode: Mode::Script,
            lock: None,
            script: requests.into_iter().collect(),
            roots: VecDeque::new(),
            reconfigs: None,
            wide: false,
            forced_reads: 0,
            extra_read_percent: 0,
            heavy_until: 0,
        }
    }

    /// Creates a scripted workload that creates the ephemeral node `/w/lockN` if `lock` is `Some(N)`, and adds about
    /// `filler_bytes` of data to the tree.
    pub(crate) fn setup(lock: Option<u8>, filler_bytes: u64) -> Self {
        let lock = lock.map(|n| create(&format!("/w/lock{n}"), 1, "", CreateOp::Create));
        let filler = |n| {
            create(
                &format!("/w/f{n}"),
                0,
                &" ".repeat(FILLER_BYTES),
                CreateOp::Create,
            )
        };
        let fillers = (0..filler_bytes / FILLER_BYTES as u64).map(filler);
        Self {
            lock: lock.clone(),
            ..Self::script(
                [create_persistent("/w")]
                    .into_iter()
                    .chain(lock)
                    .chain(fillers),
            )
        }
    }

    pub(crate) fn mode(&self) -> Mode {
        self.mode
    }

    pub(crate) fn set_mode(&mut self, mode: Mode) {
        self.mode = mode;
    }

    pub(crate) fn is_done(&self) -> bool {
        match self.mode {
            Mode::Random | Mode::ReadsOnly | Mode::Idle | Mode::Steady(_) => false,
            Mode::Quiet => true,
            Mode::Script => self.script.is_empty(),
        }
    }

    /// Prepares for a new session: a random workload first sends a create of `/w` again, while a script continues where
    /// it was.
    pub(crate) fn new_session(&mut self) {
        if self.script.is_empty() {
            self.script.extend(self.lock.clone());
        }
        if self.mode == Mode::Random && self.roots.is_empty() && self.reconfigs.is_none() {
            self.roots.push_back(create("/w", 0, "", CreateOp::Create));
        }
    }

    /// Returns the next request, or `None` if the client has nothing to send now.
    pub(crate) fn next(
        &mut self,
        dice: &mut Dice,
        client: u8,
        xid: i32,
        watched: usize,
        now: Us,
    ) -> Option<Request> {
        match self.mode {
            Mode::Quiet | Mode::Idle => None,
            Mode::Random if self.forced_reads > 0 && self.is_random_mix() => {
                self.forced_reads -= 1;
                Some(sync_or_read(dice))
            }
            Mode::Random if self.is_random_mix() && dice.percent(self.extra_read_percent) => {
                Some(sync_or_read(dice))
            }
            Mode::ReadsOnly => Some(sync_or_read(dice)),
            Mode::Script => self.script.pop_front(),
            Mode::Steady(ref mut profile) => self
                .script
                .pop_front()
                .or_else(|| profile.next(dice, client, xid)),
            Mode::Random if self.reconfigs.is_some() => {
                let servers = self.reconfigs.unwrap_or_default();
                dice.percent(12).then(|| reconfig(dice, servers))
            }
            Mode::Random => Some(match self.roots.pop_front() {
                Some(request) => request,
                None if now < self.heavy_until && dice.percent(20) => {
                    heavy(dice, client, xid, watched < WATCHES_MAX)
                }
                None if self.wide && dice.percent(25) => {
                    wide(dice, client, xid, watched < WATCHES_MAX)
                }
                None => random(dice, client, xid, watched < WATCHES_MAX),
            }),
        }
    }

    /// Whether the client is running the normal random mix, and is not reconfiguring or still creating the parent
    /// nodes.
    pub(crate) fn is_random_mix(&self) -> bool {
        self.mode == Mode::Random && self.reconfigs.is_none() && self.roots.is_empty()
    }

    /// Returns a random request without watches for a read-only server, which must reject it if it is a write.
    pub(crate) fn next_for_read_only(
        &self,
        dice: &mut Dice,
        client: u8,
        xid: i32,
    ) -> Option<Request> {
        (self.mode == Mode::Random && self.reconfigs.is_none())
            .then(|| random(dice, client, xid, false))
    }
}

pub(crate) fn create_persistent(path: &str) -> Request {
    create(path, 0, "", CreateOp::Create)
}

fn create(path: &str, flags: i32, data: &str, op: CreateOp) -> Request {
    let create = create_request(path, flags, data);
    Request::Create { create, op }
}

fn sync_or_read(dice: &mut Dice) -> Request {
    if dice.percent(50) {
        let path = Some("/w".into());
        return Request::Sync { path };
    }
    Request::GetData {
        path: format!("/w/k{}", dice.between(0, REGISTERS - 1)),
        watch: false,
    }
}

fn random(dice: &mut Dice, client: u8, xid: i32, may_watch: bool) -> Request {
    let path = format!("/w/k{}", dice.between(0, REGISTERS - 1));
    let value = format!("{client}-{xid}");
    let watch = may_watch && dice.percent(30);
    match dice.between(0, 99) {
        0..=9 => create(&path, 0, &value, random_create_op(dice)),
        10..=29 => Request::SetData {
            path,
            data: Some(Bytes::from(value.into_bytes())),
            version: version(dice),
        },
        30..=34 => Request::Delete {
            path,
            version: version(dice),
        },
        35..=44 => create(
            "/w/q/s-",
            2 + random_bit(dice),
            &value,
            random_create_op(dice),
        ),
        45..=49 => {
            // Delete a sequential node. The range roughly matches the sequence numbers that a run reaches.
            let path = format!("/w/q/s-{:010}", dice.between(0, 120));
            Request::Delete { path, version: -1 }
        }
        50..=56 => create(&format!("/w/e{}", client % 3), 1, &value, CreateOp::Create2),
        57..=59 => Request::Delete {
            path: format!("/w/e{}", client % 3),
            version: -1,
        },
        60..=67 => multi(dice, &value),
        68..=75 => Request::GetData { path, watch },
        76..=80 => Request::Exists { path, watch },
        81..=84 => Request::Exists {
            path: format!("/w/e{}", dice.between(0, 2)),
            watch,
        },
        85..=88 => Request::GetChildren {
            path: "/w".into(),
            watch,
        },
        89..=91 => Request::GetChildren2 {
            path: "/w/q".into(),
            watch,
        },
        92..=98 => Request::Sync {
            path: Some("/w".into()),
        },
        _ => Request::CloseSession,
    }
}

/// Returns an expensive request that the server's scheduler defers: a large write, a multi of many ephemeral nodes with
/// long names, or a listing of those nodes.
fn heavy(dice: &mut Dice, client: u8, xid: i32, may_watch: bool) -> Request {
    match dice.between(0, 9) {
        0..=1 => Request::SetData {
            path: format!("/w/k{}", dice.between(0, REGISTERS - 1)),
            data: Some(format!("{client}-{xid}{}", " ".repeat(65_000)).into()),
            version: -1,
        },
        2..=4 => {
            let node = |n| MultiOp::Create {
                create: create_request(
                    &format!("/w/q/{client}-{xid}-{n}{}", "x".repeat(9_000)),
                    1,
                    "",
                ),
                op: CreateOp::Create,
            };
            Request::Multi((0..dice.between(5, 15)).map(node).collect())
        }
        _ => Request::GetChildren2 {
            path: "/w/q".into(),
            watch: may_watch && dice.percent(50),
        },
    }
}

/// Returns a random request that uses ACLs, container nodes or persistent watches.
fn wide(dice: &mut Dice, client: u8, xid: i32, may_watch: bool) -> Request {
    let path = format!("/w/k{}", dice.between(0, REGISTERS - 1));
    let container = format!("/w/c{}", random_bit(dice));
    match dice.between(0, 99) {
        0..=19 => {
            let mut acl = vec![Acl::world(31)];
            if dice.percent(50) {
                let id = Id::new("ip", "10.9.8.7");
                acl.push(Acl { perms: 1, id });
            }
            Request::SetAcl {
                path,
                acl: Some(acl),
                version: version(dice),
            }
        }
        20..=34 => Request::GetAcl { path },
        35..=49 => create(&container, 4, "", CreateOp::Container),
        50..=64 => create(
            &format!("{container}/x"),
            0,
            &format!("{client}-{xid}"),
            random_create_op(dice),
        ),
        65..=74 => Request::Delete {
            path: format!("{container}/x"),
            version: -1,
        },
        75..=84 => Request::GetChildren2 {
            path: container,
            watch: may_watch && dice.percent(30),
        },
        // Use each path with only one `addWatch` mode, since the checker does not model both on one path.
        85..=89 if may_watch => Request::AddWatch { path, mode: 0 },
        90..=94 if may_watch => Request::AddWatch {
            path: "/w".into(),
            mode: 1,
        },
        _ => Request::Exists {
            path: container,
            watch: may_watch && dice.percent(30),
        },
    }
}

/// Returns a random `server.N=` config line. Its ports vary, because some address changes end a server's role and
/// others do not.
fn server_line(dice: &mut Dice, sid: u64) -> String {
    let role = if dice.percent(70) {
        "participant"
    } else {
        "observer"
    };
    let quorum = if dice.percent(90) { 2888 } else { 2889 };
    let client = 2181 + dice.between(0, 1);
    format!("server.{sid}=s{sid}:{quorum}:3888:{role};0.0.0.0:{client}")
}

/// Returns a random reconfiguration request. Many of these are invalid and will be rejected.
fn reconfig(dice: &mut Dice, servers: u8) -> Request {
    let servers = u64::from(servers);
    let mut change = ReconfigRequest {
        from_config: if dice.percent(95) { -1 } else { 0 },
        ..ReconfigRequest::default()
    };
    let kind = dice.between(0, 9);
    if kind == 0 {
        let mut lines = Vec::new();
        for sid in 1..=servers {
            if dice.percent(70) {
                lines.push(server_line(dice, sid));
            }
        }
        change.new_members = Some(lines.join(","));
        return Request::Reconfig(change);
    }
    if kind <= 5 {
        let sid = dice.between(1, servers);
        change.joining = Some(server_line(dice, sid));
    }
    if kind >= 5 {
        change.leaving = Some(dice.between(1, servers).to_string());
    }
    Request::Reconfig(change)
}

fn multi(dice: &mut Dice, value: &str) -> Request {
    let data = Some(Bytes::copy_from_slice(value.as_bytes()));
    let set = |path: &str, version| MultiOp::SetData {
        path: path.to_owned(),
        data: data.clone(),
        version,
    };
    let mut ops = vec![set("/w/m0", -1), set("/w/m1", -1)];
    let path = format!("/w/k{}", dice.between(0, REGISTERS - 1));
    match dice.between(0, 3) {
        0 => ops.push(MultiOp::Check {
            path,
            version: version(dice),
        }),
        1 => ops.push(MultiOp::Delete {
            path,
            version: version(dice),
        }),
        2 => {
            if let Request::Create { create, op } = create(&path, 0, value, CreateOp::Create) {
                ops.push(MultiOp::Create { create, op });
            }
        }
        _ => {}
    }
    Request::Multi(ops)
}
