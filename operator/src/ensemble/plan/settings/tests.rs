//! Tests how the planner rolls out changed settings, with or without restarts, based on the settings that servers
//! report.

use quorate_crd::condition_type;

use super::*;
use crate::ensemble::condition::ConditionStatus;
use crate::ensemble::plan::{Plan, plan as whole};
use crate::fixtures::{healthy, now, seconds_ago, valid, valid_with_observers};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorate_admin::status::RefusalPage;
use quorate_crd::Operation;

/// Returns `ensemble` with the setting `key` changed, and an observation of servers that still have the old value.
fn changed(ensemble: &ValidatedEnsemble, key: &str) -> (ValidatedEnsemble, Observed) {
    let observed = healthy(ensemble, 2);
    let mut ensemble = ensemble.clone();
    ensemble.config.insert(key.to_owned(), "7".to_owned());
    (ensemble, observed)
}

fn settings_of(observed: &mut Observed, id: u8) -> &mut Option<SettingsPage> {
    let voter = observed.voter_mut(id);
    &mut voter.report.as_mut().unwrap().settings
}

/// Returns the status, reason and message of the condition of type `kind`.
fn said<'a>(plan: &'a Plan, kind: &str) -> (ConditionStatus, &'static str, &'a str) {
    let condition = plan.conditions.iter().find(|v| v.kind == kind).unwrap();
    (
        condition.status,
        condition.reason.as_str(),
        &condition.message,
    )
}

#[test]
fn reloadable_setting_is_awaited_on_every_server_without_a_restart() {
    let (ensemble, mut observed) = changed(&valid_with_observers(3), "maxClientCnxns");
    let plan = whole(&ensemble, &observed, now());
    assert_eq!(plan.step, None);
    let (status, reason, message) = said(&plan, condition_type::PROGRESSING);
    assert_eq!(
        (status, reason),
        (ConditionStatus::True, "ChangingSettings")
    );
    let waits = "waiting for demo-voter-0, demo-voter-1, demo-voter-2, demo-observer-a-0";
    assert!(message.starts_with(waits), "{message}");
    let ready = said(&plan, condition_type::READY);
    assert_eq!(
        (ready.0, ready.1),
        (ConditionStatus::False, "ChangingSettings")
    );
    assert_eq!(
        said(&plan, condition_type::DEGRADED).0,
        ConditionStatus::False
    );
    assert_eq!(plan.operation.unwrap().kind, "ChangingSettings");
    // Once the voters report the new settings, the operator waits for the observers. Once those do too, the ensemble has
    // converged.
    let wanted = settings_revision(&ensemble);
    for id in [1, 2, 3] {
        settings_of(&mut observed, id)
            .as_mut()
            .unwrap()
            .revision
            .clone_from(&wanted);
    }
    let plan = whole(&ensemble, &observed, now());
    let (_, _, message) = said(&plan, condition_type::PROGRESSING);
    assert!(
        message.starts_with("waiting for demo-observer-a-0"),
        "{message}"
    );
    for pod in observed
        .observers
        .values_mut()
        .flat_map(|g| g.pods.values_mut())
    {
        let settings = pod.report.as_mut().unwrap().settings.as_mut().unwrap();
        settings.revision.clone_from(&wanted);
    }
    let plan = whole(&ensemble, &observed, now());
    assert_eq!((&plan.step, &plan.operation), (&None, &None));
    assert_eq!(said(&plan, condition_type::READY).1, "Converged");
}

#[test]
fn terminating_server_is_not_awaited_for_new_settings() {
    let (ensemble, mut observed) = changed(&valid(3), "maxClientCnxns");
    for id in [1, 2] {
        settings_of(&mut observed, id).as_mut().unwrap().revision = settings_revision(&ensemble);
    }
    let waits = SettingsState::Pending {
        pods: vec!["demo-voter-2".to_owned()],
        late: false,
    };
    assert_eq!(plan(&ensemble, &observed, now()), waits);
    observed.voter_mut(3).terminating = true;
    assert_eq!(plan(&ensemble, &observed, now()), SettingsState::Applied);
}

