//! The simulated world in which tests run the real reconcile: Kubernetes and the servers, in virtual time.
//!
//! A world has one ensemble (`zab`), and a `Cluster` for each Kubernetes cluster (site) that the ensemble
//! spans. Most ensembles have one site. A fleet is several worlds behind one API server, each in its own namespace.
//!
//! - The API server: `api`, `requests`, `store`, `api_faults`, `admission`, `quota`.
//! - The controllers: `garbage`, `sets`, `scheduler`, `volumes`, `issuer`.
//! - The nodes: `kubelet`, `mounts`, and `settings` for the way in which a server reads its files.
//! - The operator's view of the servers: `members`. The source of a migration: `old_ensemble`.
//! - The applications: `clients` for their connections, `tenants` for their znodes.
//! - The backup agent, and the check of `BackupHealthy`: `backup`.
//! - The checks, which are independent of the operator's logic: `invariants`, `zab/invariants`, `conditions`, `journal`.
//! - Control over a reconcile in progress: `tap`, `mutants`.
//!
//! `Cluster` and `Zab` hold the state. Most other files add one component's behavior to them as an `impl` block, together
//! with the types that only this component needs.
//!
//! Left out: watches, the resources of nodes, DNS except for stale names, the CRD's validation rules, TLS handshakes and damaged disks.

pub(super) mod admission;
pub(super) mod api;
pub(super) mod api_faults;
pub(super) mod backup;
mod clients;
pub(super) mod cluster;
mod conditions;
mod garbage;
mod invariants;
pub(super) mod issuer;
pub(super) mod journal;
pub(super) mod kubelet;
pub(super) mod members;
mod mounts;
pub(super) mod mutants;
pub(super) mod old_ensemble;
pub(crate) mod peer_tls;
mod quota;
mod requests;
mod scheduler;
mod sets;
pub(super) mod settings;
pub(super) mod store;
pub(super) mod tap;
pub(super) mod tenants;
pub(super) mod volumes;
pub(super) mod zab;

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, Mutex, MutexGuard};

use k8s_openapi::jiff::Timestamp;

use self::cluster::Cluster;
use self::zab::Zab;
use crate::fixtures::seconds_ago;

/// Initial namespace of the ensemble. For simplicity, the operators run in it too.
pub(super) const NAMESPACE: &str = "default";

/// Initial name of the `ZkEnsemble` under test.
pub(super) const NAME: &str = "demo";

thread_local! {
    /// The virtual time, in seconds, of the simulated world that this thread used last. It is thread-local because the
    /// operator's clock is a plain function.
    static AGE_S: Cell<i64> = const { Cell::new(0) };
}

/// Returns the virtual time.
pub(super) fn clock() -> Timestamp {
    seconds_ago(-AGE_S.get())
}

fn now_s() -> i64 {
    clock().as_second()
}

#[derive(Clone)]
struct State {
    clusters: Vec<Cluster>,
    zab: Zab,
    age_s: i64,
}

/// A shared handle to the simulated world. Each handle refers to one of the world's Kubernetes clusters (sites).
#[derive(Clone)]
pub(crate) struct World {
    state: Arc<Mutex<State>>,
    site: usize,
}

impl World {
    /// Creates a world with one cluster.
    pub(crate) fn new(cluster: Cluster) -> Self {
        Self::of_sites(vec![cluster])
    }

    pub(crate) fn of_sites(mut clusters: Vec<Cluster>) -> Self {
        for (site, cluster) in clusters.iter_mut().enumerate() {
            cluster.site = site;
        }
        let state = State {
            clusters,
            zab: Zab::new(),
            age_s: 0,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            site: 0,
        }
    }

    /// Returns a handle to the cluster of another site.
    pub(crate) fn site(&self, site: usize) -> Self {
        Self {
            site,
            ..self.clone()
        }
    }

    /// Returns an independent copy of the world.
    pub(crate) fn fork(&self) -> Self {
        Self {
            state: Arc::new(Mutex::new(self.state().clone())),
            site: self.site,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let state = self
            .state
            .try_lock()
            .expect("the test holds no other guard");
        AGE_S.set(state.age_s);
        state
    }

    pub(crate) fn cluster(&self) -> ClusterGuard<'_> {
        ClusterGuard(self.state(), self.site)
    }

    pub(crate) fn zab(&self) -> ZabGuard<'_> {
        ZabGuard(self.state())
    }

    /// Calls `action` with mutable access to both the Kubernetes cluster and the simulated servers.
    pub(crate) fn with<T>(&self, action: impl FnOnce(&mut Cluster, &mut Zab) -> T) -> T {
        let state = &mut *self.state();
        action(&mut state.clusters[self.site], &mut state.zab)
    }

    /// Advances the virtual clock without running any controller, kubelet or server.
    pub(crate) fn wait(&self, seconds: i64) {
        let mut state = self.state();
        state.age_s += seconds;
        AGE_S.set(state.age_s);
    }

    /// Advances the clock, and lets all controllers, kubelets and servers act once. No operator runs.
    pub(crate) fn pass(&self, seconds: i64) {
        self.wait(seconds);
        let State { clusters, zab, .. } = &mut *self.state();
        for cluster in &mut *clusters {
            cluster.tick(zab, 100);
        }
        // Step twice: the first step elects a leader, and the second lets every server follow it.
        zab.step(100);
        zab.step(100);
        zab.keep_writing();
        for cluster in clusters {
            cluster.report_pods(zab, 100);
        }
    }
}

/// A lock guard of the simulated world that dereferences to one Kubernetes cluster.
pub(crate) struct ClusterGuard<'a>(MutexGuard<'a, State>, usize);

impl Deref for ClusterGuard<'_> {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.0.clusters[self.1]
    }
}

impl DerefMut for ClusterGuard<'_> {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.0.clusters[self.1]
    }
}

/// A lock guard of the simulated world that dereferences to the simulated servers.
pub(crate) struct ZabGuard<'a>(MutexGuard<'a, State>);

impl Deref for ZabGuard<'_> {
    type Target = Zab;

    fn deref(&self) -> &Zab {
        &self.0.zab
    }
}

impl DerefMut for ZabGuard<'_> {
    fn deref_mut(&mut self) -> &mut Zab {
        &mut self.0.zab
    }
}
