//! Tests sites with real processes: joining from seeds, the survey, the registry, a switchover and a forced promotion.
//!
//! One server of the second site has a lower id than the voters of the first, and the other a higher one.

mod forks;
pub(crate) mod world;

use std::fs;

use quorate_admin::site::{Answer, REGISTRY_NODE, REGISTRY_PATH};
use quorate_testkit::peers::Connection;
use serde_json::{Value, json};
use zk_wire::client::{ErrorCode, Request};

use crate::process::{Server, page, wait_for};
use world::{
    EAST, WEST, World, create, forced_version, has, post, register, registry, serving, survey,
    version, wait_failure,
};

/// Starts the primary site `EAST` and the standby site `WEST`, and creates the site registry and the znode `/before`.
fn primary_and_standby(world: &World) -> (Vec<Server>, Vec<Server>) {
    let east = world.start_voters(&EAST, "");
    let west = world.start_standby(&WEST, &EAST);
    create(&east[0], "/before");
    let all: Vec<&Server> = west.iter().chain(&east).collect();
    register(
        world,
        &all,
        &registry("one", &[("east", &EAST), ("west", &WEST)]),
    );
    (east, west)
}

fn epoch(server: &Server) -> u64 {
    server.status().unwrap()["epoch"].as_u64().unwrap()
}

/// Waits until a server serves as a non-voter under the membership that a recovery in `epoch` forced.
fn wait_fenced(server: &Server, epoch: u64) {
    let status = wait_for("the forced config", || {
        server
            .status()
            .filter(|s| s["serving"] == true && version(s) == forced_version(epoch))
    });
    assert_eq!(
        (&status["joining"], &status["leader"]),
        (&json!(true), &json!(21))
    );
}

fn reports_conflict(server: &Server) -> bool {
    page(&server.admin, "/metrics").contains("zk_blocked{reason=\"conflict\"} 1")
}

#[test]
fn server_without_member_list_waits_for_seed_servers_then_joins_as_non_voter() {
    let world = World::new();
    let west = WEST.map(|id| world.start(id, &world.seeds(&EAST)));
    let status = wait_failure(&west[0], &format!("127.0.0.1:{}", world.ports[&13].client));
    assert_eq!(
        (&status["role"], &status["history"]),
        (&json!("looking"), &json!("lost"))
    );
    assert_eq!(status["config"]["members"], json!([]));
    for (path, code) in [
        ("/livez", "200"),
        ("/readyz", "503"),
        ("/metrics", "200"),
        ("/v1/overview", "200"),
    ] {
        assert_eq!(&page(&west[0].admin, path)[9..12], code, "{path}");
    }
    assert_eq!(survey(&west[0], false).problems.len(), EAST.len());

    let east = world.start_voters(&EAST, "");
    for (server, id) in serving(west.into_iter()).iter().zip(WEST) {
        let status = server.status().unwrap();
        assert_eq!(
            (&status["joining"], &status["config"]["voters"]),
            (&json!(true), &json!(EAST))
        );
        assert_eq!(status["peerFailures"], Value::Null);
        create(server, &format!("/{id}"));
        assert!(has(&east[0], &format!("/{id}")));
    }
}

#[test]
fn server_without_members_or_seeds_starts_serving_once_config_file_lists_members() {
    let world = World::new();
    let mut server = world.start(11, "");
    wait_failure(&server, "there are no seeds");
    world.configure(11, &world.members(&[11]));
    assert_eq!(server.wait_serving()["role"], "leader");
}

#[test]
fn standby_joins_ensemble_with_reconfig_disabled_and_reports_its_servers_reachable() {
    for words in ["srvr,conf", "srvr"] {
        let world = World::new();
        let lines = format!(
            "reconfigEnabled=false\n4lw.commands.whitelist={words}\nquorate.admitUnlistedServers=true\n"
        );
        let external = world.start_external(&EAST, &lines);
        let before = epoch(&external[0]);
        for server in &world.start_standby(&WEST, &EAST[..1]) {
            let survey = survey(server, true);
            assert_eq!(survey.servers.keys().copied().collect::<Vec<_>>(), EAST);
            for surveyed in survey.servers.values() {
                let Answer::External(status) = &surveyed.answer else {
                    panic!("{surveyed:?}");
                };
                assert!(status.mode.is_some(), "{status:?}");
                assert_eq!(
                    status.config_version.as_deref(),
                    words.contains("conf").then_some("0")
                );
                assert_eq!(surveyed.unreachable, Some(Vec::new()));
            }
        }
        assert_eq!(epoch(&external[0]), before);
    }
}

