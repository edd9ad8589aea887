//! Tests that the operator's metrics match the status of each ensemble, and that stale series are removed.

use super::*;
use crate::ensemble::observe::Observed;
use crate::ensemble::plan::{Plan, plan};
use crate::ensemble::report::metric_inputs;
use crate::ensemble::status::{compose, compose_blocked, with_decisions};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::fixtures::{ensemble, healthy, now, seconds_ago, valid, valid_with_observers};

/// Returns the `zke_*` lines of a scrape, without histogram buckets.
fn scraped(metrics: &Metrics) -> Vec<String> {
    let text = metrics.text().unwrap();
    let lines = text.lines().filter(|line| line.starts_with("zke_"));
    let lines = lines.filter(|line| !line.contains("_bucket"));
    lines.map(str::to_owned).collect()
}

/// Plans for `observed`, updates the metrics from the resulting status, and returns the object with that status and the plan.
fn shown(
    metrics: &Metrics,
    mut object: ZkEnsemble,
    (ensemble, observed): (&ValidatedEnsemble, &Observed),
    when: Timestamp,
) -> (ZkEnsemble, Plan) {
    let plan = plan(ensemble, observed, when);
    let latched = with_decisions(object.status.as_ref(), ensemble, &plan);
    let status = compose(Some(&latched), ensemble, observed, &plan, None, when);
    let inputs = metric_inputs(ensemble, observed, plan.step.is_some());
    metrics.update_ensemble(&object, &status, &inputs, when);
    object.status = Some(status);
    (object, plan)
}

#[test]
fn metrics_of_a_converged_ensemble_mirror_its_status() {
    let metrics = Metrics::new().unwrap();
    let three = valid_with_observers(3);
    let observed = healthy(&three, 2);
    let (object, _) = shown(&metrics, ensemble(3), (&three, &observed), now());
    let lines = scraped(&metrics);
    let status = object.status.unwrap();
    for condition in &status.conditions {
        let expected = format!(
            r#"zke_condition{{ensemble="demo",namespace="default",reason="{}",status="{}",type="{}"}} 1"#,
            condition.reason, condition.status, condition.type_
        );
        assert!(lines.contains(&expected), "{expected} in {lines:#?}");
    }
    let shown = lines.iter().filter(|l| l.starts_with("zke_condition"));
    assert_eq!(shown.count(), status.conditions.len());
    for expected in [
        r#"zke_member_info{ensemble="demo",member="2",namespace="default",pod="demo-voter-1",role="voter",zone="zone-2"} 1"#,
        r#"zke_member_info{ensemble="demo",member="32",namespace="default",pod="demo-observer-a-0",role="observer",zone="a"} 1"#,
        r#"zke_replicas_wanted{ensemble="demo",namespace="default",role="voter",zone=""} 3"#,
        r#"zke_replicas_ready{ensemble="demo",namespace="default",role="observer",zone="c"} 1"#,
        r#"zke_suspended{ensemble="demo",namespace="default"} 0"#,
    ] {
        assert!(
            lines.iter().any(|l| l == expected),
            "{expected} in {lines:#?}"
        );
    }
    for absent in [
        "zke_waiting",
        "zke_operation",
        "zke_certificate",
        "zke_site",
    ] {
        assert!(!lines.iter().any(|l| l.starts_with(absent)), "{absent}");
    }
}

