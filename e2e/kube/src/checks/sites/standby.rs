//! Tests a primary (voting) and a standby (non-voting) site with three servers and one operator each: a planned switchover, a trial
//! recovery, and a forced promotion of the standby after which the old primary returns.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use quorate_testkit::cluster::delay::EgressDelay;
use quorate_testkit::cluster::firewall::FirewallRule;
use quorate_testkit::cluster::node_outage::NodeOutage;
use quorate_testkit::peers::client::{NO_NODE, flags};
use serde_json::{Value, json};

use super::diagnostics::explain;
use super::site::{ENSEMBLE, Site, ids_of};
use super::stretch::{DELAY, check_delay};
use super::without_shared_operator;
use super::workload::Workload;
use crate::checks::CheckContext;
use crate::checks::drill::run_drill;
use crate::checks::plugin::{plugin, refused};
use crate::checks::stages::{consistently, eventually};
use crate::connect;
use crate::zke::Zke;

const PROMOTE: [&str; 5] = ["site", "promote", ENSEMBLE, "--yes", "--timeout-s=180"];

/// A znode that the partitioned old primary creates after the standby's promotion, so that the two histories diverge.
const DIVERGED: &str = "/diverged";

/// Makes the standby site's servers the voters in place of the primary's, and then switches back. No session or write may be lost.
pub(in crate::checks) fn switchover(context: &CheckContext<'_>) -> Result<String> {
    with_sites(context, |east, west| {
        let clients = start_clients(east.address, west)?;
        refused(&west.context(), &PROMOTE, "has a quorum")?;
        for (from, to) in [(east, west), (west, east)] {
            switch_over(from, to)?;
            clients.wait_all()?;
        }
        clients.finish(&[east, west], &[])
    })
}

/// Fails the primary site's node, promotes the standby, and recovers the node. The old primary's servers are still a quorum of
/// their old config, but must not serve on their own: every write that they acknowledge afterwards must be in the promoted site's
/// history.
pub(in crate::checks) fn primary_is_lost(context: &CheckContext<'_>) -> Result<String> {
    with_sites(context, |east, west| {
        // Route to unready pods too, so that readiness cannot hide a server that briefly serves its old history.
        let east_pods = east.address_of_all_pods()?;
        let mut clients = start_clients(east_pods, west)?;
        let replicated = replicated_writes(&clients, east_pods, west)?;
        clients.stop_lock()?;
        let outage = NodeOutage::new(context.layout, &east.node)?;
        promote(west, east, &mut clients, &[west.address, east_pods])?;
        let at_risk = clients.writer(east_pods)?.acknowledged_so_far();
        outage.comes_back()?;
        let exported = rejoin(east, west)?;
        let lost = allow_loss(&mut clients, at_risk, &exported, &replicated)?;
        // The old primary's spec still says `role: Voter`, but after the forced promotion its servers must not become voters again.
        consistently(context.progress, "the fenced site gets no vote", || {
            west.check_voters(&ids_of(&[west]))
        })?;
        clients.wait_all()?;
        let summary = clients.finish(&[east, west], &[])?;
        Ok(format!("{lost} writes were given up; the other {summary}"))
    })
}

/// Follows the disaster recovery guide with latency between the sites: a trial recovery, a forced promotion of the standby while
/// the primary is partitioned, discarding the old primary's diverged writes, and a switchover back. Only the writes that
/// `kubectl quorate export-diff` lists may be lost.
pub(in crate::checks) fn drill_failover_failback(context: &CheckContext<'_>) -> Result<String> {
    with_sites(context, |east, west| {
        let _delays = [
            EgressDelay::start(&east.node, DELAY)?,
            EgressDelay::start(&west.node, DELAY)?,
        ];
        check_delay(west)?;
        let mut clients = start_clients(east.address, west)?;
        let drilled = drill(east, west)?;
        let replicated = replicated_writes(&clients, east.address, west)?;
        clients.stop_lock()?;

        let partition = FirewallRule::partition(&east.node)?;
        promote(west, east, &mut clients, &[west.address])?;
        let mut client = connect::client(east.address)?;
        client.create(DIVERGED, b"", flags::PERSISTENT)?;
        client.close()?;
        drop(partition);
        wait_decided(east, west)?;
        let at_risk = clients.writer(east.address)?.acknowledged_so_far();
        consistently(
            context.progress,
            "the old primary waits for a person",
            || east.check_none_serves(),
        )?;
        let exported = rejoin(east, west)?;
        ensure!(exported.contains(DIVERGED), "{DIVERGED} is not exported");
        let lost = allow_loss(&mut clients, at_risk, &exported, &replicated)?;
        check_absent(&[east, west], DIVERGED)?;

        east.set_role("Standby")?;
        switch_over(west, east)?;
        clients.wait_all()?;
        let summary = clients.finish(&[east, west], &[])?;
        Ok(format!(
            "{drilled}; {lost} writes were exported and given up; the other {summary}"
        ))
    })
}

