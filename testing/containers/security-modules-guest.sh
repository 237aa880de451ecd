# shellcheck shell=bash source-path=SCRIPTDIR
# Runs in the virtual machine of security-modules.sh, whose kernel has the security module $MODULE.
source "$(dirname "$0")/common.sh"

export KANJO_NODE=https://localhost:8480 KANJO_TLS_CA=/site/auth/ca.crt KANJO_API_KEY_FILE=/site/auth/operator.key
level=s0:c1,c2
file_label=system_u:object_r:container_file_t:$level

is_selinux() { [ "$MODULE" = selinux ]; }
set_enforcing() { if is_selinux; then echo "$1" > /sys/fs/selinux/enforce; fi; }
logs() { cat /var/log/*.log 2> /dev/null || journalctl --output cat _TRANSPORT={journal,stdout}; }
has_started() { prints "Node running" logs; }
denials() { dmesg | grep -E 'DENIED|avc: +denied.*kanjo_'; }

# Prints the label for the name of an AppArmor profile.
label() {
    if ! is_selinux; then echo "$1"
    elif [[ $1 = *host* ]]; then echo "system_u:system_r:${1//-/_}_t:s0"
    else echo "system_u:system_r:${1//-/_}_t:$level"
    fi
}

# The probes are shell builtins, so they run under a label that can execute nothing.
read_file() { : < "$1"; }
connect() { : < /dev/tcp/127.0.0.1/8480; }
run_shell() { "$1" -c :; }
# The kernel checks this like PTRACE_ATTACH.
trace() { : < "/proc/$1/mem"; }

confined() (
    request=$(is_selinux || printf 'changeprofile '; label "$1")
    printf %s "$request" 2>&- > /proc/self/attr/current && "${@:2}"
)

# Expects a probe to succeed unconfined, and to fail under the label $1.
denies() {
    # SELinux denies tracing even to an unconfined process.
    set_enforcing 0
    "${@:2}"
    set_enforcing 1
    confined "$1" true
    refuses "Permission denied" confined "$@"
    echo "denied: $*"
}

# Starts the image: container PROFILE VOLUMES COMMAND... It shares the machine's network and processes.
container() {
    mkdir "/run/bundle-$1"
    # The containers share a root file system, but each needs its own lock.
    cp /image/rootfs/usr/bin/kanjo.sealed "/image/$1.sealed"
    if is_selinux; then chcon $file_label "/image/$1.sealed"; fi
    jq --arg seal "/image/$1.sealed" --arg tag "$(label "$1")" --arg files $file_label --arg volumes "$2 /etc/hosts" --arg command "${*:3}" '
        .root = { path: "/image/rootfs", readonly: true }
        | .process += { args: ($command / " "), terminal: false, noNewPrivileges: true, capabilities: {}, rlimits: [] }
        | .linux.namespaces -= [{ type: ("network", "pid") }]
        | .mounts += ($volumes / " " | map({ source: ., destination: ., options: ["bind"] }))
        | .mounts += [{ source: $seal, destination: "/usr/bin/kanjo.sealed", options: ["bind", "ro"] }]
        | if env.MODULE == "selinux" then .process.selinuxLabel = $tag | .linux.mountLabel = $files
          else .process.apparmorProfile = $tag end' /image/config.json > "/run/bundle-$1/config.json"
    : | runc run --bundle "/run/bundle-$1" "$1" 2>&1 | cat > "/var/log/$1.log" &
}

prepare_volumes() {
    chown -R 65532:65532 "$@"
    if is_selinux; then chcon -R $file_label /image/rootfs /etc/hosts "$@"; fi
}

# Pays through a node and a sentinel that have the labels $1 and $2. The policy must deny them nothing.
pay() {
    export KANJO_HOME=/tmp/$1
    cp -a /site/home "$KANJO_HOME"
    retry has_started
    retry kanjo user create alice --key alice --with-wallet --sponsor operator
    kanjo pay operator alice 12.50 --token VSM
    node=$(pidof kanjo) sentinel=$(pidof kanjo-sentinel)
    prints "^$(label "$1")( \(enforce\))?$" strings "/proc/$node/attr/current"
    prints "^$(label "$2")( \(enforce\))?$" strings "/proc/$sentinel/attr/current"
    fails denials
}

# Probes what all policies deny, under each of the given labels.
check_isolation() {
    local it
    for it; do
        denies "$it" read_file /var/lib/host-file
        denies "$it" run_shell /usr/bin/bash
        denies "$it" trace "$node"
        denies "$it" trace "$sentinel"
    done
    for it in "$node" "$sentinel"; do
        if is_selinux; then
            refuses "Permission denied" trace "$it"
        else
            confined stranger trace 1
            denies stranger trace "$it"
        fi
    done
    confined "$1" connect
    # The audit log is written asynchronously.
    sleep 2
    denials > /dev/null
    dmesg -c > /dev/null
}

stop_container() {
    runc kill "$1"
    retry fails runc state "$1"
    rm "/var/log/$1.log"
}

as_in_the_chart() {
    mkdir /data /keys /socket
    cp -a /site/localhost /data/node
    mv /data/node/sentinel /keys
    mv /data/node/provisioned /secrets
    cp /bin/bash /data/node
    prepare_volumes /data /keys /secrets /socket
    container kanjo-sentinel "/keys /socket" kanjo-sentinel run --dir=/keys/sentinel \
        --node-key-file=/keys/sentinel/node.pub --socket=/socket/sentinel/node.sock
    retry test -S /socket/sentinel/node.sock
    container kanjo-node "/data /secrets /socket" kanjo node --data=/data/node --provisioned=/secrets \
        --sentinel-socket=/socket/sentinel/node.sock
    pay kanjo-node kanjo-sentinel
    # File permissions must not be the reason for a denial.
    chmod -R a+rX /keys /data/node/bash
    chmod a+x /data/node
    confined kanjo-sentinel read_file /keys/sentinel/vote.key
    is_selinux || denies kanjo-node read_file /keys/sentinel/vote.key
    denies kanjo-node read_file "/proc/$sentinel/root/keys/sentinel/vote.key"
    denies kanjo-node run_shell /data/node/bash
    denies kanjo-sentinel connect
    check_isolation kanjo-node kanjo-sentinel
    stop_container kanjo-node
    stop_container kanjo-sentinel
    rm -r /data
}

as_in_compose() {
    cp -a /site/localhost /data
    prepare_volumes /data
    container kanjo-member /data kanjo node --data /data --provisioned /data/provisioned
    pay kanjo-member kanjo-member
    check_isolation kanjo-member
    stop_container kanjo-member
}

under_systemd() {
    local setting=AppArmorProfile data=/var/lib/kanjo-node keys=/var/lib/kanjo-sentinel unit
    cp -a /site/localhost $data
    mv $data/sentinel $keys
    mkdir /etc/kanjo
    echo "NODE_KEY=$(cat $keys/node.pub)" > /etc/kanjo/sentinel.env
    printf 'sentinel-socket = "/run/kanjo-sentinel/node.sock"\nprovisioned = "%s"\n' $data/provisioned >> $data/kanjo.toml
    if is_selinux; then
        setting=SELinuxContext
        setfiles -F /etc/selinux/default/contexts/files/file_contexts /etc/hosts $data $keys
    fi
    for unit in node sentinel; do
        mkdir /etc/systemd/system/kanjo-$unit.service.d
        printf '[Service]\n%s\n' "$setting=$(label kanjo-host-$unit)" > /etc/systemd/system/kanjo-$unit.service.d/label.conf
    done
    systemctl daemon-reload
    systemctl start kanjo-sentinel
    retry test -S /run/kanjo-sentinel/node.sock

    # The layout that 'kanjo upgrade' leaves.
    mkdir /opt/kanjo.releases
    cp -r /opt/kanjo /opt/kanjo.releases/new
    mv /opt/kanjo /opt/kanjo.releases/old
    ln -s kanjo.releases/new /opt/kanjo
    systemctl restart kanjo-sentinel kanjo-node
    pay kanjo-host-node kanjo-host-sentinel

    chmod -R a+rX $keys
    confined kanjo-host-sentinel read_file $keys/vote.key
    denies kanjo-host-node read_file $keys/vote.key
    denies kanjo-host-sentinel connect
    check_isolation kanjo-host-node kanjo-host-sentinel
    systemctl stop kanjo-sentinel kanjo-node
}

diagnose() {
    logs | tail -n 30
    denials | tail -n 40
}

trap '[ $? = 0 ] || diagnose' EXIT
echo secret > /var/lib/host-file
if is_selinux; then set_enforcing 1; else apparmor_parser --replace /etc/apparmor.d/{kanjo,test}; fi
for test in as_in_the_chart as_in_compose under_systemd; do
    step "$MODULE: $test"
    $test
    fails denials
done
step "$MODULE passed"
