//! Tests that client histories are linearizable under faults.

use anyhow::{Result, ensure};
use quorate_lab::histories::{self, Arguments};
use quorate_testkit::progress::Progress;

#[test]
fn histories_are_linearizable() -> Result<()> {
    check(&Arguments {
        minutes: 2,
        mixes: Vec::new(),
        seed: 7,
        delay: 0,
    })
}

#[test]
fn histories_are_linearizable_when_followers_commit_before_the_leader() -> Result<()> {
    check(&Arguments {
        minutes: 2,
        mixes: vec!["qqq".parse()?],
        seed: 8,
        delay: 5,
    })
}

fn check(arguments: &Arguments) -> Result<()> {
    let summary = histories::run(&Progress::default(), arguments)?;
    ensure!(
        summary.operations > 5000,
        "only {} operations",
        summary.operations
    );
    Ok(())
}
