#!/bin/bash
# services.sh BINARIES ARCHIVE: writes the ledger of an issuer of dollars with the directory of every
# service, and a ledger that is served over TLS. It needs anvil and python3 too.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"

# serve NAME WORD…: runs a command of kanjo in the background.
serve() { spawn "$1" kanjo --home home --passphrase-file passphrase "${@:2}"; }

small_log=(--segment-bytes 131072)

# holds FILTER WORD…: succeeds if a jq filter is true of a command's output.
holds() { k --json "${@:2}" | jq --exit-status "$1"; }

# id_of KIND NAME: prints the id of a user or wallet.
id_of() { k --json "$1" show "$2" | jq --raw-output '[.. | .id? | strings][0]'; }

# ----- A ledger whose API and SQL server have certificates -----

k key new operator --no-passphrase
k init ledgers/tls/node --name tls
k tls init --data ledgers/tls/node --host ledger.example
k tls client keys/auditor
k api-key create fixture --data ledgers/tls/node --scope submit,replicate --out keys/tls.key
k api-key create auditor --data ledgers/tls/node --scope read-all --certificate keys/auditor.crt
k access add auditor --data ledgers/tls/node --password-file passphrase --read-all
k access certificate 127.0.0.1 --out sql-tls
serve tls/node node --data $here/ledgers/tls/node --listen 127.70.2.1:8480 "${small_log[@]}"
await --insecure https://127.70.2.1:8480/health/ready
stop tls/node

# ----- The issuer, whose two officers must agree -----

data=ledgers/dollars/node
k init $data --name dollars --open-registration --open-tokens
k api-key create fixture --data $data --scope submit,replicate --out keys/dollars.key
export KANJO_API_KEY_FILE=keys/dollars.key
start dollars/node --listen 127.70.2.1:8480 "${small_log[@]}"
use http://127.70.2.1:8480
for name in bank ann ben acme shop relayer; do
    k key new $name --no-passphrase
    k user create $name --key $name --with-wallet
done
k wallets-manager init --data manager --ledger $data
officers=(--as ann --as ben)
k token create USD --name Dollar --decimals 2 --issuer bank --freezable --fee-flat 0.10 --fee-to bank \
    --grant issuer=ann,ben:2 --grant freezer=ann,ben:2
for holder in manager acme; do k token issue USD $holder 100000 "${officers[@]}"; done

# ----- SQL roles. The treasury has used 500 of its 800 dollars a day. -----

role() {
    (umask 077 && echo "the password of $1" >"keys/$1.password")
    k access add "$1" --data $data --password-file "keys/$1.password" "${@:2}"
}
sql() {
    PGPASSWORD=$(cat "keys/$1.password") \
        k --json sql --url postgresql://127.70.2.1:5433/kanjo --user "$1" --command "$2"
}
record_sql() {
    sql "$@" | jq --compact-output --arg role "$1" --arg sql "$2" '{role: $role, sql: $sql, output: .}' \
        >>recorded/sql.jsonl
}

role auditor --read-all
role clerk --user "$(id_of user shop)"
role treasury --key acme --kinds pay,write,define,grant --payment-max USD=500 --daily-max USD=800
role former --read-all
# The command resolves the key's path, so it cannot be given this one.
sed --in-place "s|$(pwd -P)|$here|" $data/access/roles.json
cp $data/access/roles.json recorded/roles-with-former.json
k access remove former --data $data
stop dollars/node
serve dollars/node node --data $data --listen 127.70.2.1:8480 --sql 127.70.2.1:5433 "${small_log[@]}"
use "$KANJO_NODE"
retry sql auditor "SELECT 1"
sql treasury "CREATE TABLE invoices (id int PRIMARY KEY, payer text, payee text, amount numeric(20, 2))"
sql treasury "INSERT INTO invoices VALUES (1, '$(id_of wallet acme)', '$(id_of wallet shop)', 500)"
sql treasury "GRANT SELECT ON invoices TO \"$(id_of user shop)\""
sql treasury "SELECT kanjo.pay(payer, payee, 'USD', amount, 'invoice 1') FROM invoices"
record_sql clerk "SELECT * FROM invoices"
record_sql auditor "SELECT wallet, symbol, amount FROM balances WHERE symbol = 'USD' AND amount = 500"
record_sql auditor "SELECT height, token, amount_minor FROM transfers WHERE reference = 'invoice 1'"

# ----- The bank link. One issue still awaits its approval. -----

k token create DUSD --name "Deposit dollar" --decimals 2 --issuer bank --freezable
k bank core init --data core --currency USD --account 1001=50000
k bank init --data link --genesis $data/genesis.json --token DUSD --currency USD \
    --core http://127.70.2.2:8510 --core-key core/bank.key --operator ops
k bank add-company acme --data link --account 1001=acme --key acme --payee 2002=shop \
    --maker maker --checker checker --approve-above 10000
