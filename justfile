# All jobs of the project. `./run` installs `just` and their other tools.

set shell := ["bash", "-euo", "pipefail", "-c"]

target := env("CARGO_TARGET_DIR", justfile_directory() / "target")
cache := env("QUORATE_CACHE", home_directory() / ".cache/quorate")
host := arch() + if os() == "macos" { "-apple-darwin" } else { "-unknown-linux-gnu" }
debug := target / "debug"
release := target / host / "release"
released := "-p quorate-server -p quorate-operator -p kubectl-quorate"
exhaustive := "--config .cargo/exhaustive.toml"
static := "--config .cargo/static.toml --target " + host

# The binaries of the demo and of the quick tests.
export QUORATE_BIN := debug / "quorate"
export QUORATE_OPERATOR_BIN := debug / "quorate-operator"
export QUORATE_PLUGIN_BIN := debug / "kubectl-quorate"
e2e := debug / "quorate-e2e"
xtask := debug / "xtask"

# Has the sources and binaries of the previous release.
released_commit := trim(read("e2e/released/commits.txt"))
export QUORATE_RELEASED := cache / "released" / released_commit

# Selects the optimized binaries, for tests that measure or load the servers.
optimized := "QUORATE_BIN=" + release / "quorate" + " QUORATE_PLUGIN_BIN=" + release / "kubectl-quorate" + " QUORATE_OPERATOR_BIN=" + release / "quorate-operator"

# The backtrace of a returned error shows the test runner only, and pushes the message out of sight.
export RUST_LIB_BACKTRACE := "0"

# Cargo compiles dependencies again for each selection of packages. These commands select the whole workspace, as plain
# `cargo run` and `cargo test` do, so that all share one build. `--examples` selects the features of the dev-dependencies
# and compiles nothing, because no crate has examples.
build := "cargo build --examples"
nextest := "cargo nextest run --no-tests fail --run-ignored all"

# The folders of the crates whose unit tests `cargo test` leaves out.
tools := "(bench|built|kube|lab|testkit|xtask)"

# The fuzzer is a workspace of its own, whose lock file follows the dependencies of the server.
fuzzer := "server/fuzz/libfuzzer/Cargo.toml"

# The interop tests that mount file systems, or create namespaces or control groups.
root_tests := "test(/^faults::(disks|full_disk|histories|limits|overload)::/) | test(/^interop::mixed::mixed_/)"
is_root := if os() != "linux" { "no" } else if `id -u` == "0" { "yes" } else { "no" }
allowed_tests := if is_root == "yes" { "all()" } else { "not (" + root_tests + ")" }

# Lists the jobs. Those without a group come first: they are all that a newcomer needs.
[private]
default:
    @just --list --list-heading $'Start with the jobs at the top: ./run JOB\n'

# The same as `cargo run -- dev`.
[private]
dev *args:
    cargo run -- dev {{ args }}

# Print the settings that put the demo's programs on the PATH and select its cluster: eval "$(./run env)"
env:
    @echo 'export PATH="{{ debug }}:{{ cache }}/bin:$PATH"'
    @for file in {{ cache }}/clusters/quorate/kubeconfig {{ cache }}/clusters/quorate.kind; do [ ! -f "$file" ] || echo "export KUBECONFIG='$file'"; done

