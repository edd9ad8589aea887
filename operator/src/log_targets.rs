//! Module paths from earlier releases that remain valid as log targets.

use quorate_tracing_setup::MovedModules;

/// Maps the old path of each moved module to its current path, so that existing log level settings keep working.
pub const MOVED: MovedModules = MovedModules(&[
    (
        "quorate_operator::ensemble::apply",
        "quorate_operator::ensemble::execute::apply",
    ),
    (
        "quorate_operator::ensemble::carry_out",
        "quorate_operator::ensemble::execute::step",
    ),
    (
        "quorate_operator::ensemble::deeds",
        "quorate_operator::ensemble::execute::events",
    ),
    (
        "quorate_operator::ensemble::rehearsal",
        "quorate_operator::ensemble::execute::dry_run",
    ),
    ("quorate_telemetry", "quorate_tracing_setup"),
]);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_renamed_log_target_maps_to_a_module_that_logs() {
        for (_, current) in MOVED.0 {
            let path = current
                .replace("quorate_operator", "src")
                .replace("quorate_tracing_setup", "../tracing-setup/src/log")
                .replace("::", "/");
            let file = format!("{}/{path}.rs", env!("CARGO_MANIFEST_DIR"));
            let source = std::fs::read_to_string(&file).unwrap();
            assert!(source.contains("tracing::"), "{file}");
        }
    }
}
