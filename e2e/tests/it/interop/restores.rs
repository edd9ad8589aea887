//! Tests restoring a subtree into an ensemble that includes Apache servers.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, four_letter, tree};
use zk_wire::Acl;
use zk_wire::client::Request;

use super::{LIMIT, SEQUENTIAL, equal_trees, write_some};

#[test]
fn subtree_restored_from_apache_data_files_replicates_to_apache_followers() -> Result<()> {
    let mut old = Ensemble::start(Kind::Apache, 1, &Settings::default())?;
    let old = old.server(1)?;
    write_some(old.client_address(), "/a")?;
    let mut client = Client::connect(old.client_address(), LIMIT)?;
    client.delete("/a/n-0000000002/child")?;
    let (path, acl) = ("/a/n-0000000001".into(), Some(vec![Acl::world(1)]));
    client.call(&Request::SetAcl {
        path,
        acl,
        version: 0,
    })?;
    client.close()?;
    let before = tree::read(old.client_address())?;
    old.kill()?;

    let mut ensemble = Ensemble::configured(
        &[Kind::Apache, Kind::Quorate, Kind::Quorate],
        &Settings::default(),
    )?;
    for id in [1, 3] {
        ensemble.server(id)?.start_as_founder()?;
    }
    ensure!(ensemble.leader()? == 3, "the higher id leads");
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    let ours = ensemble.server(2)?;
    let mut command = Command::new(std::env::var("QUORATE_BIN")?);
    command
        .arg("restore")
        .arg(old.data_directory())
        .args(["--path", "/a", "--yes"]);
    command.arg("--data-dir").arg(ours.data_directory());
    let output = command
        .arg(format!("--admin={}", ours.admin_address()))
        .output()?;
    ensure!(output.status.success(), "{output:?}");

    for restarts in [false, true] {
        if restarts {
            ensemble.server(1)?.kill()?;
            ensemble.start_all()?;
            ensemble.wait_serving()?;
        }
        tree::check_restored(&before, &equal_trees(&ensemble)?, "/a")?;
        let mntr = four_letter::ask(ensemble.server(1)?.client_address(), "mntr")?;
        ensure!(mntr.contains("zk_digest_mismatches_count\t0"), "{mntr}");
    }
    let mut client = Client::connect(ensemble.server(1)?.client_address(), LIMIT)?;
    let next = client
        .create("/a/n-", b"", SEQUENTIAL)
        .context("the next node")?;
    ensure!(next == "/a/n-0000000150", "{next}");
    Ok(())
}
