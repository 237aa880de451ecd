# How templates/services.yaml runs each kind of service, in the directory that its Secret fills.
# A kind without a scheme is probed by TCP. A stateful one gets a volume and never runs twice.
# One with an API for clients is told of the trusted proxies. One with tls serves auth/tls.crt.
# One with volumePerPod is a StatefulSet. One with filesOf shares the Secret and certificate of that service.
gateway:
  args: [gateway, --data=., "--listen=0.0.0.0:8470", --nodes=$(KANJO_NODE)]
  port: 8470
  tls: true
  api: true
  scheme: HTTPS
  apiKey: auth/service.key
sql:
  args: [sql, serve, --data=., "--sql=0.0.0.0:5433", --sql-writes, --sql-tls-cert=auth/tls.crt, --sql-tls-key=auth/tls.key]
  port: 5433
  tls: true
  apiKey: auth/service.key
  stateful: true
sql-readers:
  args: [sql, serve, --data=., "--sql=0.0.0.0:5433", --sql-tls-cert=auth/tls.crt, --sql-tls-key=auth/tls.key]
  port: 5433
  tls: true
  apiKey: auth/service.key
  volumePerPod: true
  filesOf: sql
wallets-manager:
  args: [wallets-manager, serve, --data=., "--listen=0.0.0.0:8490"]
  port: 8490
  tls: true
  api: true
  scheme: HTTPS
  stateful: true
bank:
  args: [bank, serve, --data=., "--listen=0.0.0.0:8500"]
  port: 8500
  tls: true
  api: true
  stateful: true
events:
  args: [events, --cursor-file=cursor.json, "--metrics=0.0.0.0:8530"]
  port: 8530
  stateful: true
relay:
  args: [relay, "--listen=0.0.0.0:8520"]
  port: 8520
  scheme: HTTP
# A new pod is a standby until the old one stops, so it must count as ready before that.
mirror:
  args: [mirror, "--metrics=0.0.0.0:8540"]
  port: 8540
