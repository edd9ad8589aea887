#!/usr/bin/env bash
# Follows docs/machines/servers.md and the runbooks on four machines, which are namespaces with overlays of /etc, /usr
# and /var.
# The commands and files come from the manual and deploy/. Functions replace sudo, apt, systemctl and journalctl, and
# Prometheus gets shorter intervals.
#
# Usage, as root: QUORATE_BIN=.. QUORATE_EARLIER_BIN=.. PROMETHEUS_BIN=.. life.sh
set -euo pipefail

if [ "${1:-}" != --isolated ]; then
    scratch=$(mktemp -d)
    trap 'rm -rf "$scratch"' EXIT
    # The servers do not run as root, so they need copies that they can reach.
    chmod 755 "$scratch"
    install -m 755 "${QUORATE_BIN:?}" "$scratch/current"
    install -m 755 "${QUORATE_EARLIER_BIN:?}" "$scratch/earlier"
    ln -s "$(realpath "${PROMETHEUS_BIN:?}")" "$scratch/prometheus"
    # The end of the PID namespace also stops all processes after a timeout.
    timeout --signal KILL --foreground 600 unshare --mount --net --pid --fork --kill-child --mount-proc \
        env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin scratch="$scratch" bash "$0" --isolated
    exit
fi

repo=$(realpath "$(dirname "$0")/../../..")
export repo
cd "${scratch:?}"
# The process that keeps the namespaces of each machine, by server id.
machines=()

