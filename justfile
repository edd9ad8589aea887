# All jobs of the project. `./run` installs `just` if it is missing.

set shell := ["bash", "-euo", "pipefail", "-c"]

target := env("CARGO_TARGET_DIR", justfile_directory() / "target")
static_target := "x86_64-unknown-linux-gnu"
static_flags := "-C target-feature=+crt-static"

# The static binaries that people get. They take minutes longer to build than those of the tests.
dist := target / static_target / "dist"

# The static binaries of the tests.
export QUORATE_BIN := target / static_target / "release" / "quorate"
export QUORATE_OPERATOR_BIN := target / static_target / "release" / "quorate-operator"
export QUORATE_PLUGIN_BIN := target / "debug" / "kubectl-quorate"
e2e := target / "debug" / "quorate-e2e"

# The backtrace of a returned error shows the test runner only, and pushes the message out of sight.
export RUST_LIB_BACKTRACE := "0"

# Cargo compiles dependencies anew for each selection of packages, and again for tests. These two always select the
# whole workspace and a test, so that all jobs share one build.
test := "cargo test --workspace --no-fail-fast"
build := "cargo build --workspace --test monitoring"

# For a few of the operator's tests, optimizing takes longer than it saves.
unoptimized := "--config profile.dev.package.quorate-operator.opt-level=0"

# List the jobs.
default:
    @just --list

# Check formatting, lints and generated files, without changing anything.
check:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets -- -D warnings
    cargo clippy --workspace --all-targets --features quorate-operator/failpoints -- -D warnings

# Fix formatting and generated files.
fix:
    cargo fmt --all
    just crds

# Run the unit tests and the tests of each crate; FILTER selects.
unit filter="":
    {{ test }} --lib --bins --test it --test pinned {{ filter }}
    {{ test }} --doc {{ filter }}

# Build and test one crate alone, named by its folder: just t core election
t crate filter="":
    manifest="$(git ls-files ':(glob)**/{{ crate }}/Cargo.toml' | tail -1)"; \
    cargo test --tests --manifest-path "${manifest:?no crate is in a folder {{ crate }}, see the members in Cargo.toml}" \
        {{ if filter == "" { "" } else { unoptimized } }} {{ filter }}

# Simulate ensembles: 1,000 seeds, and every known bug must be found.
sim seeds="1000":
    cargo build --profile sim -p zk-sim
    {{ target }}/sim/quorate-sim run --seeds {{ seeds }}
    {{ target }}/sim/quorate-sim search --runs 300
    {{ target }}/sim/quorate-sim bugs

# Run the simulator's coverage-guided search.
search runs="10000" *args:
    cargo build --profile sim -p zk-sim
    {{ target }}/sim/quorate-sim search --runs {{ runs }} {{ args }}

# Run the random tests of the operator's planner on a simulated cluster.
planner runs="100000":
    QUORATE_PLANNER_RUNS={{ runs }} {{ test }} --lib plan::random_tests

alias walks := planner

# Replay one seed of the simulator with its trace: just replay 8731 --servers 3
replay seed *args:
    cargo build --profile sim -p zk-sim
    {{ target }}/sim/quorate-sim --seed {{ seed }} --trace {{ args }}

# Build the static binaries that the tests use.
binaries:
    RUSTFLAGS="{{ static_flags }}" cargo build --release --target {{ static_target }} \
        -p quorate-server -p quorate-operator

_dist *packages:
    RUSTFLAGS="{{ static_flags }}" cargo build --profile dist --target {{ static_target }} {{ packages }}

# Build the operator with failpoints.
failpoints: && binaries
    RUSTFLAGS="{{ static_flags }}" cargo build --release --target {{ static_target }} \
        -p quorate-server -p quorate-operator --features quorate-operator/failpoints
    cp {{ QUORATE_OPERATOR_BIN }} {{ QUORATE_OPERATOR_BIN }}-failpoints

# Build quorate-e2e, the tool for tests with clusters, clients and faults.
harness:
    {{ build }} --bin quorate-e2e --bin quorate-e2e-client

# Run quorate-e2e with the current binaries: just lab transfers --alone
lab *args: binaries harness plugin
    {{ e2e }} {{ args }}

# Build the plugin of kubectl; put it on your PATH.
plugin:
    {{ build }} --bin kubectl-quorate

# Build the plugin as a static binary with its checksum, for machines without Rust.
plugin-binary: (_dist "-p kubectl-quorate") harness
    {{ e2e }} image binaries --out {{ target }}/binaries {{ dist }}/kubectl-quorate

# Test with real clients, Apache's servers and faults, on loopback.
interop filter="": binaries
    {{ test }} --test interop -- --nocapture --test-threads 4 {{ filter }}

