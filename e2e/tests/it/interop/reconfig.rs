//! Tests reconfiguration of mixed Apache and Quorate ensembles.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use quorate_lab::reconfig as matrix;
use quorate_testkit::peers::{
    Client, Ensemble, Kind, Server, Settings, four_letter, programs, wait_for,
};
use quorate_testkit::progress::Progress;
use zk_wire::client::Request;
use zk_wire::client::request::ReconfigRequest;

use super::cli::{ours, zkcli};
use super::{LIMIT, equal_trees, write_some};

/// Timeout for a role change to take effect on a busy machine.
const SETTLE: Duration = Duration::from_secs(60);

fn settings() -> Settings {
    let extra = [
        "reconfigEnabled=true",
        "skipACL=yes",
        "quorate.admitUnlistedServers=true",
    ];
    Settings {
        extra: extra.map(str::to_owned).into(),
        ..Settings::default()
    }
}

fn line(server: &Server) -> String {
    format!("{};127.0.0.1:{}", server.member_line(), server.ports.client)
}

/// Configures the first three servers as an ensemble. Each further server lists those three and itself.
fn configured(kinds: &[Kind]) -> Result<Ensemble> {
    let ensemble = Ensemble::configured(kinds, &settings())?;
    for (at, server) in ensemble.servers.iter().enumerate() {
        let known = ensemble.servers.iter().enumerate();
        let known = known.filter(|(n, _)| *n < 3 || *n == at);
        let lines: Vec<String> = known.map(|(_, server)| line(server)).collect();
        server.configure(&settings(), &lines)?;
    }
    Ok(ensemble)
}

/// Sends an incremental `reconfig` to server `at`, and returns the new config.
fn reconfig(
    ensemble: &mut Ensemble,
    at: u8,
    joining: Option<String>,
    leaving: Option<&str>,
) -> Result<String> {
    let address = ensemble.server(at)?.client_address();
    let mut client = Client::connect(address, LIMIT)?;
    let change = ReconfigRequest {
        joining,
        leaving: leaving.map(str::to_owned),
        new_members: None,
        from_config: -1,
    };
    let mut answer = client.call(&Request::Reconfig(change))?;
    let text = answer.buffer()?.context("no config in the answer")?;
    Ok(String::from_utf8(text.to_vec())?)
}

/// Reads `/zookeeper/config` from server `id`.
fn config(ensemble: &mut Ensemble, id: u8) -> Result<String> {
    let address = ensemble.server(id)?.client_address();
    let mut client = Client::connect(address, LIMIT)?;
    client.sync()?;
    let (data, _) = client.get("/zookeeper/config", false)?;
    Ok(String::from_utf8(data.unwrap_or_default().to_vec())?)
}

/// Waits until each listed server reports one of the modes that are listed with it, such as `follower`.
fn wait_modes(ensemble: &mut Ensemble, wanted: &[(u8, &[&str])]) -> Result<()> {
    for (id, modes) in wanted {
        let address = ensemble.server(*id)?.client_address();
        wait_for("a mode", SETTLE, || match four_letter::mode(address) {
            Ok(mode) if modes.contains(&mode.as_str()) => Ok(()),
            Ok(mode) => bail!("server {id} is {mode}"),
            Err(e) => bail!("server {id}: {e}"),
        })?;
    }
    Ok(())
}

