//! Checks that the stages of the full test tier include every check of `kube-test --long`, and that the nightly workflow runs
//! every stage.

use std::process::Command;

use quorate_testkit::docs::root;
use quorate_testkit::shell;
use xtask::full_tier::STAGES;

use crate::built;

fn long_checks(names: &[&str]) -> Vec<String> {
    let mut command = Command::new(built("QUORATE_BIN").with_file_name("quorate-e2e"));
    command.args(["kube-test", "--long", "--list"]).args(names);
    let listed = shell::run(&mut command).expect("the list of long checks");
    listed.lines().map(str::to_owned).collect()
}

#[test]
fn every_long_check_is_in_exactly_one_stage_of_the_full_tier() {
    let mut staged = Vec::new();
    for stage in STAGES {
        if let ["e2e-long", _clusters, "", names @ ..] = stage.job {
            staged.extend(long_checks(names));
        }
    }
    let mut all = long_checks(&[]);
    all.sort();
    staged.sort();
    assert_eq!(staged, all);
}

#[test]
fn nightly_workflow_runs_every_stage_of_the_full_tier() {
    let workflow = std::fs::read_to_string(root().join(".github/workflows/nightly.yml")).unwrap();
    for stage in STAGES {
        let (group, _) = stage.name.split_once('/').unwrap();
        let is_run = |name| workflow.contains(&format!("- test-full {name}\n"));
        assert!(is_run(group) || is_run(stage.name), "{}", stage.name);
    }
}
