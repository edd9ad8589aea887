//! One operator with several ensembles, each in a namespace of its own. `isolation` tests that the trouble of one delays no
//! other, and `turns` the order and the brake of an upgrade.

mod isolation;
mod turns;

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_crd::ZkTenant;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use super::process::context;
use super::two_operators::Operator;
use crate::ensemble::model::api::fleet_client;
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::members::FakeMembers;
use crate::ensemble::model::store::{merge, text};
use crate::ensemble::model::tenants::TENANTS;
use crate::ensemble::model::{NAME, NAMESPACE, World, clock};
use crate::ensemble::tenant::controller::pass;
use crate::ensemble::tenant::queue::Queue;
use crate::ensemble::validate::upgrade_rules::UpgradeRules;
use crate::ensemble::{Context, reconcile};
use crate::failpoints::{FailpointMembers, Failpoints};
use crate::fixtures::defaults;
use crate::leadership::Leadership;

const OLD: &str = "registry.example/quorate:1";
const NEW: &str = "registry.example/quorate:2";
const BROKEN: &str = "registry.example/quorate:broken";

/// Virtual seconds of a round.
const ROUND_S: i64 = 4;

/// Rounds within which a fleet must reach a state.
const ROUNDS_MAX: u32 = 300;

struct Fleet {
    /// The ensembles `team-0/demo`, `team-1/demo` and so on.
    worlds: Vec<World>,
    operator: Operator,
    tenants: Queue,
    /// The most unanswered calls in one pass over tenants.
    most_dropped_calls: u64,
    rounds: u32,
    runtime: Runtime,
}

fn start_operator(
    runtime: &Runtime,
    worlds: &[World],
    image: &str,
    rules: UpgradeRules,
) -> Operator {
    let (name, failpoints) = ("operator", Failpoints::default());
    let _entered = runtime.enter();
    // The Lease needs no renewal, because its clock stands still. Each world checks the holder in its own copy.
    let leases = worlds.iter().map(|world| {
        world.cluster().expire_lease();
        let client = fleet_client(std::slice::from_ref(world), name, &failpoints);
        let leadership = Leadership::with_clock(
            client,
            NAMESPACE,
            "quorate-operator",
            name.to_owned(),
            || Duration::ZERO,
        );
        runtime.block_on(leadership.acquire());
        Arc::new(leadership)
    });
    let lease = Vec::from_iter(leases).swap_remove(0);
    let members = FakeMembers {
        worlds: worlds.to_vec(),
        caller: name.to_owned(),
    };
    let mut operator = Context {
        client: fleet_client(worlds, name, &failpoints),
        members: FailpointMembers::new(members, failpoints.clone()),
        ..context(&worlds[0], name, &failpoints, lease, defaults().key)
    };
    (operator.defaults.server_image, operator.defaults.upgrade) = (image.to_owned(), rules);
    operator
}

impl Fleet {
    /// Creates ensembles with these numbers of voters, which run `OLD`.
    fn new(voters: &[i32]) -> Self {
        Self::with_mirror(voters, None)
    }

    /// Like `new`, with a webhook that rewrites the images of the resource `mirrored`.
    fn with_mirror(voters: &[i32], mirrored: Option<&'static str>) -> Self {
        let world = |(subnet, voters): (u8, &i32)| {
            let mut cluster = Cluster::in_namespace(&format!("team-{subnet}"), subnet, *voters);
            cluster.broken_images = [BROKEN.to_owned(), format!("mirror/{BROKEN}")].into();
            cluster.mirrored = mirrored;
            let world = World::new(cluster);
            world.with(|cluster, zab| zab.tenants.note_consent(cluster));
            world
        };
        let worlds = Vec::from_iter((0..).zip(voters).map(world));
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let mut fleet = Self {
            operator: start_operator(&runtime, &worlds, OLD, UpgradeRules::default()),
            worlds,
            tenants: Queue::default(),
            most_dropped_calls: 0,
            rounds: 0,
            runtime,
        };
        fleet.wait(10);
        assert!((0..voters.len()).all(|index| fleet.is_done(index, OLD)));
        fleet
    }

