//! Checks that the manual changes a spec only in ways that work with Helm, kubectl and GitOps alike.

use std::fs;

use quorate_testkit::docs::blocks::yaml_blocks;
use quorate_testkit::docs::{DOCS, pages, root};
use regex::Regex;
use serde_json::Value;

/// The section that says how to apply a change of the spec.
const APPLY_A_CHANGE: &str = "change.md#apply-a-change";

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

/// Returns the path and the text of each page of the manual.
fn manual() -> Vec<(String, String)> {
    let pages = pages(&root().join(DOCS)).unwrap().into_iter();
    let paths = pages.map(|page| format!("{DOCS}/{}", page.display()));
    let paths = paths.chain(["README.md".to_owned()]);
    paths.map(|path| (path.clone(), read(&path))).collect()
}

/// Returns the commands in `text` that change the spec of a `ZkEnsemble` or `ZkTenant` directly in the cluster.
fn direct_changes(text: &str) -> Vec<String> {
    let command =
        r"(?i)kubectl [^`\n]*\b(patch|edit|scale)\b[^`\n]* zk(e|t|ensembles?|tenants?)\b[^`\n]*";
    let text = text.replace("\\\n", " ");
    let command = Regex::new(command).unwrap();
    let found = command.find_iter(&text).map(|found| found.as_str());
    let is_elsewhere = |command: &str| {
        command.contains("--subresource=status") || command.contains(r#"'{"metadata""#)
    };
    found
        .filter(|c| !is_elsewhere(c))
        .map(str::to_owned)
        .collect()
}

#[test]
fn no_page_changes_a_spec_directly_in_the_cluster() {
    for (path, text) in manual() {
        let found = direct_changes(&text);
        assert!(
            found.is_empty(),
            "{path}: {found:?} conflicts with the next helm upgrade; show the fields as YAML, and link to {APPLY_A_CHANGE}"
        );
    }
}

#[test]
fn direct_changes_of_a_spec_are_recognized() {
    for (text, count) in [
        (r#"`kubectl patch zke NAME -p '{"spec":{}}'`"#, 1),
        ("kubectl -n shop patch \\\n  zkensemble/orders -p x", 1),
        ("kubectl edit zktenant solr", 1),
        ("kubectl scale --replicas=3 zke orders", 1),
        ("kubectl patch zke orders --subresource=status -p x", 0),
        (r#"kubectl patch zktenant solr -p '{"metadata":{}}'"#, 0),
        ("kubectl patch secret key", 0),
        ("`kubectl scale` changes a zke", 0),
    ] {
        assert_eq!(direct_changes(text).len(), count, "{text}");
    }
}

#[test]
fn runbook_that_shows_a_spec_links_to_how_to_apply_it() {
    for (path, text) in manual() {
        let shows_spec = yaml_blocks(&text).iter().any(|b| b.starts_with("spec:"));
        if path.contains("/runbooks/") && shows_spec {
            assert!(text.contains(APPLY_A_CHANGE), "{path}");
        }
    }
}

#[test]
fn production_values_are_the_spec_of_the_production_manifest() {
    let parse = |yaml: &str| serde_saphyr::from_str::<Value>(yaml).unwrap();
    let values = parse(&yaml_blocks(&read("docs/production/create.md"))[0]);
    let manifest = parse(&read("examples/production.yaml"));
    assert_eq!(values, serde_json::json!({ "spec": manifest["spec"] }));
}
