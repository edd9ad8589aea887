//! Tests ClickHouse Keeper's extensions. Requests and replies are written as text (`notation.rs`), which
//! `client.rs` exchanges with the test cluster.

mod announcing;
mod client;
mod dialects;
mod limits;
mod log;
mod notation;
mod ordering;
mod reads;
mod sessions;
mod watches;
mod writes;

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::client::{OpCode, Request, Response};
use zk_wire::{Id, Stat};

use crate::cluster::Cluster;
use crate::helpers::{THREE, answer};
use client::Client;

const FOLLOWER: i64 = 1;
const LEADER: i64 = 3;

/// The tree of [`Fixture`]. `/a-1` and `/a0` sort directly before and after the descendants of `/a`.
const TREE: &str = "multi:
    create /a data=old; setData /a data=A;
    create /a/b data=B; create /a/b/c data=C; create /a/d; create /a/e data=E flags=1;
    create /a-1; create /a-1/x; create /a0; create /a0/x;
    create /leaf; setData /leaf data=L;
    create /no-read acl=cdwa; create /no-read/x;
    create /mixed; create /mixed/hidden acl=cdwa; create /mixed/hidden/x; create /mixed/open;
    create /read-only acl=r; create /read-only/x;
    create /guarded; create /guarded/no-delete acl=crwa; create /guarded/no-delete/x;
    create /guarded/other acl=r;
    create /z";

/// Starts all members of `config` with the extensions enabled, after `configure` has adjusted the settings.
fn ensemble(config: &str, configure: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut c = Cluster::new(config);
    let sids: Vec<i64> = (1..).take(config.lines().count()).collect();
    c.keeper.clone_from(&sids);
    c.session_timeout_ms = 20_000;
    configure(&mut c);
    for sid in sids {
        c.start(sid);
    }
    c.run(3000);
    c
}

/// Three servers that hold [`TREE`].
struct Fixture {
    c: Cluster,
    /// The client under test, which has not authenticated.
    client: Client,
    /// A superuser on the second follower, in Apache's dialect. Its session owns the ephemeral node `/a/e`.
    admin: Client,
}

impl Fixture {
    /// Connects the client under test to the server `sid`.
    fn new(sid: i64, configure: impl FnOnce(&mut Cluster)) -> Self {
        let mut c = ensemble(THREE, configure);
        assert_eq!(c.leader(), Some(LEADER));
        c.proven = vec![Id::new("super", "")];
        let mut admin = Client::connect(&mut c, 2);
        c.proven.clear();
        let created = admin.ask(&mut c, TREE);
        assert!(created.ends_with("/z)"), "{created}");
        let client = Client::clickhouse(&mut c, sid);
        Self { c, client, admin }
    }

    /// Runs `test` with a client of a follower, and with a client of the leader.
    fn each(configure: impl Fn(&mut Cluster), test: impl Fn(&mut Self)) {
        for sid in [FOLLOWER, LEADER] {
            println!("the client is on server {sid}");
            let mut f = Self::new(sid, &configure);
            test(&mut f);
            let digests = [1, 2, 3].map(|sid| f.c.status(sid).digest);
            assert_eq!(digests, [digests[0]; 3]);
        }
    }

    fn ask(&mut self, request: &str) -> String {
        self.client.ask(&mut self.c, request)
    }

    #[track_caller]
    fn expect(&mut self, transcript: &str) {
        self.client.expect(&mut self.c, transcript);
    }

    #[track_caller]
    fn expect_admin(&mut self, transcript: &str) {
        self.admin.expect(&mut self.c, transcript);
    }

    /// Reads the `Stat` of every node, with Apache's operations only.
    fn tree(&mut self) -> BTreeMap<String, Stat> {
        let (mut tree, mut paths) = (BTreeMap::new(), vec!["/".to_owned()]);
        while let Some(path) = paths.pop() {
            let request = Request::GetChildren2 {
                path: path.clone(),
                watch: false,
            };
            self.c.send(2, self.admin.conn, i32::MAX, request);
            let reply = answer(&mut self.c, self.admin.conn, OpCode::GetChildren2);
            let Response::ChildrenStat(names, stat) = reply else {
                panic!("{reply:?}")
            };
            let parent = path.trim_end_matches('/');
            paths.extend(names.iter().map(|name| format!("{parent}/{name}")));
            tree.insert(path, stat);
        }
        tree
    }

    /// Returns the reply to a request, and its effect on the tree in the form of [`difference`].
    fn effect_of(&mut self, request: &str) -> (String, String) {
        let before = self.tree();
        let reply = self.ask(request);
        (reply, difference(&before, &self.tree()))
    }
}

/// Leaves the settings of the test cluster at their defaults.
fn defaults(_: &mut Cluster) {}

/// Lists the created (`+/a`), deleted (`-/a`) and changed (`/a(cversion+1)`) nodes in path order.
fn difference(before: &BTreeMap<String, Stat>, after: &BTreeMap<String, Stat>) -> String {
    let paths: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let describe = |path: &String| match (before.get(path), after.get(path)) {
        (None, _) => Some(format!("+{path}")),
        (_, None) => Some(format!("-{path}")),
        (Some(old), Some(new)) if old == new => None,
        (Some(old), Some(new)) if old.czxid != new.czxid => Some(format!("-+{path}")),
        (Some(old), Some(new)) => {
            assert_eq!(old.cversion == new.cversion, old.pzxid == new.pzxid);
            let counters = [
                ("version", new.version - old.version),
                ("cversion", new.cversion - old.cversion),
            ];
            let changed = counters.iter().filter(|(_, by)| *by != 0);
            let changed: Vec<_> = changed.map(|(name, by)| format!("{name}{by:+}")).collect();
            Some(format!("{path}({})", changed.join(" ")))
        }
    };
    let all: Vec<_> = paths.into_iter().filter_map(describe).collect();
    all.join(" ")
}
