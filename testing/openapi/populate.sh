#!/bin/bash
# Gives a development ledger data of every kind, and writes an API key with all scopes to all.key.
# Run it in the directory of `kanjo dev`, with KANJO_NODE and WALLETS set to the two addresses.
set -euo pipefail
export KANJO_HOME=kanjo-dev/home

manager() {
    curl --silent --show-error --fail-with-body "$WALLETS/v1/$1" --json "$2" \
        --header "Authorization: Bearer $(cat kanjo-dev/wallets/api.key)"
}

for name in alice bob; do
    kanjo key new $name --no-passphrase
    kanjo user create $name --key $name --with-wallet
done
kanjo token create GBP --name Pound --decimals 2 --issuer operator --fee-bp 50 --fee-to bob \
    --freezable --reversible 7d --clawback claim --credit --floors --class payment=1000 --class none
kanjo token issue GBP alice 500
kanjo books open --token GBP --time-zone Europe/London
kanjo books define assets:loans --token GBP --side debit
kanjo books classify operator --category assets:loans --token GBP --since 2024-01-01
kanjo token issue GBP alice 100 --value-date 2024-01-01
kanjo interest pay alice --token GBP --from operator --rate 2.5% --month 2024-01
kanjo books close --token GBP --through 2024-01-31
for symbol in BGBP RGBP; do
    kanjo token create $symbol --name Pound --decimals 2 --issuer operator --charter none
done
kanjo token issue RGBP operator 100
kanjo interbank agree GBP BGBP --limit 50 --mode immediate --settlement-token RGBP --wallet operator
kanjo interbank agree BGBP GBP --limit 50 --mode immediate --settlement-token RGBP --wallet bob
kanjo wallet bank bob BGBP
kanjo pay alice bob 2 --token GBP
kanjo wallet bank bob GBP BGBP
kanjo token role set GBP freezer=operator,bob:1
kanjo terms set alice --token GBP --class 1 --credit 50
kanjo hold create alice bob 20 --token GBP --reference "room 12" --idempotency-key booking/12
kanjo request create bob 5 --token GBP --reference "invoice 7"
kanjo bundle propose --leg "alice pays 1 GBP to bob" --leg "bob pays 2 GBP to alice" --as alice
kanjo schedule new alice bob 3 --token GBP --first 1h --every 1month
kanjo schedule limit alice 1000 --token GBP --to bob
kanjo attribute set bob legal_name "Bob Example"
payment=$(kanjo --json pay alice bob 100 --token GBP | jq -r .sent.id)
kanjo pay bob alice 60 --token GBP
kanjo reverse "$payment" --token GBP --reason FRAUD
kanjo freeze bob --token GBP --reason FRAUD --as operator
kanjo pay alice bob 1 --token GBP && exit 1
kanjo user suspend bob --reason FLOODING

for name in carol shop gone; do
    manager customers '{"external_id": "'$name'", "category": "retail", "metadata": {"tier": "gold"}}'
done
manager top-ups '{"customer": "carol", "token": "JPY", "amount": "100000"}'
payment=$(manager payments '{"from": "carol", "to": "shop", "token": "JPY", "amount": "300", "external_id": "order-1"}' | jq .id)
manager refunds '{"payment": '"$payment"', "amount": "100"}'
manager holds '{"from": "carol", "to": "shop", "token": "JPY", "amount": "500"}'
manager customers/gone/close '{}'

kanjo api-key create all --data kanjo-dev --scope submit,replicate,monitor,administer --out all.key
