//! Replaces three Apache voters outside the cluster with the servers of a Kubernetes site, and then reverses that. No session or
//! write may be lost, and the voters must not change while a port is blocked or an Apache server lacks `reconfigEnabled`.

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::firewall::FirewallRule;
use serde_json::json;

use super::apache::{ApacheEnsemble, ELECTION_PORT, Machine, Settings};
use super::diagnostics::explain;
use super::on_host;
use super::site::{Site, ids_of};
use super::workload::Workload;
use crate::checks::CheckContext;
use crate::checks::stages::{consistently, eventually};

const MOVABLE: &str = "VotesMovable";

/// The modes of a server that votes.
const VOTING: [&str; 2] = ["leader", "follower"];

const DYNAMIC: Settings = Settings {
    allows_conf: true,
    reconfig_enabled: true,
    lists_client_ports: true,
};

const STATIC: Settings = Settings {
    allows_conf: false,
    reconfig_enabled: false,
    lists_client_ports: true,
};

/// Migrates Apache servers that have `reconfigEnabled`. The voters must not change while an Apache server's election port is
/// blocked.
pub(in crate::checks) fn dynamic_members(context: &CheckContext<'_>) -> Result<String> {
    run(context, DYNAMIC)
}

/// Migrates Apache servers without `reconfigEnabled`. Such a server keeps following the leader, but ignores reconfigurations.
pub(in crate::checks) fn static_members(context: &CheckContext<'_>) -> Result<String> {
    run(context, STATIC)
}

/// Migrates Apache servers without `reconfigEnabled` whose `server.N` lines lack the client port.
pub(in crate::checks) fn static_members_without_ports(
    context: &CheckContext<'_>,
) -> Result<String> {
    run(
        context,
        Settings {
            lists_client_ports: false,
            ..STATIC
        },
    )
}

fn run(context: &CheckContext<'_>, settings: Settings) -> Result<String> {
    on_host(context, || {
        let site = Site::prepare(context, "cloud", 9..=11, 2)?;
        let mut apache = ApacheEnsemble::start(&site, settings)?;
        let outcome = move_in_and_back(&site, &mut apache, settings);
        explain(&[&site], outcome.inspect_err(|_| apache.print_state()))
    })
}

fn move_in_and_back(
    site: &Site<'_>,
    apache: &mut ApacheEnsemble<'_>,
    settings: Settings,
) -> Result<String> {
    apache.wait_modes(&VOTING)?;
    let (old, new) = (apache.ids(), ids_of(&[site]));
    let all = [old.as_slice(), &new].concat();
    let mut clients = Workload::default();
    clients.start_lock(&[apache.addresses(), vec![site.address]].concat())?;
    clients.write_through(apache.find("follower")?.address)?;

    site.apply(&site.manifest("Standby", &apache.hosts())?)?;
    site.context().wait_peer_tls_off()?;
    site.wait_voters(&old)?;
    site.wait_condition("Degraded", "False", Some("PeerTlsWaiting"), &["external"])?;
    clients.write_through(site.address)?;
    match settings.reconfig_enabled {
        true => block_and_open_a_port(site, apache)?,
        false => make_dynamic(site, apache)?,
    }
    site.wait_voters(&all)?;
    clients.wait_all()?;

    let give_role =
        |role: &str| site.change(&json!({ "externalServers": { "ids": old, "role": role } }));
    give_role("Observer")?;
    site.wait_voters(&new)?;
    apache.wait_modes(&["observer"])?;
    clients.wait_all()?;

    give_role("Voter")?;
    site.wait_voters(&all)?;
    site.set_role("Standby")?;
    site.wait_voters(&old)?;
    apache.wait_modes(&VOTING)?;
    apache.find("leader")?;
    site.wait_ready()?;
    clients.wait_all()?;
    clients.finish(&[site], &apache.addresses())
}

