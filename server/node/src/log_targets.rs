//! Module paths from earlier releases that remain valid as log targets.

use quorate_tracing_setup::MovedModules;

/// Maps the old path of each moved module to its current path, so that existing log level settings keep working.
/// The first matching entry wins and its result is not translated again, so a module must precede its parent.
pub const MOVED: MovedModules = MovedModules(&[
    (
        "quorate_server::client_port::ending",
        "quorate_server::net::client_port::close_reason",
    ),
    (
        "quorate_server::net::client_port::ending",
        "quorate_server::net::client_port::close_reason",
    ),
    (
        "quorate_server::client_port",
        "quorate_server::net::client_port",
    ),
    (
        "quorate_server::election_port",
        "quorate_server::net::election_port",
    ),
    (
        "quorate_server::peer_auth",
        "quorate_server::net::peer_auth",
    ),
    (
        "quorate_server::quorum_port",
        "quorate_server::net::quorum_port",
    ),
    ("quorate_server::tls", "quorate_tls"),
    ("quorate_server::audit", "quorate_observability::audit"),
    ("quorate_server::events", "quorate_observability::events"),
    ("quorate_server::metrics", "quorate_observability::metrics"),
    ("quorate_server::traces", "quorate_observability::traces"),
    ("quorate_server::dev", "quorate_server::lifecycle::dev"),
    (
        "quorate_server::reload",
        "quorate_server::lifecycle::reload",
    ),
    ("quorate_server::serve", "quorate_server::lifecycle::serve"),
    (
        "quorate_server::lifecycle::shutdown",
        "quorate_process::shutdown",
    ),
    (
        "quorate_server::transfer",
        "quorate_server::lifecycle::transfer",
    ),
    ("quorate_server::router", "quorate_server::driver::router"),
    ("quorate_server::context", "quorate_server::core_handle"),
    (
        "quorate_server::backup::page",
        "quorate_subcommands::backup::status_api",
    ),
    ("quorate_server::config", "quorate_settings"),
    ("quorate_server::net::tls", "quorate_tls"),
    (
        "quorate_server::net::peer_failures",
        "quorate_observability::peer_failures",
    ),
    ("quorate_server::observability", "quorate_observability"),
    ("quorate_server::container", "quorate_drop_in"),
    (
        "quorate_server::restore::staged",
        "quorate_backup::subtree::staged",
    ),
    ("quorate_server::memory", "quorate_process::memory"),
    ("quorate_server::shutdown", "quorate_process::shutdown"),
    ("quorate_server::backup", "quorate_subcommands::backup"),
    ("quorate_server::drill", "quorate_subcommands::drill"),
    ("quorate_server::inspect", "quorate_subcommands::inspect"),
    (
        "quorate_backup::agent",
        "quorate_backup::archive::ownership",
    ),
    ("quorate_cli", "quorate_zkcli"),
    ("quorate_telemetry", "quorate_tracing_setup"),
    ("quorate_tools", "quorate_subcommands"),
    ("zk_disk", "zk_disk_executor"),
]);

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn every_legacy_log_target_maps_to_existing_module() {
        let server = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for (_, current) in MOVED.0 {
            let (name, module) = current.split_once("::").unwrap_or((current, "lib"));
            let folder = name
                .split_once('_')
                .unwrap()
                .1
                .replace("server", "node")
                .replace('_', "-");
            let file = format!("{folder}/src/{}.rs", module.replace("::", "/"));
            let exists = |parent| server.join(parent).join(&file).is_file();
            assert!(exists(".") || exists(".."), "{current}");
        }
    }

    #[test]
    fn legacy_log_target_table_lists_child_modules_before_their_parents() {
        for (index, (parent, _)) in MOVED.0.iter().enumerate() {
            for (old, _) in &MOVED.0[index..] {
                assert!(!old.starts_with(&format!("{parent}::")), "{old}");
            }
        }
    }
}
