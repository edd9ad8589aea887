//! Tests that the dashboards can be imported into any Grafana without changes.

use std::collections::BTreeSet;

use quorate_kube::monitoring::dashboards::{DIRECTORY, panels, queries, read};
use quorate_kube::monitoring::names;
use serde_json::Value;

#[test]
fn dashboards_have_unique_ids_and_use_datasource_variable() {
    let mut uids = BTreeSet::new();
    for name in names(DIRECTORY).unwrap() {
        let dashboard = read(&name).unwrap();
        let word = |of: &Value, key: &str| of[key].as_str().unwrap_or_default().to_owned();
        let uid = word(&dashboard, "uid");
        assert_eq!(format!("{uid}.json"), format!("quorate-{name}"));
        assert!(uids.insert(uid));
        let variables = dashboard["templating"]["list"].as_array().unwrap();
        let variables: Vec<_> = variables.iter().map(|v| word(v, "name")).collect();
        assert_eq!(
            variables[..3],
            ["datasource", "namespace", "ensemble"],
            "{name}"
        );
        let mut ids = BTreeSet::new();
        for panel in panels(&dashboard) {
            let title = word(panel, "title");
            assert!(!title.is_empty(), "{name}");
            assert!(ids.insert(panel["id"].as_u64().unwrap()), "{name}: {title}");
            if word(panel, "type") == "row" {
                continue;
            }
            let targets = panel["targets"].as_array().unwrap();
            assert!(!targets.is_empty(), "{name}: {title}");
            for source in targets.iter().chain([panel]) {
                assert_eq!(
                    source["datasource"]["uid"], "${datasource}",
                    "{name}: {title}"
                );
            }
        }
    }
}

/// Every panel query of the per-ensemble dashboards must filter by the namespace and ensemble that the user has selected.
#[test]
fn dashboard_queries_filter_by_selected_namespace_and_ensemble() {
    for name in ["ensemble.json", "member.json", "zones.json"] {
        for (panel, query) in queries(&read(name).unwrap()) {
            let chosen = query.contains("namespace=\"$namespace\", ensemble=\"$ensemble\"");
            assert!(chosen || panel.starts_with('$'), "{name}: {panel}: {query}");
        }
    }
}
