#!/usr/bin/env bash
# Follows docs/operating/kubernetes.md on a real cluster: `cargo xtask e2e kubernetes`.
# shellcheck source-path=SCRIPTDIR
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

chart=deploy/helm/kanjo
source "$source/testing/containers/templates.sh"

upgrade() { helm upgrade bank $chart --reuse-values --wait --timeout 10m "$@"; }
import_images() { for archive in "$1"/*.oci.tar; do ctr images import "$archive"; done; }
status() { kanjo cluster status --json | jq -er "$1"; }
has_voters() { status "[.nodes[] | select(.status == \"voting\" and .allowed)] | length == $1"; }
has_replicas() { kubectl get "$1" -o json | jq -e ".status.readyReplicas $2"; }
volume_of() { echo "/var/lib/cluster/$(kubectl get pvc "$1" -o jsonpath='{.spec.volumeName}')"; }
sql() {
    local namespace=${KANJO_NODE##*.}
    PGPASSWORD=$(cat site/auth/sql.password) psql -Atc "$1" \
        "host=bank-${2:-sql}.${namespace%:*} port=5433 dbname=kanjo user=auditor sslmode=verify-full sslrootcert=site/auth/ca.crt"
}
has_all_payments() {
    prints '^1$' sql "SELECT count(*) FROM balances WHERE amount = 12.5 + $(wc -l < paid)"
}

# Runs a command while a client pays through the gateways. No payment may fail, be lost or be doubled.
while_paying() {
    local before payer
    touch paid paying
    before=$(wc -l < paid)
    while [ -e paying ]; do
        kanjo pay operator alice 1 --token VSM > /dev/null
        echo >> paid
        sleep "${PAUSE_S:-0.3}"
    done &
    payer=$!
    "$@"
    rm paying
    wait $payer
    [ "$(wc -l < paid)" -gt "$before" ]
    retry has_all_payments
    echo "$(wc -l < paid) payments so far"
}

refuse_bad_values() {
    while read -r value reason; do
        refuses "$reason" helm install bank $chart --set "$value"
    done << END
members.count=2 minimum
member.count=3 'member' not allowed
members.storage=lots does not match
ledger.operators={alice} does not match
ledger.threshold=2 exceeds the number
ledger.finality=byzantine at least 4
gateway.minReplicas=9 exceeds maxReplicas
gateway.resources.requests.cpu=null requests.cpu
members.seLinuxLevel=high does not match
members.appArmor=true,members.seLinuxLevel=s0:c1\\,c2 only one of
services.site.kind=events reserved
services.x.kind=mail must be one of
END
    refuses "at most 30" helm install a-name-that-is-too-long-for-a-member $chart
}

# Validates the options that need KEDA or a security module, which this cluster lacks.
validate_options() {
    local keda='services.feed={"kind": "events",
        "keda": {"prometheus": "http://prometheus:9090", "membersJob": "kanjo", "relayJob": "feed"}}'
    dry_run() {
        helm template bank $chart "$@" |
            kubectl apply --server-side --dry-run=server --warnings-as-errors -o json -f -
    }
    # fetch-crds.sh downloads these files.
    kubectl apply --server-side -f "$source/target/tools/keda.sh_scaledobjects.yaml"
    kubectl apply --server-side -f "$source/target/tools/cert-manager.io_certificates.yaml"
    retry kubectl get scaledobjects,certificates
    refuses "only the kind events" helm template bank $chart --set-json "${keda/events/bank}"
    dry_run --set-json "$keda" | jq '.items[] | select(.kind == "ScaledObject") | .spec.triggers[0].metadata
        | { groups: [{ name: "keda", rules: [{ record: "backlog", expr: .query }] }] }' > backlog.yml
    cp "$source/testing/containers/backlog_test.yml" .
    promtool test rules backlog_test.yml

    prints kanjo_node_t.*kanjo_sentinel_t dry_run --set-literal members.seLinuxLevel=s0:c1,c2
    kubectl label namespace default pod-security.kubernetes.io/warn=restricted
    retry refuses "forbidden securityContext.seLinuxOptions" dry_run --set-literal members.seLinuxLevel=s0:c1,c2
    prints 'Profile": "kanjo-node.*Profile": "kanjo-sentinel' dry_run --set members.appArmor=true
}

prepare() {
    build_images .
    import_images .
    make_release broken 8.0.0 /bin/false
    make_release release 9.0.0 "$bin/kanjo-sentinel"
    cat > values.yaml << END
members: { antiAffinity: preferred, resources: { requests: { cpu: 100m } } }
gateway: { minReplicas: 1, maxReplicas: 1, resources: { requests: { cpu: 20m } } }
sql: { resources: { requests: { cpu: 30m } } }
sqlReaders: { resources: { requests: { cpu: 30m } } }
END
}

install() {
    follow kubernetes.md "Install"
    follow kubernetes.md "Make a payment"
    pkill -f 'kubectl port-forward'
    export KANJO_NODE=https://bank-gateway.bank:8470
    refuses "cannot be changed" upgrade --set ledger.name=Other
    helm template bank $chart --set services.a.kind=relay,services.b.kind=bank |
        kubectl apply --server-side --force-conflicts --dry-run=server --warnings-as-errors -f - > /dev/null
}

running_containers() {
    kubectl get pods -o json | jq -er '.items[].status | .containerStatuses[], .initContainerStatuses[]?
        | select(.state.running) | .containerID | ltrimstr("containerd://")' | grep .
}

check_seals() {
    local node sentinel key container containers
    refuses sealed kubectl exec bank-member-0 -c sentinel -- kanjo --version
    refuses sealed kubectl debug bank-member-0 --profile=restricted --image=localhost/pause:1
    # The runtime is below the admission policy.
    containers=$(running_containers)
    for container in $containers; do
        refuses "container is sealed" ctr tasks exec --exec-id thief "$container" \
            kanjo api-key create thief --data /data/node --scope read-all
    done
    prints "confined with Landlock" kubectl logs bank-member-0
    node=$(pgrep -of 'kanjo node') sentinel=$(pgrep -of 'kanjo-sentinel run')
    assert_sealed "$node"
    assert_sealed "$sentinel"
    [ -f "/proc/$sentinel/root/keys/sentinel/vote.key" ]
    [ ! -e "/proc/$node/root/keys" ]
    refuses "Permission denied" setpriv --reuid=65532 --regid=65532 --clear-groups \
        cat "/proc/$sentinel/root/keys/sentinel/vote.key"
    for key in "$(volume_of keys-bank-member-0)/sentinel/vote.key" "$(volume_of data-bank-member-0)/node/transport.key"; do
        [ "$(grep -rlF -D skip "$(grep -oE '[0-9a-f]{64}' "$key")" site /var/lib/cluster /var/log /run/etcd)" = "$key" ]
    done
}

delete_the_leader() {
    local leader
    # shellcheck disable=SC2016
    leader=$(status '.leader as $it | .nodes[] | select(.number == $it) | .name')
    kubectl delete pod "$leader"
    retry kubectl wait --for=condition=Ready "pod/$leader"
    retry has_voters 3
}

change_credentials() {
    follow kubernetes.md "Change credentials and certificates"
    retry kanjo --api-key-file shop.key status
    kanjo api-key revoke shop --data site
    apply_site
    retry refuses unauthenticated kanjo --api-key-file shop.key status
}

lose_a_secret() {
    kubectl delete secret bank-members
    kubectl delete jobs --all --cascade=foreground
    helm upgrade bank $chart --reuse-values
    retry prints "has a ledger" setup_log
    refuses "not found" kubectl get secret bank-site
    apply_site
    kubectl delete jobs --all --cascade=foreground
    upgrade
    retry kanjo cluster compare
}

add_services() {
    follow kubernetes.md "Add a service"
    retry prints C-1 curl -sSf --cacert site/auth/ca.crt -H "Authorization: Bearer $(cat cashier.key)" \
        https://bank-wallets.bank:8490/v1/customers -d '{"external_id": "C-1"}'
    /usr/sbin/mosquitto -c /dev/stdin <<< $'listener 1883\nallow_anonymous true' &> /var/log/mosquitto.log &
    mkdir site/feed
    kanjo api-key create feed --data site --scope read-all --out site/feed/node.key
    apply_site
    upgrade --set 'services.feed.kind=events,services.feed.args={--mqtt=mqtt://10.1.0.1,--allow-plaintext}'
    prints transaction_id mosquitto_sub -t 'kanjo/#' -q 1 -C 1 -W 300

    start_postgres
    mkdir site/reports
    kanjo api-key create reports --data site --scope replicate --out site/reports/node.key
    echo "$MIRROR_PASSWORD" > site/reports/password
    apply_site
    upgrade --set-json "services.reports={\"kind\": \"mirror\",
        \"args\": [\"--database=$MIRROR_DATABASE\", \"--password-file=password\"]}"
    retry mirror_has_balance "12.5 + $(wc -l < paid)"
}

# Makes a release of the same program with another hash: DIR VERSION SENTINEL.
make_release() {
    mkdir -p "$1/kanjo/bin"
    cp -rL "$bin"/{kanjo,kanjo-services,kanjo-sql,web} "$1/kanjo/bin"
    cp "$3" "$1/kanjo/bin/kanjo-sentinel"
    cp -rL deploy "$1/kanjo"
    "$bin/kanjo" --version | sed -E 's/.*protocol version ([0-9]+).*/protocol \1/' > "$1/kanjo/MANIFEST"
    echo "$2" >> "$1/kanjo/bin/kanjo"
    deploy/images/build.sh "$1/kanjo/bin" "$2" "$1"
    import_images "$1"
    "$source/testing/sign-release.sh" "$1" "$2"
}

