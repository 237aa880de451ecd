#!/usr/bin/env bash
# Runs the README's first two commands as an ordinary user of a minimal Debian 12, which has only what
# the README asks for: Rust and a C compiler. They must install no tool. The full tier follows, in
# which a test that is skipped for lack of a tool fails the run.
#
# The new machine gets this checkout's files and this machine's Rust toolchain. It shares the network,
# and with it the name servers, proxies and certificate authorities. After a failure it is kept, and
#     testing/fresh-machine.sh DIRECTORY COMMAND
# runs a command in it.
set -euo pipefail
umask 022
cd "$(dirname "$0")/.."
authorities=/etc/ssl/certs/ca-certificates.crt

if [ "$(id -u)" != 0 ]; then
    echo "this suite needs root, to create the machine" >&2
    exit 1
fi

# Runs a shell command as the user. All its mounts and processes end with it.
as_user() {
    local variables=(HOME=/home/user USER=user LANG=C.UTF-8 PATH=/opt/rust/bin:/usr/bin:/bin) name
    for name in {http,https,no}_proxy {HTTP,HTTPS,NO}_PROXY; do
        if [ -v "$name" ]; then variables+=("$name=${!name}"); fi
    done
    for name in NODE_EXTRA_CA_CERTS PIP_CERT SSL_CERT_FILE; do
        if [ -v "$name" ]; then variables+=("$name=$authorities"); fi
    done
    # Not chroot, in which the kernel refuses the user namespaces of some tests.
    # shellcheck disable=SC2016
    unshare --mount --pid --kill-child bash -ec '
        mount --bind "$1" "$1" && cd "$1"
        mount --bind --read-only "$2" opt/rust
        mount -t proc proc proc
        mount --rbind /sys sys
        mount --rbind /dev dev
        pivot_root . mnt && umount --lazy /mnt && cd /home/user/kanjo
        setpriv --reuid=user --regid=user --clear-groups env -i "${@:3}"
        # This shell stays, to reap orphans.
        exit' - "$root" "$(rustc --print sysroot)" "${variables[@]}" bash -c "$1"
}

if [ $# != 0 ]; then
    root=$(realpath "$1")
    as_user "${2:?usage: $0 [DIRECTORY COMMAND]}"
    exit
fi

mapfile -t commands < <(grep --max-count=2 '^cargo ' README.md | sed 's/ *#.*//')
[ ${#commands[@]} = 2 ]

root=$(mktemp --directory --tmpdir kanjo-fresh.XXXXXX)
chmod 755 "$root"
trap '[ ! -d "$root" ] || echo "The machine is kept in $root." >&2' EXIT
unshare --mount debootstrap --variant=minbase --include=gcc,libc6-dev,ca-certificates bookworm "$root" | tail -n 1
# Debian's installer enables the security updates too, but debootstrap does not.
read -r _ mirror _ < "$root/etc/apt/sources.list"
echo "deb $mirror-security bookworm-security main" >> "$root/etc/apt/sources.list"
cp "${SSL_CERT_FILE:-$authorities}" "$root$authorities"
echo "127.0.0.1 localhost $HOSTNAME" > "$root/etc/hosts"
chroot "$root" useradd --create-home user
mkdir "$root/opt/rust" "$root/home/user/kanjo"
git ls-files -z --cached --others --exclude-standard |
    tar --create --null --ignore-failed-read --files-from=- | tar --extract --directory="$root/home/user/kanjo"
chroot "$root" chown --recursive user: /home/user

run() {
    echo "▸ on the fresh machine: $1"
    as_user "time $1" 2>&1 < /dev/null | tee "$root/output"
}
for command in "${commands[@]}"; do run "$command"; done
[ ! -e "$root/home/user/.cache/kanjo-tools" ]
run "cargo xtask test --full"
if grep -E '^- (tools|libraries): ' "$root/output"; then exit 1; fi
rm --recursive --force --one-file-system "$root"
