//! Runs `life.sh`, which executes the manual's steps for servers on plain Linux machines, and the runbooks. It needs root.

use std::process::Command;

use anyhow::{Result, ensure};
use quorate_testkit::progress::Progress;
use quorate_testkit::released;
use quorate_testkit::tools::debian;

#[test]
fn manual_for_machines_works_from_the_installation_to_the_runbooks() -> Result<()> {
    let status = Command::new(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/machines/life.sh"
    ))
    .env(
        "QUORATE_EARLIER_BIN",
        released::directory()?.join("quorate"),
    )
    .env("PROMETHEUS_BIN", debian::prometheus(&Progress::default())?)
    .status()?;
    ensure!(status.success(), "life.sh ended with {status}");
    Ok(())
}
