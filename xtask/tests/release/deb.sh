#!/usr/bin/env bash
# Installs the Debian package on a throwaway overlay of this machine, and starts the server as its unit says.
# Run it in new mount and network namespaces.
set -euxo pipefail

ip link set lo up
mkdir overlay
mount -t tmpfs tmpfs overlay
for directory in etc usr var; do
    mkdir overlay/$directory overlay/$directory.work
    mount -t overlay overlay -o "lowerdir=/$directory,upperdir=$PWD/overlay/$directory,workdir=$PWD/overlay/$directory.work" /$directory
done
# Hides the machine's systemd from the package's scripts.
mount -t tmpfs tmpfs /run

dpkg --install downloads/quorate_*_amd64.deb
unit=/lib/systemd/system/quorate.service
user=$(sed -n 's/^User=//p' $unit)
read -ra command <<<"$(sed -n 's/^ExecStart=//p' $unit)"
(cd / && exec setpriv --reuid "$user" --regid "$user" --clear-groups --no-new-privs "${command[@]}") &
server=$!
trap 'kill -9 $server' EXIT

timeout 60 /usr/bin/quorate cli -waitforconnection create /installed yes
test "$(stat --format %U /proc/$server)" = quorate
kill $server
wait $server
trap - EXIT

dpkg --purge quorate
test ! -e /usr/bin/quorate
test "$(stat --format %U /var/lib/quorate/version-2)" = quorate
