//! Fixtures for simulations with several sites, and the actions that a user can take in them.

use std::sync::Arc;

use quorate_crd::fixtures::site_spec;
use quorate_crd::{ExternalRole, ExternalServers, FOUND_ANNOTATION, SiteRole, ZkEnsemble};
use serde_json::json;

use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::settings::membership;
use crate::ensemble::model::store::text;
use crate::ensemble::model::tap::{Pause, Planned};
use crate::ensemble::model::zab::{Kind, Launch};
use crate::ensemble::plan::Plan;
use crate::ensemble::simulation::harness::{Harness, Site};
use crate::ensemble::validate::{ValidatedEnsemble, validate};
use crate::fixtures::defaults;

/// The ids of the Apache servers.
pub(super) const APACHE_IDS: [u8; 3] = [101, 102, 103];

/// An Apache server that takes part in reconfigurations.
pub(super) const DYNAMIC: Kind = Kind::Apache {
    is_dynamic: true,
    shows_config: true,
};

/// A pseudo site index for the Apache servers, so that a test can partition them like a site.
pub(super) const MACHINES: usize = 9;

/// The failpoint name of the call that acquires the lease that the sites share.
pub(super) const ACQUIRE: &str = "write-registry";

/// The failpoint name of a step's first call, which confirms that the operator still holds its leader election Lease.
pub(super) const STEP: &str = "get-leases";

/// Maximum number of fault-free rounds within which all sites must converge.
const ROUNDS_MAX: u32 = 200;

impl Site {
    pub(super) fn spec(&mut self) -> &mut quorate_crd::Site {
        self.manifest.site.as_mut().unwrap()
    }

    pub(super) fn allow_founding(&self) {
        let uid = text(self.world.cluster().ensemble(), "/metadata/uid").to_owned();
        self.annotate(FOUND_ANNOTATION, uid);
    }

    pub(super) fn set_external(&mut self, role: ExternalRole) {
        let ids = APACHE_IDS.map(i32::from).into();
        self.spec().external_servers = Some(ExternalServers { ids, role });
    }

    pub(super) fn ensemble(&self) -> ValidatedEnsemble {
        let object: ZkEnsemble =
            serde_json::from_value(self.world.cluster().ensemble().clone()).unwrap();
        validate(&object, &defaults()).unwrap().unwrap()
    }

    /// Returns the ids of the servers that have a pod.
    pub(super) fn pods(&self) -> Vec<u8> {
        self.world
            .cluster()
            .pods
            .values()
            .map(|pod| pod.server_id)
            .collect()
    }

    /// Counts the pods with the desired image.
    pub(super) fn updated_pods(&self) -> usize {
        self.world
            .cluster()
            .pods
            .values()
            .filter(|pod| pod.image == self.image())
            .count()
    }

    pub(super) fn degraded_reason(&self) -> String {
        text(self.world.cluster().condition("Degraded"), "/reason").to_owned()
    }

    pub(super) fn fail_node(&self, id: u8) {
        self.world.with(|cluster, zab| cluster.fail_node(zab, id));
    }
}

impl Harness {
    /// Creates the sites `a`, `b`, .. with the first server ids 1, 9, .., and the given roles and replica counts. None of them
    /// is allowed to bootstrap an ensemble yet.
    pub(super) fn of_sites(seed: u64, sites: &[(SiteRole, i32)]) -> Self {
        let names = [("a", 1), ("b", 9), ("c", 17), ("d", 25)];
        let clusters = sites
            .iter()
            .zip(names)
            .map(|((role, replicas), (name, first_id))| {
                let mut site = site_spec(first_id);
                (site.name, site.role) = (name.to_owned(), *role);
                site.seeds = vec!["seed.example".to_owned()];
                site.host = Some(format!("{name}-{{id}}.example"));
                let mut cluster = Cluster::new(*replicas);
                cluster.edit_spec(|spec| spec["site"] = json!(site));
                cluster
            });
        Self::new(seed, clusters.collect())
    }

    /// Returns converged sites. The first site has bootstrapped the ensemble, and has the leader.
    pub(super) fn founded(sites: &[(SiteRole, i32)]) -> Self {
        let mut world = Self::of_sites(1, sites);
        world.sites[0].allow_founding();
        world.settle();
        world
    }

    /// Returns one new site beside three running Apache servers.
    pub(super) fn beside_apache(role: SiteRole, kind: Kind) -> Self {
        let world = Self::of_sites(1, &[(role, 3)]);
        for id in APACHE_IDS {
            world.restart_apache(id, kind);
        }
        world
    }

