//! The interpreter for scenario scripts: runs each command on a test cluster and formats the result as text.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use zk_core::{ConnId, HistoryState, Input};
use zk_wire::Sid;
use zk_wire::client::{ConnectResponse, ErrorCode, ReplyHeader, Request, WatcherEvent, event};
use zk_wire::jute::Reader;

use crate::cluster::{ClientEvent, Cluster, Disk, NO_SESSION};
use crate::helpers::{create, exists};

struct Client {
    server: i64,
    conn: ConnId,
    session: ConnectResponse,
    sent: i32,
    /// The xid and the operation name of each in-flight request.
    waiting: VecDeque<(i32, String)>,
}

pub(super) struct Player {
    cluster: Cluster,
    running: BTreeSet<i64>,
    /// The data directory that a restore makes from the last backup.
    backup: Option<Disk>,
    clients: BTreeMap<String, Client>,
    /// The distinct tree digests printed so far. The output names a tree by its position in this list.
    digests: Vec<u64>,
}

fn number(word: &str) -> i64 {
    let number = word.parse();
    number.unwrap_or_else(|_| panic!("{word:?} is not a number"))
}

impl Player {
    /// Creates the cluster from a scenario's first command, `voters N` or `voters N observers M`.
    pub(super) fn new(words: &[&str]) -> Self {
        let (voters, observers) = match words {
            ["voters", voters] => (number(voters), 0),
            ["voters", voters, "observers", observers] => (number(voters), number(observers)),
            _ => panic!("a scenario begins with `voters N`, not with {words:?}"),
        };
        let member = |sid| {
            let role = if sid > voters { ":observer" } else { "" };
            format!("server.{sid}=host{sid}:2888:3888{role}\n")
        };
        let members: String = (1..=voters + observers).map(member).collect();
        Self {
            cluster: Cluster::new(&members),
            running: BTreeSet::new(),
            backup: None,
            clients: BTreeMap::new(),
            digests: Vec::new(),
        }
    }

    /// Runs a command, and returns its output and the replies that clients receive meanwhile.
    /// Collapses repeated lines into a count.
    pub(super) fn answer(&mut self, words: &[&str]) -> Vec<String> {
        let lines = self.carry_out(words);
        let counted = lines.chunk_by(PartialEq::eq).map(|run| match run.len() {
            1 => run[0].clone(),
            times => format!("{} ({times} times)", run[0]),
        });
        counted.collect()
    }

    fn carry_out(&mut self, words: &[&str]) -> Vec<String> {
        let mut lines = Vec::new();
        match words {
            ["set", key, values @ ..] => self.set(key, values),
            ["copy", original, "as", copy] => self.cluster.copy(number(original), number(copy)),
            ["corrupt", server, from, to] => {
                self.cluster.may_differ = true;
                self.cluster
                    .change_log(number(server), from.as_bytes(), to.as_bytes());
            }
            ["disk", server] => {
                let disk = self.cluster.disk(number(server));
                let log: Vec<_> = disk.txns().iter().map(|txn| txn.header.zxid).collect();
                lines.push(format!("log {log:?}, set aside: {:?}", disk.set_aside));
            }
            ["delay", ms] => {
                let ms = number(ms).try_into().unwrap();
                self.cluster.delays_ms = (ms, ms);
            }
            ["deafen", leader] => self.cluster.deaf = leader.parse().ok(),
            ["wait", ms] => self.cluster.run(number(ms).try_into().unwrap()),
            ["transfer", from] => self.cluster.transfer(number(from), None),
            ["transfer", from, "to", to] => self.cluster.transfer(number(from), Some(number(to))),
            ["clear"] => self.cluster.trace.clear(),
            ["status"] => lines = self.status(),
            ["trace", words @ ..] => {
                lines = std::mem::take(&mut self.cluster.trace);
                lines.retain(|line| match words {
                    [] => !line.contains("Ping"),
                    _ => words.iter().any(|word| line.contains(word)),
                });
            }
            ["repeat", times, commands @ ..] => {
                for n in 1..=number(times) {
                    for command in commands.join(" ").replace("{n}", &n.to_string()).split(';') {
                        let words: Vec<&str> = command.split_whitespace().collect();
                        lines.extend(self.carry_out(&words));
                    }
                }
            }
            [name, "connect", server] => lines.push(self.connect(name, server, None)),
            [name, "connect", server, "as", old] => {
                lines.push(self.connect(name, server, Some(old)))
            }
            [name, request @ ..] if self.clients.contains_key(*name) => self.send(name, request),
            [action, servers @ ..] if !servers.is_empty() => {
                servers.iter().for_each(|sid| self.act(action, number(sid)));
            }
            _ => panic!("{words:?} is no command, and begins with no client"),
        }
        for (name, client) in &mut self.clients {
            for got in self.cluster.take(client.conn) {
                lines.push(format!("{name}: {}", client.describe(got)));
            }
        }
        lines
    }

    /// Changes a setting for the servers that start later, or for the clients that connect later.
    fn set(&mut self, key: &str, values: &[&str]) {
        let c = &mut self.cluster;
        let values: Vec<i64> = values.iter().copied().map(number).collect();
        match (key, &values[..]) {
            ("sync-limit", &[ticks]) => c.sync_limit = ticks.try_into().unwrap(),
            ("session-timeout", &[ms]) => c.session_timeout_ms = ms.try_into().unwrap(),
            ("roll-over-at", &[counter]) => c.roll_over_at = counter.try_into().unwrap(),
            ("txn-bytes", &[bytes]) => c.limits.txn_bytes = bytes.try_into().unwrap(),
            ("wait-if-isolated", []) => c.hold.waits_if_isolated = true,
            ("keeper", _) => c.keeper = values,
            _ => panic!("{key} {values:?} is no setting"),
        }
    }

