#!/bin/bash
# finish.sh BINARIES DESTINATION: adds the users, credentials, backups and cluster to the ledgers
# that history.txt has left in the current directory, records what this build says about them, and
# packs everything.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"

has_status() { k --json cluster status | jq --exit-status ".nodes[] | select(.name == \"$1\").status == \"$2\""; }

mkdir -p backups proofs/cluster
k backup keygen keys
k key new operator --no-passphrase
k key new governor --no-passphrase
k key new alice --kind p256

for ledger in financial business; do
    k api-key create fixture --data "ledgers/$ledger/node" --scope submit,replicate --out "keys/$ledger.key"
    start "$ledger/node" --listen 127.70.0.1:8480 --confirm-clock "$(now)" --segment-bytes 131072
    export KANJO_API_KEY_FILE=keys/$ledger.key
    use http://127.70.0.1:8480
    k user name bank "$(get /v1/tokens/1 | jq --raw-output .issuer)"
    for user in operator alice; do k user create $user --key $user --with-wallet --sponsor bank; done
    k token issue VSM operator 1000
    pay
    k pay alice operator 1 --token VSM
    k tx draft alice operator 1 --token VSM --out "$ledger.draft"
    k tx sign "$ledger.draft" --key alice
    k proof wallet alice --out "proofs/$ledger/linked.proof"
    header=$(k --json block show 1 | jq --raw-output '"1:\(.hash)"')
    k proof link "proofs/$ledger/linked.proof" --trusted-header "$header"
    record_answers "$ledger"
    stop "$ledger/node"
    cp "ledgers/$ledger/node/genesis.json" "proofs/$ledger"
    record proof check "proofs/$ledger/linked.proof" --genesis "proofs/$ledger/genesis.json" --trusted-header "$header"
done

# The cluster allows any binary, and each member has a loopback address of its own.
member() { echo "127.70.0.$1:8490,127.70.0.$1:8480"; }
join() {
    k node join --contact "$KANJO_NODE" --data "ledgers/cluster/$1" --name "$1" \
        --address "127.70.0.$2:8490" --api "http://127.70.0.$2:8480" "${@:3}"
}
options=(--segment-bytes 16384 --snapshot-interval 4 --eject-after 2s)
unset KANJO_NODE KANJO_API_KEY_FILE
k cluster init ledgers/cluster --name cluster --any-binary --operator operator --operator governor --threshold 2 \
    --replay-window 10m --idempotency-window 10m \
    --executor "a=$(member 1)" --executor "b=$(member 2)" --executor "c=$(member 3)"
for node in a b c; do start "cluster/$node" "${options[@]}"; done
retry k cluster found --data ledgers/cluster/a
use http://127.70.0.1:8480
retry k user create alice --key alice --with-wallet --sponsor operator
paid=$(k --json pay operator alice 1 --token VSM | jq --raw-output '[.. | .id? | strings][0]')

# A witness joins, leaves, rejoins, crashes, is ejected and is removed.
join w 4 --witness
k cluster add ledgers/cluster/w/certificate.json
start cluster/w "${options[@]}"
retry has_status w voting
k cluster floor --signers 1 --executors 1 --reason maintenance
retry k node leave --data ledgers/cluster/w
stop cluster/w
start cluster/w "${options[@]}"
retry has_status w voting
kill -KILL "${pid[cluster/w]}" && unset "pid[cluster/w]"
retry has_status w ejected
k cluster remove w --reason retired
k cluster floor --restore --reason finished
pay

# Two members are lost, and the governors continue from the third.
join d 5
join e 6
stop cluster/{b,c,a}
k cluster disaster prepare plan.json --data ledgers/cluster/a --reason flood \
    --add ledgers/cluster/d/certificate.json --add ledgers/cluster/e/certificate.json
for key in operator governor; do
    k cluster disaster sign plan.json --genesis ledgers/cluster/a/genesis.json --key $key --accept-data-loss
done
k cluster disaster apply plan.json --data ledgers/cluster/a
rm -r ledgers/cluster/{b,c,w}
start cluster/a "${options[@]}"
retry curl --silent --fail --output /dev/null "$KANJO_NODE/health/live"
for node in d e; do start "cluster/$node" "${options[@]}" --full-history; done
pay
stop cluster/{e,d,a}

# A day later, the windows have passed: the members take snapshots, and the last one prunes.
export FAKETIME=-$((offset_s - 86400))
rm ledgers/cluster/*/clock
k api-key create fixture --data ledgers/cluster/a --scope submit,replicate,monitor --out keys/cluster.key
export KANJO_API_KEY_FILE=keys/cluster.key
for node in a d; do start "cluster/$node" "${options[@]}"; done
start cluster/e "${options[@]}" --keep 1h --prune
use "$KANJO_NODE"
for _ in 1 2 3 4 5 6; do pay; done
retry grep --quiet "deleted the start of the log" logs/cluster-e
k proof wallet alice --out proofs/cluster/wallet.proof
k proof tx "$paid" --out proofs/cluster/transaction.proof
printf '%s\n' "/v1/transactions/$paid" /v1/cluster/memberships/{1,4,7} >queries/cluster
record_answers cluster
stop cluster/{e,d,a}
cp ledgers/cluster/a/genesis.json proofs/cluster

forget_clocks
rm -r ledgers/cluster/auth
unset KANJO_NODE KANJO_API_KEY_FILE
k backup --data ledgers/financial/node --to backups/financial --key keys/backup.key
k backup --data ledgers/cluster/a --to backups/cluster --key keys/backup.key
for backup in backups/*; do record verify --backup "$backup" --key keys/restore.key; done
record_audits

# A node serves neither the kind `range` nor filters, but checkers accept them.
derive() { jq "$2" "proofs/financial/$1.proof" >"proofs/financial/$3.proof"; }
derive rows '.proof |= {kind: "range", at} + (.ranges[0] | del(.filter))' range
derive rows '.proof.ranges[0].filter = {between: [[{integer: "1"}], [{integer: "2"}]]}
    | .proof.ranges[1].filter = {key: [{integer: "1"}]}' filtered-rows
for proof in proofs/*/*.proof; do record proof check "$proof" --genesis "${proof%/*}/genesis.json"; done
for key in alice operator; do record key show $key; done
record tx review financial.draft
record api-key audit --data ledgers/financial/node
record cluster disaster show plan.json --genesis proofs/cluster/genesis.json

pack data.tar.xz backups plan.json financial.draft
mkdir -p "$destination"
cp -r data.tar.xz proofs "$destination"
