#!/usr/bin/env bash
# Builds the two images from the directory bin of a release. `cargo xtask dist` runs this.
set -euo pipefail
[ $# = 3 ] || { echo "usage: $0 BIN_DIR TAG OUT_DIR" >&2; exit 2; }
bin=$1 tag=$2 suffix=$2-linux-$(uname -m).oci.tar image=$(dirname "$0")/image.sh
# The binaries look for this file: see crates/runtime/src/seal.rs.
seal=$(mktemp -d)/kanjo.sealed
trap 'rm -r "${seal%/*}"' EXIT

echo node > "$seal"
"$image" "kanjo-node:$tag" "$3/kanjo-node-$suffix" "$bin"/{kanjo,kanjo-sentinel} "$seal"
echo services > "$seal"
# A new volume takes its owner from the image, so the Compose file's mount points must exist.
VOLUMES=$(echo /data /site/{a,b,c,gateway,mirror,monitor,sql}) \
    "$image" "kanjo-services:$tag" "$3/kanjo-services-$suffix" \
    "$bin"/{kanjo,kanjo-services,kanjo-sql,web} "$seal"
