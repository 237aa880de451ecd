# An example for one ledger with three members and a gateway: see docs/operating/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: kanjo
    scheme: https
    # An API key with the scope `monitor`, and the cluster's auth/ca.crt.
    authorization: { credentials_file: kanjo.key }
    tls_config: { ca_file: kanjo-ca.crt }
    static_configs:
      - targets: ["a.example:8480", "b.example:8480", "c.example:8480", "ledger.example:8470"]
