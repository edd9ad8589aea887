//! A test harness with a simulated user and operator for each site. A test runs the operators call by call, so that other
//! events interleave: a reconcile may act on a stale observation, and may be killed between any two calls.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use kube::Api;
use quorate_crd::{PeerTlsMode, ZkEnsembleSpec};
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use super::process::context;
use super::two_operators::Operator;
use crate::ensemble::model::api::client;
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::mutants::Mutant;
use crate::ensemble::model::store::text;
use crate::ensemble::model::tap::{Pause, Planned, Tap};
use crate::ensemble::model::{NAMESPACE, World};
use crate::ensemble::{lag_poll, reconcile, tenant};
use crate::error::{ApiResultExt, ReconcileError};
use crate::failpoints::Failpoints;
use crate::fixtures::defaults;
use crate::leadership::Leadership;
use crate::seeded_rng::SeededRng;

/// Runs a pass with one tenant, in its current version.
pub(super) async fn reconcile_tenant(
    operator: &Operator,
    namespace: &str,
    name: &str,
) -> Result<(), ReconcileError> {
    let api = Api::namespaced(operator.client.clone(), namespace);
    let found = api.get_opt(name).await.api_context("get the ZkTenant")?;
    let results = tenant::reconcile(operator, &Vec::from_iter(found.map(Arc::new))).await;
    results.into_iter().try_for_each(|result| result.map(drop))
}

/// A reconcile in progress.
struct Reconcile {
    tap: Tap,
    future: LocalBoxFuture<'static, Result<(), ReconcileError>>,
}

/// One site: the user's manifest, and the operator.
pub(crate) struct Site {
    pub(crate) world: World,
    /// The spec that the user wants. Changes are applied before the operator's next call.
    pub(crate) manifest: ZkEnsembleSpec,
    /// The tag of the desired image.
    pub(crate) template: u32,
    /// Whether the site has no operator.
    pub(crate) is_lost: bool,
    applied: Option<ZkEnsembleSpec>,
    operator: Option<Arc<Operator>>,
    processes: u32,
    reconcile: Option<Reconcile>,
    /// The unfinished reconcile of an operator that has lost the Lease.
    deposed: Option<Reconcile>,
}

impl Site {
    fn new(world: World) -> Self {
        let manifest = serde_json::from_value(world.cluster().ensemble()["spec"].clone()).unwrap();
        Self {
            world,
            manifest,
            template: 0,
            is_lost: false,
            applied: None,
            operator: None,
            processes: 0,
            reconcile: None,
            deposed: None,
        }
    }

    pub(crate) fn image(&self) -> String {
        format!("quorate:{}", self.template)
    }

    /// Makes the servers of the desired image exit at once.
    pub(crate) fn break_image(&self) {
        self.world.cluster().broken_images.insert(self.image());
    }

    /// Changes the desired image to the next tag if the current image is broken.
    pub(crate) fn correct_image(&mut self) {
        let cluster = self.world.cluster();
        while cluster.broken_images.contains(&self.image())
            || cluster.mute_images.contains(&self.image())
        {
            self.template += 1;
        }
    }

    /// Creates or updates the `ZkEnsemble`, as `kubectl apply` does.
    pub(crate) fn apply(&mut self) {
        self.manifest.image = Some(self.image());
        let (mut cluster, spec) = (self.world.cluster(), json!(self.manifest));
        let name = cluster.name.clone();
        let object =
            json!({"apiVersion": "quorate.dev/v1alpha1", "kind": "ZkEnsemble", "spec": spec});
        if !cluster.create_admitted("zkensembles", &name, object) {
            cluster.edit_spec(|stored| *stored = spec);
        }
        self.applied = Some(self.manifest.clone());
    }

    pub(crate) fn apply_changes(&mut self) {
        self.manifest.image = Some(self.image());
        if self.applied.as_ref() != Some(&self.manifest) {
            self.apply();
        }
    }

    /// Annotates the `ZkEnsemble`, if it exists.
    pub(crate) fn annotate(&self, key: &str, value: String) {
        self.world.with(|cluster, zab| {
            if !cluster.ensemble().is_null() {
                zab.journal
                    .record(format!("the user annotates {key}={value}"));
                cluster
                    .store
                    .change("zkensembles", &cluster.name, |object| {
                        object["metadata"]["annotations"][key] = json!(value)
                    });
            }
        });
    }

