#!/usr/bin/env bash
# From photos to a payment, against `kanjo dev`. See README.md.
set -euo pipefail
models=$1 photos=$2
embed() { "${PYTHON:-python3}" "$(dirname "$0")/embed.py" "$models" "$@"; }
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

# Enroll. The sketch and the passphrase are all that Alice keeps.
kanjo key from-biometric alice --sketch alice.sketch --home "$work" \
    --features <(embed "$photos"/owner/*) --enroll <(embed "$photos"/others/*)

# Later, a new photo gives her the same key, with which she opens her account and pays.
kanjo key from-biometric alice --sketch alice.sketch --features <(embed "$photos"/today/*)
kanjo user create alice --key alice --with-wallet
kanjo pay operator alice 20 --token VSM
kanjo pay alice operator 12.50 --token VSM
