#!/bin/bash
# storage.sh BINARIES ARCHIVE: writes a standalone ledger with archived segments, and a cluster with
# a sharded history.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"

# fill LEDGER: pays until the log has several segments, and notes a query for each payment.
fill() {
    retry k user create alice --key alice --with-wallet --sponsor operator
    for order in $(seq 40); do
        k --json pay operator alice "$order" --token VSM --external-id "order-$order" \
            | jq --raw-output '"/v1/transactions/\([.. | .id? | strings][0])"'
    done >"queries/$1"
}

# authorize LEDGER NODE: creates the API key of the tests, and exports the genesis.
authorize() {
    export KANJO_API_KEY_FILE=keys/$1.key
    k api-key create fixture --data "ledgers/$1/$2" --scope submit,replicate,monitor --out "keys/$1.key"
    mkdir -p "proofs/$1"
    cp "ledgers/$1/$2/genesis.json" "proofs/$1"
}

k key new operator --no-passphrase
k key new alice --no-passphrase
options=(--segment-bytes 16384 --snapshot-interval 4)

k init ledgers/archived/node --name archived
authorize archived node
start archived/node --listen 127.70.1.1:8480 "${options[@]}"
use http://127.70.1.1:8480
fill archived
stop archived/node
k --json archive --data ledgers/archived/node --older-than 1s --to $here/archive \
    | jq --exit-status '.segments > 1'
start archived/node --listen 127.70.1.1:8480 "${options[@]}"
use "$KANJO_NODE"
record_answers archived
stop archived/node

# The cluster allows any binary, and each member has a loopback address of its own.
member() { echo "127.70.1.$1:8490,127.70.1.$1:8480"; }
k cluster init ledgers/sharded --name sharded --any-binary --copies 2 \
    --replay-window 10m --idempotency-window 10m \
    --executor "a=$(member 1)" --executor "b=$(member 2)" --executor "c=$(member 3)"
authorize sharded a
for node in a b c; do start "sharded/$node" "${options[@]}"; done
retry k cluster found --data ledgers/sharded/a
use http://127.70.1.1:8480
fill sharded
stop sharded/{c,b,a}

# A day later, the windows have passed: the members take snapshots, and keep only their shares.
export FAKETIME=-$((offset_s - 86400))
rm ledgers/sharded/*/clock
for node in a b c; do start "sharded/$node" "${options[@]}"; done
use "$KANJO_NODE"
for _ in 1 2 3 4 5 6; do pay; done
for node in a b c; do retry grep --quiet "deleted the start of the log" "logs/sharded-$node"; done
record_answers sharded
stop sharded/{c,b,a}

forget_clocks
rm -r ledgers/sharded/auth
record_audits
pack "$destination" archive proofs
