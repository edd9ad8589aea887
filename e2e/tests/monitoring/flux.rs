//! Tests both charts with the versions that Flux gives them when it installs from an `OCIRepository`.

use std::process::Command;

use quorate_kube::monitoring::file;
use quorate_testkit::shell;

use crate::{helm, succeeds};

#[test]
fn chart_version_with_digest_suffix_renders_valid_kubernetes_labels() {
    // The `helm.sh/chart` label is truncated to 63 characters. The two long versions put the cut right after
    // the `+`, and before it.
    let long = |length| format!("0.3.0-{}+4fda46fd8c4e", "a".repeat(length));
    for version in ["0.3.0+4fda46fd8c4e".to_owned(), long(39), long(60)] {
        for chart in ["quorate-operator", "quorate-ensemble"] {
            let out = tempfile::tempdir().unwrap();
            let mut package = Command::new(helm());
            package.arg("package").arg(file(format!("charts/{chart}")));
            package.args(["--version", &version, "--destination"]);
            succeeds(package.arg(out.path()));
            let archive = out.path().join(format!("{chart}-{version}.tgz"));
            let rendered = shell::run(Command::new(helm()).arg("template").arg(archive)).unwrap();
            let lines = rendered.lines().map(str::trim);
            let labels: Vec<_> = lines
                .filter_map(|line| line.strip_prefix("helm.sh/chart: "))
                .collect();
            assert!(labels.len() > 1, "{chart}");
            for label in labels {
                let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
                assert!(label.starts_with(&format!("{chart}-0.3.0")), "{label}");
                assert!(
                    label.len() <= 63 && label.chars().all(is_allowed),
                    "{label}"
                );
                assert!(
                    label.ends_with(|c: char| c.is_ascii_alphanumeric()),
                    "{label}"
                );
            }
        }
    }
}
