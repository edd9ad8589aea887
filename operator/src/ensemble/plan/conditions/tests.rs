//! Tests the reasons and messages of status conditions for failing pods, and that expected states are not reported as
//! faults.

use quorate_admin::capacity::{CapacityPage, Usage};
use quorate_crd::condition_type::{DEGRADED, QUORUM_AVAILABLE, READY};

use crate::ensemble::observe::{Fault, Observed, ServerPod};
use crate::ensemble::plan::tests::condition;
use crate::ensemble::plan::{Plan, plan};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::fixtures::{healthy, now, valid, valid_with_observers, valid_with_tls};

#[track_caller]
fn says(ensemble: &ValidatedEnsemble, observed: &Observed, kind: &str, words: &str) {
    let plan = plan(ensemble, observed, now());
    let message = &condition(&plan, kind).message;
    assert!(message.contains(words), "{message}");
}

#[test]
fn pending_operator_issued_certificate_does_not_set_degraded() {
    let ensemble = valid_with_tls(None);
    let plan = plan(&ensemble, &healthy(&ensemble, 2), now());
    assert_eq!(condition(&plan, "CertificatesValid").reason, "Issuing");
    assert_eq!(condition(&plan, DEGRADED).reason, "AsExpected");
}

#[test]
fn terminating_pod_is_reported_as_stopping() {
    let three = valid(3);
    let mut observed = healthy(&three, 2).starting(3, 5);
    observed.voter_mut(3).terminating = true;
    says(&three, &observed, READY, "demo-voter-2 is stopping");
}

#[test]
fn long_server_list_in_a_message_is_truncated_with_a_count() {
    let ensemble = valid_with_observers(12);
    let mut observed = healthy(&ensemble, 2);
    observed
        .observers
        .values_mut()
        .for_each(|group| group.pods.clear());
    says(
        &ensemble,
        &observed,
        READY,
        "demo-observer-b-3 has no pod; and 4 more",
    );
}

#[test]
fn remedy_refers_to_the_failing_container_and_server_group() {
    let three = valid(3);
    let mut observed = healthy(&three, 2).crashing(3);
    let log = "kubectl logs demo-voter-2 -n default";
    says(&three, &observed, DEGRADED, log);
    observed.voter_mut(3).crashing = false;
    let log = "see the log of that container";
    says(&three, &observed, DEGRADED, log);
    let ensemble = valid_with_observers(3);
    let mut observed = healthy(&ensemble, 2);
    let fails = |pod: &mut ServerPod| {
        (pod.report, pod.ready_since, pod.ip) = (None, None, None);
        pod.fault = Some(Fault::ImagePull);
    };
    let group = observed.observers.get_mut("a").unwrap();
    group.pods.values_mut().for_each(fails);
    let remedy = "set observers.template.imagePullSecrets to";
    says(&ensemble, &observed, DEGRADED, remedy);
}

#[test]
fn volume_of_another_ensemble_is_reported_with_the_command_to_adopt_it() {
    let three = valid(3);
    let mut observed = healthy(&three, 2).crashing(3);
    let words = "ended with code 2: /data/quorate.identity says that this directory belongs to ensemble \
                 0f-1e, but the configuration says uid-of-demo";
    observed.voter_mut(3).problem = Some(words.to_owned());
    observed.voter_mut(3).foreign_ensemble_id = Some("0f-1e".to_owned());
    let patch = "kubectl patch zke demo -n default --subresource=status --type merge -p \
                 '{\"status\":{\"ensembleId\":\"0f-1e\"}}'";
    says(&three, &observed, DEGRADED, patch);
    says(&three, &observed, DEGRADED, "give demo-voter-2 a new claim");
    observed.voter_mut(3).foreign_ensemble_id = None;
    says(&three, &observed, DEGRADED, "kubectl logs demo-voter-2");
}

fn planned(change: impl FnOnce(Observed) -> Observed) -> Plan {
    let three = valid(3);
    plan(&three, &change(healthy(&three, 1)), now())
}

#[test]
fn exhausted_memory_or_disk_is_reported_with_a_remedy_and_stays_converged() {
    let refusing = |resource: &str| CapacityPage {
        exhausted: Some(resource.into()),
        ..CapacityPage::default()
    };
    let using = |used_bytes| CapacityPage {
        memory: Usage {
            used_bytes,
            limit_bytes: Some(100),
        },
        ..CapacityPage::default()
    };
    for (id, capacity, reason, words) in [
        (
            1,
            refusing("memory"),
            "MemoryFull",
            "no quorum has memory capacity left; raise voters.resources.limits.memory",
        ),
        (
            1,
            refusing("disk"),
            "DiskFull",
            "raise voters.storage.size, or delete",
        ),
        (3, using(100), "MemoryFull", "demo-voter-2 may fail"),
        (
            3,
            CapacityPage {
                log_full: true,
                ..using(1)
            },
            "DiskFull",
            "demo-voter-2 may fail",
        ),
        (3, using(99), "AsExpected", "nothing is wrong"),
    ] {
        let plan = planned(|mut observed| {
            observed.voter_mut(id).report.as_mut().unwrap().capacity = Some(capacity);
            observed
        });
        let degraded = condition(&plan, DEGRADED);
        assert_eq!(degraded.reason, reason);
        assert!(degraded.message.contains(words), "{}", degraded.message);
        assert!(plan.is_converged());
    }
}

#[test]
fn ensemble_is_converged_only_with_all_voters_serving() {
    let whole = planned(|observed| observed);
    let message = &condition(&whole, READY).message;
    assert_eq!(message, "all 3 voters serve clients and match the spec");
    assert!(whole.is_converged() && !planned(|observed| observed.missing(3)).is_converged());
}

#[test]
fn ready_pods_that_do_not_answer_are_reported_as_members_unreachable_not_as_quorum_loss() {
    let plan = planned(|observed| observed.silent(1).silent(2).starting(3, 5));
    let reason = condition(&plan, QUORUM_AVAILABLE).reason;
    assert_eq!(reason, "MembersUnreachable");
}

#[test]
fn sidecar_out_of_memory_message_points_to_the_memory_limit_of_that_container() {
    let plan = planned(|observed| {
        let mut observed = observed.crashing(3);
        let voter = observed.voter_mut(3);
        (voter.crashing, voter.fault) = (false, Some(Fault::OutOfMemory));
        observed
    });
    let message = &condition(&plan, DEGRADED).message;
    assert!(
        message.contains("memory limit of that container"),
        "{message}"
    );
}

#[test]
fn peer_tls_failure_appears_in_the_degraded_message() {
    let why = "cannot connect to the server on a: TLS: the other server's certificate expired";
    let plan = planned(|observed| {
        let mut observed = observed.starting(3, 600);
        let mut report = observed.voter_mut(2).report.clone().unwrap();
        (report.server_id, report.serving, report.peer_failure) = (3, false, Some(why.to_owned()));
        observed.voter_mut(3).report = Some(report);
        observed
    });
    let message = &condition(&plan, DEGRADED).message;
    assert!(message.contains(why), "{message}");
}
