#!/bin/bash
# Runs the server in place of Bitnami's. A new ensemble with users restricts its root to them.
set -euo pipefail

pending=/bitnami/zookeeper/data/quorate.root-acl

# Succeeds once a node's ACL is not the initial one. The version check keeps an ACL that somebody has set.
restrict() {
    local answer
    answer=$(/quorate cli -server "localhost:${ZOO_PORT_NUMBER:-2181}" setAcl -v 0 "$1" "$(<"$pending")" 2>&1) ||
        [[ $answer = *"version No is not valid"* || $answer = *"Insufficient permission"* ]]
}

# Stops the server if that fails for ten minutes, so that it does not stay open unnoticed.
restrict_all() {
    for node in /zookeeper/quota /zookeeper /; do
        until restrict "$node"; do
            if ((SECONDS > 600)); then
                echo "cannot set the ACL of $node; set it yourself, and remove $pending" >&2
                kill $$
                return
            fi
            sleep 1
        done
    done
    rm "$pending"
}

if [[ -f $pending ]]; then
    restrict_all &
fi
exec /quorate serve /opt/bitnami/zookeeper/conf/zoo.cfg