# Check formatting, lints, licences, scripts and workflows, without changing anything.
check: lint
    cargo fmt --all --check
    cargo update --quiet --workspace --locked --manifest-path {{ fuzzer }}
    cargo clippy --all-targets -- -D warnings
    @# --all-targets omits the test targets with `test = false`.
    cargo clippy --test '*' -- -D warnings
    cargo clippy --lib --bins --examples --features quorate-operator/failpoints -- -D warnings
    cargo deny --log-level error check licenses sources bans
    shellcheck deploy/debian/p* deploy/drop-in/*.sh xtask/tests/*/*.sh
    actionlint .github/workflows/*.yml
    xtask/tests/scripts/lint.sh
    xtask/tests/scripts/run.sh

# Lint the Java, JavaScript, Python, Go and shell files, and check the types of the Python files.
[private]
lint:
    .ci/lint/run

# Check the dependencies against the RustSec advisories, which it downloads.
[group('releases')]
audit:
    cargo deny check advisories

# Check that the workspace compiles for another platform. zig is the C compiler.
[group('builds')]
cross triple="aarch64-apple-darwin":
    rustup target add {{ triple }}
    [ -x {{ cache }}/zig/bin/zig ] || micromamba create --yes --quiet --override-channels --channel conda-forge --prefix {{ cache }}/zig zig=0.15.2
    export PATH="$PATH:{{ cache }}/zig/bin" CC_{{ replace(triple, "-", "_") }}={{ justfile_directory() }}/.cargo/zig-cc AR_{{ replace(triple, "-", "_") }}="zig ar" \
        ZIG_TARGET={{ replace(replace(triple, "apple-darwin", "macos"), "unknown-", "") }}; \
    cargo check --workspace --all-targets --keep-going --target {{ triple }}; \
    cargo check --workspace --test '*' --keep-going --target {{ triple }}

# Fix formatting and generated files.
fix:
    cargo fmt --all
    cargo update --workspace --manifest-path {{ fuzzer }}
    just crds

# Run the tests of each crate with all cases, also those of the tools and those that need other programs; FILTER selects.
[group('tests')]
unit filter="": (_unit exhaustive "all()" filter)

# Run the test targets of `unit` that `cargo test` leaves out.
[private]
unit-tools: (_unit "" ("binary(programs) | package(/" + tools + "$/)") "")

_unit config selection filter: build
    {{ nextest }} {{ config }} --lib --bin quorate-sim --test it --test pinned --test programs -E '{{ selection }}' {{ filter }}

# Build and test one crate alone, named by its folder: just t core election
t crate filter="":
    manifest="$(git ls-files ':(glob)**/{{ crate }}/Cargo.toml' | tail -1)"; \
    cargo test --manifest-path "${manifest:?no crate is in a folder {{ crate }}, see the members in Cargo.toml}" \
        {{ if crate =~ "^" + tools + "$" { "--lib" } else { "" } }} {{ filter }}

# Simulate ensembles: 1,000 seeds, a short search, and every known bug (or only BUGS) must be found.
[group('tests of the simulators')]
sim seeds="1000" *bugs: (sim-quick seeds) (search "300") (sim-bugs bugs)

# Run SEEDS seeds of the simulator.
[private]
sim-quick seeds="300": (_sim ("run --seeds " + seeds))

_sim args:
    cargo build --profile sim -p zk-sim
    {{ target }}/sim/quorate-sim {{ args }}

# Patch the known bugs of server/sim/bugs into a copy of the server; the simulator must find each. NAMES select.
[group('tests of the simulators')]
sim-bugs *names: (_sim ("bugs " + names))

# Check the model of witnesses and early commit exhaustively with Spin; BOUNDS is quick or full.
[group('tests of the simulators')]
model bounds="full":
    server/model/check {{ bounds }}

# Run the simulator's coverage-guided search.
[group('tests of the simulators')]
search runs="10000" *args: (_sim ("search --runs " + runs + " " + args))

# Run RUNS random walks of each kind with the operator in a simulated world.
[group('tests of the simulators')]
planner runs="500":
    QUORATE_PLANNER_RUNS={{ runs }} {{ nextest }} {{ exhaustive }} --lib ::random_walks_

# Run the model of backups with SEEDS seeds, and measure their cost over DAYS simulated days.
[group('tests of the simulators')]
backup-model seeds="2000" days="400":
    QUORATE_BACKUP_SEEDS={{ seeds }} QUORATE_BACKUP_DAYS={{ days }} {{ nextest }} --lib --success-output final \
        -E 'package(quorate-backup) & test(/^tests::(model|daily_cost)::/)'

# Replay one seed of the simulator with its trace: just replay 8731 --servers 3
[group('tests of the simulators')]
replay seed *args: (_sim ("--seed " + seed + " --trace " + args))

# Build the optimized static binaries, for the full tests.
[private]
binaries:
    cargo build --release {{ static }} {{ released }}

# Build the operator with failpoints.
[private]
failpoints: && binaries
    cargo build --release {{ static }} {{ released }} --features quorate-operator/failpoints
    cp {{ release }}/quorate-operator {{ release }}/quorate-operator-failpoints

# Build server, operator, plugin and quorate-e2e, as the demo and the quick tests use them.
[group('builds')]
build:
    {{ build }} --bin quorate --bin quorate-operator --bin kubectl-quorate --bin quorate-e2e --bin quorate-e2e-client

_released:
    @[ -f {{ QUORATE_RELEASED }}/complete ] || just _build-release

# `tar -m` makes the sources newer than the build of another commit in the same target directory.
_build-release:
    mkdir -p {{ QUORATE_RELEASED }}
    git archive {{ released_commit }} | tar -xm -C {{ QUORATE_RELEASED }}
    cd {{ QUORATE_RELEASED }} && CARGO_TARGET_DIR=../target cargo build --locked {{ static }} \
        --config .cargo/released.toml -p quorate-server -p quorate-operator
    cp {{ QUORATE_RELEASED }}/../target/{{ host }}/debug/quorate{,-operator} {{ QUORATE_RELEASED }}
    touch {{ QUORATE_RELEASED }}/complete