    /// Sets `tls.peer.mode` in the manifest.
    pub(crate) fn set_peer_tls(&mut self, mode: Option<PeerTlsMode>) {
        self.manifest.tls.get_or_insert_default().peer.mode = mode;
    }

    /// Returns `status.peerTls`.
    pub(crate) fn peer_phase(&self) -> String {
        text(self.world.cluster().ensemble(), "/status/peerTls").to_owned()
    }

    /// Replaces the password in the site's Secret.
    pub(crate) fn set_password(&self, password: &str) {
        let data = json!({"password": STANDARD.encode(password)});
        let mut cluster = self.world.cluster();
        (cluster.store).change("secrets", "sites-quorate-files", |s| s["data"] = data);
    }

    /// Kills the site's operator. The next reconcile starts a new process.
    pub(crate) fn kill_operator(&mut self) {
        (self.operator, self.reconcile) = (None, None);
    }

    /// Takes the Lease away from the operator. Its reconcile in progress can still be resumed.
    pub(crate) fn depose_operator(&mut self) {
        (self.operator, self.deposed) = (None, self.reconcile.take());
        self.world.cluster().expire_lease();
    }

    pub(crate) fn is_reconciling(&self) -> bool {
        self.reconcile.is_some()
    }

    /// Starts an operator whose Lease needs no renewal, because its clock stands still.
    async fn start_operator(&mut self) -> Arc<Operator> {
        self.processes += 1;
        self.world.cluster().expire_lease();
        let (name, failpoints) = (
            format!("operator-{}", self.processes),
            Failpoints::default(),
        );
        let client = client(&self.world, &name, &failpoints);
        let leadership =
            Leadership::with_clock(client, NAMESPACE, "quorate-operator", name.clone(), || {
                Duration::ZERO
            });
        leadership.acquire().await;
        Arc::new(context(
            &self.world,
            &name,
            &failpoints,
            Arc::new(leadership),
            defaults().key,
        ))
    }

    async fn running_operator(&mut self) -> Arc<Operator> {
        if self.operator.is_none() {
            self.operator = Some(self.start_operator().await);
        }
        self.operator.clone().unwrap()
    }

    async fn begin_reconcile(&mut self, mutant: Option<Mutant>) -> Reconcile {
        self.world.cluster().backup.note_reconcile_start();
        let operator = self.running_operator().await;
        let (namespace, name) = self
            .world
            .with(|cluster, _| (cluster.namespace.clone(), cluster.name.clone()));
        let future = async move { reconcile(&operator, &namespace, &name).await.map(drop) };
        Reconcile {
            tap: Tap::new(mutant),
            future: future.boxed_local(),
        }
    }
}

/// The simulated world with all its sites. It dereferences to the `World` handle of the first site.
pub(crate) struct Harness {
    pub(crate) sites: Vec<Site>,
    /// The source of the test's own random choices.
    pub(crate) dice: SeededRng,
    pub(crate) mutant: Option<Mutant>,
    /// The paused reconciles of tenants.
    delayed: Vec<Reconcile>,
    runtime: Runtime,
}

impl Deref for Harness {
    type Target = World;

    fn deref(&self) -> &World {
        &self.sites[0].world
    }
}

impl Harness {
    pub(crate) fn new(seed: u64, clusters: Vec<Cluster>) -> Self {
        let (count, world) = (clusters.len(), World::of_sites(clusters));
        world.zab().dice = SeededRng::new(!seed);
        Self {
            sites: (0..count).map(|site| Site::new(world.site(site))).collect(),
            dice: SeededRng::new(seed),
            mutant: None,
            delayed: Vec::new(),
            runtime: Builder::new_current_thread().enable_time().build().unwrap(),
        }
    }

    /// Resumes or starts a site's reconcile, and runs it until `pause`. Returns its plan; `None` if it has not planned yet or
    /// has failed.
    pub(crate) fn advance(&mut self, index: usize, pause: Pause) -> Option<Arc<Planned>> {
        let site = Some(&mut self.sites[index]).filter(|site| !site.is_lost)?;
        site.apply_changes();
        let begun = site.reconcile.take();
        let mut run =
            begun.unwrap_or_else(|| self.runtime.block_on(site.begin_reconcile(self.mutant)));
        let result = self.runtime.block_on(run.tap.run(&mut run.future, pause));
        let planned = run.tap.planned();
        match result {
            None => site.reconcile = Some(run),
            Some(Ok(())) => site.world.with(|cluster, zab| {
                cluster.check_backup(zab);
                cluster.check_strangers(zab);
            }),
            Some(Err(error)) => {
                self.record(format!("the reconcile fails: {error}"));
                return None;
            }
        }
        planned
    }

