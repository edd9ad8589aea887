//! Stretches an ensemble over three sites with one voter and one operator each, with a delay and TLS between them. All
//! sites restart at once, and then each is cut off in turn. No session or write may be lost.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use quorate_testkit::cluster::delay::EgressDelay;
use quorate_testkit::cluster::firewall::FirewallRule;
use quorate_testkit::cluster::{self, Layout, dns};
use quorate_testkit::pki::Authority;
use quorate_testkit::progress::Progress;
use serde_json::json;

use super::diagnostics::explain;
use super::restart_monitor::RestartMonitor;
use super::site::{ENSEMBLE, Site, ids_of};
use super::workload::Workload;
use super::{on_host, without_shared_operator};
use crate::checks::CheckContext;
use crate::checks::plugin::plugin;
use crate::checks::stages::eventually;
use crate::checks::validation::set;
use crate::zke::Zke;
use crate::{PreparedCluster, connect, ownership, prepare};

/// The name and the server id of each site. The first site bootstraps the ensemble, and the last site has `preferLeader`.
const SITES: [(&str, u8); 3] = [("north", 1), ("middle", 9), ("south", 17)];

/// The delay between two sites, in each direction.
pub(super) const DELAY: Duration = Duration::from_millis(30);

/// Maximum time without an acknowledged write in the other sites while one is cut off.
const GAP_LIMIT: Duration = Duration::from_secs(15);

/// The Secret with a site's certificate.
const CERTIFICATE: &str = "orders-certificate";

pub(in crate::checks) fn over_namespaces(context: &CheckContext<'_>) -> Result<String> {
    without_shared_operator(context, || {
        let site =
            |((name, id), node)| Site::prepare(context, name, id..=id, node)?.with_operator();
        run(&SITES
            .into_iter()
            .zip(1..)
            .map(site)
            .collect::<Result<Vec<_>>>()?)
    })
}

pub(in crate::checks) fn over_clusters(context: &CheckContext<'_>) -> Result<String> {
    on_host(context, || {
        let layouts = context.layout.satellites();
        let outcome = start_clusters(context.progress, &layouts).and_then(|clusters| {
            let contexts: Vec<_> = clusters
                .iter()
                .map(|cluster| context_of(cluster, context))
                .collect();
            let site = |((name, id), context)| Site::prepare(context, name, id..=id, 1);
            run(&SITES
                .into_iter()
                .zip(&contexts)
                .map(site)
                .collect::<Result<Vec<_>>>()?)
        });
        let removed = layouts
            .iter()
            .try_for_each(|layout| cluster::down(context.progress, layout));
        outcome.and_then(|summary| removed.map(|()| summary))
    })
}

/// Starts the clusters concurrently, each with its operator, and lets them resolve each other's names.
fn start_clusters(progress: &Progress, layouts: &[Layout]) -> Result<Vec<PreparedCluster>> {
    let clusters = thread::scope(|scope| {
        let start = |layout: &Layout| {
            let layout = layout.clone();
            scope.spawn(move || prepare(progress, layout, ownership::check_disposable))
        };
        let starts: Vec<_> = layouts.iter().map(start).collect();
        let ends = starts.into_iter().map(thread::ScopedJoinHandle::join);
        ends.map(|end| end.map_err(|_| anyhow!("the start of a cluster panicked"))?)
            .collect::<Result<Vec<_>>>()
    })?;
    dns::share_names(layouts)?;
    Ok(clusters)
}

fn context_of<'a>(cluster: &'a PreparedCluster, main: &CheckContext<'a>) -> CheckContext<'a> {
    CheckContext {
        layout: &cluster.layout,
        zke: Zke {
            kubectl: &cluster.kubectl,
            ..main.zke
        },
        ..*main
    }
}

