//! Tests ensembles that mix Apache and Quorate servers.

use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_lab::mixed;
use quorate_testkit::peers::{Ensemble, Kind, Settings};
use quorate_testkit::progress::Progress;
use rustix::process::Signal;

use super::{LIMIT, equal_trees, write_some};

/// Starts a mixed ensemble with server 3 as the leader. Servers 1 and 3 start first, and with equal histories the higher id wins
/// their election. Server 2 joins afterwards.
fn start_with_leader_3(kinds: &[Kind], settings: &Settings) -> Result<Ensemble> {
    let mut ensemble = Ensemble::configured(kinds, settings)?;
    for id in [1, 3] {
        ensemble.server(id)?.start_as_founder()?;
    }
    let leader = ensemble.leader()?;
    ensure!(leader == 3, "server {leader} leads");
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    Ok(ensemble)
}

/// Writes through every server before and after the leader is killed. The first leader must be of the implementation `leads`.
fn mixed(kinds: &[Kind], leads: Kind) -> Result<()> {
    let mut ensemble = start_with_leader_3(kinds, &Settings::default())?;
    let leader = ensemble.leader()?;
    let kind = ensemble.server(leader)?.kind;
    ensure!(kind == leads, "{} leads", kind.name());
    for (n, address) in ensemble.addresses().into_iter().enumerate() {
        write_some(address, &format!("/first-{n}"))?;
    }
    equal_trees(&ensemble)?;

    // Kill the leader. The others must keep accepting writes, and the old leader must catch up after its restart.
    ensemble.server(leader)?.kill()?;
    let next = ensemble.leader()?;
    let address = ensemble.server(next)?.client_address();
    write_some(address, "/second")?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    for (n, address) in ensemble.addresses().into_iter().enumerate() {
        write_some(address, &format!("/third-{n}"))?;
    }
    let tree = equal_trees(&ensemble)?;
    ensure!(
        tree.contains_key("/second"),
        "the writes of the second leader are gone"
    );
    Ok(())
}

#[test]
fn quorate_leads_apache_servers() -> Result<()> {
    mixed(&[Kind::Apache, Kind::Apache, Kind::Quorate], Kind::Quorate)
}

#[test]
fn quorate_follows_apache_leaders() -> Result<()> {
    mixed(&[Kind::Quorate, Kind::Apache, Kind::Apache], Kind::Apache)
}

/// The leader counts the frozen follower in its quorum until `syncLimit` expires, so the restarted follower sends its votes long
/// before the leader joins the election. The election must still complete.
#[test]
fn restarted_apache_follower_gets_a_leader_while_the_other_is_frozen() -> Result<()> {
    let settings = Settings {
        tick: Duration::from_secs(1),
        ..Settings::default()
    };
    let kinds = [Kind::Apache, Kind::Apache, Kind::Quorate];
    let mut ensemble = start_with_leader_3(&kinds, &settings)?;

    ensemble.server(2)?.process()?.signal(Signal::STOP)?;
    let restarted = ensemble.server(1)?;
    restarted.kill()?;
    restarted.start()?;
    restarted.wait_serving(3 * LIMIT)?;
    write_some(restarted.client_address(), "/after")?;
    ensemble.server(2)?.kill()
}

/// Each server has two addresses. The Apache server is first the leader, and then a follower.
#[test]
fn multi_address_apache_and_quorate_servers_replicate_across_leader_change() -> Result<()> {
    let settings = Settings {
        // Apache needs both: the system property to parse the server lines, and the `zoo.cfg` line to
        // choose the election protocol.
        extra: vec!["multiAddress.enabled=true".into()],
        properties: vec!["zookeeper.multiAddress.enabled=true".into()],
        ..Settings::default()
    };
    let kinds = [Kind::Quorate, Kind::Apache, Kind::Quorate];
    let mut ensemble = Ensemble::placed(&kinds, &settings, |server| {
        server.second_host = Some(Ipv4Addr::new(127, 0, 0, 10 + server.id));
    })?;
    for id in [1, 2] {
        ensemble.server(id)?.start_as_founder()?;
    }
    ensure!(ensemble.leader()? == 2, "Apache's server leads");
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    for (n, address) in ensemble.addresses().into_iter().enumerate() {
        write_some(address, &format!("/first-{n}"))?;
    }
    ensemble.server(2)?.kill()?;
    let leader = ensemble.leader()?;
    let ports = ensemble.server(leader)?.ports;
    let second = Ipv4Addr::new(127, 0, 0, 10 + leader);
    for port in [ports.election, ports.quorum] {
        TcpStream::connect((second, port))?;
    }
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    for (n, address) in ensemble.addresses().into_iter().enumerate() {
        write_some(address, &format!("/second-{n}"))?;
    }
    equal_trees(&ensemble)?;
    Ok(())
}

/// Kills, restarts and partitions servers, with each implementation as the leader. Requires root. `quorate-e2e mixed`
/// runs the full schedule on all mixes.
#[test]
fn mixed_ensembles_lose_no_acknowledged_write() -> Result<()> {
    mixed::run(
        &Progress::default(),
        &mixed::Arguments {
            mixes: vec!["aqq/a".parse()?, "qaa/q".parse()?],
            short: true,
            tls: false,
            minutes: 5,
            seed: 1,
        },
    )
}
