//! Tests the chart, its rules and its dashboards with Helm and promtool, without a cluster.
//!
//! The harness installs both tools. The tests fail if it cannot.

mod argocd;
mod chart;
mod dashboards;
mod flux;
mod rules;
mod runbooks;
#[cfg(test)]
mod tiles;

use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

use quorate_kube::monitoring;
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;
use quorate_testkit::tools::clients;

/// Returns the path of Helm. The first call installs it if it is missing.
fn helm() -> &'static PathBuf {
    static FOUND: OnceLock<PathBuf> = OnceLock::new();
    FOUND.get_or_init(|| clients::helm(&Progress::default()).expect("helm"))
}

/// Returns a promtool command. The first call installs promtool if it is missing.
fn promtool() -> Command {
    static FOUND: OnceLock<PathBuf> = OnceLock::new();
    let program =
        FOUND.get_or_init(|| monitoring::promtool(&Progress::default()).expect("promtool"));
    Command::new(program)
}

/// Runs a command, and panics with its stdout and stderr if it fails.
fn succeeds(command: &mut Command) {
    let output = command.output().expect("a program");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(
        output.status.success(),
        "{command:?}\n{}{}",
        text(&output.stdout),
        text(&output.stderr)
    );
}

/// Runs a command that must fail, and returns its error message.
fn refused(command: &mut Command) -> String {
    shell::run(command).expect_err("accepted").to_string()
}
