//! Runs the full tier of tests stage by stage, and records each result with its commit. An interrupted run resumes with
//! the stages that have not passed.

mod stages;

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsStr;
use std::fmt::Write;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use quorate_testkit::docs::root;
use quorate_testkit::progress::Progress;
use quorate_testkit::shell;
use serde::{Deserialize, Serialize};

pub use self::stages::{STAGES, Stage};

/// Marks the commit of a checkout with uncommitted changes. Such a result is never reused.
const DIRTY: &str = "-dirty";

/// The options of `./run test-full`.
#[derive(Debug, clap::Args)]
pub struct FullTier {
    /// Stages or groups of stages, such as `code` or `long/sites`. All by default.
    #[arg(value_name = "STAGE")]
    names: Vec<String>,
    /// Print the last result of each stage, and run none.
    #[arg(long)]
    summary: bool,
    /// Also skip the stages that have passed on this commit, or on one between it and HEAD.
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,
    /// Repeat the stages that have passed.
    #[arg(long, conflicts_with = "since")]
    again: bool,
    /// Start no stage after this many minutes. Run the command again to continue with the remaining stages.
    #[arg(long, value_name = "MINUTES")]
    stop_after: Option<u64>,
    /// The directory of the results and logs.
    #[arg(long)]
    results: PathBuf,
}

/// The last result of a stage.
#[derive(Debug, Serialize, Deserialize)]
struct Outcome {
    commit: String,
    passed: bool,
    seconds: u64,
}

impl FullTier {
    /// Runs the selected stages, also after one has failed, and prints the summary.
    ///
    /// # Errors
    /// When a selected stage has not passed in the end.
    pub fn run(&self, progress: &Progress) -> Result<()> {
        self.run_in(progress, &root(), &stages::select(&self.names)?)
    }

    fn run_in(&self, progress: &Progress, checkout: &Path, stages: &[Stage]) -> Result<()> {
        fs::create_dir_all(&self.results)?;
        let (commit, began) = (head(checkout)?, Instant::now());
        let accepted = self.accepted_commits(checkout, &commit)?;
        let (mut outcomes, mut open) = (BTreeMap::new(), Vec::new());
        for stage in stages {
            let mut outcome = self.read(stage)?;
            let mut passed = outcome
                .as_ref()
                .is_some_and(|last| last.passed && accepted.contains(&last.commit));
            let minutes = began.elapsed().as_secs() / 60;
            let has_time = self.stop_after.is_none_or(|limit| minutes < limit);
            if !passed && !self.summary && has_time {
                passed = outcome
                    .insert(self.execute(progress, checkout, &commit, stage)?)
                    .passed;
            }
            outcomes.extend(outcome.map(|outcome| (stage.name, outcome)));
            open.extend((!passed).then_some(stage.name));
        }
        print!("{}", summary(stages, &outcomes)?);
        ensure!(
            open.is_empty(),
            "not passed on this commit: {}; the logs are in {}",
            open.join(", "),
            self.results.display()
        );
        Ok(())
    }

    /// Returns `head` and, with `--since`, the commits from that one on. A stage that passed on one of them is skipped.
    /// Returns none with `--again` or uncommitted changes.
    fn accepted_commits(&self, checkout: &Path, head: &str) -> Result<Vec<String>> {
        if self.again || head.ends_with(DIRTY) {
            return Ok(Vec::new());
        }
        let Some(since) = &self.since else {
            return Ok(vec![head.to_owned()]);
        };
        let since = format!("{since}^{{commit}}");
        let since = git(
            checkout,
            &["rev-parse", "--verify", "--end-of-options", &since],
        )?;
        git(checkout, &["merge-base", "--is-ancestor", &since, head])
            .context("--since must name an ancestor of HEAD")?;
        let later = git(
            checkout,
            &["rev-list", "--ancestry-path", &format!("{since}..{head}")],
        )?;
        Ok(later.lines().map(str::to_owned).chain([since]).collect())
    }

