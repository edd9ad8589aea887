//! Rewrites the shipped Prometheus configuration to use file-based instead of Kubernetes service discovery, and to
//! run at a [`TimeScale`].

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::time_scale::{self, TimeScale};
use crate::monitoring;

/// Interval at which Prometheus rereads a target file, in case it misses a change notification.
const REFRESH: &str = "5s";

/// A scrape job: the pods that it selects, and the file that lists them as targets.
#[derive(Debug, Clone)]
pub(super) struct Job {
    /// Label selector of the pods.
    pub(super) selector: String,
    /// The target file that Prometheus reads.
    pub(super) file: PathBuf,
}

#[derive(Deserialize)]
struct Discovery {
    role: String,
    selectors: Vec<Selector>,
}

#[derive(Deserialize)]
struct Selector {
    label: String,
}

/// Returns the path of the generated Prometheus configuration in `directory`.
pub(super) fn file(directory: &Path) -> PathBuf {
    directory.join("prometheus.yaml")
}

/// Writes the configuration and the rules into `directory`, and returns the scrape jobs.
pub(super) fn write(directory: &Path, scale: TimeScale) -> Result<Vec<Job>> {
    let mut config: Value = serde_saphyr::from_str(&monitoring::text(monitoring::PROMETHEUS)?)?;
    let jobs = with_files(&mut config, directory).context(monitoring::PROMETHEUS)?;
    let rules = monitoring::file(monitoring::RULES);
    let files = config.get_mut("rule_files").context("no rule_files")?;
    let beside = rules.file_name().and_then(|name| name.to_str());
    ensure!(
        *files == json!([beside]),
        "the rules are not beside {}: {files}",
        monitoring::PROMETHEUS
    );
    let scaled = directory.join("rules.yaml");
    *files = json!([scaled]);
    for pointer in ["/global/scrape_interval", "/global/evaluation_interval"] {
        let interval = config.pointer_mut(pointer).context(pointer)?;
        scale_duration(interval, |shipped| scale.interval(shipped))?;
    }
    // Write the files as JSON, which Prometheus accepts because it is a subset of YAML.
    let rules = scaled_rules(scale).context(monitoring::RULES)?;
    fs::write(scaled, serde_json::to_vec_pretty(&rules)?)?;
    fs::write(file(directory), serde_json::to_vec_pretty(&config)?)?;
    Ok(jobs)
}

fn scaled_rules(scale: TimeScale) -> Result<Value> {
    let text = monitoring::text(monitoring::RULES)?;
    time_scale::check_thresholds(&text)?;
    let mut file: Value = serde_saphyr::from_str(&text)?;
    let groups = file.get_mut("groups").and_then(Value::as_array_mut);
    for group in groups.context("no groups")? {
        let rules = group.get_mut("rules").and_then(Value::as_array_mut);
        for rule in rules.context("a group without rules")? {
            let Some(Value::String(expression)) = rule.get_mut("expr") else {
                bail!("a rule without an expression");
            };
            *expression = scale.expression(expression);
            if let Some(duration) = rule.get_mut("for") {
                scale_duration(duration, |shipped| scale.wait(shipped))?;
            }
        }
    }
    Ok(file)
}

fn scale_duration(value: &mut Value, scale: impl Fn(Duration) -> Duration) -> Result<()> {
    let text = value.as_str().context("a duration that is no string")?;
    *value = json!(time_scale::rewrite(text, scale)?);
    Ok(())
}

fn with_files(config: &mut Value, directory: &Path) -> Result<Vec<Job>> {
    let jobs = config
        .get_mut("scrape_configs")
        .and_then(Value::as_array_mut);
    let mut found = Vec::new();
    for job in jobs.context("no scrape_configs")? {
        let job = job.as_object_mut().context("a job that is no map")?;
        found.push(with_file(job, directory)?);
    }
    Ok(found)
}

fn with_file(job: &mut Map<String, Value>, directory: &Path) -> Result<Job> {
    let name = job.get("job_name").and_then(Value::as_str);
    let name = name.context("a job without a name")?.to_owned();
    let found = job.remove("kubernetes_sd_configs");
    let found = found.with_context(|| format!("{name} has no kubernetes_sd_configs"))?;
    let [Discovery { role, selectors }] = serde_json::from_value(found)?;
    ensure!(
        role == "pod" && selectors.len() == 1,
        "{name} looks for {role}"
    );
    let file = directory.join(format!("{name}.json"));
    fs::write(&file, "[]")?;
    let files = json!([{ "files": [file], "refresh_interval": REFRESH }]);
    job.insert("file_sd_configs".to_owned(), files);
    let selector = selectors.into_iter().map(|selector| selector.label);
    Ok(Job {
        selector: selector.collect(),
        file,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shipped_config_is_rewritten_to_file_discovery_for_both_jobs() {
        let directory = tempfile::tempdir().unwrap();
        let jobs = write(directory.path(), TimeScale::FAST).unwrap();
        assert_eq!(jobs.len(), 2);
        assert!(jobs.iter().all(|job| job.file.exists()));
        let text = fs::read_to_string(file(directory.path())).unwrap();
        let config: Value = serde_json::from_str(&text).unwrap();
        assert!(!text.contains("kubernetes_sd_configs"));
        assert!(text.contains("__meta_kubernetes_pod_name"), "{text}");
        assert!(Path::new(config["rule_files"][0].as_str().unwrap()).is_file());
    }
}
