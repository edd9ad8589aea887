//! Tests that `docs/security/rbac.md` matches the Helm chart's RBAC rules, and that its example admission policy
//! works as described.

use std::collections::BTreeSet;

use kube::core::cel::{AdmissionRequest, VapEvaluator, VapExpression};
use quorate_crd::{ClientTlsMode, PeerTlsMode, Template, ZkEnsemble};
use serde_json::{Value, json};

use crate::fixtures::{ensemble, tls};

/// An RBAC rule as (scope, resource followed by its `resourceNames`, verbs).
type Rule = (String, Vec<String>, Vec<String>);

fn file(path: &str) -> String {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    std::fs::read_to_string(format!("{root}/{path}")).unwrap()
}

/// Parses a YAML flow sequence such as `[get, list]`.
fn parse_list(list: &str) -> Vec<String> {
    let inner = list.trim().strip_prefix('[').unwrap();
    let words = inner.strip_suffix(']').unwrap().split(',');
    words
        .map(|word| word.trim().trim_matches('"').to_owned())
        .collect()
}

/// Parses the RBAC rules from the Helm template. Each rule must start with `apiGroups` and have one list per line.
fn granted() -> BTreeSet<Rule> {
    let text = file("charts/quorate-operator/templates/rbac.yaml");
    let text = text.replace(r#"{{ include "quorate-operator.fullname" . }}"#, "NAME");
    let mut rules = BTreeSet::new();
    let mut number = 0;
    for object in text.split("\n---\n") {
        let scope = match ["ClusterRole", "Role"]
            .map(|kind| object.contains(&format!("\nkind: {kind}\n")))
        {
            [true, _] if object.contains("\n  name: NAME-cluster\n") => "cluster",
            [true, _] => "ensembles",
            [_, true] => "operator",
            _ => continue,
        };
        for rule in object.split("\n  - apiGroups: ").skip(1) {
            let (group, rest) = rule.split_once('\n').unwrap();
            let list = |name: &str| {
                let mut lines = rest.lines();
                let found = lines.find_map(|line| line.trim().strip_prefix(name));
                found.map(parse_list)
            };
            let [group]: [String; 1] = parse_list(group).try_into().unwrap();
            for resource in list("resources: ").unwrap() {
                let whole = match (group.as_str(), resource.split_once('/')) {
                    ("", _) => resource,
                    (group, Some((kind, part))) => format!("{kind}.{group}/{part}"),
                    (group, None) => format!("{resource}.{group}"),
                };
                let names = list("resourceNames: ").unwrap_or_default();
                let what = [vec![whole], names].concat();
                rules.insert((scope.to_owned(), what, list("verbs: ").unwrap()));
                number += 1;
            }
        }
    }
    assert_eq!(
        number,
        text.matches("apiGroups:").count(),
        "rules that are not read"
    );
    assert_eq!(rules.len(), number, "a rule is there twice");
    rules
}

/// Parses the RBAC rules from the table in `docs/security/rbac.md`.
fn documented() -> BTreeSet<Rule> {
    let page = file("docs/security/rbac.md");
    let (_, table) = page
        .split_once("\n| where | resource | verbs | what for |\n")
        .unwrap();
    let rows = table
        .lines()
        .skip(1)
        .take_while(|line| line.starts_with('|'));
    rows.map(|row| {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [_, scope, what, verbs, why, _] = cells[..] else {
            panic!("{row}");
        };
        assert!(!why.is_empty(), "{row}");
        let what = what
            .split(' ')
            .map(|word| word.trim_matches('`').to_owned());
        let verbs = verbs.split(", ").map(str::to_owned);
        (scope.to_owned(), what.collect(), verbs.collect())
    })
    .collect()
}

#[test]
fn rbac_doc_lists_exactly_the_rules_of_the_role() {
    let (granted, reported) = (granted(), documented());
    assert!(granted.len() > 15, "{granted:?}");
    let missing: Vec<_> = granted.difference(&reported).collect();
    let invented: Vec<_> = reported.difference(&granted).collect();
    assert!(
        missing.is_empty(),
        "not in docs/security/rbac.md: {missing:?}"
    );
    assert!(invented.is_empty(), "not in the role: {invented:?}");
}

/// Evaluates the documented admission policy on an ensemble modified by `change`, and returns the violation messages.
fn policy_violations(change: impl FnOnce(&mut ZkEnsemble)) -> Vec<String> {
    let page = file("docs/security/rbac.md");
    let (_, policy) = page
        .split_once("```yaml\napiVersion: admissionregistration")
        .unwrap();
    let (policy, _) = policy.split_once("\n---\n").unwrap();
    let policy = format!("apiVersion: admissionregistration{policy}");
    let policy: Value = serde_saphyr::from_str(&policy).unwrap();
    let validations = policy.pointer("/spec/validations").unwrap().clone();
    let validations: Vec<VapExpression> = serde_json::from_value(validations).unwrap();
    let mut object = ensemble(3);
    change(&mut object);
    let evaluator = VapEvaluator::builder().object(json!(object)).build();
    let results = evaluator.evaluate(&validations).into_iter();
    let refusals = results.filter(|result| !result.passed);
    refusals.map(|result| result.message.unwrap()).collect()
}

#[test]
fn documented_admission_policy_rejects_other_images_secrets_and_templates() {
    let with_secret = |name: &'static str| {
        move |o: &mut ZkEnsemble| {
            o.spec.tls = Some(tls(ClientTlsMode::Allow, PeerTlsMode::Disabled, Some(name)));
        }
    };
    assert!(policy_violations(|_| {}).is_empty());
    assert!(policy_violations(with_secret("zk-shop")).is_empty());
    assert!(
        policy_violations(|o| o.spec.image = Some("registry.example/quorate:1".to_owned()))
            .is_empty()
    );
    assert_eq!(
        policy_violations(|o| o.spec.image = Some("registry.example/other:1".to_owned())),
        ["spec.image must be one of registry.example/quorate"]
    );
    assert_eq!(
        policy_violations(with_secret("web")),
        ["spec.tls.secretName must begin with zk-"]
    );
    assert_eq!(
        policy_violations(|o| o.spec.voters.template = Some(Template::default())),
        ["pods of ensembles have no additions here"]
    );
}

