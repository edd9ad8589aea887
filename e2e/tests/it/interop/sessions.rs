//! Compares local sessions, moved sessions and read-only mode. Each scenario runs on three Apache servers and three
//! Quorate servers, and the results are compared line by line. The scenarios avoid intentional differences.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use quorate_testkit::peers::client::flags::{EPHEMERAL, EPHEMERAL_SEQUENTIAL, PERSISTENT};
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Client, Ensemble, Failure, Kind, Settings, four_letter, wait_for};
use zk_wire::Acl;
use zk_wire::client::request::{CreateOp, CreateRequest, NO_TTL};
use zk_wire::client::{ConnectResponse, MultiOp, Request};

const LIMIT: Duration = Duration::from_secs(10);

/// The recorded results of a scenario, one line per event.
type Scenario = Vec<String>;

fn settings(extra: &[&str], properties: &[&str]) -> Settings {
    let own = |lines: &[&str]| lines.iter().map(ToString::to_string).collect();
    Settings {
        extra: own(extra),
        properties: own(properties),
        in_memory: true,
        ..Settings::default()
    }
}

/// Runs a scenario on Apache and on Quorate, checks that the recorded results are equal, and returns them.
fn run_on_both(
    settings: &Settings,
    run: fn(&mut Ensemble) -> Result<Scenario>,
) -> Result<Scenario> {
    let mut scenarios = Vec::new();
    for kind in [Kind::Apache, Kind::Quorate] {
        let mut ensemble = Ensemble::start(kind, 3, settings)?;
        scenarios.push(run(&mut ensemble)?);
    }
    let ours = scenarios.pop().unwrap_or_default();
    let theirs = scenarios.pop().unwrap_or_default();
    ensure!(
        ours == theirs,
        "Apache tells:\n{}\nQuorate tells:\n{}",
        theirs.join("\n"),
        ours.join("\n")
    );
    Ok(ours)
}

