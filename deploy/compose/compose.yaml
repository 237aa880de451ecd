# Three members, a gateway with the console, a Wallets Manager, a SQL server and Prometheus, on one
# machine and for evaluation: see docs/operating/containers.md.
name: kanjo

x-sealed: &sealed
  image: ${KANJO_REGISTRY:-localhost}/kanjo-services:${KANJO_TAG:-0.1.0}
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-server: &server
  <<: *sealed
  restart: unless-stopped
  depends_on:
    setup: { condition: service_completed_successfully }

x-member: &member
  <<: *server
  image: ${KANJO_REGISTRY:-localhost}/kanjo-node:${KANJO_TAG:-0.1.0}
  command: node --data /data --provisioned /data/provisioned
  stop_grace_period: 5m

x-operator: &operator
  <<: *sealed
  environment:
    KANJO_HOME: /site/home
    KANJO_NODE: https://gateway:8470
    KANJO_TLS_CA: /site/auth/ca.crt
    KANJO_API_KEY_FILE: /site/auth/operator.key
  volumes:
    - site:/site
    - member-a:/site/a
    - member-b:/site/b
    - member-c:/site/c
    - gateway:/site/gateway
    - wallets:/site/wallets
    - sql:/site/sql
    - mirror:/site/mirror
    - monitor:/site/monitor

services:
  setup:
    <<: *operator
    network_mode: none
    command: provision volumes /site --no-passphrase --member a --member b --member c

  # The command line: docker compose run --rm kanjo status
  kanjo: { <<: *operator, profiles: [tools] }

  a: { <<: *member, volumes: ["member-a:/data"] }
  b: { <<: *member, volumes: ["member-b:/data"] }
  c: { <<: *member, volumes: ["member-c:/data"] }

  gateway:
    <<: *server
    command: >-
      gateway --data /data --listen 0.0.0.0:8470 --nodes https://a:8480,https://b:8480,https://c:8480
      --wallets-url https://localhost:8490
    volumes: ["gateway:/data"]
    ports: ["127.0.0.1:8470:8470"]

  # It fails, and is repeated, until the cluster has a leader. So does the manager until it is set up.
  wallets-setup:
    <<: *operator
    restart: on-failure
    depends_on:
      setup: { condition: service_completed_successfully }
    command: >-
      wallets-manager init --data /site/wallets --ledger /site --host wallets
      --new-passphrase-file /site/wallets/passphrase ${WEBHOOK_URL:+--webhook $WEBHOOK_URL}

  wallets:
    <<: *server
    command: wallets-manager serve --data /data --listen 0.0.0.0:8490 --allow-origin https://localhost:8470
    environment:
      KANJO_NODE: https://a:8480,https://b:8480,https://c:8480
      KANJO_TLS_CA: auth/ca.crt
      KANJO_API_KEY_FILE: node.key
    volumes: ["wallets:/data"]
    ports: ["127.0.0.1:8490:8490"]

  sql:
    <<: *server
    command: sql serve --data /data --sql 0.0.0.0:5433 --sql-writes --sql-tls-cert auth/tls.crt --sql-tls-key auth/tls.key
    environment:
      KANJO_NODE: https://a:8480,https://b:8480,https://c:8480
      KANJO_TLS_CA: auth/ca.crt
      KANJO_API_KEY_FILE: auth/service.key
    volumes: ["sql:/data"]
    ports: ["127.0.0.1:5433:5433"]

  # Copies the ledger into your PostgreSQL: docker compose up --detach mirror
  mirror:
    <<: *server
    profiles: [mirror]
    command: mirror --metrics 0.0.0.0:8540
    environment:
      KANJO_NODE: https://a:8480,https://b:8480,https://c:8480
      KANJO_TLS_CA: /monitor/auth/ca.crt
      KANJO_API_KEY_FILE: node.key
      KANJO_MIRROR_DATABASE: ${MIRROR_DATABASE:-}
      PGPASSWORD: ${MIRROR_PASSWORD:-}
    volumes: ["mirror:/data", "monitor:/monitor:ro"]
    ports: ["127.0.0.1:8540:8540"]

  prometheus:
    <<: *server
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    user: "65532:65532"
    command: --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/data/series
    volumes:
      - monitor:/data
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/alerts.yml:/etc/prometheus/alerts.yml:ro
    ports: ["127.0.0.1:9090:9090"]

volumes: { site: {}, member-a: {}, member-b: {}, member-c: {}, gateway: {}, wallets: {}, sql: {}, mirror: {}, monitor: {} }