runs_only() {
    status "all(.nodes[], .measurements[]; .binary_hash == \"$(sha256sum "$1" | cut -c 1-64)\")"
}

halt_and_roll_back() {
    halts helm upgrade bank $chart --reuse-values --no-hooks --set image.tag=8.0.0
    helm rollback bank --wait --timeout 10m
    retry has_voters 3
}

upgrade_the_binary() {
    refuses "cluster allow" upgrade --set image.tag=8.0.0
    prints "kanjo-node:$version" kubectl get statefulset bank-member -o wide
    refuses "was rolled back: bank-member" \
        kanjo upgrade broken --release-key kanjo.pub --helm bank --rejoin-timeout 90s
    retry runs_only "$bin/kanjo"
    prints "kanjo-services:$version" kubectl get deployment bank-gateway -o wide

    follow kubernetes.md "Upgrade"
    retry runs_only release/kanjo/bin/kanjo
    kubectl rollout status statefulset/bank-member --timeout 1m
}

replace_a_member() {
    follow kubernetes.md "Replace a member"
    retry has_voters 3
    status '.nodes[] | select(.name == "bank-member-2") | .status == "removed"'
}

scale_up() {
    local reader
    touch reading
    while [ -e reading ]; do sql 'SELECT count(*) FROM transactions' sql-readers > /dev/null; sleep 0.3; done &
    reader=$!
    retry has_replicas deployment/bank-gateway '> 1'
    retry has_replicas statefulset/bank-sql-readers '> 1'
    kubectl get hpa
    rm reading
    wait $reader
}

