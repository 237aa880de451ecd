#!/usr/bin/env bash
# Builds a reproducible OCI archive from scratch: the given files in /usr/bin, their shared
# libraries, and the public certificate authorities. The first file is the entry point.
# Needs umoci and a Debian-based system. SOURCE_DATE_EPOCH is the time of all files, and VOLUMES
# lists the empty directories that belong to the image's user.
set -euo pipefail
export LC_ALL=C
[ $# -ge 3 ] || { echo "usage: $0 NAME:TAG ARCHIVE FILE..." >&2; exit 2; }
reference=localhost/$1 archive=$2 entry=$(basename "$3") user=65532 time=@${SOURCE_DATE_EPOCH:-0}
shift 2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Writes the contents of a directory, with one owner, to a tar file.
pack() {
    find "$1" -mindepth 1 -maxdepth 1 -printf '%P\n' | sort |
        TAR_OPTIONS='' tar --create --format=gnu --sort=name --mtime="$time" --file "$3" \
            --mode=u=rwX,go=rX,a-s --numeric-owner --owner="$2" --group="$2" -C "$1" -T -
}

mkdir -p "$work"/system/{etc/ssl/certs,usr/bin}
cp --recursive --dereference "$@" "$work/system/usr/bin"
# ldd fails for directories and static binaries.
{ ldd "$@" 2> /dev/null || true; } | sed -n 's|^\t[^/]*\(/[^ ]*\) (0x.*|\1|p' | sort -u |
    xargs cp --parents --dereference -t "$work/system" /usr/share/doc/{libc6,libgcc-s1}/copyright
# Not the system's bundle, to which this machine may have added authorities.
cat /usr/share/ca-certificates/mozilla/*.crt > "$work/system/etc/ssl/certs/ca-certificates.crt"
pack "$work/system" 0 "$work/system.tar"
for dir in ${VOLUMES:-/data}; do mkdir -p "$work/volumes$dir"; done
pack "$work/volumes" $user "$work/volumes.tar"

image=(--image "$work/layout:$reference") created=$(date -u -d "$time" +%FT%TZ)
umoci init --layout "$work/layout"
umoci new "${image[@]}"
for layer in system volumes; do
    umoci raw add-layer "${image[@]}" --history.created "$created" "$work/$layer.tar"
done
umoci config "${image[@]}" --no-history --created "$created" \
    --config.user $user:$user --config.entrypoint "/usr/bin/$entry" --config.workingdir /data \
    --config.env PATH=/usr/bin --config.env KANJO_HOME=/data/home --config.env KANJO_NODE_CONFINE=true
umoci gc --layout "$work/layout"
pack "$work/layout" 0 "$archive"
