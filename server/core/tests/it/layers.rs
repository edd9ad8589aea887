//! Checks the layering of the `zk-core` modules: each may depend only on lower layers.

use std::fs;
use std::path::{Path, PathBuf};

/// The top-level modules of `zk-core`, lowest layer first. Each may use only the modules before it.
const LAYERS: [&str; 20] = [
    "time",
    "bugs",
    "namespaces",
    "config",
    "ensemble",
    "heartbeat",
    "db",
    "sasl",
    "audit",
    "status",
    "io",
    "session",
    "watch",
    "election",
    "request",
    "local",
    "zab",
    "peer",
    "report",
    "lib",
];

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|e| e.unwrap().path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                files_in(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

#[test]
fn no_module_uses_a_later_one() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for file in files_in(&src) {
        let top = file.strip_prefix(&src).unwrap().iter().next().unwrap();
        let module = top.to_str().unwrap().trim_end_matches(".rs");
        let layer = LAYERS.iter().position(|name| *name == module);
        let layer = layer.unwrap_or_else(|| panic!("add {module} to LAYERS"));
        let text = fs::read_to_string(&file).unwrap();
        let code = text.lines().filter(|line| !line.trim().starts_with("//"));
        for line in code {
            let uses = |later: &&str| line.contains(&format!("crate::{later}"));
            assert!(
                !LAYERS[layer + 1..].iter().any(uses),
                "{}: {line}",
                file.display()
            );
        }
    }
}
