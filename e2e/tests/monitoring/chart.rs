//! Tests that the chart's output matches the committed golden files, and that it rejects values that it would ignore.

use std::process::Command;

use quorate_kube::monitoring::chart::{CHART, EVERYTHING, committed, lint, render};
use quorate_kube::monitoring::{file, text};

use crate::{helm, refused};

#[test]
fn chart_passes_helm_lint_with_default_and_full_values() {
    let everything = file(EVERYTHING).display().to_string();
    for values in [vec![], vec!["--values", &everything]] {
        lint(helm(), &values).unwrap();
    }
}

#[test]
fn rendered_manifests_match_committed_files() {
    for (path, rendered) in committed(helm()).unwrap() {
        assert!(
            text(path).unwrap() == rendered,
            "{path} is not what the chart renders now: look at `./run rendered && git diff {path}`"
        );
    }
}

/// Resources for the Prometheus Operator and Grafana are rendered only if the values enable them.
#[test]
fn default_render_has_no_prometheus_operator_or_grafana_resources() {
    let plain = render(helm(), &[]).unwrap();
    for kind in ["PodMonitor", "PrometheusRule", "grafana_dashboard"] {
        assert!(!plain.contains(kind), "{kind}");
    }
}

#[test]
fn schema_rejects_unknown_or_malformed_values() {
    let cases = [
        (
            "monitoring.rule.enabled=true",
            "additional properties 'rule' not allowed",
        ),
        ("monitoring.rules.enabled=yes", "/monitoring/rules/enabled"),
        (
            "monitoring.podMonitor.interval=30",
            "/monitoring/podMonitor/interval",
        ),
        (
            "monitoring.podMonitor.labels.a=1",
            "/monitoring/podMonitor/labels/a",
        ),
        (
            "monitoring.rules.runbookBaseUrl=wiki",
            "/monitoring/rules/runbookBaseUrl",
        ),
        (
            "monitoring.rules.thresholds.noLeader.for=soon",
            "'soon' does not match pattern",
        ),
        (
            "monitoring.rules.thresholds.noLeader.seconds=3",
            "additional properties 'seconds' not allowed",
        ),
        (
            "monitoring.rules.thresholds.noLeaders.for=1m",
            "additional properties 'noLeaders' not allowed",
        ),
        (
            "monitoring.rules.thresholds.diskWillFill.ratio=15",
            "/monitoring/rules/thresholds/diskWillFill/ratio",
        ),
        (
            "monitoring.rules.enabled=true,monitoring.rules.disabled={ZkNope}",
            "the alert ZkNope does not exist; the alerts are",
        ),
        (
            "monitoring.rules.enabled=true,monitoring.rules.thresholds.noLeader=null",
            "no threshold for $(noLeader.for)",
        ),
        (
            "monitoring.dashboards.folders=a",
            "additional properties 'folders' not allowed",
        ),
        (
            "certificates.allowedIssuers={corp}",
            "'corp' does not match pattern",
        ),
        (
            "certificates.allowedHostNames={*}",
            "'*' does not match pattern",
        ),
        (
            "certificates.issuers={Issuer/a}",
            "additional properties 'issuers' not allowed",
        ),
        ("replica=3", "additional properties 'replica' not allowed"),
        ("replicas=three", "/replicas"),
    ];
    for (set, message) in cases {
        let mut command = Command::new(helm());
        let command = command.args(["template", "quorate"]).arg(file(CHART));
        let error = refused(command.args(["--set", set]));
        assert!(error.contains(message), "{set}: {error}");
    }
}

#[test]
fn rule_thresholds_labels_and_runbook_urls_follow_chart_values() {
    let rules = |set: &str| {
        let on = format!("monitoring.rules.enabled=true,{set}");
        let only = "templates/prometheusrule.yaml";
        render(helm(), &["--show-only", only, "--set", &on]).unwrap()
    };
    let contains = |set: &str, text: &str| assert!(rules(set).contains(text), "{set}: {text}");
    contains("monitoring.rules.thresholds.fsyncSlow.seconds=1", ") > 1\n");
    contains(
        "monitoring.rules.thresholds.snapshotStale.transactions=5000000",
        "_since_last) > 5000000\n",
    );
    contains("monitoring.rules.thresholds.quorumLost.for=3m", "for: 3m\n");
    let current = "monitoring.rules.thresholds.leadershipTransferFailed.window=3h";
    contains(current, "_failed_total[3h]");
    contains("monitoring.rules.labels.team=a", "    team: a\nspec:");
    contains(
        "monitoring.rules.runbookBaseUrl=https://w.example/r/",
        "runbook_url: https://w.example/r/ZkNoLeader.md\n",
    );
    let without = rules("monitoring.rules.disabled={ZkFsyncSlow}");
    assert!(!without.contains("ZkFsyncSlow") && without.contains("ZkDiskWillFill"));
}
