//! Seeded random walks with one ensemble. Operators act on stale views, die at any call, or continue after they were
//! replaced. Machines fail (`faults`), the spec changes (`edits`), and an administrator is careless (`mistakes`,
//! `restores`). Each walk uses a random subset of these actions, so that rare combinations become frequent in some walks.
//! The walks of `tenants` and `tenant_lives` add `ZkTenant` objects, and those of `advice` follow the messages of `Degraded`.
//! Those of `strangers` add a neighbouring ensemble, and a server with a copied id.
//!
//! The model checks safety all the time: see `model/invariants.rs` and `model/zab/invariants.rs`. In addition:
//!
//! - Conditions that promise a safe restart are tried in a copy of the world (`probes`).
//! - Once the faults end, the ensemble converges, with no help but the documented remedies (`repairs`).

mod advice;
mod backups;
mod edits;
mod faults;
mod lag;
mod mistakes;
mod repairs;
mod restores;
mod strangers;
mod tenant_lives;
mod tenants;
mod tests;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use self::restores::Backup;
use super::harness::{Harness, Site};
use crate::ensemble::model::cluster::{Cluster, USERS_SECRET};
use crate::ensemble::model::mutants::Mutant;
use crate::ensemble::model::store::merge;

use crate::ensemble::model::zab::Server;
use crate::fixtures::from_backup;

/// Number of events before the faults end.
const EVENTS: u32 = 80;

type Action = fn(&mut Walk);

/// The set of actions from which a random walk chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Theme {
    /// Infrastructure failures and spec changes.
    Faults,
    /// Failures and spec changes, plus an administrator's mistakes.
    Mistakes,
    /// Failures, spec changes and mistakes, before, during and after a migration.
    Migration,
}

struct Walk {
    world: Harness,
    /// The servers at the time of the last volume snapshot.
    snapshots: BTreeMap<u8, Server>,
    backup: Option<Backup>,
    /// The `namespace/name` of the ensemble from which this one was copied.
    original: Option<String>,
    /// The `Degraded` reasons that are acceptable end states, because the walk has destroyed what the operator needs to
    /// recover.
    dead_ends: Vec<&'static str>,
}

impl Walk {
    fn new(seed: u64, cluster: Cluster, mutant: Option<Mutant>) -> Self {
        let mut world = Harness::new(seed, vec![cluster]);
        world.mutant = mutant;
        Self {
            world,
            snapshots: BTreeMap::new(),
            backup: None,
            original: None,
            dead_ends: Vec::new(),
        }
    }

    fn site(&mut self) -> &mut Site {
        &mut self.world.sites[0]
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.world.dice.percent(percent)
    }

    /// Picks a random element; `None` if there is none.
    fn pick<T>(&mut self, all: impl IntoIterator<Item = T>) -> Option<T> {
        let all: Vec<T> = all.into_iter().collect();
        let index = self.world.dice.below(all.len().try_into().unwrap());
        all.into_iter().nth(index.try_into().unwrap())
    }

    /// Changes the manifest by a JSON merge patch, and applies it.
    fn edit(&mut self, patch: &Value) {
        self.world.record(format!("the user applies {patch}"));
        let mut spec = json!(self.site().manifest);
        merge(&mut spec, patch);
        self.site().manifest = serde_json::from_value(spec).unwrap();
        self.site().apply();
    }

    /// Whether the ensemble comes from a migration that is not finished.
    fn is_migrating(&self) -> bool {
        self.has_migration() && self.world.zab().config().version.0 == 0
    }

    fn has_migration(&self) -> bool {
        let bootstrap = self.world.sites[0].manifest.bootstrap.as_ref();
        bootstrap.is_some_and(|bootstrap| bootstrap.from_ensemble.is_some())
    }

    /// Advances twelve seconds without faults, runs a reconcile to completion, and verifies the conditions that it wrote.
    fn round(&mut self) {
        (0..3).for_each(|_| self.world.pass(4));
        self.world.reconcile_and_probe(0);
    }