#[test]
fn operation_is_exported_while_in_progress_and_its_duration_when_it_ends() {
    let metrics = Metrics::new().unwrap();
    let three = valid(3);
    let begins = healthy(&three, 2).outdated(&[1, 2, 3]);
    let seen = (&three, &begins);
    let (object, plan) = shown(&metrics, ensemble(3), seen, seconds_ago(50));
    assert!(plan.step.is_some());
    let goes = r#"zke_operation_in_progress{ensemble="demo",namespace="default",operation="RollingUpdate"} 1"#;
    let waits = r#"zke_waiting{ensemble="demo",namespace="default",reason="RollingOut"} 1"#;
    let lines = scraped(&metrics);
    assert!(lines.iter().any(|l| l == goes), "{lines:#?}");
    assert!(!lines.iter().any(|l| l.starts_with("zke_waiting")));
    let first_is_back = healthy(&three, 2).outdated(&[1, 2]).starting(3, 5);
    let seen = (&three, &first_is_back);
    let (object, _) = shown(&metrics, object, seen, seconds_ago(40));
    let lines = scraped(&metrics);
    assert!(lines.iter().any(|l| l == goes), "{lines:#?}");
    assert!(lines.iter().any(|l| l == waits), "{lines:#?}");
    // A new operator process reports the operation's full duration, because the start time is in the status.
    let next = Metrics::new().unwrap();
    let rests = healthy(&three, 2);
    shown(&next, object, (&three, &rests), now());
    let lines = scraped(&next);
    let took = r#"zke_operation_duration_seconds_sum{ensemble="demo",namespace="default",operation="RollingUpdate"} 50"#;
    assert!(lines.iter().any(|l| l == took), "{lines:#?}");
    assert!(!lines.iter().any(|l| l.starts_with("zke_operation_in")));
}

#[test]
fn ensemble_metrics_are_dropped_on_deletion_or_loss_of_leadership() {
    let metrics = Metrics::new().unwrap();
    let three = valid(3);
    let outdated = healthy(&three, 2).outdated(&[1]);
    let show = || {
        let seen = (&three, &outdated);
        let (object, _) = shown(&metrics, ensemble(3), seen, seconds_ago(9));
        shown(&metrics, object, (&three, &healthy(&three, 2)), now());
        assert!(scraped(&metrics).iter().any(|l| l.contains("_sum")));
    };
    show();
    metrics.forget("other", "demo");
    assert!(!scraped(&metrics).is_empty());
    metrics.forget("default", "demo");
    assert_eq!(scraped(&metrics), Vec::<String>::new());
    show();
    metrics.set_leading(false);
    assert_eq!(scraped(&metrics), Vec::<String>::new());
}

#[test]
fn invalid_spec_is_exported_as_a_degraded_condition_and_a_refusal_count() {
    let metrics = Metrics::new().unwrap();
    let mut object = ensemble(3);
    object.spec.suspend = true;
    let status = compose_blocked(
        &object,
        quorate_crd::Reason::InvalidSpec,
        "voters.replicas is 2",
        now(),
    );
    metrics.update_ensemble(&object, &status, &MetricInputs::default(), now());
    metrics.count_refusal("InvalidSpec");
    let text = metrics.text().unwrap();
    for expected in [
        r#"zke_condition{ensemble="demo",namespace="default",reason="InvalidSpec",status="True",type="Degraded"} 1"#,
        r#"zke_suspended{ensemble="demo",namespace="default"} 1"#,
        r#"quorate_operator_refusals_total{reason="InvalidSpec"} 1"#,
    ] {
        assert!(text.lines().any(|l| l == expected), "{expected} in {text}");
    }
}

#[test]
fn certificate_not_before_and_not_after_are_exported() {
    let metrics = Metrics::new().unwrap();
    let with_tls = crate::fixtures::valid_with_tls(None);
    let mut observed = healthy(&with_tls, 2);
    observed.certificates = Some(crate::fixtures::certificates(&[], 100));
    shown(&metrics, ensemble(3), (&with_tls, &observed), now());
    let lines = scraped(&metrics);
    for (family, expected) in [("before", 1_799_999_900), ("after", 1_800_000_100)] {
        let start = format!("zke_certificate_not_{family}_seconds{{");
        let line = lines.iter().find(|l| l.starts_with(&start));
        let value: f64 = line.unwrap().rsplit(' ').next().unwrap().parse().unwrap();
        assert_eq!(value, f64::from(expected));
    }
}

#[test]
fn backup_archive_time_metric_falls_back_to_the_creation_time_without_an_agent_report() {
    let metrics = Metrics::new().unwrap();
    let with_backup = crate::fixtures::valid_with_backup();
    let mut observed = healthy(&with_backup, 2);
    let archived = |observed: &Observed| {
        shown(&metrics, ensemble(3), (&with_backup, observed), now());
        let lines = scraped(&metrics);
        let mut lines = lines.iter();
        let line = lines.find(|line| line.starts_with("zke_backup_archived_at_seconds{"));
        line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
    };
    assert_eq!(archived(&observed), Some(1_799_999_980.0));
    observed.backup.report = None;
    assert_eq!(archived(&observed), Some(1_799_996_400.0));
}

