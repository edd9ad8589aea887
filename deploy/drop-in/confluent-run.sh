#!/bin/bash
# The command in place of that of Confluent's image.
set -euo pipefail

/quorate container configure confluent
export SERVER_JVMFLAGS="${EXTRA_ARGS:-} ${KAFKA_OPTS:-}"
exec /quorate serve /etc/kafka/zookeeper.properties
