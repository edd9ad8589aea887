//! Checks that the released flags, fields, settings and metrics listed in `e2e/released` still exist. The server's own
//! tests cover its routes, metrics and files.

use std::process::Command;

use quorate_testkit::docs::root;
use quorate_testkit::shell;
use serde_json::Value;

use crate::built;

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).expect(path)
}

/// Returns the CRD schema of the field at a dotted `path`, such as `spec.listeners.name`.
fn field<'a>(schema: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(schema, |schema, name| {
        let object = schema.get("items").unwrap_or(schema);
        object.get("properties")?.get(name)
    })
}

#[test]
fn released_cli_flags_and_variables_are_still_in_the_help() {
    for line in read("e2e/released/commands.txt").lines() {
        let (command, names) = line.split_once(':').unwrap();
        let mut words = command.split(' ');
        let program = built(match words.next().unwrap() {
            "quorate" => "QUORATE_BIN",
            "quorate-operator" => "QUORATE_OPERATOR_BIN",
            "kubectl-quorate" => "QUORATE_PLUGIN_BIN",
            other => panic!("unknown program {other}"),
        });
        let help = shell::run(Command::new(program).args(words).arg("--help")).unwrap();
        let listed: Vec<&str> = help.split([' ', '\n', ',', '=', ']']).collect();
        for name in names.split_whitespace() {
            assert!(listed.contains(&name), "{command} lacks {name}");
        }
    }
}

#[test]
fn released_crd_fields_and_chart_values_still_exist() {
    let crd = |name: &str| -> Value {
        let text = read(&format!("crds/{name}.quorate.dev.yaml"));
        let crd: Value = serde_saphyr::from_str(&text).unwrap();
        crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"].clone()
    };
    let chart = |name: &str| -> Value {
        read(&format!("charts/{name}/values.schema.json"))
            .parse()
            .unwrap()
    };
    for (list, schema) in [
        ("crd", &crd("zkensembles")),
        ("crd-tenant", &crd("zktenants")),
        ("values-operator", &chart("quorate-operator")),
        ("values-ensemble", &chart("quorate-ensemble")),
    ] {
        for path in read(&format!("e2e/released/{list}.txt")).lines() {
            assert!(field(schema, path).is_some(), "{list}: {path} is missing");
        }
    }
}

/// Checking the documentation is enough for config keys, because a server test compares that page with the code.
#[test]
fn released_config_keys_and_operator_metrics_are_still_documented() {
    let configuration = read("docs/reference/configuration.md");
    let (with_effect, _) = configuration
        .split_once("\n## Keys without effect\n")
        .unwrap();
    for (list, page) in [
        ("keys", with_effect),
        ("operator-metrics", &read("docs/reference/metrics.md")),
    ] {
        for name in read(&format!("e2e/released/{list}.txt")).lines() {
            let (name, page) = match name {
                // This key was renamed. The server's tests check that the old name still works.
                "quorate.handOver" => ("quorate.leadershipTransfer", page),
                // The release listed this key as effective, but never used it.
                "ssl.handshakeDetectionTimeoutMillis" => (name, configuration.as_str()),
                _ => (name, page),
            };
            assert!(
                page.contains(&format!("\n| `{name}` |")),
                "{list}: {name} is missing"
            );
        }
    }
}

/// Released error messages name pages that have since moved. The book's link check verifies that the new pages exist.
#[test]
fn pages_that_released_messages_name_link_to_their_successors() {
    for (page, target) in [
        ("docs/api.md", "reference/api.md"),
        (
            "docs/snapshots.md",
            "recover/volume-snapshots.md#rescue-a-deleted-claim",
        ),
    ] {
        assert!(read(page).contains(&format!("]({target})")), "{page}");
    }
}
