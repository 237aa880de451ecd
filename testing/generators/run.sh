#!/bin/bash
# Generates clients from the documents of running servers, with default options, and pays with them.
# Run it in the directory of `kanjo dev`, with KANJO_NODE and WALLETS set to the two addresses.
set -euo pipefail
here=$(dirname "$0")
export KANJO_HOME=$PWD/kanjo-dev/home
WALLETS_KEY=$(cat kanjo-dev/wallets/api.key)
export WALLETS_KEY

mkdir clients && cd clients
cp "$here"/{go.mod,go.sum,package.json,pay.go,pay.ts} .
ln -s "$here/node_modules" .
for server in "node=$KANJO_NODE" "wallets=$WALLETS"; do
    name=${server%%=*}
    mkdir "$name"
    curl --silent --fail "${server#*=}/v1/openapi.json" > "$name.json"
    go tool oapi-codegen -package "$name" -generate types,client -o "$name/client.go" "$name.json"
    node_modules/.bin/openapi-typescript "$name.json" --output "$name.ts" >&2
done
[ "$(wc -l < wallets/client.go)" -lt 25000 ]
node_modules/.bin/tsc --strict --skipLibCheck --target es2022 --module nodenext pay.ts >&2

signed_payment() {
    kanjo pay operator manager "$1" --token VSM --draft "$1.json" >&2
    kanjo tx sign "$1.json" --key operator >&2
    jq '{body, signatures}' "$1.json"
}
go run pay.go "$(signed_payment 1)"
node pay.js "$(signed_payment 2)"
