#!/usr/bin/env bash
# engine.sh PREPARED COMMAND..: runs COMMAND in the checkout, with a Docker engine that has only the stand-in for Rust's image.
# Both run in new network, mount and PID namespaces, whose end stops every container. PREPARED comes from prepare.sh, and
# keeps the build cache between runs.
set -euo pipefail
script=$(realpath "$0")
cd "$(dirname "$script")/../../.."

if [ "$1" != --isolated ]; then
    scratch=$(mktemp -d)
    cgroup=quorate-docker-$$
    # shellcheck disable=SC2317,SC2329 # The trap calls it.
    clean_up() {
        local group
        for group in /sys/fs/cgroup/{,*/}"$cgroup"; do
            [ ! -d "$group" ] || find "$group" -depth -type d -delete
        done
        rm -rf "$scratch"
    }
    trap clean_up EXIT
    scratch=$scratch cgroup=$cgroup flock "$1/complete" \
        unshare --mount --net --pid --fork --kill-child --mount-proc "$script" --isolated "$@"
    exit
fi

prepared=$2
shift 2
engine=$prepared/engine bridge=10.213.0.1
unset DOCKER_CONTEXT {http,https}_proxy {HTTP,HTTPS}_PROXY
export DOCKER_HOST=unix://${scratch:?}/docker.sock DOCKER_CONFIG=$scratch/client PATH=$scratch/bin:$prepared/python/bin:$PATH
mkdir -p "$scratch"/{bin,daemon,client/cli-plugins,etc,work}
ip link set lo up
# The engine writes to fixed paths in /etc, /opt and /run. No name server outside the namespace is asked.
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$scratch/etc,workdir=$scratch/work" /etc
rm -f /etc/resolv.conf
echo "nameserver $bridge" >/etc/resolv.conf
mount -t tmpfs tmpfs /run

# wrap PATH PROGRAM: makes PATH run a program of the engine's packages with their C library.
wrap() {
    local libraries
    libraries=$engine/usr/lib/$(uname -m)-linux-gnu
    printf '#!/bin/sh\nexec "%s" --library-path "%s" "%s" "$@"\n' "$libraries"/ld-linux*.so.? "$libraries" "$engine/$2" >"$1"
    chmod +x "$1"
}
wrap "$scratch/bin/docker" usr/bin/docker
for plugin in docker-buildx docker-compose; do
    wrap "$DOCKER_CONFIG/cli-plugins/$plugin" usr/libexec/docker/cli-plugins/$plugin
done
for program in iptables ip6tables; do
    ln -s /usr/sbin/xtables-nft-multi "$scratch/daemon/$program"
done

# shellcheck disable=SC2016 # The inner shell expands these.
unshare --mount sh -ec 'mount -t tmpfs tmpfs /opt; mount --bind "$0" /usr; PATH=$scratch/daemon:/usr/sbin:/usr/bin exec dockerd "$@"' \
    "$engine/usr" --host "$DOCKER_HOST" --data-root "$prepared/data" --exec-root "$scratch/exec" --pidfile "$scratch/docker.pid" \
    --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent "/${cgroup:?}" \
    --bip $bridge/24 --default-address-pool base=10.214.0.0/16,size=24 --dns $bridge >"$scratch/engine.log" 2>&1 &
daemon=$!
trap 'kill $daemon && wait $daemon' EXIT
until docker info >/dev/null 2>&1; do
    if ! kill -0 $daemon || ((SECONDS > 120)); then
        tail "$scratch/engine.log" >&2
        exit 1
    fi
    sleep 0.2
done

# An earlier run has left its images, and perhaps containers.
base=$(sed -n 's/^FROM \(rust:[^ ]*\).*/\1/p' Dockerfile)
{
    docker ps --all --quiet | xargs --no-run-if-empty docker rm --force
    docker volume prune --all --force
    docker network prune --force
    docker images --format '{{.Repository}}:{{.Tag}}' 'quorate*' | xargs --no-run-if-empty docker rmi
    docker image prune --force
    [ -n "$(docker images --quiet "$base")" ] || docker import --change 'ENV CARGO_HOME=/usr/local/cargo' "$prepared/base.tar" "$base"
} >/dev/null
"$@"
