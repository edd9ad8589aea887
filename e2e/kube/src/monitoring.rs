//! Reads the chart's Prometheus rules and Grafana dashboards, extracts the metrics that they query, and generates the
//! committed renders of the chart.
//!
//! The rules for a standalone Prometheus are in `deploy/monitoring/rules.yaml`, and the dashboards are in
//! `charts/quorate-operator/dashboards`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Subcommand;
use quorate_testkit::docs::root;
use quorate_testkit::progress::Progress;
use quorate_testkit::tools::{clients, debian};
use serde::Deserialize;

/// Renders and lints the operator's chart with Helm.
pub mod chart;
/// The Grafana dashboards and their queries.
pub mod dashboards;
/// Metric names in PromQL queries.
pub mod promql;

/// The rule file for a Prometheus that runs without the Prometheus Operator.
pub const RULES: &str = "deploy/monitoring/rules.yaml";

/// A Prometheus configuration that scrapes the servers and operators, and loads the rules.
pub const PROMETHEUS: &str = "deploy/monitoring/prometheus.yaml";

/// Directory of the alert runbooks.
pub const RUNBOOKS: &str = "docs/runbooks";

/// Directory of the promtool unit tests. It has a file named after each alert, plus others.
pub const RULE_TESTS: &str = "e2e/monitoring/rules";

/// File that lists the metrics that rules and dashboards may query, one per line.
pub const METRICS: &str = "e2e/monitoring/metrics.txt";

/// File that lists queries written for Apache ZooKeeper, one per line.
pub const APACHE: &str = "e2e/monitoring/apache.txt";

/// A Prometheus rule file.
#[derive(Debug, Deserialize)]
struct RuleFile {
    groups: Vec<Group>,
}

#[derive(Debug, Deserialize)]
struct Group {
    rules: Vec<Rule>,
}

/// An alerting or recording rule.
#[derive(Debug, Deserialize)]
pub struct Rule {
    /// The alert name, for an alerting rule.
    pub alert: Option<String>,
    /// The name of the recorded series, for a recording rule.
    pub record: Option<String>,
    /// The PromQL expression.
    pub expr: String,
    /// Labels that the rule adds.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Human-readable annotations of an alert.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
}

impl Rule {
    /// Returns the name of the alert or of the recorded series.
    pub fn name(&self) -> String {
        let name = self.alert.as_ref().or(self.record.as_ref());
        name.cloned().unwrap_or_default()
    }
}

/// The subcommands that generate and inspect the monitoring files.
#[derive(Subcommand)]
pub enum Job {
    /// Write the rendered files that are committed.
    Write,
    /// Print every query of the rules and dashboards, as its place and the query, separated by a tab.
    Expressions,
}

/// Runs a monitoring subcommand.
///
/// # Errors
/// When a tool is missing, or a file cannot be read or written.
pub fn run(progress: &Progress, job: &Job) -> Result<()> {
    match job {
        Job::Write => {
            let helm = clients::helm(progress)?;
            for (path, text) in chart::committed(&helm)? {
                fs::write(file(path), text).with_context(|| format!("cannot write {path}"))?;
            }
        }
        Job::Expressions => {
            for (place, expression) in expressions()? {
                let words: Vec<_> = expression.split_whitespace().collect();
                println!("{place}\t{}", words.join(" "));
            }
        }
    }
    Ok(())
}

/// Returns the path of promtool, and downloads it if necessary.
///
/// # Errors
/// If promtool is not installed and cannot be fetched from Debian.
pub fn promtool(progress: &Progress) -> Result<PathBuf> {
    debian::promtool(progress)
}

/// Resolves `path` relative to the repository root.
pub fn file(path: impl AsRef<Path>) -> PathBuf {
    root().join(path)
}

/// Reads the text file at `path`, relative to the repository root.
///
/// # Errors
/// If the file cannot be read.
pub fn text(path: impl AsRef<Path>) -> Result<String> {
    let path = file(path);
    fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
}

/// Returns the sorted file names in `directory`, relative to the repository root.
///
/// # Errors
/// If the directory cannot be read.
pub fn names(directory: &str) -> Result<Vec<String>> {
    let entries =
        fs::read_dir(file(directory)).with_context(|| format!("cannot read {directory}"))?;
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

/// Parses the alerting and recording rules in the committed file [`RULES`].
///
/// # Errors
/// If the file cannot be read or parsed.
pub fn rules() -> Result<Vec<Rule>> {
    let file: RuleFile = serde_saphyr::from_str(&text(RULES)?).context(RULES)?;
    Ok(file.groups.into_iter().flat_map(|g| g.rules).collect())
}

/// Returns every PromQL query of the rules and dashboards, as pairs of its location and its expression.
///
/// # Errors
/// If a file cannot be read or parsed.
pub fn expressions() -> Result<Vec<(String, String)>> {
    let rules = rules()?.into_iter();
    let mut all: Vec<_> = rules.map(|rule| (rule.name(), rule.expr)).collect();
    for name in names(dashboards::DIRECTORY)? {
        let dashboard = dashboards::read(&name)?;
        let queries = dashboards::queries(&dashboard);
        all.extend(
            queries
                .into_iter()
                .map(|(panel, query)| (format!("{name}: {panel}"), query)),
        );
    }
    Ok(all)
}
