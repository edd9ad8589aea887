//! Checks that the simulator detects every known bug (`./run sim-bugs`).
//!
//! The server's sources contain no deliberate bugs. Each bug is a rule file in `server/sim/bugs/` (see `rule.rs`).
//! Because one build per bug would be too slow, all rules are applied to one copy of the sources, each behind a
//! run-time switch (`patch.rs`). That copy is built once (`workspace.rs`) and then run once per bug.

mod patch;
mod rule;
mod workspace;

use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use zk_sim::SimBug;

use rule::Rule;
use workspace::Workspace;

/// Whether this binary was built from the patched copy. `Workspace::cargo` sets the variable.
pub(crate) const IS_PATCHED: bool = option_env!("QUORATE_SIM_PATCHED").is_some();

/// Maximum number of seeds within which each known bug must be detected.
const SEEDS_MAX: u64 = 4000;

/// Number of seeds that the patched simulator must pass with all bugs turned off.
const CLEAN_SEEDS: u64 = 100;

/// The command line of the run in which a bug's expected invariant must be the first to fail. The bug's own options are appended.
const SHORT_RUN: &str = "run --seeds 20 --threads 1 --servers 3 --operation none --steps 6000";

/// Returns `--keeper true` for a bug that needs Keeper's extensions, and `--keeper false` for any other. Changes to the
/// Keeper workload then cannot affect which seeds detect the other bugs.
fn keeper_option(name: &str) -> String {
    format!("--keeper {}", name.starts_with("keeper_"))
}

/// Checks the bugs in `names`, or all bugs if it is empty, in runs with `options`. Returns true if all are found.
pub(crate) fn find_all(names: &[String], options: &str) -> Result<bool> {
    let rules = Rule::load_all(&workspace::server_dir())?;
    let sim_bugs = SimBug::value_variants().iter();
    let sim_bugs = sim_bugs.filter_map(|bug| Some(bug.to_possible_value()?.get_name().to_owned()));
    let known: Vec<String> = rules
        .iter()
        .map(|r| r.name.clone())
        .chain(sim_bugs)
        .collect();
    if let Some(name) = names.iter().find(|name| !known.contains(name)) {
        bail!("no bug {name}; there are {}", known.join(", "));
    }
    let workspace = Workspace::build(&rules)?;
    let clean = format!("run --seeds {CLEAN_SEEDS} {options}");
    if let Some(violation) = first_violation(workspace.simulator(""), &clean)? {
        bail!("the patched simulator fails with all bugs turned off: {violation}");
    }
    println!("without a bug: {CLEAN_SEEDS} seeds pass");
    let names = if names.is_empty() { &known } else { names };
    let mut failed = Vec::new();
    for name in names {
        let rule = rules.iter().find(|rule| rule.name == *name);
        let own_options = rule.map_or("", |rule| &rule.options);
        let checked = find(&workspace, name, &format!("{options} {own_options}"))
            .and_then(|()| rule.map_or(Ok(()), |rule| check_expectations(&workspace, rule)));
        if let Err(error) = checked {
            println!("{name}: FAILED: {error:#}");
            failed.push(name);
        }
    }
    println!("{} bugs checked, failed: {failed:?}", names.len());
    Ok(failed.is_empty())
}

/// Repeats this process's command line with the patched simulator and the bug `name`. Returns true if it succeeds.
pub(crate) fn run_patched(name: &str) -> Result<bool> {
    let rules = Rule::load_all(&workspace::server_dir())?;
    let is_known = rules.iter().any(|rule| rule.name == name);
    ensure!(is_known, "no bug {name}; see server/sim/bugs and `SimBug`");
    let mut simulator = Workspace::build(&rules)?.simulator(name);
    let status = simulator.args(std::env::args_os().skip(1)).status();
    Ok(status
        .context("cannot run the patched simulator")?
        .success())
}

/// Runs seeds with the bug `name` until one violates an invariant, and prints that violation.
fn find(workspace: &Workspace, name: &str, options: &str) -> Result<()> {
    let start = Instant::now();
    let keeper = keeper_option(name);
    let args = format!("run --seeds {SEEDS_MAX} {keeper} {options} --bug {name}");
    let violation = first_violation(workspace.simulator(name), &args)?;
    let violation = violation.with_context(|| format!("not found in {SEEDS_MAX} seeds"))?;
    let took = start.elapsed().as_secs_f64();
    println!("{name}: found after {took:.1} s, by {violation}");
    Ok(())
}

/// Checks the `invariant` and `test` lines of a bug's rule file.
fn check_expectations(workspace: &Workspace, rule: &Rule) -> Result<()> {
    let name = &rule.name;
    if let Some((invariant, options)) = &rule.invariant {
        let keeper = keeper_option(name);
        let args = format!("{SHORT_RUN} {keeper} {options} --bug {name}");
        let found = first_violation(workspace.simulator(name), &args)?.unwrap_or_default();
        ensure!(
            found.starts_with(&format!("{invariant}: ")),
            "`{args}` must violate \"{invariant}\", but reports \"{found}\""
        );
    }
    if let Some((package, test)) = &rule.test {
        let mut cargo = workspace.cargo("test", name);
        cargo.args(["--test", "it", "-p", package, "--", "--exact", test]);
        let output = cargo.output().context("cannot run cargo")?;
        let [stdout, stderr] = [&output.stdout, &output.stderr].map(|b| String::from_utf8_lossy(b));
        // Look for "1 passed" in the output, because cargo also succeeds if no test has this name.
        let passed = stdout.contains("test result: ok. 1 passed");
        ensure!(passed, "the test {test} does not pass:\n{stderr}{stdout}");
    }
    Ok(())
}

/// Runs the simulator with `args`. Returns the violation that it reports, as `INVARIANT: DETAIL` and a line with the
/// replay command, or `None` if all seeds pass.
fn first_violation(mut simulator: Command, args: &str) -> Result<Option<String>> {
    let output = simulator
        .args(args.split_whitespace())
        .stdin(Stdio::null())
        .output();
    let output = output.context("cannot run the patched simulator")?;
    if output.status.success() {
        return Ok(None);
    }
    let stdout = String::from_utf8_lossy(&output.stdout);
    let parse = || {
        let (_, report) = stdout.split_once("VIOLATION in seed ")?;
        let (violation, rest) = report.split_once(": ")?.1.split_once("\nreplay: ")?;
        Some(format!("{violation}\n    replay: {}", rest.lines().next()?))
    };
    let stderr = String::from_utf8_lossy(&output.stderr);
    let crashed = || {
        format!(
            "`{args}` failed without a violation ({}):\n{stderr}",
            output.status
        )
    };
    parse().with_context(crashed).map(Some)
}
