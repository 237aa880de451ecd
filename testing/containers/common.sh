# shellcheck shell=bash
# Helpers of the container tests, which run in sandbox.sh with the binaries under test on the PATH.
set -Eeuo pipefail
trap 'echo "FAILED at ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR
[ -v KANJO_SANDBOX ] || { echo "run this in sandbox.sh" >&2; exit 2; }
source=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
bin=$(dirname "$(command -v kanjo)")
version=$(kanjo --version | cut -d ' ' -f 2)
ln -sfn "$source/deploy" deploy

step() { printf '\n▸ %s (%d s)\n' "$1" $SECONDS; }

# Repeats a command until it succeeds. The timeout only detects what never happens.
retry() {
    local deadline=$((SECONDS + 400)) output
    until output=$("$@" 2>&1); do
        [ $SECONDS -lt $deadline ] || { echo "timed out: $*: $output" >&2; return 1; }
        sleep 2
    done
}

# Expects a command to succeed, with output that matches a regular expression.
prints() {
    local output
    if output=$("${@:2}" 2>&1) && [[ $output =~ $1 ]]; then return; fi
    echo "expected '$1' from ${*:2}: $output" >&2
    return 1
}

fails() { ! "$@"; }
refuses() { prints "$1" fails "${@:2}"; }

# Runs the shell blocks of one section of a page in docs/operating.
follow() {
    local script
    step "$1: $2"
    script=$(awk -v title="## $2" '/^## / { wanted = $0 == title } /^```$/ { inside = 0 }
        wanted && inside; /^```sh$/ { inside = 1 }' "$source/docs/operating/$1")
    [ -n "$script" ]
    eval "$script"
}

# Starts a PostgreSQL that containers reach at $MIRROR_DATABASE, with the password $MIRROR_PASSWORD.
start_postgres() {
    export MIRROR_DATABASE='postgresql://postgres@10.1.0.1/postgres?sslmode=disable' MIRROR_PASSWORD=secret
    mkdir -p /run/postgresql && chown postgres /run/postgresql
    runuser -u postgres -- sh -ec "cd /run/postgresql; PATH=/usr/lib/postgresql/15/bin:\$PATH
        echo $MIRROR_PASSWORD > password
        initdb --no-sync --locale C.utf8 --auth scram-sha-256 --pwfile password data
        echo 'host all all all scram-sha-256' >> data/pg_hba.conf
        pg_ctl start --pgdata data --log log --options '-h 10.1.0.1'" > /dev/null
}

# Expects the mirror to have one wallet with this balance.
mirror_has_balance() {
    PGPASSWORD=$MIRROR_PASSWORD prints '^1$' psql -Atc "SELECT count(*) FROM kanjo.balances WHERE amount = $1" "$MIRROR_DATABASE"
}

build_images() { deploy/images/build.sh "$bin" "$version" "$1"; }

# Checks every thread of a process: no root, no capabilities, seccomp, and a read-only root.
assert_sealed() {
    local line
    for line in 'Uid:\s65532' 'CapBnd:\s0*$' 'NoNewPrivs:\s1' 'Seccomp:\s2'; do
        [ -z "$(grep -s --files-without-match "^$line" "/proc/$1"/task/*/status || true)" ]
    done
    prints '^ro,' findmnt --task "$1" --noheadings --output OPTIONS /
}
