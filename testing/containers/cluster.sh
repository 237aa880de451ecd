# shellcheck shell=bash
# Starts a one-node Kubernetes cluster in the sandbox, with DNS, Services and local volumes. Its
# network plugin does not enforce network policies.

state=/var/lib/cluster pki=/var/lib/cluster/pki
export KUBECONFIG=$state/admin.conf CONTAINERD_NAMESPACE=k8s.io
mkdir -p $state/cni

daemon() { "$@" > "/var/log/$1.log" 2>&1 & }

for phase in "certs all" "kubeconfig super-admin --kubeconfig-dir=$state"; do
    # shellcheck disable=SC2086
    kubeadm init phase $phase --cert-dir=$pki --apiserver-advertise-address=10.1.0.1 \
        --kubernetes-version="$(kubeadm version -o short)" > /dev/null
done
mv $state/super-admin.conf $KUBECONFIG

cat > $state/containerd.toml << END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$state/cni" }
END
cat > $state/cni/pods.conf << END
{ "cniVersion": "1.0.0", "name": "pods", "type": "bridge", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": { "type": "host-local", "subnet": "10.2.0.0/24" } }
END
cat > $state/kubelet.yaml << END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { x509: { clientCAFile: $pki/ca.crt } }
authorization: { mode: AlwaysAllow }
cgroupDriver: cgroupfs
oomScoreAdj: 0
failSwapOn: false
clusterDNS: [10.1.0.1]
clusterDomain: cluster.local
resolvConf: ""
volumePluginDir: $state/plugins
evictionHard: { memory.available: 50Mi }
imageGCHighThresholdPercent: 100
# Mounted Secrets change within this time.
syncFrequency: 10s
END
cat > $state/Corefile << END
. {
    bind 10.1.0.1
    kubernetes cluster.local {
        kubeconfig $KUBECONFIG
    }
}
END

daemon etcd --data-dir=/run/etcd
daemon containerd --config=$state/containerd.toml
daemon kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=10.1.0.1 \
    --service-cluster-ip-range=10.96.0.0/16 --authorization-mode=RBAC --client-ca-file=$pki/ca.crt \
    --tls-cert-file=$pki/apiserver.crt --tls-private-key-file=$pki/apiserver.key \
    --kubelet-client-certificate=$pki/apiserver-kubelet-client.crt \
    --kubelet-client-key=$pki/apiserver-kubelet-client.key --kubelet-preferred-address-types=InternalIP \
    --service-account-issuer=https://kubernetes.default.svc --service-account-key-file=$pki/sa.pub \
    --service-account-signing-key-file=$pki/sa.key --requestheader-client-ca-file=$pki/front-proxy-ca.crt \
    --requestheader-username-headers=X-Remote-User --requestheader-group-headers=X-Remote-Group \
    --proxy-client-cert-file=$pki/front-proxy-client.crt --proxy-client-key-file=$pki/front-proxy-client.key

cc -x c -o $state/pause - <<< '#include <unistd.h>
int main(void) { for (;;) pause(); }'
deploy/images/image.sh pause:1 $state/pause.tar $state/pause
retry ctr images import $state/pause.tar
retry kubectl get --raw /readyz

daemon kube-controller-manager --kubeconfig=$KUBECONFIG --leader-elect=false --root-ca-file=$pki/ca.crt \
    --use-service-account-credentials \
    --flex-volume-plugin-dir=$state/plugins --horizontal-pod-autoscaler-downscale-stabilization=15s \
    --horizontal-pod-autoscaler-sync-period=5s
daemon kube-scheduler --kubeconfig=$KUBECONFIG --leader-elect=false
daemon kubelet --kubeconfig=$KUBECONFIG --config=$state/kubelet.yaml --node-ip=10.1.0.1
daemon kube-proxy --kubeconfig=$KUBECONFIG --conntrack-max-per-core=0 --oom-score-adj=0
daemon coredns -conf $state/Corefile
printf 'nameserver 10.1.0.1\nsearch svc.cluster.local bank.svc.cluster.local\noptions ndots:3\n' > $state/resolv.conf
mount --bind $state/resolv.conf /etc/resolv.conf

for volume in volume-{1..32}; do
    mkdir "$state/$volume"
    cat << END
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: $volume }
spec:
  capacity: { storage: 100Gi }
  accessModes: [ReadWriteOnce]
  local: { path: $state/$volume }
  nodeAffinity:
    required:
      nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }] }]
END
done | kubectl apply -f - > /dev/null
retry kubectl wait --for=condition=Ready node/machine
retry getent hosts kubernetes.default

# Serves the metrics that HorizontalPodAutoscalers read.
start_metrics_server() {
    daemon metrics-server --{,authentication-,authorization-}kubeconfig=$KUBECONFIG --secure-port=4443 \
        --cert-dir=$state/metrics --kubelet-insecure-tls --kubelet-preferred-address-types=InternalIP \
        --metric-resolution=15s
    kubectl -n kube-system create service externalname metrics-server --external-name=localhost
    kubectl apply -f - << END
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: { name: v1beta1.metrics.k8s.io }
spec:
  group: metrics.k8s.io
  version: v1beta1
  groupPriorityMinimum: 100
  versionPriority: 100
  insecureSkipTLSVerify: true
  service: { namespace: kube-system, name: metrics-server, port: 4443 }
END
    retry kubectl get --raw /apis/metrics.k8s.io/v1beta1
}

# Starts an S3 server with the bucket backups, and writes its variables to s3.env.
start_s3() {
    mkdir $state/weed
    echo '{"identities": [{"name": "k", "actions": ["Admin", "Read", "Write", "List"],
        "credentials": [{"accessKey": "kanjo", "secretKey": "secret"}]}]}' > $state/s3.json
    daemon weed server -dir=$state/weed -ip=10.1.0.1 -master.volumeSizeLimitMB=16 -volume.port=8090 \
        -s3 -s3.config=$state/s3.json -s3.port.iceberg=0
    retry curl -sSf -XPUT -u kanjo:secret --aws-sigv4 aws:amz:us-east-1:s3 http://10.1.0.1:8333/backups
    printf 'AWS_%s\n' ENDPOINT=http://10.1.0.1:8333 ALLOW_HTTP=true ACCESS_KEY_ID=kanjo SECRET_ACCESS_KEY=secret > s3.env
}
