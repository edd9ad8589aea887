//! Tests that a bad spec change, an upgrade or a deleted object does not take down the ensemble, and how the conditions report
//! each.

use k8s_openapi::api::core::v1::{ConfigMap, PodTemplateSpec};
use kube::ResourceExt;
use quorate_admin::status::RefusalPage;
use serde_json::{from_value, json};

use super::*;
use crate::ensemble::build::{self, ConfigFile, StoredTemplate, Zones};
use crate::ensemble::condition::ConditionStatus;
use crate::ensemble::observe::{ReferenceFault, ServerSet};
use crate::ensemble::plan::tests::condition;
use crate::ensemble::plan::{Plan, plan};
use crate::fixtures::{healthy, now, seconds_ago, valid, voter};

/// A fixture of three voters, led by server 1. Each plan is applied to its ConfigMap and StatefulSet.
struct Fixture {
    spec: ValidatedEnsemble,
    observed: Observed,
    config: ConfigMap,
}

impl Fixture {
    fn new(spec: ValidatedEnsemble) -> Self {
        let (observed, config) = (healthy(&spec, 1), ConfigMap::default());
        let first = plan(&spec, &observed, now());
        let mut fixture = Self {
            spec,
            observed,
            config,
        };
        fixture.write(&first);
        (1..=3).for_each(|id| fixture.recreate(id));
        assert!(fixture.reconcile().is_converged() && fixture.reconcile().is_converged());
        fixture
    }

    fn reconcile(&mut self) -> Plan {
        let plan = plan(&self.spec, &self.observed, now());
        self.write(&plan);
        plan
    }

    fn write(&mut self, plan: &Plan) {
        let (spec, zones) = (&self.spec, Zones::default());
        let mut objects = build::build(
            spec,
            &plan.members,
            3,
            &plan.claims,
            &plan.config_hashes,
            &zones,
        );
        plan.pins
            .apply_to(&mut objects, spec, &plan.members, &zones);
        let revision = build::fingerprint_of(&objects.voters.spec.as_ref().unwrap().template);
        objects
            .voters
            .status
            .get_or_insert_default()
            .update_revision = Some(revision);
        self.observed.voter_set = Some(ServerSet::from(objects.voters));
        self.observed.config_files = FileSettings::of_config_map(&objects.config);
        self.observed.proven = StoredTemplate::proven(spec, &objects.config);
        self.observed.remembered_files = plan.pins.files.clone();
        self.config = objects.config;
    }

    fn template(&self) -> PodTemplateSpec {
        self.observed.voter_set.clone().unwrap().template.unwrap()
    }

    /// Replaces a pod by a healthy one from the StatefulSet's template.
    fn recreate(&mut self, id: u8) {
        let mut pod = voter(&self.spec, id, &[1, 2, 3].into(), 1);
        let file = ConfigFile::of(&self.template()).unwrap();
        (pod.config_key, pod.config_fingerprint) = (Some(file.key), Some(file.fingerprint));
        pod.revision = Some(build::fingerprint_of(&self.template()));
        self.observed.voters.insert(id, pod);
    }

    fn recreate_crashing(&mut self, id: u8) {
        self.recreate(id);
        self.observed = self.observed.clone().crashing(id);
    }

    fn file_of(&self, id: u8) -> String {
        let key = self.observed.voters[&id].config_key.as_ref().unwrap();
        self.config.data.as_ref().unwrap()[key].clone()
    }

    fn set(&mut self, key: &str, value: &str) {
        self.spec.config.insert(key.to_owned(), value.to_owned());
    }

    fn next_restart(&mut self) -> Option<u8> {
        let step = (0..3).find_map(|_| self.reconcile().step)?;
        let Step::Restart { server_id, .. } = step else {
            panic!("{step:?}")
        };
        Some(server_id)
    }

    fn break_secrets(&mut self, fault: &ReferenceFault) {
        let mut references = build::references(&build::serving_templates(&self.spec)[0]);
        references.retain(|r| r.name != self.spec.peer_keys_name());
        self.observed.faulty_references =
            references.into_iter().map(|r| (r, fault.clone())).collect();
    }

    /// Asserts that `Degraded` is true with `reason`, and that `DisruptionSafe` has the status `disruption_safe`.
    #[track_caller]
    fn check_degraded(&mut self, reason: &str, disruption_safe: ConditionStatus) {
        let plan = self.reconcile();
        let degraded = condition(&plan, DEGRADED);
        assert_eq!(
            (degraded.status, degraded.reason.as_str()),
            (True, reason),
            "{degraded:?}"
        );
        assert_eq!(condition(&plan, DISRUPTION_SAFE).status, disruption_safe);
    }
}