#[test]
fn backup_verification_time_metric_falls_back_to_the_creation_time_if_never_verified() {
    let metrics = Metrics::new().unwrap();
    let with_backup = crate::fixtures::valid_with_backup();
    let mut observed = healthy(&with_backup, 2);
    let proven = |observed: &Observed| {
        shown(&metrics, ensemble(3), (&with_backup, observed), now());
        let mut lines = scraped(&metrics).into_iter();
        let line = lines.find(|line| line.starts_with("zke_backup_proven_at_seconds{"))?;
        line.rsplit(' ').next()?.parse::<f64>().ok()
    };
    assert_eq!(proven(&observed), Some(1_799_997_100.0));
    observed.backup.report.as_mut().unwrap().proven_at = None;
    assert_eq!(proven(&observed), Some(1_799_996_400.0));
}

#[test]
fn backup_gap_metric_names_the_period() {
    let metrics = Metrics::new().unwrap();
    let with_backup = crate::fixtures::valid_with_backup();
    let mut observed = healthy(&with_backup, 2);
    let report = observed.backup.report.as_mut().unwrap();
    let gap = quorate_admin::BackupGap::new(crate::fixtures::seconds_ago(60)..now(), now());
    (report.gaps, report.last_gap) = (Some(1), Some(gap));
    shown(&metrics, ensemble(3), (&with_backup, &observed), now());
    let mut lines = scraped(&metrics).into_iter();
    let line = lines.find(|line| line.starts_with("zke_backup_gap_found_at_seconds{"));
    let line = line.unwrap();
    let labels = [
        format!("from=\"{}\"", gap.from),
        format!("until=\"{}\"", gap.until),
    ];
    assert!(labels.iter().all(|label| line.contains(label)), "{line}");
}

/// Returns the scraped lines for an ensemble with this `status.site`.
fn scraped_site(site: serde_json::Value) -> Vec<String> {
    let metrics = Metrics::new().unwrap();
    let status = serde_json::from_value(serde_json::json!({ "site": site })).unwrap();
    metrics.update_ensemble(&ensemble(3), &status, &MetricInputs::default(), now());
    scraped(&metrics)
}

#[test]
fn site_metrics_count_the_servers_of_each_site_by_state() {
    let server = |id: u8, state: &str| serde_json::json!({ "serverId": id, "host": "h", "voter": id < 9, "leader": id == 1, "state": state });
    let lines = scraped_site(serde_json::json!({
        "name": "west", "fenced": true, "leaseHolder": "east",
        "sites": [
            { "name": "east", "servers": [server(1, "InSync"), server(2, "InSync"), server(3, "Unreachable")] },
            { "name": "west", "servers": [server(9, "Lagging")] },
        ],
    }));
    for (family, labels, value) in [
        ("info", r#"site="west""#, 1),
        ("fenced", r#"site="west""#, 1),
        ("lease_held", r#"site="east""#, 1),
        ("servers", r#"site="east",state="InSync""#, 2),
        ("servers", r#"site="east",state="Unreachable""#, 1),
        ("servers", r#"site="west",state="InSync""#, 0),
        ("servers", r#"site="west",state="Lagging""#, 1),
        ("voters", r#"site="east""#, 3),
        ("voters", r#"site="west""#, 0),
        ("leader", r#"site="east""#, 1),
        ("leader", r#"site="west""#, 0),
    ] {
        let expected =
            format!(r#"zke_site_{family}{{ensemble="demo",namespace="default",{labels}}} {value}"#);
        assert!(lines.contains(&expected), "{expected} in {lines:#?}");
    }
}

#[test]
fn site_metrics_limit_the_number_of_sites_and_the_label_length() {
    let site = |n| serde_json::json!({ "name": format!("{n}{}", "x".repeat(500)), "servers": [] });
    let sites: Vec<_> = (0..100).map(site).collect();
    let lines = scraped_site(serde_json::json!({ "name": "west", "sites": sites }));
    let voters = lines.iter().filter(|l| l.starts_with("zke_site_voters"));
    assert_eq!(voters.count(), 32);
    assert!(lines.iter().all(|line| line.len() < 200), "{lines:#?}");
}
