//! Golden tests that render fake ensembles as trees and compare them with the files in `tree/golden/`.
//! `QUORATE_BLESS=1` regenerates the files; review them before committing.

use quorate_admin::Zxid;
use quorate_admin::capacity::{CapacityPage, Usage};
use serde_json::json;

use super::{draw, draw_all};
use crate::view::fixtures::{EnsembleFixture, healthy, standby};

fn check(name: &str, made: &EnsembleFixture, width: Option<usize>) {
    compare(name, &draw(&made.view(), width), width);
}

fn compare(name: &str, styled: &str, width: Option<usize>) {
    let drawn = anstream::adapter::strip_str(styled).to_string();
    if let Some(width) = width {
        for line in drawn.lines() {
            assert!(
                line.chars().count() <= width,
                "{name}: longer than {width}: {line}"
            );
        }
    }
    let file = format!("{}/src/tree/golden/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("QUORATE_BLESS").is_some() {
        std::fs::write(&file, &drawn).unwrap();
    }
    let golden = std::fs::read_to_string(&file).unwrap_or_default();
    assert!(
        golden == drawn,
        "{file} is otherwise than what is drawn now:\n{drawn}"
    );
}

#[test]
fn status_output_of_a_healthy_ensemble_matches_the_golden_file() {
    check("healthy", &healthy(), None);
}

#[test]
fn fleet_has_one_line_for_each_ensemble_with_problems_first() {
    let waits = "the upgrade has stopped, because the image has failed in d/orders";
    let crashing = healthy().crashing(3, "exec format error");
    let rolling = healthy().condition(
        "Ready",
        "False",
        "RollingOut",
        "2 of 3 voters still run with the old spec",
    );
    let ensembles = [
        (healthy(), "Done", ""),
        (healthy(), "Waiting", waits),
        (rolling, "Rolling", ""),
        (
            crashing.condition(
                "Degraded",
                "True",
                "VoterCrashing",
                "orders-voter-2 crashes",
            ),
            "Failed",
            "orders-voter-2 does not run with the image",
        ),
        (healthy().unresponsive(&[3]), "Done", ""),
        (healthy().unresponsive(&[1, 2, 3]), "Done", ""),
    ];
    let views = Vec::from_iter(('a'..).zip(ensembles).map(
        |(namespace, (made, state, message))| {
            let mut view = made.view();
            (view.namespace, view.version) = (namespace.to_string(), Some("0.5.0".to_owned()));
            view.upgrade =
                serde_json::from_value(json!({"image": "i", "state": state, "message": message}))
                    .unwrap();
            view
        },
    ));
    compare("fleet", &draw_all(&views, Some(110)), Some(110));
}

#[test]
fn connect_string_stays_on_one_line_in_a_narrow_terminal() {
    let hosts = [0, 1, 2].map(|n| format!("orders-connect-{n}.shop.svc.cluster.local:2181"));
    let mut view = healthy().view();
    view.connect_string = Some(hosts.join(","));
    assert!(draw(&view, Some(60)).contains(&hosts.join(",")));
}

#[test]
fn capacity_shows_the_fullest_server_and_refused_writes() {
    let usage = |limit_mib: Option<u64>| Usage {
        used_bytes: 61 << 19,
        limit_bytes: limit_mib.map(|mib| mib << 20),
    };
    let large = CapacityPage {
        memory: usage(Some(2048)),
        disk: usage(None),
        ..CapacityPage::default()
    };
    let small = CapacityPage {
        memory: usage(Some(32)),
        log_full: true,
        set_aside_bytes: 900,
        ..large.clone()
    };
    let made = healthy()
        .with_report(1, |said| said.capacity = small.clone())
        .with_report(2, |said| said.capacity = large.clone());
    check("capacity", &made, None);
    let refusing = CapacityPage {
        exhausted: Some("disk".into()),
        ..large
    };
    let full = made.with_report(2, |said| said.capacity = refusing.clone());
    assert!(draw(&full.view(), None).contains("are refused for lack of disk capacity"));
}

#[test]
fn status_output_with_a_backup_matches_the_golden_file() {
    let made = healthy().backup().condition(
        "BackupHealthy",
        "True",
        "UpToDate",
        "all writes are in s3://backups/orders",
    );
    check("backup", &made, None);
}

#[test]
fn status_output_with_lagging_observers_matches_the_golden_file() {
    let made = healthy()
        .observers()
        .with_report(1, |said| said.zxid_applied = Zxid::from_u64(0x5_0000_0010));
    let made = made.with_report(2, |said| {
        said.learners[0].lag_txns = 2;
        said.learners[1].lag_txns = 3;
        said.learners[1].lag_ms = 40;
    });
    check("observers", &made, None);
}

#[test]
fn a_narrow_terminal_gets_fewer_columns_and_shorter_lines() {
    let made = healthy().observers().condition(
        "Degraded",
        "True",
        "ObserversUnavailable",
        "orders-observer-a-1 has not served for ten minutes, which is longer than an observer takes \
         to get in sync",
    );
    check("narrow", &made, Some(60));
    assert_eq!(draw(&made.view(), Some(1)), draw(&made.view(), Some(60)));
}

#[test]
fn status_output_without_an_active_operator_matches_the_golden_file() {
    let why = "the Lease quorate-operator in quorate-system does not exist";
    check("no-operator", &healthy().without_operator(why), None);
}

