#!/usr/bin/env bash
# zookeeperd.sh PACKAGE: boots a container with systemd and Debian's zookeeperd, replaces that service with the commands of
# the manual, brings it back, replaces it again, and purges its packages and Java. The service requires a login. The container has no network but its own loopback.
set -Eeuo pipefail
manual=$(dirname "$0")/../../../docs/migrate/in-place.md
scratch=$(mktemp -d)
root=$scratch/root container=
trap '[[ -z $container ]] || { kill "$container"; wait; }; rm -rf --one-file-system "$scratch"' EXIT
trap 'echo "line $LINENO failed" >&2; inside journalctl --no-pager -n 20 -u "*zookeeper*" >&2' ERR

mmdebstrap --quiet --variant=minbase --include=systemd-sysv,systemd-container,dbus,sudo,procps,zookeeperd bookworm "$root"
cp "$1" "$root/root/"
echo "127.0.0.1 localhost $(hostname)" >"$root/etc/hosts"
echo 'APT::Get::Assume-Yes "true";' >"$root/etc/apt/apt.conf.d/yes"

inside() { nsenter --target "$(pgrep --parent "$container" systemd)" --all --wdns=/root env -i PATH=/usr/sbin:/usr/bin "$@"; }

eventually() {
    local end=$((SECONDS + 120))
    until "$@" &>"$scratch/output"; do
        if ((SECONDS > end)); then
            tail "$scratch/output" >&2
            return 1
        fi
        sleep 0.5
    done
}

has_booted() { [[ $(inside systemctl is-system-running) =~ ^(running|degraded)$ ]]; }

boot() {
    if [[ -n $container ]]; then
        kill "$container"
        wait "$container"
    fi
    local libraries=$root/usr/lib/x86_64-linux-gnu
    "$libraries/ld-linux-x86-64.so.2" --library-path "$libraries:$libraries/systemd" "$root/usr/bin/systemd-nspawn" \
        --quiet --boot --private-network --register=no --keep-unit --console=passive --link-journal=no \
        --machine "zookeeperd-$$" --directory "$root" >"$scratch/console" &
    container=$!
    eventually has_booted
}

# Runs the Nth block of commands in the manual's section.
follow_manual() {
    awk -v wanted="$1" '/^#/ { section = $0 } /^```$/ { on = 0 } on
        /^```sh$/ && section ~ /Debian.s service/ { on = ++count == wanted }' "$manual" >"$root/root/steps"
    test -s "$root/root/steps"
    inside bash -ex steps </dev/null
}

with_login() {
    inside env CLIENT_JVMFLAGS=-Djava.security.auth.login.config=/etc/zookeeper/conf/jaas.conf \
        /usr/share/zookeeper/bin/zkCli.sh -server 127.0.0.1:2181 "$@"
}

# serves PROGRAM: only this program runs, it has the data, and it requires the login.
serves() {
    eventually with_login set /kept "$1"
    [[ $(inside ps --user zookeeper --format comm=) = "$1" ]]
    if inside /usr/share/zookeeper/bin/zkCli.sh -server 127.0.0.1:2181 get /kept &>/dev/null; then
        echo "$1 serves a client without a login" >&2
        return 1
    fi
}

conf=$root/etc/zookeeper/conf_example
echo 1 >"$conf/myid"
module=org.apache.zookeeper.server.auth.DigestLoginModule
cat >"$conf/jaas.conf" <<END
Server { $module required user_app="secret"; };
Client { $module required username="app" password="secret"; };
END
cat >>"$conf/zoo.cfg" <<END
dataDir=/var/lib/zookeeper
authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
END
cat >>"$conf/environment" <<'END'
JAVA_OPTS="-Djava.security.auth.login.config=$ZOOCFGDIR/jaas.conf"
END
cat >>"$root/etc/default/zookeeper" <<'END'
JAVA_OPTS="$JAVA_OPTS -Dzookeeper.sessionRequireClientSASLAuth=true"
END

boot
eventually with_login create /kept
serves java
follow_manual 1
serves quorate
inside systemctl restart zookeeper
inside dpkg-reconfigure zookeeperd
serves quorate
boot
serves quorate
with_login create /new
follow_manual 2
serves java
with_login get /new
boot
serves java

# refused TEXT COMMAND..
refused() {
    local output
    ! output=$(inside "${@:2}" 2>&1) && [[ $output = *"$1"* ]]
}

follow_manual 1
serves quorate
refused "quorate debian finish" apt-get autoremove --purge --yes zookeeperd
refused "quorate debian finish" dpkg --purge zookeeperd zookeeper
serves quorate

# A file that only the old user can read makes the last step fail, and undo itself.
inside install -o zookeeper -m 600 /etc/zookeeper/conf/jaas.conf /etc/private.conf
echo SERVER_JVMFLAGS=-Djava.security.auth.login.config=/etc/private.conf >"$conf/java.env"
refused /etc/private.conf quorate debian finish
serves quorate
rm "$conf/java.env"

# A drop-in that sorts later would keep the old user.
override=$root/etc/systemd/system/quorate-zookeeper.service.d/override.conf
printf '[Service]\nUser=zookeeper\n' >"$override"
refused "another drop-in" quorate debian finish
serves quorate
rm "$override"

# The step is killed at its last check. The packages stay protected, and the manual's commands complete it.
# shellcheck disable=SC2016 # The inner shell expands it.
printf '#!/bin/sh\nkill -KILL $PPID\n' | install -D /dev/stdin "$root/root/bin/runuser"
refused "" env PATH=/root/bin:/usr/sbin:/usr/bin quorate debian finish
refused "quorate debian finish" dpkg --purge zookeeperd zookeeper

follow_manual 3
test ! -e "$root/usr/bin/java"
test ! -e "$root/var/lib/zookeeper"
refused "no such user" id zookeeper
own_login=(env CLIENT_JVMFLAGS=-Djava.security.auth.login.config=/etc/quorate/conf/jaas.conf quorate cli)
eventually inside "${own_login[@]}" set /kept last
boot
eventually inside "${own_login[@]}" get /new
[[ $(inside "${own_login[@]}" get /kept) = last ]]
refused "failed to authenticate" quorate cli get /kept

# A missing configuration is a failure, and not a skipped start.
inside mv /etc/quorate/conf /etc/quorate/gone
inside systemctl restart quorate-zookeeper
has_failed() { [[ $(inside systemctl show --value --property ExecMainStatus quorate-zookeeper) = 2 ]]; }
eventually has_failed

inside apt-get purge --yes quorate
test ! -e "$root/etc/apt/apt.conf.d/80quorate"
test -d "$root/var/lib/quorate/version-2"