    /// Lets the operator ask the first site's leader once whether a voter lags. Returns the number of reconciles that this
    /// triggers.
    pub(crate) fn poll_lag(&mut self) -> usize {
        let operator = self.runtime.block_on(self.sites[0].running_operator());
        self.runtime.block_on(lag_poll::poll(&operator, None)).len()
    }

    /// Resumes the reconcile of a site's former operator, which has lost the Lease, and runs it to completion.
    pub(crate) fn resume_deposed(&mut self, index: usize) {
        if let Some(mut run) = self.sites[index].deposed.take() {
            let result = self
                .runtime
                .block_on(run.tap.run(&mut run.future, Pause::Never));
            self.record(format!("the deposed operator ends: {result:?}"));
        }
    }

    /// Begins a reconcile of a tenant in the first site, and runs it until `pause`. Returns whether it has succeeded.
    pub(crate) fn advance_tenant(&mut self, namespace: &str, name: &str, pause: Pause) -> bool {
        let operator = self.runtime.block_on(self.sites[0].running_operator());
        let (namespace, name) = (namespace.to_owned(), name.to_owned());
        let future = async move { reconcile_tenant(&operator, &namespace, &name).await };
        self.run_tenant(
            Reconcile {
                tap: Tap::new(self.mutant),
                future: future.boxed_local(),
            },
            pause,
        )
    }

    /// Lets a random paused reconcile of a tenant finish. Returns false if there is none.
    pub(crate) fn resume_tenant(&mut self) -> bool {
        let indexes: Vec<usize> = (0..self.delayed.len()).collect();
        let run = self
            .dice
            .of(&indexes)
            .map(|index| self.delayed.remove(index));
        run.map(|run| self.run_tenant(run, Pause::Never)).is_some()
    }

    fn run_tenant(&mut self, mut run: Reconcile, pause: Pause) -> bool {
        match self.runtime.block_on(run.tap.run(&mut run.future, pause)) {
            None => self.delayed.push(run),
            Some(Ok(())) => return true,
            Some(Err(error)) => self.record(format!("the reconcile of a tenant fails: {error}")),
        }
        false
    }

    /// Chooses a random point at which to pause a reconcile. Most calls are reads before planning, so later points get extra
    /// weight.
    pub(crate) fn any_pause(&mut self) -> Pause {
        let calls = [
            "get-leases",
            "reconfigure-server",
            "write-registry",
            "apply-statefulsets",
        ];
        match self.dice.below(4) {
            0 => Pause::Planned,
            1 => Pause::Before(self.dice.of(&calls).unwrap()),
            _ => Pause::After(self.dice.below(30)),
        }
    }

    /// Lets the controllers and kubelets of a site do a part of their work.
    pub(crate) fn run_kubernetes(&self, index: usize) {
        self.sites[index].world.with(|cluster, zab| {
            cluster.tick(zab, 70);
            cluster.report_pods(zab, 70);
        });
    }

    pub(crate) fn record(&self, event: impl std::fmt::Display) {
        self.zab().journal.record(event);
    }

    /// Fails with the first violation of an invariant.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.zab().journal.violation.clone().map_or(Ok(()), Err)
    }

    /// Formats a failure report: the event log, the conditions of each site, and `failure` as the last line.
    pub(crate) fn explain(&self, failure: &str) -> String {
        let mut text = self.zab().journal.text();
        for site in &self.sites {
            for kind in ["Ready", "Progressing", "Degraded", "DisruptionSafe"] {
                let found = site.world.cluster().condition(kind).clone();
                text += &format!(
                    "\n{kind}={} {}: {}",
                    found["status"], found["reason"], found["message"]
                );
            }
        }
        format!("{text}\n{failure}")
    }

    /// Returns the CA if all running servers require TLS between them, and use and trust only that CA.
    pub(crate) fn sole_peer_ca(&self) -> Option<Vec<u8>> {
        let zab = self.zab();
        let running = zab.servers.iter().filter(|(id, _)| zab.runs(**id));
        let mut cas = running.map(|(_, server)| server.launch.tls.sole_ca());
        let first = cas.next()??;
        cas.all(|ca| ca == Some(first)).then(|| first.clone())
    }

    pub(crate) fn voters(&self) -> Vec<u8> {
        self.zab().config().voters.into_iter().collect()
    }
}
