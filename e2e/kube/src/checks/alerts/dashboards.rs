//! Tests that a live Prometheus returns data for every recording rule and dashboard query, including third-party
//! queries written for Apache ZooKeeper.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::cluster::foreign_kubeconfig;
use quorate_testkit::peers::{Client, wait_for};
use serde_json::{Value, json};

use super::{AlertMonitor, MINUTE, check_no_write_lost, kill_server};
use crate::checks::observers::{with_observers, zones};
use crate::checks::validation::set;
use crate::checks::{CheckContext, backups, reset_ensemble, sites, tenants};
use crate::load::Load;
use crate::monitoring::{self, dashboards};
use crate::prometheus::Sample;
use crate::zke::{Zke, condition};

const WRITERS: usize = 2;

/// The top-level znode that the clients write and read.
const BASE: &str = "/dashboards";

/// Timeout for the operator to roll out a spec change.
const WORK_LIMIT: Duration = Duration::from_secs(420);

/// Timeout for the effect of an action to appear in a scrape.
const SEEN_LIMIT: Duration = Duration::from_secs(120);

/// Polling interval for the queries.
const POLL_PAUSE: Duration = Duration::from_secs(2);

/// The `maxClientCnxns` setting: maximum connections per client address on each server.
const CONNECTIONS_MAX: usize = 10;

/// Number of connections to open, which exceeds the combined limit of six servers.
const CROWD: usize = 80;

const SESSION: Duration = Duration::from_secs(10);

/// A PromQL query that has not returned data yet.
#[derive(Debug)]
struct Query {
    place: String,
    expression: String,
}

impl Query {
    fn is_about_sites(&self) -> bool {
        self.expression.contains("zke_site_")
    }
}

/// Checks that every query returns a number at least once while the ensemble goes through a rolling restart, an invalid spec, a
/// leader kill and refused connections, and while a tenant and two sites are added.
pub(in crate::checks) fn queries_are_answered(context: &CheckContext<'_>) -> Result<String> {
    if foreign_kubeconfig(context.layout).is_some() {
        bail!("the containers of a cluster of somebody else are not killed");
    }
    let zones = zones(context)?;
    let mut wanted = with_observers(&zones, 3)?;
    let apply = |wanted: &Value| context.zke.kubectl.apply(context.zke.namespace, wanted);
    set(
        &mut wanted,
        "/spec/tls",
        json!({ "client": { "mode": "Allow" } }),
    )?;
    apply(&wanted)?;
    context.zke.wait_ready(context.progress, WORK_LIMIT)?;
    let most = json!({ "maxClientCnxns": CONNECTIONS_MAX.to_string() });
    set(&mut wanted, "/spec/config", most)?;
    apply(&wanted)?;
    context.zke.wait_ready(context.progress, WORK_LIMIT)?;
    let watch = AlertMonitor::start(context)?;
    let load = Load::start(context.service()?, BASE, WRITERS)?;
    let mut open = queries(&context.zke)?;
    let all = open.len();
    open.retain(|query| !query.is_about_sites());
    let began = Instant::now();
    let template = json!({ "annotations": { "example.com/round": "dashboards" } });
    set(&mut wanted, "/spec/voters/template", template)?;
    paused_with_a_backup(&watch, &mut open, &wanted)?;
    until_ready(&watch, &mut open).context("a restart of the voters")?;
    let mut refused = wanted.clone();
    let labels = json!({ "podSelector": { "matchLabels": { "no key": "x" } } });
    let policy = json!({ "clientFrom": [labels] });
    set(&mut refused, "/spec/networkPolicy", policy)?;
    apply(&refused)?;
    poll_until(&watch, &mut open, MINUTE, |_| degraded(context)).context("a refused spec")?;
    apply(&wanted)?;
    until_ready(&watch, &mut open)?;
    kill_server(context, &context.zke.leader_pod()?)?;
    until_ready(&watch, &mut open).context("the loss of the leader")?;
    exceed_connection_limit(context.service()?)?;
    with_tenant_and_sites(&watch, &mut open)?;
    let writes = check_no_write_lost(context, load)?;
    reset_ensemble(context)?;
    ensure!(
        open.is_empty(),
        "no answer to {} of {all} queries:\n{}",
        open.len(),
        reported(&open)
    );
    Ok(format!(
        "{all} queries, all answered within {:.0} s of work; {writes}",
        began.elapsed().as_secs_f32()
    ))
}