_linux-targets:
    rustup target add aarch64-unknown-linux-gnu x86_64-unknown-linux-gnu

_xtask:
    {{ build }} --bin xtask

_programs:
    {{ build }} --bins

# Run quorate-e2e with the optimized binaries: just lab transfers --alone
[group('tests that take long')]
lab *args: binaries build
    {{ optimized }} {{ e2e }} {{ args }}

# Build the plugin as a static binary with its checksum, for machines without Rust.
[group('releases')]
plugin-binary: _xtask
    {{ xtask }} plugin --out {{ target }}/binaries

# Test with real clients, Apache's servers and faults, on loopback; FILTER selects.
[group('tests')]
interop filter="": binaries _released (_as-root "interop tests with mounts and namespaces" "true")
    {{ optimized }} {{ nextest }} --test interop --profile interop -E '{{ allowed_tests }}' {{ filter }}

# Run the interop tests of the quick tier.
[private]
interop-quick filter="": build (_as-root "interop tests with mounts and namespaces" "true")
    {{ nextest }} --test interop --profile quick -E '{{ allowed_tests }}' {{ filter }}

# Runs COMMAND as root. Otherwise reports the tests as skipped, which is a failure in CI.
_as-root tests command:
    @if [ {{ is_root }} = yes ]; then {{ command }}; else echo "SKIPPED: {{ tests }} need root on Linux" >&2; [ -z "${CI:-}" ]; fi

# Fuzz each decoder (or only TARGETS) for SECONDS each.
[group('tests that take long')]
fuzz seconds="600" *targets="":
    server/fuzz/fuzz.sh {{ seconds }} {{ targets }}