clean_up() {
    local status=$? pids
    [ "$status" = 0 ] || tail -n 15 "$scratch"/*.log >&2
    mapfile -t pids < <(jobs -p && find "$scratch" -maxdepth 1 -name '*.pid' -exec cat {} +)
    kill -9 "${pids[@]}" 2>/dev/null || true
}
trap clean_up EXIT

step() { echo "[$SECONDS s] $*"; }

# eventually COMMAND..: retries the command for up to a minute.
eventually() {
    local deadline=$((SECONDS + 60)) output
    until output=$("$@" 2>&1); do
        if ((SECONDS > deadline)); then
            printf 'timed out: %s\n%s\n' "$*" "$output" >&2
            return 1
        fi
        sleep 0.3
    done
}

# The system programs of a machine.

sudo() {
    if [ "$1" = -u ]; then
        setpriv --reuid "$2" --regid "$2" --clear-groups "${@:3}"
    else
        "$@"
    fi
}

apt() {
    local release=current
    [[ $* != *--allow-downgrades* ]] || release=earlier
    ln -sf "$scratch/$release" /usr/bin/quorate
    [ -d /etc/quorate ] || install -D -m 644 "$repo/deploy/debian/zoo.cfg" /etc/quorate/zoo.cfg
    sh "$repo/deploy/debian/postinst" configure
}

systemctl() {
    local unit=$repo/deploy/debian/quorate.service pid=$scratch/$HOSTNAME.pid user command
    if [ -f "$pid" ]; then
        kill "$(<"$pid")"
        eventually test ! -e "/proc/$(<"$pid")"
        rm "$pid"
    fi
    case $* in
    "enable --now quorate" | "start quorate" | "restart quorate")
        user=$(sed -n 's/^User=//p' "$unit")
        read -ra command <<<"$(sed -n 's/^ExecStart=//p' "$unit")"
        setpriv --reuid "$user" --regid "$user" --clear-groups "${command[@]}" >>"$scratch/$HOSTNAME.log" 2>&1 &
        echo $! >"$pid"
        ;;
    "disable --now quorate" | "stop quorate") ;;
    *) return 1 ;;
    esac
}

journalctl() { cat "$scratch/$HOSTNAME.log"; }

export -f eventually sudo apt systemctl journalctl

# on ID COMMANDS: runs shell commands on a machine.
on() { nsenter --target "${machines[$1]}" --mount --net --uts bash -euo pipefail -c "${2:?}"; }

# prints ID COMMANDS PATTERN: whether the output of the commands matches, whatever their exit code.
prints() {
    local output
    output=$(on "$1" "$2" 2>&1) || true
    grep -qE -- "$3" <<<"$output" || { echo "expected $3 in: $output" >&2 && false; }
}

# block HEADING N: prints the Nth code block in a section of docs/machines/servers.md.
block() {
    awk -v heading="## $1" -v wanted="$2" '
        /^## / { in_section = $0 == heading }
        in_section && /^ *```/ { fences++; next }
        in_section && fences == 2 * wanted - 1 { sub(/^ +/, ""); print }' "$repo/docs/machines/servers.md" | grep .
}

# runbook TEXT: prints the command for machines from the row of docs/runbooks.md whose first cell contains TEXT.
runbook() {
    awk -F '|' -v text="$1" 'index($2, text) { split($3, code, "`"); print code[2]; exit }' "$repo/docs/runbooks.md" | grep .
}

# overlay NAME DIRECTORY..: keeps all changes to the directories in memory.
overlay() {
    local directory layers
    for directory in "${@:2}"; do
        layers=$scratch/layers/$1$directory
        mkdir -p "$layers/upper" "$layers/work"
        mount -t overlay overlay -o "lowerdir=$directory,upperdir=$layers/upper,workdir=$layers/work" "$directory"
    done
    cp "$scratch/hosts" /etc/hosts
}
export -f overlay

create_machine() {
    unshare --mount --net --uts sleep infinity &
    machines[$1]=$!
    eventually grep -qx sleep "/proc/$!/comm"
    ip link add "zk$1" type veth peer name eth0 netns $!
    ip link set "zk$1" master lan up
    on "$1" "hostname zk$1
        ip link set lo up
        ip address add 192.0.2.$1/24 dev eth0
        ip link set eth0 up
        overlay zk$1 /etc /usr /var
        mount -t tmpfs tmpfs /run"
}

head -c 32 /dev/urandom | base64 >secret

# install_server ID [LINE]: follows the installation steps, with one more line in zoo.cfg.
install_server() {
    on "$1" "$(block 'Install three machines' 1)"
    # A small disk, which the test can fill.
    on "$1" "mount -t tmpfs -o size=256m,mode=750,uid=\$(id -u quorate) tmpfs /var/lib/quorate"
    { block 'Install three machines' 2 && echo "${2:-}"; } | on "$1" 'cat >/etc/quorate/zoo.cfg'
    on "$1" "cd '$scratch'; $(block 'Install three machines' 3 | sed "s/^echo 1 /echo $1 /")" >/dev/null
}

serving() { eventually prints 2 'quorate ensemble' "^$1/$1 voters serve clients"; }
leader() { on 2 'quorate status' | jq -e .leader; }

# replace_all BLOCK BINARY: installs a package and restarts the servers one at a time, the leader last.
replace_all() {
    local id last version
    last=$(leader)
    version=$("$scratch/$2" --version)
    for id in $(printf '%s\n' 2 3 4 | grep -vx "$last") "$last"; do
        on "$id" "$(block 'Upgrade and roll back' "$1")"
        on "$id" "$(block 'Restart a server' 1)"
        eventually prints 2 'quorate ensemble' "^$id +(follower|leader) .* ${version#quorate } "
        serving 3
    done
}

# edit_all SED: edits zoo.cfg, and restarts the servers one at a time.
edit_all() {
    local id
    for id in 2 3 4; do
        on "$id" "sed -i '$1' /etc/quorate/zoo.cfg"
        on "$id" "$(block 'Restart a server' 1)"
        serving 3
    done
}

lose_disks() {
    local id
    for id; do on "$id" 'systemctl stop quorate; find /var/lib/quorate -mindepth 1 ! -name myid -delete'; done
}

query() { curl -fsS http://127.0.0.1:9090/api/v1/query --data-urlencode "query=$1" | jq -e '.data.result | length > 0'; }
fires() { eventually query "ALERTS{alertstate='firing', ensemble='orders', alertname='$1', ${2:-}}"; }
resolves() { eventually query "absent(ALERTS{alertname=~'$1'})"; }

# scrape SED: edits the scrape configuration, and waits until Prometheus has exactly the servers in it.
scrape() {
    local count
    sed -i "$1" machines.yaml
    count=$(grep -o ':8080' machines.yaml | wc -l)
    kill -HUP "$prometheus"
    eventually query "count(up) == $count and count(zk_serving == 1) == $count"
}

mkdir layers
mount -t tmpfs tmpfs layers
{ echo '127.0.0.1 localhost' && for id in 1 2 3 4; do echo "192.0.2.$id zk$id.example.com"; done; } >hosts
ip link set lo up
ip link add lan type bridge
ip address add 192.0.2.100/24 dev lan
ip link set lan up
for id in 1 2 3 4; do create_machine $id; done
overlay monitor /etc

step install
for id in 1 2 3; do install_server $id; done
serving 3
prints 1 "$(block 'Install three machines' 4)" '^\[zookeeper\]'

step monitor
sed -E 's/(_interval): .*/\1: 1s/' "$repo/deploy/monitoring/machines.yaml" >machines.yaml
sed -E 's/^( +for): .*/\1: 2s/' "$repo/deploy/monitoring/rules.yaml" >rules.yaml
read -ra command <<<"$(block Monitor 1)"
PATH=$scratch:$PATH "${command[@]}" --storage.tsdb.path=layers/metrics >prometheus.log 2>&1 &
prometheus=$!
eventually query 'count(zk_serving{pod=~"zk[123].example.com"} == 1) == 3 and on () ensemble:zk_synced_voters:current == 3'
# A slow test machine may cause ZkFsyncSlow.
eventually query 'absent(ALERTS{alertname!~"ZkeOperatorAbsent|ZkFsyncSlow"})'

step add a server
member='server.4=zk4.example.com:2888:3888;2181'
install_server 4 "$member"
prints 1 "$(block 'Add or remove a server' 1)" '^Server 4 is a voter'
for id in 1 2 3; do on $id "echo '$member' >>/etc/quorate/zoo.cfg"; done
serving 4
scrape 's/zk3.example.com:8080/&, zk4.example.com:8080/'

step remove a server
scrape 's/zk1.example.com:8080, //'
prints 2 "$(block 'Add or remove a server' 2)" 'the voters are 2, 3, 4$'
on 1 "$(block 'Add or remove a server' 3)"
for id in 2 3 4; do on $id 'sed -i /^server.1=/d /etc/quorate/zoo.cfg'; done
serving 3
eventually query 'ensemble:zk_config_voters:last == 3'

step roll back and upgrade, with a session
mkfifo session
./current cli -server zk2.example.com:2181,zk3.example.com:2181,zk4.example.com:2181 <session >session.log 2>&1 &
exec 3>session
echo 'create -e /session alive' >&3
eventually prints 2 'quorate cli get /session' '^alive$'
edit_all '/^quorate.secretFile/a portUnification=true'
edit_all '/^quorate.secretFile/a sslQuorum=false'
edit_all '/^quorate.secretFile/d; /^portUnification/d; /^sslQuorum/d'
replace_all 2 earlier
replace_all 1 current
edit_all '/^dataDir/a quorate.secretFile=/etc/quorate/secret\nportUnification=true\nsslQuorum=false'
edit_all '/^sslQuorum/d'
edit_all '/^portUnification/d'
echo 'set /session kept' >&3
eventually prints 2 'quorate cli get /session' '^kept$'
echo quit >&3

step transfer the leadership
before=$(leader)
on "$before" "$(runbook 'kubectl quorate transfer')" >/dev/null
serving 3
test "$(leader)" != "$before"

step add an observer
observer='server.1=zk1.example.com:2888:3888:observer;2181'
on 1 "rm -r /var/lib/quorate/{members,version-2}; sed -i 's/^server.1=.*/$observer/; \$a $member' /etc/quorate/zoo.cfg"
on 1 'systemctl start quorate'
prints 2 "$(block 'Add or remove a server' 1 | sed "s/$member/$observer/")" '^Server 1 is an observer'
eventually prints 2 'quorate ensemble' '^1 +observer '
prints 2 "$(block 'Add or remove a server' 2)" '^The members do not include 1;'
on 1 "$(block 'Add or remove a server' 3)"

step ZkQuorumAtRisk, ZkQuorumLost
on 4 'systemctl stop quorate'
fires ZkQuorumAtRisk
prints 2 "$(runbook 'kubectl quorate status')" '^server 4: '
on 3 'systemctl stop quorate'
fires ZkQuorumLost
for id in 3 4; do on $id "$(runbook 'bring back')"; done
serving 3
resolves 'ZkQuorum.*'

step ZkConnectionsRejected
# set_limit LIMIT: changes a setting of server 2 without a restart.
set_limit() {
    on 2 "sed -i '/^maxClientCnxns=/d; s/^quorate.settings.revision=.*/maxClientCnxns=$1\n&$1/' /etc/quorate/zoo.cfg"
    eventually prints 2 'curl -sS http://127.0.0.1:8080/commands/configuration' "\"max_client_cnxns\" : $1,"
}
two_connections='exec 4<>/dev/tcp/127.0.0.1/2181; printf srvr | curl -s telnet://127.0.0.1:2181'
set_limit 1
eventually prints 2 "$two_connections || true; $(runbook 'kubectl logs')" 'maxClientCnxns.*127.0.0.1|127.0.0.1.*maxClientCnxns'
fires ZkConnectionsRejected "pod='zk2.example.com'"
set_limit 60
prints 2 "$two_connections" '^Mode: '

step ZkDiskWillFill, ZkCapacityLow, ZkWritesRefused
value=$(printf '%060000d' 0)
for id in 2 3 4; do
    on $id "fallocate -l \$((\$(df --output=avail -B1 /var/lib/quorate | tail -n 1) - 1000000)) /var/lib/quorate/other"
done
fires ZkDiskWillFill "severity='critical'"
prints 2 "$(runbook 'kubectl get pvc')" ' (99|100)% '
eventually prints 2 "for _ in 1 2 3 4; do $(runbook 'kubectl quorate zk') create -s /leak $value; done" 'BadArguments|not valid'
fires ZkCapacityLow "resource='disk'"
fires ZkWritesRefused "resource='disk'"
prints 2 "$(runbook 'kubectl quorate subtrees')" /leak
for id in 2 3 4; do on $id 'mount -o remount,size=2g /var/lib/quorate'; done
resolves 'ZkWritesRefused|ZkDiskWillFill'
on 2 "quorate cli create /kept $value" >/dev/null

step two disks are lost: ZkMemberBlocked, ZkNoLeader
for id in 2 3 4; do eventually prints $id 'quorate cli ls /' kept; done
lose_disks 3 4
on 3 'systemctl start quorate'
fires ZkMemberBlocked "reason='missing-witness'"
fires ZkNoLeader
prints 2 "$(runbook accept-loss)" 'has all its data'
on 3 "$(runbook accept-loss)"
resolves 'ZkMemberBlocked|ZkNoLeader|ZkQuorumLost'
on 4 'systemctl start quorate'
serving 3

step two disks are lost, and both servers are replaced
lose_disks 3 4
for id in 3 4; do on $id 'systemctl start quorate'; done
serving 3
prints 4 'quorate cli ls /' kept

step passed