/// Makes the servers of the site `to` voters, and then demotes those of the site `from` to non-voters.
fn switch_over(from: &Site<'_>, to: &Site<'_>) -> Result<()> {
    to.wait_condition("VotesMovable", "True", None, &[])?;
    to.set_role("Voter")?;
    to.wait_voters(&ids_of(&[from, to]))?;
    from.set_role("Standby")?;
    for site in [to, from] {
        site.wait_voters(&ids_of(&[to]))?;
        site.wait_ready()?;
    }
    Ok(())
}

/// Runs `kubectl quorate drill`, a trial restore, on the standby site `west`. The drill must recover all writes so far, and must
/// not disturb any server.
fn drill(east: &Site<'_>, west: &Site<'_>) -> Result<String> {
    let state = || -> Result<Vec<_>> {
        let of = |site: &Site<'_>| {
            let reports = site.reports()?.into_iter();
            anyhow::Ok(
                reports
                    .map(|r| (r.instance_id, r.epoch, r.config))
                    .collect::<Vec<_>>(),
            )
        };
        [east, west].into_iter().map(of).collect()
    };
    let before = state()?;
    refused(
        &east.context(),
        &["drill", ENSEMBLE, "--from=standby"],
        "no running standby",
    )?;
    let reports = west.reports()?;
    let applied = reports.iter().map(|report| report.zxid_applied);
    let report = run_drill(&west.context(), ENSEMBLE, applied)?;
    ensure!(state()? == before, "the drill has disturbed a server");
    Ok(report)
}