    /// Starts an Apache server, or restarts it with other settings.
    pub(super) fn restart_apache(&self, id: u8, kind: Kind) {
        let line = |id| format!("server.{id}=zk-{id}.example:2888:3888:participant;0.0.0.0:2181");
        let list = membership(APACHE_IDS.map(line).into());
        self.zab().server(id).kind = kind;
        self.zab().start(
            id,
            Launch {
                site: MACHINES,
                list,
                compares_configs: true,
                ..Launch::default()
            },
        );
    }

    /// Returns the plan that a new operator of the site would make now, with its inputs. The plan is not executed.
    pub(super) fn inspect(&mut self, index: usize) -> Arc<Planned> {
        self.sites[index].kill_operator();
        let planned = self.advance(index, Pause::Planned).unwrap();
        self.sites[index].kill_operator();
        planned
    }

    pub(super) fn look(&mut self, index: usize) -> Plan {
        self.inspect(index).plan.clone()
    }

    /// Runs a reconcile, and pauses it before `call`.
    #[track_caller]
    pub(super) fn run_until(&mut self, index: usize, call: &'static str) {
        self.advance(index, Pause::Before(call));
        self.site(index).with(|cluster, zab| cluster.tick(zab, 0));
        assert!(self.sites[index].is_reconciling(), "{}", self.explain(call));
    }

    /// Finishes the reconcile in progress, or runs a whole one, and lets the site's StatefulSet controller see the
    /// result. Returns the plan, if there was one.
    pub(super) fn reconcile(&mut self, index: usize) -> Option<Plan> {
        let planned = self.reconcile_and_probe(index);
        self.sites[index]
            .world
            .with(|cluster, zab| cluster.tick(zab, 0));
        Some(planned?.plan.clone())
    }

    /// Advances the simulation by `passes` steps of three seconds, and then lets each operator reconcile. Returns their plans.
    pub(super) fn round(&mut self, passes: u32) -> Vec<Option<Plan>> {
        (0..passes).for_each(|_| self.pass(3));
        let active: Vec<usize> = (0..self.sites.len())
            .filter(|index| !self.sites[*index].is_lost)
            .collect();
        active
            .into_iter()
            .map(|index| self.reconcile(index))
            .collect()
    }

    #[track_caller]
    pub(super) fn rounds(&mut self, count: u32) {
        for _ in 0..count {
            self.round(1);
        }
        assert_eq!(self.check(), Ok(()), "{}", self.explain(""));
    }

    /// Runs rounds until all sites have converged and their plans no longer change. `user` acts before each round.
    pub(super) fn converge(&mut self, mut user: impl FnMut(&mut Self)) -> Result<(), String> {
        let is_idle = |plan: &Plan| {
            let is_stable = plan
                .conditions
                .iter()
                .all(|c| !c.message.contains(" for 10 s"));
            plan.is_converged() && is_stable && plan.site.as_ref().unwrap().upkeep.is_none()
        };
        let mut plans = Vec::new();
        for _ in 0..ROUNDS_MAX {
            user(self);
            let before = std::mem::replace(&mut plans, self.round(5));
            self.check()?;
            if plans == before && plans.iter().all(|plan| plan.as_ref().is_some_and(is_idle)) {
                return Ok(());
            }
        }
        Err("the sites do not converge".to_owned())
    }

    #[track_caller]
    pub(super) fn settle(&mut self) {
        if let Err(why) = self.converge(|_| {}) {
            panic!("{}", self.explain(&why));
        }
    }

    /// Deletes a site's `ZkEnsemble` with its pods, and creates it again with `role` on the retained volumes.
    pub(super) fn recreate(&mut self, index: usize, role: SiteRole) {
        self.record(format!("site {index} is created again as {role:?}"));
        let site = &mut self.sites[index];
        site.kill_operator();
        site.world.with(|cluster, zab| {
            cluster.delete_as_user("zkensembles", &cluster.name.clone(), "Background");
            for pod in cluster.store.list("pods") {
                cluster.lose_pod(zab, pod.name());
            }
            (0..2).for_each(|_| cluster.collect_garbage(zab, 100));
        });
        site.spec().role = role;
        site.apply();
    }

    /// Deletes a site with its volumes, and creates it again as a standby.
    pub(super) fn rebuild(&mut self, index: usize) {
        self.record(format!("site {index} is rebuilt"));
        self.sites[index].spec().role = SiteRole::Standby;
        self.lose(index);
        self.sites[index].is_lost = false;
    }

    /// Destroys a site with its volumes and its operator. Only a new `ZkEnsemble` and its Secret remain.
    pub(super) fn lose(&mut self, index: usize) {
        let site = &mut self.sites[index];
        let ids = site.ensemble().own_ids();
        site.world.with(|cluster, zab| {
            cluster.clear(zab);
            cluster.provide_secrets();
            ids.for_each(|id| zab.erase(id));
        });
        site.kill_operator();
        site.apply();
        site.is_lost = true;
    }
}
