#!/bin/bash
# Runs the server in place of Bitnami's. A new ensemble with users restricts its root to them.
set -euo pipefail

pending=/bitnami/zookeeper/data/quorate.root-acl

# Started as root, the original runs the server as user 1000. Group 0 may read the generated settings.
if [[ $EUID = 0 ]]; then
    for directory in /bitnami/zookeeper/data /opt/bitnami/zookeeper/logs ${ZOO_DATA_LOG_DIR:+"$ZOO_DATA_LOG_DIR"}; do
        mkdir -p "$directory"
        find -H "$directory" -writable ! -user 1000 -exec chown -h 1000 {} +
    done
    find /opt/bitnami/zookeeper/conf -maxdepth 0 -writable -exec chown 1000 {} +
    exec setpriv --reuid 1000 --regid 0 --keep-groups "$0" "$@"
fi

echo "** Starting ZooKeeper **" >&2
if [[ ! -f $pending ]]; then
    exec zkServer.sh start-foreground "$@"
fi

zkServer.sh start-foreground "$@" &
server=$!
trap 'kill "$server"; wait "$server"; exit' TERM INT

# Sets the ACL of a node. The version check keeps an ACL that somebody has set. If the server refuses, or serves no
# client for ten minutes, the container fails, so that it does not stay open unnoticed.
restrict() {
    local answer
    # This port has no TLS, whatever the options for zkCli.sh say.
    local -x _JAVA_OPTIONS="${_JAVA_OPTIONS:-} -Dzookeeper.client.secure=false"
    until answer=$(/quorate cli -server "localhost:${ZOO_PORT_NUMBER:-2181}" setAcl -v 0 "$1" "$(<"$pending")" 2>&1); do
        if [[ $answer = *"version No is not valid"* || $answer = *"Insufficient permission"* ]]; then
            return
        elif ! kill -0 "$server" 2>/dev/null; then
            wait "$server"
            exit 1
        elif [[ $answer != *ConnectionLoss* ]] || ((SECONDS > 600)); then
            echo "$answer" >&2
            echo "cannot set the ACL of $1: check ZOO_CLIENT_USER and its password. A mounted zoo.cfg must enable SASL" \
                "itself. To leave the ACLs as they are, remove $pending" >&2
            kill "$server"
            wait "$server"
            exit 1
        fi
        sleep 0.2
    done
}

for node in /zookeeper/quota /; do
    restrict "$node"
done
rm "$pending"
wait "$server"