fn check_absent(sites: &[&Site<'_>], path: &str) -> Result<()> {
    for site in sites {
        for (pod, address, _) in site.context().pods()? {
            let mut client = connect::client(address)?;
            let read = client.get(path, false).map(drop);
            ensure!(
                read.as_ref()
                    .is_err_and(|error| error.code() == Some(NO_NODE)),
                "{pod} must not have {path}, but answers {read:?}"
            );
            client.close()?;
        }
    }
    Ok(())
}

/// Creates the voting site `east` and the non-voting standby site `west`, each with its own operator, and runs `check` on them.
fn with_sites(
    context: &CheckContext<'_>,
    check: impl FnOnce(&Site<'_>, &Site<'_>) -> Result<String> + Send,
) -> Result<String> {
    without_shared_operator(context, || {
        let east = Site::prepare(context, "east", 1..=3, 2)?.with_operator()?;
        let west = Site::prepare(context, "west", 9..=11, 3)?.with_operator()?;
        let outcome = create(&east, &west).and_then(|()| check(&east, &west));
        explain(&[&east, &west], outcome)
    })
}

/// Creates a primary and a standby site with one server each, both managed by the cluster-wide operator. Runs `work` with the
/// standby's `ZkEnsemble`.
pub(in crate::checks) fn with_small_standby(
    context: &CheckContext<'_>,
    work: impl FnOnce(&Zke<'_>) -> Result<()>,
) -> Result<()> {
    let east = Site::prepare(context, "east", 1..=1, 2)?;
    let west = Site::prepare(context, "west", 9..=9, 3)?;
    create(&east, &west)?;
    work(&west.context().zke)
}

fn create(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    east.apply(&east.manifest("Voter", &west.hosts())?)?;
    west.apply(&west.manifest("Standby", &east.hosts())?)?;
    east.found()?;
    west.wait_ready()?;
    west.wait_voters(&ids_of(&[east]))?;
    east.wait_sees(west, "InSync")
}

/// Starts clients that compete for a lock, and a writer for each site.
pub(super) fn start_clients(primary: SocketAddr, standby: &Site<'_>) -> Result<Workload> {
    let mut clients = Workload::default();
    clients.start_lock(&[primary, standby.address])?;
    clients.write_through(primary)?;
    clients.write_through(standby.address)?;
    Ok(clients)
}

/// Returns the writes through `primary` that have reached the standby, and so must survive a promotion.
fn replicated_writes(
    clients: &Workload,
    primary: SocketAddr,
    standby: &Site<'_>,
) -> Result<BTreeMap<String, Vec<u8>>> {
    let writes = clients.writer(primary)?.acknowledged_so_far();
    // A standby server acknowledges a write only after it has applied all earlier ones.
    clients.wait_writes(&[standby.address])?;
    Ok(writes)
}

/// Lets the final check accept the loss of the `at_risk` writes that the old primary has `exported` as diverged, and returns their
/// number. Fails if such a write had been `replicated` to the standby, because it should then have survived.
fn allow_loss(
    clients: &mut Workload,
    mut at_risk: BTreeMap<String, Vec<u8>>,
    exported: &BTreeSet<String>,
    replicated: &BTreeMap<String, Vec<u8>>,
) -> Result<usize> {
    at_risk.retain(|path, _| exported.contains(path));
    let known = at_risk.keys().find(|path| replicated.contains_key(*path));
    ensure!(known.is_none(), "the standby had {known:?}, but it is lost");
    let count = at_risk.len();
    clients.allow_loss_of(at_risk);
    Ok(count)
}

/// Promotes the standby `west` by force, and waits until all its servers vote. Sessions may not survive a promotion, so this starts
/// new lock clients, which connect to `addresses`.
fn promote(
    west: &Site<'_>,
    east: &Site<'_>,
    clients: &mut Workload,
    addresses: &[SocketAddr],
) -> Result<()> {
    let context = west.context();
    eventually(context.progress, "the standby to lose its leader", || {
        west.check_none_serves()
    })?;
    west.wait_sees(east, "Unreachable")?;
    west.check_none_serves()?;
    let printed = plugin(&context, &PROMOTE)?;
    ensure!(
        printed.contains("writes after 0x"),
        "the loss of writes is not explained: {printed}"
    );
    context.progress.say(printed);
    clients.wait_writes(&[west.address])?;
    clients.start_lock(addresses)?;
    west.wait_voters(&ids_of(&[west]))?;
    clients.wait_writes(&[west.address])
}

/// Waits until each server of the old primary either follows the promoted site or reports a conflicting history. Returns true if
/// any reports a conflict.
fn wait_decided(east: &Site<'_>, west: &Site<'_>) -> Result<bool> {
    eventually(
        east.context().progress,
        "the old primary to be fenced",
        || {
            let mut has_conflict = false;
            for report in east.reports()? {
                let refuses = report.blocker.as_ref().is_some_and(|b| b.is_conflict());
                let leader = report.leader.and_then(|id| u8::try_from(id).ok());
                let follows = report.serving && leader.is_some_and(|id| west.ids.contains(&id));
                let (id, role) = (report.server_id, &report.role);
                ensure!(
                    refuses || follows,
                    "server {id} is {role}, with {:?}",
                    report.blocker
                );
                has_conflict |= refuses;
            }
            Ok(has_conflict)
        },
    )
}

/// Exports and discards any writes that only the old primary `east` has, and returns their paths. Waits until `east` follows `west`
/// and reports that it is fenced, which means that it has given up its votes to the promoted site.
fn rejoin(east: &Site<'_>, west: &Site<'_>) -> Result<BTreeSet<String>> {
    let (context, mut exported) = (east.context(), BTreeSet::new());
    if wait_decided(east, west)? {
        for line in plugin(&context, &["export-diff", ENSEMBLE])?.lines() {
            let txn: Value = serde_json::from_str(line)?;
            let path = txn.pointer("/txn/path").and_then(Value::as_str);
            exported.extend(path.map(str::to_owned));
        }
        refused(&context, &["accept-loss", ENSEMBLE], "nothing was changed")?;
        let printed = plugin(
            &context,
            &["accept-loss", ENSEMBLE, "--yes", "--timeout-s=180"],
        )?;
        ensure!(
            printed.contains("gives up the transactions after 0x"),
            "the loss is not named: {printed}"
        );
    }
    east.wait_voters(&ids_of(&[west]))?;
    eventually(context.progress, "status.site.fenced", || {
        ensure!(
            east.status()?.get("fenced") == Some(&json!(true)),
            "not set"
        );
        Ok(())
    })?;
    east.wait_condition("VotesMovable", "False", Some("Fenced"), &[])?;
    west.wait_sees(east, "InSync")?;
    Ok(exported)
}
