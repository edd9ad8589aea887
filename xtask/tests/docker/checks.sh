#!/usr/bin/env bash
# checks.sh INPUTS: the checks on a Docker engine. INPUTS has the manual's blocks as PAGE-N.sh, and the archives of
# `./run images` as NAME.tar. QUORATE_BIN is the client outside the containers.
set -Eeuo pipefail
inputs=$1
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2; docker ps --all --quiet | xargs -r -n1 docker logs --tail 10 >&2' ERR

step() { echo "[$SECONDS s] $*"; }

# manual BLOCK: runs a block of the manual as it is written.
manual() {
    touch "$inputs/$1.ran"
    bash -euo pipefail "$inputs/$1.sh" </dev/null
}

eventually() {
    local deadline=$((SECONDS + 60))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline))
        sleep 0.2
    done
}

# fails_with TEXT COMMAND..
fails_with() {
    local output
    ! output=$("${@:2}" 2>&1) && [[ $output = *"$1"* ]]
}

outside() { "${QUORATE_BIN:?}" cli -server "127.0.0.1:$1" "${@:2}"; }
inside() { docker exec server /quorate "$@"; }
is_healthy() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$1")" = healthy ]; }
compose() { docker compose --progress quiet -f examples/compose.yaml "$@"; }
start() { docker run --detach --name server --publish 127.0.0.1:2181:2181 "$@" >/dev/null; }
remove() { docker rm --force --volumes server >/dev/null; }

stops_quickly() {
    local before=${EPOCHREALTIME/./} took
    docker stop "$1" >/dev/null
    took=$(((${EPOCHREALTIME/./} - before) / 1000))
    step "$1 stopped in $took ms"
    ((took < 2000))
    [ "$(docker inspect --format '{{.State.ExitCode}}' "$1")" = 0 ]
}

# describe IMAGE: its settings, and the mode, owner and content of each file. The binaries have different profiles.
describe() {
    local root container
    # BuildKit adds a PATH to an image without one, and marks some commands as escaped, which matters only on Windows.
    docker inspect --format '{{json .Config}}' "$1" | python3 -c '
import json, sys
settings = json.load(sys.stdin)
settings["Env"] = sorted(set(settings["Env"] or []) - {"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"})
settings["WorkingDir"] = settings["WorkingDir"] or "/"
settings.pop("ArgsEscaped", None)
print(json.dumps(settings, indent=1, sort_keys=True))'
    root=$(mktemp -d -p "$inputs")
    container=$(docker create "$1")
    docker export "$container" | tar --numeric-owner --exclude 'dev/*' -xC "$root"
    docker rm --volumes "$container" >/dev/null
    (cd "$root" && find . -printf '%M %U:%G %p %l\n' && find . -type f ! -name quorate ! -name quorate-operator -exec sha256sum {} +) | sort
}

step "One server"
manual docker-1
[ "$(outside 2181 get /greeting)" = hello ]
curl --fail --silent --output /dev/null http://127.0.0.1:8080/ui
eventually is_healthy quorate
stops_quickly quorate
manual docker-2

step "The README"
manual README-1 >/dev/null 2>&1 &
eventually outside 2181 create /greeting hello
docker stop "$(docker ps --quiet)" >/dev/null
wait $!

step "Each subcommand"
start quorate
inside cli create /kept data
for words in status ensemble subtrees tenants "completion bash" "serve --check /conf/zoo.cfg" \
    "container status /conf/zoo.cfg" "container purge /conf/zoo.cfg -n 3" "inspect data-dir /data" \
    "backup run file:///tmp/backup --data-dir /data --admin http://127.0.0.1:8080 --once" \
    "restore file:///tmp/backup --to /tmp/restored" "drill file:///tmp/backup" "accept-loss /tmp/restored"; do
    read -ra arguments <<<"$words"
    inside "${arguments[@]}" >/dev/null
done
[[ $(docker exec --interactive server /quorate cli <<<"get /kept") = *data* ]]