    /// Applies a fault or an administrator's command to one server.
    fn act(&mut self, action: &str, sid: i64) {
        let c = &mut self.cluster;
        match action {
            "start" => c.start(sid),
            "kill" => c.kill(sid),
            "pause" => c.pause(sid),
            "resume" => c.resume(sid, |_| {}),
            "isolate" => c.cut_off(sid),
            "rejoin" => c.end_cut_off(sid),
            "block-port" => c.unreachable_port = Some(sid),
            "hang-disk" => c.hang_disk(sid),
            "heal-disk" => c.heal_disk(sid),
            "wipe" => c.wipe(sid),
            "backup" => self.backup = Some(c.disk(sid).restored(1_000_000)),
            "restore" => c.put_disk(sid, self.backup.clone().expect("a backup")),
            "bootstrap" => c.bootstrap(sid),
            "accept-loss" => c.deliver((Sid(sid), Input::AcceptLoss)),
            // The epoch in this version is 1 plus 0x10000, the number of epochs that a forced recovery skips.
            "force" => c.set_file(&format!(
                "server.{sid}=host{sid}:2888:3888\nversion=1000100000000"
            )),
            _ => panic!("{action:?} is no command and no client"),
        }
        match action {
            "start" | "resume" | "rejoin" => _ = self.running.insert(sid),
            "kill" | "pause" | "isolate" => _ = self.running.remove(&sid),
            _ => {}
        }
    }

    fn status(&mut self) -> Vec<String> {
        let line = |sid: &i64| {
            let status = self.cluster.status(*sid);
            if !self.digests.contains(&status.digest) {
                self.digests.push(status.digest);
            }
            let tree = self.digests.iter().position(|d| *d == status.digest);
            let tree = ('A'..).nth(tree.unwrap()).unwrap();
            let role = match status.leader.filter(|_| status.serving) {
                None => "does not serve".to_owned(),
                Some(leader) if leader == status.sid => "leads".to_owned(),
                Some(leader) => format!("follows {leader}"),
            };
            let mut line = format!(
                "{sid} {role}: epoch {}, logged {}, applied {}, tree {tree} of {} nodes",
                status.epoch.0, status.zxid_logged, status.zxid_applied, status.nodes
            );
            let is_incomplete = status.history != HistoryState::Whole;
            line.extend(is_incomplete.then(|| format!(", history {:?}", status.history)));
            line.extend(
                status
                    .forks
                    .iter()
                    .map(|fork| format!(", {:?} at {}", fork.kind, fork.at)),
            );
            line.extend(status.blocker.map(|blocker| format!(", {blocker:?}")));
            line
        };
        self.running.iter().map(line).collect()
    }

    fn connect(&mut self, name: &str, server: &str, old: Option<&str>) -> String {
        let old = old.map(|old| &self.clients[old].session);
        let server = number(server);
        let (conn, session) = self.cluster.connect(server, old);
        let which = match session.session {
            NO_SESSION => "no session",
            id if old.is_some_and(|old| old.session == id) => "the same session",
            _ => "a new session",
        };
        let line = format!("{name}: {which}, timeout {} ms", session.timeout_ms);
        let client = Client {
            server,
            conn,
            session,
            sent: 0,
            waiting: VecDeque::new(),
        };
        self.clients.insert(name.to_owned(), client);
        line
    }

    fn send(&mut self, name: &str, words: &[&str]) {
        let request = match *words {
            ["create", path] => create(path, 0),
            ["create", path, "ephemeral"] => create(path, 1),
            ["exists", path] => exists(path, false),
            ["exists", path, "watch"] => exists(path, true),
            ["setData", path, ref data @ ..] => Request::SetData {
                path: path.into(),
                data: data
                    .first()
                    .map(|data| Bytes::copy_from_slice(data.as_bytes())),
                version: -1,
            },
            ["sync", path] => Request::Sync {
                path: Some(path.into()),
            },
            ["ping"] => Request::Ping,
            ["closeSession"] => Request::CloseSession,
            _ => panic!("{words:?} is no request"),
        };
        let client = self.clients.get_mut(name).unwrap();
        client.sent += 1;
        let xid = if request == Request::Ping {
            -2
        } else {
            client.sent
        };
        client.waiting.push_back((xid, words[0].to_owned()));
        self.cluster.send(client.server, client.conn, xid, request);
    }
}

impl Client {
    fn describe(&mut self, got: ClientEvent) -> String {
        let mut reader = match got {
            ClientEvent::Frame(frame) => Reader::unlimited(frame),
            ClientEvent::Closed(why) => return format!("closed: {why}"),
        };
        let header = ReplyHeader::decode(&mut reader).unwrap();
        if header.xid == event::EVENT_XID {
            let event = WatcherEvent::decode(&mut reader).unwrap();
            return format!("event {:?} {}", event.kind, event.path);
        }
        let (xid, operation) = self.waiting.pop_front().unwrap();
        assert_eq!(header.xid.0, xid, "the reply to {operation} is due");
        match header.err {
            0 => format!("{operation} ok"),
            error => format!(
                "{operation} {}",
                ErrorCode::from_wire(error).unwrap().name()
            ),
        }
    }
}
