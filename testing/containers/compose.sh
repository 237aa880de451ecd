#!/usr/bin/env bash
# Follows docs/operating/containers.md with Docker Compose on Podman: `cargo xtask e2e containers`.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "$0")/common.sh"

export DOCKER_HOST=unix:///run/podman.sock CONTAINERS_CONF=$PWD/containers.conf
export PROMETHEUS_IMAGE=localhost/prometheus:debian
cat > containers.conf << END
# Podman's default limits can exceed the machine's.
containers = { default_ulimits = ["nofile=16384:16384", "nproc=4096:4096"], log_driver = "k8s-file" }
engine = { cgroup_manager = "cgroupfs", events_logger = "file" }
network = { network_backend = "netavark", network_config_dir = "$PWD/networks" }
END
# The pages call Compose as a plugin of Docker.
docker() { "docker-$1" "${@:2}"; }
trap '[ $? = 0 ] || docker compose logs --tail 15' EXIT

step "images are reproducible"
mkdir -p target/dist second
build_images target/dist
(umask 077 && build_images second)
diff --recursive target/dist second

follow containers.md "Images"
deploy/images/image.sh prometheus:debian prometheus.tar "$(command -v prometheus)"
podman load --input prometheus.tar
podman system service --time 0 $DOCKER_HOST &> /var/log/podman.log &
retry podman --url $DOCKER_HOST version
follow containers.md "Run a cluster with Compose"

step "console, SQL and Prometheus"
prints '<script' curl -sSf --cacert ca.crt https://localhost:8470/
has_balance() {
    PGPASSWORD=$(cat sql.password) prints '^1$' psql -Atc "SELECT count(*) FROM balances WHERE amount = $1" \
        "host=localhost port=5433 dbname=kanjo user=auditor sslmode=verify-full sslrootcert=ca.crt"
}
retry has_balance 12.5
retry prints ',"4"]' curl -sSf 'localhost:9090/api/v1/query?query=sum(up)'
prints '"alerting"' curl -sSf localhost:9090/api/v1/rules

step "the Wallets Manager"
manager() { curl -sSf --cacert ca.crt -H "Authorization: Bearer $(cat api.key)" "https://localhost:8490/v1/$1" "${@:2}"; }
prints C-1 manager customers -d '{"external_id": "C-1", "payee_name": "Carol"}'
prints customer.created manager events

step "no way in"
node=$(podman inspect --format '{{.State.Pid}}' kanjo-a-1)
assert_sealed "$node"
prints "confined with Landlock" podman logs kanjo-a-1
for program in sh /bin/sh /bin/bash cat; do
    refuses 'not found|no such file' podman exec kanjo-a-1 $program
done
programs=$(find "/proc/$node/root/" -xdev -type f -perm /111 ! -name '*.so.*' -printf '%f\n' | sort | xargs)
[ "$programs" = "kanjo kanjo-sentinel" ]

mint="api-key create thief --data /data --scope read-all"
# shellcheck disable=SC2086
for container in kanjo-{a,gateway,sql}-1; do
    refuses "container is sealed" podman exec $container kanjo $mint
    refuses "container is sealed" podman exec --user 0 --privileged --env KANJO_NODE_CONFINE=false $container kanjo $mint
    refuses "container is sealed" podman exec $container "$(ldd "$bin/kanjo" | grep -o '/[^ ]*/ld-[^ ]*')" /usr/bin/kanjo $mint
done
refuses "container is sealed" podman exec kanjo-a-1 kanjo node --config /data/auth/admin.key
refuses "container is sealed" podman exec kanjo-a-1 kanjo-sentinel status --dir /data/sentinel
refuses "container is sealed" podman exec kanjo-sql-1 kanjo-sql access list --data /data
# shellcheck disable=SC2086
refuses "image is sealed" podman run --rm --network none --volume kanjo_member-a:/data "localhost/kanjo-node:$version" $mint
# From here on, 'kanjo' is 'compose run --rm', whose exit code Podman loses before version 4.6.
keys=$(kanjo api-key list --data /site/a)
[[ $keys = *operator* && $keys != *thief* ]]

step "no way out"
echo 'leaked = true' > /run/host.toml
isolated() { podman run --rm --network none --read-only "$@"; }
for file in /run/host.toml /data/../../run/host.toml /proc/1/root/run/host.toml; do
    refuses 'No such file' isolated "localhost/kanjo-node:$version" node --config $file
done
[ ! -e "/proc/$node/root/run/host.toml" ]
refuses "unknown setting 'leaked'" isolated --volume /run/host.toml:/run/host.toml \
    "localhost/kanjo-node:$version" node --config /run/host.toml
refuses 'Read-only file system' touch "/proc/$node/root/usr/bin/x"

step "the ledger survives new containers"
docker compose down
docker compose up --detach
retry has_balance 12.5
prints Paid kanjo pay operator alice 1 --token VSM
retry has_balance 13.5
prints "identical at" kanjo cluster compare
prints "no errors" kanjo verify --data /site/a

start_postgres
follow containers.md "Add a mirror"
retry mirror_has_balance 13.5
prints Paid kanjo pay operator alice 1 --token VSM
retry mirror_has_balance 14.5
step passed
