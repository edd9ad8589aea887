//! Tests the migration of an Apache ensemble with static membership: Quorate servers at different addresses
//! take over the Apache servers' votes.

use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_lab::lab::check;
use quorate_testkit::load::Load;
use quorate_testkit::peers::client::flags::EPHEMERAL;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Server, Settings, admin, wait_for};

use super::LIMIT;

/// The setting that admits the new servers, which observe under ids that no config lists.
const ADMITS_UNLISTED: &str = "quorate.admitUnlistedServers=true";

/// Starts Quorate servers that are configured to take over from the first `count` servers of `old`.
fn new_servers(old: &Ensemble, count: usize) -> Result<Ensemble> {
    let mut new = Ensemble::configured(&vec![Kind::Quorate; count], &Settings::default())?;
    let lines = |ensemble: &Ensemble, key: &str| -> Vec<String> {
        let lines = ensemble.servers.iter().take(count).map(Server::whole_line);
        lines.map(|line| line.replace("server.", key)).collect()
    };
    let (from, to) = ("quorate.migration.from.", "quorate.migration.to.");
    let members = [lines(old, from), lines(&new, to)].concat();
    for server in &new.servers {
        let file = server.data_directory().join("members");
        let settings = Settings {
            extra: vec![
                format!("quorate.members.file={}", file.display()),
                ADMITS_UNLISTED.into(),
            ],
            ..Settings::default()
        };
        server.configure(&settings, &members)?;
    }
    new.start_all()?;
    Ok(new)
}

/// Repeats a migration request until the response contains `part`, because the server may briefly have no leader.
fn ask(server: &Server, query: &str, part: &str) -> Result<()> {
    wait_for(query, START_LIMIT, || {
        let answer = admin::migrate(server.admin_address(), query)?;
        ensure!(answer.contains(part), "{answer}");
        Ok(())
    })
}

fn wait_as(server: &Server, id: i64) -> Result<()> {
    wait_for("a server with this id", START_LIMIT, || {
        let status = admin::status(server.admin_address())?;
        let serves = status.serving && status.server_id == id;
        ensure!(serves, "{status:?}");
        Ok(())
    })
}

fn move_vote(old: &mut Ensemble, new: &mut Ensemble, id: u8) -> Result<()> {
    old.server(id)?.kill()?;
    ask(
        new.server(id)?,
        "action=vote&generation=3",
        "\"restarts\":true",
    )?;
    wait_as(new.server(id)?, id.into())
}

#[test]
fn voters_migrate_from_apache_to_quorate_and_back_without_losing_sessions_or_writes() -> Result<()>
{
    let mut old = Ensemble::start(Kind::Apache, 3, &Settings::default())?;
    let mut new = new_servers(&old, 3)?;
    new.wait_serving()?;
    let all = [old.addresses(), new.addresses()].concat();
    let load = Load::start_with_pause(&all, 2, Duration::from_millis(5))?;
    let leader = old.leader()?;
    let (first, second) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    wait_as(new.server(first)?, 100 + i64::from(first))?;

    move_vote(&mut old, &mut new, first)?;
    let server = new.server(first)?;
    ask(server, "action=release", "withdraw its vote first")?;
    ask(server, "action=withdraw&instanceId=other", "has restarted")?;
    ask(server, "action=withdraw", "\"restarts\":true")?;
    wait_as(server, 100 + i64::from(first))?;
    ask(server, "action=release&generation=2", "\"restarts\":false")?;
    ask(
        server,
        "action=vote&generation=1",
        "generation 2 came before",
    )?;
    old.start_all()?;
    old.wait_serving()?;

    let mut client = Client::connect(old.server(leader)?.client_address(), LIMIT)?;
    client.create("/held", b"", EPHEMERAL)?;
    for id in [first, second, leader] {
        load.wait_progress(50, START_LIMIT)?;
        move_vote(&mut old, &mut new, id)?;
        let address = new.server(id)?.client_address();
        client = Client::resume(address, LIMIT, client.session())?;
    }
    ensure!(client.get("/held", false)?.1.ephemeral_owner == client.session_id().0);
    client.close()?;

    // Restart all new servers, to check that they have persisted their right to vote.
    new.servers.iter_mut().try_for_each(Server::kill)?;
    new.start_all()?;
    new.wait_serving()?;
    load.wait_progress(50, START_LIMIT)?;
    check::all(&new, &load.stop()?)
}

#[test]
fn new_server_is_refused_vote_if_old_ensemble_has_unlisted_voter() -> Result<()> {
    let settings = Settings {
        extra: vec![ADMITS_UNLISTED.into()],
        ..Settings::default()
    };
    let mut old = Ensemble::configured(&[Kind::Quorate; 4], &settings)?;
    // Leave server 4 down so that it cannot become the leader. The new servers list only servers 1 to 3, and would not find it.
    for id in 1..=3 {
        old.server(id)?.start_as_founder()?;
    }
    old.leader()?;
    let mut new = new_servers(&old, 3)?;
    let server = new.server(1)?;
    wait_as(server, 101)?;
    ask(
        server,
        "action=vote",
        "has the voters 1, 2, 3, 4, not 1, 2, 3",
    )?;
    ensure!(!server.data_directory().join("quorate.vote").exists());
    Ok(())
}