fn run(sites: &[Site<'_>]) -> Result<String> {
    let sites: Vec<&Site<'_>> = sites.iter().collect();
    let delay = |site: &&Site<'_>| EgressDelay::start(&site.node, DELAY);
    let _delays = sites.iter().map(delay).collect::<Result<Vec<_>>>()?;
    explain(&sites, stretch(&sites))
}

fn stretch(sites: &[&Site<'_>]) -> Result<String> {
    let &[founder, _, preferred] = sites else {
        return Err(anyhow!("{} sites instead of three", sites.len()));
    };
    create(sites, preferred)?;
    founder.found()?;
    let addresses: Vec<_> = sites.iter().map(|site| site.address).collect();
    let mut clients = Workload::default();
    clients.start_lock(&addresses)?;
    clients.write_through(founder.address)?;
    wait_healthy(sites)?;
    wait_leads(preferred)?;
    for address in addresses
        .iter()
        .filter(|address| **address != founder.address)
    {
        clients.write_through(*address)?;
    }
    let latency = check_delay(preferred)?;
    check_plugin_shows(sites)?;

    let began = Instant::now();
    let monitor = RestartMonitor::start(sites)?;
    for site in sites {
        site.run(&["annotate", "zke", ENSEMBLE, "quorate.dev/restartedAt=now"])?;
    }
    monitor.wait_all_restarted()?;
    let restarted = began.elapsed();
    wait_healthy(sites)?;
    wait_leads(preferred)?;
    clients.wait_all()?;

    let mut gap = Duration::ZERO;
    // Go in reverse order, so that the leader's site is partitioned first.
    for site in sites.iter().rev() {
        gap = gap.max(cut_off(site, sites, &clients)?);
    }
    wait_leads(preferred)?;
    clients.wait_all()?;
    Ok(format!(
        "a write takes {latency:.0?}; restarted one at a time in {restarted:.0?}; longest gap in a partition \
         {gap:.1?}; {}",
        clients.finish(sites, &[])?
    ))
}

/// Creates each site's `ZkEnsemble`, with the other sites' hosts as its initial contacts (`seeds`) and its own certificate from a
/// shared CA.
fn create(sites: &[&Site<'_>], preferred: &Site<'_>) -> Result<()> {
    let authority = Authority::new("authority of the tests");
    let hour = Duration::from_secs(3600);
    for site in sites {
        site.apply(&authority.secret(CERTIFICATE, vec![site.host("*")], hour, 24 * hour))?;
        let others = sites.iter().filter(|other| other.name != site.name);
        let seeds: Vec<String> = others.flat_map(|other| other.hosts()).collect();
        let mut manifest = site.manifest("Voter", &seeds)?;
        let tls = json!({ "peer": { "mode": "Require" }, "secretName": CERTIFICATE });
        set(&mut manifest, "/spec/tls", tls)?;
        set(
            &mut manifest,
            "/spec/site/preferLeader",
            json!(site.name == preferred.name),
        )?;
        site.apply(&manifest)?;
    }
    Ok(())
}

/// Waits until the servers of all sites are voters, and each site reports `SiteFaultTolerant=True`.
fn wait_healthy(sites: &[&Site<'_>]) -> Result<()> {
    for site in sites {
        site.wait_voters(&ids_of(sites))?;
        site.wait_ready()?;
        site.wait_condition("SiteFaultTolerant", "True", None, &[])?;
    }
    Ok(())
}

fn wait_leads(site: &Site<'_>) -> Result<()> {
    eventually(
        site.context().progress,
        "a leader in the preferred site",
        || {
            let reports = site.reports()?;
            let leaders: Vec<_> = reports.iter().filter_map(|report| report.leader).collect();
            ensure!(
                reports.iter().any(|report| report.is_serving_leader()),
                "the leader is {leaders:?}"
            );
            Ok(())
        },
    )
}

/// Checks that the injected network delay is in effect: a write through `site` must take at least a round trip to another site.
/// Returns the shortest write latency.
pub(super) fn check_delay(site: &Site<'_>) -> Result<Duration> {
    let mut client = connect::client(site.address)?;
    let mut shortest = Duration::MAX;
    for _ in 0..5 {
        let began = Instant::now();
        client.set("/", b"")?;
        shortest = shortest.min(began.elapsed());
    }
    client.close()?;
    ensure!(
        shortest >= 2 * DELAY,
        "a write took only {shortest:?}, so the sites have no delay"
    );
    Ok(shortest)
}

/// Checks that `kubectl quorate status` in each site shows all sites and their servers.
fn check_plugin_shows(sites: &[&Site<'_>]) -> Result<()> {
    for site in sites {
        let printed = plugin(&site.context(), &["status", ENSEMBLE])?;
        for other in sites {
            for part in [vec![format!("site {}", other.name)], other.hosts()].concat() {
                ensure!(printed.contains(&part), "no {part:?} in\n{printed}");
            }
        }
    }
    Ok(())
}

/// Partitions `site` until the other sites report it as unreachable. Returns the longest write gap in the other sites.
fn cut_off(site: &Site<'_>, sites: &[&Site<'_>], clients: &Workload) -> Result<Duration> {
    let progress = site.context().progress;
    progress.say(format!("cutting off site {}", site.name));
    let began = Instant::now();
    let partition = FirewallRule::partition(&site.node)?;
    eventually(progress, "the isolated site to stop serving", || {
        site.check_none_serves()
    })?;
    let mut gap = Duration::ZERO;
    for other in sites.iter().filter(|other| other.name != site.name) {
        other.wait_sees(site, "Unreachable")?;
        other.wait_condition("SiteFaultTolerant", "False", None, &[])?;
        clients.wait_writes(&[other.address])?;
        gap = gap.max(clients.longest_gap(other.address, began)?);
    }
    ensure!(
        gap <= GAP_LIMIT,
        "without site {}, no write succeeded for {gap:.1?}",
        site.name
    );
    site.check_none_serves()?;
    drop(partition);
    wait_healthy(sites)?;
    clients.wait_all()?;
    Ok(gap)
}