#[test]
fn restart_setting_changed_with_a_reloadable_one_updates_the_template() {
    let (mut ensemble, observed) = changed(&valid(3), "snapCount");
    ensemble
        .config
        .insert("maxCnxns".to_owned(), "7".to_owned());
    let plan = whole(&ensemble, &observed, now());
    assert_eq!(
        said(&plan, condition_type::PROGRESSING).1,
        "UpdatingObjects"
    );
}

#[test]
fn reverted_spec_restores_the_previous_template_fingerprint() {
    let (ensemble, mut observed) = changed(&valid(3), "maxClientCnxns");
    let first = observed
        .voter_set
        .as_ref()
        .unwrap()
        .template_fingerprint
        .clone();
    let plan = whole(&ensemble, &observed, now());
    assert_eq!(plan.config_hashes, config_hashes(&ensemble, &observed));
    assert_eq!(
        plan.config_hashes.config_hashes.len(),
        1,
        "the stamp of before"
    );
    let template = |ensemble: &ValidatedEnsemble, observed: &Observed| {
        let config_hashes = config_hashes(ensemble, observed);
        Some(template_fingerprint(
            ensemble,
            ServerGroup::Voters,
            &config_hashes,
        ))
    };
    let mut broken = ensemble.clone();
    broken.image = "registry.invalid/none:1".to_owned();
    let other = template(&broken, &observed);
    assert_ne!(other, first);
    observed.voter_set.as_mut().unwrap().template_fingerprint = other;
    assert_eq!(template(&ensemble, &observed), first);
}

#[test]
fn servers_that_cannot_reload_a_setting_are_restarted() {
    let rollout = |ensemble: &ValidatedEnsemble, observed: &Observed| {
        let plan = whole(ensemble, observed, now());
        said(&plan, condition_type::PROGRESSING).1 == "UpdatingObjects"
    };
    let (ensemble, observed) = changed(&valid(3), "maxCnxns");
    assert!(!rollout(&ensemble, &observed));
    let mut old = observed.clone();
    *settings_of(&mut old, 3) = None;
    assert!(rollout(&ensemble, &old));
    // A server that cannot reload the changed key reports it as pending, which needs a rolling restart.
    let mut fewer = observed.clone();
    settings_of(&mut fewer, 1).as_mut().unwrap().pending = vec!["maxCnxns".to_owned()];
    assert!(rollout(&ensemble, &fewer));
    settings_of(&mut fewer, 1).as_mut().unwrap().pending = vec!["snapCount".to_owned()];
    assert!(!rollout(&ensemble, &fewer));
    // A server that does not answer, or is outdated and will restart anyway, does not trigger a rolling restart.
    assert!(!rollout(&ensemble, &observed.clone().silent(1)));
    let mut outdated = observed.outdated(&[1]);
    *settings_of(&mut outdated, 1) = None;
    assert_eq!(config_hashes(&ensemble, &outdated).config_hashes.len(), 1);
}

