//! Tests the ensemble chart without a cluster: lint, golden renders in `charts/quorate-ensemble/tests/renders`, and
//! values that Helm must reject. `QUORATE_BLESS=1` regenerates the renders; review them before committing.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use anyhow::{Context, Result, ensure};

use crate::helm::{chart, helm};

/// Prefix of the first line of an invalid values file. The rest of the line is the expected Helm error.
const SAYS: &str = "# says: ";

const CHART: &str = "quorate-ensemble";

fn ran(words: &[&str], values: Option<&Path>) -> Result<Output> {
    let mut command = helm()?;
    command.args(words).arg(chart(CHART));
    if let Some(values) = values {
        command.arg("--values").arg(values);
    }
    Ok(command.output()?)
}

/// Renders the chart's manifests and notes with a values file. The inner error is Helm's message if it rejects the values.
fn render(values: &Path) -> Result<Result<String, String>> {
    let words = [
        "install",
        "orders",
        "--namespace",
        "shop",
        "--dry-run=client",
    ];
    let output = ran(&words, Some(values))?;
    if !output.status.success() {
        return Ok(Err(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    let printed = String::from_utf8(output.stdout)?;
    // Skip the release metadata before `HOOKS:`, because it contains a timestamp.
    let at = printed
        .find("HOOKS:")
        .context("no hooks in what Helm printed")?;
    Ok(Ok(printed.get(at..).unwrap_or_default().to_owned()))
}

fn values_in(directory: &str) -> Result<Vec<PathBuf>> {
    let directory = chart(CHART).join("tests").join(directory);
    let mut files = Vec::new();
    for entry in fs::read_dir(&directory)? {
        let path = entry?.path();
        if path.extension() == Some(OsStr::new("yaml")) {
            files.push(path);
        }
    }
    files.sort();
    ensure!(!files.is_empty(), "no values in {}", directory.display());
    Ok(files)
}

#[test]
fn chart_passes_strict_helm_lint() -> Result<()> {
    let output = ran(&["lint", "--strict"], None)?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stdout)
    );
    Ok(())
}

#[test]
fn rendered_manifests_match_golden_files() -> Result<()> {
    for values in values_in("renders")? {
        let rendered = render(&values)?.map_err(anyhow::Error::msg)?;
        let golden = values.with_extension("golden");
        if std::env::var_os("QUORATE_BLESS").is_some() {
            fs::write(&golden, &rendered)?;
        }
        let kept = fs::read_to_string(&golden).unwrap_or_default();
        ensure!(
            kept == rendered,
            "{} is otherwise now:\n{rendered}",
            golden.display()
        );
    }
    Ok(())
}

#[test]
fn wrong_values_are_refused_by_helm() -> Result<()> {
    for values in values_in("refused")? {
        let text = fs::read_to_string(&values)?;
        let first = text.lines().next().and_then(|line| line.strip_prefix(SAYS));
        let says = first.with_context(|| format!("{}: no {SAYS:?}", values.display()))?;
        match render(&values)? {
            Ok(_) => anyhow::bail!("{} was taken", values.display()),
            Err(words) => ensure!(words.contains(says), "{}: {words}", values.display()),
        }
    }
    Ok(())
}