#[test]
fn status_output_without_a_leader_matches_the_golden_file() {
    let made = healthy().looking(&[1, 3]).unresponsive(&[2]).condition(
        "QuorumAvailable",
        "False",
        "NoLeader",
        "there is no leader with a quorum",
    );
    check("leader-lost", &made, Some(100));
}

#[test]
fn status_output_with_a_lost_zone_matches_the_golden_file() {
    let made = healthy()
        .unresponsive(&[3])
        .condition(
            "Ready",
            "False",
            "VotersNotServing",
            "orders-voter-2 does not answer",
        )
        .condition(
            "Degraded",
            "True",
            "VotersUnavailable",
            "orders-voter-2 does not answer",
        );
    check("zone-lost", &made, Some(100));
}

#[test]
fn status_output_with_a_lost_quorum_matches_the_golden_file() {
    let made = healthy()
        .looking(&[1])
        .crashing(2, "starts\n/data is full\n")
        .without_pod(3)
        .condition(
            "QuorumAvailable",
            "False",
            "VotersMissing",
            "1 of 3 voters answers, 2 are needed",
        )
        .condition(
            "Degraded",
            "True",
            "QuorumLost",
            "1 of 3 voters answers, 2 are needed",
        );
    check("quorum-lost", &made, Some(100));
}

#[test]
fn status_output_with_a_joining_server_matches_the_golden_file() {
    let made = healthy()
        .with_report(2, |said| said.learners.retain(|l| l.server_id != 3))
        .with_report(3, |said| {
            said.joining = true;
            said.role = "observer".into();
            said.zxid_applied = Zxid::ZERO;
            said.history = "lost".into();
        })
        .operation(
            "ScalingUp",
            "waiting for orders-voter-2 to be in sync with the leader",
        )
        .condition(
            "Progressing",
            "True",
            "ScalingUp",
            "waiting for orders-voter-2 to be in sync",
        );
    check("joining", &made, Some(100));
}

#[test]
fn status_of_a_standby_shows_all_clusters_and_the_remote_leader() {
    let made = standby()
        .site_server(3, "Unreachable")
        .site_status("leaseHolder", json!("east"));
    check("standby", &made, Some(100));
}

#[test]
fn json_status_has_the_site_field_only_for_a_multi_cluster_ensemble() {
    let view = json!(standby().view());
    assert_eq!(view["leader"], 2);
    assert_eq!(view["members"][0]["role"], "standby");
    assert_eq!(view["site"]["role"], "Standby");
    assert_eq!(view["site"]["sites"][0]["servers"][1]["leader"], true);
    assert_eq!(json!(healthy().view()).get("site"), None);
}

#[test]
fn status_of_a_standby_shows_the_leader_and_voters_when_access_to_its_pods_is_forbidden() {
    let view = standby().forbidden().view();
    assert_eq!((view.leader, view.voters.serving), (Some(2), 3));
}

#[test]
fn stale_local_leader_is_shown_as_looking_if_a_remote_leader_has_a_later_epoch() {
    let made = standby().site_role("Voter").with_report(9, |said| {
        said.role = "leader".into();
        said.leader = Some(9);
        said.epoch = 4;
    });
    let view = made.view();
    assert_eq!((view.leader, view.epoch), (Some(2), Some(5)));
    assert_eq!(view.members[0].role, crate::view::Role::Looking);
}

#[test]
fn terminal_escapes_in_text_from_other_clusters_are_sanitized() {
    let text = "a\u{1b}[2Jb";
    let server = json!({ "serverId": 1, "host": text, "voter": true, "state": "Unreachable", "message": text });
    let made = standby().site_status("sites", json!([{ "name": text, "servers": [server] }]));
    let drawn = draw(&made.view(), None);
    assert!(drawn.contains("a [2Jb") && !drawn.contains(text), "{drawn}");
}

#[test]
fn status_output_of_a_suspended_ensemble_matches_the_golden_file() {
    check("suspended", &healthy().suspended(), Some(100));
}

#[test]
fn status_output_of_an_unreconciled_ensemble_matches_the_golden_file() {
    check("unseen", &healthy().unreconciled(), Some(100));
}

#[test]
fn forbidden_port_forward_falls_back_to_the_roles_in_the_status() {
    let made = healthy().forbidden().remark(
        "the roles are taken from the status of the ensemble: permission denied: you need the verb create on \
         pods/portforward in namespace \"shop\"",
    );
    check("not-asked", &made, Some(100));
}

#[test]
fn stale_leader_with_an_older_epoch_is_shown_as_looking() {
    let cut_off = healthy().with_report(1, |said| {
        said.role = "leader".into();
        said.epoch = 4;
    });
    let view = cut_off.view();
    assert_eq!(view.leader, Some(2));
    assert_eq!(view.members[0].role, crate::view::Role::Looking);
}

#[test]
fn terminal_escapes_in_conditions_and_crash_messages_are_sanitized() {
    let made = healthy().condition("Ready", "False", "X", "a\u{1b}[2Jb\r\nc");
    let drawn = draw(&made.crashing(1, "x\u{7}\u{1b}[1A").view(), None);
    let plain = anstream::adapter::strip_str(&drawn).to_string();
    assert!(!plain.contains('\u{7}') && !plain.contains('\r'));
    assert!(!drawn.contains("\u{1b}[2J") && !drawn.contains("\u{1b}[1A"));
    assert!(drawn.contains("\u{1b}["), "styles are there for a terminal");
}
