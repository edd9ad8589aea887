//! Tests the closing of client connections on request, and before an observer stops.

use std::thread;
use std::time::Duration;

use quorate_admin::balance::{LOAD_PATH, SHED_PATH};
use quorate_testkit::peers::Client;
use quorate_testkit::peers::client::flags;
use quorate_testkit::peers::config::{Role, write_ensemble};
use quorate_testkit::plain_http;
use serde_json::{Value, json};

use crate::ensemble::start_all;
use crate::process::{Server, standalone};

const LIMIT: Duration = Duration::from_secs(20);

fn request(server: &Server, method: &str, path: &str, body: &Value) -> Result<Value, String> {
    let (admin, route) = (server.admin.parse().unwrap(), format!("{method} {path}"));
    let reply = plain_http::send_content(
        admin,
        &route,
        ("application/json", &body.to_string()),
        LIMIT,
    )
    .unwrap();
    reply
        .ok()
        .map(|text| serde_json::from_str(&text).unwrap())
        .map_err(|error| error.to_string())
}

/// Connects ten clients. The first two hold locks.
fn clients(server: &Server) -> Vec<Client> {
    let mut clients: Vec<_> = (0..10)
        .map(|_| Client::connect(server.client.parse().unwrap(), LIMIT).unwrap())
        .collect();
    for holder in &mut clients[..2] {
        holder
            .create("/lock-", b"", flags::EPHEMERAL_SEQUENTIAL)
            .unwrap();
    }
    clients
}

fn connected(clients: &mut [Client]) -> Vec<usize> {
    (0..clients.len())
        .filter(|index| clients[*index].sync().is_ok())
        .collect()
}

#[test]
fn shed_route_spares_lock_holders_unless_asked_and_sessions_can_resume() {
    let (server, _dir) = standalone("");
    let mut clients = clients(&server);
    assert_eq!(
        request(&server, "GET", LOAD_PATH, &json!({})),
        Ok(json!({"connections": 10, "movable": 8}))
    );
    assert_eq!(
        request(&server, "POST", SHED_PATH, &json!({"count": 10})),
        Ok(json!({"closed": 8}))
    );
    assert_eq!(connected(&mut clients), [0, 1]);
    let all = json!({"count": 10, "includeSensitive": true});
    assert_eq!(
        request(&server, "POST", SHED_PATH, &all),
        Ok(json!({"closed": 2}))
    );
    assert!(connected(&mut clients).is_empty());
    let mut resumed =
        Client::resume(server.client.parse().unwrap(), LIMIT, clients[0].session()).unwrap();
    resumed.get("/lock-0000000000", false).unwrap();
}

#[test]
fn shed_connections_command_closes_the_percentage_with_lock_holders_last() {
    let (server, _dir) = standalone("");
    let mut clients = clients(&server);
    let reply = request(
        &server,
        "POST",
        "/commands/shed_connections",
        &json!({"percentage": 80}),
    );
    let expected = json!({"connections_shed": 8, "percentage_requested": 80, "command": "shed_connections", "error": null});
    assert_eq!(reply, Ok(expected));
    assert_eq!(connected(&mut clients), [0, 1]);
}

#[test]
fn shedding_without_a_login_is_refused() {
    let (server, _dir) = standalone("quorate.admin.trustLoopback=false\n");
    let mut clients = clients(&server);
    for (path, body) in [
        ("/commands/shed", json!({"percentage": 100})),
        (SHED_PATH, json!({"count": 10})),
    ] {
        let error = request(&server, "POST", path, &body).unwrap_err();
        assert!(error.contains("401"), "{error}");
    }
    assert_eq!(connected(&mut clients).len(), 10);
}

/// Runs `close` while eight clients write to `server` without pause. Checks at `witness` that exactly the acknowledged
/// writes were executed.
fn check_no_unknown_outcome(server: &str, witness: &str, close: impl FnOnce()) {
    let writers: Vec<_> = (0..8)
        .map(|index| {
            let (mut client, path) = (
                Client::connect(server.parse().unwrap(), LIMIT).unwrap(),
                format!("/{index}"),
            );
            client.create(&path, b"", flags::PERSISTENT).unwrap();
            thread::spawn(move || {
                (
                    (0..).find(|_| client.set(&path, b"").is_err()).unwrap(),
                    path,
                )
            })
        })
        .collect();
    close();
    let acknowledged: Vec<(i32, String)> = writers
        .into_iter()
        .map(|writer| writer.join().unwrap())
        .collect();
    let mut reader = Client::connect(witness.parse().unwrap(), LIMIT).unwrap();
    for (count, path) in acknowledged {
        assert_eq!(reader.get(&path, false).unwrap().1.version, count, "{path}");
    }
}

#[test]
fn write_that_is_cut_off_by_shedding_was_not_executed() {
    let (server, _dir) = standalone("");
    check_no_unknown_outcome(&server.client, &server.client, || {
        assert_eq!(
            request(&server, "POST", SHED_PATH, &json!({"count": 8})),
            Ok(json!({"closed": 8}))
        );
    });
}

#[test]
fn stopping_observer_closes_its_connections_between_requests() {
    let dir = tempfile::tempdir().unwrap();
    let roles = [Role::Implicit, Role::Implicit, Role::Observer];
    let configs = write_ensemble(dir.path(), &roles, "").unwrap();
    let mut servers = start_all(&configs);
    let observer = servers.pop().unwrap();
    check_no_unknown_outcome(&observer.client.clone(), &servers[0].client, || {
        assert!(observer.terminate().success())
    });
}
