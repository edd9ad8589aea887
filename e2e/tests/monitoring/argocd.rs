//! Tests the Argo CD health check script with the Lua version that Argo CD embeds.

use std::process::Command;

use quorate_testkit::shell;

/// Runs the Argo CD health script on an object of generation 2 with this spec and status, and returns `STATUS: MESSAGE`.
fn health(spec: &str, status: &str) -> String {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/argocd/health.lua");
    let program = format!(
        "obj = {{metadata = {{generation = 2}}, spec = {{{spec}}}, status = {status}}}
         local health = dofile(os.getenv('SCRIPT'))
         io.write(health.status, ': ', health.message)"
    );
    let mut lua = Command::new("lua5.1");
    shell::run(lua.env("SCRIPT", script).args(["-e", &program])).expect("Lua")
}

fn status(generation: i32, ready: &str, degraded: &str) -> String {
    format!(
        "{{observedGeneration = {generation}, conditions = {{
            {{type = 'Ready', status = '{ready}', message = 'of Ready'}},
            {{type = 'Degraded', status = '{degraded}', message = 'of Degraded'}}}}}}"
    )
}

#[test]
fn argocd_reports_healthy_only_for_ready_ensemble_with_current_observed_generation() {
    let waiting = "Progressing: waiting for the operator";
    for (spec, status, expected) in [
        ("", "nil".to_owned(), waiting),
        ("", "{observedGeneration = -1}".to_owned(), waiting),
        ("", "{observedGeneration = 2}".to_owned(), waiting),
        ("", status(1, "True", "False"), waiting),
        ("", status(2, "True", "False"), "Healthy: of Ready"),
        ("", status(2, "False", "False"), "Progressing: of Ready"),
        (
            "root = '/solr'",
            status(2, "False", "False"),
            "Degraded: of Ready",
        ),
        ("", status(2, "True", "True"), "Degraded: of Degraded"),
        (
            "suspend = true",
            status(2, "True", "False"),
            "Suspended: of Ready",
        ),
    ] {
        assert_eq!(health(spec, &status), expected, "{status}");
    }
}

#[test]
fn argocd_reports_suspended_once_the_ensemble_has_stopped() {
    let stopped = "{observedGeneration = 2, conditions = {
        {type = 'Ready', status = 'False', reason = 'Stopped', message = 'of Ready'}}}";
    assert_eq!(health("stopped = true", stopped), "Suspended: of Ready");
    let blocked = status(2, "True", "True");
    assert_eq!(health("stopped = true", &blocked), "Degraded: of Degraded");
}