/// Applies the manifest `wanted` with updates paused and a backup added, runs the queries in `open`, and then applies `wanted`
/// unmodified. The pause keeps the operator's `zke_waiting` metric set for long enough to be scraped.
fn paused_with_a_backup(
    watch: &AlertMonitor<'_>,
    open: &mut Vec<Query>,
    wanted: &Value,
) -> Result<()> {
    let zke = &watch.context.zke;
    let mut paused = wanted.clone();
    set(&mut paused, "/spec/updates", json!({ "paused": true }))?;
    set(
        &mut paused,
        "/spec/backup",
        backups::on_volume("dashboards"),
    )?;
    backups::with_volume(watch.context, || {
        zke.kubectl.apply(zke.namespace, &paused)?;
        let both = "zke_waiting and on (ensemble) zke_backup_archived_at_seconds";
        let scraped = |_: &[Query]| Ok(!watch.prometheus.query(both)?.is_empty());
        poll_until(watch, open, SEEN_LIMIT, scraped).context("a paused restart and a backup")?;
        drop_answered(|expression| watch.prometheus.query(expression), open)?;
        zke.kubectl.apply(zke.namespace, wanted).map(drop)
    })
}

/// Creates a tenant and a two-site ensemble, so that their metrics exist. Adds the queries about sites to `open`, the queries
/// without data so far, and polls until all return data, for at most [`SEEN_LIMIT`]. Each poll reads a znode,
/// because the panels of the busiest paths omit a path that nobody reads.
fn with_tenant_and_sites(watch: &AlertMonitor<'_>, open: &mut Vec<Query>) -> Result<()> {
    tenants::with_quota(watch.context, || {
        sites::standby::with_small_standby(watch.context, |standby| {
            open.extend(queries(standby)?.into_iter().filter(Query::is_about_sites));
            let last = Instant::now();
            poll_until(watch, open, SEEN_LIMIT + MINUTE, |open| {
                let mut reader = Client::connect(watch.context.service()?, SESSION)?;
                reader.get(BASE, false)?;
                reader.close()?;
                Ok(open.is_empty() || last.elapsed() > SEEN_LIMIT)
            })
        })
    })
}

/// Returns the dashboard queries, the recording rules and the queries written for Apache ZooKeeper, with the variables set for
/// `zke`.
fn queries(zke: &Zke<'_>) -> Result<Vec<Query>> {
    let mut all = Vec::new();
    for name in monitoring::names(dashboards::DIRECTORY)? {
        let dashboard = dashboards::read(&name)?;
        for (panel, expression) in dashboards::queries(&dashboard) {
            let expression = expression
                .replace("$namespace", zke.namespace)
                .replace("$ensemble", zke.name)
                .replace("$pod", ".*");
            all.push(Query {
                place: format!("{name}: {panel}"),
                expression,
            });
        }
    }
    let recorded = monitoring::rules()?.into_iter();
    all.extend(
        recorded
            .filter(|rule| rule.record.is_some())
            .map(|rule| Query {
                place: rule.name(),
                expression: rule.expr,
            }),
    );
    let apache = monitoring::text(monitoring::APACHE)?;
    let lines = apache.lines().map(str::trim);
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    all.extend(lines.map(|line| Query {
        place: monitoring::APACHE.to_owned(),
        expression: line.to_owned(),
    }));
    Ok(all)
}

fn reported(open: &[Query]) -> String {
    let lines: Vec<String> = open
        .iter()
        .map(|query| format!("  {}: {}", query.place, query.expression))
        .collect();
    lines.join("\n")
}