step "A frozen server is not healthy"
docker kill --signal STOP server >/dev/null
fails_with "does not respond" inside container health
remove

step "The admin token"
start --env SERVER_JVMFLAGS=-Dzookeeper.quorate.admin.trustLoopback=false quorate
eventually inside admin-token /data
remove

step "The health check follows the command, and needs no quorum"
printf '%s\n' dataDir=/data clientPort=2999 initLimit=5 syncLimit=2 server.{1=127.0.0.1,2=127.0.0.2}:2888:3888 >"$inputs/other.cfg"
start --init --read-only --cap-drop ALL --volume "$inputs/other.cfg:/other.cfg" quorate serve other.cfg --pod-name zk-1 --id-base 0
eventually is_healthy server
[[ $(inside container health) = *:2999 ]]
remove

step "dev"
for words in "" "--dir /data" "--servers 3"; do
    read -ra arguments <<<"$words"
    start quorate dev "${arguments[@]}"
    eventually outside 2181 create /kept data
    [[ $(inside container health) = *:2181* ]]
    docker restart server >/dev/null
    eventually outside 2181 get /kept
    remove
done

step "Compose"
manual docker-3 | tee "$inputs/table"
mapfile -t pages < <(grep -o 'http://[^ ]*/ui' "$inputs/table")
[ ${#pages[@]} = 3 ]
for page in "${pages[@]}"; do
    curl --fail --silent --output /dev/null "$page"
done
outside 2181 create /kept data
for id in 1 2 3; do
    stops_quickly "$(compose ps --quiet "quorate-$id")"
    compose up --wait --no-build
    [ "$(outside "218$id" get /kept)" = data ]
done
manual docker-4

step "Testcontainers"
# The reaper is an image from a registry.
TESTCONTAINERS_RYUK_DISABLED=true PYTHONDONTWRITEBYTECODE=1 PYTEST_ADDOPTS="-p no:cacheprovider" manual docker-5

step "The drop-in images"
manual replace-image-1
for flavor in official bitnami confluent; do
    start --env ZOOKEEPER_CLIENT_PORT=2181 "quorate-for-$flavor"
    eventually outside 2181 create /kept data
    stops_quickly server
    docker start server >/dev/null
    eventually outside 2181 get /kept
    remove
done

step "Volumes that root owns, as Confluent's images before 6.0 leave them"
confluent=(--env ZOOKEEPER_CLIENT_PORT=2181 --volume data:/var/lib/zookeeper/data --volume log:/var/lib/zookeeper/log quorate-for-confluent)
start --user root "${confluent[@]}"
eventually outside 2181 create /kept data
docker exec server chown -R 0:0 /var/lib/zookeeper/{data,log}/version-2
remove
fails_with "user: root" docker run --rm "${confluent[@]}"
start --user root "${confluent[@]}"
eventually outside 2181 get /kept
remove
docker run --rm --user root "${confluent[@]}" chown -R 1000 /var/lib/zookeeper
start "${confluent[@]}"
eventually outside 2181 get /kept
remove

step "The images for kind have the names that the chart expects"
manual docker-6
version=$(sed -n 's/^appVersion: "\?\([^"]*\)"\?$/\1/p' charts/quorate-operator/Chart.yaml)
docker run --rm "quorate.dev/quorate:$version" --version
docker run --rm "quorate.dev/quorate-operator:$version" --version
docker tag "quorate.dev/quorate-operator:$version" quorate-operator
docker rmi "quorate.dev/quorate"{,-operator}":$version" >/dev/null

step "The images equal those of ./run images"
for archive in "$inputs"/*.tar; do
    name=$(basename "$archive" .tar)
    docker load --quiet --input "$archive"
    describe "$name" >"$inputs/built"
    describe "$name:archive" >"$inputs/written"
    diff "$inputs/built" "$inputs/written"
done

step "Each block of the manual has run"
for block in "$inputs"/*.sh; do
    ls "${block%.sh}.ran" >/dev/null
done
