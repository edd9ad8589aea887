//! Tests which side of a forced promotion serves, and that neither loses data by itself.

use std::fs;

use quorate_admin::site::REGISTRY_PATH;
use quorate_testkit::peers::Connection;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::world::{EAST, World, create, has, post, register, registry, survey, version};
use super::{epoch, primary_and_standby, wait_fenced};
use crate::forced_recovery::wait_in_log;
use crate::process::{Server, quorate, wait_for};

/// Whether a log that the server has set aside contains `path`.
fn has_set_aside(world: &World, id: u8, path: &str) -> bool {
    let entries = |dir| {
        fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    let mut files = entries(world.home(id).join("data/version-2"))
        .filter(|dir| dir.to_string_lossy().contains("quorate-set-aside"))
        .flat_map(entries);
    files.any(|file| String::from_utf8_lossy(&fs::read(file).unwrap()).contains(path))
}

fn wait_blocked(server: &Server, reason: &str) -> Value {
    let status = wait_for(reason, || {
        server.status().filter(|s| s["blocker"]["reason"] == reason)
    });
    assert_eq!(status["serving"], false);
    status
}

/// Stops both sites, and promotes server 21. Returns it with the epoch in which the primary was lost.
fn promote(world: &World) -> (Server, u64) {
    let (east, west) = primary_and_standby(world);
    let lost_in = epoch(&west[1]);
    assert!(has(&west[1], "/before"));
    west.into_iter().chain(east).for_each(Server::kill);
    let mut promoted = world.start(21, &world.forced(21, lost_in));
    promoted.wait_serving();
    create(&promoted, "/only-west");
    (promoted, lost_in)
}

/// Returns settings that make the servers `ids` unreachable, by naming the admin port of the stopped server 1 as theirs.
fn unreachable(world: &World, ids: &[u8]) -> String {
    let port = world.ports[&1].admin;
    let line = |id| format!("quorate.site.adminPort.{id}={port}\n");
    ids.iter().map(line).collect()
}

/// Starts the primary's voters so that they do not wait for the standby.
fn resume_primary(world: &World, lines: &str) -> Vec<Server> {
    let lines = format!("quorate.site.requireContact=false\n{lines}");
    world.start_voters(&EAST, &lines)
}

#[test]
fn old_primary_keeps_divergent_writes_until_accept_loss_command_is_run() {
    let world = World::new();
    let (east, west) = primary_and_standby(&world);
    let lost_in = epoch(&west[1]);
    west.into_iter().for_each(Server::kill);
    create(&east[0], "/only-east");
    for id in EAST {
        wait_in_log(&world.home(id).join("data"), "/only-east");
    }
    east.into_iter().for_each(Server::kill);
    let mut promoted = world.start(21, &world.forced(21, lost_in));
    let fork = promoted.wait_serving()["forks"][0].clone();
    create(&promoted, "/only-west");

    for id in EAST {
        let server = world.start(id, &world.members(&EAST));
        let status = wait_blocked(&server, "conflict");
        assert_eq!(status["blocker"]["zxidForked"], fork["zxid"]);
        assert!(!has_set_aside(&world, id, "/only-east"));
        let data = world.home(id).join("data");
        let accepted = quorate().arg("accept-loss").arg(data).output().unwrap();
        assert!(accepted.status.success(), "{accepted:?}");
        wait_fenced(&server, lost_in);
        let found = ["/before", "/only-west", "/only-east"].map(|path| has(&server, path));
        assert_eq!(found, [true, true, false]);
        assert!(has_set_aside(&world, id, "/only-east"));
    }
}

#[test]
fn old_primary_stops_serving_after_standby_promotion_even_with_one_way_connectivity() {
    let world = World::new();
    let (promoted, _) = promote(&world);
    promoted.signal(Signal::STOP);
    let east = resume_primary(&world, &unreachable(&world, &[21]));
    create(&east[0], "/only-east");
    let client = Connection::connect(&east[0].client, None).unwrap();
    promoted.signal(Signal::CONT);
    assert!(client.ends());
    for server in &east {
        wait_blocked(server, "conflict");
    }
    assert!(has(&promoted, "/only-west"));
}

#[test]
fn promoted_standby_that_was_down_while_primary_resumed_does_not_serve_even_after_restart() {
    let world = World::new();
    promote(&world).0.kill();
    let east = resume_primary(&world, "");
    create(&east[0], "/only-east");
    let before = version(&east[0].status().unwrap());

    let abandoned = world.start(21, "");
    wait_blocked(&abandoned, "yielded");
    east.into_iter().for_each(Server::kill);
    assert!(abandoned.terminate().success());
    let abandoned = world.start(21, "");
    let east = world.start_voters(&EAST, "");
    let status = wait_blocked(&abandoned, "yielded");
    assert!(has(&east[0], "/only-east"));
    assert_eq!(version(&east[0].status().unwrap()), before);

    // Another forced recovery, while the primary is stopped, chooses the abandoned history after all.
    east.into_iter().chain([abandoned]).for_each(Server::kill);
    let mut chosen = world.start(21, &world.forced(21, status["epoch"].as_u64().unwrap()));
    chosen.wait_serving();
    assert!(has(&chosen, "/only-west"));
}

#[test]
fn promoted_standby_stops_serving_after_primary_removes_it_from_site_registry() {
    let world = World::new();
    let (promoted, _) = promote(&world);
    promoted.signal(Signal::STOP);
    let east = resume_primary(&world, "");
    let stored = survey(&east[0], false).registry.unwrap();
    let mut registry = json!(stored.registry);
    registry["sites"].as_object_mut().unwrap().remove("west");
    registry["removed"] = json!([{"site": "west", "servers": [1, 21], "version": stored.version}]);
    let write = json!({"fromVersion": stored.version, "registry": registry});
    assert_eq!(post(&east[0], REGISTRY_PATH, &write).0, 200);
    assert!(east.iter().all(|server| has(server, "/before")));

    promoted.signal(Signal::CONT);
    wait_blocked(&promoted, "yielded");
    assert!(east.iter().all(|server| !has(server, "/only-west")));
}

#[test]
fn old_primary_with_outdated_shared_secret_waits_and_adopts_new_config_once_secret_matches() {
    let world = World::new();
    let (_promoted, lost_in) = promote(&world);
    world.set_secret(21, "rotated");
    let east = EAST.map(|id| world.start(id, &world.members(&EAST)));
    for server in &east {
        let status = wait_blocked(server, "awaiting-site");
        assert_eq!(status["blocker"]["otherServer"], 21);
    }
    for (server, id) in east.iter().zip(EAST) {
        world.set_secret(id, "rotated");
        wait_for("the forced config", || {
            let status = server.status().filter(|s| s["config"].is_object());
            status.filter(|s| version(s) == super::forced_version(lost_in))
        });
    }
}

#[test]
fn primary_waits_for_its_standby_but_a_promoted_site_not_for_the_one_that_it_replaced() {
    let world = World::new();
    let (east, west) = primary_and_standby(&world);
    west.into_iter().chain(east).for_each(Server::kill);
    let lines = world.members(&EAST);
    let mut east = EAST.map(|id| world.start(id, &lines));
    for server in &east {
        wait_blocked(server, "awaiting-site");
    }
    let standby = world.start(21, "");
    for server in &mut east {
        server.wait_serving();
    }

    let lost_in = epoch(&east[0]);
    east.into_iter().chain([standby]).for_each(Server::kill);
    let lines = world.forced(21, lost_in) + "quorate.site.requireContact=true\n";
    for _ in 0..2 {
        let mut promoted = world.start(21, &lines);
        promoted.wait_serving();
        promoted.kill();
    }
}

/// Runs the `command` from a blocker's message beside `server`, and returns whether it has succeeded.
fn confirm(server: &Server, command: &str) -> bool {
    let mut confirm = quorate();
    confirm.args(command.split(' ').skip(1));
    confirm.env("QUORATE_ADMIN", format!("http://{}", server.admin));
    confirm.output().unwrap().status.success()
}

#[test]
fn only_voter_whose_standby_is_down_serves_after_the_command_that_it_names() {
    let world = World::new();
    let east = world.start_voters(&[11], "");
    let west = world.start_standby(&[21], &[11]);
    create(&east[0], "/before");
    let sites = registry("one", &[("east", &[11]), ("west", &[21])]);
    register(&world, &[&west[0], &east[0]], &sites);
    west.into_iter().chain(east).for_each(Server::kill);

    let mut primary = world.start(11, &world.members(&[11]));
    let status = wait_blocked(&primary, "awaiting-site");
    assert!(confirm(
        &primary,
        status["blocker"]["command"].as_str().unwrap()
    ));
    primary.wait_serving();
    assert!(has(&primary, "/before"));
}

#[test]
fn primary_whose_standby_is_down_serves_after_the_command_that_it_names() {
    let world = World::new();
    let (east, west) = primary_and_standby(&world);
    west.into_iter().chain(east).for_each(Server::kill);
    let mut east = [11, 12].map(|id| world.start(id, &world.members(&EAST)));
    let mut command = String::new();
    for server in &east {
        let status = wait_blocked(server, "awaiting-site");
        command = status["blocker"]["command"].as_str().unwrap().to_owned();
        assert!(server.log_text().contains(&command) && confirm(server, &command));
    }
    east[1].wait_serving();
    assert!(has(&east[1], "/before") && !confirm(&east[1], &command));
    world.start(13, &world.members(&EAST)).wait_serving();
}

#[test]
fn old_primary_server_halts_if_promoted_standby_assigned_its_id_to_another_host() {
    let world = World::new();
    let taken = world
        .line(11)
        .replacen("127.0.0.1", "127.0.0.2", 1)
        .replace(';', ":observer;");
    let mut promoted = world.start(21, &format!("{}{taken}\n", world.forced(21, 1)));
    promoted.wait_serving();
    let old = world.start(11, &(world.members(&[11]) + &world.seeds(&[21])));
    wait_for("the refusal to start", || {
        let log = old.log_text();
        (log.contains("quorate.halted") && log.contains("the id 11 belongs to")).then_some(())
    });
    assert_eq!(old.status(), None);
}
