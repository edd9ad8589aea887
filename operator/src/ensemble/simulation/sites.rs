//! Tests several operators, each in its own fake cluster, whose sites form one ensemble. All of them crash at the same
//! failpoint, for each failpoint of a switchover and of concurrent rollouts.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, resume_unwind};

use futures::FutureExt;
use quorate_crd::FOUND_ANNOTATION;
use quorate_crd::fixtures::site_spec;
use serde_json::{Value, json};

use super::process::{context, leadership};
use super::scenario::{FailpointCounts, precedes_read};
use super::seeds::sample;
use super::two_operators::Operator;
use crate::ensemble::model::api::client;
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::store::text;
use crate::ensemble::model::{NAME, NAMESPACE, World};
use crate::ensemble::reconcile;
use crate::failpoints::{Action, FailpointRule, Failpoints, Killed, Site};
use crate::key;

/// Maximum number of rounds within which the sites must converge.
const ROUNDS_MAX: u32 = 300;

/// Number of rounds, 3 s apart, after which the successor of a crashed operator gets the Lease.
const ROUNDS_TO_TAKE_OVER: u32 = 6;

/// A site's cluster with its operator.
struct SiteCluster {
    world: World,
    operator: Option<Operator>,
    /// The failpoints that successive operator processes share, so that hit counts continue across crashes.
    failpoints: Failpoints,
    /// The number of rounds until the next operator process starts.
    rounds_down: u32,
}

/// All sites, and the servers that they share.
struct Sites {
    clusters: Vec<SiteCluster>,
    world: World,
}

impl SiteCluster {
    fn new(world: World, rules: &[FailpointRule]) -> Self {
        Self {
            world,
            operator: None,
            failpoints: Failpoints::new(rules.to_vec()),
            rounds_down: 0,
        }
    }

    fn edit(&self, change: impl FnOnce(&mut Value)) {
        self.world
            .cluster()
            .store
            .change("zkensembles", NAME, change);
    }

    /// Starts an operator process unless one runs, and lets it reconcile once.
    async fn reconcile(&mut self) {
        let (world, failpoints, name) = (&self.world, &self.failpoints, "operator");
        if self.operator.is_none() {
            world.cluster().expire_lease();
            let client = client(world, name, failpoints);
            let key = key::ensure(&client, NAMESPACE, "quorate-operator-key")
                .await
                .unwrap();
            self.operator = Some(context(
                world,
                name,
                failpoints,
                leadership(world, name, failpoints),
                key,
            ));
        }
        let operator = self.operator.as_ref().unwrap();
        operator.leadership.acquire().await;
        if let Err(error) = reconcile(operator, NAMESPACE, NAME).await {
            world.zab().journal.record(error.to_string());
        }
    }

    async fn work(&mut self) {
        if self.rounds_down > 0 {
            self.rounds_down -= 1;
            return;
        }
        match AssertUnwindSafe(Box::pin(self.reconcile()))
            .catch_unwind()
            .await
        {
            Ok(()) => {}
            Err(panic) if panic.is::<Killed>() => {
                (self.operator, self.rounds_down) = (None, ROUNDS_TO_TAKE_OVER)
            }
            Err(panic) => resume_unwind(panic),
        }
    }

    /// Whether the site has converged: its status is current and `Ready`, and no site holds the shared lease.
    fn is_converged(&self) -> bool {
        let cluster = self.world.cluster();
        cluster.is_ready()
            && cluster.ensemble()["status"]["site"]["leaseHolder"].is_null()
            && self.operator.is_some()
    }
}

impl Sites {
    fn new(world: World, count: usize, rules: &[FailpointRule]) -> Self {
        let clusters = (0..count)
            .map(|site| SiteCluster::new(world.site(site), rules))
            .collect();
        Self { clusters, world }
    }

    /// Creates converged sites from their roles and replica counts. The first site bootstraps the ensemble.
    async fn founded(sites: &[(&str, i32)]) -> Self {
        let create = |((role, replicas), first_id): (&(&str, i32), i32)| {
            let mut cluster = Cluster::new(*replicas);
            cluster.edit_spec(|spec| {
                let site = &mut spec["site"];
                *site = json!(site_spec(first_id));
                site["name"] = json!(format!("s{first_id}"));
                site["host"] = json!("zk-{id}.example");
                site["role"] = json!(role);
            });
            cluster
        };
        let world = World::of_sites(sites.iter().zip([1, 9, 17]).map(create).collect());
        let mut sites = Self::new(world, sites.len(), &[]);
        sites.round().await;
        sites.clusters[0].edit(|object| {
            let uid = text(object, "/metadata/uid").to_owned();
            object["metadata"]["annotations"] = json!({ FOUND_ANNOTATION: uid });
        });
        sites.converge().await.unwrap();
        sites
    }

    /// Copies the state of all clusters and servers, for new operator processes with the given failpoints.
    fn copy(&self, rules: &[FailpointRule]) -> Self {
        Self::new(self.world.fork(), self.clusters.len(), rules)
    }

    async fn round(&mut self) {
        for site in &mut self.clusters {
            site.work().await;
        }
        self.world.pass(3);
    }

    /// Runs rounds until all sites have stayed converged for three rounds in a row.
    async fn converge(&mut self) -> Result<(), String> {
        let mut streak = 0;
        for _ in 0..ROUNDS_MAX {
            self.round().await;
            streak = if self.clusters.iter().all(SiteCluster::is_converged) {
                streak + 1
            } else {
                0
            };
            if streak == 3 {
                break;
            }
        }
        let wrong = self.world.zab().journal.violation.clone();
        let mut story = self.world.zab().journal.text();
        for site in &self.clusters {
            story += &format!("\n{}\n", site.world.cluster().ensemble()["status"]);
        }
        let wrong = wrong.or((streak < 3).then(|| "the sites do not converge".to_owned()));
        wrong.map_or(Ok(()), |why| Err(format!("{story}{why}")))
    }

