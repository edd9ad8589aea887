//! Tests recoveries and promotions: the table of surviving data, the refusals, the request, its patches and its progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_admin::Zxid;
use quorate_admin::site::{Answer, SurveyedServer};

use super::*;
use crate::mock_api;
use crate::report::Report;
use crate::view::StatusResponse;
use crate::view::fixtures::{EnsembleFixture, healthy, standby};

fn copies(made: &EnsembleFixture, survey: Option<&Survey>) -> Copies {
    Copies::of(&made.observed(), &made.view(), survey)
}

fn arguments(abandon: &[&str]) -> Recover {
    Recover {
        name: "orders".to_owned(),
        from: None,
        zxid: None,
        abandon: abandon.iter().map(|name| (*name).to_owned()).collect(),
        yes: true,
        timeout_s: 1,
    }
}

/// Prepares a recovery, and returns its request and preview text, or the reason why it is refused.
fn prepared(
    made: &EnsembleFixture,
    survey: Option<&Survey>,
    abandon: &[&str],
    mode: Mode,
) -> Result<(Request, String), String> {
    let (view, copies) = (made.view(), copies(made, survey));
    check_no_quorum(&view, &copies, mode)
        .and_then(|()| {
            prepare(
                &view,
                &copies,
                &arguments(abandon),
                mode,
                Timestamp::UNIX_EPOCH,
            )
        })
        .map_err(|failure| failure.to_string())
}

/// Returns the servers' reports, in which the non-voting server 17 of another site has a newer history than this site's servers.
fn newer_standby(serving: bool) -> Survey {
    let report = Report {
        serving,
        history: "whole".into(),
        epoch: 5,
        zxid_logged: Zxid::from_u64(0x5_0000_0019),
        ..Report::default()
    };
    let server = SurveyedServer {
        host: "zk-17".into(),
        answer: Answer::Site(Box::new(report)),
        unreachable: None,
    };
    Survey {
        servers: [(17, server)].into(),
        ..Survey::default()
    }
}

#[track_caller]
fn check_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in {text}");
    }
}

/// Returns three voters without a leader. Server 1 has lost its volume, and server 3 has logged more than it has applied.
fn lost() -> EnsembleFixture {
    healthy()
        .looking(&[1, 2, 3])
        .with_report(1, |said| {
            said.role = "looking".into();
            said.serving = false;
            said.history = "lost".into();
        })
        .with_report(2, |said| {
            said.role = "looking".into();
            said.serving = false;
            said.zxid_logged = Zxid::from_u64(0x5_0000_0012);
        })
        .with_report(3, |said| {
            said.role = "looking".into();
            said.serving = false;
            said.zxid_logged = Zxid::from_u64(0x5_0000_0014);
        })
}

#[test]
fn recovery_preview_lists_each_copy_and_marks_the_highest_zxid() {
    let made = lost().unresponsive(&[2]);
    assert_eq!(
        copies(&made, None).table(),
        "SERVER          DATA       EPOCH  LAST ZXID\n\
         orders-voter-0  empty      -      -\n\
         orders-voter-1  no answer  -      -\n\
         orders-voter-2  whole      5      0x500000014  newest\n"
    );
    let (_, preview) = prepared(&made, None, &[], Mode::Recover).unwrap();
    let parts = [
        "data of orders-voter-2",
        "after 0x500000014",
        "orders-voter-1 may have later",
        "accept-loss",
    ];
    check_contains(&preview, &parts);
    assert!(!preview.contains("fenced"), "{preview}");
}

#[test]
fn recovery_preview_lists_remote_servers_by_id_and_refuses_them_as_the_source() {
    let made = standby().primary_lost().site_server(3, "NotServing");
    let left = copies(&made, Some(&newer_standby(false)));
    assert_eq!(
        left.table(),
        "SERVER           DATA       EPOCH  LAST ZXID\n\
         server.1         no answer  -      -\n\
         server.2         no answer  -      -\n\
         server.3         unknown    -      -\n\
         server.17        whole      5      0x500000019  newest\n\
         orders-voter-8   whole      5      0x500000012\n\
         orders-voter-9   whole      5      0x500000014\n\
         orders-voter-10  whole      5      0x500000012\n"
    );
    assert!(left.choose(Some("server.17")).is_err());
}

#[test]
fn recovery_source_must_be_a_voter_that_has_data() {
    let left = copies(&lost(), None);
    assert_eq!(
        left.choose(Some("orders-voter-1")).unwrap().zxid,
        0x5_0000_0012
    );
    let text = left.choose(Some("orders-voter-0")).unwrap_err().to_string();
    assert!(
        text.contains("orders-voter-2 has the newest data"),
        "{text}"
    );
}

#[test]
fn recovery_is_refused_until_a_remote_server_with_a_higher_zxid_is_passed_to_abandon() {
    let (made, survey) = (standby().primary_lost(), newer_standby(false));
    for mode in [Mode::Recover, Mode::Promote] {
        let refusal = prepared(&made, Some(&survey), &[], mode).unwrap_err();
        assert!(refusal.ends_with("--abandon server.17"), "{refusal}");
        for name in ["server.17", "server.17@0x500000019"] {
            let (request, _) = prepared(&made, Some(&survey), &[name], mode).unwrap();
            let mut entries = request
                .abandoned
                .iter()
                .filter(|entry| entry.contains("17"));
            assert!(entries.by_ref().eq(["server.17@0x500000019"]), "{request}");
        }
    }
}

