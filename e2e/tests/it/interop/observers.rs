//! Tests observers that sync from followers (`observerMasterPort`), with Apache and Quorate in either role.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Ensemble, Kind, Settings, four_letter, ports, wait_for};

use super::{equal_trees, write_some};

/// Number of voters. The remaining servers are observers.
const VOTERS: u8 = 3;

/// Waits until the leader has `followers` synced followers, and a number of synced observers that is in `observers`.
/// The other observers sync from a follower. Returns the leader's id.
fn wait_learners(ensemble: &mut Ensemble, followers: u32, observers: &[u32]) -> Result<u8> {
    let leader = ensemble.leader()?;
    let address = ensemble.server(leader)?.client_address();
    wait_for("the learners of the leader", START_LIMIT, || {
        let mntr = four_letter::ask(address, "mntr").unwrap_or_default();
        let has = |name: &str, n: u32| mntr.lines().any(|l| l.trim() == format!("{name}\t{n}"));
        let is_ready = has("zk_synced_followers", followers)
            && observers.iter().any(|n| has("zk_synced_observers", *n));
        ensure!(is_ready, "{mntr}");
        Ok(())
    })?;
    Ok(leader)
}

/// Writes through an observer, with retries, because it may not have noticed yet that its observer
/// master is down. Each attempt uses a new path.
fn write_again(address: SocketAddr, root: &str) -> Result<()> {
    let mut attempt = 0;
    wait_for("writes through an observer", START_LIMIT, || {
        attempt += 1;
        write_some(address, &format!("{root}.{attempt}"))
    })
}

fn behind_observer_masters(kinds: &[Kind], leads: Kind) -> Result<()> {
    let settings = Settings {
        extra: vec![format!("observerMasterPort={}", ports::free()?)],
        ..Settings::default()
    };
    let mut ensemble = Ensemble::placed(kinds, &settings, |server| {
        // All servers share one `observerMasterPort`, so each needs its own IP address.
        server.move_to(Ipv4Addr::new(127, 0, 0, server.id));
        server.observer = server.id > VOTERS;
    })?;
    // Start only two voters at first, so that the voter with the highest id leads: with equal histories, the higher id wins.
    for id in [1, VOTERS] {
        ensemble.server(id)?.start_as_founder()?;
    }
    ensemble.leader()?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    // If a Quorate server leads, the followers are Apache servers, which cannot confirm the leases on which Quorate's sessions
    // rely. The Quorate observer then syncs from the leader instead of a follower.
    let at_leader = u32::from(leads == Kind::Quorate);
    let leader = wait_learners(&mut ensemble, 2, &[at_leader])?;
    let kind = ensemble.server(leader)?.kind;
    ensure!(kind == leads, "{} leads", kind.name());
    for (n, address) in ensemble.addresses().into_iter().enumerate() {
        write_some(address, &format!("/first-{n}"))?;
    }
    equal_trees(&ensemble)?;

    // Kill each observer master in turn. Its observers must switch to another server and miss no write.
    for master in (1..=VOTERS).filter(|id| *id != leader) {
        ensemble.server(master)?.kill()?;
        for id in ensemble.ids().into_iter().filter(|id| *id > VOTERS) {
            let address = ensemble.server(id)?.client_address();
            write_again(address, &format!("/without-{master}-{id}"))?;
        }
        ensemble.server(master)?.start()?;
        ensemble.wait_serving()?;
        ensure!(
            wait_learners(&mut ensemble, 2, &[at_leader])? == leader,
            "another leads"
        );
    }
    // Kill the leader too. The followers then stop serving their observers until a new leader is elected.
    ensemble.server(leader)?.kill()?;
    // Accept both cases: the Quorate observer syncs from the remaining follower, or from the new leader if that follower is an
    // Apache server or does not serve yet.
    let next = wait_learners(&mut ensemble, 1, &[0, 1])?;
    let server = ensemble.servers.last().context("no server")?;
    write_again(server.client_address(), "/last")?;
    ensemble.start_all()?;
    ensemble.wait_serving_again()?;
    let tree = equal_trees(&ensemble)?;
    for path in ["/without-1-5", "/last"] {
        let is_there = tree.keys().any(|key| key.starts_with(path));
        ensure!(is_there, "{path} is gone, {next} leads");
    }
    Ok(())
}

#[test]
fn apache_and_quorate_observers_sync_from_apache_observer_masters() -> Result<()> {
    use Kind::{Apache, Quorate};
    behind_observer_masters(&[Apache, Apache, Quorate, Apache, Quorate], Quorate)
}

#[test]
fn apache_and_quorate_observers_sync_from_quorate_observer_masters() -> Result<()> {
    use Kind::{Apache, Quorate};
    behind_observer_masters(&[Quorate, Quorate, Apache, Apache, Quorate], Apache)
}