/// Polls `open`, the PromQL queries that have returned no data yet, until the ensemble is ready for its current generation.
fn until_ready(watch: &AlertMonitor<'_>, open: &mut Vec<Query>) -> Result<()> {
    poll_until(watch, open, WORK_LIMIT, |_| {
        let object = watch.context.zke.get()?;
        let ready = condition(&object, "Ready").context("no condition Ready")?;
        Ok(ready.get("status") == Some(&json!("True"))
            && ready.get("observedGeneration") == object.pointer("/metadata/generation"))
    })
}

/// Returns true if the ensemble's `Degraded` condition is true.
fn degraded(context: &CheckContext<'_>) -> Result<bool> {
    let object = context.zke.get()?;
    let degraded = condition(&object, "Degraded").and_then(|c| c.get("status"));
    Ok(degraded == Some(&json!("True")))
}

/// Polls the unanswered queries in `open` until `is_done` returns true for the remaining queries.
fn poll_until(
    watch: &AlertMonitor<'_>,
    open: &mut Vec<Query>,
    limit: Duration,
    is_done: impl Fn(&[Query]) -> Result<bool>,
) -> Result<()> {
    wait_for("the work to be done", limit, || {
        drop_answered(|expression| watch.prometheus.query(expression), open)?;
        if is_done(open)? {
            return Ok(());
        }
        std::thread::sleep(POLL_PAUSE);
        bail!("no answer yet to\n{}", reported(open))
    })
}

/// Runs each query in `open`, and removes the queries that return a number. Stops at the first error, and keeps the rest.
fn drop_answered(ask: impl Fn(&str) -> Result<Vec<Sample>>, open: &mut Vec<Query>) -> Result<()> {
    let mut failure = None;
    open.retain(|query| {
        if failure.is_some() {
            return true;
        }
        match ask(&query.expression) {
            Ok(found) => found.iter().all(|sample| sample.value.is_nan()),
            Err(error) => {
                failure = Some(error.context(query.place.clone()));
                true
            }
        }
    });
    failure.map_or(Ok(()), Err)
}

/// Opens more connections than `maxClientCnxns` allows. Checks that some are refused, and that the accepted connections can read.
fn exceed_connection_limit(address: SocketAddr) -> Result<()> {
    let opened: Vec<_> = (0..CROWD)
        .filter_map(|_| Client::connect(address, SESSION).ok())
        .collect();
    ensure!(
        opened.len() < CROWD,
        "no connection was refused, of {}",
        opened.len()
    );
    for mut client in opened {
        client.get("/", false)?;
        client.close()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn open() -> Vec<Query> {
        let query = |expression: &str| Query {
            place: "here".into(),
            expression: expression.into(),
        };
        ["a", "b", "c"].map(query).into()
    }

    fn left(open: &[Query]) -> Vec<&str> {
        open.iter().map(|query| &*query.expression).collect()
    }

    fn sample(value: f64) -> Vec<Sample> {
        let labels = BTreeMap::new();
        vec![Sample { labels, value }]
    }

    #[test]
    fn failed_query_returns_error_and_stays_pending() {
        let mut open = open();
        let ask = |expression: &str| match expression {
            "a" => Ok(sample(1.0)),
            _ => bail!("no answer"),
        };
        let why = drop_answered(ask, &mut open).unwrap_err();
        assert_eq!(format!("{why:#}"), "here: no answer");
        assert_eq!(left(&open), ["b", "c"]);
    }

    #[test]
    fn query_with_empty_or_nan_result_stays_pending() {
        let mut open = open();
        let ask = |expression: &str| match expression {
            "a" => Ok(Vec::new()),
            "b" => Ok(sample(f64::NAN)),
            _ => Ok(sample(0.0)),
        };
        drop_answered(ask, &mut open).unwrap();
        assert_eq!(left(&open), ["a", "b"]);
    }
}
