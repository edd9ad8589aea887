//! The libFuzzer entry point for coverage-guided fuzzing. `QUORATE_FUZZ_TARGET` selects the target, and
//! `server/fuzz/fuzz.sh` builds and runs the binary.

#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use quorate_fuzz::Target;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var("QUORATE_FUZZ_TARGET").unwrap_or_default();
    let Some(target) = quorate_fuzz::target(&name) else {
        let names: Vec<_> = quorate_fuzz::TARGETS.iter().map(|t| t.name).collect();
        eprintln!(
            "QUORATE_FUZZ_TARGET={name:?} is none of {}",
            names.join(", ")
        );
        std::process::exit(2);
    };
    target
});

/// If `QUORATE_FUZZ_SEEDS` is set, writes the target's seeds to that directory and exits. This must run before libFuzzer
/// is initialized, because it would report the exit as a crash.
fn write_seeds() {
    let Ok(dir) = std::env::var("QUORATE_FUZZ_SEEDS") else {
        return;
    };
    for (number, seed) in (TARGET.seeds)().iter().enumerate() {
        let file = std::path::Path::new(&dir).join(format!("seed-{number}"));
        if let Err(why) = std::fs::write(&file, seed) {
            eprintln!("{}: {why}", file.display());
            std::process::exit(2);
        }
    }
    std::process::exit(0);
}

fuzz_target!(init: write_seeds(), |data: &[u8]| (TARGET.run)(data));