scale_down() {
    retry has_replicas deployment/bank-gateway '== 1'
    retry has_replicas statefulset/bank-sql-readers '== 1'
    kubectl get hpa
}

autoscale() {
    start_metrics_server
    upgrade --set gateway.maxReplicas=3,sqlReaders.minReplicas=1,sqlReaders.maxReplicas=2
    retry prints '^t$' sql 'SELECT pg_is_in_recovery()' sql-readers
    PAUSE_S=0 while_paying scale_up
    PAUSE_S=3 while_paying scale_down
}

reinstall_and_verify() {
    helm get values bank -o yaml > values.yaml
    helm uninstall bank --wait --cascade foreground
    kanjo verify --data "$(volume_of data-bank-member-0)/node"
    helm install bank $chart -f values.yaml --wait --timeout 10m
    retry has_all_payments
    while_paying retry has_voters 3
}

back_up() {
    start_s3
    follow kubernetes.md "Back up"
    retry has_voters 3
}

# Expects the backup to have all members and the newest payment.
is_backed_up() {
    local variables
    mapfile -t variables < s3.env
    env "${variables[@]}" kanjo backup show --from s3://backups/bank --key keys/restore.key --json |
        jq -e "(.nodes | length) == 3 and .tip.height >= $1"
}

wait_for_backup() {
    local height
    height=$(kanjo pay operator alice 1 --token VSM --json | jq -e '[.. | .height? | numbers][0]')
    echo >> paid
    retry is_backed_up "$height"
}

# The nodes are frozen, killed and not restarted, so that they write no last backup.
restore_into_an_empty_namespace() {
    local chain
    chain=$(kanjo genesis --json | jq -Sc .)
    helm get values bank -o yaml > values.yaml
    wait_for_backup
    pkill -STOP -f '^/usr/bin/kanjo node'
    kubectl delete statefulset bank-member --cascade=orphan
    kubectl delete pod bank-member-{0,1,2} --wait=false
    pkill -KILL -f '^/usr/bin/kanjo node'
    kubectl delete namespace bank
    follow kubernetes.md "Restore into an empty namespace"
    retry has_all_payments
    [ "$(kanjo genesis --json | jq -Sc .)" = "$chain" ]
    refuses "not found" kubectl get secret bank-site
    while_paying retry has_voters 3
    retry refuses unauthenticated kanjo --api-key-file shop.key status
    kanjo cluster compare
    wait_for_backup
    prints "no errors" on_member 2 verify,--data=/data/node
}

diagnose() {
    kubectl get pods
    kubectl logs --selector app.kubernetes.io/name=kanjo --all-containers --prefix --ignore-errors
}

# Sourcing this file only defines the steps, to run them one by one.
[ "${BASH_SOURCE[0]}" = "$0" ] || return 0
source "$source/testing/containers/cluster.sh"
trap '[ $? = 0 ] || diagnose' EXIT
for test in refuse_bad_values validate_options prepare \
    install_from_templates apply_again change_the_user "while_paying renew_certificates" "while_paying halt_and_undo" \
    "while_paying halt_for_a_member" "while_paying halt_for_a_binary_that_is_not_allowed" \
    keep_a_voter_above_the_count remove_the_templates \
    install check_seals "while_paying delete_the_leader" change_credentials \
    add_services "while_paying halt_and_roll_back" "while_paying upgrade_the_binary" \
    "while_paying replace_a_member" autoscale \
    lose_a_secret reinstall_and_verify "while_paying back_up" restore_into_an_empty_namespace; do
    step "$test"
    $test
done
step passed
