//! Command-line options that select the checks to run.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::catalog::{CHECKS, CLUSTER_CHECKS, Check, LONG_CHECKS, Tier};

/// Selects the checks to run, and their namespace.
#[derive(Debug, Clone, clap::Args)]
pub struct CheckSelection {
    /// Names of checks as --list prints them, or of their modules, such as `backups`.
    #[arg(value_name = "CHECK")]
    names: Vec<String>,
    /// Namespace of the ensemble under test. Runs with different namespaces can share a cluster.
    #[arg(long, default_value = "quorate-e2e")]
    pub(super) namespace: String,
    /// Run only checks whose description contains this text, or one of several texts between `|`.
    #[arg(long, default_value = "")]
    only: String,
    /// Run only the checks of `./run test`.
    #[arg(long, conflicts_with = "long")]
    quick: bool,
    /// Run the long checks instead of the short ones.
    #[arg(long)]
    pub(super) long: bool,
    /// Run the long checks at full length, which takes hours: many repetitions, and alerts with their shipped durations.
    #[arg(long, requires = "long")]
    pub(super) soak: bool,
    /// Write a JUnit report to this file.
    #[arg(long, value_name = "FILE")]
    pub(super) junit: Option<PathBuf>,
    /// Internal: the queue that the workers of --clusters share.
    #[arg(long, hide = true, requires = "long")]
    pub(super) claims: Option<PathBuf>,
}

fn is_named(check: &Check, name: &str) -> bool {
    let rest = check.name.strip_prefix(name);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

impl CheckSelection {
    /// Returns the entries of `checks` that match this selection.
    pub(super) fn among(&self, checks: &[Check]) -> Vec<Check> {
        let is_selected = |check: &&Check| {
            let is_in_tier = match check.tier {
                Tier::Quick => !self.long,
                Tier::Short => !self.long && !self.quick,
                Tier::Long => self.long,
            };
            is_in_tier
                && self
                    .only
                    .split('|')
                    .any(|part| check.description.contains(part))
                && (self.names.is_empty() || self.names.iter().any(|name| is_named(check, name)))
        };
        checks.iter().filter(is_selected).copied().collect()
    }

    fn selected(&self) -> Vec<Check> {
        self.among(&[CHECKS, CLUSTER_CHECKS, LONG_CHECKS].concat())
    }

    /// Refuses a selection that matches nothing, before a cluster is started for it.
    ///
    /// # Errors
    /// If a name matches no check, or no check is selected.
    pub fn validate(&self) -> Result<()> {
        let selected = self.selected();
        let remedy = "see --list, and add --long for the long checks";
        for name in &self.names {
            let is_known = selected.iter().any(|check| is_named(check, name));
            ensure!(is_known, "no selected check is named {name}; {remedy}");
        }
        ensure!(!selected.is_empty(), "no check is selected; {remedy}");
        Ok(())
    }

    /// Prints the name and the description of each selected check.
    pub fn list(&self) {
        for check in self.selected() {
            println!("{:<56} {}", check.name, check.description);
        }
    }

    /// Returns the command-line arguments that reproduce this selection in another process.
    pub(super) fn arguments(&self) -> Result<Vec<&str>> {
        let mut words = vec!["--namespace", &self.namespace, "--only", &self.only];
        words.extend(self.quick.then_some("--quick"));
        words.extend(self.long.then_some("--long"));
        words.extend(self.soak.then_some("--soak"));
        for (option, path) in [("--junit", &self.junit), ("--claims", &self.claims)] {
            if let Some(path) = path {
                let path = path
                    .to_str()
                    .with_context(|| format!("{option} is not UTF-8"))?;
                words.extend([option, path]);
            }
        }
        words.extend(self.names.iter().map(String::as_str));
        Ok(words)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        choice: CheckSelection,
    }

    fn choice(words: &[&str]) -> CheckSelection {
        CommandLine::parse_from([&["kube-test"], words].concat()).choice
    }

    fn names(words: &[&str]) -> Vec<&'static str> {
        // Round-trip the selection through `arguments`, as happens when the program re-executes itself on a node.
        let selected = choice(&choice(words).arguments().unwrap()).selected();
        selected.iter().map(|check| check.name).collect()
    }

    #[test]
    fn checks_are_selected_by_name_module_and_tier() {
        assert_eq!(names(&["faults::all_pods_die"]), ["faults::all_pods_die"]);
        assert_eq!(names(&["faults"]).len(), 2);
        assert_eq!(names(&["--quick", "faults"]), ["faults::leader_pod_dies"]);
        assert_eq!(names(&["--long", "idle"]), ["idle::node_is_lost"]);
        let all = CHECKS.len() + CLUSTER_CHECKS.len() + LONG_CHECKS.len();
        assert_eq!(names(&[]).len() + names(&["--long"]).len(), all);
    }

    #[test]
    fn soak_is_passed_on_to_other_processes() {
        let passed_on = |words: &[&str]| choice(&choice(words).arguments().unwrap()).soak;
        assert!(passed_on(&["--long", "--soak"]));
        assert!(!passed_on(&["--long"]));
    }

    #[test]
    fn selection_matching_no_check_is_rejected_with_hint_to_list_option() {
        for words in [
            &["faults", "fault"][..],
            &["repeated_restarts"],
            &["--only", "no such"],
        ] {
            let error = choice(words).validate().unwrap_err().to_string();
            assert!(error.contains("--list"), "{error}");
        }
    }
}
