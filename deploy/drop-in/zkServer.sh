#!/bin/bash
# Stands in for Apache's script in a container: zkServer.sh [--config DIR] start-foreground|status|version [FILE]
set -euo pipefail

directory=${ZOOCFGDIR:-/conf}
if [[ ${1:-} = --config ]]; then
    directory=$2
    shift 2
fi
config=${2:-${ZOOCFG:-zoo.cfg}}
[[ $config = */* ]] || config=$directory/$config

case ${1:-} in
start-foreground) exec /quorate serve "$config" ;;
status) exec /quorate container status "$config" ;;
version) exec /quorate --version ;;
*)
    echo "zkServer.sh has start-foreground, status and version here; the container starts and stops the server" >&2
    exit 2
    ;;
esac
