#!/bin/bash
# earlier-answers.sh KANJO ARCHIVE: records what the program KANJO of commit 40747dcc answers about
# the ledgers in earlier-build.tar.xz: all that an export reads, and each wallet, statement and trial
# balance. It runs in an empty directory.
set -euo pipefail
kanjo=$1 archive=$2
tar --extract --file "$(dirname "$0")/../../../../fixtures/earlier-build.tar.xz"
export KANJO_HOME=home
mkdir answers

# get PATH: records an answer, and prints it.
get() {
    local answer
    answer=$(curl --silent --fail --retry 30 --retry-all-errors --retry-delay 1 \
        --header "Authorization: Bearer $(cat "$data/auth/admin.key")" "$url$1")
    printf '{"path":"%s","answer":%s}\n' "$1" "$answer" >>"answers/$ledger.jsonl"
    echo "$answer"
}

record() {
    local height id token wallet date view tokens wallets
    get /v1/genesis >/dev/null
    for height in $(seq "$(get /v1/status | jq .height)"); do
        for id in $(get "/v1/blocks/$height" | jq --raw-output '.transactions[]'); do
            view=$(get "/v1/transactions/$id")
            if [ "$(jq '.entries | length' <<<"$view")" != 0 ]; then
                get "/v1/transactions/$id/reversal-evidence" >/dev/null
            fi
        done
    done
    tokens=$(get /v1/tokens | jq '.[].id')
    wallets=$(get '/v1/wallets?limit=256' | jq --raw-output '.wallets[].id')
    for wallet in $wallets; do
        for token in $(get "/v1/wallets/$wallet" | jq '.balances[].token'); do
            for date in '' '&from=2024-12-10&to=2025-01-01' '&from=2025-01-02'; do
                get "/v1/wallets/$wallet/statement?token=$token&limit=1000$date" >/dev/null
            done
        done
    done
    for token in $tokens; do
        for date in 2024-12-31 2025-01-01 2025-01-03; do
            get "/v1/trial-balance?token=$token&date=$date" >/dev/null
        done
        get "/v1/trial-balance?token=$token" >/dev/null
    done
}

url=http://127.70.3.1:8480
for ledger in financial business; do
    data=ledgers/$ledger/node
    "$kanjo" restore confirm --data "$data" --accept-data-loss
    # The node does not trust its clock after so long, and so makes no further block.
    "$kanjo" node --data "$data" --listen "${url#http://}" &
    sleep 5
    record
    kill $!
    wait $!
done
tar --create --xz --file "$archive" answers