fn with_users() -> ValidatedEnsemble {
    let mut spec = valid(3);
    spec.auth.users_secret_name = Some("users-quorate-files".to_owned());
    spec
}

#[track_caller]
fn check_reaches_no_server(reason: &str, mistake: impl Fn(&mut Fixture)) {
    let mut fixture = Fixture::new(valid(3));
    let before = (fixture.template(), fixture.file_of(1));
    mistake(&mut fixture);
    assert_eq!(fixture.next_restart(), None);
    fixture.check_degraded(reason, True);
    fixture.observed.voter_set = None;
    fixture.reconcile();
    assert_eq!((fixture.template(), fixture.file_of(1)), before);
    fixture.spec = valid(3);
    assert!(fixture.reconcile().is_converged());
}

#[test]
fn unstartable_spec_is_applied_to_no_server_and_can_be_reverted() {
    check_reaches_no_server("SettingsRefused", |b| b.set("maxSessionTimeout", "60s"));
    check_reaches_no_server("SettingsRefused", |b| b.set("maxClientCnxns", "many"));
    check_reaches_no_server("InvalidSpec", |fixture| {
        fixture.spec.resources = from_value(json!({"limits": {"memory": "256m"}})).unwrap();
    });
    check_reaches_no_server("ContainerNotCreated", |fixture| {
        fixture.spec = with_users();
        fixture.break_secrets(&ReferenceFault::Missing);
    });
}

#[test]
fn config_file_of_a_running_pod_gets_reloadable_changes_but_not_those_that_need_a_restart() {
    let mut fixture = Fixture::new(valid(3));
    fixture.set("snapCount", "777");
    fixture.set("maxClientCnxns", "77");
    assert_eq!(fixture.next_restart(), Some(3));
    fixture.recreate(3);
    let old = fixture.file_of(1);
    assert!(
        old.contains("maxClientCnxns=77\n") && !old.contains("snapCount"),
        "{old}"
    );
    assert!(fixture.file_of(3).contains("snapCount=777\n"));
    (1..=2).for_each(|id| fixture.recreate(id));
    fixture.reconcile();
    assert!(
        fixture
            .config
            .data
            .unwrap()
            .values()
            .all(|file| file.contains("snapCount"))
    );
}

#[test]
fn manual_edit_of_the_config_map_is_reverted() {
    let mut fixture = Fixture::new(valid(3));
    let before = fixture.file_of(1);
    fixture
        .config
        .data
        .iter_mut()
        .flatten()
        .for_each(|(_, file)| file.push_str("skipACL=yes\n"));
    fixture.observed.config_files = FileSettings::of_config_map(&fixture.config);
    fixture.reconcile();
    assert_eq!(fixture.file_of(1), before);
}

#[test]
fn crashing_pod_template_reaches_only_one_voter_and_a_revert_restarts_only_that_voter() {
    let mut fixture = Fixture::new(valid(3));
    let proven = fixture.template();
    fixture.spec.image = "bad".to_owned();
    assert_eq!(fixture.next_restart(), Some(3));
    assert_ne!(fixture.template(), proven);
    let (_, waiting) = fixture.reconcile().if_postponed.unwrap();
    assert_eq!(waiting.templates["demo-voter"].template, proven);
    fixture.recreate_crashing(3);
    assert_eq!(fixture.next_restart(), None);
    fixture.observed = fixture.observed.missing(2);
    fixture.reconcile();
    assert_eq!(fixture.template(), proven);
    fixture.recreate(2);
    fixture.spec = valid(3);
    assert_eq!(fixture.next_restart(), Some(3));
    fixture.recreate(3);
    assert!(fixture.reconcile().is_converged());
}

#[test]
fn rollout_continues_once_the_first_updated_voter_is_stable() {
    let mut fixture = Fixture::new(valid(3));
    fixture.spec.image = "good".to_owned();
    assert_eq!(fixture.next_restart(), Some(3));
    fixture.recreate(3);
    let (desired, stable) = (fixture.template(), fixture.observed.voters.clone());
    fixture.observed = fixture.observed.starting(3, 1);
    assert!(fixture.reconcile().pins.trial.is_some());
    fixture.observed.voters = stable;
    assert_eq!(
        fixture.reconcile().step,
        None,
        "the template is written first"
    );
    assert_eq!(fixture.next_restart(), Some(2));
    assert_eq!(fixture.observed.proven.unwrap().template, desired);
}