#[test]
fn recovery_is_refused_with_an_abandon_hint_if_the_backup_server_has_a_higher_zxid() {
    let mut observed = lost().observed();
    let Answer::Site(report) = newer_standby(false).servers.remove(&17).unwrap().answer else {
        panic!("the fixture is a server of a site");
    };
    (observed.responses).insert("orders-backup-0".into(), StatusResponse::Received(report));
    let left = Copies::of(&observed, &assemble(&observed), None);
    let refusal = left.abandoned(left.choose(None).unwrap(), &[]).unwrap_err();
    check_contains(&refusal.to_string(), &["--abandon orders-backup-0"]);
}

#[test]
fn standby_promotion_abandons_the_unreachable_voters_and_its_preview_warns_of_lost_writes() {
    let (request, preview) = prepared(&standby().primary_lost(), None, &[], Mode::Promote).unwrap();
    assert_eq!(
        request.to_string(),
        "from=orders-voter-9 zxid=0x500000014 abandon=server.1,server.2,server.3 at=1970-01-01T00:00:00Z"
    );
    let parts = [
        "All writes after 0x500000014 are lost",
        "orders-voter-9 last had contact with a leader at least 4m 10s ago",
        "Abandoned servers: server.1, server.2, server.3.",
        "this site yields",
    ];
    check_contains(&preview, &parts);
    assert!(!preview.contains("Apache"), "{preview}");
}

#[test]
fn standby_promotion_preview_warns_that_apache_servers_must_be_stopped_manually() {
    let made = standby().primary_lost();
    let mut sites = json!(made.view().site.unwrap().sites);
    sites[0]["name"] = json!(quorate_crd::EXTERNAL_SITE);
    let (_, preview) =
        prepared(&made.site_status("sites", sites), None, &[], Mode::Promote).unwrap();
    check_contains(
        &preview,
        &["cannot be fenced. Stop server.1, server.2, server.3"],
    );
    assert!(!preview.contains("yields"), "{preview}");
}

#[test]
fn promotion_abandons_only_unreachable_remote_voters_and_requested_local_pods() {
    let made = standby().primary_lost().site_server(3, "NotServing");
    let made = made.unresponsive(&[11]);
    let abandoned =
        |also, mode| Vec::from_iter(prepared(&made, None, also, mode).unwrap().0.abandoned);
    assert_eq!(abandoned(&[], Mode::Promote), ["server.1", "server.2"]);
    assert_eq!(
        abandoned(&["orders-voter-10"], Mode::Promote),
        ["orders-voter-10", "server.1", "server.2"]
    );
    assert!(abandoned(&[], Mode::Recover).is_empty());
}

#[test]
fn standby_promotion_is_refused_if_the_ensemble_still_serves_or_no_local_server_answers() {
    let lost = || standby().primary_lost();
    for (made, survey, part) in [
        (standby(), None, "server 2 of site east is the leader"),
        (standby(), None, "set spec.site.role to Voter here"),
        (
            lost().site_server(1, "InSync"),
            None,
            "server 1 of site east serves",
        ),
        (
            lost().voters(&[9]),
            Some(newer_standby(true)),
            "server 17 serves",
        ),
        (lost().unresponsive(&[9, 10, 11]), None, "restore a backup"),
    ] {
        check_contains(
            &prepared(&made, survey.as_ref(), &[], Mode::Promote).unwrap_err(),
            &[part],
        );
    }
}

#[tokio::test]
async fn role_change_to_voter_is_reverted_only_if_the_operator_refuses_the_promotion() {
    let made = standby().primary_lost();
    let (request, _) = prepared(&made, None, &[], Mode::Promote).unwrap();
    let recovered = made.condition("QuorumAvailable", "True", "QuorumHealthy", "");
    for (refused, becomes_voter, expected_patches) in [
        (None, true, 1),
        (Some("no"), true, 2),
        (Some("no"), false, 1),
    ] {
        let mut object = json!(recovered.observed().object);
        object["status"]["recovery"] =
            json!({ "request": request.to_string(), "refused": refused });
        let patches = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&patches);
        let cluster = mock_api::cluster(move |method, _| {
            counted.fetch_add(usize::from(method == "PATCH"), Ordering::Relaxed);
            Ok(object.clone())
        });
        let outcome = submit(&cluster, &arguments(&[]), &request, becomes_voter).await;
        assert_eq!(outcome.is_ok(), refused.is_none(), "{outcome:?}");
        assert_eq!(patches.load(Ordering::Relaxed), expected_patches);
    }
}

#[test]
fn recovery_is_done_when_the_request_is_accepted_and_a_quorum_is_available() {
    let mut object = lost().observed().object;
    let of = |object: &ZkEnsemble| progress(object, "mine");
    let goes = |object: &ZkEnsemble| matches!(of(object), Progress::Pending(_));
    assert!(goes(&object));
    let mut decided = |recovery: serde_json::Value| {
        let status = object.status.as_mut().unwrap();
        status.recovery = serde_json::from_value(recovery).unwrap();
        of(&object)
    };
    let other = decided(json!({ "request": "another", "refused": "no" }));
    assert!(matches!(other, Progress::Pending(_)));
    let refused = decided(json!({ "request": "mine", "refused": "there is a leader" }));
    assert_eq!(refused, Progress::Refused("there is a leader".to_owned()));
    let accepted = json!({ "request": "mine", "from": "orders-voter-2" });
    let done = decided(accepted.clone());
    assert!(matches!(&done, Progress::Done(text) if text.contains("orders-voter-2 is the leader")));
    let conditions = &mut object.status.as_mut().unwrap().conditions;
    conditions.retain(|c| c.type_ != "QuorumAvailable");
    assert!(goes(&object));
}
