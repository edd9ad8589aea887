//! Runs the long checks on several clusters in parallel. They spend most of their time waiting, and each needs
//! exclusive use of a cluster.
//!
//! Cluster addresses are fixed, so each cluster has a worker process in its own network namespace. The workers share
//! one queue: a directory with a file for each claimed check.

use std::env;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, ensure};
use quorate_testkit::cluster::{self, Layout};
use quorate_testkit::progress::Progress;
use quorate_testkit::tools::Tools;

use super::{CheckSelection, fetch_programs};

const PASSED: &str = "passed";

/// A work queue shared between processes. A worker claims a check by creating its file in this directory.
pub(super) struct CheckQueue<'a>(pub(super) &'a Path);

impl CheckQueue<'_> {
    /// Claims `check` for this process. Returns false if another worker has already claimed it.
    pub(super) fn take(&self, check: &str) -> Result<bool> {
        match File::create_new(self.file(check)) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            Err(error) => Err(error).with_context(|| format!("cannot take the check {check:?}")),
        }
    }

    pub(super) fn mark_passed(&self, check: &str) -> Result<()> {
        Ok(fs::write(self.file(check), PASSED)?)
    }

    /// Returns true if a worker has recorded a pass. False if `check` was never claimed, failed, or its worker died.
    fn has_passed(&self, check: &str) -> bool {
        fs::read(self.file(check)).is_ok_and(|content| content == PASSED.as_bytes())
    }

    fn file(&self, check: &str) -> PathBuf {
        self.0.join(check.replace('/', "-"))
    }
}

/// Runs the selected long checks on `clusters` new clusters, each named after `layout` with a number appended.
///
/// # Errors
/// If a tool cannot be fetched or a worker cannot be started. A failed check is reported in the exit code instead.
pub fn run_on_clusters(
    progress: &Progress,
    layout: &Layout,
    choice: &CheckSelection,
    clusters: u8,
) -> Result<ExitCode> {
    ensure!(
        cluster::foreign_kubeconfig(layout).is_none(),
        "--clusters starts its own clusters; unset KUBECONFIG"
    );
    let layouts = (1..=clusters).map(|number| Layout::new(&format!("{}{number}", layout.name())));
    let layouts = layouts.collect::<Result<Vec<_>>>()?;
    // Download the tools first, because the workers' network namespaces have no Internet access.
    Tools::ensure(progress)?;
    fetch_programs(progress, choice)?;
    let directory = tempfile::tempdir()?;
    let workers: Vec<_> = layouts
        .iter()
        .map(|layout| {
            worker(layout, choice, directory.path())?
                .spawn()
                .context("cannot start unshare")
        })
        .collect();
    // Wait for all workers before returning an error, so that each can delete its cluster.
    let ends: Vec<Result<_>> = workers
        .into_iter()
        .map(|worker| Ok(worker?.wait()?))
        .collect();
    let ends = ends.into_iter().collect::<Result<Vec<_>>>()?;

    let claims = CheckQueue(directory.path());
    let (passed, others): (Vec<_>, Vec<_>) = choice
        .among(super::LONG_CHECKS)
        .into_iter()
        .map(|check| check.name)
        .partition(|name| claims.has_passed(name));
    for name in &others {
        println!("not passed: {name}");
    }
    println!(
        "{} passed, {} not passed, on {clusters} clusters",
        passed.len(),
        others.len()
    );
    let good = others.is_empty() && !passed.is_empty() && ends.iter().all(|end| end.success());
    Ok(if good {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn worker(layout: &Layout, choice: &CheckSelection, claims: &Path) -> Result<Command> {
    let mut choice = choice.clone();
    choice.claims = Some(claims.to_owned());
    // Each worker writes its own report.
    choice.junit = choice
        .junit
        .map(|file| file.with_extension(format!("{}.xml", layout.name())));
    let mut command = Command::new("unshare");
    command
        .args([
            "--net",
            "sh",
            "-c",
            r#"ip link set lo up && exec "$@""#,
            "sh",
        ])
        .arg(env::current_exe().context("where is this program?")?)
        .args(["kube-test", "--name", layout.name()])
        .args(choice.arguments()?);
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queued_check_goes_to_only_one_worker_and_counts_as_passed_only_after_pass_is_recorded()
    -> Result<()> {
        let directory = tempfile::tempdir()?;
        let (one, other) = (CheckQueue(directory.path()), CheckQueue(directory.path()));
        assert!(!one.has_passed("a/b"));
        assert!(one.take("a/b")?);
        assert!(!other.take("a/b")?);
        assert!(!other.has_passed("a/b"));
        one.mark_passed("a/b")?;
        assert!(other.has_passed("a/b"));
        Ok(())
    }
}
