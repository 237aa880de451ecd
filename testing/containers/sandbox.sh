#!/usr/bin/env bash
# Runs a command as root in private network, mount, PID and cgroup namespaces, in an empty directory.
# Container runtimes can then change the firewall, /run and /var/lib without touching the machine's,
# and every process ends with the command.
set -euo pipefail

if [ $$ = 1 ] && [ -v CGROUPS ]; then
    hierarchies=$(findmnt --raw --noheadings --types cgroup,cgroup2 --output TARGET,FSTYPE,FS-OPTIONS)
    umount --recursive --lazy /sys
    mount -t sysfs sysfs /sys
    grep -q '^/sys/fs/cgroup ' <<< "$hierarchies" || mount -t tmpfs tmpfs /sys/fs/cgroup
    while read -r target type options; do
        mount --mkdir -t "$type" -o "$options" "$type" "$target"
    done <<< "$hierarchies"
    if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
        # With cgroup v2, only a cgroup without processes can delegate controllers.
        mkdir /sys/fs/cgroup/init
        echo 1 > /sys/fs/cgroup/init/cgroup.procs
    fi
    # Copies of the machine-wide settings that the kubelet insists on.
    for setting in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_max{keys,bytes}}; do
        install -D -m 644 "/proc/sys/$setting" ".sys/$setting"
        mount --bind ".sys/$setting" "/proc/sys/$setting"
    done
    mount -t tmpfs tmpfs /run
    mount -t tmpfs tmpfs /dev/shm
    for dir in /var/lib /var/log; do mkdir -p ".$dir" && mount --bind ".$dir" $dir; done
    mount --make-rshared /
    hostname machine
    ip link set lo up
    ip link add uplink type bridge
    ip address add 10.1.0.1/24 dev uplink
    ip link set uplink up
    ip route add default via 10.1.0.2
    unset {http,https}_proxy {HTTP,HTTPS}_PROXY
    # This shell stays, to reap orphans.
    KANJO_SANDBOX=1 HOME=$PWD "$@"
    exit
fi

script=$(realpath "$0") work=$(mktemp -d) cgroups=()
trap 'cd /; rm -rf "$work"; [ -z "${cgroups[*]}" ] || find "${cgroups[@]}" -depth -type d -delete' EXIT
# Below this process's own cgroups, so that their limits still apply.
while IFS=: read -r _ controllers path; do
    parent=/sys/fs/cgroup/${controllers#name=}$path
    [ -f "$parent/cgroup.procs" ] || parent=/sys/fs/cgroup/unified$path
    mkdir "$parent/kanjo-$$"
    cgroups+=("$parent/kanjo-$$")
    if [ "$controllers" = cpuset ]; then cp "$parent"/cpuset.{cpus,mems} "$parent/kanjo-$$"; fi
done < /proc/self/cgroup
cd "$work"
# shellcheck disable=SC2016
CGROUPS=${cgroups[*]} unshare --net --mount --uts --pid --kill-child --mount-proc sh -ec \
    'for it in $CGROUPS; do echo 0 > "$it/cgroup.procs"; done; exec unshare --cgroup "$@"' - "$script" "$@"