for name in maker checker ops; do k api-key create $name --data link --scope submit --out keys/$name.key; done
serve core bank core serve --data core --listen 127.70.2.2:8510
serve link bank serve --data link --listen 127.70.2.2:8500
await http://127.70.2.2:8500/health/ready
export KANJO_BANK=http://127.70.2.2:8500 KANJO_CORE=http://127.70.2.2:8510
cat >payment.xml <<END
<Document xmlns="urn:iso:std:iso:20022:tech:xsd:pain.001.001.03"><CstmrCdtTrfInitn>
  <GrpHdr><MsgId>M-1</MsgId><CreDtTm>$(date --utc +%FT%T)</CreDtTm><NbOfTxs>1</NbOfTxs><InitgPty/></GrpHdr>
  <PmtInf>
    <PmtInfId>B-1</PmtInfId><PmtMtd>TRF</PmtMtd><ReqdExctnDt>$(date --utc +%F)</ReqdExctnDt>
    <Dbtr/><DbtrAcct><Id><Othr><Id>1001</Id></Othr></Id></DbtrAcct><DbtrAgt><FinInstnId/></DbtrAgt>
    <CdtTrfTxInf>
      <PmtId><EndToEndId>INV-7</EndToEndId></PmtId><Amt><InstdAmt Ccy="USD">200.50</InstdAmt></Amt>
      <CdtrAcct><Id><Othr><Id>2002</Id></Othr></Id></CdtrAcct>
    </CdtTrfTxInf>
  </PmtInf>
</CstmrCdtTrfInitn></Document>
END
maker=(--api-key-file keys/maker.key)
k bank issue 8000 --idempotency-key issue-1 "${maker[@]}"
k bank redeem 500 "${maker[@]}"
k bank import payment.xml --idempotency-key file-1 "${maker[@]}"
k bank issue 20000 "${maker[@]}"
k bank reconcile --api-key-file keys/ops.key
record_in bank . bank list "${maker[@]}"
# Each start of the link raises the sequence.
record_in bank 'del(.sequence)' bank core account 1001 --api-key-file core/admin.key
stop link core

# ----- Two netting terminals, with a settled, an unsettled and a held obligation -----

k token create RUSD --name "Reserve dollar" --decimals 2 --issuer bank --charter none
k terminal new --data east --name East --bic EASTUS33 --address 127.70.2.3:9101
k terminal new --data west --name West --bic WESTUS66 --address 127.70.2.3:9102
k terminal arrange --name dollars --token RUSD east/card.json west/card.json >east/arrangement.json
cp east/arrangement.json west
for bank in east west; do serve $bank terminal run --data $bank; done
retry k netting create east/arrangement.json
retry holds .ledger.netting terminal status --data east
k token issue RUSD "$(k --json terminal status --data east | jq --raw-output .ledger.wallet)" 10000
retry k terminal pay-in --data east 5000
k terminal owe --data east West 1500 --reference INV-1
k terminal owe --data west East 400 --reference INV-2
has_all() { [[ $(k terminal list --data "$1" | grep --count "$2") == "$3" ]]; }
for bank in east west; do retry has_all $bank " signed" 2; done
retry k terminal net --data east
for bank in east west; do retry has_all $bank "settled in round 1" 2; done
k terminal owe --data east West 250 --reference INV-3
for bank in east west; do retry has_all $bank " signed" 1; done
# These exist only in the directory: no other bank and no block could restore them.
printf 'to,amount,reference,date\nWest,2000,INV-4,2199-06-30\n' >later.csv
k terminal import --data east later.csv
k terminal limit --data east 4000
k terminal priority --data east West 5
for bank in east west; do
    record_in terminals . terminal list --data $bank
    record_in terminals 'del(.ledger.last_round)' terminal status --data $bank
done
stop east west

# ----- A bridge, over which 500 dollars have left and 200 have returned -----

spawn anvil anvil --host 127.70.2.4 --port 8545 --slots-in-an-epoch 1 --block-time 1 --mixed-mining \
    --dump-state anvil.json --preserve-historical-states
export KANJO_FOREIGN_RPC=http://127.70.2.4:8545
rpc() { curl --silent --fail --json "{\"jsonrpc\": \"2.0\", \"id\": 1, \"method\": \"$1\", \"params\": $2}" $KANJO_FOREIGN_RPC; }
for name in owner signer gas holder; do
    k key new $name --kind secp256k1 --no-passphrase
    retry rpc anvil_setBalance "[\"$(k contract address --key $name)\", \"0x8ac7230489e80000\"]"