    /// Returns for each failpoint the highest number of times that one site's operators reached it.
    fn reached(&self) -> FailpointCounts {
        let mut reached = FailpointCounts::new();
        for (site, count) in self
            .clusters
            .iter()
            .flat_map(|site| site.failpoints.reached())
        {
            let most = reached.entry(site).or_default();
            *most = count.max(*most);
        }
        reached
    }

    fn pod_uids(&self) -> BTreeSet<(u8, String)> {
        self.clusters
            .iter()
            .flat_map(|site| site.world.cluster().pods.clone().into_values())
            .map(|pod| (pod.server_id, pod.uid))
            .collect()
    }
}

/// Moves the leadership and the votes from the first site to the second. No pod restarts.
async fn switch_over(sites: &mut Sites) -> Result<(), String> {
    let pods = sites.pod_uids();
    sites.clusters[1].edit(|object| {
        object["spec"]["site"]["role"] = json!("Voter");
        object["spec"]["site"]["preferLeader"] = json!(true);
    });
    sites.converge().await?;
    sites.clusters[0].edit(|object| object["spec"]["site"]["role"] = json!("Standby"));
    sites.converge().await?;
    assert_eq!(sites.world.zab().config().voters, [9, 10].into());
    assert_eq!(sites.pod_uids(), pods);
    Ok(())
}

/// Asks all sites for a rollout at once.
async fn roll_out(sites: &mut Sites) -> Result<(), String> {
    let pods = sites.pod_uids();
    for site in &sites.clusters {
        site.edit(|object| object["spec"]["config"] = json!({"tickTime": "3000"}));
    }
    sites.converge().await?;
    assert!(sites.pod_uids().is_disjoint(&pods));
    Ok(())
}

const PRIMARY_AND_STANDBY: [(&str, i32); 2] = [("Voter", 2), ("Standby", 2)];

/// Returns the failpoints that are reached by bootstrapping, joining, a switchover and the export of a Service.
pub(super) async fn calls_of_sites() -> BTreeSet<Site> {
    let mut sites = Sites::founded(&PRIMARY_AND_STANDBY).await;
    switch_over(&mut sites).await.unwrap();
    let export = |is_on: bool| {
        move |object: &mut Value| object["spec"]["site"]["serviceExport"] = json!(is_on)
    };
    sites.clusters[0].edit(export(true));
    sites.converge().await.unwrap();
    sites.world.with(Cluster::orphan_and_recreate);
    sites.converge().await.unwrap();
    let label = |export: &mut Value| export["metadata"]["labels"] = json!({});
    sites.clusters[0]
        .world
        .cluster()
        .store
        .change("serviceexports", "demo-peers", label);
    sites.round().await;
    sites.clusters[0].edit(export(false));
    sites.converge().await.unwrap();
    sites.reached().into_keys().collect()
}

/// Runs `scenario` once for each failpoint that it reaches. Each site's operator crashes at that failpoint's first two hits,
/// and again halfway through its hits.
async fn crash_everywhere(start: &Sites, scenario: impl AsyncFn(&mut Sites) -> Result<(), String>) {
    let mut undisturbed = start.copy(&[]);
    scenario(&mut undisturbed).await.unwrap();
    let reached = undisturbed.reached().into_iter();
    for (site, hits) in sample(reached.filter(|(site, _)| !precedes_read(*site))) {
        let action = Action::Unwind;
        let rules = [1, 2, hits / 2 + 2].map(|nth| FailpointRule {
            site,
            nth,
            action: action.clone(),
        });
        if let Err(why) = scenario(&mut start.copy(&rules)).await {
            panic!("{why} after a crash at {site}");
        }
    }
}

#[tokio::test]
async fn primary_to_standby_switchover_completes_after_an_operator_crash_at_any_failpoint() {
    crash_everywhere(&Sites::founded(&PRIMARY_AND_STANDBY).await, switch_over).await;
}

#[tokio::test]
async fn concurrent_rollouts_complete_after_a_crash_at_any_failpoint() {
    crash_everywhere(&Sites::founded(&[("Voter", 1); 3]).await, roll_out).await;
}

#[tokio::test]
async fn primary_to_standby_switchover_completes_despite_failed_requests_to_the_servers() {
    let start = Sites::founded(&PRIMARY_AND_STANDBY).await;
    let calls = [
        "survey-sites",
        "write-registry",
        "reconfigure-server",
        "transfer-leadership",
    ];
    for site in sample(Site::all().filter(|site| calls.contains(&site.call))) {
        let rules = [1, 2, 4].map(|nth| FailpointRule {
            site,
            nth,
            action: Action::Error,
        });
        if let Err(why) = switch_over(&mut start.copy(&rules)).await {
            panic!("{why} after errors at {site}");
        }
    }
}

#[tokio::test]
async fn failed_query_of_other_clusters_is_retried_through_the_next_server() {
    let rule = "before:survey-sites:1:error".parse().unwrap();
    let mut sites = Sites::founded(&PRIMARY_AND_STANDBY).await.copy(&[rule]);
    sites.round().await;
    for (site, other) in sites.clusters.iter().zip([1, 0]) {
        let status = site.world.cluster().ensemble()["status"]["site"].clone();
        assert_eq!(status["sites"][other]["servers"][0]["state"], "InSync");
    }
}
