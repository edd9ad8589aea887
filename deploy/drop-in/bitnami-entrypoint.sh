#!/bin/bash
# The entry point in place of that of Bitnami's image.
set -euo pipefail

if [[ $* = */run.sh* ]]; then
    /quorate container configure bitnami
fi
exec "$@"