done
signers=(--signers "$(k contract address --key signer)" --threshold 1)
contract=$(k --json bridge deploy "${signers[@]}" --foreign-key owner | jq --raw-output .contract)
k bridge register anvil "$contract" "${signers[@]}"
k bridge allow anvil USD --daily 100000 "${officers[@]}"
k bridge list-token anvil USD --foreign-key owner
serve signer bridge sign anvil --key signer --genesis $data/genesis.json --data signer --listen 127.70.2.4:8530
await http://127.70.2.4:8530/health/live
serve relayer bridge relay anvil --as relayer --foreign-key gas --signer http://127.70.2.4:8530=signer/relayer.key
k bridge send anvil acme "$(k contract address --key holder)" 500 --token USD
retry k bridge deposit anvil acme 200 --token USD --foreign-key holder
retry holds '.bridge.counters == {sent: 1, finished: 1, received: 1}' bridge show anvil
retry holds '.tokens[0].circulating_minor == "30000"' bridge check anvil
record_in bridge '{transfers, tokens, bridge: (.bridge | del(.head, .links))}' bridge show anvil
record_in bridge 'del(.foreign_block)' bridge check anvil
stop relayer signer anvil

# ----- The Wallets Manager and the events relay. The cashier has used 500 of 800 dollars. -----

for name in shop former; do k api-key create $name --data manager --scope submit,read-all --out keys/$name.key; done
k api-key create cashier --data manager --scope submit,fund --out keys/cashier.key
k api-key revoke former --data manager
k wallets-manager limit cashier --data manager --payment-max USD=500 --daily-max USD=800
k wallets-manager webhook shop --data manager --url http://127.70.2.5:8500/manager --type 'payment.*' --park-after 1
mkdir relay
k events secret --secret-file relay/secret
k events secret --secret-file relay/secret --rotate
first=$(k --json status | jq .height)
spawn receiver python3 "$(dirname "$0")/receiver.py" 127.70.2.5 8500
serve relay events --webhook http://127.70.2.5:8500/relay --secret-file relay/secret \
    --cursor-file relay/cursor.json --after "$first" --type 'payment.*' --park-after 1
serve manager wallets-manager serve --data manager --listen 127.70.2.5:8490
manager=http://127.70.2.5:8490
await $manager/health/ready

# post CLIENT PATH IDEMPOTENCY_KEY BODY
post() { call "$manager/v1/$2" "keys/$1.key" --header "Idempotency-Key: $3" --json "$4"; }
order() {
    post shop payments "$1" "{\"from\": \"C-1\", \"to\": \"cafe\", \"token\": \"USD\", \"amount\": \"$2\", \"external_id\": \"$1\"}"
}
post shop customers C-1 '{"external_id": "C-1", "category": "retail", "metadata": {"tier": "gold"}}'
post shop customers cafe '{"external_id": "cafe", "payee_name": "Corner Cafe"}'
post cashier top-ups deposit-1 '{"customer": "C-1", "token": "USD", "amount": "500"}'
order order-1 12.50 >recorded/order-1.json
order order-refused 7.25
k key new manager-2
k wallets-manager rotate-key --data manager --new-key manager-2
rm home/keys/manager-2.json
order order-2 30
for cursor in relay manager/webhooks/shop; do
    retry holds '.parked == 1 and .blocks_behind == 0' events status --cursor-file $cursor/cursor.json
done
# The receiver fails, so both cursors stay before this payment.
kill "${pid[receiver]}" && unset "pid[receiver]"
order order-pending 4

# record_events NAME URL KEY_FILE SECRET_FILE: records the events that a webhook has not accepted.
record_events() {
    call "$2/v1/events?after=$first" "$3" | jq --compact-output --slurpfile accepted "logs/$1.accepted" \
        --arg secrets "$(cat "$4")" '[.events[] | select((.type | startswith("payment.")) and (.id | IN($accepted[]) | not))]
        | if map(.external_id) != ["order-refused", "order-pending"] then error else . end
        | {parked: .[0], pending: .[1], secrets: ($secrets | split("\n"))}' >"recorded/$1.events.json"
}
record_events relay "$KANJO_NODE" keys/dollars.key relay/secret
record_events manager $manager keys/shop.key manager/webhooks/shop/secret
printf '%s\n' /v1/customers /v1/customers/{C-1,cafe}/balances /v1/customers/cafe/payee-name /v1/payments \
    "/v1/payments?external_id=order-1" "/v1/payments/$(jq --raw-output .id recorded/order-1.json)" >queries/manager
record_answers manager $manager keys/shop.key
record_in manager . wallets-manager key-status --data manager
stop manager relay dollars/node
# The release says that the old key can be destroyed.
rm manager/signing-key.json

unset KANJO_NODE KANJO_API_KEY_FILE
forget_clocks
record_audits
record wallets-manager audit --data manager
record wallets-manager audit --data manager --rotation
record wallets-manager limit --data manager
record wallets-manager webhook --data manager
record bank audit --data link
record bank check --data link
record access check --data $data
record access list --data $data
for server in manager link signer; do record api-key audit --data $server; done
date +%s >recorded/time
pack "$destination" anvil.json core east link manager payment.xml relay signer sql-tls west