    /// Replaces the operator by one with this default image.
    fn install(&mut self, image: &str, rules: &UpgradeRules) {
        self.operator = start_operator(&self.runtime, &self.worlds, image, rules.clone());
        self.tenants = Queue::default();
    }

    /// Reconciles the ensembles of each group concurrently, then the due tenants, and lets the time pass.
    fn round_in(&mut self, groups: &[Vec<usize>]) {
        for group in groups {
            let namespaces = Vec::from_iter(group.iter().map(|index| format!("team-{index}")));
            let reconciles =
                (namespaces.iter()).map(|namespace| reconcile(&self.operator, namespace, NAME));
            for result in self.runtime.block_on(join_all(reconciles)) {
                result.unwrap();
            }
        }
        let objects = (self.worlds.iter()).flat_map(|world| world.cluster().store.list(TENANTS));
        let parse = |object: &Value| serde_json::from_value::<ZkTenant>(object.clone()).unwrap();
        (self.tenants).update(
            Vec::from_iter(objects.map(|object| Arc::new(parse(&object)))),
            clock(),
        );
        while let Some(due) = self.tenants.begin_pass(clock()) {
            let before = self.dropped_calls();
            let (due, intervals) = self.runtime.block_on(pass(&self.operator, due));
            self.tenants.end_pass(&due, intervals, clock());
            self.most_dropped_calls = self.most_dropped_calls.max(self.dropped_calls() - before);
        }
        for world in &self.worlds {
            world.pass(ROUND_S);
            let violation = world.zab().journal.violation.clone();
            assert_eq!(violation, None, "{}", world.zab().journal.text());
        }
        self.rounds += 1;
    }

    fn dropped_calls(&self) -> u64 {
        (self.worlds.iter())
            .filter_map(|world| world.cluster().dropped_calls)
            .sum()
    }

    /// Runs rounds in which the last ensemble is reconciled first.
    fn wait(&mut self, rounds: u32) {
        let groups = Vec::from_iter((0..self.worlds.len()).rev().map(|index| vec![index]));
        (0..rounds).for_each(|_| self.round_in(&groups));
    }

    /// Runs rounds until `holds`, and returns their number.
    #[track_caller]
    fn until(&mut self, holds: impl Fn(&Self) -> bool) -> u32 {
        let began = self.rounds;
        while !holds(self) {
            assert!(self.rounds - began < ROUNDS_MAX, "{}", self.describe());
            self.wait(1);
        }
        self.rounds - began
    }

    fn edit(&self, index: usize, patch: &Value) {
        (self.worlds[index].cluster().store)
            .change("zkensembles", NAME, |object| merge(object, patch));
    }

    fn status(&self, index: usize, path: &str) -> String {
        text(&self.worlds[index].cluster().ensemble()["status"], path).to_owned()
    }

    fn state(&self, index: usize) -> String {
        self.status(index, "/upgrade/state")
    }

    /// Counts the ensemble's pods that have `image`.
    fn count(&self, index: usize, image: &str) -> usize {
        let cluster = self.worlds[index].cluster();
        let has_image =
            |pod: &&Value| text(&pod["spec"]["containers"][0], "/image").ends_with(image);
        cluster.store.all("pods").filter(has_image).count()
    }

    fn runs(&self, index: usize, image: &str) -> bool {
        let pods = self.worlds[index].cluster().store.all("pods").count();
        pods > 0 && self.count(index, image) == pods
    }

    fn is_done(&self, index: usize, image: &str) -> bool {
        self.runs(index, image)
            && self.state(index) == "Done"
            && self.worlds[index].cluster().is_ready()
    }

    fn describe(&self) -> String {
        let line = |world: &World| {
            let cluster = world.cluster();
            let images = Vec::from_iter(cluster.pods.values().map(|pod| &pod.image));
            let upgrade = &cluster.ensemble()["status"]["upgrade"];
            let progress = &cluster.condition("Progressing")["message"];
            format!(
                "{}: {}",
                cluster.namespace,
                json!([images, upgrade, progress])
            )
        };
        Vec::from_iter(self.worlds.iter().map(line)).join("\n")
    }
}