#[test]
fn second_voter_that_crashes_on_a_new_pod_template_is_restarted_with_the_last_good_one() {
    let mut fixture = Fixture::new(valid(3));
    let proven = fixture.template();
    fixture.spec.image = "bad".to_owned();
    fixture.reconcile();
    (2..=3).for_each(|id| fixture.recreate_crashing(id));
    assert_eq!(fixture.next_restart(), Some(3));
    assert_eq!(fixture.template(), proven);
}

#[test]
fn stored_last_good_pod_template_is_ignored_if_edited_or_copied_to_another_namespace() {
    let Fixture {
        spec, mut config, ..
    } = Fixture::new(valid(3));
    assert!(StoredTemplate::proven(&spec, &config).is_some());
    let copy = ValidatedEnsemble {
        namespace: "staging".to_owned(),
        ..valid(3)
    };
    assert_eq!(StoredTemplate::proven(&copy, &config), None);
    for value in config.annotations_mut().values_mut() {
        *value = value.replace(&spec.image, "other");
    }
    assert_eq!(StoredTemplate::proven(&spec, &config), None);
}

#[test]
fn missing_or_invalid_secret_in_use_sets_degraded_and_disruption_safe_false() {
    let mut fixture = Fixture::new(with_users());
    fixture.break_secrets(&ReferenceFault::Missing);
    fixture.check_degraded("ContainerNotCreated", False);
    fixture.break_secrets(&ReferenceFault::Refused("empty password".to_owned()));
    fixture.check_degraded("SettingsRefused", False);
    fixture.spec = valid(3);
    assert_eq!(
        fixture.next_restart(),
        Some(3),
        "the spec can do without the Secret"
    );
}

#[test]
fn refused_settings_set_degraded_even_if_the_revision_is_unchanged() {
    let mut fixture = Fixture::new(valid(3));
    let report = fixture.observed.voter_mut(2).report.as_mut().unwrap();
    let settings = report.settings.as_mut().unwrap();
    settings.refused = Some(RefusalPage {
        revision: Some(settings.revision.clone()),
        error: "bad file".to_owned(),
    });
    fixture.check_degraded("SettingsRefused", False);
}

#[test]
fn suspended_ensemble_reports_a_missing_config_map_or_stateful_set_as_degraded() {
    let mut fixture = Fixture::new(valid(3));
    fixture.spec.suspend = true;
    fixture.observed.config_files.clear();
    fixture.check_degraded("ObjectsMissing", False);
    fixture.observed.voter_set = None;
    fixture.check_degraded("ObjectsMissing", False);
}

#[test]
fn voter_with_a_terminating_pvc_is_restarted_unless_it_has_the_only_copy_of_the_data() {
    let mut fixture = Fixture::new(valid(3));
    fixture.observed.terminating_claims =
        [1, 2, 3].map(|id| fixture.spec.claim_of(id).into()).into();
    fixture.check_degraded("VolumesDeleted", False);
    fixture.spec.restarted_at = Some("now".to_owned());
    assert_eq!(fixture.next_restart(), Some(3));
    let mut single = healthy(&valid(1), 1).outdated(&[1]);
    assert!(plan(&valid(1), &single, now()).step.is_some());
    single.terminating_claims.push(valid(1).claim_of(1).into());
    assert_eq!(plan(&valid(1), &single, now()).step, None);
    let scaled = ValidatedEnsemble {
        replicas: 3,
        ..valid(1)
    };
    single.voters.insert(2, voter(&scaled, 2, &[1].into(), 1));
    let learners = voter(&scaled, 1, &[1, 2].into(), 1)
        .report
        .unwrap()
        .learners;
    single.voter_mut(1).report.as_mut().unwrap().learners = learners;
    assert!(matches!(
        plan(&scaled, &single, now()).step,
        Some(Step::AddVoter { .. })
    ));
}

#[test]
fn exceeded_resource_quota_sets_degraded_and_disruption_safe_false() {
    let mut fixture = Fixture::new(valid(3));
    fixture.observed.exceeded_quota = Some("pods=2".to_owned());
    fixture.check_degraded("QuotaExceeded", False);
}

