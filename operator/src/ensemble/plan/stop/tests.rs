//! Tests when the planner refuses to stop an ensemble's servers, and how long a starting ensemble may be without a quorum.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorate_crd::Operation;

use super::*;
use crate::fixtures::{healthy, now, seconds_ago, valid, valid_with_observers};

fn state(ensemble: &ValidatedEnsemble, observed: &Observed) -> Stop {
    Stop::read(ensemble, observed, &Quorum::read(ensemble, observed), now())
}

fn without_quorum(ensemble: &ValidatedEnsemble) -> Observed {
    healthy(ensemble, 1).silent(1).silent(2)
}

#[test]
fn observers_are_stopped_only_while_a_quorum_has_their_data() {
    let mut ensemble = valid_with_observers(1);
    ensemble.stopped = true;
    assert_eq!(state(&ensemble, &healthy(&ensemble, 1)), Stop::Stopped);
    let mut observed = without_quorum(&ensemble);
    let message = state(&ensemble, &observed).obstacle().unwrap().message;
    assert!(
        message.contains("demo-observer-a-0 may have writes"),
        "{message}"
    );
    observed.voter_set.as_mut().unwrap().replicas = 0;
    assert_eq!(state(&ensemble, &observed), Stop::Stopped);
}

#[test]
fn voters_are_stopped_without_a_quorum_unless_the_ensemble_is_suspended() {
    let mut ensemble = valid(3);
    ensemble.stopped = true;
    assert_eq!(state(&ensemble, &without_quorum(&ensemble)), Stop::Stopped);
    ensemble.suspend = true;
    assert_eq!(state(&ensemble, &healthy(&ensemble, 1)), Stop::Running);
}

#[test]
fn start_ends_with_the_quorum_or_at_the_deadline() {
    let mut ensemble = valid(3);
    for (age_s, expected) in [(5, Stop::Starting), (PROGRESS_DEADLINE_S, Stop::Running)] {
        ensemble.operation = Some(Operation {
            kind: operation_type::STARTING.to_owned(),
            step: String::new(),
            started_at: Some(Time(seconds_ago(age_s))),
        });
        assert_eq!(state(&ensemble, &without_quorum(&ensemble)), expected);
        assert_eq!(state(&ensemble, &healthy(&ensemble, 1)), Stop::Running);
    }
}
