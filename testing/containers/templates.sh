# shellcheck shell=bash
# The steps of kubernetes.sh that use the chart as Argo CD on OpenShift would: through `helm template`,
# with an arbitrary user id, pinned images and cert-manager. They have the namespace gitops.

apply() { helm template bank $chart -f values.yaml "$@" | kubectl apply -f - > /dev/null; }
rolled_out() { for it in statefulset/bank-member deployment/bank-{gateway,sql}; do kubectl rollout status $it --timeout 10m; done; }
digest() { ctr images list "name==localhost/kanjo-$1:$version" | grep -oE 'sha256:[0-9a-f]{64}'; }
setup_log() { kubectl logs --selector app.kubernetes.io/component=setup --tail 5; }
# Prints a line that changes when a container of one of these pods starts again.
processes() {
    kubectl get pods "$@" -o json | jq -r '[.items[]? // . | select(.metadata.deletionTimestamp | not)
        | .status | (.initContainerStatuses, .containerStatuses)[]?.containerID | strings] | sort | join(" ")'
}
servers() { processes --selector "app.kubernetes.io/component in ($1)"; }

new_authority() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" 2> /dev/null
}

# Does what cert-manager does for each Certificate, with the authority $1.
issue_certificates() {
    local secret names
    while read -r secret names; do
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj / -CA "$1.crt" -CAkey "$1.key" \
            -addext "subjectAltName=critical,$names" -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth \
            -keyout tls.key -out tls.crt 2> /dev/null
        kubectl create secret generic "$secret" --type kubernetes.io/tls --from-file={tls.crt,tls.key,"ca.crt=$1.crt"} \
            --dry-run=client -o json | kubectl apply -f -
    done < <(kubectl get certificates -o json |
        jq -r '.items[].spec | "\(.secretName) \(.dnsNames | map("DNS:" + .) | join(","))"')
}

trust() {
    cat "$@" > site/auth/ca.crt
    kubectl create configmap authorities --from-file site/auth/ca.crt --dry-run=client -o json | kubectl apply -f -
    retry pods_trust_the_same
}