#[test]
fn unknown_config_key_is_reported_with_a_suggestion_without_setting_degraded() {
    let mut spec = valid(3);
    spec.config
        .insert("maxClientCnxn".to_owned(), "5".to_owned());
    let plan = Fixture::new(spec).reconcile();
    let degraded = condition(&plan, DEGRADED);
    assert_eq!(
        (degraded.status, degraded.reason.as_str()),
        (False, "UnknownSettings")
    );
    assert!(degraded.message.contains("maxClientCnxns"), "{degraded:?}");
}

/// Returns an ensemble whose voter 3 crashes with a new pod template, and the last template that worked.
fn on_trial() -> (Fixture, PodTemplateSpec) {
    let mut fixture = Fixture::new(valid(3));
    let proven = fixture.template();
    fixture.set("snapCount", "777");
    assert_eq!(fixture.next_restart(), Some(3));
    fixture.recreate_crashing(3);
    fixture.reconcile();
    (fixture, proven)
}

#[test]
fn config_map_deleted_during_a_failing_rollout_is_rebuilt_with_the_last_good_settings() {
    let (mut fixture, proven) = on_trial();
    let file = fixture.file_of(1);
    (fixture.observed.config_files, fixture.observed.proven) = Default::default();
    assert_eq!(fixture.next_restart(), None);
    assert_eq!((fixture.template(), fixture.file_of(1)), (proven, file));
}

#[test]
fn fallback_to_the_last_good_pod_template_ends_on_request_or_when_that_template_crashes_too() {
    let changes: [fn(&mut Fixture); 2] =
        [|b| b.spec.skips_trial = true, |b| b.recreate_crashing(2)];
    for change in changes {
        let (mut fixture, proven) = on_trial();
        change(&mut fixture);
        fixture.reconcile();
        assert_ne!(fixture.template(), proven);
    }
}

#[test]
fn canary_rollout_waits_for_a_terminating_pod_only_until_its_deletion_is_overdue() {
    for (overdue_s, begins) in [(-20, false), (60, true)] {
        let mut fixture = Fixture::new(valid(3));
        let pod = fixture.observed.voter_mut(2);
        (pod.terminating, pod.deletion_deadline) = (true, Some(seconds_ago(overdue_s)));
        fixture.spec.image = "bad".to_owned();
        fixture.reconcile();
        assert_eq!(fixture.reconcile().pins.trial.is_some(), begins);
    }
}

#[test]
fn last_good_pod_template_is_forgotten_once_no_voter_runs_on_it() {
    let (mut fixture, _) = on_trial();
    (1..=2).for_each(|id| fixture.recreate_crashing(id));
    assert_eq!(fixture.reconcile().pins.proven, None);
}

#[test]
fn crashing_new_pod_template_without_a_last_good_one_sets_disruption_safe_false() {
    let one_down = healthy(&valid(5), 1).crashing(5);
    for (observed, expected) in [
        (one_down.clone(), True),
        (one_down.outdated(&[1, 2, 3, 4]), False),
    ] {
        let plan = plan(&valid(5), &observed, now());
        assert_eq!(condition(&plan, DISRUPTION_SAFE).status, expected);
    }
}

#[test]
fn disruption_safe_is_false_while_a_second_voter_could_get_an_untried_template() {
    type Change = fn(Observed) -> Observed;
    let cases: [(bool, Change, &str); 5] = [
        (false, |o| o.missing(5), "NewSpecUntried"),
        // Once one pod has been created to try the new template, the StatefulSet reverts to the last working template.
        (false, |o| o.starting(5, 2), "OneVoterMayLeave"),
        (true, |o| o.starting(5, 2), "NewSpecUntried"),
        (true, |o| o, "OneVoterMayLeave"),
        (true, |o| o.outdated(&[5]), "OneVoterMayLeave"),
    ];
    for (n, (skips_trial, change, expected)) in cases.into_iter().enumerate() {
        let spec = ValidatedEnsemble {
            skips_trial,
            ..valid(5)
        };
        let mut observed = change(healthy(&spec, 1).outdated(&[1, 2, 3, 4]));
        observed.proven = Some(StoredTemplate {
            image: None,
            template: PodTemplateSpec::default(),
            fingerprint: "previous".to_owned(),
        });
        let plan = plan(&spec, &observed, now());
        assert_eq!(
            condition(&plan, DISRUPTION_SAFE).reason,
            expected,
            "case {n}"
        );
    }
}
