#!/usr/bin/env bash
# Runs the arm64 binaries under qemu: a write survives SIGKILL, and the amd64 client reads it.
set -euxo pipefail

printf 'dataDir=%s\nclientPortAddress=127.0.0.1\nclientPort=%s\nadmin.enableServer=false\n' "$PWD/data" "$CLIENT_PORT" >zoo.cfg
options=(cli -waitforconnection -server "127.0.0.1:$CLIENT_PORT")

qemu-aarch64 arm64/quorate serve zoo.cfg &
server=$!
trap 'kill -9 $server' EXIT
timeout 60 qemu-aarch64 arm64/quorate "${options[@]}" create /written "on arm64"
kill -9 $server
wait $server || test $? -eq 137

qemu-aarch64 arm64/quorate serve zoo.cfg &
server=$!
test "$(timeout 60 amd64/quorate "${options[@]}" get /written)" = "on arm64"

qemu-aarch64 arm64/quorate-operator --version
qemu-aarch64 arm64/kubectl-quorate --help >/dev/null