#[test]
fn refused_settings_are_reported_and_block_restarts_of_healthy_servers() {
    let (ensemble, mut observed) = changed(&valid(3), "maxCnxns");
    let refuses = |observed: &mut Observed, revision: &str| {
        settings_of(observed, 2).as_mut().unwrap().refused = Some(RefusalPage {
            revision: Some(revision.to_owned()),
            error: "zoo.cfg:9: maxCnxns=x: not a whole number".to_owned(),
        });
    };
    // A server's rejection of an earlier settings revision does not block the change. But `DisruptionSafe` is false, because that
    // server could not start again from the rejected file that it still has.
    refuses(&mut observed, "another");
    let plan = whole(&ensemble, &observed, now());
    assert_eq!(
        said(&plan, condition_type::PROGRESSING).1,
        "ChangingSettings"
    );
    assert_eq!(
        said(&plan, condition_type::DISRUPTION_SAFE).0,
        ConditionStatus::False
    );
    refuses(&mut observed, &settings_revision(&ensemble));
    let plan = whole(&ensemble, &observed, now());
    for kind in [
        condition_type::DEGRADED,
        condition_type::READY,
        condition_type::PROGRESSING,
    ] {
        let (status, reason, message) = said(&plan, kind);
        assert_eq!(
            (status == ConditionStatus::True, reason),
            (kind == "Degraded", "SettingsRefused")
        );
        let who = "demo-voter-1 refuses its settings: zoo.cfg:9: maxCnxns=x: not a whole number;";
        assert!(message.starts_with(who), "{message}");
    }
    assert_eq!(plan.operation, None);
    let outdated = observed.clone().outdated(&[1, 3]);
    assert!(
        whole(&valid(3), &healthy(&valid(3), 2).outdated(&[1]), now())
            .step
            .is_some()
    );
    let plan = whole(&ensemble, &outdated, now());
    assert_eq!(plan.step, None);
    let (_, _, message) = said(&plan, condition_type::PROGRESSING);
    assert_eq!(
        message,
        "2 voters to restart; waiting until no server refuses its settings"
    );
    // A crashing server is still restarted, because it is down anyway.
    let plan = whole(&ensemble, &outdated.crashing(3), now());
    assert!(plan.step.is_some());
    // Reverting the setting makes the ensemble ready again.
    let plan = whole(&valid(3), &observed, now());
    assert_eq!(said(&plan, condition_type::READY).1, "Converged");
}

#[test]
fn server_that_misses_the_settings_deadline_is_named_in_degraded() {
    let (mut ensemble, mut observed) = changed(&valid(3), "maxCnxns");
    for id in [1, 2] {
        let wanted = settings_revision(&ensemble);
        settings_of(&mut observed, id).as_mut().unwrap().revision = wanted;
    }
    let mut degraded_after = |kind: &str, seconds| {
        ensemble.operation = Some(Operation {
            kind: kind.to_owned(),
            step: String::new(),
            started_at: Some(Time(seconds_ago(seconds))),
        });
        let plan = whole(&ensemble, &observed, now());
        let operation = plan.operation.clone().map(|operation| operation.kind);
        assert_eq!(operation.as_deref(), Some("ChangingSettings"));
        let (status, reason, message) = said(&plan, condition_type::DEGRADED);
        (status == ConditionStatus::True).then(|| format!("{reason}: {message}"))
    };
    assert_eq!(degraded_after("ChangingSettings", APPLY_DEADLINE_S), None);
    assert_eq!(degraded_after("ScalingUp", APPLY_DEADLINE_S + 1), None);
    let late = degraded_after("ChangingSettings", APPLY_DEADLINE_S + 1).unwrap();
    let named = "SettingsNotTaken: demo-voter-2 has not applied its settings within 5 min";
    assert!(late.starts_with(named), "{late}");
}

#[test]
fn pods_from_an_older_template_that_refuse_their_file_are_reported_and_restarted() {
    let (ensemble, observed) = changed(&valid(3), "maxClientCnxns");
    let wanted = settings_revision(&ensemble);
    let refuses = |observed: &mut Observed, id: u8| {
        let settings = settings_of(observed, id).as_mut().unwrap();
        settings.refused = Some(RefusalPage {
            revision: Some(wanted.clone()),
            error: "ssl.keyStore.location=/tls is not there".to_owned(),
        });
    };
    let mut older = observed.clone().outdated(&[1, 2, 3]);
    for id in [1, 2, 3] {
        refuses(&mut older, id);
    }
    let plan = whole(&ensemble, &older, now());
    assert!(plan.step.is_some(), "{:?}", plan.conditions);
    assert_eq!(said(&plan, condition_type::DEGRADED).1, "SettingsRefused");
    // If a pod with the new template rejects the settings, the rollout stops.
    let mut newer = observed.outdated(&[1, 2]);
    refuses(&mut newer, 3);
    let plan = whole(&ensemble, &newer, now());
    assert_eq!(plan.step, None);
    assert_eq!(said(&plan, condition_type::DEGRADED).1, "SettingsRefused");
}