/// Sets the site's role to `Voter` while an Apache follower's election port is blocked. `VotesMovable` must name the port, and no
/// vote may move.
fn block_and_open_a_port(site: &Site<'_>, apache: &ApacheEnsemble<'_>) -> Result<()> {
    site.wait_condition(MOVABLE, "True", None, &[])?;
    let follower = apache.find("follower")?;
    let _blocked = FirewallRule::block_port(&follower.node, ELECTION_PORT)?;
    // Each server reuses its test for a while, so wait for that of the server whose vote is next.
    let first = format!("{} and", site.pod_names().first().context("no pod")?);
    let named = [first.as_str(), &follower.host, &ELECTION_PORT.to_string()];
    site.wait_condition(MOVABLE, "False", Some("Unreachable"), &named)?;
    site.set_role("Voter")?;
    check_no_vote_moves(site, apache)
}

/// Restarts one Apache server after another with `reconfigEnabled`, as the `VotesMovable` condition advises. Makes two deliberate
/// mistakes, which must not change the voters: the site asks for votes too early, and the last server is first restarted without
/// the setting.
fn make_dynamic(site: &Site<'_>, apache: &mut ApacheEnsemble<'_>) -> Result<()> {
    let progress = site.context().progress;
    site.wait_condition(MOVABLE, "False", Some("StaticMembers"), &[])?;
    site.set_role("Voter")?;
    for _ in 1..apache.machines.len() {
        let (machine, advised) = next_step(site, apache)?;
        ensure!(
            machine.mode()? == "follower",
            "the guidance names the leader before a follower"
        );
        apache.restart(machine.id, advised)?;
        apache.wait_modes(&VOTING)?;
    }
    let (last, advised) = next_step(site, apache)?;
    let (id, host) = (last.id, last.host.clone());
    let mistaken = Settings {
        allows_conf: true,
        ..last.settings
    };
    apache.restart(id, mistaken)?;
    // Wait for the no-op reconfiguration that reveals servers without `reconfigEnabled`, which ignore it. It has happened once the
    // low 32 bits of the config version (a zxid) are nonzero, because the version that a new leader assigns has 0 there.
    eventually(progress, "a reconfiguration that changes nothing", || {
        for report in site.reports()? {
            let version = report.config.version;
            ensure!(
                u64::from_str_radix(&version, 16)? << 32 != 0,
                "the config is {version}"
            );
        }
        Ok(())
    })?;
    site.wait_voters(&apache.ids())?;
    check_no_vote_moves(site, apache)?;
    // Expect the reason `StaticMembers` only if the server's `server.N` lines match the leader's. Otherwise that server restarts
    // its election endlessly, and the condition may have another reason.
    let reason = mistaken.lists_client_ports.then_some("StaticMembers");
    site.wait_condition(MOVABLE, "False", reason, &[&host])?;
    apache.restart(id, advised)?;
    apache.wait_modes(&VOTING)
}

/// Waits until `VotesMovable` names an Apache server without `reconfigEnabled`. Returns that server, and the settings that the
/// condition's message advises for it.
fn next_step<'a>(
    site: &Site<'_>,
    apache: &'a ApacheEnsemble<'_>,
) -> Result<(&'a Machine, Settings)> {
    eventually(
        site.context().progress,
        "guidance for a static server",
        || {
            let message = site.condition(MOVABLE, "False", Some("StaticMembers"))?;
            let named = apache
                .machines
                .iter()
                .filter_map(|machine| Some((message.find(&machine.host)?, machine)));
            let first = named
                .min_by_key(|(position, _)| *position)
                .map(|(_, machine)| machine);
            let machine = first.filter(|machine| !machine.settings.reconfig_enabled);
            let machine = machine.with_context(|| message.clone())?;
            let advised = Settings {
                allows_conf: message.contains("4lw.commands.whitelist"),
                reconfig_enabled: message.contains("reconfigEnabled=true"),
                lists_client_ports: machine.settings.lists_client_ports
                    || message.contains("client port"),
            };
            ensure!(advised.allows_conf && advised.reconfig_enabled, "{message}");
            Ok((machine, advised))
        },
    )
}

fn check_no_vote_moves(site: &Site<'_>, apache: &ApacheEnsemble<'_>) -> Result<()> {
    site.wait_condition(MOVABLE, "False", None, &[])?;
    let old: Vec<i64> = apache.ids().into_iter().map(i64::from).collect();
    consistently(site.context().progress, "no vote moves", || {
        for report in site.reports()? {
            ensure!(
                report.config.voters == old,
                "the voters are {:?}",
                report.config.voters
            );
        }
        Ok(())
    })
}
