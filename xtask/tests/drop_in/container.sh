#!/usr/bin/env bash
# container.sh IMAGE ROOT USER COMMAND..: starts the image twice, and checks it as its original's users do.
set -euo pipefail
image=$1 root=$2 user=$3
shift 3
command=("$@")
[[ $user = *:* ]] || user+=:0
read -ra variables <<<"$IMAGE_ENV"

ip link set lo up
mount --bind /dev "$root/dev"
mount -t proc proc "$root/proc"
echo "127.0.0.1 localhost" >"$root/etc/hosts"
chroot=$(command -v chroot)

inside() { env -i "${variables[@]}" "$chroot" --userspec "$user" "$root" "$@"; }

eventually() {
    until "$@"; do
        ((SECONDS < 120))
        sleep 0.2
    done
}

start() {
    env -i "${variables[@]}" "$chroot" --userspec "$user" "$root" "${command[@]}" &
    server=$!
    eventually inside zkServer.sh status
    [[ $(stat -c %u "/proc/$server") = "$owner" ]]
}

stop() {
    kill "$server"
    wait "$server"
}

case $image in
*official)
    owner=1000
    variables+=(ZOO_4LW_COMMANDS_WHITELIST=ruok)
    check() { [[ $(inside sh -c 'nc -z localhost 2181 && echo ruok | nc -w 2 localhost 2181') = imok ]]; }
    ;;
*bitnami)
    owner=1001
    # As in the chart's init container.
    inside sh -ec 'cd /tmp
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout tls.key -out tls.crt
        openssl pkcs12 -export -in tls.crt -inkey tls.key -passout pass:secret -out p12
        keytool -importkeystore -srckeystore p12 -srcstorepass secret -deststorepass secret -destkeystore key.jks
        keytool -import -file tls.crt -keystore trust.jks -storepass secret -noprompt'
    variables+=(
        ZOO_4LW_COMMANDS_WHITELIST=ruok ZOO_TLS_CLIENT_ENABLE=true
        ZOO_TLS_CLIENT_KEYSTORE_FILE=/tmp/key.jks ZOO_TLS_CLIENT_KEYSTORE_PASSWORD=secret
        ZOO_TLS_CLIENT_TRUSTSTORE_FILE=/tmp/trust.jks ZOO_TLS_CLIENT_TRUSTSTORE_PASSWORD=secret
    )
    check() {
        inside /bin/bash -ec 'ZOO_HC_TIMEOUT=5 /opt/bitnami/scripts/zookeeper/healthcheck.sh' &&
            [[ $(inside openssl s_client -quiet -connect localhost:3181 -cert /tmp/tls.crt -key /tmp/tls.key <<<ruok) = imok ]]
    }
    ;;
*confluent)
    owner=1000
    variables+=(ZOOKEEPER_CLIENT_PORT=2181 KAFKA_OPTS=-Dzookeeper.4lw.commands.whitelist=ruok)
    check() {
        inside cub zk-ready localhost:2181 2 && inside zookeeper-shell localhost:2181 ls / &&
            [[ $(inside nc localhost 2181 <<<ruok) = imok ]]
    }
    ;;
esac

start
check
inside zkCli.sh create /kept data
stop
if check; then
    echo "the health check passes without a server" >&2
    exit 1
fi
start
[[ $(inside zkCli.sh get /kept) = data ]]
stop

if [[ $image = *bitnami ]]; then
    # A new ensemble with users restricts its root.
    rm -r "$root"/bitnami/zookeeper/data/* "$root"/opt/bitnami/zookeeper/conf/*
    variables+=(ZOO_ENABLE_AUTH=yes ZOO_SERVER_USERS=ann ZOO_SERVER_PASSWORDS=secret)
    pending=$root/bitnami/zookeeper/data/quorate.root-acl
    for _ in first interrupted; do
        start
        eventually test ! -e "$pending"
        [[ $(inside zkCli.sh create /open 2>&1 || true) = *"Insufficient permission"* ]]
        stop
        echo sasl:ann:crdwa >"$pending"
    done
fi
