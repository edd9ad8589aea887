//! Collects the state and the logs of the sites after a failure, before their namespaces are deleted.

use std::fs;
use std::path::Path;

use anyhow::{Result, anyhow};
use quorate_testkit::cache;
use quorate_testkit::shell;
use serde_json::Value;

use super::site::{ENSEMBLE, Site};
use crate::OPERATOR_NAMESPACE;

/// A kubectl timeout, so that a node that is still down cannot block the failure report.
const TIMEOUT: &str = "--request-timeout=10s";

/// Makes kubectl print one line for each condition.
const CONDITIONS: &str = "--output=jsonpath={range .status.conditions[*]}\
    {.type}={.status} {.reason}: {.message}{\"\\n\"}{end}";

/// Prints the state of all `sites` if `outcome` is an error, and saves their complete logs.
pub(super) fn explain(sites: &[&Site<'_>], outcome: Result<String>) -> Result<String> {
    let Err(error) = outcome else {
        return outcome;
    };
    let directory = cache::directory()?.join("logs/sites");
    let directory = directory.join(jiff::Timestamp::now().as_second().to_string());
    for site in sites {
        eprintln!("==== site {} in {}", site.name, site.namespace);
        if let Err(error) = print_state(site).and(save_logs(site, &directory)) {
            eprintln!("the report is incomplete: {error:#}");
        }
    }
    Err(anyhow!(
        "{error:#}; the logs are in {}",
        directory.display()
    ))
}

fn print_state(site: &Site<'_>) -> Result<()> {
    eprintln!("{}", site.run(&["get", "pods", "--output=wide"])?);
    eprintln!("{}", site.run(&["get", "zke", ENSEMBLE, CONDITIONS])?);
    let object = site.context().zke.get()?;
    for pointer in [
        "/spec/site",
        "/status/site",
        "/status/membership",
        "/status/operation",
        "/status/recovery",
    ] {
        eprintln!(
            "{pointer}: {}",
            object.pointer(pointer).unwrap_or(&Value::Null)
        );
    }
    for report in site.reports()? {
        eprintln!("{}", serde_json::to_string(&report)?);
    }
    Ok(())
}

fn save_logs(site: &Site<'_>, directory: &Path) -> Result<()> {
    fs::create_dir_all(directory)?;
    let save = |name: &str, text: Result<String>| {
        let path = directory.join(format!(
            "{}-{}.log",
            site.name,
            name.trim_start_matches("pod/")
        ));
        fs::write(&path, text.unwrap_or_else(|error| format!("{error:#}")))?;
        eprintln!("---- {name}\n{}", shell::log_tail(&path));
        anyhow::Ok(())
    };
    save("events", site.run(&["events"]))?;
    for namespace in [site.namespace.as_str(), OPERATOR_NAMESPACE] {
        let run = |words: &[&str]| {
            site.kubectl()
                .run(&[words, &["--namespace", namespace, TIMEOUT]].concat())
        };
        for pod in run(&["get", "pods", "--output=name"])?.lines() {
            // `logs --previous` fails unless the container has restarted.
            if let Ok(previous) = run(&["logs", pod, "--previous"]) {
                save(&format!("{pod}-previous"), Ok(previous))?;
            }
            save(pod, run(&["logs", pod]))?;
        }
    }
    Ok(())
}
