#!/usr/bin/env bash
# A prepaid app: customer, top-up, payment, hold and capture, refund, statement, webhook.
set -euo pipefail

manager=${KANJO_WALLETS:-http://127.0.0.1:8490}
data=${1:-kanjo-dev}
key=$(cat "$data/wallets/api.key")
run=$$-$RANDOM # External ids and idempotency keys must be new in each run.
alice=C-$run shop=M-$run

get() { curl -sS --fail-with-body -H "Authorization: Bearer $key" "$manager/v1/$1" "${@:2}"; }
# With an idempotency key, curl can safely repeat a request that got no answer.
post() { get "$1" --retry 3 -H "Idempotency-Key: $2-$run" -H 'Content-Type: application/json' -d "$3"; }
yen() { echo '{"from": "'$alice'", "to": "'$shop'", "token": "JPY", "amount": "'"$1"'"}'; }

post customers alice '{"external_id": "'$alice'", "category": "customer"}' >/dev/null
post customers shop '{"external_id": "'$shop'", "category": "merchant"}' >/dev/null
first=$(post top-ups top-up '{"customer": "'$alice'", "token": "JPY", "amount": "5000"}' | jq .height)

for _ in 1 2; do order=$(post payments order-1 "$(yen 1200)" | jq -r .id); done # Pays once.
post payments order-2 "$(yen 9999)" 2>/dev/null | jq -r '"declined: \(.code)"' || true

hold=$(post holds fuel "$(yen 2000)" | jq -r .id)
post "holds/$hold/capture" fuel-capture '{"amount": "1500"}' >/dev/null
post refunds return '{"payment": "'"$order"'", "amount": "200"}' >/dev/null

get "customers/$alice/balances" | jq -r '.balances[] | "balance: \(.available) \(.token)"'
get "customers/$alice/statement?token=JPY" |
    jq -r '.entries[] | "\(.kind) \(.direction) \(.amount) \(.booked)"'

# The manager delivers the events of this run's payments to a webhook.
state=$(mktemp -d)
webhook() { kanjo wallets-manager webhook "run-$run" --data "$data/wallets" --json "$@"; }
trap 'webhook --remove >/dev/null; kill $! 2>/dev/null || true; rm -r "$state"' EXIT
mkfifo "$state/secret"
exec 3< <(python3 "$(dirname "$0")/webhook.py" "$state/secret" 3)
read -r url <&3
webhook --url "$url" --after "$first" --type payment.succeeded,payment.refunded |
    jq -r .secret >"$state/secret"
cat <&3
