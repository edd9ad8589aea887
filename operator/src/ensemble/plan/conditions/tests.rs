//! What the status says about pods that do not run, and what is no fault.

use quorate_crd::condition_type::{DEGRADED, READY};

use crate::ensemble::observe::{Fault, Observed, ServerPod};
use crate::ensemble::plan::plan;
use crate::ensemble::plan::tests::condition;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::fixtures::{healthy, now, valid, valid_with_observers, valid_with_tls};

#[track_caller]
fn says(ensemble: &ValidatedEnsemble, observed: &Observed, kind: &str, words: &str) {
    let plan = plan(ensemble, observed, now());
    let message = &condition(&plan, kind).message;
    assert!(message.contains(words), "{message}");
}

#[test]
fn a_certificate_that_the_operator_is_about_to_make_is_no_fault() {
    let ensemble = valid_with_tls(None);
    let plan = plan(&ensemble, &healthy(&ensemble, 2), now());
    assert_eq!(condition(&plan, "CertificatesValid").reason, "Issuing");
    assert_eq!(condition(&plan, DEGRADED).reason, "AsExpected");
}

#[test]
fn a_pod_that_stops_is_called_so() {
    let three = valid(3);
    let mut observed = healthy(&three, 2).starting(3, 5);
    observed.voter_mut(3).terminating = true;
    says(&three, &observed, READY, "demo-voter-2 is stopping");
}

#[test]
fn of_many_servers_the_first_are_named() {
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
fn the_remedy_is_for_the_servers_and_the_container_that_fail() {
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
        pod.fault = Some(Fault::Image);
    };
    let group = observed.observers.get_mut("a").unwrap();
    group.pods.values_mut().for_each(fails);
    let remedy = "set observers.template.imagePullSecrets to";
    says(&ensemble, &observed, DEGRADED, remedy);
}

#[test]
fn a_volume_of_an_earlier_ensemble_is_named_with_the_way_to_use_it() {
    let three = valid(3);
    let mut observed = healthy(&three, 2).crashing(3);
    let words = "ended with code 2: /data/quorate.identity says that this directory belongs to ensemble \
                 0f-1e, but the configuration says uid-of-demo";
    observed.voter_mut(3).trouble = Some(words.to_owned());
    let patch = "kubectl patch zke demo -n default --subresource=status --type merge -p \
                 '{\"status\":{\"ensembleId\":\"0f-1e\"}}'";
    says(&three, &observed, DEGRADED, patch);
    let odd = words.replace("0f-1e", "$(reboot)");
    observed.voter_mut(3).trouble = Some(odd);
    says(&three, &observed, DEGRADED, "kubectl logs demo-voter-2");
}