    /// Runs `stage` on `commit`. Fails without recording a pass if the checkout has changed by the end of the stage.
    fn execute(
        &self,
        progress: &Progress,
        checkout: &Path,
        commit: &str,
        stage: &Stage,
    ) -> Result<Outcome> {
        let log = self.file(stage, "log");
        // An interrupted repetition must not leave an earlier pass beside the new log.
        let mut outcome = Outcome {
            commit: commit.to_owned(),
            passed: false,
            seconds: 0,
        };
        self.write(stage, &outcome)?;
        progress.say(format!("{}: output in {}", stage.name, log.display()));
        let (file, began) = (File::create(&log)?, Instant::now());
        let status = Command::new(checkout.join("run"))
            .args(stage.job)
            .env_clear()
            .envs(env::vars_os().filter(|(name, _)| is_inherited(name)))
            // Makes a skipped test a failure.
            .env("CI", "true")
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .status()?;
        ensure!(
            head(checkout)? == commit,
            "the checkout has changed during {}, which therefore does not count; run the command again",
            stage.name
        );
        (outcome.passed, outcome.seconds) = (status.success(), began.elapsed().as_secs());
        self.write(stage, &outcome)?;
        if !outcome.passed {
            progress.say(format!("{} failed: {}", stage.name, shell::log_tail(&log)));
        }
        Ok(outcome)
    }

    fn file(&self, stage: &Stage, extension: &str) -> PathBuf {
        let name = stage.name.replace('/', "-");
        self.results.join(format!("{name}.{extension}"))
    }

    fn read(&self, stage: &Stage) -> Result<Option<Outcome>> {
        let path = self.file(stage, "json");
        let parsed = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            content => serde_json::from_slice(&content?),
        };
        parsed.with_context(|| format!("{} is damaged; delete it", path.display()))
    }

    fn write(&self, stage: &Stage, outcome: &Outcome) -> Result<()> {
        Ok(fs::write(
            self.file(stage, "json"),
            serde_json::to_vec(outcome)?,
        )?)
    }
}

/// False for `KUBECONFIG` and every `QUORATE_*` variable except the cache's. They could select another cluster, narrow a
/// test to one seed or rewrite its expected output.
fn is_inherited(variable: &OsStr) -> bool {
    let name = variable.to_string_lossy();
    name == "QUORATE_CACHE" || !(name == "KUBECONFIG" || name.starts_with("QUORATE_"))
}

fn git(checkout: &Path, words: &[&str]) -> Result<String> {
    let output = shell::run(Command::new("git").arg("-C").arg(checkout).args(words))?;
    Ok(output.trim().to_owned())
}

fn head(checkout: &Path) -> Result<String> {
    let is_clean = git(checkout, &["status", "--porcelain"])?.is_empty();
    Ok(git(checkout, &["rev-parse", "HEAD"])? + if is_clean { "" } else { DIRTY })
}

/// Renders a Markdown table with one row for each stage.
fn summary(stages: &[Stage], outcomes: &BTreeMap<&str, Outcome>) -> Result<String> {
    let mut table = String::from("| stage | commit | result | minutes |\n|---|---|---|---:|\n");
    for Stage { name, .. } in stages {
        let Some(outcome) = outcomes.get(name) else {
            writeln!(table, "| {name} | | not run | |")?;
            continue;
        };
        let commit = outcome.commit.get(..8).unwrap_or(&outcome.commit);
        let dirty = if outcome.commit.ends_with(DIRTY) {
            DIRTY
        } else {
            ""
        };
        let result = if outcome.passed { "passed" } else { "FAILED" };
        let minutes = outcome.seconds.div_ceil(60);
        writeln!(table, "| {name} | {commit}{dirty} | {result} | {minutes} |")?;
    }
    Ok(table)
}

#[cfg(test)]
mod tests;