#[test]
fn chart_policy_denies_a_deletion_that_would_cascade_to_retained_volumes() {
    let policy = file("charts/quorate-operator/templates/migration-policy.yaml");
    let (_, rule) = policy.rsplit_once("- expression: >-").unwrap();
    let (expression, _) = rule.split_once("message:").unwrap();
    // The evaluator has no `namespaceObject`.
    let expression = expression
        .replace("namespaceObject", "object")
        .replace("oldObject", "object");
    let rules: Vec<VapExpression> =
        serde_json::from_value(json!([{"expression": expression}])).unwrap();
    let (deleting, owning) = (
        json!({"volumes": {"whenDeleted": "Delete"}}),
        json!({"ownsVolumes": true}),
    );
    for (spec, status, is_allowed) in [
        (&json!({}), &json!({}), true),
        (&deleting, &owning, true),
        (&json!({}), &owning, false),
        (
            &json!({"volumes": {"whenDeleted": "Retain"}}),
            &owning,
            false,
        ),
    ] {
        let object = json!({"metadata": {}, "spec": spec, "status": status});
        let results = VapEvaluator::builder()
            .object(object)
            .build()
            .evaluate(&rules);
        assert_eq!(results[0].passed, is_allowed, "{spec} {status}");
    }
}

#[test]
fn chart_policy_warns_on_deleting_a_voting_site() {
    let policy = file("charts/quorate-operator/templates/site-policy.yaml");
    let (_, rules) = policy.split_once("  validations:\n").unwrap();
    let (rules, _) = rules.split_once("\n---\n").unwrap();
    let rules: Vec<VapExpression> = serde_saphyr::from_str(rules).unwrap();
    let with_votes = |votes: &[bool]| {
        let site = |(name, voter)| json!({"name": name, "servers": [{"voter": voter}]});
        let sites: Vec<Value> = ["own", "other"].iter().zip(votes).map(site).collect();
        json!({"spec": {}, "status": {"site": {"name": "own", "sites": sites}}})
    };
    for (votes, is_silent) in [
        (&[true, true][..], false),
        (&[true, false], false),
        (&[false, true], true),
        (&[true], true),
    ] {
        let builder = VapEvaluator::builder().request(AdmissionRequest {
            operation: "DELETE".to_owned(),
            ..AdmissionRequest::default()
        });
        let results = builder
            .old_object(with_votes(votes))
            .build()
            .evaluate(&rules);
        assert_eq!(results[0].passed, is_silent, "{votes:?}");
    }
}