pods_trust_the_same() {
    local file
    for file in /var/lib/kubelet/pods/*/volumes/*projected/{authority/,secrets/auth__}ca.crt; do
        cmp "$file" site/auth/ca.crt || return
    done
}

serves_from() {
    openssl s_client -CAfile "$1" -verify_return_error -connect "$2" -verify_hostname "${2%%.gitops*}" "${@:3}" < /dev/null
}

install_from_templates() {
    local image
    mkdir gitops && cd gitops && ln -s ../deploy .
    kubectl create namespace gitops
    kubectl label namespace gitops pod-security.kubernetes.io/enforce=restricted
    kubectl config set-context --current --namespace gitops
    kubectl create priorityclass ledger --value 1000
    for image in node services; do
        ctr images tag "localhost/kanjo-$image:$version" "localhost/kanjo-$image@$(digest $image)"
    done
    cat ../values.yaml - > values.yaml << END
image: { digests: { node: "$(digest node)", services: "$(digest services)" } }
podSecurityContext: { runAsUser: 1000660000, runAsGroup: 0, fsGroup: 1000660000 }
priorityClassName: ledger
podAnnotations: { example.org/team: ledger }
certManager: { issuerRef: { name: bank-ca } }
END
    follow kubernetes.md "Install without Helm's state"
    new_authority first
    issue_certificates first
    rolled_out
    kubectl get secret bank-site -o json | kanjo provision unpack site
    kubectl delete secret bank-site
    cp first.crt site/auth/ca.crt
    export KANJO_NODE=https://bank-gateway.gitops:8470 KANJO_HOME=site/home
    export KANJO_TLS_CA=site/auth/ca.crt KANJO_API_KEY_FILE=site/auth/operator.key
    kanjo key new alice --no-passphrase
    retry kanjo user create alice --key alice --with-wallet --sponsor operator
    kanjo pay operator alice 12.50 --token VSM
    prints 'Uid:.1000660000' cat "/proc/$(pgrep -of 'kanjo node')/status"
}

# The site's Secret is gone, as the guide demands. Nothing may bring another one.
apply_again() {
    local before
    before=$(servers member,gateway)
    apply
    refuses immutable apply --set ledger.name=Other
    kubectl delete jobs --all --cascade=foreground
    apply
    retry prints "exists already" setup_log
    [ "$(servers member,gateway)" = "$before" ]

    kubectl delete secret bank-members
    kubectl delete jobs --all --cascade=foreground
    apply
    retry prints "bank-gateway shows that this release has a ledger" setup_log
    kubectl delete jobs --all --cascade=foreground
    kubectl delete secret bank-{gateway,sql,monitor}
    apply
    retry prints "bank-member-0 has a ledger" setup_log
    refuses "not found" kubectl get secret bank-site
    kanjo provision pack site --release bank | kubectl apply --server-side -f -
    kubectl delete jobs --all --cascade=foreground
    retry has_voters 3
}

# All members stop at once, so none could recover from the others if they took their volumes for copies.
change_the_user() {
    kubectl create configmap authorities --from-file site/auth/ca.crt
    sed -i 's/1000660000/1000770000/g; s/bank-ca }/&, caBundle: authorities/' values.yaml
    kubectl delete statefulset bank-member --cascade=foreground
    apply
    rolled_out
    prints '^660 1000660000 1000770000$' stat -c '%a %u %g' "$(volume_of keys-bank-member-0)/sentinel/vote.key"
    while_paying retry has_voters 3
}

# Gateway and SQL server keep their connections. They need the new authority in halt_for_a_member.
renew_certificates() {
    local before member
    before=$(servers member,gateway,sql)
    new_authority second
    trust first.crt second.crt
    issue_certificates second
    for member in bank-member-{0,1,2}; do retry serves_from second.crt "$member.bank-members.gitops:8480"; done
    retry serves_from second.crt bank-gateway.gitops:8470
    retry serves_from second.crt bank-sql.gitops:5433 -starttls postgres
    trust second.crt
    [ "$(servers member,gateway,sql)" = "$before" ]
}

# Runs a command that breaks the members' template. Only the last member may get it.
halts() {
    local before last
    before=$(processes bank-member-{0,1}) last=$(processes bank-member-2)
    "$@"
    retry fails prints "${last%% *}" processes bank-member-2
    # Several times what a working member needs to become ready.
    refuses "timed out" kubectl rollout status statefulset/bank-member --timeout 60s
    [ "$(processes bank-member-{0,1})" = "$before" ]
}

halt_and_undo() {
    halts kubectl set image statefulset/bank-member sentinel=localhost/kanjo-node:8.0.0
    kubectl rollout undo statefulset/bank-member
    rolled_out
}

set_strategy() { kubectl patch statefulset bank-member --type merge -p "{\"spec\": {\"updateStrategy\": {\"type\": $1}}}"; }

# A rollback from a half-finished rollout meets a healthy member before the broken one.
halt_for_a_member() {
    local clients healthy
    clients=$(servers gateway,sql) healthy=$(processes bank-member-{0,2})
    set_strategy '"OnDelete", "rollingUpdate": null'
    kubectl set image statefulset/bank-member sentinel=localhost/kanjo-node:8.0.0
    kubectl delete pod bank-member-1
    kubectl delete events --all > /dev/null
    apply --set members.cacheMib=200
    set_strategy '"RollingUpdate", "rollingUpdate": {"partition": 0}'
    retry prints guardQuorum kubectl get events --field-selector involvedObject.kind=StatefulSet
    [ "$(processes bank-member-{0,2})" = "$healthy" ]
    kubectl delete pod bank-member-1
    rolled_out
    [ "$(servers gateway,sql)" = "$clients" ]
}

halt_for_a_binary_that_is_not_allowed() {
    halts apply --set members.cacheMib=200,image.tag=9.0.0,image.digests.node=,image.digests.services=
    apply --set members.cacheMib=200
    rolled_out
    retry has_voters 3
}

# As a rollback from a larger cluster would.
keep_a_voter_above_the_count() {
    local before
    before=$(processes bank-member-2)
    kubectl scale statefulset bank-member --replicas 2
    retry prints "still votes" kubectl get events --field-selector involvedObject.kind=StatefulSet
    [ "$(processes bank-member-2)" = "$before" ]
}

remove_the_templates() {
    kubectl delete namespace gitops
    cd ..
}
