#!/usr/bin/env bash
# Turns DIR/kanjo into a signed release in DIR, for the tests of `kanjo upgrade`. The key pair is
# kanjo.key and kanjo.pub in the working directory, and is generated if necessary.
set -euo pipefail
dir=$1 archive=kanjo-$2-linux-$(uname -m).tar.gz
[ -e kanjo.key ] || minisign -G -W -s kanjo.key -p kanjo.pub > /dev/null
tar -I 'gzip -1' -cf "$dir/$archive" -C "$dir" kanjo
(cd "$dir" && sha256sum "$archive" > SHA256SUMS)
minisign -S -s kanjo.key -m "$dir/SHA256SUMS"