# Generate the CRDs, their reference, and the values schema of the chart quorate-ensemble.
[group('generated files')]
crds: build
    {{ QUORATE_OPERATOR_BIN }} crd > crds/zkensembles.quorate.dev.yaml
    {{ QUORATE_OPERATOR_BIN }} crd --tenant > crds/zktenants.quorate.dev.yaml
    cp crds/*.yaml charts/quorate-operator/files/
    {{ QUORATE_OPERATOR_BIN }} chart-schema > charts/quorate-ensemble/values.schema.json
    {{ QUORATE_OPERATOR_BIN }} api-reference > docs/reference/api.md
    {{ QUORATE_OPERATOR_BIN }} reason-reference > docs/operate/conditions.md

# Build the images for this machine's architecture as archives, on Linux with a static libc; `--push REGISTRY` pushes them.
[group('releases')]
images *args: _xtask
    {{ xtask }} images --out {{ target }}/images {{ args }}

# Build, push and sign a release for amd64 and arm64: just release --registry REGISTRY
[group('releases')]
release *args: _linux-targets _xtask
    {{ xtask }} release --out {{ target }}/downloads {{ args }}

# Push a release to a registry on loopback, verify it, and install it on a cluster, under qemu and as a Debian package.
[group('releases')]
release-test: _linux-targets _programs (_as-root "the tests of a release" (nextest + " --test release --no-capture"))

# Follow the manual for machines with three servers and Prometheus, in network namespaces.
[group('releases')]
machines-test: build _released (_as-root "the tests of the manual for machines" (nextest + " --test machines --no-capture"))

# Run each drop-in image's scripts and server in its root file system.
[group('releases')]
drop-in-test: binaries (_as-root "the tests of the drop-in images" (optimized + " " + nextest + " --test drop_in --no-capture"))

# Build the Dockerfile on a private Docker engine, and run the manual's Docker commands.
[group('releases')]
docker-test: build (_as-root "the tests on a Docker engine" (nextest + " --test docker --no-capture"))

# Write the bills of materials of the released binaries to sbom/ in the target directory.
[group('releases')]
sbom: _xtask
    {{ xtask }} sbom --out {{ target }}/sbom

# Write the committed renders of the chart: the rules for Prometheus, and the golden files of `monitoring`.
[group('generated files')]
rendered: build
    {{ e2e }} monitoring write

# Test the chart, its alerts and dashboards with Helm and promtool; FILTER selects.
[group('tests')]
monitoring filter="":
    {{ nextest }} --test monitoring {{ filter }}

# Build the book of docs/ as HTML.
[group('generated files')]
book: _xtask
    {{ xtask }} book --out {{ target }}/book

# Check the book, its links and commands, and the terms in all texts for users.
[group('tests')]
docs filter="": _programs
    {{ nextest }} --test docs {{ filter }}

# Take the screenshots of the page for docs/images.
[group('generated files')]
pictures: build
    {{ e2e }} pictures

# Run the demo on a cluster: install, create an ensemble, write, read. Set KUBECONFIG to use your own kind cluster.
demo: build
    {{ e2e }} demo up

# Remove what the demo created: its cluster, or its objects on your kind cluster.
demo-down: build
    {{ e2e }} demo down

# Test that the demo and the checks change only their own objects on a user's cluster.
[group('tests')]
demo-test: build (_as-root "the tests of the demo" ("xtask/tests/scripts/demo.sh " + e2e))

# Run the checks on a cluster, their own or KUBECONFIG's; `--list` lists them, and their names select.
[group('tests')]
e2e *args: binaries build _released (_checks optimized args)

# Run the checks on a cluster of the quick tier.
[private]
e2e-quick *args: build (_checks "" ("--quick " + args))

# Run clients, a lost leader, a backup and a restore on a cluster that has only IPv6.
[group('tests that take long')]
e2e-ipv6: build (_checks "QUORATE_E2E_IPV6=1" "clients faults::leader_pod_dies plugin::plugin_does_what_it_says backups::ensembles_come_back")

_checks binaries args:
    @if [ {{ is_root }} = yes ] || [ -n "${KUBECONFIG:-}" ] || [[ "{{ args }}" = *--list* ]]; then \
        {{ binaries }} {{ e2e }} kube-test --junit {{ target }}/cluster-junit.xml {{ args }}; \
    else just _as-root "without KUBECONFIG, the checks on a cluster" false; fi

# Run the long checks on CLUSTERS clusters at once, with an operator that has failpoints; ONLY and NAMES select.
[group('tests that take long')]
e2e-long clusters="3" only="" *names: failpoints build _released
    {{ optimized }}-failpoints {{ e2e }} kube-test --long --junit {{ target }}/long-junit.xml --clusters {{ clusters }} --only {{ quote(only) }} {{ names }}

# Measure rates, latencies, processor time and memory of Quorate and Apache ZooKeeper; --help lists the scenarios.
[group('performance')]
bench *args:
    cargo build --profile dist {{ static }} -p quorate-server
    cargo build --release -p quorate-bench
    QUORATE_BIN={{ target }}/{{ host }}/dist/quorate {{ target }}/release/quorate-bench {{ args }}

# Count the server's instructions per request with valgrind, and compare them with their budgets; `--update` records them.
[group('performance')]
instructions *args: binaries
    {{ build }} --bin quorate-bench
    {{ optimized }} {{ debug }}/quorate-bench --instructions {{ args }}

# `--kinds quorate` compares with the recorded results of Apache's servers.
# Run the test suites of clients, and programs that use ZooKeeper, with Apache's servers and Quorate, in about an hour.
[group('tests that take long')]
suites *args: (lab "suites" args)

# Run Apache and Quorate through the same 60 generated schedules of faults, in about an hour: just differential --seeds 7
[group('tests that take long')]
differential *args: (lab "differential" args)

# Kill servers with SIGKILL in a loop: 200 times a single server, 100 times one of three, and again with forceSync=no.
[group('tests that take long')]
killloop: (lab "killloop --servers 1 --kills 200") (lab "killloop --servers 3 --kills 100") (lab "killloop --servers 3 --kills 100 --no-force-sync")

# Run the mutation tests of gamma.toml, and fail if a mutant survives: just mutants --re local/history
[group('tests that take long')]
mutants *args:
    env -u CARGO_TARGET_DIR cargo install --locked --root {{ cache }}/environment cargo-gamma@0.4.0
    cargo fetch --locked
    mkdir -p {{ target }}/mutants
    ulimit -d 6000000; QUORATE_EXHAUSTIVE=1 QUORATE_PLANNER_RUNS=20 \
        cargo gamma run --artifact-dir {{ target }}/mutants {{ args }} 2>&1 | tee {{ target }}/mutants/output
    ! grep -E '^ *(SURVIVED|UNCOVERED) ' {{ target }}/mutants/output

# Compare the answers of Apache and Quorate: scenarios, then at least a million random requests.
[group('tests that take long')]
twin *args="--requests 1000000": binaries
    cargo build --release -p quorate-e2e --bins
    {{ optimized }} {{ target }}/release/quorate-e2e twin --scenarios
    {{ optimized }} {{ target }}/release/quorate-e2e twin {{ args }}

# Run everything that CI runs: `cargo test`, the linters, and a part of the interop and cluster tests.
test:
    CI="${CI:-}" .ci/run

# Run the stages of the full tier that have not passed on this commit; --help has the options.
[group('tests')]
test-full *args: _xtask
    {{ xtask }} full-tier --results {{ cache }}/full-tier {{ args }}