/// A server of the implementation `fourth` joins three others, becomes a voter, an observer and a voter again, and then
/// the leader is removed. In the end, all servers must have the same tree and membership.
fn joins_and_outlives_the_leader(three: Kind, fourth: Kind) -> Result<()> {
    let mut ensemble = configured(&[three, three, three, fourth])?;
    for id in 1..=3 {
        ensemble.server(id)?.start()?;
    }
    let leader = ensemble.leader()?;
    for id in 1..=3 {
        ensemble.server(id)?.wait_serving(SETTLE)?;
    }
    let address = ensemble.server(leader)?.client_address();
    write_some(address, "/before")?;
    ensemble.server(4)?.start()?;
    wait_modes(&mut ensemble, &[(4, &["follower"])])?;

    let voter = line(ensemble.server(4)?);
    let text = reconfig(&mut ensemble, leader, Some(voter.clone()), None)?;
    ensure!(text.contains(":participant;"), "{text}");
    for id in 1..=4 {
        ensure!(
            config(&mut ensemble, id)?.contains("server.4="),
            "server {id}"
        );
    }
    let observer = voter.replace(';', ":observer;");
    let follower = if leader == 1 { 2 } else { 1 };
    reconfig(&mut ensemble, follower, Some(observer), None)?;
    wait_modes(&mut ensemble, &[(4, &["observer"])])?;
    let address = ensemble.server(4)?.client_address();
    write_some(address, "/observed")?;
    reconfig(&mut ensemble, leader, Some(voter), None)?;
    wait_modes(&mut ensemble, &[(4, &["follower"])])?;

    // An Apache leader that removes itself may close the connection before it replies. The checks below verify the change.
    if let Err(e) = reconfig(&mut ensemble, leader, None, Some(&leader.to_string())) {
        println!("the leader left without an answer: {e}");
    }
    wait_modes(&mut ensemble, &[(leader, &["follower"])])?;
    let next = ensemble.leader()?;
    ensure!(next != leader, "server {leader} still leads");
    for id in 1..=4 {
        ensemble.server(id)?.wait_serving(SETTLE)?;
        let members = config(&mut ensemble, id)?;
        ensure!(!members.contains(&format!("server.{leader}=")), "{members}");
        let address = ensemble.server(id)?.client_address();
        write_some(address, &format!("/after-{id}"))?;
    }
    equal_trees(&ensemble)?;

    // The remaining members must restart from their config files, and serve without the removed server.
    ensemble.server(leader)?.kill()?;
    for id in (1..=4).filter(|id| *id != leader) {
        ensemble.server(id)?.kill()?;
    }
    for id in (1..=4).filter(|id| *id != leader) {
        ensemble.server(id)?.start()?;
    }
    for id in (1..=4).filter(|id| *id != leader) {
        ensemble.server(id)?.wait_serving(SETTLE)?;
        let members = config(&mut ensemble, id)?;
        ensure!(members.contains("server.4="), "server {id}: {members}");
    }
    Ok(())
}

/// Runs a client program and returns what it printed.
fn run(mut command: Command) -> Result<String> {
    let output = command.output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {text}\n{errors}");
    Ok(text)
}

#[test]
fn kazoo_zkcli_and_quorate_cli_change_membership_through_reconfig() -> Result<()> {
    let super_user = "DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=";
    let settings = Settings {
        extra: vec![super_user.to_owned()],
        ..Settings::default()
    };
    let mut ensemble = Ensemble::start(Kind::Quorate, 3, &settings)?;
    let address = ensemble.server(1)?.client_address();
    // Add an observer that does not exist, which does not affect the quorum.
    let joining = "server.9=127.0.0.1:11:12:observer;127.0.0.1:13";
    let mut kazoo = programs::kazoo_reconfig()?;
    kazoo.args([&address.to_string(), joining, "9"]);
    run(kazoo)?;
    ensure!(!config(&mut ensemble, 2)?.contains("server.9="));

    let mut type_lines = zkcli(address)?;
    type_lines.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = type_lines.spawn()?;
    let lines = format!("addauth digest super:pw\nreconfig -add {joining}\nquit\n");
    let mut stdin = child.stdin.take().context("no input")?;
    stdin.write_all(lines.as_bytes())?;
    drop(stdin);
    let output = child.wait_with_output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(text.contains("Committed new configuration"), "{text}");
    ensure!(config(&mut ensemble, 3)?.contains(joining), "{text}");

    let shown = run({
        let mut command = ours(address)?;
        command.arg("config");
        command
    })?;
    ensure!(shown.contains(joining), "{shown}");
    let mut child = ours(address)?
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut stdin = child.stdin.take().context("no input")?;
    stdin.write_all(b"addauth digest super:pw\nreconfig -remove 9\n")?;
    drop(stdin);
    let output = child.wait_with_output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(text.contains("Committed new configuration"), "{text}");
    ensure!(!config(&mut ensemble, 3)?.contains("server.9="), "{text}");
    Ok(())
}

#[test]
fn apache_server_joins_quorate_ensemble_and_survives_leader_loss() -> Result<()> {
    joins_and_outlives_the_leader(Kind::Quorate, Kind::Apache)
}

#[test]
fn quorate_server_joins_apache_ensemble_and_survives_leader_loss() -> Result<()> {
    joins_and_outlives_the_leader(Kind::Apache, Kind::Quorate)
}

/// Runs a subset of the reconfiguration cases. `quorate-e2e reconfig-matrix` runs all of them.
#[test]
fn ensemble_grows_from_one_to_five_and_shrinks_back_despite_leader_losses() -> Result<()> {
    for (mix, losses) in [("qqqqq", 1), ("aqaqa", 0)] {
        let arguments = matrix::Arguments {
            mixes: vec![mix.parse()?],
            losses,
            short: true,
            seed: 1,
        };
        matrix::run(&Progress::default(), &arguments)?;
    }
    Ok(())
}
