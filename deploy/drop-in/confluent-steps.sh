#!/bin/bash
# Stands in for the scripts of Confluent's image: `run`, and its steps `configure`, `ensure` and `launch`.
set -euo pipefail

step=${0##*/}
if [[ $step = run || $step = configure ]]; then
    /quorate container configure confluent
fi
if [[ $step = run || $step = ensure ]]; then
    for directory in /var/lib/zookeeper/{data,log}{,/version-2}; do
        if [[ -e $directory && ! -w $directory ]]; then
            owner=$(stat -c %u "$directory")
            remedy="set \`user: root\` (--user root, runAsUser: 0), as Confluent's images before 6.0 did"
            [[ $owner = 0 && $EUID != 0 ]] || remedy="mount it read-write, and run the container as that user"
            echo "user $EUID cannot write to $directory, which belongs to user $owner: $remedy," \
                "or give the volume to user $EUID with \`chown -R $EUID\`" >&2
            exit 1
        fi
    done
fi
if [[ $step = run || $step = launch ]]; then
    exec zookeeper-server-start /etc/kafka/zookeeper.properties
fi