    fn rounds(&mut self, count: u64) {
        (0..count).for_each(|_| self.round());
    }

    /// Chooses the initial spec. Most walks start from a running ensemble.
    fn begin(&mut self, theme: Theme) {
        let mut options = vec![(50, json!({"voters": {"replaceUnavailableAfter": "60s"}}))];
        if theme == Theme::Migration {
            options.push((100, json!({"migration": {"stage": self.pick(["Follow", "Switch", "Finish", "Finish"])}})));
        } else {
            options.push((
                100,
                json!({"voters": {"replicas": self.pick([1, 3, 3, 3, 5])}}),
            ));
            options.push((20, json!({"bootstrap": {"fromBackup": from_backup()}})));
        }
        if theme != Theme::Faults {
            options.push((50, json!({"auth": {"usersSecretName": USERS_SECRET}})));
            options.push((10, json!({"tls": {"client": {"mode": "Allow"}}})));
            edits::change_retention(self);
        }
        for (percent, patch) in options {
            if self.chance(percent) {
                self.edit(&patch);
            }
        }
        let rounds = if theme == Theme::Migration {
            [0, 4, 7, 14, 14]
        } else {
            [0, 2, 5, 5, 5]
        };
        let rounds = self.pick(rounds).unwrap();
        self.rounds(rounds);
        if self.chance(50) {
            self.back_up();
        }
    }

    fn choose_actions(&mut self, theme: Theme) -> Vec<Action> {
        let groups: &[(&[Action], u32)] = match theme {
            Theme::Faults => &[(faults::ALL, 5), (edits::ALL, 3)],
            Theme::Mistakes => &[
                (faults::ALL, 2),
                (edits::ALL, 1),
                (mistakes::ALL, 4),
                (restores::ALL, 1),
            ],
            Theme::Migration => &[
                (faults::ALL, 1),
                (edits::ALL, 1),
                (mistakes::ALL, 3),
                (restores::ALL, 1),
                (mistakes::OF_MIGRATION, 3),
            ],
        };
        let draws = groups
            .iter()
            .flat_map(|(group, count)| (0..*count).map(move |_| *group));
        draws
            .filter_map(|group| self.world.dice.of(group))
            .collect()
    }

    fn event(&mut self, actions: &[Action]) {
        let seconds = self.pick(0..6).unwrap();
        self.world.wait(seconds);
        match self.world.dice.below(100) {
            0..25 => {
                let pause = self.world.any_pause();
                self.world.cluster().silent_percent = 8;
                self.world.advance(0, pause);
                self.world.cluster().silent_percent = 0;
            }
            25..45 => self.world.run_kubernetes(0),
            45..60 => self.world.zab().step(60),
            60..70 => {
                self.world.zab().write();
            }
            70..73 => self.world.resume_deposed(0),
            73..83 => self.rounds(2),
            _ => self.world.dice.of(actions).unwrap()(self),
        }
    }

    fn run(&mut self, theme: Theme) -> Result<(), String> {
        self.begin(theme);
        let actions = self.choose_actions(theme);
        self.world.zab().reach_percent = 85;
        for _ in 0..EVENTS {
            self.event(&actions);
            self.world.check()?;
        }
        self.settle()?;
        // Scale once more, to expose latent damage from the faults, such as stale volumes of former voters.
        edits::scale_voters(self);
        for change in [edits::scale_observers, edits::grow_volumes] {
            if self.chance(20) {
                change(self);
            }
        }
        self.settle()
    }
}

/// Runs one random walk. An error is the event log, with the failure as the last line.
fn walk(theme: Theme, seed: u64, mutant: Option<Mutant>) -> Result<(), String> {
    let cluster = match theme {
        Theme::Faults | Theme::Mistakes => Cluster::new(3),
        Theme::Migration => Cluster::new(3).with_old_ensemble(),
    };
    let mut walk = Walk::new(seed, cluster, mutant);
    walk.run(theme)
        .map_err(|failure| walk.world.explain(&failure))
}
