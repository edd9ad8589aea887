//! Runs the fuzz targets on the regression inputs in `pinned/`, and on mutated seeds.

use std::path::Path;

use quorate_fuzz::{Mutator, TARGETS};

/// Number of mutated inputs per target. Targets that create a directory take about 0.1 ms per input.
fn rounds() -> usize {
    std::env::var_os("QUORATE_EXHAUSTIVE").map_or(300, |_| 3000)
}

#[test]
fn fuzz_targets_do_not_panic_on_regression_inputs() {
    let pinned = Path::new(env!("CARGO_MANIFEST_DIR")).join("pinned");
    let folders: Vec<_> = std::fs::read_dir(&pinned).unwrap().flatten().collect();
    assert!(!folders.is_empty(), "{} is empty", pinned.display());
    for folder in folders {
        let name = folder.file_name();
        let target = TARGETS.iter().find(|target| name == target.name);
        let target = target.unwrap_or_else(|| panic!("{name:?} is the name of no target"));
        let inputs: Vec<_> = std::fs::read_dir(folder.path())
            .unwrap()
            .flatten()
            .collect();
        assert!(!inputs.is_empty(), "{name:?} has no inputs");
        for input in inputs {
            println!("{} {:?}", target.name, input.file_name());
            (target.run)(&std::fs::read(input.path()).unwrap());
        }
    }
}

#[test]
fn fuzz_targets_do_not_panic_on_seeds_or_mutated_seeds() {
    for target in TARGETS {
        let seeds = (target.seeds)();
        assert!(!seeds.is_empty(), "{} starts from something", target.name);
        for seed in &seeds {
            (target.run)(seed);
        }
        let mut noise = Mutator::new(1, seeds);
        for _ in 0..rounds() {
            (target.run)(&noise.input());
        }
    }
}