#[test]
fn wrong_or_missing_shared_secret_is_reported_and_server_joins_once_it_is_corrected() {
    let world = World::new();
    let east = world.start_voters(&[11], "");
    register(
        &world,
        &[&east[0]],
        &registry("one", &[("east", &[11]), ("west", &[21])]),
    );
    world.set_secret(21, "other");
    let mut west = world.start(21, &world.seeds(&[11]));
    wait_failure(&west, "different site secret");
    let reason = || match survey(&east[0], false).servers[&21].answer.clone() {
        Answer::Silent(reason) => reason,
        other @ (Answer::Site(_) | Answer::External(_)) => panic!("{other:?}"),
    };
    assert!(reason().contains("different site secret"), "{}", reason());
    fs::remove_file(world.home(21).join("secret")).unwrap();
    wait_failure(&west, "secret is missing");
    assert!(reason().contains("secret is missing"), "{}", reason());
    world.set_secret(21, "shared");
    west.wait_serving();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn joining_server_with_id_of_existing_member_reports_conflict_and_does_not_join() {
    let (world, other) = (World::new(), World::new());
    let _east = world.start_voters(&[11], "");
    let clone = other.start_on("127.0.0.2", 11, &world.seeds(&[11]));
    let status = wait_failure(&clone, "the id 11 belongs to the server on 127.0.0.1");
    assert_eq!(status["config"]["members"], json!([]));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the address 127.0.0.2")]
fn cross_site_status_lists_servers_of_all_sites_and_reports_unreachable_ports() {
    let world = World::new();
    let (east, mut west) = primary_and_standby(&world);
    let before = epoch(&east[0]);
    for server in [&east[0], &west[0]] {
        let survey = survey(server, true);
        assert_eq!(survey.registry.unwrap().registry.lineage, "one");
        assert_eq!((survey.servers.len(), survey.problems), (4, Vec::new()));
        for (id, surveyed) in survey.servers {
            let is_it = matches!(&surveyed.answer, Answer::Site(page) if page.server_id == id && page.serving);
            assert!(is_it, "{surveyed:?}");
            assert_eq!(surveyed.unreachable, Some(Vec::new()));
        }
    }
    assert_eq!(epoch(&east[0]), before);

    // Server 21 now listens on another host than the registered one.
    west.pop().unwrap().kill();
    let mut moved = world.start_on("127.0.0.2", 21, "");
    moved.wait_serving();
    let failures = survey(&east[0], true).servers[&21]
        .unreachable
        .clone()
        .unwrap();
    let expected = format!(
        "server 11 cannot reach the election port 127.0.0.1:{}",
        world.ports[&21].election
    );
    assert!(
        failures.len() == 1 && failures[0].starts_with(&expected),
        "{failures:?}"
    );

    east.into_iter().for_each(Server::kill);
    let admin_port = format!("127.0.0.1:{}", world.ports[&11].admin);
    let answer = survey(&moved, false).servers[&11].answer.clone();
    assert!(
        matches!(&answer, Answer::Silent(why) if why.contains(&admin_port)),
        "{answer:?}"
    );
}

#[test]
fn site_registry_znode_accepts_only_version_checked_admin_updates_and_no_client_writes() {
    let world = World::new();
    let east = world.start_voters(&[11], "");
    let west = world.start_standby(&[21], &[11]);
    let registry = registry("one", &[("east", &[11])]);
    let write = |server: &Server, from: Option<i32>| {
        let (status, body) = post(
            server,
            REGISTRY_PATH,
            &json!({"fromVersion": from, "registry": registry}),
        );
        (status, body["version"].as_i64())
    };
    assert_eq!(write(&west[0], Some(0)), (409, None));
    assert_eq!(write(&west[0], None), (200, Some(0)));
    assert_eq!(write(&east[0], None), (409, None));
    assert_eq!(write(&east[0], Some(0)), (200, Some(1)));
    assert_eq!(write(&west[0], Some(0)), (409, None));

    let mut client = Connection::connect(&east[0].client, None).unwrap();
    let delete = |path: String| Request::Delete { path, version: -1 };
    let set = Request::SetData {
        path: REGISTRY_NODE.into(),
        data: None,
        version: -1,
    };
    for (request, refusal) in [
        (set, ErrorCode::NoAuth),
        (delete(format!("{REGISTRY_NODE}/pin")), ErrorCode::NoAuth),
        (delete(REGISTRY_NODE.into()), ErrorCode::NoAuth),
    ] {
        assert_eq!(
            client.call(&request).unwrap().error,
            refusal.to_wire(),
            "{request:?}"
        );
    }
    assert_eq!(survey(&east[0], false).registry.unwrap().version, 1);
}

#[test]
fn voters_move_to_standby_site_and_back_without_restart_or_client_disconnect() {
    let world = World::new();
    let (east, west) = primary_and_standby(&world);
    let all: Vec<&Server> = east.iter().chain(&west).collect();
    let instances = || {
        all.iter()
            .map(|s| s.status().unwrap()["instanceId"].clone())
            .collect::<Vec<_>>()
    };
    let before = instances();
    let mut clients: Vec<Connection> = all
        .iter()
        .map(|s| Connection::connect(&s.client, None).unwrap())
        .collect();
    let add = |id| (json!({"joining": [world.line(id)]}), id, true);
    let remove = |id: u8| (json!({"leaving": [id]}), id, false);
    let steps = [add(1), add(21), remove(11), remove(12), remove(13), add(11)];
    for (step, (change, id, votes)) in steps.into_iter().enumerate() {
        // The reply is not checked, because it may be lost when the leader is removed.
        post(&west[0], "/v1/reconfig", &change);
        for (at, (server, client)) in all.iter().zip(&mut clients).enumerate() {
            wait_for("the new config", || {
                let status = server.status().filter(|s| s["serving"] == true)?;
                let is_voter = status["config"]["voters"].as_array()?.contains(&json!(id));
                (is_voter == votes).then_some(())
            });
            assert_eq!(
                client
                    .create(&format!("/{step}-{at}"), b"", 0)
                    .unwrap()
                    .error,
                0
            );
        }
    }
    assert_eq!(instances(), before);
}

#[test]
fn standby_keeps_its_data_and_reports_conflict_if_primary_is_rebuilt_empty_at_same_addresses() {
    let world = World::new();
    let (east, mut west) = primary_and_standby(&world);
    let before = west[1].status().unwrap();
    assert_eq!(before["lineage"]["final"], true);
    assert!(!reports_conflict(&west[1]));
    east.into_iter().for_each(Server::kill);
    for id in EAST {
        fs::remove_dir_all(world.home(id).join("data")).unwrap();
    }
    let rebuilt = world.start_voters(&EAST, "");
    create(&rebuilt[0], "/unrelated");

    for (server, id) in west.iter().zip(WEST) {
        let status = wait_for("the refusal", || {
            server
                .status()
                .filter(|s| s["blocker"]["reason"] == "conflict")
        });
        assert_eq!(status["serving"], false);
        assert_eq!(status["lineage"], before["lineage"]);
        let command = format!("quorate accept-loss {}/data", world.home(id).display());
        assert_eq!(status["blocker"]["command"], command);
        let ready = page(&server.admin, "/readyz");
        assert!(
            &ready[9..12] == "503" && ready.contains(&command),
            "{ready}"
        );
        assert!(reports_conflict(server));
        wait_for("the remedy in the log", || {
            server.log_text().contains(&command).then_some(())
        });
    }
    let answer = survey(&west[1], false).servers[&11].answer.clone();
    assert!(
        matches!(&answer, Answer::Silent(why) if why.contains("another ensemble")),
        "{answer:?}"
    );

    let lost_in = epoch(&west[1]);
    rebuilt.into_iter().chain(west.pop()).for_each(Server::kill);
    let mut promoted = world.start(21, &world.forced(21, lost_in));
    let status = promoted.wait_serving();
    assert_eq!(status["lineage"], before["lineage"]);
    assert_eq!(status["forks"][0]["kind"], "forced-recovery");
    wait_fenced(&west[0], lost_in);
    for server in [&promoted, &west[0]] {
        assert!(has(server, "/before") && !has(server, "/unrelated"));
        assert!(!reports_conflict(server));
    }
}

#[test]
fn server_does_not_adopt_membership_config_from_unrelated_ensemble() {
    let world = World::new();
    let east = world.start_voters(&[11], "");
    register(&world, &[&east[0]], &registry("one", &[("east", &[11])]));
    let before = east[0].status().unwrap();

    // Two unrelated ensembles contact server 11, which compares memberships before it responds. Server 1 has no lineage
    // (ensemble identity), and server 21 gets a different one.
    let unproven = world.start(1, &(world.forced(1, 1) + &world.seeds(&[11])));
    wait_for("the yield", || {
        let status = unproven.status();
        status.filter(|s| s["blocker"]["reason"] == "yielded")
    });
    let mut other = world.start(21, &world.forced(21, 1));
    other.wait_serving();
    register(&world, &[&other], &registry("two", &[("west", &[21])]));
    other.kill();
    let mut other = world.start(21, &world.seeds(&[11]));
    other.wait_serving();
    let problems = survey(&other, false).problems;
    assert!(
        problems.len() == 1 && problems[0].contains("another ensemble"),
        "{problems:?}"
    );

    create(&east[0], "/after");
    let after = east[0].status().unwrap();
    assert_eq!(
        (&after["instanceId"], version(&after)),
        (&before["instanceId"], version(&before))
    );
}