# Fuzz each decoder (or only TARGETS) for SECONDS each.
fuzz seconds="600" *targets="":
    server/fuzz/fuzz.sh {{ seconds }} {{ targets }}

# Generate the CRD, its reference, and the values schema of the chart quorate-ensemble.
crds:
    cargo run -q -p quorate-operator -- crd > crds/zkensembles.quorate.dev.yaml
    cp crds/zkensembles.quorate.dev.yaml charts/quorate-operator/files/
    cargo run -q -p quorate-operator -- chart-schema > charts/quorate-ensemble/values.schema.json
    cargo run -q -p quorate-operator -- api-reference > docs/api.md

# Build the images of server and operator as archives; `--push REGISTRY` pushes them.
images *args: (_dist "-p quorate-server -p quorate-operator") harness
    QUORATE_BIN={{ dist }}/quorate QUORATE_OPERATOR_BIN={{ dist }}/quorate-operator \
        {{ e2e }} image release --out {{ target }}/images {{ args }}

# Write the committed bills of materials of the images; needed after each change of dependencies.
sbom: harness
    {{ e2e }} image sbom

# Write the committed renders of the chart: the rules for Prometheus, and the golden files of `monitoring`.
rendered: harness
    {{ e2e }} monitoring write

# Test the chart, its alerts and dashboards with Helm and promtool; FILTER selects.
monitoring filter="":
    {{ test }} --test monitoring {{ filter }}

# Build the book of docs/ as HTML.
book: harness
    {{ e2e }} book --out {{ target }}/book

# Check the book, its links and commands, and the terms in all texts for users.
docs filter="": binaries plugin
    {{ test }} --test docs {{ filter }}

# Take the screenshots of the page for docs/images.
pictures: binaries harness
    {{ e2e }} pictures

# Run the demo on a cluster: install, create an ensemble, write, read. Set KUBECONFIG to use your own cluster.
demo: binaries harness
    {{ e2e }} demo up

# Remove the demo.
demo-down: harness
    {{ e2e }} demo down

# Run the end-to-end tests, on their own cluster or on KUBECONFIG's.
e2e: binaries harness plugin
    {{ e2e }} kube-test

# Run the long end-to-end tests on CLUSTERS clusters at once, with an operator that has failpoints; ONLY selects.
e2e-long clusters="3" only="": failpoints harness plugin
    QUORATE_OPERATOR_BIN={{ QUORATE_OPERATOR_BIN }}-failpoints {{ e2e }} kube-test --long --clusters {{ clusters }} --only {{ quote(only) }}

# Measure rates, latencies, processor time and memory of Quorate and Apache ZooKeeper; --help lists the scenarios.
bench *args: (_dist "-p quorate-server")
    {{ build }} --bin quorate-e2e --config .cargo/bench.toml
    QUORATE_BIN={{ dist }}/quorate {{ e2e }} bench {{ args }}

# `--kinds quorate` compares with the recorded results of Apache's servers.
# Run the test suites of clients, and programs that use ZooKeeper, with Apache's servers and Quorate, in about an hour.
suites *args: binaries harness
    {{ e2e }} suites {{ args }}

# Kill servers with SIGKILL in a loop: 200 times a single server, 100 times one of three.
killloop: binaries harness
    {{ e2e }} killloop --servers 1 --kills 200
    {{ e2e }} killloop --servers 3 --kills 100

# Run the mutation tests of gamma.toml, and fail if a mutant survives: just mutants --re local/history
mutants *args:
    cargo fetch --locked
    mkdir -p {{ target }}/mutants
    ulimit -d 6000000; QUORATE_PLANNER_RUNS=600 cargo gamma run --artifact-dir {{ target }}/mutants {{ args }} 2>&1 \
        | tee {{ target }}/mutants/output
    ! grep -E '^ *(SURVIVED|UNCOVERED) ' {{ target }}/mutants/output

# Compare the answers of Apache and Quorate: scenarios, then at least a million random requests.
twin *args="--requests 1000000": binaries
    cargo build --release -p quorate-e2e --bins
    {{ target }}/release/quorate-e2e twin --scenarios
    {{ target }}/release/quorate-e2e twin {{ args }}

# Run all tests that CI runs.
test: _units-beside-binaries docs _interop-beside-offline-checks e2e

[parallel]
_units-beside-binaries: _units (_when-idle "binaries")

_units: unit monitoring

[parallel]
_interop-beside-offline-checks: interop (_when-idle "_offline-checks")

_offline-checks: sim planner check

# For jobs that only compute: they get the time in which tests wait. Their output comes in one piece, at the end.
_when-idle job:
    nice -n 19 just {{ job }} 2>&1 | tac | tac
