#!/bin/bash
# The two conversions with which Bitnami's chart turns PEM files into stores. Both give PKCS#12.
set -euo pipefail

action=${1:-}
declare -A options
while (($# > 1)); do
    options[$1]=$2
    shift
done

case $action in
-importkeystore)
    if [[ ${options[-srcstorepass]} = "${options[-deststorepass]}" ]]; then
        exec cp "${options[-srckeystore]}" "${options[-destkeystore]}"
    fi
    ;;
-import)
    PASSWORD=${options[-storepass]} exec openssl pkcs12 -export -nokeys -passout env:PASSWORD \
        -in "${options[-file]}" -out "${options[-keystore]}"
    ;;
esac
echo "this image has no Java, and keytool only converts certificates for Bitnami's chart" >&2
exit 2
