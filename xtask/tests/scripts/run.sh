#!/usr/bin/env bash
# Tests what ./run installs, and when. The PATH has only basic commands and stubs.
set -euo pipefail
run=$(cd "$(dirname "$0")/../../.." && pwd)/run
home=$(mktemp -d)
trap 'rm -r "$home"' EXIT
mkdir "$home/bin"
for program in bash cmp cp dirname env mkdir rm; do
    ln -s "$(command -v $program)" "$home/bin"
done

# stub COMMAND SCRIPT
stub() {
    printf '#!/bin/sh\n%s\n' "$2" >"$home/bin/$1"
    chmod +x "$home/bin/$1"
}

# expect JOB STATUS PATTERN: the job ends with STATUS, and its whole output matches PATTERN.
expect() {
    local status=0 output words
    read -ra words <<<"$1"
    output=$(env -i HOME="$home" PATH="$home/bin" "$run" "${words[@]}" 2>&1 </dev/null) || status=$?
    # shellcheck disable=SC2053 # The third argument is a pattern.
    if [ "$status" -ne "$2" ] || [[ $output != $3 ]]; then
        printf '%s\n%s\n' "$output" "./run $1 ended with $status; expected $2 and: $3" >&2
        exit 1
    fi
}

stub id 'echo 1000'
expect dev 1 '*Nothing was installed*rustup.rs*C compiler*micromamba*'

stub cargo true
stub cc true
stub just 'echo "just $*"'
stub micromamba "mkdir -p $home/.cache/quorate/environment; echo created"
expect dev 1 'Install the tools of*set CI=true.'

stub id 'echo 0'
expect dev 0 $'created\njust dev'
expect "" 0 'just '
expect "images --push registry" 0 'just images --push registry'
expect test 0 '*equivalents of these Debian packages: chromium*spin'$'\njust test'

stub apt-get 'echo "apt-get $*" >&2'
# shellcheck disable=SC2016 # The stub expands its own argument.
stub dpkg-query 'case $3 in spin | mmdebstrap) ;; *) echo installed ;; esac'
expect test 0 $'*--no-install-recommends spin\njust test'
expect "images --drop-in" 0 $'*--no-install-recommends spin mmdebstrap\njust images --drop-in'

echo "# another version" >"$home/.cache/quorate/environment/environment.yml"
expect dev 0 $'created\njust dev'
