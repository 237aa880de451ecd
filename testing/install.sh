#!/usr/bin/env bash
# Runs the `cargo install` line of docs/operating/install.md on a clone of HEAD, outside the
# checkout, and then uses the installed programs.
#
#   testing/install.sh [OPTION...]      passes options such as --debug on to cargo; use absolute paths
#   testing/install.sh --installed DIR  only checks the programs in DIR
set -euo pipefail

checkout=$(cd "$(dirname "$0")/.." && pwd)
work=$(mktemp -d -t kanjo-install.XXXXXX)
clone=$work/${work##*/}
server=

# Removes the clone, and the copies that cargo has made of it.
remove_sources() {
    rm -rf "$clone" "${CARGO_HOME:-$HOME/.cargo}"/git/{db,checkouts}/"${clone##*/}"-*
}

clean_up() {
    local status=$?
    [ -z "$server" ] || stop 2> /dev/null || true
    [ $status = 0 ] || tail -n 40 "$work"/*.out >&2 || true
    remove_sources
    rm -rf "$work"
}
trap clean_up EXIT

fail() {
    echo "error: $*" >&2
    exit 1
}

# Runs a command, and fails unless it succeeds and prints the text $1.
expect() {
    local text=$1 output
    shift
    output=$("$@" 2>&1) || fail "$* failed: $output"
    echo "$output" >> commands.out
    [[ $output == *"$text"* ]] || fail "$* did not print '$text'"
    echo "ok: ${*:1:3}"
}

# Starts `kanjo` with the other arguments and the output in $1.out, and waits until it is ready.
start() {
    local log=$1.out
    shift
    kanjo "$@" > "$log" 2>&1 &
    server=$!
    for _ in $(seq 600); do
        if grep -qs 'Ctrl-C stops' "$log"; then return; fi
        kill -0 $server 2> /dev/null || fail "kanjo $* has ended"
        sleep 0.5
    done
    fail "kanjo $* is not ready"
}

stop() {
    local process=$server
    server=
    kill "$process" && wait "$process"
}

# Prints the address in the line with the label $2 of the screen $1.out.
address() {
    grep -m 1 -oP "^  $2 +\K\w+://[\d.:]+(/kanjo)?" "$1.out" || fail "kanjo $1 serves no $2"
}

install_programs() {
    local line
    line=$(grep '^cargo install ' "$checkout/docs/operating/install.md")
    git clone --quiet "$checkout" "$clone"
    URL=file://$clone bash -uxc "$line \"\$@\"" - --root "$work/root" "$@"
    remove_sources
}

check_ledger() {
    local api wallets sql key
    start dev dev --listen 127.0.0.1:0
    api=$(address dev API)
    wallets=$(address dev wallets)/v1
    sql=$(address dev SQL)
    key="Authorization: Bearer $(cat kanjo-dev/wallets/api.key)"
    expect alice curl -sS --fail "$wallets/customers" -H "$key" -d '{"external_id": "alice"}'
    expect '"amount":"1200"' curl -sS --fail "$wallets/payments" -H "$key" -H 'Idempotency-Key: 1' \
        -d '{"from": "treasury", "to": "alice", "token": "JPY", "amount": "1200"}'
    expect 1200 kanjo sql --url "$sql" -c "SELECT amount FROM balances WHERE amount = 1200"
    expect '--web DIR' curl -sS --fail "$api/"
    stop
}

check_cluster() {
    local gateway
    start cluster cluster dev --nodes 3 --gateway 127.0.0.1:0
    gateway=$(address cluster gateway)
    local -x KANJO_HOME=kanjo-cluster/home KANJO_NODE=$gateway
    # A block is final only with the votes that the sentinels sign.
    expect Issued kanjo token issue JPY operator 500
    stop
    cat kanjo-cluster/*/{node,sentinel}.log > members.out
}

unset RUSTC_WRAPPER RUSTC_WORKSPACE_WRAPPER CARGO_TARGET_DIR "${!KANJO_@}"
PATH=$(tr : '\n' <<< "$PATH" | grep -vE '/target(/|$)' | paste -sd :)
if [ "${1-}" = --installed ]; then bin=$(realpath "$2"); else bin=$work/root/bin; fi
cd "$work"
[ "${1-}" = --installed ] || install_programs "$@"
PATH=$bin:$PATH

for program in kanjo kanjo-lab kanjo-sentinel kanjo-services kanjo-sql; do
    expect kanjo "$bin/$program" --version
done
check_ledger
check_cluster
expect '✓' kanjo netting demo
expect 'All checks passed' kanjo demo --payments 1000
if grep -E 'cargo (build|run|xtask)' ./*.out; then fail "this advice needs a checkout"; fi
echo "The installed programs work."