/// The names and client addresses of the two followers and the leader.
fn places(ensemble: &Ensemble) -> Result<[(&'static str, SocketAddr); 3]> {
    let leader = usize::from(ensemble.leader()?) - 1;
    let addresses = ensemble.addresses();
    let at = |n: usize| {
        *addresses
            .iter()
            .cycle()
            .nth(leader + n)
            .expect("three servers")
    };
    Ok([("follower", at(1)), ("other", at(2)), ("leader", at(0))])
}

fn create_op(path: &str, flags: i32, op: CreateOp) -> (CreateRequest, CreateOp) {
    let create = CreateRequest {
        path: path.to_owned(),
        data: None,
        acl: Some(vec![Acl::world(31)]),
        flags,
        ttl_ms: NO_TTL,
    };
    (create, op)
}

fn multi(nodes: &[(&str, i32)]) -> Vec<MultiOp> {
    let op = |(path, flags): &(&str, i32)| {
        let (create, op) = create_op(path, *flags, CreateOp::Create);
        MultiOp::Create { create, op }
    };
    nodes.iter().map(op).collect()
}

/// Describes the outcome of a request, without details that differ between runs.
fn ended<T>(outcome: &Result<T, Failure>) -> String {
    match outcome {
        Ok(_) => "done".into(),
        Err(Failure::Refused(code)) => format!("error {code}"),
        Err(Failure::Lost(_)) => "connection lost".into(),
        Err(Failure::Session) => "session refused".into(),
        Err(Failure::Reply(why)) => format!("no reply: {why}"),
    }
}

fn counter(client: &Client) -> i64 {
    client.last_zxid() & 0xffff_ffff
}

fn resumed(address: SocketAddr, session: &ConnectResponse) -> String {
    ended(&Client::resume(address, LIMIT, session))
}

/// Counts the transactions that `between` causes, from the zxids of a write by `witness` before it and after it.
fn cost(witness: &mut Client, mut between: impl FnMut() -> Result<()>) -> Result<i64> {
    witness.set("/", b"before")?;
    let before = counter(witness);
    between()?;
    witness.set("/", b"behind")?;
    Ok(counter(witness) - before - 1)
}

fn local_scenario(ensemble: &mut Ensemble) -> Result<Scenario> {
    let mut scenario = Scenario::new();
    let all = places(ensemble)?;
    let [_, (_, other), _] = all;
    let mut witness = Client::connect(other, LIMIT)?;
    for (name, address) in all {
        let cost = cost(&mut witness, || {
            let mut client = Client::connect(address, LIMIT)?;
            client.get("/", false)?;
            Ok(client.close()?)
        })?;
        scenario.push(format!("{name}: a session costs {cost} transactions"));
        let mut client = Client::connect(address, LIMIT)?;
        let session = client.session().clone();
        let path = format!("/{name}");
        scenario.push(format!(
            "write {}",
            ended(&client.create(&path, b"", PERSISTENT))
        ));
        if address != other {
            scenario.push(format!("elsewhere {}", resumed(other, &session)));
        }
        let mut client = Client::resume(address, LIMIT, &session)?;
        scenario.push(format!("here again {}", ended(&client.get(&path, false))));
        for (n, flags) in [EPHEMERAL, EPHEMERAL_SEQUENTIAL].into_iter().enumerate() {
            let path = format!("{path}/e{n}");
            client.set("/", b"")?;
            let before = counter(&client);
            let created = client.create(&path, b"", flags);
            let taken = counter(&client) - before;
            scenario.push(format!(
                "ephemeral {}, {taken} transactions",
                ended(&created)
            ));
        }
        let results = client.multi(multi(&[("/m", PERSISTENT), ("/m/e", EPHEMERAL)]));
        scenario.push(format!("multi {}", results_of(results)));
        let (create, op) = create_op("/c", EPHEMERAL, CreateOp::Container);
        let container = Client::connect(address, LIMIT)?.call(&Request::Create { create, op });
        scenario.push(format!("container {}", ended(&container)));
        let moved = Client::resume(other, LIMIT, &session);
        scenario.push(format!("now elsewhere {}", ended(&moved)));
        if let Ok(moved) = moved {
            scenario.push(format!("the end {}", ended(&moved.close())));
        }
        witness.sync()?;
        scenario.push(format!("left {:?}", witness.children(&path)?));
        scenario.push(format!("multi left {}", ended(&witness.get("/m", false))));
        if witness.get("/m", false).is_ok() {
            witness.delete("/m")?;
        }
    }
    Ok(scenario)
}

fn results_of(results: Result<Vec<zk_wire::client::MultiResult>, Failure>) -> String {
    match results {
        Ok(results) => format!("{results:?}"),
        Err(error) => ended::<()>(&Err(error)),
    }
}

#[test]
fn local_session_upgrade_matches_apache() -> Result<()> {
    let lines = [
        "localSessionsEnabled=true",
        "localSessionsUpgradingEnabled=true",
    ];
    let scenario = run_on_both(&settings(&lines, &[]), local_scenario)?;
    for line in [
        "leader: a session costs 0 transactions",
        "elsewhere session refused",
        "ephemeral done, 2 transactions",
        "ephemeral done, 1 transactions",
        "container error -112",
        "now elsewhere done",
    ] {
        ensure!(
            scenario.iter().any(|l| l == line),
            "{line:?} is not in {scenario:#?}"
        );
    }
    Ok(())
}

#[test]
fn local_session_without_upgrading_is_refused_ephemerals_as_on_apache() -> Result<()> {
    let scenario = run_on_both(
        &settings(&["localSessionsEnabled=true"], &[]),
        local_scenario,
    )?;
    let refused = scenario
        .iter()
        .filter(|l| l.starts_with("ephemeral error -120, 1 "));
    ensure!(refused.count() == 6, "{scenario:#?}");
    Ok(())
}

fn moved_scenario(ensemble: &mut Ensemble) -> Result<Scenario> {
    let mut scenario = Scenario::new();
    let [follower, (_, other), leader] = places(ensemble)?;
    for (name, address) in [follower, leader] {
        for close in [false, true] {
            let mut old = Client::connect(address, LIMIT)?;
            let session = old.session().clone();
            let path = format!("/{name}-{close}");
            old.create(&path, b"", EPHEMERAL)?;
            let mut new = Client::resume(other, LIMIT, &session)?;
            scenario.push(format!(
                "{name}, then another: {}",
                ended(&new.get(&path, false))
            ));
            if close {
                scenario.push(format!("old closes {}", ended(&old.close())));
                // Poll, because the other server learns a moment later that the session is closed.
                let asked = Instant::now();
                while new.get("/", false).is_ok() {
                    ensure!(asked.elapsed() < LIMIT, "a closed session reads on");
                }
                scenario.push(format!("again {}", resumed(other, &session)));
                continue;
            }
            scenario.push(format!("old reads {}", ended(&old.get("/", false))));
            scenario.push(format!("old pings {}", ended(&old.call(&Request::Ping))));
            scenario.push(format!("old syncs {}", ended(&old.sync())));
            scenario.push(format!(
                "old writes {}",
                ended(&old.create("/o", b"", PERSISTENT))
            ));
            scenario.push(format!("old reads {}", ended(&old.get("/", false))));
            let mut old = Client::resume(address, LIMIT, &session)?;
            let results = new.multi(multi(&[("/m", PERSISTENT)]));
            scenario.push(format!("back, the other's multi {}", results_of(results)));
            scenario.push(format!("and here {}", ended(&old.set(&path, b"x"))));
            scenario.push(format!("the end {}", ended(&old.close())));
        }
    }
    Ok(scenario)
}

#[test]
fn session_move_between_servers_matches_apache() -> Result<()> {
    let scenario = run_on_both(&settings(&[], &[]), moved_scenario)?;
    ensure!(
        scenario.iter().any(|l| l == "old writes connection lost"),
        "{scenario:#?}"
    );
    Ok(())
}

fn wait_read_only(address: SocketAddr, wanted: &str) -> Result<()> {
    wait_for(
        "the mode that isro tells",
        START_LIMIT,
        || match four_letter::ask(address, "isro") {
            Ok(reported) if reported == wanted => Ok(()),
            other => bail!("{other:?}"),
        },
    )
}

fn read_only_scenario(ensemble: &mut Ensemble) -> Result<Scenario> {
    let mut scenario = Scenario::new();
    let address = ensemble.server(1)?.client_address();
    let mut global = Client::connect(address, LIMIT)?;
    global.create("/a", b"x", EPHEMERAL)?;
    let session = global.session().clone();
    for id in [2, 3] {
        ensemble.server(id)?.kill()?;
    }
    wait_read_only(address, "ro")?;
    scenario.push(format!(
        "without asking {}",
        ended(&Client::connect(address, LIMIT))
    ));
    let renewed = Client::connect_read_only(address, LIMIT, Some(&session));
    scenario.push(format!("a session of all {}", ended(&renewed)));
    let mut client = Client::connect_read_only(address, LIMIT, None)?;
    scenario.push(format!("read-only {:?}", client.session().read_only));
    scenario.push(format!("read {}", ended(&client.get("/a", true))));
    for (what, request) in [
        (
            "sync",
            Request::Sync {
                path: Some("/".into()),
            },
        ),
        (
            "set",
            Request::SetData {
                path: "/a".into(),
                data: None,
                version: -1,
            },
        ),
        (
            "delete",
            Request::Delete {
                path: "nonsense".into(),
                version: -1,
            },
        ),
        ("multi", Request::Multi(multi(&[("/m", EPHEMERAL)]))),
        ("empty multi", Request::Multi(Vec::new())),
        ("ping", Request::Ping),
        ("whoami", Request::WhoAmI),
    ] {
        scenario.push(format!("{what} {}", ended(&client.call(&request))));
    }
    let here = client.session().clone();
    let again = Client::connect_read_only(address, LIMIT, Some(&here));
    scenario.push(format!("renewed {}", ended(&again)));
    if let Ok(again) = again {
        scenario.push(format!("the end {}", ended(&again.close())));
    }
    let mut last = Client::connect_read_only(address, LIMIT, None)?;
    let there = last.session().clone();
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    wait_read_only(address, "rw")?;
    scenario.push(format!("old connection {}", ended(&last.get("/", false))));
    scenario.push(format!("renewed {}", resumed(address, &there)));
    let mut client = Client::connect_read_only(address, LIMIT, Some(&session))?;
    scenario.push(format!("read-only {:?}", client.session().read_only));
    scenario.push(format!(
        "the session of all {}",
        ended(&client.get("/a", false))
    ));
    Ok(scenario)
}

#[test]
fn read_only_mode_replies_match_apache() -> Result<()> {
    let lines = [
        "localSessionsEnabled=true",
        "localSessionsUpgradingEnabled=true",
    ];
    let settings = settings(&lines, &["readonlymode.enabled=true"]);
    let scenario = run_on_both(&settings, read_only_scenario)?;
    for line in [
        "without asking connection lost",
        "read-only Some(true)",
        "set error -119",
        "sync error -119",
        "old connection connection lost",
    ] {
        ensure!(
            scenario.iter().any(|l| l == line),
            "{line:?} is not in {scenario:#?}"
        );
    }
    Ok(())
}
