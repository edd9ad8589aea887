#!/usr/bin/env bash
# Tests that ./run names all missing and outdated tools in one message. The PATH has only basic commands and stubs.
set -euo pipefail
run=$(cd "$(dirname "$0")/../../.." && pwd)/run
home=$(mktemp -d)
trap 'rm -r "$home"' EXIT
mkdir "$home/bin"
for program in bash dirname sort; do
    ln -s "$(command -v $program)" "$home/bin"
done

# stub COMMAND SCRIPT
stub() {
    printf '#!/bin/sh\n%s\n' "$2" >"$home/bin/$1"
    chmod +x "$home/bin/$1"
}

# expect JOB STATUS TEXT..: the job ends with STATUS, and prints each TEXT.
expect() {
    local job=$1 wanted=$2 status=0 output text words
    read -ra words <<<"$job"
    shift 2
    output=$(env -i HOME="$home" PATH="$home/bin" "$run" "${words[@]}" 2>&1 </dev/null) || status=$?
    for text in "$@"; do
        if [ "$status" -ne "$wanted" ] || [[ $output != *"$text"* ]]; then
            printf '%s\n%s\n' "$output" "./run $job ended with $status; expected $wanted and: $text" >&2
            exit 1
        fi
    done
}

stub id 'echo 1000'
stub uname 'echo Linux'
expect dev 1 rustup.rs "C compiler" just@ "Nothing was installed"
expect demo 1 rustup.rs Docker "kind 0.27" "kubectl and helm"
expect test 1 rustup.rs just@ micromamba cargo-nextest actionlint shellcheck golangci-lint "javac 17" maven chromium
expect cross 1 zig aarch64-apple-darwin
expect "cross x86_64-unknown-freebsd" 1 "with rustup: x86_64-unknown-freebsd"
expect book 1 mdbook lychee
expect release 1 cosign crane mmdebstrap crossbuild-essential-arm64 aarch64-unknown-linux-gnu

stub cargo true
stub cc true
stub just 'echo just 1.42.0'
expect dev 0 "just 1.42.0"
expect --list 0 "just 1.42.0"

stub docker true
stub kubectl true
stub helm true
expect demo 1 "kind 0.27"
stub kind 'echo kind version 0.31.0'
expect demo 0 "just 1.42.0"

stub just 'echo just 1.40.0'
expect dev 1 just@ "set CI=true"
stub micromamba true
expect dev 1 just= "set CI=true"
