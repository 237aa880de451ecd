# See docs/operating/kubernetes.md. An unknown or invalid value fails the installation.

image:
  # Holds the images kanjo-node and kanjo-services.
  registry: localhost
  # Default: the chart's appVersion. Never reuse a tag: governors allow binaries by their hash.
  tag: ""
  # Pin both images by digest, such as sha256:4f2a…. The tag is then only a label.
  digests: { node: "", services: "" }
  pullSecrets: []

# For every object, and for every pod.
annotations: {}
podAnnotations: {}
priorityClassName: ""
# runAsUser, runAsGroup, fsGroup, fsGroupChangePolicy and supplementalGroups of every pod. The user
# is the image's unless you or OpenShift choose one. fsGroup is 65532, except on OpenShift or if null.
podSecurityContext: {}

setup:
  # Run the job that creates the site if there is none. Turn it off once the ledger exists.
  enabled: true

# The genesis. These values cannot be changed after the installation.
ledger:
  name: Kanjo
  # Public keys of the operators, who are also the governors ('kanjo key show'). Without any, an
  # unencrypted key is generated and stored in the Secret RELEASE-site.
  operators: []
  # Number of governors who must sign a change of the membership. Default: a majority.
  threshold: null
  # majority, or byzantine, which needs four members.
  finality: majority
  vsmSupply: "1000000000"

# Storage class of all volumes. Default: the cluster's.
storageClass: ""

members:
  count: 3
  # The size of new volumes, which cannot be changed. To grow one, edit its PersistentVolumeClaim.
  storage: 100Gi
  # required: no two members share a topologyKey. Use preferred only for evaluation.
  antiAffinity: required
  topologyKey: kubernetes.io/hostname
  nodeSelector: {}
  tolerations: []
  # Refuse exec, attach and debug containers. Installing this needs cluster-wide rights.
  denyExec: true
  # Halt a rollout while any member is not ready. This needs cluster-wide rights too.
  guardQuorum: true
  # Use the policies of docs/operating/security-modules.md, which every machine must have loaded.
  # For SELinux, choose a level that no other workload has, such as "s0:c100,c200".
  appArmor: false
  seLinuxLevel: ""
  # More options of 'kanjo node', such as [--backup-keep=90d].
  # /secrets has the files at the top of site/members.
  args: []
  # A Secret of environment variables, such as S3 credentials.
  envSecret: ""
  # The node's cache; see docs/operating/node.md#size-a-machine. Request at least twice as much memory.
  cacheMib: 256
  resources:
    requests: { cpu: 250m, memory: 512Mi }

backup:
  # Such as s3://bucket/bank. The Secret RELEASE-backup must have backup.key.
  to: ""

restore:
  # Members with empty volumes are restored from this backup, and no site is created. The Secret
  # RELEASE-restore must have restore.key.
  from: ""
  # The last block. Default: the newest.
  height: null

# Let cert-manager issue and renew the certificates of all servers.
certManager:
  # Such as { name: bank-ca, kind: ClusterIssuer }.
  issuerRef: {}
  duration: 2160h
  # A ConfigMap whose ca.crt has the authorities to trust. Default: the ca.crt that the issuer provides.
  caBundle: ""
  # More DNS names by server, such as { gateway: [ledger.example] }.
  hosts: {}

# A pod that runs one command of kanjo on a member's data: see docs/operating/kubernetes.md.
maintenance:
  member: 0
  args: []

gateway:
  # With maxReplicas above minReplicas, a HorizontalPodAutoscaler keeps CPU use at this share of the request.
  minReplicas: 2
  maxReplicas: 8
  targetCpuPercent: 70
  serviceType: ClusterIP
  serviceAnnotations: {}
  # More names for the first certificate. They cannot be changed after the installation.
  hosts: []
  args: []
  resources:
    requests: { cpu: 100m, memory: 64Mi }

# The reverse proxies or ingress controllers in front of the gateway, Wallets Managers and bank links.
# Whoever connects from these networks can name any client address.
trustedProxies:
  ranges: []
  # The header to which they append the client's address: x-forwarded-for or forwarded.
  header: x-forwarded-for

# The one SQL server that writes. Its volume has its audit log, the daily totals of its roles, and a copy
# of the ledger's current rows.
sql:
  enabled: true
  storage: 20Gi
  serviceType: ClusterIP
  serviceAnnotations: {}
  hosts: []
  args: []
  resources:
    requests: { cpu: 100m, memory: 256Mi }

# Further SQL servers, which only read, with the logins and the certificate of sql. They scale like gateway,
# and each has a volume.
sqlReaders:
  minReplicas: 0
  maxReplicas: 0
  targetCpuPercent: 70
  storage: 20Gi
  serviceType: ClusterIP
  serviceAnnotations: {}
  args: []
  resources:
    requests: { cpu: 100m, memory: 256Mi }

# Further Deployments, by the name of their directory in the site. For example:
#   wallets:
#     kind: wallets-manager    # or events, relay, bank, mirror
#     args: [--allow-origin=https://ledger.example]
#     storage: 1Gi
#     resources: {}
#   feed:
#     kind: events
#     # Let KEDA stop the relay while it has no backlog. The jobs are those that Prometheus scrapes.
#     keda: { prometheus: "http://prometheus.monitoring:9090", membersJob: kanjo, relayJob: bank-feed }
services: {}

networkPolicy:
  enabled: true
  # Who may connect to the gateway, SQL and the services, as NetworkPolicy peers. Default: this namespace.
  clients:
    - podSelector: {}
  # Who may also reach the members' API, such as Prometheus.
  monitors: []
  # Egress rules for members, besides DNS and each other, such as for S3.
  memberEgress: []
