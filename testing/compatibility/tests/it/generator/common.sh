#!/bin/bash
# The start of each generator script. A script takes the directory of a release's binaries and a
# destination, and works in the current directory. The clock is set back, because a node does not
# continue a ledger from the future.
# shellcheck disable=SC2034 # The scripts use these variables.
set -euo pipefail
PATH=$1:$PATH
destination=$2
declare -A pid
trap 'kill -KILL "${pid[@]}" 2>/dev/null || true' EXIT
unset "${!KANJO_@}"

LD_PRELOAD=$(faketime -m -f +0 printenv LD_PRELOAD)
offset_s=$(($(date +%s) - $(date --date 2025-01-04T12:00Z +%s)))
export LD_PRELOAD FAKETIME=-$offset_s FAKETIME_DONT_FAKE_MONOTONIC=1

mkdir -p keys logs queries recorded
(umask 077 && echo "a public passphrase" >passphrase)

# Some files store an absolute path. This one is right wherever a fixture is unpacked.
here=/proc/self/cwd

k() { kanjo --home home --passphrase-file passphrase "$@"; }
now() { date --utc +%FT%TZ; }

# call URL KEY_FILE [CURL_OPTION…]
call() { curl --silent --show-error --fail-with-body --oauth2-bearer "$(cat "$2")" "$1" "${@:3}"; }
get() { call "$KANJO_NODE$1" "$KANJO_API_KEY_FILE"; }

retry() {
    for _ in $(seq 240); do "$@" && return; sleep 0.5; done
    echo "gave up on: $*" >&2
    return 1
}

# spawn NAME PROGRAM [ARGUMENT…]
spawn() {
    "${@:2}" >>"logs/${1//\//-}" 2>&1 &
    pid[$1]=$!
}

# start NODE [OPTION…]
start() { spawn "$1" kanjo node --data "ledgers/$1" "${@:2}"; }

stop() {
    local name
    for name; do kill "${pid[$name]}"; done
    for name; do wait "${pid[$name]}"; unset "pid[$name]"; done
}

await() { retry curl --silent --fail --output /dev/null "$@"; }

# use URL: directs the commands to a node, and waits until it takes transactions.
use() {
    export KANJO_NODE=$1
    await "$1/health/ready"
}

pay() { retry k pay operator alice 1 --token VSM; }

# record_in FILE FILTER WORD…: records the part of a command's output that a jq filter selects.
record_in() {
    k --json "${@:3}" | jq --compact-output --arg command "${*:3}" \
        "{command: \$command, output: ($2)}" >>"recorded/$1.jsonl"
}

# Records the output of a command that needs no node, without what depends on the time of the run.
record() { record_in commands 'del(.seconds, .age_ms)' "$@"; }

# record_answers NAME [URL KEY_FILE]: records a server's answers to the paths in queries/NAME.
record_answers() {
    while read -r path; do
        call "${2:-$KANJO_NODE}$path" "${3:-$KANJO_API_KEY_FILE}" \
            | jq --compact-output --arg path "$path" '{path: $path, answer: .}'
    done <"queries/$1" >"recorded/$1.answers.jsonl"
}

# Without this file, the machine that made the fixtures treats them as any other machine does.
forget_clocks() { rm ledgers/*/*/clock; }

# Records the audit of every stopped node.
record_audits() {
    for node in ledgers/*/*/; do record verify --data "$node"; done
    for ledger in ledgers/*; do
        nodes=("$ledger"/*/)
        k --json verify --data "${nodes[0]}" | jq --compact-output . >"recorded/${ledger#*/}.verify.json"
    done
}

# pack ARCHIVE [PATH…]: packs what all fixtures have, and further paths.
pack() {
    tar --create --xz --sparse --hole-detection=raw --sort=name --owner=0 --group=0 --numeric-owner \
        --file "$1" home keys ledgers recorded passphrase "${@:2}"
}
